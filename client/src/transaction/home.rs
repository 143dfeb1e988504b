//! A worker's transaction whose messages come from another queue manager than its coordinator.

use std::sync::Arc;

use handfast_wire::v1;

use super::{Transaction, resource_name};
use crate::branch::Branch;
use crate::branch::queue_work::QueueWork;
use crate::limits::TRANSACTION_TIMEOUT_DEFAULT;
use crate::pool::Pool;
use crate::send::SendError;
use crate::session::Session;
use crate::{EnlistError, ReceiveError, ReceiveOptions, Received, RequestError};

/// Why a worker could not receive at another queue manager.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HomeError {
    #[error(transparent)]
    Enlist(#[from] EnlistError),
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl Transaction {
    /// Like [`Handfast::begin_receive_or_why`](crate::Handfast::begin_receive_or_why), at the registered queue manager
    /// `home`. A branch needs its transaction before it can wait, so the wait is added to the timeout.
    pub(crate) async fn begin_receive_at(
        session: Session,
        pool: Arc<Pool>,
        (home, queue): (&str, &str),
        mut options: ReceiveOptions,
    ) -> Result<Result<(Transaction, Vec<Received>), v1::NoMessage>, HomeError> {
        let timeout = options.timeout.take().unwrap_or(TRANSACTION_TIMEOUT_DEFAULT) + options.wait;
        let mut tx = Transaction::begin(session, pool, timeout).await?;
        tx.queues(home).await?;
        tx.home = Some(resource_name(&tx.own.session, home)?);
        let messages = tx.receive_with(queue, options).await?;
        Ok(if messages.is_empty() { Err(std::mem::take(&mut tx.work().no_message)) } else { Ok((tx, messages)) })
    }

    /// The work to which the transaction's own sends and receives belong.
    pub(super) fn work(&mut self) -> &mut QueueWork {
        match self.home.as_ref().and_then(|home| self.branches.get_mut(home)) {
            Some(Branch::Queues(branch)) => &mut branch.work,
            _ => &mut self.own,
        }
    }

    /// The session that holds the received messages, unless that is the coordinator's.
    pub(crate) fn home_session(&mut self) -> Option<Session> {
        self.home.is_some().then(|| self.work().session.clone())
    }

    /// Sends the messages of [`Self::send_with_commit`] without waiting for the commit.
    pub(crate) async fn send_last_now(&mut self) -> Result<(), SendError> {
        let sends = self.take_last_sends();
        if sends.is_empty() {
            return Ok(());
        }
        let work = self.work();
        let last = sends.into_outgoing();
        work.send_all(last).await.map(drop)
    }
}
