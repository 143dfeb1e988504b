//! Makes a request wait for commits that their clients know of, but that have not reached all resources (P187). A worker
//! goes on at the decision, and its next handler reads the last one's rows, or looks for its messages.

use core::net::IpAddr;

use handfast_coordinator::Coordinator;
use handfast_coordinator::Request::{Enlist, EnlistAs, EnlistEarly};
use handfast_protocol::{Caller, GlobalId, MessageId, QueueName, ResourceName, Timestamp, Xid};
use handfast_queue::leader::Request as QueueRequest;
use handfast_queue::state::State as QueueState;
use handfast_store::{Store, StoreError};

use crate::event::Event;
use crate::limits::RECENT_COMMITS_AWAITED_FOR;
use crate::request::Request;
use crate::state::local_id;

/// The windows of the sessions bound their number.
#[derive(Debug, Clone, Default)]
pub(crate) struct WaitingRequests(Vec<Waiting>);

#[derive(Debug, Clone)]
pub(crate) struct Waiting {
    pub event: Event,
    /// The address of the request's client.
    pub address: Option<IpAddr>,
    commits: Vec<Commit>,
    until: Timestamp,
}

/// The part of a transaction that a request waits for.
#[derive(Debug, Clone)]
pub(crate) enum Commit {
    AtQueues(Xid),
    AtDatabase(GlobalId, ResourceName),
    /// The number of sends that wait outside their queue (P210).
    Waiting(u64),
}

impl WaitingRequests {
    pub fn push(&mut self, now: Timestamp, event: Event, address: Option<IpAddr>, commits: Vec<Commit>) {
        self.0.push(Waiting { event, address, commits, until: now.after(RECENT_COMMITS_AWAITED_FOR) });
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn next_tick(&self) -> Option<Timestamp> {
        self.0.iter().map(|waiting| waiting.until).min()
    }

    /// Takes a request whose commits have ended, or whose time has passed. A follower has no coordinator, and keeps
    /// none waiting.
    pub fn take_due(&mut self, now: Timestamp, queues: &QueueState, leading: Option<&Coordinator>) -> Option<Waiting> {
        let is_pending = |commit: &Commit| {
            leading.is_some_and(|coordinator| match commit {
                Commit::AtQueues(xid) => queues.is_prepared(xid) || queues.holds(xid),
                Commit::Waiting(number) => queues.pending().contains(*number),
                Commit::AtDatabase(id, name) => coordinator.is_committing_at(*id, name),
            })
        };
        self.take(|waiting| now >= waiting.until || !waiting.commits.iter().any(is_pending))
    }

    /// Takes a request that must precede `event`, which ends that request or its session.
    pub fn take_before(&mut self, event: &Event) -> Option<Waiting> {
        self.take(|waiting| {
            request_of(&waiting.event).is_some_and(|(caller, _)| match (event, request_of(event)) {
                (Event::Disconnected { connection } | Event::Interrupted { connection }, _) => {
                    caller.connection == *connection
                }
                (_, Some((_, Request::Queue(QueueRequest::StopWaiting { request })))) => caller.request == *request,
                _ => false,
            })
        })
    }

    fn take(&mut self, is_meant: impl Fn(&Waiting) -> bool) -> Option<Waiting> {
        self.0.iter().position(is_meant).map(|index| self.0.remove(index))
    }
}

fn request_of(event: &Event) -> Option<(&Caller, &Request)> {
    let (Event::Request { caller, request } | Event::RequestWithToken { caller, request, .. }) = event else {
        return None;
    };
    Some((caller, request))
}

/// A request that continues from a position needs no wait, because the peek that has found the position has waited.
pub(crate) fn awaited_by(
    (now, event): (Timestamp, &Event),
    (queues, store): (&QueueState, &dyn Store),
    coordinator: &Coordinator,
) -> Result<Vec<Commit>, StoreError> {
    let reported_in = |queue| {
        let mut commits = changing(queues, queue, coordinator, |id| coordinator.is_reported(id));
        commits.extend(last_waiting(queues, queue, now));
        commits
    };
    Ok(match request_of(event).map(|(_, request)| request) {
        Some(Request::Coordinator(
            Enlist { resource, .. } | EnlistAs { resource, .. } | EnlistEarly { resource, .. },
        )) => coordinator.committing_at(resource).map(|id| Commit::AtDatabase(id, resource.clone())).collect(),
        Some(Request::Queue(QueueRequest::Cancel { queue, id, .. })) => {
            senders_of(*id, queue, (queues, store), coordinator)?
        }
        Some(Request::Queue(
            QueueRequest::Peek { queue, after: None, .. }
            | QueueRequest::PeekNext { queue, after: None, .. }
            | QueueRequest::Purge { name: queue, .. }
            | QueueRequest::MoveQueue { name: queue, .. },
        )) => reported_in(queue),
        Some(Request::Queue(QueueRequest::ReceiveMany { queue, wait, batch, .. }))
            if wait.is_zero() && (batch.selector.is_some() || batch.order_key.is_some()) =>
        {
            reported_in(queue)
        }
        _ => Vec::new(),
    })
}

/// The last sends that wait outside the queue, unless the first have waited so long that a failure must be the cause.
fn last_waiting(queues: &QueueState, name: &QueueName, now: Timestamp) -> Option<Commit> {
    let mut waiting = queues.pending().waiting_in(queues.queue_named(name)?.id);
    let first = waiting.next().filter(|(_, since)| now.since(*since) < RECENT_COMMITS_AWAITED_FOR)?;
    Some(Commit::Waiting(waiting.next_back().unwrap_or(first).0))
}

/// The commits that may be sending the message. Another consumer can read its id before the report has arrived, so
/// these need not be reported.
fn senders_of(
    id: MessageId,
    queue: &QueueName,
    (queues, store): (&QueueState, &dyn Store),
    coordinator: &Coordinator,
) -> Result<Vec<Commit>, StoreError> {
    let has_arrived = queues.places_of(store, id)?.iter().any(|key| queues.holder(key).is_none());
    let is_committing = |id| coordinator.is_nearly_committed(id);
    Ok(if has_arrived { Vec::new() } else { changing(queues, queue, coordinator, is_committing) })
}

/// The local branches that hold sends in the queue (P10), and those prepared ones with work there that `is_meant`.
fn changing(
    queues: &QueueState,
    name: &QueueName,
    coordinator: &Coordinator,
    is_meant: impl Fn(GlobalId) -> bool,
) -> Vec<Commit> {
    let Some(queue) = queues.queue_named(&name.whole()).map(|record| record.id) else { return Vec::new() };
    let changes = |xid: &Xid| queues.branch(xid).is_some_and(|branch| branch.changes(queue));
    let prepared = queues.branches().filter(|xid| local_id(xid).is_some_and(&is_meant) && changes(xid));
    let is_committing = |xid: &&Xid| local_id(xid).is_some_and(|id| coordinator.is_nearly_committed(id));
    let holding = queues.holding().filter(is_committing).filter(|xid| queues.holds_in(xid, queue));
    prepared.chain(holding).cloned().map(Commit::AtQueues).collect()
}
