//! The model's sends, branches and staged data.

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_protocol::{DeadLetterReason, ProducerSequence, Xid};
use handfast_queue::{
    Body, BodyId, Done, MessageKey, More, Moved, Once, OutgoingMessage, QueueId, Refused, StageId, Status, Work,
};

use crate::state::model::{FirstSend, Model, ModelMessage, ModelWork, Producer};

const PART: usize = handfast_queue::limits::BODY_PART_BYTES;

impl Model {
    pub fn send(&mut self, at: Option<ProducerSequence>, sends: Vec<OutgoingMessage>) -> Result<Done, Refused> {
        let Some(at) = at else {
            self.validate_sends(&sends)?;
            return Ok(Done::Sent(self.place(sends)));
        };
        let name = at.producer.to_string();
        let gap = |expected| Err(Refused::ProducerGap { producer: name.clone(), sequence: at.sequence, expected });
        let known = self.producers.get(&at.producer);
        match known {
            None if at.sequence > 0 => return Err(Refused::ProducerUnknown { producer: name }),
            Some(known) if at.epoch < known.epoch => {
                return Err(Refused::ProducerFenced { producer: name, current: known.epoch });
            }
            Some(known) if at.epoch > known.epoch && at.sequence > 0 => return gap(0),
            Some(known) if at.epoch == known.epoch && at.sequence != known.results.len() as u64 => {
                let (from, end) = (at.sequence as usize, at.sequence as usize + sends.len());
                let Some(first) = known.results.get(from..end) else {
                    return gap(known.results.len() as u64);
                };
                let ids: Result<Vec<_>, Refused> = first.iter().cloned().collect();
                return ids.map(Done::Repeated);
            }
            None | Some(_) => {}
        }
        let validated = self.validate_sends(&sends);
        let kept = !sends.is_empty() && !matches!(validated, Err(Refused::StageGone));
        if kept {
            let producer = self.producers.entry(at.producer).or_default();
            if producer.epoch != at.epoch {
                *producer = Producer { epoch: at.epoch, results: Vec::new() };
            }
            let result = |send: &OutgoingMessage| validated.clone().map(|()| send.id);
            producer.results.extend(sends.iter().map(result));
        }
        validated?;
        Ok(Done::Sent(self.place(sends)))
    }

    pub fn send_once(&mut self, once: Once, sends: Vec<OutgoingMessage>) -> Result<Done, Refused> {
        let bodies: Vec<Body> = sends.iter().map(|send| send.body.clone()).collect();
        if let Some(first) = self.once.get(&once.id) {
            let is_same = first.digest == once.digest && first.bodies == bodies;
            let used = Refused::IdUsed { id: once.id.to_string(), at: first.sent_at };
            return if is_same { Ok(Done::Repeated(first.ids.clone())) } else { Err(used) };
        }
        self.validate_sends(&sends)?;
        let (sent_at, ids) = (sends[0].sent_at, sends.iter().map(|send| send.id).collect());
        self.once.insert(once.id, FirstSend { sent_at, digest: once.digest, bodies, ids });
        Ok(Done::Sent(self.place(sends)))
    }

    /// Moves due messages to the end of their queue.
    pub fn due(&mut self, keys: &[MessageKey]) -> Done {
        let mut places = Vec::new();
        for key in keys.iter().filter(|key| key.queue.part().is_some()) {
            let is_due = |stored: &ModelMessage| stored.more.retry_at.or(stored.more.deliver_at) <= Some(self.now);
            let is_free = self.stored(key).is_some_and(|stored| stored.holder.is_none() && is_due(stored));
            if is_free && self.is_open(key.queue.whole()) {
                let mut stored = self.remove(key);
                stored.come(self.now);
                places.push(self.arrive(key.queue.whole(), stored));
            }
        }
        Done::Committed(places)
    }

