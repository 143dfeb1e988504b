//! Trouble that is drawn from a seed. Events happen in any order that their lanes allow, and faults come at random. Each kind of
//! fault is absent from a third of the seeds. A few lonely seeds have only long absences, one at a time, which expose members
//! that wait for an unrelated one. After a drawn number of steps the faults end. From then on everything must be done within its
//! time.

use std::collections::BTreeSet;

use handfast_wal::disk::SplitMix64;

use crate::plan::{Ending, KINDS_OF_ENDING, Trouble, Victim, Worded};

/// The kinds of faults. Each comes at its own pace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A member dies, or stands still.
    Strike,
    /// The streams of a client break.
    Break,
    /// A question to a resource is lost, late, or arrives twice.
    SpoilCall,
    /// A statement is cancelled while it runs (P6).
    Cancel,
    /// A link is cut for a while.
    Cut,
    Depose,
    /// A bit of a log changes (P28).
    Rot,
    /// A server's space becomes low, or ample again (P18).
    Cramp,
    /// An operator ends a branch at its database (P7), or turns the flush of MariaDB's commits off or on (P49).
    Force,
    /// An operator purges the orders.
    Purge,
    /// A copy of the coordinator is started beside it (P3).
    Copy,
    /// Time passes although there are events that could happen now.
    Jump,
    /// The clock of a server's machine is set forward, back, or right (P4).
    SetClock,
}

/// For each kind: the approximate number of steps between two faults, and whether storms have it. Strikes take their pace from
/// [`STRIKES`].
const KINDS: [(Kind, u64, bool); 13] = [
    (Kind::Strike, 60, true),
    (Kind::Break, 100, true),
    (Kind::SpoilCall, 15, true),
    (Kind::Cancel, 60, false),
    (Kind::Cut, 120, false),
    (Kind::Depose, 150, true),
    (Kind::Rot, 500, true),
    (Kind::Cramp, 200, true),
    (Kind::Force, 70, true),
    (Kind::Purge, 200, false),
    (Kind::Copy, 300, false),
    (Kind::Jump, 40, true),
    (Kind::SetClock, 200, false),
];

/// The turmoil may last this many steps longer for each order of the scene.
const STEPS_AN_ORDER: u64 = 40;

/// The approximate number of steps between two strikes, in storms and in other turmoil.
const STORM_STRIKES: u64 = 8;
const STRIKES: [u64; 4] = [15, 30, 60, 120];

/// One in `LONELY` seeds is lonely. There a member goes away in one of `LONELY_STRIKES` steps, if all others are back and a
/// client commits.
const LONELY: u64 = 8;
const LONELY_STRIKES: u64 = 4;
const LONELY_VICTIMS: [Victim; 2] = [Victim::Database, Victim::Client];

/// Each kind is absent from 5 in 21 of the other seeds. Together with the lonely seeds that is a third of all.
const ABSENT: (u64, u64) = (5, 21);

/// While a client flushes its commit, it dies in one of `FLUSHING` steps. While a row is visible but not durable, the power fails
/// in one of `UNPLUGGED` steps (P12).
const FLUSHING: u64 = 40;
const UNPLUGGED: u64 = 30;

/// A slow thread lets others go first, except one time in `DAWDLING`.
const DAWDLING: u64 = 8;

#[derive(Debug, Clone)]
pub(super) struct Turmoil {
    pub generator: SplitMix64,
    /// The step at which the faults end.
    ends: u64,
    is_storm: bool,
    /// A struck member stays away for long, and there is no other fault until it is back.
    pub is_lonely: bool,
    /// For each of [`KINDS`]: the fault comes in one of this many steps. 0 means never.
    paces: [u64; KINDS.len()],
    /// The endings that this seed has.
    pub endings: Vec<Ending>,
    shuffles: bool,
    /// Syncs are slow, and core threads are slow to apply committed entries, so they get several at once.
    dawdles: bool,
    pub has_ended: bool,
    /// The number of blows drawn so far. `only` has the numbers of those that come down, if not all do.
    blows: u64,
    only: Option<BTreeSet<u64>>,
}

