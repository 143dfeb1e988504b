//! `GET /v1/events`: streams changes to queue counts and in-doubt transactions as server-sent events.
//!
//! The stream never carries messages, because a client could not acknowledge them over it.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use handfast_admin::TransactionView;
use handfast_client::{Handfast, QueueView, RefusalCode, RequestError};
use handfast_json::{QueueDeleted, QueueRecord, TransactionRecord};
use serde::Serialize;
use tokio::sync::watch;

use super::caller::Caller;
use super::limits::{EVENTS_EVERY, EVENTS_SHARE, PAGE_MAX};
use super::operation::transactions_after;
use super::session_permits::SessionPermit;
use super::{Gateway, Problem};

/// The events of one client.
struct EventStream {
    client: Handfast,
    caller: Caller,
    /// Becomes `true` when the server stops.
    stopping: watch::Receiver<bool>,
    last_sent: LastSent,
    pending: VecDeque<Event>,
    pause: Duration,
    _permit: SessionPermit,
}

/// The values most recently sent to the client.
#[derive(Debug, Default)]
struct LastSent {
    /// A digest of each queue's record, by the queue's name.
    queues: BTreeMap<String, u64>,
    in_doubt: Option<Vec<TransactionView>>,
}

/// Streams changes as server-sent events, starting with the full current state.
#[utoipa::path(
    get, path = "/events", tag = "operation", operation_id = "watch",
    responses(
        (status = OK, description = "The events `queue`, `queue-deleted` and `in-doubt`", body = String,
            content_type = "text/event-stream"),
    ),
)]
pub async fn events(State(gateway): State<Gateway>, caller: Caller) -> Result<Response, Problem> {
    let permit = gateway.transactions.receiving_permit(caller.user())?;
    let mut watch = EventStream {
        client: caller.client().await?,
        caller,
        stopping: gateway.sessions.stopping.clone(),
        last_sent: LastSent::default(),
        pending: VecDeque::new(),
        pause: EVENTS_EVERY,
        _permit: permit,
    };
    watch.poll().await?;
    let events = futures_util::stream::unfold(watch, EventStream::next);
    // Without this header nginx holds the events back until its buffer is full.
    Ok(([("x-accel-buffering", "no")], Sse::new(events).keep_alive(KeepAlive::default())).into_response())
}

impl EventStream {
    /// Returns the next event, or `None` when the server stops or the user loses access. Browsers then reconnect
    /// automatically.
    async fn next(mut self) -> Option<(Result<Event, Infallible>, EventStream)> {
        loop {
            if let Some(event) = self.pending.pop_front() {
                return Some((Ok(event), self));
            }
            tokio::select! {
                _ = self.stopping.wait_for(|stopping| *stopping) => return None,
                () = tokio::time::sleep(self.pause) => {}
            }
            if !self.caller.is_authenticated() {
                return None;
            }
            self.poll().await.ok()?;
        }
    }

    async fn poll(&mut self) -> Result<(), RequestError> {
        let began = Instant::now();
        let queues = if_shown(self.client.queues().await)?;
        self.pending.extend(self.last_sent.of_queues(queues.unwrap_or_default()));
        let in_doubt = if_shown(transactions_after(&self.client, true, None, PAGE_MAX).await)?;
        self.pending.extend(in_doubt.and_then(|views| self.last_sent.of_doubts(views)));
        self.pause = EVENTS_EVERY.max(began.elapsed() * EVENTS_SHARE);
        Ok(())
    }
}

/// `None` if this user may not see it, or this server has no such thing.
fn if_shown<T>(found: Result<T, RequestError>) -> Result<Option<T>, RequestError> {
    match found {
        Err(RequestError::Refused(refused))
            if matches!(refused.code, RefusalCode::AccessDenied | RefusalCode::NotHere) =>
        {
            Ok(None)
        }
        found => found.map(Some),
    }
}

impl LastSent {
    fn of_queues(&mut self, views: Vec<QueueView>) -> Vec<Event> {
        let mut before = std::mem::take(&mut self.queues);
        let mut events = Vec::new();
        for view in views {
            let (name, record) = (view.name.clone(), json(&QueueRecord::from(view)));
            let mut hasher = DefaultHasher::new();
            record.hash(&mut hasher);
            let digest = hasher.finish();
            if before.remove(&name) != Some(digest) {
                events.push(Event::default().event("queue").data(record));
            }
            self.queues.insert(name, digest);
        }
        let deleted = before.keys().map(|name| json(&QueueDeleted { queue: name, deleted: true }));
        events.extend(deleted.map(|record| Event::default().event("queue-deleted").data(record)));
        events
    }

    /// Returns an event if the in-doubt transactions have changed in anything but their age.
    fn of_doubts(&mut self, views: Vec<TransactionView>) -> Option<Event> {
        let ageless: Vec<TransactionView> =
            views.iter().map(|view| TransactionView { age: None, ..view.clone() }).collect();
        if self.in_doubt.as_ref() == Some(&ageless) {
            return None;
        }
        self.in_doubt = Some(ageless);
        let records: Vec<TransactionRecord> = views.into_iter().map(TransactionRecord::from).collect();
        Some(Event::default().event("in-doubt").data(json(&records)))
    }
}

fn json<T: Serialize>(record: &T) -> String {
    serde_json::to_string(record).expect("records have string keys and finite numbers")
}
