//! The server, and its statements in the database.

use super::world::{Check, Client, Fate, Fence, Marker, Phase, World};
use super::{Early, OutcomeMutant, Variant};
use crate::early::Found;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerStep {
    TakePrepare,
    TakeRollback,
    TakeReport,
    /// A timeout, a disconnect, an operator, or a refused delegation.
    RollBack,
    /// The next statement of a check runs.
    Check,
    /// Like `Check`, while another writer has SQLite's lock, or without a probe.
    CheckBesideWriter,
    TakeCheck,
    Fence,
    AbandonedFence,
    TakeFence,
    AbandonCalls,
    Clear,
    Restart,
}

impl ServerStep {
    pub(super) const ALL: [ServerStep; 13] = [
        ServerStep::TakePrepare,
        ServerStep::TakeRollback,
        ServerStep::TakeReport,
        ServerStep::RollBack,
        ServerStep::Check,
        ServerStep::CheckBesideWriter,
        ServerStep::TakeCheck,
        ServerStep::Fence,
        ServerStep::AbandonedFence,
        ServerStep::TakeFence,
        ServerStep::AbandonCalls,
        ServerStep::Clear,
        ServerStep::Restart,
    ];
}

impl Early {
    /// Takes the step, or returns `None` if it is not possible.
    pub(super) fn server(&self, world: &mut World, step: ServerStep) -> Option<()> {
        let is_live = matches!(world.phase, Phase::Active | Phase::Preparing | Phase::Refused);
        match (step, world.phase) {
            (ServerStep::TakePrepare, Phase::Active) if world.client == Client::Preparing => self.prepare(world),
            (ServerStep::TakeRollback, Phase::Delegated) if self.is(OutcomeMutant::BelievesRollback) => {
                world.has_requested_rollback.then(|| world.enter(Phase::Ended(Fate::Returned)))?;
            }
            (ServerStep::TakeRollback, _) if is_live && world.has_requested_rollback => self.roll_back(world, true),
            (ServerStep::TakeReport, Phase::Delegated) if world.client == Client::Committed => {
                world.enter(Phase::Ended(Fate::Consumed));
            }
            (ServerStep::RollBack, _) if is_live => self.roll_back(world, false),
            (ServerStep::Check, _) if self.variant == Variant::Unseen => self.probe(world, true)?,
            (ServerStep::CheckBesideWriter, _) if self.variant == Variant::Unseen => self.probe(world, false)?,
            (ServerStep::Check, _) => self.check(world, false)?,
            (ServerStep::CheckBesideWriter, _) if self.variant == Variant::SharedLock => self.check(world, true)?,
            (ServerStep::TakeCheck, _) => self.checked(world)?,
            (ServerStep::Fence, _) if world.fence == Fence::Sent => {
                world.fence = Fence::Answered(world.database.fence()?);
            }
            (ServerStep::AbandonedFence, _) if world.has_abandoned_fence => {
                world.database.fence()?;
            }
            (ServerStep::TakeFence, _) => self.fenced(world)?,
            (ServerStep::AbandonCalls, _) => world.abandon_calls(),
            (ServerStep::Clear, Phase::Held { .. }) if !self.is(OutcomeMutant::ClearsHeldMarker) => return None,
            (ServerStep::Clear, Phase::Held { .. } | Phase::Ended(_)) => {
                world.database.marker.take_if(|marker| *marker == Marker::Committed)?;
                world.database.is_unflushed = false;
            }
            (ServerStep::Restart, Phase::Active | Phase::Preparing | Phase::Refused | Phase::Held { .. })
                if self.restarts =>
            {
                // Without a guard, the lock was logged before the enlist was answered (P144).
                let is_logged = self.variant != Variant::Guarded && !self.is(OutcomeMutant::ForgetsLock);
                world.enter(if is_logged { Phase::Held { is_requested: false } } else { Phase::Ended(Fate::Returned) });
            }
            _ => return None,
        }
        Some(())
    }

