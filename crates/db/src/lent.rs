//! Returns a connection to the application that lent it to a transaction.

use tokio::sync::oneshot;

/// A handle that returns a lent connection when its transaction ends. Until then the transaction has exclusive use of
/// the connection, so that no other statement can run between the marker row and the commit.
#[derive(Debug)]
#[must_use = "`Lent::back` returns the connection"]
pub struct Lent<T> {
    back: oneshot::Receiver<T>,
}

impl<T> Lent<T> {
    pub fn new() -> (oneshot::Sender<T>, Lent<T>) {
        let (give, back) = oneshot::channel();
        (give, Lent { back })
    }

    /// Waits for the transaction to end. Returns `None` if the connection was closed because it broke or because the
    /// outcome of its commit is unknown.
    pub async fn back(self) -> Option<T> {
        self.back.await.ok()
    }
}
