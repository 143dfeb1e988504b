//! Two strikes in one run, so that recovery is struck while it runs (crash points 35, 39 and 51). The run with the first strike
//! shows the moments at which the second can come down.

use super::{Exhausted, strikes};
use crate::plan::{Back, Ending, Messages, Plan, Scene, Strike};
use crate::trial::try_struck;
use crate::world::{Noted, Turn, World};

/// A choice among all pairs of strikes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pairs {
    /// A process, its machine or a stream ends and is back at once. Such crashes come before every step and every change of a
    /// disk, with and without the messages on their way, and in each way in which a disk can survive them.
    Crashes,
    /// Only those crashes that lose no message, and after which the disk has all of its unsynced writes or none.
    PlainCrashes,
    /// All kinds of strikes, including pauses, late returns and failing disks. One in `one_in` first strikes is tried, and after
    /// it one in `one_in` second strikes.
    Every { one_in: usize },
}

impl Pairs {
    /// Whether this choice has the strike, which has the number `at`.
    fn have(self, at: usize, strike: &Strike) -> bool {
        let ends = strike.ending == Ending::Kill || strike.ending.takes_power();
        let is_crash = ends && strike.back == Back::AtOnce;
        match self {
            Pairs::Crashes => is_crash,
            Pairs::PlainCrashes => {
                let is_plain = matches!(strike.ending, Ending::Kill | Ending::Nothing);
                is_crash && is_plain && strike.messages == Messages::Arrive
            }
            Pairs::Every { one_in } => at.is_multiple_of(one_in),
        }
    }
}

/// Tries these pairs on the scene. The second strike comes within `window` steps of the first, or anywhere later with `u64::MAX`.
/// `tell` hears of the progress after each first strike.
pub fn pairs(scene: &Scene, pairs: Pairs, window: u64, mut tell: impl FnMut(&Plan, &Exhausted)) -> Exhausted {
    Exhausted::of(scene, |exhausted, plan, calm| {
        let firsts = strikes(scene, calm, None, calm.steps, Turn::BeforeOthers).enumerate();
        let mut worlds = [Noted::Exposure, Noted::Nothing].map(|noted| World::begin(plan, noted));
        for (at, (step, first)) in firsts.filter(|(at, (_, first))| pairs.have(*at, first)) {
            worlds.iter_mut().for_each(|world| world.go_on_to(step).expect("it has come right without a strike"));
            let [exposed, world] = &worlds;
            let Some(ran) = exhausted.take(try_struck(exposed, first)) else { return };
            // If the first strike came after the last step, no second one can follow.
            let Some(struck) = ran.struck_at.first().filter(|struck| **struck < ran.steps) else { continue };
            let last = struck.saturating_add(window).min(ran.steps);
            // The number of the first strike is the offset, so that each first strike is followed by different second ones.
            let seconds = (at..).zip(strikes(scene, &ran, Some(*struck), last, Turn::Last));
            let seconds = seconds.filter(|(at, (_, second))| pairs.have(*at, second));
            if !exhausted.take_all(world.struck(first), seconds.map(|(_, second)| second)) {
                return;
            }
            tell(&plan.struck(first), exhausted);
        }
    })
}
