//! A participant with two leaders (P73). A client works in a branch at either leader, and the coordinator's requests
//! reach either one, late and repeatedly. A leader that does not know a branch answers that it has ended already.

use std::collections::BTreeSet;

use stateright::{Model, Property};

use super::{LEADERS, Leader, Outcome};

pub const ATOMIC: &str = "the branch of a committed transaction is not rolled back";
pub const ACKNOWLEDGED: &str = "the coordinator forgets a committed transaction only after its branch has committed";
pub const COMMITS_AT_SECOND: &str = "a branch that the first leader never knew commits";
pub const REPEATS_COMMIT: &str = "a repeated commit is answered behind a barrier";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParticipantMutant {
    /// A leader says at once that it does not know a branch.
    AbsenceUnasked,
    /// A barrier also releases the answers that were computed after it began.
    SharesEarlierBarrier,
    /// A barrier passes without a quorum.
    ConfirmsItself,
}

impl ParticipantMutant {
    /// Each of them violates [`ATOMIC`].
    pub const ALL: [ParticipantMutant; 3] =
        [ParticipantMutant::AbsenceUnasked, ParticipantMutant::SharesEarlierBarrier, ParticipantMutant::ConfirmsItself];
}

/// A participant that keeps the rules, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Participant {
    pub mutant: Option<ParticipantMutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Request {
    Prepare,
    End(Outcome),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Response {
    Voted(Outcome),
    Ended(Outcome),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
enum Branch {
    #[default]
    Unlogged,
    Prepared,
    Ended(Outcome),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
enum Phase {
    #[default]
    Active,
    Preparing,
    /// Until the branch has acknowledged the decision to commit.
    Committing,
    /// The coordinator has no record. Its sweep rolls back a branch that it finds.
    Forgotten(Outcome),
}

/// What one leader has in memory.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
struct Memory {
    /// The branch, as of the last entry that this leader has applied.
    applied: Branch,
    is_active: bool,
    held: BTreeSet<Response>,
    /// The barrier in flight: whether a quorum has confirmed it, and the responses that it releases.
    barrier: Option<(bool, BTreeSet<Response>)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    /// The leader that has a quorum. Its memory has the committed state.
    current: Leader,
    leaders: [Memory; 2],
    has_started: bool,
    phase: Phase,
    /// Messages stay in the network, and arrive any number of times.
    requests: BTreeSet<Request>,
    responses: BTreeSet<Response>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Work(Leader),
    Elect,
    RequestCommit,
    TimeOut,
    Sweep,
    Request(Leader, Request),
    Response(Response),
    BeginBarrier(Leader),
    ConfirmBarrier,
    PassBarrier(Leader),
}

impl World {
    fn branch(&self) -> Branch {
        self.leaders[self.current as usize].applied
    }

    fn roll_back(&mut self) {
        self.phase = Phase::Forgotten(Outcome::RolledBack);
        self.requests.insert(Request::End(Outcome::RolledBack));
    }
}

impl Participant {
    fn is(&self, mutant: ParticipantMutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// A deposed leader's proposals never commit, so it does not answer a request that needs the log.
    fn handle(&self, world: &mut World, leader: Leader, request: Request) {
        let (has_quorum, memory) = (leader == world.current, &mut world.leaders[leader as usize]);
        let (logged, response) = match (request, memory.applied) {
            (Request::Prepare, Branch::Prepared) => (None, Response::Voted(Outcome::Committed)),
            (Request::Prepare, _) if memory.is_active => (Some(Branch::Prepared), Response::Voted(Outcome::Committed)),
            (Request::Prepare, _) => (None, Response::Voted(Outcome::RolledBack)),
            (Request::End(outcome), Branch::Prepared) => (Some(Branch::Ended(outcome)), Response::Ended(outcome)),
            (Request::End(Outcome::Committed), _) if memory.is_active => return,
            (Request::End(outcome), _) => (None, Response::Ended(outcome)),
        };
        memory.is_active = false;
        match logged {
            Some(branch) if has_quorum => {
                memory.applied = branch;
                world.responses.insert(response);
            }
            Some(_) => {}
            None if self.is(ParticipantMutant::AbsenceUnasked) => _ = world.responses.insert(response),
            None => _ = memory.held.insert(response),
        }
    }
}

impl Model for Participant {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        for leader in LEADERS.into_iter().filter(|leader| *leader <= world.current) {
            steps.extend((!world.has_started).then_some(Step::Work(leader)));
            steps.extend(world.requests.iter().map(|request| Step::Request(leader, *request)));
            // Other requests begin barriers too, so none of this transaction's need be held.
            steps.extend([Step::BeginBarrier(leader), Step::PassBarrier(leader)]);
        }
        steps.extend(world.responses.iter().map(|response| Step::Response(*response)));
        steps.extend([Step::Elect, Step::RequestCommit, Step::TimeOut, Step::Sweep, Step::ConfirmBarrier]);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        match (step, world.phase) {
            (Step::Work(leader), _) => (next.has_started, next.leaders[leader as usize].is_active) = (true, true),
            (Step::Elect, _) if world.current == Leader::First => {
                (next.current, next.leaders[Leader::Second as usize].applied) = (Leader::Second, world.branch());
            }
            (Step::RequestCommit, Phase::Active) if world.has_started => {
                next.phase = Phase::Preparing;
                next.requests.insert(Request::Prepare);
            }
            (Step::Response(Response::Voted(Outcome::Committed)), Phase::Preparing) => {
                next.phase = Phase::Committing;
                next.requests.insert(Request::End(Outcome::Committed));
            }
            (Step::TimeOut | Step::Response(Response::Voted(Outcome::RolledBack)), Phase::Preparing) => {
                next.roll_back()
            }
            (Step::Response(Response::Ended(Outcome::Committed)), Phase::Committing) => {
                next.phase = Phase::Forgotten(Outcome::Committed);
            }
            (Step::Sweep, Phase::Forgotten(_)) if world.branch() == Branch::Prepared => {
                next.requests.insert(Request::End(Outcome::RolledBack));
            }
            (Step::Request(leader, request), _) => self.handle(&mut next, leader, request),
            (Step::BeginBarrier(leader), _) if world.leaders[leader as usize].barrier.is_none() => {
                let memory = &mut next.leaders[leader as usize];
                memory.barrier = Some((self.is(ParticipantMutant::ConfirmsItself), std::mem::take(&mut memory.held)));
            }
            (Step::ConfirmBarrier, _) => next.leaders[world.current as usize].barrier.as_mut()?.0 = true,
            (Step::PassBarrier(leader), _) => {
                let memory = &mut next.leaders[leader as usize];
                next.responses.extend(memory.barrier.take_if(|(is_confirmed, _)| *is_confirmed)?.1);
                if self.is(ParticipantMutant::SharesEarlierBarrier) {
                    next.responses.append(&mut memory.held);
                }
            }
            _ => return None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Participant>> {
        const COMMITTED: Phase = Phase::Forgotten(Outcome::Committed);
        vec![
            Property::<Participant>::always(ATOMIC, |_, world| {
                !matches!(world.phase, Phase::Committing | COMMITTED)
                    || world.branch() != Branch::Ended(Outcome::RolledBack)
            }),
            Property::<Participant>::always(ACKNOWLEDGED, |_, world| {
                world.phase != COMMITTED || world.branch() == Branch::Ended(Outcome::Committed)
            }),
            Property::<Participant>::sometimes(COMMITS_AT_SECOND, |_, world| {
                world.phase == COMMITTED && world.leaders[Leader::First as usize].applied == Branch::Unlogged
            }),
            Property::<Participant>::sometimes(REPEATS_COMMIT, |_, world| {
                let barrier = world.leaders[world.current as usize].barrier.as_ref();
                barrier.is_some_and(|(_, held)| held.contains(&Response::Ended(Outcome::Committed)))
            }),
        ]
    }
}
