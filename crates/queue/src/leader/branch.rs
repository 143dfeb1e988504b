//! An active branch: the uncommitted work of one transaction, held only in memory. A commit or prepare makes it
//! durable.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{ConnectionId, MessageId, ProducerName, Timestamp, UserId, Xid};

use super::failures::Consumer;
use super::keyed::BranchKeys;
use super::limits::{
    ACKNOWLEDGMENT_BYTES, BRANCH_BYTES, HEADER_BYTES_MIN, PART_SLACK_BYTES, RECEIVE_ENCODED_BYTES, SEND_BYTES,
    STAGED_RECORD_BYTES, TRANSACTION_BYTES_MAX, WORK_BYTES_MAX,
};
use super::reply_marks::ReplyMarks;
use super::reserved_ids::ReservedIds;
use super::waiting::WaitId;
use crate::limits::INLINE_BODY_BYTES_MAX;
use crate::state::EarlierSend;
use crate::{
    Blame, Body, BodyId, Load, Loads, MessageKey, Once, OutgoingMessage, QueueId, Sender, StageId, StoredMessage, Work,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BranchId(pub u64);

/// ```text
/// Active --end--> Ended --resolved--> gone      (the local coordinator proposes the command)
///   |  \--xa_end--> Idle --commit, prepare--> Deciding --applied--> gone    (the leader proposes the command)
///   |               |
///   \---------------+--rollback, timeout--> gone; a disconnect rolls back an active branch, but not an idle one
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Active,
    /// Every association with the branch has ended. It waits for its coordinator, or for a join that makes it active.
    Idle,
    Ended,
    Deciding,
    /// Rolled back, but its messages stay locked until its coordinator releases them (P128, P136).
    Held,
}

#[derive(Debug, Clone)]
pub(super) struct LiveBranch {
    pub xid: Xid,
    /// The user who started the branch. No other user may add work to it (S8).
    pub user: UserId,
    /// The connections that are associated with the branch. The loss of one rolls it back (P101).
    pub connections: BTreeSet<ConnectionId>,
    pub started_at: Timestamp,
    pub deadline: Timestamp,
    pub phase: Phase,
    /// The branch's locks, per queue.
    pub receives: BTreeMap<QueueId, BTreeSet<MessageKey>>,
    /// The keys of these messages, per queue.
    pub keys: BTreeMap<QueueId, BranchKeys>,
    pub consumer: Consumer,
    /// Whether a rollback only leads to [`Phase::Held`].
    pub holds_messages: bool,
    /// The blame of the rollback that has led there.
    pub held_blame: Option<Blame>,
    /// For each queue, the connection through which the branch last received.
    pub readers: BTreeMap<QueueId, ConnectionId>,
    /// The out-of-line bodies that the branch's sends reference. They are deleted on rollback.
    pub bodies: Vec<BodyId>,
    /// The branch's waiting receives.
    pub waits: BTreeSet<WaitId>,
    /// The earliest expiry time among the branch's sends.
    pub expires: Option<Timestamp>,
    /// The branch's charge against the memory budget, excluding staged parts in flight.
    pub charge: usize,
    /// The branch's charge against the staging budget.
    pub staged_charge: usize,
    /// The branch's sends to and receives from queues that have a quota.
    pub sent: Loads,
    pub taken: Loads,
    /// The branch's sends to the queues of remotes.
    pub outgoing_load: Loads,
    pub marks: ReplyMarks,
    /// Who has sent first.
    pub sender: Option<Sender>,
    /// The branch's sends with idempotency keys (Q50). The staging budget bounds them.
    pub idempotent_sends: BTreeMap<ProducerName, EarlierSend>,
    /// The send rows with which each of those keys was sent (P252).
    pub idempotent_rows: BTreeSet<(ProducerName, Option<NonZeroU32>)>,
    /// For each committed message that the branch repeats, the id of its own, which the client does not know (Q80).
    pub repetitions: BTreeMap<MessageId, MessageId>,
    pub reserved_ids: Option<Box<ReservedIds>>,
    /// The sends of other users' dependents, which `user` may not discard (Q60). The staging budget bounds them.
    pub sent_by_others: BTreeSet<MessageId>,
    /// Received messages that the branch moves to other queues (Q9).
    pub moved: BTreeSet<MessageKey>,
    /// Whether the branch has received a message whose replay discards sends (Q61).
    pub discards_sends: bool,
    /// Whether a receive has ended early to keep such a message alone.
    pub is_full: bool,
    sends: Vec<OutgoingMessage>,
    sends_bytes: usize,
    /// The number of bytes that the commit will write to journals and as acknowledgments.
    journaled: usize,
    /// Receives that are not staged yet.
    pub received: Vec<MessageKey>,
    /// The id under which work is staged if it outgrows one log entry (P26).
    stage: StageId,
    /// The number of staged parts.
    parts: u32,
}

/// A part of a branch's work to stage. `charge` counts against the memory budget until the part is applied.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub stage: StageId,
    pub part: u32,
    pub work: Work,
    pub charge: usize,
}

