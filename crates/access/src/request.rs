//! Requests about users and permissions, and their responses. Unlike commands, requests refer to objects by name.

use handfast_protocol::{EncodedKey, KeyId, QueueName, Rights, Timestamp, UserName};

use crate::issuer::IssuerChange;
use crate::record::{KeyHash, Kind, NewKey};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    Add {
        name: UserName,
        kind: Kind,
        groups: Vec<UserName>,
        key: Option<NewKey>,
    },
    Remove {
        name: UserName,
        heir: Option<UserName>,
    },
    Join {
        name: UserName,
        group: UserName,
    },
    Leave {
        name: UserName,
        group: UserName,
    },
    AddKey {
        user: UserName,
        key: NewKey,
    },
    /// `key`: the first digits of the key's hash, as shown in lists.
    RemoveKey {
        user: UserName,
        key: String,
    },
    BindCertificate {
        name: String,
        user: Option<UserName>,
    },
    AddSigningKey {
        user: UserName,
        key: EncodedKey,
    },
    DropSigningKey {
        user: UserName,
        id: KeyId,
    },
    /// Lists one key, or all of them. -> [`Response::SigningKeys`]
    ListSigningKeys {
        id: Option<KeyId>,
    },
    /// `on`: a queue, or `None` for the queue manager.
    Grant {
        on: Option<QueueName>,
        to: UserName,
        give: Rights,
        take: Rights,
    },
    SetOwner {
        queue: QueueName,
        owner: UserName,
        withheld: Rights,
    },
    /// Only the server itself makes this request.
    NoteDefinitions {
        digest: [u8; 32],
    },
    Issuer {
        name: String,
        change: Box<IssuerChange>,
    },
    /// -> [`Response::Members`]
    ListMembers,
    /// -> [`Response::Rights`]
    ShowRights {
        on: Option<QueueName>,
    },
    /// Only checks that the user has these permissions on the queue manager; an empty set requires an administrator.
    /// The server uses it to authorize operations that run outside the state machine.
    May {
        rights: Rights,
        verb: &'static str,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Done,
    Members(Vec<MemberView>),
    Rights(Vec<RightsView>),
    /// A key without an end is valid for the messages that arrived before `as_of`.
    SigningKeys {
        keys: Vec<SigningKeyView>,
        as_of: Timestamp,
    },
}

/// A user or a group, as lists show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    pub name: UserName,
    pub kind: Kind,
    pub groups: Vec<UserName>,
    pub keys: Vec<KeyView>,
    pub certificates: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyView {
    pub hash: KeyHash,
    pub label: String,
    pub ends: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SigningKeyView {
    pub user: UserName,
    pub key: EncodedKey,
    pub ended: Option<Timestamp>,
}

/// The permissions of one user or group, as lists show them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RightsView {
    pub name: UserName,
    pub rights: Rights,
    pub owns: bool,
}
