//! A simulated database that reproduces the relevant behaviour of PostgreSQL, SQLite and MariaDB:
//!
//! - A commit is written, then flushed, then made visible and acknowledged. A row may be visible before it is durable.
//! - Prepared branches survive every crash. The marker row has a primary key.
//! - A PostgreSQL backend may keep running after its client disconnects.
//! - PostgreSQL answers COMMIT of a failed transaction block with a rollback, not an error.
//! - SQLite runs in its client's process, allows one writer, and returns BUSY to the others.
//! - A MariaDB deadlock ends the whole transaction, possibly without the client noticing. Commits are not always
//!   flushed.
//!
//! It does not model SQL: there is one table of orders and no isolation between transactions.

mod client_side;
#[cfg(test)]
mod conformance_test;
mod driver;
mod image;
mod profile;

use std::collections::{BTreeMap, BTreeSet};

use handfast_checker::history::State as Stage;
use handfast_coordinator::{CallFailed, Identity, Resource, ResourceRequest, ResourceResponse};
use handfast_protocol::GlobalId;

use crate::plan::Mutant;
use crate::probes::Probes;
use crate::server::Caller;

pub use client_side::{Reply, Statement};
use driver::SLOTS;
pub use image::{Change, Image, OrderRow, is_send_row};
pub use profile::DatabaseProfile;
use profile::Undone;

/// A client's connection. Each has a number of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Connection(pub u64);

/// An answer, and the client or the coordinator that it goes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Completion {
    Client { connection: Connection, reply: Reply },
    Caller { caller: Caller, result: Result<ResourceResponse, CallFailed> },
}

/// A record of the write-ahead log that is not flushed yet.
#[derive(Debug, Clone)]
struct Written {
    change: Change,
    /// Others can already see the change, although it is not durable (P12).
    is_visible: bool,
    /// The answer to give when the record is flushed.
    waiting: Option<Completion>,
}

/// The open transaction of a connection.
#[derive(Debug, Clone, Default)]
struct Block {
    rows: Vec<OrderRow>,
    sends: Vec<GlobalId>,
    /// The marker row that the transaction has inserted. Others who need the same row wait until the block ends.
    marker: Option<GlobalId>,
    /// In PostgreSQL a statement of the block has failed. Its work is gone, and it accepts no statement but its end (P6).
    has_failed: bool,
    /// In MariaDB, a procedure started this transaction in place of the client's, so it lacks the client's initial
    /// savepoint (P48).
    is_another: bool,
}

/// A question or a statement that waits for another commit on the same key.
#[derive(Debug, Clone)]
enum Blocked {
    Request { caller: Caller, request: ResourceRequest },
    Statement { connection: Connection, statement: Statement },
}

#[derive(Debug, Clone)]
pub struct Database {
    pub resource: Resource,
    pub profile: DatabaseProfile,
    /// `max_prepared_transactions` (P9).
    slots: u32,
    mutant: Mutant,
    pub is_up: bool,
    live: Image,
    durable: Image,
    written: Vec<Written>,
    blocked: Vec<Blocked>,
    blocks: BTreeMap<Connection, Block>,
    /// Each commit is flushed before it is answered. An administrator of MariaDB can turn that off (P49).
    pub flushes: bool,
    /// See [`crate::plan::Scenario::standby`].
    pub has_standby: bool,
    /// The server holds the lock that a probe looks for (P161).
    has_server: bool,
    /// Only the server heeds this (P162).
    pub is_read_only: bool,
    pub lacks_tables: bool,
    /// The orders that an operator has had consumers skip after a restore, because they are booked.
    pub skipped: BTreeSet<String>,
    /// The write-ahead log has to be flushed.
    pub flush_is_due: bool,
    answered: Vec<Completion>,
    /// Steps of transactions that have become durable and are not reported yet.
    steps: Vec<(GlobalId, Stage)>,
    pub seen: Probes,
}

impl Database {
    /// The database after `resource add`: it has its tables and knows the coordinator (P3).
    pub fn new(resource: Resource, installed_by: Identity, mutant: Mutant) -> Database {
        let mut image = Image::default();
        image.apply(&Change::Attach(installed_by));
        Database {
            profile: DatabaseProfile::of(resource.kind),
            resource,
            slots: SLOTS,
            mutant,
            is_up: true,
            live: image.clone(),
            durable: image,
            written: Vec::new(),
            blocked: Vec::new(),
            blocks: BTreeMap::new(),
            flushes: true,
            has_standby: false,
            has_server: false,
            is_read_only: false,
            lacks_tables: false,
            skipped: BTreeSet::new(),
            flush_is_due: false,
            answered: Vec::new(),
            steps: Vec::new(),
            seen: Probes::default(),
        }
    }

    pub fn image(&self) -> &Image {
        &self.live
    }

    /// The answers since the last call.
    pub fn take_answered(&mut self) -> Vec<Completion> {
        std::mem::take(&mut self.answered)
    }

    /// The steps of transactions that have become durable since the last call.
    pub fn take_steps(&mut self) -> Vec<(GlobalId, Stage)> {
        std::mem::take(&mut self.steps)
    }

