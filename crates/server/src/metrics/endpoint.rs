//! The `/metrics` endpoint: queue sizes, message counts, remotes, members, and everything in doubt with its age (G6).

use std::cmp::Reverse;
use std::time::{SystemTime, UNIX_EPOCH};

use handfast_coordinator::{
    Ended, Request as CoordinatorRequest, ResourceView, Response as CoordinatorResponse, TransactionView,
};
use handfast_protocol::{DeadLetterReason, Gauge, LostCommits, OutboxView, Rights};
use handfast_queue::Tally;
use handfast_queue::leader::{QueueView, Request as QueueRequest, Response as QueueResponse};
use handfast_state_machine::inspection::{Inspected, Inspection};
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_state_machine::{ForeignBranch, ForeignState, RemoteView, Request, Response};

use super::directory::write_directory;
use super::exposition::{MetricKind, Page};
use super::members::write_members;
use super::stats::ServerStats;
use crate::auth::authenticator::Principal;
use crate::runtime::core_thread::Core;
use crate::runtime::health_checks::{list_remotes, list_resources};
use crate::runtime::role::Role;
use crate::storage::last_backup;

/// The number of queues that get their own series. More would make a scrape slower than its interval. Totals cover all
/// queues.
const QUEUES_SHOWN_MAX: usize = 1000;

/// In-doubt transactions that one scrape counts.
const IN_DOUBT_MAX: usize = 10_000;

/// Renders the metrics that this user may see. A member that is not the leader reports only its process, its disk and
/// the membership (P76). Returns `None` while a single server is not serving, or a member is stopping.
pub async fn render(stats: &ServerStats, role: Role, principal: &Principal) -> Option<String> {
    let core = &stats.core;
    let sees_all = stats.may(principal, Rights::GET_PROPERTIES);
    let of_leader = match sees_all {
        true => render_leader(core, role).await,
        false => render_own_queues(core, principal).await,
    };
    let of_leader = of_leader.or_else(|| stats.cluster.is_member().then(String::new))?;
    if !sees_all {
        return Some(of_leader);
    }
    let mut page = Page::default();
    write_server(&mut page, stats);
    write_members(&mut page, &stats.cluster.members(), stats.cluster.is_leader());
    for Gauge { name, what, value, limit } in stats.gauges().await? {
        let kind = if name.ends_with("_total") { MetricKind::Counter } else { MetricKind::Gauge };
        page.single(kind, &format!("handfast_{name}"), what, value);
        if let Some(limit) = limit {
            let what = format!("The limit of handfast_{name}");
            page.single(MetricKind::Gauge, &format!("handfast_{name}_limit"), &what, limit);
        }
    }
    Some(page.into_text() + &of_leader)
}

/// Renders the series of the queues that the user may see. Returns `None` unless this server is the leader.
async fn render_own_queues(core: &Core, user: &Principal) -> Option<String> {
    let mut page = Page::default();
    write_busiest(&mut page, core, request_queues(core, user).await?).await?;
    write_stalls(&mut page, core, user).await?;
    Some(page.into_text())
}

/// Renders queues, transactions, resources and remotes. Returns `None` unless this server is the leader throughout.
async fn render_leader(core: &Core, role: Role) -> Option<String> {
    let mut page = Page::default();
    let (messages, ended) = core.counts().await.ok()??;
    write_ended(&mut page, ended);
    write_transactions(&mut page, &ask_in_doubt(core).await?, &list_resources(core).await.ok()??);
    if role == Role::QueueManager {
        let queues = request_queues(core, &Principal::own()).await?;
        write_queues(&mut page, &queues);
        write_messages(&mut page, &messages);
        write_busiest(&mut page, core, queues).await?;
        write_stalls(&mut page, core, &Principal::own()).await?;
        write_holds(&mut page, core).await?;
        write_foreign(&mut page, &ask_foreign(core).await?);
        write_directory(&mut page, core).await;
        write_remotes(&mut page, &list_remotes(core).await.ok()??);
    }
    Some(page.into_text())
}

