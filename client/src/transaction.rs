//! Transactions: the main API for receiving, sending and database work.

mod abandon;
mod ahead;
pub(crate) mod causes;
pub(crate) mod delegated;
mod group;
pub(crate) mod home;
mod join;
mod own_pool;
mod send_rows;
mod shared;
mod timers;
pub(crate) mod within;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use handfast_db::{BranchFailure, Decision};
use handfast_protocol::limits::IDS_PER_MESSAGE_MAX;
use handfast_protocol::{Blame, GlobalId, MessageId, Resource, ResourceName, Timestamp};
use handfast_wire::v1::move_message::To;
use handfast_wire::{Malformed, v1};
use timers::Timers;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::branch::Branch;
use crate::branch::queue_work::QueueWork;
use crate::branch::script::ScriptErrors;
use crate::commit::Ending;
use crate::commit::outcome::{CommitOutcome, InDoubt, NotCommitted};
use crate::commit::phase_two::PhaseTwo;
use crate::commit::request::{CommitRequest, LastSends};
use crate::commit::role::Role;
use crate::commit::within::Within;
use crate::error::RequestError;
use crate::limits::TRANSACTION_TIMEOUT_DEFAULT;
use crate::message::position::QueuePosition;
use crate::message::{Message, Received};
use crate::pool::Pool;
use crate::receive::options::ReceiveOptions;
use crate::receive::unread::Unread;
use crate::receive::{self, ReceiveError, millis};
use crate::send::options::SendOptions;
use crate::send::{self, Outgoing, SendError};
use crate::session::{Ask, Session, expect_response};
use crate::worker::signals::Signals;

/// A transaction that spans queues and databases. End it with [`Transaction::commit`] or [`Transaction::rollback`].
///
/// Dropping a transaction rolls it back. The first drop does not count against a received message, since it may be a
/// cancellation. A panic counts like [`Transaction::abandon`], as does each later drop with the same message, by any
/// process, unless a registered database is down. A handler that always returns early with `?` therefore cannot block
/// its queue.
///
/// If its timeout passes before the commit, its sessions at the joined databases end, and their statements fail. On a
/// connection of your own pool, that takes a statement or a pause as long as the timeout.
#[derive(Debug)]
#[must_use = "a transaction that is dropped rolls back"]
pub struct Transaction {
    /// The work at the coordinator and at the coordinator's own queues.
    own: QueueWork,
    pool: Arc<Pool>,
    id: GlobalId,
    role: Role,
    server_deadline: Option<Timestamp>,
    branches: BTreeMap<ResourceName, Branch>,
    timers: Timers,
    /// The queue manager that takes the place of the coordinator's own queues, after `Handler::at`.
    home: Option<ResourceName>,
    /// The last resource, if the coordinator has not been asked for it: it joins with the request to commit.
    joining: Option<Arc<Resource>>,
    last_sends: LastSends,
    /// The numbers of the send rows at each database whose connection the application uses (P250).
    send_rows: BTreeMap<ResourceName, Range<u32>>,
    /// The request to commit, if it went out ahead of the work at the last resource.
    commit_request: Option<CommitRequest>,
    /// The last resource may have committed together with its statements, so only its marker row can tell (P11).
    may_have_committed: bool,
    /// What the last resource has done with it in a pipeline.
    decision: Option<Box<Decision>>,
    within: Option<Within>,
    /// A joined database has its marker row already, which the server checks after a rollback (P128).
    has_early_marker: bool,
    script_errors: ScriptErrors,
    counts_cuts: bool,
    counts_attempts: bool,
    counts_refusals: bool,
    hides_errors: bool,
    is_held: bool,
    reserved_ids: Vec<MessageId>,
    /// Whether a call of its group has returned.
    has_earlier_call: bool,
    /// Set if a worker runs this transaction.
    pub(crate) signals: Option<Arc<Signals>>,
    /// Commit or rollback has taken over.
    is_ended: bool,
}