    fn make_durable(&mut self, change: &Change) {
        self.steps.extend(self.durable.step(change));
        self.durable.apply(change);
    }

    /// Writes a change to the log. `waiting` is answered when the change is flushed.
    fn write(&mut self, change: Change, waiting: Option<Completion>) {
        self.written.push(Written { change, is_visible: false, waiting });
        self.flush_is_due = true;
    }

    fn is_held(&self, id: GlobalId) -> bool {
        let is_written = |written: &Written| !written.is_visible && written.change.key() == Some(id);
        self.written.iter().any(is_written) || self.blocks.values().any(|block| block.marker == Some(id))
    }

    /// Whether a client has inserted this marker row, and its commit is not visible yet (P125).
    fn is_open(&self, id: GlobalId) -> bool {
        let is_decision = |written: &Written| matches!(written.change, Change::Decide { id: of, .. } if of == id);
        self.written.iter().any(is_decision) || self.blocks.values().any(|block| block.marker == Some(id))
    }

    /// The administrator turns the flush of commits on or off.
    pub fn set_flush(&mut self, flushes: bool) {
        self.flushes = flushes;
        self.flush_is_due |= flushes && !self.written.is_empty();
    }

    /// Flushes the write-ahead log. All written changes become durable and visible and are answered, and blocked statements go
    /// on.
    pub fn flush(&mut self) {
        self.flush_is_due = false;
        for Written { change, is_visible, waiting } in std::mem::take(&mut self.written) {
            self.make_durable(&change);
            if !is_visible {
                self.live.apply(&change);
            }
            self.answered.extend(waiting);
        }
        self.unblock();
    }

    /// Tries all blocked questions and statements again.
    fn unblock(&mut self) {
        for blocked in std::mem::take(&mut self.blocked) {
            match blocked {
                Blocked::Request { caller, request } => self.send_request(caller, &request),
                Blocked::Statement { connection, statement } => self.execute(connection, statement),
            }
        }
    }

    /// The client whose commit is being flushed.
    pub fn flushing(&self) -> Option<Connection> {
        self.written.iter().find_map(|written| match written.waiting {
            Some(Completion::Client { connection, .. }) => Some(connection),
            _ => None,
        })
    }

    /// Whether some rows are visible but not being made durable, because their writer is gone (P12).
    pub fn has_undurable_rows(&self) -> bool {
        self.written.iter().any(|written| written.is_visible)
    }

    /// Describes the open transactions, and the statements that wait for a lock.
    pub fn holding(&self) -> Vec<String> {
        let has_something = |block: &Block| block.marker.is_some() || !block.rows.is_empty();
        let open = self.blocks.iter().filter(|(_, block)| has_something(block));
        let open = open.map(|(connection, _)| format!("the open transaction of {connection:?}"));
        open.chain(self.blocked.iter().map(|blocked| format!("{blocked:?}"))).collect()
    }

    /// The number of records that a power loss could take now.
    pub fn unflushed(&self) -> usize {
        self.written.len()
    }

    /// The database ends, with all its connections. Of the unflushed records the first `kept` survive, and recovery makes them
    /// durable before anybody can connect.
    pub fn crash(&mut self, kept: usize) {
        let written = std::mem::take(&mut self.written);
        written.iter().take(kept).for_each(|written| self.make_durable(&written.change));
        self.live = self.durable.clone();
        self.flush_is_due = false;
        self.blocks.clear();
        let unreachable = self.unreachable();
        let told = |answered: Option<Completion>| match answered {
            Some(Completion::Client { connection, .. }) => Some(Completion::Client { connection, reply: Reply::Lost }),
            Some(Completion::Caller { caller, .. }) => {
                Some(Completion::Caller { caller, result: Err(unreachable.clone()) })
            }
            None => None,
        };
        let lost: Vec<Completion> = written.into_iter().filter_map(|written| told(written.waiting)).collect();
        self.answered.extend(lost);
        for blocked in std::mem::take(&mut self.blocked) {
            self.answered.push(match blocked {
                Blocked::Request { caller, .. } => Completion::Caller { caller, result: Err(self.unreachable()) },
                Blocked::Statement { connection, .. } => Completion::Client { connection, reply: Reply::Lost },
            });
        }
        (self.is_up, self.has_server) = (false, false);
    }

    /// Drops Handfast's tables. No transaction may be open.
    pub fn drop_tables(&mut self) {
        self.durable.drop_markers();
        (self.live, self.lacks_tables) = (self.durable.clone(), true);
    }

    /// What a health check finds, and why every call of the server fails.
    pub fn failure(&self) -> Option<CallFailed> {
        let resource = || self.resource.name.clone();
        if !self.is_up {
            Some(self.unreachable())
        } else if self.lacks_tables {
            Some(CallFailed::WrongResource { resource: resource(), expected: self.resource.id, found: None })
        } else {
            self.is_read_only.then(|| CallFailed::NotWritable { resource: resource(), cause: "read-only".to_owned() })
        }
    }

    pub fn unreachable(&self) -> CallFailed {
        CallFailed::Unreachable { resource: self.resource.name.clone(), cause: "it is down".to_owned() }
    }
}
