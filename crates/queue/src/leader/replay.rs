//! Serves the ordered replay: finds its messages in the journals, and dispatches them one at a time (Q62).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use handfast_protocol::{
    Caller, GlobalId, MessageId, QueueName, QueuePart, RequestId, ResourceName, Timestamp, UserId, shell_word,
};
use handfast_store::{Overlay, Store, StoreError};

use super::context::{Reply, StepContext};
use super::dispatch::Search;
use super::gate::Receive;
use super::in_flight::Continuation;
use super::locks::Owner;
use super::moves::{arrived_between, scan_journaled};
use super::orphans::{find_gone, find_held, find_lost, find_sent};
use super::purge::purge_fate;
use super::waiting::{WaitId, Waiter};
use super::window::{Reading, WindowEntry};
use super::{Manager, RequestRefused, Response};
use crate::limits::ORPHANS_LEVEL;
use crate::orphans::LostSender;
use crate::replay::{ReplayCommand, ReplayCounts};
use crate::state::{ReceivedIds, State};
use crate::tombstone::TombstoneId;
use crate::{Command, Done, KeyHash, MessageKey, QueueId, QueueKey, Refused};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplayRequest {
    /// Finds what transactions have received from these queues. They were decided at or after `since`, and before
    /// `before`. -> [`Response::Replayable`]
    Find { transactions: Vec<GlobalId>, queues: Vec<QueueId>, since: Option<Timestamp>, before: Option<Timestamp> },
    /// Searches all queues for messages whose senders the resource has lost, and the journals from `since` on. ->
    /// [`Response::HeldPage`]
    FindHeld { resource: ResourceName, since: Option<Timestamp>, after: Option<MessageKey> },
    /// Lists what lost commits have sent, as far as it is neither repeated nor decided. The times are those of `Find`. ->
    /// [`Response::HeldPage`]
    FindSent {
        resource: ResourceName,
        transactions: Vec<GlobalId>,
        since: Option<Timestamp>,
        before: Option<Timestamp>,
    },
    /// Lists the commits here that the resource has lost, in their order, from those of this `age` or from the `first`
    /// record on. -> [`Response::LoggedPage`]
    FindLost { resource: ResourceName, age: Duration, first: Option<u64> },
    /// Lists the tombstones of messages whose senders the resource has lost. -> [`Response::GonePage`]
    FindGone { resource: ResourceName, after: Option<TombstoneId> },
    /// Asks whether a lost sender or a decision has changed since this was last asked. -> [`Response::SendersChanged`]
    TakeChanges,
    /// -> [`Response::ReplayProgress`]
    Show,
    /// A command has at most [`MOVE_BATCH`](super::limits::MOVE_BATCH) messages. -> [`Response::Done`]
    Change(ReplayCommand),
}

/// What is left of the messages that some transactions have received from one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replayable {
    pub queue: QueueId,
    /// `None` if the queue was deleted.
    pub name: Option<QueueName>,
    /// For each transaction, its messages in the journal, and those that have left it for a replay.
    pub transactions: BTreeMap<GlobalId, (Vec<MessageKey>, ReplayCounts)>,
    /// The ids of the messages that are not in the journal, for the transactions that have such (Q78).
    pub absent: BTreeMap<GlobalId, Vec<MessageId>>,
    /// For each of those in the journal, the key that it has in the queue, and its sender if that is lost.
    pub journaled: BTreeMap<MessageKey, (Option<KeyHash>, Option<LostSender>)>,
    /// The keys of those with a lost sender that also have messages in the queue.
    pub waiting_keys: BTreeSet<KeyHash>,
}

/// How far the ordered replay has come. `Display` says what it waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayProgress {
    pub resources: Vec<ResourceName>,
    pub waiting: u64,
    awaited: Awaited,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Awaited {
    Messages,
    Commit,
    Sender,
    Consumer(QueueName),
    Resume(QueueName),
    Retry(QueueName),
}

