//! Serialization of the senders of messages, and of the records of lost senders. They exist from feature level 34.

use std::ops::RangeInclusive;

use bytes::Bytes;
use handfast_protocol::{CoordinatorId, RowDigest, Timestamp, Xid};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::parts::{KeyRecord, XidRecord};
use super::replay::{resource_name, transaction_id};
use super::{Unreadable, read, write};
use crate::orphans::{LostCommit, LostSender, SendId, SendRecord, SendState, SenderId, Sent, SentBy};

pub(super) type SenderForm = ([u8; 16], u64, u64);
pub(super) type CommitForm = (Vec<u8>, Vec<(u32, u32)>);

pub(super) fn sender_form(SenderId { coordinator, epoch, sequence }: SenderId) -> SenderForm {
    (coordinator.0.into_bytes(), epoch, sequence)
}

pub(super) fn sender_of((coordinator, epoch, sequence): SenderForm) -> SenderId {
    SenderId { coordinator: CoordinatorId(Uuid::from_bytes(coordinator)), epoch, sequence }
}

/// A variant is stored by its index, so new variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SentForm {
    Message(u64),
    Row([u8; 16]),
    Replacement(u64, Option<u64>),
    Batch,
    Unlisted,
}

/// Likewise.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SendIdForm {
    Message(u64),
    Row([u8; 16]),
}

/// By their stored numbers.
const SEND_STATES: [SendState; 5] =
    [SendState::Open, SendState::Changed, SendState::Accepted, SendState::Discarded, SendState::Superseded];

pub(super) fn sent_form(sent: Sent) -> SentForm {
    match sent {
        Sent::Message(ordinal) => SentForm::Message(ordinal),
        Sent::Row(row) => SentForm::Row(row.0),
        Sent::Replacement { ordinal, of } => SentForm::Replacement(ordinal, of),
        Sent::Batch => SentForm::Batch,
        Sent::Unlisted => SentForm::Unlisted,
    }
}

pub(super) fn sent_of(form: &SentForm) -> Sent {
    match *form {
        SentForm::Message(ordinal) => Sent::Message(ordinal),
        SentForm::Row(row) => Sent::Row(RowDigest(row)),
        SentForm::Replacement(ordinal, of) => Sent::Replacement { ordinal, of },
        SentForm::Batch => Sent::Batch,
        SentForm::Unlisted => Sent::Unlisted,
    }
}

pub(super) fn sent_by_form(SentBy { sender, sent }: SentBy) -> (SenderForm, SentForm) {
    (sender_form(sender), sent_form(sent))
}

pub(super) fn sent_by_of((sender, sent): (SenderForm, SentForm)) -> SentBy {
    SentBy { sender: sender_of(sender), sent: sent_of(&sent) }
}

pub(super) fn send_id_form(id: SendId) -> SendIdForm {
    match id {
        SendId::Message(ordinal) => SendIdForm::Message(ordinal),
        SendId::Row(row) => SendIdForm::Row(row.0),
    }
}

pub(super) fn send_id_of(form: &SendIdForm) -> SendId {
    match *form {
        SendIdForm::Message(ordinal) => SendId::Message(ordinal),
        SendIdForm::Row(row) => SendId::Row(RowDigest(row)),
    }
}

pub(super) fn commit_form(LostCommit { id, received }: &LostCommit) -> CommitForm {
    (id.to_bytes().to_vec(), received.iter().map(|(queue, count)| (queue.0, *count)).collect())
}

pub(super) fn commit_of((id, received): CommitForm) -> Result<LostCommit, Unreadable> {
    Ok(LostCommit::new(transaction_id(&id)?, Some(&received)))
}

pub(crate) fn encode_lost_sender(LostSender { commit, resources, repeated_by, receipt }: &LostSender) -> Bytes {
    let resources = Vec::from_iter(resources.iter().map(|name| name.as_str()));
    write(&(commit_form(commit), resources, repeated_by.map(sender_form), receipt), 80)
}

pub(crate) fn decode_lost_sender(bytes: &[u8]) -> Result<LostSender, Unreadable> {
    let (commit, resources, repeated_by, receipt): (CommitForm, Vec<&str>, Option<SenderForm>, _) = read(bytes)?;
    let resources = resources.into_iter().map(resource_name).collect::<Result<_, _>>()?;
    Ok(LostSender { commit: commit_of(commit)?, resources, repeated_by: repeated_by.map(sender_of), receipt })
}

pub(crate) fn encode_lost_senders(span: &RangeInclusive<SenderId>, committing: &[Xid], logged_at: Timestamp) -> Bytes {
    let committing = Vec::from_iter(committing.iter().map(XidRecord::from));
    write(&(sender_form(*span.start()), sender_form(*span.end()), committing, logged_at.0), 40)
}

