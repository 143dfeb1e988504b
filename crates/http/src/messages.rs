//! The routes that send and peek at messages.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use handfast_client::{
    Bytes, Handfast, Message, MessageId, PeekOptions, PeekedMessage, QueuePosition, RefusalCode, SendOptions,
};
use handfast_import::Messages;
use handfast_json::{MessageRecord, MessageSent};
use handfast_protocol::limits::CHUNK_BYTES_MAX;
use handfast_protocol::{QueueName, TRACE_HEADERS, Timestamp, parse_duration};
use serde::Deserialize;
use utoipa::IntoParams;

use super::body::{Content, RequestBody, ReservedBody, has_content_type};
use super::caller::Caller;
use super::delivery_options::{delivery_options, wait_reached};
use super::enlist::SendRow;
use super::limits::{PAGE_BYTES_AIM, RECORDS_MAX, SCANNED_MAX, TRACED_BATCH_BYTES_MAX, WAIT_MAX};
use super::openapi::{MessageHeaders, MessageToSend, RawBody, TransactionHeaders};
use super::pages::{Pagination, page};
use super::parameters::{Parameters, QueueInPath, QueueToRead, duration};
use super::properties::{header_text, is_express, order_key, properties, refuse_properties, traced};
use super::transactions::send_in;
use super::{Gateway, Problem};

/// The content type of several messages in one body, as `receive --output json` writes them.
const MANY: &[u8] = b"application/vnd.handfast+json";

pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The messages in a request body. They hold their memory reservation until this is dropped.
#[derive(Debug)]
pub struct RequestMessages {
    pub messages: Vec<Message>,
    /// Their delivery times, order keys and delivery options.
    pub options: SendOptions,
    pub reservation: ReservedBody,
}

/// The delivery time of the messages of a request.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Scheduling {
    /// Delays delivery by this duration, such as 15m.
    after: Option<String>,
    /// Delays delivery until this time, such as 2027-01-01T08:00Z.
    at: Option<String>,
}

impl Scheduling {
    /// `None` if the request names no time.
    pub fn options(&self) -> Result<Option<SendOptions>, Problem> {
        match (&self.after, &self.at) {
            (None, None) => Ok(None),
            (Some(after), None) => {
                let after = parse_duration(after).map_err(|error| Problem::malformed(format!("after: {error}")))?;
                Ok(Some(SendOptions::new().after(after)))
            }
            (None, Some(at)) => {
                // The plus of an offset arrives as a space, unless the client has percent-encoded it.
                let with_plus =
                    || at.rsplit_once(' ').and_then(|(time, offset)| format!("{time}+{offset}").parse().ok());
                let time = at.parse::<Timestamp>().or_else(|error| with_plus().ok_or(error));
                Ok(Some(SendOptions::new().at(time.map_err(|error| Problem::malformed(format!("at: {error}")))?)))
            }
            (Some(_), Some(_)) => Err(Problem::malformed("after and at are mutually exclusive")),
        }
    }
}

/// Reads a request body as a single message or as a batch.
pub async fn read_messages(
    scheduling: &Scheduling,
    headers: &HeaderMap,
    body: RequestBody,
) -> Result<RequestMessages, Problem> {
    let for_all = scheduling.options()?;
    if !has_content_type(headers, MANY) {
        let (properties, key, delivery) = (properties(headers)?, order_key(headers)?, delivery_options(headers)?);
        let properties = traced(properties, headers);
        let taken = body.take(Content::Message).await?;
        let message = Message { properties, body: taken.bytes.clone() };
        return Ok(RequestMessages {
            messages: vec![message],
            options: for_all.unwrap_or_default().each_key(vec![key]).delivery(delivery),
            reservation: taken,
        });
    }
    refuse_properties(
        headers,
        "a JSON batch carries properties as fields, such as \"label\" and \"key\"; omit the header",
    )?;
    let taken = body.take(Content::Messages).await?;
    let read = |records: Messages<_>| records.take(RECORDS_MAX + 1).collect::<Result<Vec<_>, _>>();
    let records = Messages::new(&taken.bytes[..]).and_then(read);
    let records = records.map_err(|error| Problem::malformed(error.to_string()))?;
    if records.len() > RECORDS_MAX {
        return Err(Problem::too_large(format!("at most {RECORDS_MAX} messages in one request")));
    }
    let times: Vec<Option<Timestamp>> = records.iter().map(|record| record.deliver_at).collect();
    let keys = records.iter().map(|record| record.order_key.clone()).collect();
    let options = for_all.unwrap_or_else(|| SendOptions::new().each_at(&times)).each_key(keys);
    let options = options.each_delivery(records.iter().map(|record| record.delivery.clone()).collect());
    // With its context, a large batch could exceed the limit of a request.
    let context: usize = TRACE_HEADERS.iter().flat_map(|name| headers.get_all(*name)).map(|line| 16 + line.len()).sum();
    let has_room = taken.bytes.len() + records.len() * context <= TRACED_BATCH_BYTES_MAX;
    let message = |record: handfast_import::Record| {
        let properties = record.properties.map(|properties| *properties).unwrap_or_default();
        Message { properties: if has_room { traced(properties, headers) } else { properties }, body: record.body }
    };
    Ok(RequestMessages { messages: records.into_iter().map(message).collect(), options, reservation: taken })
}

