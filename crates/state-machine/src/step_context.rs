//! The read-only context of one step of the leader.

use handfast_protocol::Timestamp;
use handfast_store::Store;

use crate::state::State;

/// The state, the store and the time that the cores see during one step.
#[derive(Clone, Copy)]
pub(crate) struct StepContext<'a> {
    pub state: &'a State,
    pub store: &'a dyn Store,
    pub now: Timestamp,
}
