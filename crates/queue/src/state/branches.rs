//! The in-memory mirror of prepared branches and held sends. It records which branch locks each message, and which
//! queues have messages in doubt.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use handfast_protocol::{Timestamp, Xid};
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::records;
use super::runs::{Runs, keys_of, runs_of};
use crate::codec::{self, BranchRecord, Run};
use crate::{Load, Loads, MessageKey, QueueId, StageId, Work};

/// A prepared branch: durable, and in doubt until phase two (D6: it has no timeout).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedBranch {
    pub prepared_at: Timestamp,
    /// Locked until phase two.
    pub receives: Vec<MessageKey>,
    /// The number of messages that the branch sends.
    pub sends: u64,
    /// The total size of the bodies and properties of the branch's sends.
    pub bytes: u64,
    pub(super) stage: Option<StageId>,
    /// The branch's sends to each queue. These queues cannot be deleted, so that the commit cannot fail.
    targets: Loads,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct PreparedBranches {
    prepared: BTreeMap<Xid, PreparedBranch>,
    /// Invariant: exactly the receives of all prepared branches.
    locks: Runs,
    /// Invariant: for each queue, exactly the prepared branches that send to it.
    senders: BTreeMap<QueueId, BTreeSet<Xid>>,
    /// Invariant: for each queue, the total load that prepared branches send to it (Q2).
    promised: Loads,
    /// Invariant: exactly the stages of all prepared branches.
    stages: BTreeSet<StageId>,
    /// The runs of committed sends that wait for their release (P10).
    held: Runs,
    /// Invariant: exactly the runs in `held`.
    holders: BTreeMap<Xid, Vec<Run>>,
    /// Invariant: per queue, its locks and held messages; no zeros.
    in_doubt: BTreeMap<QueueId, u64>,
}

impl PreparedBranch {
    /// Summarizes a branch's work: first its staged parts, then the work in its prepare command.
    pub(super) fn new(prepared_at: Timestamp, stage: Option<StageId>, work: &[Work]) -> PreparedBranch {
        let mut targets = Loads::default();
        for send in work.iter().flat_map(|part| &part.sends) {
            targets.add(send.queue, Load::of(send.size()));
        }
        let Load { messages: sends, bytes } = targets.total();
        let receives = work.iter().flat_map(|part| part.receives.iter().copied()).collect();
        PreparedBranch { prepared_at, receives, sends, bytes, stage, targets }
    }

