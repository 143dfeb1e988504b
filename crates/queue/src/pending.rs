//! Pending sends: those that are in the log, but not receivable yet. A later send of the same client, or with the same
//! key, waits behind them (P210).

use handfast_protocol::{Timestamp, Xid};
use sha2::{Digest, Sha256};

use crate::{Load, QueueId};

/// Identifies a client across its sessions, and across epochs (P211).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId(pub u64);

impl ClientId {
    /// `identity` has everything that tells the client from others. Ids are stored, so this must never change.
    pub fn of(identity: &str) -> ClientId {
        ClientId(digest(identity.as_bytes()))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sender {
    pub client: ClientId,
    /// No session of another epoch has this number.
    pub session: u64,
}

/// A change to the pending sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PendingCommand {
    /// Names the sender of the entry's next command. With `reports`, that command prepares a branch whose commit this
    /// session reports before it sends again (P213).
    From { sender: Sender, reports: bool },
    /// The branch may have committed at its database, but is not concluded. Its session's sends no longer pass it
    /// (P213), nor those that an earlier `Pass` has covered (P254).
    Doubt { xid: Xid },
    /// These branches had not committed when the sends with numbers below `below` were logged (P212). Also places the
    /// next sends whose wait has ended.
    Pass { xids: Vec<Xid>, below: u64 },
}

/// The messages of one client or one key in a queue. A collision of ids only makes a send wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    pub queue: QueueId,
    pub id: u64,
}

impl Lane {
    pub fn of_client(queue: QueueId, client: ClientId) -> Lane {
        Lane { queue, id: client.0 }
    }

    /// The sends of transactions that have received from `source`.
    pub fn of_source(queue: QueueId, source: QueueId) -> Lane {
        Lane { queue, id: u64::MAX - u64::from(source.0) }
    }

    pub fn of_key(queue: QueueId, key: &[u8]) -> Lane {
        Lane { queue, id: digest(key) }
    }
}

fn digest(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(*Sha256::digest(bytes).first_chunk().expect("SHA-256 has 32 bytes"))
}

/// The sends of one request or one branch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pending {
    pub sender: Sender,
    /// Sorted, and without duplicates.
    pub lanes: Vec<Lane>,
    /// The branch, while it is prepared or its commit is held (P10).
    pub xid: Option<Xid>,
    pub phase: PendingPhase,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PendingPhase {
    /// The outcome is unknown. Sends with numbers below `passed_below` do not wait for it.
    Prepared { reports: bool, passed_below: u64 },
    /// The messages are in their queues, and wait for the release of their branch (P10).
    Placed,
    /// The sends have committed, and are stored outside their queues. Those of a branch form bundles (P39).
    Waiting { since: Timestamp, is_of_branch: bool, loads: Vec<(QueueId, Load)> },
}
