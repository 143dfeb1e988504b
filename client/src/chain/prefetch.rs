//! The transactions that have received ahead and wait for their turn (C4, C8). [`Chain`](super::Chain) and triggers
//! share it.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::FutureExt;
use handfast_protocol::GlobalId;
use handfast_wire::v1;
use tokio::time::Instant;

use super::depth::Depth;
use crate::error::RequestError;
use crate::handfast::Handfast;
use crate::limits::{PREFETCH_STALE_AFTER, TRANSACTION_TIMEOUT_DEFAULT};
use crate::message::Received;
use crate::receive::millis;
use crate::receive::options::ReceiveOptions;
use crate::receive::unread::Unread;
use crate::session::{Ask, Pending, expect_response};
use crate::transaction::Transaction;

/// A transaction whose work has not been started.
#[doc(hidden)]
#[derive(Debug)]
pub struct Follower {
    pub transaction: Transaction,
    pub messages: Vec<Received>,
    asked_at: Instant,
    bytes: usize,
}

#[doc(hidden)]
#[derive(Debug)]
pub struct Prefetch {
    handfast: Handfast,
    queue: String,
    depth: Depth,
    bytes_max: usize,
    pub followers: VecDeque<Follower>,
    /// The receive that has not been answered, when it was sent, and when its transactions time out.
    asked: Option<(Pending, Instant, Instant)>,
}

impl Prefetch {
    /// It holds up to `most` transactions, whose messages have up to `bytes_max` bytes.
    pub fn new(handfast: &Handfast, queue: &str, most: usize, bytes_max: usize) -> Prefetch {
        let (handfast, queue, depth) = (handfast.clone(), queue.to_owned(), Depth::new(most));
        Prefetch { handfast, queue, depth, bytes_max, followers: VecDeque::new(), asked: None }
    }

    pub fn is_empty(&self) -> bool {
        self.followers.is_empty() && self.asked.is_none()
    }

    /// When the first transaction has waited too long to be started.
    pub fn stale_at(&self) -> Option<Instant> {
        let asked_at = self.followers.front().map(|first| first.asked_at).or(self.asked.as_ref().map(|asked| asked.1));
        asked_at.map(|at| at + PREFETCH_STALE_AFTER)
    }

    pub fn is_stale(&self) -> bool {
        self.stale_at().is_some_and(|at| at <= Instant::now())
    }

    /// Notes that the first `count` transactions have committed. Their work began at `started`.
    pub fn committed(&mut self, count: usize, started: Instant) {
        let each = started.elapsed() / count as u32;
        (0..count).for_each(|_| self.depth.committed(each));
    }

    /// Whether [`Self::ask`] would send a request, if the server has chains.
    pub fn wants_more(&self) -> bool {
        self.asked.is_none() && self.depth.wanted(self.followers.len()) > 0 && self.room() > 0
    }

    fn room(&self) -> usize {
        self.bytes_max.saturating_sub(self.followers.iter().map(|follower| follower.bytes).sum())
    }

    /// Asks for more transactions if that is due, without waiting for them. Returns whether it has asked.
    pub async fn ask(&mut self, head: GlobalId, options: &ReceiveOptions) -> bool {
        if !self.wants_more() || options.selector.is_some() {
            return false;
        }
        let session = &self.handfast.session;
        let (on, timeout) = (session.generation(), options.timeout.unwrap_or(TRANSACTION_TIMEOUT_DEFAULT));
        if on == 0 {
            self.depth.received(0);
            return false;
        }
        let after = self.followers.back().map_or(head, |last| last.transaction.id()).to_string();
        let request = v1::ReceiveMany {
            queue: self.queue.clone(),
            begin: Some(v1::Begin { timeout_ms: millis(timeout), after, hold: false }),
            max: options.max as u32,
            transactions: self.depth.wanted(self.followers.len()) as u32,
            bytes_max: self.room() as u32,
            ..v1::ReceiveMany::default()
        };
        let now = Instant::now();
        let pending = session.start_ask(Ask::ReceiveMany(request), Some(on)).await;
        self.asked = pending.ok().map(|pending| (pending, now, now + timeout));
        self.asked.is_some()
    }

    /// Takes the response to [`Self::ask`] if it has arrived or if it `waits`, and returns the number of new followers.
    /// An error only means that there are none. If it is cancelled, the transactions are rolled back or taken later.
    pub async fn take_response(&mut self, waits: bool) -> Option<Result<usize, RequestError>> {
        let (pending, asked_at, deadline) = self.asked.as_mut()?;
        let (times, answer) = ((*asked_at, *deadline), if waits { pending.await } else { pending.now_or_never()? });
        self.asked = None;
        let session = &self.handfast.session;
        let new = match answer.and_then(|answer| expect_response!(session, answer, ReceivedAhead, "receive ahead")) {
            Ok(response) => self.read(response, times).await,
            Err(error) => Err(error),
        };
        self.depth.received(new.as_ref().map_or(0, Vec::len));
        Some(new.map(|new| {
            let count = new.len();
            self.followers.extend(new);
            count
        }))
    }

    async fn read(
        &self,
        response: v1::ReceivedAhead,
        (asked_at, deadline): (Instant, Instant),
    ) -> Result<Vec<Follower>, RequestError> {
        let Handfast { session, pool } = &self.handfast;
        let mut new = Vec::with_capacity(response.transactions.len());
        // If this ends early, the drop of the first transaction makes the server roll back the rest.
        for v1::ReceivedMany { messages, begun, .. } in response.transactions {
            let gtrid = begun.unwrap_or_default().gtrid;
            let transaction = Transaction::begun(session.clone(), Arc::clone(pool), &gtrid, deadline)?;
            let unread = Unread::new(session.clone(), messages);
            let bytes = unread.inline_bytes().saturating_add(unread.unread_bytes());
            new.push(Follower { transaction, messages: unread.read().await?, asked_at, bytes });
        }
        Ok(new)
    }

    /// Takes the next transaction. The caller must know that its predecessor has committed (C4).
    pub fn start_next(&mut self) -> Option<(Transaction, Vec<Received>)> {
        let Follower { mut transaction, messages, .. } = self.followers.pop_front()?;
        transaction.note_received(messages.first().map(|message| message.id));
        Some((transaction, messages))
    }

    /// Takes out all transactions from this index on, for the caller to roll back. It must have taken the response.
    pub fn split_off(&mut self, index: usize) -> impl Iterator<Item = Transaction> + use<> {
        self.depth.reset();
        self.followers.split_off(index).into_iter().map(|follower| follower.transaction)
    }
}
