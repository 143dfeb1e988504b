//! Serialization of the commands and records of replays, which exist from feature level 31.

use std::ops::Range;

use bytes::Bytes;
use handfast_protocol::{GlobalId, ResourceName};
use serde::{Deserialize, Serialize};

use super::orphans::{CommitForm, SendIdForm, commit_form, commit_of, send_id_form, send_id_of};
use super::parts::{KeyRecord, XidRecord, key_records, message_keys};
use super::tombstones::{TombstoneIdForm, tombstone_id_form, tombstone_id_of};
use super::{Unreadable, append_as, read, read_form, version_of, write};
use crate::QueueId;
use crate::orphans::Decision;
use crate::replay::{OrderedReplay, ReplayCommand, ReplayCounts};

/// A variant is stored by its index, so new variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ReplayRecord<'a> {
    Begin { resource: &'a str, queues: Vec<u32> },
    Add { messages: Vec<KeyRecord> },
    Seal { resource: &'a str },
    Cancel,
    // Since feature level 34.
    Senders { resource: &'a str, lost: Vec<CommitForm>, kept: Vec<Vec<u8>> },
    Decide { resource: &'a str, messages: Vec<KeyRecord>, discards: bool },
    Locate { messages: Vec<KeyRecord> },
    Accept { resource: &'a str, sends: Vec<SendIdForm> },
    // Since feature level 35.
    DecideGone { resource: &'a str, messages: Vec<TombstoneIdForm>, discards: bool },
    Notify { messages: Vec<TombstoneIdForm> },
}

impl<'a> From<&'a ReplayCommand> for ReplayRecord<'a> {
    fn from(command: &'a ReplayCommand) -> ReplayRecord<'a> {
        match command {
            ReplayCommand::Begin { resource, queues } => {
                Self::Begin { resource: resource.as_str(), queues: queues.iter().map(|queue| queue.0).collect() }
            }
            ReplayCommand::Add { messages } => Self::Add { messages: key_records(messages) },
            ReplayCommand::Seal { resource } => Self::Seal { resource: resource.as_str() },
            ReplayCommand::Cancel => Self::Cancel,
            ReplayCommand::Senders { resource, lost, kept } => Self::Senders {
                resource: resource.as_str(),
                lost: lost.iter().map(commit_form).collect(),
                kept: kept.iter().map(|id| id.to_bytes().to_vec()).collect(),
            },
            ReplayCommand::Decide { resource, messages, decision } => Self::Decide {
                resource: resource.as_str(),
                messages: key_records(messages),
                discards: *decision == Decision::Discard,
            },
            ReplayCommand::Locate { messages } => Self::Locate { messages: key_records(messages) },
            ReplayCommand::Accept { resource, sends } => {
                Self::Accept { resource: resource.as_str(), sends: sends.iter().copied().map(send_id_form).collect() }
            }
            ReplayCommand::DecideGone { resource, messages, decision } => Self::DecideGone {
                resource: resource.as_str(),
                messages: messages.iter().map(tombstone_id_form).collect(),
                discards: *decision == Decision::Discard,
            },
            ReplayCommand::Notify { messages } => {
                Self::Notify { messages: messages.iter().map(tombstone_id_form).collect() }
            }
        }
    }
}

impl ReplayRecord<'_> {
    pub(super) fn into_command(self) -> Result<ReplayCommand, Unreadable> {
        Ok(match self {
            Self::Begin { resource, queues } => ReplayCommand::Begin {
                resource: resource_name(resource)?,
                queues: queues.into_iter().map(QueueId).collect(),
            },
            Self::Add { messages } => ReplayCommand::Add { messages: message_keys(messages) },
            Self::Seal { resource } => ReplayCommand::Seal { resource: resource_name(resource)? },
            Self::Cancel => ReplayCommand::Cancel,
            Self::Senders { resource, lost, kept } => ReplayCommand::Senders {
                resource: resource_name(resource)?,
                lost: lost.into_iter().map(commit_of).collect::<Result<_, _>>()?,
                kept: kept.iter().map(|id| transaction_id(id)).collect::<Result<_, _>>()?,
            },
            Self::Decide { resource, messages, discards } => ReplayCommand::Decide {
                resource: resource_name(resource)?,
                messages: message_keys(messages),
                decision: Decision::discard_if(discards),
            },
            Self::Locate { messages } => ReplayCommand::Locate { messages: message_keys(messages) },
            Self::Accept { resource, sends } => ReplayCommand::Accept {
                resource: resource_name(resource)?,
                sends: sends.iter().map(send_id_of).collect(),
            },
            Self::DecideGone { resource, messages, discards } => ReplayCommand::DecideGone {
                resource: resource_name(resource)?,
                messages: messages.into_iter().map(tombstone_id_of).collect(),
                decision: Decision::discard_if(discards),
            },
            Self::Notify { messages } => {
                ReplayCommand::Notify { messages: messages.into_iter().map(tombstone_id_of).collect() }
            }
        })
    }
}

pub(super) fn resource_name(name: &str) -> Result<ResourceName, Unreadable> {
    ResourceName::new(name).map_err(Unreadable::malformed)
}

pub(super) fn transaction_id(bytes: &[u8]) -> Result<GlobalId, Unreadable> {
    GlobalId::from_bytes(bytes).ok_or_else(|| Unreadable::malformed("it names no transaction"))
}

#[derive(Serialize, Deserialize)]
struct OrderedForm<'a> {
    #[serde(borrow)]
    resources: Vec<(&'a str, bool)>,
    queues: Vec<u32>,
    numbers: Vec<Range<u64>>,
    waiting: u64,
    next: Option<KeyRecord>,
    #[serde(borrow)]
    committing: Option<XidRecord<'a>>,
}

/// The number of replayed messages, and the ordered replay.
pub(crate) fn encode_replays(count: u64, ordered: Option<&OrderedReplay>) -> Bytes {
    let form = ordered.map(|replay| OrderedForm {
        resources: replay.resources.iter().map(|(name, is_sealed)| (name.as_str(), *is_sealed)).collect(),
        queues: replay.queues.iter().map(|queue| queue.0).collect(),
        numbers: replay.numbers.clone(),
        waiting: replay.waiting,
        next: replay.next.as_ref().map(KeyRecord::from),
        committing: replay.committing.as_ref().map(XidRecord::from),
    });
    write(&(count, form), 64)
}

pub(crate) fn decode_replays(bytes: &[u8]) -> Result<(u64, Option<OrderedReplay>), Unreadable> {
    let (count, form): (u64, Option<OrderedForm<'_>>) = read(bytes)?;
    let Some(OrderedForm { resources, queues, numbers, waiting, next, committing }) = form else {
        return Ok((count, None));
    };
    let resources = resources.into_iter().map(|(name, is_sealed)| Ok((resource_name(name)?, is_sealed)));
    let replay = OrderedReplay {
        resources: resources.collect::<Result<_, _>>()?,
        queues: queues.into_iter().map(QueueId).collect(),
        numbers,
        waiting,
        next: next.map(Into::into),
        committing: committing.map(XidRecord::into_xid).transpose()?,
    };
    Ok((count, Some(replay)))
}

/// From feature level 34, counts with discarded orphans have this version.
const DISCARDED_VERSION: u8 = 2;

pub(crate) fn encode_replay_counts(ReplayCounts { returned, consumed, discarded }: ReplayCounts) -> Bytes {
    if discarded == 0 {
        return write(&(returned, consumed), 3);
    }
    let mut bytes = Vec::new();
    append_as(DISCARDED_VERSION, &(returned, consumed, discarded), &mut bytes);
    bytes.into()
}

pub(crate) fn decode_replay_counts(bytes: &[u8]) -> Result<ReplayCounts, Unreadable> {
    let (returned, consumed, discarded) = match version_of(bytes)? {
        (DISCARDED_VERSION, rest) => read_form(rest)?,
        _ => read(bytes).map(|(returned, consumed)| (returned, consumed, 0))?,
    };
    Ok(ReplayCounts { returned, consumed, discarded })
}

pub(crate) fn encode_replay_slot(transaction: GlobalId, queue: QueueId) -> Bytes {
    write(&(&transaction.to_bytes()[..], queue.0), 48)
}

pub(crate) fn decode_replay_slot(bytes: &[u8]) -> Result<(GlobalId, QueueId), Unreadable> {
    let (transaction, queue): (&[u8], u32) = read(bytes)?;
    Ok((transaction_id(transaction)?, QueueId(queue)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, MessageKey, decode_command, encode_command};

    #[test]
    fn the_stored_forms_stay() {
        let (resource, key) =
            (ResourceName::new("a").unwrap(), MessageKey { queue: QueueId(2), priority_level: 4, sequence: 9 });
        let commands: [(_, &[u8]); 4] = [
            (ReplayCommand::Begin { resource: resource.clone(), queues: vec![QueueId(2)] }, &[0, 1, b'a', 1, 2]),
            (ReplayCommand::Add { messages: vec![key] }, &[1, 1, 2, 4, 9]),
            (ReplayCommand::Seal { resource: resource.clone() }, &[2, 1, b'a']),
            (ReplayCommand::Cancel, &[3]),
        ];
        for (command, form) in commands {
            let (command, mut bytes) = (Command::Replay(command), Vec::new());
            encode_command(&command, &mut bytes);
            assert_eq!(bytes, [&[1, 29], form].concat());
            assert_eq!(decode_command(&bytes.into()), Ok(command));
        }

        let replay = OrderedReplay {
            resources: [(resource, true)].into(),
            queues: [QueueId(2)].into(),
            numbers: vec![6..8, 5..6],
            waiting: 3,
            next: Some(key),
            committing: "7:0a:0b".parse().ok(),
        };
        let bytes = [1, 8, 1, 1, 1, b'a', 1, 1, 2, 2, 6, 8, 5, 6, 3, 1, 2, 4, 9, 1, 7, 1, 10, 1, 11];
        assert_eq!(encode_replays(8, Some(&replay))[..], bytes);
        assert_eq!(decode_replays(&bytes), Ok((8, Some(replay))));
        assert_eq!(decode_replay_counts(&[1, 3, 2]), Ok(ReplayCounts { returned: 3, consumed: 2, discarded: 0 }));
        let counts = ReplayCounts { returned: 3, consumed: 2, discarded: 1 };
        assert_eq!(encode_replay_counts(counts)[..], [2, 3, 2, 1]);
        assert_eq!(decode_replay_counts(&[2, 3, 2, 1]), Ok(counts));
        let slot = [&[1, 40][..], &[7; 40], &[2]].concat();
        assert_eq!(decode_replay_slot(&slot), Ok((transaction_id(&[7; 40]).unwrap(), QueueId(2))));
    }
}
