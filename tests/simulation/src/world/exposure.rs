//! The possible effects of a strike at one moment: the members that it would find, the messages that it could lose, and the
//! writes that a loss of power could take. If there is nothing to lose, all ways of dying are alike.

use std::collections::{BTreeMap, BTreeSet};

use super::happening::Happening;
use super::{Desk, Ran, SessionId, World};
use crate::client::Role;
use crate::names;
use crate::plan::{Back, Ending, Messages, Strike, Victim, Worded};
use crate::server::{Server, ServerId};

/// The possible effects of a strike before one step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exposure {
    servers: BTreeMap<ServerId, AtRisk>,
    /// The number of changes that each server's disk was asked for so far.
    changes: BTreeMap<ServerId, u64>,
    database: AtRisk,
    /// The victims that a strike would find.
    living: BTreeSet<Victim>,
    /// Those of them with messages on their way that could be lost.
    talking: BTreeSet<Victim>,
}

/// The unsynced writes that a loss of power could take.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct AtRisk {
    /// Changes of a log's disk.
    changes: usize,
    /// Writes of a store. Some may survive, because a store may flush by itself.
    writes: usize,
    /// Records of a database's write-ahead log.
    records: usize,
}

/// Whether other strikes follow. A kill leaves writes in the page cache, where a later loss of power can still take them. After
/// the last strike they are as good as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    Last,
    BeforeOthers,
}

impl AtRisk {
    /// Whether this ending of a server has a different effect from all endings that are listed before it.
    fn tells_apart(self, ending: Ending, turn: Turn) -> bool {
        let AtRisk { changes, writes, records } = self;
        match ending {
            Ending::Everything => writes + records > 0 || (changes > 0 && turn == Turn::BeforeOthers),
            // Without unsynced changes these are like a kill. `Half` needs two, because half of one change is none.
            Ending::Nothing | Ending::Torn | Ending::Sectors => changes + records > 0,
            Ending::Half => changes > 1 || writes > 1 || records > 1,
            Ending::Kill
            | Ending::Pause
            | Ending::SyncError
            | Ending::ShortWrite
            | Ending::WriteError
            | Ending::DiskFull
            | Ending::ReadError
            | Ending::Deposed => true,
        }
    }
}

impl Exposure {
    fn of(&self, id: ServerId) -> AtRisk {
        self.servers.get(&id).copied().unwrap_or_default()
    }

    pub fn changes(&self, id: ServerId) -> u64 {
        self.changes.get(&id).copied().unwrap_or_default()
    }

    /// Whether the strike has an effect, and a different one from all strikes that are listed before it.
    pub fn tells_apart(&self, strike: &Strike, turn: Turn) -> bool {
        if self.living.contains(&strike.victim) {
            let is_heard = strike.messages == Messages::Arrive || self.talking.contains(&strike.victim);
            return is_heard && self.ends_apart(strike.victim, strike.ending, turn);
        }
        // The process has ended and will restart. Only a power loss still matters, so other strikes are left out.
        let is_machine = matches!(strike.victim, Victim::Server | Victim::Coordinator);
        let is_first = (strike.messages, strike.back) == (Messages::Arrive, Back::AtOnce);
        is_machine && is_first && strike.ending.takes_power() && self.ends_apart(strike.victim, strike.ending, turn)
    }

    fn ends_apart(&self, victim: Victim, ending: Ending, turn: Turn) -> bool {
        match victim {
            Victim::Server => self.of(ServerId::Queues).tells_apart(ending, turn),
            Victim::Coordinator => self.of(ServerId::Coordinator).tells_apart(ending, turn),
            Victim::Client
            | Victim::Importer
            | Victim::Session
            | Victim::Claim
            | Victim::Doubt
            | Victim::Guest
            | Victim::Manager => true,
            // `Nothing` is the first of their endings.
            Victim::Database | Victim::Host if ending == Ending::Nothing => true,
            Victim::Database => self.database.tells_apart(ending, turn),
            Victim::Host => {
                let (server, records) = (self.of(ServerId::Queues), self.database.records);
                let is_more = match ending {
                    Ending::Everything => server.changes > 0,
                    Ending::Half => server.changes + records > 1,
                    _ => false,
                };
                is_more || AtRisk { records, ..server }.tells_apart(ending, turn)
            }
        }
    }
}

impl Ran {
    /// The number of changes of the server's disk in the whole run.
    pub fn changes(&self, id: ServerId) -> u64 {
        self.pending_before.get(&id).map_or(0, |pending| pending.len() as u64)
    }

