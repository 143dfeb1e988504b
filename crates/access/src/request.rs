//! Requests about users and rights, with names as people give them, and their answers.

use handfast_protocol::{QueueName, Rights, Timestamp, UserName};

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
    /// `key`: its first digits, as lists show them.
    RemoveKey {
        user: UserName,
        key: String,
    },
    BindCertificate {
        name: String,
        user: Option<UserName>,
    },
    /// `on`: a queue, or the queue manager.
    Grant {
        on: Option<QueueName>,
        to: UserName,
        give: Rights,
        take: Rights,
    },
    SetOwner {
        queue: QueueName,
        owner: UserName,
    },
    /// -> [`Answer::Members`]
    ListMembers,
    /// -> [`Answer::Rights`]
    ShowRights {
        on: Option<QueueName>,
    },
    /// Does nothing, and is refused without these rights on the queue manager; no right stands for administrators alone. The
    /// shell asks before it does something itself.
    May {
        rights: Rights,
        verb: &'static str,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Done,
    Members(Vec<MemberView>),
    Rights(Vec<RightsView>),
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

/// The rights of one user or group on one thing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RightsView {
    pub name: UserName,
    pub rights: Rights,
    pub owns: bool,
}
