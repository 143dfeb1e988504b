//! The routes that list, test, repair and adopt resources, and replay or confirm their losses.

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_admin::OrphanDecision;
use handfast_admin::prelude::*;
use handfast_json::{FindingRecord, LossConfirmed, LossReportRecord, OrphansRecord, ResourceChanged, ResourceRecord};
use handfast_state_machine::REPEAT_WARNING;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::parameters::{Parameters, ResourceInPath};

/// Lists the databases and services that can join transactions.
#[utoipa::path(
    get, path = "/resources", tag = "operation", operation_id = "listResources",
    responses(
        (status = OK, description = "The databases and services that can join transactions", body = Vec<ResourceRecord>),
    ),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<ResourceRecord>>, Problem> {
    let views = caller.client().await?.resources().await?;
    Ok(Json(views.into_iter().map(ResourceRecord::from).collect()))
}

/// Checks a resource's connection and configuration.
#[utoipa::path(
    post, path = "/resources/{resource}/test", tag = "operation", operation_id = "testResource",
    params(ResourceInPath),
    responses((status = OK, description = "One finding for each check, also if checks have failed",
        body = Vec<FindingRecord>)),
)]
pub async fn test(caller: Caller, ResourceInPath(name): ResourceInPath) -> Result<Json<Vec<FindingRecord>>, Problem> {
    let findings = caller.client().await?.test_resource(&name).await?;
    Ok(Json(findings.into_iter().map(FindingRecord::from).collect()))
}

/// Where the tables belong.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Repair {
    /// Move the tables to this PostgreSQL schema.
    schema: Option<String>,
}

/// Recreates Handfast's tables after they were dropped, or moves them to another PostgreSQL schema.
#[utoipa::path(
    post, path = "/resources/{resource}/repair", tag = "operation", operation_id = "repairResource",
    params(ResourceInPath),
    request_body = Repair,
    responses((status = OK, description = "The resource was repaired", body = ResourceChanged)),
)]
pub async fn repair(
    caller: Caller,
    ResourceInPath(name): ResourceInPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    let Repair { schema } = body.json(r#"{"schema": "handfast"}"#).await?;
    caller.client().await?.repair_resource(&name, schema.as_deref()).await?;
    Ok(Json(ResourceChanged { resource: &name, action: "repaired" }).into_response())
}

/// Ends the report that a database has lost commits. It repairs nothing, and is refused while their messages are held.
#[utoipa::path(
    post, path = "/resources/{resource}/confirm-loss", tag = "operation", operation_id = "confirmLoss",
    params(ResourceInPath),
    responses((status = OK, description = "The loss was confirmed", body = LossConfirmed)),
)]
pub async fn confirm_loss(caller: Caller, ResourceInPath(name): ResourceInPath) -> Result<Response, Problem> {
    let warnings = caller.client().await?.confirm_loss(&name).await?;
    Ok(Json(LossConfirmed::new(&name, &warnings)).into_response())
}

/// Counts the messages of the commits that a database has lost. It waits up to ten seconds until the report is final.
#[utoipa::path(
    get, path = "/resources/{resource}/replay", tag = "operation", operation_id = "showReplay",
    params(ResourceInPath),
    responses((status = OK, description = "The lost commits and their messages", body = LossReportRecord)),
)]
pub async fn show_replay(
    caller: Caller,
    ResourceInPath(name): ResourceInPath,
) -> Result<Json<LossReportRecord>, Problem> {
    Ok(Json(caller.client().await?.final_loss_report(&name).await?.into()))
}

/// Starts or continues the replay of those messages. Repeat it until the response has neither `pending` nor `running`.
#[utoipa::path(
    post, path = "/resources/{resource}/replay", tag = "operation", operation_id = "replayLost",
    params(ResourceInPath),
    responses((status = OK, description = "The lost commits and their messages", body = LossReportRecord)),
)]
pub async fn replay(caller: Caller, ResourceInPath(name): ResourceInPath) -> Result<Json<LossReportRecord>, Problem> {
    Ok(Json(caller.client().await?.replay_lost(&name).await?.into()))
}

/// Does the same even if that may repeat work: at another database, or of commits that may be repaired or not lost.
#[utoipa::path(
    post, path = "/resources/{resource}/force-replay", tag = "operation", operation_id = "forceReplay",
    params(ResourceInPath),
    responses((status = OK, description = "The lost commits and their messages", body = LossReportRecord)),
)]
pub async fn force_replay(
    caller: Caller,
    ResourceInPath(name): ResourceInPath,
) -> Result<Json<LossReportRecord>, Problem> {
    Ok(Json(caller.client().await?.force_replay(&name).await?.into()))
}

