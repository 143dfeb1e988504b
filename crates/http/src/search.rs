//! The routes that search for messages, and remove a single one.

use std::time::Instant;

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_admin::MessageSearch;
use handfast_admin::prelude::*;
use handfast_json::{FoundMessageRecord, MessageRemoved};
use serde::Deserialize;
use utoipa::IntoParams;

use super::Problem;
use super::caller::Caller;
use super::limits::SEARCH_TIME_MAX;
use super::pages::{Pagination, page};
use super::parameters::{MessageInPath, Parameters, QueueToRead, message_id, parsed};

/// What to search for, and where. Exactly one of the first five parameters is required.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub struct SearchQuery {
    /// A message ID, the id of an outbox row, a correlation ID, or a part of a label.
    text: Option<String>,
    /// A message ID.
    id: Option<String>,
    /// A part of a label.
    label: Option<String>,
    /// A correlation ID.
    correlation_id: Option<String>,
    /// A part of a body.
    body: Option<String>,
    /// Only search this queue and its subqueues.
    queue: Option<String>,
}

/// Searches the messages at which the caller may peek. A page may be empty although the search is not finished.
#[utoipa::path(
    get, path = "/messages", tag = "messages", operation_id = "findMessages",
    params(SearchQuery, Pagination),
    responses(
        (status = OK, description = "The messages that were found, without their bodies",
            body = Vec<FoundMessageRecord>),
    ),
)]
pub async fn find(
    caller: Caller,
    Parameters(wanted): Parameters<SearchQuery>,
    Parameters(pagination): Parameters<Pagination>,
) -> Result<Response, Problem> {
    let SearchQuery { text, id, label, correlation_id, body, queue } = wanted;
    let search = match (&text, &id, &label, &correlation_id, &body) {
        (Some(text), None, None, None, None) => MessageSearch::text(text),
        (None, Some(id), None, None, None) => MessageSearch::id(message_id(id)?),
        (None, None, Some(label), None, None) => MessageSearch::label(label),
        (None, None, None, Some(id), None) => MessageSearch::correlation_id(id),
        (None, None, None, None, Some(part)) => MessageSearch::body(part),
        _ => return Err(Problem::malformed("specify one of text, id, label, correlation-id and body, as in ?body=17")),
    };
    let search = queue.as_deref().into_iter().fold(search, MessageSearch::queue);
    let (mut left, client, began) = (pagination.limit()?, caller.client().await?, Instant::now());
    let (mut records, mut next) = (Vec::new(), pagination.after.clone());
    loop {
        let step = next.as_deref().into_iter().fold(search.clone().limit(left), MessageSearch::after);
        let found = client.find_messages(step).await?;
        left = left.saturating_sub(u32::try_from(found.messages.len()).unwrap_or(u32::MAX));
        records.extend(found.messages.into_iter().map(FoundMessageRecord::from));
        next = found.next;
        if next.is_none() || left == 0 || began.elapsed() >= SEARCH_TIME_MAX {
            break;
        }
    }
    let asked = [
        ("text", text),
        ("id", id),
        ("label", label),
        ("correlation-id", correlation_id),
        ("body", body),
        ("queue", queue),
    ];
    Ok(page(&records, next.map(|next| pagination.next_with(next, asked))))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Place {
    /// The message's position, such as 3.17. Without it, the queue and its scheduled messages are searched.
    place: Option<String>,
}

/// Permanently deletes one message that no transaction holds.
#[utoipa::path(
    post, path = "/queues/{queue}/messages/{id}/remove", tag = "messages", operation_id = "removeMessage",
    params(QueueToRead, MessageInPath, Place),
    responses((status = OK, description = "The message was deleted", body = MessageRemoved)),
)]
pub async fn remove(
    caller: Caller,
    QueueToRead(queue): QueueToRead,
    MessageInPath(id): MessageInPath,
    Parameters(Place { place }): Parameters<Place>,
) -> Result<Response, Problem> {
    let place = parsed("place", place.as_deref())?;
    caller.client().await?.remove_message(queue.as_str(), id, place).await?;
    Ok(Json(MessageRemoved { queue: queue.as_str(), id: id.to_string(), removed: 1 }).into_response())
}
