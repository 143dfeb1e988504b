//! The operations that clients invoke, and the messages and rows they carry.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Op {
    /// Starts a transaction, identified by the id that its coordinator assigned.
    Begin {
        transaction: String,
    },
    /// A send to a queue. Without a transaction it is one of its own.
    Send {
        transaction: Option<String>,
        queue: String,
        message: Message,
    },
    /// A receive from a queue. Without a message, none came in time. A receive of many messages has one `Invoke`, and
    /// then an `Ok` for each message, in the order of the response.
    Receive {
        transaction: Option<String>,
        queue: String,
        message: Option<Message>,
    },
    /// A row at a database.
    Write {
        transaction: String,
        resource: String,
        row: Row,
    },
    /// `Ok` means committed, `Fail` means rolled back.
    Commit {
        transaction: String,
    },
    Rollback {
        transaction: String,
    },
    /// The start of the process itself. `Ok` means that it serves, `Fail` that it refuses to.
    Start,
}

impl Op {
    pub fn transaction(&self) -> Option<&str> {
        match self {
            Op::Begin { transaction }
            | Op::Write { transaction, .. }
            | Op::Commit { transaction }
            | Op::Rollback { transaction } => Some(transaction),
            Op::Send { transaction, .. } | Op::Receive { transaction, .. } => transaction.as_deref(),
            Op::Start => None,
        }
    }
}

/// A message, as far as a checker needs to know it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Message {
    /// No other message of the queue has this key. A message that is sent on keeps its key.
    pub key: String,
    /// The digest of the whole content. Two messages with the same digest are the same.
    pub digest: u64,
    /// The transaction that sent it, as the message itself says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The key whose messages stay in order in a keyed queue: the order key, or the correlation id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_key: Option<String>,
    /// The value of the message in tokens. Transactions move tokens and never create any.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub tokens: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Row {
    pub key: String,
    /// The transaction that wrote it, as the row itself says.
    pub by: String,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub tokens: i64,
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}