/// Ends a running replay. Its remaining messages go behind the backlog.
#[utoipa::path(
    delete, path = "/resources/{resource}/replay", tag = "operation", operation_id = "cancelReplay",
    params(ResourceInPath),
    responses((status = OK, description = "No replay is running now", body = ResourceChanged)),
)]
pub async fn cancel_replay(caller: Caller, ResourceInPath(name): ResourceInPath) -> Result<Response, Problem> {
    caller.client().await?.cancel_replay(&name).await?;
    Ok(Json(ResourceChanged { resource: &name, action: "cancelled" }).into_response())
}

/// Which of the held messages count as orphans.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default)]
#[into_params(parameter_in = Query)]
pub struct OrphanScope {
    /// No lost commit will be replayed, so all their messages are orphans.
    #[serde(rename = "no-replay")]
    no_replay: bool,
}

/// Lists the messages whose sender's commit is lost, and that no replay sends again.
#[utoipa::path(
    get, path = "/resources/{resource}/orphans", tag = "operation", operation_id = "listOrphans",
    params(ResourceInPath, OrphanScope),
    responses((status = OK, description = "The orphans", body = OrphansRecord)),
)]
pub async fn orphans(
    caller: Caller,
    ResourceInPath(name): ResourceInPath,
    Parameters(scope): Parameters<OrphanScope>,
) -> Result<Json<OrphansRecord>, Problem> {
    Ok(Json(caller.client().await?.orphans(&name, scope.no_replay).await?.into()))
}

/// A decision about orphans. It needs either `ids` or `all`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct OrphanChoice {
    /// `deliver` or `discard`.
    decision: String,
    ids: Vec<String>,
    all: bool,
}

/// Delivers or discards orphans. Repeat it while the response has `pending`.
#[utoipa::path(
    post, path = "/resources/{resource}/orphans", tag = "operation", operation_id = "decideOrphans",
    params(ResourceInPath, OrphanScope),
    request_body = OrphanChoice,
    responses((status = OK, description = "The orphans that remain", body = OrphansRecord)),
)]
pub async fn decide_orphans(
    caller: Caller,
    ResourceInPath(name): ResourceInPath,
    Parameters(scope): Parameters<OrphanScope>,
    body: RequestBody,
) -> Result<Json<OrphansRecord>, Problem> {
    let example = r#"{"decision": "discard", "ids": ["ID"]}"#;
    let OrphanChoice { decision, ids, all } = body.json(example).await?;
    let decision = match decision.as_str() {
        "deliver" if all == ids.is_empty() => OrphanDecision::Deliver,
        "discard" if all == ids.is_empty() => OrphanDecision::Discard,
        _ => return Err(Problem::malformed("give the decision deliver or discard, and either ids or all")),
    };
    let ids = (!all).then_some(ids);
    Ok(Json(caller.client().await?.decide_orphans(&name, decision, ids, scope.no_replay).await?.into()))
}

/// Confirms that no other server uses a resource under this server's identity, so that recovery may run there. It is
/// refused while messages can repeat.
#[utoipa::path(
    post, path = "/resources/{resource}/adopt", tag = "operation", operation_id = "adoptResource",
    params(ResourceInPath),
    responses((status = OK, description = "The resource was adopted", body = ResourceChanged)),
)]
pub async fn adopt(caller: Caller, ResourceInPath(name): ResourceInPath) -> Result<Response, Problem> {
    let client = caller.client().await?;
    // After this refusal, the resource's problem has the current verdict.
    if client.adopt_resource_if_complete(&name).await.is_err() {
        let view = client.resources().await?.into_iter().find(|view| view.resource.name.as_str() == name);
        if let Some(view) = view.filter(|view| view.problem.contains(REPEAT_WARNING)) {
            let text = format!("{}. To accept that: POST /v1/resources/{name}/force-adopt", view.problem);
            return Err(Problem::malformed(text));
        }
        client.adopt_resource(&name).await?;
    }
    Ok(Json(ResourceChanged { resource: &name, action: "adopted" }).into_response())
}

/// Adopts a resource even if messages can repeat.
#[utoipa::path(
    post, path = "/resources/{resource}/force-adopt", tag = "operation", operation_id = "forceAdoptResource",
    params(ResourceInPath),
    responses((status = OK, description = "The resource was adopted", body = ResourceChanged)),
)]
pub async fn force_adopt(caller: Caller, ResourceInPath(name): ResourceInPath) -> Result<Response, Problem> {
    caller.client().await?.adopt_resource(&name).await?;
    Ok(Json(ResourceChanged { resource: &name, action: "adopted" }).into_response())
}

/// Adopts a database only if this server has every commit of it.
#[utoipa::path(
    post, path = "/resources/{resource}/adopt-if-complete", tag = "operation", operation_id = "adoptResourceIfComplete",
    params(ResourceInPath),
    responses((status = OK, description = "The resource was adopted", body = ResourceChanged)),
)]
pub async fn adopt_if_complete(caller: Caller, ResourceInPath(name): ResourceInPath) -> Result<Response, Problem> {
    caller.client().await?.adopt_resource_if_complete(&name).await?;
    Ok(Json(ResourceChanged { resource: &name, action: "adopted" }).into_response())
}