    fn prepare(&self, world: &mut World) {
        if self.variant == Variant::Joined || self.is(OutcomeMutant::DelegatesUnchecked) {
            world.enter(Phase::Delegated);
        } else if self.is(OutcomeMutant::TakesEarlierCheck) {
            world.phase = Phase::Preparing;
        } else {
            world.enter(Phase::Preparing);
        }
    }

    fn roll_back(&self, world: &mut World, is_requested: bool) {
        let is_unchecked = self.is(OutcomeMutant::ReturnsUnchecked);
        world.enter(if is_unchecked { Phase::Ended(Fate::Returned) } else { Phase::Held { is_requested } });
    }

    /// P125. A check may begin at any time, so it also stands for one that another transaction has caused.
    fn check(&self, world: &mut World, is_locked: bool) -> Option<()> {
        let is_open = world.database.open.is_some() || is_locked;
        let is_stored = world.database.marker == Some(Marker::Committed);
        world.check = match (world.check, self.is(OutcomeMutant::ReadsRowFirst)) {
            (Check::Idle, false) => Check::Begun(is_open),
            (Check::Begun(was_open), false) => Check::Answered(Found::new(was_open, is_stored)),
            (Check::Idle, true) => Check::Begun(is_stored),
            (Check::Begun(was_stored), true) => Check::Answered(Found::new(is_open, was_stored)),
            (Check::Answered(_), _) => return None,
        };
        Some(())
    }

    /// P138. The check reads the row first. Its probe succeeds only if the key is neither locked nor taken.
    fn probe(&self, world: &mut World, has_probe: bool) -> Option<()> {
        let is_free = world.database.open.is_none() && world.database.marker != Some(Marker::Committed);
        let is_absent = has_probe && (is_free || self.is(OutcomeMutant::TrustsFailedProbe));
        world.check = match world.check {
            Check::Idle => Check::Begun(world.database.marker == Some(Marker::Committed)),
            Check::Begun(was_stored) => Check::Answered(Found::new(!is_absent, was_stored)),
            Check::Answered(_) => return None,
        };
        Some(())
    }

    fn checked(&self, world: &mut World) -> Option<()> {
        let (Check::Answered(found), Fence::Idle) = (std::mem::take(&mut world.check), world.fence) else {
            return None;
        };
        match (world.phase, found) {
            (Phase::Preparing, Found::Open) => world.enter(Phase::Delegated),
            (Phase::Preparing, Found::Absent) => world.enter(Phase::Refused),
            (Phase::Preparing | Phase::Held { .. }, Found::Stored) => world.enter(Phase::Ended(Fate::DeadLetter)),
            (Phase::Delegated, Found::Stored) if self.is(OutcomeMutant::BelievesCheck) => {
                world.enter(Phase::Ended(Fate::Consumed));
            }
            (Phase::Delegated, Found::Open) if !self.is(OutcomeMutant::FencesOpenMarker) => {}
            (Phase::Held { is_requested }, Found::Absent)
                if is_requested || self.is(OutcomeMutant::ReturnsUnfenced) =>
            {
                world.enter(Phase::Ended(Fate::Returned));
            }
            (Phase::Delegated, _) | (Phase::Held { .. }, Found::Absent) => world.fence = Fence::Sent,
            (Phase::Held { .. }, Found::Open) | (Phase::Active | Phase::Refused | Phase::Ended(_), _) => {}
        }
        Some(())
    }

    fn fenced(&self, world: &mut World) -> Option<()> {
        let Fence::Answered(marker) = world.fence else {
            return None;
        };
        let fate = match (marker, world.phase) {
            (Marker::Committed, Phase::Delegated) => Fate::Consumed,
            (Marker::Committed, _) if !self.is(OutcomeMutant::IgnoresFence) => Fate::DeadLetter,
            _ => Fate::Returned,
        };
        world.enter(Phase::Ended(fate));
        Some(())
    }
}
