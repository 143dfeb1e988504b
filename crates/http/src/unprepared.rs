//! Refused requests to prepare or commit. They show that the program has finished its work without seeing a failure, so
//! a plain rollback or a timeout would return messages whose rows may be stored (P129).

use axum::extract::{FromRequestParts, MatchedPath, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;

use super::Gateway;
use super::caller::Caller;
use super::parameters::TransactionInPath;
use super::transactions::commit_with;

/// Checks the marker of a transaction that has a database and is not prepared. A refused commit also ends it. This is a
/// layer, because an unknown option is refused before the handler runs.
pub async fn check_after_refusal(State(gateway): State<Gateway>, request: Request, next: Next) -> Response {
    let path = request.extensions().get::<MatchedPath>().filter(|_| request.method() == Method::POST);
    let is_commit = match path.and_then(|path| path.as_str().split_once("/transactions/{id}/")) {
        Some((_, "commit")) => true,
        Some((_, "prepare")) => false,
        _ => return next.run(request).await,
    };
    let (mut parts, body) = request.into_parts();
    let named = <(Caller, TransactionInPath)>::from_request_parts(&mut parts, &gateway).await.ok();
    let response = next.run(Request::from_parts(parts, body)).await;
    if let Some((caller, TransactionInPath(id))) = named
        && !matches!(response.status(), StatusCode::OK | StatusCode::CONFLICT)
        && id.dependent.is_none()
        && let Ok(mut in_use) = gateway.transactions.take(id, caller.user())
    {
        if is_commit && in_use.transaction().lacks_prepare() {
            _ = commit_with(in_use.end(), None).await;
        } else {
            in_use.transaction().check_skipped_prepare().await;
            in_use.put_back();
        }
    }
    response
}
