//! The transaction routes: begin, send, commit, roll back, and look up the outcome after a lost response.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use handfast_client::{Blame, CommitOutcome, KnownOutcome, RefusalCode, SendOptions, Transaction};
use handfast_json::{MessageCancelled, MessageSent, TransactionOutcome};
use handfast_protocol::QueueName;
use handfast_protocol::limits::RETRY_AFTER_MAX;
use handfast_wire::v1;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use utoipa::{IntoParams, ToSchema};

use super::body::{Content, RequestBody};
use super::caller::{Caller, SessionWatch};
use super::causes::DatabaseError;
use super::enlist::SendRow;
use super::limits::{REQUEST_AWAITED_FOR, REQUEST_CHECK_INTERVAL, TRANSACTION_TIMEOUT_MAX};
use super::messages::{RequestMessages, Scheduling, idempotency_key, read_messages, sent};
use super::open_transactions::NotOpen;
use super::openapi::{MessageHeaders, MessageToSend, RawBody, TransactionHeaders};
use super::parameters::{MessageInPath, Parameters, QueueInPath, TransactionInPath, duration};
use super::party::Party;
use super::properties::refuse_properties;
use super::transaction_table::{InUse, TransactionTable, not_open};
use super::{Gateway, Problem};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct BeginQuery {
    /// The duration after which the transaction is rolled back automatically, such as 5m.
    timeout: Option<String>,
}

/// Begins an empty transaction.
#[utoipa::path(
    post, path = "/transactions", tag = "transactions", operation_id = "begin",
    params(BeginQuery),
    responses(
        (status = CREATED, description = "The transaction has begun", body = TransactionOutcome,
            headers(
                ("Handfast-Transaction" = String, description = "The ID of the transaction"),
                ("Handfast-Deadline" = String, description = "The time at which the transaction times out"),
            )),
    ),
)]
pub async fn begin(
    State(gateway): State<Gateway>,
    caller: Caller,
    Parameters(beginning): Parameters<BeginQuery>,
) -> Result<Response, Problem> {
    let timeout = duration("timeout", beginning.timeout.as_deref(), TRANSACTION_TIMEOUT_MAX)?;
    let permit = gateway.transactions.permit(caller.user())?;
    let client = caller.client().await?;
    let session = SessionWatch::of(&client);
    let transaction = match timeout {
        Some(Duration::ZERO) => return Err(Problem::malformed("timeout: must be more than 0s, as in timeout=5m")),
        Some(timeout) => client.begin_within(timeout).await?,
        None => client.begin().await?,
    };
    let record = TransactionOutcome::new(transaction.id(), &active());
    let headers = gateway.transactions.keep(&caller, transaction, &[], session, permit);
    Ok((StatusCode::CREATED, headers, Json(record)).into_response())
}

pub fn active() -> KnownOutcome {
    KnownOutcome::Undecided { state: "active".to_owned() }
}

/// Cancels a scheduled message, immediately or when the transaction given by `Handfast-Transaction` commits.
#[utoipa::path(
    delete, path = "/queues/{queue}/messages/{id}", tag = "messages", operation_id = "cancel",
    params(QueueInPath, MessageInPath, TransactionHeaders),
    responses(
        (status = OK, description = "The message is cancelled, or will be when the transaction commits", body = MessageCancelled),
    ),
)]
pub async fn cancel(
    State(gateway): State<Gateway>,
    caller: Caller,
    QueueInPath(queue): QueueInPath,
    MessageInPath(message): MessageInPath,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    match gateway.transactions.named(&headers, None, caller.user())? {
        Some(id) => {
            let mut in_use = gateway.transactions.take(id, &caller).map_err(|reason| not_open(id, reason))?;
            let cancelled = in_use.transaction().cancel(queue.as_str(), message).await;
            in_use.put_back();
            cancelled?;
        }
        None => caller.client().await?.cancel(queue.as_str(), message).await?,
    }
    Ok(Json(MessageCancelled { queue: queue.as_str(), cancelled: 1, id: message.to_string() }).into_response())
}

/// The destination of the messages in a request body.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Target {
    /// The queue for the messages in the body.
    queue: Option<String>,
}

impl Target {
    fn queue(&self) -> Result<Option<QueueName>, Problem> {
        let queue = self.queue.as_deref().map(handfast_client::queue_name).transpose();
        queue.map_err(|error| Problem::malformed(format!("queue: {error}")))
    }
}

