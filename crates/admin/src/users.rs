//! Administration of users, groups, keys and permissions.

use std::time::Duration;

use async_trait::async_trait;
use handfast_client::raw::{Ask, Session};
use handfast_client::{Handfast, PublicKey, RequestError, expect_response};
use handfast_protocol::{KeyId, Rights, Timestamp};
use handfast_wire::v1;
use handfast_wire::v1::change_access::Change;

use crate::Client;

/// The parameters of a new API key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NewKey {
    /// A description, such as the application or host that uses the key.
    pub label: String,
    /// The key's lifetime. `None` means that it never expires.
    pub lives: Option<Duration>,
}

/// A newly created API key. The server cannot return the key again.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MadeKey {
    pub key: String,
    /// The server's URL for clients on other hosts.
    pub server: String,
    /// Human-readable notes on the consequences of the change.
    pub notes: Vec<String>,
}

/// The key itself is never printed.
impl std::fmt::Debug for MadeKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MadeKey").field("server", &self.server).field("notes", &self.notes).finish_non_exhaustive()
    }
}

/// A user or a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserView {
    pub name: String,
    pub is_group: bool,
    pub groups: Vec<String>,
    pub keys: Vec<UserKeyView>,
    /// The client certificate names that authenticate as this user.
    pub certificates: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserKeyView {
    /// The first digits of the key's hash.
    pub id: String,
    pub label: String,
    pub ends: Option<Timestamp>,
}

/// The permissions of one user or group on a queue or on the queue manager.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RightsView {
    pub name: String,
    pub rights: Rights,
    pub is_owner: bool,
}

impl From<v1::User> for UserView {
    fn from(v1::User { name, is_group, groups, keys, certificates }: v1::User) -> UserView {
        let key = |v1::UserKey { id, label, ends_at_ms }: v1::UserKey| UserKeyView {
            id,
            label,
            ends: ends_at_ms.map(Timestamp),
        };
        UserView { name, is_group, groups, keys: keys.into_iter().map(key).collect(), certificates }
    }
}

#[async_trait]
pub trait UserRequests: Client {
    /// Creates a user and its first key. The groups must already exist.
    async fn add_user(&self, name: &str, groups: &[&str], key: NewKey) -> Result<MadeKey, RequestError> {
        let (name, groups, key) = (name.to_owned(), owned(groups), Some(key.into()));
        make_key(self.session(), Change::AddUser(v1::AddUser { name, groups, key, ..v1::AddUser::default() })).await
    }

    async fn add_group(&self, name: &str) -> Result<(), RequestError> {
        let add = v1::AddUser { name: name.to_owned(), is_group: true, ..v1::AddUser::default() };
        change_access(self.session(), Change::AddUser(add)).await
    }

    /// Creates an additional key, which allows key rotation without downtime.
    async fn add_key(&self, user: &str, key: NewKey) -> Result<MadeKey, RequestError> {
        make_key(self.session(), Change::AddKey(v1::AddKey { user: user.to_owned(), key: Some(key.into()) })).await
    }

    /// Revokes a key. `key` is the id that [`Self::users`] returns.
    async fn remove_key(&self, user: &str, key: &str) -> Result<(), RequestError> {
        let remove = v1::RemoveKey { user: user.to_owned(), key: key.to_owned() };
        change_access(self.session(), Change::RemoveKey(remove)).await
    }

    /// Removes a user or group and closes its sessions. If it owns queues, `heir` must name their new owner.
    async fn remove_user(&self, name: &str, heir: Option<&str>) -> Result<(), RequestError> {
        let remove = v1::RemoveUser { name: name.to_owned(), heir: heir.map(str::to_owned) };
        change_access(self.session(), Change::RemoveUser(remove)).await
    }

    async fn join_group(&self, name: &str, group: &str) -> Result<(), RequestError> {
        change_access(self.session(), Change::Join(v1::Membership { name: name.to_owned(), group: group.to_owned() }))
            .await
    }

    async fn leave_group(&self, name: &str, group: &str) -> Result<(), RequestError> {
        change_access(self.session(), Change::Leave(v1::Membership { name: name.to_owned(), group: group.to_owned() }))
            .await
    }

