//! The stored format of log entries and of this crate's own records. No other module in this crate uses bincode.
//!
//! An entry has a fixed header, followed for each command by a tag byte and one or two length-prefixed parts. Each part
//! is encoded by the core that owns the command. Decoded message bodies are slices of the entry, not copies.

pub(crate) mod audit;
mod envelope;
pub(crate) mod outbox;

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{CoordinatorId, GlobalId, Incarnation, MessageId, ResourceName, Timestamp};
use handfast_queue::{MessageKey, QueueId};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::attachment::{Approach, Attachment};
use crate::clock::Gap;
use crate::command::{Batch, Command};
use crate::identity::Identity;
use crate::limits::{ENTRY_CAPACITY_MAX, RECORD_BYTES_MAX};
use crate::logged_locks::LoggedLocks;

const VERSION: u8 = 1;

/// A log entry or record that this version cannot read: corruption, or a newer format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchUnreadable {
    #[error("it is empty")]
    Empty,
    #[error("its format version is {0}; this binary supports up to {VERSION}")]
    Version(u8),
    #[error("it ends in the middle")]
    Short,
    #[error("command kind {0} is unknown")]
    Kind(u8),
    #[error("{0}")]
    Record(String),
    #[error("a queue command: {0}")]
    Queue(#[from] handfast_queue::CommandUnreadable),
    #[error("a command about users: {0}")]
    Access(#[from] handfast_access::Unreadable),
    #[error("a command about the directory: {0}")]
    Directory(#[from] handfast_directory::Unreadable),
    #[error("a coordinator command: {0}")]
    Coordinator(#[from] handfast_coordinator::CommandUnreadable),
}

#[derive(Serialize, Deserialize)]
struct BeginEpochV1 {
    leadership: [u8; 16],
    manager_id: [u8; 16],
    incarnation: u64,
    level: u16,
}

#[derive(Serialize, Deserialize)]
struct IdentityV1 {
    manager_id: [u8; 16],
    incarnation: u64,
    epoch: u64,
    now: u64,
    level: u16,
}

#[derive(Serialize, Deserialize)]
struct AttachV1 {
    coordinator: [u8; 16],
    incarnation: u64,
    epoch: u64,
    approach: ApproachV1,
}

#[derive(Serialize, Deserialize)]
enum ApproachV1 {
    First,
    Again,
    Adopt,
}

#[derive(Serialize, Deserialize)]
struct AttachmentV1 {
    incarnation: u64,
    epoch: u64,
}

const BEGIN_EPOCH: u8 = 1;
const QUEUE: u8 = 2;
const COORDINATOR: u8 = 3;
const TOGETHER: u8 = 4;
const ATTACH: u8 = 5;
// Tag 6 is reserved: older releases decode it as a command that none of them ever wrote.
const ACCESS: u8 = 7;
const DIRECTORY: u8 = 9;
const AUDIT: u8 = 10;
const REPAIR_CLOCK: u8 = 11;
const KEEP_LOCKS: u8 = 12;
const FORGET_LOCKS: u8 = 13;
const OUTBOX: u8 = 14;
const PENDING: u8 = 15;

/// The size of an entry's header: version, epoch, time, number and command count, all little-endian.
const HEAD_BYTES: usize = 1 + 8 + 8 + 8 + 4;

/// Builds an entry incrementally, so that each command is encoded only once.
#[derive(Debug, Clone)]
pub(crate) struct BatchWriter {
    bytes: Vec<u8>,
    commands: u32,
}

impl BatchWriter {
    pub fn new() -> BatchWriter {
        BatchWriter::with_capacity(HEAD_BYTES)
    }

    fn with_capacity(capacity: usize) -> BatchWriter {
        let mut bytes = Vec::with_capacity(capacity);
        bytes.resize(HEAD_BYTES, 0);
        BatchWriter { bytes, commands: 0 }
    }

    pub fn push(&mut self, command: &Command) {
        encode_command(command, &mut self.bytes);
        self.commands += 1;
    }

    /// The current size of the entry in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Seals the entry and begins the next.
    pub fn finish(&mut self, epoch: u64, now: Timestamp, number: u64) -> Bytes {
        // The next entry is unlikely to exceed the largest recent one. Reserving that capacity avoids reallocation.
        let longest = self.bytes.len().max(self.bytes.capacity() / 8 * 7);
        let next = BatchWriter::with_capacity(longest.min(ENTRY_CAPACITY_MAX));
        let BatchWriter { mut bytes, commands } = std::mem::replace(self, next);
        let head = &mut bytes[..HEAD_BYTES];
        head[0] = VERSION;
        head[1..9].copy_from_slice(&epoch.to_le_bytes());
        head[9..17].copy_from_slice(&now.0.to_le_bytes());
        head[17..25].copy_from_slice(&number.to_le_bytes());
        head[25..].copy_from_slice(&commands.to_le_bytes());
        bytes.into()
    }
}

pub fn encode_batch(batch: &Batch) -> Bytes {
    let mut writer = BatchWriter::new();
    batch.commands.iter().for_each(|command| writer.push(command));
    writer.finish(batch.epoch, batch.now, batch.number)
}

fn encode_command(command: &Command, bytes: &mut Vec<u8>) {
    match command {
        Command::BeginEpoch { leadership, manager_id, incarnation, level } => {
            bytes.push(BEGIN_EPOCH);
            let record = BeginEpochV1 {
                leadership: *leadership.as_bytes(),
                manager_id: *manager_id.as_bytes(),
                incarnation: incarnation.0,
                level: *level,
            };
            part(bytes, |bytes| put(bytes, &record));
        }
        Command::Queue(command) => {
            bytes.push(QUEUE);
            part(bytes, |bytes| handfast_queue::encode_command(command, bytes));
        }
        Command::Coordinator(command) => {
            bytes.push(COORDINATOR);
            part(bytes, |bytes| handfast_coordinator::encode_command(command, bytes));
        }
        Command::Together { queue, coordinator } => {
            bytes.push(TOGETHER);
            part(bytes, |bytes| handfast_queue::encode_command(queue, bytes));
            part(bytes, |bytes| handfast_coordinator::encode_command(coordinator, bytes));
        }
        Command::Attach { coordinator_identity, approach } => {
            bytes.push(ATTACH);
            let record = AttachV1 {
                coordinator: *coordinator_identity.coordinator.0.as_bytes(),
                incarnation: coordinator_identity.incarnation.0,
                epoch: coordinator_identity.epoch,
                approach: match approach {
                    Approach::First => ApproachV1::First,
                    Approach::Again => ApproachV1::Again,
                    Approach::Adopt => ApproachV1::Adopt,
                },
            };
            part(bytes, |bytes| put(bytes, &record));
        }
        Command::Access(command) => {
            bytes.push(ACCESS);
            part(bytes, |bytes| handfast_access::encode_command(command, bytes));
        }
        Command::Directory(command) => {
            bytes.push(DIRECTORY);
            part(bytes, |bytes| handfast_directory::encode_command(command, bytes));
        }
        Command::RepairClock { offset, gap } => {
            bytes.push(REPAIR_CLOCK);
            part(bytes, |bytes| put(bytes, &(Timestamp(0).after(*offset).0, gap.start.0, gap.millis)));
        }
        Command::KeepLocks(locks) => {
            bytes.push(KEEP_LOCKS);
            part(bytes, |bytes| bytes.extend_from_slice(&encode_locks(locks)));
        }
        Command::ForgetLocks { id, parts } => {
            bytes.push(FORGET_LOCKS);
            part(bytes, |bytes| put(bytes, &(&id.to_bytes()[..], parts)));
        }
        Command::Outbox(command) => {
            bytes.push(OUTBOX);
            part(bytes, |bytes| outbox::encode_command(command, bytes));
        }
        Command::Pending(command) => {
            bytes.push(PENDING);
            part(bytes, |bytes| handfast_queue::encode_pending_command(command, bytes));
        }
        Command::Audit(command) => {
            bytes.push(AUDIT);
            part(bytes, |bytes| audit::encode_command(command, bytes));
        }
    }
}

/// Writes a length, and the bytes that `write` appends.
fn part(bytes: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = bytes.len();
    bytes.extend_from_slice(&[0; 4]);
    write(bytes);
    let length = u32::try_from(bytes.len() - start - 4).expect("a command is bounded far below 4 GiB");
    bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

fn put<T: Serialize>(bytes: &mut Vec<u8>, record: &T) {
    bincode::serde::encode_into_std_write(record, bytes, bincode::config::standard())
        .expect("writing plain records to memory does not fail");
}

fn take<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<(T, usize), BatchUnreadable> {
    bincode::serde::decode_from_slice(bytes, bincode::config::standard().with_limit::<RECORD_BYTES_MAX>())
        .map_err(|error| BatchUnreadable::Record(error.to_string()))
}

/// Returns the command count from an entry's header, or 0 if the header is truncated.
pub fn commands_in(entry: &Bytes) -> u32 {
    let count = entry.get(HEAD_BYTES - 4..HEAD_BYTES).and_then(|bytes| bytes.try_into().ok());
    count.map_or(0, u32::from_le_bytes)
}

/// Returns the epoch in which an entry was proposed. The first entry of an epoch has 0.
pub(crate) fn epoch_of(entry: &Bytes) -> Option<u64> {
    entry.get(1..)?.first_chunk().map(|epoch| u64::from_le_bytes(*epoch))
}

pub fn decode_batch(entry: &Bytes) -> Result<Batch, BatchUnreadable> {
    decode_batch_knowing(entry, &mut |_, _| None)
}

/// Like [`decode_batch`], but skips decoding if `known` returns the commands for the entry's epoch and number.
pub(crate) fn decode_batch_knowing(
    entry: &Bytes,
    known: &mut dyn FnMut(u64, u64) -> Option<Vec<Command>>,
) -> Result<Batch, BatchUnreadable> {
    versioned(entry)?;
    let head = entry.get(..HEAD_BYTES).ok_or(BatchUnreadable::Short)?;
    let word = |at: usize| u64::from_le_bytes(head[at..at + 8].try_into().expect("eight bytes of the head"));
    let (epoch, now, number) = (word(1), Timestamp(word(9)), word(17));
    if let Some(commands) = known(epoch, number) {
        return Ok(Batch { epoch, now, number, commands });
    }
    let count = u32::from_le_bytes(head[25..].try_into().expect("the last four bytes of the head")) as usize;
    let mut rest = entry.slice(HEAD_BYTES..);
    // Each command takes at least five bytes, so a larger count is corrupt.
    if count > rest.len() / 5 {
        return Err(BatchUnreadable::Short);
    }
    let mut commands = Vec::with_capacity(count);
    for _ in 0..count {
        commands.push(decode_command(&mut rest)?);
    }
    Ok(Batch { epoch, now, number, commands })
}

fn versioned(bytes: &Bytes) -> Result<Bytes, BatchUnreadable> {
    match bytes.first() {
        Some(&VERSION) => Ok(bytes.slice(1..)),
        Some(&other) => Err(BatchUnreadable::Version(other)),
        None => Err(BatchUnreadable::Empty),
    }
}

fn decode_command(rest: &mut Bytes) -> Result<Command, BatchUnreadable> {
    let kind = *rest.first().ok_or(BatchUnreadable::Short)?;
    *rest = rest.slice(1..);
    match kind {
        BEGIN_EPOCH => {
            let (record, _) = take::<BeginEpochV1>(&next_part(rest)?)?;
            Ok(Command::BeginEpoch {
                leadership: Uuid::from_bytes(record.leadership),
                manager_id: Uuid::from_bytes(record.manager_id),
                incarnation: Incarnation(record.incarnation),
                level: record.level,
            })
        }
        QUEUE => Ok(Command::Queue(handfast_queue::decode_command(&next_part(rest)?)?)),
        COORDINATOR => Ok(Command::Coordinator(handfast_coordinator::decode_command(&next_part(rest)?)?)),
        TOGETHER => {
            let queue = handfast_queue::decode_command(&next_part(rest)?)?;
            let coordinator = handfast_coordinator::decode_command(&next_part(rest)?)?;
            Ok(Command::Together { queue, coordinator })
        }
        ATTACH => {
            let (record, _) = take::<AttachV1>(&next_part(rest)?)?;
            let coordinator_identity = handfast_coordinator::Identity {
                coordinator: CoordinatorId(Uuid::from_bytes(record.coordinator)),
                incarnation: Incarnation(record.incarnation),
                epoch: record.epoch,
            };
            let approach = match record.approach {
                ApproachV1::First => Approach::First,
                ApproachV1::Again => Approach::Again,
                ApproachV1::Adopt => Approach::Adopt,
            };
            Ok(Command::Attach { coordinator_identity, approach })
        }
        ACCESS => Ok(Command::Access(handfast_access::decode_command(&next_part(rest)?)?)),
        DIRECTORY => Ok(Command::Directory(Box::new(handfast_directory::decode_command(&next_part(rest)?)?))),
        REPAIR_CLOCK => {
            let ((offset, start, millis), _) = take(&next_part(rest)?)?;
            let gap = Gap { start: Timestamp(start), millis };
            Ok(Command::RepairClock { offset: Duration::from_millis(offset), gap })
        }
        KEEP_LOCKS => Ok(Command::KeepLocks(Box::new(decode_locks(&next_part(rest)?)?))),
        FORGET_LOCKS => {
            let ((id, parts), _) = take::<(Vec<u8>, u32)>(&next_part(rest)?)?;
            Ok(Command::ForgetLocks { id: decode_id(&id)?, parts })
        }
        OUTBOX => Ok(Command::Outbox(Box::new(outbox::decode_command(&next_part(rest)?)?))),
        PENDING => Ok(Command::Pending(handfast_queue::decode_pending_command(&next_part(rest)?)?)),
        AUDIT => Ok(Command::Audit(Box::new(audit::decode_command(&next_part(rest)?)?))),
        other => Err(BatchUnreadable::Kind(other)),
    }
}

fn next_part(rest: &mut Bytes) -> Result<Bytes, BatchUnreadable> {
    let length = rest.get(..4).and_then(|bytes| bytes.try_into().ok()).map(u32::from_le_bytes);
    let end = 4 + length.ok_or(BatchUnreadable::Short)? as usize;
    if rest.len() < end {
        return Err(BatchUnreadable::Short);
    }
    let part = rest.slice(4..end);
    *rest = rest.slice(end..);
    Ok(part)
}

pub(crate) fn encode_gaps(gaps: &[Gap]) -> Bytes {
    let mut bytes = vec![VERSION];
    put(&mut bytes, &Vec::from_iter(gaps.iter().map(|gap| (gap.start.0, gap.millis))));
    bytes.into()
}

pub(crate) fn decode_gaps(bytes: &Bytes) -> Result<Vec<Gap>, BatchUnreadable> {
    let (gaps, _) = take::<Vec<(u64, u64)>>(&versioned(bytes)?)?;
    Ok(gaps.into_iter().map(|(start, millis)| Gap { start: Timestamp(start), millis }).collect())
}

pub(crate) fn encode_identity(identity: &Identity) -> Bytes {
    let mut bytes = vec![VERSION];
    let record = IdentityV1 {
        manager_id: *identity.manager_id.as_bytes(),
        incarnation: identity.incarnation.0,
        epoch: identity.epoch,
        now: identity.now.0,
        level: identity.level,
    };
    put(&mut bytes, &record);
    bytes.into()
}

pub(crate) fn decode_identity(bytes: &Bytes) -> Result<Identity, BatchUnreadable> {
    let (record, _) = take::<IdentityV1>(&versioned(bytes)?)?;
    Ok(Identity {
        manager_id: Uuid::from_bytes(record.manager_id),
        incarnation: Incarnation(record.incarnation),
        epoch: record.epoch,
        now: Timestamp(record.now),
        level: record.level,
    })
}

#[derive(Serialize, Deserialize)]
struct ReceivedMessagesV1 {
    /// The queue manager id, ordinal and queue name of each message.
    named: Vec<([u8; 16], u64, String)>,
    more: u64,
}

pub(crate) fn encode_received_messages(named: Vec<(MessageId, String)>, more: u64) -> Bytes {
    let named = named.into_iter().map(|(id, queue)| (id.manager.into_bytes(), id.ordinal, queue)).collect();
    let mut bytes = vec![VERSION];
    put(&mut bytes, &ReceivedMessagesV1 { named, more });
    bytes.into()
}

pub(crate) fn decode_received_messages(bytes: &Bytes) -> Result<(Vec<(MessageId, String)>, u64), BatchUnreadable> {
    let (ReceivedMessagesV1 { named, more }, _) = take(&versioned(bytes)?)?;
    let message = |(manager, ordinal, queue)| (MessageId { manager: Uuid::from_bytes(manager), ordinal }, queue);
    Ok((named.into_iter().map(message).collect(), more))
}

#[derive(Serialize, Deserialize)]
struct LocksV1 {
    id: Vec<u8>,
    part: u32,
    resource: String,
    /// The queue, priority level and sequence of each message.
    messages: Vec<(u32, u8, u64)>,
}

pub(crate) fn encode_locks(locks: &LoggedLocks) -> Bytes {
    let (id, resource) = (locks.id.to_bytes().into(), locks.resource.to_string());
    let messages = locks.messages.iter().map(|key| (key.queue.0, key.priority_level, key.sequence)).collect();
    let mut bytes = vec![VERSION];
    put(&mut bytes, &LocksV1 { id, part: locks.part, resource, messages });
    bytes.into()
}

pub(crate) fn decode_locks(bytes: &Bytes) -> Result<LoggedLocks, BatchUnreadable> {
    let (LocksV1 { id, part, resource, messages }, _) = take(&versioned(bytes)?)?;
    let resource = ResourceName::new(resource).map_err(|error| BatchUnreadable::Record(error.to_string()))?;
    let key = |(queue, priority_level, sequence)| MessageKey { queue: QueueId(queue), priority_level, sequence };
    Ok(LoggedLocks { id: decode_id(&id)?, part, resource, messages: messages.into_iter().map(key).collect() })
}

fn decode_id(bytes: &[u8]) -> Result<GlobalId, BatchUnreadable> {
    GlobalId::from_bytes(bytes).ok_or_else(|| BatchUnreadable::Record("a gtrid has the wrong length".to_owned()))
}

pub(crate) fn encode_number(number: u64) -> Bytes {
    let mut bytes = vec![VERSION];
    put(&mut bytes, &number);
    bytes.into()
}

pub(crate) fn decode_number(bytes: &Bytes) -> Result<u64, BatchUnreadable> {
    Ok(take(&versioned(bytes)?)?.0)
}

pub(crate) fn encode_attachment(attachment: &Attachment) -> Bytes {
    let mut bytes = vec![VERSION];
    put(&mut bytes, &AttachmentV1 { incarnation: attachment.incarnation.0, epoch: attachment.epoch });
    bytes.into()
}

pub(crate) fn decode_attachment(bytes: &Bytes) -> Result<Attachment, BatchUnreadable> {
    let (record, _) = take::<AttachmentV1>(&versioned(bytes)?)?;
    Ok(Attachment { incarnation: Incarnation(record.incarnation), epoch: record.epoch })
}
