//! State fingerprints for pruning the exhaustive search: worlds with the same fingerprint have the same future, so only
//! one has to continue.
//!
//! A fingerprint covers process state, in-flight messages, disk contents and the history so far. It omits the step
//! count and differences that only another crash would reveal. Session, frame, connection and request ids are
//! renumbered in order of appearance.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use handfast_checker::history::{EventKind, Fact};

use super::event::SimEvent;
use super::faults::server_of;
use super::{RunError, World};
use crate::plan::{FailureMode, InjectedFault, Moment};

/// Types whose values are arbitrary numbers.
const NUMBERED: [&str; 5] = ["SessionId", "FrameId", "Connection", "ConnectionId", "RequestId"];

/// The number of times that a run is compared with earlier ones. Later comparisons hardly ever find an equal state.
const COMPARED: u32 = 2;

/// The fingerprints of states that earlier runs of the scenario have reached. All these runs passed.
#[derive(Debug, Default)]
pub struct Visited(BTreeSet<u64>);

/// Identifies a fault injected into a particular state. Equal keys have the same consequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FaultKey {
    /// The world's [`World::at_risk`].
    at_risk: u64,
    /// The fault. Its moment is relative to the world's present one.
    fault: InjectedFault,
    /// The world's step, if the fault takes its random choices from that.
    step: Option<u64>,
}

impl World {
    /// Runs on for a while after the last fault. Returns true if the run reaches the state of an earlier one.
    pub(super) fn comes_to_visited(&mut self, visited: &mut Visited) -> Result<bool, RunError> {
        let (mut own, mut compared) = (Vec::new(), None);
        for _ in 0..COMPARED {
            if !self.go_on(|world| world.is_turning() && compared != Some(world.steps))? {
                break;
            }
            let fingerprint = self.fingerprint();
            if visited.0.contains(&fingerprint) {
                return self.check_servers().map(|()| true);
            }
            own.push(fingerprint);
            compared = Some(self.steps);
        }
        // This comes last, because a run that reaches its own state again is in a loop and not equal to another run.
        visited.0.extend(own);
        Ok(false)
    }

    /// Checks the servers' invariants, as the rest of the run would have done. The fingerprint does not cover the copies of the
    /// stores that servers keep in memory.
    fn check_servers(&self) -> Result<(), RunError> {
        for (id, server) in &self.servers {
            if let Some(process) = &server.process {
                let checked = process.node().check_invariants();
                checked.map_err(|broken| RunError::Invariant(*id, broken.to_string()))?;
            }
        }
        Ok(())
    }

    /// Whether all faults have been injected, and a failed member is about to come back or time is about to pass. Few
    /// messages are in flight then, so equal states are likely.
    fn is_turning(&self) -> bool {
        use SimEvent::{RestartClient, RestartDatabase, RestartServer};
        let next = self.oldest().map(|(_, event)| event);
        self.injected_at.len() == self.plan.faults.len()
            && matches!(next, None | Some(RestartServer { .. } | RestartDatabase | RestartClient { .. }))
    }

    /// The world's fingerprint, extended by every state in which a crash could leave the disks.
    pub fn at_risk(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.fingerprint().hash(&mut hasher);
        self.servers.values().for_each(|server| server.hash_at_risk(&mut hasher));
        hasher.finish()
    }

    /// The blow of a fault that is injected at once or within the next step.
    pub fn fault_key(&self, at_risk: u64, fault: InjectedFault) -> FaultKey {
        let moment = match fault.moment {
            Moment::Step(step) => Moment::Step(step - self.steps),
            Moment::Change(change) => {
                let server = server_of(fault.victim).and_then(|id| self.servers.get(&id));
                Moment::Change(change - server.map_or(0, |server| server.changes()))
            }
        };
        let draws = matches!(fault.mode, FailureMode::Sectors | FailureMode::ReadError);
        FaultKey { at_risk, fault: InjectedFault { moment, ..fault }, step: draws.then_some(self.steps) }
    }

    fn fingerprint(&self) -> u64 {
        assert!(self.nemesis.is_none(), "a turmoil goes by the steps");
        let mut hasher = DefaultHasher::new();
        self.hash_history(&mut hasher);
        self.watchers.hash(&mut hasher);
        self.servers.values().for_each(|server| server.hash_storage(&mut hasher));
        let servers: Vec<_> = self.servers.values().map(|server| (server.generation, &server.process)).collect();
        let due: Vec<_> = self.due.iter().map(|((at, _), event)| (at, event)).collect();
        let pending: Vec<_> = self.pending.values().collect();
        let active_faults = (&self.corrupted, &self.stalled, &self.cuts, &self.low_on_space, &self.starting);
        let so_far = (self.now, self.last_fault_at, self.is_purged, self.must_recover, &self.preparing);
        let members = (servers, &self.database, &self.slots, &self.sessions);
        hash_renumbered(&format!("{:?}", (so_far, active_faults, pending, due, members)), &mut hasher);
        hasher.finish()
    }

    fn hash_history(&self, hasher: &mut impl Hasher) {
        for event in &self.history.events {
            match &event.what {
                // The checker ignores the kind of crash.
                EventKind::Info(Fact::Crashed { .. }) => (event.at, &event.process).hash(hasher),
                // The terms are completed at the end.
                EventKind::Info(Fact::Run(_)) => {}
                _ => event.hash(hasher),
            }
        }
    }
}

/// Hashes the text with its arbitrary numbers replaced by their order of appearance, from 0 on.
fn hash_renumbered(text: &str, hasher: &mut impl Hasher) {
    let (mut met, mut hashed) = (Vec::new(), 0);
    for (bracket, _) in text.match_indices('(') {
        let (before, inside) = (&text[..bracket], &text[bracket + 1..]);
        if !NUMBERED.iter().any(|name| before.ends_with(name)) {
            continue;
        }
        let number = &inside[..inside.bytes().take_while(u8::is_ascii_digit).count()];
        let place = met.iter().position(|other| *other == number).unwrap_or(met.len());
        if place == met.len() {
            met.push(number);
        }
        (&text[hashed..bracket], place).hash(hasher);
        hashed = bracket + 1 + number.len();
    }
    text[hashed..].hash(hasher);
}
