//! A user who loses its rights in the middle of a run. Nothing that it asks for afterwards may take effect (A50).

use std::time::Duration;

use handfast_access as access;
use handfast_checker::history::Finding;
use handfast_protocol::{ConnectionId, UserId, UserName};
use handfast_queue::manager;
use handfast_state_machine::{Answer, Refusal, Request};

use super::happening::Happening;
use super::scenery::AUDITOR;
use super::{Stuck, World};
use crate::names;
use crate::probes::Probe;
use crate::server::{ServerId, Waiter};

/// The guest's connection, which never closes.
const GUEST: ConnectionId = ConnectionId(u64::MAX - 2);

/// The guest's visit. Each step follows the answer to the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visit {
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
    pub(super) fn guest_goes_on(&mut self, visit: Visit) -> Result<(), Stuck> {
        let now = self.now;
        let Some(process) = self.server(ServerId::Queues).process.as_mut() else { return Ok(()) };
        let guest = process.node().state().access.id_of(&name());
        let (user, ask) = match (visit, guest) {
            (Visit::Invited, _) => (UserId::ADMINISTRATOR, Request::Access(invite())),
            (Visit::Dismissed, _) => {
                let leave = access::Request::Leave { name: name(), group: administrators() };
                (UserId::ADMINISTRATOR, Request::Access(leave))
            }
            (Visit::Receives, Some(guest)) => (guest, Request::Queue(receive())),
            // Nobody was told that the guest is there.
            (Visit::Receives, None) => return Ok(()),
        };
        let connection = if user == UserId::ADMINISTRATOR { AUDITOR } else { GUEST };
        let result = process.request_of(user, now, connection, ask, Waiter::Guest(visit));
        self.settle(ServerId::Queues, result)
    }

    pub(super) fn guest_is_answered(&mut self, visit: Visit, answer: &Result<Answer, Refusal>) {
        let is_known = matches!(answer, Ok(_) | Err(Refusal::Access(access::Refused::NameTaken { .. })));
        match visit {
            // An earlier visit may have added the guest.
            Visit::Invited if is_known => self.push(Happening::Guest(Visit::Dismissed)),
            Visit::Dismissed if answer.is_ok() => self.push(Happening::Guest(Visit::Receives)),
            // The server was not ready, or cannot say what it did.
            Visit::Invited | Visit::Dismissed => {}
            Visit::Receives => {
                self.probes[Probe::Trespassed] += 1;
                let (user, request) = (name().to_string(), "receive".to_owned());
                self.found(ServerId::Queues.name(), Finding::Unauthorized { user, request, refused: answer.is_err() });
            }
        }
    }
}

fn invite() -> access::Request {
    access::Request::Add { name: name(), kind: access::Kind::User, groups: vec![administrators()], key: None }
}

fn receive() -> manager::Request {
    manager::Request::Receive { xid: None, queue: names::orders(), wait: Duration::ZERO }
}
