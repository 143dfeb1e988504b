//! One task of a worker: it runs one transaction after another, and backs off during an outage.

use std::sync::Arc;
use std::time::Duration;

use handfast_protocol::{Blame, GlobalId, MessageId, shell_word};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::attempt::{Call, roll_back};
use super::error::Verdict;
use super::hook::Hook;
use super::policy::{Action, Ending, GroupSize, Work, next_action, next_group_size};
use super::progress::{Attempt, HeldUp, Progress};
use super::running::Running;
use super::signals::Signals;
use super::{Handler, WorkerError};
use crate::limits::{
    HANDLER_GRACE, HELD_UP_UNTIL_EMPTY_MAX, UNDECIDED_AWAITED_FOR, WORKER_WAIT, WORKER_WAIT_AFTER_DELAY,
    WORKER_WAIT_UNTIL_EMPTY,
};
use crate::transaction::home::HomeError;
use crate::{EnlistError, Handfast, KnownOutcome, ReceiveError, Received, RefusalCode, Transaction};

pub(super) struct Consumer {
    pub number: usize,
    pub handfast: Handfast,
    pub handler: Arc<Handler>,
    pub size: Option<watch::Sender<GroupSize>>,
    pub progress: watch::Sender<Progress>,
    pub until_empty: bool,
    pub is_drain: bool,
    pub queue: Arc<str>,
    pub hook: Option<Hook>,
    pub running: Running,
    pub signals: Arc<Signals>,
}

struct Unsettled {
    id: GlobalId,
    /// Its first message.
    message: MessageId,
    is_within: bool,
    /// Since when the server has answered without a break that the transaction is undecided.
    undecided_since: Option<Instant>,
}

/// Returns why no retry of a receive can succeed.
fn misuse(error: &HomeError) -> Option<String> {
    match error {
        HomeError::Request(error) | HomeError::Receive(ReceiveError::Request(error)) => match error.code()? {
            RefusalCode::SelectorInvalid => Some(error.to_string()),
            RefusalCode::NotHere => {
                Some("the server is a standalone coordinator; name the queue's server with Handler::at".to_owned())
            }
            _ => None,
        },
        HomeError::Enlist(error @ EnlistError::Kind { .. }) => Some(error.to_string()),
        HomeError::Enlist(_) | HomeError::Receive(_) => None,
    }
}

impl Consumer {
    pub async fn run(self) -> Result<(), WorkerError> {
        let (queue, mut unsettled) = (&self.handler.queue, None::<Unsettled>);
        let (mut action, mut last_message) = (Action::Receive { failures: 0 }, None);
        let (mut wait_until_empty, mut delayed_since) = (WORKER_WAIT_UNTIL_EMPTY, None);
        while !self.progress.borrow().is_stopping {
            let round = self.progress.borrow().round;
            let wait = if self.until_empty { wait_until_empty } else { WORKER_WAIT };
            let attempt = self.attempt(&mut unsettled, wait).await?;
            if self.until_empty {
                self.record(round, &attempt)?;
            }
            let message = unsettled.as_ref().map(|last| last.message);
            let is_other_message = std::mem::replace(&mut last_message, message) != message;
            let (ending, error) = match attempt {
                Attempt::Outage(error) => (Ending::Outage { is_other_message }, error),
                Attempt::Delayed(error) => {
                    wait_until_empty = WORKER_WAIT_AFTER_DELAY;
                    (Ending::Delayed { delayed_for: delayed_since.get_or_insert_with(Instant::now).elapsed() }, error)
                }
                done => {
                    delayed_since.take_if(|_| !matches!(done, Attempt::Empty(_)));
                    (Ending::Done, String::new())
                }
            };
            let last = action;
            action = next_action(last, ending, self.until_empty);
            match (action, ending) {
                (Action::Fail, _) => return Err(WorkerError::Outage { queue: queue.clone(), error }),
                (Action::Pause { pause, .. }, _) => {
                    tracing::warn!("cannot process {queue}: {error:?}; trying again in {pause:?}");
                    timeout(pause, self.progress.subscribe().wait_for(|progress| progress.is_stopping)).await.ok();
                }
                (_, Ending::Delayed { .. }) => tracing::warn!("a message from {queue} is delayed: {error:?}"),
                _ if matches!(last, Action::Pause { .. }) => tracing::info!("receiving from {queue} again"),
                _ => {}
            }
        }
        Ok(())
    }

    fn record(&self, round: u64, attempt: &Attempt) -> Result<(), WorkerError> {
        let mut result = Ok(());
        self.progress.send_modify(|progress| result = progress.record(self.number, round, attempt, Instant::now()));
        result.map_err(|HeldUp { queue, id }| {
            let error = format!("message {id} has been held up for {HELD_UP_UNTIL_EMPTY_MAX:?}");
            WorkerError::Outage {
                error: format!("{error}; see: handfast queue show {}", shell_word(&queue)),
                queue: queue.to_string(),
            }
        })
    }

