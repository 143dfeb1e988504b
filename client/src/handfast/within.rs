//! The client's calls for transactions whose database the application commits (P127).

use futures_util::future::BoxFuture;
use handfast_db::RollbackCause;
use handfast_protocol::GlobalId;
use handfast_wire::v1;

use crate::error::{HandlerError, RefusalCode, RequestError};
use crate::handfast::Handfast;
use crate::session::Ask;
use crate::transaction::within::scope::WithinScope;
use crate::transaction::within::{SqlError, WithinError};
use crate::worker::signals::HANDLING;

const NOT_JOINED: &str = "the handler has not joined this connection, so its rows would commit apart from its message; \
                          use the one that tx.join returns, and tx.send";

impl Handfast {
    /// Begins a transaction, and calls [`Transaction::within`](crate::Transaction::within). Its messages are sent if the database's transaction
    /// commits.
    ///
    /// It fails in a handler that has not joined `database`, because those rows would repeat with the message. A long job
    /// that wants this calls [`Self::begin`] and `within` on its result.
    pub async fn within<D: ?Sized, T: 'static, E: Into<SqlError> + 'static, R>(
        &self,
        resource: &str,
        database: &mut D,
        execute: impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>> + Send,
        work: impl AsyncFnOnce(&mut WithinScope<'_, D>) -> Result<R, HandlerError>,
    ) -> Result<R, WithinError> {
        if HANDLING.try_with(|signals| !signals.has_connection(&*database)).unwrap_or(false) {
            return Err(WithinError::RollbackOnly(RollbackCause::OtherRole { text: NOT_JOINED }));
        }
        self.begin().await?.within(resource, database, execute, work).await
    }

    /// Whether a database's commit has decided this transaction, which must have ended. Used by the HTTP API.
    #[doc(hidden)]
    pub async fn was_delegated(&self, id: GlobalId) -> Result<bool, RequestError> {
        // The server refuses a report on any other transaction (P5).
        let report = v1::ReportOutcome { gtrid: id.to_string(), committed: false, ahead: false, blame: None };
        match self.session.send_request(Ask::ReportOutcome(report)).await {
            Err(error) if matches!(error.code(), Some(RefusalCode::TransactionNotActive | RefusalCode::Invalid)) => {
                Ok(false)
            }
            answer => answer.map(|_| true),
        }
    }
}
