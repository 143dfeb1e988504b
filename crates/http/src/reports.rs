//! The route for the summaries of the machines that report to this server.

use axum::Json;
use axum::http::StatusCode;
use handfast_client::RefusalCode;
use handfast_json::MachineReport;
use handfast_server::reports::latest;

use super::Problem;
use super::caller::Caller;

/// For administrators: lists the latest summary of each machine that reports to this server, sorted by name.
#[utoipa::path(
    get, path = "/machine-reports", tag = "operation", operation_id = "listMachineReports",
    responses((status = OK, description = "The summaries", body = Vec<MachineReport>)),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<MachineReport>>, Problem> {
    if !caller.is_administrator() {
        let text = "only administrators see the summaries of machines";
        return Err(Problem::new(StatusCode::FORBIDDEN, RefusalCode::AccessDenied, text));
    }
    match latest::list(&caller.client().await?).await {
        Err(error) if error.code() == Some(RefusalCode::QueueNotFound) => Ok(Json(Vec::new())),
        reports => Ok(Json(reports?)),
    }
}
