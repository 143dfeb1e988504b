//! Empty deliveries that ask a remote whether it still has a confirmed position, although nothing waits for it (P42).

use std::time::Duration;

use handfast_protocol::{DeliveryPlace, QueueName, RemoteName, Timestamp};

use crate::limits::CHECK_INTERVAL;
use crate::routed::question_interval;
use crate::{Forwarder, Phase, Reference, StreamId};

#[derive(Debug, Clone)]
pub struct PositionCheck {
    pub stream: StreamId,
    /// The queue's name at the remote.
    pub queue: QueueName,
    pub confirmed: DeliveryPlace,
}

/// One pass over the positions at a machine. It checks one at a time, so an absent machine does not fill its router.
#[derive(Debug, Clone, Default)]
pub struct CheckPass {
    pub due_at: Timestamp,
    /// The last stream that the machine has answered for.
    checked: Option<StreamId>,
    /// The round of the check that has no answer yet. Its repetitions keep it, so that a slow answer counts.
    round: Option<u64>,
    repetitions: usize,
    is_inconclusive: bool,
    /// When the first check was sent since a pass last found all positions.
    pending_since: Option<Timestamp>,
}

impl CheckPass {
    /// A pass goes on over the next connection, since its answer may wait at a router. The machine may have restarted.
    pub fn reconnected(&mut self, now: Timestamp) {
        self.due_at = now;
        self.is_inconclusive |= self.round.is_some() || self.checked.is_some();
    }
}

impl Forwarder {
    /// Schedules the checks of a connection, just before [`Forwarder::attached`]. Later ones would follow its deliveries.
    pub fn check_positions(&mut self, name: &RemoteName, checks: Vec<PositionCheck>) {
        if let Some(remote) = self.remotes.get_mut(name).filter(|remote| remote.phase == Phase::Connecting) {
            remote.unsent_checks = checks;
        }
    }

    /// Returns the next check to send, with its remote and connection. Call this before [`Forwarder::next_delivery`],
    /// because a connection's first responses are taken for those of its checks.
    pub fn next_check(&mut self) -> Option<(RemoteName, u64, PositionCheck)> {
        self.remotes.iter_mut().filter(|(_, remote)| remote.fetches != Some(0)).find_map(|(name, remote)| {
            let check = remote.unsent_checks.pop()?;
            remote.sent_checks.push_back(check.stream);
            Some((name.clone(), remote.link, check))
        })
    }

    /// Returns the checks to send to machines now. `checks_of` lists all of a machine, in the order of their streams.
    pub fn due_machine_checks(
        &mut self,
        now: Timestamp,
        checks_of: impl Fn(&RemoteName) -> Vec<PositionCheck>,
    ) -> Vec<(RemoteName, Reference, PositionCheck)> {
        let mut due = Vec::new();
        for (name, remote) in self.remotes.iter_mut().filter(|(_, remote)| remote.phase == Phase::Connected) {
            let pass = remote.route.as_mut().map(|route| &mut route.checks);
            let Some(pass) = pass.filter(|pass| pass.due_at <= now) else { continue };
            let Some(check) = checks_of(name).into_iter().find(|check| Some(check.stream) > pass.checked) else {
                let pause = if pass.is_inconclusive { question_interval(0) } else { CHECK_INTERVAL };
                let pending_since = pass.pending_since.filter(|_| pass.is_inconclusive);
                *pass = CheckPass { due_at: now.after(pause), pending_since, ..CheckPass::default() };
                continue;
            };
            self.links += 1;
            let (round, from) = (*pass.round.get_or_insert(self.links), check.confirmed.sequence + 1);
            pass.due_at = now.after(question_interval(pass.repetitions));
            pass.repetitions += 1;
            pass.pending_since.get_or_insert(now);
            due.push((name.clone(), Reference { stream: check.stream, round, from, follows_confirmed: true }, check));
        }
        due
    }

    /// Returns whether this is the answer to the machine's current check, and if so goes on to the next one.
    pub fn check_answered(&mut self, now: Timestamp, name: &RemoteName, reference: &Reference, has_it: bool) -> bool {
        let pass = self.route(name).map(|route| &mut route.checks);
        let Some(pass) = pass.filter(|pass| pass.round == Some(reference.round)) else { return false };
        (pass.due_at, pass.checked, pass.round, pass.repetitions) = (now, Some(reference.stream), None, 0);
        pass.is_inconclusive |= !has_it;
        true
    }

    /// Returns how long the checks of a machine have been without a result, once that exceeds their interval.
    pub fn checks_overdue(&self, now: Timestamp, name: &RemoteName) -> Option<Duration> {
        let since = self.remotes.get(name)?.route.as_ref()?.checks.pending_since?;
        Some(now.since(since)).filter(|pending| *pending >= CHECK_INTERVAL)
    }
}
