//! Phase two of two committed transactions at a queue manager and a database (P19, P200, P201). Every call may be lost,
//! repeated or delayed, the coordinator may crash, and the queue manager may be restored once to a state with a hold.
//! [`Protocol`](crate::Protocol) covers what precedes the decisions.

use std::collections::BTreeSet;

use stateright::{Model, Property};

pub const ROWS_FIRST: &str = "no message is visible before its row";
pub const IN_ORDER: &str = "the messages have their positions in the order of the decisions";
pub const PASSED: &str = "the second message is visible while the first waits for its row";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldsMutant {
    /// The queue manager shows the messages of a commit with a hold.
    IgnoresHold,
    /// The coordinator leaves a commit out of its call until the database is done.
    SkipsWaiting,
    /// The queue manager does not list held branches for the sweep.
    HidesHeld,
}

/// Parties that keep the rules, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Holds {
    pub mutant: Option<HoldsMutant>,
}

/// A branch at the queue manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
enum Branch {
    #[default]
    Prepared,
    Held,
    Visible,
}

/// For each transaction: whether it is held, or `None` if the call leaves it out.
type Call = [Option<bool>; 2];

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    rows: [bool; 2],
    branches: [Branch; 2],
    /// The transaction whose message got the first position.
    first: Option<usize>,
    /// What the coordinator has heard from the queue manager since its start.
    heard: [Branch; 2],
    /// Whether the coordinator has logged the queue manager's acknowledgment.
    acknowledged: [bool; 2],
    /// Every call that was sent. Each may arrive at any later time.
    calls: BTreeSet<Call>,
    is_restored: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    CommitRow(usize),
    /// The coordinator sends the commits that are open, up to this one.
    Send(usize),
    /// With `true`, the response reaches the coordinator.
    Arrive(Call, bool),
    Acknowledge(usize),
    Crash,
    /// The queue manager returns to the state before the release of this branch.
    Restore(usize),
    /// The sweep commits a listed branch whose transaction has ended.
    Sweep(usize),
}

impl Holds {
    fn is(&self, mutant: HoldsMutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub fn has_ended(&self, world: &World) -> bool {
        world.branches == [Branch::Visible; 2] && world.acknowledged == [true; 2]
    }

    fn call(&self, world: &World, last: usize) -> Call {
        [0, 1].map(|at| {
            let hold = !world.rows[at];
            let is_done = world.acknowledged[at] || world.heard[at] == Branch::Visible;
            let waits = hold && (world.heard[at] == Branch::Held || self.is(HoldsMutant::SkipsWaiting));
            (at <= last && !is_done && !waits).then_some(hold)
        })
    }

    fn commit(&self, world: &mut World, at: usize, hold: bool) {
        world.first = world.first.or(Some(at));
        let holds = hold && world.branches[at] != Branch::Visible && !self.is(HoldsMutant::IgnoresHold);
        world.branches[at] = if holds { Branch::Held } else { Branch::Visible };
    }
}

impl Model for Holds {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        steps.push(Step::Crash);
        for at in 0..2 {
            steps.extend([
                Step::CommitRow(at),
                Step::Send(at),
                Step::Acknowledge(at),
                Step::Restore(at),
                Step::Sweep(at),
            ]);
        }
        steps.extend(world.calls.iter().flat_map(|call| [Step::Arrive(*call, false), Step::Arrive(*call, true)]));
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        match step {
            Step::CommitRow(at) => next.rows[at] = true,
            Step::Send(last) => next.calls.extend(Some(self.call(world, last)).filter(|call| *call != [None; 2])),
            Step::Arrive(call, is_answered) => {
                for (at, hold) in (0..2).filter_map(|at| Some((at, call[at]?))) {
                    self.commit(&mut next, at, hold);
                    if is_answered {
                        next.heard[at] = next.branches[at];
                    }
                }
            }
            Step::Acknowledge(at) if world.heard[at] == Branch::Visible => next.acknowledged[at] = true,
            Step::Crash => next.heard = Default::default(),
            // A restore takes longer than any call.
            Step::Restore(at) if world.acknowledged[at] && !world.is_restored => {
                (next.branches[at], next.is_restored) = (Branch::Held, true);
                next.calls.clear();
            }
            Step::Sweep(at) if world.acknowledged[at] && world.rows[at] && !self.is(HoldsMutant::HidesHeld) => {
                self.commit(&mut next, at, false);
            }
            _ => return None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Holds>> {
        vec![
            Property::<Holds>::always(ROWS_FIRST, |_, world| {
                (0..2).all(|at| world.branches[at] != Branch::Visible || world.rows[at])
            }),
            Property::<Holds>::always(IN_ORDER, |_, world| world.first != Some(1)),
            Property::<Holds>::sometimes(PASSED, |_, world| {
                world.branches == [Branch::Held, Branch::Visible] && !world.rows[0]
            }),
        ]
    }
}