impl ReplayProgress {
    pub fn of(state: &State, store: &dyn Store) -> Result<Option<ReplayProgress>, StoreError> {
        let Some(replay) = state.ordered_replay() else { return Ok(None) };
        let awaited =
            match replay.next.filter(|_| replay.is_sealed()).and_then(|key| Some((key, state.queue(key.queue)?))) {
                _ if replay.committing.is_some() => Awaited::Commit,
                None => Awaited::Messages,
                Some((key, _)) if is_held(state, store, &key)? => Awaited::Sender,
                Some((_, queue)) if queue.settings.closed.to_receives() => Awaited::Resume(queue.name.clone()),
                Some((key, queue)) if state.status(store, &key)?.not_before > Timestamp::default() => {
                    Awaited::Retry(queue.name.clone())
                }
                Some((_, queue)) => Awaited::Consumer(queue.name.clone()),
            };
        Ok(Some(ReplayProgress {
            resources: replay.resources.keys().cloned().collect(),
            waiting: replay.waiting,
            awaited,
        }))
    }
}

fn is_held(state: &State, store: &dyn Store, key: &MessageKey) -> Result<bool, StoreError> {
    state.message(store, key)?.map_or(Ok(false), |message| state.is_held_for_sender(store, key, &message))
}

impl fmt::Display for ReplayProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.awaited {
            Awaited::Messages => f.write_str("its messages are not all selected yet"),
            Awaited::Commit => f.write_str("the previous message's transaction has not committed at all its resources"),
            Awaited::Sender => f.write_str(
                "the next message's sender has been lost again; repeat the replay, or decide about its orphans",
            ),
            Awaited::Consumer(queue) => write!(f, "the next message needs a consumer of queue {queue}"),
            Awaited::Resume(queue) => {
                write!(f, "queue {queue} is paused (handfast queue resume {})", shell_word(queue))
            }
            Awaited::Retry(queue) => write!(f, "the next message has failed in queue {queue}, and is being retried"),
        }
    }
}

impl Manager {
    pub(super) fn replay(&mut self, cx: &mut StepContext<'_>, caller: &Caller, request: ReplayRequest) -> Reply {
        match request {
            ReplayRequest::Find { transactions, queues, since, before } => {
                let received = cx.state.received_ids(cx.store, &transactions, (since, before))?;
                let each = queues.into_iter().map(|queue| find(cx, queue, &transactions, (since, before), &received));
                Ok(Some(Response::Replayable(each.collect::<Result<_, _>>()?)))
            }
            ReplayRequest::FindHeld { resource, since, after } => {
                Ok(Some(Response::HeldPage(find_held(cx, &resource, since, after)?)))
            }
            ReplayRequest::FindSent { resource, transactions, since, before } => {
                Ok(Some(Response::HeldPage(find_sent(cx, &resource, &transactions, (since, before))?)))
            }
            ReplayRequest::FindLost { resource, age, first } => {
                let since = Timestamp(cx.now.0.saturating_sub(Timestamp::default().after(age).0));
                Ok(Some(Response::LoggedPage(find_lost(cx, &resource, since, first)?)))
            }
            ReplayRequest::FindGone { resource, after } => {
                Ok(Some(Response::GonePage(Box::new(find_gone(cx, &resource, after)?))))
            }
            ReplayRequest::TakeChanges => {
                let is_changed = std::mem::take(&mut self.has_changed_senders) && cx.state.has_lost_senders();
                let has_notices = cx.state.has_lost_senders() && cx.state.has_notices(&Overlay::new(cx.store))?;
                Ok(Some(Response::SendersChanged { is_changed, has_notices }))
            }
            ReplayRequest::Show => Ok(Some(Response::ReplayProgress(ReplayProgress::of(cx.state, cx.store)?))),
            ReplayRequest::Change(command) => self.change_replay(cx, caller.request, command),
        }
    }

