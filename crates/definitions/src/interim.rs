//! The settings that a queue has until the filters and permissions have changed. With the file's settings, a topic could
//! take a publication that has no route yet, and a subscriber could refuse a copy that has no other route yet.

use std::collections::BTreeSet;

use handfast_protocol::{Closed, QueueName, Require, SettingsInForce};

use crate::difference::Comparison;
use crate::subscriptions::{Changed, Links};

/// No message passes more topics than this.
const LAYERS_MAX: usize = 8;

pub(crate) struct Interim<'a> {
    /// Only those of local topics. A remote's copies wait while their queue is closed.
    subscribers: BTreeSet<&'a QueueName>,
    /// All queues behind a subscription that loses a filter.
    narrowed_subscribers: BTreeSet<&'a QueueName>,
    /// All topics before a subscription that gains one.
    pub widened_topics: BTreeSet<&'a QueueName>,
    /// Those of them that are new or closed, and have a source. They open between the subscriptions behind and before them.
    pub inner_topics: BTreeSet<&'a QueueName>,
    /// The inner topics and all queues behind them. Each layer precedes those of its sources.
    pub layers: Vec<BTreeSet<&'a QueueName>>,
}

impl<'a> Interim<'a> {
    pub fn new(comparison: &'a Comparison<'a>) -> Interim<'a> {
        let Comparison { file, server } = comparison;
        let all = server.subscriptions.keys().chain(file.subscriptions.keys());
        let local = all.filter(|(topic, _)| !comparison.is_outgoing(topic));
        let downstream: Links = local.clone().map(|(topic, queue)| (topic, queue)).collect();
        let upstream: Links = local.clone().map(|(topic, queue)| (queue, topic)).collect();
        let subscribers: BTreeSet<_> = local.map(|(_, queue)| queue).collect();
        let changed = || comparison.changed_subscriptions().filter(|it| !comparison.is_outgoing(it.topic));
        let narrowed_subscribers = downstream.reached(changed().filter(Changed::narrows).map(|it| it.queue));
        let widened_topics = upstream.reached(changed().filter(Changed::widens).map(|it| it.topic));
        let mut inner_topics = &widened_topics & &subscribers;
        inner_topics.retain(|name| is_new_or_closed(server.queues.get(*name).map(|queue| &queue.settings)));
        let layers = layers(downstream.reached(inner_topics.iter().copied()), &downstream);
        Interim { subscribers, narrowed_subscribers, widened_topics, inner_topics, layers }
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
fn layers<'a>(mut queues: BTreeSet<&'a QueueName>, downstream: &Links<'a>) -> Vec<BTreeSet<&'a QueueName>> {
    let mut layers = Vec::new();
    while !queues.is_empty() {
        let is_source =
            |name: &&QueueName| layers.len() < LAYERS_MAX && downstream.of(name).any(|to| queues.contains(to));
        let (sources, layer) = queues.iter().copied().partition(is_source);
        layers.push(layer);
        queues = sources;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Definitions;

    const TOPICS: [&str; 3] = ["a", "b", "c"];
    const LINKS: [(&str, &str); 6] = [("a", "b"), ("a", "c"), ("a", "q"), ("b", "c"), ("b", "q"), ("c", "q")];

    fn subsets<T: Copy>(all: &[T]) -> impl Iterator<Item = Vec<T>> {
        (0..1 << all.len()).map(|bits| (0..all.len()).filter(|at| bits >> at & 1 == 1).map(|at| all[at]).collect())
    }

    fn definitions(closed: &[&str], links: &[(&str, &str)]) -> Definitions {
        let setting = |name| if closed.contains(&name) { "sends" } else { "none" };
        let topics = TOPICS.map(|name| format!("queues.{name} = {{ topic = true, closed = '{}' }}\n", setting(name)));
        let links = links.iter().map(|(from, to)| format!("[[subscriptions]]\ntopic = '{from}'\nqueue = '{to}'\n"));
        Definitions::parse(topics.into_iter().chain(links).collect::<String>().as_bytes()).unwrap()
    }

    fn leads_to(links: &[(&str, &str)], from: &str, to: &str) -> bool {
        from == to || links.iter().any(|link| link.0 == from && leads_to(links, link.1, to))
    }

    #[test]
    fn a_topic_opens_after_all_subscriptions_behind_it_and_before_those_that_lead_to_it() {
        for links in subsets(&LINKS) {
            let file = definitions(&[], &links);
            for (old, closed) in subsets(&links).flat_map(|old| subsets(&TOPICS).map(move |it| (old.clone(), it))) {
                let steps = Comparison { file: &file, server: &definitions(&closed, &old) }.steps();
                let changes = Vec::from_iter(steps.into_iter().flat_map(|step| step.changes));
                let place = |topic: &str, detail: &str| {
                    changes.iter().position(|it| it.object == topic && it.detail.starts_with(detail)).unwrap()
                };
                for (from, to) in links.iter().filter(|link| !old.contains(link)) {
                    for topic in &closed {
                        let opens_first = place(topic, "closed") < place(from, &format!("queue: {to}"));
                        let is_wrong =
                            if opens_first { leads_to(&links, topic, from) } else { leads_to(&links, to, topic) };
                        assert!(!is_wrong, "{topic} of {closed:?}, from {old:?} to {links:?}");
                    }
                }
            }
        }
    }
}
