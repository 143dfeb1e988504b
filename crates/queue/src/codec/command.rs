//! Serialization of [`Command`] for the log.

use bytes::Bytes;
use handfast_protocol::{ProducerName, ProducerSequence, UserId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

use super::foreign::ForeignCommandRecord;
use super::parts::{
    FateRecord, IdRecord, KeyRecord, Octets, OutgoingRecord, SettingPairs, SettingsRecord, WorkRecord, XidRecord,
    key_records, message_keys, outgoing_messages, outgoing_records, queue_name, setting_pairs, settings_in_force,
    settings_of,
};
use super::remote::RemoteRecord;
use super::replay::ReplayRecord;
use super::topic::TopicRecord;
use super::{Unreadable, read, write};
use crate::{Blame, BodyId, Command, GroupId, Once, QueueId, StageId};

/// A variant is stored by its index, so new variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum CommandRecord<'a> {
    CreateQueue {
        name: &'a str,
        settings: SettingsRecord,
        principal: &'a str,
    },
    DeleteQueue {
        queue: u32,
        fate: FateRecord,
    },
    Sweep {
        queue: u32,
        from: KeyRecord,
        through: KeyRecord,
        limit: u32,
        locked: Vec<KeyRecord>,
        fate: FateRecord,
    },
    Expire {
        messages: Vec<KeyRecord>,
    },
    Send {
        #[serde(borrow)]
        producer: Option<ProducerSequenceRecord<'a>>,
        #[serde(borrow)]
        sends: Vec<OutgoingRecord<'a>>,
    },
    StageBody {
        body: u64,
        part: u32,
        #[serde(borrow)]
        bytes: Octets<'a>,
    },
    StageWork {
        stage: u64,
        part: u32,
        #[serde(borrow)]
        work: WorkRecord<'a>,
    },
    Unstage {
        stages: Vec<u64>,
        bodies: Vec<u64>,
    },
    Commit {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        #[serde(borrow)]
        work: WorkRecord<'a>,
        hold: bool,
    },
    Prepare {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        #[serde(borrow)]
        work: WorkRecord<'a>,
    },
    CommitPrepared {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        hold: bool,
    },
    RollbackPrepared {
        #[serde(borrow)]
        xid: XidRecord<'a>,
    },
    Release {
        #[serde(borrow)]
        xid: XidRecord<'a>,
    },
    Return {
        messages: Vec<KeyRecord>,
        #[serde(borrow)]
        blame: BlameRecord<'a>,
    },
    ReturnDeadLetters {
        messages: Vec<KeyRecord>,
        to: Option<u32>,
    },
    /// A queue with settings that `CreateQueue` cannot express.
    CreateQueueWith {
        name: &'a str,
        settings: SettingPairs,
        principal: &'a str,
    },
    SetQueue {
        queue: u32,
        changes: SettingPairs,
    },
    Due {
        messages: Vec<KeyRecord>,
    },
    SetAside {
        messages: Vec<KeyRecord>,
    },
    SendOnce {
        id: &'a str,
        digest: u64,
        #[serde(borrow)]
        sends: Vec<OutgoingRecord<'a>>,
    },
    Remote(#[serde(borrow)] RemoteRecord<'a>),
    CreateTemporaryQueue {
        name: &'a str,
        settings: SettingPairs,
        principal: &'a str,
    },
    Foreign(#[serde(borrow)] ForeignCommandRecord<'a>),
    Topic(#[serde(borrow)] TopicRecord<'a>),
    /// `command` is another encoded command, which is no `By`.
    By {
        user: u32,
        command: Vec<u8>,
    },
    ReturnDelayed {
        messages: Vec<KeyRecord>,
        #[serde(borrow)]
        blame: Option<BlameRecord<'a>>,
        delay_ms: u64,
    },
    EndDelays {
        messages: Vec<KeyRecord>,
    },
    ForgetSenders,
    DiscardStaged {
        stage: u64,
        ids: Vec<IdRecord>,
    },
    Replay(#[serde(borrow)] ReplayRecord<'a>),
    IndexKeys {
        queue: u32,
    },
    Unblock {
        message: KeyRecord,
        error: &'a str,
    },
    AwaitSchema {
        message: KeyRecord,
        error: u64,
    },
    UndoSends {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        stage: Option<u64>,
        rows: Vec<u32>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ProducerSequenceRecord<'a> {
    producer: &'a str,
    epoch: u64,
    sequence: u64,
    mark: u64,
}

impl<'a> From<&'a ProducerSequence> for ProducerSequenceRecord<'a> {
    fn from(place: &'a ProducerSequence) -> ProducerSequenceRecord<'a> {
        let ProducerSequence { producer, epoch, sequence, mark } = place;
        ProducerSequenceRecord { producer: producer.as_str(), epoch: *epoch, sequence: *sequence, mark: *mark }
    }
}

impl ProducerSequenceRecord<'_> {
    fn into_sequence(self) -> Result<ProducerSequence, Unreadable> {
        let producer = ProducerName::stored(self.producer).map_err(Unreadable::malformed)?;
        Ok(ProducerSequence { producer, epoch: self.epoch, sequence: self.sequence, mark: self.mark })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum BlameRecord<'a> {
    Message { error: &'a str },
    Reject { error: &'a str },
    Vanished,
    Unknown { error: &'a str },
}

impl<'a> From<&'a Blame> for BlameRecord<'a> {
    fn from(blame: &'a Blame) -> BlameRecord<'a> {
        match blame {
            Blame::Message { error } => BlameRecord::Message { error },
            Blame::Reject { error } => BlameRecord::Reject { error },
            Blame::Vanished => BlameRecord::Vanished,
            Blame::Unknown { error }
            | Blame::Outage { error }
            | Blame::Schema { error }
            | Blame::Conflict { error } => BlameRecord::Unknown { error },
            Blame::Postponed { .. } => unreachable!("the leader logs only its delay"),
            Blame::Dropped => unreachable!("the leader logs a repeated drop as unknown"),
        }
    }
}

impl From<BlameRecord<'_>> for Blame {
    fn from(record: BlameRecord<'_>) -> Blame {
        match record {
            BlameRecord::Message { error } => Blame::Message { error: error.to_owned() },
            BlameRecord::Reject { error } => Blame::Reject { error: error.to_owned() },
            BlameRecord::Vanished => Blame::Vanished,
            BlameRecord::Unknown { error } => Blame::Unknown { error: error.to_owned() },
        }
    }
}

impl<'a> From<&'a Command> for CommandRecord<'a> {
    fn from(command: &'a Command) -> CommandRecord<'a> {
        use CommandRecord as R;
        match command {
            Command::CreateQueue { name, settings, principal } => match SettingsRecord::of(settings) {
                Some(settings) => R::CreateQueue { name: name.as_str(), settings, principal },
                None => {
                    let settings = setting_pairs(&settings.differences());
                    R::CreateQueueWith { name: name.as_str(), settings, principal }
                }
            },
            Command::SetQueue { queue, changes } => R::SetQueue { queue: queue.0, changes: setting_pairs(changes) },
            Command::DeleteQueue { queue, fate } => R::DeleteQueue { queue: queue.0, fate: (*fate).into() },
            Command::Sweep { queue, from, through, limit, locked, fate } => R::Sweep {
                queue: queue.0,
                from: from.into(),
                through: through.into(),
                limit: *limit,
                locked: key_records(locked),
                fate: (*fate).into(),
            },
            Command::Expire { messages } => R::Expire { messages: key_records(messages) },
            Command::Send { producer, sends } => {
                R::Send { producer: producer.as_ref().map(Into::into), sends: outgoing_records(sends) }
            }
            Command::StageBody { body, part, bytes } => {
                R::StageBody { body: body.0, part: *part, bytes: Octets(bytes) }
            }
            Command::StageWork { stage, part, work } => R::StageWork { stage: stage.0, part: *part, work: work.into() },
            Command::UndoSends { xid, stage, rows } => R::UndoSends {
                xid: xid.into(),
                stage: stage.map(|stage| stage.0),
                rows: rows.iter().copied().collect(),
            },
            Command::DiscardStaged { stage, ids } => {
                R::DiscardStaged { stage: stage.0, ids: ids.iter().copied().map(IdRecord::from).collect() }
            }
            Command::Unstage { stages, bodies } => R::Unstage {
                stages: stages.iter().map(|stage| stage.0).collect(),
                bodies: bodies.iter().map(|body| body.0).collect(),
            },
            Command::Commit { xid, work, hold } => R::Commit { xid: xid.into(), work: work.into(), hold: *hold },
            Command::Prepare { xid, work } => R::Prepare { xid: xid.into(), work: work.into() },
            Command::CommitPrepared { xid, hold } => R::CommitPrepared { xid: xid.into(), hold: *hold },
            Command::RollbackPrepared { xid } => R::RollbackPrepared { xid: xid.into() },
            Command::Release { xid } => R::Release { xid: xid.into() },
            Command::Return { messages, blame } => R::Return { messages: key_records(messages), blame: blame.into() },
            Command::ReturnDelayed { messages, blame, delay } => R::ReturnDelayed {
                messages: key_records(messages),
                blame: blame.as_ref().map(BlameRecord::from),
                delay_ms: u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
            },
            Command::ReturnDeadLetters { messages, to } => {
                R::ReturnDeadLetters { messages: key_records(messages), to: to.map(|queue| queue.0) }
            }
            Command::Due { messages } => R::Due { messages: key_records(messages) },
            Command::EndDelays { messages } => R::EndDelays { messages: key_records(messages) },
            Command::ForgetSenders => R::ForgetSenders,
            Command::IndexKeys { queue } => R::IndexKeys { queue: queue.0 },
            Command::Unblock { message, error } => R::Unblock { message: message.into(), error },
            Command::AwaitSchema { message, error } => R::AwaitSchema { message: message.into(), error: error.0 },
            Command::SetAside { messages } => R::SetAside { messages: key_records(messages) },
            Command::SendOnce { once: Once { id, digest }, sends } => {
                R::SendOnce { id: id.as_str(), digest: *digest, sends: outgoing_records(sends) }
            }
            Command::Remote(command) => R::Remote(command.into()),
            Command::CreateTemporaryQueue { name, settings, principal } => R::CreateTemporaryQueue {
                name: name.as_str(),
                settings: setting_pairs(&settings.differences()),
                principal,
            },
            Command::Foreign(command) => R::Foreign(command.into()),
            Command::Replay(command) => R::Replay(command.into()),
            Command::Topic(command) => R::Topic(command.into()),
            Command::By { user, command } => R::By { user: user.0, command: write(&R::from(&**command), 0).into() },
        }
    }
}

impl CommandRecord<'_> {
    pub(super) fn into_command(self, source: &Bytes) -> Result<Command, Unreadable> {
        use CommandRecord as R;
        Ok(match self {
            R::CreateQueue { name, settings, principal } => Command::CreateQueue {
                name: queue_name(name)?,
                settings: Arc::new(settings.into()),
                principal: principal.to_owned(),
            },
            R::CreateQueueWith { name, settings, principal } => Command::CreateQueue {
                name: queue_name(name)?,
                settings: Arc::new(settings_in_force(settings)?),
                principal: principal.to_owned(),
            },
            R::SetQueue { queue, changes } => {
                Command::SetQueue { queue: QueueId(queue), changes: settings_of(changes)? }
            }
            R::DeleteQueue { queue, fate } => Command::DeleteQueue { queue: QueueId(queue), fate: fate.into() },
            R::Sweep { queue, from, through, limit, locked, fate } => Command::Sweep {
                queue: QueueId(queue),
                from: from.into(),
                through: through.into(),
                limit,
                locked: message_keys(locked),
                fate: fate.into(),
            },
            R::Expire { messages } => Command::Expire { messages: message_keys(messages) },
            R::Send { producer, sends } => Command::Send {
                producer: producer.map(ProducerSequenceRecord::into_sequence).transpose()?,
                sends: outgoing_messages(sends, source)?,
            },
            R::StageBody { body, part, bytes } => {
                Command::StageBody { body: BodyId(body), part, bytes: bytes.of(source) }
            }
            R::StageWork { stage, part, work } => {
                Command::StageWork { stage: StageId(stage), part, work: work.into_work(source)? }
            }
            R::UndoSends { xid, stage, rows } => {
                Command::UndoSends { xid: xid.into_xid()?, stage: stage.map(StageId), rows: rows.into_iter().collect() }
            }
            R::DiscardStaged { stage, ids } => {
                Command::DiscardStaged { stage: StageId(stage), ids: ids.into_iter().map(Into::into).collect() }
            }
            R::Unstage { stages, bodies } => Command::Unstage {
                stages: stages.into_iter().map(StageId).collect(),
                bodies: bodies.into_iter().map(BodyId).collect(),
            },
            R::Commit { xid, work, hold } => {
                Command::Commit { xid: xid.into_xid()?, work: work.into_work(source)?, hold }
            }
            R::Prepare { xid, work } => Command::Prepare { xid: xid.into_xid()?, work: work.into_work(source)? },
            R::CommitPrepared { xid, hold } => Command::CommitPrepared { xid: xid.into_xid()?, hold },
            R::RollbackPrepared { xid } => Command::RollbackPrepared { xid: xid.into_xid()? },
            R::Release { xid } => Command::Release { xid: xid.into_xid()? },
            R::Return { messages, blame } => Command::Return { messages: message_keys(messages), blame: blame.into() },
            R::ReturnDelayed { messages, blame, delay_ms } => Command::ReturnDelayed {
                messages: message_keys(messages),
                blame: blame.map(Blame::from),
                delay: Duration::from_millis(delay_ms),
            },
            R::ReturnDeadLetters { messages, to } => {
                Command::ReturnDeadLetters { messages: message_keys(messages), to: to.map(QueueId) }
            }
            R::Due { messages } => Command::Due { messages: message_keys(messages) },
            R::EndDelays { messages } => Command::EndDelays { messages: message_keys(messages) },
            R::ForgetSenders => Command::ForgetSenders,
            R::IndexKeys { queue } => Command::IndexKeys { queue: QueueId(queue) },
            R::Unblock { message, error } => Command::Unblock { message: message.into(), error: error.to_owned() },
            R::AwaitSchema { message, error } => {
                Command::AwaitSchema { message: message.into(), error: GroupId(error) }
            }
            R::SetAside { messages } => Command::SetAside { messages: message_keys(messages) },
            R::SendOnce { id, digest, sends } => {
                let id = ProducerName::stored(id).map_err(Unreadable::malformed)?;
                Command::SendOnce { once: Once { id, digest }, sends: outgoing_messages(sends, source)? }
            }
            R::CreateTemporaryQueue { name, settings, principal } => Command::CreateTemporaryQueue {
                name: queue_name(name)?,
                settings: Arc::new(settings_in_force(settings)?),
                principal: principal.to_owned(),
            },
            R::Remote(record) => Command::Remote(record.into_command(source)?),
            R::Foreign(record) => Command::Foreign(record.into_command(source)?),
            R::Replay(record) => Command::Replay(record.into_command()?),
            R::Topic(record) => Command::Topic(record.into_command()?),
            R::By { user, command } => {
                Command::By { user: UserId(user), command: Box::new(inner_command(&command.into())?) }
            }
        })
    }
}

fn inner_command(source: &Bytes) -> Result<Command, Unreadable> {
    match read(source)? {
        CommandRecord::By { .. } => Err(Unreadable::malformed("a command names two users")),
        record => record.into_command(source),
    }
}
