//! A transaction's sends and receives at one queue manager. Shared by [`crate::Transaction`] and
//! [`crate::QueuesBranch`].

use std::time::Duration;

use handfast_db::{BranchFailure, RollbackCause};
use handfast_protocol::{MessageId, QueueName};
use handfast_wire::{Malformed, v1};
use tokio::time::Instant;

use crate::RefusalCode;
use crate::error::RequestError;
use crate::limits::WAITS_END_AHEAD;
use crate::message::position::QueuePosition;
use crate::message::{Message, Received};
use crate::receive::options::ReceiveOptions;
use crate::receive::unread::Unread;
use crate::receive::{self, ReceiveError};
use crate::send::buffer::SendBuffer;
use crate::send::options::{SendOptions, WhenFull, wait_for_room};
use crate::send::replies;
use crate::send::{self, Envelope, Outgoing, SendError, Sent};
use crate::session::{Ask, Session, expect_response};

#[derive(Debug)]
pub(crate) struct QueueWork {
    pub session: Session,
    transaction: v1::Transaction,
    /// The time when the server rolls the transaction back (D6), by this client's clock.
    deadline: Instant,
    failure: Option<BranchFailure>,
    /// The call that has begun and not ended. If the next call finds it here, it was cancelled.
    calling: Option<&'static str>,
    /// The first message that it has received.
    pub received: Option<MessageId>,
    /// The response to the last receive that has found no message.
    pub no_message: v1::NoMessage,
    /// A call failed with a transient error, such as a full queue, which explains a later rollback (P103).
    pub has_met_outage: bool,
    /// A request has named a queue that does not exist.
    pub has_met_missing: bool,
    /// The error of the first send or move that has failed. It fails the commit, and leaves the blame of a rollback alone (P246).
    pub refused_send: Option<Box<SendError>>,
    /// Set while the calls of a worker's group run.
    pub group: Option<Box<SendBuffer>>,
    /// The number of the send row that stands for the next sends, or 0 (P250).
    pub send_row: u32,
    pub row_use: RowUse,
}

/// Where the messages are that have the current send row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowUse {
    None,
    /// Only in the buffer of a group.
    Buffered,
    Sent,
}

impl QueueWork {
    pub fn new(session: Session, transaction: v1::Transaction, deadline: Instant) -> QueueWork {
        QueueWork {
            session,
            transaction,
            deadline,
            failure: None,
            calling: None,
            received: None,
            no_message: v1::NoMessage::default(),
            has_met_outage: false,
            has_met_missing: false,
            refused_send: None,
            group: None,
            send_row: 0,
            row_use: RowUse::None,
        }
    }

    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The longest wait for a database or for capacity. It leaves time for a rollback, because a timeout would count against the
    /// received messages (P103).
    pub fn patience(&self) -> Duration {
        let left = self.time_left();
        left - WAITS_END_AHEAD.min(left / 10)
    }

    pub async fn receive(&mut self, queue: &str) -> Result<Received, ReceiveError> {
        let waited = self.time_left();
        let received = self.receive_within(queue, waited).await?;
        received.ok_or_else(|| ReceiveError::NoMessage { queue: queue.to_owned(), waited })
    }

    pub async fn receive_within(&mut self, queue: &str, wait: Duration) -> Result<Option<Received>, ReceiveError> {
        self.enter_receive()?;
        let (transaction, wait) = (self.transaction.clone(), wait.min(self.time_left()));
        let result = receive::receive(&self.session, transaction, queue, wait).await;
        let received = self.leave_receive(result)?;
        self.received = self.received.or(received.as_ref().map(|received| received.id));
        Ok(received)
    }

    pub async fn receive_with(&mut self, queue: &str, options: ReceiveOptions) -> Result<Vec<Received>, ReceiveError> {
        options.validate(false)?;
        self.enter_receive()?;
        let result = async { self.request_unread(queue, options).await?.read().await }.await;
        Ok(self.leave_receive(result)?)
    }

    pub async fn receive_unread(&mut self, queue: &str, options: ReceiveOptions) -> Result<Unread, ReceiveError> {
        options.validate(false)?;
        self.enter_receive()?;
        let result = self.request_unread(queue, options).await;
        Ok(self.leave_receive(result)?)
    }

    async fn request_unread(&mut self, queue: &str, options: ReceiveOptions) -> Result<Unread, RequestError> {
        let wait = options.wait.min(self.time_left());
        let batch = options.wait(wait).request(&self.session, Some(self.transaction.clone()), queue).await?;
        let messages = batch.map(|batch| batch.messages).map_err(|none| self.no_message = none).unwrap_or_default();
        let unread = Unread::new(self.session.clone(), messages);
        self.received = self.received.or(unread.first_id());
        Ok(unread)
    }

