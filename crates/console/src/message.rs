//! The message page: all properties of one message and the start of its body.

use askama::Template;
use axum::extract::State;
use axum::response::Response;
use handfast_client::{Handfast, Message, PeekedMessage, QueuePosition, Received};
use handfast_protocol::limits::CHUNK_BYTES_MAX;
use handfast_protocol::{Priority, QueueName, SENDER_HEADER, duration_text};

use super::body::ShownBody;
use super::dead_letters::in_words;
use super::fields::Fields;
use super::frame::{At, Frame};
use super::limits::BODY_SHOWN_BYTES;
use super::needs::sentence;
use super::queues::redirect;
use super::trouble::Trouble;
use super::visitor::Visitor;
use super::words::{Moment, visible};
use super::{Console, page};

#[derive(Debug, Template)]
#[template(path = "message.html")]
struct MessagePage {
    frame: Frame,
    queue: String,
    place: String,
    facts: Facts,
    body: ShownBody,
    /// The body fits into the form for sending.
    is_editable: bool,
    death: Option<Death>,
}

/// Why and when a message was dead-lettered.
#[derive(Debug)]
struct Death {
    queue: String,
    reason: &'static str,
    error: String,
    died: Moment,
}

/// A message's properties, formatted for display.
#[derive(Debug)]
pub struct Facts {
    pub id: String,
    pub label: String,
    pub sent: Moment,
    pub arrived: Moment,
    /// The rest as names and values.
    pub others: Vec<(String, String)>,
}

impl Facts {
    pub fn new(received: &Received) -> Facts {
        let (message, properties) = (&received.message, &received.message.properties);
        let mut others = vec![
            ("Priority".to_owned(), properties.priority.get().to_string()),
            ("Failed attempts".to_owned(), message.attempts.to_string()),
            ("Abandoned deliveries".to_owned(), message.abandoned.to_string()),
        ];
        let sender = received.sender().map(|sender| ("Sender".to_owned(), visible(sender)));
        let reply = properties.response_queue.as_ref().map(|queue| ("Response queue".to_owned(), queue.to_string()));
        let lives = properties.time_to_be_received.map(|span| ("Time to be received".to_owned(), duration_text(span)));
        others.extend([sender, reply, lives].into_iter().flatten());
        if !properties.correlation_id.is_empty() {
            others.push(("Correlation ID".to_owned(), text_of(&properties.correlation_id)));
        }
        let headers = properties.extension.iter().filter(|(name, _)| name != SENDER_HEADER);
        others.extend(headers.map(|(name, value)| (format!("Header {}", visible(name)), text_of(value))));
        Facts {
            id: message.id.to_string(),
            label: visible(&properties.label),
            sent: Moment(message.sent_at),
            arrived: Moment(message.arrived_at),
            others,
        }
    }
}

fn text_of(bytes: &[u8]) -> String {
    ShownBody::new(bytes, bytes.len() as u64).text
}

/// Returns the message at a queue position, including its body unless that is stored separately.
pub async fn at_place(client: &Handfast, queue: &QueueName, place: &str) -> Result<PeekedMessage, Trouble> {
    place.parse::<QueuePosition>().map_err(|error| Trouble::malformed(error.to_string()))?;
    let bytes = u32::try_from(CHUNK_BYTES_MAX).unwrap_or(u32::MAX);
    let before = place_before(place).and_then(|before| before.parse().ok());
    let found =
        client.peek(queue.as_str(), before, 1, bytes).await?.pop().filter(|peeked| peeked.place.to_string() == place);
    found.ok_or_else(|| {
        let text = format!("no message at position {place} in {queue}: it was received or is locked by a transaction");
        Trouble::not_found(text)
    })
}

/// Returns the position just before this one, whether or not it holds a message, or `None` for the first position.
fn place_before(place: &str) -> Option<String> {
    let (priority, number) = place.split_once('.')?;
    let (priority, number): (u8, u64) = (priority.parse().ok()?, number.parse().ok()?);
    match number.checked_sub(1) {
        Some(before) => Some(format!("{priority}.{before}")),
        // No message has a sequence number this high.
        None if priority < Priority::HIGHEST.get() => Some(format!("{}.{}", priority + 1, u64::MAX - 1)),
        None => None,
    }
}

pub async fn show(State(console): State<Console>, visitor: Visitor, fields: Fields) -> Result<Response, Trouble> {
    let (queue, place) = (fields.queue("queue")?, fields.text("place"));
    let peeked = at_place(&visitor.client, &queue, place).await?;
    let begin = visitor.client.peeked_body_begin(&peeked).await?;
    let facts = Facts::new(&peeked.message);
    let title = if facts.label.is_empty() { format!("Message {place}") } else { facts.label.clone() };
    let death = peeked.message.dead_letter.as_ref().map(|letter| Death {
        queue: letter.queue.to_string(),
        reason: in_words(letter.reason),
        error: sentence(&letter.error),
        died: Moment(letter.dead_at),
    });
    let at = if death.is_some() { At::DeadLetters } else { At::Queues };
    Ok(page(&MessagePage {
        death,
        frame: Frame::new(&console, &visitor, &fields, at, title).await?,
        is_editable: std::str::from_utf8(&begin).is_ok() && peeked.body_length <= BODY_SHOWN_BYTES as u64,
        body: ShownBody::new(&begin, peeked.body_length),
        queue: queue.to_string(),
        place: place.to_owned(),
        facts,
    }))
}

/// Sends the same content and properties as a new message. The old one stays.
pub async fn copy(visitor: Visitor, fields: Fields) -> Result<Response, Trouble> {
    let (client, queue) = (&visitor.client, fields.queue("queue")?);
    let peeked = at_place(client, &queue, fields.text("place")).await?;
    let body = client.peeked_body(&peeked).await?;
    let mut properties = peeked.message.message.properties.clone();
    // The server sets the sender header itself.
    properties.extension.retain(|(name, _)| name != SENDER_HEADER);
    client.send(queue.as_str(), Message { properties, body }).await?;
    Ok(redirect("/queue", &[("name", queue.as_str()), ("done", "copied")]))
}
