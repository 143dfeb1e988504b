//! The order of a plan's steps. A server makes them at one moment, so each only needs its objects and the caller's
//! permissions. A plan that is too large for that has states in between, in which the order protects routes and access.

use std::collections::BTreeSet;

use handfast_protocol::{Closed, QueueName, RemoteName, Rights, UserName};

use crate::difference::Comparison;
use crate::model::{ADMINISTRATORS, EVERYONE};
use crate::plan::Step;
use crate::request::{AccessChange, Request};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Whole,
    InParts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Also the gains on existing queues.
    Members,
    /// A new certificate or remote would give it more to reach.
    CreateQueueOfEveryone,
    Objects,
    Remotes,
    Gains,
    /// The place of `FetchedRemotes` if a route leads to one. Publishers then come early too, and find closed topics.
    EarlyFetchedRemotes,
    /// A topic pauses before its subscribers close.
    TopicsPause,
    Settings,
    SubscriptionsOfClosedTopics,
    TopicsOpen,
    Subscriptions,
    /// In parts, they must find their filters. A remote or a subscription may need the same gains for its copies.
    NewPublishers,
    /// The messages that the server fetches from them must find their queues and permissions.
    FetchedRemotes,
    SubscriptionsAtRemotes,
    TopicsResume,
    Certificates,
    Losses,
    /// The caller may need ChangeQueuePermissions for the other losses.
    AuthorityOfOwnGroups,
    OwnAuthority,
    /// They end the part that is made at one moment. The caller may need what follows to add them.
    Resources,
    OwnGroupsAndCertificates,
    OwnAdministration,
}

