//! One plan, run and judged.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use handfast_checker::judge;
use handfast_test_checkout::commit;

use crate::plan::{Plan, Scene, Strike};
use crate::world::{Noted, Ran, Stuck, Visited, World};

/// A run that failed. Its text is enough to repeat it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}\n  plan: {plan}\n  commit: {}\n  again: cargo run -p handfast-simulation -- {plan}", .why.join("\n"), commit())]
pub struct Failed {
    pub plan: Box<Plan>,
    pub why: Vec<String>,
    /// The ids of the properties that do not hold, or one word for how the run got stuck.
    pub kinds: BTreeSet<&'static str>,
}

/// Runs the plan and judges it.
pub fn try_plan(plan: &Plan) -> Result<Ran, Failed> {
    judged(run(plan, Noted::Nothing), || plan.clone())
}

/// The same, and notes the effect that further strikes could have had.
pub fn try_exposed(plan: &Plan) -> Result<Ran, Failed> {
    judged(run(plan, Noted::Exposure), || plan.clone())
}

/// Adds one strike to the world's plan, continues from the world's present state, and judges the run.
pub fn try_struck(world: &World, strike: Strike) -> Result<Ran, Failed> {
    judged(caught(&world.plan().scene, || world.struck(strike).finish()), || world.plan().struck(strike))
}

/// The same, but returns `None` when the run reaches a state from which another run has already come right.
pub fn try_unless_visited(world: &World, strike: Strike, visited: &mut Visited) -> Result<Option<Ran>, Failed> {
    let ran = caught(&world.plan().scene, || world.struck(strike).finish_unless_visited(visited)).transpose();
    ran.map(|ran| judged(ran, || world.plan().struck(strike))).transpose()
}

fn judged(ran: Result<Ran, (Stuck, String)>, plan: impl Fn() -> Plan) -> Result<Ran, Failed> {
    let ran = ran.map_err(|(stuck, _)| {
        let kinds = BTreeSet::from([stuck.kind()]);
        Failed { plan: Box::new(plan()), why: vec![stuck.to_string()], kinds }
    })?;
    let report = judge(&ran.history);
    if report.is_good() {
        return Ok(ran);
    }
    let kinds = report.violations().map(|violation| violation.id).collect();
    Err(Failed {
        plan: Box::new(plan()),
        why: report.violations().map(|violation| violation.to_string()).collect(),
        kinds,
    })
}

pub fn run(plan: &Plan, noted: Noted) -> Result<Ran, (Stuck, String)> {
    caught(&plan.scene, || World::begin(plan, noted).finish())
}

/// Turns a panic into a result, like any other failure.
fn caught<T>(scene: &Scene, run: impl FnOnce() -> Result<T, (Stuck, String)>) -> Result<T, (Stuck, String)> {
    #[cfg(feature = "mutants")]
    handfast_mutants::choose(match scene.mutant {
        crate::plan::Mutant::Core(mutant) => Some(mutant),
        _ => None,
    });
    #[cfg(not(feature = "mutants"))]
    let _ = scene;
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err((Stuck::Panicked(text.unwrap_or_else(|| "it panicked".to_owned())), String::new()))
    })
}
