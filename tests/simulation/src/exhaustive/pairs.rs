//! Injects two faults in one run, so that recovery itself is interrupted (crash points 35, 39 and 51). The run with
//! only the first fault determines the injection points of the second.

use super::{SearchResult, faults};
use crate::plan::{FailureMode, InjectedFault, Messages, Plan, Recovery, Scenario};
use crate::trial::try_with_fault;
use crate::world::{FaultOrder, Tracing, World};

/// A choice among all pairs of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pairs {
    /// A process, its host or a stream ends and is back at once. Such crashes come before every step and every change
    /// of a disk, with and without the messages in flight, and in each way in which a disk can survive them.
    Crashes,
    /// Only those crashes that lose no message, and after which the disk has all of its unsynced writes or none.
    PlainCrashes,
    /// All kinds of faults, including pauses, late returns and failing disks. One in `one_in` first faults is tried,
    /// and after it one in `one_in` second faults.
    Every { one_in: usize },
}

impl Pairs {
    /// Whether this choice has the fault, which has the number `at`.
    fn have(self, at: usize, fault: &InjectedFault) -> bool {
        let ends = fault.mode == FailureMode::Kill || fault.mode.takes_power();
        let is_crash = ends && fault.back == Recovery::AtOnce;
        match self {
            Pairs::Crashes => is_crash,
            Pairs::PlainCrashes => {
                let is_plain = matches!(fault.mode, FailureMode::Kill | FailureMode::Nothing);
                is_crash && is_plain && fault.messages == Messages::Arrive
            }
            Pairs::Every { one_in } => at.is_multiple_of(one_in),
        }
    }
}

/// Tries these pairs on the scenario. The second fault comes within `window` steps of the first, or anywhere later with
/// `u64::MAX`. `on_progress` hears of the progress after each first fault.
pub fn pairs(
    scenario: &Scenario,
    pairs: Pairs,
    window: u64,
    mut on_progress: impl FnMut(&Plan, &SearchResult),
) -> SearchResult {
    SearchResult::of(scenario, |search, plan, fault_free| {
        let firsts = faults(scenario, fault_free, None, fault_free.steps, FaultOrder::BeforeOthers).enumerate();
        let mut worlds = [Tracing::Exposure, Tracing::Nothing].map(|tracing| World::begin(plan, tracing));
        let firsts = firsts.filter(|(at, (_, first))| pairs.have(*at, first));
        for (offset, (_, (step, first))) in firsts.enumerate() {
            worlds.iter_mut().for_each(|world| world.go_on_to(step).expect("it has come right without a strike"));
            let [exposed, world] = &worlds;
            let Some(ran) = search.take(try_with_fault(exposed, first)) else { return };
            // If the first fault came after the last step, no second one can follow.
            let Some(with_fault) = ran.injected_at.first().filter(|with_fault| **with_fault < ran.steps) else {
                continue;
            };
            let last = with_fault.saturating_add(window).min(ran.steps);
            // With the offset, a sample follows each first fault with different second ones.
            let seconds = (offset..).zip(faults(scenario, &ran, Some(*with_fault), last, FaultOrder::Last));
            let seconds = seconds.filter(|(at, (_, second))| pairs.have(*at, second));
            if !search.take_all(world.with_fault(first), seconds.map(|(_, second)| second)) {
                return;
            }
            on_progress(&plan.with_fault(first), search);
        }
    })
}
