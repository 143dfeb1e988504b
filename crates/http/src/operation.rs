//! The requests of operators: status, resources, and transactions that wait for a resource or for somebody.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use handfast_client::{Force, Handfast, RequestError, TransactionFilter, TransactionView};
use handfast_json::{ResourceRecord, StatusRecord, TransactionRecord, TransactionResolved};
use handfast_protocol::{GlobalId, Outcome, Xid};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::caller::Caller;
use super::description::{Refusals, TransactionHeaders};
use super::pages::{Section, page};
use super::parameters::{Parameters, TransactionInPath, flag};
use super::{Gateway, Problem};

/// Shows the server's use of memory and disk, with the limits.
#[utoipa::path(
    get, path = "/status", tag = "operation", operation_id = "showStatus",
    responses(
        (status = OK, description = "The use of memory and disk, with the limits", body = StatusRecord),
        Refusals,
    ),
)]
pub async fn status(caller: Caller) -> Result<Json<StatusRecord>, Problem> {
    let client = caller.client().await?;
    let gauges = client.status().await?;
    Ok(Json(StatusRecord::new(client.server().await?.manager_id, gauges)))
}

/// Lists the databases and services that can join transactions.
#[utoipa::path(
    get, path = "/resources", tag = "operation", operation_id = "listResources",
    responses(
        (status = OK, description = "The databases and services that can join transactions", body = Vec<ResourceRecord>),
        Refusals,
    ),
)]
pub async fn resources(caller: Caller) -> Result<Json<Vec<ResourceRecord>>, Problem> {
    let views = caller.client().await?.resources().await?;
    Ok(Json(views.into_iter().map(ResourceRecord::from).collect()))
}

/// The wanted part of the list.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct TransactionsWanted {
    /// Only those that wait for a resource or for somebody.
    #[param(value_type = Option<bool>)]
    in_doubt: Option<String>,
    /// The place behind which it begins, as the header `Link` names it.
    after: Option<String>,
    /// The most elements of the page.
    #[param(value_type = Option<u32>, minimum = 1, maximum = 1000)]
    limit: Option<String>,
}

/// Lists transactions that have not ended, or those that wait for a resource or for you.
#[utoipa::path(
    get, path = "/transactions", tag = "operation", operation_id = "listTransactions",
    params(TransactionsWanted),
    responses(
        (status = OK, description = "Transactions that have not ended", body = Vec<TransactionRecord>,
            headers(("Link" = String, description = "The next page, if there may be one"))),
        Refusals,
    ),
)]
pub async fn transactions(
    caller: Caller,
    Parameters(wanted): Parameters<TransactionsWanted>,
) -> Result<Response, Problem> {
    let in_doubt = flag("in-doubt", wanted.in_doubt.as_deref())?;
    let section = Section { after: wanted.after, limit: wanted.limit };
    let limit = section.limit()?;
    let after = section.after.as_deref().map(place).transpose()?;
    let views = transactions_after(&caller.client().await?, in_doubt, after, limit).await?;
    let last = views.last().filter(|_| views.len() >= limit as usize);
    let next = last.map(|last| {
        let place = last.foreign.as_ref().map_or_else(|| last.gtrid.clone(), Xid::to_string);
        let mut parameters = section.next(place);
        parameters.extend(in_doubt.then(|| ("in-doubt", "true".to_owned())));
        parameters
    });
    let records: Vec<TransactionRecord> = views.into_iter().map(TransactionRecord::from).collect();
    Ok(page(&records, next))
}

/// A place in the list of transactions. Those of this server's coordinator come first, then the branches of others.
#[derive(Debug)]
pub enum ListPlace {
    Own(GlobalId),
    Foreign(Xid),
}

fn place(text: &str) -> Result<ListPlace, Problem> {
    match (text.parse(), text.parse()) {
        (Ok(id), _) => Ok(ListPlace::Own(id)),
        (_, Ok(xid)) => Ok(ListPlace::Foreign(xid)),
        _ => Err(Problem::malformed(format!("after: {text:?} is no transaction; the header Link has the next page"))),
    }
}

/// A section of the transactions that have not ended.
pub async fn transactions_after(
    client: &Handfast,
    in_doubt: bool,
    after: Option<ListPlace>,
    limit: u32,
) -> Result<Vec<TransactionView>, RequestError> {
    let (own, foreign) = match after {
        None => (Some(None), None),
        Some(ListPlace::Own(id)) => (Some(Some(id)), None),
        Some(ListPlace::Foreign(xid)) => (None, Some(xid)),
    };
    let mut found = match own {
        Some(after) => client.transactions(TransactionFilter { in_doubt, after, limit }).await?,
        None => Vec::new(),
    };
    let room = limit.saturating_sub(u32::try_from(found.len()).unwrap_or(u32::MAX));
    if room > 0 {
        found.extend(client.foreign_transactions(foreign.as_ref(), room).await?);
    }
    Ok(found)
}

/// An operator's decision about a transaction that cannot end by itself (P16).
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Resolution {
    decision: Option<DecisionWord>,
    /// Do not ask the resource, because it is gone for good.
    force: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DecisionWord {
    Commit,
    Rollback,
    /// Drops a heuristic outcome that somebody has seen.
    Forget,
}

/// Ends a transaction that cannot end by itself (P16).
#[utoipa::path(
    post, path = "/transactions/{id}/resolve", tag = "operation", operation_id = "resolve",
    params(TransactionInPath, TransactionHeaders),
    request_body = Resolution,
    responses(
        (status = OK, description = "The outcome", body = TransactionResolved),
        Refusals,
    ),
)]
pub async fn resolve(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<TransactionResolved>, Problem> {
    const EXAMPLE: &str = r#"{"decision": "commit"}"#;
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let Resolution { decision, force } = gateway.intake.order(caller.user(), &headers, body, EXAMPLE).await?;
    let client = caller.client().await?;
    let outcome = match decision {
        Some(DecisionWord::Commit) => Outcome::Committed,
        Some(DecisionWord::Rollback) => Outcome::RolledBack,
        Some(DecisionWord::Forget) if force => {
            return Err(Problem::malformed("force is for commit and rollback; leave it out"));
        }
        Some(DecisionWord::Forget) => {
            client.forget_transaction(id).await?;
            return Ok(Json(TransactionResolved::forgotten(id)));
        }
        None => return Err(Problem::malformed(format!("decision: commit, rollback or forget, as in {EXAMPLE}"))),
    };
    let force = if force { Force::ResourceIsGone } else { Force::No };
    let resolution = client.resolve(id, outcome, force).await?;
    Ok(Json(TransactionResolved::new(id, &resolution)))
}