    /// Whether the branch sends to the queue or one of its parts, or has received from there.
    pub fn changes(&self, queue: QueueId) -> bool {
        self.targets().chain(self.receives.iter().map(|key| key.queue)).any(|other| other.whole() == queue.whole())
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = QueueId> {
        self.targets.iter().map(|(queue, _)| queue)
    }
}

impl PreparedBranches {
    /// `parts` reads the staged work that a branch owns.
    pub(super) fn open(
        overlay: &Overlay<'_>,
        parts: impl Fn(StageId) -> Result<Vec<Work>, StoreError>,
    ) -> Result<PreparedBranches, StoreError> {
        let mut branches = PreparedBranches::default();
        for (key, value) in records::all(overlay, KeyKind::Branch)? {
            let BranchRecord { prepared_at, work } =
                codec::decode_branch(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Branch(xid) = key else { unreachable!("the range holds only keys of its kind") };
            let stage = work.stage;
            let mut all = stage.map(&parts).transpose()?.unwrap_or_default();
            all.push(work);
            branches.prepare(xid, PreparedBranch::new(prepared_at, stage, &all));
        }
        for (key, value) in records::all(overlay, KeyKind::Held)? {
            let runs = codec::decode_held(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Held(xid) = key else { unreachable!("the range holds only keys of its kind") };
            branches.add_held(&xid, runs);
        }
        Ok(branches)
    }

    pub(super) fn get(&self, xid: &Xid) -> Option<&PreparedBranch> {
        self.prepared.get(xid)
    }

    pub(super) fn prepared(&self) -> impl Iterator<Item = (&Xid, &PreparedBranch)> {
        self.prepared.iter()
    }

    pub(super) fn prepared_after(&self, after: Option<&Xid>) -> impl Iterator<Item = &Xid> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.prepared.range::<Xid, _>((start, Bound::Unbounded)).map(|(xid, _)| xid)
    }

    pub(super) fn holds(&self, xid: &Xid) -> bool {
        self.holders.contains_key(xid)
    }

    pub(super) fn holds_in(&self, xid: &Xid, queue: QueueId) -> bool {
        self.holders.get(xid).into_iter().flatten().any(|run| run.first.queue.whole() == queue.whole())
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = &Xid> {
        self.holders.keys()
    }

    pub(super) fn holders_after(&self, after: Option<&Xid>) -> impl Iterator<Item = &Xid> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.holders.range::<Xid, _>((start, Bound::Unbounded)).map(|(xid, _)| xid)
    }

    /// Every held message, with the branch that waits for its release.
    pub(super) fn held(&self) -> impl Iterator<Item = (&Xid, MessageKey)> {
        self.holders.iter().flat_map(|(xid, runs)| keys_of(runs).into_iter().map(move |key| (xid, key)))
    }

    /// The branch that holds the message: a prepared one that received it, or the sender of a held send.
    pub(super) fn holder(&self, key: &MessageKey) -> Option<&Xid> {
        self.locks.holder(key).or_else(|| self.held.holder(key))
    }

    /// Returns at least the first `limit` messages with a holder in the priority level of `from`, starting there.
    pub(super) fn held_from(&self, from: MessageKey, limit: usize) -> BTreeSet<MessageKey> {
        self.locks.keys_from(from).take(limit).chain(self.held.keys_from(from).take(limit)).collect()
    }

    pub(super) fn promised(&self) -> &Loads {
        &self.promised
    }

    pub(super) fn in_doubt_on(&self, queue: QueueId) -> u64 {
        self.in_doubt.get(&queue).copied().unwrap_or(0)
    }

    /// A branch that keeps `queue` from being deleted: it received from it, sends to it, or holds sends in it.
    pub(super) fn blocking_delete_of(&self, queue: QueueId) -> Option<&Xid> {
        let holder = self.locks.first_holder(queue).or_else(|| self.held.first_holder(queue));
        holder.or_else(|| self.senders.get(&queue)?.first())
    }

    /// The caller has checked that the xid is unused and that the received messages are unlocked.
    pub(super) fn prepare(&mut self, xid: Xid, branch: PreparedBranch) {
        for run in runs_of(&branch.receives) {
            assert!(!self.locks.overlaps(&run), "a message has one holder");
            self.locks.insert(&run, xid.clone());
            *self.in_doubt.entry(run.first.queue).or_default() += run.count;
        }
        for (queue, load) in branch.targets.iter() {
            self.senders.entry(queue).or_default().insert(xid.clone());
            self.promised.add(queue, load);
        }
        self.stages.extend(branch.stage);
        let before = self.prepared.insert(xid, branch);
        assert!(before.is_none(), "an xid is prepared once");
    }

    /// Whether a prepared branch owns the stage. It does so until phase two.
    pub(super) fn owns(&self, stage: StageId) -> bool {
        self.stages.contains(&stage)
    }

    /// Ends a prepared branch: phase two follows.
    pub(super) fn end(&mut self, xid: &Xid) -> Option<PreparedBranch> {
        let branch = self.prepared.remove(xid)?;
        if let Some(stage) = branch.stage {
            self.stages.remove(&stage);
        }
        for run in runs_of(&branch.receives) {
            self.locks.remove(&run);
            self.clear_doubt(run.first.queue, run.count);
        }
        for (queue, load) in branch.targets.iter() {
            self.promised.take(queue, load);
            if let Some(senders) = self.senders.get_mut(&queue) {
                senders.remove(xid);
                if senders.is_empty() {
                    self.senders.remove(&queue);
                }
            }
        }
        Some(branch)
    }

    /// `keys` stay locked until their release (P10).
    pub(super) fn hold(&mut self, overlay: &mut Overlay<'_>, xid: &Xid, keys: &[MessageKey]) {
        let mut sorted = keys.to_vec();
        sorted.sort_unstable();
        self.add_held(xid, runs_of(&sorted));
        records::put(overlay, &Key::Held(xid.clone()), codec::encode_held(&self.holders[xid]));
    }

    fn add_held(&mut self, xid: &Xid, runs: Vec<Run>) {
        for run in &runs {
            self.held.insert(run, xid.clone());
            *self.in_doubt.entry(run.first.queue).or_default() += run.count;
        }
        self.holders.entry(xid.clone()).or_default().extend(runs);
    }

    /// Releases the held messages of `xid`, and returns their keys in order.
    pub(super) fn release(&mut self, overlay: &mut Overlay<'_>, xid: &Xid) -> Vec<MessageKey> {
        let Some(runs) = self.holders.remove(xid) else {
            return Vec::new();
        };
        records::delete(overlay, &Key::Held(xid.clone()));
        for run in &runs {
            self.held.remove(run);
            self.clear_doubt(run.first.queue, run.count);
        }
        let mut keys = keys_of(&runs);
        keys.sort_unstable();
        keys
    }

    fn clear_doubt(&mut self, queue: QueueId, count: u64) {
        let left = self.in_doubt_on(queue).checked_sub(count).expect("what is cleared was counted");
        if left == 0 {
            self.in_doubt.remove(&queue);
        } else {
            self.in_doubt.insert(queue, left);
        }
    }
}
