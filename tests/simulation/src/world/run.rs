//! The main loop: chooses the next event, and decides when a run ends.

use super::happening::{Happening, Lane};
use super::{Ran, Stuck, Visited, World};
use crate::limits::{LIVENESS, STEPS_MAX};
use crate::names;
use crate::plan::{Mutant, Plan, Strike};
use crate::probes::Probe;
use crate::server::{Chore, Failure, ServerId};

/// The notes that a run takes in addition to its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Noted {
    Nothing,
    /// One line for each step.
    Steps,
    /// The possible effects of further strikes at each step.
    Exposure,
}

impl World {
    /// The plan's scene before the first step.
    pub fn begin(plan: &Plan, noted: Noted) -> World {
        let mut world = World::set_scene(plan);
        world.trace = (noted == Noted::Steps).then(String::new);
        world.exposed = (noted == Noted::Exposure).then(Vec::new);
        world.arm();
        world
    }

    /// A copy of this world at the same moment, with one more strike at the end of the plan.
    #[must_use]
    pub fn struck(&self, strike: Strike) -> World {
        let mut world = self.clone();
        world.plan.strikes.push(strike);
        world.arm();
        world
    }

    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Runs to the end. An error comes with the notes on the steps so far, if they were taken.
    pub fn finish(mut self) -> Result<Ran, (Stuck, String)> {
        match self.go_on_to(u64::MAX) {
            Ok(()) => Ok(self.end()),
            Err(stuck) => Err((stuck, self.trace.take().unwrap_or_default())),
        }
    }

    /// The same, but returns `None` when the run reaches the state of an earlier run.
    pub fn finish_unless_visited(mut self, visited: &mut Visited) -> Result<Option<Ran>, (Stuck, String)> {
        match self.comes_to_visited(visited) {
            Ok(true) => Ok(None),
            Ok(false) => self.finish().map(Some),
            Err(stuck) => Err((stuck, self.trace.take().unwrap_or_default())),
        }
    }

    /// Runs until this many steps are taken, or to the end.
    pub fn go_on_to(&mut self, steps: u64) -> Result<(), Stuck> {
        self.go_on(|world| world.steps >= steps).map(drop)
    }

    /// Runs until `is_there` holds and returns true, or to the end and returns false. It checks after the strikes that are due
    /// and before the next event.
    pub(super) fn go_on(&mut self, is_there: impl Fn(&World) -> bool) -> Result<bool, Stuck> {
        loop {
            self.expose();
            self.strike_due();
            if is_there(self) {
                return Ok(true);
            }
            self.stir();
            if !self.take_step()? {
                if self.is_over() {
                    return Ok(false);
                }
                self.pass_time()?;
            }
        }
    }

    /// Lets one event happen. Returns false if none can happen before time passes.
    pub(super) fn take_step(&mut self) -> Result<bool, Stuck> {
        let Some(number) = self.choose() else { return Ok(false) };
        let happening = self.pending.remove(&number).expect("it was chosen among the pending ones");
        self.steps += 1;
        if self.steps > STEPS_MAX {
            return Err(Stuck::TooManySteps(STEPS_MAX));
        }
        let (step, now) = (self.steps, self.now.0);
        self.note(|| format!("{step:5} {now:7} {happening:?}"));
        self.happen(happening)?;
        Ok(true)
    }

    /// Chooses the oldest event that can happen, or in turmoil a random one among those that are first in their lanes. Paused
    /// members do nothing.
    fn choose(&mut self) -> Option<u64> {
        if !self.turmoil.as_ref().is_some_and(|turmoil| turmoil.lasts(self.steps)) {
            return self.oldest().map(|(number, _)| *number);
        }
        // There are only a few lanes, so a search is cheaper than an index.
        let mut begun: Vec<Lane> = Vec::with_capacity(self.pending.len());
        let mut leads = |happening: &Happening| {
            happening.lane().is_none_or(|lane| {
                let is_first = !begun.contains(&lane);
                begun.extend(is_first.then_some(lane));
                is_first
            })
        };
        let holds_up = self.plan.scene.mutant != Mutant::None
            || !self.stalled.is_empty()
            || !self.cuts.is_empty()
            || self.desks.iter().any(|desk| desk.is_paused);
        let heads = self.pending.iter().filter(|(_, happening)| leads(happening));
        let is_free = |happening: &Happening| !(holds_up && self.is_held_up(happening));
        let free: Vec<u64> = heads.filter(|(_, happening)| is_free(happening)).map(|(number, _)| *number).collect();
        let is_slow = |number| {
            let chosen: Option<&Happening> = self.pending.get(&number);
            matches!(chosen, Some(Happening::Chore { chore: Chore::Sync | Chore::Apply, .. }))
        };
        self.turmoil.as_mut().and_then(|turmoil| turmoil.pick(&free, is_slow))
    }

    pub(super) fn oldest(&self) -> Option<(&u64, &Happening)> {
        self.pending.iter().find(|(_, happening)| !self.is_held_up(happening))
    }

