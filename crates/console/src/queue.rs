//! The queue page: counts, settings, permissions and messages. Viewing messages does not remove them.

use askama::Template;
use axum::extract::State;
use axum::response::Response;
use handfast_client::settings::SETTINGS;
use handfast_client::{Fate, Message, PeekedMessage, QueuePosition, QueueView, RightsView};
use handfast_protocol::{QueueName, RightsOn, show_byte_count};

use super::body::preview;
use super::curve::Curve;
use super::fields::{Fields, address};
use super::frame::{At, Frame};
use super::history::Past;
use super::limits::{BODY_SHOWN_BYTES, MESSAGES_SHOWN, PREVIEW_BYTES};
use super::message::at_place;
use super::queues::redirect;
use super::trouble::Trouble;
use super::visitor::{Visitor, if_allowed};
use super::words::{Moment, counted, grouped, visible};
use super::{Console, page};

#[derive(Debug, Template)]
#[template(path = "queue.html")]
struct QueuePage {
    frame: Frame,
    name: String,
    figures: Vec<Figure>,
    is_full: bool,
    has_scheduled: bool,
    curves: Vec<Curve>,
    /// `None` if the user may not peek at the messages.
    messages: Option<Vec<MessageLine>>,
    after: String,
    is_later_page: bool,
    settings: Vec<(&'static str, String)>,
    rights: Vec<(String, String)>,
    purged: String,
    draft: Draft,
}

/// A number at the head of a page.
#[derive(Debug)]
pub struct Figure {
    pub name: &'static str,
    pub value: String,
}

/// A message in a list.
#[derive(Debug)]
pub struct MessageLine {
    pub place: String,
    pub id: String,
    pub label: String,
    pub preview: String,
    pub arrived: Moment,
    /// Failed attempts plus abandoned deliveries.
    pub attempts: u32,
}

impl MessageLine {
    pub fn new(peeked: &PeekedMessage) -> MessageLine {
        let message = &peeked.message;
        MessageLine {
            place: peeked.place.to_string(),
            id: message.id.to_string(),
            label: visible(&message.properties.label),
            preview: preview(&message.body, peeked.body_length),
            arrived: Moment(message.arrived_at),
            attempts: message.attempts + message.abandoned,
        }
    }
}

/// The initial contents of the send form.
#[derive(Debug, Default)]
struct Draft {
    label: String,
    body: String,
}

pub async fn show(State(console): State<Console>, visitor: Visitor, fields: Fields) -> Result<Response, Trouble> {
    let (client, name) = (&visitor.client, fields.queue("name")?);
    let queue = client.queue(name.as_str()).await?;
    let after = match fields.text("after") {
        "" => None,
        place => Some(place.parse::<QueuePosition>().map_err(|error| Trouble::malformed(error.to_string()))?),
    };
    let found = if_allowed(client.peek(name.as_str(), after, MESSAGES_SHOWN, PREVIEW_BYTES).await)?;
    let last = found.as_ref().filter(|found| found.len() == MESSAGES_SHOWN as usize).and_then(|found| found.last());
    let next = last.map(|last| address("/queue", &[("name", name.as_str()), ("after", &last.place.to_string())]));
    let messages = found.as_ref().map(|found| found.iter().map(MessageLine::new).collect());
    let rights = if_allowed(client.rights(Some(name.as_str())).await)?.unwrap_or_default();
    Ok(page(&QueuePage {
        frame: Frame::new(&console, &visitor, &fields, At::Queues, queue.name.clone()).await?,
        figures: figures(&queue),
        is_full: queue.is_full,
        has_scheduled: queue.scheduled > 0,
        curves: console.history.curves(Some(&name), Past::Hour),
        messages,
        after: next.unwrap_or_default(),
        is_later_page: after.is_some(),
        settings: SETTINGS.iter().map(|row| (row.name, row.shown(&queue.settings))).collect(),
        rights: rights.iter().map(rights_line).collect(),
        purged: counted(queue.messages, "message", "messages"),
        draft: draft(&visitor, &name, fields.text("copy")).await?,
        name: queue.name,
    }))
}

fn figures(queue: &QueueView) -> Vec<Figure> {
    let oldest = queue.oldest_at.map_or_else(|| "–".to_owned(), |at| Moment(at).text());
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
async fn draft(visitor: &Visitor, queue: &QueueName, place: &str) -> Result<Draft, Trouble> {
    if place.is_empty() {
        return Ok(Draft::default());
    }
    let peeked = at_place(&visitor.client, queue, place).await?;
    let body = std::str::from_utf8(&peeked.message.body).ok().filter(|_| peeked.body_length <= BODY_SHOWN_BYTES as u64);
    let body = body
        .ok_or_else(|| Trouble::malformed("this body cannot be edited in a form; send an unmodified copy instead"))?;
    Ok(Draft { label: peeked.message.properties.label.clone(), body: body.to_owned() })
}

pub async fn send(visitor: Visitor, fields: Fields) -> Result<Response, Trouble> {
    let name = fields.queue("name")?;
    // Browsers submit line breaks as CRLF.
    let body = fields.text("body").replace("\r\n", "\n");
    visitor.client.send(name.as_str(), Message::text(body).label(fields.text("label"))).await?;
    Ok(redirect("/queue", &[("name", name.as_str()), ("done", "sent")]))
}

/// Deletes the queue's current messages. The user must confirm by typing the queue's name.
pub async fn purge(visitor: Visitor, fields: Fields) -> Result<Response, Trouble> {
    let name = fields.queue("name")?;
    if QueueName::new(fields.text("typed").trim()).ok().as_ref() != Some(&name) {
        return Err(Trouble::malformed(format!(
            "nothing was deleted: type the queue's name, {name}, to confirm the purge"
        )));
    }
    let removed = visitor.client.purge_queue(name.as_str(), Fate::Discard).await?;
    Ok(redirect("/queue", &[("name", name.as_str()), ("done", "purged"), ("number", &removed.to_string())]))
}
