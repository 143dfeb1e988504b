//! Requests that create, configure, list and peek at queues.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::settings::SettingRow;
use handfast_protocol::{
    Caller, Message, Order, ProducerName, QueueName, QueuePart, Selector, Settings, Timestamp, UserId, shell_word,
};
use handfast_store::{Store, StoreError};

use super::branch::envelope_bytes;
use super::context::{Reply, StepContext};
use super::extents::Extent;
use super::in_flight::Continuation;
use super::journals::trimmed_by;
use super::limits::{BACK_BATCH, OTHERS_MAX, PEEK_BYTES_MAX, PEEK_MESSAGES_MAX, REFILL_BYTES_MAX};
use super::temporary::temporary_settings;
use super::window::Reading;
use super::{Manager, QueueView, Received, RequestRefused, Response};
use crate::remote::Remote;
use crate::state::{State, expiry_of};
use crate::topic::TopicRefused;
use crate::{Body, BodyId, Command, MessageKey, QueueId, QueueRecord, SettingsInForce, StoredMessage, Tally};

/// The limits of one peek.
#[derive(Debug, Clone, Copy)]
pub(super) struct PageSize {
    pub limit: usize,
    /// Bodies are truncated to this length.
    pub body_bytes: usize,
    /// Whether to include messages that transactions hold.
    pub held: bool,
}

impl Manager {
    pub(super) fn create_queue(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        name: QueueName,
        settings: Arc<SettingsInForce>,
    ) -> Reply {
        if let Some((queue, name)) = name.at_remote()
            && let Some(remote) = cx.state.remote(&name)
        {
            return Err(RequestRefused::CreatedThere { queue, remote: name, address: address_of(remote) }.into());
        }
        if settings.topic && settings.limits_consumers() {
            return Err(RequestRefused::NoConsumers { name }.into());
        }
        validate_dead_letter_queue(cx, &name, settings.dead_letter_queue())?;
        require_level_of(cx, &settings.differences())?;
        let principal = if caller.user == UserId::ADMINISTRATOR { String::new() } else { caller.user.0.to_string() };
        let command = Command::CreateQueue { name: name.clone(), settings, principal };
        self.in_flight.propose(cx.out, command, Continuation::Create { request: Some(caller.request), name });
        Ok(None)
    }

    pub(super) fn set_queue(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        name: &QueueName,
        changes: Settings,
        may_trim: bool,
    ) -> Reply {
        let queue = match named(cx, name) {
            Ok(record) => record.id,
            Err(refused) => {
                self.open_outgoing(cx, caller.user, name);
                *self.opening.get(name).ok_or(refused)?
            }
        };
        let is_quota = |row: &SettingRow| matches!(row.name, "quota" | "quota-messages");
        if queue == QueueId::DEAD_LETTER && changes.changes().any(|(row, _)| is_quota(row)) {
            return Err(RequestRefused::DeadLetterQuota.into());
        }
        if queue == QueueId::DEAD_LETTER && changes.changes().any(|(row, text)| row.name == "require" && text != "none")
        {
            return Err(RequestRefused::DeadLetterRequirement.into());
        }
        require_level_of(cx, &changes)?;
        if let Some(record) = cx.state.queue(queue).filter(|_| queue.is_temporary()) {
            temporary_settings(&record.settings, &changes)?;
        }
        let is_ordinary = !queue.is_outgoing() && !queue.is_temporary() && queue != QueueId::DEAD_LETTER;
        if !is_ordinary && SettingsInForce::default().changed(&changes).is_ok_and(|after| after.public) {
            return Err(RequestRefused::NeverPublic { name: name.clone() }.into());
        }
        let sets_keys = SettingsInForce::default().changed(&changes).is_ok_and(|after| after.order != Order::Queue);
        if sets_keys && (queue.is_outgoing() || queue == QueueId::DEAD_LETTER) {
            return Err(RequestRefused::NeverKeyed { name: name.clone() }.into());
        }
        let sets_limits = SettingsInForce::default().changed(&changes).is_ok_and(|after| after.limits_consumers());
        if sets_limits && (queue.is_outgoing() || cx.state.topics().contains(&queue)) {
            return Err(RequestRefused::NoConsumers { name: name.clone() }.into());
        }
        validate_dead_letter_queue(cx, name, changes.dead_letter_queue())?;
        if !may_trim && let messages @ 1.. = trimmed_by(cx, queue, &changes)? {
            return Err(RequestRefused::TrimsJournal { name: name.clone(), messages }.into());
        }
        let changes = match cx.state.queue(queue) {
            Some(record) => changes.completed(&record.settings),
            None => changes.completed(&SettingsInForce::default()),
        };
        let continuation = Continuation::SetQueue { request: Some(caller.request), queue };
        let command = Command::SetQueue { queue, changes }.by(caller.user);
        self.in_flight.propose(cx.out, command, continuation);
        Ok(None)
    }

