//! The commands of the log that change users and rights, and the results of applying them.

use handfast_protocol::{CoordinatorId, Rights, UserId, UserName};

use crate::record::{KeyHash, Kind, NewKey, On};

/// A durable change. It is judged again when it is applied, because the leader's judgement may be stale.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Adds a user, with its first key, or a group. -> [`Done::Added`]
    Add {
        name: UserName,
        kind: Kind,
        groups: Vec<UserId>,
        key: Option<NewKey>,
    },
    /// Removes a user or a group with its keys and rights. Its queues go to the heir.
    Remove {
        member: UserId,
        heir: Option<UserId>,
    },
    Join {
        member: UserId,
        group: UserId,
    },
    Leave {
        member: UserId,
        group: UserId,
    },
    AddKey {
        user: UserId,
        key: NewKey,
    },
    RemoveKey {
        key: KeyHash,
    },
    /// Binds the name in client certificates to a user, or to nobody.
    BindCertificate {
        name: String,
        user: Option<UserId>,
    },
    /// Adds and takes away. So two administrators at a time lose nothing of each other's.
    Grant {
        on: On,
        to: UserId,
        give: Rights,
        take: Rights,
    },
    SetOwner {
        on: On,
        owner: UserId,
    },
    /// From now on this user alone speaks for the coordinator, unless another one does already (S9).
    BindCoordinator {
        coordinator: CoordinatorId,
        user: UserId,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Done {
    Added(UserId),
    Changed,
}

/// A command that changed nothing, and why.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("there is a user or group named {name} already; make another key with: handfast user key {name}")]
    NameTaken { name: UserName },
    #[error("there is no user or group named {name}; see: handfast user list")]
    Unknown { name: UserName },
    #[error("the user or group is gone")]
    Gone,
    #[error("{name} is a group of every server and stays")]
    BuiltIn { name: UserName },
    #[error("{name} is no group")]
    NotAGroup { name: UserName },
    #[error("{name} is a group, and has neither keys nor groups")]
    NotAUser { name: UserName },
    #[error("{name} owns {count} queues; name an heir with --heir")]
    OwnsQueues { name: UserName, count: usize },
    #[error("there is no such key; see: handfast user list")]
    UnknownKey,
    #[error("this key is in use already")]
    KeyTaken,
    #[error("there are {limit} {what} already, and this server allows no more")]
    TooMany { what: &'static str, limit: usize },
    #[error("the text is longer than {limit} bytes")]
    TextTooLong { limit: usize },
}
