//! The role of a server: a queue manager with its coordinator, or a standalone coordinator (D8).
//!
//! Both roles run the same state machine. A standalone coordinator has no queues, and refuses queue requests.

use std::str::FromStr;

use handfast_state_machine::{Request, policy};
use handfast_wire::v1;
use handfast_wire::v1::refusal::Code;

use crate::rpc::convert;

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Role {
    /// `handfast serve`
    #[display("queue manager")]
    QueueManager,
    /// `handfast-coordinator serve`
    #[display("coordinator")]
    Coordinator,
}

impl Role {
    pub const ALL: [Role; 2] = [Role::QueueManager, Role::Coordinator];

    /// The name of the role in the data directory's `identity` file.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::QueueManager => "queue-manager",
            Role::Coordinator => "coordinator",
        }
    }

    /// The command that serves a data directory of this role.
    pub fn program(self) -> &'static str {
        match self {
            Role::QueueManager => "handfast serve",
            Role::Coordinator => "handfast-coordinator serve",
        }
    }

    /// Returns a refusal if this role does not serve the request.
    pub fn refusal(self, request: &Request) -> Option<v1::Reply> {
        (self == Role::Coordinator && policy::requires_queue_manager(request)).then(|| {
            let text = "this is a coordinator and has no queues; connect to a queue manager, and register any other one \
                        there with: handfast resource add NAME --service URL";
            convert::refused(Code::NotHere, text)
        })
    }
}

impl FromStr for Role {
    type Err = UnknownRole;

    fn from_str(text: &str) -> Result<Role, UnknownRole> {
        Role::ALL.into_iter().find(|role| role.as_str() == text).ok_or(UnknownRole)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("neither a queue manager nor a coordinator")]
pub struct UnknownRole;
