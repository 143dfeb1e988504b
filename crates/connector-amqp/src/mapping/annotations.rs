//! Message annotations, in which RabbitMQ delivers the routing key, and the `type` and `x-` headers of AMQP 0-9-1.
//!
//! They become headers, and also stay in `handfast-amqp`, which tells them from application properties. There, null
//! stands for a string that is in its header.

use bytes::Bytes;
use handfast_protocol::{Properties, SIGNATURE_HEADER};

use super::sections::Sections;
use super::{REST_HEADER, typed};
use crate::encoding::{Entry, NULL, decode, is_scalar, string, symbol};

pub const ROUTING_KEY: &str = "x-routing-key";

const DELIVERY_COUNTS: [&str; 2] = ["x-delivery-count", "x-acquired-count"];

/// The annotations that a redelivery or a publisher's retry changes, or that would mislead the next broker.
const DROPPED: [&str; 15] = [
    "x-cc",
    "x-opt-deaths",
    "x-opt-delivery-time",
    "x-opt-enqueue-sequence-number",
    "x-opt-enqueued-time",
    "x-opt-ingress-time",
    "x-opt-jms-dest",
    "x-opt-jms-msg-type",
    "x-opt-jms-reply-to",
    "x-opt-lock-token",
    "x-opt-locked-until",
    "x-opt-message-state",
    "x-opt-offset",
    "x-opt-rabbitmq-received-time",
    "x-opt-sequence-number",
];

pub fn name(key: &[u8]) -> Option<&str> {
    str::from_utf8(symbol(key)?).ok()
}

/// The value of an annotation as that of a header.
pub fn text(value: &[u8]) -> Option<Vec<u8>> {
    let typed = || Some(typed::to_header(is_scalar(value).then(|| decode(value).ok())??)?.0);
    string(value).map(<[u8]>::to_vec).or_else(typed)
}

/// How often a quorum queue has delivered the message before.
pub fn deliveries(annotations: &[Entry<'_>]) -> u32 {
    let counts = annotations.iter().filter(|(key, _)| name(key).is_some_and(|name| DELIVERY_COUNTS.contains(&name)));
    counts.filter_map(|(_, value)| String::from_utf8(text(value)?).ok()?.parse().ok()).max().unwrap_or(0)
}

/// Keeps the annotations that are the same in each delivery, in the order of their names.
pub fn retain_stable(annotations: &mut Vec<Entry<'_>>) {
    let is_kept = |name: &str| name.starts_with("x-") && !DELIVERY_COUNTS.contains(&name) && !DROPPED.contains(&name);
    annotations.retain(|(key, value)| name(key).is_some_and(is_kept) && *value != [NULL]);
    annotations.sort_by_key(|(key, _)| name(key));
    annotations.dedup_by_key(|(key, _)| name(key));
}

/// Whether a signature covers the message's headers, so that none may be added or removed.
pub fn is_signed(properties: &Properties) -> bool {
    properties.has_header(SIGNATURE_HEADER)
}

pub fn add_headers(annotations: &mut [Entry<'_>], properties: &mut Properties) {
    for (key, value) in annotations {
        if let Some((name, text)) = name(key).filter(|name| !properties.has_header(name)).zip(text(value)) {
            properties.extension.push((name.to_owned(), Bytes::from(text)));
            if string(value).is_some() {
                *value = &[NULL];
            }
        }
    }
}

/// The routing key with which a message came from RabbitMQ, or that its sender has set as a header.
pub fn routing_key(properties: &Properties) -> Option<&[u8]> {
    let header = |name: &str| properties.extension.iter().rfind(|(own, _)| own == name).map(|(_, value)| &value[..]);
    let rest = Sections::parse(header(REST_HEADER).unwrap_or_default()).unwrap_or_default();
    let kept = rest.annotations.iter().find(|(key, _)| name(key) == Some(ROUTING_KEY));
    kept.and_then(|(_, value)| string(value)).or_else(|| header(ROUTING_KEY))
}
