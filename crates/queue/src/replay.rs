//! The commands and records of replays. An ordered replay hands journaled messages to their consumers again, one at a
//! time and before the backlog (Q62). Every replay counts its messages by the transaction that had received them (Q63).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use handfast_protocol::{GlobalId, ResourceName, Xid};

use crate::orphans::{Decision, LostCommit, SendId};
use crate::tombstone::TombstoneId;
use crate::{MessageKey, QueueId};

/// A change to the ordered replay. The replays of several resources share one order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplayCommand {
    /// From now on, these queues deliver only the replay's messages. If the resource is sealed already, it has lost
    /// replayed commits again, so the messages that follow come before the remaining ones.
    Begin { resource: ResourceName, queues: Vec<QueueId> },
    /// Moves messages from their journals to their queues, and adds them to the replay. Those that are gone are skipped.
    Add { messages: Vec<MessageKey> },
    /// The resource has no more messages to add, so the replay ends with its last message.
    Seal { resource: ResourceName },
    /// Ends the replay. Its remaining messages stay in their queues, behind the backlog.
    Cancel,
    /// Holds the messages that the `lost` commits have sent, and releases those of the commits that the resource has
    /// again (Q79). It needs no replay to be running.
    Senders { resource: ResourceName, lost: Vec<LostCommit>, kept: Vec<GlobalId> },
    /// An operator's decision about messages whose senders the resource has lost (Q81). Others are skipped.
    Decide { resource: ResourceName, messages: Vec<MessageKey>, decision: Decision },
    /// Records the positions of held messages, so that the replay of their senders can change them (Q90).
    Locate { messages: Vec<MessageKey> },
    /// An operator has taken note of orphans that this server no longer has (Q81).
    Accept { resource: ResourceName, sends: Vec<SendId> },
    /// Like `Decide`, for messages that have left a tombstone (Q92).
    DecideGone { resource: ResourceName, messages: Vec<TombstoneId>, decision: Decision },
    /// Sends the notices that the remotes of these messages lack (P231).
    Notify { messages: Vec<TombstoneId> },
}

/// The ordered replay that is running.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OrderedReplay {
    /// Each resource, and whether it is sealed.
    pub resources: BTreeMap<ResourceName, bool>,
    pub queues: BTreeSet<QueueId>,
    /// The numbers of its remaining messages, in the order of delivery. The range that is being filled has no end.
    pub numbers: Vec<Range<u64>>,
    /// The number of its messages that are still in their queues.
    pub waiting: u64,
    /// The first of those.
    pub next: Option<MessageKey>,
    /// The branch that has consumed the previous message, until its databases have committed (P10).
    pub committing: Option<Xid>,
}

const NO_END: u64 = u64::MAX;

impl OrderedReplay {
    /// See [`ReplayCommand::Begin`]. `next` is the number of the next replayed message.
    pub(crate) fn begin(&mut self, resource: ResourceName, next: u64) {
        let at = match self.resources.insert(resource, false) {
            Some(false) => return,
            Some(true) => 0,
            None => self.numbers.len(),
        };
        self.numbers.iter_mut().for_each(|range| range.end = range.end.min(next));
        self.numbers.insert(at, next..NO_END);
    }

    /// Whether more messages can get numbers of this range.
    pub(crate) fn is_filling(&self, range: &Range<u64>) -> bool {
        range.end == NO_END && !self.is_sealed()
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.resources.values().all(|is_sealed| *is_sealed)
    }
}

/// Marks a message that has returned from its queue's journal, until it is consumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplayMark {
    /// The transaction that had received the message, and the queue.
    pub transaction: GlobalId,
    pub queue: QueueId,
    /// Counts all replayed messages of the server.
    pub number: u64,
}

/// How many of the messages that one transaction had received from one queue have returned there, and how many of those
/// a transaction with other resources has consumed again. One that is destroyed in another way no longer counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReplayCounts {
    pub returned: u64,
    pub consumed: u64,
    /// The orphans and dead letters that an operator has discarded. They do not count as returned.
    pub discarded: u64,
}
