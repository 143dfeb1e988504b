//! Remotes and their outgoing queues. The watermarks stored here determine which messages may be in flight, and
//! therefore must not be removed locally (P32).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{DeliveryPlace, QueueName, QueuePart, RemoteName, SettingsInForce, Timestamp, UserId};
use handfast_store::{Overlay, Store, StoreError};
use std::sync::Arc;
use uuid::Uuid;

use super::State;
use super::keys::{Key, KeyKind};
use super::records;
use crate::codec;
use crate::limits::{CLEARED_AHEAD, QUEUES_MAX, REMOTES_MAX, WAY_BACK_LEVEL};
use crate::remote::{Claim, Clear, Departure, OutgoingQueue, Remote, RemoteChange};
use crate::{Done, MessageKey, QueueId, Refused, StoredMessage};

/// The mirror of all remotes and outgoing queues.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct OutgoingQueues {
    leadership: Uuid,
    /// The number of the most recently created outgoing queue.
    last: u32,
    remotes: BTreeMap<RemoteName, Remote>,
    /// The names of the remotes, by [`Remote::manager_id`].
    names: BTreeMap<Uuid, BTreeSet<RemoteName>>,
    queues: BTreeMap<QueueId, OutgoingQueue>,
    /// The first sequence of each bundle, while a transaction's sends are being enqueued.
    bundles: Option<BTreeMap<(QueueId, u8), u64>>,
}

/// The next messages of one priority level that may be forwarded: whole bundles of one leadership.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Departing {
    pub messages: Vec<(u64, StoredMessage)>,
    /// Set if the next message is blocked only because it is not cleared for sending yet.
    pub uncleared: Option<u64>,
}

impl OutgoingQueues {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<OutgoingQueues, StoreError> {
        let (leadership, last) =
            records::get(overlay, &Key::Leadership, |bytes| codec::decode_leadership(bytes))?.unwrap_or_default();
        let mut outgoing = OutgoingQueues { leadership, last, ..OutgoingQueues::default() };
        for (key, value) in records::all(overlay, KeyKind::Remote)? {
            let unreadable = |cause| records::unreadable(&key, &cause);
            if let Key::Remote(name) = &key {
                outgoing.mirror_remote(name.clone(), codec::decode_remote(&value).map_err(unreadable)?);
            }
        }
        for (key, value) in records::all(overlay, KeyKind::Outgoing)? {
            let queue = codec::decode_outgoing(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Outgoing(id) = key else { unreachable!("the range holds only keys of its kind") };
            outgoing.queues.insert(id, queue);
        }
        Ok(outgoing)
    }

    fn mirror_remote(&mut self, name: RemoteName, remote: Remote) {
        self.forget_remote(&name);
        if let Some(manager) = remote.manager_id() {
            self.names.entry(manager).or_default().insert(name.clone());
        }
        self.remotes.insert(name, remote);
    }

    fn forget_remote(&mut self, name: &RemoteName) {
        let Some(manager) = self.remotes.remove(name).and_then(|remote| remote.manager_id()) else { return };
        if self.names.get_mut(&manager).is_some_and(|names| names.remove(name) && names.is_empty()) {
            self.names.remove(&manager);
        }
    }

    pub(super) fn write_remote(&mut self, overlay: &mut Overlay<'_>, name: RemoteName, remote: Remote) {
        records::put(overlay, &Key::Remote(name.clone()), codec::encode_remote(&remote));
        self.mirror_remote(name, remote);
    }

    fn write(&self, overlay: &mut Overlay<'_>, queue: QueueId) {
        if let Some(record) = self.queues.get(&queue) {
            records::put(overlay, &Key::Outgoing(queue), codec::encode_outgoing(record));
        }
    }

    fn write_leadership(&self, overlay: &mut Overlay<'_>) {
        records::put(overlay, &Key::Leadership, codec::encode_leadership(self.leadership, self.last));
    }

    /// Returns the bundle of the message that is being enqueued.
    pub(super) fn depart(&mut self, key: &MessageKey, is_alone: bool) -> Departure {
        let bundle = match self.bundles.as_mut().filter(|_| !is_alone) {
            Some(bundles) => *bundles.entry((key.queue, key.priority_level)).or_insert(key.sequence),
            None => key.sequence,
        };
        Departure { leadership: self.leadership, bundle }
    }

    /// All messages that are enqueued until [`OutgoingQueues::end_bundles`] belong to one transaction (P39).
    pub(super) fn begin_bundles(&mut self) {
        self.bundles = (!is(Mutant::SplitsBundles)).then(BTreeMap::new);
    }

