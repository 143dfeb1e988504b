//! The `[send]` of a source.

use handfast_client::{Protection, SendOptions};
use handfast_connector::Field;

use crate::runner::{TriggerError, protection};
use crate::{ParameterError, Parameters, SendTo};

#[derive(Debug, Clone, Default)]
pub struct Destination {
    /// The name of a queue, or a list of them.
    pub queues: String,
    pub protection: Protection,
    key: Option<Field>,
}

impl Destination {
    /// Reads the keys.
    pub fn new(send: &SendTo) -> Result<Destination, TriggerError> {
        Ok(Destination { queues: send.queues.to_string(), protection: protection(&send.keys)?, key: send.key.clone() })
    }

    /// The order key of a message with this body, if `[send]` has `key`.
    pub fn key(&self, body: &[u8]) -> Result<Option<String>, ParameterError> {
        self.key.as_ref().map(|field| Parameters::parse(body)?.order_key(field)).transpose()
    }

    /// Whether the body has the field that `key` names, whatever its value.
    pub fn has_key_field(&self, body: &[u8]) -> bool {
        self.key.as_ref().is_some_and(|field| Parameters::parse(body).is_ok_and(|fields| fields.has(field)))
    }

    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// The options that all messages share.
    pub fn options(&self) -> SendOptions {
        SendOptions::new().protection(self.protection.clone())
    }
}
