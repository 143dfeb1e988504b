//! A model of a queue that keeps the order of each key: rules Q16, Q17 and Q18.
//!
//! Five messages with two keys are sent, and two transactions receive them. The store has an index of the first message
//! of each key. It changes when a message arrives, leaves, fails or is due for its retry, and never because of a lock.
//! A transaction may take an indexed message that nobody holds, and then the later messages of that key.
//!
//! Not modelled: the wait for the databases of the previous transaction (Q27), and changes of the setting (Q19).

mod mutant;
mod world;

use stateright::{Model, Property};

pub use mutant::KeysMutant;
pub use world::World;

use world::{ATTEMPTS, KEYS, Place, TRANSACTIONS};

/// Q16.
pub const ORDER: &str = "the messages of a key are consumed in the order of their commits";
/// Q16.
pub const ONE_HOLDER: &str = "one transaction at a time holds messages of a key";
/// Q16, Q17.
pub const ONLY_FIRST: &str = "only the first message of a key is indexed or waits for a retry";
/// Q18.
pub const NO_STALL: &str = "the first message of a key is indexed or waits for a retry";

/// A keyed queue that keeps the rules, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Keys {
    pub mutant: Option<KeysMutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Send,
    Expire {
        message: usize,
    },
    Receive {
        transaction: u8,
        message: usize,
    },
    Prepare {
        transaction: u8,
    },
    Commit {
        transaction: u8,
    },
    Rollback {
        transaction: u8,
    },
    /// A rollback that counts an attempt for each message of the transaction.
    Fail {
        transaction: u8,
    },
    RetryIsDue {
        message: usize,
    },
    /// The new leader knows only the prepared transactions.
    ChangeLeader,
}

impl Keys {
    fn is(&self, mutant: KeysMutant) -> bool {
        self.mutant == Some(mutant)
    }

    fn arrive(&self, world: &mut World, message: usize) {
        let is_overlooked = |earlier: usize| {
            self.is(KeysMutant::OverlooksRetrying) && world.places[earlier] != Place::First
                || self.is(KeysMutant::OverlooksLocked) && world.holders[earlier].is_some()
        };
        let is_first = world.of_key(KEYS[message]).all(is_overlooked);
        world.places[message] = if is_first { Place::First } else { Place::Behind };
    }

    /// Removes a message. If it was the first of its key, the next one moves up in the same step (Q18).
    fn leave(&self, world: &mut World, message: usize) {
        let key = KEYS[message];
        let was_first = match self.mutant {
            Some(KeysMutant::StallsAfterRetry) => world.places[message] == Place::First,
            Some(KeysMutant::AdvancesAfterAny) => true,
            Some(KeysMutant::NeverAdvances) => false,
            _ => world.of_key(key).next() == Some(message),
        };
        (world.places[message], world.holders[message]) = (Place::Gone, None);
        let next = world.of_key(key).find(|next| *next > message);
        if let Some(next) = next.filter(|_| was_first) {
            world.places[next] = Place::First;
        }
    }

    /// Counts an attempt. The first message of a key stays the first while it waits for its retry (Q17).
    fn fail(&self, world: &mut World, message: usize) {
        world.attempts[message] += 1;
        if world.attempts[message] >= ATTEMPTS {
            self.leave(world, message);
        } else if world.places[message] == Place::First || self.is(KeysMutant::DelaysAllFailed) {
            world.places[message] = Place::Retrying;
        }
    }

    fn may_receive(&self, world: &World, transaction: u8, message: usize) -> bool {
        let holds = |other: usize| world.holders[other] == Some(transaction);
        let mut of_key = world.of_key(KEYS[message]);
        match world.places[message] {
            Place::First => true,
            Place::Behind if self.is(KeysMutant::SkipsWithinKey) => of_key.any(holds),
            Place::Behind => of_key.take_while(|earlier| *earlier < message).all(holds),
            Place::Unsent | Place::Retrying | Place::Gone => false,
        }
    }
}

impl Model for Keys {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        let open = || TRANSACTIONS.into_iter().filter(|transaction| !world.is_prepared(*transaction));
        steps.extend(world.next_to_send().map(|_| Step::Send));
        for message in world.queued().filter(|message| world.holders[*message].is_none()) {
            steps.push(Step::Expire { message });
            steps.extend((world.places[message] == Place::Retrying).then_some(Step::RetryIsDue { message }));
            let receivers = open().filter(|transaction| self.may_receive(world, *transaction, message));
            steps.extend(receivers.map(|transaction| Step::Receive { transaction, message }));
        }
        for transaction in TRANSACTIONS.into_iter().filter(|transaction| world.holds_any(*transaction)) {
            steps.extend([Step::Commit { transaction }, Step::Rollback { transaction }]);
            if !world.is_prepared(transaction) {
                steps.extend([Step::Prepare { transaction }, Step::Fail { transaction }]);
            }
        }
        if !world.has_new_leader && open().any(|transaction| world.holds_any(transaction)) {
            steps.push(Step::ChangeLeader);
        }
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        match step {
            Step::Send => self.arrive(&mut next, world.next_to_send()?),
            Step::Expire { message } => self.leave(&mut next, message),
            Step::Receive { transaction, message } => next.holders[message] = Some(transaction),
            Step::Prepare { transaction } => next.prepared[usize::from(transaction)] = true,
            Step::Commit { transaction } => {
                next.release(transaction);
                for message in world.held_by(transaction) {
                    next.consumed.push(message);
                    self.leave(&mut next, message);
                }
            }
            Step::Rollback { transaction } => next.release(transaction),
            Step::Fail { transaction } => {
                next.release(transaction);
                world.held_by(transaction).for_each(|message| self.fail(&mut next, message));
            }
            Step::RetryIsDue { message } => next.places[message] = Place::First,
            Step::ChangeLeader => {
                next.has_new_leader = true;
                let open = TRANSACTIONS.into_iter().filter(|transaction| !world.is_prepared(*transaction));
                open.for_each(|transaction| next.release(transaction));
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Keys>> {
        vec![
            Property::<Keys>::always(ORDER, |_, world| {
                KEYS.iter().all(|key| world.consumed.iter().filter(|message| KEYS[**message] == *key).is_sorted())
            }),
            Property::<Keys>::always(ONE_HOLDER, |_, world| {
                let [one, other] = TRANSACTIONS;
                !world.held_by(one).any(|mine| world.held_by(other).any(|theirs| KEYS[mine] == KEYS[theirs]))
            }),
            Property::<Keys>::always(ONLY_FIRST, |_, world| {
                KEYS.iter().all(|key| world.of_key(*key).skip(1).all(|later| world.places[later] == Place::Behind))
            }),
            Property::<Keys>::always(NO_STALL, |_, world| {
                let mut firsts = KEYS.iter().filter_map(|key| world.of_key(*key).next());
                firsts.all(|first| world.places[first] != Place::Behind)
            }),
        ]
    }
}
