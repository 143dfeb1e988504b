//! A naive model of the state: one list of messages per queue, in arrival order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{
    DeadLetter, DeadLetterReason, MessageId, ProducerName, Properties, QueueName, QueuePart, Settings, Timestamp, Xid,
};
use handfast_queue::command::RemovalFate;
use handfast_queue::{
    Blame, Body, BodyId, Command, Done, MessageKey, More, OutgoingMessage, QueueId, Refused, SettingsInForce, StageId,
    Status,
};

use crate::state::world::World;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModelMessage {
    pub key: MessageKey,
    pub id: MessageId,
    pub properties: Properties,
    pub body: Bytes,
    pub sent_at: Timestamp,
    pub arrived_at: Timestamp,
    pub dead: Option<(DeadLetter, u32, u32)>,
    pub status: Status,
    pub holder: Option<Xid>,
    pub more: More,
}

impl ModelMessage {
    /// Returns the message's time in the time index: when it expires, or when it is due in `+later`.
    fn time(&self) -> Option<Timestamp> {
        if self.key.queue.part().is_some() {
            return self.more.retry_at.or(self.more.deliver_at);
        }
        let from = self.sent_at.max(self.more.deliver_at.unwrap_or_default());
        let expires = self.properties.time_to_be_received.map(|duration| from.after(duration));
        expires.filter(|_| self.dead.is_none())
    }

    /// Updates a message that enters a queue where it can be received.
    pub fn come(&mut self, now: Timestamp) {
        self.arrived_at = now;
        self.more.deliver_at = self.more.deliver_at.map(|at| at.min(now));
        self.more.retry_at = None;
    }
}

#[derive(Debug, Clone)]
pub struct Queue {
    pub name: QueueName,
    pub settings: SettingsInForce,
    pub deleting: Option<RemovalFate>,
    pub letters: Vec<ModelMessage>,
    pub arrived: [u64; 8],
}

/// Sends with their bodies read in, and receives.
#[derive(Debug, Clone, Default)]
pub struct ModelWork {
    pub sends: Vec<(OutgoingMessage, Bytes)>,
    pub receives: Vec<MessageKey>,
}

#[derive(Debug, Clone, Default)]
pub struct Producer {
    pub epoch: u64,
    /// One for each sequence.
    pub results: Vec<Result<MessageId, Refused>>,
}

/// The first send with an idempotency key.
#[derive(Debug, Clone)]
pub struct FirstSend {
    pub sent_at: Timestamp,
    pub digest: u64,
    pub bodies: Vec<Body>,
    pub ids: Vec<MessageId>,
}

#[derive(Debug, Clone, Default)]
pub struct Model {
    pub queues: BTreeMap<QueueId, Queue>,
    pub created: u32,
    pub branches: BTreeMap<Xid, (ModelWork, Option<StageId>)>,
    pub stages: BTreeMap<StageId, Vec<ModelWork>>,
    pub bodies: BTreeMap<BodyId, Vec<u8>>,
    pub producers: BTreeMap<ProducerName, Producer>,
    pub once: BTreeMap<ProducerName, FirstSend>,
    pub now: Timestamp,
}

impl Model {
    pub fn begin_epoch(&mut self) {
        if self.queues.is_empty() {
            let settings = SettingsInForce::allowing(u32::MAX, u32::MAX);
            self.add_queue(QueueName::dead_letter(), settings);
        }
        self.bodies.clear();
        let owned: BTreeSet<StageId> = self.branches.values().filter_map(|(_, stage)| *stage).collect();
        self.stages.retain(|stage, _| owned.contains(stage));
    }

