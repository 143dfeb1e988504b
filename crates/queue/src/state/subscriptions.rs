//! The subscriptions of all topics. They are mirrored in memory, because the leader tests every message against them.

use std::collections::{BTreeMap, BTreeSet};

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Filter, QueueName, Selector, Timestamp, UserId};
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::{State, records};
use crate::limits::{
    FILTERS_BYTES_MAX, FILTERS_MAX, SUBSCRIPTIONS_MAX, TOPIC_PASSES_MAX, TOPIC_SUBSCRIPTIONS_MAX, UNCONFIRMED_LEVEL,
};
use crate::topic::{Alternative, Subscription, SubscriptionId, SubscriptionKind, TopicRefused, Unconfirmed};
use crate::{Done, QueueId, QueueRecord, Refused, codec};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Subscriptions {
    by_topic: BTreeMap<SubscriptionId, Subscription>,
    /// The subscriber and the topic of each subscription.
    by_queue: BTreeSet<(QueueId, QueueId)>,
    /// The sum of [`Subscription::bytes`].
    bytes: usize,
    /// The topics whose subscriptions the current command has changed.
    pub(super) changed: BTreeSet<QueueId>,
    /// The remotes' topics, the subscribers and the users for which the current command has to send a request.
    pub(super) unsent: Vec<(QueueId, QueueName, UserId)>,
    /// The subscribers, as outgoing queues, and the topics for which the current command has to send an end notice.
    pub(super) ended: Vec<(QueueId, QueueName, UserId)>,
    /// The outgoing queues that have had a subscription, and therefore lead to topics (S28). Each has the subscribers
    /// whose last subscription ended while it was suspended, oldest first (S29).
    pub(super) remote_topics: BTreeMap<QueueId, Vec<QueueName>>,
}

