//! Invariants of the state that hold between any two log entries. Tests and the simulation check them by reading the
//! whole store.
//!
//! The effects of individual commands are checked separately, against the model in the tests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use handfast_protocol::{MessageId, ProducerName, Timestamp};
use handfast_store::{Family, Overlay, Store, StoreError};

use super::keys::{Key, KeyKind};
use super::messages::{is_found_by_id, row_alias, time_of};
use super::staging::parts_of;
use super::{State, producers, records};
use crate::codec::{self, KeyRecord};
use crate::limits::{BODY_PART_BYTES, EMPTY_RANGES_MAX, PRODUCER_WINDOW, PRODUCERS_MAX, QUEUES_MAX, STAGE_PARTS_MAX};
use crate::{Body, BodyId, Load, Loads, MessageKey, QueueId, QueueKey, StageId, Status, StoredMessage, Turn, Work};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// I1: a queue's `messages`, `bytes` and `statuses` equal a recount.
    Counts,
    /// I2: no message is below the head of its priority level, in an empty range, or at or above the next sequence.
    Ranges,
    /// I3: the time index lists exactly the messages that expire, are due in `+later`, or are the first of their key
    /// and have a retry delay, each under its time.
    Times,
    /// I4: a status belongs to a message, and is not the default.
    Statuses,
    /// I5: every out-of-line body is complete, and no other body parts exist. It has one owner, or as many as its
    /// reference count says.
    Bodies,
    /// I6: the `Place` index lists exactly the dead letters and the messages in `+later` parts. Every message in the
    /// dead-letter queue has a dead-letter reason.
    Places,
    /// I7: the messages that a prepared branch received exist, and the queues that it sends to are open or
    /// temporary.
    Prepared,
    /// I8: every held message exists and has exactly one holder.
    Held,
    /// I9: the parts of a stage are numbered from zero; a stage has at most one branch.
    Stages,
    /// I10: the results of a producer cover its window without a gap.
    Producers,
    /// I11: queue ids and names are unique, every message's queue exists, and nothing is in doubt on an ordinary
    /// queue that is being deleted. A part's queue exists unless the part is being deleted. A return queue and its
    /// remote exist.
    Queues,
    /// I13: in a keyed queue, the first message of each key is in the `First` index unless it has a retry delay, all
    /// later ones are followers, and the record of the key matches them.
    Keys,
    /// I14: the count of each group matches its dead letters.
    Groups,
    /// I15: each idempotency key has exactly one entry in the time index, and the count matches.
    Idempotency,
    /// I16: both queues of a subscription exist and are not being deleted.
    Subscriptions,
    /// I17: the waiting sends are stored and counted, and their queues are open or temporary. The branch of a pending
    /// send is prepared or held.
    Pending,
    /// I12: the state in memory equals one that is opened from the store, and its cached messages and keys equal
    /// those in the store.
    Mirror,
}

