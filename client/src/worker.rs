//! Runs a function for each message of a queue, in a transaction.
//!
//! ```no_run
//! use handfast_client::worker::{Handler, HandlerResult, Worker};
//! use handfast_client::{Handfast, Message, Received, Transaction};
//!
//! async fn ship(tx: &mut Transaction, order: &Received) -> HandlerResult {
//!     tx.send("shipments", Message::text(order.text()?)).await?;
//!     Ok(())
//! }
//!
//! # async fn run(hf: Handfast) -> HandlerResult {
//! Worker::new(&hf).handler(Handler::from_fn("orders", ship).concurrency(4)).run().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The worker logs each failure with `tracing`.

mod attempt;
mod calls;
mod consumer;
#[cfg(feature = "testing")]
pub(crate) mod drain;
mod error;
mod function;
mod handler;
mod hook;
mod policy;
mod progress;
mod running;
pub(crate) mod signals;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::consumer::Consumer;
pub use self::error::{Reject, RetryAfter, WorkerError};
#[doc(hidden)]
pub use self::function::SendFn;
pub use self::handler::Handler;
use self::hook::Hook;
pub use self::hook::Next;
use self::policy::GroupSize;
use self::progress::Progress;
pub use self::progress::Summary;
use self::running::Running;
use self::signals::Signals;
pub use crate::error::{HandlerError, HandlerResult};
use crate::{Handfast, Received};

/// A set of handlers. Dropping the future of a running worker cancels its handlers, and rolls their transactions back.
#[derive(Debug, Clone)]
#[must_use = "a worker does nothing until it runs"]
pub struct Worker {
    handfast: Handfast,
    handlers: Vec<Arc<Handler>>,
    hooks: Vec<Hook>,
    grace: Duration,
    /// `TestServer::drain` runs one task for each handler, and itself ends the delays that hold up messages.
    is_drain: bool,
}

impl Worker {
    pub fn new(handfast: &Handfast) -> Worker {
        let (grace, is_drain) = (Duration::MAX, false);
        Worker { handfast: handfast.clone(), handlers: Vec::new(), hooks: Vec::new(), grace, is_drain }
    }

    /// Adds a handler. A queue can have several only if their selectors differ.
    pub fn handler(mut self, handler: Handler) -> Worker {
        self.handlers.push(Arc::new(handler));
        self
    }

    /// Runs an `async fn` or an `async` closure around each call, for logging, tenants and error reports. It must await
    /// [`Next`], whose result it cannot change. A worker has at most one hook.
    pub fn around_fn<F>(self, hook: F) -> Worker
    where
        F: for<'a> AsyncFnOnce(&'a [Received], Next<'a>) -> HandlerResult + Clone + Send + Sync + 'static,
        F: for<'a> SendFn<(&'a [Received], Next<'a>), HandlerResult>,
    {
        self.around(move |messages, next| Box::pin(SendFn::call(hook.clone(), (messages, next))))
    }

    fn around<F>(mut self, hook: F) -> Worker
    where
        F: for<'a> Fn(&'a [Received], Next<'a>) -> BoxFuture<'a, HandlerResult> + Send + Sync + 'static,
    {
        self.hooks.push(Hook(Arc::new(hook)));
        self
    }

    /// Limits how long a stop lets the handlers finish. Their futures are then dropped, and their messages return
    /// without a counted failure. By default, only their timeouts limit it.
    pub fn grace(self, grace: Duration) -> Worker {
        Worker { grace, ..self }
    }

    /// Runs until SIGTERM or Ctrl-C, and lets the handlers finish. A second signal cancels them.
    ///
    /// These signals no longer end the process afterwards. If it has other work, use [`Self::run_until`].
    pub async fn run(&self) -> Result<(), WorkerError> {
        let listen = || stop_signals().map_err(WorkerError::Signal);
        let (first, second) = (listen()?.take(1), listen()?.take(2));
        tokio::select! {
            result = self.run_until(first.count()) => result,
            _ = second.count() => Ok(()),
        }
    }

