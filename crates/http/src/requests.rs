//! The routes that send a request and wait for its reply, and that reply in a transaction.

use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use handfast_client::limits::REQUEST_WAIT_DEFAULT;
use handfast_client::{Message, RefusalCode, ReplyError, RequestOptions, SendOptions};
use handfast_json::{MessageRecord, MessageSent};
use serde::Deserialize;
use utoipa::IntoParams;

use super::body::{RequestBody, ReservedBody};
use super::caller::Caller;
use super::enlist::SendRow;
use super::limits::WAIT_MAX;
use super::messages::{RequestMessages, Scheduling, idempotency_key, read_messages, sent};
use super::openapi::{MessageHeaders, RawBody, TransactionHeaders};
use super::parameters::{Parameters, QueueInPath, TransactionInPath, duration};
use super::transaction_table::not_open;
use super::{Gateway, Problem, receive};

/// The id of a request that has no reply yet.
const REQUEST_ID: HeaderName = HeaderName::from_static("handfast-request-id");

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RequestQuery {
    /// How long to wait for the reply; 30s by default, and at most 60s.
    wait: Option<String>,
    /// A queue for the reply that is ordered by correlation ID. The request then has no time limit.
    reply_to: Option<String>,
}

/// Sends the request body as a message, and waits for the reply.
#[utoipa::path(
    post, path = "/queues/{queue}/request", tag = "messages", operation_id = "request",
    params(
        QueueInPath, RequestQuery, Scheduling, MessageHeaders,
        ("Idempotency-Key" = Option<String>, Header, description = "With `reply_to`: a retry sends nothing, and fetches the reply"),
    ),
    request_body(content((RawBody = "application/octet-stream"))),
    responses(
        (status = OK, description = "The reply", body = MessageRecord),
        (status = NO_CONTENT, description = "No reply came in time. The request may still be processed",
            headers(("Handfast-Request-Id" = String, description = "The ID of the request, which is the key of its reply"))),
    ),
)]
pub async fn request(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    Parameters(query): Parameters<RequestQuery>,
    Parameters(scheduling): Parameters<Scheduling>,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    let wait = duration("wait", query.wait.as_deref(), WAIT_MAX)?.unwrap_or(REQUEST_WAIT_DEFAULT);
    let (user, once) = (caller.user(), idempotency_key(&headers)?);
    gateway.responses.admit(user)?;
    let _permit = gateway.transactions.permit(user)?;
    let (message, send, _reservation) = single(read_messages(&scheduling, &headers, body).await?)?;
    let options = RequestOptions::new().wait(wait).send_options(once.into_iter().fold(send, SendOptions::once));
    let options = query.reply_to.into_iter().fold(options, RequestOptions::reply_to);
    let problem = match caller.client().await?.request_with(queue.as_str(), message, options).await {
        Ok(reply) => return Ok(receive::response(&[reply], false)),
        Err(ReplyError::NoReply { id }) => {
            return Ok((StatusCode::NO_CONTENT, [(REQUEST_ID, id.to_string())]).into_response());
        }
        Err(ReplyError::Send(error)) => error.into(),
        Err(error @ ReplyError::Failed { .. }) => {
            Problem::new(StatusCode::CONFLICT, RefusalCode::RolledBack, error.to_string())
        }
        Err(error) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, RefusalCode::Unknown, error.to_string()),
    };
    Err(caller.or_unauthenticated(problem))
}

/// Replies to the message that the transaction received last.
#[utoipa::path(
    post, path = "/transactions/{id}/reply", tag = "transactions", operation_id = "reply",
    params(TransactionInPath, SendRow, Scheduling, MessageHeaders, TransactionHeaders),
    request_body(content((RawBody = "application/octet-stream"))),
    responses(
        (status = CREATED, description = "The reply is sent when the transaction commits", body = MessageSent),
        (status = NO_CONTENT, description = "The message has no response queue, so nothing is sent"),
    ),
)]
pub async fn reply(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    Parameters(row): Parameters<SendRow>,
    Parameters(scheduling): Parameters<Scheduling>,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    let user = caller.user();
    gateway.transactions.named(&headers, Some(id), user)?;
    let (message, options, _reservation) = single(read_messages(&scheduling, &headers, body).await?)?;
    if !message.properties.correlation_id.is_empty() {
        return Err(Problem::malformed("a reply gets its correlation ID from the request; omit it"));
    }
    let mut in_use = row.apply(gateway.transactions.take(id, &caller).map_err(|reason| not_open(id, reason))?)?;
    let Some(request) = in_use.last_received() else {
        in_use.put_back();
        return Err(Problem::malformed(format!("transaction {id} has received no message; receive the request first")));
    };
    let replied = in_use.transaction().reply_with(&request, message, options).await;
    in_use.put_back();
    Ok(match replied?.zip(request.properties.response_queue.as_ref()) {
        Some((reply, queue)) => sent(queue, 1, &[reply]),
        None => StatusCode::NO_CONTENT.into_response(),
    })
}

fn single(incoming: RequestMessages) -> Result<(Message, SendOptions, ReservedBody), Problem> {
    let RequestMessages { messages, options, reservation } = incoming;
    let [message] = messages.try_into().map_err(|_| Problem::malformed("a request or a reply is a single message"))?;
    Ok((message, options, reservation))
}
