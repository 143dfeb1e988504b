//! Stores the message of a request in its queue, and records the receipts that its sender expects.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use handfast_client::{CommitOutcome, KnownOutcome, Message, RefusalCode, SendError, SendOptions};
use handfast_connector::{SourceError, Tally};
use handfast_protocol::{GlobalId, QueueName};
use uuid::Uuid;

use crate::limits::STREAMS_IN_MEMORY_MAX;
use crate::senders::Sender;
use crate::tables::{Database, StreamRow, Tables, now};
use crate::warnings::Warnings;
use crate::wire::{Envelope, Position, Receipt, ReceiptKind, ReceiptPath, Request, StreamId, Unreadable, Verdict};

/// Why a request does not get 200. Except after `NotMsmq`, its sender keeps the message and repeats it.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("it has no header SOAPAction: \"MSMQMessage\"")]
    NotMsmq,
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("{0}")]
    Unavailable(String),
}

impl From<SourceError> for Refusal {
    fn from(error: SourceError) -> Refusal {
        Refusal::Unavailable(error.to_string())
    }
}

impl From<SendError> for Refusal {
    fn from(error: SendError) -> Refusal {
        Refusal::Unavailable(error.to_string())
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Receiver<'a> {
    pub database: Database<'a>,
    pub queues: &'a [QueueName],
    pub tally: &'a Tally,
    pub warnings: &'a Warnings,
}

/// A message, with where it comes from and where it goes.
struct Arrival<'a> {
    sender: &'a Sender,
    envelope: &'a Envelope,
    queue: &'a QueueName,
    message: Message,
    /// An expired message becomes a dead letter, so that a wrong clock destroys nothing.
    is_expired: bool,
}

impl Arrival<'_> {
    fn options(&self) -> SendOptions {
        match self.envelope.expires_at.filter(|_| self.is_expired) {
            Some(at) => SendOptions::new().rejected(format!("it expired at {at}, before it arrived")),
            None => SendOptions::new(),
        }
    }

    fn receipt(&self, kind: ReceiptKind, path: ReceiptPath, seed: &str) -> Receipt {
        Receipt::new(kind, self.envelope, (&self.sender.endpoint.to_string(), path), seed, now())
    }
}

