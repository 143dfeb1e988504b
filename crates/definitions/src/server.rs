//! Reads the definitions of a server: all of them for an export, or those that a file concerns.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use handfast_admin::prelude::*;
use handfast_client::{Handfast, RefusalCode, RequestError};
use handfast_protocol::settings::FormValues;
use handfast_protocol::{Filter, QueueName, RemoteName, Rights, SchemaName, SettingsInForce, UserName};
use handfast_queue::tombstone::NOTICES_QUEUE;

use crate::difference::Comparison;
use crate::model::{
    Access, Definitions, Group, Issuer, Outbox, Permissions, Queue, Remote, Resource, Subscription, User, defaults_of,
};

/// The number of requests for permissions that are in flight together.
const PIPELINED: usize = 64;

/// A standalone coordinator has neither queues nor remotes.
fn or_none<T>(result: Result<Vec<T>, RequestError>) -> Result<Vec<T>, RequestError> {
    result.or_else(|error| if error.code() == Some(RefusalCode::NotHere) { Ok(Vec::new()) } else { Err(error) })
}

pub(crate) async fn read_all(client: &Handfast) -> Result<Definitions, RequestError> {
    let mut server = Definitions::default();
    server.read_members(client).await?;
    if !server.users.is_empty() {
        server.read_signing_keys(client).await?;
    }
    server.read_resources(client).await?;
    server.read_queues(client).await?;
    let outgoing = server.read_remotes(client).await?;
    server.read_outgoing(client, &outgoing).await?;
    server.read_machines(client).await?;
    let topics = server.queues.iter().filter(|(name, queue)| queue.settings.topic || outgoing.contains(name));
    let topics: Vec<QueueName> = topics.map(|(name, _)| name.clone()).collect();
    server.read_subscriptions(client, &topics).await?;
    let (letters, others) = server.queues.keys().cloned().partition(|name| *name == QueueName::dead_letter());
    server.read_access(client, others).await?;
    // Others than administrators may see that queue, but not its permissions.
    match server.read_access(client, letters).await {
        Err(error) if error.code() == Some(RefusalCode::AccessDenied) => {}
        result => result?,
    }

    // The file of a server that has never had permissions must not revoke those of another server.
    let has_members = server.has_members();
    server.manager =
        Some(access_of(client, None).await?).filter(|found| has_members || is_set(found)).unwrap_or_default();
    server.queues.retain(|name, queue| {
        // A pause is state, so a file must not bring it back.
        queue.settings.closed = queue.settings.closed.with_receives_paused(false);
        let has_access = is_set(&queue.access);
        if !has_members && !has_access {
            queue.access = Access::default();
        }
        let exists_by_itself = outgoing.contains(name) || *name == QueueName::dead_letter();
        // An outgoing queue without permissions refuses the users who could create it.
        let is_restricted = name.at_remote().is_some_and(|(there, remote)| {
            let is_internal =
                there.is_all_temporary() || there == QueueName::dead_letter() || there.folded() == NOTICES_QUEUE;
            has_members && !is_internal && (server.remotes.contains_key(&remote) || server.machines.contains(&remote))
        });
        !exists_by_itself || is_restricted || has_access || queue.settings != defaults_of(name)
    });
    Ok(server)
}

fn is_set(access: &Access) -> bool {
    !access.granted().is_empty()
}