impl Phase {
    /// Whether no commit or prepare is in flight, so that the branch can still roll back or time out (D6).
    pub fn is_undecided(self) -> bool {
        match self {
            Phase::Active | Phase::Idle => true,
            Phase::Ended | Phase::Deciding | Phase::Held => false,
        }
    }
}

impl LiveBranch {
    pub fn new(xid: Xid, user: UserId, started_at: Timestamp, deadline: Timestamp, stage: StageId) -> LiveBranch {
        LiveBranch {
            xid,
            user,
            connections: BTreeSet::new(),
            started_at,
            deadline,
            phase: Phase::Active,
            receives: BTreeMap::new(),
            keys: BTreeMap::new(),
            consumer: Consumer::new(user),
            holds_messages: false,
            held_blame: None,
            readers: BTreeMap::new(),
            bodies: Vec::new(),
            waits: BTreeSet::new(),
            expires: None,
            charge: BRANCH_BYTES,
            staged_charge: 0,
            sent: Loads::default(),
            taken: Loads::default(),
            outgoing_load: Loads::default(),
            marks: ReplyMarks::default(),
            sender: None,
            idempotent_sends: BTreeMap::new(),
            idempotent_rows: BTreeSet::new(),
            repetitions: BTreeMap::new(),
            reserved_ids: None,
            sent_by_others: BTreeSet::new(),
            moved: BTreeSet::new(),
            discards_sends: false,
            is_full: false,
            sends: Vec::new(),
            sends_bytes: 0,
            journaled: 0,
            received: Vec::new(),
            stage,
            parts: 0,
        }
    }

    /// Whether the branch has no sends or receives. Its prepare is then read-only, and its commit needs no command.
    pub fn is_empty(&self) -> bool {
        self.sends.is_empty() && self.receives.is_empty() && self.parts == 0
    }

    pub fn has_received(&self) -> bool {
        !self.receives.is_empty()
    }

    /// Whether the message may join those that the branch has. One whose replay discards sends stays alone (Q61).
    pub fn admits(&self, queue: QueueId, message: &StoredMessage) -> bool {
        !(self.has_received() && (self.discards_sends || message.discards_sends(queue))) || is(Mutant::BatchesReplayed)
    }

    pub fn add_send(&mut self, message: OutgoingMessage) {
        if let Some(reserved) = &mut self.reserved_ids {
            reserved.mark_used(message.id);
        }
        self.sends_bytes += send_bytes(&message);
        self.sends.push(message);
    }

    /// Takes those of the sends that are not staged yet, and leaves the others in `ids`.
    pub fn discard_sends(&mut self, ids: &mut BTreeSet<MessageId>) -> Vec<OutgoingMessage> {
        self.idempotent_sends.retain(|_, send| !send.ids.iter().any(|id| ids.contains(id)));
        let repetitions = Vec::from_iter(ids.iter().filter_map(|id| self.repetitions.remove(id)));
        ids.extend(repetitions.into_iter().filter(|id| !self.sent_by_others.contains(id)));
        let discarded = OutgoingMessage::extract(&mut self.sends, ids);
        let bytes: usize = discarded.iter().map(send_bytes).sum();
        self.sends_bytes -= bytes;
        self.charge -= bytes;
        discarded
    }

    pub fn undo_sends(&mut self, rows: &BTreeSet<u32>) {
        OutgoingMessage::undo(&mut self.sends, rows);
    }

    pub fn add_receive(&mut self, key: MessageKey, by: ConnectionId) {
        self.readers.insert(key.queue, by);
        let new = self.receives.entry(key.queue).or_default().insert(key);
        assert!(new, "{key:?} was handed to one branch twice");
        self.received.push(key);
    }

    /// The capacity that the branch needs in the queue: its sends minus its receives.
    pub fn net(&self, queue: QueueId) -> Load {
        self.sent.of(queue).without(self.taken.of(queue))
    }

    /// Like [`LiveBranch::net`], after also sending `more`.
    pub fn net_with(&self, queue: QueueId, more: Load) -> Load {
        (self.sent.of(queue) + more).without(self.taken.of(queue))
    }

    /// Returns the number of the queue's messages that the branch holds.
    pub fn held_on(&self, queue: QueueId) -> usize {
        self.receives.get(&queue).map_or(0, BTreeSet::len)
    }

    pub fn locked(&self) -> impl Iterator<Item = MessageKey> {
        self.receives.values().flatten().copied()
    }

    /// Returns the stage id, if any work was staged.
    pub fn stage(&self) -> Option<StageId> {
        (self.parts > 0).then_some(self.stage)
    }

    /// Records a receive of `size` bytes from a queue with a journal. The commit copies the whole message to the
    /// journal, unless its body is stored out of line.
    pub fn will_journal(&mut self, size: u64) {
        self.journaled += usize::try_from(size).unwrap_or(usize::MAX).min(INLINE_BODY_BYTES_MAX);
    }

