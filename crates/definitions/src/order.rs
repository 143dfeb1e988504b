//! The order of a plan's steps. A server makes them at one moment, so each only needs its objects and the caller's
//! permissions. A plan that is too large for that has states in between. It is accepted only if none of them can
//! misroute a message, or give access that neither the server's definitions nor the file gives.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{Closed, QueueName, RemoteName, Rights, UserName};

use crate::difference::Comparison;
use crate::model::{ADMINISTRATORS, Access, EVERYONE};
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

/// Access leads from a certificate or a remote to a user, a group, a queue and the queue's sources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    Identity,
    Membership,
    Permission,
    DeadLetters,
    Subscription,
    Opening,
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

    /// Finds a step that changes a route or somebody's access. An older server may not name the caller, so no step
    /// shows what the creator of a queue loses.
    pub fn first_link<'a>(&self, steps: &'a [Step]) -> Option<&'a Step> {
        let has_creator =
            |name| !self.server.queues.contains_key(name) && self.file.queues[name].access != Access::default();
        steps.iter().find(|step| match &step.request {
            Request::CreateQueue(name, _) | Request::SetQueue(name, _) if has_creator(name) => true,
            request => self.link(request, &BTreeSet::new()).is_some(),
        })
    }

    /// Finds two steps that must take effect together.
    pub fn inseparable<'a>(&self, steps: &'a [Step]) -> Option<[&'a Step; 2]> {
        let bound = BTreeSet::from_iter(self.server.users.values().flat_map(|user| user.certificates.iter().flatten()));
        let links = Vec::from_iter(steps.iter().filter_map(|step| Some((step, self.link(&step.request, &bound)?))));
        // Somebody could combine the old link with a new one of another kind.
        let with_loss = links.iter().find(|(_, (_, is_loss))| *is_loss).and_then(|(loss, (lost, _))| {
            links.iter().find(|(_, (link, _))| link != lost).map(|(other, _)| [*loss, *other])
        });
        // A setting can refuse a copy that has no other route yet, admit a publication that has none, or release a
        // backlog to a remote's old address.
        let setting = steps
            .iter()
            .find(|it| matches!(&it.request, Request::SetQueue(name, _) if self.server.queues.contains_key(name)));
        let route = links.iter().find(|(_, link)| matches!(link, (Link::Subscription, _) | (Link::Identity, true)));
        let with_setting = route.zip(setting).map(|((route, _), setting)| [*route, setting]);
        // What an early remote fetches would meet the old setting or filters.
        with_loss.or(with_setting).or_else(|| self.with_own_loss(steps)).or_else(|| {
            let is_open =
                |[topic, _]: &[&QueueName; 2]| !self.is_outgoing(topic) && !self.closed_before(topic).to_sends();
            let other = setting.or_else(|| steps.iter().find(|it| it.request.subscriptions().iter().any(is_open)));
            Some([other?, self.route_to_fetched_remote(steps)?])
        })
    }

    /// Finds the step of a fetched remote to which another step routes copies or dead letters.
    fn route_to_fetched_remote<'a>(&self, steps: &'a [Step]) -> Option<&'a Step> {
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

    /// The caller's losses come last. Finds one of them, and a new certificate that would have the permission
    /// until then, or a subscription that needs it. Only within one part does the server notice the latter.
    fn with_own_loss<'a>(&self, steps: &'a [Step]) -> Option<[&'a Step; 2]> {
        let administrators = UserName::new(ADMINISTRATORS).ok()?;
        let caller = self.server.creator().filter(|caller| !self.server.includes(&administrators, caller))?;
        let losses = BTreeMap::from_iter(steps.iter().filter_map(|step| match &step.request {
            Request::Permission(Some(queue), AccessChange::Revoke(from, lost)) if from == caller => {
                Some((queue, (step, *lost)))
            }
            _ => None,
        }));
        steps.iter().find_map(|step| {
            if matches!(&step.request, Request::Certificate { user: Some(user), .. } if user == caller) {
                return Some([step, losses.values().next()?.0]);
            }
            let ends = step.request.subscriptions().into_iter();
            let mut needs =
                ends.flat_map(|[topic, queue]| [(topic, Rights::RECEIVE_MESSAGE), (queue, Rights::WRITE_MESSAGE)]);
            let (loss, _) =
                needs.find_map(|(end, need)| losses.get(end).filter(|(_, lost)| !(*lost & need).is_empty()))?;
            Some([step, *loss])
        })
    }

    /// Also returns whether the request ends a link that the server has. `bound` has the server's certificates.
    fn link(&self, request: &Request, bound: &BTreeSet<&String>) -> Option<(Link, bool)> {
        let server = self.server;
        Some(match request {
            Request::Certificate { subject, .. } => (Link::Identity, bound.contains(subject)),
            Request::Remote(name, _) => (Link::Identity, server.remotes.contains_key(name)),
            Request::Membership { joins, .. } => (Link::Membership, !joins),
            // What an interrupted plan leaves behind is no loss: the creator's permissions, and CreateQueue of everyone.
            request if ends_creating_by_everyone(request) => (Link::Permission, false),
            Request::Permission(queue, change) => {
                let before = queue.as_ref().map_or(Some(&server.manager), |it| Some(&server.queues.get(it)?.access));
                let loser = before.and_then(|before| match change {
                    AccessChange::Grant(..) => None,
                    AccessChange::Owner(..) => before.named_owner(),
                    AccessChange::Revoke(from, _) => {
                        let is_listed = before.permissions.as_ref().is_some_and(|listed| listed.contains_key(from));
                        (is_listed || before.named_owner() == Some(from)).then_some(from)
                    }
                });
                (Link::Permission, loser.is_some_and(|loser| !server.is_caller(loser)))
            }
            Request::CreateQueue(name, settings) | Request::SetQueue(name, settings)
                if settings.changes().any(|(row, _)| row.name == "dead-letter") =>
            {
                (Link::DeadLetters, server.queues.contains_key(name))
            }
            Request::Subscribe { topic, queue, filter } => {
                let existed = server.subscriptions.contains_key(&(topic.clone(), queue.clone()));
                (Link::Subscription, existed && filter.is_none())
            }
            Request::SetFilters(_) => (Link::Subscription, true),
            Request::OpenTopic(..) | Request::ResumeTopic(..) => (Link::Opening, false),
            _ => return None,
        })
    }
}

