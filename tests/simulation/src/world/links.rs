//! Network partitions: a link is cut for a while in one or both directions, without either end being notified.
//!
//! A stream holds its messages until the partition heals, then delivers them or breaks. A coordinator's request to a
//! resource, or the response, is lost and the call times out.

use handfast_coordinator::CallFailed;

use super::event::{Channel, SimEvent};
use super::{ClientId, SessionId, World};
use crate::database::{Connection, Reply};
use crate::limits::{AWAY, CALL_TIMEOUT};
use crate::names;
use crate::plan::{Messages, Recovery};
use crate::probes::Probe;
use crate::server::ServerId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// From the standalone coordinator to the queue manager.
    Queues,
    /// From the coordinator to the database.
    Database,
    Server(ClientId, ServerId),
    /// From a client to the database.
    Connection(ClientId),
}

/// The direction in which no message comes through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    There,
    Back,
    Both,
}

/// A link while it is cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cut {
    pub link: Link,
    pub direction: Direction,
    /// The link's streams break.
    pub breaks: bool,
}

impl World {
    /// Every link of the scenario.
    pub(super) fn links(&self) -> Vec<Link> {
        let mut links = Vec::new();
        if self.plan.scenario.commit_mode.is_standalone() {
            links.push(Link::Queues);
        }
        // SQLite is on its server's host.
        if self.database.is_some() && !self.is_embedded() {
            links.push(Link::Database);
        }
        for (at, slot) in self.slots.iter().enumerate() {
            links.extend(slot.links.keys().map(|server| Link::Server(ClientId(at), *server)));
            // SQLite is inside its client.
            let connection = slot.connection.filter(|_| !self.is_embedded());
            links.extend(connection.map(|_| Link::Connection(ClientId(at))));
        }
        links
    }

    pub(super) fn cut(&mut self, cut: Cut, seconds: u64) {
        if self.cuts.iter().any(|(other, _)| other.link == cut.link) {
            return;
        }
        let heals = self.now.after(AWAY.min(std::time::Duration::from_secs(seconds)));
        self.note(|| format!("      {cut:?}"));
        self.probes[Probe::Cuts] += 1;
        let name = self.behind(cut.link);
        self.record_unavailable(&name);
        self.last_fault_at = self.last_fault_at.max(heals);
        self.cuts.push((cut, heals));
        self.push_at(heals, SimEvent::Healed { cut });
    }

    pub(super) fn heal(&mut self, cut: Cut) {
        self.cuts.retain(|(other, _)| *other != cut);
        match cut.link {
            Link::Server(client, server) if cut.breaks => {
                let broken = self.slots[client.0].links.get(&server).copied();
                broken.into_iter().for_each(|session| self.break_session(session, Messages::Lost, Recovery::AtOnce));
            }
            Link::Connection(client) if cut.breaks => self.break_connection(client),
            _ => {}
        }
        let name = self.behind(cut.link);
        self.record_available(&name);
    }

    /// Loses the messages between a client and the database, and the connection with them. An idle connection survives.
    fn break_connection(&mut self, client: ClientId) {
        let Some(broken) = self.slots[client.0].connection else { return };
        let is_of = |event: &SimEvent| match event {
            SimEvent::Statement { connection, .. } | SimEvent::Reply { connection, .. } => *connection == broken,
            _ => false,
        };
        let lost: Vec<u64> = self.pending.iter().filter(|(_, event)| is_of(event)).map(|(number, _)| *number).collect();
        for number in &lost {
            self.pending.insert(*number, SimEvent::Reply { connection: broken, reply: Reply::Lost });
        }
        if !lost.is_empty() {
            self.push(SimEvent::HungUp { connection: broken });
        }
    }

    /// The process that counts as away while the link is cut. Everybody who depends on it may wait. A process that depends only
    /// on the other end must not wait (A24).
    pub(super) fn behind(&self, link: Link) -> String {
        match link {
            Link::Queues => ServerId::Coordinator.name().to_owned(),
            Link::Database => names::LEDGER.to_owned(),
            Link::Server(client, _) | Link::Connection(client) => self.client_name(client),
        }
    }

    /// Whether this is a message of a stream that waits for its link.
    pub(super) fn is_cut_off(&self, event: &SimEvent) -> bool {
        let of = |session: SessionId| self.sessions.get(&session).map(|of| Link::Server(of.client, of.server));
        let at = |connection: Connection| {
            self.slots
                .iter()
                .position(|slot| slot.connection == Some(connection))
                .map(|at| Link::Connection(ClientId(at)))
        };
        let route = match event.channel() {
            Some(Channel::ToServer(session)) => of(session).map(|link| (link, Direction::There)),
            Some(Channel::ToClient(session)) => of(session).map(|link| (link, Direction::Back)),
            Some(Channel::ToDatabase(connection)) => at(connection).map(|link| (link, Direction::There)),
            Some(Channel::FromDatabase(connection)) => at(connection).map(|link| (link, Direction::Back)),
            Some(Channel::Log(_)) | None => None,
        };
        route.is_some_and(|(link, direction)| self.is_cut(link, direction).is_some())
    }

    fn is_cut(&self, link: Link, direction: Direction) -> Option<handfast_protocol::Timestamp> {
        let blocks = |cut: &Cut| cut.link == link && (cut.direction == Direction::Both || cut.direction == direction);
        self.cuts.iter().find(|(cut, _)| blocks(cut)).map(|(_, heals)| *heals)
    }

    /// Whether this question or answer is lost in a cut link. If so, the coordinator that asked hears of a timeout later.
    pub(super) fn lost_in_cut(&mut self, event: &SimEvent) -> bool {
        let (caller, from, direction) = match event {
            SimEvent::Call { caller, resource, .. } => (*caller, names::of(resource), Direction::There),
            SimEvent::Called { caller, from, result: Ok(_) } => (*caller, *from, Direction::Back),
            _ => return false,
        };
        let link = if from == names::QUEUES { Link::Queues } else { Link::Database };
        let Some(heals) = self.is_cut(link, direction).filter(|_| caller.server == self.coordinator()) else {
            return false;
        };
        let resource = if from == names::QUEUES { names::queues() } else { names::ledger() };
        let result = Err(CallFailed::TimedOut { resource });
        self.probes[Probe::CallsCutOff] += 1;
        let at = self.now.after(CALL_TIMEOUT).min(heals);
        self.push_at(at, SimEvent::Called { from, caller, result });
        true
    }
}
