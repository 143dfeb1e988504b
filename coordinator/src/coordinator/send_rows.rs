//! Finds the sends that a rollback to a savepoint has undone (P251). The client has written a row for each send, and
//! the coordinator reads which of them a two-phase database has prepared, or the last resource has committed.
//!
//! ```text
//! read each database --> tell the local branch --> tell each service --> decide, delegate or conclude
//! ```
//!
//! A transaction has one call at a time. A database has one read at a time, which its transactions share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use handfast_mutants::{Mutant, is};
use handfast_protocol::marker::send_row;
use handfast_protocol::{GlobalId, Outcome, ResourceKind, ResourceName, RollbackReason, SendRows, UNDONE_AT_ONCE_MAX};

use super::attachment::AttachState;
use super::awaits::{DelegatedAwaits, InDoubtAwaits};
use super::calls::ResourceCall;
use super::transaction::{BranchPhase, LiveTransaction, Phase};
use super::{Action, Context, Coordinator};
use crate::limits::ROWS_READ_AT_ONCE;
use crate::{CallFailed, Report, RequestRefused, ResourceResponse};

/// The send rows of a transaction that no check has covered yet.
#[derive(Debug, Clone)]
pub(super) struct RowCheck {
    written: BTreeMap<ResourceName, Range<u32>>,
    /// Set while a call is due.
    progress: Option<Progress>,
}

#[derive(Debug, Clone, Default)]
struct Progress {
    unread: BTreeMap<ResourceName, Range<u32>>,
    undone: BTreeSet<u32>,
    /// The calls that have been made to services.
    told: usize,
}

#[derive(Debug, Clone, Default)]
pub(super) struct RowReads {
    waiting: VecDeque<SendRows>,
    is_reading: bool,
}

impl LiveTransaction {
    /// Whether a two-phase database has rows that must be read before the decision.
    pub fn has_rows_in_branches(&self) -> bool {
        self.send_rows.as_ref().is_some_and(|rows| rows.written.keys().any(|name| self.branches.contains_key(name)))
    }

    pub fn rows_at_last(&self) -> Range<u32> {
        let rows = self.send_rows.as_ref().zip(self.last.as_ref()).and_then(|(rows, last)| rows.written.get(last));
        rows.cloned().unwrap_or_default()
    }

    fn progress(&mut self) -> Option<&mut Progress> {
        self.send_rows.as_mut()?.progress.as_mut()
    }
}

impl Coordinator {
    /// Takes the rows of a commit request, or of an earlier epoch's delegation.
    pub(super) fn note_send_rows(&mut self, id: GlobalId, rows: Vec<(ResourceName, Range<u32>)>) {
        let written = BTreeMap::from_iter(rows.into_iter().filter(|(_, numbers)| !numbers.is_empty()));
        for name in written.keys() {
            if let Some(attachment) = self.attachments.get_mut(name).filter(|_| self.identity.made(id)) {
                attachment.markers.last_with_rows = attachment.markers.last_with_rows.max(Some(id));
            }
        }
        self.transactions.get_mut(&id).expect("the caller found it").send_rows =
            (!written.is_empty()).then(|| Box::new(RowCheck { written, progress: None }));
    }

    /// Postpones the conclusion of a transaction whose last resource has committed.
    pub(super) fn await_send_rows(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let phase = &mut self.transactions.get_mut(&id).expect("the caller found it").phase;
        *phase = match phase.is_delegated() {
            true => Phase::Delegated(DelegatedAwaits::SendRows),
            false => Phase::InDoubt(InDoubtAwaits::SendRows),
        };
        cx.out.push(Action::DelayLocal { id });
        self.check_send_rows(cx, id);
    }

    /// Begins a check, unless one is running. Before the delegation it leaves out the last resource.
    pub(super) fn check_send_rows(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let uncommitted = transaction.last.as_ref().filter(|_| transaction.phase == Phase::Preparing);
        if let Some(RowCheck { written, progress: progress @ None }) = transaction.send_rows.as_deref_mut() {
            let mut unread = written.clone();
            unread.retain(|name, _| Some(name) != uncommitted);
            *progress = Some(Progress { unread, ..Progress::default() });
            self.next_rows_step(cx, id);
        }
    }

    pub(super) fn is_checking_rows(&self, id: GlobalId) -> bool {
        self.transactions[&id].send_rows.as_ref().is_some_and(|rows| rows.progress.is_some())
    }

