//! The storage keys of all queue manager records. `docs/internals/formats.md` has the layout, value and lifetime of each.
//!
//! Integers are big-endian, so byte order matches key order. Values start with a version byte. Prefixes are persisted
//! and must never be reused. Prefixes 20 to 5f belong to the queue manager; the other prefixes in `State` belong to the
//! coordinator and the enclosing state machine.

use bytes::{BufMut, Bytes};
use handfast_protocol::{
    Bqual, CoordinatorId, GlobalId, Gtrid, MessageId, Priority, ProducerName, RemoteName, RowDigest, Timestamp, Xid,
};
use handfast_store::Family;
use uuid::Uuid;

use super::arrivals::StreamKey;
use super::empty_ranges::PRIORITY_LEVELS;
use super::rings::RingKind;
use crate::orphans::{SendId, SenderId};
use crate::tombstone::TombstoneId;
use crate::topic::SubscriptionId;
use crate::{BodyId, GroupId, KeyHash, MessageKey, QueueId, QueueKey, StageId, Turn};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Message(MessageKey),
    BodyPart(BodyId, u32),
    Meta,
    Queue(QueueId),
    Counters(QueueId),
    Status(MessageKey),
    Time(Timestamp, MessageKey),
    Place(MessageId),
    PlaceAt(MessageId, MessageKey),
    Branch(Xid),
    Held(Xid),
    Stage(StageId, u32),
    StagedBody(BodyId),
    Producer(ProducerName),
    ProducerResult(ProducerName, u64),
    Leadership,
    Remote(RemoteName),
    Outgoing(QueueId),
    Stream(StreamKey),
    Refusal(StreamKey, u64),
    ReturnQueue(QueueId, RemoteName),
    Generated,
    HeldKeys(Xid),
    Temporary,
    Group(GroupId),
    Front(QueueKey),
    Follower(QueueKey, Turn),
    First(MessageKey),
    Idempotency(ProducerName),
    IdempotencyTime(Timestamp, ProducerName),
    Subscription(SubscriptionId),
    References(BodyId),
    DeadLetterChoice(QueueId),
    RemoteTopic(QueueId),
    Replays,
    ReplayOrder(u64),
    ReplayCounts(GlobalId, QueueId),
    ReplaySlot(u64),
    NextPending,
    Pending(u64),
    WaitingSends(u64),
    LostSenders,
    LostSender(SenderId),
    Send(SendId),
    Appended(QueueKey),
    Receipt(u64),
    Foreign(Xid),
    Tombstone(TombstoneId),
    SentRow(RowDigest),
    Slot(RingKind, u64),
    HeldAtRemote(MessageId),
    LostInputs(u64),
}

/// The prefix byte of each kind of key in [`Family::State`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum KeyKind {
    Meta = 0x20,
    Queue = 0x21,
    Counters = 0x22,
    Status = 0x23,
    Time = 0x24,
    Place = 0x25,
    Branch = 0x26,
    Held = 0x27,
    Stage = 0x28,
    StagedBody = 0x29,
    Producer = 0x2a,
    ProducerResult = 0x2b,
    Remote = 0x2c,
    Outgoing = 0x2d,
    Stream = 0x2e,
    Refusal = 0x2f,
    ReturnQueue = 0x30,
    Generated = 0x34,
    HeldKeys = 0x35,
    Temporary = 0x36,
    Group = 0x39,
    Front = 0x3a,
    First = 0x3b,
    Idempotency = 0x3c,
    IdempotencyTime = 0x3d,
    Subscription = 0x3e,
    References = 0x3f,
    DeadLetterChoice = 0x40,
    RemoteTopic = 0x41,
    Replays = 0x42,
    ReplayOrder = 0x43,
    ReplayCounts = 0x44,
    ReplaySlot = 0x45,
    FirstAt = 0x46,
    Pending = 0x48,
    WaitingSends = 0x49,
    LostSender = 0x4c,
    Send = 0x4d,
    Appended = 0x4e,
    Receipt = 0x4f,
    Foreign = 0x50,
    Tombstone = 0x51,
    SentRow = 0x52,
    Slot = 0x53,
    HeldAtRemote = 0x54,
    LostInputs = 0x55,
}

