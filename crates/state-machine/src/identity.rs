//! The identity under which this member has begun its epochs.

use handfast_coordinator as coordinator;
use handfast_protocol::{CoordinatorId, Incarnation, Timestamp};
use uuid::Uuid;

/// The identity of this queue manager, with its epoch and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub manager_id: Uuid,
    pub incarnation: Incarnation,
    /// 0 before the first leadership.
    pub epoch: u64,
    /// The latest time any entry carried (P4).
    pub now: Timestamp,
    /// The feature level of the group: every member can apply its commands (P31).
    pub level: u16,
}

impl Identity {
    /// The same, as the coordinator shows it to resources.
    pub fn coordinator(&self) -> coordinator::Identity {
        coordinator::Identity {
            coordinator: CoordinatorId(self.manager_id),
            incarnation: self.incarnation,
            epoch: self.epoch,
        }
    }
}