/// Sends in a transaction.
#[utoipa::path(
    post, path = "/transactions/{id}/messages", tag = "transactions", operation_id = "sendInTransaction",
    params(
        TransactionInPath, Target, SendRow, Scheduling, MessageHeaders, TransactionHeaders,
        ("Idempotency-Key" = Option<String>, Header, description = "Deduplicates sends. The commit takes the key"),
    ),
    request_body(content(
        (RawBody = "application/octet-stream"),
        (Vec<MessageToSend> = "application/vnd.handfast+json"),
    )),
    responses(
        (status = CREATED, description = "The messages are sent when the transaction commits", body = MessageSent),
    ),
)]
pub async fn send(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    (Parameters(target), Parameters(row)): (Parameters<Target>, Parameters<SendRow>),
    Parameters(scheduling): Parameters<Scheduling>,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let queue = target.queue()?.ok_or_else(|| Problem::malformed("specify the queue, as in ?queue=orders"))?;
    let mut incoming = read_messages(&scheduling, &headers, body).await?;
    incoming.options = incoming.options.once(idempotency_key(&headers)?.unwrap_or_default());
    send_in(&gateway.transactions, id, &caller, &queue, incoming, &row).await
}

pub async fn send_in(
    table: &TransactionTable,
    id: Party,
    caller: &Caller,
    queue: &QueueName,
    incoming: RequestMessages,
    row: &SendRow,
) -> Result<Response, Problem> {
    let mut in_use = row.apply(table.take(id, caller).map_err(|reason| not_open(id, reason))?)?;
    let count = incoming.messages.len();
    let ids = in_use.transaction().try_send_batch(queue.as_str(), incoming.messages, incoming.options).await;
    in_use.put_back();
    Ok(sent(queue, count, &ids?))
}

/// Commits a transaction, optionally sending final messages. A repeated commit returns the outcome and sends nothing.
#[utoipa::path(
    post, path = "/transactions/{id}/commit", tag = "transactions", operation_id = "commit",
    params(TransactionInPath, Target, Scheduling, MessageHeaders, TransactionHeaders),
    request_body(content(
        (RawBody = "application/octet-stream"),
        (Vec<MessageToSend> = "application/vnd.handfast+json"),
    )),
    responses((status = OK, description = "The transaction has committed", body = TransactionOutcome)),
)]
pub async fn commit(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    Parameters(target): Parameters<Target>,
    Parameters(scheduling): Parameters<Scheduling>,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    const NO_QUEUE: &str = "specify the queue for the messages, as in ?queue=orders";
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    if id.dependent.is_some() {
        return Err(Problem::malformed(format!(
            "only the owner commits; finish with: POST /v1/transactions/{id}/finish"
        )));
    }
    let last = match target.queue()? {
        Some(queue) => Some((queue, read_messages(&scheduling, &headers, body).await?)),
        None if body.take(Content::Json).await?.bytes.is_empty() && scheduling.options()?.is_none() => {
            refuse_properties(&headers, NO_QUEUE)?;
            None
        }
        None => return Err(Problem::malformed(NO_QUEUE)),
    };
    let known = match gateway.transactions.take(id, &caller) {
        Ok(mut in_use) => {
            if last.is_some() && in_use.transaction().is_prepared() {
                in_use.put_back();
                return Err(sent_after_prepare(id));
            }
            commit_with(in_use.end(), last).await?
        }
        Err(NotOpen::Unknown) => {
            let client = caller.client().await?;
            let known = client.outcome(id.transaction).await?;
            // A prepared transaction commits without this request, which is then no repetition.
            let has_committed = matches!(known, KnownOutcome::Committed | KnownOutcome::Heuristic(_));
            if last.is_some() && has_committed && client.was_delegated(id.transaction).await? {
                return Err(sent_after_prepare(id));
            }
            known
        }
        Err(reason) => return Err(not_open(id, reason)),
    };
    match known {
        KnownOutcome::Committed | KnownOutcome::Heuristic(_) => {
            Ok(Json(TransactionOutcome::new(id.transaction, &known)).into_response())
        }
        known => Err(not_committed(id, &known)),
    }
}

