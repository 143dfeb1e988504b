//! The transaction that an application works in.

mod abandon;
mod join;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use handfast_db::{BranchFailure, DatabaseBranch, Lent, RollbackCause};
use handfast_db_mysql::{LentConn, MysqlBranch};
use handfast_db_postgres::{LentClient, PostgresBranch};
use handfast_db_sqlite::{LentConnection, SqliteBranch};
use handfast_protocol::{Blame, GlobalId, MessageId, Resource, ResourceKind, ResourceName};
use handfast_wire::v1::move_message::To;
use handfast_wire::{Malformed, v1};
use join::other_kind;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::branch::Branch;
use crate::commit::Ending;
use crate::commit::request::{CommitRequest, last_sends};
use crate::delegated::Delegated;
use crate::enlist::EnlistError;
use crate::error::RequestError;
use crate::limits::TRANSACTION_TIMEOUT_DEFAULT;
use crate::message::{Message, Received};
use crate::outcome::{CommitOutcome, InDoubt, NotCommitted};
use crate::phase_two::PhaseTwo;
use crate::pool::Pool;
use crate::position::QueuePosition;
use crate::queue_work::QueueWork;
use crate::queues::QueuesBranch;
use crate::receive::{self, ReceiveError, millis};
use crate::send::{self, Outgoing, SendError};
use crate::send_options::SendOptions;
use crate::session::{Ask, Session, expect_answer};

/// A transaction. In it you receive messages, change databases and send messages. End it with [`Transaction::commit`] or
/// [`Transaction::rollback`].
///
/// If you drop it, it rolls back. The first drop counts nothing against a message, since it may be a cancellation. A panic counts
/// like [`Transaction::abandon`], and so does each further drop with the same message, unless a registered database is down. So a
/// handler that always leaves by `?` does not block its queue.
#[derive(Debug)]
#[must_use = "a transaction that is dropped rolls back"]
pub struct Transaction {
    /// The work at the coordinator and at the coordinator's own queues.
    own: QueueWork,
    pool: Arc<Pool>,
    id: GlobalId,
    branches: BTreeMap<ResourceName, Branch>,
    /// The last resource, if the coordinator has not been asked for it: it joins with the request to commit.
    joining: Option<Arc<Resource>>,
    /// Messages that go out with the request to commit.
    last_sends: Vec<(String, Message)>,
    /// The request to commit, if it went out ahead of the work at the last resource.
    commit_request: Option<CommitRequest>,
    counts_cuts: bool,
    /// Commit or rollback has taken over.
    is_ended: bool,
}

impl Transaction {
    pub(crate) async fn begin(
        session: Session,
        pool: Arc<Pool>,
        timeout: Duration,
    ) -> Result<Transaction, RequestError> {
        let deadline = Instant::now() + timeout;
        let pending = session.start_ask(Ask::Begin(v1::Begin { timeout_ms: millis(timeout) }), None).await?;
        let begun = expect_answer!(session, pending.await?, Begun, "begin")?;
        Transaction::begun(session, pool, &begun, deadline)
    }

    /// Begins a transaction with its first message. Without a message there is no transaction.
    pub(crate) async fn begin_receive(
        session: Session,
        pool: Arc<Pool>,
        queue: &str,
        wait: Duration,
    ) -> Result<Option<(Transaction, Received)>, RequestError> {
        let timeout = TRANSACTION_TIMEOUT_DEFAULT;
        let begin = Some(v1::Begin { timeout_ms: millis(timeout) });
        let ask = v1::Receive { transaction: None, queue: queue.to_owned(), wait_ms: millis(wait), begin };
        let Some(mut wire) = receive::ask_for(&session, ask).await? else { return Ok(None) };
        let begun = wire.begun.take().ok_or_else(|| session.unreadable(Malformed::Missing("begun")))?;
        // From here on a drop rolls the transaction back.
        let mut transaction = Transaction::begun(session, pool, &begun, Instant::now() + timeout)?;
        let received = receive::whole(&transaction.own.session, wire).await?;
        transaction.own.received = Some(received.id);
        Ok(Some((transaction, received)))
    }

