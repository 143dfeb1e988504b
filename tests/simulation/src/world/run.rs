//! The main loop: chooses the next event, and decides when a run ends.

use handfast_protocol::QueuePart;
use handfast_queue::QueueId;
use handfast_queue::leader::limits::{SPREAD_STEP_MAX, SPREAD_STEPS};

use super::cluster::ClusterStep;
use super::event::{Channel, SimEvent};
use super::{RunError, RunResult, Visited, World};
use crate::limits::{LIVENESS, STEPS_MAX};
use crate::names;
use crate::plan::{InjectedFault, Mutant, Plan};
use crate::probes::Probe;
use crate::server::{Failure, ServerId, Task};

/// The notes that a run takes in addition to its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tracing {
    Nothing,
    /// One line for each step.
    Steps,
    /// The possible effects of further faults at each step.
    Exposure,
}

impl World {
    /// The plan's scenario before the first step.
    pub fn begin(plan: &Plan, tracing: Tracing) -> World {
        let mut world = World::set_up(plan);
        world.trace = (tracing == Tracing::Steps).then(String::new);
        world.exposed = (tracing == Tracing::Exposure).then(Vec::new);
        world.arm();
        world
    }

    /// A copy of this world at the same moment, with one more fault at the end of the plan.
    #[must_use]
    pub fn with_fault(&self, fault: InjectedFault) -> World {
        let mut world = self.clone();
        world.plan.faults.push(fault);
        world.arm();
        world
    }

    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Runs to the end. An error comes with the notes on the steps so far, if they were taken.
    pub fn finish(mut self) -> Result<RunResult, (RunError, String)> {
        match self.go_on_to(u64::MAX) {
            Ok(()) => Ok(self.end()),
            Err(stuck) => Err((stuck, self.trace.take().unwrap_or_default())),
        }
    }

    /// The same, but returns `None` when the run reaches the state of an earlier run.
    pub fn finish_unless_visited(mut self, visited: &mut Visited) -> Result<Option<RunResult>, (RunError, String)> {
        match self.comes_to_visited(visited) {
            Ok(true) => Ok(None),
            Ok(false) => self.finish().map(Some),
            Err(stuck) => Err((stuck, self.trace.take().unwrap_or_default())),
        }
    }

    /// Runs until this many steps are taken, or to the end.
    pub fn go_on_to(&mut self, steps: u64) -> Result<(), RunError> {
        self.go_on(|world| world.steps >= steps).map(drop)
    }

    /// Runs until `is_there` holds and returns true, or to the end and returns false. It checks after the faults that
    /// are due and before the next event.
    pub(super) fn go_on(&mut self, is_there: impl Fn(&World) -> bool) -> Result<bool, RunError> {
        loop {
            self.expose();
            self.inject_due();
            if is_there(self) {
                return Ok(true);
            }
            self.inject_random_faults();
            if !self.take_step()? {
                if self.is_over() {
                    return Ok(false);
                }
                self.pass_time()?;
            }
        }
    }

    /// Lets one event happen. Returns false if none can happen before time passes.
    pub(super) fn take_step(&mut self) -> Result<bool, RunError> {
        self.drive_clusters();
        let Some(number) = self.choose() else { return Ok(false) };
        let event = self.pending.remove(&number).expect("it was chosen among the pending ones");
        self.steps += 1;
        if self.steps > STEPS_MAX {
            return Err(RunError::TooManySteps(STEPS_MAX));
        }
        let (step, now) = (self.steps, self.now.0);
        self.note(|| format!("{step:5} {now:7} {event:?}"));
        self.dispatch(event)?;
        Ok(true)
    }

