//! Two transactions that one program prepares in turn, without waiting for their outcomes (P127). They commit one after
//! the other, as a worker's do (P157), or together as parts of one database transaction. Their sends must enter the
//! queue in that order, whenever the checks begin.

use stateright::{Model, Property};

use super::Found;

pub const ORDERED: &str = "the transactions conclude in the order of their prepares";
pub const BOTH: &str = "both transactions conclude";
pub const TORN: &str = "a check finds the first marker open and the second not";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrderMutant {
    /// A marker that was open counts as open, although its row is read.
    PrefersOpen,
    /// A check covers only the marker that was prepared last.
    ChecksLatest,
    /// The markers of a check get a P12 statement while an earlier one, which has the others, is in flight.
    OverlapsFences,
    /// The transactions of one P12 statement conclude in the reverse order.
    ConcludesReversed,
}

impl OrderMutant {
    pub const ALL: [OrderMutant; 4] = [
        OrderMutant::PrefersOpen,
        OrderMutant::ChecksLatest,
        OrderMutant::OverlapsFences,
        OrderMutant::ConcludesReversed,
    ];
}

/// A server that keeps the rules, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Order {
    pub mutant: Option<OrderMutant>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    /// The transactions below this number are delegated.
    prepared: usize,
    /// The transactions below this number are committed in the database.
    committed: usize,
    /// The markers of the running check, and whether it has found each one open.
    check: Vec<(usize, Option<bool>)>,
    /// The markers of each P12 statement in flight.
    fences: Vec<Vec<usize>>,
    concluded: Vec<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Prepare,
    /// The database commits all that is prepared.
    Commit,
    BeginCheck,
    /// The check tests whether the marker at this position is open.
    Test(usize),
    /// The check reads all rows in one statement.
    Read,
    /// The P12 statement at this position is answered.
    Conclude(usize),
    /// A call fails, or a new epoch begins.
    AbandonCheck,
    AbandonFences,
}

impl Order {
    fn is(&self, mutant: OrderMutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub fn has_ended(&self, world: &World) -> bool {
        world.concluded.len() == 2
    }

    fn read(&self, world: &mut World) -> Option<()> {
        let mut closed = Vec::new();
        for (number, was_open) in std::mem::take(&mut world.check) {
            let is_stored = number < world.committed && !(was_open? && self.is(OrderMutant::PrefersOpen));
            let is_decided = world.concluded.iter().chain(world.fences.iter().flatten()).any(|other| *other == number);
            if Found::new(was_open?, is_stored) != Found::Open && !is_decided {
                closed.push(number);
            }
        }
        if !closed.is_empty() && (world.fences.is_empty() || self.is(OrderMutant::OverlapsFences)) {
            world.fences.push(closed);
        }
        Some(())
    }
}

impl Model for Order {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        steps.extend([Step::Prepare, Step::Commit, Step::BeginCheck, Step::Read]);
        steps.extend([Step::AbandonCheck, Step::AbandonFences]);
        steps.extend((0..world.check.len()).map(Step::Test));
        steps.extend((0..world.fences.len()).map(Step::Conclude));
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        match step {
            Step::Prepare if world.prepared < 2 => next.prepared += 1,
            Step::Commit => next.committed = world.prepared,
            Step::BeginCheck if world.check.is_empty() => {
                let first = if self.is(OrderMutant::ChecksLatest) { world.prepared.checked_sub(1)? } else { 0 };
                let watched = (first..world.prepared).filter(|number| !world.concluded.contains(number));
                next.check = watched.map(|number| (number, None)).collect();
            }
            Step::Test(position) => {
                let (number, was_open) = &mut next.check[position];
                was_open.get_or_insert(*number >= world.committed);
            }
            Step::Read => self.read(&mut next)?,
            Step::Conclude(position) => {
                let mut fenced = next.fences.remove(position);
                if self.is(OrderMutant::ConcludesReversed) {
                    fenced.reverse();
                }
                next.concluded.extend(fenced);
            }
            Step::AbandonCheck => next.check.clear(),
            Step::AbandonFences => next.fences.clear(),
            Step::Prepare | Step::BeginCheck => return None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Order>> {
        vec![
            Property::<Order>::always(ORDERED, |_, world| [0, 1].starts_with(&world.concluded)),
            Property::<Order>::sometimes(BOTH, Order::has_ended),
            Property::<Order>::sometimes(TORN, |_, world| world.check == [(0, Some(true)), (1, Some(false))]),
        ]
    }
}
