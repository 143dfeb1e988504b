//! Links that are cut for a while, in one direction or both. Nobody dies, and neither end is told.
//!
//! A link heals by itself. A stream holds back its messages until then, and delivers them or breaks. A question to a resource, or
//! its answer, is lost, and the coordinator's call times out.

use handfast_coordinator::CallFailed;

use super::happening::{Happening, Lane};
use super::{ClientId, SessionId, World};
use crate::database::{Connection, Reply};
use crate::limits::{AWAY, CALL_TIMEOUT};
use crate::names;
use crate::plan::{Back, Messages};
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
    /// Every link of the scene.
    pub(super) fn links(&self) -> Vec<Link> {
        let mut links = Vec::new();
        if self.plan.scene.way.is_standalone() {
            links.push(Link::Queues);
        }
        // SQLite is on its server's host.
        if self.database.is_some() && !self.is_embedded() {
            links.push(Link::Database);
        }
        for (at, desk) in self.desks.iter().enumerate() {
            links.extend(desk.links.keys().map(|server| Link::Server(ClientId(at), *server)));
            // SQLite is inside its client.
            let connection = desk.connection.filter(|_| !self.is_embedded());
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
        self.goes_away(&name);
        self.last_trouble = self.last_trouble.max(heals);
        self.cuts.push((cut, heals));
        self.push_at(heals, Happening::Healed { cut });
    }

    pub(super) fn heal(&mut self, cut: Cut) {
        self.cuts.retain(|(other, _)| *other != cut);
        match cut.link {
            Link::Server(client, server) if cut.breaks => {
                let broken = self.desks[client.0].links.get(&server).copied();
                broken.into_iter().for_each(|session| self.break_session(session, Messages::Lost, Back::AtOnce));
            }
            Link::Connection(client) if cut.breaks => self.break_connection(client),
            _ => {}
        }
        let name = self.behind(cut.link);
        self.is_back(&name);
    }

    /// Loses the messages between a client and the database, and the connection with them. An idle connection survives.
    fn break_connection(&mut self, client: ClientId) {
        let Some(broken) = self.desks[client.0].connection else { return };
        let is_of = |happening: &Happening| match happening {
            Happening::Statement { connection, .. } | Happening::Reply { connection, .. } => *connection == broken,
            _ => false,
        };
        let lost: Vec<u64> =
            self.pending.iter().filter(|(_, happening)| is_of(happening)).map(|(number, _)| *number).collect();
        for number in &lost {
            self.pending.insert(*number, Happening::Reply { connection: broken, reply: Reply::Lost });
        }
        if !lost.is_empty() {
            self.push(Happening::HungUp { connection: broken });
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
    pub(super) fn is_cut_off(&self, happening: &Happening) -> bool {
        let of = |session: SessionId| self.sessions.get(&session).map(|of| Link::Server(of.client, of.server));
        let at = |connection: Connection| {
            self.desks
                .iter()
                .position(|desk| desk.connection == Some(connection))
                .map(|at| Link::Connection(ClientId(at)))
        };
        let way = match happening.lane() {
            Some(Lane::ToServer(session)) => of(session).map(|link| (link, Direction::There)),
            Some(Lane::ToClient(session)) => of(session).map(|link| (link, Direction::Back)),
            Some(Lane::ToDatabase(connection)) => at(connection).map(|link| (link, Direction::There)),
            Some(Lane::FromDatabase(connection)) => at(connection).map(|link| (link, Direction::Back)),
            Some(Lane::Log(_)) | None => None,
        };
        way.is_some_and(|(link, direction)| self.is_cut(link, direction).is_some())
    }

    fn is_cut(&self, link: Link, direction: Direction) -> Option<handfast_protocol::Timestamp> {
        let blocks = |cut: &Cut| cut.link == link && (cut.direction == Direction::Both || cut.direction == direction);
        self.cuts.iter().find(|(cut, _)| blocks(cut)).map(|(_, heals)| *heals)
    }

    /// Whether this question or answer is lost in a cut link. If so, the coordinator that asked hears of a timeout later.
    pub(super) fn lost_in_cut(&mut self, happening: &Happening) -> bool {
        let (caller, from, direction) = match happening {
            Happening::Call { caller, resource, .. } => (*caller, names::of(resource), Direction::There),
            Happening::Called { caller, from, result: Ok(_) } => (*caller, *from, Direction::Back),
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
        self.push_at(at, Happening::Called { from, caller, result });
        true
    }
}
