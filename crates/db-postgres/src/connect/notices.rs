//! Runs a connection and watches its notices. If a commit's wait for synchronous standbys is cancelled, PostgreSQL
//! reports success, and only a warning says that the standbys may lack the commit (P124).

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_postgres::{AsyncMessage, Connection, Error};

/// The routine that sends the warning. Its text depends on `lc_messages`, and its SQLSTATE is that of any warning.
const WAIT_ROUTINE: &str = "SyncRepWaitForLSN";

#[derive(Debug, Clone, Default)]
pub struct Notices(Arc<AtomicBool>);

impl Notices {
    /// Whether a commit of this connection has ended without its standbys. The driver yields a notice before it reads
    /// the next message, so this is known when the commit returns.
    pub fn was_wait_cancelled(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(super) async fn watch<S, T>(self, mut connection: Connection<S, T>) -> Result<(), Error>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        T: AsyncRead + AsyncWrite + Unpin,
    {
        while let Some(message) = poll_fn(|cx| connection.poll_message(cx)).await {
            if let AsyncMessage::Notice(notice) = message? {
                tracing::debug!(severity = notice.severity(), text = ?notice.message(), "notice from PostgreSQL");
                self.0.fetch_or(notice.routine() == Some(WAIT_ROUTINE), Ordering::Release);
            }
        }
        Ok(())
    }
}
