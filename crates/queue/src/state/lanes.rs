//! The mirror of the pending sends, which knows for whom each one waits (P210). They are numbered in the order in which
//! they were first logged, and wait only for lower numbers in their lanes, so no wait is circular.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Timestamp, Xid};
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::records;
use crate::pending::{Lane, Pending, PendingPhase};
use crate::{Loads, QueueId, Sender, codec};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PendingSends {
    next: u64,
    is_next_unwritten: bool,
    all: BTreeMap<u64, Pending>,
    by_xid: BTreeMap<Xid, u64>,
    /// The sends that are prepared or placed, by lane and by the session that passes them there (P213). A session's
    /// workers can have thousands, which each of its commits would otherwise read.
    unfinished: BTreeMap<(Lane, Option<u64>), BTreeSet<u64>>,
    /// The lanes of the waiting sends, their queues, and their load there.
    waiting: BTreeSet<(Lane, u64)>,
    queues: BTreeSet<(QueueId, u64)>,
    loads: Loads,
    /// Invariant: exactly the waiting sends that wait for nothing any more.
    ready: BTreeSet<u64>,
}

fn numbers_in(index: &BTreeSet<(Lane, u64)>, lane: Lane, numbers: Range<u64>) -> impl Iterator<Item = u64> {
    index.range((lane, numbers.start)..(lane, numbers.end)).map(|(_, number)| *number)
}

/// The session whose later sends in this lane do not wait for these, because it reports their commit first (P213).
fn passing_session(pending: &Pending, lane: Lane) -> Option<u64> {
    let reports = matches!(pending.phase, PendingPhase::Prepared { reports: true, .. });
    (reports && lane.id == pending.sender.client.0).then_some(pending.sender.session)
}

impl PendingSends {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<PendingSends, StoreError> {
        let mut sends = PendingSends::default();
        for (key, value) in records::all(overlay, KeyKind::Pending)? {
            let unreadable = |cause| records::unreadable(&key, &cause);
            match key {
                Key::Pending(number) => sends.index(number, codec::decode_pending(&value).map_err(unreadable)?),
                _ => sends.next = codec::decode_next_pending(&value).map_err(unreadable)?,
            }
        }
        Ok(sends)
    }

