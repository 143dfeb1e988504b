//! The queue routes: list, show, create, change, pause, purge, move and delete.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use handfast_admin::prelude::*;
use handfast_admin::{MoveOptions, QueueMoved};
use handfast_client::{Fate, QueuePurge};
use handfast_json::{
    QueueCreated, QueueDeleted, QueueMovedRecord, QueuePaused, QueuePurged, QueueRecord, QueueRetried, QueueSet,
    SettingFields,
};
use handfast_protocol::QueueName;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::pages::{Pagination, page};
use super::parameters::{Parameters, QueueInPath, QueueToRead, flag, parsed};
use super::queue_settings::{self, SettingMembers, settings};

/// Lists the queues that the caller may inspect, sorted by name.
#[utoipa::path(
    get, path = "/queues", tag = "queues", operation_id = "listQueues",
    params(Pagination),
    responses(
        (status = OK, description = "The queues that the caller may inspect, sorted by name", body = Vec<QueueRecord>),
    ),
)]
pub async fn list(caller: Caller, Parameters(pagination): Parameters<Pagination>) -> Result<Response, Problem> {
    let limit = pagination.limit()?;
    let after = pagination.after.as_deref().map(QueueName::new).transpose();
    let after = after.map_err(|error| Problem::malformed(format!("after: {error}")))?;
    let client = caller.client().await?;
    let views = client.queues_after(after.as_ref().map(QueueName::as_str), limit).await?;
    let has_more = match views.get(limit as usize - 1) {
        Some(last) => !client.queues_after(Some(&last.name), 1).await?.is_empty(),
        None => false,
    };
    let last = views.last().filter(|_| has_more).map(|view| view.name.clone());
    let records: Vec<QueueRecord> = views.into_iter().map(QueueRecord::from).collect();
    Ok(page(&records, last.map(|last| pagination.next(last))))
}

/// Shows a queue.
#[utoipa::path(
    get, path = "/queues/{queue}", tag = "queues", operation_id = "showQueue",
    params(QueueToRead),
    responses((status = OK, description = "The queue", body = QueueRecord)),
)]
pub async fn show(caller: Caller, QueueToRead(queue): QueueToRead) -> Result<Json<QueueRecord>, Problem> {
    Ok(Json(caller.client().await?.queue(queue.as_str()).await?.into()))
}

/// Creates a queue with the settings in the body.
#[utoipa::path(
    put, path = "/queues/{queue}", tag = "queues", operation_id = "createQueue",
    params(QueueInPath),
    request_body(content = Option<SettingFields>, description = "Queue settings. Omitted settings take their defaults"),
    responses((status = CREATED, description = "The queue was created", body = QueueCreated)),
)]
pub async fn create(caller: Caller, QueueInPath(queue): QueueInPath, body: RequestBody) -> Result<Response, Problem> {
    let fields: SettingMembers = body.json(queue_settings::EXAMPLE).await?;
    let settings = settings(&fields)?;
    caller.client().await?.create_queue(queue.as_str(), settings).await?;
    Ok((StatusCode::CREATED, Json(QueueCreated { queue: queue.as_str(), created: true })).into_response())
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub struct Set {
    /// Permanently delete what exceeds a lower `journal_ms` or `journal_quota`. Otherwise such a change is refused.
    #[param(value_type = Option<bool>)]
    trim_journal: Option<String>,
}

/// Changes the settings in the body, and leaves the others unchanged.
#[utoipa::path(
    patch, path = "/queues/{queue}", tag = "queues", operation_id = "setQueue",
    params(QueueInPath, Set),
    request_body(content = SettingFields, description = "The settings to change"),
    responses((status = OK, description = "The settings were changed", body = QueueSet)),
)]
pub async fn set(
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(options): Parameters<Set>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let fields: SettingMembers = body.json(queue_settings::EXAMPLE).await?;
    let settings = settings(&fields)?;
    if settings.is_empty() {
        return Err(Problem::malformed(format!("specify the settings to change, as in {}", queue_settings::EXAMPLE)));
    }
    let set = settings.changes().map(|(row, _)| row.field()).collect();
    let client = caller.client().await?;
    match flag("trim-journal", options.trim_journal.as_deref())? {
        true => client.set_queue_trimming_journal(queue.as_str(), settings).await?,
        false => client.set_queue(queue.as_str(), settings).await?,
    }
    Ok(Json(QueueSet { queue: queue.as_str(), set }).into_response())
}

/// Withholds the messages of a queue from receives. Sends go on.
#[utoipa::path(
    post, path = "/queues/{queue}/pause", tag = "queues", operation_id = "pauseQueue",
    params(QueueInPath),
    responses((status = OK, description = "The queue is paused", body = QueuePaused)),
)]
pub async fn pause(caller: Caller, QueueInPath(queue): QueueInPath) -> Result<Response, Problem> {
    caller.client().await?.set_paused(queue.as_str(), true).await?;
    Ok(Json(QueuePaused { queue: queue.as_str(), paused: true }).into_response())
}

/// Lets a paused queue deliver its messages again.
#[utoipa::path(
    post, path = "/queues/{queue}/resume", tag = "queues", operation_id = "resumeQueue",
    params(QueueInPath),
    responses((status = OK, description = "The queue is resumed", body = QueuePaused)),
)]
pub async fn resume(caller: Caller, QueueInPath(queue): QueueInPath) -> Result<Response, Problem> {
    caller.client().await?.set_paused(queue.as_str(), false).await?;
    Ok(Json(QueuePaused { queue: queue.as_str(), paused: false }).into_response())
}