    pub fn end_delays(&mut self, keys: &[MessageKey]) -> Done {
        let mut places = Vec::new();
        for key in keys {
            let waits = |stored: &ModelMessage| stored.holder.is_none() && stored.status.not_before.0 > 0;
            if !self.is_open(key.queue.whole()) || !self.stored(key).is_some_and(waits) {
                continue;
            }
            self.stored_mut(key).unwrap().status.not_before.0 = 0;
            if key.queue.part() == Some(handfast_protocol::QueuePart::Later) {
                let mut stored = self.remove(key);
                stored.come(self.now);
                places.push(self.arrive(key.queue.whole(), stored));
            } else {
                places.push(*key);
            }
        }
        Done::Committed(places)
    }

    /// Moves failed messages to `+later` until their next attempt.
    pub fn set_aside(&mut self, keys: &[MessageKey]) -> Done {
        let mut left = Vec::new();
        for key in keys.iter().filter(|key| key.queue.part().is_none() && key.queue != QueueId::DEAD_LETTER) {
            let waits = |stored: &ModelMessage| stored.holder.is_none() && stored.status.not_before > self.now;
            if self.is_open(key.queue) && self.stored(key).is_some_and(waits) {
                let (mut stored, later) = (self.remove(key), self.later(key.queue));
                stored.more.retry_at = Some(stored.status.not_before);
                self.arrive(later, stored);
                left.push(*key);
            }
        }
        Done::Removed(left)
    }

    pub fn stage_body(&mut self, body: BodyId, part: u32, bytes: &Bytes) -> Result<Done, Refused> {
        let length = self.bodies.get(&body).map_or(0, Vec::len);
        if length != part as usize * PART || bytes.is_empty() || bytes.len() > PART {
            return Err(Refused::StageGone);
        }
        self.bodies.entry(body).or_default().extend_from_slice(bytes);
        Ok(Done::Staged)
    }

    pub fn stage_work(&mut self, stage: StageId, part: u32, work: Work) -> Result<Done, Refused> {
        let parts = self.stages.get(&stage).map_or(0, Vec::len);
        if part as usize != parts || work.stage.is_some() || self.is_owned(stage) {
            return Err(Refused::StageGone);
        }
        self.validate_bodies(&work.sends)?;
        let operations = self.read_in(work);
        self.stages.entry(stage).or_default().push(operations);
        Ok(Done::Staged)
    }

    pub fn unstage(&mut self, stages: &[StageId], bodies: &[BodyId]) -> Done {
        for stage in stages {
            if !self.is_owned(*stage) {
                self.stages.remove(stage);
            }
        }
        bodies.iter().for_each(|body| drop(self.bodies.remove(body)));
        Done::Staged
    }

    pub fn commit(&mut self, xid: &Xid, work: Work, hold: bool) -> Result<Done, Refused> {
        self.validate_branch(xid, &work)?;
        let stage = work.stage;
        let operations = self.read_in(work);
        let places = self.perform(stage, operations);
        self.hold(xid, &places, hold);
        Ok(Done::Committed(places))
    }

    pub fn prepare(&mut self, xid: Xid, work: Work) -> Result<Done, Refused> {
        self.validate_branch(&xid, &work)?;
        let stage = work.stage;
        let operations = self.read_in(work);
        for key in self.receives_of(stage, &operations) {
            self.stored_mut(&key).unwrap().holder = Some(xid.clone());
        }
        self.branches.insert(xid, (operations, stage));
        Ok(Done::Prepared)
    }

    pub fn commit_prepared(&mut self, xid: &Xid, hold: bool) -> Result<Done, Refused> {
        let (operations, stage) = self.branches.remove(xid).ok_or_else(|| Refused::UnknownXid { xid: xid.clone() })?;
        let places = self.perform(stage, operations);
        self.hold(xid, &places, hold);
        Ok(Done::Committed(places))
    }

    pub fn rollback_prepared(&mut self, xid: &Xid) -> Result<Done, Refused> {
        let (operations, stage) = self.branches.remove(xid).ok_or_else(|| Refused::UnknownXid { xid: xid.clone() })?;
        let receives = self.receives_of(stage, &operations);
        stage.map(|stage| self.stages.remove(&stage));
        Ok(Done::RolledBack(self.unlock(receives)))
    }

