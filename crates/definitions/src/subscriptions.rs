//! The steps that give subscriptions the filters of a file, without a gap for the messages that match before and after.

use std::collections::{BTreeMap, BTreeSet};

use handfast_json::ChangeRecord;
use handfast_protocol::limits::{SET_FILTERS_BYTES_MAX, SET_FILTERS_MAX, fit_into_one_step};
use handfast_protocol::{AuditAction, Filter, QueueName, Rights};

use crate::Invalid;
use crate::difference::{Comparison, change, differing};
use crate::plan::Step;
use crate::request::{AccessChange, Request};

/// A subscription with its filters at the server and in the file. One on demand has none.
pub(crate) struct Changed<'a> {
    pub topic: &'a QueueName,
    pub queue: &'a QueueName,
    line: usize,
    had: Option<&'a BTreeSet<Filter>>,
    wanted: &'a BTreeSet<Filter>,
}

/// Subscriptions as a graph, in one direction.
struct Links<'a>(BTreeMap<&'a QueueName, Vec<&'a QueueName>>);

impl<'a> FromIterator<(&'a QueueName, &'a QueueName)> for Links<'a> {
    fn from_iter<T: IntoIterator<Item = (&'a QueueName, &'a QueueName)>>(pairs: T) -> Links<'a> {
        let mut links = Links(BTreeMap::new());
        pairs.into_iter().for_each(|(from, to)| links.0.entry(from).or_default().push(to));
        links
    }
}

impl<'a> Links<'a> {
    fn of(&self, from: &QueueName) -> impl Iterator<Item = &'a QueueName> {
        self.0.get(from).into_iter().flatten().copied()
    }

    /// Includes `from`.
    fn reached(&self, from: impl IntoIterator<Item = &'a QueueName>) -> BTreeSet<&'a QueueName> {
        let mut seen = BTreeSet::from_iter(from);
        let mut open = Vec::from_iter(seen.iter().copied());
        while let Some(next) = open.pop() {
            open.extend(self.of(next).filter(|to| seen.insert(to)));
        }
        seen
    }
}

/// A changed subscription, with all topics before it.
struct Route<'a> {
    changed: Changed<'a>,
    sources: BTreeSet<&'a QueueName>,
    /// The topics and subscribers of the subscriptions that change at remotes with it.
    requested: Vec<(&'a QueueName, &'a QueueName)>,
}

impl Route<'_> {
    /// Whether a message can meet one of the two changes and not the other. A remote changes one subscription at a
    /// time, and each topic copies at its own pace.
    fn races_with(&self, other: &Route) -> bool {
        let is_at_remote =
            self.requested.iter().any(|own| other.requested.iter().any(|it| own.0 == it.0 && own.1 != it.1));
        is_at_remote || self.changed.topic != other.changed.topic && !self.sources.is_disjoint(&other.sources)
    }
}

