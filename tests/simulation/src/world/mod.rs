//! A world runs one plan. It has members and messages between them, and lets one event happen after the other. Nothing here reads
//! a clock, and every choice comes from the plan, so the same plan gives the same run.

mod audit;
mod carry;
mod copies;
mod exposure;
mod fingerprint;
mod guest;
mod happening;
mod heritage;
mod links;
mod noticing;
mod operator;
mod pending;
mod run;
mod scenery;
mod stir;
mod stranger;
mod strikes;
mod telling;
mod turmoil;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use handfast_checker::history::{History, Op};
use handfast_protocol::{Timestamp, Xid};
use handfast_state_machine::{Answer, Refusal};
use handfast_wal::disk::SplitMix64;

use crate::client::{Client, Role};
use crate::database::{Connection, Database};
use crate::plan::Plan;
use crate::probes::Probes;
use crate::server::{Caller, Server, ServerId};
use crate::watcher::Watcher;
pub use exposure::{Exposure, Turn};
pub use fingerprint::{Blow, Visited};
pub use guest::Visit;
use happening::Happening;
use links::Cut;
use pending::Pending;
pub use run::Noted;
use turmoil::Turmoil;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FrameId(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId(pub usize);

/// A stream between a client and a server.
#[derive(Debug, Clone, Copy)]
struct Session {
    client: ClientId,
    server: ServerId,
    /// The server lives, and has not heard that the client is gone.
    is_open: bool,
}

/// A client's process, with what connects it to the others.
#[derive(Debug, Clone)]
struct Desk {
    client: Client,
    role: Role,
    life: u64,
    is_up: bool,
    is_paused: bool,
    links: BTreeMap<ServerId, SessionId>,
    connection: Option<Connection>,
    awaited: Option<(SessionId, FrameId)>,
    /// The client's open request, as the history has it.
    asked: Option<Op>,
    /// The number of the importer's sends in the history. A send that a later life repeats counts once.
    imports_told: u64,
    /// The label of a received message whose body the client has yet to read.
    awaiting_body: Option<String>,
}

/// The reason why a run failed before the checker could judge it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Stuck {
    #[error("{0:?} could not go on: {1}")]
    Broken(ServerId, String),
    #[error("after the last trouble {0:?} have passed, and not all orders are done")]
    NotDone(std::time::Duration),
    #[error("it took more than {0} steps")]
    TooManySteps(u64),
    #[error("an invariant of {0:?} is broken: {1}")]
    Invariant(ServerId, String),
    #[error("{0}")]
    Panicked(String),
}

impl Stuck {
    /// A short name for the reason.
    pub fn kind(&self) -> &'static str {
        match self {
            Stuck::Broken(..) => "broken",
            Stuck::NotDone(_) => "not done",
            Stuck::TooManySteps(_) => "too many steps",
            Stuck::Invariant(..) => "invariant",
            Stuck::Panicked(_) => "panicked",
        }
    }
}

/// A clone is independent of the original.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "a node has no useful debug form")]
pub struct World {
    plan: Plan,
    now: Timestamp,
    servers: BTreeMap<ServerId, Server>,
    database: Option<Database>,
    watchers: BTreeMap<ServerId, Watcher>,
    /// Servers that were started and have not served since, whatever struck them.
    starting: BTreeSet<ServerId>,
    /// An operator has purged the orders, so any of them may be a dead letter.
    is_purged: bool,
    /// A server ended while its log had something in doubt.
    must_recover: bool,
    /// Servers whose log was damaged, with the entry that was hit.
    rotten: BTreeMap<ServerId, Bytes>,
    /// Servers that stand still.
    stalled: BTreeSet<ServerId>,
    /// The cut links, with the times at which they heal.
    cuts: Vec<(Cut, Timestamp)>,
    /// Servers whose space is low (P18).
    cramped: BTreeSet<ServerId>,
    desks: Vec<Desk>,
    sessions: BTreeMap<SessionId, Session>,
    pending: Pending,
    /// Events that happen later, with their times.
    due: BTreeMap<(Timestamp, u64), Happening>,
    /// The votes that coordinators have asked for.
    preparing: Vec<(Caller, Xid)>,
    /// Numbers everything that needs one.
    last_number: u64,
    /// The number of steps since the scene was set.
    steps: u64,
    /// For each of the plan's strikes that have come down: the number of steps before it.
    struck_at: Vec<u64>,
    last_trouble: Timestamp,
    heard_by_auditor: Option<Result<Answer, Refusal>>,
    pub history: History,
    pub probes: Probes,
    trace: Option<String>,
    turmoil: Option<Turmoil>,
    /// The choices of the operator who changes settings, if there is one.
    operator: Option<SplitMix64>,
    exposed: Option<Vec<Exposure>>,
}

/// The result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ran {
    pub history: History,
    pub probes: Probes,
    pub steps: u64,
    /// For each change of a server's disk: the number of earlier changes that a loss of power could have taken just before it.
    pub pending_before: BTreeMap<ServerId, Vec<usize>>,
    /// For each of the plan's strikes that came down: the number of steps before it.
    pub struck_at: Vec<u64>,
    /// The possible effects of a strike before each step and at the end, if the run took notes on them.
    pub exposed: Vec<Exposure>,
    pub trace: String,
}

impl World {
    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn push(&mut self, happening: Happening) {
        let number = self.number();
        self.pending.insert(number, happening);
    }

    fn push_at(&mut self, at: Timestamp, happening: Happening) {
        let number = self.number();
        self.due.insert((at, number), happening);
    }

    fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push_str(&line());
            trace.push('\n');
        }
    }

    fn server(&mut self, id: ServerId) -> &mut Server {
        self.servers.get_mut(&id).expect("only servers of the scene are named")
    }

    /// The servers of the scene, without a copy.
    fn originals(&self) -> Vec<ServerId> {
        self.servers.keys().copied().filter(|id| *id != ServerId::Copy).collect()
    }

    fn coordinator(&self) -> ServerId {
        if self.plan.scene.way.is_standalone() { ServerId::Coordinator } else { ServerId::Queues }
    }
}