    fn begun(
        session: Session,
        pool: Arc<Pool>,
        begun: &v1::Begun,
        deadline: Instant,
    ) -> Result<Transaction, RequestError> {
        let id = begun.gtrid.parse::<GlobalId>().map_err(|error| session.unreadable(Malformed::from(error)))?;
        let own = QueueWork::new(session, id.into(), deadline);
        let (branches, joining, last_sends) = (BTreeMap::new(), None, Vec::new());
        let (commit_request, counts_cuts, is_ended) = (None, false, false);
        Ok(Transaction { own, pool, id, branches, joining, last_sends, commit_request, counts_cuts, is_ended })
    }

    /// The transaction's id. The server's tools show the transaction by this id.
    pub fn id(&self) -> GlobalId {
        self.id
    }

    /// The time that is left until the server rolls the transaction back.
    pub fn time_left(&self) -> Duration {
        self.own.time_left()
    }

    /// Receives the next message of `queue`. Waits for one until the transaction's time is up.
    pub async fn receive(&mut self, queue: &str) -> Result<Received, ReceiveError> {
        self.own.receive(queue).await
    }

    /// Receives the next message of `queue`, if one comes within `wait`. The message is locked until the transaction ends.
    pub async fn receive_within(&mut self, queue: &str, wait: Duration) -> Result<Option<Received>, ReceiveError> {
        self.own.receive_within(queue, wait).await
    }

    /// Sends a message to `queue`. It gets its id now, and can be received when the transaction has committed.
    pub async fn send(&mut self, queue: &str, message: Message) -> Result<MessageId, SendError> {
        let sent = self.own.send_all(Outgoing::of(std::iter::once((queue, message)))).await?;
        send::single(&self.own.session, &sent.ids)
    }

    /// [`Self::send`] with options. A message with a time of delivery begins to wait when the transaction has committed.
    pub async fn send_with(
        &mut self,
        queue: &str,
        message: Message,
        options: SendOptions,
    ) -> Result<MessageId, SendError> {
        let messages = options.in_transaction(&self.own, queue, vec![message]).await;
        let sent = self.own.send_all(messages).await?;
        send::single(&self.own.session, &sent.ids)
    }

    /// Takes back a message that waits for its time in `queue`. It is gone when the transaction commits, together with all other work.
    /// After a rollback it comes as if nothing had happened.
    pub async fn cancel(&mut self, queue: &str, id: MessageId) -> Result<(), SendError> {
        self.own.cancel(queue, id).await
    }

    /// Sends several messages with one request, in their order.
    pub async fn send_batch(&mut self, queue: &str, messages: Vec<Message>) -> Result<Vec<MessageId>, SendError> {
        let sent = self.own.send_all(Outgoing::of(messages.into_iter().map(|message| (queue, message)))).await?;
        Ok(sent.ids)
    }

    /// [`Self::send_batch`] with options.
    pub async fn send_batch_with(
        &mut self,
        queue: &str,
        messages: Vec<Message>,
        options: SendOptions,
    ) -> Result<Vec<MessageId>, SendError> {
        let messages = options.in_transaction(&self.own, queue, messages).await;
        Ok(self.own.send_all(messages).await?.ids)
    }

    /// Receives the message at this place of `queue`, as a peek shows it, and no other. If somebody holds it, the error says at once
    /// who. The order of the queue does not matter.
    pub async fn receive_at(&mut self, queue: &str, place: QueuePosition) -> Result<Received, ReceiveError> {
        self.own.receive_at(queue, place).await
    }

    /// Moves a message that this transaction has received to `queue`, in place of consuming it. It arrives there when the
    /// transaction commits, as a new message with the same id, body and properties, but without a time to be received.
    pub async fn move_to(&mut self, received: &Received, queue: &str) -> Result<(), SendError> {
        self.own.move_received(received, To::Queue(queue.to_owned())).await
    }

    /// Rejects a message that this transaction has received. It becomes a dead letter when the transaction commits, together with
    /// all other work. `error` says why, and is kept with the dead letter.
    pub async fn reject(&mut self, received: &Received, error: &str) -> Result<(), SendError> {
        self.own.move_received(received, To::Rejected(error.to_owned())).await
    }

    /// Sends to `queue` together with the request to commit. That saves the round trip of [`Self::send`]. If the message is
    /// refused, the transaction rolls back and the commit says why.
    pub fn send_with_commit(&mut self, queue: &str, message: Message) {
        self.last_sends.push((queue.to_owned(), message));
    }

    /// The work of this transaction at a registered PostgreSQL database. The first call joins it to the transaction.
    pub async fn postgres(&mut self, name: &str) -> Result<&mut PostgresBranch, EnlistError> {
        self.branch_of(name, "postgres").await
    }

