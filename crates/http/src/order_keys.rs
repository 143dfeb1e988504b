//! The route that lists the order keys of a queue.

use axum::response::Response;
use handfast_admin::prelude::*;
use handfast_json::OrderKeyRecord;
use serde::Deserialize;
use utoipa::IntoParams;

use super::Problem;
use super::caller::Caller;
use super::pages::{Pagination, page};
use super::parameters::{Parameters, QueueInPath, flag};

/// The filters of the key list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct KeyQuery {
    /// Only list keys that a transaction holds or that wait for a retry.
    #[param(value_type = Option<bool>)]
    blocked: Option<String>,
}

/// Lists the order keys that have messages in a queue.
#[utoipa::path(
    get, path = "/queues/{queue}/keys", tag = "queues", operation_id = "listOrderKeys",
    params(QueueInPath, KeyQuery, Pagination),
    responses((status = OK, description = "The keys, with the state of each", body = Vec<OrderKeyRecord>)),
)]
pub async fn list(
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(wanted): Parameters<KeyQuery>,
    Parameters(pagination): Parameters<Pagination>,
) -> Result<Response, Problem> {
    let blocked = flag("blocked", wanted.blocked.as_deref())?;
    let after = pagination.after.as_deref().map(str::parse).transpose();
    let after = after
        .map_err(|_| Problem::malformed("after: not a cursor; use the URL in the Link header for the next page"))?;
    let found = caller.client().await?.keys(queue.as_str(), blocked, after, pagination.limit()?).await?;
    let filters = [("blocked", blocked.then(|| "true".to_owned()))];
    let next = found.next.map(|next| pagination.next_with(next.to_string(), filters));
    let records: Vec<OrderKeyRecord> = found.keys.into_iter().map(OrderKeyRecord::from).collect();
    Ok(page(&records, next))
}
