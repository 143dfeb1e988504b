//! User permissions. The names and bit values of queue permissions match MSMQ's `MessageQueueAccessRights`, so access
//! control lists exported from MSMQ can be reused.

use std::ops::{BitAnd, BitOr, Not};

/// A set of permissions on a queue or on the queue manager. The meaning of each bit depends on [`RightsOn`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Rights(pub u32);

/// The type of object to which a set of permissions applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RightsOn {
    Queue,
    QueueManager,
}

/// Permissions on a queue.
impl Rights {
    pub const NONE: Rights = Rights(0);
    pub const DELETE_MESSAGE: Rights = Rights(0x1);
    pub const PEEK_MESSAGE: Rights = Rights(0x2);
    pub const RECEIVE_MESSAGE: Rights = Rights(0x3);
    pub const WRITE_MESSAGE: Rights = Rights(0x4);
    pub const DELETE_JOURNAL_MESSAGE: Rights = Rights(0x8);
    pub const SET_QUEUE_PROPERTIES: Rights = Rights(0x10);
    pub const GET_QUEUE_PROPERTIES: Rights = Rights(0x20);
    pub const DELETE_QUEUE: Rights = Rights(0x1_0000);
    pub const GET_QUEUE_PERMISSIONS: Rights = Rights(0x2_0000);
    pub const CHANGE_QUEUE_PERMISSIONS: Rights = Rights(0x4_0000);
    pub const TAKE_QUEUE_OWNERSHIP: Rights = Rights(0x8_0000);
    pub const GENERIC_READ: Rights = Rights(0x2_002B);
    pub const GENERIC_WRITE: Rights = Rights(0x2_0024);
    pub const FULL_CONTROL: Rights = Rights(0xF_003F);
}

/// Permissions on the queue manager.
impl Rights {
    pub const PEEK_DEAD_LETTER: Rights = Rights(0x2);
    pub const RECEIVE_DEAD_LETTER: Rights = Rights(0x3);
    pub const CREATE_QUEUE: Rights = Rights(0x4);
    pub const SET_PROPERTIES: Rights = Rights(0x10);
    pub const GET_PROPERTIES: Rights = Rights(0x20);
    /// Resolve in-doubt transactions.
    pub const RESOLVE: Rights = Rights(0x100);
    /// Act as an external coordinator, and complete branches that other users started.
    pub const COORDINATE: Rights = Rights(0x200);
    pub const GET_PERMISSIONS: Rights = Rights(0x2_0000);
    pub const SET_PERMISSIONS: Rights = Rights(0x4_0000);
    pub const FULL_CONTROL_OF_MANAGER: Rights = Rights(0x6_0337);
}

type Names = &'static [(&'static str, Rights)];

/// Permission sets precede single permissions, so that formatted lists are short.
const OF_QUEUE: Names = &[
    ("FullControl", Rights::FULL_CONTROL),
    ("ReceiveMessage", Rights::RECEIVE_MESSAGE),
    ("PeekMessage", Rights::PEEK_MESSAGE),
    ("DeleteMessage", Rights::DELETE_MESSAGE),
    ("WriteMessage", Rights::WRITE_MESSAGE),
    ("DeleteJournalMessage", Rights::DELETE_JOURNAL_MESSAGE),
    ("SetQueueProperties", Rights::SET_QUEUE_PROPERTIES),
    ("GetQueueProperties", Rights::GET_QUEUE_PROPERTIES),
    ("DeleteQueue", Rights::DELETE_QUEUE),
    ("GetQueuePermissions", Rights::GET_QUEUE_PERMISSIONS),
    ("ChangeQueuePermissions", Rights::CHANGE_QUEUE_PERMISSIONS),
    ("TakeQueueOwnership", Rights::TAKE_QUEUE_OWNERSHIP),
    ("GenericRead", Rights::GENERIC_READ),
    ("GenericWrite", Rights::GENERIC_WRITE),
];

