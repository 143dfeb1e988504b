//! A model of forwarding to a remote queue: rules P32 to P37, P40, P42, and the backpressure part of P38.
//!
//! There is one queue and one priority, and each message is its own transaction and delivery. A durable change is a
//! single step, because the log's tests show that entries are atomic.
//!
//! - [`Delivery`]: a [`DeliveryConfiguration`] and, to test the properties themselves, some [`DeliveryMutant`]s.
//! - `world`: the state of both queue managers. `links`: their connections.
//! - `source`, `destination`: the steps of each side. `faults`: crashes, lost connections and restores.
//! - [`properties`]: the invariants, and the rare states that must be reachable.
//!
//! Not modelled: loss, duplication and reordering within a connection, multi-message transactions (P39), copies (P41),
//! held sends (P43), message ages (P44), and the operator's `adopt`.

pub mod configurations;
mod destination;
mod faults;
mod links;
pub mod mutant;
pub mod properties;
mod source;
mod step;
mod world;

use stateright::{Model, Property};

pub use configurations::{DeliveryConfiguration, Faults};
pub use mutant::DeliveryMutant;
pub use step::Step;
pub use world::World;

use world::Contact;

/// The delivery from a source to a destination. Both keep the rules, except for the mutants.
#[derive(Debug, Clone, Copy)]
pub struct Delivery {
    pub configuration: DeliveryConfiguration,
    pub mutants: &'static [DeliveryMutant],
}

impl Delivery {
    pub fn new(configuration: DeliveryConfiguration) -> Delivery {
        Delivery { configuration, mutants: &[] }
    }

    fn has_mutant(&self, mutant: DeliveryMutant) -> bool {
        self.mutants.contains(&mutant)
    }

    /// Whether no message waits any more. After a loss at the destination, the rest waits for an operator (P42).
    pub fn has_ended(&self, world: &World) -> bool {
        let has_stopped = world.source.contact == Contact::Stopped && !world.lost.is_empty();
        world.sent == self.configuration.messages && (world.source.queue.is_empty() || has_stopped)
    }
}

impl Model for Delivery {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(&self.configuration)]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        self.source_steps(world, steps);
        self.destination_steps(world, steps);
        self.faults(world, steps);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        match step {
            Step::Commit => self.commit(&mut next),
            Step::Clear => next.source.cleared = next.source.next,
            Step::TakeBack => next.source.cleared = next.source.left,
            Step::Expire(message) => next.source.expire(message),
            Step::Connect => next.connect(),
            Step::Send => self.send(&mut next),
            Step::ReadResponse => self.read_response(&mut next),
            Step::CreateQueue => next.destination.has_queue = true,
            Step::Read(link) => self.read(&mut next, link),
            Step::ReadWhileFull(link) => next.read_while_full(link),
            Step::CrashBetweenEntries(link) => self.crash_between_entries(&mut next, link),
            Step::LoseConnection => next.lose_connection(),
            Step::SourceCrashes => next.source_crashes(),
            Step::DestinationCrashes => next.destination_crashes(),
            Step::CopySource => next.source_copy = Some((next.source.clone(), next.sent)),
            Step::SetSourceBack => self.set_source_back(&mut next),
            Step::CopyDestination => next.destination_copy = Some(next.destination.clone()),
            Step::RestoreDestination => next.restore_destination(),
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Delivery>> {
        properties::of(self)
    }
}
