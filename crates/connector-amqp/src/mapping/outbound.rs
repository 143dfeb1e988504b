//! Converts a Handfast message to a broker's. Every try gives the same bytes.

use std::collections::BTreeMap;

use bytes::Bytes;
use fe2o3_amqp_types::messaging::{self, Header};
use handfast_protocol::limits::LABEL_CHARS_MAX;
use handfast_protocol::{MessageId, Properties};

use super::annotations;
use super::sections::{Sections, put_data};
use super::{BODY_HEADER, PRIORITY_OUT, REST_HEADER, TYPES_HEADER, id_bytes, id_of, is_reserved, priority_in, typed};
use crate::encoding::{Entry, Malformed, NULL, string};

/// Encodes a message for the address `to`, or for that of its link.
/// Fails if its header `handfast-amqp` is not valid AMQP.
pub fn to_amqp(
    id: MessageId,
    properties: &Properties,
    key: Option<&str>,
    body: &[u8],
    to: Option<String>,
) -> Result<Bytes, Malformed> {
    let header = |name: &str| properties.extension.iter().rfind(|(own, _)| own == name).map(|(_, value)| &value[..]);
    let mut sections = Sections::parse(header(REST_HEADER).unwrap_or_default())
        .map_err(|error| Malformed(format!("the header {REST_HEADER} is not valid AMQP: {error}")))?;
    sections.header = Some(amqp_header(properties, sections.header.as_ref()));
    let fields = &mut sections.properties;
    set_fields(fields, properties);
    fields.message_id.get_or_insert_with(|| format!("ID:{id}").into());
    fields.group_id = key.map(str::to_owned).or(fields.group_id.take());
    fields.to = to.or(fields.to.take());
    if key.is_some() && fields.to.is_none() && fields.subject.is_none() {
        // Otherwise the key would pass for an `app_id` when the message comes back from RabbitMQ.
        fields.group_sequence.get_or_insert(0);
    }
    // RabbitMQ refuses a message that names another user than the connection's.
    fields.user_id = None;

    let kind = header(BODY_HEADER);
    let is_encoded = kind == Some(b"amqp") && is_body(body);
    if !is_encoded && kind != Some(b"bytes") && str::from_utf8(body).is_ok() {
        fields.content_type.get_or_insert_with(|| "text/plain; charset=utf-8".into());
    }
    let types = header(TYPES_HEADER).and_then(|json| serde_json::from_slice(json).ok()).unwrap_or_default();
    let mut entries = entries(properties, &types)?;
    let restored = take_annotations(&sections.annotations, &mut entries, annotations::is_signed(properties));
    let annotations = restored.iter().map(|(key, value)| (*key, &value[..])).collect();
    let mut application: Vec<_> = entries.values().map(|(name, value)| (&name[..], &value[..])).collect();
    let is_replaced = |name: &[u8]| string(name).is_some_and(|name| entries.contains_key(name));
    application.extend(sections.application.iter().filter(|(name, _)| !is_replaced(name)));

    let mut message =
        Sections { annotations, application, body: if is_encoded { body } else { &[] }, ..sections }.encode()?;
    // AMQP 0-9-1 programs would get any other section with its encoding in front.
    if !is_encoded {
        put_data(&mut message, body);
    }
    Ok(message.into())
}

fn amqp_header(properties: &Properties, original: Option<&Header>) -> Header {
    let priority = properties.priority.get();
    let original = original.map(|header| header.priority.0).filter(|original| priority_in(*original) == priority);
    Header {
        durable: true,
        priority: original.unwrap_or(PRIORITY_OUT[usize::from(priority)]).into(),
        // AMQP cannot express more than 49 days, and a shorter time would drop the message early.
        ttl: properties.time_to_be_received.and_then(|time| time.as_millis().max(1).try_into().ok()),
        ..Header::default()
    }
}

/// A program may have copied `handfast-amqp` to a message with other properties. Then those apply.
fn set_fields(fields: &mut messaging::Properties, properties: &Properties) {
    let Properties { label, correlation_id, response_queue, .. } = properties;
    let is_shortened = |subject: &String| subject.chars().take(LABEL_CHARS_MAX).eq(label.chars());
    if !label.is_empty() && !fields.subject.as_ref().is_some_and(is_shortened) {
        fields.subject = Some(label.clone());
    }
    if !correlation_id.is_empty() && fields.correlation_id.as_ref().is_none_or(|id| id_bytes(id) != *correlation_id) {
        fields.correlation_id = Some(id_of(correlation_id));
    }
    if let Some(queue) = response_queue {
        fields.reply_to = Some(queue.as_str().to_owned());
    }
}

/// The encoded name and value for each header's name.
type Entries<'p> = BTreeMap<&'p [u8], (Vec<u8>, Vec<u8>)>;

/// A map has each key once, so of headers with the same name the last one is sent.
fn entries<'p>(properties: &'p Properties, types: &BTreeMap<String, String>) -> Result<Entries<'p>, Malformed> {
    let mut entries = Entries::new();
    for (name, value) in properties.extension.iter().filter(|(name, _)| !is_reserved(name)) {
        let value = typed::from_header(value, types.get(name).map(String::as_str));
        entries.insert(name.as_bytes(), (serde_amqp::to_vec(name)?, serde_amqp::to_vec(&value)?));
    }
    Ok(entries)
}

/// Turns the headers that came from annotations back into those. A signed message also keeps the headers.
fn take_annotations<'m>(kept: &[Entry<'m>], entries: &mut Entries<'_>, is_signed: bool) -> Vec<(&'m [u8], Vec<u8>)> {
    let restore = |&(key, value): &Entry<'m>| {
        let name = annotations::name(key)?.as_bytes();
        let header = entries.get(name).map(|(_, header)| &header[..]);
        let value = if value == [NULL] { header? } else { value }.to_vec();
        if !is_signed && header.is_some_and(|header| annotations::text(header) == annotations::text(&value)) {
            entries.remove(name);
        }
        Some((key, value))
    };
    kept.iter().filter_map(restore).collect()
}

/// Whether `bytes` are the sections of a body and nothing else.
fn is_body(bytes: &[u8]) -> bool {
    !bytes.is_empty() && Sections::parse(bytes).is_ok_and(|sections| sections.body.len() == bytes.len())
}
