//! Writes receipts, which are the only messages that Handfast sends in this protocol.

use std::time::Duration;

use handfast_protocol::Timestamp;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::{Envelope, MsmqId, ReceiptPath, StreamId};

/// The action by which a sender recognizes the receipts of a stream (3.1.5.1.5).
const STREAM_ACTION: &str = "MSMQ:QM Ordering Ack";

/// The largest time that MSMQ has, which means "never".
pub(super) const NEVER: &str = "20380119T031407";

/// MSMQ's default.
const TIME_TO_REACH_QUEUE: Duration = Duration::from_secs(4 * 86_400);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReceiptKind {
    /// The message has reached its queue.
    Delivery,
    /// All messages of the stream up to `last` have arrived.
    Stream { stream: StreamId, last: u64 },
    /// The sender may delete this message of the stream, which it has kept as a possible dead letter.
    Final { stream: StreamId, ordinal: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The GUID in the receipt's message id, by which the sender drops a repetition.
    pub id: Uuid,
    pub path: ReceiptPath,
    /// Only ASCII, so that it survives any character set of a database.
    pub envelope: String,
}

impl ReceiptKind {
    fn class(self) -> u16 {
        match self {
            ReceiptKind::Delivery => 2,
            ReceiptKind::Stream { .. } => 255,
            ReceiptKind::Final { .. } => 16_384,
        }
    }
}

impl Receipt {
    /// Answers `message` at the machine `origin`, such as `http://plant7`. Receipts of one kind and one `seed` have the
    /// same id.
    pub fn new(
        kind: ReceiptKind,
        message: &Envelope,
        (origin, path): (&str, ReceiptPath),
        seed: &str,
        now: Timestamp,
    ) -> Receipt {
        let (class, at, answered) = (kind.class(), time(now), message.id.unwrap_or(MsmqId::NONE));
        let hash = Sha256::digest(format!("{class} {seed}"));
        let id = Uuid::from_bytes(std::array::from_fn(|index| hash[index]));
        let of_stream = |stream: StreamId, last: u64| {
            format!("<streamReceipt><streamId>{stream}</streamId><lastOrdinal>{last}</lastOrdinal></streamReceipt>")
        };
        let (action, priority, correlation, content) = match kind {
            ReceiptKind::Delivery => {
                let content =
                    format!("<deliveryReceipt><receivedAt>{at}</receivedAt><id>{answered}</id></deliveryReceipt>");
                (message.action.as_str(), message.priority.get(), answered, content)
            }
            ReceiptKind::Stream { stream, last } => (STREAM_ACTION, 0, MsmqId::ZERO, of_stream(stream, last)),
            ReceiptKind::Final { stream, ordinal } => {
                let content = format!(
                    "{}<commitmentReceipt><decidedAt>{at}</decidedAt><decision>positive</decision>\
                     <id>{answered}</id></commitmentReceipt>",
                    of_stream(stream, ordinal)
                );
                (STREAM_ACTION, 0, answered, content)
            }
        };
        let (action, to, via) = (escaped(action), escaped(&format!("{origin}{path}")), escaped(&message.to));
        let (correlation, reach_by) = (correlation.to_base64(), time(now.after(TIME_TO_REACH_QUEUE)));
        let envelope = format!(
            "<se:Envelope xmlns:se=\"http://schemas.xmlsoap.org/soap/envelope/\" \
             xmlns=\"http://schemas.xmlsoap.org/srmp/\"><se:Header>\
             <path xmlns=\"http://schemas.xmlsoap.org/rp/\" se:mustUnderstand=\"1\">\
             <action>{action}</action><to>{to}</to><rev><via>{via}</via></rev><id>uuid:1@{id}</id></path>\
             <properties se:mustUnderstand=\"1\"><expiresAt>{NEVER}</expiresAt><sentAt>{at}</sentAt></properties>\
             {content}<Msmq xmlns=\"msmq.namespace.xml\"><Class>{class}</Class><Priority>{priority}</Priority>\
             <Correlation>{correlation}</Correlation><App>0</App><BodyType>0</BodyType>\
             <HashAlgorithm>0</HashAlgorithm><SourceQmGuid>{id}</SourceQmGuid><TTrq>{reach_by}</TTrq></Msmq>\
             </se:Header><se:Body></se:Body></se:Envelope>"
        );
        Receipt { id, path, envelope }
    }
}

/// `20261226T235900`, in UTC.
fn time(at: Timestamp) -> String {
    at.to_string().chars().filter(|c| !matches!(c, '-' | ':')).take_while(|c| *c != '.').collect()
}

fn escaped(text: &str) -> String {
    let escape = |c: char| match c {
        ' '..='~' if !"<>&".contains(c) => c.to_string(),
        '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'.. => format!("&#{};", u32::from(c)),
        // XML cannot express the rest.
        _ => "?".to_owned(),
    };
    text.chars().map(escape).collect()
}