/// Builds the response to a successful send.
pub fn sent(queue: &QueueName, count: usize, ids: &[MessageId]) -> Response {
    let ids = ids.iter().map(MessageId::to_string).collect();
    let record = MessageSent { queue: queue.as_str(), sent: count as u64, skipped: 0, ids, reach: None };
    (StatusCode::CREATED, Json(record)).into_response()
}

/// Returns the idempotency key, which is equivalent to `handfast send --once`.
pub fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let Some(key) = headers.get(IDEMPOTENCY_KEY) else { return Ok(None) };
    let text = header_text(key).map_err(|reason| Problem::malformed(format!("Idempotency-Key: {reason}")))?;
    let text = text.trim();
    // The IETF's draft puts the key into quotes.
    let key = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
    if key.is_empty() {
        let text = "Idempotency-Key: must be a non-empty value unique to this message, as in Idempotency-Key: order-17";
        return Err(Problem::malformed(text));
    }
    Ok(Some(key.to_owned()))
}

/// Sends the request body as a message, or a batch of messages atomically.
#[utoipa::path(
    post, path = "/queues/{queue}/messages", tag = "messages", operation_id = "send",
    params(
        QueueInPath, Scheduling, MessageHeaders, TransactionHeaders,
        ("Idempotency-Key" = Option<String>, Header, description = "Deduplicates sends. In a transaction, the commit takes the key"),
        ("Handfast-Express" = Option<bool>, Header, description = "If `true`, the server responds before the messages are durable, so a crash may lose them. Not allowed in a transaction or with Idempotency-Key"),
        ("Handfast-Wait-Reached" = Option<String>, Header, description = "How long to wait until the message is in its queue, such as 10s; at most 60s. The response's `reach` has the result. Not allowed in a transaction, for a batch or with Idempotency-Key"),
    ),
    request_body(content(
        (RawBody = "application/octet-stream"),
        (Vec<MessageToSend> = "application/vnd.handfast+json"),
    )),
    responses((status = CREATED, description = "The messages were sent", body = MessageSent)),
)]
pub async fn send(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(scheduling): Parameters<Scheduling>,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    let (transaction, key) = (gateway.transactions.named(&headers, None, caller.user())?, idempotency_key(&headers)?);
    let is_express = is_express(&headers)?;
    if transaction.is_some() && is_express {
        return Err(Problem::express_without_effect());
    }
    let wait = wait_reached(&headers)?;
    if wait.is_some() && (transaction.is_some() || key.is_some()) {
        return Err(Problem::malformed(
            "Handfast-Wait-Reached is not allowed in a transaction or with Idempotency-Key",
        ));
    }
    let mut incoming = read_messages(&scheduling, &headers, body).await?;
    // A retry with the same key gets the original response.
    incoming.options = incoming.options.once(key.unwrap_or_default());
    if let Some(id) = transaction {
        return send_in(&gateway.transactions, id, &caller, &queue, incoming, &SendRow::default()).await;
    }
    let count = incoming.messages.len();
    let options = if is_express { incoming.options.express() } else { incoming.options };
    if let Some((wait, message)) = wait.and_then(|wait| Some((wait, incoming.messages.pop()?))) {
        let (id, reach) = caller.client().await?.send_and_wait_reached(queue.as_str(), message, options, wait).await?;
        let (ids, reach) = (vec![id.to_string()], Some((&reach).into()));
        let record = MessageSent { queue: queue.as_str(), sent: 1, skipped: 0, ids, reach };
        return Ok((StatusCode::CREATED, Json(record)).into_response());
    }
    let done = caller.client().await?.send_all(queue.as_str(), incoming.messages, options).await?;
    Ok(sent(&queue, count, &done.ids))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PeekQuery {
    /// Pagination cursor, taken from the `Link` header of the previous page.
    after: Option<String>,
    /// Maximum number of items per page.
    #[param(value_type = Option<u32>, minimum = 1, maximum = 1000)]
    limit: Option<String>,
    /// How long to wait if there is no message, such as 20s; at most 60s.
    wait: Option<String>,
    /// Lists only messages that match this JMS selector. Not allowed with `wait`.
    selector: Option<String>,
}

/// Lists messages without removing them.
#[utoipa::path(
    get, path = "/queues/{queue}/messages", tag = "messages", operation_id = "peek",
    params(QueueToRead, PeekQuery),
    responses(
        (status = OK, description = "Unlocked messages, in delivery order",
            body = Vec<MessageRecord>),
    ),
)]
pub async fn peek(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueToRead(queue): QueueToRead,
    Parameters(PeekQuery { after, limit, wait, selector }): Parameters<PeekQuery>,
) -> Result<Response, Problem> {
    let (pagination, wait) = (Pagination { after, limit }, duration("wait", wait.as_deref(), WAIT_MAX)?);
    // A waiting peek keeps a session open, as a transaction does.
    let _permit = wait.map(|_| gateway.transactions.receiving_permit(caller.user())).transpose()?;
    let options =
        super::parameters::selector(selector.as_deref())?.into_iter().fold(PeekOptions::new(), PeekOptions::selector);
    let options = options.wait(wait.unwrap_or_default());
    let _page = if wait.is_none() { Some(gateway.pages.take(caller.user(), 1).await) } else { None };
    let seen = peek_page(&caller.client().await?, &queue, &pagination, options, |_| true).await;
    let seen = seen.map_err(|problem| caller.or_unauthenticated(problem))?;
    Ok(page(&seen.records, seen.next.map(|next| pagination.next_with(next.to_string(), [("selector", selector)]))))
}

