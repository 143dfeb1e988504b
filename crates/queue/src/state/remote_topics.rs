//! Subscriptions to the topics of remotes. The subscriber's server keeps the filters, and sends the whole set to the
//! topic after each change. Such a request is a message whose response queue is the subscriber (P87), and whose headers
//! are the filters. A request without filters ends the subscription.
//!
//! If the topic's server ends it, its notice becomes a dead letter at the subscriber's server, like a refused request.
//! The notice changes no subscription there, because a newer request may have crossed it.

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{DeadLetter, DeadLetterReason, Filter, Properties, QueueName, RemoteName, Timestamp, UserId};
use handfast_store::{Overlay, Store, StoreError};
use sha2::{Digest, Sha256};

use super::keys::Key;
use super::{State, records};
use crate::limits::{
    ACTORS_LEVEL, ADOPTION_NOTICES_LEVEL, END_NOTICES_LEVEL, FILTERS_MAX, REMOTE_FILTERS_BYTES_MAX, SELECTORS_LEVEL,
    TOPIC_SUBSCRIPTIONS_MAX,
};
use crate::remote::Refusal;
use crate::topic::{
    Alternative, END_NOTICE, RequestMark, Subscription, SubscriptionId, SubscriptionKind, TopicRefused, Unconfirmed,
    is_end_notice,
};
use crate::{Body, Done, MessageKey, More, OutgoingMessage, QueueId, Refused, StoredMessage, codec};

/// A header of the first name begins a filter. Each header of the second name adds a condition to it.
const FILTER: &str = "filter";
const CONDITION: &str = "where";

const ENDED: &str = "the remote has deleted the topic or ended the subscription, so publications may be missed; if the \
                     topic exists, return this dead letter to subscribe again";
const UNCERTAIN: &str = "the remote may lack this subscription after a restore, a replacement or a removal, so publications \
                         may be missed; return this dead letter to subscribe again, with the filters of this server";

impl State {
    /// Always sends a request, so that subscribing again repairs one that was refused or purged.
    pub(super) fn subscribe_to_remote(
        &mut self,
        overlay: &mut Overlay<'_>,
        id: SubscriptionId,
        filter: Option<Filter>,
        filters: BTreeSet<Filter>,
        user: UserId,
    ) -> Result<Done, Refused> {
        let filters = filter.map(|filter| filters.into_iter().chain([filter]).collect());
        let subscription = self.with_remote_filters(id, filters, user)?;
        self.subscriptions.put(overlay, id, subscription);
        self.request_later(id);
        Ok(Done::Set)
    }

    /// Like [`State::with_filters`], for a remote's topic. Without filters, the subscription is on demand.
    pub(super) fn with_remote_filters(
        &self,
        id: SubscriptionId,
        filters: Option<BTreeSet<Filter>>,
        user: UserId,
    ) -> Result<Subscription, Refused> {
        let ([_, queue], before) = (self.ends_of(id)?, self.subscription(id));
        if queue.id.is_outgoing() || queue.id.is_temporary() {
            return Err(TopicRefused::RemoteSubscriber.into());
        }
        match filters {
            None if !queue.is_topic() => Err(TopicRefused::NoDemand.into()),
            None => self.with_filters(id, self.demand(id.queue), user, SubscriptionKind::OnDemand),
            Some(_) if before.is_some_and(|before| before.kind == SubscriptionKind::OnDemand) => {
                Err(TopicRefused::FollowsDemand { queue: queue.name.clone() }.into())
            }
            Some(filters) if !fit_into_request(&filters) => Err(TopicRefused::RequestTooLarge.into()),
            Some(filters) => self.with_filters(id, filters, user, SubscriptionKind::Local),
        }
    }

    /// The filters of all subscriptions to a local topic, or one for every message if they are too many. An older
    /// remote would refuse them all for one selector.
    fn demand(&self, topic: QueueId) -> BTreeSet<Filter> {
        let mut filters = BTreeSet::new();
        for filter in self.subscribers(topic).flat_map(|(_, subscription)| subscription.filters()) {
            if filters.insert(filter.without_selectors())
                && (filters.len() > FILTERS_MAX || !fit_into_request(&filters))
            {
                return BTreeSet::from([Filter::default()]);
            }
        }
        filters
    }

    /// Notes a change that the topic's server has to learn, if that is a remote. The subscription must still exist.
    pub(super) fn request_later(&mut self, id: SubscriptionId) {
        if let Some(queue) = self.queue(id.queue).filter(|_| id.topic.is_outgoing())
            && let Some(subscription) = self.subscription(id)
        {
            self.subscriptions.unsent.push((id.topic, queue.name.clone(), subscription.user));
        }
    }