    pub(super) fn finish(&mut self, overlay: &mut Overlay<'_>) {
        if std::mem::take(&mut self.is_next_unwritten) {
            records::put(overlay, &Key::NextPending, codec::encode_next_pending(self.next));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// All pending sends have lower numbers, and no number is used twice.
    pub fn next_number(&self) -> u64 {
        self.next
    }

    /// The messages that wait outside each queue.
    pub fn waiting(&self) -> &Loads {
        &self.loads
    }

    /// The size of the waiting sends in memory: one for each of their lanes.
    pub fn waiting_lanes(&self) -> usize {
        self.waiting.len()
    }

    /// The numbers of the sends that wait outside the queue in ascending order, and since when they do.
    pub fn waiting_in(&self, queue: QueueId) -> impl DoubleEndedIterator<Item = (u64, Timestamp)> {
        self.queues.range((queue, 0)..=(queue, u64::MAX)).map(|(_, number)| match self.all[number].phase {
            PendingPhase::Waiting { since, .. } => (*number, since),
            _ => unreachable!("only waiting sends are listed by queue"),
        })
    }

    pub fn contains(&self, number: u64) -> bool {
        self.all.contains_key(&number)
    }

    /// Whether a [`PendingCommand::Pass`](crate::PendingCommand::Pass) would place messages.
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Whether later sends of the branch's own session pass it (P213).
    pub fn expects_report(&self, xid: &Xid) -> bool {
        self.of_branch(xid).is_some_and(|(_, it)| matches!(it.phase, PendingPhase::Prepared { reports: true, .. }))
    }

    /// Whether a check has let later sends pass the branch (P212).
    pub fn is_passed(&self, xid: &Xid) -> bool {
        self.of_branch(xid).is_some_and(|(_, it)| matches!(it.phase, PendingPhase::Prepared { passed_below: 1.., .. }))
    }

    /// Returns `None` unless the branch is prepared, and has sends below `below` behind it that have not passed it.
    /// Otherwise returns whether one of them is waiting.
    pub fn has_waiting_behind(&self, xid: &Xid, below: u64) -> Option<bool> {
        let (number, pending) = self.of_branch(xid)?;
        let PendingPhase::Prepared { passed_below, .. } = pending.phase else { return None };
        let behind = passed_below.max(number + 1).min(below)..below;
        let has_waiting = |lane: &Lane| numbers_in(&self.waiting, *lane, behind.clone()).next().is_some();
        let has_unfinished = |lane: &Lane| self.unfinished_in(*lane, behind.clone(), None).next().is_some();
        if pending.lanes.iter().any(has_waiting) {
            return Some(true);
        }
        pending.lanes.iter().any(has_unfinished).then_some(false)
    }

    /// The branch at the start of the wait of these sends.
    pub fn cause_of(&self, mut number: u64) -> Option<&Xid> {
        loop {
            let pending = self.all.get(&number)?;
            if let Some(earlier) = self.awaited(number, pending.sender, &pending.lanes).next() {
                return earlier.xid.as_ref();
            }
            match self.first_waiting(number, &pending.lanes) {
                Some(earlier) => number = earlier,
                None => return pending.xid.as_ref(),
            }
        }
    }

    pub(super) fn branches(&self) -> impl Iterator<Item = &Xid> {
        self.by_xid.keys()
    }

    pub(super) fn has_branch(&self, xid: &Xid) -> bool {
        self.by_xid.contains_key(xid)
    }

    pub(super) fn of_branch(&self, xid: &Xid) -> Option<(u64, &Pending)> {
        self.by_xid.get(xid).map(|number| (*number, &self.all[number]))
    }

    /// The prepared and the placed sends that those with this number wait for.
    pub(super) fn awaited(&self, number: u64, sender: Sender, lanes: &[Lane]) -> impl Iterator<Item = &Pending> {
        let earlier = lanes.iter().flat_map(move |&lane| {
            self.unfinished_in(lane, 0..number, (lane.id == sender.client.0).then_some(sender.session))
        });
        earlier.map(|earlier| &self.all[&earlier]).filter(move |earlier| match earlier.phase {
            PendingPhase::Prepared { passed_below, .. } => number >= passed_below,
            PendingPhase::Placed | PendingPhase::Waiting { .. } => true,
        })
    }

    /// Leaves out the sends that `session` passes.
    fn unfinished_in(&self, lane: Lane, numbers: Range<u64>, session: Option<u64>) -> impl Iterator<Item = u64> {
        let groups = self.unfinished.range((lane, None)..=(lane, Some(u64::MAX)));
        let groups = groups.filter(move |((_, passing), _)| passing.is_none() || *passing != session);
        groups.flat_map(move |(_, group)| group.range(numbers.clone()).copied())
    }

    fn first_waiting(&self, number: u64, lanes: &[Lane]) -> Option<u64> {
        lanes.iter().find_map(|lane| numbers_in(&self.waiting, *lane, 0..number).next())
    }

    pub(super) fn must_wait(&self, number: u64, sender: Sender, lanes: &[Lane]) -> bool {
        (self.first_waiting(number, lanes).is_some() || self.awaited(number, sender, lanes).next().is_some())
            && !is(Mutant::OvertakesCommitted)
    }

    pub(super) fn first_ready(&self) -> Option<u64> {
        self.ready.first().copied()
    }

    /// `number` is the next one, or that of sends which were just taken.
    pub(super) fn put(&mut self, overlay: &mut Overlay<'_>, number: u64, pending: Pending) {
        if number == self.next {
            (self.next, self.is_next_unwritten) = (number + 1, true);
        }
        records::put(overlay, &Key::Pending(number), codec::encode_pending(&pending));
        self.index(number, pending);
    }

    fn index(&mut self, number: u64, pending: Pending) {
        if let PendingPhase::Waiting { loads, .. } = &pending.phase {
            self.waiting.extend(pending.lanes.iter().map(|lane| (*lane, number)));
            for &(queue, load) in loads {
                self.queues.insert((queue, number));
                self.loads.add(queue, load);
            }
        } else {
            for &lane in &pending.lanes {
                self.unfinished.entry((lane, passing_session(&pending, lane))).or_default().insert(number);
            }
        }
        self.by_xid.extend(pending.xid.clone().map(|xid| (xid, number)));
        let is_waiting = matches!(pending.phase, PendingPhase::Waiting { .. });
        let has_later = !self.waiting.is_empty() && self.all.last_key_value().is_some_and(|(last, _)| *last > number);
        let lanes = if has_later { pending.lanes.clone() } else { Vec::new() };
        self.all.insert(number, pending);
        if is_waiting {
            self.update_ready(number);
        }
        self.update_ready_behind(number, &lanes);
    }

    pub(super) fn take_branch(&mut self, overlay: &mut Overlay<'_>, xid: &Xid) -> Option<(u64, Pending)> {
        let number = self.by_xid.remove(xid)?;
        Some((number, self.take(overlay, number)))
    }

    /// The sends must have no branch in `by_xid`.
    pub(super) fn take(&mut self, overlay: &mut Overlay<'_>, number: u64) -> Pending {
        records::delete(overlay, &Key::Pending(number));
        let pending = self.all.remove(&number).expect("the caller has found it");
        if let PendingPhase::Waiting { loads, .. } = &pending.phase {
            pending.lanes.iter().for_each(|lane| _ = self.waiting.remove(&(*lane, number)));
            self.ready.remove(&number);
            for &(queue, load) in loads {
                self.queues.remove(&(queue, number));
                self.loads.take(queue, load);
            }
        } else {
            for &lane in &pending.lanes {
                if let Entry::Occupied(mut group) = self.unfinished.entry((lane, passing_session(&pending, lane))) {
                    group.get_mut().remove(&number);
                    if group.get().is_empty() {
                        group.remove();
                    }
                }
            }
        }
        self.update_ready_behind(number, &pending.lanes);
        pending
    }

    /// Ends the waits for a branch that has rolled back, or whose commit is released. Its own sends may wait on.
    pub(super) fn end_branch(&mut self, overlay: &mut Overlay<'_>, xid: &Xid) {
        let Some(number) = self.by_xid.remove(xid) else { return };
        let pending = self.all.get_mut(&number).expect("both maps have the same branches");
        if matches!(pending.phase, PendingPhase::Waiting { .. }) {
            pending.xid = None;
            records::put(overlay, &Key::Pending(number), codec::encode_pending(pending));
            self.update_ready(number);
        } else {
            self.take(overlay, number);
        }
    }

    /// Only the first waiting sends of a lane can be ready, so a change at `number` concerns only those that follow it.
    fn update_ready_behind(&mut self, number: u64, lanes: &[Lane]) {
        if self.waiting.is_empty() {
            return;
        }
        for lane in lanes {
            let next = numbers_in(&self.waiting, *lane, number + 1..u64::MAX).next();
            next.into_iter().for_each(|next| self.update_ready(next));
        }
    }

    fn update_ready(&mut self, number: u64) {
        let Pending { sender, lanes, xid, .. } = &self.all[&number];
        if xid.is_some() || self.must_wait(number, *sender, lanes) {
            self.ready.remove(&number);
        } else {
            self.ready.insert(number);
        }
    }
}
