//! The settings that a queue has until the filters and permissions have changed. With the file's settings, a topic could
//! take a publication that has no route yet, and a subscriber could refuse a copy that has no other route yet.

use std::collections::BTreeSet;

use handfast_protocol::{Closed, QueueName, Require, SettingsInForce};

use crate::difference::Comparison;
use crate::subscriptions::Changed;

/// No message passes more topics than this.
const LAYERS_MAX: usize = 8;

pub(crate) struct Interim<'a> {
    /// Only those of local topics. A remote's copies wait while their queue is closed.
    subscribers: BTreeSet<&'a QueueName>,
    narrowed_subscribers: BTreeSet<&'a QueueName>,
    widened_topics: BTreeSet<&'a QueueName>,
    /// The new or closed topics that gain both a source and a subscriber, and so must open between the two. Each layer
    /// precedes that of its sources.
    pub inner_topics: Vec<BTreeSet<&'a QueueName>>,
}

impl<'a> Interim<'a> {
    pub fn new(comparison: &'a Comparison<'a>) -> Interim<'a> {
        let Comparison { file, server } = comparison;
        let all = server.subscriptions.keys().chain(file.subscriptions.keys());
        let changed = || comparison.changed_subscriptions().filter(|it| !comparison.is_outgoing(it.topic));
        let widened: Vec<Changed> = changed().filter(Changed::widens).collect();
        let widened_topics: BTreeSet<_> = widened.iter().map(|it| it.topic).collect();
        let is_inner = |name: &&QueueName| {
            widened_topics.contains(name) && is_new_or_closed(server.queues.get(*name).map(|queue| &queue.settings))
        };
        Interim {
            subscribers: all.filter(|(topic, _)| !comparison.is_outgoing(topic)).map(|(_, queue)| queue).collect(),
            narrowed_subscribers: changed().filter(Changed::narrows).map(|it| it.queue).collect(),
            inner_topics: layers(widened.iter().map(|it| it.queue).filter(is_inner).collect(), &widened),
            widened_topics,
        }
    }

    pub fn is_inner(&self, name: &QueueName) -> bool {
        self.inner_topics.iter().any(|layer| layer.contains(name))
    }

    pub fn is_subscriber(&self, name: &QueueName) -> bool {
        self.subscribers.contains(name)
    }

    /// `old` is `None` for a queue that the plan creates.
    pub fn settings(&self, name: &QueueName, old: Option<&SettingsInForce>, new: &SettingsInForce) -> SettingsInForce {
        let awaits_routes = self.widened_topics.contains(name) && (is_new_or_closed(old) || !self.is_subscriber(name));
        let (mut interim, mut refuses_sends) = (new.clone(), new.closed.to_sends());
        match old {
            None => refuses_sends |= awaits_routes,
            Some(old) if awaits_routes => {
                refuses_sends |= old.closed.to_sends();
                interim.max_body = old.max_body.into_iter().chain(new.max_body).min();
                interim.require = combined(old.require, new.require, bool::max);
                if old.form.is_none() {
                    (interim.form, interim.form_values) = (None, old.form_values);
                }
            }
            Some(old) if self.narrowed_subscribers.contains(name) => {
                refuses_sends &= old.closed.to_sends();
                interim.max_body = higher(old.max_body, new.max_body);
                interim.require = combined(old.require, new.require, bool::min);
                interim.quota = higher(old.quota, new.quota);
                interim.quota_messages = higher(old.quota_messages, new.quota_messages);
                (interim.ttbr, interim.ttrq) = (higher(old.ttbr, new.ttbr), higher(old.ttrq, new.ttrq));
            }
            Some(old) => refuses_sends |= old.closed.to_sends() && !self.is_subscriber(name),
        }
        let is_paused = new.closed.to_receives() || old.is_some_and(|old| old.closed.to_receives());
        interim.closed = match (refuses_sends, is_paused) {
            (false, false) => Closed::None,
            (true, false) => Closed::Sends,
            (false, true) => Closed::Receives,
            (true, true) => Closed::Both,
        };
        interim
    }
}

fn is_new_or_closed(old: Option<&SettingsInForce>) -> bool {
    old.is_none_or(|old| old.closed.to_sends())
}

/// The last layer takes a cycle, or the rest of a chain that is too long for any message.
fn layers<'a>(mut topics: BTreeSet<&'a QueueName>, links: &[Changed<'a>]) -> Vec<BTreeSet<&'a QueueName>> {
    let mut layers = Vec::new();
    while !topics.is_empty() {
        let is_between = |it: &&Changed| topics.contains(it.topic) && topics.contains(it.queue);
        let may_go_on = layers.len() < LAYERS_MAX;
        let sources = links.iter().filter(|it| may_go_on && is_between(it)).map(|it| it.topic).collect();
        layers.push(&topics - &sources);
        topics = sources;
    }
    layers
}

/// `None` is no limit.
fn higher<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    Some(one?.max(other?))
}

fn combined(one: Require, other: Require, by: fn(bool, bool) -> bool) -> Require {
    match (by(one.signed(), other.signed()), by(one.encrypted(), other.encrypted())) {
        (false, false) => Require::None,
        (true, false) => Require::Signed,
        (false, true) => Require::Encrypted,
        (true, true) => Require::Both,
    }
}