    /// Notes the end of a subscription that a remote has requested. The subscription must still exist.
    pub(super) fn notify_later(&mut self, id: SubscriptionId) {
        if let Some(subscription) = self.subscription(id).filter(|found| found.kind == SubscriptionKind::Requested)
            && let Some(topic) = self.queue(id.topic).filter(|_| self.level >= END_NOTICES_LEVEL)
        {
            self.subscriptions.ended.push((id.queue, topic.name.clone(), subscription.user));
        }
    }

    /// Concludes a command: subscriptions on demand follow the topics that it has changed, and remotes get requests.
    pub(super) fn generate_requests(&mut self, overlay: &mut Overlay<'_>, now: Timestamp) {
        if self.subscriptions.changed.is_empty() {
            return;
        }
        for topic in std::mem::take(&mut self.subscriptions.changed) {
            let follows = self.subscribed_to(topic).filter(|(_, found)| found.kind == SubscriptionKind::OnDemand);
            for (id, before) in follows.map(|(id, found)| (id, found.clone())).collect::<Vec<_>>() {
                // Nobody can be told of a limit here. The smallest set that loses nothing is always accepted.
                let after = self.with_filters(id, self.demand(topic), before.user, before.kind).unwrap_or_else(|_| {
                    let alternatives = vec![Alternative { filter: Filter::default(), from: [0; 8] }];
                    Subscription { alternatives, ..before }
                });
                if !after.filters().eq(before.filters()) {
                    self.subscriptions.put(overlay, id, after);
                    self.request_later(id);
                }
            }
        }
        self.subscriptions.changed.clear();
        for (topic, queue, user) in std::mem::take(&mut self.subscriptions.unsent) {
            if self.level >= ACTORS_LEVEL && !self.subscriptions.remote_topics.contains_key(&topic) {
                self.put_remote_topic(overlay, topic, Vec::new());
            }
            let mut request = self.new_request(now, topic, queue);
            self.set_actor(&mut request, topic, user);
            self.generate(topic, request);
        }
        for (subscriber, topic, user) in std::mem::take(&mut self.subscriptions.ended) {
            let label = format!("End of the subscription to {topic}");
            let mut notice = self.new_request(now, subscriber, topic);
            (notice.properties.label, notice.properties.correlation_id) = (label, END_NOTICE.into());
            self.set_actor(&mut notice, subscriber, user);
            self.generate(subscriber, notice);
        }
    }

    /// Whether the queue's last subscription to a remote's topic was suspended when it ended. The remote makes copies
    /// until it learns of the end, and addresses them by name (S29).
    pub fn has_ended_suspended(&self, topic: &QueueName, queue: &QueueName) -> bool {
        let ended = self.queues.named(topic).and_then(|topic| self.subscriptions.remote_topics.get(&topic));
        ended.is_some_and(|ended| ended.contains(queue))
    }

    /// Sets what [`State::has_ended_suspended`] returns for a subscription that still exists.
    pub fn set_ends_suspended(&mut self, overlay: &mut Overlay<'_>, id: SubscriptionId, is_suspended: bool) {
        let Some(name) = self.queue(id.queue).map(|queue| &queue.name) else { return };
        let before = self.subscriptions.remote_topics.get(&id.topic).map_or(&[][..], Vec::as_slice);
        if before.contains(name) != is_suspended {
            let evicted = usize::from(is_suspended && before.len() >= TOPIC_SUBSCRIPTIONS_MAX);
            let others = before.iter().skip(evicted).filter(|other| *other != name);
            self.put_remote_topic(overlay, id.topic, others.chain(is_suspended.then_some(name)).cloned().collect());
        }
    }

    fn put_remote_topic(&mut self, overlay: &mut Overlay<'_>, topic: QueueId, ended: Vec<QueueName>) {
        records::put(overlay, &Key::RemoteTopic(topic), codec::encode_subscribers(&ended));
        self.subscriptions.remote_topics.insert(topic, ended);
    }

    fn new_request(&mut self, now: Timestamp, topic: QueueId, queue: QueueName) -> StoredMessage {
        let label = format!("Subscription of {queue}");
        let subscription = Some(RequestMark { outgoing: topic, user: UserId::ADMINISTRATOR });
        StoredMessage {
            id: self.generated_id(),
            properties: Properties { label, response_queue: Some(queue), ..Properties::default() },
            body: Body::Inline(Bytes::new()),
            sent_at: now,
            arrived_at: now,
            dead_letter: None,
            dead_attempts: 0,
            dead_abandoned: 0,
            more: More { subscription, ..More::default() }.boxed(),
        }
    }

