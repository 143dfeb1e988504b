//! Reads the final state of the queues, the databases and the coordinator after all faults have stopped, and turns it
//! into history events.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use handfast_admin::prelude::*;
use handfast_admin::{KeyState, KeyView, TransactionFilter};
use handfast_checker::history::{
    DeadLetter, Event, EventKind, Fact, Finding, History, Journaled, Known, ListedKey, Message, Op, Outcome,
};
use handfast_client::{Handfast, KnownOutcome, PeekOptions, PeekedMessage};
use handfast_protocol::{GlobalId, QueueName, QueuePart};

use crate::database::Database;
use crate::error::CrashTestError;
use crate::limits::{OUTCOMES_QUERIED, PAGE, POLL_INTERVAL};
use crate::worker_recorder::{now, stored_message};

/// Reads the server's recovery metrics: what it found in its log at startup.
pub async fn recovered(handfast: &Handfast) -> Result<Fact, CrashTestError> {
    let gauges = handfast.status().await?;
    let value = |name| gauges.iter().find(|gauge| gauge.name == name).map_or(0, |gauge| gauge.value);
    let in_doubt = value("recovered_transactions").max(value("recovered_branches"));
    Ok(Fact::Recovered { in_doubt, replayed: value("recovered_log_entries") })
}

/// Audits the given queues, the dead letters and the transactions of a server. For a standalone coordinator, `queues`
/// is empty.
pub async fn audit_server(
    server: &str,
    handfast: &Handfast,
    queues: &[QueueName],
) -> Result<Vec<Event>, CrashTestError> {
    let mut found = Vec::new();
    for queue in queues {
        found.push(audited(server, audit_queue(handfast, queue, queue).await?));
    }
    if !queues.is_empty() {
        found.push(audited(server, Finding::DeadLetters { dead_letters: dead_letters(handfast).await? }));
    }
    let transactions = handfast.transactions(TransactionFilter { in_doubt: true, after: None, limit: PAGE }).await?;
    let (heuristic, open): (Vec<_>, Vec<_>) = transactions.into_iter().partition(|view| view.state == "forced");
    let names = |views: Vec<handfast_admin::TransactionView>| views.into_iter().map(|view| view.gtrid).collect();
    found.push(audited(server, Finding::Transactions { open: names(open), heuristic: names(heuristic) }));
    Ok(found)
}

/// Audits a cluster: no database waits for an operator, and all members have the same store (A18).
pub async fn audit_cluster(server: &str, handfast: &Handfast) -> Result<Vec<Event>, CrashTestError> {
    let mut found = Vec::new();
    for view in handfast.resources().await?.into_iter().filter(|view| !view.is_attached) {
        let what = format!("resource {} is not attached: {}", view.resource.name, view.problem);
        found.push(audited(server, Finding::Broken { what }));
    }
    let members = handfast.compare_members().await?.members;
    if members.iter().any(|member| member.checksum.is_empty() || member.checksum != members[0].checksum) {
        let each = members.iter().map(|member| format!("{}: {}{}", member.name, member.checksum, member.problem));
        let what = format!("the members do not have equal stores ({})", each.collect::<Vec<_>>().join(", "));
        found.push(audited(server, Finding::Broken { what }));
    }
    Ok(found)
}

/// Audits queues on the remote server. In the history their names have the form `QUEUE@REMOTE`.
pub async fn audit_remote(server: &str, remote: &Handfast, queues: &[QueueName]) -> Result<Vec<Event>, CrashTestError> {
    let mut found = Vec::new();
    for queue in queues {
        if let Some((there, _)) = queue.at_remote() {
            found.push(audited(server, audit_queue(remote, &there, queue).await?));
        }
    }
    Ok(found)
}

/// Audits the journal of a queue.
pub async fn audit_journal(server: &str, handfast: &Handfast, queue: &QueueName) -> Result<Vec<Event>, CrashTestError> {
    let journaled = |(peeked, body): &(PeekedMessage, bytes::Bytes)| {
        let transaction = peeked.message.journaled.as_ref()?.transaction.clone();
        Some(Journaled { message: stored_message(&peeked.message, body), transaction })
    };
    let messages = messages(handfast, &queue.with(QueuePart::Journal)).await?.iter().filter_map(journaled).collect();
    Ok(vec![audited(server, Finding::Journal { queue: queue.to_string(), messages })])
}

/// Audits the keys of a queue that must be empty by now. Any that are listed have made no progress.
pub async fn audit_keys(server: &str, handfast: &Handfast, queue: &QueueName) -> Result<Vec<Event>, CrashTestError> {
    let listed = |view: KeyView| ListedKey {
        key: String::from_utf8_lossy(&view.key).into_owned(),
        messages: view.messages,
        blocked: (!matches!(view.state, KeyState::Ready)).then(|| format!("{:?}", view.state)),
    };
    let keys = handfast.keys(queue.as_str(), false, None, PAGE).await?.keys.into_iter().map(listed).collect();
    Ok(vec![audited(server, Finding::Keys { queue: queue.to_string(), keys })])
}

/// Audits `queue`, which the history knows under the name `called`.
async fn audit_queue(handfast: &Handfast, queue: &QueueName, called: &QueueName) -> Result<Finding, CrashTestError> {
    let view = handfast.queue(queue.as_str()).await?;
    let messages = messages(handfast, queue).await?;
    let messages = messages.iter().map(|(peeked, body)| stored_message(&peeked.message, body)).collect();
    Ok(Finding::Queue { queue: called.to_string(), messages, held: view.locked + view.in_doubt })
}

