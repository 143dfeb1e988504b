//! Foreign branches: branches that are prepared here and wait for another coordinator's decision (D6). The local
//! coordinator lists the branches of its own transactions itself.

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{Bqual, CoordinatorId, GlobalId, Gtrid, Timestamp, Xid};
use handfast_queue::leader::Request;

use crate::limits::FOREIGN_PAGE_MAX;
use crate::request::ForeignBranch;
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
    pub(crate) fn reserved_xid<'a>(&self, req: &'a Request, via: Via) -> Option<&'a Xid> {
        let (xid, decides) = match req {
            Request::Start { xid, .. } | Request::End { xid } => (xid, false),
            Request::Rollback { xid, .. } => (xid, self.queue.is_prepared(xid)),
            Request::Prepare { xid } | Request::Commit { xid, .. } | Request::Forget { xid } => (xid, true),
            _ => return None,
        };
        let is_handfasts = xid.format_id == Xid::FORMAT_HANDFAST;
        let is_reserved = self.is_local(xid) || is_handfasts && decides && via == Via::Session;
        (is_reserved && !is(Mutant::EndsForAnybody)).then_some(xid)
    }

    /// Implements `xa_recover` for one coordinator: returns its prepared branches in xid order (D9). A Handfast gtrid
    /// starts with the coordinator's id, so these branches are contiguous.
    pub(crate) fn recover(&self, coordinator: CoordinatorId, after: Option<Xid>, limit: usize) -> Vec<Xid> {
        let gtrid = Gtrid::new(Bytes::copy_from_slice(coordinator.0.as_bytes())).expect("16 bytes are below the limit");
        let bqual = Bqual::new(Bytes::new()).expect("no bytes are below the limit");
        let first = Xid { format_id: Xid::FORMAT_HANDFAST, gtrid, bqual };
        let after = after.filter(|after| *after > first).unwrap_or(first);
        let of_it = |xid: &&Xid| {
            xid.format_id == Xid::FORMAT_HANDFAST && xid.gtrid.as_bytes().starts_with(coordinator.0.as_bytes())
        };
        let found = self.queue.branches_after(Some(&after)).take_while(of_it);
        found.filter(|xid| GlobalId::try_from(*xid).is_ok()).take(limit.min(FOREIGN_PAGE_MAX)).cloned().collect()
    }

    /// Returns one page of the foreign branches.
    pub(crate) fn foreign_branches(&self, now: Timestamp, after: Option<&Xid>, limit: usize) -> Vec<ForeignBranch> {
        let foreign = self.queue.branches_after(after).filter(|xid| !self.is_local(xid));
        let view = |xid: &Xid| {
            let branch = self.queue.branch(xid)?;
            Some(ForeignBranch {
                xid: xid.clone(),
                prepared_at: branch.prepared_at,
                age: now.since(branch.prepared_at),
                received: branch.receives.len() as u64,
                sent: branch.sends,
            })
        };
        foreign.filter_map(view).take(limit.min(FOREIGN_PAGE_MAX)).collect()
    }

    /// Whether the branch belongs to the local coordinator.
    fn is_local(&self, xid: &Xid) -> bool {
        GlobalId::try_from(xid).is_ok_and(|id| Some(id.coordinator.0) == self.manager_id())
    }
}