impl Receiver<'_> {
    /// Succeeds if the message is durable, or if it is a duplicate or follows a gap in its stream.
    pub async fn store(&self, request: &Request, sender: &Sender) -> Result<(), Refusal> {
        let (envelope, named) = (&request.envelope, request.queue());
        let queue = self.queues.iter().find(|queue| Some(queue.folded()) == named.as_ref().map(QueueName::folded));
        let unknown = || Refusal::Unavailable(format!("the queue of {:?} is not in queues", envelope.to));
        let queue = queue.ok_or_else(unknown)?;
        let is_expired = envelope.expires_at.is_some_and(|at| at < now());
        let arrival = Arrival { sender, envelope, queue, message: request.message(sender.host())?, is_expired };
        let stored = match &envelope.stream {
            Some(position) => self.store_in_stream(&arrival, position).await,
            None => self.store_alone(&arrival, request.once_id(sender.host(), queue)).await,
        };
        // A transaction that has failed here may still commit.
        if envelope.delivery_receipt_to.is_some() || (envelope.dead_letter && envelope.stream.is_some()) {
            sender.unsent.rows_added();
        }
        stored
    }

    /// An idempotent send cannot be part of a transaction, so the receipt's row follows it. After a crash between the
    /// two, the sender repeats the request, and only the row is added.
    async fn store_alone(&self, arrival: &Arrival<'_>, once: Option<String>) -> Result<(), Refusal> {
        let (handfast, queue, message) = (self.database.handfast, arrival.queue.as_str(), arrival.message.clone());
        let options = arrival.options().once(once.as_deref().unwrap_or_default());
        let has_reached = match handfast.send_all(queue, vec![message], options).await {
            // A message that expires between two requests is in its queue.
            Err(SendError::Request(error)) if error.code() == Some(RefusalCode::IdUsed) => true,
            sent => {
                if !sent?.repeated {
                    self.count(arrival);
                }
                !arrival.is_expired
            }
        };
        if has_reached && let Some(receipt) = self.delivery_receipt(arrival, &once.unwrap_or_else(unique)) {
            let mut tables = self.database.begin().await?;
            tables.add_receipt(arrival.sender.host(), &receipt).await?;
            self.commit(tables).await?;
        }
        Ok(())
    }

    async fn store_in_stream(&self, arrival: &Arrival<'_>, position: &Position) -> Result<(), Refusal> {
        let (sender, stream, current) = (arrival.sender, position.stream, position.current);
        let mut completed = sender.completed.lock().await;
        let (mut tables, row) = self.lock_stream(sender.host(), stream, &mut completed).await?;
        let last = row.as_ref().map(|row| row.last);
        let Some(path) = row.map(|row| row.receipts_to).or_else(|| position.start.clone()) else {
            self.warnings.log(format!("{}: the stream {stream} waits for its first message", sender.host()));
            return Ok(());
        };
        let confirmed = if position.verdict(last) == Verdict::Accept {
            let row = StreamRow { last: current, receipts_to: path.clone(), transaction: tables.transaction.id() };
            tables.save_stream(sender.host(), stream, &row, last.is_none()).await?;
            let seed = format!("{} {stream} {current}", sender.host());
            let kind = ReceiptKind::Final { stream, ordinal: current };
            let finishing = arrival.envelope.dead_letter.then(|| arrival.receipt(kind, path.clone(), &seed));
            let receipts = [self.delivery_receipt(arrival, &seed), finishing].into_iter().flatten();
            for receipt in receipts.filter(|_| !arrival.is_expired) {
                tables.add_receipt(sender.host(), &receipt).await?;
            }
            tables.transaction.send_with(arrival.queue.as_str(), arrival.message.clone(), arrival.options()).await?;
            self.commit(tables).await?;
            self.count(arrival);
            remember(&mut completed, row.transaction);
            Some(current)
        } else {
            last
        };
        if let Some(last) = confirmed {
            sender.unsent.replace(stream, arrival.receipt(ReceiptKind::Stream { stream, last }, path, &unique()));
        }
        Ok(())
    }

    /// Locks the stream's row once its last message is in its queue. A database commits before the queues do (P11), so
    /// after a crash between the two, the next message could overtake that one.
    async fn lock_stream(
        &self,
        sender: &str,
        stream: StreamId,
        completed: &mut VecDeque<GlobalId>,
    ) -> Result<(Tables, Option<StreamRow>), Refusal> {
        loop {
            let mut tables = self.database.begin().await?;
            let row = tables.lock_stream(sender, stream).await?;
            let Some(id) = row.as_ref().map(|row| row.transaction).filter(|id| !completed.contains(id)) else {
                return Ok((tables, row));
            };
            // Recovery needs the lock of a SQLite file.
            drop(tables);
            match self.database.handfast.outcome(id).await {
                Ok(KnownOutcome::Undecided { state }) => {
                    return Err(Refusal::Unavailable(format!("transaction {id} of its stream is still {state}")));
                }
                // With this code, the transaction was one of another server or user.
                Err(error) if error.code() != Some(RefusalCode::TransactionNotActive) => {
                    return Err(Refusal::Unavailable(error.to_string()));
                }
                _ => remember(completed, id),
            }
        }
    }

    fn count(&self, arrival: &Arrival<'_>) {
        if arrival.is_expired {
            self.warnings.log(format!("{}: a message has expired, and is a dead letter", arrival.sender.host()));
            self.tally.rejected.fetch_add(1, Ordering::Relaxed);
        } else {
            self.tally.add_committed(1);
        }
    }

    fn delivery_receipt(&self, arrival: &Arrival<'_>, seed: &str) -> Option<Receipt> {
        let address = arrival.envelope.delivery_receipt_to.as_deref()?;
        let path = ReceiptPath::of_url(address);
        if path.is_none() {
            let sender = arrival.sender.host();
            self.warnings.log(format!("{sender}: no receipt goes to {address:?}, which is no HTTP address of a queue"));
        }
        Some(arrival.receipt(ReceiptKind::Delivery, path?, seed))
    }

    async fn commit(&self, tables: Tables) -> Result<(), Refusal> {
        let outcome = tables.transaction.commit().await;
        let counter = match outcome {
            CommitOutcome::Committed => return Ok(()),
            CommitOutcome::RolledBack { .. } => &self.tally.rolled_back,
            CommitOutcome::Heuristic { .. } => &self.tally.heuristic,
            CommitOutcome::Unknown(_) => &self.tally.unknown,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        outcome.into_result().map_err(|error| Refusal::Unavailable(error.to_string()))
    }
}

fn remember(completed: &mut VecDeque<GlobalId>, id: GlobalId) {
    completed.truncate(STREAMS_IN_MEMORY_MAX - 1);
    completed.push_front(id);
}

fn unique() -> String {
    Uuid::now_v7().to_string()
}
