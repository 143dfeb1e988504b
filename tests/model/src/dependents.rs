//! A transaction that its owner passes to a dependent, which passes it to a second one (P106). No process waits for the
//! one that it has called, and any may die. The model ends with the decision; [`Protocol`](crate::Protocol) covers what
//! follows.

use stateright::{Model, Property};

pub const WHOLE: &str = "a commit includes the prepared work of every token";
pub const BOTH: &str = "the work of both dependents commits";
pub const OUTLIVED: &str = "the first dependent has finished and died before the second joins";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DependentsMutant {
    /// A commit disregards a dependent's token that is unused.
    ForgivesPassedTokens,
    /// The finish of a dependent also counts for the one that it has called.
    FinishesForCallee,
    /// A dependent that has finished can still export, also after the decision.
    ExportsLate,
}

impl DependentsMutant {
    pub const ALL: [DependentsMutant; 3] =
        [DependentsMutant::ForgivesPassedTokens, DependentsMutant::FinishesForCallee, DependentsMutant::ExportsLate];
}

/// A coordinator that keeps the rule, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Dependents {
    pub mutant: Option<DependentsMutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
enum Token {
    #[default]
    Absent,
    Unused,
    Working,
    Finished,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    /// What the coordinator knows of each dependent.
    tokens: [Token; 2],
    /// Whether each dependent has prepared its database, whose work then survives it.
    prepared: [bool; 2],
    dead: [bool; 2],
    /// `None` while the transaction is active.
    commits: Option<bool>,
}

/// A request is one step, in which the coordinator handles it. Its sender may have died by then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The owner exports the first token.
    Export,
    /// The first dependent exports the second.
    PassOn,
    Join(usize),
    Prepare(usize),
    Finish(usize),
    Die(usize),
    /// The coordinator notices a death.
    Disconnect(usize),
    Commit,
    /// The owner dies, the transaction times out, or a restart loses the tokens.
    RollBack,
}

impl Dependents {
    fn is(&self, mutant: DependentsMutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub fn has_ended(&self, world: &World) -> bool {
        world.commits.is_some()
    }

    fn may_commit(&self, tokens: [Token; 2]) -> bool {
        match tokens {
            [Token::Finished, Token::Unused] => self.is(DependentsMutant::ForgivesPassedTokens),
            [Token::Finished, Token::Working] => self.is(DependentsMutant::FinishesForCallee),
            _ => tokens.iter().all(|token| matches!(token, Token::Absent | Token::Finished)),
        }
    }
}

impl Model for Dependents {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, _: &World, steps: &mut Vec<Step>) {
        steps.extend([Step::Export, Step::PassOn, Step::Commit, Step::RollBack]);
        for at in 0..2 {
            steps.extend([Step::Join(at), Step::Prepare(at), Step::Finish(at), Step::Die(at), Step::Disconnect(at)]);
        }
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let (mut next, tokens) = (world.clone(), world.tokens);
        match step {
            Step::PassOn if tokens == [Token::Finished, Token::Absent] && self.is(DependentsMutant::ExportsLate) => {
                next.tokens[1] = Token::Unused;
            }
            _ if self.has_ended(world) => return None,
            Step::Export if tokens[0] == Token::Absent => next.tokens[0] = Token::Unused,
            Step::PassOn if tokens == [Token::Working, Token::Absent] => next.tokens[1] = Token::Unused,
            Step::Join(at) if tokens[at] == Token::Unused => next.tokens[at] = Token::Working,
            Step::Prepare(at) if tokens[at] == Token::Working && !world.dead[at] => next.prepared[at] = true,
            Step::Finish(at) if world.prepared[at] => next.tokens[at] = Token::Finished,
            Step::Die(at) => next.dead[at] = true,
            Step::Disconnect(at) if world.dead[at] && tokens[at] == Token::Working => next.commits = Some(false),
            Step::Commit => next.commits = Some(self.may_commit(tokens)),
            Step::RollBack => next.commits = Some(false),
            _ => return None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Dependents>> {
        vec![
            Property::<Dependents>::always(WHOLE, |_, world| {
                world.commits != Some(true) || world.prepared == world.tokens.map(|token| token != Token::Absent)
            }),
            Property::<Dependents>::sometimes(BOTH, |_, world| {
                world.commits == Some(true) && world.prepared == [true; 2]
            }),
            Property::<Dependents>::sometimes(OUTLIVED, |_, world| {
                world.commits.is_none() && world.dead[0] && world.tokens == [Token::Finished, Token::Unused]
            }),
        ]
    }
}