impl Comparison<'_> {
    /// The steps of one stage keep their order.
    pub fn sort(&self, steps: &mut [Step], mode: Mode) {
        let Comparison { file, server } = self;
        let caller = server.caller.as_ref().and_then(|name| server.users.get(name));
        let own_certificates = BTreeSet::from_iter(caller.iter().flat_map(|user| user.certificates.iter().flatten()));
        let has_caller =
            |group: &UserName| server.caller.iter().any(|it| server.includes(group, it) || file.includes(group, it));
        let are_early = self.route_to_fetched_remote(steps).is_some();
        let stage = |request: &Request| match request {
            request if mode == Mode::InParts && !are_early && self.may_add_publisher(request) => Stage::NewPublishers,
            request if mode == Mode::InParts && ends_creating_by_everyone(request) => Stage::CreateQueueOfEveryone,
            Request::Permission(None, AccessChange::Grant(..)) if mode == Mode::InParts => Stage::Members,
            Request::Permission(Some(queue), AccessChange::Grant(..) | AccessChange::Owner(..))
                if server.queues.contains_key(queue) =>
            {
                Stage::Members
            }
            Request::AddUser(_)
            | Request::AddGroup(_)
            | Request::SigningKey(..)
            | Request::Issuer(..)
            | Request::Membership { joins: true, .. } => Stage::Members,
            Request::Remote(..) | Request::CreateQueue(..) => Stage::Objects,
            Request::Permission(_, AccessChange::Grant(..) | AccessChange::Owner(..)) => Stage::Gains,
            Request::SetQueue(name, _) if self.is_topic(name) == Some(true) => {
                match file.queues[name].settings.closed {
                    Closed::Receives | Closed::Both => Stage::TopicsPause,
                    Closed::None | Closed::Sends => Stage::Settings,
                }
            }
            Request::SetQueue(..) => Stage::Settings,
            Request::Subscribe { topic, .. } if self.closed_before(topic).to_sends() => {
                Stage::SubscriptionsOfClosedTopics
            }
            Request::Subscribe { topic, .. } if self.is_outgoing(topic) => Stage::SubscriptionsAtRemotes,
            Request::OpenTopic(..) => Stage::TopicsOpen,
            Request::Subscribe { .. } | Request::SetFilters(_) => Stage::Subscriptions,
            Request::ResumeTopic(..) => Stage::TopicsResume,
            Request::Certificate { subject, .. } if !own_certificates.contains(subject) => Stage::Certificates,
            Request::Permission(_, AccessChange::Revoke(from, rights)) => {
                match rights.include(Rights::CHANGE_QUEUE_PERMISSIONS) {
                    true if server.is_caller(from) => Stage::OwnAuthority,
                    true if has_caller(from) => Stage::AuthorityOfOwnGroups,
                    _ => Stage::Losses,
                }
            }
            Request::Membership { user, .. } if !server.is_caller(user) => Stage::Losses,
            // The caller may be an administrator through this mapping.
            Request::MappedGroup(map) if map.remove && map.group == ADMINISTRATORS => Stage::OwnAdministration,
            Request::Subject(_) | Request::MappedGroup(_) => Stage::Certificates,
            Request::Resource(..) => Stage::Resources,
            Request::Membership { group, .. } if group.as_str() == ADMINISTRATORS => Stage::OwnAdministration,
            Request::Membership { .. } | Request::Certificate { .. } => Stage::OwnGroupsAndCertificates,
        };
        steps.sort_by_cached_key(|Step { request, .. }| {
            let remote = request.remote().filter(|_| mode == Mode::InParts);
            let is_of_queue = !matches!(request, Request::Remote(..));
            match remote.as_ref().and_then(|name| self.stage_of_remote(name)) {
                Some(Stage::FetchedRemotes) if are_early => (Stage::EarlyFetchedRemotes, remote, is_of_queue),
                Some(stage) => (stage, remote, is_of_queue),
                None => (stage(request), None, false),
            }
        });
    }

    /// In parts, a new or changed remote is directly followed by the steps for its queues.
    fn stage_of_remote(&self, name: &RemoteName) -> Option<Stage> {
        let remote = self.file.remotes.get(name).filter(|it| self.server.remotes.get(name) != Some(it))?;
        Some(if remote.user.is_some() && !remote.url.is_empty() { Stage::FetchedRemotes } else { Stage::Remotes })
    }

    fn may_add_publisher(&self, request: &Request) -> bool {
        match request {
            Request::Membership { joins, .. } => *joins,
            Request::Permission(Some(queue), change) if self.is_topic(queue) == Some(true) => match change {
                AccessChange::Grant(_, rights) => rights.include(Rights::WRITE_MESSAGE),
                AccessChange::Owner(..) => true,
                AccessChange::Revoke(..) => false,
            },
            _ => false,
        }
    }

    /// Finds the step of a fetched remote to which another step routes copies or dead letters.
    pub fn route_to_fetched_remote<'a>(&self, steps: &'a [Step]) -> Option<&'a Step> {
        let fetched = |queue: &QueueName| {
            let (_, remote) = queue.at_remote()?;
            (self.stage_of_remote(&remote) == Some(Stage::FetchedRemotes)).then_some(remote)
        };
        steps.iter().find_map(|step| {
            let remote = match &step.request {
                Request::CreateQueue(name, _) | Request::SetQueue(name, _) => {
                    fetched(&self.file.queues[name].settings.dead_letter_queue()?)
                }
                other => other.subscriptions().iter().find_map(|[_, queue]| fetched(queue)),
            }?;
            steps.iter().find(|it| matches!(&it.request, Request::Remote(name, _) if *name == remote))
        })
    }
}

