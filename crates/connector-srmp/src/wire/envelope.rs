//! The SOAP envelope of a message (2.2.4 to 2.2.6). Signatures and unknown elements are ignored.

use std::str::FromStr;

use handfast_protocol::{Priority, Timestamp};

use super::receipt::NEVER;
use super::xml::Element;
use super::{MsmqId, Position, ReceiptPath, StreamId, Unreadable};
use crate::limits::{ENVELOPE_BYTES_MAX, TEXT_BYTES_MAX};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    /// `MSMQ:` and the label. Any other text means that there is no label.
    pub action: String,
    /// The address of the destination queue.
    pub to: String,
    pub id: Option<MsmqId>,
    /// The address of the response queue.
    pub via: Option<String>,
    /// The address at which the sender wants a receipt for the message's arrival.
    pub delivery_receipt_to: Option<String>,
    pub stream: Option<Position>,
    /// The time after which the message must not be delivered (2.2.5.1.1).
    pub expires_at: Option<Timestamp>,
    /// Zero for an ordinary message, and else the kind of an acknowledgment.
    pub class: u32,
    pub priority: Priority,
    pub correlation: Option<MsmqId>,
    pub app: u32,
    pub body_type: u32,
    /// The sender keeps a message of a stream until a final receipt arrives.
    pub dead_letter: bool,
}

impl Envelope {
    pub fn parse(bytes: &[u8]) -> Result<Envelope, Unreadable> {
        if bytes.len() > ENVELOPE_BYTES_MAX {
            return Err(Unreadable::TooLarge { what: "envelope", most: ENVELOPE_BYTES_MAX });
        }
        let document = Element::read(bytes)?;
        let header = Header(document.find("Envelope/Header").ok_or(Unreadable::Missing("Envelope/Header"))?);
        // Without `Msmq`, the id has no defined form (2.2.4.3).
        let id = header.has("Msmq").then(|| header.required("path/id", MsmqId::parse)).transpose()?;
        Ok(Envelope {
            action: header.text("path/action")?.unwrap_or_default().to_owned(),
            to: header.required("path/to", owned)?,
            id: id.filter(|id| *id != MsmqId::NONE),
            via: header.optional("path/rev/via", owned)?,
            delivery_receipt_to: header.optional("services/deliveryReceiptRequest/sendTo", owned)?,
            stream: header.has("stream").then(|| header.position()).transpose()?,
            expires_at: header.text("properties/expiresAt")?.map(str::trim).and_then(time_limit),
            class: header.optional("Msmq/Class", number)?.unwrap_or(0),
            priority: header.optional("Msmq/Priority", |text| Priority::new(number(text)?))?.unwrap_or_default(),
            correlation: header.optional("Msmq/Correlation", MsmqId::from_base64)?.filter(|id| *id != MsmqId::ZERO),
            app: header.optional("Msmq/App", bits)?.unwrap_or(0),
            body_type: header.optional("Msmq/BodyType", bits)?.unwrap_or(0),
            dead_letter: header.has("Msmq/DeadLetter"),
        })
    }
}

struct Header<'a>(&'a Element);

impl Header<'_> {
    fn position(&self) -> Result<Position, Unreadable> {
        // The ordinal is stored in a signed column.
        let current =
            self.required("stream/current", |text| number::<i64>(text)?.try_into().ok().filter(|n| *n > 0))?;
        let previous = self.optional("stream/previous", |text| number::<u64>(text).filter(|n| *n < current))?;
        let start = || self.required("stream/start/sendReceiptsTo", ReceiptPath::of_url);
        Ok(Position {
            stream: self.required("stream/streamId", StreamId::parse)?,
            current,
            previous: previous.unwrap_or(current - 1),
            start: self.has("stream/start").then(start).transpose()?,
        })
    }

    fn has(&self, path: &str) -> bool {
        self.0.find(path).is_some()
    }

    fn text(&self, path: &'static str) -> Result<Option<&str>, Unreadable> {
        match self.0.find(path) {
            Some(element) if element.text.len() > TEXT_BYTES_MAX => {
                Err(Unreadable::TooLarge { what: path, most: TEXT_BYTES_MAX })
            }
            element => Ok(element.map(|element| element.text.as_str())),
        }
    }

    /// White space around the value is ignored, and an empty element counts as missing.
    fn optional<T>(&self, path: &'static str, read: impl Fn(&str) -> Option<T>) -> Result<Option<T>, Unreadable> {
        let text = self.text(path)?.map(str::trim).filter(|text| !text.is_empty());
        text.map(|text| read(text).ok_or_else(|| Unreadable::Invalid { path, text: text.to_owned() })).transpose()
    }

    fn required<T>(&self, path: &'static str, read: impl Fn(&str) -> Option<T>) -> Result<T, Unreadable> {
        self.optional(path, read)?.ok_or(Unreadable::Missing(path))
    }
}

fn owned(text: &str) -> Option<String> {
    Some(text.to_owned())
}

/// Reads `20261226T235900`, in UTC. Any other form means no limit, because refusing it would hold up the sender.
fn time_limit(text: &str) -> Option<Timestamp> {
    let text = Some(text).filter(|text| text.len() == NEVER.len() && text.is_ascii() && *text != NEVER)?;
    format!("{}-{}-{}:{}:{}Z", &text[..4], &text[4..6], &text[6..11], &text[11..13], &text[13..]).parse().ok()
}

fn number<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

/// Reads 32 bits with a sign or without, because `AppSpecific` is signed in .NET.
fn bits(text: &str) -> Option<u32> {
    number(text).or_else(|| number(text).map(i32::cast_unsigned))
}
