//! A consumer that receives its next messages while it works on the current ones.

mod depth;
mod prefetch;

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use handfast_protocol::limits::{PREFETCH_BYTES_MAX, PREFETCH_MAX};
use handfast_protocol::{Blame, GlobalId};
pub use prefetch::{Follower, Prefetch};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::commit::outcome::{CommitOutcome, KnownOutcome, NotCommitted};
use crate::commit::phase_two::PhaseTwo;
use crate::error::RequestError;
use crate::handfast::Handfast;
use crate::limits::PREFETCH_COVERS;
use crate::message::Received;
use crate::receive::options::{ReceiveOptions, invalid};
use crate::transaction::Transaction;

/// Begins one transaction after the other with messages of one queue, like [`Handfast::begin_receive_with`]. While the
/// queue has a backlog, it has received them ahead, so that [`Chain::receive`] does not wait for the server.
///
/// Each transaction commits by itself, and in order. It can join one database that was registered without
/// `--two-phase`. The server refuses other resources, [`Transaction::export`] and [`Transaction::within`] while
/// transactions wait behind it. Priority, expiry and permissions apply at the receive, up to 250 ms before the work.
///
/// ```no_run
/// # use std::time::Duration;
/// # use handfast_client::{Handfast, Message, ReceiveOptions};
/// # async fn ship(handfast: Handfast) -> Result<(), Box<dyn std::error::Error>> {
/// let mut orders = handfast.chain("orders", ReceiveOptions::new().wait(Duration::from_secs(5)), 32)?;
/// while let Some((mut tx, received)) = orders.receive().await? {
///     tx.send_with_commit("shipments", Message::bytes(received[0].body.clone()));
///     orders.commit(tx).await?;
/// }
/// orders.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Chain {
    handfast: Handfast,
    queue: String,
    options: ReceiveOptions,
    prefetch: Arc<Mutex<Prefetch>>,
    /// The last transaction that was handed out, and when, until it is known to have committed.
    head: Option<(GlobalId, Instant)>,
    /// The commits that the queues have yet to confirm, and the connection that they were reported on.
    completing: VecDeque<PhaseTwo>,
    connection: u64,
}

impl Handfast {
    /// Returns a consumer of `queue` that begins up to `prefetch` transactions ahead, from 0 to 64. `options` cannot
    /// have a key. With a selector, it receives nothing ahead.
    pub fn chain(&self, queue: &str, options: ReceiveOptions, prefetch: usize) -> Result<Chain, RequestError> {
        options.validate(true)?;
        if prefetch > PREFETCH_MAX {
            return Err(invalid(format!("prefetch must be from 0 to {PREFETCH_MAX}")));
        }
        if options.key.is_some() {
            return Err(invalid("the messages of one key cannot be received ahead; use a batch"));
        }
        let prefetch = Arc::new(Mutex::new(Prefetch::new(self, queue, prefetch, PREFETCH_BYTES_MAX)));
        self.session.runtime().spawn(return_stale(Arc::downgrade(&prefetch)));
        let (handfast, queue, completing) = (self.clone(), queue.to_owned(), VecDeque::new());
        Ok(Chain { handfast, queue, options, prefetch, head: None, completing, connection: 0 })
    }
}

impl Chain {
    /// Returns the next transaction with its messages, or `None` if none arrives within the wait of the options.
    ///
    /// End the previous transaction first. Unless [`Self::commit`] has committed it, the messages behind it return to
    /// the queue uncounted, and this call waits for its outcome.
    pub async fn receive(&mut self) -> Result<Option<(Transaction, Vec<Received>)>, RequestError> {
        let shared = Arc::clone(&self.prefetch);
        let mut prefetch = shared.lock().await;
        let waits = prefetch.followers.is_empty();
        prefetch.take_response(waits).await;
        if self.head.is_some() || prefetch.is_stale() || self.connection != self.handfast.connection_number() {
            return_all(&mut prefetch).await;
            self.learn_outcomes().await?;
        }
        let next = match prefetch.start_next() {
            Some(next) => Some(next),
            None => self.handfast.begin_receive_with(&self.queue, self.options.clone()).await?,
        };
        if let Some((transaction, _)) = &next {
            // If this call is cancelled from here on, the next one finds that the head has not committed.
            (self.head, self.connection) =
                (Some((transaction.id(), Instant::now())), self.handfast.connection_number());
            prefetch.ask(transaction.id(), &self.options).await;
        }
        Ok(next)
    }

    /// Commits the transaction of the last [`Self::receive`], like [`Transaction::commit_phase_one`]. The error may also
    /// be that of an earlier transaction whose outcome an operator has changed; this one has then rolled back.
    pub async fn commit(&mut self, transaction: Transaction) -> Result<(), NotCommitted> {
        while let Some(ended) = self.completing.pop_front_if(|first| first.is_finished()) {
            confirmed(ended.outcome().await)?;
        }
        let id = transaction.id();
        self.completing.push_back(transaction.commit_phase_one().await?);
        if let Some((_, started)) = self.head.take_if(|(head, _)| *head == id) {
            self.prefetch.lock().await.committed(1, started);
        }
        Ok(())
    }

    /// Returns the messages that were received ahead, and waits until the queues have applied all commits. A drop also
    /// returns the messages, but does not wait.
    pub async fn close(self) -> Result<(), NotCommitted> {
        return_all(&mut *self.prefetch.lock().await).await;
        for phase_two in self.completing {
            confirmed(phase_two.outcome().await)?;
        }
        Ok(())
    }

    /// A new chain could overtake a transaction that is in doubt (C4).
    async fn learn_outcomes(&mut self) -> Result<(), RequestError> {
        // The commits of a chain conclude in order, so the last one stands for all.
        let last = self.completing.back().map(PhaseTwo::id);
        for id in last.into_iter().chain(self.head.map(|(head, _)| head)) {
            while let KnownOutcome::Undecided { .. } = self.handfast.outcome(id).await? {
                sleep(PREFETCH_COVERS).await;
            }
        }
        self.head = None;
        Ok(())
    }
}

/// The database has committed, so an unknown outcome only means that the server could not be asked.
fn confirmed(outcome: CommitOutcome) -> Result<(), NotCommitted> {
    if let CommitOutcome::Unknown(_) = outcome { Ok(()) } else { outcome.into_result() }
}

async fn return_all(prefetch: &mut Prefetch) {
    prefetch.take_response(true).await;
    // After an error, the server rolls back by itself.
    join_all(prefetch.split_off(0).map(|transaction| transaction.rollback(Blame::None))).await;
}

/// Returns the messages that a slow or idle consumer would hoard (C8).
async fn return_stale(prefetch: Weak<Mutex<Prefetch>>) {
    loop {
        sleep(PREFETCH_COVERS).await;
        let Some(prefetch) = prefetch.upgrade() else { return };
        let mut prefetch = prefetch.lock().await;
        if prefetch.is_stale() {
            return_all(&mut prefetch).await;
        }
    }
}
