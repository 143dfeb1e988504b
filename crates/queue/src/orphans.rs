//! Orphans: messages whose sender's commit a database has lost, and that no replay will repeat. The state holds every
//! message of a lost sender (Q79), and a [`ReplayPlan`] tells the orphans among them from the others (P216).

use std::collections::{BTreeMap, BTreeSet};

use handfast_mutants::{Mutant, is};
use handfast_protocol::{CoordinatorId, GlobalId, ResourceName, RowDigest};
use uuid::Uuid;

use crate::leader::{HeldMessage, Replayable};
use crate::{MessageKey, QueueId, QueueKey};

/// A transaction's id without its incarnation. The sequences of an epoch start at a random number (P1), so two
/// transactions differ in these parts. A coordinator can report only its own as lost (P230).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SenderId {
    pub coordinator: CoordinatorId,
    pub epoch: u64,
    pub sequence: u64,
}

impl SenderId {
    /// Stands for a replay whose transaction was not recorded. It is never lost.
    pub(crate) const UNKNOWN: SenderId = SenderId { coordinator: CoordinatorId(Uuid::nil()), epoch: 0, sequence: 0 };
}

impl From<GlobalId> for SenderId {
    fn from(GlobalId { coordinator, epoch, sequence, .. }: GlobalId) -> SenderId {
        SenderId { coordinator, epoch, sequence }
    }
}

/// The transaction with other resources that has sent a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SentBy {
    pub sender: SenderId,
    pub sent: Sent,
}

/// Which of its sender's sends a message is, or stems from. The numbers are the ordinals of message ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sent {
    Message(u64),
    Row(RowDigest),
    /// The sender's replay has sent it in place `of` a different message, which may have had an effect (Q90).
    Replacement {
        ordinal: u64,
        of: Option<u64>,
    },
    /// A transaction without a database has made it of messages with different marks (Q93).
    Batch,
    /// A move, or a reply to a temporary queue.
    Unlisted,
}

impl Sent {
    pub fn id(self) -> Option<SendId> {
        match self {
            Sent::Message(ordinal) | Sent::Replacement { ordinal, .. } => Some(SendId::Message(ordinal)),
            Sent::Row(row) => Some(SendId::Row(row)),
            Sent::Batch | Sent::Unlisted => None,
        }
    }
}

/// Names a send, also when another commit repeats it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SendId {
    Message(u64),
    Row(RowDigest),
}

/// A send in the record of its commit (Q78).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListedSend {
    pub queue: QueueId,
    pub ordinal: u64,
    pub row: Option<RowDigest>,
    /// `None` if no replay can compare it.
    pub checksum: Option<u32>,
}

impl ListedSend {
    pub fn id(&self) -> SendId {
        self.row.map_or(SendId::Message(self.ordinal), SendId::Row)
    }

    pub fn sent(&self) -> Sent {
        self.row.map_or(Sent::Message(self.ordinal), Sent::Row)
    }
}

/// What has happened to a send since its commit. Most sends have no such record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct SendRecord {
    /// The last commit that has made it again: a replay, a repetition with its idempotency key, or an outbox's batch.
    pub repeated_by: Option<SenderId>,
    pub state: SendState,
    /// The position of its message when the last replay began.
    pub place: Option<MessageKey>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum SendState {
    #[default]
    Open,
    /// A replacement is held for it.
    Changed,
    /// A different message has been sent in its place, so its own is not needed.
    Superseded,
    /// An operator has delivered it, or has taken note that it was consumed.
    Accepted,
    /// An operator has discarded it before it had a lasting effect, so a repetition is sent.
    Discarded,
}

/// A commit that a database has lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostCommit {
    pub id: GlobalId,
    /// The number of messages that it had received from each queue. It is empty if they are unknown.
    pub received: Vec<(QueueId, u32)>,
}

impl LostCommit {
    pub fn new(id: GlobalId, received: Option<&[(u32, u32)]>) -> LostCommit {
        let received = received.into_iter().flatten().map(|(queue, count)| (QueueId(*queue), *count)).collect();
        LostCommit { id, received }
    }
}

/// The record of a lost commit, by which its messages are held.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostSender {
    pub commit: LostCommit,
    /// The databases that have lost it.
    pub resources: BTreeSet<ResourceName>,
    /// The transaction that has consumed the last of its messages again. It counts as the sender from then on (Q80).
    pub repeated_by: Option<SenderId>,
    /// The number of the first record that lists its sends, once an ordered replay compares with them (Q90).
    pub receipt: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    Deliver,
    Discard,
}