    fn change_replay(&mut self, cx: &mut StepContext<'_>, request: RequestId, command: ReplayCommand) -> Reply {
        let messages = match &command {
            // No message names its sender yet.
            ReplayCommand::Senders { .. }
            | ReplayCommand::Decide { .. }
            | ReplayCommand::Locate { .. }
            | ReplayCommand::Accept { .. }
                if cx.state.level() < ORPHANS_LEVEL =>
            {
                return Ok(Some(Response::Done));
            }
            ReplayCommand::Add { messages } | ReplayCommand::Decide { messages, .. } => messages.clone(),
            ReplayCommand::Notify { messages } => {
                for id in messages {
                    if let Some(name) = cx.state.notices_queue(&Overlay::new(cx.store), *id)? {
                        self.open_outgoing(cx, UserId::ADMINISTRATOR, &name);
                    }
                }
                Vec::new()
            }
            _ => Vec::new(),
        };
        // A message that is left out now would come after later ones.
        for key in messages.iter().filter(|key| self.locks.contains(key) || cx.state.holder(key).is_some()) {
            if let Some(message) = cx.state.message(cx.store, key)? {
                return Err(RequestRefused::MessageBusy { id: message.id }.into());
            }
        }
        let messages: Vec<MessageKey> = messages.into_iter().filter(|key| !self.locks.contains(key)).collect();
        for key in &messages {
            self.ready.touch(key.queue, |window| window.forget(key));
            self.locks.lock(*key, Owner::Command);
        }
        self.in_flight.propose(cx.out, Command::Replay(command), Continuation::Replay { request, messages });
        Ok(None)
    }

    pub(super) fn replay_changed(
        &mut self,
        cx: &mut StepContext<'_>,
        request: RequestId,
        messages: &[MessageKey],
        result: Result<Done, Refused>,
    ) {
        let Ok(Done::Committed(places)) = result else { unreachable!("a replay answers Committed, not {result:?}") };
        self.has_changed_senders = true;
        messages.iter().for_each(|key| self.requeue(cx, *key));
        places.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Fresh));
        cx.respond(request, Ok(Response::Done));
    }

    /// Has the queue of the next message served, because a command in any other queue can give it its turn. Queues
    /// whose replay has ended are served too.
    #[cold]
    pub(super) fn follow_replay(&mut self, state: &State) {
        self.dirty_queues.extend(state.ordered_replay().and_then(|replay| Some(replay.next?.queue)));
        for queue in self.replaying.extract_if(.., |queue| !state.is_replaying(*queue)).collect::<Vec<_>>() {
            self.keys_reordered(queue);
        }
    }

    /// Dispatches the replay's next message, if it is in this queue. Returns when its retry delay ends, if it has one.
    pub(super) fn serve_replay(
        &mut self,
        cx: &mut StepContext<'_>,
        queue: QueueId,
    ) -> Result<Option<Timestamp>, StoreError> {
        self.replaying.insert(queue);
        self.end_waits_for_more(cx, queue);
        let Some(key) = self.next_replayed(cx, queue) else { return Ok(None) };
        let Some(message) = cx.state.message(cx.store, &key)? else { return Ok(None) };
        let status = cx.state.status(cx.store, &key)?;
        let hash = cx.state.key_hash(&key, &message);
        if let Some(to_dead_letter) = status.purge {
            self.ready.touch(queue, |window| window.forget(&key));
            self.sweep_freed(cx, key, purge_fate(to_dead_letter));
            return Ok(None);
        }
        if status.not_before > cx.now {
            return Ok(Some(status.not_before));
        }
        let is_held = cx.state.is_held_for_sender(cx.store, &key, &message)?;
        if is_held || hash.is_some_and(|hash| self.is_key_held(cx, QueueKey { queue, hash }, None)) {
            return Ok(None);
        }
        let selectable = message.selectable(self.date_offset);
        let accepts = |waiter: &&Waiter| {
            waiter.key.is_none_or(|key| Some(key) == hash)
                && waiter.selector.as_ref().is_none_or(|selector| selector.matches(&selectable))
        };
        let gate = self.gate(cx, queue);
        let admitted =
            |waiter: &Waiter| Some((waiter.id, gate.admit(waiter.connection, Receive::Replay(waiter)).ok()?));
        let first =
            self.waiting.choosing(queue).chain(self.waiting.wait_list(queue)).filter(accepts).find_map(admitted);
        if let Some((wait, permit)) = first {
            self.ready.touch(queue, |window| window.forget(&key));
            self.dispatch(cx, &mut Search::new(queue), wait, permit, (key, Box::new(Reading { message, status })))?;
        }
        Ok(None)
    }

    fn next_replayed(&self, cx: &StepContext<'_>, queue: QueueId) -> Option<MessageKey> {
        let replay = cx.state.ordered_replay().filter(|replay| replay.committing.is_none() && replay.is_sealed())?;
        replay.next.filter(|key| key.queue == queue && self.is_free(cx, key))
    }

    /// Ends the receives of transactions that have a message already, so that they commit without waiting (Q61).
    fn end_waits_for_more(&mut self, cx: &mut StepContext<'_>, queue: QueueId) {
        let waiters = self.waiting.wait_list(queue).chain(self.waiting.choosing(queue));
        let waits: Vec<(WaitId, _)> =
            waiters.filter(|waiter| !waiter.is_barred).filter_map(|waiter| Some((waiter.id, waiter.branch?))).collect();
        for (wait, id) in waits {
            if let Some(branch) = self.branches.get_mut(id).filter(|branch| branch.has_received()) {
                branch.is_full = true;
                self.end_wait(cx, wait, Ok(Response::NoMessage(None)));
            }
        }
    }
}