pub(crate) fn ends_creating_by_everyone(request: &Request) -> bool {
    matches!(request, Request::Permission(None, AccessChange::Revoke(from, Rights::CREATE_QUEUE)) if from.as_str() == EVERYONE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Definitions;

    fn in_parts(server: &str, file: &str) -> Option<Vec<String>> {
        let [server, file] = [server, file].map(|text| Definitions::parse(text.as_bytes()).unwrap());
        let server = Definitions { caller: UserName::new("eve").ok(), ..server };
        let comparison = Comparison { file: &file, server: &server };
        let steps = comparison.steps(Mode::InParts);
        let changes = steps.iter().flat_map(|step| &step.changes).map(|it| format!("{} {}", it.object, it.detail));
        comparison.inseparable(&steps).is_none().then(|| changes.collect())
    }

    #[test]
    fn the_caller_keeps_what_its_subscription_needs() {
        for (kept, is_accepted) in [("WriteMessage", true), ("PeekMessage", false)] {
            let file =
                format!("queues.q.permissions.eve = ['{kept}']\nsubscriptions = [{{ topic = 'p', queue = 'q' }}]");
            assert_eq!(in_parts("queues.p.topic = true", &file).is_some(), is_accepted);
        }
    }

    #[test]
    fn a_new_certificate_never_has_a_permission_that_the_file_revokes() {
        let server =
            "users.eve = {}\npermissions.everyone = ['CreateQueue']\nqueues.q.permissions.eve = ['PeekMessage']";
        let without =
            |permissions| in_parts(server, &format!("users.eve.certificates = ['CN=eve']\n{permissions} = {{}}"));
        assert_eq!(without("permissions").unwrap(), ["everyone everyone: CreateQueue -> none", "CN=eve user: eve"]);
        assert_eq!(without("queues.q.permissions"), None);
    }

    #[test]
    fn a_remote_that_fetches_follows_the_permissions_of_its_user() {
        let server = "users.ann = {}\ngroups = ['staff']\nqueues.p.topic = true";
        let file = "users.ann.groups = ['staff']\nremotes.r = { url = 'http://127.0.0.1:1', as = 'ann' }\n\
                    queues.'q@r' = { ttrq = '1h', permissions.eve = ['WriteMessage'] }\n";
        let objects = |file: &str| {
            Some(
                Vec::from_iter(in_parts(server, file)?.iter().filter_map(|change| change.split(':').next())).join(", "),
            )
        };
        assert_eq!(objects(file).unwrap(), "ann group, r address, q@r eve, q@r ttrq");
        let routed = |topic| {
            format!("{file}queues.{topic}.topic = true\nsubscriptions = [{{ topic = '{topic}', queue = 'q@r' }}]")
        };
        assert_eq!(objects(&routed("p")), None);
        let new = objects(&routed("new")).unwrap();
        assert!(
            new.starts_with("ann group")
                && new.ends_with("r address, q@r eve, q@r ttrq, new queue, new closed, new closed"),
            "{new}"
        );
        let moved =
            |port: u16, closed| format!("remotes.r.url = 'http://127.0.0.1:{port}'\nqueues.'q@r'.closed = '{closed}'");
        assert_eq!(in_parts(&moved(1, "receives"), &moved(2, "none")), None);
    }

    #[test]
    fn a_topic_gets_its_subscribers_before_its_sources_and_publishers_also_after_an_interruption() {
        let server = "queues.old.topic = true\nqueues.q = {}\n";
        let file = "subscriptions = [{ topic = 'old', queue = 'p' }, { topic = 'p', queue = 'q' }]\n\
                    queues.p = { topic = true, owner = 'ann' }";
        let expected = [
            "p queue: q; filter: all messages",
            "p closed: both -> receives",
            "old queue: p; filter: all messages",
            "p owner: administrators -> ann",
            "p closed: receives -> none",
        ];
        assert_eq!(in_parts(server, file).unwrap()[1..], expected);
        let left = |closed| format!("{server}queues.p = {{ topic = true, closed = '{closed}' }}\n");
        assert_eq!(in_parts(&left("both"), file).unwrap(), expected);
        let subscribed = "subscriptions = [{ topic = 'p', queue = 'q' }]";
        assert_eq!(in_parts(&(left("both") + subscribed), file).unwrap(), expected[1..]);
        assert_eq!(in_parts(&(left("receives") + subscribed), file).unwrap(), expected[2..]);
        assert_eq!(in_parts(server, &format!("{file}\nqueues.q.closed = 'sends'")), None);
    }
}