impl Transaction {
    pub(crate) async fn begin(
        session: Session,
        pool: Arc<Pool>,
        timeout: Duration,
    ) -> Result<Transaction, RequestError> {
        let deadline = deadline_in(timeout);
        let ask = Ask::Begin(v1::Begin { timeout_ms: millis(timeout), after: String::new(), hold: false });
        let begun = expect_response!(session, session.send_request(ask).await?, Begun, "begin")?;
        let mut transaction = Transaction::begun(session, pool, &begun.gtrid, deadline)?;
        transaction.server_deadline = Some(Timestamp(begun.deadline_ms));
        Ok(transaction)
    }

    /// Begins a transaction with its first message. Without a message there is no transaction.
    pub(crate) async fn begin_receive(
        session: Session,
        pool: Arc<Pool>,
        queue: &str,
        wait: Duration,
    ) -> Result<Option<(Transaction, Received)>, RequestError> {
        let timeout = TRANSACTION_TIMEOUT_DEFAULT;
        let begin = Some(v1::Begin { timeout_ms: millis(timeout), after: String::new(), hold: false });
        let ask = v1::Receive {
            transaction: None,
            queue: queue.to_owned(),
            wait_ms: millis(wait),
            begin,
            passes_failed: false,
        };
        let Some(mut wire) = receive::ask_for(&session, ask).await? else { return Ok(None) };
        let begun = wire.begun.take().ok_or_else(|| session.unreadable(Malformed::Missing("begun")))?;
        // From here on a drop rolls the transaction back.
        let mut transaction = Transaction::begun(session, pool, &begun.gtrid, Instant::now() + timeout)?;
        let received = receive::whole(&transaction.own.session, *wire).await?;
        transaction.own.received = Some(received.id);
        Ok(Some((transaction, received)))
    }

    /// Like [`Self::begin_receive`], for a batch.
    pub(crate) async fn begin_receive_unread(
        session: Session,
        pool: Arc<Pool>,
        queue: &str,
        options: ReceiveOptions,
    ) -> Result<Result<(Transaction, Unread), v1::NoMessage>, RequestError> {
        options.validate(true)?;
        let timeout = options.timeout.unwrap_or(TRANSACTION_TIMEOUT_DEFAULT);
        let v1::ReceivedMany { messages, begun, reserved_ids } = match options.request(&session, None, queue).await? {
            Ok(batch) => batch,
            Err(none) => return Ok(Err(none)),
        };
        let begun = begun.ok_or_else(|| session.unreadable(Malformed::Missing("begun")))?;
        // From here on a drop rolls the transaction back.
        let mut transaction = Transaction::begun(session, pool, &begun.gtrid, deadline_in(timeout))?;
        transaction.is_held = begun.held;
        if let Some(range) = reserved_ids {
            let ids = v1::Sent { ids: vec![range], repeated_send: false };
            let ids = ids.message_ids(messages.len() * IDS_PER_MESSAGE_MAX as usize);
            transaction.reserved_ids = ids.map_err(|malformed| transaction.own.session.unreadable(malformed))?;
        }
        let unread = Unread::new(transaction.own.session.clone(), messages);
        transaction.own.received = unread.first_id();
        Ok(Ok((transaction, unread)))
    }

    pub(crate) fn begun(
        session: Session,
        pool: Arc<Pool>,
        gtrid: &str,
        deadline: Instant,
    ) -> Result<Transaction, RequestError> {
        let id = gtrid.parse::<GlobalId>().map_err(|error| session.unreadable(Malformed::from(error)))?;
        let own = QueueWork::new(session, id.into(), deadline);
        let (branches, joining, last_sends) = (BTreeMap::new(), None, LastSends::default());
        let (commit_request, counts_cuts, counts_attempts, is_ended) = (None, false, true, false);
        Ok(Transaction {
            own,
            pool,
            id,
            role: Role::Alone,
            server_deadline: None,
            branches,
            timers: Timers::default(),
            home: None,
            joining,
            last_sends,
            send_rows: BTreeMap::new(),
            commit_request,
            may_have_committed: false,
            decision: None,
            within: None,
            has_early_marker: false,
            script_errors: ScriptErrors::default(),
            counts_cuts,
            counts_attempts,
            counts_refusals: true,
            hides_errors: false,
            is_held: false,
            reserved_ids: Vec::new(),
            has_earlier_call: false,
            signals: None,
            is_ended,
        })
    }

