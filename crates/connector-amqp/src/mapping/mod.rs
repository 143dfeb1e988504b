//! Converts between AMQP messages and Handfast's. The JMS provider uses the same headers and priorities.

mod annotations;
mod inbound;
mod outbound;
mod sections;
mod typed;

use fe2o3_amqp_types::messaging::MessageId;
use handfast_protocol::{ENCRYPTION_HEADER, SIGNATURE_HEADER};

pub use annotations::{ROUTING_KEY, routing_key};
pub use inbound::{Inbound, from_amqp};
pub use outbound::to_amqp;
pub use sections::identity;

/// Says how the body was sent: `text`, `bytes`, or `amqp` if it is still encoded.
const BODY_HEADER: &str = "handfast-body";

/// A JSON object with the types of the headers that were not strings.
const TYPES_HEADER: &str = "handfast-types";

/// The encoded sections with everything that has no place in a Handfast message.
const REST_HEADER: &str = "handfast-amqp";

/// Handfast's priority for each of AMQP's, and back. The defaults, 4 and 3, correspond.
const PRIORITY_IN: [u8; 10] = [0, 0, 1, 2, 3, 4, 5, 6, 7, 7];
const PRIORITY_OUT: [u8; 8] = [0, 2, 3, 4, 5, 6, 7, 9];

fn priority_in(priority: u8) -> u8 {
    PRIORITY_IN[usize::from(priority).min(PRIORITY_IN.len() - 1)]
}

/// Whether a header belongs to Handfast, so that foreign programs neither set nor see it.
/// An encrypted or signed message needs its two headers wherever it goes.
fn is_reserved(name: &str) -> bool {
    name.get(..9).is_some_and(|prefix| prefix.eq_ignore_ascii_case("handfast-"))
        && name != SIGNATURE_HEADER
        && name != ENCRYPTION_HEADER
}

/// Returns an AMQP id as a correlation id, in which numbers and UUIDs are text.
fn id_bytes(id: &MessageId) -> Vec<u8> {
    match id {
        MessageId::String(text) => text.clone().into_bytes(),
        MessageId::Binary(bytes) => bytes.to_vec(),
        MessageId::Ulong(number) => number.to_string().into_bytes(),
        MessageId::Uuid(uuid) => uuid::Uuid::from_bytes(*uuid.as_inner()).to_string().into_bytes(),
    }
}

/// The inverse of [`id_bytes`] for strings, and for binary ids that are not UTF-8.
fn id_of(bytes: &[u8]) -> MessageId {
    str::from_utf8(bytes).map_or_else(|_| MessageId::Binary(bytes.to_vec().into()), |text| text.to_owned().into())
}

#[cfg(test)]
mod tests;
