//! The work of a transaction at the queues of another queue manager, which takes part as a resource.
//!
//! The client starts the branch there under an xid from the coordinator, works in it, and ends it before the commit. From then on
//! the coordinator prepares and commits the branch without this client.

use std::time::Duration;

use handfast_db::{BranchFailure, RollbackCause, Secrets, service_key};
use handfast_protocol::{MessageId, Resource, Xid};
use handfast_wire::v1;
use handfast_wire::v1::move_message::To;
use tokio::time::Instant;
use uuid::Uuid;

use crate::enlist::EnlistError;
use crate::message::{Message, Received};
use crate::pool::Pool;
use crate::position::QueuePosition;
use crate::queue_work::QueueWork;
use crate::receive::{ReceiveError, millis};
use crate::send::{self, Outgoing, SendError};
use crate::send_options::SendOptions;
use crate::session::{Ask, EntryKey, Session, expect_answer};

/// The queues of one registered queue manager, inside a transaction.
#[derive(Debug)]
pub struct QueuesBranch {
    work: QueueWork,
    xid: v1::Xid,
}

impl QueuesBranch {
    /// Starts the branch, and checks that the connection leads to the registered queue manager (P3).
    pub(crate) async fn start(
        pool: &Pool,
        resource: &Resource,
        xid: &Xid,
        deadline: Instant,
    ) -> Result<QueuesBranch, EnlistError> {
        let unreachable = |cause| EnlistError::QueueManager { resource: resource.name.clone(), cause };
        let session = match pool.queue_manager(&resource.address) {
            Some(session) => session,
            None => {
                let key = service_key(&Secrets::from_environment(), &resource.name, &resource.address).await;
                let key = key.map_err(|error| EnlistError::Withheld {
                    resource: resource.name.clone(),
                    reason: error.to_string(),
                })?;
                let key = key.and_then(|key| EntryKey::new(std::str::from_utf8(key.as_bytes()).ok()?));
                let session = Session::connect(&resource.address, key).await.map_err(unreachable)?;
                pool.keep_queue_manager(&resource.address, &session);
                session
            }
        };
        let connection = session.connection().await?;
        let found = Uuid::from_slice(&connection.manager_id).ok();
        if found != Some(resource.id) {
            let (resource, expected) = (resource.name.clone(), resource.id);
            return Err(EnlistError::WrongQueueManager { resource, expected, found });
        }
        let timeout_ms = millis(deadline.saturating_duration_since(Instant::now()));
        let xid = v1::Xid::from(xid);
        let start = Ask::BranchStart(v1::BranchStart { xid: Some(xid.clone()), timeout_ms });
        // The branch starts on the connection that was checked. Later requests over another connection do not find it.
        let answer = session.start_ask(start, Some(connection.generation)).await?.await?;
        expect_answer!(session, answer, Done, "branch start")?;
        let transaction = v1::Transaction { name: Some(v1::transaction::Name::Xid(xid.clone())) };
        Ok(QueuesBranch { work: QueueWork::new(session, transaction, deadline), xid })
    }

    /// Receives the next message of `queue`. Waits for one until the transaction's time is up.
    pub async fn receive(&mut self, queue: &str) -> Result<Received, ReceiveError> {
        self.work.receive(queue).await
    }

    /// Receives the next message of `queue`, if one comes within `wait`. The message is locked until the transaction ends.
    pub async fn receive_within(&mut self, queue: &str, wait: Duration) -> Result<Option<Received>, ReceiveError> {
        self.work.receive_within(queue, wait).await
    }

    /// Sends a message to `queue`. It gets its id now, and can be received when the transaction has committed.
    pub async fn send(&mut self, queue: &str, message: Message) -> Result<MessageId, SendError> {
        let sent = self.work.send_all(Outgoing::of(std::iter::once((queue, message)))).await?;
        send::single(&self.work.session, &sent.ids)
    }

    /// [`Self::send`] with options. A message with a time of delivery begins to wait when the transaction has committed.
    pub async fn send_with(
        &mut self,
        queue: &str,
        message: Message,
        options: SendOptions,
    ) -> Result<MessageId, SendError> {
        let messages = options.in_transaction(&self.work, queue, vec![message]).await;
        let sent = self.work.send_all(messages).await?;
        send::single(&self.work.session, &sent.ids)
    }

    /// Takes back a message that waits for its time in `queue`. It is gone when the transaction commits, together with all other work.
    /// After a rollback it comes as if nothing had happened.
    pub async fn cancel(&mut self, queue: &str, id: MessageId) -> Result<(), SendError> {
        self.work.cancel(queue, id).await
    }

    /// Sends several messages with one request, in their order.
    pub async fn send_batch(&mut self, queue: &str, messages: Vec<Message>) -> Result<Vec<MessageId>, SendError> {
        let sent = self.work.send_all(Outgoing::of(messages.into_iter().map(|message| (queue, message)))).await?;
        Ok(sent.ids)
    }

    /// Receives the message at this place of `queue`, as a peek shows it, and no other. If somebody holds it, the error says at once
    /// who. The order of the queue does not matter.
    pub async fn receive_at(&mut self, queue: &str, place: QueuePosition) -> Result<Received, ReceiveError> {
        self.work.receive_at(queue, place).await
    }

    /// Moves a message that this transaction has received to `queue`, in place of consuming it. It arrives there when the
    /// transaction commits, as a new message with the same id, body and properties, but without a time to be received.
    pub async fn move_to(&mut self, received: &Received, queue: &str) -> Result<(), SendError> {
        self.work.move_received(received, To::Queue(queue.to_owned())).await
    }

    /// Rejects a message that this transaction has received. It becomes a dead letter when the transaction commits, together with
    /// all other work. `error` says why, and is kept with the dead letter.
    pub async fn reject(&mut self, received: &Received, error: &str) -> Result<(), SendError> {
        self.work.move_received(received, To::Rejected(error.to_owned())).await
    }

    pub(crate) fn work(&self) -> &QueueWork {
        &self.work
    }

    pub(crate) fn failure(&self) -> Option<BranchFailure> {
        self.work.failure()
    }

    /// Ends the work (`xa_end`). From now on the branch waits for its coordinator, even if this client is lost.
    pub(crate) async fn end(self) -> Result<QueuesBranch, BranchFailure> {
        let ask = Ask::BranchEnd(v1::BranchEnd { xid: Some(self.xid.clone()) });
        match self.work.session.ask(ask).await {
            Ok(_) => Ok(self),
            Err(error) => Err(BranchFailure::blameless(RollbackCause::Server { reason: error.to_string() })),
        }
    }

    /// Rolls the branch back with its blame. The coordinator rolls it back as well, but without a blame.
    pub(crate) async fn roll_back(self, blame: v1::Blame) {
        if let Err(error) = self.work.session.ask(self.rollback_of(blame)).await {
            tracing::debug!(server = %self.work.session.server(), %error, "rollback not acknowledged");
        }
    }

    /// The same for callers that cannot wait.
    pub(crate) fn abandon(&self, blame: v1::Blame) {
        self.work.session.tell(self.rollback_of(blame));
    }

    fn rollback_of(&self, blame: v1::Blame) -> Ask {
        Ask::BranchRollback(v1::BranchRollback { xid: Some(self.xid.clone()), blame: Some(blame) })
    }
}
