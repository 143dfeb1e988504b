//! The messages that branches hold, as runs of consecutive sequences. A batch then takes one entry.

use std::collections::BTreeMap;

use handfast_protocol::Xid;

use crate::codec::Run;
use crate::{MessageKey, QueueId};

/// Maps the first message of each run to its length and its holder. Invariant: the runs are disjoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Runs(BTreeMap<MessageKey, (u64, Xid)>);

impl Runs {
    pub fn insert(&mut self, run: &Run, holder: Xid) {
        self.0.insert(run.first, (run.count, holder));
    }

    pub fn remove(&mut self, run: &Run) {
        self.0.remove(&run.first);
    }

    pub fn holder(&self, key: &MessageKey) -> Option<&Xid> {
        let (first, (count, xid)) = self.0.range(..=key).next_back()?;
        (*key < end_of(first, *count)).then_some(xid)
    }

    pub fn overlaps(&self, run: &Run) -> bool {
        let last = self.0.range(..end_of(&run.first, run.count)).next_back();
        last.is_some_and(|(first, (count, _))| run.first < end_of(first, *count))
    }

    /// The holder of the queue's first message that has one.
    pub fn first_holder(&self, queue: QueueId) -> Option<&Xid> {
        let (first, (_, xid)) = self.0.range(MessageKey { queue, priority_level: 0, sequence: 0 }..).next()?;
        (first.queue == queue).then_some(xid)
    }

    /// The messages in the priority level of `from`, in order, starting there.
    pub fn keys_from(&self, from: MessageKey) -> impl Iterator<Item = MessageKey> {
        let at = move |sequence| MessageKey { sequence, ..from };
        let runs = self.0.range(at(0)..from).next_back().into_iter().chain(self.0.range(from..=at(u64::MAX)));
        runs.flat_map(move |(first, (count, _))| first.sequence.max(from.sequence)..first.sequence + count).map(at)
    }
}

/// The position just behind a run.
fn end_of(first: &MessageKey, count: u64) -> MessageKey {
    MessageKey { sequence: first.sequence + count, ..*first }
}

/// Joins each key to the run before it if their sequences are consecutive.
pub(super) fn runs_of(keys: &[MessageKey]) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for key in keys {
        match runs.last_mut() {
            Some(run) if end_of(&run.first, run.count) == *key => run.count += 1,
            Some(_) | None => runs.push(Run { first: *key, count: 1 }),
        }
    }
    runs
}

pub(super) fn keys_of(runs: &[Run]) -> Vec<MessageKey> {
    let keys = |run: &Run| {
        let Run { first, count } = *run;
        (0..count).map(move |at| MessageKey { sequence: first.sequence + at, ..first })
    };
    runs.iter().flat_map(keys).collect()
}
