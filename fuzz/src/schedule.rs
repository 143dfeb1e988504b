//! Decodes the input as a simulation plan with up to five faults, runs it and checks the history. Unlike the swarm, the
//! fuzzer steers plans towards new code coverage.

use handfast_simulation::exhaustive::{DISK_FAILURE_MODES, modes, victims};
use handfast_simulation::plan::{
    CommitMode, InjectedFault, Keyword, Messages, Moment, Plan, RandomFaults, Recovery, Scenario, Sizes,
};
use handfast_simulation::trial::try_plan;

use crate::draws::Draws;

/// Small scenarios: a run takes about a millisecond, and more than six orders would show nothing new.
const ORDERS_MAX: usize = 6;
const CLIENTS_MAX: usize = 3;
const ONWARD_MAX: usize = 2;
/// Bytes: three orders or so fill a segment of the log.
const PADDING_STEP: u32 = 6;

/// More than the simulation's other tests put into one plan on purpose.
const FAULTS_MAX: usize = 5;

/// Runs the plan of these bytes.
pub fn check(bytes: &[u8]) {
    if let Err(failed) = try_plan(&plan(bytes)) {
        panic!("{failed}");
    }
}

/// Any bytes are a plan.
pub fn plan(bytes: &[u8]) -> Plan {
    let mut draws = Draws::new(bytes);
    let commit_mode: CommitMode = keyword(&mut draws);
    let orders = 1 + draws.below(ORDERS_MAX) as u32;
    // At most one order in three is poisonous, and at most one in three expires, so that some can be done.
    let poisons = draws.below(3) as u32;
    let expiring = draws.below(3) as u32;
    let mut scenario = Scenario {
        commit_mode,
        orders,
        poisons: poisons.min(orders / 3),
        expiring: expiring.min(orders / 3),
        padding: u32::from(draws.byte()) * PADDING_STEP,
        clients: 1 + draws.below(CLIENTS_MAX) as u32,
        onward: draws.below(ONWARD_MAX + 1) as u32,
        imported: draws.below(orders as usize + 1) as u32,
        sizes: Sizes::chosen(|count| draws.below(count)),
        ..Scenario::default()
    };
    if draws.coin() {
        scenario.random_faults = Some(RandomFaults::of_seed(draws.u64()));
    }
    let victims = victims(&scenario);
    let mut plan = Plan::new(scenario);
    let mut step = 0;
    while !draws.is_empty() && plan.faults.len() < FAULTS_MAX {
        let victim = one_of(&victims, &mut draws);
        let (moment, mode) = if draws.coin() {
            (Moment::Change(u64::from(draws.u16())), one_of(&DISK_FAILURE_MODES, &mut draws))
        } else {
            step += u64::from(draws.byte());
            (Moment::Step(step), one_of(modes(victim), &mut draws))
        };
        let (messages, back): (Messages, Recovery) = (keyword(&mut draws), keyword(&mut draws));
        plan.faults.push(InjectedFault { moment, victim, mode, messages, back });
    }
    plan
}

fn keyword<T: Keyword>(draws: &mut Draws<'_>) -> T {
    one_of(&T::all().collect::<Vec<T>>(), draws)
}

fn one_of<T: Copy>(all: &[T], draws: &mut Draws<'_>) -> T {
    all[draws.below(all.len())]
}