    fn enter_receive(&mut self) -> Result<(), ReceiveError> {
        self.refuse_in_group().and_then(|()| self.enter("a receive")).map_err(ReceiveError::RollbackOnly)
    }

    fn leave_receive<T>(&mut self, result: Result<T, RequestError>) -> Result<T, RequestError> {
        self.leave();
        if matches!(result, Err(RequestError::Name(_))) {
            return result;
        }
        // The server may have locked messages that nobody has seen. A commit would remove them.
        result.inspect_err(|error| self.fail(RollbackCause::Server { reason: error.to_string() }))
    }

    pub async fn receive_at(&mut self, queue: &str, place: QueuePosition) -> Result<Received, ReceiveError> {
        self.enter_receive()?;
        let result = receive::receive_at(&self.session, self.transaction.clone(), queue, place).await;
        self.leave();
        let received = result.inspect_err(|error| self.refused(error))?;
        self.received.get_or_insert(received.id);
        Ok(received)
    }

    pub async fn send_all(&mut self, messages: Result<Outgoing, SendError>) -> Result<Sent, SendError> {
        self.try_send_all(messages).await.inspect_err(|error| self.note_refused_send(error))
    }

    fn note_refused_send(&mut self, error: &SendError) {
        self.refused_send.get_or_insert_with(|| Box::new(error.clone()));
    }

    pub async fn try_send_all(&mut self, mut messages: Result<Outgoing, SendError>) -> Result<Sent, SendError> {
        messages.iter_mut().for_each(|messages| messages.set_send_row(self.send_row));
        if self.failure().is_none()
            && let (Some(buffer), Ok(messages)) = (&mut self.group, &mut messages)
            && let Some(sent) = messages.move_to(buffer)
        {
            self.row_use = if self.row_use == RowUse::None { RowUse::Buffered } else { self.row_use };
            return Ok(sent);
        }
        self.row_use = RowUse::Sent;
        self.flush().await?;
        let result = self.request_send(messages).await;
        // The cause may be the group's other sends, so the handler must not act on it.
        if let (Some(_), Err(error)) = (&self.group, &result) {
            self.fail(error.clone().into());
        }
        result
    }

    /// Sends what a group has buffered, so that the next message cannot pass it. Its senders have their ids already, so
    /// a refusal fails the transaction.
    async fn flush(&mut self) -> Result<(), SendError> {
        let buffered = self.group.as_mut().map(|buffer| buffer.take()).unwrap_or_default();
        self.row_use = if self.row_use == RowUse::Buffered { RowUse::Sent } else { self.row_use };
        if !buffered.is_empty()
            && let Err(error) = Box::pin(self.request_send(Ok(Outgoing::of_checked(buffered)))).await
        {
            let cause = RollbackCause::from(error);
            self.fail(cause.clone());
            return Err(SendError::RollbackOnly(cause));
        }
        Ok(())
    }

    /// Precedes a call that receives, adds a party or ends the work. It fails a group even if the handler ignores the
    /// error.
    pub fn refuse_in_group(&mut self) -> Result<(), RollbackCause> {
        if self.group.is_none() {
            return Ok(());
        }
        let cause = RollbackCause::OtherRole { text: "a call of the handler needs a transaction of its own" };
        self.fail(cause.clone());
        Err(cause)
    }

    async fn request_send(&mut self, messages: Result<Outgoing, SendError>) -> Result<Sent, SendError> {
        self.enter("a send").map_err(SendError::RollbackOnly)?;
        let envelope = Envelope { transaction: Some(self.transaction.clone()), ..Envelope::default() };
        let result = match messages {
            Ok(messages) => {
                send::send(&self.session, Envelope { once: messages.once.clone(), ..envelope }, messages).await
            }
            Err(error) => Err(error),
        };
        self.leave();
        if let Err(SendError::Request(error)) = &result {
            self.refused(error);
        }
        result
    }

    pub async fn reply(
        &mut self,
        request: &Received,
        message: Message,
        options: &SendOptions,
    ) -> Result<Option<MessageId>, SendError> {
        self.try_reply(request, message, options).await.inspect_err(|error| self.note_refused_send(error))
    }

    async fn try_reply(
        &mut self,
        request: &Received,
        mut message: Message,
        options: &SendOptions,
    ) -> Result<Option<MessageId>, SendError> {
        let mut queue = "";
        if options.protects() {
            // The server would set both, but the signature has to cover them.
            queue = request.properties.response_queue.as_ref().map_or("", QueueName::as_str);
            let asked = Some(request.properties.correlation_id.clone()).filter(|id| !id.is_empty());
            message.properties.correlation_id = asked.unwrap_or_else(|| request.id.to_string().into());
        }
        // A reply never waits for capacity.
        let mut reply = options.clone().when_full(WhenFull::Refuse).in_transaction(self, queue, vec![message]).await?;
        options.without_id("a reply")?;
        reply.set_send_row(self.send_row);
        self.row_use = RowUse::Sent;
        self.flush().await?;
        self.enter("a reply").map_err(SendError::RollbackOnly)?;
        let result = replies::send(&self.session, self.transaction.clone(), request, reply).await;
        self.leave();
        if let Err(SendError::Request(error)) = &result {
            self.refused(error);
        }
        result
    }