/// Delivers the messages that wait for a retry now.
#[utoipa::path(
    post, path = "/queues/{queue}/retry", tag = "queues", operation_id = "retryQueue",
    params(QueueInPath),
    responses((status = OK, description = "The retry delays have ended", body = QueueRetried)),
)]
pub async fn retry(caller: Caller, QueueInPath(queue): QueueInPath) -> Result<Response, Problem> {
    let retried = caller.client().await?.retry_now(queue.as_str()).await?;
    Ok(Json(QueueRetried { queue: queue.as_str(), retried }).into_response())
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub struct Purge {
    /// Dead-letter the messages instead of deleting them.
    #[param(value_type = Option<bool>)]
    to_dead_letter: Option<String>,
}

/// Permanently deletes all messages of a queue, including scheduled ones.
#[utoipa::path(
    post, path = "/queues/{queue}/purge", tag = "queues", operation_id = "purgeQueue",
    params(QueueToRead, Purge),
    responses((status = OK, description = "The messages were removed", body = QueuePurged)),
)]
pub async fn purge(
    caller: Caller,
    QueueToRead(queue): QueueToRead,
    Parameters(purge): Parameters<Purge>,
) -> Result<Response, Problem> {
    let fate = if flag("to-dead-letter", purge.to_dead_letter.as_deref())? { Fate::DeadLetter } else { Fate::Discard };
    let QueuePurge { removed, on_their_way, .. } =
        caller.client().await?.purge_queue(queue.as_str(), fate, None).await?;
    Ok(Json(QueuePurged { queue: queue.as_str(), removed, on_their_way }).into_response())
}

/// The messages to move, and their destination.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Move {
    /// The destination queue.
    to: String,
    /// Move only the first messages.
    count: Option<u64>,
    /// Move only messages that arrived at or after this time, such as 2026-12-23T08:00Z.
    since: Option<String>,
    /// Move only messages that arrived before this time.
    before: Option<String>,
    /// Move only those messages of a journal whose commits this database has lost.
    lost_at: Option<String>,
    /// In a replay from a journal, discard what the consumers send for these messages. For administrators.
    discard_sends: bool,
}

/// Moves messages to the end of another queue. Messages that a transaction holds are not moved.
#[utoipa::path(
    post, path = "/queues/{queue}/move", tag = "queues", operation_id = "moveQueue",
    params(QueueToRead),
    request_body = Move,
    responses((status = OK, description = "The messages were moved", body = QueueMovedRecord)),
)]
pub async fn move_messages(
    caller: Caller,
    QueueToRead(queue): QueueToRead,
    body: RequestBody,
) -> Result<Response, Problem> {
    const EXAMPLE: &str = r#"{"to": "orders", "count": 100}"#;
    let Move { to, count, since, before, lost_at, discard_sends } = body.json(EXAMPLE).await?;
    if to.is_empty() || count == Some(0) {
        return Err(Problem::malformed(format!(
            "specify the destination, and a count above 0 or none, as in {EXAMPLE}"
        )));
    }
    if lost_at.is_some() && (count.is_some() || since.is_some() || before.is_some()) {
        return Err(Problem::malformed("lost_at cannot be combined with count, since or before".to_owned()));
    }
    let options = count.into_iter().fold(MoveOptions::new().discard_sends(discard_sends), MoveOptions::count);
    let options = parsed("since", since.as_deref())?.into_iter().fold(options, MoveOptions::since);
    let options = parsed("before", before.as_deref())?.into_iter().fold(options, MoveOptions::before);
    let client = caller.client().await?;
    let QueueMoved { moved, held, scheduled, .. } = match lost_at {
        Some(resource) => client.move_lost(queue.as_str(), &to, &resource, discard_sends).await?,
        None => client.move_queue(queue.as_str(), &to, options).await?,
    };
    Ok(Json(QueueMovedRecord { queue: queue.as_str(), to: &to, moved, held, scheduled }).into_response())
}

/// What happens to the messages of a deleted queue.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Deletion {
    /// Permanently delete the messages instead of dead-lettering them.
    #[param(value_type = Option<bool>)]
    discard: Option<String>,
    /// Permanently delete the messages in the queue's journal. Without it, the journal must be empty.
    #[param(value_type = Option<bool>)]
    journal: Option<String>,
}

/// Deletes a queue and dead-letters or discards its messages.
#[utoipa::path(
    delete, path = "/queues/{queue}", tag = "queues", operation_id = "deleteQueue",
    params(QueueInPath, Deletion),
    responses((status = OK, description = "The queue was deleted", body = QueueDeleted)),
)]
pub async fn delete(
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(deletion): Parameters<Deletion>,
) -> Result<Response, Problem> {
    let discard = flag("discard", deletion.discard.as_deref())?;
    let fate = if discard { Fate::Discard } else { Fate::DeadLetter };
    let journal = flag("journal", deletion.journal.as_deref())?;
    caller.client().await?.delete_queue(queue.as_str(), fate, journal).await?;
    Ok(Json(QueueDeleted { queue: queue.as_str(), deleted: true }).into_response())
}
