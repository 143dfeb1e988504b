//! The index of active branches by xid, and the reasons for recent rollbacks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use handfast_protocol::{RollbackReason, Xid};

use super::RequestRefused;
use super::branch::{BranchId, LiveBranch, Phase};
use super::limits::ENDED_MAX;

#[derive(Debug, Clone, Default)]
pub(super) struct LiveBranches {
    live: BTreeMap<BranchId, LiveBranch>,
    by_xid: BTreeMap<Xid, BranchId>,
    next: u64,
    /// The reasons of the latest rollbacks: at most [`ENDED_MAX`], oldest first in `ended_order`.
    ended: BTreeMap<Xid, RollbackReason>,
    ended_order: VecDeque<Xid>,
}

impl LiveBranches {
    pub fn insert(&mut self, branch: LiveBranch) -> BranchId {
        let id = BranchId(self.next);
        self.next += 1;
        self.ended.remove(&branch.xid);
        let before = self.by_xid.insert(branch.xid.clone(), id);
        assert!(before.is_none(), "branch {} was started twice", branch.xid);
        self.live.insert(id, branch);
        id
    }

    pub fn remove(&mut self, id: BranchId) -> LiveBranch {
        let branch = self.live.remove(&id).expect("a branch ends once");
        self.by_xid.remove(&branch.xid);
        branch
    }

    pub fn len(&self) -> usize {
        self.live.len()
    }

    pub fn get(&self, id: BranchId) -> Option<&LiveBranch> {
        self.live.get(&id)
    }

    pub fn get_mut(&mut self, id: BranchId) -> Option<&mut LiveBranch> {
        self.live.get_mut(&id)
    }

    pub fn find(&self, xid: &Xid) -> Option<(BranchId, &LiveBranch)> {
        let id = *self.by_xid.get(xid)?;
        Some((id, &self.live[&id]))
    }

    /// Returns the branch if it still accepts work, and otherwise the reason why not.
    pub fn active(&mut self, xid: &Xid) -> Result<(BranchId, &mut LiveBranch), RequestRefused> {
        let (id, branch) = self.undecided(xid)?;
        match branch.phase {
            Phase::Active => Ok((id, branch)),
            Phase::Idle | Phase::Ended | Phase::Deciding | Phase::Held => {
                Err(RequestRefused::TransactionNotActive { xid: xid.clone() })
            }
        }
    }

    /// Returns the branch if it may be prepared or committed. XA+ requires an ended branch, and specifies XAER_PROTO
    /// otherwise.
    pub fn idle(&mut self, xid: &Xid) -> Result<(BranchId, &mut LiveBranch), RequestRefused> {
        let (id, branch) = self.undecided(xid)?;
        match branch.phase {
            Phase::Idle => Ok((id, branch)),
            Phase::Active | Phase::Ended | Phase::Deciding | Phase::Held => {
                Err(RequestRefused::NotEnded { xid: xid.clone() })
            }
        }
    }

    /// Returns the branch if no commit or prepare is in flight for it, and otherwise the reason for refusal.
    pub fn undecided(&mut self, xid: &Xid) -> Result<(BranchId, &mut LiveBranch), RequestRefused> {
        let inactive = || match self.ended.get(xid) {
            Some(reason) => RequestRefused::RolledBack { xid: xid.clone(), reason: reason.clone() },
            None => RequestRefused::TransactionNotActive { xid: xid.clone() },
        };
        let Some(id) = self.by_xid.get(xid).copied() else { return Err(inactive()) };
        let branch = self.live.get_mut(&id).expect("both maps name the same branches");
        if branch.phase.is_undecided() {
            Ok((id, branch))
        } else if branch.phase == Phase::Held {
            Err(inactive())
        } else {
            Err(RequestRefused::TransactionNotActive { xid: xid.clone() })
        }
    }

    pub fn remember(&mut self, xid: Xid, reason: RollbackReason) {
        if self.ended.insert(xid.clone(), reason).is_none() {
            self.ended_order.push_back(xid);
        }
        if self.ended_order.len() > ENDED_MAX {
            let oldest = self.ended_order.pop_front().expect("it is longer than its limit");
            self.ended.remove(&oldest);
        }
    }

    pub fn reason(&self, xid: &Xid) -> Option<&RollbackReason> {
        self.ended.get(xid)
    }

    /// Returns the branches that follow `after`, in xid order.
    pub fn after(&self, after: Option<&Xid>) -> impl Iterator<Item = &LiveBranch> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_xid.range::<Xid, _>((start, Bound::Unbounded)).map(|(_, id)| &self.live[id])
    }

    pub fn iter(&self) -> impl Iterator<Item = (&BranchId, &LiveBranch)> {
        self.live.iter()
    }

    pub fn is_empty(&self) -> bool {
        self.live.is_empty()
    }
}