    pub(super) fn forget_senders(&mut self, cx: &mut StepContext<'_>, caller: &Caller) -> Reply {
        self.in_flight.propose(cx.out, Command::ForgetSenders, Continuation::Confirm { request: caller.request });
        Ok(None)
    }

    pub(super) fn list_queues(&self, cx: &StepContext<'_>) -> Response {
        let listed = cx.state.queues().filter(|record| is_listed(record));
        Response::Queues(listed.map(|record| self.view(cx, record)).collect())
    }

    /// Returns up to `limit` queues that follow `after` and pass `may_look`, in the order of their names.
    pub fn page_queues(
        &self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        after: Option<&QueueName>,
        limit: usize,
        may_look: &dyn Fn(&QueueRecord) -> bool,
    ) -> Vec<QueueView> {
        let cx = StepContext { state, store, now, out: &mut Vec::new() };
        let shown = state.queues_after(after).filter(|record| is_listed(record) && may_look(record));
        shown.take(limit).map(|record| self.view(&cx, record)).collect()
    }

    pub(super) fn show_queue(&mut self, cx: &StepContext<'_>, name: &QueueName) -> Reply {
        let record = match named(cx, name) {
            Ok(record) => record,
            // The part has never held a message.
            Err(RequestRefused::PartUnused { .. }) => return Ok(Some(unused(cx, name))),
            Err(_) if cx.state.is_of_remote(name) => return Ok(Some(unused(cx, name))),
            Err(refused) => return Err(refused.into()),
        };
        let oldest = cx.state.oldest(cx.store, name)?;
        let retrying = self.first_retry(cx, record.id)?.map(Box::new);
        let extent = Some(Box::new(Extent::of(cx.state, record)));
        Ok(Some(Response::Queue(Box::new(QueueView { oldest, retrying, extent, ..self.view(cx, record) }))))
    }

    pub(super) fn show_recipient(cx: &StepContext<'_>, name: &QueueName) -> Reply {
        let record = match named(cx, name) {
            Err(_) if cx.state.is_of_remote(name) => None,
            record => Some(record?),
        };
        Ok(Some(Response::Recipient {
            key: record.and_then(|record| record.settings.recipient).map(Box::new),
            is_topic: record.is_some_and(QueueRecord::is_topic),
            has_subscribers: record.is_some_and(|it| it.is_topic() && cx.state.subscribers(it.id).next().is_some()),
            order: record.filter(|record| !record.id.is_outgoing()).map(QueueRecord::order),
        }))
    }

    pub(super) fn view(&self, cx: &StepContext<'_>, record: &QueueRecord) -> QueueView {
        let count = |part| match record.id.part() {
            None => cx.state.queue(record.id.with(part)).map_or(0, |part| part.messages),
            Some(_) => 0,
        };
        let waiting = cx.state.pending().waiting().of(record.id);
        QueueView {
            id: Some(record.id),
            name: record.name.clone(),
            settings: Arc::clone(&record.settings),
            created_at: record.created_at,
            modified_at: record.modified_at,
            messages: record.messages + waiting.messages,
            bytes: record.bytes + waiting.bytes,
            scheduled: count(QueuePart::Later),
            journaled: count(QueuePart::Journal),
            arrived: record.next_sequence.iter().map(|next| next - record.id.first_sequence()).sum(),
            oldest: None,
            full: self.has_limits(record) && self.is_full(cx, record.id),
            locked: self.locks.count(record.id) as u64,
            in_doubt: cx.state.in_doubt_on(record.id) + waiting.messages,
            waiting_receives: self.waiting.count(record.id) as u64,
            exclusive_reader: self.exclusive.reader(record.id).is_some(),
            temporary: record.id.is_temporary(),
            tally: cx.state.tally_of(record.id),
            failures: self.failing.total(record.id),
            retrying: None,
            extent: None,
        }
    }