    /// Returns the transaction's id, as shown by the command line and the console.
    pub fn id(&self) -> GlobalId {
        self.id
    }

    /// Returns when a transaction that began without a message times out, by the log's time. Used by triggers.
    #[doc(hidden)]
    pub fn server_deadline(&self) -> Option<Timestamp> {
        self.server_deadline
    }

    /// Whether the server has granted [`ReceiveOptions::hold`]. Used by workers and the HTTP API.
    #[doc(hidden)]
    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// Whether the worker that runs this transaction has begun to stop. It is always false outside a worker.
    pub fn is_stopping(&self) -> bool {
        self.signals.as_ref().is_some_and(|signals| signals.is_stopping())
    }

    /// Returns the time remaining until the transaction times out.
    pub fn time_left(&self) -> Duration {
        self.own.time_left()
    }

    /// Receives the next message from `queue`, waiting until the transaction times out.
    pub async fn receive(&mut self, queue: &str) -> Result<Received, ReceiveError> {
        self.work().receive(queue).await
    }

    /// Receives the next message from `queue`, waiting up to `wait`. The message stays locked until the transaction
    /// ends.
    pub async fn receive_within(&mut self, queue: &str, wait: Duration) -> Result<Option<Received>, ReceiveError> {
        self.work().receive_within(queue, wait).await
    }

    /// Receives up to `max` messages from `queue`, waiting up to `wait` for the first one. Returns no messages if none
    /// arrives. See [`ReceiveOptions::max`] for the limits.
    ///
    /// If the transaction fails, all its messages count as abandoned once, and are redelivered one at a time. A bad
    /// message therefore costs the others no attempt. [`Blame::Reject`] dead-letters all of them.
    pub async fn receive_many(
        &mut self,
        queue: &str,
        max: usize,
        wait: Duration,
    ) -> Result<Vec<Received>, ReceiveError> {
        self.receive_with(queue, ReceiveOptions::new().max(max).wait(wait)).await
    }

    /// Like [`Self::receive_many`], with options.
    pub async fn receive_with(&mut self, queue: &str, options: ReceiveOptions) -> Result<Vec<Received>, ReceiveError> {
        self.work().receive_with(queue, options).await
    }

    /// Like [`Self::receive_with`], but does not read large bodies yet. Used by triggers.
    #[doc(hidden)]
    pub async fn receive_unread(&mut self, queue: &str, options: ReceiveOptions) -> Result<Unread, ReceiveError> {
        self.work().receive_unread(queue, options).await
    }

    /// Sends a message to `queue` and returns its id. The message becomes visible when the transaction commits.
    ///
    /// After any error of a send, the commit fails too.
    pub async fn send(&mut self, queue: &str, message: Message) -> Result<MessageId, SendError> {
        let sent = self.work().send_all(Outgoing::to(queue, std::iter::once(message))).await?;
        send::single(&self.work().session, &sent.ids)
    }

    /// Like [`Self::send`], with options. A scheduled message is scheduled only when the transaction commits.
    pub async fn send_with(
        &mut self,
        queue: &str,
        message: Message,
        options: SendOptions,
    ) -> Result<MessageId, SendError> {
        let messages = options.in_transaction(self.work(), queue, vec![message]).await;
        let sent = self.work().send_all(messages).await?;
        send::single(&self.work().session, &sent.ids)
    }

