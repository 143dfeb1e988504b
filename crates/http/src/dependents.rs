//! The routes for one transaction in several processes: export, join and finish (P106).

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use handfast_client::{FinishError, RefusalCode};
use handfast_json::TransactionOutcome;
use serde::Serialize;
use utoipa::ToSchema;

use super::caller::{Caller, SessionWatch};
use super::openapi::TransactionHeaders;
use super::parameters::TransactionInPath;
use super::transaction_table::not_open;
use super::transactions::active;
use super::{Gateway, Problem};

#[derive(Debug, Serialize, ToSchema)]
pub struct TransactionExported {
    /// Admits one dependent, once.
    token: String,
}

/// Creates a token with which another process joins the transaction. The commit requires that it has finished.
#[utoipa::path(
    post, path = "/transactions/{id}/export", tag = "transactions", operation_id = "export",
    params(TransactionInPath, TransactionHeaders),
    responses((status = OK, description = "The token", body = TransactionExported)),
)]
pub async fn export(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    headers: HeaderMap,
) -> Result<Json<TransactionExported>, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let mut in_use = gateway.transactions.take(id, &caller).map_err(|reason| not_open(id, reason))?;
    let token = in_use.transaction().export().await;
    in_use.put_back();
    Ok(Json(TransactionExported { token: token? }))
}

/// Joins another process's transaction as a dependent.
#[utoipa::path(
    post, path = "/transactions/join", tag = "transactions", operation_id = "joinTransaction",
    params(("Handfast-Token" = String, Header, description = "A token that the owner or a dependent has exported")),
    responses(
        (status = CREATED, description = "The caller is a dependent of the transaction", body = TransactionOutcome,
            headers(
                ("Handfast-Transaction" = String, description = "The ID for the dependent's requests, such as ID.1"),
                ("Handfast-Deadline" = String, description = "The time at which the transaction times out"),
            )),
    ),
)]
pub async fn join(State(gateway): State<Gateway>, caller: Caller, headers: HeaderMap) -> Result<Response, Problem> {
    let token = headers.get("handfast-token").map(|token| String::from_utf8_lossy(token.as_bytes()));
    let token = token.ok_or_else(|| Problem::malformed("pass the token in the header Handfast-Token"))?;
    let permit = gateway.transactions.permit(caller.user())?;
    let client = caller.client().await?;
    let session = SessionWatch::of(&client);
    let transaction = client.join_transaction(&token).await?;
    let record = TransactionOutcome::new(transaction.id(), &active());
    let headers = gateway.transactions.keep(&caller, transaction, &[], session, permit);
    Ok((StatusCode::CREATED, headers, Json(record)).into_response())
}

/// Ends a dependent's work, which takes effect when the owner commits.
#[utoipa::path(
    post, path = "/transactions/{id}/finish", tag = "transactions", operation_id = "finish",
    params(TransactionInPath, TransactionHeaders),
    responses(
        (status = OK, description = "The dependent has finished, and the owner decides", body = TransactionOutcome),
    ),
)]
pub async fn finish(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    headers: HeaderMap,
) -> Result<Json<TransactionOutcome>, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    if id.dependent.is_none() {
        return Err(Problem::malformed("only a dependent finishes, with the ID from its join, such as ID.1"));
    }
    let in_use = gateway.transactions.take(id, &caller).map_err(|reason| not_open(id, reason))?;
    match in_use.end().0.finish().await {
        Ok(()) => Ok(Json(TransactionOutcome::new(id.transaction, &active()))),
        Err(FinishError::Unknown(error)) => Err(error.into()),
        Err(error) => Err(Problem::new(StatusCode::CONFLICT, RefusalCode::RolledBack, error.to_string())),
    }
}