    pub(super) fn show_producer(cx: &StepContext<'_>, caller: &Caller, producer: ProducerName) -> Response {
        match cx.state.producer(&producer.of(caller.user)) {
            Some(place) => Response::Producer(place),
            None => Response::UnknownProducer,
        }
    }

    /// Returns the page that starts after the key `after`. An empty page marks the end. With `origins`, returns only
    /// dead letters from those queues, skipping a bounded number of others.
    pub(super) fn peek(
        &self,
        cx: &StepContext<'_>,
        (name, selector): (&QueueName, Option<&Selector>),
        origins: Option<&BTreeMap<QueueName, Timestamp>>,
        after: Option<MessageKey>,
        size: PageSize,
    ) -> Reply {
        let queue = match named(cx, name) {
            Err(RequestRefused::PartUnused { .. }) => return Ok(Some(Response::Peeked(Vec::new()))),
            found => found?.id,
        };
        if let Some(selector) = selector {
            return self.peek_matches(cx, (queue, name), selector, origins, after, size);
        }
        let (page, others) = self.page(cx, (queue, name), origins, after, size)?;
        // An empty page would wrongly signal the end of the list.
        if page.is_empty() && others >= OTHERS_MAX {
            return Err(RequestRefused::BehindOthers { others }.into());
        }
        Ok(Some(Response::Peeked(page)))
    }

    /// Also returns the number of dead letters that were skipped for their origin.
    pub(super) fn page(
        &self,
        cx: &StepContext<'_>,
        (queue, name): (QueueId, &QueueName),
        origins: Option<&BTreeMap<QueueName, Timestamp>>,
        after: Option<MessageKey>,
        size: PageSize,
    ) -> Result<(Vec<Received>, usize), StoreError> {
        let size = PageSize { limit: size.limit.min(PEEK_MESSAGES_MAX), ..size };
        let mut page: Vec<Received> = Vec::new();
        let (mut bytes, mut from, mut others) = (0, after, 0);
        while page.len() < size.limit && bytes < PEEK_BYTES_MAX && others < OTHERS_MAX {
            let found = scan(cx, queue, from, size.limit)?;
            let Some((last, _)) = found.last() else { break };
            from = Some(*last);
            let looked_at = found.len();
            let is_shown = |(_, message): &(MessageKey, StoredMessage)| {
                origins.is_none_or(|origins| message.dead_lettered_from_any(origins))
            };
            let found: Vec<_> = found.into_iter().filter(is_shown).collect();
            others += looked_at - found.len();
            self.show(cx, name, found, size, &mut page, &mut bytes)?;
        }
        Ok((page, others))
    }

    /// The page that ends right before `before`.
    pub(super) fn peek_back(
        &self,
        cx: &StepContext<'_>,
        name: &QueueName,
        (priority_level, sequence): (u8, u64),
        size: PageSize,
    ) -> Reply {
        let mut before = MessageKey { queue: named(cx, name)?.id, priority_level, sequence };
        let size = PageSize { limit: size.limit.min(PEEK_MESSAGES_MAX), ..size };
        let (mut page, mut bytes) = (Vec::new(), 0);
        while page.len() < size.limit && bytes < PEEK_BYTES_MAX {
            let found = cx.state.scan_back(cx.store, before, size.limit.min(BACK_BATCH))?;
            let Some((last, _)) = found.last() else { break };
            before = *last;
            self.show(cx, name, found, size, &mut page, &mut bytes)?;
        }
        page.reverse();
        Ok(Some(Response::Peeked(page)))
    }

