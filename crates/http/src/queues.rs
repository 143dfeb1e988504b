//! The queue routes: list, show, create and delete.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use handfast_client::Fate;
use handfast_json::{QueueCreated, QueueDeleted, QueueRecord, SettingFields};
use handfast_protocol::QueueName;
use serde::Deserialize;
use utoipa::IntoParams;

use super::caller::Caller;
use super::openapi::ErrorResponses;
use super::pages::{Pagination, page};
use super::parameters::{Parameters, QueueInPath, QueueToRead, flag};
use super::queue_settings::{self, SettingMembers, settings};
use super::{Gateway, Problem};

/// Lists the queues that the caller may inspect, sorted by name.
#[utoipa::path(
    get, path = "/queues", tag = "queues", operation_id = "listQueues",
    params(Pagination),
    responses(
        (status = OK, description = "The queues that the caller may inspect, sorted by name", body = Vec<QueueRecord>,
            headers(("Link" = String, description = "The URL of the next page, if there may be one"))),
        ErrorResponses,
    ),
)]
pub async fn list(caller: Caller, Parameters(pagination): Parameters<Pagination>) -> Result<Response, Problem> {
    let limit = pagination.limit()? as usize;
    let after = pagination.after.as_deref().map(QueueName::new).transpose();
    let after = after.map_err(|error| Problem::malformed(format!("after: {error}")))?;
    let views = caller.client().await?.queues().await?;
    let name = |name: &str| QueueName::new(name).ok();
    let mut views: Vec<_> = views.into_iter().filter(|view| after.is_none() || name(&view.name) > after).collect();
    views.sort_by_cached_key(|view| name(&view.name));
    let has_more = views.len() > limit;
    views.truncate(limit);
    let last = views.last().filter(|_| has_more).map(|view| view.name.clone());
    let records: Vec<QueueRecord> = views.into_iter().map(QueueRecord::from).collect();
    Ok(page(&records, last.map(|last| pagination.next(last))))
}

/// Shows a queue.
#[utoipa::path(
    get, path = "/queues/{queue}", tag = "queues", operation_id = "showQueue",
    params(QueueToRead),
    responses(
        (status = OK, description = "The queue", body = QueueRecord),
        ErrorResponses,
    ),
)]
pub async fn show(caller: Caller, QueueToRead(queue): QueueToRead) -> Result<Json<QueueRecord>, Problem> {
    Ok(Json(caller.client().await?.queue(queue.as_str()).await?.into()))
}

/// Creates a queue with the settings in the body.
#[utoipa::path(
    put, path = "/queues/{queue}", tag = "queues", operation_id = "createQueue",
    params(QueueInPath),
    request_body(content = Option<SettingFields>, description = "Queue settings. Omitted settings take their defaults"),
    responses(
        (status = CREATED, description = "The queue was created", body = QueueCreated),
        ErrorResponses,
    ),
)]
pub async fn create(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let fields: SettingMembers = gateway.bodies.json(caller.user(), &headers, body, queue_settings::EXAMPLE).await?;
    let settings = settings(&fields)?;
    caller.client().await?.create_queue_with(queue.as_str(), settings).await?;
    Ok((StatusCode::CREATED, Json(QueueCreated { queue: queue.as_str(), created: true })).into_response())
}

/// What happens to the messages of a deleted queue.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Deletion {
    /// Permanently delete the messages instead of dead-lettering them.
    #[param(value_type = Option<bool>)]
    discard: Option<String>,
}

/// Deletes a queue and dead-letters or discards its messages.
#[utoipa::path(
    delete, path = "/queues/{queue}", tag = "queues", operation_id = "deleteQueue",
    params(QueueInPath, Deletion),
    responses(
        (status = OK, description = "The queue was deleted", body = QueueDeleted),
        ErrorResponses,
    ),
)]
pub async fn delete(
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(deletion): Parameters<Deletion>,
) -> Result<Response, Problem> {
    let discard = flag("discard", deletion.discard.as_deref())?;
    let fate = if discard { Fate::Discard } else { Fate::DeadLetter };
    caller.client().await?.delete_queue(queue.as_str(), fate).await?;
    Ok(Json(QueueDeleted { queue: queue.as_str(), deleted: true }).into_response())
}