pub(crate) fn decode_lost_senders(bytes: &[u8]) -> Result<(RangeInclusive<SenderId>, Vec<Xid>, Timestamp), Unreadable> {
    let (first, last, committing, logged_at): (SenderForm, SenderForm, Vec<XidRecord<'_>>, u64) = read(bytes)?;
    let committing = committing.into_iter().map(XidRecord::into_xid).collect::<Result<_, _>>()?;
    Ok((sender_of(first)..=sender_of(last), committing, Timestamp(logged_at)))
}

pub(crate) fn encode_send_record(SendRecord { repeated_by, state, place }: &SendRecord) -> Bytes {
    let state = SEND_STATES.iter().position(|it| it == state).expect("it lists every state");
    write(&(repeated_by.map(sender_form), state, place.as_ref().map(KeyRecord::from)), 40)
}

pub(crate) fn decode_send_record(bytes: &[u8]) -> Result<SendRecord, Unreadable> {
    let (repeated_by, state, place): (Option<SenderForm>, usize, Option<KeyRecord>) = read(bytes)?;
    let state = *SEND_STATES.get(state).ok_or_else(|| Unreadable::malformed("the state of a send is unknown"))?;
    Ok(SendRecord { repeated_by: repeated_by.map(sender_of), state, place: place.map(Into::into) })
}

pub(crate) fn encode_ordinal(ordinal: u64) -> Bytes {
    write(&ordinal, 10)
}

pub(crate) fn decode_ordinal(bytes: &[u8]) -> Result<u64, Unreadable> {
    read(bytes)
}

#[cfg(test)]
mod tests {
    use super::super::more::{more_of, more_pairs};
    use super::*;
    use crate::orphans::Decision;
    use crate::replay::ReplayCommand;
    use crate::{Command, MessageKey, More, QueueId, decode_command, encode_command};

    #[test]
    fn the_stored_forms_stay() {
        let (sender, resource) = (sender_of(([8; 16], 3, 9)), resource_name("a").unwrap());
        let sender_form = [&[8; 16][..], &[3, 9]].concat();
        let more = More { sent_by: Some(SentBy { sender, sent: Sent::Row(RowDigest([5; 16])) }), ..More::default() };
        assert_eq!(more_pairs(&more), [(44, [&sender_form[..], &[1], &[5; 16]].concat())]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));

        let commit = LostCommit::new(transaction_id(&[7; 40]).unwrap(), Some(&[(2, 4)]));
        let (id, messages) = (commit.id, vec![MessageKey { queue: QueueId(2), priority_level: 4, sequence: 9 }]);
        let id_form = [&[40][..], &[7; 40]].concat();
        let decision = Decision::Discard;
        let commands = [
            (
                ReplayCommand::Senders { resource: resource.clone(), lost: vec![commit.clone()], kept: vec![id] },
                [&[4, 1, b'a', 1][..], &id_form, &[1, 2, 4, 1], &id_form].concat(),
            ),
            (
                ReplayCommand::Decide { resource: resource.clone(), messages: messages.clone(), decision },
                vec![5, 1, b'a', 1, 2, 4, 9, 1],
            ),
            (ReplayCommand::Locate { messages: messages.clone() }, vec![6, 1, 2, 4, 9]),
            (
                ReplayCommand::Accept { resource: resource.clone(), sends: vec![SendId::Message(8)] },
                vec![7, 1, b'a', 1, 0, 8],
            ),
        ];
        for (command, form) in commands {
            let (command, mut bytes) = (Command::Replay(command), Vec::new());
            encode_command(&command, &mut bytes);
            assert_eq!(bytes, [&[1, 29][..], &form].concat());
            assert_eq!(decode_command(&bytes.into()), Ok(command));
        }

        let lost = LostSender { commit, resources: [resource].into(), repeated_by: Some(sender), receipt: Some(6) };
        let bytes = [&[1][..], &id_form, &[1, 2, 4, 1, 1, b'a', 1], &sender_form, &[1, 6]].concat();
        assert_eq!((&encode_lost_sender(&lost)[..], decode_lost_sender(&bytes)), (&bytes[..], Ok(lost)));
        let (span, committing) = (sender..=sender_of(([8; 16], 4, 1)), vec!["7:0a:0b".parse().unwrap()]);
        let bytes = [&[1][..], &sender_form, &[8; 16], &[4, 1, 1, 7, 1, 10, 1, 11, 20]].concat();
        assert_eq!(encode_lost_senders(&span, &committing, Timestamp(20))[..], bytes);
        assert_eq!(decode_lost_senders(&bytes), Ok((span, committing, Timestamp(20))));
        let record = SendRecord { repeated_by: Some(sender), state: SendState::Accepted, place: Some(messages[0]) };
        let bytes = [&[1, 1][..], &sender_form, &[2, 1, 2, 4, 9]].concat();
        assert_eq!((&encode_send_record(&record)[..], decode_send_record(&bytes)), (&bytes[..], Ok(record)));
        assert_eq!((&encode_ordinal(9)[..], decode_ordinal(&[1, 9])), (&[1, 9][..], Ok(9)));
    }
}
