//! The gains that let somebody send to a topic for the first time. They follow a plan's new filters, or the first
//! publications would miss those. Any topic counts, because its route to a filter can lead over queues that the caller
//! does not see, or over other servers.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{QueueName, Rights, UserName};

use crate::difference::{AccessChange, Comparison};
use crate::model::ADMINISTRATORS;
use crate::plan::{Request, Step};

pub(crate) struct NewPublishers<'a> {
    comparison: &'a Comparison<'a>,
    /// The server's topics, each with the users and groups that may send to it.
    senders: BTreeMap<&'a QueueName, Vec<UserName>>,
    /// Both ends of the subscriptions that change.
    subscribed: BTreeSet<&'a QueueName>,
    /// The new publishers that are owners, with the permissions that they are not to have.
    owners: BTreeMap<QueueName, (UserName, Rights)>,
}

impl<'a> NewPublishers<'a> {
    /// There are none unless a subscription changes, and the filters follow the other gains.
    pub fn new(comparison: &'a Comparison<'a>, steps: &[Step], has_late_filters: bool) -> NewPublishers<'a> {
        let subscribed = comparison.changed_subscriptions().flat_map(|it| [it.topic, it.queue]).collect();
        let mut found = NewPublishers { comparison, senders: BTreeMap::new(), subscribed, owners: BTreeMap::new() };
        if !has_late_filters || found.subscribed.is_empty() {
            return found;
        }
        for (name, topic) in comparison.server.queues.iter().filter(|(_, queue)| queue.settings.topic) {
            let granted = topic.access.granted().into_iter();
            let senders = granted.filter_map(|(name, rights)| rights.include(Rights::WRITE_MESSAGE).then_some(name));
            found.senders.insert(name, senders.collect());
        }
        // Where the caller's group loses permissions, the caller may be unable to grant anything afterwards.
        for step in steps {
            if let Request::Permission(Some(topic), AccessChange::Revoke(from, _)) = &step.request
                && found.caller_depends_on(from)
                && !comparison.server.is_caller(from)
            {
                found.senders.remove(topic);
            }
        }
        for step in steps {
            if let Request::Permission(Some(topic), AccessChange::Owner(to, withheld)) = &step.request
                && to.as_str() != ADMINISTRATORS
                && found.includes(&step.request)
            {
                found.owners.insert(topic.clone(), (to.clone(), *withheld));
            }
        }
        found
    }

    pub fn includes(&self, gain: &Request) -> bool {
        match gain {
            Request::Membership { user, group, .. } if !self.caller_depends_on(user) => {
                self.senders.values().any(|senders| senders.contains(group) && self.is_new(user, senders))
                    || self.owners.values().any(|(owner, withheld)| owner == group && !withheld.is_empty())
            }
            Request::Permission(_, AccessChange::Grant(_, rights)) if !rights.include(Rights::WRITE_MESSAGE) => false,
            // Among the gains, a revocation restricts a new owner, and must stay behind that change.
            Request::Permission(Some(topic), change) => {
                let (AccessChange::Grant(to, _) | AccessChange::Owner(to, _) | AccessChange::Revoke(to, _)) = change;
                let is_grant = matches!(change, AccessChange::Grant(..));
                let is_needed = self.caller_depends_on(to) && (!is_grant || self.subscribed.contains(topic));
                !is_needed && self.senders.get(topic).is_some_and(|senders| self.is_new(to, senders))
            }
            _ => false,
        }
    }

    pub fn has_owner_of(&self, topic: &QueueName) -> bool {
        self.owners.contains_key(topic)
    }

    /// Revokes what these owners lose. Their later restriction shows that change, but would follow the new sources.
    pub fn losses_of_owners(&self) -> impl Iterator<Item = Step> {
        self.owners.iter().filter_map(|(topic, (owner, withheld))| {
            let lost = *self.comparison.server.queues[topic].access.granted().get(owner)? & *withheld;
            let request = Request::Permission(Some(topic.clone()), AccessChange::Revoke(owner.clone(), lost));
            (!lost.is_empty()).then(|| Step { changes: Vec::new(), request })
        })
    }

    /// Whether the grantee, or a present or future member of it, is none of these senders yet.
    fn is_new(&self, grantee: &UserName, senders: &[UserName]) -> bool {
        let Comparison { file, server } = self.comparison;
        let cannot_send = |user: &UserName| !senders.iter().any(|sender| server.includes(sender, user));
        let is_group = server.groups.contains_key(grantee) || file.groups.contains_key(grantee);
        let mut members = server.users.keys().chain(file.users.keys()).filter(|user| self.has_member(grantee, user));
        cannot_send(grantee) && (!is_group || members.any(cannot_send))
    }

    /// Whether the caller may need this grantee's permissions for other steps.
    fn caller_depends_on(&self, grantee: &UserName) -> bool {
        let server = self.comparison.server;
        !server.is_called_by_administrator() && server.caller.iter().any(|caller| self.has_member(grantee, caller))
    }

    fn has_member(&self, grantee: &UserName, user: &UserName) -> bool {
        self.comparison.server.includes(grantee, user) || self.comparison.file.includes(grantee, user)
    }
}
