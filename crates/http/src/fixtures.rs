//! The routes behind the clients' test fixtures. Only a server that was started with `--for-tests` has them, so that a
//! test with a wrong URL deletes nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use handfast_admin::prelude::*;
use handfast_admin::{Force, TransactionFilter, TransactionName};
use handfast_client::{Fate, Handfast, PeekOptions, RefusalCode, RequestError};
use handfast_definitions::Plan;
use handfast_protocol::{Outcome, QueueName, Settings};
use handfast_queue::leader;
use handfast_state_machine::Request;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use super::body::{Content, RequestBody};
use super::caller::Caller;
use super::{Gateway, Problem};

/// The longest wait for work that is under way. A test may keep a transaction open on purpose.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Rolls back all transactions, and deletes all queues, messages, resources, producers and idempotency keys.
#[utoipa::path(
    post, path = "/test/reset", tag = "operation", operation_id = "resetTestServer",
    responses((status = NO_CONTENT, description = "The server is empty")),
)]
pub async fn reset(State(gateway): State<Gateway>, caller: Caller) -> Result<StatusCode, Problem> {
    let forget = Request::Queue(leader::Request::ForgetSenders);
    if let Ok(Err(refusal)) = gateway.sessions.core.send_request_as(caller.principal(), forget, None).await {
        return Err(Problem::new(StatusCode::FORBIDDEN, RefusalCode::AccessDenied, refusal.to_string()));
    }
    let (client, deadline) = (caller.client().await?, Instant::now() + WAIT_MAX);
    while let Err(error) = delete_all(&client).await {
        if Instant::now() >= deadline {
            return Err(error.into());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Goes on after a refusal, because a later step may remove its cause.
async fn delete_all(client: &Handfast) -> Result<(), RequestError> {
    let transactions = client.transactions(TransactionFilter::default()).await?;
    for name in transactions.iter().flat_map(|it| it.gtrid.parse::<TransactionName>()) {
        // A transaction that remains makes one of the next steps fail.
        _ = client.resolve_transaction(&name, Outcome::RolledBack, Force::ResourceIsGone).await;
        _ = client.forget_transaction(&name).await;
    }
    let mut result = Ok(());
    for queue in client.queues().await?.iter().flat_map(|it| QueueName::new(it.name.as_str())) {
        result = result.and(if queue == QueueName::dead_letter() || queue.at_remote().is_some() {
            client.purge_queue(queue.as_str(), Fate::Discard, None).await.map(drop)
        } else {
            client.delete_queue(queue.as_str(), Fate::Discard, true).await
        });
    }
    // The deletes may have made acknowledgments for queues that were gone already.
    result = result.and(client.purge_queue(QueueName::dead_letter().as_str(), Fate::Discard, None).await.map(drop));
    for view in client.resources().await? {
        result = result.and(client.remove_resource(view.resource.name.as_str()).await);
    }
    result
}

/// Applies the queues and subscriptions of a file of definitions, which may be that of production. Its users and
/// resources are left out, and its remotes get no address.
#[utoipa::path(
    post, path = "/test/definitions", tag = "operation", operation_id = "applyTestDefinitions",
    request_body(content = String, content_type = "application/toml"),
    responses((status = NO_CONTENT, description = "The queues exist")),
)]
pub async fn define(caller: Caller, body: RequestBody) -> Result<StatusCode, Problem> {
    let content = if caller.is_administrator() { Content::Definitions } else { Content::Json };
    let (file, client) = (body.take(content).await?, caller.client().await?);
    Plan::for_test(&client, &file.bytes).await?.apply(&client).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainedQueues {
    queues: Vec<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Backlog {
    /// The messages that are left, without those that a sender has scheduled.
    messages: u64,
    /// The highest number of deliveries among the first messages.
    deliveries: u32,
}

/// Waits for sends that are under way, ends the queues' retry delays, removes their `max-rate`, and counts their messages.
#[utoipa::path(
    post, path = "/test/settle", tag = "operation", operation_id = "settleTestServer",
    request_body(content = DrainedQueues),
    responses((status = OK, description = "What is left to process", body = Backlog)),
)]
pub async fn settle(caller: Caller, body: RequestBody) -> Result<Json<Backlog>, Problem> {
    let DrainedQueues { queues } = body.json(r#"{"queues": ["orders"]}"#).await?;
    let (client, mut names) = (caller.client().await?, BTreeSet::new());
    for name in &queues {
        let queue = client.queue(name).await?;
        if queue.settings.closed.to_receives() {
            let text = format!("queue {} is paused, so it cannot be drained", queue.name);
            return Err(Problem::new(StatusCode::CONFLICT, RefusalCode::Invalid, text));
        }
        if queue.settings.max_rate.is_some() {
            client.set_queue(name, Settings::new().max_rate(None)).await?;
        }
        names.insert(queue.name);
    }
    // Handlers may be running, so a message can enter or leave its delay between any two of these steps.
    let deadline = Instant::now() + WAIT_MAX;
    let (before, mut retried, mut deliveries) = (count(&client, &names, deadline).await?, 0, 0);
    for name in &names {
        for part in [name.clone(), format!("{name}+later")] {
            let first = client.peek(&part, PeekOptions::new().limit(100).body_bytes(0).held(true)).await;
            deliveries = first.iter().flatten().map(|it| it.message.deliveries()).fold(deliveries, u32::max);
        }
        retried += client.retry_now(name).await?;
    }
    let messages = count(&client, &names, deadline).await?.max(before).max(retried);
    Ok(Json(Backlog { messages, deliveries }))
}

/// Counts the queues' messages, after the transactions that are ending now, and after the topics have made their copies.
async fn count(client: &Handfast, names: &BTreeSet<String>, deadline: Instant) -> Result<u64, RequestError> {
    let mut awaited = ending(client).await?;
    loop {
        let queues = client.queues().await?;
        let copies = queues.iter().any(|it| it.settings.topic && it.messages > 0 && !it.settings.closed.to_receives());
        if awaited.is_empty() && !copies || Instant::now() >= deadline {
            return Ok(queues.iter().filter(|it| names.contains(&it.name)).map(|it| it.messages).sum());
        }
        sleep(POLL_INTERVAL).await;
        awaited = &awaited & &ending(client).await?;
    }
}

async fn ending(client: &Handfast) -> Result<BTreeSet<String>, RequestError> {
    let all = client.transactions(TransactionFilter::default()).await?.into_iter();
    Ok(all.filter(|it| matches!(&*it.state, "preparing" | "in-doubt" | "committing")).map(|it| it.gtrid).collect())
}