    /// Cancels a scheduled message when the transaction commits.
    pub async fn cancel(&mut self, queue: &str, id: MessageId) -> Result<(), SendError> {
        let (transaction, queue, id) = (Some(self.transaction.clone()), queue.to_owned(), id.to_string());
        let ask = Ask::CancelMessage(v1::CancelMessage { transaction, queue, id });
        self.ask_done("a cancel", ask).await
    }

    /// A message that was received here moves with the commit: to another queue, or to the dead letters.
    pub async fn move_received(&mut self, received: &Received, to: v1::move_message::To) -> Result<(), SendError> {
        self.ask_done("a move", self.move_request(received, to))
            .await
            .inspect_err(|error| self.note_refused_send(error))
    }

    /// Sends all requests before it waits for a response. After a failure, some messages may be marked to move, so the
    /// transaction can only be rolled back.
    pub async fn move_batch(&mut self, batch: &[&Received], queue: &str) -> Result<(), SendError> {
        self.flush().await?;
        self.enter("a move").map_err(SendError::RollbackOnly)?;
        let moving = async {
            let mut responses = Vec::with_capacity(batch.len());
            for received in batch {
                let request = self.move_request(received, v1::move_message::To::Queue(queue.to_owned()));
                responses.push(self.session.start_ask(request, None).await?);
            }
            for response in responses {
                expect_response!(self.session, response.await?, Done, "work in a transaction")?;
            }
            Ok::<_, RequestError>(())
        };
        let result = moving.await.map_err(SendError::from);
        self.leave();
        result.inspect_err(|error| self.fail(error.clone().into()))
    }

    fn move_request(&self, received: &Received, to: v1::move_message::To) -> Ask {
        let (id, key) = (received.id.to_string(), Some(received.place.0));
        Ask::MoveMessage(v1::MoveMessage { transaction: Some(self.transaction.clone()), id, key, to: Some(to) })
    }

    /// Sends a request whose response is `Done`.
    async fn ask_done(&mut self, call: &'static str, ask: Ask) -> Result<(), SendError> {
        self.flush().await?;
        self.enter(call).map_err(SendError::RollbackOnly)?;
        let result = match self.session.send_request(ask).await {
            Ok(answer) => expect_response!(self.session, answer, Done, "work in a transaction").map(drop),
            Err(error) => Err(error),
        };
        self.leave();
        Ok(result.inspect_err(|error| self.refused(error))?)
    }

    /// A request has failed. If it may have taken effect, the transaction can only be rolled back.
    fn refused(&mut self, error: &RequestError) {
        self.has_met_outage |= error.is_retryable();
        self.has_met_missing |= error.code() == Some(RefusalCode::QueueNotFound);
        if error.may_have_happened() {
            self.fail(RollbackCause::Server { reason: error.to_string() });
        }
    }

    /// The first thing that went wrong.
    pub fn failure(&self) -> Option<BranchFailure> {
        let cancelled = self.calling.map(|call| BranchFailure::blameless(RollbackCause::Cancelled { call }));
        self.failure.clone().or(cancelled)
    }

    pub fn fail(&mut self, cause: RollbackCause) {
        self.failure.get_or_insert(BranchFailure::blameless(cause));
    }

    /// Every call begins here, and ends with [`Self::leave`] when it has its answer.
    pub fn enter(&mut self, call: &'static str) -> Result<(), RollbackCause> {
        match self.failure() {
            Some(failure) => Err(failure.cause),
            None => {
                self.calling = Some(call);
                Ok(())
            }
        }
    }

    pub fn leave(&mut self) {
        self.calling = None;
    }
}

impl SendOptions {
    /// Messages for a transaction.
    pub(crate) async fn in_transaction(
        &self,
        work: &QueueWork,
        queue: &str,
        messages: Vec<Message>,
    ) -> Result<Outgoing, SendError> {
        self.refuse_express(&Malformed::ExpressInTransaction)?;
        let messages = self.copies(queue, messages)?;
        // A group could wait for capacity that its own sends hold. It fails instead, and its calls wait alone.
        if let (WhenFull::Wait(wait), None) = (self.when_full, &work.group) {
            match wait_for_room(&work.session, &messages, wait.min(work.patience())).await {
                // A repetition needs no capacity.
                Err(error) if error.code() == Some(RefusalCode::QueueFull) && !self.once.is_empty() => {}
                waited => waited?,
            }
        }
        let mut messages = self.apply(messages.into_outgoing()?)?;
        messages.once.clone_from(&self.once);
        Ok(messages)
    }
}
