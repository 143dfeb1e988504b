//! Foreign branches: branches here that another coordinator decides (D6). The local coordinator lists the branches of
//! its own transactions itself.

use std::collections::BTreeMap;

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{Bqual, CoordinatorId, GlobalId, Gtrid, Timestamp, Xid};
use handfast_queue::leader::{Manager, Request};

use crate::limits::FOREIGN_PAGE_MAX;
use crate::request::{ForeignBranch, ForeignState};
use crate::state::State;

/// The interface through which an XA request arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Via {
    /// From an application, or from the transaction manager in it.
    Session,
    /// From another Handfast coordinator.
    ResourceManager,
}

impl State {
    /// Returns the xid if the XA request must be refused (P100). Only the local coordinator completes its own branches.
    /// Branches of other Handfast coordinators are prepared and completed through `ResourceManager`; their clients may
    /// only start them, end their work, and roll them back before the prepare.
    pub(crate) fn reserved_xid<'a>(&self, manager: &Manager, req: &'a Request, via: Via) -> Option<&'a Xid> {
        let is_reserved = |xid: &Xid, decides: bool| {
            let is_handfasts = xid.format_id == Xid::FORMAT_HANDFAST;
            (self.is_local(xid) || is_handfasts && decides && via == Via::Session) && !is(Mutant::EndsForAnybody)
        };
        let (xid, decides) = match req {
            Request::Start { xid, .. }
            | Request::Join { xid }
            | Request::End { xid }
            | Request::Resolve { xid, .. } => (xid, false),
            Request::Rollback { xid, .. } => (xid, self.queue.is_prepared(xid) || manager.is_deciding(xid)),
            Request::Prepare { xid }
            | Request::Abort { xid, .. }
            | Request::Commit { xid, .. }
            | Request::UndoSends { xid, .. }
            | Request::Forget { xid } => (xid, true),
            Request::CommitMany { commits } => {
                return commits.iter().map(|commit| &commit.xid).find(|xid| is_reserved(xid, true));
            }
            _ => return None,
        };
        is_reserved(xid, decides).then_some(xid)
    }

    /// Implements `xa_recover` for one coordinator: returns its prepared, forced and `held` branches in xid order (D9,
    /// P136). A Handfast gtrid starts with the coordinator's id, so these branches are contiguous.
    pub(crate) fn recover(
        &self,
        coordinator: CoordinatorId,
        mut held: Vec<Xid>,
        after: Option<Xid>,
        limit: usize,
    ) -> Vec<Xid> {
        let gtrid = Gtrid::new(Bytes::copy_from_slice(coordinator.0.as_bytes())).expect("16 bytes are below the limit");
        let bqual = Bqual::new(Bytes::new()).expect("no bytes are below the limit");
        let first = Xid { format_id: Xid::FORMAT_HANDFAST, gtrid, bqual };
        let after = after.filter(|after| *after > first).unwrap_or(first);
        let of_it = |xid: &&Xid| {
            xid.format_id == Xid::FORMAT_HANDFAST && xid.gtrid.as_bytes().starts_with(coordinator.0.as_bytes())
        };
        let found = self.queue.recoverable_after(Some(&after)).take_while(of_it);
        let limit = limit.min(FOREIGN_PAGE_MAX);
        held.retain(|xid| *xid > after);
        held.extend(found.filter(|xid| GlobalId::try_from(*xid).is_ok()).take(limit).cloned());
        held.sort();
        held.truncate(limit);
        held
    }

    /// Whether the transaction has a prepared, held or forced branch here.
    pub(crate) fn has_recoverable(&self, id: GlobalId) -> bool {
        let before = id.branch(Bqual::new(Bytes::new()).expect("no bytes are below the limit"));
        self.queue.recoverable_after(Some(&before)).next().is_some_and(|xid| GlobalId::try_from(xid) == Ok(id))
    }

    /// Returns one page of the foreign branches that are prepared, held or forced, and with `unprepared` the others too.
    pub(crate) fn foreign_branches(
        &self,
        manager: &Manager,
        unprepared: bool,
        now: Timestamp,
        after: Option<&Xid>,
        limit: usize,
    ) -> Vec<ForeignBranch> {
        let limit = limit.min(FOREIGN_PAGE_MAX);
        let mut found = BTreeMap::new();
        let live = manager.unprepared_after(after).take_while(|_| unprepared);
        for branch in live.filter(|branch| !self.is_local(branch.xid)).take(limit) {
            let (is_active, deadline, received) = (branch.is_active, branch.deadline, branch.received as u64);
            found.insert(branch.xid, (branch.started_at, ForeignState::Unprepared { is_active, deadline, received }));
        }
        for xid in self.queue.recoverable_after(after).filter(|xid| !self.is_local(xid)).take(limit) {
            let prepared = self.queue.branch(xid).map(|branch| {
                (
                    branch.prepared_at,
                    ForeignState::Prepared { received: branch.receives.len() as u64, sent: branch.sends },
                )
            });
            let forced = self.queue.forced(xid).map(|forced| (forced.at, ForeignState::Forced(forced.outcome)));
            let held = || (manager.held_since(xid).unwrap_or(now), ForeignState::Held);
            found.insert(xid, prepared.or(forced).unwrap_or_else(held));
        }
        let view =
            |(xid, (since, state)): (&Xid, _)| ForeignBranch { xid: xid.clone(), since, age: now.since(since), state };
        found.into_iter().take(limit).map(view).collect()
    }

    /// Whether the branch belongs to the local coordinator.
    fn is_local(&self, xid: &Xid) -> bool {
        GlobalId::try_from(xid).is_ok_and(|id| Some(id.coordinator.0) == self.manager_id())
    }
}
