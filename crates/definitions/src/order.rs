//! The order of a plan's steps. A plan can stop after any step, so no state in between may give access that neither the
//! server's definitions nor the file gives. Access leads from a certificate to a user, a group, a queue and the queue's
//! sources. What is added to such a path therefore follows what is removed from it.

use std::collections::BTreeSet;

use handfast_protocol::{QueueName, Rights, UserName};

use crate::difference::{AccessChange, Comparison, access_changes, single};
use crate::interim::Interim;
use crate::model::{ADMINISTRATORS, Access};
use crate::plan::{Request, Step};
use crate::publishers::NewPublishers;
use crate::subscriptions::Changed;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    RemovedCertificates,
    Objects,
    /// They may do everything afterwards, and must exist before the old ones leave.
    NewAdministrators,
    /// Changed filters that bring no new message to anybody who loses access.
    EarlyFilters,
    /// Permissions and memberships. They precede the losses, so that access that only changes its path has no gap.
    Gains,
    /// A member of a group that gains a permission, or a permission of a group that gains a member.
    BlockingLosses,
    BlockedGrants,
    BlockedJoins,
    Losses,
    /// Filters and dead-letter settings that both add and remove messages.
    ReplacedSources,
    /// A plan with a replaced source has its gains here.
    LateGrants,
    LateJoins,
    NewSources,
    NewTopicsOpen,
    /// Gains that would otherwise let somebody publish before the new sources exist.
    NewPublishers,
    PublishersJoins,
    /// If gains come late, so do the losses that they make up for.
    KeptAccess,
    /// The creator of a queue may lose its permissions here.
    NewQueuesAccess,
    /// New certificates, and the users of remotes.
    Identities,
    /// A subscriber accepts sends before a paused topic copies to it.
    FinalQueueSettings,
    FinalTopicSettings,
    /// They come late, because a database may be down.
    Resources,
    /// The user who applies the file may need these for all other steps.
    OwnPermissions,
    OwnGroupsAndCertificates,
    OwnAdministration,
}

/// What a plan changes about memberships and permissions.
#[derive(Default)]
struct Changes {
    gain_members: BTreeSet<UserName>,
    /// Whether somebody besides the caller joins a group, which may be one of publishers.
    others_join: bool,
    lose_members: BTreeSet<UserName>,
    leave_groups: BTreeSet<UserName>,
    gain_permissions: BTreeSet<UserName>,
    lose_permissions: BTreeSet<UserName>,
    /// The queue manager counts as `dead-letter`, whose permissions it has.
    revoked_queues: BTreeSet<QueueName>,
    /// The queues on which somebody gains more than the permissions to send.
    granted_queues: BTreeSet<QueueName>,
    /// The queues to which somebody besides the caller may send afterwards, and not before.
    gain_senders: BTreeSet<QueueName>,
    transferred_queues: Vec<QueueName>,
    new_owners: BTreeSet<(Option<QueueName>, UserName)>,
}

pub(crate) struct Order<'a> {
    comparison: &'a Comparison<'a>,
    pub interim: Interim<'a>,
    changes: Changes,
    own_certificates: BTreeSet<&'a String>,
}

