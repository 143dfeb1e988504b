//! Keeps a consumer from waiting for the server at a backlog. It receives ahead in a chain (C1), and goes on as soon as
//! the database has committed. A consumer begins a chain only after a call has shown that the handler fits into one.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::join;
use handfast_protocol::ResourceName;
use handfast_protocol::limits::{PREFETCH_BYTES_MAX, PREFETCH_MAX};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::Handler;
use crate::chain::{Followers, Prefetch, confirmed, return_all};
use crate::limits::TIMEOUT_AHEAD_MIN;
use crate::{Handfast, NotCommitted, PhaseTwo, ReceiveOptions, Received, Transaction};

pub(super) struct Ahead {
    handfast: Handfast,
    options: ReceiveOptions,
    prefetch: Arc<Mutex<Prefetch>>,
    /// The database of the handler's recent calls, if they fit into a chain.
    resource: Option<ResourceName>,
    /// When the current transaction was started, until it has committed.
    started: Option<Instant>,
    /// The connection to the server on which it was.
    connection: u64,
    /// The commits that the queues have yet to confirm.
    completing: VecDeque<PhaseTwo>,
}

impl Ahead {
    /// Returns `None` if the handler's options rule out a chain, or make it needless.
    pub fn of(handfast: &Handfast, handler: &Handler) -> Option<Ahead> {
        let Handler { queue, server, receive, commit_every, .. } = handler;
        let has_time = receive.timeout.is_none_or(|timeout| timeout >= TIMEOUT_AHEAD_MIN);
        let is_plain = server.is_none() && receive.selector.is_none() && receive.max == 1 && *commit_every == 1;
        (has_time && is_plain).then(|| Ahead {
            handfast: handfast.clone(),
            options: receive.clone().for_worker_ahead(),
            prefetch: Arc::new(Mutex::new(Prefetch::new(handfast, queue, PREFETCH_MAX, PREFETCH_BYTES_MAX))),
            resource: None,
            started: None,
            connection: 0,
            completing: VecDeque::new(),
        })
    }

    /// Takes the next transaction of the chain. Without one, all earlier commits are complete.
    pub async fn next(&mut self) -> Option<(Transaction, Vec<Received>)> {
        let mut prefetch = self.prefetch.lock().await;
        let waits = prefetch.followers.is_empty();
        prefetch.take_response(waits).await;
        let is_fresh = !prefetch.is_stale() && self.connection == self.handfast.connection_number();
        let next = is_fresh.then(|| prefetch.start_next()).flatten();
        let is_needless = prefetch.is_empty() && self.completing.is_empty();
        drop(prefetch);
        let Some((mut tx, messages)) = next else {
            if !is_needless {
                self.end_chain().await;
            }
            return None;
        };
        tx.begin_ahead_call();
        Some((tx, messages))
    }

    /// Runs the call of a transaction, which ends with [`Self::commit`] if it succeeds.
    pub async fn lead<T>(&mut self, mut tx: Transaction, call: impl AsyncFnOnce(Transaction, &mut Ahead) -> T) -> T {
        (self.started, self.connection) = (Some(Instant::now()), self.handfast.connection_number());
        let Some(resource) = self.resource.clone() else { return call(tx, self).await };
        let followers = Followers { prefetch: Arc::clone(&self.prefetch), resource };
        let stale_at = {
            let mut prefetch = self.prefetch.lock().await;
            prefetch.ask(tx.id(), &self.options).await;
            prefetch.stale_at()
        };
        tx.lead(followers.clone());
        let result = {
            let mut call = pin!(call(tx, self));
            match stale_at {
                None => call.await,
                Some(at) => match timeout_at(at, &mut call).await {
                    Ok(result) => result,
                    // A slow call keeps no messages from other consumers (C8).
                    Err(_) => join(call, followers.return_all()).await.0,
                },
            }
        };
        if self.started.is_some() || self.resource.is_none() {
            self.end_chain().await;
        }
        result
    }

    /// Waits for the queues only if no transaction follows, so that a lone message is not delayed (C9).
    pub async fn commit(&mut self, tx: Transaction) -> Result<(), NotCommitted> {
        while let Some(ended) = self.completing.pop_front_if(|first| first.is_finished()) {
            complete(ended).await;
        }
        tx.note_fit(&mut self.resource);
        let has_follower = {
            let mut prefetch = self.prefetch.lock().await;
            prefetch.take_response(false).await;
            !prefetch.followers.is_empty()
        };
        if has_follower {
            self.completing.push_back(tx.commit_phase_one().await?);
        } else {
            tx.commit().await.into_result()?;
        }
        if let Some(started) = self.started.take() {
            self.prefetch.lock().await.committed(1, started);
        }
        Ok(())
    }

    /// Returns the messages that were received ahead, and waits until the queues have applied all commits.
    pub async fn end_chain(&mut self) {
        return_all(&mut *self.prefetch.lock().await).await;
        while let Some(ended) = self.completing.pop_front() {
            complete(ended).await;
        }
    }
}

async fn complete(phase_two: PhaseTwo) {
    let id = phase_two.id();
    if let Err(error) = confirmed(phase_two.outcome().await) {
        tracing::error!("transaction {id} has committed at its database, but: {error}");
    }
}