/// Fetches the in-doubt transactions page by page.
async fn ask_in_doubt(core: &Core) -> Option<Vec<TransactionView>> {
    let mut found: Vec<TransactionView> = Vec::new();
    while found.len() < IN_DOUBT_MAX {
        let after = found.last().map(|transaction| transaction.id);
        let list = CoordinatorRequest::ListTransactions { in_doubt: true, after, limit: IN_DOUBT_MAX - found.len() };
        match core.send_request(Request::Coordinator(list)).await {
            Ok(Ok(Response::Coordinator(CoordinatorResponse::Transactions(page)))) if page.is_empty() => break,
            Ok(Ok(Response::Coordinator(CoordinatorResponse::Transactions(page)))) => found.extend(page),
            Ok(Ok(_) | Err(_)) | Err(_) => return None,
        }
    }
    Some(found)
}

/// Fetches the first page of prepared or held foreign branches. A full page is already enough to raise an alert.
async fn ask_foreign(core: &Core) -> Option<Vec<ForeignBranch>> {
    match core.send_request(Request::ListForeign { unprepared: false, after: None, limit: IN_DOUBT_MAX }).await {
        Ok(Ok(Response::Foreign(mut branches))) => {
            branches.retain(|branch| matches!(branch.state, ForeignState::Prepared { .. } | ForeignState::Held));
            Some(branches)
        }
        Ok(Ok(_) | Err(_)) | Err(_) => None,
    }
}

async fn write_holds(page: &mut Page, core: &Core) -> Option<()> {
    let longest = core.send_request(Request::Inspect(Box::new(Inspection::LongestHold))).await;
    let Ok(Ok(Response::Inspected(Inspected::LongestHold { of_all, near_timeout }))) = longest else { return None };
    let help = "The longest time for which an active transaction has held a message; 0 if none holds one";
    page.single(MetricKind::Gauge, "handfast_locked_oldest_seconds", help, of_all.as_secs());
    let help = "The longest hold of a message by a transaction past 75% of its timeout, or with one over 23 hours";
    page.single(MetricKind::Gauge, "handfast_locked_near_timeout_seconds", help, near_timeout.as_secs());
    Some(())
}

async fn request_queues(core: &Core, user: &Principal) -> Option<Vec<QueueView>> {
    match core.send_request_as(user, Request::Queue(QueueRequest::ListQueues), None).await {
        Ok(Ok(Response::Queue(QueueResponse::Queues(queues)))) => Some(queues),
        Ok(Ok(_) | Err(_)) | Err(_) => None,
    }
}

async fn write_stalls(page: &mut Page, core: &Core, user: &Principal) -> Option<()> {
    let listed = core.send_request_as(user, Request::Queue(QueueRequest::ListStalls { queue: None }), None).await;
    let Ok(Ok(Response::Queue(QueueResponse::Stalls(stalls)))) = listed else { return None };
    let name = "handfast_queue_stalled_messages";
    page.head(MetricKind::Gauge, name, "Messages that the queue's consumer cannot pass on; only for a stalled queue");
    for stall in stalls {
        page.line(name, &[("queue", stall.report.queue.as_str())], stall.report.messages.len().max(1) as u64);
    }
    Some(())
}