    /// Replies to a message that this transaction has received. Returns the id of the reply, or `None` if the request
    /// has no response queue, in which case nothing is sent.
    ///
    /// The reply gets the request's correlation id, or else the request's id, and needs only the requester's permission
    /// on the response queue. If that queue cannot take it, the transaction commits all the same: the reply is dropped if
    /// the queue is temporary, and dead-lettered otherwise.
    pub async fn reply(&mut self, request: &Received, message: Message) -> Result<Option<MessageId>, SendError> {
        self.reply_with(request, message, SendOptions::new()).await
    }

    /// Like [`Self::reply`], with options.
    pub async fn reply_with(
        &mut self,
        request: &Received,
        message: Message,
        options: SendOptions,
    ) -> Result<Option<MessageId>, SendError> {
        self.work().reply(request, message, &options).await
    }

    /// Cancels a scheduled message in `queue` when the transaction commits. After a rollback, it is delivered as
    /// scheduled.
    pub async fn cancel(&mut self, queue: &str, id: MessageId) -> Result<(), SendError> {
        self.work().cancel(queue, id).await
    }

    /// Sends several messages, in order, with one request.
    pub async fn send_batch(&mut self, queue: &str, messages: Vec<Message>) -> Result<Vec<MessageId>, SendError> {
        let sent = self.work().send_all(Outgoing::to(queue, messages.into_iter())).await?;
        Ok(sent.ids)
    }

    /// [`Self::send_batch`] with options.
    pub async fn send_batch_with(
        &mut self,
        queue: &str,
        messages: Vec<Message>,
        options: SendOptions,
    ) -> Result<Vec<MessageId>, SendError> {
        let messages = options.in_transaction(self.work(), queue, messages).await;
        Ok(self.work().send_all(messages).await?.ids)
    }

    /// Like [`Self::send_batch_with`], but the transaction can still commit after a refusal, without these messages.
    pub async fn try_send_batch(
        &mut self,
        queue: &str,
        messages: Vec<Message>,
        options: SendOptions,
    ) -> Result<Vec<MessageId>, SendError> {
        let messages = options.in_transaction(self.work(), queue, messages).await;
        Ok(self.work().try_send_all(messages).await?.ids)
    }

    /// Receives the message at a position returned by a peek, regardless of queue order. If the message is locked,
    /// fails immediately with an error that identifies the holder.
    pub async fn receive_at(&mut self, queue: &str, place: QueuePosition) -> Result<Received, ReceiveError> {
        self.work().receive_at(queue, place).await
    }

    /// Moves a message received in this transaction to `queue` instead of consuming it. On commit, it arrives as a new
    /// message with the same id, body and properties, but no time to be received.
    pub async fn move_to(&mut self, received: &Received, queue: &str) -> Result<(), SendError> {
        self.work().move_received(received, To::Queue(queue.to_owned())).await
    }

    /// Like [`Self::move_to`], for several messages with one round trip. If it fails, the transaction can only be rolled
    /// back.
    pub async fn move_batch(
        &mut self,
        batch: impl IntoIterator<Item = &Received>,
        queue: &str,
    ) -> Result<(), SendError> {
        let batch: Vec<_> = batch.into_iter().collect();
        self.work().move_batch(&batch, queue).await
    }

    /// Dead-letters a message received in this transaction when the transaction commits. `error` is stored with the
    /// dead letter.
    pub async fn reject(&mut self, received: &Received, error: &str) -> Result<(), SendError> {
        self.work().move_received(received, To::Rejected(error.to_owned())).await
    }

    /// Sends a message as part of the commit request, saving the round trip of [`Self::send`]. If the server refuses
    /// the message, the transaction rolls back and the commit returns the reason. Unless a retry can succeed, as with
    /// a full queue, this counts against the received messages like [`Self::abandon`].
    ///
    /// # Panics
    ///
    /// After [`Self::within`], which has carried the last messages.
    pub fn send_with_commit(&mut self, queue: &str, message: Message) {
        self.push_last_send(queue, message, None);
    }

