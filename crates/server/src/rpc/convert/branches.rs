//! XA branches: the requests with which an external transaction manager uses this queue manager as a resource.

use std::time::Duration;

use handfast_protocol::Xid;
use handfast_queue::{Blame, leader};
use handfast_state_machine::{Request, local_branch};
use handfast_wire::{Malformed, v1};

use super::PAGE_MAX;

pub fn start(wire: v1::BranchStart) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Start { xid: xid(wire.xid)?, timeout: Duration::from_millis(wire.timeout_ms) })
}

pub fn end(wire: v1::BranchEnd) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::End { xid: xid(wire.xid)? })
}

pub fn prepare(wire: v1::BranchPrepare) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Prepare { xid: xid(wire.xid)? })
}

pub fn commit(wire: v1::BranchCommit) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Commit { xid: xid(wire.xid)?, one_phase: wire.one_phase })
}

pub fn rollback(wire: v1::BranchRollback) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Rollback { xid: xid(wire.xid)?, blame: wire.blame.and_then(blame) })
}

pub fn forget(wire: v1::BranchForget) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Forget { xid: xid(wire.xid)? })
}

pub fn recover(wire: v1::BranchRecover) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Recover {
        after: wire.after.map(Xid::try_from).transpose()?,
        limit: (wire.limit as usize).min(PAGE_MAX),
    })
}

pub fn list_foreign(wire: v1::ListForeignBranches) -> Result<Request, Malformed> {
    Ok(Request::ListForeign {
        after: wire.after.map(Xid::try_from).transpose()?,
        limit: (wire.limit as usize).min(PAGE_MAX),
    })
}

/// Returns the xid of the branch to work in: the local branch for a transaction of this server's coordinator, otherwise
/// the given xid.
pub fn transaction(wire: Option<v1::Transaction>) -> Result<Option<Xid>, Malformed> {
    use v1::transaction::Name;
    match wire.and_then(|transaction| transaction.name) {
        None => Ok(None),
        Some(Name::Gtrid(gtrid)) => Ok(Some(local_branch(gtrid.parse()?))),
        Some(Name::Xid(xid)) => Ok(Some(xid.try_into()?)),
    }
}

pub fn required_transaction(wire: Option<v1::Transaction>) -> Result<Xid, Malformed> {
    transaction(wire)?.ok_or(Malformed::Missing("transaction"))
}

fn xid(wire: Option<v1::Xid>) -> Result<Xid, Malformed> {
    wire.ok_or(Malformed::Missing("xid"))?.try_into()
}

pub fn blame(wire: v1::Blame) -> Option<Blame> {
    use v1::blame::Kind;
    match wire.kind() {
        Kind::None => None,
        Kind::Message => Some(Blame::Message { error: wire.error }),
        Kind::Reject => Some(Blame::Reject { error: wire.error }),
        Kind::Unknown => Some(Blame::Unknown { error: wire.error }),
    }
}

pub fn encode_xids(xids: &[Xid]) -> v1::Branches {
    v1::Branches { xids: xids.iter().map(v1::Xid::from).collect() }
}
