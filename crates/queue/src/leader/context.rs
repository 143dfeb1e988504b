//! The context passed to the leader's handlers during one step, and their result type.

use handfast_protocol::{RequestId, Timestamp};
use handfast_store::{Store, StoreError};

use super::{Action, Answer, RequestRefused};
use crate::Refused;
use crate::state::State;

/// The context of one step: the applied state, the current time and the actions produced so far.
pub(super) struct StepContext<'a> {
    pub state: &'a State,
    pub store: &'a dyn Store,
    pub now: Timestamp,
    pub out: &'a mut Vec<Action>,
}

impl StepContext<'_> {
    pub fn answer(&mut self, request: RequestId, answer: Result<Answer, RequestRefused>) {
        self.out.push(Action::Answer { request, answer });
    }
}

/// A handler's result: a response, or `None` if a later event responds.
pub(super) type Reply = Result<Option<Answer>, Stop>;

/// Why a handler stopped early.
#[derive(Debug)]
pub(super) enum Stop {
    /// The request is refused, and nothing changed.
    Refused(RequestRefused),
    /// Fatal (D12).
    Store(StoreError),
}

impl From<RequestRefused> for Stop {
    fn from(refused: RequestRefused) -> Stop {
        Stop::Refused(refused)
    }
}

impl From<Refused> for Stop {
    fn from(refused: Refused) -> Stop {
        Stop::Refused(RequestRefused::Refused(refused))
    }
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Stop {
        Stop::Store(error)
    }
}
