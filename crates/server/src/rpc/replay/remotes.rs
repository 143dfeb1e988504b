//! Tells remotes what to do with the orphans that were forwarded to them, and carries out what the sources of this server
//! have decided (P231).

use std::sync::atomic::Ordering;
use std::time::Instant;

use handfast_queue::leader::limits::MOVE_BATCH;
use handfast_queue::leader::{self, ReplayRequest};
use handfast_queue::orphans::Decision;
use handfast_queue::replay::ReplayCommand;
use handfast_queue::tombstone::{discarded_by_sources, held_by_sources};
use tokio::time::sleep;

use super::part::Lost;
use super::tally::Tally;
use super::{Refused, Replay};
use crate::auth::authenticator::Principal;
use crate::limits::LOSS_REPORTED_EVERY;
use crate::rpc::unary::AdminService;

/// Makes a pass whenever the lost senders have changed. It never returns.
pub(super) async fn exchange_notices(service: &AdminService) {
    let replay = Replay { service, name: &held_by_sources(), principal: &Principal::own() };
    let mut is_due = false;
    loop {
        let began = Instant::now();
        match replay.ask_queues(ReplayRequest::TakeChanges).await {
            Ok(leader::Response::SendersChanged { is_changed, has_notices }) if is_changed || is_due => {
                is_due = replay.pass(has_notices).await.is_err();
            }
            Ok(_) => {}
            Err(_) => service.stats.remote_orphans.store(0, Ordering::Relaxed),
        }
        // A pass can read all queues, and a replay changes the senders all the time.
        sleep(LOSS_REPORTED_EVERY.max(2 * began.elapsed())).await;
    }
}

impl Replay<'_> {
    async fn pass(&self, has_notices: bool) -> Result<(), Refused> {
        for messages in self.gone().await?.unnoticed.chunks(MOVE_BATCH) {
            self.change(ReplayCommand::Notify { messages: messages.to_vec() }).await?;
        }
        let (all, no_plan, mut held) = (Lost::default(), Tally::default(), 0);
        if has_notices {
            let discarded = Replay { name: &discarded_by_sources(), ..*self };
            let found = discarded.held_or_gone(&all, &no_plan).await?;
            // The others need a decision of their own, which the gauge asks of this server's operator.
            let harmless = found.iter().filter(|it| no_plan.plan.is_decided_with_all(it, Decision::Discard));
            discarded.decide(&Vec::from_iter(harmless), Decision::Discard).await?;
            held = self.held_or_gone(&all, &no_plan).await?.len();
        }
        self.service.stats.remote_orphans.store(held, Ordering::Relaxed);
        Ok(())
    }
}
