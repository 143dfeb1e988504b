//! Lost connections, crashes, and machines that are set back to an earlier state. The configuration limits their
//! number.

use super::world::{Contact, Shipment, World};
use super::{Delivery, DeliveryMistake, Step};

impl Delivery {
    pub(super) fn faults(&self, world: &World, steps: &mut Vec<Step>) {
        let left = &world.faults_left;
        if left.connection_lost > 0 && !matches!(world.source.contact, Contact::Away | Contact::Stopped) {
            steps.push(Step::LoseConnection);
        }
        if left.source_dies > 0 {
            steps.push(Step::SourceDies);
        }
        if left.far_side_dies > 0 {
            steps.push(Step::FarSideDies);
        }
        if left.source_set_back > 0 {
            steps.push(if world.source_copy.is_none() { Step::CopySource } else { Step::SetSourceBack });
        }
        if left.far_side_restored > 0 {
            // A backup that lacks no message is like a crash.
            match &world.far_side_copy {
                None => steps.push(Step::CopyFarSide),
                Some(copy) if copy.queue != world.far_side.queue => steps.push(Step::RestoreFarSide),
                Some(_) => {}
            }
        }
    }

    /// The source goes on with an earlier state, in a new leadership. It cannot know that.
    pub(super) fn set_source_back(&self, world: &mut World) {
        let Some((copy, sent)) = world.source_copy.take() else { return };
        world.faults_left.source_set_back -= 1;
        let leadership = if self.makes(DeliveryMistake::NumbersWithoutLeadership) {
            copy.leadership
        } else {
            world.source.leadership + 1
        };
        world.source = copy;
        world.source_begins(leadership);
        world.undone = (sent..world.sent).map(Shipment).collect();
    }
}

impl World {
    pub(super) fn lose_connection(&mut self) {
        self.faults_left.connection_lost -= 1;
        self.source.contact = Contact::Away;
        self.links.leave();
    }

    pub(super) fn source_dies(&mut self) {
        self.faults_left.source_dies -= 1;
        self.source_begins(self.source.leadership + 1);
    }

    /// The source does not know what had left, so everything that was cleared may have left (P34).
    fn source_begins(&mut self, leadership: u8) {
        self.source.leadership = leadership;
        self.source.left = self.source.cleared;
        self.source.contact = Contact::Away;
        self.links.leave();
    }

    pub(super) fn far_side_dies(&mut self) {
        self.faults_left.far_side_dies -= 1;
        self.far_side_begins();
    }

    fn far_side_begins(&mut self) {
        self.far_side.hears = 0;
        self.source.contact = Contact::Away;
        self.links.cut();
    }

    pub(super) fn restore_far_side(&mut self) {
        let Some(copy) = self.far_side_copy.take() else { return };
        self.faults_left.far_side_restored -= 1;
        let before = std::mem::replace(&mut self.far_side, copy);
        self.far_side_begins();
        self.lost = before.queue.into_iter().filter(|message| !self.far_side.queue.contains(message)).collect();
    }
}
