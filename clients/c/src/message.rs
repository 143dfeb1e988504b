//! `hf_message`: a received message, in a form that can be lent to C.

use std::ffi::c_char;

use handfast_client::Received;

use super::pointers::{Out, Terminated, lend, lend_sized};
use super::properties::Properties;
use super::protection::Protected;

pub struct ReceivedMessage {
    id: Terminated,
    body: Terminated,
    properties: Properties,
    attempts: u32,
    abandoned: u32,
    dead_letter: Option<DeadLetter>,
    /// Set if the message is signed or encrypted.
    pub protected: Option<Box<Protected>>,
}

struct DeadLetter {
    queue: Terminated,
    reason: Terminated,
    error: Terminated,
}

impl From<&Received> for ReceivedMessage {
    fn from(received: &Received) -> ReceivedMessage {
        ReceivedMessage {
            id: Terminated::new(received.id.to_string()),
            body: Terminated::new(&received.body),
            properties: received.into(),
            attempts: received.attempts,
            abandoned: received.abandoned,
            protected: Protected::of(received),
            dead_letter: received.dead_letter.as_ref().map(|letter| DeadLetter {
                queue: Terminated::new(letter.queue.as_str()),
                reason: Terminated::new(letter.reason.as_str()),
                error: Terminated::new(&letter.error),
            }),
        }
    }
}

fn dead_letter(message: Option<&ReceivedMessage>) -> Option<&DeadLetter> {
    message?.dead_letter.as_ref()
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_free(message: Option<Box<ReceivedMessage>>) {
    drop(message);
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_body(message: Option<&ReceivedMessage>, size: Out<'_, usize>) -> *const c_char {
    lend_sized(message.map(|message| &message.body), size)
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_id(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(message.map(|message| &message.id))
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_properties(message: Option<&ReceivedMessage>) -> Option<&Properties> {
    message.map(|message| &message.properties)
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_attempts(message: Option<&ReceivedMessage>) -> u32 {
    message.map_or(0, |message| message.attempts)
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_abandoned(message: Option<&ReceivedMessage>) -> u32 {
    message.map_or(0, |message| message.abandoned)
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_dead_letter_queue(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(dead_letter(message).map(|letter| &letter.queue))
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_dead_letter_reason(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(dead_letter(message).map(|letter| &letter.reason))
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_dead_letter_error(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(dead_letter(message).map(|letter| &letter.error))
}
