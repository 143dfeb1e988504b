//! The route that lists remote queue managers.

use axum::Json;
use handfast_json::RemoteRecord;

use super::Problem;
use super::caller::Caller;
use super::openapi::ErrorResponses;
use handfast_server::wall_clock;

/// Lists the remotes, each with its state and its waiting messages.
#[utoipa::path(
    get, path = "/remotes", tag = "operation", operation_id = "listRemotes",
    responses(
        (status = OK, description = "The queue managers that this server forwards messages to", body = Vec<RemoteRecord>),
        ErrorResponses,
    ),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<RemoteRecord>>, Problem> {
    let views = caller.client().await?.remotes().await?;
    let now = wall_clock();
    Ok(Json(views.into_iter().map(|view| RemoteRecord::new(view, now)).collect()))
}