impl KeyKind {
    pub(crate) const ALL: &[KeyKind] = &[
        KeyKind::Meta,
        KeyKind::Queue,
        KeyKind::Counters,
        KeyKind::Status,
        KeyKind::Time,
        KeyKind::Place,
        KeyKind::Branch,
        KeyKind::Held,
        KeyKind::Stage,
        KeyKind::StagedBody,
        KeyKind::Producer,
        KeyKind::ProducerResult,
        KeyKind::Remote,
        KeyKind::Outgoing,
        KeyKind::Stream,
        KeyKind::Refusal,
        KeyKind::ReturnQueue,
        KeyKind::Generated,
        KeyKind::HeldKeys,
        KeyKind::Temporary,
        KeyKind::Group,
        KeyKind::Front,
        KeyKind::First,
        KeyKind::Idempotency,
        KeyKind::IdempotencyTime,
        KeyKind::Subscription,
        KeyKind::References,
        KeyKind::DeadLetterChoice,
        KeyKind::RemoteTopic,
        KeyKind::Replays,
        KeyKind::ReplayOrder,
        KeyKind::ReplayCounts,
        KeyKind::ReplaySlot,
        KeyKind::FirstAt,
        KeyKind::Pending,
        KeyKind::WaitingSends,
        KeyKind::LostSender,
        KeyKind::Send,
        KeyKind::Appended,
        KeyKind::Receipt,
        KeyKind::Foreign,
        KeyKind::Tombstone,
        KeyKind::SentRow,
        KeyKind::Slot,
        KeyKind::HeldAtRemote,
        KeyKind::LostInputs,
    ];

    /// The half-open range of all keys of this kind.
    pub(crate) fn range(self) -> ([u8; 1], [u8; 1]) {
        ([self as u8], [self as u8 + 1])
    }
}

impl Key {
    pub(crate) fn family(&self) -> Family {
        match self {
            Key::Message(_) => Family::Messages,
            Key::BodyPart(..) => Family::Bodies,
            Key::Meta
            | Key::Queue(_)
            | Key::Counters(_)
            | Key::Status(_)
            | Key::Time(..)
            | Key::Place(_)
            | Key::PlaceAt(..)
            | Key::Branch(_)
            | Key::Held(_)
            | Key::Foreign(_)
            | Key::NextPending
            | Key::Pending(_)
            | Key::WaitingSends(_)
            | Key::LostSenders
            | Key::LostSender(_)
            | Key::Send(_)
            | Key::Appended(_)
            | Key::Receipt(_)
            | Key::Tombstone(_)
            | Key::SentRow(_)
            | Key::Slot(..)
            | Key::HeldAtRemote(_)
            | Key::LostInputs(_)
            | Key::Stage(..)
            | Key::StagedBody(_)
            | Key::Producer(_)
            | Key::ProducerResult(..)
            | Key::Leadership
            | Key::Remote(_)
            | Key::Outgoing(_)
            | Key::Stream(_)
            | Key::Refusal(..)
            | Key::ReturnQueue(..)
            | Key::Generated
            | Key::HeldKeys(_)
            | Key::Temporary
            | Key::Group(_)
            | Key::Front(_)
            | Key::Follower(..)
            | Key::First(..)
            | Key::Subscription(_)
            | Key::References(_)
            | Key::DeadLetterChoice(_)
            | Key::RemoteTopic(_)
            | Key::Replays
            | Key::ReplayOrder(_)
            | Key::ReplayCounts(..)
            | Key::ReplaySlot(_)
            | Key::Idempotency(_)
            | Key::IdempotencyTime(..) => Family::State,
        }
    }