    /// Like [`Self::send_with_commit`], with a key. See [`SendOptions::key`].
    pub fn send_keyed_with_commit(&mut self, queue: &str, message: Message, key: impl Into<String>) {
        self.push_last_send(queue, message, Some(key.into()));
    }

    fn push_last_send(&mut self, queue: &str, message: Message, key: Option<String>) {
        assert!(!self.is_prepared(), "the transaction is prepared; send before the prepare");
        self.last_sends.push(queue, message, key);
    }

    /// Commits the transaction. A dependent cannot commit: it calls [`Self::finish`].
    ///
    /// Once polled, the commit runs to completion even if the future is dropped. In that case, pass [`Self::id`] to
    /// [`Handfast::outcome`](crate::Handfast::outcome) to get the result.
    pub async fn commit(mut self) -> CommitOutcome {
        self.stop_timers();
        if self.failure().is_none_or(|failure| !matches!(failure.blame, Blame::Reject { .. }))
            && let Some((resource, branch)) = self.take_followed()
        {
            let in_doubt = self.in_doubt();
            let committing = in_doubt.runtime().spawn(self.commit_followed(resource, *branch));
            return committing.await.unwrap_or(CommitOutcome::Unknown(in_doubt));
        }
        let (ending, in_doubt) = self.end();
        PhaseTwo::with_phase_one(ending, in_doubt).outcome().await
    }

    /// Commits the transaction and returns as soon as the outcome is decided, like MSDTC's `SYNC_PHASEONE`.
    ///
    /// With a last resource (such as SQLite, or PostgreSQL in marker mode), this returns when the database has
    /// committed. The queues apply the commit shortly afterwards; until then, sent messages are invisible and received
    /// messages stay locked. If you begin the next transaction meanwhile, the server persists the end of this
    /// transaction together with the work of the next.
    ///
    /// This waits for the whole commit when returning early would delay others: if a database has prepared, or a
    /// service, a dependent or another queue manager participates.
    ///
    /// Await [`PhaseTwo::outcome`] before the process exits.
    ///
    /// # Errors
    ///
    /// Fails if the transaction did not commit or is not known to have committed.
    pub async fn commit_phase_one(self) -> Result<PhaseTwo, NotCommitted> {
        let in_doubt = InDoubt::new(self.own.session.clone(), self.id);
        match self.try_commit_phase_one().await {
            Ok(phase_two) => Ok(phase_two),
            Err(outcome) => outcome.into_result().map(|()| PhaseTwo::over(in_doubt)),
        }
    }

    /// Like [`Self::commit_phase_one`], but returns the outcome if it has waited for the whole commit. Used by triggers.
    #[doc(hidden)]
    pub async fn try_commit_phase_one(self) -> Result<PhaseTwo, CommitOutcome> {
        if self.within.is_some() {
            return Err(Box::pin(self.commit()).await);
        }
        let (mut ending, in_doubt) = self.end();
        let (decided, is_decided) = oneshot::channel();
        ending.decided = Some(decided);
        let phase_two = PhaseTwo::with_phase_one(ending, in_doubt);
        match is_decided.await {
            Ok(()) => Ok(phase_two),
            // The outcome was not known ahead of the queues' part: wait for all of it.
            Err(_) => Err(phase_two.outcome().await),
        }
    }

    /// Rolls the transaction back. `blame` says whether the received messages caused the failure, which counts as a
    /// failed attempt.
    ///
    /// Returns the blame actually reported, which is [`Blame::None`] if the database was at fault or is no longer the
    /// registered database. On error, the server may not have received the request, but the transaction still rolls
    /// back. The exception is a transaction after [`Self::within`], which follows its database: the error then says that
    /// it has committed, or that its outcome is not known.
    pub async fn rollback(self, blame: Blame) -> Result<Blame, RequestError> {
        let (ending, in_doubt) = self.end();
        match in_doubt.runtime().spawn(ending.roll_back(blame)).await {
            Ok(result) => result,
            // The runtime is shutting down.
            Err(_) => Ok(Blame::None),
        }
    }

