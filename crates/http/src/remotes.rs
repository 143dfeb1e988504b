//! The routes that list, test and control remote queue managers.

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_admin::RemoteChange;
use handfast_admin::prelude::*;
use handfast_json::{FindingRecord, RemoteChanged, RemoteRecord};
use serde::Deserialize;
use utoipa::IntoParams;

use super::Problem;
use super::caller::Caller;
use super::parameters::{Parameters, RemoteInPath};
use handfast_server::wall_clock;

/// Lists the remotes, each with its state and its waiting messages.
#[utoipa::path(
    get, path = "/remotes", tag = "operation", operation_id = "listRemotes",
    responses(
        (status = OK, description = "The queue managers that this server forwards messages to", body = Vec<RemoteRecord>),
    ),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<RemoteRecord>>, Problem> {
    let views = caller.client().await?.remotes().await?;
    let now = wall_clock();
    Ok(Json(views.into_iter().map(|view| RemoteRecord::new(view, now)).collect()))
}

/// The options of a test.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RemoteTest {
    /// Also check that this queue of the remote would accept a message.
    queue: Option<String>,
}

/// Checks whether this server can deliver to a remote, without changing anything.
#[utoipa::path(
    post, path = "/remotes/{remote}/test", tag = "operation", operation_id = "testRemote",
    params(RemoteInPath, RemoteTest),
    responses((status = OK, description = "One finding for each check, also if checks have failed",
        body = Vec<FindingRecord>)),
)]
pub async fn test(
    caller: Caller,
    RemoteInPath(name): RemoteInPath,
    Parameters(test): Parameters<RemoteTest>,
) -> Result<Json<Vec<FindingRecord>>, Problem> {
    let findings = caller.client().await?.test_remote(&name, test.queue.as_deref()).await?;
    Ok(Json(findings.into_iter().map(FindingRecord::from).collect()))
}

/// Pauses forwarding to a remote. Messages for it are still accepted.
#[utoipa::path(
    post, path = "/remotes/{remote}/pause", tag = "operation", operation_id = "pauseRemote",
    params(RemoteInPath),
    responses((status = OK, description = "Forwarding is paused", body = RemoteChanged)),
)]
pub async fn pause(caller: Caller, RemoteInPath(name): RemoteInPath) -> Result<Response, Problem> {
    change(&caller, &name, RemoteChange::Pause, "paused").await
}

/// Resumes forwarding to a paused remote.
#[utoipa::path(
    post, path = "/remotes/{remote}/resume", tag = "operation", operation_id = "resumeRemote",
    params(RemoteInPath),
    responses((status = OK, description = "Forwarding is resumed", body = RemoteChanged)),
)]
pub async fn resume(caller: Caller, RemoteInPath(name): RemoteInPath) -> Result<Response, Problem> {
    change(&caller, &name, RemoteChange::Resume, "resumed").await
}

/// Reconnects to a remote immediately.
#[utoipa::path(
    post, path = "/remotes/{remote}/retry", tag = "operation", operation_id = "retryRemote",
    params(RemoteInPath),
    responses((status = OK, description = "The server is connecting", body = RemoteChanged)),
)]
pub async fn retry(caller: Caller, RemoteInPath(name): RemoteInPath) -> Result<Response, Problem> {
    change(&caller, &name, RemoteChange::Retry, "retried").await
}

/// Restarts forwarding after this server was copied or restored, or after the remote lost messages.
#[utoipa::path(
    post, path = "/remotes/{remote}/adopt", tag = "operation", operation_id = "adoptRemote",
    params(RemoteInPath),
    responses((status = OK, description = "The remote was adopted", body = RemoteChanged)),
)]
pub async fn adopt(caller: Caller, RemoteInPath(name): RemoteInPath) -> Result<Response, Problem> {
    change(&caller, &name, RemoteChange::Adopt, "adopted").await
}

async fn change(
    caller: &Caller,
    remote: &str,
    change: RemoteChange,
    action: &'static str,
) -> Result<Response, Problem> {
    caller.client().await?.change_remote(remote, change).await?;
    Ok(Json(RemoteChanged { remote, action }).into_response())
}