impl<'a> Order<'a> {
    /// `steps` has those for memberships and permissions.
    pub fn new(comparison: &'a Comparison<'a>, steps: &[Step]) -> Order<'a> {
        let (server, mut changes) = (comparison.server, Changes::default());
        for step in steps {
            match &step.request {
                Request::Membership { user, group, joins: true } => {
                    changes.others_join |= !server.is_caller(user);
                    changes.gain_members.insert(group.clone());
                }
                Request::Membership { user, group, .. } => {
                    changes.leave_groups.insert(user.clone());
                    // No step can give an administrator more access.
                    changes.lose_members.extend((group.as_str() != ADMINISTRATORS).then(|| group.clone()));
                }
                Request::Permission(queue, AccessChange::Revoke(from, _)) if !server.is_caller(from) => {
                    changes.revoked_queues.insert(queue.clone().unwrap_or_else(QueueName::dead_letter));
                    changes.lose_permissions.insert(from.clone());
                }
                Request::Permission(queue, AccessChange::Grant(to, rights)) => {
                    let sends = rights.include(Rights::WRITE_MESSAGE) && !server.is_caller(to);
                    changes.gain_senders.extend(queue.clone().filter(|_| sends));
                    changes.granted_queues.extend(queue.clone().filter(|_| !Rights::GENERIC_WRITE.include(*rights)));
                    changes.gain_permissions.insert(to.clone());
                }
                Request::Permission(queue, AccessChange::Owner(to, _)) => {
                    changes.granted_queues.extend(queue.clone());
                    changes.gain_permissions.insert(to.clone());
                    changes.new_owners.insert((queue.clone(), to.clone()));
                    // An owner can always change the permissions.
                    let former = queue.as_ref().and_then(|queue| server.queues[queue].access.named_owner());
                    if let Some((queue, former)) = queue.as_ref().zip(former.filter(|it| !server.is_caller(it))) {
                        changes.lose_permissions.insert(former.clone());
                        changes.revoked_queues.insert(queue.clone());
                        changes.transferred_queues.extend((to.as_str() != ADMINISTRATORS).then(|| queue.clone()));
                    }
                }
                _ => {}
            }
        }
        let callers = server.users.iter().filter(|(name, _)| server.is_caller(name));
        let own_certificates = callers.flat_map(|(_, user)| user.certificates.iter().flatten()).collect();
        Order { comparison, interim: Interim::new(comparison), changes, own_certificates }
    }

    /// The permissions and the subscribers of a queue that the file does not name are unknown.
    fn may_concern(&self, queue: &QueueName, queues: &BTreeSet<QueueName>, groups: &BTreeSet<UserName>) -> bool {
        let is_topic = self.comparison.server.queues.get(queue).is_some_and(|queue| queue.settings.topic);
        queues.contains(queue) || is_topic && !queues.is_empty() || !groups.is_empty()
    }

    pub fn may_lose_reader(&self, queue: &QueueName) -> bool {
        self.may_concern(queue, &self.changes.revoked_queues, &self.changes.lose_members)
    }

    pub fn may_gain_reader(&self, queue: &QueueName) -> bool {
        self.may_concern(queue, &self.changes.granted_queues, &self.changes.gain_members)
    }

    pub fn may_lose_access(&self, user: &UserName) -> bool {
        self.changes.leave_groups.contains(user)
            || self.changes.lose_permissions.iter().any(|grantee| self.comparison.server.includes(grantee, user))
    }

    /// The steps of one stage keep their order.
    pub fn sort(&self, steps: &mut Vec<Step>) {
        let of_subscriptions = self.stage_of_subscriptions();
        let replaces_source =
            steps.iter().any(|step| self.stage(&step.request, of_subscriptions) == Stage::ReplacedSources);
        let late = NewPublishers::new(self.comparison, steps, of_subscriptions == Stage::NewSources);
        // The former owner must go before a source changes, also if the new one must come after that.
        for queue in self.changes.transferred_queues.iter().filter(|it| replaces_source || late.has_owner_of(it)) {
            let unowned = Access { owner: UserName::new(ADMINISTRATORS).ok(), permissions: None };
            let changes = access_changes(Some(queue), &self.comparison.server.queues[queue].access, &unowned);
            steps.extend(changes.into_iter().map(|change| single(Some(queue), change)));
        }
        let stage_of = |request: &Request| match self.stage(request, of_subscriptions) {
            Stage::Gains | Stage::BlockedGrants if late.includes(request) => Stage::NewPublishers,
            Stage::BlockedJoins if late.includes(request) => Stage::PublishersJoins,
            Stage::Gains | Stage::BlockedGrants if replaces_source && !self.only_sends(request) => Stage::LateGrants,
            Stage::BlockedJoins if replaces_source => Stage::LateJoins,
            stage => stage,
        };
        let mut staged = Vec::from_iter(steps.drain(..).map(|step| (stage_of(&step.request), step)));
        let mut early = Vec::from_iter(late.losses_of_owners().map(|step| (Stage::BlockingLosses, step)));
        let late_gains = [Stage::LateGrants, Stage::LateJoins, Stage::NewPublishers, Stage::PublishersJoins];
        // Without a changed subscription, the permissions of groups have not been read.
        if staged.iter().any(|(stage, _)| late_gains.contains(stage))
            && self.comparison.changed_subscriptions().next().is_some()
        {
            for (stage, step) in staged.iter_mut().filter(|(stage, _)| *stage == Stage::Losses) {
                if let Some(urgent) = self.comparison.split_loss(&step.request) {
                    early.extend(urgent.into_iter().map(|step| (Stage::Losses, step)));
                    *stage = Stage::KeptAccess;
                }
            }
        }
        staged.extend(early);
        staged.sort_by_key(|(stage, _)| *stage);
        steps.extend(staged.into_iter().map(|(_, step)| step));
    }

    /// Whether the request only permits sends to a plain queue. In a gap, a remote's messages would be refused for good.
    fn only_sends(&self, request: &Request) -> bool {
        let Request::Permission(Some(queue), AccessChange::Grant(_, rights)) = request else { return false };
        Rights::GENERIC_WRITE.include(*rights) && !self.comparison.server.queues[queue].settings.topic
    }

    fn stage(&self, request: &Request, of_subscriptions: Stage) -> Stage {
        let (server, changes) = (self.comparison.server, &self.changes);
        let grant = |to| if changes.lose_members.contains(to) { Stage::BlockedGrants } else { Stage::Gains };
        let loss = |blocks| if blocks { Stage::BlockingLosses } else { Stage::Losses };
        match request {
            Request::AddUser(_)
            | Request::AddGroup(_)
            | Request::SigningKey(..)
            | Request::Remote(..)
            | Request::CreateQueue(..)
            | Request::SetQueue(..) => Stage::Objects,
            Request::Membership { group, joins: true, .. } if group.as_str() == ADMINISTRATORS => {
                Stage::NewAdministrators
            }
            Request::Membership { group, joins: true, .. } if changes.lose_permissions.contains(group) => {
                Stage::BlockedJoins
            }
            Request::Membership { joins: true, .. } => Stage::Gains,
            Request::Membership { user, group, .. } if server.is_caller(user) => match group.as_str() {
                ADMINISTRATORS => Stage::OwnAdministration,
                _ => Stage::OwnGroupsAndCertificates,
            },
            Request::Membership { group, .. } => loss(changes.gain_permissions.contains(group)),
            Request::Permission(queue, change) => match change {
                AccessChange::Owner(to, _) if to.as_str() == ADMINISTRATORS => Stage::BlockingLosses,
                AccessChange::Grant(to, _) | AccessChange::Owner(to, _) => grant(to),
                AccessChange::Revoke(from, _) if server.is_caller(from) => Stage::OwnPermissions,
                // A new owner gets FullControl, so this must follow.
                AccessChange::Revoke(from, _) if changes.new_owners.contains(&(queue.clone(), from.clone())) => {
                    grant(from)
                }
                AccessChange::Revoke(from, _) => loss(changes.gain_members.contains(from)),
            },
            Request::Certificate { subject, user } => match (self.own_certificates.contains(subject), user) {
                (false, None) => Stage::RemovedCertificates,
                (false, Some(_)) => Stage::Identities,
                (true, None) => Stage::OwnGroupsAndCertificates,
                (true, Some(_)) => Stage::OwnPermissions,
            },
            Request::RemoteUser(..) => Stage::Identities,
            Request::Subscription { .. } | Request::SetFilters(_) => of_subscriptions,
            Request::SetDeadLetter(queue, _) if server.queues.contains_key(queue) => Stage::ReplacedSources,
            Request::SetDeadLetter(..) => Stage::NewSources,
            Request::FinishQueue(name, _) if self.interim.inner_topics.contains(name) => of_subscriptions,
            Request::FinishQueue(name, _) => match server.queues.get(name) {
                None => Stage::NewTopicsOpen,
                Some(queue) if queue.settings.topic && !self.interim.is_subscriber(name) => Stage::FinalTopicSettings,
                Some(_) => Stage::FinalQueueSettings,
            },
            Request::Access(..) => Stage::NewQueuesAccess,
            Request::Resource(..) => Stage::Resources,
        }
    }

    /// All subscriptions share one stage, and so keep their order.
    fn stage_of_subscriptions(&self) -> Stage {
        let Comparison { file, server } = self.comparison;
        let may_lose_user = |it: Changed| {
            let targets = [server, file].map(|side| side.queues.get(it.queue)?.settings.dead_letter_queue());
            let targets = targets.into_iter().map(|target| target.unwrap_or_else(QueueName::dead_letter));
            self.changes.revoked_queues.contains(it.topic)
                || it.widens() && targets.chain([it.queue.clone()]).any(|queue| self.may_lose_reader(&queue))
        };
        // A new publisher's messages must find their filters.
        let gains_publisher = self.changes.gain_senders.iter().any(|it| self.interim.widened_topics.contains(it));
        let changed = || self.comparison.changed_subscriptions();
        match (gains_publisher || changed().any(|it| it.narrows()), changed().any(may_lose_user)) {
            (false, false) if self.changes.others_join && changed().any(|it| server.queues.contains_key(it.topic)) => {
                Stage::EarlyFilters
            }
            (false, _) => Stage::NewSources,
            (true, false) => Stage::EarlyFilters,
            (true, true) => Stage::ReplacedSources,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Definitions;
    use crate::plan::SubscriptionChange::{Add, Remove};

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

    fn link(request: &Request) -> u8 {
        match request {
            Request::Certificate { .. } => CERTIFICATE,
            Request::Membership { .. } => MEMBER,
            Request::Permission(_, AccessChange::Grant(to, _) | AccessChange::Revoke(to, _)) => {
                if to.as_str() == "eve" { USER_READS } else { GROUP_READS }
            }
            Request::Subscription { change: Add(filter) | Remove(filter), .. } => {
                if filter.to_string() == "c=d" {
                    FILTER
                } else {
                    OTHER_FILTER
                }
            }
            Request::SetQueue(..) | Request::SetDeadLetter(..) => DEAD_LETTERS,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn no_step_gives_access_that_neither_file_gives() {
        let all: Vec<(u8, Definitions)> = (0..128).map(|links| (links, definitions(links))).collect();
        for ((old, server), (new, file)) in all.iter().flat_map(|old| all.iter().map(move |new| (old, new))) {
            let mut links = *old;
            let may_have_gap = (old ^ new) & DEAD_LETTERS != 0 || (old ^ new) & FILTERS == FILTERS;
            for Step { request, .. } in (Comparison { file, server }).steps() {
                links ^= link(&request);
                let sources = [0, FILTER, OTHER_FILTER, DEAD_LETTERS];
                for ends in sources.into_iter().flat_map(|from| [from, from | CERTIFICATE]) {
                    let paths = [ends | USER_READS, ends | MEMBER | GROUP_READS];
                    let reads = |links: u8| paths.iter().any(|path| path & !links == 0);
                    let is_as_in_a_file = [reads(*old), reads(*new)].contains(&reads(links));
                    assert!(is_as_in_a_file || may_have_gap && !reads(links), "{old:b} to {new:b}: {request:?}");
                }
            }
            assert_eq!(links, *new);
        }
    }

    fn details(server: &str, file: &str) -> Vec<String> {
        let [server, file] = [server, file].map(|text| Definitions::parse(text.as_bytes()).unwrap());
        let steps = Comparison { file: &file, server: &server }.steps();
        steps.into_iter().flat_map(|step| step.changes).map(|it| format!("{} {}", it.action, it.detail)).collect()
    }

    /// The topic `p` and its subscriber `q`, with these keys.
    fn route(topic: &str, queue: &str, filters: &str) -> String {
        format!(
            "[queues.p]\ntopic = true\n{topic}\n[queues.q]\n{queue}\n\
             [[subscriptions]]\ntopic = 'p'\nqueue = 'q'\nfilters = [{filters}]"
        )
    }

    #[test]
    fn a_topic_reopens_and_a_subscriber_tightens_after_the_filters_change() {
        let server = route("closed = 'both'", "closed = 'sends'", "['k=a']");
        let expected = [
            "queue.set closed: sends -> none",
            "subscribe queue: q; filter: k=b",
            "unsubscribe queue: q; filter: k=a",
            "queue.set require: none -> encrypted",
            "queue.set closed: both -> none",
        ];
        assert_eq!(details(&server, &route("", "require = 'encrypted'", "['k=b']")), expected);
    }

    #[test]
    fn a_queue_closes_after_its_topic_has_lost_a_filter() {
        let text = |queue: &str, filter: &str| {
            route("", queue, "['k=a']")
                + &format!("\n[[subscriptions]]\ntopic = 'o'\nqueue = 'p'\nfilters = [{filter}]")
        };
        let changes = details(&text("", "['k=a'], ['k=b']"), &text("closed = 'sends'", "['k=b']"));
        assert_eq!(changes, ["unsubscribe queue: p; filter: k=a", "queue.set closed: none -> sends"]);
    }

    #[test]
    fn a_new_topic_and_a_new_publisher_wait_for_the_filters() {
        let (first, subscribe) = (route("", "", "['k=a']"), "subscribe queue: q; filter: k=");
        let created = details("[queues.q]", &first);
        assert_eq!(created[1..], [&format!("{subscribe}a"), "queue.set closed: sends -> none"]);
        let second = route("permissions.ann = ['WriteMessage']", "", "['k=a'], ['k=b']");
        assert_eq!(details(&first, &second), [&format!("{subscribe}b"), "queue.grant ann: none -> WriteMessage"]);
    }

    #[test]
    fn a_new_owner_or_member_that_can_publish_waits_for_the_filters() {
        let (one, two, subscribe) = ("['k=a']", "['k=a'], ['k=b']", "subscribe queue: q; filter: k=b");
        let changes = details(&route("", "", one), &route("owner = 'ann'", "", two));
        assert_eq!(changes, [subscribe, "queue.owner owner: administrators -> ann"]);
        let changes = details(&route("owner = 'bob'", "", one), &route("owner = 'ann'", "", two));
        assert_eq!(changes, ["queue.owner owner: bob -> administrators", subscribe, "queue.owner owner: bob -> ann"]);
        let text = |ann: &str, eve: &str, filters| {
            format!("groups = ['writers', 'a', 'b']\nusers = {{ ann.groups = [{ann}], eve.groups = [{eve}] }}\n")
                + &route("permissions.writers = ['WriteMessage']", "", filters)
        };
        let changes = details(&text("", "'a'", one), &text("'writers'", "'b'", two));
        assert_eq!(changes, ["user.join group: b", "user.leave group: a", subscribe, "user.join group: writers"]);
    }

    #[test]
    fn a_grant_that_includes_the_caller_waits_at_a_topic_whose_route_is_unknown() {
        let parse = |upstream: &str, filters| {
            let text = format!("[queues.o]\ntopic = true\n{upstream}\n") + &route("", "", filters);
            Definitions::parse(text.as_bytes()).unwrap()
        };
        let server = Definitions { caller: UserName::new("ann").ok(), ..parse("", "['k=a']") };
        let file = parse("permissions.everyone = ['WriteMessage']", "['k=a'], ['k=b']");
        let changes = Comparison { file: &file, server: &server }.steps().into_iter().flat_map(|step| step.changes);
        assert_eq!(Vec::from_iter(changes.map(|it| it.action)), ["subscribe", "queue.grant"]);
    }

    #[test]
    fn a_gain_does_not_wait_if_it_adds_no_publisher_or_the_caller_would_lose_its_authority() {
        let parse = |permission: &str, filters| {
            let users = "groups = ['staff']\nusers = { ann.groups = ['staff'], bob = {} }";
            let text = format!("{users}\n[queues.o]\ntopic = true\npermissions.{permission} = ['FullControl']\n");
            Definitions::parse((text + &route("", "", filters)).as_bytes()).unwrap()
        };
        for (caller, from, to) in [("bob", "ann", "staff"), ("ann", "staff", "bob")] {
            let server = Definitions { caller: UserName::new(caller).ok(), ..parse(from, "['k=a']") };
            let steps = Comparison { file: &parse(to, "['k=a'], ['k=b']"), server: &server }.steps();
            let actions = Vec::from_iter(steps.iter().map(|step| step.changes[0].action.as_str()));
            assert_eq!(actions, ["queue.grant", "queue.revoke", "subscribe"]);
        }
    }

    #[test]
    fn a_reader_that_becomes_a_publisher_on_another_path_has_no_gap() {
        let parse = |groups: &str, permission: &str, filters| {
            let users = format!("users = {{ ann.groups = [{groups}], root.groups = ['administrators'] }}");
            let topic = format!("permissions.staff = ['PeekMessage', 'WriteMessage']\n{permission}");
            let text = format!("groups = ['readers', 'staff']\n{users}\n") + &route(&topic, "", filters);
            Definitions { caller: UserName::new("root").ok(), ..Definitions::parse(text.as_bytes()).unwrap() }
        };
        let readers = "permissions.readers = ['PeekMessage']";
        for (groups, before, after, expected) in [
            ("", "permissions.ann = ['PeekMessage']", "", "subscribe user.join queue.revoke"),
            ("", "permissions.ann = ['FullControl']", "", "user.join queue.revoke subscribe"),
            ("", "permissions.ann = ['GenericRead']", "", "part subscribe user.join queue.revoke"),
            ("'readers'", readers, readers, "subscribe user.join user.leave"),
        ] {
            let (server, file) = (parse(groups, before, "['k=a']"), parse("'staff'", after, "['k=a'], ['k=b']"));
            let steps = Comparison { file: &file, server: &server }.steps();
            let actions = steps.iter().map(|step| step.changes.first().map_or("part", |it| it.action.as_str()));
            assert_eq!(Vec::from_iter(actions).join(" "), expected);
        }
    }

    #[test]
    fn a_queue_has_no_owner_while_its_filter_is_replaced_but_the_server_has_an_administrator() {
        let text = |owner: &str| {
            format!(
                "queues.q.owner = '{owner}'\n[[subscriptions]]\ntopic = 'p'\nqueue = 'q'\nfilters = [['k={owner}']]"
            )
        };
        let expected = [
            "queue.owner owner: eve -> administrators",
            "subscribe queue: q; filter: k=bob",
            "unsubscribe queue: q; filter: k=eve",
            "queue.owner owner: eve -> bob",
        ];
        assert_eq!(details(&text("eve"), &text("bob")), expected);
        let server = format!("users = {{ eve.groups = ['administrators'], bob = {{}} }}\n{}", text("ann"));
        let file = format!("users = {{ eve.groups = [], bob.groups = ['administrators'] }}\n{}", text("bob"));
        assert_eq!(details(&server, &file)[0], "user.join group: administrators");
    }

    #[test]
    fn a_new_owner_is_restricted_before_it_gains_a_member_and_the_caller_leaves_last() {
        let parse = |text: &str| Definitions::parse(format!("groups = ['staff']\n{text}").as_bytes()).unwrap();
        let mut server =
            parse("users = { ann.groups = ['administrators'], bob.groups = ['staff'], eve = {} }\n[queues.pay]");
        server.caller = UserName::new("ann").ok();
        let file = parse(
            "users = { ann.groups = [], bob.groups = [], eve.groups = ['staff'] }\n\
             remotes.berlin = { url = 'http://berlin:1801', as = 'bob' }\n\
             queues.pay = { owner = 'staff', permissions.staff = ['PeekMessage'] }",
        );
        let changes = Comparison { file: &file, server: &server }.steps().into_iter().flat_map(|step| step.changes);
        let expected = [
            "remote.add berlin",
            "user.leave bob",
            "queue.owner pay",
            "queue.revoke pay",
            "user.join eve",
            "remote.add berlin",
            "user.leave ann",
        ];
        assert_eq!(changes.map(|it| format!("{} {}", it.action, it.object)).collect::<Vec<_>>(), expected);
    }
}
