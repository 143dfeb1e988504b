//! The routes that export and apply the server's definitions.

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use handfast_client::RefusalCode;
use handfast_definitions::{DefinitionsError, Plan};
use handfast_json::DefinitionsApplied;
use serde::Deserialize;
use utoipa::IntoParams;

use super::Problem;
use super::body::{Content, RequestBody};
use super::caller::Caller;
use super::parameters::{Parameters, flag};

/// Exports users, permissions, queues, subscriptions, remotes and resources, without secrets.
#[utoipa::path(
    get, path = "/definitions", tag = "operation", operation_id = "exportDefinitions",
    responses((status = OK, description = "The file of definitions", body = String, content_type = "application/toml")),
)]
pub async fn export(caller: Caller) -> Result<Response, Problem> {
    let text = handfast_definitions::export(&caller.client().await?).await?;
    Ok(([(header::CONTENT_TYPE, "application/toml")], text).into_response())
}

/// The parameters of applying a file.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub struct ApplyQuery {
    /// Only list the changes.
    #[param(value_type = Option<bool>)]
    dry_run: Option<String>,
}

/// Makes the server match a file of definitions. Objects that the file does not name are left alone.
#[utoipa::path(
    post, path = "/definitions", tag = "operation", operation_id = "applyDefinitions",
    params(ApplyQuery),
    request_body(content = String, content_type = "application/toml"),
    responses((status = OK, description = "The changes that were made, or would be", body = DefinitionsApplied)),
)]
pub async fn apply(
    caller: Caller,
    Parameters(wanted): Parameters<ApplyQuery>,
    body: RequestBody,
) -> Result<Json<DefinitionsApplied>, Problem> {
    let dry_run = flag("dry-run", wanted.dry_run.as_deref())?;
    // Parsing takes much more memory than the file, and precedes any check of permissions.
    let content = if caller.is_administrator() { Content::Definitions } else { Content::Json };
    let file = body.take(content).await?;
    let client = caller.client().await?;
    let plan = Plan::new(&client, &file.bytes).await?;
    let changes =
        if dry_run { plan.check(&client).await.map(|_| plan.changes())? } else { plan.apply(&client).await? };
    Ok(Json(DefinitionsApplied { dry_run, changes }))
}

impl From<DefinitionsError> for Problem {
    fn from(error: DefinitionsError) -> Problem {
        let detail = error.to_string();
        match error {
            DefinitionsError::Request(cause) => cause.into(),
            DefinitionsError::Unknown(cause)
            | DefinitionsError::Refused { cause, .. }
            | DefinitionsError::Stopped { cause, .. } => Problem::from(cause).with_detail(detail),
            DefinitionsError::Outdated => Problem::new(StatusCode::SERVICE_UNAVAILABLE, RefusalCode::TooMuch, detail),
            _ => Problem::malformed(detail),
        }
    }
}
