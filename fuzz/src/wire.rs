//! Fuzzes the decoding of wire protocol messages and their conversion to domain types. Whatever decodes must survive a
//! round trip.

use std::fmt::Debug;

use handfast_protocol::{DeadLetter, Message, ProducerSequence, Properties, Xid};
use handfast_wire::{Delimited, rollback_headers, v1};

use crate::again::same;

/// The most ids that an invented answer to a send may list.
const IDS_MAX: usize = 100;

/// The connection refuses longer messages.
const MESSAGE_BYTES_MAX: usize = 1 << 10;

/// Reads the same bytes as each message that an unknown client may send, or an unknown server may answer.
pub fn check(bytes: &[u8]) {
    if let Some(sent) = read::<v1::ClientFrames>(bytes) {
        sent.frames.into_iter().filter_map(|frame| frame.request?.ask).for_each(ask);
    }
    if let Some(sent) = read::<v1::ServerFrames>(bytes) {
        sent.frames.into_iter().filter_map(|frame| frame.reply?.answer).for_each(answer);
    }
    assert_eq!(on_a_connection(bytes, 3), on_a_connection(bytes, bytes.len()), "it depends on how the bytes come");
    read::<v1::AttachRequest>(bytes);
    read::<v1::RecoverReply>(bytes).into_iter().flat_map(|reply| reply.xids).for_each(xid);
    cause_header(bytes);
}

/// Writing truncates the error text, so a cause is stable from its first round trip on.
fn cause_header(bytes: &[u8]) {
    let mut headers = Default::default();
    rollback_headers::set_blameless(&mut headers);
    headers.insert_bin("handfast-cause-bin", bytes.try_into().expect("a binary header takes any bytes"));
    let Some(cause) = rollback_headers::cause(&headers) else { return };
    rollback_headers::set_cause(&mut headers, cause);
    let written = rollback_headers::cause(&headers).expect("a written cause is readable");
    rollback_headers::set_cause(&mut headers, written.clone());
    assert_eq!(rollback_headers::cause(&headers), Some(written));
}

/// The messages that a connection finds in these bytes when they arrive `at_a_time`, and whether it can go on.
fn on_a_connection(bytes: &[u8], at_a_time: usize) -> (Vec<v1::ClientFrames>, bool) {
    let (mut connection, mut messages) = (Delimited::new(MESSAGE_BYTES_MAX), Vec::new());
    for part in bytes.chunks(at_a_time.max(1)) {
        connection.buffer().extend_from_slice(part);
        loop {
            match connection.take() {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(_) => return (messages, false),
            }
        }
    }
    (messages, true)
}

fn read<M: prost::Message + Default + PartialEq + Debug>(bytes: &[u8]) -> Option<M> {
    let message = M::decode(bytes).ok()?;
    same(M::decode(message.encode_to_vec().as_slice()), &message);
    Some(message)
}

fn ask(ask: v1::request::Ask) {
    use v1::request::Ask;
    match ask {
        Ask::Send(send) => {
            send.messages.into_iter().filter_map(|message| message.properties).for_each(properties);
            if let Some(Ok(producer)) = send.producer.map(ProducerSequence::try_from) {
                assert!(!producer.producer.as_str().is_empty());
            }
        }
        Ask::BranchPrepare(prepare) => prepare.xid.into_iter().for_each(xid),
        _ => {}
    }
}

fn answer(answer: v1::reply::Answer) {
    use v1::reply::Answer;
    match answer {
        Answer::Received(received) => {
            received.properties.clone().into_iter().for_each(properties);
            if let Some(dead) = Message::try_from(*received).ok().and_then(|message| message.dead_letter) {
                same(DeadLetter::try_from(v1::DeadLetter::from(dead.clone())), &dead);
            }
        }
        Answer::Sent(sent) => {
            if let Ok(ids) = sent.message_ids(IDS_MAX) {
                assert!(ids.len() <= IDS_MAX);
                same(v1::Sent::of(&ids, sent.repeated_send).message_ids(ids.len()), &ids);
            }
        }
        Answer::Branches(branches) => branches.xids.into_iter().for_each(xid),
        _ => {}
    }
}

fn properties(wire: v1::Properties) {
    if let Ok(properties) = Properties::try_from(wire) {
        same(Properties::try_from(v1::Properties::from(properties.clone())), &properties);
    }
}

fn xid(wire: v1::Xid) {
    if let Ok(xid) = Xid::try_from(wire) {
        same(Xid::try_from(v1::Xid::from(&xid)), &xid);
    }
}
