//! The workloads: the operation that each logical client repeats against the server.

use std::time::Duration;

use handfast_client::{Handfast, Message, PhaseTwo, Protection, SendError, SendOptions, Sender, Transaction};

use crate::error::BenchError;
use crate::ledger::{Database, Ledger, Order};
use crate::limits::ARRIVES_WITHIN;
use crate::load::{Load, LoadClient};
use crate::noise::Noise;

/// The operation to measure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// Each client sends a message and waits until it is durable.
    Send,
    /// Each client receives a message in a transaction and commits. With `journal`, the queue keeps a journal of
    /// received messages.
    Receive { journal: bool },
    /// Each client sends a message to a queue of this remote, and receives it there.
    Deliver { remote: String },
    /// Each client receives from one queue, sends to another, and commits.
    Transfer,
    /// Like `Transfer`, and the transaction also inserts a row and updates a balance in a database.
    Pair(Database),
}

impl Kind {
    pub fn name(&self) -> &'static str {
        match self {
            Kind::Send => "send",
            Kind::Receive { .. } => "receive",
            Kind::Deliver { .. } => "deliver",
            Kind::Transfer => "transfer",
            Kind::Pair(_) => "pair",
        }
    }
}

/// The operation to measure, with the queues and tables that it uses.
#[derive(Debug)]
pub enum Work {
    Send { to: String, size: usize, noise: Noise, protection: Protection },
    Receive { from: String },
    Deliver { to: String, there: Handfast, from: String, size: usize, noise: Noise },
    Transfer { from: String, to: String, wait: Duration },
    Pair { from: String, to: String, ledger: Ledger },
}

/// The result of one iteration of a logical client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Iteration {
    Done,
    /// There is no message left to receive.
    Exhausted,
}

impl Work {
    /// Returns the logical clients, which share one session as in a single application. A pipelining producer counts as
    /// one client per message in its window.
    pub fn clients<'w>(&'w self, handfast: &'w Handfast, load: &Load) -> Vec<ServerClient<'w>> {
        let Load { goes_on, express, .. } = *load;
        let client = |sender| ServerClient { work: self, handfast, sender, goes_on, express, before: None };
        match self {
            Work::Send { to, .. } if load.window > 1 => {
                let producers = std::iter::repeat_with(|| handfast.sender(to)).take(load.concurrency);
                let window = |sender: Sender| std::iter::repeat_with(move || sender.clone()).take(load.window);
                producers.flat_map(window).map(|sender| client(Some(sender))).collect()
            }
            _ => std::iter::repeat_with(|| client(None)).take(load.concurrency).collect(),
        }
    }
}

/// A logical client of the server.
#[derive(Debug)]
pub struct ServerClient<'w> {
    work: &'w Work,
    handfast: &'w Handfast,
    sender: Option<Sender>,
    /// See [`Load::goes_on`].
    goes_on: bool,
    express: bool,
    /// Phase two of the previous transaction, if the client did not wait for it.
    before: Option<PhaseTwo>,
}

impl ServerClient<'_> {
    async fn apply(&mut self, transaction: Transaction, ledger: &Ledger, order: &Order) -> Result<(), BenchError> {
        // The transaction has nothing left to do at the queues.
        let mut transaction = ledger.delegate(transaction).await?;
        ledger.apply(&mut transaction, order).await?;
        if !self.goes_on {
            return Ok(transaction.commit().await.into_result()?);
        }
        let phase_two = transaction.commit_phase_one().await?;
        // The queues learn of the outcomes in order, so phase two of the previous transaction has ended by now, too.
        self.finish().await?;
        self.before = Some(phase_two);
        Ok(())
    }
}

impl LoadClient for ServerClient<'_> {
    async fn turn(&mut self) -> Result<Iteration, BenchError> {
        let handfast = self.handfast;
        let (from, wait, to, ledger) = match self.work {
            Work::Send { to, size, noise, protection } => {
                let message = Message::bytes(noise.piece(*size)).protect(protection, to, None);
                let message = message.map_err(|cause| SendError::Message { index: 0, cause })?;
                match &self.sender {
                    Some(sender) => sender.send(message).await?.await?,
                    // Boxed, so that the futures of the other workloads stay small.
                    None if self.express => {
                        Box::pin(handfast.send_with(to, message, SendOptions::new().express())).await?
                    }
                    None => handfast.send(to, message).await?,
                };
                return Ok(Iteration::Done);
            }
            Work::Deliver { to, there, from, size, noise } => {
                handfast.send(to, Message::bytes(noise.piece(*size))).await?;
                let arrived = there.receive(from, ARRIVES_WITHIN).await?;
                return Ok(if arrived.is_some() { Iteration::Done } else { Iteration::Exhausted });
            }
            Work::Receive { from } => (from, Duration::ZERO, None, None),
            Work::Transfer { from, to, wait } => (from, *wait, Some(to), None),
            Work::Pair { from, to, ledger } => (from, Duration::ZERO, Some(to), Some(ledger)),
        };
        let Some((mut transaction, received)) = handfast.begin_receive(from, wait).await? else {
            return Ok(Iteration::Exhausted);
        };
        let order = ledger.map(|_| received.json::<Order>()).transpose().map_err(BenchError::Order)?;
        if let Some(to) = to {
            transaction.send_with_commit(to, Message::bytes(received.message.body));
        }
        match ledger.zip(order) {
            Some((ledger, order)) => self.apply(transaction, ledger, &order).await?,
            None => transaction.commit().await.into_result()?,
        }
        Ok(Iteration::Done)
    }

    async fn finish(&mut self) -> Result<(), BenchError> {
        match self.before.take() {
            Some(phase_two) => Ok(phase_two.outcome().await.into_result()?),
            None => Ok(()),
        }
    }
}
