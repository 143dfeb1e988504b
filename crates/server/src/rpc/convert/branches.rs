//! XA branches: the requests with which an external transaction manager uses this queue manager as a resource.

use std::time::Duration;

use handfast_protocol::{GlobalId, Heuristic, Outcome, Xid};
use handfast_queue::{Blame, leader};
use handfast_state_machine::{ForeignBranch, ForeignState, Request, local_branch};
use handfast_wire::{Malformed, v1};

use super::PAGE_MAX;
use super::transactions::milliseconds;

pub fn start(wire: v1::BranchStart) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Start { xid: xid(wire.xid)?, timeout: Duration::from_millis(wire.timeout_ms) })
}

pub fn commit(wire: v1::BranchCommit) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Commit { xid: xid(wire.xid)?, one_phase: wire.one_phase })
}

pub fn rollback(wire: v1::BranchRollback) -> Result<leader::Request, Malformed> {
    let blame = match wire.blame.and_then(v1::Blame::counted) {
        Some(Blame::Unknown { error }) if error.is_empty() => {
            Some(Blame::Unknown { error: "the transaction was rolled back without naming a cause".to_owned() })
        }
        blame => blame,
    };
    Ok(leader::Request::Rollback { xid: xid(wire.xid)?, blame })
}

pub fn resolve(wire: v1::ResolveBranch) -> Result<leader::Request, Malformed> {
    use v1::resolve_branch::Decision;
    let outcome = match wire.decision() {
        Decision::Unspecified => return Err(Malformed::Missing("decision")),
        Decision::Commit => Some(Outcome::Committed),
        Decision::Rollback => Some(Outcome::RolledBack),
        Decision::Forget => None,
    };
    Ok(leader::Request::Resolve { xid: xid(wire.xid)?, outcome, force: wire.force })
}

pub fn recover(wire: v1::BranchRecover) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::Recover {
        of: None,
        after: wire.after.map(Xid::try_from).transpose()?,
        limit: (wire.limit as usize).min(PAGE_MAX),
    })
}

pub fn list_foreign(wire: v1::ListForeignBranches) -> Result<Request, Malformed> {
    Ok(Request::ListForeign {
        unprepared: wire.unprepared,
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

pub fn xid(wire: Option<v1::Xid>) -> Result<Xid, Malformed> {
    wire.ok_or(Malformed::Missing("xid"))?.try_into()
}

pub fn encode_xids(xids: &[Xid]) -> v1::Branches {
    v1::Branches { xids: xids.iter().map(v1::Xid::from).collect() }
}

/// A branch of another coordinator's transaction, shown as a transaction.
pub fn encode_foreign(branch: &ForeignBranch) -> v1::TransactionState {
    let xid = &branch.xid;
    let (state, here, step, outcome) = match branch.state {
        ForeignState::Unprepared { is_active: true, .. } => ("active", "active here", "Started here", None),
        ForeignState::Unprepared { is_active: false, .. } => ("ended", "ended here", "Started here", None),
        ForeignState::Prepared { .. } => ("in-doubt", "prepared here", "Prepared here", None),
        ForeignState::Held => ("committing", "committed here, messages held", "Committed here", None),
        ForeignState::Forced(outcome) => ("forced", "completed by an operator", "Forced here", Some(outcome)),
    };
    let heuristic = outcome.map(|outcome| match outcome {
        Outcome::Committed => Heuristic::Commit,
        Outcome::RolledBack => Heuristic::Rollback,
    });
    let held = (branch.state == ForeignState::Held).then_some(Outcome::Committed);
    let bqual = std::str::from_utf8(xid.bqual.as_bytes()).map_or_else(|_| xid.bqual.to_string(), str::to_owned);
    v1::TransactionState {
        gtrid: xid.to_string(),
        state: state.to_owned(),
        outcome: outcome.or(held).map(|outcome| outcome.to_string()).unwrap_or_default(),
        began_at_ms: Some(branch.since.0),
        age_ms: Some(milliseconds(branch.age)),
        branches: vec![v1::TransactionBranch {
            resource: bqual,
            state: here.to_owned(),
            error: String::new(),
            heuristic: v1::Heuristic::from(heuristic).into(),
        }],
        suggestion: suggestion(branch),
        foreign: Some(xid.into()),
        steps: vec![v1::TransactionStep { at_ms: branch.since.0, step: step.to_owned() }],
    }
}

fn suggestion(ForeignBranch { xid, state, .. }: &ForeignBranch) -> String {
    match *state {
        ForeignState::Unprepared { deadline, received, .. } => format!(
            "its coordinator has not prepared it yet. Messages stay locked ({received}) until it times out at {deadline}, \
             or until: handfast transaction resolve {xid} rollback"
        ),
        ForeignState::Prepared { received, sent } => {
            let who = match GlobalId::try_from(xid) {
                Ok(id) => format!(
                    "coordinator {} decides and tells this server by itself; see there: handfast --server ITS-URL \
                     transaction show {xid}",
                    id.coordinator.0.simple()
                ),
                Err(_) => "the coordinator that prepared it decides; see there".to_owned(),
            };
            format!("{who}. Until then messages stay locked ({received}) or invisible ({sent})")
        }
        ForeignState::Held => format!(
            "it has committed. Its messages and order keys wait until its coordinator reports that the databases have \
             committed too; see there: handfast --server ITS-URL transaction show {xid}. If the coordinator will not \
             return, commit the databases, and then run: handfast transaction resolve {xid} commit --force"
        ),
        ForeignState::Forced(outcome) => format!(
            "an operator has {outcome} it here. Reconcile the data; if its coordinator will not return, then run: \
             handfast transaction resolve {xid} forget"
        ),
    }
}