/// An invariant that does not hold, or a store that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    #[error("{invariant:?}: {fact}")]
    Broken { invariant: Invariant, fact: String },
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Everything that the store holds, sorted by kind.
#[derive(Default)]
struct Contents {
    messages: BTreeMap<MessageKey, StoredMessage>,
    statuses: BTreeMap<MessageKey, Status>,
    times: BTreeSet<(Timestamp, MessageKey)>,
    places: BTreeSet<(MessageId, MessageKey)>,
    stages: BTreeMap<StageId, Vec<u32>>,
    /// Work of stages and of prepared branches, and the waiting sends.
    work: Vec<Work>,
    waiting: Loads,
    waiting_numbers: BTreeSet<u64>,
    staged_bodies: BTreeMap<BodyId, u64>,
    references: BTreeMap<BodyId, u64>,
    /// Lengths of the parts, by their numbers.
    parts: BTreeMap<BodyId, BTreeMap<u32, usize>>,
    /// Idempotency keys with their times.
    once: BTreeSet<(Timestamp, ProducerName)>,
    idempotency_times: BTreeSet<(Timestamp, ProducerName)>,
    keys: KeyIndexes,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct KeyIndexes {
    records: BTreeMap<QueueKey, KeyRecord>,
    followers: BTreeSet<(QueueKey, Turn)>,
    first: BTreeSet<MessageKey>,
}

impl State {
    /// Reads the whole store and returns the first violation.
    pub fn check_invariants(&self, store: &dyn Store) -> Result<(), Violation> {
        let contents = Contents::read(store)?;
        self.check_queues(&contents)?;
        self.check_counts(&contents)?;
        self.check_ranges(&contents)?;
        let retries = self.check_keys(&contents)?;
        check_times(&contents, retries)?;
        check_statuses(&contents)?;
        check_bodies(&contents)?;
        check_places(&contents)?;
        let (counted, found) =
            (self.groups().0.map(|(id, group)| (id, group.letters)).collect(), self.recount(contents.messages.iter()));
        hold(found == counted, Invariant::Groups, || format!("the groups count {counted:?}, and have {found:?}"))?;
        self.check_holders(&contents)?;
        self.check_stages(&contents)?;
        self.check_pending(&contents)?;
        for id in self.subscriptions.ids() {
            let exists = [id.topic, id.queue].into_iter().all(|queue| self.queues.open_for_use(queue).is_some());
            hold(exists, Invariant::Subscriptions, || format!("{id:?} has outlived its queue"))?;
        }
        self.check_producers(store)?;
        let is_counted = contents.once == contents.idempotency_times && contents.once.len() as u64 == self.once.count();
        hold(is_counted, Invariant::Idempotency, || {
            format!("{:?} and {:?}", contents.once, contents.idempotency_times)
        })?;
        for cached in self.recent.all() {
            let found = contents.messages.get(&cached.key).map(|message| self.removable(&cached.key, message));
            let fact = || format!("known as {cached:?}, and in the store as {found:?}");
            hold(found.as_ref() == Some(&cached), Invariant::Mirror, fact)?;
        }
        for (key, cached) in self.key_lists.cached() {
            let record = contents.keys.records.get(key);
            let followers = contents.keys.followers.iter().filter(|(of, _)| of == key).map(|(_, turn)| *turn);
            let followers: Vec<Turn> = followers.take(cached.followers.len()).collect();
            let fact = || format!("{key:?} is cached as {cached:?}, and in the store as {record:?} with {followers:?}");
            hold(record == Some(&cached.record) && cached.followers == followers, Invariant::Mirror, fact)?;
        }
        let opened = State { level: self.level, ..State::open(store)? };
        hold(opened == *self, Invariant::Mirror, || format!("the store opens as {opened:?}, and in memory is {self:?}"))
    }

    fn check_queues(&self, contents: &Contents) -> Result<(), Violation> {
        let broken = |holds, fact: &dyn Fn() -> String| hold(holds, Invariant::Queues, fact);
        broken(self.queues.len() <= QUEUES_MAX, &|| format!("{} queues", self.queues.len()))?;
        let mut names = BTreeSet::new();
        for entry in self.queues.all() {
            let record = &entry.record;
            let is_given = if record.id.whole().is_outgoing() {
                record.id.whole() <= QueueId::outgoing(self.last_outgoing())
                    && self.outgoing(record.id.whole()).is_some()
            } else {
                record.id.is_temporary() || record.id.whole().0 < self.queues.next_id()
            };
            broken(is_given, &|| format!("{:?} will be given again", record.id))?;
            let in_use = record.deleting.is_none();
            let has_whole = record.id.part().is_none() || self.queues.open_for_use(record.id.whole()).is_some();
            broken(!in_use || has_whole, &|| format!("{} is alone", record.name))?;
            broken(!in_use || names.insert(&record.name), &|| format!("{} twice", record.name))?;
            broken(!in_use || self.queues.named(&record.name) == Some(record.id), &|| format!("{} lost", record.name))?;
            let in_doubt = self.branches.in_doubt_on(record.id);
            let may_go = in_doubt == 0 || record.id.is_temporary();
            broken(in_use || may_go, &|| format!("{} goes with {in_doubt} in doubt", record.name))?;
        }
        for (queue, remote) in self.return_queues.all() {
            let is_there = self.queues.open_for_use(queue).is_some() && self.remote(remote).is_some();
            broken(is_there, &|| format!("{queue:?} is still open to {remote}"))?;
        }
        for key in contents.messages.keys() {
            broken(self.queues.get(key.queue).is_some(), &|| format!("{key:?} has no queue"))?;
        }
        Ok(())
    }

