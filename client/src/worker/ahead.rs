//! Keeps a consumer from waiting for the server at a backlog. It receives ahead in a chain (C1), and goes on as soon as
//! the database has committed. A consumer begins a chain only after a call has shown that the handler fits into one.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::join;
use handfast_protocol::ResourceName;
use handfast_protocol::limits::{PREFETCH_BYTES_MAX, PREFETCH_MAX};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::Handler;
use crate::chain::{Links, Prefetch};
use crate::limits::TIMEOUT_AHEAD_MIN;
use crate::{Handfast, NotCommitted, PhaseTwo, ReceiveOptions, Received, Transaction};

pub(super) struct Ahead {
    handfast: Handfast,
    options: ReceiveOptions,
    links: Arc<Links>,
    /// The database of the handler's recent calls, if they fit into a chain.
    resource: Option<ResourceName>,
    /// When the current transaction was started, until it has committed.
    started: Option<Instant>,
    /// The connection to the server on which it was.
    connection: u64,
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
            links: Arc::new(Links {
                prefetch: Mutex::new(Prefetch::new(handfast, queue, PREFETCH_MAX, PREFETCH_BYTES_MAX)),
                completing: Mutex::default(),
            }),
            resource: None,
            started: None,
            connection: 0,
        })
    }

    /// Takes the next transaction of the chain. Without one, all earlier commits are complete.
    pub async fn next(&mut self) -> Option<(Transaction, Vec<Received>)> {
        let mut prefetch = self.links.prefetch.lock().await;
        let waits = prefetch.followers.is_empty();
        prefetch.take_response(waits).await;
        let is_fresh = !prefetch.is_stale() && self.connection == self.handfast.connection_number();
        let next = is_fresh.then(|| prefetch.start_next()).flatten();
        let holds_none = prefetch.is_empty();
        drop(prefetch);
        let Some((mut tx, messages)) = next else {
            // The end of a chain resets its depth.
            if holds_none {
                self.links.complete_while(|_| true).await;
            } else {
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
        let links = Arc::clone(&self.links);
        let stale_at = {
            let mut prefetch = self.links.prefetch.lock().await;
            prefetch.ask(tx.id(), &self.options).await;
            prefetch.stale_at()
        };
        tx.lead(Arc::clone(&links), resource);
        let result = {
            let mut call = pin!(call(tx, self));
            match stale_at {
                None => call.await,
                Some(at) => match timeout_at(at, &mut call).await {
                    Ok(result) => result,
                    // A slow call keeps no messages from other consumers (C8).
                    Err(_) => join(call, links.end()).await.0,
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
        self.links.complete_while(PhaseTwo::is_finished).await;
        tx.note_fit(&mut self.resource);
        let has_follower = {
            let mut prefetch = self.links.prefetch.lock().await;
            prefetch.take_response(false).await;
            !prefetch.followers.is_empty()
        };
        if has_follower {
            let phase_two = tx.commit_phase_one().await?;
            self.links.completing.lock().await.push_back(phase_two);
        } else {
            tx.commit().await.into_result()?;
        }
        if let Some(started) = self.started.take() {
            self.links.prefetch.lock().await.committed(1, started);
        }
        Ok(())
    }

    pub async fn end_chain(&self) {
        self.links.end().await;
    }
}
