//! The routes that list and close connections, and tell who holds the messages of a queue.

use std::time::Duration;

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_admin::ConnectionFilter;
use handfast_admin::prelude::*;
use handfast_json::{ConnectionClosed, ConnectionRecord, HeldMessageRecord};
use serde::Deserialize;
use utoipa::IntoParams;

use super::Problem;
use super::caller::Caller;
use super::pages::{Pagination, page};
use super::parameters::{ConnectionInPath, Parameters, QueueToRead, duration, parsed};

/// The filters of the connection list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub struct ConnectionQuery {
    /// Only list the connections of this user.
    user: Option<String>,
    /// Only list the connections that wait on this queue, hold its messages or read it exclusively.
    queue: Option<String>,
    /// Only list the connections that have held a message for at least this long, such as 30s.
    held_for: Option<String>,
}

/// Lists the clients' connections, oldest first.
#[utoipa::path(
    get, path = "/connections", tag = "operation", operation_id = "listConnections",
    params(ConnectionQuery, Pagination),
    responses(
        (status = OK, description = "Connections, including HTTP requests and transactions",
            body = Vec<ConnectionRecord>),
    ),
)]
pub async fn list(
    caller: Caller,
    Parameters(wanted): Parameters<ConnectionQuery>,
    Parameters(pagination): Parameters<Pagination>,
) -> Result<Response, Problem> {
    let ConnectionQuery { user, queue, held_for } = wanted;
    let filter = ConnectionFilter::new().limit(pagination.limit()?);
    let filter = pagination.after.as_deref().into_iter().fold(filter, ConnectionFilter::after);
    let filter = user.as_deref().into_iter().fold(filter, ConnectionFilter::user);
    let filter = queue.as_deref().into_iter().fold(filter, ConnectionFilter::queue);
    let time = duration("held-for", held_for.as_deref(), Duration::MAX)?;
    let found = caller.client().await?.connections(time.into_iter().fold(filter, ConnectionFilter::held_for)).await?;
    let next =
        found.next.map(|next| pagination.next_with(next, [("user", user), ("queue", queue), ("held-for", held_for)]));
    let records: Vec<ConnectionRecord> = found.connections.into_iter().map(ConnectionRecord::from).collect();
    Ok(page(&records, next))
}

/// Shows a connection.
#[utoipa::path(
    get, path = "/connections/{id}", tag = "operation", operation_id = "showConnection",
    params(ConnectionInPath),
    responses((status = OK, description = "The connection", body = ConnectionRecord)),
)]
pub async fn show(caller: Caller, ConnectionInPath(id): ConnectionInPath) -> Result<Json<ConnectionRecord>, Problem> {
    Ok(Json(caller.client().await?.connection(&id).await?.into()))
}

/// Closes a connection, which rolls back its transactions unless they are prepared.
#[utoipa::path(
    delete, path = "/connections/{id}", tag = "operation", operation_id = "closeConnection",
    params(ConnectionInPath),
    responses((status = OK, description = "The connection was closed", body = ConnectionClosed)),
)]
pub async fn close(caller: Caller, ConnectionInPath(id): ConnectionInPath) -> Result<Response, Problem> {
    caller.client().await?.close_connection(&id).await?;
    Ok(Json(ConnectionClosed { connection: &id, closed: true }).into_response())
}

/// Lists the messages of a queue that transactions hold, and who holds each.
#[utoipa::path(
    get, path = "/queues/{queue}/held", tag = "queues", operation_id = "listHeldMessages",
    params(QueueToRead, Pagination),
    responses((status = OK, description = "The held messages, in queue order", body = Vec<HeldMessageRecord>)),
)]
pub async fn held(
    caller: Caller,
    QueueToRead(queue): QueueToRead,
    Parameters(pagination): Parameters<Pagination>,
) -> Result<Response, Problem> {
    let (from, limit) = (parsed("after", pagination.after.as_deref())?, pagination.limit()?);
    let found = caller.client().await?.held_messages(queue.as_str(), from, limit).await?;
    let records: Vec<HeldMessageRecord> = found.messages.into_iter().map(HeldMessageRecord::from).collect();
    Ok(page(&records, found.next.map(|next| pagination.next(next.to_string()))))
}