    fn is_held_up(&self, happening: &Happening) -> bool {
        if !self.cuts.is_empty() && self.is_cut_off(happening) {
            return true;
        }
        let server = match happening {
            Happening::Frame { session, .. }
            | Happening::KeepAlive { session }
            | Happening::Disconnected { session, .. } => self.sessions.get(session).map(|session| session.server),
            Happening::Chore { server, .. } | Happening::Tick { server } | Happening::Barrier { server, .. } => {
                Some(*server)
            }
            Happening::Called { caller, .. } => Some(caller.server),
            Happening::Call { resource, .. } if resource.name.as_str() == names::QUEUES => Some(ServerId::Queues),
            Happening::CallGoesOn { .. } | Happening::Guest(_) => Some(ServerId::Queues),
            _ => None,
        };
        // With this mistake the server takes no request while a database is away (A24).
        let waits = self.plan.scene.mutant == Mutant::WaitsForEverybody
            && matches!(happening, Happening::Frame { .. })
            && self.database.as_ref().is_some_and(|database| !database.is_up);
        waits || server.is_some_and(|server| self.stalled.contains(&server)) || self.waits_for_client(happening)
    }

    fn waits_for_client(&self, happening: &Happening) -> bool {
        let client = match happening {
            Happening::Answer { session, .. } | Happening::SessionLost { session, .. } => {
                self.sessions.get(session).map(|session| session.client.0)
            }
            Happening::Reply { connection, .. } => {
                self.desks.iter().position(|desk| desk.connection == Some(*connection))
            }
            Happening::Wake { client, .. } | Happening::KeepAliveDue { client, .. } => Some(client.0),
            // SQLite runs inside its client.
            Happening::Statement { connection, .. } if self.is_embedded() => {
                self.desks.iter().position(|desk| desk.connection == Some(*connection))
            }
            Happening::FlushDatabase if self.is_embedded() => {
                let writer = self.database.as_ref().and_then(|database| database.flushing_client());
                writer.and_then(|writer| self.desks.iter().position(|desk| desk.connection == Some(writer)))
            }
            _ => None,
        };
        client.is_some_and(|client| self.desks[client].is_paused)
    }

    /// Nothing can happen now, so time moves on to the next event. Fails if there is none, or if the run takes too long.
    pub(super) fn pass_time(&mut self) -> Result<(), Stuck> {
        let stays = !self.advance();
        let passed = self.now.since(self.last_trouble);
        if stays || passed > LIVENESS { Err(Stuck::NotDone(passed)) } else { Ok(()) }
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
            let happening = entry.remove();
            self.push(happening);
        }
        let is_due = |id: &ServerId| {
            let tick = self.servers[id].process.as_ref().and_then(|process| process.next_tick(self.now));
            tick.is_some_and(|tick| tick <= self.now) && !self.stalled.contains(id)
        };
        let ticking: Vec<ServerId> = self.servers.keys().copied().filter(is_due).collect();
        ticking.into_iter().for_each(|server| self.push(Happening::Tick { server }));
        true
    }

    /// Whether all orders are done and nothing is in doubt any more. After the deadline the run ends anyway, and the checker
    /// finds the remains.
    fn is_over(&self) -> bool {
        let trouble_is_over = self.struck_at.len() >= self.plan.strikes.len() || self.has_missed();
        let is_done = self.desks.iter().all(|desk| desk.is_up && desk.client.is_finished());
        // Before this time a member may still have to come back, or to notice a broken stream.
        let is_late_enough = self.now >= self.last_trouble;
        trouble_is_over
            && is_late_enough
            && is_done
            && (self.is_clean() || self.now.since(self.last_trouble) > LIVENESS / 2)
    }

    /// Whether the run ends before the moment of the next strike.
    fn has_missed(&self) -> bool {
        self.desks.iter().all(|desk| desk.is_up && desk.client.is_finished()) && self.is_clean()
    }

    fn is_clean(&self) -> bool {
        let prepared = self.database.as_ref().is_some_and(|database| !database.image().prepared.is_empty());
        let in_doubt = |process: &crate::server::Process| {
            let state = process.node().state();
            // A transaction that ended in more than one way stays until an operator has seen it.
            state.coordinator.transactions().any(|kept| kept.ended().is_none())
                || state.queue.branches().next().is_some()
        };
        let doubtful = self.originals().iter().any(|id| self.servers[id].process.as_ref().is_none_or(in_doubt));
        !prepared && !doubtful && self.database.as_ref().is_none_or(|database| database.is_up)
    }

    /// Whether the database runs in its clients' processes, as SQLite does.
    pub(super) fn is_embedded(&self) -> bool {
        self.database.as_ref().is_some_and(|database| database.manners.is_embedded)
    }

    /// Handles a server's failure. A disk that stands still brings down the plan's strike, a failed disk ends the server, and
    /// anything else fails the run.
    pub(super) fn failed(&mut self, id: ServerId, failure: Failure) -> Result<(), Stuck> {
        match failure {
            Failure::Halted => {
                self.strike_halted();
                Ok(())
            }
            Failure::Poisoned => {
                self.probes[Probe::Poisoned] += 1;
                self.die(id);
                Ok(())
            }
            Failure::Broken(why) => Err(Stuck::Broken(id, why)),
        }
    }
}
