//! The route that receives one message or a batch, in a new transaction or in an open one.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use handfast_client::{Blame, ReceiveOptions, Received, RefusalCode};
use handfast_json::MessageRecord;
use handfast_protocol::check_order_key;
use handfast_protocol::limits::RECEIVE_MESSAGES_MAX;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::caller::{Caller, SessionWatch};
use super::lease::Lease;
use super::limits::{TRANSACTION_TIMEOUT_MAX, WAIT_MAX};
use super::openapi::TransactionHeaders;
use super::parameters::{Parameters, QueueToRead, duration, selector};
use super::party::Party;
use super::properties::{ORDER_KEY, order_key_header};
use super::transaction_table::not_open;
use super::{Gateway, Problem};

#[derive(Debug, Deserialize, Hash, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ReceiveQuery {
    /// How long to wait for the first message, such as 20s; at most 60s.
    wait: Option<String>,
    /// Receives up to this many messages, and responds with an array.
    #[param(value_type = Option<u32>, minimum = 1, maximum = 1000)]
    count: Option<String>,
    /// Receives only messages with this order key.
    key: Option<String>,
    /// Receives only messages that match this JMS selector.
    selector: Option<String>,
    /// The timeout of the new transaction, such as 5m. It counts from the first message.
    timeout: Option<String>,
    /// Rolls the new transaction back if it is not renewed for this long, such as 25s.
    lease: Option<String>,
    /// Tells a receive in an open transaction from a retry of the one before. Give each another number.
    #[param(value_type = Option<u32>)]
    sequence: Option<String>,
}

impl ReceiveQuery {
    /// Validates the parameters here, because a refused receive would make an open transaction roll back.
    fn options(&self, may_batch: bool) -> Result<ReceiveOptions, Problem> {
        let wait = duration("wait", self.wait.as_deref(), WAIT_MAX)?.unwrap_or_default();
        let count = self.count.as_deref().map_or(Some(1), |count| count.parse().ok());
        let count = count.filter(|count| (1..=RECEIVE_MESSAGES_MAX).contains(count)).ok_or_else(|| {
            Problem::malformed(format!("count: must be a number from 1 to {RECEIVE_MESSAGES_MAX}, as in count=100"))
        })?;
        let options = ReceiveOptions::new().wait(wait).max(if may_batch { count } else { 1 });
        let Some(key) = &self.key else {
            return Ok(selector(self.selector.as_deref())?.into_iter().fold(options, ReceiveOptions::selector));
        };
        if self.selector.is_some() {
            return Err(Problem::malformed("selector: a receive has a key or a selector, not both"));
        }
        check_order_key(key).map_err(|error| Problem::malformed(format!("key: {error}")))?;
        Ok(options.key(key.clone()))
    }
}

/// Parses a parameter of the transaction that a receive begins.
fn time_limit(name: &str, text: Option<&str>, begins: bool) -> Result<Option<Duration>, Problem> {
    match duration(name, text, TRANSACTION_TIMEOUT_MAX)? {
        Some(_) if !begins => Err(Problem::malformed(format!("{name}: only for a receive that begins a transaction"))),
        Some(Duration::ZERO) => Err(Problem::malformed(format!("{name}: must be more than 0s, as in {name}=30s"))),
        limit => Ok(limit),
    }
}

/// One message, or an array if the request has `count`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
enum ReceivedMessages {
    One(Box<MessageRecord>),
    Many(Vec<MessageRecord>),
}

/// Receives messages in a new transaction, or in the one given by `Handfast-Transaction`.
#[utoipa::path(
    post, path = "/queues/{queue}/receive", tag = "messages", operation_id = "receive",
    params(QueueToRead, ReceiveQuery, TransactionHeaders),
    responses(
        (status = OK, description = "The messages. They stay locked until the transaction ends",
            body = ReceivedMessages,
            headers(
                ("Handfast-Transaction" = String, description = "The ID of the transaction"),
                ("Handfast-Deadline" = String, description = "The time at which the transaction times out"),
                ("Handfast-Held" = String, description = "`true` if the lease keeps the messages after the timeout"),
                ("Handfast-Order-Key" = String, description = "The order key of a message received without `count`"),
            )),
        (status = NO_CONTENT, description = "No message was available",
            headers(("Handfast-Held-Up" = String, description = "After a wait, the ID of a message that is held up"))),
    ),
)]
pub async fn receive(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueToRead(queue): QueueToRead,
    Parameters(query): Parameters<ReceiveQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (user, table) = (caller.user(), &gateway.transactions);
    let options = query.options(gateway.responses.has_room_for_batch(user))?;
    gateway.responses.admit(user)?;
    let respond = |messages: &[Received]| response(messages, query.count.is_some());
    let open = table.named(&headers, None, user)?;
    let timeout = time_limit("timeout", query.timeout.as_deref(), open.is_none())?;
    let lease = time_limit("lease", query.lease.as_deref(), open.is_none())?;
    if let Some(id) = open {
        let mut in_use = table.take(id, &caller).map_err(|reason| not_open(id, reason))?;
        let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one((&queue, &query));
        if in_use.repeats_receive(digest) {
            // The response to the first one may be lost, and a commit would consume its messages.
            in_use.end().0.rollback(Blame::None).await?;
            return Err(repeated(id));
        }
        if let Err(problem) = in_use.permit().use_for_receiving() {
            in_use.put_back();
            return Err(problem);
        }
        let received = in_use.transaction().receive_with(queue.as_str(), options).await;
        in_use.note_received(digest, received.as_deref().unwrap_or_default());
        in_use.put_back();
        return Ok(respond(&received.map_err(|error| caller.or_unauthenticated(error.into()))?));
    }
    let options = timeout.into_iter().fold(options, ReceiveOptions::timeout);
    // Only a lease shows that a client is still at work after its timeout.
    let options = if lease.is_some() { options.hold() } else { options };
    let permit = table.receiving_permit(user)?;
    let caller = caller.with_lease(lease.map(Lease::new));
    let client = caller.client().await?;
    let session = SessionWatch::of(&client);
    let begun = client.begin_receive_or_why(queue.as_str(), options).await;
    Ok(match begun.map_err(|error| caller.or_unauthenticated(error.into()))? {
        Ok((transaction, messages)) => {
            let held = transaction.is_held().then_some([("handfast-held", "true")]);
            (held, table.keep(&caller, transaction, &messages, session, permit), respond(&messages)).into_response()
        }
        Err(none) => {
            ((!none.held_up.is_empty()).then_some([("handfast-held-up", none.held_up)]), respond(&[])).into_response()
        }
    })
}

fn repeated(id: Party) -> Problem {
    let text = format!(
        "transaction {id} was rolled back, because this receive repeats one that has returned messages; begin a new \
         transaction, and number its receives, as in sequence=1 and sequence=2"
    );
    Problem::new(StatusCode::CONFLICT, RefusalCode::RolledBack, text)
}

pub fn response(messages: &[Received], as_array: bool) -> Response {
    let mut headers = HeaderMap::new();
    let records = match messages {
        [] => return StatusCode::NO_CONTENT.into_response(),
        [message] if !as_array => {
            headers.extend(message.order_key.as_deref().and_then(order_key_header).map(|key| (ORDER_KEY, key)));
            ReceivedMessages::One(Box::new(message.into()))
        }
        messages => ReceivedMessages::Many(messages.iter().map(MessageRecord::from).collect()),
    };
    (headers, Json(records)).into_response()
}
