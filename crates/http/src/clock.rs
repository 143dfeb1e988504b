//! The routes for a clock that disagrees with the log's time.

use axum::Json;
use handfast_admin::prelude::*;
use handfast_json::ClockChanged;

use super::Problem;
use super::caller::Caller;

/// Lets a single server follow a forward jump of its clock now. Messages expire and become due accordingly.
#[utoipa::path(
    post, path = "/clock/confirm", tag = "operation", operation_id = "confirmClock",
    responses((status = OK, description = "What has changed", body = ClockChanged)),
)]
pub async fn confirm(caller: Caller) -> Result<Json<ClockChanged>, Problem> {
    Ok(Json(ClockChanged { result: caller.client().await?.confirm_clock().await? }))
}

/// Sets the server's dates back to its clock. Every timer keeps its remaining time.
#[utoipa::path(
    post, path = "/clock/repair", tag = "operation", operation_id = "repairClock",
    responses((status = OK, description = "What has changed", body = ClockChanged)),
)]
pub async fn repair(caller: Caller) -> Result<Json<ClockChanged>, Problem> {
    Ok(Json(ClockChanged { result: caller.client().await?.repair_clock().await? }))
}