    /// Adds the currently receivable messages to the page, and optionally those that transactions hold.
    pub(super) fn show(
        &self,
        cx: &StepContext<'_>,
        name: &QueueName,
        found: Vec<(MessageKey, StoredMessage)>,
        PageSize { limit, body_bytes, held }: PageSize,
        page: &mut Vec<Received>,
        bytes: &mut usize,
    ) -> Result<(), StoreError> {
        for (key, message) in found {
            if page.len() == limit || *bytes >= PEEK_BYTES_MAX {
                break;
            }
            let holder = if held { self.holder(cx, &key).cloned() } else { None };
            if holder.is_none() && (has_expired(cx, &key, &message) || !self.is_free(cx, &key)) {
                continue;
            }
            if !held && cx.state.is_held_for_sender(cx.store, &key, &message)? {
                continue;
            }
            let status = cx.state.status(cx.store, &key)?;
            let retry = self.retry_of(cx.now, (message.id, key), &status);
            *bytes += retry.as_ref().map_or(0, |retry| retry.error.len());
            let follows = cx.state.predecessor_in_key(cx.store, key, &message)?;
            let mut shown = self.returned.mark(received(name, key, Reading { message, status }));
            (shown.held_by, shown.retry, shown.follows) = (holder, retry.map(Box::new), follows.map(Box::new));
            if shown.message.body.len() > body_bytes {
                // Copy the prefix, so that the response does not keep a large body in memory.
                shown.message.body = Bytes::copy_from_slice(&shown.message.body[..body_bytes]);
            }
            *bytes += envelope_bytes(&shown.message.properties) + shown.message.body.len();
            page.push(shown);
        }
        Ok(())
    }

    pub(super) fn read_body(cx: &StepContext<'_>, body: BodyId, part: u32) -> Reply {
        let bytes = cx.state.body_part(cx.store, body, part)?;
        let bytes = bytes.ok_or(RequestRefused::BodyNotStaged { body })?;
        Ok(Some(Response::BodyPart(bytes)))
    }

    /// Whether the message is unlocked and no sweep is about to remove it.
    pub(super) fn is_free(&self, cx: &StepContext<'_>, key: &MessageKey) -> bool {
        !self.locks.contains(key) && cx.state.holder(key).is_none() && !self.removals.sweeps_over(key)
    }
}

/// Outgoing queues and transit queues are listed only while they have messages.
fn is_listed(record: &QueueRecord) -> bool {
    !(record.id.is_outgoing() || record.is_transit()) || record.messages > 0
}

/// Whether the message's time-to-be-received ran out.
pub(super) fn has_expired(cx: &StepContext<'_>, key: &MessageKey, message: &StoredMessage) -> bool {
    expiry_of(key, message).is_some_and(|at| at <= cx.now)
}

/// Refuses settings that the feature level in force does not have.
pub(super) fn require_level_of(cx: &StepContext<'_>, changes: &Settings) -> Result<(), RequestRefused> {
    if changes.changes().any(|(row, text)| row.name == "journal" && matches!(text, "auto" | "off")) {
        cx.require_level(crate::limits::DEFAULT_JOURNALS_LEVEL)?;
    }
    Ok(())
}

/// Checks that a queue can serve as the dead-letter queue of `name`.
fn validate_dead_letter_queue(
    cx: &StepContext<'_>,
    name: &QueueName,
    dead_letter_queue: Option<QueueName>,
) -> Result<(), RequestRefused> {
    let Some(to) = dead_letter_queue else { return Ok(()) };
    let cause = match cx.state.queue_named(&to) {
        _ if to == *name => Some("that is the same queue"),
        _ if *name == QueueName::dead_letter() => Some("its messages are dead letters already"),
        Some(record) if record.id.is_temporary() => Some("a temporary queue would lose them"),
        Some(record) if record.settings.require.signed() => Some("it takes only messages that are signed for it"),
        _ => None,
    };
    if let Some(cause) = cause {
        return Err(RequestRefused::InvalidDeadLetterQueue { name: name.clone(), to, cause });
    }
    match named(cx, &to)?.is_topic() {
        true => Err(TopicRefused::IsTopic { name: to }.into()),
        false => Ok(()),
    }
}

/// The view of a queue that will be created by its first message.
fn unused(cx: &StepContext<'_>, name: &QueueName) -> Response {
    Response::Queue(Box::new(QueueView {
        id: None,
        name: name.clone(),
        settings: Arc::default(),
        created_at: cx.now,
        modified_at: cx.now,
        messages: 0,
        bytes: 0,
        scheduled: 0,
        journaled: 0,
        arrived: 0,
        oldest: None,
        full: false,
        locked: 0,
        in_doubt: 0,
        waiting_receives: 0,
        exclusive_reader: false,
        temporary: false,
        tally: Tally::default(),
        failures: 0,
        retrying: None,
        extent: None,
    }))
}

