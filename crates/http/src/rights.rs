//! The routes that list and change permissions, on the queue manager and on queues.

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_admin::prelude::*;
use handfast_client::{Rights, RightsOn};
use handfast_json::{RightsChanged, RightsRecord};
use serde::Deserialize;
use utoipa::ToSchema;

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::parameters::QueueInPath;

const EXAMPLE: &str = r#"{"name": "shop", "grant": ["FullControl"]}"#;

/// A change of one user's or group's permissions.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RightsChange {
    /// The user or group.
    name: String,
    /// Names of permissions, such as `WriteMessage`.
    #[serde(default)]
    grant: Vec<String>,
    #[serde(default)]
    revoke: Vec<String>,
}

/// Lists the permissions on the queue manager.
#[utoipa::path(
    get, path = "/rights", tag = "users", operation_id = "listRights",
    responses((status = OK, description = "The permissions", body = Vec<RightsRecord>)),
)]
pub async fn of_manager(caller: Caller) -> Result<Json<Vec<RightsRecord>>, Problem> {
    list(&caller, None).await
}

/// Grants and revokes permissions on the queue manager.
#[utoipa::path(
    post, path = "/rights", tag = "users", operation_id = "changeRights",
    request_body = RightsChange,
    responses((status = OK, description = "The permissions were changed", body = RightsChanged)),
)]
pub async fn change_of_manager(caller: Caller, body: RequestBody) -> Result<Response, Problem> {
    change(&caller, None, body.json(EXAMPLE).await?).await
}

/// Lists the permissions on a queue.
#[utoipa::path(
    get, path = "/queues/{queue}/rights", tag = "users", operation_id = "listQueueRights",
    params(QueueInPath),
    responses((status = OK, description = "The permissions", body = Vec<RightsRecord>)),
)]
pub async fn of_queue(caller: Caller, QueueInPath(queue): QueueInPath) -> Result<Json<Vec<RightsRecord>>, Problem> {
    list(&caller, Some(queue.as_str())).await
}

/// Grants and revokes permissions on a queue.
#[utoipa::path(
    post, path = "/queues/{queue}/rights", tag = "users", operation_id = "changeQueueRights",
    params(QueueInPath),
    request_body = RightsChange,
    responses((status = OK, description = "The permissions were changed", body = RightsChanged)),
)]
pub async fn change_of_queue(
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    change(&caller, Some(queue.as_str()), body.json(EXAMPLE).await?).await
}

fn kind(queue: Option<&str>) -> RightsOn {
    if queue.is_some() { RightsOn::Queue } else { RightsOn::QueueManager }
}

async fn list(caller: &Caller, queue: Option<&str>) -> Result<Json<Vec<RightsRecord>>, Problem> {
    let views = caller.client().await?.rights(queue).await?;
    Ok(Json(views.into_iter().map(|view| RightsRecord::new(kind(queue), view)).collect()))
}

async fn change(caller: &Caller, queue: Option<&str>, change: RightsChange) -> Result<Response, Problem> {
    let on = kind(queue);
    let named = |names: &[String]| {
        let all = names.iter().try_fold(Rights::NONE, |all, name| Rights::named(on, name).map(|one| all | one));
        all.map_err(|error| Problem::malformed(error.to_string()))
    };
    let (give, take) = (named(&change.grant)?, named(&change.revoke)?);
    if (give | take).is_empty() {
        return Err(Problem::malformed(format!("name at least one permission in grant or revoke, as in {EXAMPLE}")));
    }
    caller.client().await?.grant(queue, &change.name, give, take).await?;
    let changed = RightsChanged { queue, name: &change.name, given: give.to_names(on), taken: take.to_names(on) };
    Ok(Json(changed).into_response())
}