    fn check_counts(&self, contents: &Contents) -> Result<(), Violation> {
        let mut recount: BTreeMap<QueueId, (u64, u64, u64)> = BTreeMap::new();
        for (key, message) in &contents.messages {
            let (messages, bytes, _) = recount.entry(key.queue).or_default();
            *messages += 1;
            *bytes += message.size();
        }
        for key in contents.statuses.keys() {
            recount.entry(key.queue).or_default().2 += 1;
        }
        for entry in self.queues.all() {
            let counted = (entry.record.messages, entry.record.bytes, entry.statuses);
            let found = recount.get(&entry.record.id).copied().unwrap_or_default();
            hold(counted == found, Invariant::Counts, || {
                format!("{} counts (messages, bytes, statuses) {counted:?}, and holds {found:?}", entry.record.name)
            })?;
        }
        Ok(())
    }

    fn check_ranges(&self, contents: &Contents) -> Result<(), Violation> {
        for key in contents.messages.keys() {
            let entry = self.queues.get(key.queue);
            let rests =
                entry.is_some_and(|entry| !entry.occupied(key.priority_level, key.sequence, key.sequence).is_empty());
            hold(rests, Invariant::Ranges, || format!("{key:?} is in a range that is marked empty"))?;
        }
        for entry in self.queues.all() {
            let ranges = entry.empty.ranges();
            hold(ranges.len() <= EMPTY_RANGES_MAX, Invariant::Ranges, || format!("{} empty ranges", ranges.len()))?;
            for (priority_level, from, end) in ranges {
                let at = usize::from(priority_level);
                let within = entry.record.head[at] < from && from < end && end <= entry.record.next_sequence[at];
                hold(within, Invariant::Ranges, || {
                    format!("{from}..{end} of band {priority_level} in {:?}", entry.record)
                })?;
            }
        }
        Ok(())
    }

    /// Returns the retries that belong in the time index.
    fn check_keys(&self, contents: &Contents) -> Result<Vec<(Timestamp, MessageKey)>, Violation> {
        let (mut expected, mut retries) = (KeyIndexes::default(), Vec::new());
        let mut messages = Vec::from_iter(&contents.messages);
        messages.sort_by_key(|(place, message)| message.turn_at(**place));
        for (place, message) in messages {
            let hash = self.key_hash(place, message);
            if let Some(hash) = hash {
                let (key, turn) = (QueueKey { queue: place.queue, hash }, message.turn_at(*place));
                let record = expected.records.entry(key).or_insert(KeyRecord { first: turn, messages: 0 });
                record.messages += 1;
                if record.messages > 1 {
                    expected.followers.insert((key, turn));
                    continue;
                }
            } else if !self.is_listed(place) {
                continue;
            }
            // The delay of a message without a key is in the time index only if it began below level 33.
            let is_timed = hash.is_some() || !contents.keys.first.contains(place);
            match contents.statuses.get(place).filter(|status| is_timed && status.not_before != Timestamp::default()) {
                Some(status) => retries.push((status.not_before, *place)),
                None => drop(expected.first.insert(*place)),
            }
        }
        let fact = || format!("the indexes have {:?}; the messages ask for {expected:?}", contents.keys);
        hold(contents.keys == expected, Invariant::Keys, fact).map(|()| retries)
    }

