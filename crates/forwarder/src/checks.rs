//! Empty deliveries that ask a remote whether it still has a confirmed position, although nothing waits for it (P42).

use std::collections::BTreeMap;
use std::time::Duration;

use handfast_protocol::{DeliveryPlace, QueueName, RemoteName, Timestamp};

use crate::limits::{CHECK_INTERVAL, DIFFERENCE_LASTS};
use crate::link::Link;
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

/// Two digests of a topic's subscribers that differ. At first, a request or a notice may be on its way.
#[derive(Debug, Clone)]
pub struct Difference {
    here: String,
    there: String,
    since: Timestamp,
    is_lasting: bool,
}

impl Forwarder {
    /// Has the checks of a connection repeated after their interval at the latest.
    pub fn keep_checking(&mut self, now: Timestamp, name: &RemoteName) {
        let is_direct = |remote: &&mut Link| remote.phase == Phase::Connected && remote.route.is_none();
        if let Some(remote) = self.remotes.get_mut(name).filter(is_direct) {
            let at = now.after(check_pause(!remote.differences.is_empty()));
            remote.recheck_at = Some(remote.recheck_at.map_or(at, |due| due.min(at)));
        }
    }

    /// Schedules the repetitions that are due.
    pub fn repeat_checks(&mut self, now: Timestamp, checks_of: impl Fn(&RemoteName) -> Vec<PositionCheck>) {
        for (name, remote) in &mut self.remotes {
            if remote.recheck_at.take_if(|due| *due <= now).is_some() {
                remote.recheck(checks_of(name));
            }
        }
    }

    /// Records the digests of a topic's subscribers at both ends, at the time of a check's response.
    pub fn compare(&mut self, now: Timestamp, name: &RemoteName, queue: u32, (here, there): (String, String)) {
        let Some(remote) = self.remotes.get_mut(name) else { return };
        let before = remote.differences.remove(&queue);
        if here != there {
            let was_lasting = before.as_ref().is_some_and(|before| before.is_lasting);
            let since = before.filter(|it| it.here == here && it.there == there).map_or(now, |before| before.since);
            let is_lasting = was_lasting || now.since(since) >= DIFFERENCE_LASTS;
            remote.differences.insert(queue, Difference { here, there, since, is_lasting });
        }
    }

    /// Whether the remote has lastingly had other subscribers for the topic of this queue.
    pub fn differs(&self, name: &RemoteName, queue: u32) -> bool {
        self.remotes.get(name).and_then(|remote| remote.differences.get(&queue)).is_some_and(|it| it.is_lasting)
    }

    /// Schedules the checks of a connection, just before [`Forwarder::attached`].
    pub fn check_positions(&mut self, name: &RemoteName, checks: Vec<PositionCheck>) {
        if let Some(remote) = self.remotes.get_mut(name).filter(|remote| remote.phase == Phase::Connecting) {
            forget_unchecked(&mut remote.differences, &checks);
            remote.unsent_checks = checks;
        }
    }

    /// Returns the next check to send, with its remote and connection. Call this before [`Forwarder::next_delivery`].
    pub fn next_check(&mut self) -> Option<(RemoteName, u64, PositionCheck)> {
        self.remotes.iter_mut().filter(|(_, remote)| remote.fetches != Some(0)).find_map(|(name, remote)| {
            let check = remote.unsent_checks.pop()?;
            remote.check_sent(check.stream);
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
            let checks = checks_of(name);
            forget_unchecked(&mut remote.differences, &checks);
            let Some(check) = checks.into_iter().find(|check| Some(check.stream) > pass.checked) else {
                let pause = check_pause(pass.is_inconclusive || !remote.differences.is_empty());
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

    /// Returns how long checks have been impossible or without a result, once that exceeds their interval.
    pub fn checks_overdue(&self, now: Timestamp, name: &RemoteName) -> Option<Duration> {
        let remote = self.remotes.get(name)?;
        let pending_since = remote.route.as_ref().and_then(|route| route.checks.pending_since);
        let since = pending_since.or(remote.quiet_since.filter(|_| remote.phase == Phase::Quiet))?;
        Some(now.since(since)).filter(|pending| *pending >= CHECK_INTERVAL)
    }
}

/// An adoption ends the checks of a topic, so none would end its difference.
fn forget_unchecked(differences: &mut BTreeMap<u32, Difference>, checks: &[PositionCheck]) {
    differences.retain(|queue, _| checks.binary_search_by_key(queue, |check| check.stream.queue).is_ok());
}

fn check_pause(is_in_doubt: bool) -> Duration {
    if is_in_doubt { question_interval(0) } else { CHECK_INTERVAL }
}