    pub fn apply(&mut self, command: Command) -> Result<Done, Refused> {
        match command {
            Command::CreateQueue { name, settings, .. } => self.create(name, SettingsInForce::clone(&settings)),
            Command::SetQueue { queue, changes } => self.set(queue, &changes),
            Command::DeleteQueue { queue, fate } => self.delete(queue, fate),
            Command::Sweep { queue, from, through, limit, locked, fate } => {
                self.sweep(queue, from, through, limit, &locked, fate)
            }
            Command::Expire { messages } => Ok(self.expire(&messages)),
            Command::Send { producer, sends } => self.send(producer, sends),
            Command::StageBody { body, part, bytes } => self.stage_body(body, part, &bytes),
            Command::StageWork { stage, part, work } => self.stage_work(stage, part, work),
            Command::DiscardStaged { .. } | Command::UndoSends { .. } => unreachable!("the simulation covers it"),
            Command::Unstage { stages, bodies } => Ok(self.unstage(&stages, &bodies)),
            Command::Commit { xid, work, hold } => self.commit(&xid, work, hold),
            Command::Prepare { xid, work } => self.prepare(xid, work),
            Command::CommitPrepared { xid, hold } => self.commit_prepared(&xid, hold),
            Command::RollbackPrepared { xid } => self.rollback_prepared(&xid),
            Command::Release { xid } => Ok(self.release(&xid)),
            Command::Return { messages, blame } => Ok(self.give_back(&messages, Some(&blame), None)),
            Command::ReturnDelayed { messages, blame, delay } => {
                Ok(self.give_back(&messages, blame.as_ref(), Some(delay)))
            }
            Command::ReturnDeadLetters { messages, to } => self.return_dead_letters(&messages, to),
            Command::Due { messages } => Ok(self.due(&messages)),
            Command::EndDelays { messages } => Ok(self.end_delays(&messages)),
            Command::ForgetSenders => {
                (self.producers, self.once) = Default::default();
                Ok(Done::Set)
            }
            Command::AwaitSchema { .. } => unreachable!("the tests of the schema cover it"),
            Command::IndexKeys { .. } | Command::Unblock { .. } => unreachable!("the model of keys covers it"),
            Command::SetAside { messages } => Ok(self.set_aside(&messages)),
            Command::SendOnce { once, sends } => self.send_once(once, sends),
            Command::CreateTemporaryQueue { name, .. } => unreachable!("the simulation of replies has {name}"),
            Command::By { command, .. } => unreachable!("the simulation of users has {command:?}"),
            Command::Topic(command) => unreachable!("the simulation of topics has {command:?}"),
            Command::Remote(command) => unreachable!("the simulation of delivery has {command:?}"),
            Command::Replay(command) => unreachable!("the simulation of lost commits has {command:?}"),
            Command::Foreign(command) => unreachable!("the simulation of transaction managers has {command:?}"),
        }
    }

    pub fn stored(&self, key: &MessageKey) -> Option<&ModelMessage> {
        self.queues.get(&key.queue)?.letters.iter().find(|stored| stored.key == *key)
    }

    pub fn stored_mut(&mut self, key: &MessageKey) -> Option<&mut ModelMessage> {
        self.queues.get_mut(&key.queue)?.letters.iter_mut().find(|stored| stored.key == *key)
    }

    pub fn is_open(&self, queue: QueueId) -> bool {
        self.queues.get(&queue).is_some_and(|queue| queue.deleting.is_none())
    }

    pub fn named(&self, name: &QueueName) -> Option<QueueId> {
        let open = |(id, queue): (&QueueId, &Queue)| (queue.deleting.is_none() && queue.name == *name).then_some(*id);
        self.queues.iter().find_map(open)
    }

    /// Highest priority first, and within one priority in the order of arrival (P25).
    pub fn in_order(&self, queue: QueueId) -> Vec<&ModelMessage> {
        let mut letters: Vec<&ModelMessage> = self.queues[&queue].letters.iter().collect();
        letters.sort_by_key(|stored| stored.key.priority_level);
        letters
    }

    pub fn all_keys(&self) -> Vec<MessageKey> {
        self.queues.keys().flat_map(|queue| self.in_order(*queue)).map(|stored| stored.key).collect()
    }

    pub fn arrive(&mut self, queue: QueueId, mut stored: ModelMessage) -> MessageKey {
        let is_plain = stored.dead.is_none() && queue.part().is_none();
        let priority_level = if is_plain { 7 - stored.properties.priority.get() } else { 4 };
        let queue_of = self.queues.get_mut(&queue).unwrap();
        let sequence = queue_of.arrived[usize::from(priority_level)];
        queue_of.arrived[usize::from(priority_level)] += 1;
        stored.key = MessageKey { queue, priority_level, sequence };
        queue_of.letters.push(stored);
        MessageKey { queue, priority_level, sequence }
    }

    pub fn remove(&mut self, key: &MessageKey) -> ModelMessage {
        let letters = &mut self.queues.get_mut(&key.queue).unwrap().letters;
        let at = letters.iter().position(|stored| stored.key == *key).unwrap();
        letters.remove(at)
    }

    fn add_queue(&mut self, name: QueueName, settings: SettingsInForce) -> QueueId {
        let id = QueueId(self.created);
        self.created += 1;
        self.queues.insert(id, Queue { name, settings, deleting: None, letters: Vec::new(), arrived: [0; 8] });
        id
    }