    /// Chooses the oldest event that can happen, or under the nemesis a random one among those that are first in their
    /// channels. Paused members do nothing.
    fn choose(&mut self) -> Option<u64> {
        if !self.nemesis.as_ref().is_some_and(|nemesis| nemesis.lasts(self.steps)) {
            return self.oldest().map(|(number, _)| *number);
        }
        // There are only a few channels, so a search is cheaper than an index.
        let mut begun: Vec<Channel> = Vec::with_capacity(self.pending.len());
        let mut leads = |event: &SimEvent| {
            event.channel().is_none_or(|channel| {
                let is_first = !begun.contains(&channel);
                begun.extend(is_first.then_some(channel));
                is_first
            })
        };
        let holds_up = self.plan.scenario.mutant != Mutant::None
            || !self.stalled.is_empty()
            || !self.cuts.is_empty()
            || !self.plan.faults.is_empty()
            || self.slots.iter().any(|slot| slot.is_paused);
        let heads = self.pending.iter().filter(|(_, event)| leads(event));
        let is_free = |event: &SimEvent| !(holds_up && self.is_held_up(event));
        let free: Vec<u64> = heads.filter(|(_, event)| is_free(event)).map(|(number, _)| *number).collect();
        let is_slow = |number| {
            let chosen: Option<&SimEvent> = self.pending.get(&number);
            matches!(
                chosen,
                Some(
                    SimEvent::Task { task: Task::Sync | Task::Apply, .. }
                        | SimEvent::Cluster { step: ClusterStep::Apply(_), .. }
                )
            )
        };
        self.nemesis.as_mut().and_then(|nemesis| nemesis.pick(&free, is_slow))
    }

    pub(super) fn oldest(&self) -> Option<(&u64, &SimEvent)> {
        self.pending.iter().find(|(_, event)| !self.is_held_up(event))
    }

    fn is_held_up(&self, event: &SimEvent) -> bool {
        if !self.cuts.is_empty() && self.is_cut_off(event) {
            return true;
        }
        let server = match event {
            SimEvent::Frame { session, .. }
            | SimEvent::KeepAlive { session }
            | SimEvent::Disconnected { session, .. } => self.sessions.get(session).map(|session| session.at),
            SimEvent::Task { server, .. }
            | SimEvent::Tick { server }
            | SimEvent::Barrier { server, .. }
            | SimEvent::Cluster { server, .. } => Some(*server),
            SimEvent::Called { caller, .. } => Some(self.place_of(*caller)),
            // A deposed leader may have been paused before it sent its call.
            SimEvent::Call { caller, .. }
                if self.stalled.contains(&ServerId::Deposed) && self.place_of(*caller) == ServerId::Deposed =>
            {
                Some(ServerId::Deposed)
            }
            SimEvent::Call { resource, .. } if resource.name.as_str() == names::QUEUES => Some(ServerId::Queues),
            SimEvent::CallGoesOn { .. } | SimEvent::Guest(_) => Some(ServerId::Queues),
            _ => None,
        };
        // With this mutant the server takes no request while a database is away (A24).
        let waits = self.plan.scenario.mutant == Mutant::WaitsForEverybody
            && matches!(event, SimEvent::Frame { .. })
            && self.database.as_ref().is_some_and(|database| !database.is_up);
        // The real server takes no request while its state is ahead of the second site (P158).
        let is_ahead = matches!(event, SimEvent::Frame { .. }) && self.is_ahead_of_site();
        waits || is_ahead || server.is_some_and(|server| self.stalled.contains(&server)) || self.waits_for_client(event)
    }

    fn waits_for_client(&self, event: &SimEvent) -> bool {
        let client = match event {
            SimEvent::Response { session, .. } | SimEvent::SessionLost { session, .. } => {
                self.sessions.get(session).map(|session| session.client.0)
            }
            SimEvent::Reply { connection, .. } => {
                self.slots.iter().position(|slot| slot.connection == Some(*connection))
            }
            SimEvent::Wake { client, .. } | SimEvent::KeepAliveDue { client, .. } => Some(client.0),
            // SQLite runs inside its client.
            SimEvent::Statement { connection, .. } if self.is_embedded() => {
                self.slots.iter().position(|slot| slot.connection == Some(*connection))
            }
            SimEvent::FlushDatabase if self.is_embedded() => {
                let writer = self.database.as_ref().and_then(|database| database.flushing_client());
                writer.and_then(|writer| self.slots.iter().position(|slot| slot.connection == Some(writer)))
            }
            _ => None,
        };
        client.is_some_and(|client| self.slots[client].is_paused || self.incidents.stops_clients())
    }

    /// Nothing can happen now, so time moves on to the next event. Fails if there is none, or if the run takes too long.
    pub(super) fn pass_time(&mut self) -> Result<(), RunError> {
        self.check_exempt_requests()?;
        let stays = !self.advance();
        if self.has_long_retry() {
            self.retried_at = self.now;
        }
        let passed = self.undisturbed_for();
        if stays || passed > LIVENESS { Err(RunError::NotDone(passed)) } else { Ok(()) }
    }

