//! The destination's steps: it reads requests, accepts or refuses each message, and responds.

use super::links::{Request, Response};
use super::world::{Destination, Place, Placed, World};
use super::{Delivery, DeliveryMutant, Step};

/// The destination's verdict on a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// It came over an older connection (P40).
    StaleLink,
    Gap,
    /// It has reached the destination before.
    Known,
    New,
}

impl Delivery {
    pub(super) fn destination_steps(&self, world: &World, steps: &mut Vec<Step>) {
        if !world.destination.has_queue {
            steps.push(Step::CreateQueue);
        }
        for (link, request) in world.links.requests() {
            steps.push(Step::Read(link));
            let Request::Deliver { follows, message } = request else { continue };
            if self.validate(&world.destination, link, follows, message.place) != Verdict::New {
                continue;
            }
            if world.faults_left.destination_full > 0 {
                steps.push(Step::ReadWhileFull(link));
            }
            if self.has_mutant(DeliveryMutant::ArrivesInTwo) && world.faults_left.destination_crashes > 0 {
                steps.push(Step::CrashBetweenEntries(link));
            }
        }
    }

    fn validate(&self, destination: &Destination, link: u8, follows: Option<Place>, place: Place) -> Verdict {
        if link != destination.current_link && !self.has_mutant(DeliveryMutant::AcceptsOldConnections) {
            Verdict::StaleLink
        } else if follows.is_some_and(|before| !destination.has_reached(before))
            && !self.has_mutant(DeliveryMutant::TakesGaps)
        {
            Verdict::Gap
        } else if destination.has_reached(place) && !self.has_mutant(DeliveryMutant::TakesDeliveredForNew) {
            Verdict::Known
        } else {
            Verdict::New
        }
    }

    pub(super) fn read(&self, world: &mut World, link: u8) {
        let destination = &mut world.destination;
        let response = match world.links.read(link) {
            Some(Request::Attach) => {
                destination.current_link = destination.current_link.max(link);
                Response::Attached
            }
            Some(Request::Deliver { follows, message }) => {
                match self.validate(destination, link, follows, message.place) {
                    Verdict::StaleLink => return,
                    Verdict::Gap => Response::Gap,
                    Verdict::Known => destination.response(message.place),
                    Verdict::New => self.take(destination, message),
                }
            }
            None => return,
        };
        world.links.response(link, response);
    }

    /// Writes the message, or its refusal, and its place in one entry (P35).
    fn take(&self, destination: &mut Destination, Placed { place, message }: Placed) -> Response {
        if destination.has_queue {
            destination.queue.push(message);
        } else if !self.has_mutant(DeliveryMutant::ForgetsRefusals) {
            destination.refused.insert(place);
        }
        let reached = destination.reached.entry(place.leadership).or_default();
        *reached = place.sequence.max(*reached);
        Response::Reached { place, refused: !destination.has_queue }
    }

    /// The message is written, and its place is not.
    pub(super) fn crash_between_entries(&self, world: &mut World, link: u8) {
        let reached = world.destination.reached.clone();
        self.read(world, link);
        world.destination.reached = reached;
        world.destination_crashes();
    }
}

impl World {
    pub(super) fn read_while_full(&mut self, link: u8) {
        self.faults_left.destination_full -= 1;
        self.links.read(link);
        self.links.response(link, Response::Backpressure);
    }
}

impl Destination {
    /// The same answer as the first time (P37).
    fn response(&self, place: Place) -> Response {
        Response::Reached { place, refused: self.refused.contains(&place) }
    }
}
