//! One transaction in several processes: its owner exports tokens, with which dependents join and finish (P106).

use std::sync::Arc;
use std::time::Duration;

use handfast_wire::v1;
use tokio::time::Instant;

use super::Transaction;
use crate::commit::finish::FinishError;
use crate::commit::role::Role;
use crate::error::{Cause, RequestError};
use crate::pool::Pool;
use crate::receive::options::invalid;
use crate::session::{Ask, Session, expect_response};

impl Transaction {
    pub(crate) async fn join_with(session: Session, pool: Arc<Pool>, token: &str) -> Result<Transaction, RequestError> {
        let asked_at = Instant::now();
        let ask = Ask::JoinTransaction(v1::JoinTransaction { token: token.trim().to_owned() });
        let answer = session.send_request(ask).await?;
        let joined = expect_response!(session, answer, JoinedTransaction, "join transaction")?;
        let deadline = asked_at + Duration::from_millis(joined.remaining_ms);
        let mut transaction = Transaction::begun(session, pool, &joined.gtrid, deadline)?;
        transaction.role = Role::Dependent(joined.dependent);
        Ok(transaction)
    }

    /// Returns a token with which one other process can join this transaction, once. See
    /// [`Handfast::join_transaction`](crate::Handfast::join_transaction).
    ///
    /// The commit rolls back unless the dependent of every token has finished, so export a token only for a call that
    /// you make, and wait for that call. A dependent can export too. A transaction has at most 16 tokens.
    pub async fn export(&mut self) -> Result<String, RequestError> {
        self.own.refuse_in_group().map_err(invalid)?;
        if self.role == Role::Alone {
            self.role = Role::Owner;
        }
        let session = &self.own.session;
        let ask = Ask::ExportTransaction(v1::ExportTransaction { gtrid: self.id.to_string() });
        let answer = session.send_request(ask).await?;
        Ok(expect_response!(session, answer, Exported, "export transaction")?.token)
    }

    /// Returns this client's number among the dependents of the transaction, or `None` if it is the owner.
    pub fn dependent(&self) -> Option<u32> {
        Some(self.role.number()).filter(|number| *number > 0)
    }

    /// Ends a dependent's work: prepares its databases, and lets the owner commit. The work takes effect only with that
    /// commit, and its locks are held until then.
    ///
    /// Once polled, this runs to completion even if the future is dropped. Called by the owner, it rolls back.
    pub async fn finish(self) -> Result<(), FinishError> {
        let server = Arc::clone(self.own.session.server());
        let (ending, in_doubt) = self.end();
        let ended = FinishError::Unknown(RequestError::Lost { server, cause: Cause::RuntimeEnded });
        in_doubt.runtime().spawn(ending.finish()).await.unwrap_or(Err(ended))
    }
}