    pub fn release(&mut self, xid: &Xid) -> Done {
        let is_lock = |key: &MessageKey| {
            self.branches.get(xid).is_some_and(|(operations, stage)| self.receives_of(*stage, operations).contains(key))
        };
        let held = |stored: &&ModelMessage| stored.holder.as_ref() == Some(xid) && !is_lock(&stored.key);
        let letters = self.queues.values().flat_map(|queue| &queue.letters);
        let keys: BTreeSet<MessageKey> = letters.filter(held).map(|stored| stored.key).collect();
        Done::Released(self.unlock(keys.into_iter().collect()))
    }

    pub fn return_dead_letters(&mut self, keys: &[MessageKey], to: Option<QueueId>) -> Result<Done, Refused> {
        match to {
            Some(QueueId::DEAD_LETTER) => return Err(Refused::DeadLetterQueue),
            Some(queue) if !self.is_open(queue) => return Err(Refused::QueueGone { queue }),
            Some(_) | None => {}
        }
        let (mut seen, mut targets) = (BTreeSet::new(), Vec::new());
        for key in keys {
            let stored = self.stored(key).filter(|stored| stored.dead.is_some() && stored.holder.is_none());
            let Some(stored) = stored.filter(|_| seen.insert(*key)) else {
                return Err(Refused::DeadLetterGone { message: *key });
            };
            let name = &stored.dead.as_ref().unwrap().0.queue;
            targets.push(to.or_else(|| self.named(name)).ok_or_else(|| Refused::OriginGone { name: name.clone() })?);
        }
        let mut places = Vec::new();
        for (key, queue) in keys.iter().zip(targets) {
            let mut stored = self.remove(key);
            self.reset_as_new(&mut stored);
            places.push(self.arrive(queue, stored));
        }
        Ok(Done::Committed(places))
    }

    pub fn reset_as_new(&self, stored: &mut ModelMessage) {
        stored.more = More::default();
        stored.properties.time_to_be_received = None;
        stored.arrived_at = self.now;
        stored.dead = None;
        stored.status = Status::default();
    }

    fn is_owned(&self, stage: StageId) -> bool {
        self.branches.values().any(|(_, owned)| *owned == Some(stage))
    }

    fn validate_targets(&self, sends: &[OutgoingMessage]) -> Result<(), Refused> {
        for send in sends {
            let is_rejected = send.moved.as_ref().is_some_and(|moved| moved.rejected.is_some());
            if send.queue == QueueId::DEAD_LETTER && !is_rejected {
                return Err(Refused::DeadLetterQueue);
            }
            if !self.is_open(send.queue) {
                return Err(Refused::QueueGone { queue: send.queue });
            }
        }
        Ok(())
    }

    fn validate_bodies(&self, sends: &[OutgoingMessage]) -> Result<(), Refused> {
        let mut named = BTreeSet::new();
        let whole = |send: &OutgoingMessage| match &send.body {
            Body::Inline(_) => true,
            Body::Apart { body, length } => {
                named.insert(*body) && self.bodies.get(body).map(|bytes| bytes.len() as u64) == Some(*length)
            }
        };
        if sends.iter().all(whole) { Ok(()) } else { Err(Refused::StageGone) }
    }

    fn validate_sends(&self, sends: &[OutgoingMessage]) -> Result<(), Refused> {
        self.validate_targets(sends)?;
        self.validate_bodies(sends)
    }

    fn validate_branch(&self, xid: &Xid, work: &Work) -> Result<(), Refused> {
        if self.branches.contains_key(xid) {
            return Err(Refused::DuplicateXid { xid: xid.clone() });
        }
        let missing = |stage: &StageId| !self.stages.contains_key(stage) || self.is_owned(*stage);
        if work.stage.as_ref().is_some_and(missing) {
            return Err(Refused::StageGone);
        }
        let staged = work.stage.map(|stage| &self.stages[&stage]).into_iter().flatten();
        let earlier = staged.clone().flat_map(|operations| operations.sends.iter().map(|(send, _)| send.clone()));
        let sends: Vec<OutgoingMessage> = earlier.chain(work.sends.iter().cloned()).collect();
        self.validate_targets(&sends).map_err(|refused| match refused {
            Refused::QueueGone { .. } => Refused::Conflict,
            other => other,
        })?;
        self.validate_bodies(&work.sends)?;
        let mut named = BTreeSet::new();
        let mut receives = staged.flat_map(|operations| &operations.receives).chain(&work.receives);
        let free = receives.all(|key| {
            let free = self.stored(key).is_some_and(|stored| stored.holder.is_none());
            free && self.is_open(key.queue) && named.insert(*key)
        });
        if free && sends.iter().all(|send| send.moved.as_ref().is_none_or(|moved| named.contains(&moved.from))) {
            Ok(())
        } else {
            Err(Refused::Conflict)
        }
    }

