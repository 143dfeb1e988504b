//! The durable identity record of the queue manager.

use handfast_coordinator as coordinator;
use handfast_protocol::{CoordinatorId, Incarnation, Timestamp};
use uuid::Uuid;

use crate::limits::ID_START_MAX;

/// Returns the random number after which the transaction ids of a leadership begin (P1).
pub(crate) fn before_first_id(leadership: Uuid) -> u64 {
    leadership.as_u128() as u64 & ID_START_MAX
}

/// The identity of this queue manager, with its epoch and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub manager_id: Uuid,
    pub incarnation: Incarnation,
    /// 0 before the first leadership.
    pub epoch: u64,
    /// The latest timestamp of any applied entry (P4).
    pub now: Timestamp,
    /// The cluster's feature level. Every member can apply commands up to this level (P31).
    pub level: u16,
}

impl Identity {
    /// Returns the identity that the coordinator presents to resources.
    pub fn coordinator(&self) -> coordinator::Identity {
        coordinator::Identity {
            coordinator: CoordinatorId(self.manager_id),
            incarnation: self.incarnation,
            epoch: self.epoch,
        }
    }
}