/// Reads no more than `file` needs, so that a user who may only create queues can apply a file of queues.
pub(crate) async fn read_for(client: &Handfast, file: &Definitions) -> Result<Definitions, RequestError> {
    let mut server = Definitions { caller: UserName::new(&client.own_user().await?).ok(), ..Definitions::default() };
    if file.has_members() || !file.references.is_empty() {
        server.read_members(client).await?;
    }
    if file.users.values().any(|user| user.signing_keys.is_some()) {
        server.read_signing_keys(client).await?;
    }
    if file.manager.permissions.is_some() {
        server.manager = access_of(client, None).await?;
    }
    if !file.resources.is_empty() {
        server.read_resources(client).await?;
    }
    let ends = file.subscriptions.keys().flat_map(|(topic, queue)| [topic, queue]);
    let named: BTreeSet<QueueName> = file.queues.keys().chain(ends).cloned().collect();
    if !named.is_empty() {
        server.read_queues(client).await?;
    }
    let may_be_outgoing = |name: &QueueName| name.at_remote().is_some();
    let has_targets =
        file.queues.values().filter_map(|queue| queue.settings.dead_letter_queue()).any(|to| may_be_outgoing(&to));
    if !file.remotes.is_empty() || has_targets || named.iter().any(may_be_outgoing) {
        let outgoing = server.read_remotes(client).await?;
        server.read_outgoing(client, &outgoing).await?;
    }
    let has_foreign_users = file.references.iter().any(|(_, name, _)| name.as_str().contains('@'));
    if has_foreign_users || has_targets || named.iter().any(may_be_outgoing) {
        server.read_machines(client).await?;
    }
    let topics: BTreeSet<&QueueName> = file.subscriptions.keys().map(|(topic, _)| topic).collect();
    let topics: Vec<QueueName> = topics.into_iter().filter(|name| server.queues.contains_key(name)).cloned().collect();
    server.read_subscriptions(client, &topics).await?;
    if (Comparison { file, server: &server }).changed_subscriptions().any(|changed| changed.narrows()) {
        server.read_routes(client, file, topics.into_iter().collect()).await?;
    }
    let guarded = file
        .queues
        .iter()
        .filter(|(name, queue)| queue.access != Access::default() && server.queues.contains_key(name));
    let guarded = guarded.map(|(name, _)| name.clone()).collect();
    server.read_access(client, guarded).await?;
    Ok(server)
}

/// The owner and the permissions of a queue, or with `None` those of the queue manager.
async fn access_of(client: &Handfast, queue: Option<&QueueName>) -> Result<Access, RequestError> {
    let (mut owner, mut permissions) = (None, Permissions::new());
    for line in client.rights(queue.map(QueueName::as_str)).await? {
        let Ok(name) = UserName::new(&line.name) else { continue };
        if line.is_owner {
            owner = Some(name.clone());
        }
        if !line.is_owner || line.rights != Rights::FULL_CONTROL {
            permissions.insert(name, line.rights);
        }
    }
    Ok(Access { owner, permissions: Some(permissions) })
}

impl Definitions {
    async fn read_members(&mut self, client: &Handfast) -> Result<(), RequestError> {
        for view in client.users().await? {
            let Ok(name) = UserName::new(&view.name) else { continue };
            if view.is_group {
                self.groups.insert(name, Group::default());
            } else {
                let groups = Some(view.groups.iter().filter_map(|group| UserName::new(group).ok()).collect());
                let certificates = Some(view.certificates.into_iter().collect());
                self.users.insert(name, User { groups, certificates, ..User::default() });
            }
        }
        self.read_issuers(client).await
    }

    async fn read_issuers(&mut self, client: &Handfast) -> Result<(), RequestError> {
        for view in client.issuers().await? {
            let bound = view.accounts.into_iter().filter(|account| !account.is_automatic);
            let users = bound.filter_map(|it| Some((UserName::new(&it.user).ok()?, it.subject))).collect();
            let groups = view.groups.into_iter().filter_map(|it| Some((UserName::new(&it.group).ok()?, it.value)));
            let issuer = Issuer { settings: view.settings, users: Some(users), groups: Some(groups.collect()) };
            self.issuers.insert(view.name, issuer);
        }
        Ok(())
    }

    async fn read_signing_keys(&mut self, client: &Handfast) -> Result<(), RequestError> {
        for view in or_none(client.signing_keys().await)? {
            let user = UserName::new(&view.user).ok().and_then(|name| self.users.get_mut(&name));
            match user.filter(|_| view.ended_at.is_none()) {
                Some(user) => user.signing_keys.get_or_insert_default().insert(view.key.encoded()),
                None => self.dropped_keys.insert(view.key.encoded()),
            };
        }
        Ok(())
    }

    async fn read_resources(&mut self, client: &Handfast) -> Result<(), RequestError> {
        for view in client.resources().await? {
            let outbox = view.outbox.map(|it| Some(Outbox { table: it.table, user: UserName::new(&it.user).ok() }));
            let schema = SchemaName::of(&view.resource);
            let handfast_protocol::Resource { name, kind, address, .. } = view.resource;
            self.resources.insert(name, Resource { kind, address, schema, outbox });
        }
        Ok(())
    }