    #[expect(clippy::too_many_lines, reason = "it has one arm for each kind of key")]
    pub(crate) fn encode(&self) -> Bytes {
        // A full `Vec` becomes `Bytes` without a second allocation.
        let mut bytes = Vec::with_capacity(if matches!(self, Key::Message(_)) { MESSAGE_KEY_BYTES } else { 32 });
        match self {
            Key::Message(key) => put_message_key(&mut bytes, key),
            Key::BodyPart(body, part) => {
                bytes.put_u64(body.0);
                bytes.put_u32(*part);
            }
            Key::Meta => bytes.put_u8(KeyKind::Meta as u8),
            Key::Queue(queue) => put(&mut bytes, KeyKind::Queue, &queue.0.to_be_bytes()),
            Key::Counters(queue) => put(&mut bytes, KeyKind::Counters, &queue.0.to_be_bytes()),
            Key::Status(key) => {
                bytes.put_u8(KeyKind::Status as u8);
                put_message_key(&mut bytes, key);
            }
            Key::Time(time, key) => {
                put(&mut bytes, KeyKind::Time, &time.0.to_be_bytes());
                put_message_key(&mut bytes, key);
            }
            Key::Place(id) => {
                put(&mut bytes, KeyKind::Place, id.manager.as_bytes());
                bytes.put_u64(id.ordinal);
            }
            Key::PlaceAt(id, key) => {
                bytes.put_slice(&Key::Place(*id).encode());
                put_message_key(&mut bytes, key);
            }
            Key::Branch(xid) => put_xid(&mut bytes, KeyKind::Branch, xid),
            Key::Held(xid) => put_xid(&mut bytes, KeyKind::Held, xid),
            Key::Foreign(xid) => put_xid(&mut bytes, KeyKind::Foreign, xid),
            Key::Receipt(slot) => put(&mut bytes, KeyKind::Receipt, &slot.to_be_bytes()),
            Key::NextPending => bytes.put_u8(KeyKind::Pending as u8),
            Key::Pending(number) => put(&mut bytes, KeyKind::Pending, &number.to_be_bytes()),
            Key::WaitingSends(number) => put(&mut bytes, KeyKind::WaitingSends, &number.to_be_bytes()),
            Key::LostSenders => bytes.put_u8(KeyKind::LostSender as u8),
            Key::LostSender(id) => put_sender(&mut bytes, KeyKind::LostSender, id),
            Key::Tombstone(TombstoneId { sender, message }) => {
                put_sender(&mut bytes, KeyKind::Tombstone, sender);
                bytes.put_slice(message.manager.as_bytes());
                bytes.put_u64(message.ordinal);
            }
            Key::HeldAtRemote(id) => {
                put(&mut bytes, KeyKind::HeldAtRemote, id.manager.as_bytes());
                bytes.put_u64(id.ordinal);
            }
            Key::LostInputs(batch) => put(&mut bytes, KeyKind::LostInputs, &batch.to_be_bytes()),
            Key::SentRow(row) => put(&mut bytes, KeyKind::SentRow, &row.0),
            Key::Slot(ring, slot) => {
                put(&mut bytes, KeyKind::Slot, &[*ring as u8]);
                bytes.put_u64(*slot);
            }
            Key::Appended(key) => {
                put(&mut bytes, KeyKind::Appended, &key.queue.0.to_be_bytes());
                bytes.put_slice(&key.hash.0);
            }
            Key::Send(SendId::Message(ordinal)) => put(&mut bytes, KeyKind::Send, &ordinal.to_be_bytes()),
            Key::Send(SendId::Row(row)) => put(&mut bytes, KeyKind::Send, &row.0),
            Key::Stage(stage, part) => {
                put(&mut bytes, KeyKind::Stage, &stage.0.to_be_bytes());
                bytes.put_u32(*part);
            }
            Key::StagedBody(body) => put(&mut bytes, KeyKind::StagedBody, &body.0.to_be_bytes()),
            Key::Producer(name) => put(&mut bytes, KeyKind::Producer, name.as_str().as_bytes()),
            Key::ProducerResult(name, sequence) => {
                bytes.put_u8(KeyKind::ProducerResult as u8);
                put_sized(&mut bytes, name.as_str().as_bytes());
                bytes.put_u64(*sequence);
            }
            Key::Leadership => bytes.put_u8(KeyKind::Remote as u8),
            Key::Remote(name) => put(&mut bytes, KeyKind::Remote, name.as_str().as_bytes()),
            Key::Outgoing(queue) => put(&mut bytes, KeyKind::Outgoing, &queue.0.to_be_bytes()),
            Key::Stream(stream) => put_stream(&mut bytes, KeyKind::Stream, stream),
            Key::Refusal(stream, number) => {
                put_stream(&mut bytes, KeyKind::Refusal, stream);
                bytes.put_u64(*number);
            }
            Key::ReturnQueue(queue, remote) => {
                put(&mut bytes, KeyKind::ReturnQueue, &queue.0.to_be_bytes());
                bytes.put_slice(remote.as_str().as_bytes());
            }
            Key::Group(group) => put(&mut bytes, KeyKind::Group, &group.0.to_be_bytes()),
            Key::Generated => bytes.put_u8(KeyKind::Generated as u8),
            Key::Temporary => bytes.put_u8(KeyKind::Temporary as u8),
            Key::HeldKeys(xid) => put_xid(&mut bytes, KeyKind::HeldKeys, xid),
            Key::Front(key) => put_order_key(&mut bytes, key),
            Key::Follower(key, turn) => {
                put_order_key(&mut bytes, key);
                bytes.put_u64(turn.rank);
                if let Some((priority_level, sequence)) = turn.place {
                    bytes.put_u8(priority_level);
                    bytes.put_u64(sequence);
                }
            }
            Key::First(key) if key.priority_level == default_level() => {
                put(&mut bytes, KeyKind::First, &key.queue.0.to_be_bytes());
                bytes.put_u64(key.sequence);
            }
            Key::First(key) => {
                bytes.put_u8(KeyKind::FirstAt as u8);
                put_message_key(&mut bytes, key);
            }
            Key::Subscription(id) => {
                put(&mut bytes, KeyKind::Subscription, &id.topic.0.to_be_bytes());
                bytes.put_u32(id.queue.0);
            }
            Key::DeadLetterChoice(queue) => put(&mut bytes, KeyKind::DeadLetterChoice, &queue.0.to_be_bytes()),
            Key::RemoteTopic(queue) => put(&mut bytes, KeyKind::RemoteTopic, &queue.0.to_be_bytes()),
            Key::Replays => bytes.put_u8(KeyKind::Replays as u8),
            Key::ReplayOrder(number) => put(&mut bytes, KeyKind::ReplayOrder, &number.to_be_bytes()),
            Key::ReplayCounts(id, queue) => {
                put(&mut bytes, KeyKind::ReplayCounts, &id.to_bytes());
                bytes.put_u32(queue.0);
            }
            Key::ReplaySlot(slot) => put(&mut bytes, KeyKind::ReplaySlot, &slot.to_be_bytes()),
            Key::References(body) => put(&mut bytes, KeyKind::References, &body.0.to_be_bytes()),
            Key::Idempotency(id) => put(&mut bytes, KeyKind::Idempotency, id.as_str().as_bytes()),
            Key::IdempotencyTime(time, id) => {
                put(&mut bytes, KeyKind::IdempotencyTime, &time.0.to_be_bytes());
                bytes.put_slice(id.as_str().as_bytes());
            }
        }
        Bytes::from(bytes)
    }

