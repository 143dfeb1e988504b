//! The faults of the delivery model: lost connections, crashes, and restores from a snapshot or backup.

use super::world::{Contact, Shipment, World};
use super::{Delivery, DeliveryMutant, Step};

impl Delivery {
    pub(super) fn faults(&self, world: &World, steps: &mut Vec<Step>) {
        let left = &world.faults_left;
        if left.connection_lost > 0 && !matches!(world.source.contact, Contact::Away | Contact::Stopped) {
            steps.push(Step::LoseConnection);
        }
        if left.source_crashes > 0 {
            steps.push(Step::SourceCrashes);
        }
        if left.destination_crashes > 0 {
            steps.push(Step::DestinationCrashes);
        }
        if left.source_set_back > 0 {
            steps.push(if world.source_copy.is_none() { Step::CopySource } else { Step::SetSourceBack });
        }
        if left.destination_restored > 0 {
            // A backup that lacks no message is like a crash.
            match &world.destination_copy {
                None => steps.push(Step::CopyDestination),
                Some(copy) if copy.queue != world.destination.queue => steps.push(Step::RestoreDestination),
                Some(_) => {}
            }
        }
    }

    /// The source goes on with an earlier state, in a new leadership. It cannot know that.
    pub(super) fn set_source_back(&self, world: &mut World) {
        let Some((copy, sent)) = world.source_copy.take() else { return };
        world.faults_left.source_set_back -= 1;
        let leadership = if self.has_mutant(DeliveryMutant::NumbersWithoutLeadership) {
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

    pub(super) fn source_crashes(&mut self) {
        self.faults_left.source_crashes -= 1;
        self.source_begins(self.source.leadership + 1);
    }

    /// The source does not know what had left, so everything that was cleared may have left (P34).
    fn source_begins(&mut self, leadership: u8) {
        self.source.leadership = leadership;
        self.source.left = self.source.cleared;
        self.source.contact = Contact::Away;
        self.links.leave();
    }

    pub(super) fn destination_crashes(&mut self) {
        self.faults_left.destination_crashes -= 1;
        self.destination_restarts();
    }

    fn destination_restarts(&mut self) {
        self.destination.current_link = 0;
        self.source.contact = Contact::Away;
        self.links.cut();
    }

    pub(super) fn restore_destination(&mut self) {
        let Some(copy) = self.destination_copy.take() else { return };
        self.faults_left.destination_restored -= 1;
        let before = std::mem::replace(&mut self.destination, copy);
        self.destination_restarts();
        self.lost = before.queue.into_iter().filter(|message| !self.destination.queue.contains(message)).collect();
    }
}