/// The queue of that name, unless it is being deleted.
pub(super) fn named<'a>(cx: &StepContext<'a>, name: &QueueName) -> Result<&'a QueueRecord, RequestRefused> {
    cx.state.queue_named(name).ok_or_else(|| not_found(cx, name))
}

pub(super) fn not_found(cx: &StepContext<'_>, name: &QueueName) -> RequestRefused {
    match name.at_remote() {
        _ if cx.state.queue_named(&name.whole()).is_some() => RequestRefused::PartUnused { name: name.clone() },
        Some((_, remote)) if cx.state.remote(&remote).is_none() => {
            if cx.state.remotes().any(|(_, known)| known.is_machine) {
                RequestRefused::NoRemoteOrMachine { remote }
            } else {
                RequestRefused::NoRemote { remote }
            }
        }
        _ => RequestRefused::QueueNotFound { name: name.whole().into_owned() },
    }
}

/// Looks up the queue for a receive. Outgoing queues cannot be received from.
pub(super) fn receivable(cx: &StepContext<'_>, name: &QueueName) -> Result<QueueId, RequestRefused> {
    let sent_on = |queue, remote| {
        let address = cx.state.remote(&remote).map(address_of)?;
        Some(RequestRefused::SentOn { name: name.clone(), queue, remote, address })
    };
    match cx.state.queue_named(name) {
        Some(record) if record.is_topic() => Err(TopicRefused::IsTopic { name: name.clone() }.into()),
        Some(record) if record.is_transit() => Err(RequestRefused::Transit { name: name.clone() }),
        Some(record) if !record.id.is_outgoing() => Ok(record.id),
        _ => {
            let refused = name.at_remote().and_then(|(queue, remote)| sent_on(queue, remote));
            Err(refused.unwrap_or_else(|| not_found(cx, name)))
        }
    }
}

/// What a suggested command has after `--server`.
fn address_of(remote: &Remote) -> String {
    if remote.address.is_empty() { "URL".to_owned() } else { shell_word(&remote.address) }
}

/// The next messages of a queue in order. The list is empty only at the queue's end.
pub(super) fn scan(
    cx: &StepContext<'_>,
    queue: QueueId,
    after: Option<MessageKey>,
    limit: usize,
) -> Result<Vec<(MessageKey, StoredMessage)>, StoreError> {
    let messages = cx.state.queue(queue).map_or(0, |record| record.messages);
    let mut found = Vec::with_capacity(messages.min(limit as u64) as usize);
    cx.state.scan(cx.store, queue, after, limit, REFILL_BYTES_MAX, &mut |key, message| {
        found.push((key, message));
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// A message as its reader sees it.
pub(super) fn received(queue: &QueueName, key: MessageKey, reading: Reading) -> Received {
    let Reading { message, status } = reading;
    let deliver_at = message.due_at();
    let due_date = message.more.as_ref().and_then(|more| more.due_date.filter(|_| more.retry_at.is_none()));
    let topic = message.more.as_ref().and_then(|more| Some(Box::new(more.copied.as_ref()?.topic.clone())));
    let journaled = message.more.as_ref().and_then(|more| Some((more.received_at?, more.transaction.clone()?)));
    let old_rank = message.more.as_ref().and_then(|more| more.left.as_ref()).map_or(0, |left| left.rank);
    let class = message.class();
    let (order_key, options) = message.more.map_or((None, None), |mut more| {
        more.options.await_reached = false;
        (more.order_key, more.options.boxed())
    });
    let (body, apart) = match message.body {
        Body::Inline(bytes) => (bytes, None),
        Body::Apart { body, length } => (Bytes::new(), Some((body, length))),
    };
    let body_length = apart.map_or(body.len() as u64, |(_, length)| length);
    let message = Message {
        id: message.id,
        lookup_id: key.sequence,
        properties: message.properties,
        body,
        attempts: message.dead_attempts.saturating_add(status.attempts),
        abandoned: message.dead_abandoned.saturating_add(status.abandoned),
        sent_at: message.sent_at,
        arrived_at: message.arrived_at,
        dead_letter: message.dead_letter,
    };
    Received {
        key,
        queue: queue.clone(),
        message,
        apart,
        body_length,
        held_by: None,
        deliver_at,
        due_date,
        journaled,
        order_key,
        options,
        topic,
        class,
        deliveries: 0,
        maybe_redelivered: false,
        follows: None,
        old_rank,
        retry: None,
    }
}