/// Audits the rows, prepared transactions and locks of a database, ignoring transactions that were prepared before the
/// run.
pub async fn audit_database(
    resource: &str,
    database: &Database,
    prepared_before: &BTreeSet<String>,
) -> Result<Vec<Event>, CrashTestError> {
    let rows = audited(resource, Finding::Rows { resource: resource.to_owned(), rows: database.rows().await? });
    let prepared = prepared_since(database, prepared_before).await?;
    Ok(vec![rows, audited(resource, Finding::Branches { prepared, holding: database.holding().await? })])
}

/// Queries the coordinator for outcomes and appends them to the history. Covers every transaction whose client never
/// learned the outcome, and the most recent of the others.
pub async fn query_outcomes(
    coordinator: &str,
    handfast: &Handfast,
    history: &mut History,
) -> Result<(), CrashTestError> {
    let at = history.events.last().map_or(0, |event| event.at);
    let mut found = Vec::new();
    let (known, unknown) = begun(history);
    for id in unknown.into_iter().chain(known.into_iter().rev().take(OUTCOMES_QUERIED)) {
        let Ok(global) = id.parse::<GlobalId>() else { continue };
        let outcome = match handfast.outcome(global).await? {
            KnownOutcome::Committed => Known::Ended(Outcome::Committed),
            KnownOutcome::RolledBack { .. } => Known::Ended(Outcome::RolledBack),
            KnownOutcome::Heuristic(_) => Known::Heuristic,
            KnownOutcome::Undecided { state } => Known::Open(state),
            KnownOutcome::Forgotten => Known::Forgotten,
        };
        found.push(Finding::Outcome { transaction: id.to_owned(), outcome });
    }
    found.into_iter().for_each(|finding| history.push(at, coordinator, EventKind::Audit(finding)));
    Ok(())
}

/// Returns the transactions whose outcome a client learned, and those whose outcome no client learned, each in start
/// order.
fn begun(history: &History) -> (Vec<&str>, Vec<&str>) {
    let ended = history.events.iter().filter_map(|event| match &event.what {
        EventKind::Ok(Op::Commit { transaction } | Op::Rollback { transaction })
        | EventKind::Fail(Op::Commit { transaction }) => Some(transaction.as_str()),
        _ => None,
    });
    let ended: BTreeSet<&str> = ended.collect();
    let begun = history.events.iter().filter_map(|event| match &event.what {
        EventKind::Ok(Op::Begin { transaction }) => Some(transaction.as_str()),
        _ => None,
    });
    begun.partition(|id| ended.contains(id))
}

async fn prepared_since(database: &Database, before: &BTreeSet<String>) -> Result<Vec<String>, CrashTestError> {
    let prepared = database.prepared().await?;
    Ok(prepared.into_iter().filter(|gid| !before.contains(gid)).collect())
}

/// Waits up to `within` until nothing is in doubt, and until the coordinator has ended the transactions that killed workers left
/// prepared (P8).
pub async fn settle(
    handfast: &Handfast,
    database: &Database,
    prepared_before: &BTreeSet<String>,
    within: Duration,
) -> Result<(), CrashTestError> {
    let since = Instant::now();
    let in_doubt = TransactionFilter { in_doubt: true, ..TransactionFilter::default() };
    while since.elapsed() < within
        && !(handfast.transactions(in_doubt.clone()).await?.is_empty()
            && prepared_since(database, prepared_before).await?.is_empty())
    {
        tokio::time::sleep(POLL_INTERVAL * 10).await;
    }
    Ok(())
}

/// Waits up to `within` until the transactions that are prepared now have ended. Returns at once if the database is down.
pub async fn await_sweep(database: &Database, prepared_before: &BTreeSet<String>, within: Duration) {
    let since = Instant::now();
    let mut left = prepared_since(database, prepared_before).await.unwrap_or_default();
    while !left.is_empty() && since.elapsed() < within {
        tokio::time::sleep(POLL_INTERVAL * 10).await;
        let prepared = database.prepared().await.unwrap_or_default();
        left.retain(|gid| prepared.contains(gid));
    }
}

fn audited(process: &str, finding: Finding) -> Event {
    Event { at: now(), process: process.to_owned(), what: EventKind::Audit(finding) }
}

async fn dead_letters(handfast: &Handfast) -> Result<Vec<DeadLetter>, CrashTestError> {
    let mut dead_letters = Vec::new();
    for (peeked, body) in messages(handfast, &QueueName::dead_letter()).await? {
        let message: Message = stored_message(&peeked.message, &body);
        let Some(dead) = &peeked.message.dead_letter else { continue };
        dead_letters.push(DeadLetter {
            message,
            queue: dead.queue.to_string(),
            reason: dead.reason.to_string(),
            dead_lettered_at: dead.dead_at.0,
            expires_at: None,
        });
    }
    Ok(dead_letters)
}

/// Returns all unlocked messages of a queue in order, with their bodies.
pub(crate) async fn messages(
    handfast: &Handfast,
    queue: &QueueName,
) -> Result<Vec<(PeekedMessage, bytes::Bytes)>, CrashTestError> {
    let (mut messages, mut after) = (Vec::new(), None);
    loop {
        let page =
            handfast.peek(queue.as_str(), PeekOptions::new().after(after).limit(PAGE).body_bytes(u32::MAX)).await?;
        let Some(last) = page.last() else { return Ok(messages) };
        after = Some(last.place);
        for peeked in page {
            let body = handfast.peeked_body(&peeked).await?;
            messages.push((peeked, body));
        }
    }
}
