//! The leader's state for a registered resource: whether it may be used in this epoch, which transactions use it, and
//! its pending calls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, RequestId, Timestamp, Xid};

use super::calls::ResourceCall;
use super::checks::Checks;
use super::copies::{Copies, copy_problem};
use super::dropped::Missing;
use super::note::NoteTimes;
use super::send_rows::RowReads;
use super::verification::Verification;
use crate::limits::{IN_FLIGHT_MAX, NAMED_MAX, SLOTS_RESERVED};
use crate::state::Verdict;
use crate::{CallFailed, CallId, Identity, Resource};

#[derive(Debug, Clone)]
pub(super) struct Attachment {
    pub resource: Resource,
    pub attach_state: AttachState,
    /// The number of prepared branches that the resource can hold, as reported when it was attached (P9).
    pub slots: Option<u32>,
    /// Whether the database's commits wait for synchronous standbys (P124).
    pub has_standbys: bool,
    /// The failure of the last call, if it failed.
    pub problem: Option<CallFailed>,
    /// The failure of the last health check, if it failed.
    pub outage: Option<CallFailed>,
    /// The time of the last successful attach or health check in this epoch.
    pub last_up: Option<Timestamp>,
    /// The time of the last failed call, or of the last known restart.
    pub failed_at: Option<Timestamp>,
    pub attach_attempts: u32,
    /// The transactions that currently use the resource. At a two-phase resource, each holds a slot.
    pub users: BTreeSet<GlobalId>,
    /// Enlist requests waiting for a slot, in arrival order.
    pub waiting: BTreeMap<u64, Waiter>,
    /// Calls that wait because the resource is not attached or the concurrency limit is reached.
    pub queue: VecDeque<ResourceCall>,
    pub running: usize,
    /// Commits that a service has not completed, in decision order (P19).
    pub ordered: BTreeMap<u64, GlobalId>,
    /// Whether a call with some of them is in flight.
    pub is_committing: bool,
    pub sweep: Sweep,
    /// Transactions whose marker row is being queried. The row must not be deleted meanwhile.
    pub fencing: BTreeSet<GlobalId>,
    pub markers: Markers,
    pub checks: Checks,
    pub row_reads: RowReads,
    pub missing: Missing,
    pub copies: Copies,
    pub verification: Option<Verification>,
    /// The latest comparison of a blocked database with the log (P164).
    pub verdict: Option<Verdict>,
    /// An `adopt` that waits until its verdict is logged.
    pub logging_adopter: Option<RequestId>,
    pub noted: NoteTimes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttachState {
    /// An attach call is in flight or will be retried.
    Attaching,
    Attached,
    /// The resource was used more recently than this coordinator knows, or has no record of it. The coordinator leaves
    /// it untouched until the operator runs `adopt` (P3).
    Blocked {
        found: Option<Identity>,
    },
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Waiter {
    pub id: GlobalId,
    pub request: RequestId,
}

/// The state of the search for orphaned branches (P8).
#[derive(Debug, Clone, Default)]
pub(super) struct Sweep {
    /// When the running scan was requested.
    pub scanning_since: Option<Timestamp>,
    /// Branches in the last scan that no live transaction owns, each with the time when it was first seen.
    pub seen: BTreeMap<Xid, Timestamp>,
    /// Branches that are being committed or rolled back.
    pub ending: BTreeSet<Xid>,
    /// Whether some branches are waiting for a log barrier.
    pub at_barrier: bool,
    /// Whether a scan in this epoch has found no orphans.
    pub was_clean: bool,
    /// Transactions in the last scan whose outcome is not in the log (P115), each with the time when it was first seen.
    pub unknown: BTreeMap<GlobalId, Timestamp>,
    /// An `adopt` that waits for the first scan, so that the operator then sees the unknown transactions.
    pub adopter: Option<RequestId>,
}

/// The state of marker row deletion (P14).
#[derive(Debug, Clone, Default)]
pub(super) struct Markers {
    /// Unfinished transactions that enlisted the resource. Their marker rows must be kept.
    pub unended: BTreeSet<GlobalId>,
    /// Whether there may be deletable rows that no range covers yet.
    pub due: bool,
    /// The last id of the next range to clear.
    pub next_range_end: Option<GlobalId>,
    pub clearing: bool,
    /// Whether a transaction with the row of an anchor has ended since such rows were last deleted (P137).
    pub has_anchors: bool,
    /// The highest transaction whose send rows may still have to be deleted (P253).
    pub last_with_rows: Option<GlobalId>,
    /// The end of a range that is deleted once a call after this one has verified its rows (P112).
    pub unverified: Option<(GlobalId, CallId)>,
}

impl Attachment {
    pub fn new(resource: Resource) -> Attachment {
        Attachment {
            resource,
            attach_state: AttachState::Attaching,
            slots: None,
            has_standbys: false,
            problem: None,
            outage: None,
            last_up: None,
            failed_at: None,
            attach_attempts: 0,
            users: BTreeSet::new(),
            waiting: BTreeMap::new(),
            queue: VecDeque::new(),
            running: 0,
            ordered: BTreeMap::new(),
            is_committing: false,
            sweep: Sweep::default(),
            fencing: BTreeSet::new(),
            markers: Markers::default(),
            checks: Checks::default(),
            row_reads: RowReads::default(),
            missing: Missing::default(),
            copies: Copies::default(),
            verification: None,
            verdict: None,
            logging_adopter: None,
            noted: NoteTimes::default(),
        }
    }

    /// Whether one more branch may be in flight (P9). Branches that wait for the sweep hold slots as well.
    pub fn has_slot(&self) -> bool {
        let limit = self.slots.map_or(IN_FLIGHT_MAX, |slots| slots - SLOTS_RESERVED.min(slots / 2));
        let orphans = self.sweep.seen.len() + self.sweep.unknown.len();
        self.users.len() + orphans < usize::try_from(limit).unwrap_or(usize::MAX)
    }

    /// Returns the failure of the last call. If no call has failed, the resource has not responded yet, which counts as
    /// a timeout.
    pub fn failure(&self) -> CallFailed {
        let unacknowledged = || CallFailed::TimedOut { resource: self.resource.name.clone() };
        self.problem.clone().unwrap_or_else(unacknowledged)
    }

    /// Why no transaction may write to the database, although its clients may be able to (P162).
    pub fn refusal(&self) -> Option<&str> {
        match &self.outage {
            Some(CallFailed::NotWritable { cause, .. }) if !is(Mutant::IgnoresNotWritable) => Some(cause),
            _ => None,
        }
    }

    /// Why the database confirms no commits, if they wait for a synchronous standby.
    pub fn replication_problem(&self) -> Option<&str> {
        self.outage.iter().chain(&self.problem).find_map(|failure| match failure {
            CallFailed::Unreplicated { cause, .. } => Some(cause.as_str()),
            _ => None,
        })
    }

    /// Whether the resource has responded in this epoch, or an attempt to attach it has failed.
    pub fn was_contacted(&self) -> bool {
        self.attach_state != AttachState::Attaching || self.attach_attempts > 0
    }

    /// Describes why the resource is not attached yet.
    pub fn delay(&self) -> String {
        self.problem.as_ref().map_or_else(|| "it has not responded yet".to_owned(), CallFailed::to_string)
    }

    /// Describes the resource's problem and its remedy for the operator, or returns `None` if it is healthy.
    pub fn problem_text(&self) -> Option<String> {
        let name = &self.resource.name;
        match self.attach_state {
            AttachState::Blocked { found: Some(found) } => Some(format!(
                "incarnation {:016x}, epoch {} of this coordinator used it more recently than this data directory; if \
         no other server still uses it, run: handfast resource adopt {name}{}",
                found.incarnation.0,
                found.epoch,
                self.verdict.as_ref().map(|verdict| format!(". {}", verdict.text(name))).unwrap_or_default()
            )),
            AttachState::Blocked { found: None } => Some(format!(
                "the database has no record of this coordinator: the database was restored, or this data directory is \
         a copy; if no other server uses it, run: handfast resource adopt {name}"
            )),
            AttachState::Attaching => Some(self.delay()),
            AttachState::Attached => {
                let failure = self.outage.as_ref().or(self.missing.failure.as_ref()).or(self.problem.as_ref());
                let copy = || self.copies.are_in_use().then(|| copy_problem(name));
                failure.map(CallFailed::to_string).or_else(copy).or_else(|| self.orphans_text())
            }
        }
    }

    fn orphans_text(&self) -> Option<String> {
        let count = self.sweep.unknown.len();
        (count > 0).then(|| {
            let named: Vec<String> = self.sweep.unknown.keys().take(NAMED_MAX).map(GlobalId::to_string).collect();
            format!(
                "prepared transactions whose outcome this server cannot know: {count} ({}{}); they stay locked until \
                 you resolve them; see: handfast transaction list --in-doubt",
                named.join(", "),
                if count > NAMED_MAX { ", ..." } else { "" }
            )
        })
    }
}

/// Whether a failure means that the resource is unreachable or replaced. Only then may an operator decide without it
/// (P16).
pub(super) fn is_unreachable(failure: &CallFailed) -> bool {
    match failure {
        CallFailed::Unreachable { .. } | CallFailed::WrongResource { .. } => true,
        CallFailed::TimedOut { .. }
        | CallFailed::Refused { .. }
        | CallFailed::NotWritable { .. }
        | CallFailed::Unreplicated { .. } => false,
    }
}
