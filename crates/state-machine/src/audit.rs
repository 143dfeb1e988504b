//! The audit log: who has changed what, and whose requests were refused.
//!
//! `describe` turns a request into a [`Change`]. The leader proposes it as an [`AuditCommand`] right behind the command
//! of the change (S15), and `log` stores it on every member. `refusals` counts repeated refusals in the leader (S21).

pub(crate) mod describe;
mod directory;
pub(crate) mod log;
pub(crate) mod refusals;

use core::net::IpAddr;

use handfast_protocol::{AuditAction, AuditFilter, AuditRecord, QueueName};
use handfast_queue::Done;
use handfast_queue::limits::AUDIT_LEVEL;

use crate::command::Applied;
use crate::limits::AUDIT_TEXT_BYTES_MAX;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditRequest {
    /// -> [`crate::Response::Audit`]
    Read(AuditFilter),
    /// Records what the server does for the caller outside the state machine. No client can send this. ->
    /// [`crate::Response::Recorded`] once the record is durable
    Record(Change),
}

/// What a request does, in the words of its audit record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    action: AuditAction,
    object: String,
    detail: String,
    queues: Vec<QueueName>,
}

impl Change {
    /// `detail` must hold neither a secret nor a part of a message.
    pub fn new(action: AuditAction, object: &impl ToString, detail: impl Into<String>) -> Change {
        Change { action, object: object.to_string(), detail: detail.into(), queues: Vec::new() }
    }

    pub fn of_queue(action: AuditAction, queue: &QueueName, detail: impl Into<String>) -> Change {
        Change::new(action, queue, detail).concerning([queue])
    }

    /// Makes the filter by queue find the record under these names too.
    #[must_use]
    pub fn concerning<'a>(mut self, queues: impl IntoIterator<Item = &'a QueueName>) -> Change {
        self.queues.extend(queues.into_iter().map(|queue| queue.whole().into_owned()));
        self
    }

    pub(crate) fn by(self, user: String, address: Option<IpAddr>) -> AuditEntry {
        let cut = |mut text: String| {
            text.truncate(text.floor_char_boundary(AUDIT_TEXT_BYTES_MAX));
            text
        };
        let (action, object, detail) = (self.action.as_str().to_owned(), cut(self.object), cut(self.detail));
        let queues = self.queues.iter().map(|queue| queue.folded().to_owned()).collect();
        AuditEntry { user, address, action, object, detail, queues }
    }
}

/// The part of a record that the leader decides. It is text, so that members of all versions store the same bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditEntry {
    pub user: String,
    pub address: Option<IpAddr>,
    pub action: String,
    pub object: String,
    pub detail: String,
    /// The lowercase names of the queues that the record concerns.
    pub queues: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditCommand {
    /// Adds a record if the preceding command of the entry has taken effect (S15).
    Change(AuditEntry),
    /// Adds the record of an action that has no command.
    Action(AuditEntry),
    Refusal {
        entry: AuditEntry,
        count: u64,
    },
    /// Adds to the count of the refusal at this position, unless it has been deleted.
    Repeat {
        position: u64,
        count: u64,
    },
}

impl AuditCommand {
    /// Whether `preceding` is the result of a change that this command may record. The removal of one message is
    /// refused if it finds none, unlike a purge. Members at [`AUDIT_LEVEL`] record it nevertheless.
    pub(crate) fn follows(&self, preceding: &Applied, level: u16) -> bool {
        match (self, preceding) {
            (AuditCommand::Change(entry), Applied::Queue(Ok(Done::Swept { removed: 0, .. }))) => {
                level <= AUDIT_LEVEL || entry.action != AuditAction::MessageRemove.as_str()
            }
            // One change can have several records.
            (AuditCommand::Change(_), Applied::Audit(record)) => record.is_some(),
            _ => preceding.is_effect(),
        }
    }
}

/// A record that a command has added or counted up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audited {
    /// The position among the changes or among the refusals.
    pub position: u64,
    pub record: AuditRecord,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_that_finds_no_message_has_no_record() {
        let follows = |action, removed, level| {
            let command = AuditCommand::Change(Change::new(action, &"orders", "").by("ann".to_owned(), None));
            command.follows(&Applied::Queue(Ok(Done::Swept { removed, next: None })), level)
        };
        assert!(!follows(AuditAction::MessageRemove, 0, AUDIT_LEVEL + 1));
        assert!(follows(AuditAction::MessageRemove, 1, AUDIT_LEVEL + 1));
        assert!(follows(AuditAction::QueuePurge, 0, AUDIT_LEVEL + 1));
        assert!(follows(AuditAction::MessageRemove, 0, AUDIT_LEVEL), "older members apply the same entry");
    }
}