    fn read_in(&mut self, work: Work) -> ModelWork {
        let read = |send: OutgoingMessage| {
            let bytes = match &send.body {
                Body::Inline(bytes) => bytes.clone(),
                Body::Apart { body, .. } => self.bodies.remove(body).unwrap().into(),
            };
            (send, bytes)
        };
        ModelWork { sends: work.sends.into_iter().map(read).collect(), receives: work.receives }
    }

    pub fn receives_of(&self, stage: Option<StageId>, operations: &ModelWork) -> Vec<MessageKey> {
        let staged = stage.map(|stage| &self.stages[&stage]).into_iter().flatten();
        staged.chain([operations]).flat_map(|operations| operations.receives.iter().copied()).collect()
    }

    fn perform(&mut self, stage: Option<StageId>, operations: ModelWork) -> Vec<MessageKey> {
        let mut all = stage.map(|stage| self.stages.remove(&stage).unwrap()).unwrap_or_default();
        all.push(operations);
        let moved: BTreeSet<MessageKey> = all
            .iter()
            .flat_map(|operations| &operations.sends)
            .filter_map(|(send, _)| Some(send.moved.as_ref()?.from))
            .collect();
        for key in all.iter().flat_map(|operations| &operations.receives).filter(|key| !moved.contains(key)) {
            self.remove(key);
        }
        let sends = all.into_iter().flat_map(|operations| operations.sends);
        sends.map(|(send, bytes)| self.place_one(send, bytes)).collect()
    }

    fn shift(&mut self, queue: QueueId, moved: Moved) -> MessageKey {
        self.stored_mut(&moved.from).unwrap().holder = None;
        if let Some(error) = moved.rejected {
            let status = &mut self.stored_mut(&moved.from).unwrap().status;
            (status.attempts, status.error) = (status.attempts + 1, error);
            return self.move_to_dead_letters(&moved.from, DeadLetterReason::Rejected);
        }
        let mut stored = self.remove(&moved.from);
        self.reset_as_new(&mut stored);
        self.arrive(queue, stored)
    }

    fn place(&mut self, sends: Vec<OutgoingMessage>) -> Vec<MessageKey> {
        let operations = self.read_in(Work { sends, ..Work::default() });
        operations.sends.into_iter().map(|(send, bytes)| self.place_one(send, bytes)).collect()
    }

    fn place_one(&mut self, mut send: OutgoingMessage, body: Bytes) -> MessageKey {
        if let Some(moved) = send.moved.take() {
            return self.shift(send.queue, *moved);
        }
        let stored = ModelMessage {
            key: MessageKey { queue: send.queue, priority_level: 0, sequence: 0 },
            id: send.id,
            properties: send.properties,
            body,
            sent_at: send.sent_at,
            arrived_at: self.now,
            dead: None,
            status: Status::default(),
            holder: None,
            more: send.more.map(|more| *more).unwrap_or_default(),
        };
        let is_early = stored.more.deliver_at.is_some_and(|at| at > self.now);
        let queue = if is_early { self.later(send.queue) } else { send.queue };
        self.arrive(queue, stored)
    }

    fn hold(&mut self, xid: &Xid, places: &[MessageKey], hold: bool) {
        for key in places.iter().filter(|_| hold) {
            self.stored_mut(key).unwrap().holder = Some(xid.clone());
        }
    }

    /// Unlocks the messages, and returns those that stay in their queues.
    fn unlock(&mut self, keys: Vec<MessageKey>) -> Vec<MessageKey> {
        for key in &keys {
            self.stored_mut(key).unwrap().holder = None;
        }
        keys.into_iter().filter(|key| !self.finish_pending_purges(key)).collect()
    }
}
