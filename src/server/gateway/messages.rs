//! Messages: send, peek.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use handfast_client::{Bytes, Handfast, Message, MessageId, PeekedMessage, QueuePosition, RefusalCode, SendOptions};
use handfast_import::{Edition, Messages};
use handfast_protocol::limits::CHUNK_BYTES_MAX;
use handfast_protocol::{QueueName, UserId};
use handfast_records::{MessageRecord, MessageSent};

use super::body::{Content, Intake, Taken};
use super::caller::Caller;
use super::description::{MessageHeaders, MessageToSend, Refusals};
use super::limits::{PAGE_BYTES_AIM, PASSED_MAX, RECORDS_MAX};
use super::pages::{Section, page};
use super::parameters::{Parameters, QueueInPath};
use super::properties::{TRANSACTION, properties};
use super::{Gateway, Problem};

/// The content type of several messages in one body, as `receive --output json` writes them.
const MANY: &[u8] = b"application/vnd.handfast+json";

pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Messages that a request brings. Their bodies keep their room until this is dropped.
#[derive(Debug)]
pub struct Brought {
    pub messages: Vec<Message>,
    pub room: Taken,
}

/// Reads the messages of a request: its body is one, or has several.
pub async fn brought(intake: &Intake, user: UserId, headers: &HeaderMap, body: Body) -> Result<Brought, Problem> {
    let kind = headers.get(header::CONTENT_TYPE).map_or(&b""[..], |kind| kind.as_bytes());
    let kind = kind.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    let properties = properties(headers)?;
    if !kind.eq_ignore_ascii_case(MANY) {
        let taken = intake.take(user, Content::Message, headers, body).await?;
        let message = Message { properties, body: taken.bytes.clone() };
        return Ok(Brought { messages: vec![message], room: taken });
    }
    let taken = intake.take(user, Content::Messages, headers, body).await?;
    let read = |records: Messages<_>| records.take(RECORDS_MAX + 1).collect::<Result<Vec<_>, _>>();
    let records = Messages::new(&taken.bytes[..], Edition::LATEST).and_then(read);
    let records = records.map_err(|error| Problem::malformed(error.to_string()))?;
    if records.len() > RECORDS_MAX {
        return Err(Problem::too_large(format!("at most {RECORDS_MAX} messages in one request")));
    }
    let message = |record: handfast_import::Record| {
        let properties = record.properties.map(|properties| *properties).unwrap_or_default();
        Message { properties, body: record.body }
    };
    Ok(Brought { messages: records.into_iter().map(message).collect(), room: taken })
}

/// The answer to a send of so many messages.
pub fn sent(queue: &QueueName, count: usize, ids: &[MessageId]) -> Response {
    let ids = ids.iter().map(MessageId::to_string).collect();
    let record = MessageSent { queue: queue.as_str(), sent: count as u64, skipped: 0, ids };
    (StatusCode::CREATED, Json(record)).into_response()
}

/// The id under which a client may repeat the same send. It is that of `handfast send --once`.
fn options(headers: &HeaderMap) -> Result<SendOptions, Problem> {
    let mut keys = headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(key) = keys.next() else { return Ok(SendOptions::new()) };
    let text = std::str::from_utf8(key.as_bytes()).unwrap_or_default().trim();
    // The IETF's draft puts the key into quotes.
    let key = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
    if key.is_empty() || keys.next().is_some() {
        let text = "Idempotency-Key: one text that belongs to this message alone, as in Idempotency-Key: order-17";
        return Err(Problem::malformed(text));
    }
    Ok(SendOptions::new().once(key))
}

/// Sends all messages of the request or none. The body is the message.
#[utoipa::path(
    post, path = "/queues/{queue}/messages", tag = "messages", operation_id = "send",
    params(
        QueueInPath, MessageHeaders,
        ("Idempotency-Key" = Option<String>, Header, description = "The same key twice is one message"),
    ),
    request_body(content(
        (Vec<u8> = "application/octet-stream"),
        (Vec<MessageToSend> = "application/vnd.handfast+json"),
    )),
    responses(
        (status = CREATED, description = "The messages were sent", body = MessageSent),
        Refusals,
    ),
)]
pub async fn send(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    if headers.contains_key(TRANSACTION) {
        let text = "this send is in no transaction; in one it is: POST /v1/transactions/ID/messages?queue=NAME";
        return Err(Problem::malformed(text));
    }
    let brought = brought(&gateway.intake, caller.user(), &headers, body).await?;
    let count = brought.messages.len();
    // A repetition gets the first answer.
    let done = caller.client().await?.send_all(queue.as_str(), brought.messages, options(&headers)?).await?;
    Ok(sent(&queue, count, &done.ids))
}

/// Looks at messages, and takes none.
#[utoipa::path(
    get, path = "/queues/{queue}/messages", tag = "messages", operation_id = "peek",
    params(QueueInPath, Section),
    responses(
        (status = OK, description = "Messages that nobody holds, in the order in which they will be received",
            body = Vec<MessageRecord>,
            headers(("Link" = String, description = "The next page, if there may be one"))),
        Refusals,
    ),
)]
pub async fn peek(
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(section): Parameters<Section>,
) -> Result<Response, Problem> {
    let seen = look(&caller.client().await?, &queue, &section, |_| true).await?;
    Ok(page(&seen.records, seen.next.map(|next| section.next(next.to_string()))))
}

/// Messages that were looked at.
#[derive(Debug)]
pub struct MessageSection {
    pub records: Vec<MessageRecord>,
    /// The place behind which there may be more.
    pub next: Option<QueuePosition>,
}

/// Looks at a section of a queue, and at the wanted messages alone. It takes none.
pub async fn look(
    client: &Handfast,
    queue: &QueueName,
    section: &Section,
    is_wanted: impl Fn(&PeekedMessage) -> bool,
) -> Result<MessageSection, Problem> {
    let limit = section.limit()?;
    let after = section.after.as_deref().map(str::parse::<QueuePosition>).transpose();
    let mut next =
        after.map_err(|error| Problem::malformed(format!("after: {error}; the header Link has the next page")))?;
    let body_bytes = u32::try_from(CHUNK_BYTES_MAX).expect("a chunk is far below 4 GiB");
    let (mut records, mut bytes, mut passed) = (Vec::new(), 0, 0);
    loop {
        let found = client.peek(queue.as_str(), next, limit, body_bytes).await?;
        if found.is_empty() {
            return Ok(MessageSection { records, next: None });
        }
        for peeked in found {
            if records.len() == limit as usize || bytes >= PAGE_BYTES_AIM || passed == PASSED_MAX {
                return Ok(MessageSection { records, next });
            }
            (next, passed) = (Some(peeked.place), passed + 1);
            if !is_wanted(&peeked) {
                continue;
            }
            if let Some(body) = whole_body(client, &peeked).await? {
                bytes += body.len();
                let mut received = peeked.message;
                received.message.body = body;
                records.push(MessageRecord::from(&received));
            }
        }
    }
}

/// `None` if somebody has received the message meanwhile, and the body was stored apart.
async fn whole_body(client: &Handfast, peeked: &PeekedMessage) -> Result<Option<Bytes>, Problem> {
    match client.peeked_body(peeked).await {
        Ok(body) => Ok(Some(body)),
        Err(error) if error.code() == Some(RefusalCode::Invalid) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