    pub(super) fn end_bundles(&mut self) {
        self.bundles = None;
    }
}

impl State {
    /// Starts a leadership with its random id. It is unknown which messages were forwarded, so all that may have been
    /// are treated as in flight (P34).
    pub fn begin_leadership(&mut self, overlay: &mut Overlay<'_>, leadership: Uuid) {
        self.outgoing.leadership = if is(Mutant::NumbersWithoutLeadership) { Uuid::nil() } else { leadership };
        self.outgoing.write_leadership(overlay);
        for id in self.outgoing.queues.keys().copied().collect::<Vec<_>>() {
            let floor = std::array::from_fn(|priority_level| self.cleared(id, priority_level as u8));
            let queue = self.outgoing.queues.get_mut(&id).expect("it was listed above");
            if std::mem::take(&mut queue.open) {
                (queue.floor, queue.limit) = (floor, [0; 8]);
                self.outgoing.write(overlay, id);
            }
        }
    }

    pub fn remotes(&self) -> impl Iterator<Item = (&RemoteName, &Remote)> {
        self.outgoing.remotes.iter()
    }

    pub fn remote(&self, name: &RemoteName) -> Option<&Remote> {
        self.outgoing.remotes.get(name)
    }

    /// The name under which this queue manager knows another one.
    pub fn remote_of(&self, manager: Uuid) -> Option<&RemoteName> {
        self.outgoing.names.get(&manager)?.first()
    }

    /// Whether `name` has the form `QUEUE@REMOTE` with a registered remote.
    pub fn is_of_remote(&self, name: &QueueName) -> bool {
        name.at_remote().is_some_and(|(_, remote)| self.remote(&remote).is_some())
    }

    pub fn outgoing(&self, queue: QueueId) -> Option<&OutgoingQueue> {
        self.outgoing.queues.get(&queue)
    }

    pub fn outgoing_queues(&self) -> impl Iterator<Item = (QueueId, &OutgoingQueue)> {
        self.outgoing.queues.iter().map(|(id, queue)| (*id, queue))
    }

    /// The number of the most recently created outgoing queue.
    pub fn last_outgoing(&self) -> u32 {
        self.outgoing.last
    }

    /// The first sequence of the priority level that may not be forwarded yet (P34).
    pub fn cleared(&self, id: QueueId, priority_level: u8) -> u64 {
        let at = usize::from(priority_level);
        let (Some(queue), Some(entry)) = (self.outgoing.queues.get(&id), self.queues.get(id)) else { return 0 };
        let open = if queue.open { queue.limit[at].min(entry.record.next_sequence[at]) } else { 0 };
        queue.floor[at].max(open)
    }

    /// Whether the message may have been forwarded, in which case it must not be removed locally (P32).
    pub fn is_in_flight(&self, key: &MessageKey) -> bool {
        key.queue.is_outgoing()
            && key.sequence < self.cleared(key.queue, key.priority_level)
            && !is(Mutant::ExpiresInFlight)
    }

    /// The approximate number of the queue's messages that are in flight.
    pub fn in_flight_count(&self, id: QueueId) -> u64 {
        let Some(entry) = self.queues.get(id) else { return 0 };
        let below = (0..8).map(|priority_level| {
            self.cleared(id, priority_level).saturating_sub(entry.record.head[usize::from(priority_level)])
        });
        below.sum::<u64>().min(entry.record.messages)
    }

    /// The messages of a priority level, starting at `from`, that can be forwarded now. A held message blocks all later
    /// ones (P43).
    pub fn departing(
        &self,
        store: &dyn Store,
        queue: QueueId,
        priority_level: u8,
        from: u64,
        (messages_max, bytes_max): (usize, u64),
    ) -> Result<Departing, StoreError> {
        let (mut departing, mut bytes, mut is_held) = (Departing::default(), 0, Ok(false));
        let end = if is(Mutant::LeavesUncleared) { u64::MAX } else { self.cleared(queue, priority_level) };
        let before = MessageKey { queue, priority_level, sequence: from.saturating_sub(1) };
        self.scan(store, queue, Some(before), usize::MAX, usize::MAX, &mut |key, message| {
            let Some(departure) = message.departure().filter(|_| key.priority_level == priority_level) else {
                return ControlFlow::Break(());
            };
            let found = &mut departing.messages;
            let same = |(_, last): &(u64, StoredMessage)| last.departure() == Some(departure);
            let continues = found.last().is_some_and(same);
            if !continues && (found.len() >= messages_max || bytes >= bytes_max) {
                return ControlFlow::Break(());
            }
            let first = found.first().and_then(|(_, first)| first.departure());
            let is_other = first.is_some_and(|first| first.leadership != departure.leadership);
            is_held = self.awaits_notice(store, &key, &message).map(|it| it || self.branches.holder(&key).is_some());
            if key.sequence >= end || is_other || !matches!(is_held, Ok(false)) {
                found.retain(|(_, message)| message.departure() != Some(departure));
                departing.uncleared = (found.is_empty() && key.sequence >= end).then_some(key.sequence);
                return ControlFlow::Break(());
            }
            bytes += message.size();
            found.push((key.sequence, message));
            ControlFlow::Continue(())
        })?;
        is_held.map(|_| departing)
    }