    /// The part `+later` of the queue, made at its first use.
    pub fn later(&mut self, queue: QueueId) -> QueueId {
        let id = queue.with(QueuePart::Later);
        let name = self.queues[&queue].name.with(QueuePart::Later);
        let settings = SettingsInForce::default();
        let part = Queue { name, settings, deleting: None, letters: Vec::new(), arrived: [0; 8] };
        self.queues.entry(id).or_insert(part);
        id
    }

    fn create(&mut self, name: QueueName, settings: SettingsInForce) -> Result<Done, Refused> {
        if name == QueueName::dead_letter() {
            return Err(Refused::DeadLetterQueue);
        }
        if self.named(&name).is_some() {
            return Err(Refused::QueueExists { name });
        }
        Ok(Done::Created(self.add_queue(name, settings)))
    }

    fn set(&mut self, queue: QueueId, changes: &Settings) -> Result<Done, Refused> {
        let open = self.queues.get_mut(&queue).filter(|queue| queue.deleting.is_none());
        let open = open.ok_or(Refused::QueueGone { queue })?;
        open.settings = open.settings.changed(changes).unwrap();
        Ok(Done::Set)
    }

    fn delete(&mut self, queue: QueueId, fate: RemovalFate) -> Result<Done, Refused> {
        if queue == QueueId::DEAD_LETTER {
            return Err(Refused::DeadLetterQueue);
        }
        let Some(found) = self.queues.get(&queue) else {
            return Err(Refused::QueueGone { queue });
        };
        let sends_to = |operations: &ModelWork| operations.sends.iter().any(|(send, _)| send.queue == queue);
        let staged = |stage: &Option<StageId>| stage.is_some_and(|stage| self.stages[&stage].iter().any(sends_to));
        let mut holding: Vec<&ModelMessage> = found.letters.iter().filter(|stored| stored.holder.is_some()).collect();
        holding.sort_by_key(|stored| stored.key);
        let first = holding.iter().find(|stored| self.is_lock(stored)).or(holding.first());
        let sender = || self.branches.iter().find(|(_, (operations, stage))| sends_to(operations) || staged(stage));
        let holder = first.and_then(|stored| stored.holder.clone());
        let later = queue.with(QueuePart::Later);
        let in_later = || {
            let mut held: Vec<&ModelMessage> =
                self.queues.get(&later).into_iter().flat_map(|part| &part.letters).collect();
            held.retain(|stored| stored.holder.is_some());
            held.sort_by_key(|stored| (!self.is_lock(stored), stored.key));
            held.first()?.holder.clone()
        };
        if let Some(xid) = holder.or_else(|| sender().map(|(xid, _)| xid.clone())).or_else(in_later) {
            return Err(Refused::QueueInDoubt { name: found.name.clone(), xid });
        }
        if found.deleting.is_none() {
            for id in [queue, later] {
                self.queues.entry(id).and_modify(|queue| queue.deleting = Some(fate));
            }
        }
        Ok(Done::Deleting)
    }

    fn is_lock(&self, stored: &ModelMessage) -> bool {
        self.branches.values().any(|(operations, stage)| self.receives_of(*stage, operations).contains(&stored.key))
    }

    fn sweep(
        &mut self,
        queue: QueueId,
        from: MessageKey,
        through: MessageKey,
        limit: u32,
        locked: &[MessageKey],
        fate: RemovalFate,
    ) -> Result<Done, Refused> {
        let deleting = self.queues.get(&queue).ok_or(Refused::QueueGone { queue })?.deleting;
        match fate {
            RemovalFate::DeadLetter(_) if queue == QueueId::DEAD_LETTER => return Err(Refused::DeadLetterQueue),
            RemovalFate::MoveTo(QueueId::DEAD_LETTER) => return Err(Refused::DeadLetterQueue),
            RemovalFate::MoveTo(to) if !self.is_open(to) => return Err(Refused::QueueGone { queue: to }),
            RemovalFate::MoveTo(_) if deleting.is_some() => return Err(Refused::QueueGone { queue }),
            _ => {}
        }
        let fate = deleting.unwrap_or(fate);
        let keys: Vec<MessageKey> = self.in_order(queue).iter().map(|stored| stored.key).collect();
        let within: Vec<MessageKey> = keys.into_iter().filter(|key| *key >= from && *key <= through).collect();
        let step: Vec<MessageKey> = within.iter().take(limit.max(1) as usize).copied().collect();
        let mut removed = 0;
        for key in &step {
            let stored = self.stored_mut(key).unwrap();
            if stored.holder.is_some() || (locked.contains(key) && deleting.is_none()) {
                if !matches!(fate, RemovalFate::MoveTo(_)) {
                    stored.status.purge.get_or_insert(matches!(fate, RemovalFate::DeadLetter(_)));
                }
            } else {
                self.remove_swept(key, fate);
                removed += 1;
            }
        }
        let is_empty = self.queues[&queue].letters.is_empty();
        if is_empty && deleting.is_some() {
            self.queues.remove(&queue);
        }
        let full = step.len() as u32 == limit.max(1) && !is_empty;
        let next = step.last().filter(|_| full).map(|key| MessageKey { sequence: key.sequence + 1, ..*key });
        Ok(Done::Swept { removed, next })
    }