impl Decision {
    pub(crate) fn discard_if(discards: bool) -> Decision {
        if discards { Decision::Discard } else { Decision::Deliver }
    }
}

/// What a replay does for a lost commit. The sends of the first two are no orphans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SenderFate {
    Replayed,
    /// A later replay repeats it, however the orphans before it are decided.
    Postponed,
    /// It had received only orphans, and is replayed if they are delivered.
    ReceivedOrphans,
    /// Only some of its messages are replayed, and nothing tells which of them has caused a send.
    PartlyReplayed,
    /// Messages that it had received are not in the journal. It may have moved them, and they are then its sends.
    MissingMessages,
    NotReplayable,
}

impl SenderFate {
    fn leaves_orphans(self) -> bool {
        !matches!(self, SenderFate::Replayed | SenderFate::Postponed)
    }
}

/// Why a message is an orphan. The manual explains each under the name that [`Cause::name`] gives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    NotReplayable,
    ReceivedOrphan,
    PartlyReplayed,
    MissingMessages,
    MixedBatch,
    OutboxRow,
    OtherServer,
    NotRepeated,
    Changed,
    Replacement,
}

impl Cause {
    pub fn name(self) -> &'static str {
        match self {
            Cause::NotReplayable => "not-replayable",
            Cause::ReceivedOrphan => "received-orphan",
            Cause::PartlyReplayed => "partly-replayed",
            Cause::MissingMessages => "missing-messages",
            Cause::MixedBatch => "mixed-batch",
            Cause::OutboxRow => "outbox-row",
            Cause::OtherServer => "other-server",
            Cause::NotRepeated => "not-repeated",
            Cause::Changed => "changed",
            Cause::Replacement => "replacement",
        }
    }
}

/// Selects the messages of one database's replay. It takes the commits in their order, so a sender precedes its
/// consumers.
#[derive(Debug, Default)]
pub struct ReplayPlan {
    fates: BTreeMap<GlobalId, SenderFate>,
    /// The keys of which a message stays in the journal.
    blocked: BTreeSet<QueueKey>,
    /// Whether a lost commit had received messages, so that a handler runs again.
    has_handlers: bool,
    /// The lost commits that had received only at another server, so that their replay is not compared here.
    pub received_elsewhere: BTreeSet<GlobalId>,
    /// Whether any server has messages left to replay.
    pub awaits_replay: bool,
    /// The number of messages that stay in their journals.
    pub withheld: u64,
    /// The number of orphans among them that a waiting message of their key would pass.
    pub passed: u64,
    /// The databases that have lost the senders of those messages.
    pub awaited: BTreeSet<ResourceName>,
}

impl ReplayPlan {
    fn fate(&self, sender: GlobalId) -> SenderFate {
        self.fates.get(&sender).copied().unwrap_or(SenderFate::NotReplayable)
    }

    /// Why the message is an orphan. `None` if a replay will release it.
    pub fn cause(&self, held: &HeldMessage) -> Option<Cause> {
        let of_sender = match self.fate(held.sender) {
            SenderFate::Replayed | SenderFate::Postponed => None,
            SenderFate::ReceivedOrphans => Some(Cause::ReceivedOrphan),
            SenderFate::PartlyReplayed => Some(Cause::PartlyReplayed),
            SenderFate::MissingMessages => Some(Cause::MissingMessages),
            SenderFate::NotReplayable if self.received_elsewhere.contains(&held.sender) => Some(Cause::OtherServer),
            SenderFate::NotReplayable => Some(Cause::NotReplayable),
        };
        match held.sent {
            Sent::Replacement { .. } => Some(Cause::Replacement),
            Sent::Message(_) if held.is_changed => Some(Cause::Changed),
            Sent::Message(_) if held.is_sender_replayed => Some(Cause::NotRepeated),
            Sent::Row(_) if self.has_handlers => of_sender.and(Some(Cause::OutboxRow)),
            Sent::Batch if held.is_sender_replayed => Some(Cause::MixedBatch),
            Sent::Batch => of_sender.and(Some(Cause::MixedBatch)),
            _ => of_sender,
        }
    }

