//! One transaction that has received a message and enlisted with an early marker. The framework commits or rolls back
//! at any moment, and the server times out at any moment. A rollback to a savepoint before the marker has the effect of
//! a rollback. A client that dies takes no further step, and to the server its disconnect is a timeout.
//!
//! Not modelled: writes outside of the marker's transaction, which no rule protects.

mod application;
mod server;
mod world;

use stateright::{Model, Property};

pub use self::application::ApplicationStep;
pub use self::server::ServerStep;
pub use self::world::World;
use self::world::{Fate, Fence, Phase, WRITES};

pub const WHOLE: &str = "a message is consumed only with all of its rows";
pub const ONCE: &str = "no row is stored of a message that returns";
pub const DEAD: &str = "a message becomes a dead letter only after a commit";
pub const UNBLOCKED: &str = "no statement waits for a prepared transaction";
pub const CONSUMED: &str = "the message is consumed";
pub const LATE_OPENING: &str = "the opening SQL meets a `rolled_back` row";
pub const LATE_COMMIT: &str = "a commit without a prepare makes a dead letter";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Variant {
    /// `within` at PostgreSQL, which refuses a commit before the closing SQL.
    Guarded,
    /// `within` at MariaDB and MySQL.
    Unguarded,
    /// `within` at SQLite, where any writer makes the marker seem open, and the opening SQL can autocommit.
    SharedLock,
    /// `within` over ODBC, where no query sees an open marker, so only a probe finds an absent one (P138).
    Unseen,
    /// `join`, whose client checks its own transaction before the commit request, and reports its commit.
    Joined,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutcomeMutant {
    /// A check reads the row before it tests whether the marker is open.
    ReadsRowFirst,
    /// A probe that has waited or failed counts as a success.
    TrustsFailedProbe,
    DelegatesUnchecked,
    /// A check that began before the prepare counts for it.
    TakesEarlierCheck,
    /// A client of `join` requests the commit without checking its transaction.
    JoinsUnchecked,
    /// A delegated transaction commits when a check finds its marker stored, without P12.
    BelievesCheck,
    /// A client's rollback decides a delegated transaction.
    BelievesRollback,
    FencesOpenMarker,
    /// A rollback returns the message without a check.
    ReturnsUnchecked,
    /// After a timeout, an absent marker returns the message without P12.
    ReturnsUnfenced,
    /// After a timeout, the message returns whatever P12 answers.
    IgnoresFence,
    /// P14 deletes the marker of a rollback that has not been checked.
    ClearsHeldMarker,
    /// A client starts the body although it has requested the rollback during the opening SQL.
    WorksAfterRollback,
    /// A new epoch returns the message without a check.
    ForgetsLock,
}

impl OutcomeMutant {
    /// Each mutant with a variant in which it violates a property.
    pub const ALL: [(OutcomeMutant, Variant, &str); 14] = [
        (OutcomeMutant::ForgetsLock, Variant::Unguarded, ONCE),
        (OutcomeMutant::TrustsFailedProbe, Variant::Unseen, ONCE),
        (OutcomeMutant::ReadsRowFirst, Variant::Unguarded, ONCE),
        (OutcomeMutant::DelegatesUnchecked, Variant::Unguarded, WHOLE),
        (OutcomeMutant::TakesEarlierCheck, Variant::Unguarded, WHOLE),
        (OutcomeMutant::JoinsUnchecked, Variant::Joined, WHOLE),
        (OutcomeMutant::BelievesCheck, Variant::Guarded, WHOLE),
        (OutcomeMutant::BelievesRollback, Variant::Guarded, ONCE),
        (OutcomeMutant::FencesOpenMarker, Variant::Guarded, UNBLOCKED),
        (OutcomeMutant::ReturnsUnchecked, Variant::Unguarded, ONCE),
        (OutcomeMutant::ReturnsUnfenced, Variant::Unguarded, ONCE),
        (OutcomeMutant::IgnoresFence, Variant::Unguarded, ONCE),
        (OutcomeMutant::ClearsHeldMarker, Variant::Unguarded, ONCE),
        (OutcomeMutant::WorksAfterRollback, Variant::Unguarded, ONCE),
    ];
}

/// A client and a server that keep the rules, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Early {
    pub variant: Variant,
    /// Whether the server may begin new epochs.
    pub restarts: bool,
    pub mutant: Option<OutcomeMutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Application(ApplicationStep),
    Server(ServerStep),
    /// The database loses its open transaction, and a commit that nothing has flushed.
    PowerFailure,
}

impl Early {
    fn is(&self, mutant: OutcomeMutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub fn has_ended(&self, world: &World) -> bool {
        matches!(world.phase, Phase::Ended(_))
    }
}

impl Model for Early {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, _: &World, steps: &mut Vec<Step>) {
        steps.extend(ApplicationStep::ALL.map(Step::Application));
        steps.extend(ServerStep::ALL.map(Step::Server));
        steps.push(Step::PowerFailure);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = *world;
        match step {
            Step::Application(step) => self.application(&mut next, step)?,
            Step::Server(step) => self.server(&mut next, step)?,
            Step::PowerFailure => next.database.lose_power(),
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Early>> {
        let mut properties = vec![
            Property::<Early>::always(WHOLE, |_, world| !world.is(Fate::Consumed) || world.database.rows == WRITES),
            Property::<Early>::always(ONCE, |_, world| !world.repeats_rows()),
            Property::<Early>::always(DEAD, |_, world| !world.is(Fate::DeadLetter) || world.database.has_committed),
            Property::<Early>::always(UNBLOCKED, |_, world| {
                (world.phase, world.fence) != (Phase::Delegated, Fence::Sent) || world.database.open.is_none()
            }),
            Property::<Early>::sometimes(CONSUMED, |_, world| world.is(Fate::Consumed)),
            Property::<Early>::sometimes(LATE_OPENING, |_, world| world.was_fenced_out),
        ];
        if self.variant != Variant::Guarded {
            properties.push(Property::<Early>::sometimes(LATE_COMMIT, |_, world| world.is(Fate::DeadLetter)));
        }
        properties
    }
}