    pub fn remove_swept(&mut self, key: &MessageKey, fate: RemovalFate) {
        match fate {
            RemovalFate::Discard => drop(self.remove(key)),
            RemovalFate::DeadLetter(reason) => drop(self.move_to_dead_letters(key, reason)),
            RemovalFate::ReturnGroup { .. } | RemovalFate::DiscardGroup(_) | RemovalFate::ReplayTo(_) => {
                unreachable!("they are not drawn")
            }
            RemovalFate::MoveTo(queue) => {
                let mut stored = self.remove(key);
                match stored.dead.take() {
                    Some(_) => self.reset_as_new(&mut stored),
                    None => stored.come(self.now),
                }
                stored.status = Status::default();
                self.arrive(queue, stored);
            }
        }
    }

    pub fn move_to_dead_letters(&mut self, key: &MessageKey, reason: DeadLetterReason) -> MessageKey {
        let mut stored = self.remove(key);
        let queue = self.queues[&key.queue].name.whole().into_owned();
        let status = std::mem::take(&mut stored.status);
        // The default dead-letter queue takes a message that is dead-lettered a second time, or whose configured
        // dead-letter queue no longer exists.
        let of_whole = self.queues.get(&key.queue.whole()).unwrap_or_else(|| &self.queues[&key.queue]);
        let named = of_whole.settings.dead_letter_queue().filter(|_| stored.dead.is_none());
        let to = named.and_then(|name| self.named(&name)).filter(|to| *to != key.queue.whole());
        let dead = DeadLetter { queue, reason, error: status.error, dead_at: self.now };
        let (dead, attempts, abandoned) = stored.dead.take().unwrap_or((dead, 0, 0));
        let dead = DeadLetter { dead_at: self.now, ..dead };
        stored.dead = Some((dead, attempts + status.attempts, abandoned + status.abandoned));
        self.arrive(to.unwrap_or(QueueId::DEAD_LETTER), stored)
    }

    fn expire(&mut self, keys: &[MessageKey]) -> Done {
        let mut removed = Vec::new();
        for key in keys {
            let now = self.now;
            let due = self
                .stored(key)
                .filter(|stored| stored.holder.is_none() && stored.time().is_some_and(|time| time <= now));
            let Some(stored) = due.filter(|_| key.queue.part().is_none()) else {
                continue;
            };
            let fate = if stored.properties.drop_expired {
                RemovalFate::Discard
            } else {
                RemovalFate::DeadLetter(DeadLetterReason::ReceiveTimeout)
            };
            self.remove_swept(key, fate);
            removed.push(*key);
        }
        Done::Removed(removed)
    }

    /// Completes a pending purge. Returns whether the message was removed.
    pub fn finish_pending_purges(&mut self, key: &MessageKey) -> bool {
        match self.stored(key).and_then(|stored| stored.status.purge) {
            Some(true) => self.remove_swept(key, RemovalFate::DeadLetter(DeadLetterReason::Purged)),
            Some(false) => self.remove_swept(key, RemovalFate::Discard),
            None => return false,
        }
        true
    }

    fn give_back(&mut self, keys: &[MessageKey], blame: Option<&Blame>, delay: Option<Duration>) -> Done {
        let keys: BTreeSet<MessageKey> = keys.iter().copied().collect();
        let left = |key: &MessageKey| {
            let free = self.stored(key).is_some_and(|stored| stored.holder.is_none());
            free && (self.finish_pending_purges(key) || self.count(key, blame, delay))
        };
        Done::Removed(keys.into_iter().filter(left).collect())
    }

