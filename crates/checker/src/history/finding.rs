//! Findings of the final audit, which runs after all faults have stopped.

use serde::{Deserialize, Serialize};

use super::{Message, Outcome, Row};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Finding {
    /// A queue, in its order. `held`: messages that are locked or in doubt.
    Queue { queue: String, messages: Vec<Message>, held: u64 },
    DeadLetters {
        #[serde(rename = "letters")]
        dead_letters: Vec<DeadLetter>,
    },
    /// The messages that were received from a queue with a journal.
    Journal { queue: String, messages: Vec<Journaled> },
    /// The keys that the process lists for a keyed queue.
    Keys { queue: String, keys: Vec<ListedKey> },
    /// The copies that a subscriber has got from a topic. Those that are not dead letters are in the queue's order.
    Copies { topic: String, queue: String, copies: Vec<Copied> },
    /// The table of a database. The rows are in the order in which they came.
    Rows { resource: String, rows: Vec<Row> },
    /// Branches that are still prepared at the process, and branches that still hold something there.
    Branches { prepared: Vec<String>, holding: Vec<String> },
    /// The transactions that the process's coordinator has not ended, and those that it reports as had a heuristic
    /// outcome.
    Transactions { open: Vec<String>, heuristic: Vec<String> },
    /// The outcome that the process's coordinator reports for a transaction.
    Outcome { transaction: String, outcome: Known },
    /// The process's counters of a queue, and the result of a scan of that queue.
    Counted { queue: String, counted: Size, recounted: Size },
    /// The process's log: the numbers of its first and last entry, and the count of entries. `digest` is that of the process's
    /// state, `replayed` that of an empty state after all entries were applied to it.
    Log { first: u64, last: u64, entries: u64, digest: u64, replayed: u64 },
    /// The process has read a directory that another version wrote. `digest` is that of its content as read, `written` that of
    /// its content as written.
    Upgraded { from: String, digest: u64, written: u64 },
    /// A user sent a request after losing the permission for it.
    #[serde(rename = "unentitled")]
    Unauthorized { user: String, request: String, refused: bool },
    /// An entry of the process's log has made a change that the audit log must have. `recorded`: the same entry has
    /// written its record.
    Change { entry: u64, action: String, recorded: bool },
    /// An invariant of the process's own state does not hold.
    Broken { what: String },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeadLetter {
    pub message: Message,
    /// The queue from which the message was dead-lettered.
    pub queue: String,
    pub reason: String,
    /// When the message was dead-lettered, and when it was due to expire, if ever. Both are in milliseconds on the
    /// queue manager's clock.
    #[serde(rename = "died_at")]
    pub dead_lettered_at: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Journaled {
    pub message: Message,
    /// The transaction that received it.
    pub transaction: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Copied {
    /// The key of the original.
    pub key: String,
    pub id: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dead: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListedKey {
    pub key: String,
    pub messages: u64,
    /// Why the key's first message cannot be received, if it cannot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Size {
    pub messages: u64,
    pub bytes: u64,
}

/// What a coordinator reports about a transaction's outcome.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Known {
    Ended(Outcome),
    Heuristic,
    /// The transaction is still open or its outcome is unknown. The text is the coordinator's response.
    Open(String),
    /// It ended too long ago to be remembered (P20).
    Forgotten,
}
