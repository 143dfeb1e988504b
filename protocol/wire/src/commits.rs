//! Converts the messages of `ResourceManager.CommitMany`.

use handfast_protocol::{BranchCommit, CommitResult, Heuristic};

use crate::v1::commit_result::Kind;
use crate::{Malformed, v1};

impl From<&BranchCommit> for v1::OrderedCommit {
    fn from(commit: &BranchCommit) -> v1::OrderedCommit {
        v1::OrderedCommit { xid: Some((&commit.xid).into()), hold: commit.hold }
    }
}

impl TryFrom<v1::OrderedCommit> for BranchCommit {
    type Error = Malformed;

    fn try_from(commit: v1::OrderedCommit) -> Result<BranchCommit, Malformed> {
        Ok(BranchCommit { xid: commit.xid.ok_or(Malformed::Missing("xid"))?.try_into()?, hold: commit.hold })
    }
}

impl From<CommitResult> for v1::CommitResult {
    fn from(result: CommitResult) -> v1::CommitResult {
        let (kind, heuristic) = match result {
            CommitResult::Done => (Kind::Done, None),
            CommitResult::Held => (Kind::Held, None),
            CommitResult::Deferred => (Kind::Deferred, None),
            CommitResult::Heuristic(heuristic) => (Kind::Done, Some(heuristic)),
        };
        v1::CommitResult { kind: kind.into(), heuristic: v1::Heuristic::from(heuristic).into() }
    }
}

impl TryFrom<v1::CommitResult> for CommitResult {
    /// The number that this version does not know.
    type Error = i32;

    fn try_from(result: v1::CommitResult) -> Result<CommitResult, i32> {
        let kind = Kind::try_from(result.kind).map_err(|_| result.kind)?;
        let heuristic = v1::Heuristic::try_from(result.heuristic).map_err(|_| result.heuristic)?;
        Ok(match (Option::<Heuristic>::from(heuristic), kind) {
            (Some(heuristic), _) => CommitResult::Heuristic(heuristic),
            (None, Kind::Done) => CommitResult::Done,
            (None, Kind::Held) => CommitResult::Held,
            (None, Kind::Deferred) => CommitResult::Deferred,
        })
    }
}