    /// Whether a decision about all orphans includes this one.
    pub fn is_decided_with_all(&self, held: &HeldMessage, decision: Decision) -> bool {
        let Some(cause) = self.cause(held) else { return false };
        match (decision, cause) {
            // It waits for the replay of its sender, whose own messages are delivered.
            (Decision::Deliver, Cause::ReceivedOrphan) => false,
            // Only the operator can tell which version is right.
            (_, Cause::Changed | Cause::Replacement) => false,
            (Decision::Deliver, Cause::NotRepeated) => held.has_effect(),
            // Until then, such an orphan keeps the replay from repeating its work.
            (Decision::Deliver, Cause::OutboxRow | Cause::OtherServer) => held.has_effect() && !self.awaits_replay,
            (Decision::Deliver, _) => true,
            (Decision::Discard, Cause::MissingMessages | Cause::PartlyReplayed | Cause::MixedBatch) => false,
            // The operator must undo the work of a consumed orphan, and this list is all that tells of it.
            (Decision::Discard, _) => !held.has_effect(),
        }
    }

    /// Counts the consumed orphans whose work a replay may repeat, because it sends them again without a comparison.
    pub fn count_repeatable(&self, held: &[HeldMessage]) -> usize {
        let is_uncompared = |it: &HeldMessage| matches!(self.cause(it), Some(Cause::OutboxRow | Cause::OtherServer));
        let may_follow = held.iter().any(is_uncompared);
        let follows = |it: &HeldMessage| may_follow && self.cause(it) == Some(Cause::ReceivedOrphan);
        held.iter().filter(|it| (it.has_effect() || it.is_forwarded) && (is_uncompared(it) || follows(it))).count()
    }

    /// Adds a reported commit that the database has again.
    pub fn add_kept(&mut self, id: GlobalId) {
        self.fates.insert(id, SenderFate::Replayed);
    }

    /// Adds a lost commit, and returns those of its journaled messages that are replayed now.
    pub fn add(&mut self, commit: &LostCommit, found: &[Replayable]) -> Vec<MessageKey> {
        let (mut replayed, mut has_orphans, mut has_others, mut waits) = (Vec::new(), false, false, false);
        let (mut follows_missing, mut accounted) = (false, 0);
        for Replayable { queue, transactions, journaled, waiting_keys, .. } in found {
            let (places, counts) = &transactions[&commit.id];
            has_others |= counts.returned > 0;
            accounted += places.len() as u64 + counts.returned + counts.discarded;
            for place in places {
                let (hash, sender) = &journaled[place];
                let key = hash.map(|hash| QueueKey { queue: *queue, hash });
                // A sender that is not in the plan yet is lost at another database, or has been replayed and lost again.
                let fate = sender.as_ref().map_or(SenderFate::Replayed, |sender| {
                    self.fates.get(&sender.commit.id).copied().unwrap_or(SenderFate::Postponed)
                });
                has_orphans |= fate.leaves_orphans();
                self.passed += u64::from(fate.leaves_orphans() && hash.is_some_and(|it| waiting_keys.contains(&it)));
                has_others |= !fate.leaves_orphans() || fate == SenderFate::PartlyReplayed;
                follows_missing |= fate == SenderFate::MissingMessages;
                let is_behind = key.is_some_and(|key| self.blocked.contains(&key)) && !is(Mutant::ReplaysPastOrphans);
                if fate == SenderFate::Replayed && !is_behind {
                    replayed.push(*place);
                } else {
                    (waits, self.withheld) = (true, self.withheld + 1);
                    self.blocked.extend(key);
                    self.awaited.extend(sender.iter().flat_map(|sender| sender.resources.iter().cloned()));
                }
            }
        }
        let is_found = |(queue, count): &(QueueId, u32)| {
            let of_queue = found.iter().find(|it| it.queue == *queue).map(|it| &it.transactions[&commit.id]);
            of_queue.is_some_and(|(places, counts)| places.len() as u64 + counts.returned >= u64::from(*count))
        };
        let is_whole = !commit.received.is_empty() && commit.received.iter().all(is_found);
        let received: u64 = commit.received.iter().map(|(_, count)| u64::from(*count)).sum();
        let fate = match is_whole {
            true if !waits => SenderFate::Replayed,
            true if !has_orphans => SenderFate::Postponed,
            _ if has_others => SenderFate::PartlyReplayed,
            _ if follows_missing || accounted < received => SenderFate::MissingMessages,
            true => SenderFate::ReceivedOrphans,
            false => SenderFate::NotReplayable,
        };
        self.fates.insert(commit.id, fate);
        self.has_handlers |= received > 0;
        self.awaits_replay |= waits || !replayed.is_empty();
        replayed
    }
}