    /// Maps a client certificate name to `user`, or removes the mapping if `user` is `None`.
    async fn bind_certificate(&self, name: &str, user: Option<&str>) -> Result<(), RequestError> {
        let bind = v1::BindCertificate { name: name.to_owned(), user: user.map(str::to_owned) };
        change_access(self.session(), Change::BindCertificate(bind)).await
    }

    /// Lists all users and groups.
    async fn users(&self) -> Result<Vec<UserView>, RequestError> {
        let answer = self.session().send_request(Ask::ListUsers(v1::ListUsers {})).await?;
        let found = expect_response!(self.session(), answer, Users, "list users")?;
        Ok(found.users.into_iter().map(UserView::from).collect())
    }

    /// Grants the permissions `give` and revokes `take`, on a queue or, if `queue` is `None`, on the queue manager.
    async fn grant(&self, queue: Option<&str>, to: &str, give: Rights, take: Rights) -> Result<(), RequestError> {
        let (queue, to) = (queue.map(str::to_owned), to.to_owned());
        change_access(self.session(), Change::Grant(v1::Grant { queue, to, give: give.0, take: take.0 })).await
    }

    /// Lists the permissions on a queue or, if `queue` is `None`, on the queue manager. The owner is listed first.
    async fn rights(&self, queue: Option<&str>) -> Result<Vec<RightsView>, RequestError> {
        let answer =
            self.session().send_request(Ask::ShowRights(v1::ShowRights { queue: queue.map(str::to_owned) })).await?;
        let found = expect_response!(self.session(), answer, Rights, "show rights")?;
        let view =
            |line: v1::RightsLine| RightsView { name: line.name, rights: Rights(line.rights), is_owner: line.is_owner };
        Ok(found.lines.into_iter().map(view).collect())
    }

    async fn set_queue_owner(&self, queue: &str, owner: &str) -> Result<(), RequestError> {
        self.set_queue_owner_without(queue, owner, Rights::NONE).await
    }

    /// From feature level 21, the owner does not gain the permissions `withheld`.
    #[doc(hidden)]
    async fn set_queue_owner_without(&self, queue: &str, owner: &str, withheld: Rights) -> Result<(), RequestError> {
        let (queue, owner) = (queue.to_owned(), owner.to_owned());
        change_access(self.session(), Change::SetOwner(v1::SetOwner { queue, owner, withheld: withheld.0 })).await
    }

    /// Registers a key with which `user` signs messages. A key belongs to one user, and cannot be registered again once
    /// it was dropped.
    async fn add_signing_key(&self, user: &str, key: &PublicKey) -> Result<(), RequestError> {
        let add = v1::AddSigningKey { user: user.to_owned(), public_key: key.encoded().der().to_vec().into() };
        change_access(self.session(), Change::AddSigningKey(add)).await
    }

    /// Ends a signing key. It stays listed, and verifies the messages that arrived before.
    async fn drop_signing_key(&self, user: &str, id: KeyId) -> Result<(), RequestError> {
        change_access(
            self.session(),
            Change::DropSigningKey(v1::DropSigningKey { user: user.to_owned(), id: id.to_string() }),
        )
        .await
    }
}

impl UserRequests for Handfast {}

pub(crate) async fn change_access(session: &Session, change: Change) -> Result<(), RequestError> {
    session.done(Ask::ChangeAccess(v1::ChangeAccess { change: Some(change) })).await
}

async fn make_key(session: &Session, change: Change) -> Result<MadeKey, RequestError> {
    let answer = session.send_request(Ask::ChangeAccess(v1::ChangeAccess { change: Some(change) })).await?;
    let v1::KeyMade { key, server, notes } = expect_response!(session, answer, KeyMade, "make a key")?;
    Ok(MadeKey { key, server, notes })
}

impl From<NewKey> for v1::NewKey {
    fn from(NewKey { label, lives }: NewKey) -> v1::NewKey {
        let lives_ms = lives.map(|lives| u64::try_from(lives.as_millis()).unwrap_or(u64::MAX));
        v1::NewKey { label, lives_ms }
    }
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}