    fn check_holders(&self, contents: &Contents) -> Result<(), Violation> {
        for (xid, branch) in self.branches.prepared() {
            for key in &branch.receives {
                let is_there = contents.messages.contains_key(key) && self.branches.holder(key) == Some(xid);
                hold(is_there, Invariant::Prepared, || format!("{xid} lost its {key:?}"))?;
            }
            for queue in branch.targets().filter(|queue| !queue.is_temporary()) {
                let is_open = self.queues.open_for_use(queue).is_some();
                hold(is_open, Invariant::Prepared, || format!("{xid} sends to {queue:?}, which is gone"))?;
            }
        }
        let mut held = BTreeSet::new();
        for (xid, key) in self.branches.held() {
            let is_there = contents.messages.contains_key(&key) && self.branches.holder(&key) == Some(xid);
            hold(is_there && held.insert(key), Invariant::Held, || format!("{xid} lost its {key:?}"))?;
        }
        let locked: usize = self.branches.prepared().map(|(_, branch)| branch.receives.len()).sum();
        let in_doubt: u64 = self.queues.all().map(|entry| self.branches.in_doubt_on(entry.record.id)).sum();
        hold(in_doubt == (locked + held.len()) as u64, Invariant::Prepared, || {
            format!("{in_doubt} are counted as in doubt; {locked} are locked and {} held", held.len())
        })
    }

    fn check_pending(&self, contents: &Contents) -> Result<(), Violation> {
        let broken = |holds, fact: &dyn Fn() -> String| hold(holds, Invariant::Pending, fact);
        let counted = self.pending.waiting();
        broken(*counted == contents.waiting, &|| format!("{counted:?} are counted, {:?} stored", contents.waiting))?;
        let numbers = counted.iter().flat_map(|(queue, _)| self.pending.waiting_in(queue)).map(|(number, _)| number);
        broken(contents.waiting_numbers == numbers.collect(), &|| {
            format!("{:?} are stored", contents.waiting_numbers)
        })?;
        for (queue, _) in counted.iter().filter(|(queue, _)| !queue.is_temporary()) {
            broken(self.queues.open_for_use(queue).is_some(), &|| format!("sends wait for {queue:?}, which is gone"))?;
        }
        for xid in self.pending.branches() {
            broken(self.is_prepared(xid) || self.holds(xid), &|| {
                format!("{xid} has ended, but its sends are pending")
            })?;
        }
        Ok(())
    }

    fn check_stages(&self, contents: &Contents) -> Result<(), Violation> {
        let broken = |holds, fact: &dyn Fn() -> String| hold(holds, Invariant::Stages, fact);
        for (stage, parts) in &contents.stages {
            let numbered = parts.iter().copied().eq(0..parts.len() as u32) && parts.len() <= STAGE_PARTS_MAX as usize;
            broken(numbered, &|| format!("{stage:?} has the parts {parts:?}"))?;
        }
        let mut owned = BTreeSet::new();
        for stage in self.branches.prepared().filter_map(|(_, branch)| branch.stage) {
            broken(self.is_owned(stage) && owned.insert(stage), &|| format!("{stage:?} has two branches"))?;
            broken(contents.stages.contains_key(&stage), &|| format!("{stage:?} is gone"))?;
        }
        Ok(())
    }