    /// `unsettled` is the last transaction, if its database may not have ended it. The next message must not overtake
    /// one that it returns.
    async fn attempt(&self, unsettled: &mut Option<Unsettled>, wait: Duration) -> Result<Attempt, WorkerError> {
        if let Some(last) = unsettled
            && let Err(why) = self.settle(last).await
        {
            return Ok(Attempt::Outage(why));
        }
        *unsettled = None;
        let Handler { queue, server, receive, .. } = &*self.handler;
        let mut receive = receive.clone().wait(wait);
        if let Some(size) = &self.size {
            receive = receive.for_group(size.borrow().next());
        }
        let received = match server {
            Some(server) => {
                let (session, pool) = (self.handfast.session.clone(), Arc::clone(&self.handfast.pool));
                Box::pin(Transaction::begin_receive_at(session, pool, (server, queue), receive)).await
            }
            None => self.handfast.begin_receive_or_why(queue, receive).await.map_err(HomeError::from),
        };
        let (tx, messages) = match received {
            Ok(Ok(received)) => received,
            Ok(Err(none)) => {
                let id = Some(none.held_up).filter(|id| !id.is_empty() && !self.is_drain);
                return Ok(Attempt::Empty(id.map(|id| HeldUp { queue: Arc::clone(&self.queue), id })));
            }
            Err(error) => {
                let invalid = |reason| Err(WorkerError::Handler { queue: queue.clone(), reason });
                return misuse(&error).map_or_else(|| Ok(Attempt::Outage(error.to_string())), invalid);
            }
        };
        let id = tx.id();
        let attempt = self.process(tx, &messages).await;
        let is_within = self.signals.take_within();
        match (&attempt, &messages[..]) {
            (Attempt::Outage(_), [first, ..]) => {
                *unsettled = Some(Unsettled { id, message: first.id, is_within, undecided_since: None });
            }
            (Attempt::Failed(error), [only]) => tracing::error!("message {} from {queue} failed: {error:?}", only.id),
            (Attempt::Failed(error), all) => tracing::error!("{} messages from {queue} failed: {error:?}", all.len()),
            _ => {}
        }
        Ok(attempt)
    }

    /// Fails with the reason why the consumer must not receive yet.
    async fn settle(&self, Unsettled { id, is_within, undecided_since, .. }: &mut Unsettled) -> Result<(), String> {
        match self.handfast.outcome(*id).await {
            Ok(KnownOutcome::Undecided { state }) => {
                let why = format!("the outcome of transaction {id} is not known yet: {state}");
                let waited = undecided_since.get_or_insert_with(Instant::now).elapsed();
                if !*is_within || waited < UNDECIDED_AWAITED_FOR {
                    return Err(why);
                }
                tracing::warn!("{why}; going on with other messages; see: handfast transaction show {id}");
                Ok(())
            }
            Err(error) if error.is_retryable() => {
                *undecided_since = None;
                Err(error.to_string())
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn process(&self, mut tx: Transaction, messages: &[Received]) -> Attempt {
        let fails_at = tx.is_held().then(|| Instant::now() + 2 * tx.time_left() + HANDLER_GRACE);
        let group = self.size.as_ref().filter(|_| messages.len() > 1).map(|size| *size.borrow());
        if group.is_some_and(|group| group.singles > 0) {
            // The receive was waiting when another group failed, and may have got its messages.
            let ended = tx.rollback(Blame::None).await;
            return ended.map_or_else(|error| Attempt::Outage(error.to_string()), |_| Attempt::Declined);
        }
        // A group claims each message for its own call, so that the others need not wait for a call that hangs.
        let claimed = if group.is_some() { &[] } else { messages };
        let Some(claim) = self.running.claim(&self.queue, claimed, fails_at) else {
            // The messages return afterwards, so that their next run has a whole timeout.
            let mut progress = self.progress.subscribe();
            let verdict = tokio::select! {
                () = self.running.ended(&self.queue, messages) => Verdict::Cancelled("it waited for its earlier run"),
                _ = progress.wait_for(|progress| progress.is_stopping) => Verdict::Cancelled("the worker stops"),
                () = sleep(tx.time_left()) => Verdict::StillRunning,
            };
            return roll_back(tx, &verdict, messages).await;
        };
        tx.signals = Some(Arc::clone(&self.signals));
        let (handler, signals, hook, mut took) = (&*self.handler, &self.signals, self.hook.as_ref(), Duration::ZERO);
        let call = Call { handler, signals, claim, tx, messages, group: group.as_ref(), took: &mut took, hook };
        let note = |took, is_committed| {
            let work = Work { calls: messages.len(), took, is_committed };
            if let Some(size) = &self.size {
                size.send_modify(|size| *size = next_group_size(size, work, Instant::now()));
            }
        };
        let attempt = match hook {
            _ if group.is_some() => call.run_group(|lost| note(lost, false)).await,
            Some(hook) => hook.enclose(call).await,
            None => call.run().await.0,
        };
        let is_committed = matches!(attempt, Attempt::Committed(_));
        if is_committed || group.is_none() {
            note(took, is_committed);
        }
        attempt
    }
}
