//! Takes the server off a worker's path: the worker receives and delegates its next transactions ahead, and then
//! commits them at the database one by one (C4, C8).

use std::sync::Arc;

use futures_util::future::join_all;
use handfast_client::{Follower, Prefetch, ReceiveOptions, Received, Transaction};
use handfast_protocol::{GlobalId, MessageId};
use tokio::time::{Instant, sleep, sleep_until};

use crate::runner::failure::FailureKind;
use crate::runner::limits::{END_WITHIN, PAUSE_MAX};
use crate::runner::observer::{Receiving, Reporter, WorkerStep};
use crate::runner::receive::release;
use crate::runner::workers::{Runner, Worker};

impl Runner {
    /// Ends the chain unless its next transaction may be started. All that precede that one have committed.
    pub(super) async fn advance_chain(&self, worker: &Worker, chain: &mut Prefetch) {
        let waits = chain.followers.is_empty();
        self.take_response(chain, waits, &worker.reporter).await;
        let is_reader = worker.reader.as_ref().is_none_or(|reader| reader.check().is_ok());
        let can_go_on = chain.followers.front().is_none_or(|next| self.can_chain(&next.transaction));
        if chain.is_stale() || !is_reader || !can_go_on {
            return self.end_chain(chain, 0, &worker.reporter).await;
        }
        self.delegate_followers(chain, &worker.reporter).await;
    }

    /// Asks for more transactions if that is due. `last` is the last one that has been taken from the chain.
    pub(super) async fn ask_ahead(&self, chain: &mut Prefetch, last: GlobalId, reporter: &Reporter) {
        if chain.wants_more() {
            let options = ReceiveOptions::new().max(self.pace().size()).timeout(self.timeout + END_WITHIN);
            reporter.receiving(&self.routes.queue, Receiving::Asks);
            if !chain.ask(last, &options).await {
                reporter.receiving(&self.routes.queue, Receiving::NoMessage);
            }
        }
    }

    /// Processes the head of a chain, while the server extends that. Unless the head commits, the chain ends.
    pub(super) async fn process_head(
        self: &Arc<Self>,
        (worker, chain): (&mut Worker, &mut Prefetch),
        transaction: Transaction,
        batch: &[Received],
    ) -> Result<(), FailureKind> {
        let (started, reporter) = (Instant::now(), worker.reporter.clone());
        if worker.returned.is_empty() && self.can_chain(&transaction) {
            self.ask_ahead(chain, transaction.id(), &reporter).await;
        }
        worker.has_committed = false;
        let done = {
            let mut processing = std::pin::pin!(self.process(worker, transaction, batch));
            let stale_at = chain.stale_at();
            tokio::select! {
                biased;
                done = &mut processing => done,
                () = sleep_until(stale_at.unwrap_or(started)), if stale_at.is_some() => {
                    tokio::join!(processing, self.end_chain(chain, 0, &reporter)).0
                }
            }
        };
        if worker.has_committed {
            chain.committed(1, started);
        } else {
            self.end_chain(chain, 0, &reporter).await;
        }
        done
    }

    /// Rolls back the transactions that wait in the chain, from this index on. Their messages are not blamed (C7).
    pub(super) async fn end_chain(&self, chain: &mut Prefetch, from: usize, reporter: &Reporter) {
        self.take_response(chain, true, reporter).await;
        Box::pin(join_all(chain.split_off(from).map(|transaction| release(transaction, reporter)))).await;
    }

    /// Whether the trigger's database decides by its own commit, as far as is known.
    fn can_chain(&self, transaction: &Transaction) -> bool {
        self.routes.database_of_chains().is_some_and(|database| transaction.can_delegate_ahead(database))
    }

    pub(super) async fn take_response(&self, chain: &mut Prefetch, waits: bool, reporter: &Reporter) {
        let queue = &self.routes.queue;
        // A server that does not respond must not keep the trigger from stopping.
        let given_up = async {
            self.unless_stopped(std::future::pending::<()>()).await;
            sleep(PAUSE_MAX).await;
        };
        let response = tokio::select! {
            biased;
            response = chain.take_response(waits) => response,
            () = given_up => None,
        };
        match response {
            None => {}
            Some(Ok(0)) => reporter.receiving(queue, Receiving::NoMessage),
            Some(Err(_)) => reporter.receiving(queue, Receiving::Unknown),
            Some(Ok(count)) => {
                self.in_doubt_check.received();
                let new = || chain.followers.range(chain.followers.len() - count..);
                new().for_each(|follower| self.began(&follower.transaction, reporter));
                for (follower, message) in new().flat_map(|found| found.messages.iter().map(move |it| (found, it))) {
                    let step = WorkerStep::Received { queue, answer: Some(Some(message)) };
                    reporter.report(follower.transaction.id(), step);
                }
            }
        }
    }

    /// Delegates in the chain's order (C3), up to the first transaction that has to take its steps one by one.
    pub(super) async fn delegate_followers(&self, chain: &mut Prefetch, reporter: &Reporter) {
        let first = chain.followers.partition_point(|follower| follower.transaction.is_delegated());
        for index in first..chain.followers.len() {
            let Follower { transaction, messages, .. } = &mut chain.followers[index];
            let ids: Vec<MessageId> = messages.iter().map(|message| message.id).collect();
            if self.suspects().has_any(&ids) {
                return;
            }
            match self.routes.delegate_ahead(transaction, messages, reporter).await {
                Ok(true) => {}
                Ok(false) => return,
                // Part of its queue work may be done. It is received again, and then shows the cause of its failure.
                Err(failure) => {
                    self.suspects().narrow(failure.message.map_or(&ids[..], |index| &ids[index..=index]));
                    return self.end_chain(chain, index, reporter).await;
                }
            }
        }
    }
}
