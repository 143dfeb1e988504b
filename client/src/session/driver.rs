//! The session task, which connects on demand.
//!
//! - While connected, `Link::serve` handles commands. If the connection is lost, requests in flight fail with `Lost`.
//! - While disconnected, the next command reconnects after an exponential backoff. If that fails, all waiting requests
//!   fail with `Unreachable`. Requests are never retried here, because only the caller knows whether that is safe.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::error::RequestError;
use crate::limits::{FAILOVER_PAUSE, RECONNECT_PAUSE_MAX, RECONNECT_PAUSE_MIN};
use crate::session::link::Served;
use crate::session::servers::{Servers, is_unavailable};
use crate::session::{Order, Shared};

pub async fn run(mut servers: Servers, shared: Arc<Shared>, mut orders: mpsc::Receiver<Order>) {
    let mut generation = 0;
    let mut next_attempt = Instant::now();
    let mut pause = RECONNECT_PAUSE_MIN;
    while let Some(order) = orders.recv().await {
        if let Order::Tell { .. } = order {
            continue; // It would end something on a connection that has ended itself.
        }
        tokio::time::sleep_until(next_attempt).await;
        let is_failover = match servers.connect(&shared, generation + 1).await {
            Ok(link) => {
                generation += 1;
                pause = RECONNECT_PAUSE_MIN;
                shared.is_cluster.store(servers.is_cluster(), Ordering::Relaxed);
                shared.generation.store(generation, Ordering::Release);
                match link.serve(order, &mut orders, &shared).await {
                    Served::Finished => return,
                    Served::Lost => servers.note_loss(),
                }
                servers.is_cluster()
            }
            Err(error) => {
                tracing::debug!(server = %shared.server, %error, "no connection");
                refuse_waiting(order, &mut orders, &error);
                pause = RECONNECT_PAUSE_MAX.min(pause * 2);
                // A member without a leader paces its clients by holding their requests.
                servers.is_cluster() && is_unavailable(&error)
            }
        };
        next_attempt = Instant::now() + if is_failover { FAILOVER_PAUSE } else { spread(pause) };
    }
}

/// Tells everyone who waited for this attempt how it ended. All orders are taken before the first caller is woken, so
/// that its retry waits for the next attempt.
fn refuse_waiting(first: Order, orders: &mut mpsc::Receiver<Order>, error: &RequestError) {
    let mut waiting = vec![first];
    waiting.extend(std::iter::from_fn(|| orders.try_recv().ok()));
    for order in waiting {
        order.fail(error);
    }
}

/// Adds jitter derived from the process id (50 to 100 % of the delay), so that clients do not all reconnect at once.
fn spread(pause: Duration) -> Duration {
    let part = u32::from(std::process::id().to_le_bytes()[0]);
    pause / 2 + pause * part / 512
}

impl Order {
    /// Tells the caller, if it waits for an answer.
    pub(super) fn fail(self, error: &RequestError) {
        match self {
            // A receiver that is gone needs no answer.
            Order::Ask { reply, .. } => drop(reply.send(Err(error.clone()))),
            Order::Connection { reply } => drop(reply.send(Err(error.clone()))),
            Order::Tell { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Wake, Waker};

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;
    use crate::error::Cause;

    /// A caller whose thread sends its retry as soon as it is woken.
    struct Retrying(mpsc::Sender<Order>);

    impl Wake for Retrying {
        fn wake(self: Arc<Self>) {
            self.0.try_send(Order::Connection { reply: oneshot::channel().0 }).unwrap();
        }
    }

    #[test]
    fn a_retry_does_not_get_the_error_of_the_attempt_before_it() {
        let (sender, mut orders) = mpsc::channel(4);
        let waker = Waker::from(Arc::new(Retrying(sender.clone())));
        let mut answers = Vec::new();
        for _ in 0..2 {
            let (reply, mut answer) = oneshot::channel();
            sender.try_send(Order::Connection { reply }).unwrap();
            assert!(answer.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
            answers.push(answer);
        }
        let error = RequestError::Unreachable { server: "test".into(), cause: Cause::TimedOut };
        refuse_waiting(orders.try_recv().unwrap(), &mut orders, &error);
        assert!(answers.iter_mut().all(|answer| matches!(answer.try_recv(), Ok(Err(_)))));
        assert_eq!(orders.len(), 2, "the retries wait for the next attempt");
    }
}