    fn check_producers(&self, store: &dyn Store) -> Result<(), Violation> {
        let overlay = Overlay::new(store);
        let broken = |holds, fact: &dyn Fn() -> String| hold(holds, Invariant::Producers, fact);
        let (mut count, mut kept) = (0, 0);
        for (name, record) in self.producers.all() {
            count += 1;
            let mut next = record.oldest;
            for (first, result) in producers::results(&overlay, name, 0, u64::MAX)? {
                kept += 1;
                broken(first == next && result.count > 0, &|| format!("{name} has a gap at {first}"))?;
                next = first + result.count;
            }
            broken(next == record.next, &|| format!("{name} expects {}, and its results end at {next}", record.next))?;
            let in_window = record.next.saturating_sub(PRODUCER_WINDOW);
            broken(record.oldest <= in_window, &|| format!("{name} keeps results from {} on", record.oldest))?;
        }
        broken(count <= PRODUCERS_MAX, &|| format!("{count} producers"))?;
        let all = records::all(&overlay, KeyKind::ProducerResult)?.len();
        broken(all == kept, &|| format!("{} results have no producer", all - kept))
    }
}

impl Contents {
    fn read(store: &dyn Store) -> Result<Contents, StoreError> {
        let mut contents = Contents::default();
        for family in Family::ALL {
            let mut failed = None;
            let (start, end) = match family {
                Family::State => (vec![KeyKind::ALL[0] as u8], vec![0x60]),
                Family::Messages | Family::Bodies => (Vec::new(), Vec::new()),
            };
            store.scan(family, &start, &end, &mut |key, value| {
                let added = records::decode_key(family, key).and_then(|key| contents.add(&key, value));
                failed = added.err();
                if failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            failed.map_or(Ok(()), Err)?;
        }
        Ok(contents)
    }

    fn add(&mut self, key: &Key, value: &[u8]) -> Result<(), StoreError> {
        let bytes = Bytes::copy_from_slice(value);
        let unreadable = |cause| records::unreadable(key, &cause);
        match key {
            Key::Message(at) => {
                self.messages.insert(*at, codec::decode_message(&bytes).map_err(unreadable)?);
            }
            Key::BodyPart(body, part) => {
                self.parts.entry(*body).or_default().insert(*part, value.len());
            }
            Key::Status(at) => {
                self.statuses.insert(*at, codec::decode_status(value).map_err(unreadable)?);
            }
            Key::Time(time, at) => {
                self.times.insert((*time, *at));
            }
            Key::Place(id) => {
                self.places.insert((*id, codec::decode_message_key(value).map_err(unreadable)?));
            }
            Key::PlaceAt(id, at) => {
                self.places.insert((*id, *at));
            }
            Key::Branch(_) => self.work.push(codec::decode_branch(&bytes).map_err(unreadable)?.work),
            Key::Stage(stage, part) => {
                self.stages.entry(*stage).or_default().push(*part);
                self.work.push(codec::decode_work(&bytes).map_err(unreadable)?);
            }
            Key::WaitingSends(number) => {
                let work = codec::decode_work(&bytes).map_err(unreadable)?;
                work.sends.iter().for_each(|send| self.waiting.add(send.queue, Load::of(send.size())));
                self.waiting_numbers.insert(*number);
                self.work.push(work);
            }
            Key::StagedBody(body) => {
                self.staged_bodies.insert(*body, codec::decode_staged_body(value).map_err(unreadable)?);
            }
            Key::References(body) => {
                self.references.insert(*body, codec::decode_references(value).map_err(unreadable)?);
            }
            Key::Idempotency(id) => {
                let first = codec::decode_first_send(value).map_err(unreadable)?;
                self.once.insert((first.sent_at, id.clone()));
            }
            Key::IdempotencyTime(time, id) => {
                self.idempotency_times.insert((*time, id.clone()));
            }
            Key::Front(key) => {
                self.keys.records.insert(*key, codec::decode_key_record(value).map_err(unreadable)?);
            }
            Key::Follower(key, turn) => {
                self.keys.followers.insert((*key, *turn));
            }
            Key::First(place) => {
                self.keys.first.insert(*place);
            }
            // These records are checked by `Mirror`, `Producers` and `Groups`.
            Key::Leadership
            | Key::Remote(_)
            | Key::DeadLetterChoice(_)
            | Key::RemoteTopic(_)
            | Key::Outgoing(_)
            | Key::Stream(_)
            | Key::Refusal(..)
            | Key::ReturnQueue(..)
            | Key::Group(_)
            | Key::Meta
            | Key::Generated
            | Key::Queue(_)
            | Key::Counters(_)
            | Key::Held(_)
            | Key::Foreign(_)
            | Key::NextPending
            | Key::Pending(_)
            | Key::LostSenders
            | Key::LostSender(_)
            | Key::Send(_)
            | Key::Appended(_)
            | Key::Replays
            | Key::ReplayOrder(_)
            | Key::ReplayCounts(..)
            | Key::Receipt(_)
            | Key::Tombstone(_)
            | Key::SentRow(_)
            | Key::Slot(..)
            | Key::HeldAtRemote(_)
            | Key::LostInputs(_)
            | Key::ReplaySlot(_)
            | Key::HeldKeys(_)
            | Key::Temporary
            | Key::Subscription(_)
            | Key::Producer(_)
            | Key::ProducerResult(..) => {}
        }
        Ok(())
    }
}

fn check_times(contents: &Contents, retries: Vec<(Timestamp, MessageKey)>) -> Result<(), Violation> {
    let timed = |(key, message): (&MessageKey, &StoredMessage)| Some((time_of(key, message)?, *key));
    let expected: BTreeSet<(Timestamp, MessageKey)> =
        contents.messages.iter().filter_map(timed).chain(retries).collect();
    hold(contents.times == expected, Invariant::Times, || {
        format!("the index has {:?}; the messages ask for {expected:?}", contents.times)
    })
}

fn check_statuses(contents: &Contents) -> Result<(), Violation> {
    for (key, status) in &contents.statuses {
        let belongs = contents.messages.contains_key(key) && *status != Status::default();
        hold(belongs, Invariant::Statuses, || format!("{key:?} has {status:?}"))?;
    }
    Ok(())
}

fn check_bodies(contents: &Contents) -> Result<(), Violation> {
    let of_messages = contents.messages.values().map(|message| &message.body);
    let of_work = contents.work.iter().flat_map(|work| &work.sends).map(|send| &send.body);
    let named = of_messages.chain(of_work).filter_map(|body| match body {
        Body::Apart { body, length } => Some((*body, *length)),
        Body::Inline(_) => None,
    });
    let (mut owned, mut shared) = (BTreeMap::new(), BTreeMap::new());
    for (body, length) in named.chain(contents.staged_bodies.iter().map(|(body, length)| (*body, *length))) {
        if owned.insert(body, length).is_some() {
            *shared.entry(body).or_insert(1) += 1;
        }
    }
    hold(shared == contents.references, Invariant::Bodies, || {
        format!("the bodies have the owners {shared:?}, and count {:?}", contents.references)
    })?;
    for (body, length) in &owned {
        let parts = contents.parts.get(body).cloned().unwrap_or_default();
        let full =
            |part: u32| (*length - u64::from(part) * BODY_PART_BYTES as u64).min(BODY_PART_BYTES as u64) as usize;
        let expected: BTreeMap<u32, usize> = (0..parts_of(*length)).map(|part| (part, full(part))).collect();
        hold(parts == expected, Invariant::Bodies, || format!("{body:?} of {length} bytes has the parts {parts:?}"))?;
    }
    let orphan = contents.parts.keys().find(|body| !owned.contains_key(body));
    hold(orphan.is_none(), Invariant::Bodies, || format!("{orphan:?} has no owner"))
}

fn check_places(contents: &Contents) -> Result<(), Violation> {
    let mut expected = BTreeSet::new();
    for (key, message) in &contents.messages {
        let belongs = message.dead_letter.is_some() || key.queue != QueueId::DEAD_LETTER;
        hold(belongs, Invariant::Places, || format!("{key:?} is {message:?}"))?;
        if is_found_by_id(key.queue, message.dead_letter.is_some()) {
            expected.insert((message.id, *key));
        }
        // A dead letter from below the level of outboxes has no such entry.
        expected.extend(row_alias(message).map(|alias| (alias, *key)).filter(|place| contents.places.contains(place)));
    }
    hold(contents.places == expected, Invariant::Places, || {
        format!("the index has {:?}; the queues {expected:?}", contents.places)
    })
}

fn hold(holds: bool, invariant: Invariant, fact: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation::Broken { invariant, fact: fact() }) }
}
