//! The dead-letter routes: list, show, group by cause, return and discard.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use handfast_admin::GroupPart;
use handfast_admin::prelude::*;
use handfast_client::{PeekOptions, PeekedMessage};
use handfast_json::{DeadLetterGroupRecord, DeadLettersDiscarded, DeadLettersReturned, MessageRecord};
use handfast_protocol::{MessageId, QueueName};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::body::RequestBody;
use super::caller::Caller;
use super::messages::peek_page;
use super::pages::{Pagination, page};
use super::parameters::{DeadLetterInPath, Parameters};
use super::{Gateway, Problem};

/// The filters of the dead-letter list.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DeadLetterQuery {
    /// Only list dead letters from this source queue.
    queue: Option<String>,
    /// The dead-letter queue to read. Defaults to `dead-letter`.
    #[serde(rename = "in")]
    rests_in: Option<String>,
}

/// Lists dead letters, oldest first.
#[utoipa::path(
    get, path = "/dead-letters", tag = "dead letters", operation_id = "listDeadLetters",
    params(DeadLetterQuery, Pagination),
    responses((status = OK, description = "Dead letters, oldest first", body = Vec<MessageRecord>)),
)]
pub async fn list(
    State(gateway): State<Gateway>,
    caller: Caller,
    Parameters(wanted): Parameters<DeadLetterQuery>,
    Parameters(pagination): Parameters<Pagination>,
) -> Result<Response, Problem> {
    let DeadLetterQuery { queue, rests_in } = wanted;
    let letters = rests_in.as_deref().map_or_else(|| Ok(QueueName::dead_letter()), handfast_client::queue_name);
    let letters = letters.map_err(|error| Problem::malformed(format!("in: {error}")))?;
    let from = queue.as_deref().map(handfast_client::queue_name).transpose();
    let from = from.map_err(|error| Problem::malformed(format!("queue: {error}")))?;
    let came_from = |peeked: &PeekedMessage| match (&from, &peeked.message.message.dead_letter) {
        (Some(queue), Some(letter)) => letter.queue == *queue,
        (from, _) => from.is_none(),
    };
    let _page = gateway.pages.take(caller.user(), 1).await;
    let client = caller.client().await?;
    let seen = peek_page(&client, &letters, &pagination, PeekOptions::new(), came_from).await?;
    let next = seen.next.map(|next| pagination.next_with(next.to_string(), [("queue", queue), ("in", rests_in)]));
    Ok(page(&seen.records, next))
}

/// Shows a dead letter.
#[utoipa::path(
    get, path = "/dead-letters/{id}", tag = "dead letters", operation_id = "showDeadLetter",
    params(DeadLetterInPath),
    responses((status = OK, description = "The dead letter", body = MessageRecord)),
)]
pub async fn show(caller: Caller, DeadLetterInPath(id): DeadLetterInPath) -> Result<Json<MessageRecord>, Problem> {
    let letter = caller.client().await?.dead_letter(MessageId::of_dead_letter(&id)).await?;
    Ok(Json(MessageRecord::from(&letter)))
}

/// Permanently deletes one dead letter.
#[utoipa::path(
    delete, path = "/dead-letters/{id}", tag = "dead letters", operation_id = "discardDeadLetter",
    params(DeadLetterInPath),
    responses((status = OK, description = "The dead letter was deleted", body = DeadLettersDiscarded)),
)]
pub async fn remove(
    caller: Caller,
    DeadLetterInPath(id): DeadLetterInPath,
) -> Result<Json<DeadLettersDiscarded>, Problem> {
    caller.client().await?.remove_dead_letter(MessageId::of_dead_letter(&id)).await?;
    Ok(Json(DeadLettersDiscarded { discarded: 1 }))
}

/// Counts dead letters by cause.
#[utoipa::path(
    get, path = "/dead-letters/groups", tag = "dead letters", operation_id = "listDeadLetterGroups",
    responses((status = OK, description = "One group per cause, largest first", body = Vec<DeadLetterGroupRecord>)),
)]
pub async fn groups(caller: Caller) -> Result<Json<Vec<DeadLetterGroupRecord>>, Problem> {
    let mut groups = caller.client().await?.dead_letter_groups().await?.groups;
    groups.sort_by_key(|group| std::cmp::Reverse(group.messages));
    Ok(Json(groups.into_iter().map(DeadLetterGroupRecord::from).collect()))
}

/// The dead letters to return, selected either by ID or by group.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Return {
    ids: Vec<String>,
    group: Option<String>,
    /// The destination queue. Defaults to each dead letter's source queue.
    to: Option<String>,
}

/// Returns dead letters to a queue, by ID or by group.
#[utoipa::path(
    post, path = "/dead-letters/return", tag = "dead letters", operation_id = "returnDeadLetters",
    request_body = Return,
    responses((status = OK, description = "The dead letters were returned", body = DeadLettersReturned)),
)]
pub async fn return_letters(caller: Caller, body: RequestBody) -> Result<Json<DeadLettersReturned>, Problem> {
    const EXAMPLE: &str = r#"{"group": "7c1e0a92b3"} or {"ids": ["ID"], "to": "orders"}"#;
    let Return { ids, group, to } = body.json(EXAMPLE).await?;
    let client = caller.client().await?;
    let returned = match group {
        Some(group) if ids.is_empty() => {
            client.return_dead_letter_group(&group, GroupPart::default(), to.as_deref()).await?.moved
        }
        None if !ids.is_empty() => {
            // An id that is given twice counts once.
            let mut ids = Vec::from_iter(ids.iter().map(|id| MessageId::of_dead_letter(id)));
            let mut named = BTreeSet::new();
            ids.retain(|id| named.insert(*id));
            client.return_dead_letters(&ids, to.as_deref()).await?;
            ids.len() as u64
        }
        _ => return Err(Problem::malformed(format!("specify either ids or group, as in {EXAMPLE}"))),
    };
    Ok(Json(DeadLettersReturned { returned }))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Discard {
    group: String,
}

/// Permanently deletes a group of dead letters.
#[utoipa::path(
    post, path = "/dead-letters/discard", tag = "dead letters", operation_id = "discardDeadLetters",
    request_body = Discard,
    responses((status = OK, description = "The dead letters were deleted", body = DeadLettersDiscarded)),
)]
pub async fn discard(caller: Caller, body: RequestBody) -> Result<Json<DeadLettersDiscarded>, Problem> {
    const EXAMPLE: &str = r#"{"group": "7c1e0a92b3"}"#;
    let Discard { group } = body.json(EXAMPLE).await?;
    if group.is_empty() {
        return Err(Problem::malformed(format!("specify the group, as in {EXAMPLE}")));
    }
    let discarded = caller.client().await?.discard_dead_letter_group(&group, GroupPart::default()).await?.moved;
    Ok(Json(DeadLettersDiscarded { discarded }))
}
