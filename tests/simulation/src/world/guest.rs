//! Simulates a user who loses all permissions in the middle of a run. None of the user's later requests may take effect
//! (A50).

use std::time::Duration;

use handfast_access as access;
use handfast_checker::history::Finding;
use handfast_protocol::{ConnectionId, UserId, UserName};
use handfast_queue::leader;
use handfast_state_machine::{Refusal, Request, Response};
use handfast_test_requests::receive_request;

use super::event::SimEvent;
use super::setup::AUDITOR;
use super::{RunError, World};
use crate::names;
use crate::probes::Probe;
use crate::server::{ServerId, Waiter};

/// The guest's connection, which never closes.
const GUEST: ConnectionId = ConnectionId(u64::MAX - 2);

/// The steps of the guest's scenario. Each follows the response to the previous one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuestStep {
    /// An administrator adds the guest as another administrator.
    Invited,
    /// The guest leaves that group, and has no right any more.
    Dismissed,
    /// It asks for an order all the same.
    Receives,
}

fn name() -> UserName {
    UserName::new("guest").expect("it is a user's name")
}

fn administrators() -> UserName {
    UserName::new("administrators").expect("it is a group's name")
}

impl World {
    pub(super) fn guest_goes_on(&mut self, guest_step: GuestStep) -> Result<(), RunError> {
        let now = self.now;
        let Some(process) = self.server(ServerId::Queues).process.as_mut() else { return Ok(()) };
        let guest = process.node().state().access.id_of(&name());
        let (user, req) = match (guest_step, guest) {
            (GuestStep::Invited, _) => (UserId::ADMINISTRATOR, Request::Access(invite())),
            (GuestStep::Dismissed, _) => {
                let leave = access::Request::Leave { name: name(), group: administrators() };
                (UserId::ADMINISTRATOR, Request::Access(leave))
            }
            (GuestStep::Receives, Some(guest)) => (guest, Request::Queue(receive())),
            // No response has confirmed that the guest exists.
            (GuestStep::Receives, None) => return Ok(()),
        };
        let connection = if user == UserId::ADMINISTRATOR { AUDITOR } else { GUEST };
        let result = process.request_of(user, now, connection, req, Waiter::Guest(guest_step));
        self.settle(ServerId::Queues, result)
    }

    pub(super) fn guest_is_answered(&mut self, guest_step: GuestStep, response: &Result<Response, Refusal>) {
        let is_known = matches!(response, Ok(_) | Err(Refusal::Access(access::Refused::NameTaken { .. })));
        match guest_step {
            // An earlier round may already have added the guest.
            GuestStep::Invited if is_known => self.push(SimEvent::Guest(GuestStep::Dismissed)),
            GuestStep::Dismissed if response.is_ok() => self.push(SimEvent::Guest(GuestStep::Receives)),
            // The server was not ready, or cannot say what it did.
            GuestStep::Invited | GuestStep::Dismissed => {}
            GuestStep::Receives => {
                self.probes[Probe::UnauthorizedRequests] += 1;
                let (user, request) = (name().to_string(), "receive".to_owned());
                self.found(
                    ServerId::Queues.name(),
                    Finding::Unauthorized { user, request, refused: response.is_err() },
                );
            }
        }
    }
}

fn invite() -> access::Request {
    access::Request::Add { name: name(), kind: access::Kind::User, groups: vec![administrators()], key: None }
}

fn receive() -> leader::Request {
    receive_request(None, names::orders(), Duration::ZERO)
}