impl Turmoil {
    pub fn new(trouble: &Trouble, orders: u32) -> Turmoil {
        let mut generator = SplitMix64::new(trouble.seed);
        let is_storm = trouble.is_storm;
        let is_lonely = !is_storm && generator.below(LONELY) == 0;
        let strikes = if is_storm { STORM_STRIKES } else { STRIKES[generator.below(STRIKES.len() as u64) as usize] };
        let is_there = |generator: &mut SplitMix64| generator.below(ABSENT.1) >= ABSENT.0;
        let kinds = KINDS_OF_ENDING.iter().filter(|_| is_there(&mut generator) || is_storm || is_lonely);
        let endings = kinds.copied().flatten().copied().collect();
        let paces = KINDS.map(|(kind, usual, has_storm)| {
            let (is_there, pace) = (is_there(&mut generator), usual / 2 + generator.below(usual));
            match kind {
                Kind::Strike if is_lonely => LONELY_STRIKES,
                Kind::Strike => strikes,
                _ if is_lonely || !is_there || (is_storm && !has_storm) => 0,
                _ => pace,
            }
        });
        let longest = 600 + STEPS_AN_ORDER * u64::from(orders);
        let ends = if is_storm { longest } else { 40 + generator.below(longest) };
        let (shuffles, dawdles) = (generator.below(3) > 0, generator.below(3) > 0);
        let only = trouble.only.clone();
        Turmoil {
            generator,
            ends,
            is_storm,
            is_lonely,
            paces,
            endings,
            shuffles,
            dawdles,
            has_ended: false,
            blows: 0,
            only,
        }
    }

    /// Draws the faults that come before the next step.
    pub fn due(&mut self) -> Vec<Kind> {
        let paces = self.paces;
        KINDS.iter().zip(paces).filter(|(_, pace)| self.chance(*pace)).map(|((kind, ..), _)| *kind).collect()
    }

    /// Counts a drawn blow. Returns whether it comes down.
    pub fn falls(&mut self) -> bool {
        self.blows += 1;
        self.only.as_ref().is_none_or(|only| only.contains(&self.blows))
    }

    pub fn lasts(&self, step: u64) -> bool {
        step < self.ends
    }

    pub fn pick(&mut self, free: &[u64], is_slow: impl Fn(u64) -> bool) -> Option<u64> {
        let mut at = if self.shuffles { self.below(free.len()) } else { 0 };
        if self.dawdles && free.get(at).is_some_and(|number| is_slow(*number)) && !self.chance(DAWDLING) {
            at = self.below(free.len());
        }
        free.get(at).copied()
    }

    /// Whether the client that is flushing its commit dies now.
    pub fn dies_in_flush(&mut self) -> bool {
        !self.is_lonely && self.endings.contains(&Ending::Kill) && self.chance(FLUSHING)
    }

    /// Whether the power fails now, while a row is visible but not durable.
    pub fn unplugs(&mut self) -> bool {
        !self.is_lonely && self.endings.contains(&Ending::Nothing) && self.chance(UNPLUGGED)
    }

    /// A random index below the bound, or 0 if the bound is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        self.generator.below(bound.max(1) as u64) as usize
    }

    pub fn chance(&mut self, one_in: u64) -> bool {
        one_in > 0 && self.generator.below(one_in) == 0
    }

    /// Draws a victim. In a storm it is always a server. In a lonely seed it is a member without which others can go on.
    /// Otherwise half of the strikes are aimed at servers, and half at any member.
    pub fn victim(&mut self, has_coordinator: bool) -> Victim {
        if self.is_lonely {
            return LONELY_VICTIMS[self.below(LONELY_VICTIMS.len())];
        }
        match (self.is_storm || self.generator.coin(), has_coordinator && self.generator.coin()) {
            (true, false) => Victim::Server,
            (true, true) => Victim::Coordinator,
            (false, _) => self.word(),
        }
    }

    pub fn ending(&mut self) -> Option<Ending> {
        let at = self.below(self.endings.len());
        self.endings.get(at).copied()
    }

    pub fn word<T: Worded>(&mut self) -> T {
        let all: Vec<T> = T::all().collect();
        all[self.below(all.len())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEDS: u64 = 4_000;

    #[test]
    fn each_kind_of_trouble_is_absent_from_a_third_of_the_seeds() {
        let drawn: Vec<Turmoil> = (0..SEEDS).map(|seed| Turmoil::new(&Trouble::of_seed(seed), 1)).collect();
        let absent = |is_there: &dyn Fn(&Turmoil) -> bool| {
            let absent = drawn.iter().filter(|turmoil| turmoil.is_lonely || !is_there(turmoil)).count();
            absent as f64 / SEEDS as f64
        };
        // Strikes are absent exactly when their endings are, so they are skipped here.
        for (at, (kind, ..)) in KINDS.iter().enumerate().skip(1) {
            let share = absent(&|turmoil| turmoil.paces[at] > 0);
            assert!((0.30..0.37).contains(&share), "{kind:?} is absent from {share:.3}");
        }
        for kind in KINDS_OF_ENDING {
            let share = absent(&|turmoil| turmoil.endings.contains(&kind[0]));
            assert!((0.30..0.37).contains(&share), "{kind:?} is absent from {share:.3}");
        }
    }
}