    /// `None`: not a key that [`Key::encode`] writes.
    pub(crate) fn decode(family: Family, bytes: &[u8]) -> Option<Key> {
        let mut rest = Rest(bytes);
        let key = match family {
            Family::Messages => Key::Message(rest.message_key()?),
            Family::Bodies => Key::BodyPart(BodyId(rest.u64()?), rest.u32()?),
            Family::State => decode_state(&mut rest)?,
        };
        rest.0.is_empty().then_some(key)
    }
}

fn decode_state(rest: &mut Rest<'_>) -> Option<Key> {
    let prefix = rest.u8()?;
    Some(match KeyKind::ALL.iter().copied().find(|kind| *kind as u8 == prefix)? {
        KeyKind::Meta => Key::Meta,
        KeyKind::Queue => Key::Queue(QueueId(rest.u32()?)),
        KeyKind::Counters => Key::Counters(QueueId(rest.u32()?)),
        KeyKind::Status => Key::Status(rest.message_key()?),
        KeyKind::Time => Key::Time(Timestamp(rest.u64()?), rest.message_key()?),
        KeyKind::Place => {
            let id = rest.message_id()?;
            if rest.0.is_empty() { Key::Place(id) } else { Key::PlaceAt(id, rest.message_key()?) }
        }
        KeyKind::Branch => Key::Branch(rest.xid()?),
        KeyKind::Held => Key::Held(rest.xid()?),
        KeyKind::Foreign => Key::Foreign(rest.xid()?),
        KeyKind::Pending if rest.0.is_empty() => Key::NextPending,
        KeyKind::Pending => Key::Pending(rest.u64()?),
        KeyKind::WaitingSends => Key::WaitingSends(rest.u64()?),
        KeyKind::LostSender if rest.0.is_empty() => Key::LostSenders,
        KeyKind::LostSender => Key::LostSender(rest.sender()?),
        KeyKind::Tombstone => Key::Tombstone(TombstoneId { sender: rest.sender()?, message: rest.message_id()? }),
        KeyKind::HeldAtRemote => Key::HeldAtRemote(rest.message_id()?),
        KeyKind::LostInputs => Key::LostInputs(rest.u64()?),
        KeyKind::SentRow => Key::SentRow(RowDigest(rest.take(16)?.try_into().ok()?)),
        KeyKind::Slot => Key::Slot(*RingKind::ALL.get(usize::from(rest.u8()?))?, rest.u64()?),
        KeyKind::Appended => {
            Key::Appended(QueueKey { queue: QueueId(rest.u32()?), hash: KeyHash(rest.take(16)?.try_into().ok()?) })
        }
        KeyKind::Send if rest.0.len() == 8 => Key::Send(SendId::Message(rest.u64()?)),
        KeyKind::Send => Key::Send(SendId::Row(RowDigest(rest.take(16)?.try_into().ok()?))),
        KeyKind::Receipt => Key::Receipt(rest.u64()?),
        KeyKind::Stage => Key::Stage(StageId(rest.u64()?), rest.u32()?),
        KeyKind::StagedBody => Key::StagedBody(BodyId(rest.u64()?)),
        KeyKind::Producer => Key::Producer(producer_name(rest.take(rest.0.len())?)?),
        KeyKind::ProducerResult => Key::ProducerResult(producer_name(rest.sized()?)?, rest.u64()?),
        // No remote has an empty name.
        KeyKind::Remote if rest.0.is_empty() => Key::Leadership,
        KeyKind::Remote => Key::Remote(rest.remote_name()?),
        KeyKind::Outgoing => Key::Outgoing(QueueId(rest.u32()?)),
        KeyKind::Stream => Key::Stream(rest.stream()?),
        KeyKind::Refusal => Key::Refusal(rest.stream()?, rest.u64()?),
        KeyKind::ReturnQueue => Key::ReturnQueue(QueueId(rest.u32()?), rest.remote_name()?),
        KeyKind::Group => Key::Group(GroupId(rest.u64()?)),
        KeyKind::Generated => Key::Generated,
        KeyKind::Temporary => Key::Temporary,
        KeyKind::HeldKeys => Key::HeldKeys(rest.xid()?),
        KeyKind::Front => {
            let key = QueueKey { queue: QueueId(rest.u32()?), hash: KeyHash(rest.take(16)?.try_into().ok()?) };
            if rest.0.is_empty() { Key::Front(key) } else { Key::Follower(key, rest.turn()?) }
        }
        KeyKind::First => Key::First(MessageKey {
            queue: QueueId(rest.u32()?),
            priority_level: default_level(),
            sequence: rest.u64()?,
        }),
        KeyKind::FirstAt => Key::First(rest.message_key().filter(|key| key.priority_level != default_level())?),
        KeyKind::Subscription => {
            Key::Subscription(SubscriptionId { topic: QueueId(rest.u32()?), queue: QueueId(rest.u32()?) })
        }
        KeyKind::DeadLetterChoice => Key::DeadLetterChoice(QueueId(rest.u32()?)),
        KeyKind::RemoteTopic => Key::RemoteTopic(QueueId(rest.u32()?)),
        KeyKind::Replays => Key::Replays,
        KeyKind::ReplayOrder => Key::ReplayOrder(rest.u64()?),
        KeyKind::ReplayCounts => Key::ReplayCounts(GlobalId::from_bytes(rest.take(40)?)?, QueueId(rest.u32()?)),
        KeyKind::ReplaySlot => Key::ReplaySlot(rest.u64()?),
        KeyKind::References => Key::References(BodyId(rest.u64()?)),
        KeyKind::Idempotency => Key::Idempotency(producer_name(rest.take(rest.0.len())?)?),
        KeyKind::IdempotencyTime => {
            Key::IdempotencyTime(Timestamp(rest.u64()?), producer_name(rest.take(rest.0.len())?)?)
        }
    })
}

