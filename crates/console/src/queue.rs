//! The queue page: counts, settings, permissions and messages. Viewing messages does not remove them.

use askama::Template;
use axum::extract::State;
use axum::response::Response;
use handfast_client::settings::SETTINGS;
use handfast_client::{Fate, Message, PeekedMessage, QueuePosition, QueueView, RightsView, SendOptions};
use handfast_protocol::{Order, QueueName, RightsOn, show_byte_count};

use super::blocked_keys::BlockedKeys;
use super::body::preview;
use super::chart::Chart;
use super::error::PageError;
use super::fields::{Fields, address};
use super::format::{RelativeTime, counted, grouped, visible};
use super::history::Past;
use super::layout::{At, Layout};
use super::limits::{BODY_SHOWN_BYTES, MESSAGES_SHOWN, PREVIEW_BYTES};
use super::message::at_place;
use super::queues::redirect;
use super::subscriptions::SubscriptionRow;
use super::user::{ConsoleUser, if_allowed};
use super::{Console, page};

#[derive(Debug, Template)]
#[template(path = "queue.html")]
struct QueuePage {
    frame: Layout,
    name: String,
    figures: Vec<Figure>,
    is_full: bool,
    is_temporary: bool,
    has_scheduled: bool,
    charts: Vec<Chart>,
    blocked: Option<BlockedKeys>,
    is_topic: bool,
    subscriptions: Vec<SubscriptionRow>,
    /// `None` if the user may not peek at the messages.
    messages: Option<Vec<MessageRow>>,
    after: String,
    is_later_page: bool,
    settings: Vec<(&'static str, String)>,
    rights: Vec<(String, String)>,
    purged: String,
    draft: Draft,
    is_ordered_by_key: bool,
}

/// A number at the head of a page.
#[derive(Debug)]
pub struct Figure {
    pub name: &'static str,
    pub value: String,
}

/// A message in a list.
#[derive(Debug)]
pub struct MessageRow {
    pub place: String,
    pub id: String,
    pub label: String,
    /// The order key, or an empty string.
    pub key: String,
    pub preview: String,
    pub arrived: RelativeTime,
    /// Failed attempts plus abandoned deliveries.
    pub attempts: u32,
}

impl MessageRow {
    pub fn new(peeked: &PeekedMessage) -> MessageRow {
        let message = &peeked.message;
        MessageRow {
            place: peeked.place.to_string(),
            id: message.id.to_string(),
            label: visible(&message.properties.label),
            key: visible(message.order_key.as_deref().unwrap_or_default()),
            preview: preview(&message.body, peeked.body_length),
            arrived: RelativeTime(message.arrived_at),
            attempts: message.attempts + message.abandoned,
        }
    }
}

/// The initial contents of the send form.
#[derive(Debug, Default)]
struct Draft {
    label: String,
    key: String,
    body: String,
}

pub async fn show(State(console): State<Console>, user: ConsoleUser, fields: Fields) -> Result<Response, PageError> {
    let (client, name) = (&user.client, fields.queue("name")?);
    let queue = client.queue(name.as_str()).await?;
    let after = match fields.text("after") {
        "" => None,
        place => Some(place.parse::<QueuePosition>().map_err(|error| PageError::malformed(error.to_string()))?),
    };
    let found = if_allowed(client.peek(name.as_str(), after, MESSAGES_SHOWN, PREVIEW_BYTES).await)?;
    let last = found.as_ref().filter(|found| found.len() == MESSAGES_SHOWN as usize).and_then(|found| found.last());
    let next = last.map(|last| address("/queue", &[("name", name.as_str()), ("after", &last.place.to_string())]));
    let messages = found.as_ref().map(|found| found.iter().map(MessageRow::new).collect());
    let rights = if_allowed(client.rights(Some(name.as_str())).await)?.unwrap_or_default();
    Ok(page(&QueuePage {
        frame: Layout::new(&console, &user, &fields, At::Queues, queue.name.clone()).await?,
        figures: figures(&queue),
        is_full: queue.is_full,
        is_temporary: queue.is_temporary,
        has_scheduled: queue.scheduled > 0,
        charts: console.history.charts(Some(&name), Past::Hour),
        blocked: BlockedKeys::of(client, &queue).await?,
        is_topic: queue.settings.topic,
        subscriptions: SubscriptionRow::all(client, &name).await?,
        messages,
        after: next.unwrap_or_default(),
        is_later_page: after.is_some(),
        settings: SETTINGS.iter().map(|row| (row.name, row.shown(&queue.settings))).collect(),
        rights: rights.iter().map(rights_line).collect(),
        purged: counted(queue.messages, "message", "messages"),
        draft: draft(&user, &name, fields.text("copy")).await?,
        is_ordered_by_key: queue.settings.order == Order::Key,
        name: queue.name,
    }))
}

fn figures(queue: &QueueView) -> Vec<Figure> {
    let oldest = queue.oldest_at.map_or_else(|| "–".to_owned(), |at| RelativeTime(at).text());
    let readers = queue.waiting_receives + u64::from(queue.has_exclusive_reader);
    let all = [
        ("Messages", grouped(queue.messages)),
        ("Oldest", oldest),
        ("Size", show_byte_count(queue.bytes)),
        ("Scheduled", grouped(queue.scheduled)),
        ("Journaled", grouped(queue.journaled)),
        ("Locked", grouped(queue.locked)),
        ("In doubt", grouped(queue.in_doubt)),
        ("Waiting consumers", grouped(readers)),
    ];
    all.map(|(name, value)| Figure { name, value }).into()
}

fn rights_line(line: &RightsView) -> (String, String) {
    let owner = if line.is_owner { " (owner)" } else { "" };
    (line.name.clone(), format!("{}{owner}", line.rights.to_names(RightsOn::Queue).join(", ")))
}

/// Prefills the send form with a copy of a message. Only a text body that fits into the form can be edited.
async fn draft(user: &ConsoleUser, queue: &QueueName, place: &str) -> Result<Draft, PageError> {
    if place.is_empty() {
        return Ok(Draft::default());
    }
    let peeked = at_place(&user.client, queue, place).await?;
    let body = std::str::from_utf8(&peeked.message.body).ok().filter(|_| peeked.body_length <= BODY_SHOWN_BYTES as u64);
    let body = body
        .ok_or_else(|| PageError::malformed("this body cannot be edited in a form; send an unmodified copy instead"))?;
    let key = peeked.message.order_key.clone().unwrap_or_default();
    // A browser removes line breaks from a text field, which would change the key.
    if key.contains(char::is_control) {
        return Err(PageError::malformed("this key cannot be edited in a form; send an unmodified copy instead"));
    }
    Ok(Draft { label: peeked.message.properties.label.clone(), key, body: body.to_owned() })
}

pub async fn send(user: ConsoleUser, fields: Fields) -> Result<Response, PageError> {
    let name = fields.queue("name")?;
    // Browsers submit line breaks as CRLF.
    let body = fields.text("body").replace("\r\n", "\n");
    let key = Some(fields.text("key").to_owned()).filter(|key| !key.is_empty());
    let message = Message::text(body).label(fields.text("label"));
    user.client.send_with(name.as_str(), message, SendOptions::new().each_key(vec![key])).await?;
    Ok(redirect("/queue", &[("name", name.as_str()), ("done", "sent")]))
}

/// Deletes the queue's current messages. The user must confirm by typing the queue's name.
pub async fn purge(user: ConsoleUser, fields: Fields) -> Result<Response, PageError> {
    let name = fields.queue("name")?;
    if QueueName::new(fields.text("typed").trim()).ok().as_ref() != Some(&name) {
        return Err(PageError::malformed(format!(
            "nothing was deleted: type the queue's name, {name}, to confirm the purge"
        )));
    }
    let removed = user.client.purge_queue(name.as_str(), Fate::Discard).await?;
    Ok(redirect("/queue", &[("name", name.as_str()), ("done", "purged"), ("number", &removed.to_string())]))
}