fn ends_creating_by_everyone(request: &Request) -> bool {
    matches!(request, Request::Permission(None, AccessChange::Revoke(from, Rights::CREATE_QUEUE)) if from.as_str() == EVERYONE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Definitions;

    /// The links by which a certificate can read the messages of a topic, or the dead letters of a queue.
    const CERTIFICATE: u8 = 1;
    const MEMBER: u8 = 2;
    const GROUP_READS: u8 = 4;
    const USER_READS: u8 = 8;
    const DEAD_LETTERS: u8 = 16;
    const FILTER: u8 = 32;
    const OTHER_FILTER: u8 = 64;
    const FILTERS: u8 = FILTER | OTHER_FILTER;

    fn definitions(links: u8) -> Definitions {
        let text = |link: u8, text: &'static str| if links & link == 0 { "" } else { text };
        let file = format!(
            "groups = ['staff']\n\
             subscriptions = [{{ topic = 'pay', queue = 'orders', filters = [['a=b'], {} {}] }}]\n\
             users.eve = {{ certificates = [{}], groups = [{}] }}\n\
             [queues.pay]\ntopic = true\n[queues.other]\n{}\n[queues.orders.permissions]\n{}\n{}\n",
            text(FILTER, "['c=d'],"),
            text(OTHER_FILTER, "['e=f']"),
            text(CERTIFICATE, "'CN=eve'"),
            text(MEMBER, "'staff'"),
            text(DEAD_LETTERS, "dead-letter = 'orders'"),
            text(GROUP_READS, "staff = ['PeekMessage']"),
            text(USER_READS, "eve = ['PeekMessage']"),
        );
        Definitions::parse(file.as_bytes()).unwrap()
    }

    fn link(request: &Request, changed: u8) -> u8 {
        match request {
            Request::Certificate { .. } => CERTIFICATE,
            Request::Membership { .. } => MEMBER,
            Request::Permission(_, AccessChange::Grant(to, _) | AccessChange::Revoke(to, _)) => {
                if to.as_str() == "eve" { USER_READS } else { GROUP_READS }
            }
            Request::Subscribe { filter: Some(filter), .. } if filter.to_string() == "c=d" => FILTER,
            Request::Subscribe { .. } => OTHER_FILTER,
            Request::SetFilters(_) => changed & FILTERS,
            Request::SetQueue(..) => DEAD_LETTERS,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn no_part_gives_or_takes_access_unless_a_file_does() {
        let all: Vec<(u8, Definitions)> = (0..128).map(|links| (links, definitions(links))).collect();
        for ((old, server), (new, file)) in all.iter().flat_map(|old| all.iter().map(move |new| (old, new))) {
            let (comparison, mut links) = (Comparison { file, server }, *old);
            let steps = comparison.steps(Mode::InParts);
            if comparison.inseparable(&steps).is_some() {
                assert!(old & !new != 0 || (old ^ new) & DEAD_LETTERS != 0, "additions are always accepted");
                continue;
            }
            for Step { request, .. } in steps {
                links ^= link(&request, old ^ new);
                let sources = [0, FILTER, OTHER_FILTER, DEAD_LETTERS];
                for ends in sources.into_iter().flat_map(|from| [from, from | CERTIFICATE]) {
                    let paths = [ends | USER_READS, ends | MEMBER | GROUP_READS];
                    let reads = |links: u8| paths.iter().any(|path| path & !links == 0);
                    assert!([reads(*old), reads(*new)].contains(&reads(links)), "{old:b} to {new:b}: {request:?}");
                }
            }
            assert_eq!(links, *new);
        }
    }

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