    /// Whether this ending, before this change of the server's disk, has a different effect from all earlier ones in the same
    /// step.
    pub fn tells_apart(&self, id: ServerId, change: u64, ending: Ending, turn: Turn) -> bool {
        let pending = |change: u64| self.pending_before[&id][change as usize];
        // A step does not write to the store before it changes the disk. So the risk to the store is the same as before the step.
        let step = self.exposed.partition_point(|exposed| exposed.changes(id) <= change).saturating_sub(1);
        let before = &self.exposed[step];
        let at_risk = AtRisk { changes: pending(change), ..before.of(id) };
        let previous = change.checked_sub(1).filter(|previous| *previous >= before.changes(id));
        // A write adds an unsynced change. After a sync there are fewer or none.
        let is_after_write = previous.is_some_and(|previous| pending(change) > pending(previous));
        let is_repeated = match ending {
            Ending::Kill => previous.is_some() && !is_after_write && turn == Turn::Last,
            Ending::Nothing => is_after_write,
            Ending::Half => is_after_write && pending(change) % 2 == 1,
            _ => false,
        };
        !is_repeated && at_risk.tells_apart(ending, turn)
    }
}

impl World {
    /// Notes the exposure once for each step, if the run takes such notes.
    pub(super) fn expose(&mut self) {
        if let Some(mut exposed) = self.exposed.take_if(|exposed| exposed.len() as u64 == self.steps) {
            exposed.push(self.exposure());
            self.exposed = Some(exposed);
        }
    }

    fn exposure(&self) -> Exposure {
        let at_risk = |server: &Server| AtRisk {
            changes: server.pending_changes(),
            writes: server.unflushed_writes(),
            records: 0,
        };
        let records = self.database.as_ref().map_or(0, |database| database.unflushed());
        let living = self.living();
        Exposure {
            servers: self.servers.iter().map(|(id, server)| (*id, at_risk(server))).collect(),
            changes: self.servers.iter().map(|(id, server)| (*id, server.changes())).collect(),
            database: AtRisk { records, ..AtRisk::default() },
            talking: living.iter().copied().filter(|victim| self.talks(*victim)).collect(),
            living,
        }
    }

    /// The victims that a strike would find. The plan's strikes on a client hit the first one.
    fn living(&self) -> BTreeSet<Victim> {
        let works = |desk: &Desk| desk.is_up && !desk.client.is_finished();
        let imports = |desk: &Desk| matches!(desk.role, Role::Import(_)) && works(desk);
        let serves = |id: ServerId| self.servers.get(&id).is_some_and(|server| server.process.is_some());
        let lives = |victim: &Victim| match victim {
            Victim::Server => serves(ServerId::Queues),
            Victim::Coordinator => serves(ServerId::Coordinator),
            Victim::Database => self.database.as_ref().is_some_and(|database| database.is_up),
            Victim::Client => works(&self.desks[0]),
            Victim::Importer => self.desks.iter().any(imports),
            Victim::Host => true,
            Victim::Session => !self.desks[0].links.is_empty(),
            Victim::Claim | Victim::Doubt => self.desks[0].client.open_attempt().is_some(),
            Victim::Guest | Victim::Manager => serves(ServerId::Queues),
        };
        Victim::all().filter(lives).collect()
    }

    /// Whether a message is on its way that would be lost with the victim's messages.
    fn talks(&self, victim: Victim) -> bool {
        let server = |session: &SessionId| self.sessions.get(session).map(|session| session.server);
        let is_first = |session: &SessionId| self.desks[0].links.values().any(|link| link == session);
        self.pending.values().any(|happening| match (victim, happening) {
            (Victim::Session, Happening::Answer { session, .. }) => is_first(session),
            (Victim::Client | Victim::Session, Happening::Frame { session, .. } | Happening::KeepAlive { session }) => {
                is_first(session)
            }
            (Victim::Client, Happening::Statement { connection, .. }) => self.desks[0].connection == Some(*connection),
            (Victim::Server, Happening::Answer { session, .. }) => server(session) == Some(ServerId::Queues),
            (Victim::Coordinator, Happening::Answer { session, .. }) => server(session) == Some(ServerId::Coordinator),
            (Victim::Server, Happening::Call { caller, .. }) => caller.server == ServerId::Queues,
            (Victim::Coordinator, Happening::Call { caller, .. }) => caller.server == ServerId::Coordinator,
            (Victim::Database, Happening::Reply { .. }) => true,
            (Victim::Database, Happening::Called { from, .. }) => *from == names::LEDGER,
            (Victim::Host | Victim::Importer, _) => true,
            _ => false,
        })
    }
}
