//! Tells a handler that its worker stops, and decides when it is cancelled.

use std::ptr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::error::Verdict;
use super::progress::Progress;
use crate::InDoubt;
use crate::commit::AppliedBlame;
use crate::limits::{LOSS_CHECK_EVERY, UNCONFIRMED_MAX};
use crate::session::Session;

/// The state that a consumer shares with the transaction which it runs.
#[derive(Debug)]
pub(crate) struct Signals {
    progress: watch::Receiver<Progress>,
    /// Whether the transaction follows its database, as after `within`.
    follows_database: AtomicBool,
    /// Whether the messages of a failed commit wait, as for a missing queue.
    is_delayed: AtomicBool,
    /// Whether a commit has lost against concurrent work.
    is_conflict: AtomicBool,
    /// The addresses of the application's connections that the transaction has joined or follows.
    connections: Mutex<Vec<usize>>,
}

tokio::task_local! {
    /// Set while a handler runs.
    pub(crate) static HANDLING: Arc<Signals>;
}

impl Signals {
    pub(super) fn new(progress: watch::Receiver<Progress>) -> Signals {
        let [follows_database, is_delayed, is_conflict] = Default::default();
        Signals { progress, follows_database, is_delayed, is_conflict, connections: Mutex::default() }
    }

    pub fn is_stopping(&self) -> bool {
        self.progress.borrow().is_stopping
    }

    pub fn note_connection<D: ?Sized>(&self, connection: &D) {
        self.connections().push(ptr::from_ref(connection).addr());
    }

    /// Whether the handler's transaction runs on this very connection.
    pub fn has_connection<D: ?Sized>(&self, connection: &D) -> bool {
        self.connections().contains(&ptr::from_ref(connection).addr())
    }

    fn connections(&self) -> MutexGuard<'_, Vec<usize>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note_within(&self) {
        self.follows_database.store(true, Ordering::Relaxed);
    }

    /// Returns whether the last transaction has followed its database, and forgets its connections.
    pub(super) fn take_within(&self) -> bool {
        self.connections().clear();
        self.follows_database.swap(false, Ordering::Relaxed)
    }

    pub fn note_verdict(&self, applied: &AppliedBlame) {
        self.is_delayed.store(applied.is_delayed, Ordering::Relaxed);
        self.is_conflict.store(applied.is_conflict, Ordering::Relaxed);
    }

    pub(super) fn take_conflict(&self) -> bool {
        self.is_conflict.swap(false, Ordering::Relaxed)
    }

    pub(super) fn take_delay(&self) -> bool {
        self.is_delayed.swap(false, Ordering::Relaxed)
    }

    /// Completes when the handler has lost its messages, or the grace period of a stop ends.
    /// `home` holds the messages, if the coordinator does not.
    pub(super) async fn cancelled(&self, transaction: &InDoubt, home: Option<Session>) -> Verdict {
        let (mut progress, connection) = (self.progress.clone(), home.as_ref().map(Session::generation));
        let has_left_home = || home.as_ref().map(Session::generation) != connection;
        let ask = || async { if has_left_home() { Some(true) } else { Box::pin(transaction.is_lost()).await.ok() } };
        let why = tokio::select! {
            () = lost(ask) => "the handler was cancelled, because its transaction has ended",
            _ = progress.wait_for(|progress| progress.is_grace_over) => "the handler was cancelled by a stop",
        };
        Verdict::Cancelled(why)
    }
}

/// `ask` returns whether the transaction is lost, or `None` if its request has failed.
async fn lost<F: Future<Output = Option<bool>>>(ask: impl Fn() -> F) {
    let answer = || async {
        loop {
            match ask().await {
                Some(is_lost) => return is_lost,
                None => sleep(LOSS_CHECK_EVERY).await,
            }
        }
    };
    loop {
        sleep(LOSS_CHECK_EVERY).await;
        let is_lost = tokio::select! {
            biased;
            is_lost = answer() => is_lost,
            () = sleep_while_running(UNCONFIRMED_MAX) => true,
        };
        if is_lost {
            return;
        }
    }
}

/// A blocked task or a suspended process cannot read a response, so such a period counts as one second at most.
async fn sleep_while_running(duration: Duration) {
    for _ in 0..duration.as_secs() {
        sleep(Duration::from_secs(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::task::yield_now;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_handler_that_blocks_before_or_during_a_poll_keeps_its_message() {
        for seconds in [4, 17, 21, 60] {
            let mut lost = pin!(lost(|| yield_now().then(|()| yield_now()).map(|()| Some(false))));
            for _ in 0..50 {
                assert_eq!(lost.as_mut().now_or_never(), None, "blocks of {seconds} s");
                sleep(Duration::from_secs(seconds)).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_is_lost_within_30_seconds_unless_the_server_confirms_it() {
        let limit = Duration::from_secs(30);
        assert!(timeout(limit, lost(pending)).await.is_ok());
        for (answer, is_lost) in [(None, true), (Some(true), true), (Some(false), false)] {
            assert_eq!(timeout(limit, lost(|| ready(answer))).await.is_ok(), is_lost, "{answer:?}");
        }
    }
}