    fn count(&mut self, key: &MessageKey, blame: Option<&Blame>, delay: Option<Duration>) -> bool {
        if key.queue.part() == Some(QueuePart::Later) {
            return false;
        }
        let of_whole = self.queues.get(&key.queue.whole()).unwrap_or_else(|| &self.queues[&key.queue]);
        let (settings, now) = (of_whole.settings.clone(), self.now);
        let status = &mut self.stored_mut(key).unwrap().status;
        let reason = blame.and_then(|blame| match blame {
            Blame::Postponed { .. } | Blame::Dropped => None,
            Blame::Vanished => {
                status.abandoned += 1;
                (status.abandoned >= settings.max_abandoned).then_some(DeadLetterReason::MaxAbandoned)
            }
            Blame::Unknown { error }
            | Blame::Outage { error }
            | Blame::Schema { error }
            | Blame::Conflict { error } => {
                status.abandoned += 1;
                status.error.clone_from(error);
                if status.abandoned > 1 {
                    status.not_before = now.after(settings.retry.after(status.abandoned - 1));
                }
                (status.abandoned >= settings.max_abandoned).then_some(DeadLetterReason::MaxAbandoned)
            }
            Blame::Message { error } | Blame::Reject { error } => {
                status.attempts += 1;
                status.error.clone_from(error);
                status.not_before = now.after(settings.retry.after(status.attempts));
                let enough = (status.attempts >= settings.max_attempts).then_some(DeadLetterReason::MaxAttempts);
                if matches!(blame, Blame::Reject { .. }) { Some(DeadLetterReason::Rejected) } else { enough }
            }
        });
        if let Some(delay) = delay {
            status.not_before = status.not_before.max(now).after(delay);
        }
        match reason.filter(|_| key.queue != QueueId::DEAD_LETTER) {
            Some(reason) => drop(self.move_to_dead_letters(key, reason)),
            None => return false,
        }
        true
    }

    /// Compares the whole real state with the model.
    pub fn compare(&self, world: &World, with_bodies: bool) {
        let named: BTreeSet<&str> = world.state.queues().map(|record| record.name.as_str()).collect();
        let open = self.queues.values().filter(|queue| queue.deleting.is_none());
        let whole = open.clone().filter(|queue| queue.name.part().is_none());
        assert_eq!(named, whole.map(|queue| queue.name.as_str()).collect());
        for queue in open {
            assert_eq!(*world.state.queue_named(&queue.name).unwrap().settings, queue.settings);
        }
        for queue in self.queues.keys() {
            let expected = self.in_order(*queue);
            let found = world.messages(*queue);
            assert_eq!(found.len(), expected.len(), "{queue:?}");
            for ((key, message), stored) in found.iter().zip(expected) {
                let body = if with_bodies || matches!(message.body, Body::Inline(_)) {
                    world.body(&message.body)
                } else {
                    assert_eq!(message.body.len(), stored.body.len() as u64);
                    stored.body.clone()
                };
                let dead = message.dead_letter.clone();
                let found = ModelMessage {
                    key: *key,
                    id: message.id,
                    properties: message.properties.clone(),
                    body,
                    sent_at: message.sent_at,
                    arrived_at: message.arrived_at,
                    dead: dead.map(|dead| (dead, message.dead_attempts, message.dead_abandoned)),
                    status: world.status(key),
                    holder: world.state.holder(key).cloned(),
                    more: message.more.as_deref().cloned().unwrap_or_default(),
                };
                assert_eq!(&found, stored);
                let by_id = world.state.dead_letter_key(&world.store, stored.id).unwrap();
                // A dead letter that awaits a retry can be found by id again once it is back in its queue.
                let rests = stored.key.queue.part().is_none();
                assert_eq!(by_id, stored.dead.as_ref().filter(|_| rests).map(|_| stored.key));
            }
            let in_doubt = self.queues[queue].letters.iter().filter(|stored| stored.holder.is_some()).count();
            assert_eq!(world.state.in_doubt_on(*queue), in_doubt as u64);
        }
        let prepared: Vec<&Xid> = world.state.branches().collect();
        assert_eq!(prepared, self.branches.keys().collect::<Vec<_>>());
        for (name, producer) in &self.producers {
            let known = world.state.producer(name).map(|place| (place.epoch, place.next));
            assert_eq!(known, Some((producer.epoch, producer.results.len() as u64)));
        }
        self.compare_expiry(world);
    }

    fn compare_expiry(&self, world: &World) {
        let free = self.queues.values().flat_map(|queue| &queue.letters).filter(|stored| stored.holder.is_none());
        let times: BTreeSet<(Timestamp, MessageKey)> =
            free.filter_map(|stored| Some((stored.time()?, stored.key))).collect();
        let due: Vec<MessageKey> =
            times.iter().filter(|(time, _)| *time <= self.now).map(|(_, key)| *key).take(3).collect();
        assert_eq!(world.state.due(&world.store, self.now, 3).unwrap(), due);
        assert_eq!(world.state.next_expiry(&world.store).unwrap(), times.first().map(|(time, _)| *time));
    }
}
