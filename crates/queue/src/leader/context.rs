//! The context passed to the leader's handlers during one step, and their result type.

use handfast_protocol::{RequestId, Timestamp};
use handfast_store::{Store, StoreError};

use super::{Action, RequestRefused, Response};
use crate::state::State;
use crate::{Refused, Unprotected};

/// The context of one step: the applied state, the current time and the actions produced so far.
pub(super) struct StepContext<'a> {
    pub state: &'a State,
    pub store: &'a dyn Store,
    pub now: Timestamp,
    pub out: &'a mut Vec<Action>,
}

impl StepContext<'_> {
    pub fn respond(&mut self, request: RequestId, response: Result<Response, RequestRefused>) {
        self.out.push(Action::Response { request, response });
    }

    /// Refuses a request whose command some member of the cluster could not apply yet (P64).
    pub fn require_level(&self, level: u16) -> Result<(), RequestRefused> {
        if self.state.level() >= level { Ok(()) } else { Err(RequestRefused::NeedsLevel { level }) }
    }
}

/// A handler's result: a response, or `None` if a later event responds.
pub(super) type Reply = Result<Option<Response>, Stop>;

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

impl From<Unprotected> for Stop {
    fn from(unprotected: Unprotected) -> Stop {
        Stop::Refused(unprotected.into())
    }
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Stop {
        Stop::Store(error)
    }
}
