//! Sends and receives, in whatever the handle has open: nothing, a transaction or an XA branch.

use std::ffi::{c_char, c_int};
use std::mem::MaybeUninit;
use std::ptr;
use std::time::Duration;

use handfast_client::{
    Bytes, CommitOutcome, Handfast, Message, MessageId, ReceiveOptions, Received, RefusalCode, SendOptions,
};

use super::client::{Client, Inner, Mode, lock};
use super::error::{Error, INTERNAL, NO_MESSAGE, OK, guard, guard_with};
use super::message::ReceivedMessage;
use super::pointers::{Array, Out, Terminated, Text, lend, required};
use super::properties::Properties;

/// `hf_outgoing`.
#[repr(C)]
struct Outgoing<'a> {
    body: Array<'a, u8>,
    size: usize,
    properties: Option<&'a Properties>,
}

#[unsafe(no_mangle)]
extern "C" fn hf_send(
    client: Option<&Client>,
    queue: Text<'_>,
    body: Array<'_, u8>,
    size: usize,
    properties: Option<&Properties>,
) -> c_int {
    guard(|| send(client, queue, &[Outgoing { body, size, properties }], SendOptions::new()))
}

#[unsafe(no_mangle)]
extern "C" fn hf_send_once(
    client: Option<&Client>,
    queue: Text<'_>,
    body: Array<'_, u8>,
    size: usize,
    properties: Option<&Properties>,
    id: Text<'_>,
) -> c_int {
    guard(|| match id.required("the id")? {
        "" => Err(Error::invalid("the id is empty")),
        id => send(client, queue, &[Outgoing { body, size, properties }], SendOptions::new().once(id)),
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_send_batch(
    client: Option<&Client>,
    queue: Text<'_>,
    batch: Array<'_, Outgoing<'_>>,
    count: usize,
) -> c_int {
    guard(|| send(client, queue, batch.read(count, "the array of messages")?, SendOptions::new()))
}

#[unsafe(no_mangle)]
extern "C" fn hf_sent_id(client: Option<&Client>, index: usize) -> *const c_char {
    lock(client).map_or(ptr::null(), |inner| lend(inner.sent.get(index)))
}

fn send(client: Option<&Client>, queue: Text<'_>, batch: &[Outgoing<'_>], options: SendOptions) -> Result<(), Error> {
    let mut inner = lock(client)?;
    inner.sent.clear();
    let (mut messages, mut keys, mut express) = (Vec::new(), Vec::new(), 0);
    for Outgoing { body, size, properties } in batch {
        let body = Bytes::copy_from_slice(body.read(*size, "the body")?);
        keys.push(properties.and_then(Properties::key));
        express += usize::from(properties.is_some_and(|properties| properties.is_express));
        messages.push(Message { properties: properties.map(Properties::to_send).unwrap_or_default(), body });
    }
    let options = match express {
        0 => options,
        _ if express == batch.len() => options.express(),
        _ => return Err(Error::invalid("either all messages of a batch are express, or none is")),
    };
    let mut protections = batch.iter().map(|each| each.properties.map(|of| of.protection.clone()).unwrap_or_default());
    let protection = protections.next().unwrap_or_default();
    if protections.any(|other| other != protection) {
        return Err(Error::invalid("all messages of a batch are signed and encrypted with the same keys, or none is"));
    }
    let ids = inner.send(queue.required("the queue")?, messages, options.each_key(keys).protection(protection))?;
    inner.sent = ids.iter().map(|id| Terminated::new(id.to_string())).collect();
    Ok(())
}

type Slot = Option<Box<ReceivedMessage>>;

#[unsafe(no_mangle)]
extern "C" fn hf_receive(client: Option<&Client>, queue: Text<'_>, wait_ms: u32, message: Out<'_, Slot>) -> c_int {
    guard_with(INTERNAL, || {
        let slots = std::slice::from_mut(required(message, "the pointer for the message")?);
        receive(client, queue, Ok(None), wait_ms, slots).map(result_of)
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_receive_key(
    client: Option<&Client>,
    queue: Text<'_>,
    key: Text<'_>,
    wait_ms: u32,
    message: Out<'_, Slot>,
) -> c_int {
    guard_with(INTERNAL, || {
        let slots = std::slice::from_mut(required(message, "the pointer for the message")?);
        receive(client, queue, required(key.bytes(), "the key").map(Some), wait_ms, slots).map(result_of)
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_receive_many(
    client: Option<&Client>,
    queue: Text<'_>,
    key: Text<'_>,
    wait_ms: u32,
    messages: Array<'_, Slot>,
    max: usize,
    count: Out<'_, usize>,
) -> c_int {
    guard_with(INTERNAL, || {
        let count = required(count, "the pointer for the count")?.write(0);
        *count = receive(client, queue, Ok(key.bytes()), wait_ms, messages.write(max, "the array for the messages")?)?;
        Ok(result_of(*count))
    })
}

fn result_of(count: usize) -> c_int {
    if count == 0 { NO_MESSAGE } else { OK }
}

/// Fills the first `slots` with messages and the others with null, also after an error. Returns the number of messages.
fn receive(
    client: Option<&Client>,
    queue: Text<'_>,
    key: Result<Option<&[u8]>, Error>,
    wait_ms: u32,
    slots: &mut [MaybeUninit<Slot>],
) -> Result<usize, Error> {
    let slots: Vec<&mut Slot> = slots.iter_mut().map(|slot| slot.write(None)).collect();
    let wait = Duration::from_millis(wait_ms.into());
    let received = lock(client)?.receive(queue.required("the queue")?, key?, slots.len(), wait)?;
    for (slot, received) in slots.into_iter().zip(&received) {
        *slot = Some(Box::new(received.into()));
    }
    Ok(received.len())
}

impl Inner {
    fn send(&mut self, queue: &str, messages: Vec<Message>, options: SendOptions) -> Result<Vec<MessageId>, Error> {
        let Inner { mode, connection, .. } = self;
        Ok(match mode {
            Mode::Single => connection.wait(connection.handfast.send_batch_with(queue, messages, options))?,
            Mode::Due(timeout) => {
                let begun = connection.wait(connection.handfast.begin_within(*timeout));
                self.begun(begun.map_err(Error::from))?;
                return self.send(queue, messages, options);
            }
            Mode::Failed(error) => return Err(error.clone()),
            Mode::Open(transaction) => connection.wait(transaction.send_batch_with(queue, messages, options))?,
            Mode::Xa(xa) => connection.wait(xa.branch()?.send_batch_with(queue, messages, options))?,
        })
    }

    fn receive(&mut self, queue: &str, key: Option<&[u8]>, max: usize, wait: Duration) -> Result<Vec<Received>, Error> {
        let Inner { mode, connection, .. } = self;
        let options = ReceiveOptions::new().max(max).wait(wait);
        let options = key.into_iter().fold(options, ReceiveOptions::key);
        Ok(match mode {
            Mode::Single if key.is_none() && max == 1 => {
                Vec::from_iter(connection.wait(connection.handfast.receive(queue, wait))?)
            }
            Mode::Single => connection.wait(receive_and_commit(&connection.handfast, queue, options))?,
            Mode::Due(timeout) => {
                match connection.wait(connection.handfast.begin_receive_with(queue, options.timeout(*timeout))) {
                    Ok(None) => Vec::new(),
                    Ok(Some((transaction, received))) => self.begun(Ok(transaction)).map(|()| received)?,
                    // A wrong argument leaves a transaction usable.
                    Err(error) if error.code() == Some(RefusalCode::Invalid) => return Err(error.into()),
                    Err(error) => self.begun(Err(error.into())).map(|()| Vec::new())?,
                }
            }
            Mode::Failed(error) => return Err(error.clone()),
            Mode::Open(transaction) => connection.wait(transaction.receive_with(queue, options))?,
            Mode::Xa(xa) => connection.wait(xa.branch()?.receive_with(queue, options))?,
        })
    }
}

/// If the outcome of the commit stays unknown, this returns the messages: a duplicate is better than a loss.
async fn receive_and_commit(handfast: &Handfast, queue: &str, options: ReceiveOptions) -> Result<Vec<Received>, Error> {
    let Some((transaction, received)) = handfast.begin_receive_with(queue, options).await? else {
        return Ok(Vec::new());
    };
    match transaction.commit().await {
        outcome @ CommitOutcome::RolledBack { .. } => outcome.into_result()?,
        CommitOutcome::Committed | CommitOutcome::Heuristic { .. } | CommitOutcome::Unknown(_) => {}
    }
    Ok(received)
}