fn default_level() -> u8 {
    MessageKey::priority_level_of(Priority::default())
}

fn put(bytes: &mut Vec<u8>, kind: KeyKind, rest: &[u8]) {
    bytes.put_u8(kind as u8);
    bytes.put_slice(rest);
}

const MESSAGE_KEY_BYTES: usize = 4 + 1 + 8;

fn put_message_key(bytes: &mut Vec<u8>, key: &MessageKey) {
    bytes.put_u32(key.queue.0);
    bytes.put_u8(key.priority_level);
    bytes.put_u64(key.sequence);
}

fn put_order_key(bytes: &mut Vec<u8>, key: &QueueKey) {
    put(bytes, KeyKind::Front, &key.queue.0.to_be_bytes());
    bytes.put_slice(&key.hash.0);
}

fn put_sender(bytes: &mut Vec<u8>, kind: KeyKind, id: &SenderId) {
    put(bytes, kind, id.coordinator.0.as_bytes());
    bytes.put_slice([id.epoch, id.sequence].map(u64::to_be_bytes).as_flattened());
}

fn put_xid(bytes: &mut Vec<u8>, kind: KeyKind, xid: &Xid) {
    put(bytes, kind, &xid.format_id.to_be_bytes());
    put_sized(bytes, xid.gtrid.as_bytes());
    put_sized(bytes, xid.bqual.as_bytes());
}