impl Comparison<'_> {
    /// Includes the file's other subscriptions to a topic that loses a filter while messages wait in it. They may be
    /// younger than those messages, and yet their new route.
    pub fn changed_subscriptions(&self) -> impl Iterator<Item = Changed<'_>> {
        let all = self.file.subscriptions.iter().map(|(ends @ (topic, queue), wanted)| {
            let had = self.server.subscriptions.get(ends).map(|found| &found.filters);
            Changed { topic, queue, line: wanted.line, had, wanted: &wanted.filters }
        });
        let narrowed = all.clone().filter(Changed::narrows).map(|it| it.topic);
        let rerouted: BTreeSet<_> = narrowed.filter(|topic| self.server.backlogs.contains(*topic)).collect();
        all.filter(move |it| it.had != Some(it.wanted) || rerouted.contains(it.topic))
    }

    /// A remote copies by the old filters until it learns of the change, so a new reader would get later publications
    /// that neither the server's definitions nor the file lets it read.
    pub fn check_new_readers(&self, access_steps: &[Step]) -> Result<(), Invalid> {
        let (mut granted, mut has_new_members) = (BTreeSet::new(), false);
        for step in access_steps {
            match &step.request {
                Request::Membership { joins, .. } => has_new_members |= joins,
                Request::Permission(_, AccessChange::Grant(_, rights)) if Rights::GENERIC_WRITE.include(*rights) => {}
                Request::Permission(Some(queue), AccessChange::Grant(..) | AccessChange::Owner(..)) => {
                    granted.extend(self.server.queues.contains_key(queue).then_some(queue));
                }
                _ => {}
            }
        }
        // The subscribers of a topic are unknown unless the file names them.
        let may_gain_reader = |queue: &QueueName| {
            has_new_members || granted.contains(queue) || self.is_topic(queue) == Some(true) && !granted.is_empty()
        };
        let mut narrowed = self.changed_subscriptions().filter(|it| self.is_outgoing(it.topic) && it.narrows());
        let Some(Changed { topic, queue, line, .. }) = narrowed.find(|it| may_gain_reader(it.queue)) else {
            return Ok(());
        };
        let reason = format!(
            "{queue} loses a filter of {topic} and may gain a reader, who could get copies by the old filter; apply \
             the filters first, and new permissions and memberships once {topic} is empty and those copies are received"
        );
        Err(Invalid { line, reason })
    }

    /// Refuses the changes that cannot take effect at one moment, so that a message could take two routes or none.
    pub fn check_reroutes(&self) -> Result<(), Invalid> {
        let (together, _) = self.together_and_singly();
        let sizes = together.iter().flat_map(|it| it.wanted).map(|filter| filter.conditions().map(str::len).sum());
        if !fit_into_one_step(together.len(), sizes) {
            let reason = format!(
                "a file that removes a filter can change {SET_FILTERS_MAX} subscriptions with {} KiB of filters; \
                 change fewer topics at once",
                SET_FILTERS_BYTES_MAX >> 10
            );
            return Err(Invalid { line: together[0].line, reason });
        }
        if !self.changed_subscriptions().any(|it| it.narrows()) {
            return Ok(());
        }
        let before = &self.server.subscriptions;
        let upstream: Links = before.keys().map(|(topic, queue)| (queue, topic)).collect();
        let on_demand = before.iter().filter(|(_, it)| it.filters.is_empty());
        let on_demand: Links = on_demand.map(|((topic, queue), _)| (queue, topic)).collect();
        let routes = self.changed_subscriptions().map(|changed| {
            let Changed { topic, queue, .. } = changed;
            let own = self.is_outgoing(topic).then_some((topic, queue));
            let requested = on_demand.of(topic).map(|remote| (remote, topic)).chain(own).collect();
            Route { sources: upstream.reached([topic]), requested, changed }
        });
        let routes: Vec<Route> = routes.collect();
        let widened: Vec<&Route> = routes.iter().filter(|route| route.changed.widens()).collect();
        for lost in routes.iter().filter(|route| route.changed.narrows()) {
            if let Some(gained) = widened.iter().find(|gained| lost.races_with(gained)) {
                let (old, new) = (&lost.changed, &gained.changed);
                let reason = format!(
                    "{} loses a filter of {} while {} gains one of {}, which could drop or repeat messages; use one \
                     file for each change, and if both concern the same messages, stop the publishers and let the \
                     topics empty first",
                    old.queue, old.topic, new.queue, new.topic
                );
                return Err(Invalid { line: old.line, reason });
            }
        }
        Ok(())
    }

    /// If a subscription loses a filter, its messages may take a new route, so one request changes all.
    fn together_and_singly(&self) -> (Vec<Changed<'_>>, Vec<Changed<'_>>) {
        let can_be_set = |changed: &Changed| !changed.wanted.is_empty();
        let reroutes = self.changed_subscriptions().any(|changed| can_be_set(&changed) && changed.narrows());
        self.changed_subscriptions().partition(|it| reroutes && can_be_set(it))
    }

    /// Those on demand come last, so that they ask their remotes for the final filters.
    pub fn subscriptions(&self, steps: &mut Vec<Step>) {
        let (together, mut singly) = self.together_and_singly();
        if !together.is_empty() {
            let filters = together.iter().map(|it| (it.topic.clone(), it.queue.clone(), it.wanted.clone())).collect();
            let changes = together.iter().flat_map(Changed::changes).collect();
            steps.push(Step { changes, request: Request::SetFilters(filters) });
        }
        singly.sort_by_key(|changed| changed.wanted.is_empty());
        steps.extend(singly.iter().flat_map(Changed::single_steps));
    }
}