    /// The time since the last fault, or since the end of a retry delay that it can have caused.
    fn undisturbed_for(&self) -> std::time::Duration {
        let latest = self.last_fault_at.after(SPREAD_STEP_MAX * (SPREAD_STEPS - 1));
        self.now.since(self.retried_at.clamp(self.last_fault_at, latest))
    }

    /// Whether a message waits in `+later`, because it has timed out together with others (P135, Q11).
    fn has_long_retry(&self) -> bool {
        let processes = self.servers.values().filter_map(|server| server.process.as_ref());
        let mut queues = processes.flat_map(|process| process.node().state().queue.queues_from(QueueId(0)));
        queues.any(|queue| queue.id.part() == Some(QueuePart::Later) && queue.messages > 0)
    }

    /// Moves time on to the next event. Returns false if there is none.
    pub(super) fn advance(&mut self) -> bool {
        let moving = self.servers.iter().filter(|(id, _)| !self.stalled.contains(id));
        let ticks = moving.filter_map(|(_, server)| server.process.as_ref()?.next_tick(self.now));
        let timers = self.due.first_key_value().map(|((at, _), _)| *at);
        let Some(next) = ticks.chain(timers).min() else { return false };
        self.now = self.now.max(next);
        self.notice_overdue();
        while let Some(entry) = self.due.first_entry().filter(|entry| entry.key().0 <= self.now) {
            let event = entry.remove();
            self.push(event);
        }
        let is_due = |id: &ServerId| {
            let tick = self.servers[id].process.as_ref().and_then(|process| process.next_tick(self.now));
            tick.is_some_and(|tick| tick <= self.now) && !self.stalled.contains(id)
        };
        let ticking: Vec<ServerId> = self.servers.keys().copied().filter(is_due).collect();
        ticking.into_iter().for_each(|server| self.push(SimEvent::Tick { server }));
        true
    }

    /// Whether all orders are done and nothing is in doubt any more. After the deadline the run ends anyway, and the checker
    /// finds the remains.
    fn is_over(&self) -> bool {
        let faults_are_over = self.injected_at.len() >= self.plan.faults.len() || self.has_missed();
        let is_done = self.slots.iter().all(|slot| slot.is_up && slot.client.is_finished());
        // Before this time a member may still have to come back, or to notice a broken stream.
        let is_late_enough = self.now >= self.last_fault_at;
        faults_are_over
            && is_late_enough
            && is_done
            && self.clusters_are_calm()
            && self.incidents.repairs.is_empty()
            && (self.is_clean() || self.undisturbed_for() > LIVENESS / 2)
    }

    /// Whether the run ends before the moment of the next fault.
    fn has_missed(&self) -> bool {
        self.slots.iter().all(|slot| slot.is_up && slot.client.is_finished()) && self.is_clean()
    }

    fn is_clean(&self) -> bool {
        let mut images = self.database.iter().map(|database| database.image());
        let has_remains = images.any(|image| !image.prepared.is_empty() || image.send_rows().next().is_some());
        let in_doubt = |process: &crate::server::Process| {
            let state = process.node().state();
            // A transaction that had a heuristic outcome stays until an operator has seen it.
            state.coordinator.transactions().any(|kept| kept.ended().is_none())
                || state.queue.branches().next().is_some()
        };
        let doubtful = self.originals().iter().any(|id| self.servers[id].process.as_ref().is_none_or(in_doubt));
        !has_remains && !doubtful && self.database.as_ref().is_none_or(|database| database.is_up)
    }

    /// Whether the database runs in its clients' processes, as SQLite does.
    pub(super) fn is_embedded(&self) -> bool {
        self.database.as_ref().is_some_and(|database| database.profile.is_embedded)
    }

    /// Handles a server's failure. A disk that is paused brings down the plan's fault, a failed disk ends the server,
    /// and anything else fails the run.
    pub(super) fn failed(&mut self, id: ServerId, failure: Failure) -> Result<(), RunError> {
        match failure {
            Failure::Halted => {
                self.inject_at_halt();
                Ok(())
            }
            Failure::Poisoned => {
                self.probes[Probe::Poisoned] += 1;
                self.kill_server(id);
                Ok(())
            }
            Failure::Broken(why) => Err(RunError::Broken(id, why)),
        }
    }
}
