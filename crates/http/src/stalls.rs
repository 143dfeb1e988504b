//! The routes for stalled queues.

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_admin::prelude::*;
use handfast_json::{StallRecord, StalledRejected};

use super::Problem;
use super::caller::Caller;
use super::parameters::QueueInPath;

/// Lists the queues whose consumers cannot process their messages.
#[utoipa::path(
    get, path = "/stalls", tag = "queues", operation_id = "listStalls",
    responses((status = OK, description = "The stalled queues", body = Vec<StallRecord>)),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<StallRecord>>, Problem> {
    Ok(Json(caller.client().await?.stalls().await?.into_iter().map(StallRecord::from).collect()))
}

/// Dead-letters the stalled messages of a queue. This is refused while a consumer tries one of them again.
#[utoipa::path(
    post, path = "/queues/{queue}/reject-stalled", tag = "queues", operation_id = "rejectStalled",
    params(QueueInPath),
    responses((status = OK, description = "The messages were dead-lettered", body = StalledRejected)),
)]
pub async fn reject(caller: Caller, QueueInPath(queue): QueueInPath) -> Result<Response, Problem> {
    let dead_lettered = caller.client().await?.reject_stalled(queue.as_str()).await?;
    Ok(Json(StalledRejected { queue: queue.as_str(), dead_lettered }).into_response())
}