    /// Whether a remote may have this name.
    pub fn validate_remote(&self, name: &RemoteName) -> Result<(), Refused> {
        let is_of_remote =
            |record: &&crate::QueueRecord| record.name.at_remote().is_some_and(|(_, remote)| remote == *name);
        if let Some(local) = self.queues.in_use().filter(|record| !record.id.is_outgoing()).find(is_of_remote) {
            return Err(Refused::LocalQueue { queue: local.name.clone(), name: name.clone() });
        }
        let count = self.outgoing.remotes.len();
        if self.remote(name).is_none() && count >= REMOTES_MAX {
            return Err(Refused::TooManyRemotes { count });
        }
        Ok(())
    }

    pub(super) fn apply_add_remote(
        &mut self,
        overlay: &mut Overlay<'_>,
        name: RemoteName,
        address: String,
        user: Option<UserId>,
    ) -> Result<Done, Refused> {
        self.validate_remote(&name)?;
        let remote = Remote { address, user, is_machine: false, ..self.remote(&name).cloned().unwrap_or_default() };
        self.outgoing.write_remote(overlay, name, remote);
        Ok(Done::Remote)
    }

    /// A claim has no effect if the source has got another name meanwhile, or the name another queue manager.
    pub(super) fn apply_claim(
        &mut self,
        overlay: &mut Overlay<'_>,
        name: RemoteName,
        claim: Claim,
    ) -> Result<Done, Refused> {
        self.validate_remote(&name)?;
        let known = self.remote(&name).cloned().unwrap_or_default();
        if known.manager_id().is_none() && !known.is_machine && self.remote_of(claim.manager).is_none() {
            self.outgoing.write_remote(overlay, name, Remote { claim: Some(claim), ..known });
        }
        Ok(Done::Remote)
    }

    pub(super) fn apply_change_remote(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        name: RemoteName,
        change: RemoteChange,
    ) -> Result<Done, Refused> {
        let Some(mut remote) = self.remote(&name).cloned() else { return Err(Refused::NoRemote { name }) };
        match change {
            RemoteChange::Pause(paused) => remote.paused = paused,
            RemoteChange::Met(manager) => {
                (remote.manager, remote.adopt) = (Some(manager), false);
                remote.claim = remote.claim.filter(|claim| claim.manager == manager);
            }
            // Only its id identifies a remote without an address (P86).
            RemoteChange::Adopt if remote.fetches() && self.level >= WAY_BACK_LEVEL => remote.adopt = true,
            RemoteChange::Adopt => (remote.manager, remote.claim, remote.adopt) = (None, None, true),
        }
        self.outgoing.write_remote(overlay, name.clone(), remote);
        if change == RemoteChange::Adopt {
            for id in self.outgoing_of(&name) {
                let queue = self.outgoing.queues.get_mut(&id).expect("it was listed above");
                queue.reached = [None; 8];
                self.outgoing.write(overlay, id);
            }
            self.report_subscriptions(overlay, now, &name);
        }
        Ok(Done::Remote)
    }

    pub(super) fn outgoing_of(&self, remote: &RemoteName) -> Vec<QueueId> {
        self.outgoing.queues.iter().filter(|(_, queue)| queue.remote == *remote).map(|(id, _)| *id).collect()
    }