/// The queue name is length-prefixed, and may be longer than 255 bytes.
fn put_stream(bytes: &mut Vec<u8>, kind: KeyKind, stream: &StreamKey) {
    put(bytes, kind, stream.source.as_bytes());
    bytes.put_u8(stream.priority_level);
    bytes.put_u16(u16::try_from(stream.queue.len()).expect("a name has at most a few hundred characters"));
    bytes.put_slice(stream.queue.as_bytes());
}

/// Names and xid parts are validated to be at most 128 bytes, so the length fits into one byte.
fn put_sized(bytes: &mut Vec<u8>, part: &[u8]) {
    bytes.put_u8(u8::try_from(part.len()).expect("names and xid parts are at most 128 bytes"));
    bytes.put_slice(part);
}

fn producer_name(bytes: &[u8]) -> Option<ProducerName> {
    ProducerName::stored(std::str::from_utf8(bytes).ok()?).ok()
}

/// The bytes of a key that are still to be read.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn u8(&mut self) -> Option<u8> {
        Some(self.take(1)?[0])
    }

    fn u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn u64(&mut self) -> Option<u64> {
        Some(u64::from_be_bytes(self.take(8)?.try_into().ok()?))
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.u8()?;
        self.take(usize::from(length))
    }

    fn message_key(&mut self) -> Option<MessageKey> {
        let key = MessageKey { queue: QueueId(self.u32()?), priority_level: self.u8()?, sequence: self.u64()? };
        (key.priority_level < PRIORITY_LEVELS).then_some(key)
    }

    fn message_id(&mut self) -> Option<MessageId> {
        Some(MessageId { manager: Uuid::from_slice(self.take(16)?).ok()?, ordinal: self.u64()? })
    }

    fn sender(&mut self) -> Option<SenderId> {
        let coordinator = CoordinatorId(Uuid::from_slice(self.take(16)?).ok()?);
        Some(SenderId { coordinator, epoch: self.u64()?, sequence: self.u64()? })
    }

    fn turn(&mut self) -> Option<Turn> {
        let rank = self.u64()?;
        let place = if self.0.is_empty() { None } else { Some((self.u8()?, self.u64()?)) };
        Some(Turn { rank, place })
    }

    fn remote_name(&mut self) -> Option<RemoteName> {
        RemoteName::new(std::str::from_utf8(self.take(self.0.len())?).ok()?).ok()
    }

    fn stream(&mut self) -> Option<StreamKey> {
        let (source, priority_level) = (
            Uuid::from_slice(self.take(16)?).ok()?,
            self.u8().filter(|priority_level| *priority_level < PRIORITY_LEVELS)?,
        );
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        let queue = std::str::from_utf8(self.take(usize::from(length))?).ok()?.to_owned();
        Some(StreamKey { source, priority_level, queue })
    }

    fn xid(&mut self) -> Option<Xid> {
        let format_id = self.u32()?;
        let gtrid = Gtrid::new(Bytes::copy_from_slice(self.sized()?)).ok()?;
        let bqual = Bqual::new(Bytes::copy_from_slice(self.sized()?)).ok()?;
        Some(Xid { format_id, gtrid, bqual })
    }
}

#[cfg(test)]
mod tests;