fn find(
    cx: &StepContext<'_>,
    queue: QueueId,
    ids: &[GlobalId],
    (since, before): (Option<Timestamp>, Option<Timestamp>),
    received: &ReceivedIds,
) -> Result<Replayable, StoreError> {
    let mut transactions = BTreeMap::new();
    for id in ids {
        transactions.insert(*id, (Vec::new(), cx.state.replay_counts(cx.store, *id, queue)?));
    }
    let record = cx.state.queue(queue).filter(|record| record.deleting.is_none());
    let journal =
        record.filter(|_| queue.part().is_none()).and_then(|_| cx.state.queue(queue.with(QueuePart::Journal)));
    let (mut marks, order) = (Vec::new(), cx.state.order_of(queue));
    if let Some(journal) = journal {
        scan_journaled(cx, arrived_between(cx, journal, since, before)?, &mut |key, id, message| {
            if let Some((keys, _)) = transactions.get_mut(&id) {
                keys.push(key);
                marks.push((key, message.key_hash_in(queue, order), message.sent_by()));
            }
        })?;
    }
    let mut absent = BTreeMap::new();
    for (transaction, (keys, _)) in &transactions {
        let Some(ids) = received.get(&(*transaction, queue)).filter(|ids| ids.len() > keys.len()) else { continue };
        let mut journaled = BTreeSet::new();
        for key in keys {
            journaled.extend(cx.state.message(cx.store, key)?.map(|message| message.id));
        }
        absent.insert(*transaction, ids.iter().filter(|id| !journaled.contains(id)).copied().collect());
    }
    let (mut journaled, mut waiting_keys, overlay) = (BTreeMap::new(), BTreeSet::new(), Overlay::new(cx.store));
    for (key, hash, sent_by) in marks {
        let sender = cx.state.lost_sender(&overlay, sent_by, None)?;
        if let Some(hash) = hash.filter(|_| sender.is_some())
            && cx.state.key_front(cx.store, QueueKey { queue, hash })?.is_some()
        {
            waiting_keys.insert(hash);
        }
        journaled.insert(key, (hash, sender));
    }
    Ok(Replayable {
        queue,
        name: record.map(|record| record.name.clone()),
        transactions,
        absent,
        journaled,
        waiting_keys,
    })
}