    fn next_rows_step(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let rows = transaction.send_rows.as_mut().expect("it is being checked");
        let progress = rows.progress.as_mut().expect("it is being checked");
        if let Some((name, mut numbers)) = progress.unread.pop_first() {
            if numbers.len() >= ROWS_READ_AT_ONCE as usize {
                let end = std::mem::replace(&mut numbers.end, numbers.start + ROWS_READ_AT_ONCE - 1);
                progress.unread.insert(name.clone(), numbers.end..end);
            }
            self.row_reads(&name).waiting.push_back(SendRows { id, numbers });
            return self.read_send_rows(cx, &name);
        }
        let undone = Vec::from_iter(progress.undone.iter().copied());
        let parts = || undone.chunks(UNDONE_AT_ONCE_MAX).map(|part| BTreeSet::from_iter(part.iter().copied()));
        // An operator may force the commit while a service is away.
        if progress.told == 0 {
            cx.out.extend(parts().map(|rows| Action::UndoLocal { id, rows }));
        }
        let services = transaction.branches.iter().filter_map(|(name, branch)| {
            (branch.kind == ResourceKind::Service && branch.phase == BranchPhase::Prepared).then_some(name)
        });
        let call = services.flat_map(|name| parts().map(|rows| (name.clone(), rows))).nth(progress.told);
        if let Some((name, rows)) = call {
            progress.told += 1;
            let service = &self.attachments[&name];
            if service.attach_state != AttachState::Attached {
                return self.rows_step_ended(cx, id, &name, Some(&service.failure()));
            }
            return self.enqueue(cx, &name, ResourceCall::UndoSends { id, rows });
        }
        let is_preparing = transaction.phase == Phase::Preparing;
        rows.written.retain(|name, _| is_preparing && transaction.last.as_ref() == Some(name));
        rows.progress = None;
        transaction.send_rows.take_if(|rows| rows.written.is_empty());
        if is_preparing { self.decide_if_prepared(cx, id) } else { self.conclude(cx, id, Outcome::Committed) }
    }

    fn row_reads(&mut self, name: &ResourceName) -> &mut RowReads {
        &mut self.attachments.get_mut(name).expect("a resource in use stays registered").row_reads
    }

    fn read_send_rows(&mut self, cx: &mut Context<'_>, name: &ResourceName) {
        let (reads, mut keys) = (self.row_reads(name), 0);
        if reads.is_reading || reads.waiting.is_empty() {
            return;
        }
        let fits = |rows: &&SendRows| {
            keys += rows.numbers.len() + 1;
            keys <= ROWS_READ_AT_ONCE as usize
        };
        let count = reads.waiting.iter().take_while(fits).count();
        reads.is_reading = true;
        let rows = reads.waiting.drain(..count).collect();
        self.enqueue(cx, name, ResourceCall::ReadSendRows { rows });
    }

    pub(super) fn send_rows_read(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        rows: Vec<SendRows>,
        result: &Result<ResourceResponse, CallFailed>,
    ) {
        let found = BTreeSet::from_iter(if let Ok(ResourceResponse::Listed(keys)) = result { &keys[..] } else { &[] });
        for SendRows { id, numbers } in rows {
            if let Some(progress) = self.transactions.get_mut(&id).and_then(LiveTransaction::progress) {
                progress.undone.extend(numbers.filter(|number| !found.contains(&send_row(id, *number))));
            }
            if result.is_ok() && !found.contains(&id) && !is(Mutant::UndoesWithoutMarker) {
                self.marker_is_missing(cx, id, name);
            } else {
                self.rows_step_ended(cx, id, name, result.as_ref().err());
            }
        }
        self.row_reads(name).is_reading = false;
        self.read_send_rows(cx, name);
    }

    /// A database that has just confirmed a commit to its client is another than the server's (P160). After an outage,
    /// a failover may have lost the commit instead.
    fn marker_is_missing(&mut self, cx: &mut Context<'_>, id: GlobalId, name: &ResourceName) {
        self.recheck_sessions(name);
        let is_fresh = |it: &LiveTransaction| it.phase.awaits_send_rows() && it.failure.is_none() && !it.is_within();
        if self.transactions.get(&id).is_some_and(is_fresh) && self.needs_lookup(id, name) {
            self.begin_lookup(cx, id, Report::Committed);
        }
        let cause = "it lacks the transaction's marker row".to_owned();
        self.rows_step_ended(cx, id, name, Some(&CallFailed::Refused { resource: name.clone(), cause }));
    }

    /// After a failure, a transaction that is not delegated rolls back. Any other is asked for again (P12).
    pub(super) fn rows_step_ended(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        failure: Option<&CallFailed>,
    ) {
        let Some(transaction) = self.transactions.get_mut(&id) else { return };
        let is_awaited = transaction.phase == Phase::Preparing || transaction.phase.awaits_send_rows();
        if is_awaited && failure.is_none() {
            return self.next_rows_step(cx, id);
        }
        transaction.send_rows.iter_mut().for_each(|rows| rows.progress = None);
        let Some(failure) = failure.filter(|_| is_awaited) else { return };
        if transaction.phase == Phase::Preparing {
            let reason = RollbackReason::Refused { participant: name.to_string(), reason: failure.to_string() };
            return self.rollback(cx, id, reason);
        }
        transaction.failure = Some(failure.clone());
        // If a service has failed, the database has just shown its commit, which no operator overrides (P16).
        let is_of_service = transaction.last.as_ref() != Some(name);
        let disagreeing = transaction.resolvers.extract_if(.., |it| is_of_service && it.outcome == Outcome::RolledBack);
        let requests = disagreeing.map(|resolver| resolver.request).collect();
        self.respond_all(cx, requests, &Err(RequestRefused::DatabaseDisagrees { id, outcome: Outcome::Committed }));
        self.query_later(cx, id);
        self.database_unavailable(cx, id, failure);
    }
}
