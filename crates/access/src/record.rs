//! The records of the state, as the rest of the program sees them.

use std::fmt;

use handfast_protocol::{Rights, Timestamp, UserId, UserName};

/// The thing that rights are about: a queue by its number, or the queue manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct On(pub u32);

impl On {
    pub const MANAGER: On = On(u32::MAX);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    User,
    /// It has no key, and no groups in it.
    Group,
}

/// A user or a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub name: UserName,
    pub kind: Kind,
    pub groups: Vec<UserId>,
    /// It was removed. Its number is never given again, so old records still name it.
    pub is_gone: bool,
}

/// The SHA-256 of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(pub [u8; 32]);

/// Its first digits, by which people tell keys apart.
impl fmt::Display for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyHash({self})")
    }
}

/// A key on its way to its user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewKey {
    pub hash: KeyHash,
    /// For people: the program or the machine that has the key.
    pub label: String,
    pub ends: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    pub user: UserId,
    pub label: String,
    pub ends: Option<Timestamp>,
}

/// The rights of one user or group on one thing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Line {
    pub rights: Rights,
    /// The owner can always see and change the rights of others.
    pub owns: bool,
}

impl Line {
    pub(crate) fn effective(self) -> Rights {
        let of_owner = Rights::GET_QUEUE_PERMISSIONS | Rights::CHANGE_QUEUE_PERMISSIONS;
        if self.owns { self.rights | of_owner } else { self.rights }
    }
}