/// One page of peeked messages.
#[derive(Debug)]
pub struct MessagePage {
    pub records: Vec<MessageRecord>,
    /// The position to continue from, if there may be more.
    pub next: Option<QueuePosition>,
}

/// Peeks at one page of the messages that match `is_wanted`.
pub async fn peek_page(
    client: &Handfast,
    queue: &QueueName,
    pagination: &Pagination,
    mut options: PeekOptions,
    is_wanted: impl Fn(&PeekedMessage) -> bool,
) -> Result<MessagePage, Problem> {
    let limit = pagination.limit()?;
    let after = pagination.after.as_deref().map(str::parse::<QueuePosition>).transpose();
    let mut next = after.map_err(|error| {
        Problem::malformed(format!("after: {error}; use the URL in the Link header for the next page"))
    })?;
    let body_bytes = u32::try_from(CHUNK_BYTES_MAX).expect("a chunk is far below 4 GiB");
    let (mut records, mut bytes, mut passed) = (Vec::new(), 0, 0);
    loop {
        let page = next.into_iter().fold(options.clone().limit(limit).body_bytes(body_bytes), PeekOptions::after);
        let found = client.peek(queue.as_str(), page).await?;
        options = options.wait(Duration::ZERO);
        if found.is_empty() {
            return Ok(MessagePage { records, next: None });
        }
        for peeked in found {
            if records.len() == limit as usize || bytes >= PAGE_BYTES_AIM || passed == SCANNED_MAX {
                return Ok(MessagePage { records, next });
            }
            (next, passed) = (Some(peeked.place), passed + 1);
            if !is_wanted(&peeked) {
                continue;
            }
            if let Some(body) = whole_body(client, &peeked).await? {
                bytes += body.len();
                let (follows, mut received) = (peeked.follows_later(), peeked.message);
                received.message.body = body;
                records.push(MessageRecord::from(&received).retrying(peeked.retry).following(follows));
            }
        }
    }
}

/// Returns `None` if the body was stored separately and the message has since been received.
async fn whole_body(client: &Handfast, peeked: &PeekedMessage) -> Result<Option<Bytes>, Problem> {
    match client.peeked_body(peeked).await {
        Ok(body) => Ok(Some(body)),
        Err(error) if error.code() == Some(RefusalCode::Invalid) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