impl Changed<'_> {
    pub fn narrows(&self) -> bool {
        self.had.is_some_and(|had| !had.is_subset(self.wanted))
    }

    fn widens(&self) -> bool {
        let covers = |had: &BTreeSet<Filter>| !self.wanted.is_empty() && self.wanted.is_subset(had);
        !self.had.is_some_and(|had| had.contains(&Filter::default()) || covers(had))
    }

    fn shown(&self, filter: &dyn std::fmt::Display, is_new: bool) -> ChangeRecord {
        let action = if is_new { AuditAction::Subscribe } else { AuditAction::Unsubscribe };
        change(action, self.topic, format!("queue: {}; filter: {filter}", self.queue))
    }

    fn changes(&self) -> impl Iterator<Item = ChangeRecord> {
        differing(self.had.cloned(), Some(self.wanted)).into_iter().map(|(filter, is_new)| self.shown(&filter, is_new))
    }

    /// For a subscription that is on demand in the file, or only gains filters.
    fn single_steps(&self) -> Vec<Step> {
        let step = |changes, filter| {
            let (topic, queue) = (self.topic.clone(), self.queue.clone());
            Step { changes, request: Request::Subscribe { topic, queue, filter } }
        };
        if self.wanted.is_empty() {
            let ended =
                self.had.map(|_| change(AuditAction::Unsubscribe, self.topic, format!("queue: {}", self.queue)));
            return vec![step(ended.into_iter().chain([self.shown(&"on demand", true)]).collect(), None)];
        }
        let gained = self.wanted.iter().filter(|filter| self.had.is_none_or(|had| !had.contains(filter)));
        gained.map(|filter| step(vec![self.shown(filter, true)], Some(filter.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Definitions;

    fn definitions(filters: &[(&str, &str)]) -> Definitions {
        let link = |(to, all): &(&str, &str)| format!("[[subscriptions]]\ntopic = 'p@hq'\nqueue = '{to}'\n{all}\n");
        Definitions::parse((filters.iter().map(link).collect::<String>() + "[remotes.hq]").as_bytes()).unwrap()
    }

    #[test]
    fn no_reader_is_added_while_a_remote_may_have_the_old_filter() {
        let server = definitions(&[("q", "[queues.q]\n[queues.r]\n[users.eve]")]);
        for (queue, permission, is_refused) in
            [("q", "PeekMessage", true), ("q", "WriteMessage", false), ("r", "PeekMessage", false)]
        {
            let text = format!("filters = [['a=b']]\n[queues.{queue}]\npermissions.eve = ['{permission}']");
            let checked = Comparison { file: &definitions(&[("q", &text)]), server: &server }.check();
            assert_eq!(checked.err().map(|it| it.reason.contains("gain a reader")), is_refused.then_some(true));
        }
    }

    #[test]
    fn no_filter_moves_at_a_remote_or_along_a_chain() {
        let (old, new) = ("filters = [['a=b']]", "filters = [['c=d']]");
        let server = definitions(&[("q", old)]);
        let check = |file| Comparison { file: &file, server: &server }.check_reroutes();
        assert_eq!(check(definitions(&[("q", new)])), Ok(()));
        assert!(check(definitions(&[("q", new), ("r", old)])).unwrap_err().reason.contains("while r gains one"));
        for (linked, how, subscriber) in
            [("m", "on-demand = true", "r"), ("m", "", "q"), ("m", "", "r"), ("n", "", "q")]
        {
            let server = definitions(&[("q", old), (linked, how)]);
            let file = definitions(&[("q", &format!("{new}\n[[subscriptions]]\ntopic = 'm'\nqueue = '{subscriber}'"))]);
            assert_eq!(Comparison { file: &file, server: &server }.check_reroutes().is_err(), linked == "m");
        }
        let chain = |first: &str, second: &str| {
            definitions(&[("m", &format!("{first}\n[[subscriptions]]\ntopic = 'm'\nqueue = 'q'\n{second}"))])
        };
        assert!(Comparison { file: &chain(old, ""), server: &chain("", old) }.check_reroutes().is_err());
    }
}