/// Sends the final messages and commits, or rolls back if they are refused. The bodies hold their memory reservation
/// until the commit completes.
pub async fn commit_with(
    (mut transaction, session): (Transaction, SessionWatch),
    last: Option<(QueueName, RequestMessages)>,
) -> Result<KnownOutcome, Problem> {
    // A program that goes on to commit has seen no failure, so its later statements may have been stored (P129).
    transaction.reject_if_marker_may_be_absent();
    let mut _reservation = None;
    if let Some((queue, RequestMessages { messages, options, reservation })) =
        last.filter(|_| !transaction.lacks_prepare())
    {
        _reservation = Some(reservation);
        if options == SendOptions::new() {
            transaction.count_no_refusals();
            messages.into_iter().for_each(|message| transaction.send_with_commit(queue.as_str(), message));
        } else if let Err(error) = transaction.try_send_batch(queue.as_str(), messages, options).await {
            transaction.rollback(Blame::None).await?;
            return Ok(KnownOutcome::RolledBack { reason: error.to_string() });
        }
    }
    let in_doubt = || KnownOutcome::Undecided { state: "in doubt".to_owned() };
    let outcome = tokio::select! {
        biased;
        outcome = transaction.commit() => outcome,
        // The client would go on asking this server, but only the next leader knows the outcome.
        () = session.ended() => return Ok(in_doubt()),
    };
    Ok(match outcome {
        CommitOutcome::Committed => KnownOutcome::Committed,
        CommitOutcome::RolledBack { why } => KnownOutcome::RolledBack { reason: why.to_string() },
        CommitOutcome::Heuristic { heuristic, .. } => KnownOutcome::Heuristic(heuristic),
        CommitOutcome::Unknown(unknown) => match unknown.reason() {
            Some(reason) => KnownOutcome::Undecided { state: format!("in doubt: {reason}") },
            None => in_doubt(),
        },
    })
}

fn sent_after_prepare(id: Party) -> Problem {
    Problem::malformed(format!(
        "these messages were not sent, because transaction {id} was prepared and follows its database; send before the \
         prepare, and commit without messages"
    ))
}

fn not_committed(id: Party, known: &KnownOutcome) -> Problem {
    match known {
        KnownOutcome::RolledBack { reason } => {
            let text = format!("transaction {id} was rolled back: {reason}");
            Problem::new(StatusCode::CONFLICT, RefusalCode::RolledBack, text)
        }
        KnownOutcome::Undecided { state } => {
            let text = format!("the outcome of transaction {id} is not known yet (it is {state}); repeat the request");
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, RefusalCode::Unknown, text)
        }
        KnownOutcome::Forgotten => {
            let text = format!("transaction {id} ended so long ago that its outcome is no longer kept");
            Problem::new(StatusCode::NOT_FOUND, RefusalCode::NotFound, text)
        }
        KnownOutcome::Committed | KnownOutcome::Heuristic(_) => {
            let text = format!("transaction {id} has committed, and cannot be rolled back");
            Problem::new(StatusCode::CONFLICT, RefusalCode::TransactionNotActive, text)
        }
    }
}