    /// If a request enters an outgoing queue, returns it with the filters of this moment. So a returned dead letter
    /// never undoes a later change. In any other outgoing queue than its own, it becomes an ordinary message. An end
    /// notice gets the filters of a subscription in the opposite direction, which an older server would otherwise end.
    pub(super) fn current_request(&self, outgoing: QueueId, message: &StoredMessage) -> Option<StoredMessage> {
        let mark = message.request_mark().filter(|_| outgoing.is_outgoing())?;
        let mut request = message.clone();
        if mark.outgoing != outgoing || message.dead_letter.is_some() {
            request.change_more(|more| (more.subscription, more.may_reply) = (None, false));
            return Some(request);
        }
        let queue = message.properties.response_queue.as_ref().and_then(|name| self.queues.named(name));
        let subscription = queue.and_then(|queue| self.subscription(SubscriptionId { topic: outgoing, queue }));
        request.properties.extension =
            subscription.into_iter().flat_map(Subscription::filters).flat_map(headers).collect();
        request.change_more(|more| more.may_reply = subscription.is_some());
        if let Some(subscription) = subscription {
            self.set_actor(&mut request, outgoing, subscription.user);
        }
        Some(request)
    }

    /// Reports each subscription to the remote's topics (P42). Requesting it again unasked could undo a newer change there,
    /// because either server may be the restored one.
    pub(super) fn report_subscriptions(&mut self, overlay: &mut Overlay<'_>, now: Timestamp, remote: &RemoteName) {
        if self.level < ADOPTION_NOTICES_LEVEL || is(Mutant::AdoptsWithoutSubscriptions) {
            return;
        }
        let subscriptions = self.outgoing_of(remote).into_iter().flat_map(|topic| self.subscribers(topic));
        for id in Vec::from_iter(subscriptions.map(|(id, _)| id)) {
            self.report_end(overlay, now, id, UNCERTAIN);
        }
    }

    /// Makes a dead letter of a request for this subscription, so that returning it subscribes again.
    fn report_end(&mut self, overlay: &mut Overlay<'_>, now: Timestamp, id: SubscriptionId, error: &str) {
        let Some([topic, queue]) = self.subscription(id).and(self.ends_of(id).ok()) else { return };
        let (topic, queue, reason) = (topic.name.clone(), queue.name.clone(), DeadLetterReason::QueueDeleted);
        let mut letter = self.new_request(now, id.topic, queue);
        // In an outgoing queue, it would become an ordinary message, whose return subscribes nobody.
        let target = self.dead_letter_target(id.topic, &mut letter);
        let target = target
            .filter(|to| !to.is_outgoing() || self.level < ADOPTION_NOTICES_LEVEL)
            .unwrap_or(QueueId::DEAD_LETTER);
        letter.group_by(self.grouping(), error);
        letter.dead_letter = Some(DeadLetter { queue: topic, reason, error: error.to_owned(), dead_at: now });
        self.queues.tally(id.topic).move_to_dead_letters(reason);
        self.generate(target, letter);
        self.set_unconfirmed(overlay, id, Some(Unconfirmed { request: None }));
    }

    /// Returns the subscription that a message in an outgoing queue requests, and the mark that its acceptance ends.
    fn requested_by(&self, key: &MessageKey, message: &StoredMessage) -> Option<(SubscriptionId, Unconfirmed)> {
        message.request_mark().filter(|_| !is_end_notice(&message.properties))?;
        let queue = self.queues.named(message.properties.response_queue.as_ref()?)?;
        let request = Some((key.priority_level, key.sequence));
        Some((SubscriptionId { topic: key.queue, queue }, Unconfirmed { request }))
    }

    pub(super) fn request_placed(&mut self, overlay: &mut Overlay<'_>, key: &MessageKey, message: &StoredMessage) {
        if let Some((id, mark)) = self.requested_by(key, message) {
            self.set_unconfirmed(overlay, id, Some(mark));
        }
    }

    pub(super) fn request_accepted(&mut self, overlay: &mut Overlay<'_>, key: &MessageKey, message: &StoredMessage) {
        if let Some((id, mark)) = self.requested_by(key, message)
            && self.subscription(id).is_some_and(|subscription| subscription.unconfirmed == Some(mark))
        {
            self.set_unconfirmed(overlay, id, None);
        }
    }

    /// Returns a subscriber whose subscription the topic's remote may lack, and for which no request waits.
    pub fn unconfirmed_subscriber(&self, store: &dyn Store, topic: QueueId) -> Result<Option<QueueId>, StoreError> {
        for (id, mark) in self.subscribers(topic).filter_map(|(id, found)| Some((id, found.unconfirmed?))) {
            let Some((priority_level, sequence)) = mark.request else { return Ok(Some(id.queue)) };
            if self.message(store, &MessageKey { queue: topic, priority_level, sequence })?.is_none() {
                return Ok(Some(id.queue));
            }
        }
        // An adoption by an earlier version has left no mark, and no position to check.
        let has_no_position = self.outgoing(topic).is_some_and(|outgoing| outgoing.reached == [None; 8])
            && self.queue(topic).is_some_and(|record| record.messages == 0);
        Ok(self.subscribers(topic).next().filter(|_| has_no_position).map(|(id, _)| id.queue))
    }