    /// The same for a registered SQLite database. Waits while another transaction of this process writes to it.
    pub async fn sqlite(&mut self, name: &str) -> Result<&mut SqliteBranch, EnlistError> {
        self.branch_of(name, "sqlite").await
    }

    /// The same for a registered MariaDB or MySQL database.
    pub async fn mysql(&mut self, name: &str) -> Result<&mut MysqlBranch, EnlistError> {
        self.branch_of(name, "mysql").await
    }

    /// The same for a database of any kind, with statements that have named parameters. Triggers work with it.
    #[doc(hidden)]
    pub async fn database(&mut self, name: &str) -> Result<&mut dyn DatabaseBranch, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        self.join_database(&name, None, None).await?;
        self.database_begun(&name).await?;
        match self.branches.get_mut(&name) {
            Some(Branch::Database(branch)) => Ok(branch.as_mut()),
            _ => Err(other_kind(name, ResourceKind::Service, "database")),
        }
    }

    /// The queues of another queue manager, which is registered at this transaction's coordinator as a service. The first call
    /// joins it to the transaction.
    pub async fn queues(&mut self, name: &str) -> Result<&mut QueuesBranch, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        if !self.branches.contains_key(&name) {
            self.join_queues(&name).await?;
        }
        match self.branches.get_mut(&name) {
            Some(Branch::Queues(branch)) => Ok(branch),
            Some(Branch::Database(branch)) => Err(other_kind(name, branch.resource().kind, "queues")),
            None => unreachable!("it joined just above"),
        }
    }

    /// Joins the registered database `name` over your own connection. It passes the same checks as the client's connections and
    /// must not be inside a transaction. Do the work with [`Self::postgres`]. You get the connection back when the transaction
    /// ends.
    pub async fn enlist_postgres(
        &mut self,
        name: &str,
        client: tokio_postgres::Client,
    ) -> Result<Lent<tokio_postgres::Client>, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        if self.branches.contains_key(&name) {
            return Err(EnlistError::Joined { resource: name });
        }
        let (give, lent) = Lent::new();
        self.join_database(&name, Some("postgres"), Some(Box::new(LentClient(client, give)))).await?;
        Ok(lent)
    }

    /// The same for SQLite. The client sets the connection's busy timeout and `synchronous`. No other database may be attached to
    /// the connection.
    pub async fn enlist_sqlite(
        &mut self,
        name: &str,
        connection: rusqlite::Connection,
    ) -> Result<Lent<rusqlite::Connection>, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        if self.branches.contains_key(&name) {
            return Err(EnlistError::Joined { resource: name });
        }
        let (give, lent) = Lent::new();
        self.join_database(&name, Some("sqlite"), Some(Box::new(LentConnection(connection, give)))).await?;
        self.database_begun(&name).await?;
        Ok(lent)
    }

    /// The same for MariaDB and MySQL. Settings of the session that Handfast changes are set back at the end.
    pub async fn enlist_mysql(
        &mut self,
        name: &str,
        conn: mysql_async::Conn,
    ) -> Result<Lent<mysql_async::Conn>, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        if self.branches.contains_key(&name) {
            return Err(EnlistError::Joined { resource: name });
        }
        let (give, lent) = Lent::new();
        self.join_database(&name, Some("mysql"), Some(Box::new(LentConn(conn, give)))).await?;
        Ok(lent)
    }

    /// Says that you are done with the queues and that only work at the database `name` is left. The server then writes the
    /// queues' part to disk while the database works, so the transaction takes less time.
    ///
    /// The work at the database may take 30 s, then it is rolled back. A wait for a SQLite file that others write to counts. If
    /// the client is lost, its messages stay locked while the database is away or the file is locked (P11).
    ///
    /// The server writes the queues' part only at the commit if this is the client's first transaction with the database, if the
    /// database prepares (two-phase), or if the transaction has another resource.
    pub async fn delegate(mut self, name: &str) -> Result<Delegated, EnlistError> {
        let database = resource_name(&self.own.session, name)?;
        if self.pool.known(&database).is_some() {
            // The work at the database may begin while the coordinator is asked.
            self.join_database(&database, None, None).await?;
        }
        // The database is known from before and the only resource, so it can join with the request to commit.
        let can_decide = self.joining.as_ref().is_some_and(|last| last.name == database);
        if can_decide
            && self.failure().is_none()
            && let Err(cause) = self.request_commit().await
        {
            self.own.fail(cause);
        }
        Ok(Delegated::new(self, database))
    }

    async fn request_commit(&mut self) -> Result<(), RollbackCause> {
        let session = &self.own.session;
        let messages = last_sends(session, self.id, std::mem::take(&mut self.last_sends)).await?;
        let started = CommitRequest::start(session, self.id, Vec::new(), messages, self.joining.as_deref()).await;
        self.commit_request = Some(started.map_err(SendError::from)?);
        Ok(())
    }

    /// Commits the transaction. From the first poll on, the commit runs by itself: if you drop the future, the commit goes on and
    /// is not rolled back. [`Handfast::outcome`](crate::Handfast::outcome) then tells the result by [`Self::id`].
    pub async fn commit(self) -> CommitOutcome {
        let (ending, in_doubt) = self.end();
        PhaseTwo::with_phase_one(ending, in_doubt).outcome().await
    }

    /// Commits, and returns as soon as the outcome is certain. With a last resource (PostgreSQL in marker mode, SQLite) that is
    /// when the database has committed. The queues follow a moment later. Until then nobody can receive the messages that were
    /// sent, and the received ones stay locked. You can begin the next transaction meanwhile. The server then writes the end of
    /// this one to disk together with the work of the next.
    ///
    /// In three cases others would wait for the queues, so this returns only when all is done: if a database has prepared, if
    /// another queue manager takes part, and while this client reads a queue exclusively.
    ///
    /// If the connection is lost in between, messages that you send next may overtake this transaction. Before your program ends,
    /// wait for [`PhaseTwo::outcome`]. (The Distributed Transaction Coordinator calls this `SYNC_PHASEONE`.)
    ///
    /// # Errors
    /// The transaction is not committed, or not known to be.
    pub async fn commit_phase_one(self) -> Result<PhaseTwo, NotCommitted> {
        let (mut ending, in_doubt) = self.end();
        let (decided, is_decided) = oneshot::channel();
        ending.decided = Some(decided);
        let phase_two = PhaseTwo::with_phase_one(ending, in_doubt);
        match is_decided.await {
            Ok(()) => Ok(phase_two),
            // The outcome was not known ahead of the queues' part: wait for all of it.
            Err(_) => phase_two.ended().await,
        }
    }

    /// Rolls back. `blame` says whether the received messages caused the failure, which counts as a failed attempt (P22). Returns
    /// the blame that the server was told: none if the database itself was at fault, or is no longer the registered one.
    ///
    /// After an error the server may not have heard of the rollback, but the transaction is rolled back in any case.
    pub async fn rollback(self, blame: Blame) -> Result<Blame, RequestError> {
        let (ending, in_doubt) = self.end();
        match in_doubt.runtime().spawn(ending.roll_back(blame)).await {
            Ok(result) => result,
            // The runtime is shutting down.
            Err(_) => Ok(Blame::None),
        }
    }

    /// Whether the received messages caused the first failure in this transaction (P22). A drop reports this blame.
    pub fn blame(&self) -> Blame {
        self.failure().map(|failure| failure.blame).unwrap_or_default()
    }

    /// Says that the database has already cut off the same work once (`statement_timeout`), or did not end such a transaction. If
    /// that happens again, the received messages are to blame (P22).
    pub fn count_cuts(&mut self) {
        self.counts_cuts = true;
    }

    fn end(mut self) -> (Ending, InDoubt) {
        let in_doubt = InDoubt::new(self.own.session.clone(), self.id);
        (self.ending(), in_doubt)
    }

    fn ending(&mut self) -> Ending {
        self.is_ended = true;
        let failure = self.failure();
        let branches = std::mem::take(&mut self.branches).into_iter().collect();
        Ending {
            session: self.own.session.clone(),
            pool: Arc::clone(&self.pool),
            id: self.id,
            branches,
            joining: self.joining.take(),
            sends: std::mem::take(&mut self.last_sends),
            failure,
            counts_cuts: self.counts_cuts,
            request: self.commit_request.take(),
            decided: None,
        }
    }

    /// The first failure of this transaction or of a branch.
    fn failure(&self) -> Option<BranchFailure> {
        self.own.failure().or_else(|| self.branches.values().find_map(Branch::failure))
    }
}

fn resource_name(session: &Session, name: &str) -> Result<ResourceName, RequestError> {
    ResourceName::new(name).map_err(|error| session.unreadable(Malformed::from(error)))
}
