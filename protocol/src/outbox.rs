//! The outbox of a resource: a table of the application, whose rows the server sends as messages.

use std::time::Duration;

use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::{MessageId, Properties, ResourceName};

/// The header with the `id` of the outbox row that a message was made of. Only the server can set it.
pub const OUTBOX_ID_HEADER: &str = "handfast-outbox-id";

/// The header with which the server's drain sends the [`RowDigest`] of a row. The commit removes it.
#[doc(hidden)]
pub const OUTBOX_ROW_HEADER: &str = "handfast-outbox-row";

/// The header with which a trigger sends a [`TableRow`]. The commit removes it.
#[doc(hidden)]
pub const TABLE_ROW_HEADER: &str = "handfast-table-row";

/// No queue manager gives a message this ordinal.
const ROW_ORDINAL: u64 = u64::MAX;

/// A resource's outbox and its backlog.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OutboxView {
    /// The table, as it was registered.
    pub table: String,
    /// The user as whom the rows are sent; empty if there is none.
    pub user: String,
    /// For how long the leader has known the oldest row, or has been unable to read the table.
    pub waiting: Duration,
    /// Why rows wait; empty if nothing has failed.
    pub error: String,
}

/// Identifies an outbox row among those that were sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowDigest(pub [u8; 16]);

impl RowDigest {
    /// Digests are stored, so this function must not change.
    pub fn of(parts: &[&[u8]]) -> RowDigest {
        let mut hash = Sha256::new();
        for part in parts {
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        RowDigest(*hash.finalize().first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// The row that a trigger has made a message of.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableRow {
    pub digest: RowDigest,
    /// Changes whenever the trigger has lost its connection to the database.
    pub connection: u64,
    pub resource: ResourceName,
}

impl TableRow {
    /// The value of [`TABLE_ROW_HEADER`].
    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.digest.0[..], &self.connection.to_be_bytes(), self.resource.as_str().as_bytes()].concat()
    }

    pub fn parse(bytes: &[u8]) -> Option<TableRow> {
        let (digest, rest) = bytes.split_first_chunk()?;
        let (connection, resource) = rest.split_first_chunk()?;
        let resource = ResourceName::new(str::from_utf8(resource).ok()?).ok()?;
        Some(TableRow { digest: RowDigest(*digest), connection: u64::from_be_bytes(*connection), resource })
    }
}

impl MessageId {
    /// The id under which a dead letter is found, given its message id or the `id` of its outbox row.
    pub fn of_dead_letter(text: &str) -> MessageId {
        text.parse().unwrap_or_else(|_| MessageId::of_row(text.as_bytes()))
    }

    /// Whether this is no message's own id, but stands for the `id` of an outbox row.
    pub fn is_of_row(self) -> bool {
        self.ordinal == ROW_ORDINAL
    }

    fn of_row(id: &[u8]) -> MessageId {
        MessageId { manager: Uuid::from_bytes(RowDigest::of(&[id]).0), ordinal: ROW_ORDINAL }
    }
}

impl Properties {
    /// The second id under which the dead letter of an outbox row is found.
    #[doc(hidden)]
    pub fn row_alias(&self) -> Option<MessageId> {
        self.extension.iter().find(|(name, _)| name == OUTBOX_ID_HEADER).map(|(_, id)| MessageId::of_row(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_digest_stays() {
        let alias = MessageId::of_dead_letter("order-1");
        assert_eq!(alias.to_string(), "ac724b774f059003a1b1995ecbb9890f-18446744073709551615");
        assert_eq!(MessageId::of_dead_letter(&alias.to_string()), alias);
    }
}
