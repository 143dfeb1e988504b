//! The settings that a queue has until the filters and permissions have changed. With the file's settings, a topic could
//! take a publication that has no route yet, and a subscriber could refuse a copy that has no other route yet.

use std::collections::BTreeSet;

use handfast_protocol::{Closed, QueueName, Require, SettingsInForce};

use crate::difference::Comparison;
use crate::subscriptions::Changed;

pub(crate) struct Interim<'a> {
    /// Only those of local topics. A remote's copies wait while their queue is closed.
    subscribers: BTreeSet<&'a QueueName>,
    narrowed_subscribers: BTreeSet<&'a QueueName>,
    widened_topics: BTreeSet<&'a QueueName>,
}

impl<'a> Interim<'a> {
    pub fn new(comparison: &'a Comparison<'a>) -> Interim<'a> {
        let all = comparison.server.subscriptions.keys().chain(comparison.file.subscriptions.keys());
        let changed = || comparison.changed_subscriptions().filter(|it| !comparison.is_outgoing(it.topic));
        Interim {
            subscribers: all.filter(|(topic, _)| !comparison.is_outgoing(topic)).map(|(_, queue)| queue).collect(),
            narrowed_subscribers: changed().filter(Changed::narrows).map(|it| it.queue).collect(),
            widened_topics: changed().filter(Changed::widens).map(|it| it.topic).collect(),
        }
    }

    /// `old` is `None` for a queue that the plan creates.
    pub fn settings(&self, name: &QueueName, old: Option<&SettingsInForce>, new: &SettingsInForce) -> SettingsInForce {
        let is_entry = self.widened_topics.contains(name) && !self.subscribers.contains(name);
        let (mut interim, mut refuses_sends) = (new.clone(), new.closed.to_sends());
        match old {
            None => refuses_sends |= is_entry,
            Some(old) if is_entry => {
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
            Some(old) => refuses_sends |= old.closed.to_sends() && !self.subscribers.contains(name),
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