    /// Records a receive whose commit may write an acknowledgment.
    pub fn will_acknowledge(&mut self) {
        self.journaled += ACKNOWLEDGMENT_BYTES;
    }

    /// Reverses [`LiveBranch::will_journal`] for a message that the branch moves, since moved messages are not
    /// journaled.
    pub fn will_not_journal(&mut self, size: u64) {
        let bytes = usize::try_from(size).unwrap_or(usize::MAX).min(INLINE_BODY_BYTES_MAX);
        self.journaled = self.journaled.saturating_sub(bytes);
    }

    /// Whether the branch can receive another message. Journaled receives leave headroom, so that the branch can still
    /// send or move a message.
    pub fn can_receive(&self) -> bool {
        let headroom = if self.journaled > 0 { 8 * INLINE_BODY_BYTES_MAX } else { 0 };
        self.size_with((self.waits.len() + 1) * RECEIVE_ENCODED_BYTES + headroom) <= TRANSACTION_BYTES_MAX
    }

    /// The size in a log entry of the work that is not staged yet.
    fn work_bytes(&self) -> usize {
        self.sends_bytes + self.received.len() * RECEIVE_ENCODED_BYTES
    }

    /// Whether the work that is not staged yet is too much for one log entry.
    pub fn outgrows(&self, work_bytes_max: usize) -> bool {
        self.work_bytes() > work_bytes_max
    }

    /// Returns the size of the branch's work plus `more`, for comparison with the transaction limit.
    pub fn size_with(&self, more: usize) -> usize {
        self.parts as usize * (WORK_BYTES_MAX - PART_SLACK_BYTES) + self.work_bytes() + self.journaled + more
    }

    /// Takes the work that is not staged yet, together with the stage id. The branch keeps its locks.
    pub fn take_work(&mut self) -> Work {
        self.sends_bytes = 0;
        Work {
            sends: std::mem::take(&mut self.sends),
            receives: std::mem::take(&mut self.received),
            stage: self.stage(),
        }
    }

    /// Takes the next part to stage: as many sends as fit into one log entry, and at least one. The part with the last
    /// send also carries the receives.
    pub fn take_part(&mut self, work_bytes_max: usize) -> Part {
        let mut bytes = 0;
        let fits = |message: &&OutgoingMessage| {
            let is_first = bytes == 0;
            bytes += send_bytes(message);
            is_first || bytes <= work_bytes_max
        };
        let count = self.sends.iter().take_while(fits).count();
        let rest = self.sends.split_off(count);
        let sends = std::mem::replace(&mut self.sends, rest);
        let charge = sends.iter().map(send_bytes).sum();
        self.sends_bytes -= charge;
        self.charge -= charge;
        let receives = if self.sends.is_empty() { std::mem::take(&mut self.received) } else { Vec::new() };
        assert!(!sends.is_empty() || !receives.is_empty(), "a part that carries nothing would be taken for ever");
        let part = self.parts;
        self.parts += 1;
        Part { stage: self.stage, part, work: Work { sends, receives, stage: None }, charge }
    }
}

/// Returns the size of a send in memory, which approximates its size in a log entry.
pub(super) fn send_bytes(message: &OutgoingMessage) -> usize {
    let inline = match (&message.moved, &message.body) {
        // The commit writes the whole message, unless its body is stored out of line.
        (Some(moved), _) => {
            let whole = usize::try_from(moved.size).unwrap_or(usize::MAX).min(INLINE_BODY_BYTES_MAX);
            whole + moved.rejected.as_ref().map_or(0, String::len)
        }
        (None, Body::Inline(bytes)) => bytes.len(),
        (None, Body::Apart { .. }) => 0,
    };
    let more = message.more.as_ref().map(|more| {
        more.order_key.as_ref().map_or(0, String::len)
            + more.options.size()
            + more.once.as_deref().map_or(0, once_bytes)
    });
    let addressee = message.more.as_ref().and_then(|more| more.addressee.as_ref());
    envelope_bytes(&message.properties) + more.unwrap_or(0) + addressee.map_or(0, |name| name.as_str().len()) + inline
}

/// The size that an idempotency key adds to a message. The commit writes the key into two records.
pub(super) fn once_bytes(once: &Once) -> usize {
    SEND_BYTES + 2 * once.id.as_str().len()
}

/// The size of a send without its body.
pub(super) fn envelope_bytes(properties: &handfast_protocol::Properties) -> usize {
    let headers = properties.extension.iter().map(|(name, value)| name.len() + value.len());
    let extension: usize = headers.map(|bytes| bytes.max(HEADER_BYTES_MIN)).sum();
    let response_queue_bytes = properties.response_queue.as_ref().map_or(0, |name| name.as_str().len());
    SEND_BYTES + properties.label.len() + properties.correlation_id.len() + response_queue_bytes + extension
}

/// Returns the charge for a staged record of `bytes`.
pub(super) fn staged_bytes(bytes: usize) -> usize {
    bytes.max(STAGED_RECORD_BYTES)
}