const OF_MANAGER: Names = &[
    ("FullControl", Rights::FULL_CONTROL_OF_MANAGER),
    ("ReceiveDeadLetter", Rights::RECEIVE_DEAD_LETTER),
    ("PeekDeadLetter", Rights::PEEK_DEAD_LETTER),
    ("CreateQueue", Rights::CREATE_QUEUE),
    ("GetProperties", Rights::GET_PROPERTIES),
    ("SetProperties", Rights::SET_PROPERTIES),
    ("GetPermissions", Rights::GET_PERMISSIONS),
    ("SetPermissions", Rights::SET_PERMISSIONS),
    ("Resolve", Rights::RESOLVE),
    ("Coordinate", Rights::COORDINATE),
];

impl RightsOn {
    fn names(self) -> Names {
        match self {
            RightsOn::Queue => OF_QUEUE,
            RightsOn::QueueManager => OF_MANAGER,
        }
    }

    /// Returns all permissions for this type of object.
    pub fn all(self) -> Rights {
        match self {
            RightsOn::Queue => Rights::FULL_CONTROL,
            RightsOn::QueueManager => Rights::FULL_CONTROL_OF_MANAGER,
        }
    }
}

/// The error returned for an unknown permission name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name} is not a permission on a {}; valid permissions: {}", thing(*on), names(*on))]
pub struct UnknownRight {
    pub name: String,
    pub on: RightsOn,
}

fn thing(on: RightsOn) -> &'static str {
    match on {
        RightsOn::Queue => "queue",
        RightsOn::QueueManager => "queue manager",
    }
}

fn names(on: RightsOn) -> String {
    on.names().iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")
}

impl Rights {
    /// Returns whether this set contains every permission in `asked`.
    #[must_use]
    pub fn include(self, asked: Rights) -> bool {
        self & asked == asked
    }

    #[must_use]
    pub fn is_empty(self) -> bool {
        self == Rights::NONE
    }

    /// Looks up a permission or permission set by name, ignoring case.
    pub fn named(on: RightsOn, name: &str) -> Result<Rights, UnknownRight> {
        let found = on.names().iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map(|(_, rights)| *rights).ok_or_else(|| UnknownRight { name: name.to_owned(), on })
    }

    /// Returns the shortest list of names that describes this set.
    #[must_use]
    pub fn to_names(self, on: RightsOn) -> Vec<&'static str> {
        let mut left = self;
        let mut names = Vec::new();
        for (name, rights) in on.names() {
            if left.include(*rights) {
                names.push(*name);
                left = left & !*rights;
            }
        }
        names
    }
}

impl BitOr for Rights {
    type Output = Rights;

    fn bitor(self, other: Rights) -> Rights {
        Rights(self.0 | other.0)
    }
}

impl BitAnd for Rights {
    type Output = Rights;

    fn bitand(self, other: Rights) -> Rights {
        Rights(self.0 & other.0)
    }
}

impl Not for Rights {
    type Output = Rights;

    fn not(self) -> Rights {
        Rights(!self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_set_has_its_names_and_each_name_its_set() {
        for on in [RightsOn::Queue, RightsOn::QueueManager] {
            let mut every = Rights::NONE;
            for (name, rights) in on.names() {
                assert_eq!(Rights::named(on, &name.to_lowercase()), Ok(*rights));
                let shown = rights.to_names(on).into_iter().map(|name| Rights::named(on, name).unwrap());
                assert_eq!(shown.fold(Rights::NONE, |all, one| all | one), *rights, "{name}");
                every = every | *rights;
            }
            assert_eq!((every, on.all().to_names(on)), (on.all(), vec!["FullControl"]));
        }
        let two = Rights::RECEIVE_MESSAGE | Rights::WRITE_MESSAGE;
        assert_eq!(two.to_names(RightsOn::Queue), ["ReceiveMessage", "WriteMessage"]);
        assert!(two.include(Rights::PEEK_MESSAGE) && !Rights::PEEK_MESSAGE.include(Rights::RECEIVE_MESSAGE));
    }

    #[test]
    fn the_error_for_a_misspelt_name_lists_the_names() {
        let refused = Rights::named(RightsOn::Queue, "Recieve").unwrap_err().to_string();
        assert!(
            refused.starts_with(
                "Recieve is not a permission on a queue; valid permissions: FullControl, ReceiveMessage, "
            ),
            "{refused}"
        );
    }
}