    /// Removes a remote and its outgoing queues, which must be empty.
    pub(super) fn apply_remove_remote(&mut self, overlay: &mut Overlay<'_>, name: RemoteName) -> Result<Done, Refused> {
        if !self.outgoing.remotes.contains_key(&name) {
            return Err(Refused::NoRemote { name });
        }
        let queues = self.outgoing_of(&name);
        let waiting = queues.iter().filter_map(|id| self.queue(*id)).map(|record| record.messages).sum();
        if waiting > 0 {
            return Err(Refused::MessagesWait { name, waiting });
        }
        let mut journals = queues.iter().filter_map(|id| self.queue(id.with(QueuePart::Journal)));
        if let Some(journal) = journals.find(|journal| journal.messages > 0) {
            return Err(Refused::JournalInUse { name: journal.name.clone(), messages: journal.messages });
        }
        queues.iter().try_for_each(|id| self.validate_delete_queue(*id))?;
        for id in queues {
            self.end_subscriptions(overlay, id);
            self.queues.begin_delete(overlay, id, crate::command::RemovalFate::Discard);
            for emptied in self.queues.parts_of(id).chain([id]).collect::<Vec<_>>() {
                self.remove_queue(overlay, emptied);
            }
            self.outgoing.queues.remove(&id);
            self.close_return_queue(overlay, id);
            records::delete(overlay, &Key::Outgoing(id));
        }
        records::delete(overlay, &Key::Remote(name.clone()));
        self.outgoing.forget_remote(&name);
        self.close_return_queues_of(overlay, &name);
        Ok(Done::Remote)
    }

    pub(super) fn apply_open_outgoing(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        id: QueueId,
        name: QueueName,
        principal: String,
    ) -> Result<Done, Refused> {
        let there = name.at_remote().filter(|(_, remote)| self.outgoing.remotes.contains_key(remote));
        let Some((queue, remote)) = there else { return Err(Refused::QueueGone { queue: id }) };
        // The leader allocated the next number. If an earlier queue was refused, its number stays unused.
        let Some(number) = id.outgoing_number().filter(|number| *number > self.outgoing.last) else {
            return Err(Refused::QueueExists { name });
        };
        if self.queues.named(&name).is_some() {
            return Err(Refused::QueueExists { name });
        }
        let count = self.queues.len();
        if count >= QUEUES_MAX {
            return Err(Refused::TooManyQueues { count });
        }
        self.queues.add(overlay, now, id, name, Arc::new(SettingsInForce::default()), principal);
        let record =
            OutgoingQueue { remote, name: queue, open: false, floor: [0; 8], limit: [0; 8], reached: [None; 8] };
        self.outgoing.queues.insert(id, record);
        self.outgoing.last = number;
        self.outgoing.write(overlay, id);
        self.outgoing.write_leadership(overlay);
        Ok(Done::Created(id))
    }

    pub(super) fn apply_clear(
        &mut self,
        overlay: &mut Overlay<'_>,
        id: QueueId,
        clear: Clear,
    ) -> Result<Done, Refused> {
        let cleared: [u64; 8] = std::array::from_fn(|priority_level| self.cleared(id, priority_level as u8));
        let Some(queue) = self.outgoing.queues.get_mut(&id) else { return Err(Refused::QueueGone { queue: id }) };
        match clear {
            Clear::Open(limit) => {
                queue.open = true;
                queue.limit =
                    std::array::from_fn(|priority_level| queue.limit[priority_level].max(limit[priority_level]));
            }
            // The floor is kept, because messages below it may have been forwarded over an earlier connection.
            Clear::Close(left) => {
                queue.open = false;
                queue.floor = std::array::from_fn(|priority_level| {
                    queue.floor[priority_level].max(left[priority_level].min(cleared[priority_level]))
                });
                queue.limit = [0; 8];
            }
            Clear::TakeBack => (queue.open, queue.floor, queue.limit) = (false, [0; 8], [0; 8]),
        }
        if !queue.open {
            // Scans of the time index have skipped messages that are no longer in flight.
            self.first_time.0.set(None);
        }
        self.outgoing.write(overlay, id);
        Ok(Done::Remote)
    }

    /// Records that the remote has responded up to `through`, which clears further messages for sending.
    pub(super) fn advance_watermarks(
        &mut self,
        overlay: &mut Overlay<'_>,
        (id, priority_level): (QueueId, u8),
        through: DeliveryPlace,
    ) -> Result<(), Refused> {
        let queue = self.outgoing.queues.get_mut(&id).ok_or(Refused::QueueGone { queue: id })?;
        let at = usize::from(priority_level);
        if queue.reached[at].is_none_or(|reached| reached.sequence < through.sequence) {
            queue.reached[at] = Some(through);
        }
        if queue.open {
            queue.limit[at] = queue.limit[at].max(through.sequence.saturating_add(CLEARED_AHEAD));
        }
        self.outgoing.write(overlay, id);
        Ok(())
    }
}
