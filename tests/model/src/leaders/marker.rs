//! A delegated transaction under two leaders of its coordinator (P80). Both ask the database for the marker row (P12)
//! and clear it (P14), and their statements carry no epoch.
//!
//! A statement of the deposed leader may run at any later time. One of the current leader runs before that leader
//! clears the row, which P14 ensures by waiting for a period.

use stateright::{Model, Property};

use super::{LEADERS, Leader, Outcome};

pub const LOGGED: &str = "the log has the outcome of the client's commit";
pub const REPORTED: &str = "no leader reports another outcome than that of the client's commit";
pub const LATE_FENCE: &str = "the deposed leader fences a transaction whose row was cleared";
pub const LATE_CLEARING: &str = "the deposed leader clears a row";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerMutant {
    /// A leader reports what the database has answered, before the log has it.
    ReportsUnapplied,
    /// A leader clears a row that the database has shown it, before the log has the outcome.
    ClearsUnapplied,
}

impl MarkerMutant {
    /// Each mutant with a property that it violates.
    pub const ALL: [(MarkerMutant, &str); 2] =
        [(MarkerMutant::ReportsUnapplied, REPORTED), (MarkerMutant::ClearsUnapplied, LOGGED)];
}

/// A coordinator that keeps the rules, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Marker {
    pub mutant: Option<MarkerMutant>,
}

/// What one leader knows of the outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Memory {
    answered: Option<Outcome>,
    applied: Option<Outcome>,
    reported: Option<Outcome>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    current: Leader,
    leaders: [Memory; 2],
    /// The outcome in the committed log, and the leader that proposed it.
    logged: Option<(Outcome, Leader)>,
    row: Option<Outcome>,
    /// The result of the client's one attempt to commit.
    client: Option<Outcome>,
    cleared_by_deposed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    ClientCommits,
    Elect,
    /// The current leader's proposal of the outcome is committed.
    Conclude,
    Fence(Leader),
    Apply(Leader),
    Report(Leader),
    Clear(Leader),
}

impl World {
    /// Whether this outcome cannot differ from that of the client's commit, whenever that is attempted.
    fn agrees(&self, outcome: Outcome) -> bool {
        (outcome == Outcome::Committed) == (self.client == Some(Outcome::Committed))
    }
}

impl Marker {
    /// The outcome on which a leader acts.
    fn known(&self, memory: Memory, mutant: MarkerMutant) -> Option<Outcome> {
        memory.applied.or(memory.answered.filter(|_| self.mutant == Some(mutant)))
    }
}

impl Model for Marker {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        steps.extend([Step::ClientCommits, Step::Elect, Step::Conclude]);
        for leader in LEADERS.into_iter().filter(|leader| *leader <= world.current) {
            steps.extend([Step::Fence, Step::Apply, Step::Report, Step::Clear].map(|step| step(leader)));
        }
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        let memory = |leader: Leader| world.leaders[leader as usize];
        match step {
            Step::ClientCommits if world.client.is_none() => {
                next.client = Some(*next.row.get_or_insert(Outcome::Committed));
            }
            Step::Elect if world.current == Leader::First => {
                next.current = Leader::Second;
                next.leaders[Leader::Second as usize].applied = world.logged.map(|(outcome, _)| outcome);
            }
            Step::Conclude if world.logged.is_none() => {
                next.logged = Some((memory(world.current).answered?, world.current));
            }
            Step::Fence(leader) if leader != world.current || memory(leader).applied.is_none() => {
                next.leaders[leader as usize].answered = Some(*next.row.get_or_insert(Outcome::RolledBack));
            }
            // A leader that applies an entry of a later epoch no longer leads.
            Step::Apply(leader) => {
                next.leaders[leader as usize].applied = Some(world.logged.filter(|(_, by)| *by <= leader)?.0);
            }
            Step::Report(leader) => {
                next.leaders[leader as usize].reported = self.known(memory(leader), MarkerMutant::ReportsUnapplied);
            }
            Step::Clear(leader) => {
                self.known(memory(leader), MarkerMutant::ClearsUnapplied)?;
                next.row.take_if(|row| *row == Outcome::Committed)?;
                next.cleared_by_deposed |= leader != world.current;
            }
            Step::ClientCommits | Step::Elect | Step::Conclude | Step::Fence(_) => return None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Marker>> {
        vec![
            Property::<Marker>::always(LOGGED, |_, world| {
                world.logged.is_none_or(|(outcome, _)| world.agrees(outcome))
            }),
            Property::<Marker>::always(REPORTED, |_, world| {
                world.leaders.iter().filter_map(|memory| memory.reported).all(|outcome| world.agrees(outcome))
            }),
            Property::<Marker>::sometimes(LATE_FENCE, |_, world| {
                world.client == Some(Outcome::Committed) && world.row == Some(Outcome::RolledBack)
            }),
            Property::<Marker>::sometimes(LATE_CLEARING, |_, world| world.cleared_by_deposed),
        ]
    }
}