    /// Returns the outgoing queues, which the list of queues has only while they hold messages.
    async fn read_remotes(&mut self, client: &Handfast) -> Result<BTreeSet<QueueName>, RequestError> {
        let mut outgoing = BTreeSet::new();
        for view in or_none(client.remotes().await)? {
            let Ok(name) = RemoteName::new(view.name) else { continue };
            outgoing
                .extend(view.queues.iter().filter_map(|queue| QueueName::new(format!("{}@{name}", queue.name)).ok()));
            // The directory makes and removes the remotes of its machines.
            if !view.is_machine {
                self.remotes.insert(name, Remote { url: view.address, user: UserName::new(&view.user).ok() });
            }
        }
        Ok(outgoing)
    }

    async fn read_machines(&mut self, client: &Handfast) -> Result<(), RequestError> {
        match client.machines().await {
            Ok(machines) => self.machines.extend(machines.into_iter().map(|machine| machine.name)),
            Err(error) => match error.code() {
                Some(RefusalCode::NoDirectory | RefusalCode::NotHere) => {}
                _ => return Err(error),
            },
        }
        Ok(())
    }

    async fn read_queues(&mut self, client: &Handfast) -> Result<(), RequestError> {
        for view in or_none(client.queues().await)? {
            if let Some(name) = QueueName::new(view.name).ok().filter(|_| !view.is_temporary) {
                self.backlogs.extend((view.settings.topic && view.messages > 0).then(|| name.clone()));
                self.add_queue(name, view.settings);
            }
        }
        Ok(())
    }

    async fn read_outgoing(&mut self, client: &Handfast, names: &BTreeSet<QueueName>) -> Result<(), RequestError> {
        for name in names {
            match client.queue(name.as_str()).await {
                Ok(view) => self.add_queue(name.clone(), view.settings),
                // Like the list of queues, this omits a queue that the user may not see.
                Err(error) if matches!(error.code(), Some(RefusalCode::QueueNotFound | RefusalCode::AccessDenied)) => {
                    self.hidden.insert(name.clone());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn add_queue(&mut self, name: QueueName, mut settings: SettingsInForce) {
        // A form of an older version has text values, while one without this setting in a file has typed ones.
        if settings.form.is_some() {
            settings.form_values.get_or_insert(FormValues::Text);
        }
        self.queues.insert(name, Queue { settings, ..Queue::default() });
    }

    async fn read_subscriptions(&mut self, client: &Handfast, topics: &[QueueName]) -> Result<(), RequestError> {
        for topic in topics {
            for view in client.subscriptions(topic.as_str()).await? {
                let (Ok(topic), Ok(queue)) = (QueueName::new(view.topic), QueueName::new(view.queue)) else { continue };
                if self.queues.contains_key(&queue) || !queue.looks_temporary() {
                    let filters = view.filters.iter().filter(|_| !view.on_demand);
                    let filters = filters.filter_map(|conditions| Filter::new(conditions).ok()).collect();
                    self.subscriptions.insert((topic, queue), Subscription { line: 0, filters });
                }
            }
        }
        Ok(())
    }

    /// Reads the subscriptions of all topics that are linked with the file's, except those in `read`. Two changes can
    /// race along a route that the file does not name.
    async fn read_routes(
        &mut self,
        client: &Handfast,
        file: &Definitions,
        mut read: BTreeSet<QueueName>,
    ) -> Result<(), RequestError> {
        loop {
            let links = self.subscriptions.keys().chain(file.subscriptions.keys());
            let is_topic = |name: &&QueueName| self.queues.get(*name).is_some_and(|queue| queue.settings.topic);
            let topics = links.flat_map(|(topic, queue)| [topic, queue]).filter(is_topic);
            let next: Vec<QueueName> = topics.filter(|name| read.insert((*name).clone())).cloned().collect();
            if next.is_empty() {
                return Ok(());
            }
            self.read_subscriptions(client, &next).await?;
        }
    }

    async fn read_access(&mut self, client: &Handfast, names: Vec<QueueName>) -> Result<(), RequestError> {
        for names in names.chunks(PIPELINED) {
            let requests: Vec<_> = names.iter().map(|name| access_of(client, Some(name))).collect();
            for (name, access) in names.iter().zip(try_join_all(requests).await?) {
                self.queues.entry(name.clone()).or_default().access = access;
            }
        }
        Ok(())
    }
}
