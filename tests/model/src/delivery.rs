//! Delivery to a queue of a remote as a model of its own: the rules P32 to P37, P40 and P42, and the part of P38 that
//! lets a far side take nothing for now.
//!
//! The model has one queue and one priority. A delivery has one message, and each message is a transaction of its own.
//! A durable change is one step here, because the tests of the log show that an entry is written whole or not at all.
//!
//! - [`Delivery`]: the model, with a [`DeliveryConfiguration`] and, in tests of the properties, some
//!   [`DeliveryMistake`]s.
//! - `world`: the state of both queue managers. `links`: the connections between them.
//! - `source`, `far_side`: the steps of both. `faults`: crashes, lost connections, and machines that are set back.
//! - [`properties`]: the rules that every state must keep, and the rare states that must be reached.
//!
//! Left out: routers, which lose, copy and reorder messages, because the product has only connections. Also whole
//! transactions (P39), copies (P41), held sends (P43), ages (P44), and the operator who says `adopt`.

pub mod configurations;
mod far_side;
mod faults;
mod links;
pub mod mistake;
pub mod properties;
mod source;
mod step;
mod world;

use stateright::{Model, Property};

pub use configurations::{DeliveryConfiguration, Faults};
pub use mistake::DeliveryMistake;
pub use step::Step;
pub use world::World;

use world::Contact;

/// The delivery from a source to a far side. Both keep the rules, except for the mistakes.
#[derive(Debug, Clone, Copy)]
pub struct Delivery {
    pub configuration: DeliveryConfiguration,
    pub mistakes: &'static [DeliveryMistake],
}

impl Delivery {
    pub fn new(configuration: DeliveryConfiguration) -> Delivery {
        Delivery { configuration, mistakes: &[] }
    }

    fn makes(&self, mistake: DeliveryMistake) -> bool {
        self.mistakes.contains(&mistake)
    }

    /// Whether no message waits any more. After a loss at the far side, the rest waits for an operator (P42).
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
        self.far_side_steps(world, steps);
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
            Step::Hear => self.hear(&mut next),
            Step::CreateQueue => next.far_side.has_queue = true,
            Step::Read(link) => self.read(&mut next, link),
            Step::ReadWhileFull(link) => next.read_while_full(link),
            Step::DieHalfWay(link) => self.die_half_way(&mut next, link),
            Step::LoseConnection => next.lose_connection(),
            Step::SourceDies => next.source_dies(),
            Step::FarSideDies => next.far_side_dies(),
            Step::CopySource => next.source_copy = Some((next.source.clone(), next.sent)),
            Step::SetSourceBack => self.set_source_back(&mut next),
            Step::CopyFarSide => next.far_side_copy = Some(next.far_side.clone()),
            Step::RestoreFarSide => next.restore_far_side(),
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Delivery>> {
        properties::of(self)
    }
}