    /// A digest of the local subscribers of a remote's topic. The remote keeps no subscription without demand.
    pub fn digest_of_subscribers(&self, topic: QueueId) -> String {
        let with_filters = self.subscribers(topic).filter(|(_, found)| !found.alternatives.is_empty());
        digest(with_filters.filter_map(|(id, _)| Some(&self.queue(id.queue)?.name)))
    }

    /// What [`State::digest_of_subscribers`] returns at a remote that agrees about its subscriptions to a local topic.
    pub fn digest_of_requests(&self, topic: &QueueName, remote: Option<&RemoteName>) -> String {
        let all = self.queues.named(topic).into_iter().flat_map(|topic| self.subscribers(topic));
        let requested = all.filter(|(_, found)| found.kind == SubscriptionKind::Requested);
        let queues = requested.filter_map(|(id, _)| self.outgoing(id.queue));
        digest(queues.filter(|queue| Some(&queue.remote) == remote).map(|queue| &queue.name))
    }

    /// Executes the requests among the delivered messages of a topic, or the end notices among those of a subscriber.
    pub(super) fn take_requests(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        topic: QueueId,
        messages: &[OutgoingMessage],
    ) -> Result<QueueId, Refusal> {
        let refusal = |text: String| Refusal { reason: DeadLetterReason::Rejected, text };
        for message in messages {
            let Some(RequestMark { outgoing, user }) = message.request_mark() else { continue };
            if self.level >= END_NOTICES_LEVEL && is_end_notice(&message.properties) {
                self.report_end(overlay, now, SubscriptionId { topic: outgoing, queue: topic }, ENDED);
                continue;
            }
            let id = SubscriptionId { topic, queue: outgoing };
            // Below that level, a member of an older version applies the same command (P64).
            let is_known = |filter: &Filter| self.level >= SELECTORS_LEVEL || filter.selectors().next().is_none();
            let filters = filters_of(&message.properties).filter(|filters| filters.iter().all(is_known));
            let filters = filters.ok_or_else(|| refusal("a filter is not valid".to_owned()))?;
            if filters.is_empty() {
                self.subscriptions.remove(overlay, id);
                continue;
            }
            let ends = self.ends_of(id).and_then(|[topic, _]| topic.require_topic());
            let subscription = ends.and_then(|()| self.with_filters(id, filters, user, SubscriptionKind::Requested));
            self.subscriptions.put(overlay, id, subscription.map_err(|refused| refusal(refused.to_string()))?);
        }
        Ok(topic)
    }
}

impl StoredMessage {
    pub fn request_mark(&self) -> Option<RequestMark> {
        self.more.as_ref()?.subscription
    }
}

impl OutgoingMessage {
    pub(super) fn request_mark(&self) -> Option<RequestMark> {
        self.more.as_ref()?.subscription
    }
}

/// Servers of different versions compare this text.
fn digest<'a>(names: impl Iterator<Item = &'a QueueName>) -> String {
    let names = BTreeSet::from_iter(names.map(QueueName::folded));
    let hash = names.iter().fold(Sha256::new(), |hash, name| hash.chain_update(name).chain_update([0])).finalize();
    format!("{:016x}", u64::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes")))
}

fn headers(filter: &Filter) -> impl Iterator<Item = (String, Bytes)> {
    let conditions = filter.conditions().map(|text| (CONDITION.to_owned(), Bytes::from(text.to_owned())));
    [(FILTER.to_owned(), Bytes::new())].into_iter().chain(conditions)
}

fn fit_into_request(filters: &BTreeSet<Filter>) -> bool {
    filters.iter().flat_map(Filter::conditions).map(str::len).sum::<usize>() <= REMOTE_FILTERS_BYTES_MAX
}

/// Other headers are ignored, such as the one that names the sender.
fn filters_of(request: &Properties) -> Option<BTreeSet<Filter>> {
    let mut filters: Vec<Vec<&str>> = Vec::new();
    for (name, value) in &request.extension {
        match name.as_str() {
            FILTER => filters.push(Vec::new()),
            CONDITION => filters.last_mut()?.push(std::str::from_utf8(value).ok()?),
            _ => {}
        }
    }
    filters.iter().map(|conditions| Filter::new(conditions).ok()).collect()
}
