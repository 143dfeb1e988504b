//! The invariants of the delivery model, and the rare states that must be reachable.

use stateright::Property;

use super::links::Request;
use super::world::{Contact, Shipment, World};
use super::{Delivery, DeliveryConfiguration};

/// P32 to P36.
pub const ONE_PLACE: &str = "a message arrives once or dies at its source, and never both";
/// P33, P36, P37.
pub const SAFE: &str = "no message is lost";
/// P36.
pub const ORDER: &str = "messages arrive in the order of their commits";
/// P42.
pub const NO_LEAP: &str = "nothing arrives behind a message that the destination has lost";

/// The properties that every state must keep.
pub const ALWAYS: [&str; 4] = [ONE_PLACE, SAFE, ORDER, NO_LEAP];

pub(super) fn of(delivery: &Delivery) -> Vec<Property<Delivery>> {
    let mut properties = vec![
        Property::always(ONE_PLACE, in_one_place),
        Property::always(SAFE, safe),
        Property::always(ORDER, ordered),
        Property::always(NO_LEAP, no_leap),
    ];
    if delivery.mutants.is_empty() {
        properties.extend(reached(&delivery.configuration));
    }
    properties
}

fn in_one_place(_: &Delivery, world: &World) -> bool {
    world.messages().all(|message| world.ends(message) <= 1)
}

/// No message is lost, except those that a restored host forgot because they are newer than its copy.
fn safe(_: &Delivery, world: &World) -> bool {
    let is_excused = |message| world.undone.contains(&message) || world.lost.contains(&message);
    world.messages().all(|message| world.is_somewhere(message) || is_excused(message))
}

/// Messages that a source does not know any more may arrive late.
fn ordered(_: &Delivery, world: &World) -> bool {
    world.destination.queue.iter().filter(|message| !world.undone.contains(message)).is_sorted()
}

fn no_leap(_: &Delivery, world: &World) -> bool {
    let last = world.destination.queue.iter().max();
    world.lost.iter().all(|message| world.is_somewhere(*message) || last < Some(message))
}

type Condition = fn(&Delivery, &World) -> bool;

/// The rare states that are possible in this configuration.
fn reached(configuration: &DeliveryConfiguration) -> Vec<Property<Delivery>> {
    let faults = &configuration.faults;
    let conditions: [(bool, &'static str, Condition); 7] = [
        (true, "everything has arrived", |delivery, world| {
            world.destination.queue.len() == usize::from(delivery.configuration.messages)
        }),
        (faults.connection_lost > 0, "an old connection still has messages, and a newer one is heard", late),
        (faults.source_crashes > 0, "a message that has arrived is sent again", repeated),
        (configuration.expiry, "a message has expired", |_, world| !world.source.dead.is_empty()),
        (!configuration.has_queue, "a refused message is dead, and its queue exists now", |_, world| {
            world.destination.has_queue && !world.source.dead.is_empty()
        }),
        (faults.destination_full > 0, "the source waits for room", |_, world| {
            matches!(world.source.contact, Contact::Attached { halted: true, .. })
        }),
        (faults.destination_restored > 0, "delivery has stopped", |_, world| world.source.contact == Contact::Stopped),
    ];
    let wanted = conditions.into_iter().filter(|(possible, ..)| *possible);
    wanted.map(|(_, name, validate)| Property::sometimes(name, validate)).collect()
}

fn late(_: &Delivery, world: &World) -> bool {
    let delivers =
        |(link, request)| link < world.destination.current_link && matches!(request, Request::Deliver { .. });
    world.links.requests().any(delivers)
}

fn repeated(_: &Delivery, world: &World) -> bool {
    let is_known =
        |request| matches!(request, Request::Deliver { message, .. } if world.destination.has_reached(message.place));
    world.links.requests().any(|(link, request)| link == world.destination.current_link && is_known(request))
}

impl World {
    fn messages(&self) -> impl Iterator<Item = Shipment> + use<> {
        (0..self.sent).map(Shipment)
    }

    /// How many times the message has arrived or been dead-lettered.
    fn ends(&self, message: Shipment) -> usize {
        let arrived = self.destination.queue.iter().filter(|found| **found == message).count();
        arrived + usize::from(self.source.dead.contains(&message))
    }

    fn is_somewhere(&self, message: Shipment) -> bool {
        self.ends(message) > 0 || self.source.queue.iter().any(|waiting| waiting.message == message)
    }
}