    /// Returns whether the received messages caused the transaction's first failure. Dropping the transaction reports
    /// this blame.
    pub fn blame(&self) -> Blame {
        self.failure().map(|failure| failure.blame).unwrap_or_default()
    }

    /// Declares that the database already cancelled this work once (`statement_timeout`) or failed to finish it. A
    /// second occurrence is blamed on the received messages.
    #[doc(hidden)]
    pub fn count_cuts(&mut self) {
        self.counts_cuts = true;
    }

    /// Declares that a failed commit counts against no received message, although its [`RollbackCause`] may blame them.
    /// A deferred constraint does not say which message of a batch has violated it; retry with fewer to find out.
    #[doc(hidden)]
    pub fn count_no_attempts(&mut self) {
        self.counts_attempts = false;
    }

    /// Declares that a refusal of [`Self::send_with_commit`] counts against no received message. Used by triggers and
    /// the HTTP API.
    #[doc(hidden)]
    pub fn count_no_refusals(&mut self) {
        self.counts_refusals = false;
    }

    /// Makes the client report only the codes of database errors to the server, and in the outcome of the commit. Call it
    /// before decrypted values go to a database, whose error texts may quote them. A text that you pass to
    /// [`Self::rollback`], [`Self::abandon`] or [`Self::abandon_for`] is reported as it is.
    pub fn hide_database_errors(&mut self) {
        self.hides_errors = true;
    }

    /// Takes what goes out with the commit, which fails if a send has (P246).
    fn take_last_sends(&mut self) -> LastSends {
        let refusal = self.queue_work().find_map(|work| work.refused_send.clone());
        std::mem::take(&mut self.last_sends).after(refusal)
    }

    fn end(mut self) -> (Ending, InDoubt) {
        let in_doubt = InDoubt::new(self.own.session.clone(), self.id);
        (self.ending(), in_doubt)
    }

    fn ending(&mut self) -> Ending {
        self.is_ended = true;
        self.stop_timers();
        let failure = self.failure();
        let sends = self.take_last_sends();
        let branches = std::mem::take(&mut self.branches).into_iter().collect();
        Ending {
            session: self.own.session.clone(),
            pool: Arc::clone(&self.pool),
            id: self.id,
            role: self.role,
            branches,
            joining: self.joining.take(),
            sends,
            send_rows: self.written_rows(),
            failure,
            counts_cuts: self.counts_cuts,
            counts_attempts: self.counts_attempts,
            counts_refusals: self.counts_refusals && self.counts_attempts,
            hides_errors: self.hides_errors,
            request: self.commit_request.take(),
            may_have_committed: self.may_have_committed,
            decision: self.decision.take(),
            within: self.within.take(),
            has_early_marker: self.has_early_marker,
            script_errors: self.script_errors.clone(),
            decided: None,
            signals: self.signals.take(),
        }
    }

    /// The first failure of this transaction or of a branch.
    fn failure(&self) -> Option<BranchFailure> {
        let failure = self.own.failure().or_else(|| self.timed_out());
        let failure = failure.or_else(|| self.branches.values().find_map(Branch::failure))?;
        Some(if self.hides_errors { failure.without_text() } else { failure })
    }
}

/// A timeout of zero selects the server's default.
fn deadline_in(timeout: Duration) -> Instant {
    Instant::now() + if millis(timeout) == 0 { TRANSACTION_TIMEOUT_DEFAULT } else { timeout }
}

fn resource_name(session: &Session, name: &str) -> Result<ResourceName, RequestError> {
    ResourceName::new(name).map_err(|error| session.unreadable(Malformed::from(error)))
}