impl Subscriptions {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<Subscriptions, StoreError> {
        let mut subscriptions = Subscriptions::default();
        for (key, value) in records::all(overlay, KeyKind::Subscription)? {
            let subscription = codec::decode_subscription(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Subscription(id) = key else { unreachable!("the range holds only keys of its kind") };
            subscriptions.insert(id, subscription);
        }
        for (key, value) in records::all(overlay, KeyKind::RemoteTopic)? {
            let ended = codec::decode_subscribers(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::RemoteTopic(queue) = key else { unreachable!("the range holds only keys of its kind") };
            subscriptions.remote_topics.insert(queue, ended);
        }
        Ok(subscriptions)
    }

    fn insert(&mut self, id: SubscriptionId, subscription: Subscription) {
        self.bytes += subscription.bytes();
        self.bytes -= self.by_topic.insert(id, subscription).map_or(0, |before| before.bytes());
        self.by_queue.insert((id.queue, id.topic));
    }

    fn take(&mut self, id: SubscriptionId) -> Option<Subscription> {
        let subscription = self.by_topic.remove(&id)?;
        self.bytes -= subscription.bytes();
        self.by_queue.remove(&(id.queue, id.topic));
        Some(subscription)
    }

    pub(super) fn put(&mut self, overlay: &mut Overlay<'_>, id: SubscriptionId, subscription: Subscription) {
        records::put(overlay, &Key::Subscription(id), codec::encode_subscription(&subscription));
        self.changed.insert(id.topic);
        self.insert(id, subscription);
    }

    pub(super) fn remove(&mut self, overlay: &mut Overlay<'_>, id: SubscriptionId) {
        if self.take(id).is_some() {
            self.changed.insert(id.topic);
            records::delete(overlay, &Key::Subscription(id));
        }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = SubscriptionId> {
        self.by_topic.keys().copied()
    }
}

/// The lower sequence of each priority level.
fn earliest(one: [u64; 8], other: [u64; 8]) -> [u64; 8] {
    std::array::from_fn(|at| one[at].min(other[at]))
}

impl State {
    pub fn subscription(&self, id: SubscriptionId) -> Option<&Subscription> {
        self.subscriptions.by_topic.get(&id)
    }

    pub(super) fn set_unconfirmed(&mut self, overlay: &mut Overlay<'_>, id: SubscriptionId, mark: Option<Unconfirmed>) {
        if let Some(subscription) = self.subscriptions.by_topic.get_mut(&id).filter(|_| self.level >= UNCONFIRMED_LEVEL)
        {
            subscription.unconfirmed = mark;
            records::put(overlay, &Key::Subscription(id), codec::encode_subscription(subscription));
        }
    }

    pub fn all_subscriptions(&self) -> impl Iterator<Item = (SubscriptionId, &Subscription)> {
        self.subscriptions.by_topic.iter().map(|(id, subscription)| (*id, subscription))
    }

    /// Whether the queue is a topic, or an outgoing queue that is known to lead to one.
    pub fn holds_publications(&self, queue: QueueId) -> bool {
        self.topics().contains(&queue)
            || self.subscriptions.remote_topics.contains_key(&queue)
            || self.subscribers(queue).next().is_some()
    }

    /// Gives subscriptions to the heir of their user, and requests those to remotes' topics again (S29).
    pub fn transfer_subscriptions(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        ids: &[SubscriptionId],
        heir: UserId,
    ) -> Result<(), StoreError> {
        for id in ids {
            if let Some(before) = self.subscription(*id).cloned() {
                self.subscriptions.put(overlay, *id, Subscription { user: heir, ..before });
                self.request_later(*id);
            }
        }
        self.generate_requests(overlay, now);
        self.place_generated(overlay).map(drop)
    }

    /// The number of subscriptions, and the size of their filters.
    pub fn subscription_usage(&self) -> (usize, usize) {
        (self.subscriptions.by_topic.len(), self.subscriptions.bytes)
    }

    /// The subscriptions to a topic, in the order of their subscribers' ids.
    pub fn subscribers(&self, topic: QueueId) -> impl Iterator<Item = (SubscriptionId, &Subscription)> {
        let id = |queue| SubscriptionId { topic, queue: QueueId(queue) };
        self.subscriptions.by_topic.range(id(0)..=id(u32::MAX)).map(|(id, subscription)| (*id, subscription))
    }

    /// The subscriptions in which the queue is the subscriber, in the order of their topics' ids.
    pub fn subscribed_to(&self, queue: QueueId) -> impl Iterator<Item = (SubscriptionId, &Subscription)> {
        let topics = self.subscriptions.by_queue.range((queue, QueueId(0))..=(queue, QueueId(u32::MAX)));
        let ids = topics.map(|&(queue, topic)| SubscriptionId { topic, queue });
        ids.map(|id| (id, &self.subscriptions.by_topic[&id]))
    }

    /// All topics, including those that are being deleted.
    pub fn topics(&self) -> &BTreeSet<QueueId> {
        self.queues.topics()
    }

    /// Returns the topic and the subscriber, unless one of them is being deleted.
    pub(super) fn ends_of(&self, id: SubscriptionId) -> Result<[&QueueRecord; 2], Refused> {
        let record =
            |queue| self.queues.open_for_use(queue).map(|entry| &entry.record).ok_or(Refused::QueueGone { queue });
        Ok([record(id.topic)?, record(id.queue)?])
    }

    pub(super) fn filters_of(&self, id: SubscriptionId) -> BTreeSet<Filter> {
        self.subscription(id).into_iter().flat_map(Subscription::filters).cloned().collect()
    }

    fn check_ends(&self, id: SubscriptionId) -> Result<(), Refused> {
        let [topic, queue] = self.ends_of(id)?;
        if queue.id == QueueId::DEAD_LETTER {
            return Err(Refused::DeadLetterQueue);
        }
        if queue.settings.require.signed() {
            return Err(TopicRefused::Signed { queue: queue.name.clone() }.into());
        }
        if id.topic.is_outgoing() {
            return Ok(());
        }
        topic.require_topic()?;
        if self.leads_to(id.queue, id.topic) {
            return Err(TopicRefused::Cycle { topic: topic.name.clone(), queue: queue.name.clone() }.into());
        }
        Ok(())
    }

    /// The filters begin no later than those that their topic loses, because any of them may be the new route of a
    /// message that waits there (Q28). A subscription that keeps its filters also keeps its user.
    pub(super) fn apply_set_filters(
        &mut self,
        overlay: &mut Overlay<'_>,
        filters: BTreeMap<SubscriptionId, BTreeSet<Filter>>,
        user: UserId,
    ) -> Result<Done, Refused> {
        let mut lost_from = BTreeMap::new();
        for (id, wanted) in filters.iter().filter(|_| !is(Mutant::ReroutesWithoutBacklog)) {
            let had = self.subscription(*id).into_iter().flat_map(|before| &before.alternatives);
            for old in had.filter(|old| !wanted.contains(&old.filter)) {
                lost_from.entry(id.topic).and_modify(|from| *from = earliest(*from, old.from)).or_insert(old.from);
            }
        }
        // Each subscription is checked with the earlier ones in memory, for cycles and limits.
        let mut undo = Vec::new();
        let checked = filters.into_iter().try_for_each(|(id, wanted)| {
            self.check_ends(id)?;
            let mut subscription = match self.subscription(id) {
                _ if id.topic.is_outgoing() => self.with_remote_filters(id, Some(wanted), user)?,
                Some(before) if before.filters().eq(&wanted) => before.clone(),
                _ => self.with_filters(id, wanted, user, SubscriptionKind::Local)?,
            };
            if let Some(from) = lost_from.get(&id.topic) {
                subscription.alternatives.iter_mut().for_each(|new| new.from = earliest(new.from, *from));
            }
            undo.push((id, self.subscriptions.take(id)));
            self.subscriptions.insert(id, subscription);
            Ok(())
        });
        for (id, before) in undo {
            let after = self.subscriptions.take(id).expect("it was inserted above");
            if checked.is_ok() {
                self.subscriptions.put(overlay, id, after);
                self.request_later(id);
            } else if let Some(before) = before {
                self.subscriptions.insert(id, before);
            }
        }
        checked.map(|()| Done::Set)
    }

    /// The subscription then has `filter` and those in `kept`.
    pub(super) fn apply_subscribe(
        &mut self,
        overlay: &mut Overlay<'_>,
        id: SubscriptionId,
        filter: Option<Filter>,
        mut kept: BTreeSet<Filter>,
        user: UserId,
    ) -> Result<Done, Refused> {
        self.check_ends(id)?;
        if id.topic.is_outgoing() {
            return self.subscribe_to_remote(overlay, id, filter, kept, user);
        }
        let replaced = self.subscription(id).filter(|_| kept.is_empty());
        kept.insert(filter.ok_or(TopicRefused::NoDemand)?);
        let mut subscription = self.with_filters(id, kept, user, SubscriptionKind::Local)?;
        // The only filter takes over what waits in the topic, also if the subscription has had it for a shorter time.
        for old in replaced.into_iter().flat_map(|replaced| &replaced.alternatives) {
            let from = &mut subscription.alternatives[0].from;
            *from = earliest(*from, old.from);
        }
        self.subscriptions.put(overlay, id, subscription);
        Ok(Done::Set)
    }

    /// Returns the subscription with exactly these filters, if it stays within the limits. A new filter begins at the
    /// topic's next message, and the others keep their beginning (Q28). A filter that replaces others begins where they
    /// did, so that the subscription misses nothing that waits in the topic.
    pub(super) fn with_filters(
        &self,
        id: SubscriptionId,
        filters: BTreeSet<Filter>,
        user: UserId,
        kind: SubscriptionKind,
    ) -> Result<Subscription, Refused> {
        let ([topic, _], before) = (self.ends_of(id)?, self.subscription(id));
        if filters.len() > FILTERS_MAX {
            return Err(TopicRefused::TooManyFilters.into());
        }
        if before.is_none() && self.subscribers(id.topic).count() >= TOPIC_SUBSCRIPTIONS_MAX {
            return Err(TopicRefused::TopicFull { topic: topic.name.clone() }.into());
        }
        let replaced =
            before.into_iter().flat_map(|before| &before.alternatives).filter(|old| !filters.contains(&old.filter));
        let from = replaced.fold(topic.next_sequence, |from, old| earliest(from, old.from));
        let alternative = |filter| {
            let known = before.into_iter().flat_map(|before| &before.alternatives).find(|known| known.filter == filter);
            Alternative { from: known.map_or(from, |known| known.from), filter }
        };
        let mut alternatives: Vec<Alternative> = filters.into_iter().map(alternative).collect();
        alternatives.shrink_to_fit();
        let unconfirmed = before.and_then(|before| before.unconfirmed);
        let subscription = Subscription { alternatives, user, kind, unconfirmed };
        let passes = |subscription: &Subscription| subscription.selectors().map(Selector::passes).sum::<usize>();
        let others = self.subscribers(id.topic).filter(|(other, _)| *other != id).map(|(_, other)| passes(other));
        if passes(&subscription) > 0 && passes(&subscription) + others.sum::<usize>() > TOPIC_PASSES_MAX {
            return Err(TopicRefused::TooManySearches { topic: topic.name.clone() }.into());
        }
        let (count, bytes) = self.subscription_usage();
        let growth = subscription.bytes().saturating_sub(before.map_or(0, Subscription::bytes));
        if (before.is_none() && count >= SUBSCRIPTIONS_MAX) || (growth > 0 && bytes + growth > FILTERS_BYTES_MAX) {
            return Err(TopicRefused::ServerFull.into());
        }
        Ok(subscription)
    }

    /// Whether messages of `from` reach `to` through local subscriptions.
    fn leads_to(&self, from: QueueId, to: QueueId) -> bool {
        let (mut open, mut seen) = (vec![from], BTreeSet::new());
        while let Some(queue) = open.pop() {
            if queue == to {
                return true;
            }
            if self.topics().contains(&queue) && seen.insert(queue) {
                open.extend(self.subscribers(queue).map(|(id, _)| id.queue));
            }
        }
        false
    }

    pub(super) fn apply_unsubscribe(
        &mut self,
        overlay: &mut Overlay<'_>,
        id: SubscriptionId,
        filter: Option<Filter>,
    ) -> Result<Done, Refused> {
        let [topic, queue]: [QueueName; 2] = self.ends_of(id)?.map(|record| record.name.clone());
        let Some(mut subscription) = self.subscription(id).cloned() else {
            return Err(TopicRefused::NotSubscribed { topic, queue }.into());
        };
        match filter {
            None => subscription.alternatives.clear(),
            Some(_) if subscription.kind == SubscriptionKind::OnDemand => {
                return Err(TopicRefused::FollowsDemand { queue }.into());
            }
            Some(filter) => match subscription.alternatives.iter().position(|known| known.filter == filter) {
                Some(at) => drop(subscription.alternatives.remove(at)),
                None => return Err(TopicRefused::NoFilter { queue, filter }.into()),
            },
        }
        self.request_later(id);
        if subscription.alternatives.is_empty() {
            self.notify_later(id);
            self.subscriptions.remove(overlay, id);
        } else {
            self.subscriptions.put(overlay, id, subscription);
        }
        Ok(Done::Set)
    }

    /// Ends the subscriptions of a queue whose delete begins, as a topic and as a subscriber.
    pub(super) fn end_subscriptions(&mut self, overlay: &mut Overlay<'_>, queue: QueueId) {
        let ended: Vec<_> = self.subscribers(queue).chain(self.subscribed_to(queue)).map(|(id, _)| id).collect();
        for id in ended {
            if id.queue == queue {
                self.request_later(id);
            } else {
                self.notify_later(id);
            }
            self.subscriptions.remove(overlay, id);
        }
    }
}
