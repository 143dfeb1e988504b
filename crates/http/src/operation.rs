//! The routes for operators: server status, members, and listing and resolving transactions.

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use handfast_admin::prelude::*;
use handfast_admin::{Force, TransactionFilter, TransactionName, TransactionView};
use handfast_client::{Handfast, RequestError};
use handfast_json::{MemberRecord, StatusRecord, TransactionRecord, TransactionResolved};
use handfast_protocol::{GlobalId, Outcome, Xid};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::body::RequestBody;
use super::caller::Caller;
use super::openapi::TransactionHeaders;
use super::pages::{Pagination, page};
use super::parameters::{NameInPath, Parameters, flag};
use super::party::Party;
use super::properties::TRANSACTION;
use super::{Gateway, Problem};

/// Shows the server's name, version and uptime, and its memory and disk usage with their limits.
#[utoipa::path(
    get, path = "/status", tag = "operation", operation_id = "showStatus",
    responses((status = OK, description = "Memory and disk usage, with limits", body = StatusRecord)),
)]
pub async fn status(caller: Caller) -> Result<Json<StatusRecord>, Problem> {
    let client = caller.client().await?;
    // A standalone coordinator refuses to list stalls.
    Ok(Json(StatusRecord::new(client.overview().await?, client.stalls().await.unwrap_or_default())))
}

/// Lists the members of the cluster. A single server lists itself.
#[utoipa::path(
    get, path = "/members", tag = "operation", operation_id = "listMembers",
    responses((status = OK, description = "The members, as the leader sees them", body = Vec<MemberRecord>)),
)]
pub async fn members(caller: Caller) -> Result<Json<Vec<MemberRecord>>, Problem> {
    let view = caller.client().await?.members().await?;
    Ok(Json(view.members.into_iter().map(MemberRecord::from).collect()))
}

/// The filters of the transaction list.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub struct TransactionQuery {
    /// Only list transactions that are waiting for a resource or an operator.
    #[param(value_type = Option<bool>)]
    in_doubt: Option<String>,
}

/// Lists unfinished transactions, optionally only those in doubt.
#[utoipa::path(
    get, path = "/transactions", tag = "operation", operation_id = "listTransactions",
    params(TransactionQuery, Pagination),
    responses((status = OK, description = "Unfinished transactions", body = Vec<TransactionRecord>)),
)]
pub async fn transactions(
    caller: Caller,
    Parameters(wanted): Parameters<TransactionQuery>,
    Parameters(pagination): Parameters<Pagination>,
) -> Result<Response, Problem> {
    let in_doubt = flag("in-doubt", wanted.in_doubt.as_deref())?;
    let limit = pagination.limit()?;
    let after = pagination.after.as_deref().map(place).transpose()?;
    let views = transactions_after(&caller.client().await?, in_doubt, after, limit).await?;
    let last = views.last().filter(|_| views.len() >= limit as usize);
    let next = last.map(|last| {
        let place = last.foreign.as_ref().map_or_else(|| last.gtrid.clone(), Xid::to_string);
        pagination.next_with(place, [("in-doubt", in_doubt.then(|| "true".to_owned()))])
    });
    let listed = views.into_iter().filter(|view| !(in_doubt && view.is_healthy_commit()));
    let records: Vec<TransactionRecord> = listed.map(TransactionRecord::from).collect();
    Ok(page(&records, next))
}

/// A cursor in the transaction list. This coordinator's transactions come first, then the branches of other
/// coordinators.
#[derive(Debug)]
pub enum ListCursor {
    Own(GlobalId),
    Foreign(Xid),
}

fn place(text: &str) -> Result<ListCursor, Problem> {
    match (text.parse(), text.parse()) {
        (Ok(id), _) => Ok(ListCursor::Own(id)),
        (_, Ok(xid)) => Ok(ListCursor::Foreign(xid)),
        _ => Err(Problem::malformed(format!(
            "after: {text:?} is not a transaction ID; use the URL in the Link header for the next page"
        ))),
    }
}

/// Returns one page of unfinished transactions.
pub async fn transactions_after(
    client: &Handfast,
    in_doubt: bool,
    after: Option<ListCursor>,
    limit: u32,
) -> Result<Vec<TransactionView>, RequestError> {
    let (own, foreign) = match after {
        None => (Some(None), None),
        Some(ListCursor::Own(id)) => (Some(Some(id)), None),
        Some(ListCursor::Foreign(xid)) => (None, Some(xid)),
    };
    let mut found = match own {
        Some(after) => client.transactions(TransactionFilter { in_doubt, after, limit }).await?,
        None => Vec::new(),
    };
    let remaining = limit.saturating_sub(u32::try_from(found.len()).unwrap_or(u32::MAX));
    if remaining > 0 {
        found.extend(match in_doubt {
            true => client.foreign_transactions(foreign.as_ref(), remaining).await?,
            false => client.foreign_branches(foreign.as_ref(), remaining).await?,
        });
    }
    Ok(found)
}

/// An operator's decision about a transaction that cannot finish on its own.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Resolution {
    decision: Option<DecisionWord>,
    /// Decide without the resource or the other coordinator, because it is permanently lost.
    force: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DecisionWord {
    Commit,
    Rollback,
    /// Removes the record of a heuristic outcome that has been reviewed.
    Forget,
}

/// Resolves a transaction that cannot finish on its own.
#[utoipa::path(
    post, path = "/transactions/{id}/resolve", tag = "operation", operation_id = "resolve",
    params(NameInPath, TransactionHeaders),
    request_body = Resolution,
    responses((status = OK, description = "The outcome", body = TransactionResolved)),
)]
pub async fn resolve(
    State(gateway): State<Gateway>,
    caller: Caller,
    NameInPath(name): NameInPath,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Json<TransactionResolved>, Problem> {
    const EXAMPLE: &str = r#"{"decision": "commit"}"#;
    match name {
        TransactionName::Handfast(id) => {
            gateway.transactions.named(&headers, Some(Party::owner(id)), caller.user())?;
        }
        TransactionName::Foreign(_) if gateway.transactions.named(&headers, None, caller.user())?.is_some() => {
            return Err(Problem::malformed(format!("{TRANSACTION} and the path name different transactions")));
        }
        TransactionName::Foreign(_) => {}
    }
    let Resolution { decision, force } = body.json(EXAMPLE).await?;
    let client = caller.client().await?;
    let outcome = match decision {
        Some(DecisionWord::Commit) => Outcome::Committed,
        Some(DecisionWord::Rollback) => Outcome::RolledBack,
        Some(DecisionWord::Forget) if force => {
            return Err(Problem::malformed("force applies only to commit and rollback; omit it"));
        }
        Some(DecisionWord::Forget) => {
            client.forget_transaction(&name).await?;
            return Ok(Json(TransactionResolved::forgotten(&name)));
        }
        None => {
            return Err(Problem::malformed(format!("decision: must be commit, rollback or forget, as in {EXAMPLE}")));
        }
    };
    let force = if force { Force::ResourceIsGone } else { Force::No };
    let resolution = client.resolve_transaction(&name, outcome, force).await?;
    Ok(Json(TransactionResolved::new(&name, &resolution)))
}