/// The cause of a rollback, which determines what happens to the received messages.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Failure {
    blame: BlameWord,
    error: String,
    /// Delivers the messages again after this time, such as `30s`, and counts no failure.
    retry_after: Option<String>,
    /// The errors of databases behind the failure, outermost first. From them the server decides between `message`,
    /// `unknown` and `outage`.
    causes: Vec<DatabaseError>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RolledBack {
    #[serde(flatten)]
    outcome: TransactionOutcome,
    /// The blame that the server has chosen, if the request had causes, or if `delayed` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    blame: Option<String>,
    /// The cause is an error of the schema, or a missing queue or resource. The server spaces the retries, so the
    /// consumer need not pause.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    delayed: bool,
    /// The work has lost against concurrent work, so the consumer need not pause.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    conflict: bool,
    /// The cause and its remedy, if the server knows more than the errors say.
    #[serde(skip_serializing_if = "String::is_empty")]
    advice: String,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BlameWord {
    #[default]
    None,
    Message,
    Reject,
    Unknown,
    Outage,
}

/// Rolls back a transaction. The body can attribute the failure to the received messages.
#[utoipa::path(
    delete, path = "/transactions/{id}", tag = "transactions", operation_id = "rollBack",
    params(TransactionInPath, TransactionHeaders),
    request_body(content = Option<Failure>),
    responses((status = OK, description = "The transaction was rolled back", body = RolledBack)),
)]
pub async fn roll_back(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Response, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let example = r#"{"blame": "message", "error": "no such customer"}"#;
    let Failure { blame, error, retry_after, causes } = body.json(example).await?;
    let delay = duration("retry_after", retry_after.as_deref(), RETRY_AFTER_MAX)?;
    if delay.is_some() && !matches!(blame, BlameWord::None) {
        return Err(Problem::malformed("retry_after counts no failure, so it takes no blame".to_owned()));
    }
    let (mut verdict, mut delayed, mut conflict, mut advice) = (None, false, false, String::new());
    let known = match take_when_free(&gateway.transactions, id, &caller).await {
        Ok(in_use) => {
            let (transaction, _) = in_use.end();
            match blame {
                _ if !causes.is_empty() => {
                    let fallback = match (blame, delay) {
                        (_, Some(delay)) => v1::Blame::postponed(delay),
                        (BlameWord::None, _) if causes.iter().all(DatabaseError::is_of_rollback) => Blame::None.into(),
                        (BlameWord::Message, _) => Blame::Message { error }.into(),
                        (BlameWord::Reject, _) => Blame::Reject { error }.into(),
                        (BlameWord::Outage, _) => v1::Blame::outage(error),
                        _ => v1::Blame::unknown(error),
                    };
                    let causes = causes.into_iter().map(Into::into).collect();
                    let applied = transaction.rollback_with_causes(v1::Blame { causes, ..fallback }).await?;
                    verdict = Some(applied.kind.as_str_name().to_lowercase());
                    (delayed, conflict, advice) = (applied.is_delayed, applied.is_conflict, applied.advice);
                }
                BlameWord::None => match delay {
                    Some(delay) => transaction.retry_after(delay).await?,
                    None => drop(transaction.rollback(Blame::None).await?),
                },
                BlameWord::Message => drop(transaction.rollback(Blame::Message { error }).await?),
                BlameWord::Reject => drop(transaction.rollback(Blame::Reject { error }).await?),
                BlameWord::Unknown => {
                    delayed = transaction.abandon_or_delay(&error).await?;
                    verdict = delayed.then(|| "outage".to_owned());
                }
                BlameWord::Outage => transaction.rollback_for_outage(&error).await?,
            }
            KnownOutcome::RolledBack { reason: "as asked".to_owned() }
        }
        // A dependent that has finished has no say any more.
        Err(NotOpen::Unknown) if id.dependent.is_some() => return Err(not_open(id, NotOpen::Unknown)),
        Err(NotOpen::Unknown) => caller.client().await?.outcome(id.transaction).await?,
        Err(NotOpen::TimedOut { at }) => KnownOutcome::RolledBack { reason: format!("its time was up at {at}") },
        Err(NotOpen::Busy) => return Err(not_open(id, NotOpen::Busy)),
    };
    match known {
        KnownOutcome::RolledBack { .. } => {
            let outcome = TransactionOutcome::new(id.transaction, &known);
            Ok(Json(RolledBack { outcome, blame: verdict, delayed, conflict, advice }).into_response())
        }
        known => Err(not_committed(id, &known)),
    }
}

/// A client that gives up a request rolls back at once, while that request may still be running here.
async fn take_when_free<'a>(table: &'a TransactionTable, id: Party, caller: &Caller) -> Result<InUse<'a>, NotOpen> {
    let until = Instant::now() + REQUEST_AWAITED_FOR;
    loop {
        match table.take(id, caller) {
            Err(NotOpen::Busy) if Instant::now() < until => {}
            taken => return taken,
        }
        sleep(REQUEST_CHECK_INTERVAL).await;
    }
}

/// Returns a transaction's outcome, for example after a lost response.
#[utoipa::path(
    get, path = "/transactions/{id}", tag = "transactions", operation_id = "showOutcome",
    params(TransactionInPath, TransactionHeaders),
    responses((status = OK, description = "The outcome", body = TransactionOutcome)),
)]
pub async fn outcome(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    headers: HeaderMap,
) -> Result<Json<TransactionOutcome>, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let is_open = gateway.transactions.is_open(id, caller.user());
    let known = if is_open { active() } else { caller.client().await?.outcome(id.transaction).await? };
    Ok(Json(TransactionOutcome::new(id.transaction, &known)))
}