    /// Runs until `stop` completes, and lets the handlers finish. It waits out any outage.
    pub async fn run_until(&self, stop: impl Future) -> Result<(), WorkerError> {
        self.supervise(false, stop).await.map(drop)
    }

    /// Runs until no handler finds a message, for tests and batch jobs. It waits for a retry only if other messages
    /// wait behind it, and not for messages that other consumers have locked. It fails with [`WorkerError::Outage`]
    /// instead of waiting for an outage to end, and if a message has been held up for two minutes.
    pub async fn run_until_empty(&self) -> Result<Summary, WorkerError> {
        self.supervise(true, std::future::pending::<()>()).await
    }

    async fn supervise(&self, until_empty: bool, stop: impl Future) -> Result<Summary, WorkerError> {
        self.validate()?;
        let tasks = |handler: &Arc<Handler>| if self.is_drain { 1 } else { handler.concurrency };
        let count = self.handlers.iter().map(tasks).sum();
        let progress = watch::Sender::new(Progress::new(count));
        let (mut consumers, running) = (JoinSet::new(), Running::default());
        let sized = self.handlers.iter().map(|handler| (handler, GroupSize::of(handler).map(watch::Sender::new)));
        for (handler, size) in sized.flat_map(|(handler, size)| std::iter::repeat_n((handler, size), tasks(handler))) {
            let consumer = Consumer {
                number: consumers.len(),
                handfast: self.handfast.clone(),
                handler: Arc::clone(handler),
                size,
                progress: progress.clone(),
                until_empty,
                is_drain: self.is_drain,
                queue: handler.queue.as_str().into(),
                hook: self.hooks.first().cloned(),
                running: running.clone(),
                signals: Arc::new(Signals::new(progress.subscribe())),
            };
            consumers.spawn(consumer.run());
        }
        let (mut stop, mut is_stopping, mut result) = (pin!(stop), false, Ok(()));
        let mut grace = pin!(async {
            tokio::time::sleep(self.grace).await;
            progress.send_modify(|progress| progress.is_grace_over = true);
            std::future::pending::<()>().await;
        });
        loop {
            tokio::select! {
                _ = &mut stop, if !is_stopping => {}
                () = &mut grace, if is_stopping => {}
                error = running.overrun() => return Err(error),
                ended = consumers.join_next() => match ended {
                    Some(Ok(ended)) => result = result.and(ended),
                    Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    // A task is cancelled only when the runtime shuts down.
                    Some(Err(_)) | None => return result.map(|()| progress.borrow().summary.clone()),
                },
            }
            is_stopping = true;
            progress.send_modify(|progress| progress.is_stopping = true);
        }
    }

    fn validate(&self) -> Result<(), WorkerError> {
        if self.hooks.len() > 1 {
            return Err(WorkerError::SeveralHooks);
        }
        let mut taken = BTreeSet::new();
        for handler in &self.handlers {
            let invalid = |reason| WorkerError::Handler { queue: handler.queue.clone(), reason };
            handler.validate().map_err(invalid)?;
            let selector = handler.receive.selector.as_ref().map(ToString::to_string);
            if !taken.insert((&handler.server, &handler.queue, selector)) {
                return Err(invalid("the queue has a handler already".to_owned()));
            }
        }
        if taken.is_empty() { Err(WorkerError::NoHandler) } else { Ok(()) }
    }
}

#[cfg(unix)]
fn stop_signals() -> std::io::Result<impl Stream<Item = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let listen = |kind| signal(kind).map(|mut signal| stream::poll_fn(move |cx| signal.poll_recv(cx)));
    Ok(stream::select(listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?))
}

#[cfg(windows)]
fn stop_signals() -> std::io::Result<impl Stream<Item = ()>> {
    tokio::signal::windows::ctrl_c().map(|mut signal| stream::poll_fn(move |cx| signal.poll_recv(cx)))
}
