//! The far side: it reads requests, takes or refuses each message, and answers.

use super::links::{Answer, Request};
use super::world::{FarSide, Place, Placed, World};
use super::{Delivery, DeliveryMistake, Step};

/// The far side's judgement of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// It came over an older connection (P40).
    Unheard,
    Gap,
    /// It has reached the far side before.
    Known,
    New,
}

impl Delivery {
    pub(super) fn far_side_steps(&self, world: &World, steps: &mut Vec<Step>) {
        if !world.far_side.has_queue {
            steps.push(Step::CreateQueue);
        }
        for (link, request) in world.links.requests() {
            steps.push(Step::Read(link));
            let Request::Deliver { follows, message } = request else { continue };
            if self.judge(&world.far_side, link, follows, message.place) != Verdict::New {
                continue;
            }
            if world.faults_left.far_side_full > 0 {
                steps.push(Step::ReadWhileFull(link));
            }
            if self.makes(DeliveryMistake::ArrivesInTwo) && world.faults_left.far_side_dies > 0 {
                steps.push(Step::DieHalfWay(link));
            }
        }
    }

    fn judge(&self, far_side: &FarSide, link: u8, follows: Option<Place>, place: Place) -> Verdict {
        if link != far_side.hears && !self.makes(DeliveryMistake::HearsOldConnections) {
            Verdict::Unheard
        } else if follows.is_some_and(|before| !far_side.has_reached(before)) && !self.makes(DeliveryMistake::TakesGaps)
        {
            Verdict::Gap
        } else if far_side.has_reached(place) && !self.makes(DeliveryMistake::TakesDeliveredForNew) {
            Verdict::Known
        } else {
            Verdict::New
        }
    }

    pub(super) fn read(&self, world: &mut World, link: u8) {
        let far_side = &mut world.far_side;
        let answer = match world.links.read(link) {
            Some(Request::Attach) => {
                far_side.hears = far_side.hears.max(link);
                Answer::Attached
            }
            Some(Request::Deliver { follows, message }) => match self.judge(far_side, link, follows, message.place) {
                Verdict::Unheard => return,
                Verdict::Gap => Answer::Gap,
                Verdict::Known => far_side.answer(message.place),
                Verdict::New => self.take(far_side, message),
            },
            None => return,
        };
        world.links.answer(link, answer);
    }

    /// Writes the message, or its refusal, and its place in one entry (P35).
    fn take(&self, far_side: &mut FarSide, Placed { place, message }: Placed) -> Answer {
        if far_side.has_queue {
            far_side.queue.push(message);
        } else if !self.makes(DeliveryMistake::ForgetsRefusals) {
            far_side.refused.insert(place);
        }
        let reached = far_side.reached.entry(place.leadership).or_default();
        *reached = place.sequence.max(*reached);
        Answer::Reached { place, refused: !far_side.has_queue }
    }

    /// The message is written, and its place is not.
    pub(super) fn die_half_way(&self, world: &mut World, link: u8) {
        let reached = world.far_side.reached.clone();
        self.read(world, link);
        world.far_side.reached = reached;
        world.far_side_dies();
    }
}

impl World {
    pub(super) fn read_while_full(&mut self, link: u8) {
        self.faults_left.far_side_full -= 1;
        self.links.read(link);
        self.links.answer(link, Answer::Later);
    }
}

impl FarSide {
    /// The same answer as the first time (P37).
    fn answer(&self, place: Place) -> Answer {
        Answer::Reached { place, refused: self.refused.contains(&place) }
    }
}