fn write_server(page: &mut Page, stats: &ServerStats) {
    page.head(MetricKind::Gauge, "handfast_build_info", "The version of the server, with the value 1");
    page.line("handfast_build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
    let level = "The highest feature level that this server's version supports";
    page.single(MetricKind::Gauge, "handfast_feature_level", level, FEATURE_LEVEL.into());
    let started = seconds(stats.started);
    page.single(
        MetricKind::Gauge,
        "handfast_start_time_seconds",
        "Start time of the server, in seconds since the Unix epoch",
        started,
    );
    // An unnoticed expiry would lock out all clients at once (S19).
    let certificate = "Expiry time of the server's certificate, in seconds since the Unix epoch";
    let key = "Earliest expiry time of any user's key, in seconds since the Unix epoch";
    let backup = "Time of the last complete backup that this server made, in seconds since the Unix epoch";
    let times = [
        ("handfast_last_backup_timestamp_seconds", backup, last_backup::read(&stats.data).map(|ms| ms / 1000)),
        (
            "handfast_certificate_ends_seconds",
            certificate,
            stats.certificates.as_ref().map(|shown| seconds(shown.ends())),
        ),
        ("handfast_key_ends_seconds", key, stats.authenticator.earliest_key_expiry().map(|ends| ends.0 / 1000)),
    ];
    for (name, help, time) in times {
        page.head(MetricKind::Gauge, name, help);
        if let Some(time) = time {
            page.line(name, &[], time);
        }
    }
    let issuers = "OpenID Connect issuers whose signing keys this server could not fetch at its last attempt";
    let failing = stats.authenticator.issuer_problems().len() as u64;
    page.single(MetricKind::Gauge, "handfast_issuers_failing", issuers, failing);
    let commits = "Commit latency, from request to response";
    page.histogram("handfast_commit_seconds", commits, &stats.times.commits);
    let forced = "Latency of an fsync of the log";
    page.histogram("handfast_forced_write_seconds", forced, &stats.times.fsyncs);
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn write_ended(page: &mut Page, ended: Ended) {
    let committed = "Transactions that were committed";
    page.single(MetricKind::Counter, "handfast_transactions_committed_total", committed, ended.committed);
    let rolled_back = "Transactions that were rolled back";
    page.single(MetricKind::Counter, "handfast_transactions_rolled_back_total", rolled_back, ended.rolled_back);
}

/// The name of a series, its help text, and its value.
type Series<T> = (&'static str, &'static str, fn(&T) -> u64);

fn write_messages(page: &mut Page, tally: &Tally) {
    let counters: [Series<Tally>; 4] = [
        ("handfast_messages_sent_total", "Messages that were sent", |tally| tally.sent),
        ("handfast_messages_received_total", "Messages that were received, and whose receive is committed", |tally| {
            tally.received
        }),
        ("handfast_failed_attempts_total", "Receives that failed because of the message itself", |tally| {
            tally.failed_attempts
        }),
        (
            "handfast_messages_dropped_total",
            "Acknowledgments, replies and published messages that no queue took",
            |tally| tally.dropped,
        ),
    ];
    for (name, help, value) in counters {
        page.single(MetricKind::Counter, name, help, value(tally));
    }
    let name = "handfast_messages_dead_lettered_total";
    page.head(MetricKind::Counter, name, "Messages that were dead-lettered, by reason");
    for reason in DeadLetterReason::ALL {
        page.line(name, &[("reason", reason.as_str())], tally.dead_lettered(reason));
    }
}

fn write_queues(page: &mut Page, queues: &[QueueView]) {
    let total = |value: fn(&QueueView) -> u64| queues.iter().map(value).sum::<u64>();
    let messages = "Messages in all queues, locked ones included";
    page.single(MetricKind::Gauge, "handfast_queues", "Queues", queues.len() as u64);
    page.single(MetricKind::Gauge, "handfast_messages", messages, total(|queue| queue.messages));
    let scheduled = "Scheduled messages of all queues; handfast_messages leaves them out";
    page.single(MetricKind::Gauge, "handfast_messages_scheduled", scheduled, total(|queue| queue.scheduled));
    let journaled = "Messages in all journals; handfast_messages leaves them out";
    page.single(MetricKind::Gauge, "handfast_messages_journaled", journaled, total(|queue| queue.journaled));
    let bytes = "Bodies and properties of all messages";
    page.single(MetricKind::Gauge, "handfast_message_bytes", bytes, total(|queue| queue.bytes));
}

const OF_QUEUES: [(MetricKind, Series<QueueView>); 11] = [
    (
        MetricKind::Gauge,
        ("handfast_queue_messages", "Messages in the queue, locked ones included", |queue| queue.messages),
    ),
    (MetricKind::Gauge, ("handfast_queue_bytes", "Bodies and properties of the queue's messages", |queue| queue.bytes)),
    (
        MetricKind::Gauge,
        ("handfast_queue_scheduled", "Messages that wait for their delivery time, or for a late retry", |queue| {
            queue.scheduled
        }),
    ),
    (
        MetricKind::Gauge,
        ("handfast_queue_journaled", "Received messages in the queue's journal", |queue| queue.journaled),
    ),
    (
        MetricKind::Gauge,
        ("handfast_queue_locked", "Messages that active transactions have received", |queue| queue.locked),
    ),
    (
        MetricKind::Gauge,
        ("handfast_queue_in_doubt", "Messages that prepared transactions hold", |queue| queue.in_doubt),
    ),
    (
        MetricKind::Gauge,
        ("handfast_queue_waiting_receives", "Receives that wait for a message", |queue| queue.waiting_receives),
    ),
    (
        MetricKind::Counter,
        ("handfast_queue_sent_total", "Messages that were sent to the queue", |queue| queue.tally.sent),
    ),
    (
        MetricKind::Counter,
        (
            "handfast_queue_received_total",
            "Messages that were received from the queue, and whose receive is committed",
            |queue| queue.tally.received,
        ),
    ),
    (
        MetricKind::Counter,
        ("handfast_queue_failed_attempts_total", "Receives that failed because of the message itself", |queue| {
            queue.tally.failed_attempts
        }),
    ),
    (
        MetricKind::Counter,
        ("handfast_queue_failures_total", "Receives that failed, whatever the cause", |queue| queue.failures),
    ),
];

/// Writes the series of the busiest queues.
async fn write_busiest(page: &mut Page, core: &Core, mut queues: Vec<QueueView>) -> Option<()> {
    queues.sort_by_key(|queue| Reverse(queue.tally.sent + queue.tally.received));
    queues.truncate(QUEUES_SHOWN_MAX);
    for (kind, (name, help, value)) in OF_QUEUES {
        page.head(kind, name, help);
        for queue in &queues {
            page.line(name, &[("queue", queue.name.as_str())], value(queue));
        }
    }
    let name = "handfast_topic_unmatched_total";
    page.head(MetricKind::Counter, name, "Messages of the topic that were dropped because no subscriber wanted them");
    for topic in queues.iter().filter(|queue| queue.settings.topic) {
        page.line(name, &[("queue", topic.name.as_str())], topic.tally.unmatched);
    }
    let name = "handfast_queue_dead_lettered_total";
    page.head(MetricKind::Counter, name, "Messages from the queue that were dead-lettered, by reason");
    for queue in &queues {
        for reason in DeadLetterReason::ALL.into_iter().filter(|reason| queue.tally.dead_lettered(*reason) > 0) {
            let labels = [("queue", queue.name.as_str()), ("reason", reason.as_str())];
            page.line(name, &labels, queue.tally.dead_lettered(reason));
        }
    }
    let name = "handfast_queue_oldest_message_seconds";
    page.head(MetricKind::Gauge, name, "Age of the queue's oldest message; 0 if the queue is empty");
    for queue in &queues {
        // Query the queues one at a time, so that other requests are not delayed.
        let age = if queue.messages == 0 { None } else { core.oldest(queue.name.clone()).await.ok()? };
        page.line(name, &[("queue", queue.name.as_str())], age.unwrap_or_default().as_secs());
    }
    Some(())
}

fn write_transactions(page: &mut Page, in_doubt: &[TransactionView], resources: &[ResourceView]) {
    let oldest = in_doubt.iter().filter_map(|transaction| transaction.age).map(|age| age.as_secs()).max().unwrap_or(0);
    page.single(MetricKind::Gauge, "handfast_transactions_in_doubt", "Transactions in doubt", in_doubt.len() as u64);
    let help = "Age of the oldest transaction in doubt";
    page.single(MetricKind::Gauge, "handfast_transactions_in_doubt_oldest_seconds", help, oldest);
    page.head(MetricKind::Gauge, "handfast_resource_attached", "1 while the resource answers and can be used");
    for view in resources {
        let labels = [("resource", view.resource.name.as_str())];
        page.line("handfast_resource_attached", &labels, u64::from(view.attached));
    }
    write_losses(page, resources);
    write_outboxes(page, resources);
}

fn write_outboxes(page: &mut Page, resources: &[ResourceView]) {
    let mut gauge = |name, help, value: fn(&OutboxView) -> u64| {
        page.head(MetricKind::Gauge, name, help);
        for (view, outbox) in resources.iter().filter_map(|view| Some((view, view.outbox.as_ref()?))) {
            page.line(name, &[("resource", view.resource.name.as_str())], value(outbox));
        }
    };
    let help = "Time for which the oldest row of the outbox has been waiting, or its table has been unreadable";
    gauge("handfast_outbox_waiting_seconds", help, |outbox| outbox.waiting.as_secs());
    let help = "1 while an error keeps rows of the outbox from being sent";
    gauge("handfast_outbox_failing", help, |outbox| u64::from(!outbox.error.is_empty()));
}

fn write_losses(page: &mut Page, resources: &[ResourceView]) {
    let mut gauge = |name, help, value: fn(LostCommits) -> u64| {
        page.head(MetricKind::Gauge, name, help);
        for view in resources {
            page.line(name, &[("resource", view.resource.name.as_str())], view.lost.map_or(0, value));
        }
    };
    let help = "Commits that the database has lost, until an operator confirms the loss";
    gauge("handfast_resource_lost_commits", help, |lost| lost.count.max(1));
    let help = "Unix time at which the span of the lost commits begins, or 0";
    gauge("handfast_resource_lost_from_seconds", help, |lost| lost.from.0 / 1000);
    let help = "Unix time at which the span of the lost commits ends, or 0";
    gauge("handfast_resource_lost_to_seconds", help, |lost| lost.to.0.div_ceil(1000));
}

fn write_foreign(page: &mut Page, branches: &[ForeignBranch]) {
    let oldest = branches.iter().map(|branch| branch.age.as_secs()).max().unwrap_or(0);
    let what = "Branches that wait for another coordinator's decision, or for its databases";
    page.single(MetricKind::Gauge, "handfast_branches_in_doubt", what, branches.len() as u64);
    page.single(
        MetricKind::Gauge,
        "handfast_branches_in_doubt_oldest_seconds",
        "Age of the oldest such branch",
        oldest,
    );
}

const OF_REMOTES: [(MetricKind, Series<RemoteView>); 9] = [
    (
        MetricKind::Gauge,
        ("handfast_remote_connected", "1 while the remote is connected and answers", |remote| {
            remote.is_connected().into()
        }),
    ),
    (
        MetricKind::Gauge,
        ("handfast_remote_stopped", "1 while delivery is stopped until an operator acts", |remote| {
            remote.is_stopped().into()
        }),
    ),
    (
        MetricKind::Gauge,
        ("handfast_remote_unconfirmed", "1 while the remote may lack a subscription of this server", |remote| {
            remote.warning.is_some().into()
        }),
    ),
    (
        MetricKind::Gauge,
        ("handfast_remote_paused", "1 while an operator has paused delivery", |remote| remote.is_paused().into()),
    ),
    (
        MetricKind::Gauge,
        ("handfast_remote_quiet", "1 while a remote without an address does not fetch", |remote| {
            remote.is_quiet().into()
        }),
    ),
    (
        MetricKind::Gauge,
        ("handfast_remote_waiting", "Messages that the remote has not confirmed", |remote| {
            remote.queues.iter().map(|queue| queue.waiting).sum()
        }),
    ),
    (
        MetricKind::Gauge,
        ("handfast_remote_oldest_seconds", "Age of the oldest unconfirmed message; 0 if none", |remote| {
            remote.queues.iter().filter_map(|queue| queue.oldest).max().unwrap_or_default().as_secs()
        }),
    ),
    (
        MetricKind::Counter,
        ("handfast_remote_delivered_total", "Messages that the remote has accepted", |remote| remote.delivered),
    ),
    (
        MetricKind::Counter,
        (
            "handfast_remote_refused_total",
            "Messages that the remote has refused, and that were dead-lettered here",
            |remote| remote.refused,
        ),
    ),
];

fn write_remotes(page: &mut Page, remotes: &[RemoteView]) {
    for (kind, (name, help, value)) in OF_REMOTES {
        page.head(kind, name, help);
        for remote in remotes {
            page.line(name, &[("remote", remote.name.as_str())], value(remote));
        }
    }
}
