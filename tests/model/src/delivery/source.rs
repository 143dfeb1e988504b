//! The source's steps: it assigns positions to messages, transmits them and records the responses.

use super::links::{Request, Response};
use super::world::{Contact, Place, Placed, Shipment, Source, World};
use super::{Delivery, DeliveryMutant, Step};

impl Delivery {
    pub(super) fn source_steps(&self, world: &World, steps: &mut Vec<Step>) {
        let source = &world.source;
        if world.sent < self.configuration.messages {
            steps.push(Step::Commit);
        }
        let clears = source.is_attached() && !self.has_mutant(DeliveryMutant::NeverClearsLater);
        if clears && source.cleared < source.next {
            steps.push(Step::Clear);
        }
        if self.configuration.expiry {
            if source.cleared > source.left {
                steps.push(Step::TakeBack);
            }
            let may_end = |waiting: &&Placed| {
                waiting.place.sequence >= source.cleared || self.has_mutant(DeliveryMutant::ExpiresInFlight)
            };
            steps.extend(source.queue.iter().filter(may_end).map(|waiting| Step::Expire(waiting.message)));
        }
        if source.contact == Contact::Away {
            steps.push(Step::Connect);
        }
        if self.next_to_leave(source).is_some() {
            steps.push(Step::Send);
        }
        if world.links.has_response() {
            steps.push(Step::ReadResponse);
        }
    }

    /// With a connection, the entry of the commit clears the message (`deliver 1`).
    pub(super) fn commit(&self, world: &mut World) {
        let source = &mut world.source;
        let place = Place { leadership: source.leadership, sequence: source.next };
        source.queue.push(Placed { place, message: Shipment(world.sent) });
        source.next += 1;
        if source.is_attached() {
            source.cleared = source.next;
        }
        world.sent += 1;
    }

    /// The next message that can leave now, with the place before it.
    fn next_to_leave(&self, source: &Source) -> Option<(Option<Place>, Placed)> {
        let Contact::Attached { last, halted: false } = source.contact else { return None };
        let next =
            source.queue.iter().find(|waiting| last.is_none_or(|last| waiting.place.sequence > last.sequence))?;
        let may_leave = next.place.sequence < source.cleared || self.has_mutant(DeliveryMutant::LeavesUncleared);
        may_leave.then_some((last, *next))
    }

    pub(super) fn send(&self, world: &mut World) {
        let source = &mut world.source;
        let Some((follows, message)) = self.next_to_leave(source) else { return };
        source.contact = Contact::Attached { last: Some(message.place), halted: false };
        source.left = source.left.max(message.place.sequence + 1);
        world.links.send(Request::Deliver { follows, message });
    }

    pub(super) fn read_response(&self, world: &mut World) {
        let source = &mut world.source;
        match (world.links.read_response(), source.contact) {
            (Some(Response::Attached), _) => {
                source.begin();
                if self.has_mutant(DeliveryMutant::TakesBackUnanswered) {
                    source.left = source.first_unconfirmed();
                }
            }
            (Some(Response::Reached { place, refused }), _) => source.confirm(place, refused),
            (Some(Response::Backpressure), Contact::Attached { last, .. }) => {
                source.contact = Contact::Attached { last, halted: true };
            }
            // The message follows one that was not taken for now.
            (Some(Response::Gap), Contact::Attached { halted: true, .. }) => {}
            // The message follows one that was confirmed, so the destination has lost that one (P42).
            (Some(Response::Gap), _) if self.has_mutant(DeliveryMutant::SkipsLoss) => {
                source.confirmed = None;
                source.contact = Contact::Away;
                world.links.leave();
            }
            (Some(Response::Gap), _) => {
                source.contact = Contact::Stopped;
                world.links.leave();
            }
            (Some(Response::Backpressure) | None, _) => {}
        }
        if matches!(source.contact, Contact::Attached { halted: true, .. }) && world.links.is_answered() {
            source.begin();
            if self.has_mutant(DeliveryMutant::TakesBackRefusedForNow) {
                source.left = source.first_unconfirmed();
            }
        }
    }
}

impl World {
    pub(super) fn connect(&mut self) {
        self.source.contact = Contact::Attaching;
        self.links.open();
    }
}

impl Source {
    fn is_attached(&self) -> bool {
        matches!(self.contact, Contact::Attached { .. })
    }

    pub(super) fn expire(&mut self, message: Shipment) {
        self.queue.retain(|waiting| waiting.message != message);
        self.dead.insert(message);
    }

    /// Sends everything that has no answer, from the first message on.
    fn begin(&mut self) {
        self.contact = Contact::Attached { last: self.confirmed, halted: false };
    }

    fn first_unconfirmed(&self) -> u8 {
        self.confirmed.map_or(0, |place| place.sequence + 1)
    }

    /// Everything up to this place leaves the queue, in one entry (`deliver 6`). A refused message becomes a dead
    /// letter.
    fn confirm(&mut self, place: Place, refused: bool) {
        let refused = self.queue.iter().filter(|waiting| refused && waiting.place == place);
        self.dead.extend(refused.map(|waiting| waiting.message));
        self.queue.retain(|waiting| waiting.place.sequence > place.sequence);
        self.confirmed = Some(place);
    }
}
