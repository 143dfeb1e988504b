//! A connection that the application lent to a transaction, and gets back when the transaction has ended.

use tokio::sync::oneshot;

/// Gives the connection back. Until then only the transaction uses it, so that nothing comes between its marker row and its
/// commit.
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

    /// Waits for the end of the transaction. `None` if the connection was closed: it broke, or the outcome of its commit is
    /// uncertain (P21).
    pub async fn back(self) -> Option<T> {
        self.back.await.ok()
    }
}
