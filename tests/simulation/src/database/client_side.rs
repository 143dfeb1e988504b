//! The statements that clients execute on their own connections.

use handfast_protocol::{GlobalId, Xid};

use super::{Block, Blocked, Change, Completion, Connection, Database, OrderRow, Undone, Written};
use crate::payload;
use crate::plan::Mutant;
use crate::probes::Probe;
use crate::server::ServerId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// Begins a transaction and puts the order in.
    Insert(OrderRow),
    /// Puts a further order into the open transaction.
    Append(OrderRow),
    /// Writes the send rows that no savepoint undoes. Nobody sees the others (P250).
    SendRows(Vec<GlobalId>),
    /// Checks that the transaction has not failed and is the one that was begun, and sets the options that make its commit
    /// durable (P6, P13, P48).
    Check,
    /// The marker row, then PREPARE TRANSACTION, in one message.
    Prepare {
        xid: Xid,
    },
    /// The marker row and COMMIT in one batch. This commit is the decision. In MariaDB the batch first releases the
    /// savepoint set at the start of the transaction (P48), and the marker statement checks that commits are flushed
    /// (P49).
    Decide {
        id: GlobalId,
    },
    /// Begins a transaction with its marker row (P125). It is refused unless the database has the `required` row (P161).
    Open {
        id: GlobalId,
        required: Option<GlobalId>,
    },
    /// Is refused unless the server holds its lock here, and has this address (P161).
    Probe {
        address: String,
    },
    /// The marker row alone. `Commit` follows in a second message.
    Mark {
        id: GlobalId,
    },
    Commit,
    Rollback,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    Done,
    /// Another connection writes to the SQLite file.
    Busy,
    /// There is no such transaction any more: the connection is new, there was no slot to prepare the transaction (P9), its name
    /// is taken, or a deadlock has ended it (P48).
    NoTransaction,
    /// The opposite marker row is already there (P12, P21).
    Fenced,
    /// The statement breaks a rule of the table. For a marker row that is also the rule to flush each commit (P49).
    Refused,
    /// The statement was cancelled, or an earlier one of its block had failed.
    Failed,
    /// The block had failed before, so it was rolled back. PostgreSQL answers its COMMIT or PREPARE without an error, with the
    /// tag ROLLBACK (P6).
    RolledBack,
    /// The connection broke before the answer came.
    Lost,
}

impl Database {
    pub fn execute(&mut self, connection: Connection, statement: Statement) {
        if !self.is_up {
            return self.reply(connection, Reply::Lost);
        }
        match statement {
            Statement::Insert(row) => {
                if self.profile.is_embedded && self.is_locked_for(connection) {
                    return self.reply(connection, Reply::Busy);
                }
                let reply = self.insert(connection, row);
                self.reply(connection, reply);
            }
            Statement::Open { .. } if self.profile.is_embedded && self.is_locked_for(connection) => {
                self.reply(connection, Reply::Busy);
            }
            Statement::Open { required: Some(row), .. } if !self.live.markers.contains_key(&row) => {
                self.reply(connection, Reply::Refused);
            }
            Statement::Probe { address } => {
                let is_original = self.has_server && self.resource.address == address;
                self.seen[Probe::ProbesFailed] += u64::from(!is_original);
                self.reply(connection, if is_original { Reply::Done } else { Reply::Refused });
            }
            Statement::Open { id, .. } => {
                self.blocks.entry(connection).or_default();
                self.execute(connection, Statement::Mark { id });
            }
            Statement::Append(row) => {
                let is_open = self.blocks.contains_key(&connection);
                let reply = if is_open { self.insert(connection, row) } else { Reply::NoTransaction };
                self.reply(connection, reply);
            }
            Statement::SendRows(keys) => {
                let reply = match self.blocks.get_mut(&connection) {
                    Some(block) if block.has_failed => Reply::Failed,
                    Some(block) => {
                        block.sends = keys;
                        Reply::Done
                    }
                    None => Reply::NoTransaction,
                };
                self.reply(connection, reply);
            }
            Statement::Check => {
                let reply = match self.blocks.get(&connection) {
                    Some(block) if block.has_failed => Reply::Failed,
                    _ if self.has_begun(connection) => Reply::Done,
                    _ => Reply::NoTransaction,
                };
                self.reply(connection, reply);
            }
            Statement::Prepare { .. } | Statement::Decide { .. } | Statement::Commit if self.has_failed(connection) => {
                self.seen[Probe::FailedBlocks] += 1;
                self.blocks.remove(&connection);
                self.reply(connection, Reply::RolledBack);
            }
            Statement::Prepare { xid } => self.prepare(connection, xid),
            Statement::Decide { id } => self.decide(connection, id),
            Statement::Mark { .. } if self.has_failed(connection) => self.reply(connection, Reply::Failed),
            Statement::Mark { id } => {
                if self.may_mark(connection, &statement, id) {
                    self.blocks.entry(connection).or_default().marker = Some(id);
                    self.reply(connection, Reply::Done);
                }
            }
            Statement::Commit => match self.blocks.remove(&connection) {
                Some(Block { rows, sends, marker: Some(id), .. }) => {
                    let waiting = Completion::Client { connection, reply: Reply::Done };
                    self.write(Change::Decide { id, rows, sends }, Some(waiting));
                }
                Some(_) | None => self.reply(connection, Reply::NoTransaction),
            },
            Statement::Rollback => {
                self.end_block(connection);
                self.reply(connection, Reply::Done);
            }
        }
    }

    /// Stops a statement while it runs. At PostgreSQL an operator asked for it, or a limit of the database was reached. At
    /// MariaDB there is a deadlock.
    pub fn cancel(&mut self, connection: Connection, statement: Statement) {
        if self.is_up && (matches!(statement, Statement::Insert(_)) || self.blocks.contains_key(&connection)) {
            self.seen[Probe::Cancelled] += 1;
            self.undo(connection, self.profile.stopped);
            if let (Undone::Everything, Statement::Insert(row)) = (self.profile.stopped, &statement) {
                return self.handle_deadlock(connection, row.clone());
            }
        }
        self.execute(connection, statement);
    }

    /// A deadlock has ended the transaction. The statement is the call of a procedure that handles the error, so the client hears
    /// of none. The procedure repeats its work outside of any transaction, or begins another one and leaves the work out.
    fn handle_deadlock(&mut self, connection: Connection, row: OrderRow) {
        // Clients examine the transactions with odd numbers before their end. This choice does not depend on that.
        if (row.id.sequence / 2).is_multiple_of(2) {
            self.blocks.insert(connection, Block { is_another: true, ..Block::default() });
        } else if self.mutant == Mutant::WritesOutside {
            let waiting = Completion::Client { connection, reply: Reply::Done };
            return self.write(Change::Insert(row), Some(waiting));
        }
        self.reply(connection, Reply::Done);
    }

    fn insert(&mut self, connection: Connection, row: OrderRow) -> Reply {
        let block = self.blocks.entry(connection).or_default();
        if block.has_failed {
            return Reply::Failed;
        }
        if payload::is_poison(&row.order) {
            self.undo(connection, self.profile.refused);
            return Reply::Refused;
        }
        block.rows.extend((!self.skipped.contains(&row.order)).then_some(row));
        Reply::Done
    }

    fn prepare(&mut self, connection: Connection, xid: Xid) {
        let is_taken = self.live.has_prepared(&xid);
        let has_slot = self.has_slot();
        self.seen[Probe::NoSlot] += u64::from(!has_slot);
        match self.blocks.remove(&connection) {
            Some(Block { rows, sends, .. }) if has_slot && !is_taken => {
                self.end_with(connection, Change::Prepare { xid, rows, sends }, self.has_standby);
            }
            Some(_) | None => self.reply(connection, Reply::NoTransaction),
        }
    }

    /// A statement of the connection's transaction has failed, and the database undoes this much.
    fn undo(&mut self, connection: Connection, undone: Undone) {
        if undone == Undone::Statement {
            return;
        }
        self.end_block(connection);
        if undone == Undone::Block {
            self.blocks.insert(connection, Block { has_failed: true, ..Block::default() });
        }
    }

    fn has_failed(&self, connection: Connection) -> bool {
        self.blocks.get(&connection).is_some_and(|block| block.has_failed)
    }

    /// Whether the connection's open transaction is the one that its client has begun (P48).
    fn has_begun(&self, connection: Connection) -> bool {
        let trusts_any = self.mutant == Mutant::TrustsAnyTransaction;
        self.blocks.get(&connection).is_some_and(|block| !block.is_another || trusts_any)
    }

    /// Rolls back the connection's open transaction.
    fn end_block(&mut self, connection: Connection) {
        let before = self.blocks.remove(&connection);
        if before.is_some_and(|block| block.marker.is_some()) {
            self.unblock();
        }
    }

    fn has_slot(&self) -> bool {
        let preparing = self.written.iter().filter(|written| matches!(written.change, Change::Prepare { .. }));
        self.live.prepared.len() + preparing.count() < self.slots as usize
    }

    /// Whether the marker row can be inserted now. If not, the statement waits, or the client gets its answer here.
    fn may_mark(&mut self, connection: Connection, statement: &Statement, id: GlobalId) -> bool {
        if self.is_held(id) {
            self.seen[Probe::Blocked] += 1;
            self.blocked.push(Blocked::Statement { connection, statement: statement.clone() });
            return false;
        }
        let is_open = self.has_begun(connection) && !self.lacks_tables;
        let is_marked = self.live.markers.contains_key(&id);
        if !is_open {
            self.seen[Probe::LostTransactions] += u64::from(self.profile.stopped == Undone::Everything);
            self.blocks.remove(&connection);
            self.reply(connection, Reply::NoTransaction);
        } else if is_marked {
            self.blocks.remove(&connection);
            self.seen[Probe::LateDecisions] += 1;
            self.reply(connection, Reply::Fenced);
        }
        is_open && !is_marked
    }

    fn decide(&mut self, connection: Connection, id: GlobalId) {
        if !self.may_mark(connection, &Statement::Decide { id }, id) {
            return;
        }
        let Block { rows, sends, .. } = self.blocks.remove(&connection).unwrap_or_default();
        if !self.flushes && self.mutant != Mutant::MarksUnflushed {
            self.seen[Probe::Unflushed] += 1;
            return self.reply(connection, Reply::Refused);
        }
        let is_early = self.has_standby || !self.flushes || self.mutant == Mutant::DecidesWithoutFlush;
        self.end_with(connection, Change::Decide { id, rows, sends }, is_early);
    }

    /// Writes a client's commit or prepare. If `is_early`, it is visible and confirmed before it is durable.
    fn end_with(&mut self, connection: Connection, change: Change, is_early: bool) {
        let waiting = Completion::Client { connection, reply: Reply::Done };
        if is_early {
            self.live.apply(&change);
            self.written.push(Written { change, is_visible: true, waiting: None });
            self.flush_is_due |= self.flushes;
            return self.answered.push(waiting);
        }
        self.write(change, Some(waiting));
    }

    /// Whether another connection writes, or has not finished its commit.
    fn is_locked_for(&self, connection: Connection) -> bool {
        self.blocks.keys().any(|other| *other != connection) || self.is_committing()
    }

    pub(super) fn is_committing(&self) -> bool {
        self.written.iter().any(|written| !written.is_visible)
    }

    fn reply(&mut self, connection: Connection, reply: Reply) {
        self.answered.push(Completion::Client { connection, reply });
    }

    /// The client is gone, and its open transaction is rolled back. A PostgreSQL backend first finishes the commit that it was
    /// told to do. A SQLite client leaves its unsynced commit in the page cache, where everybody can see it (P12).
    pub fn hang_up(&mut self, connection: Connection) {
        self.end_block(connection);
        self.leave_written(
            |answered| matches!(answered, Completion::Client { connection: waiting, .. } if *waiting == connection),
        );
    }

    /// The client whose process is flushing a commit in SQLite.
    pub fn flushing_client(&self) -> Option<Connection> {
        self.written.iter().find_map(|written| match &written.waiting {
            Some(Completion::Client { connection, .. }) => Some(*connection),
            Some(Completion::Caller { .. }) | None => None,
        })
    }

    /// A server that had the SQLite file open is gone.
    pub fn server_gone(&mut self, server: ServerId) {
        self.leave_written(|answered| matches!(answered, Completion::Caller { caller, .. } if caller.server == server));
    }

    fn leave_written(&mut self, is_of: impl Fn(&Completion) -> bool) {
        if !self.profile.is_embedded {
            return;
        }
        // Of a commit with several changes, only the last has the answer.
        let commits = self.written.split_inclusive_mut(|written| written.waiting.is_some());
        let left = commits.filter(|commit| commit.last().and_then(|last| last.waiting.as_ref()).is_some_and(&is_of));
        for written in left.flatten().filter(|written| written.waiting.is_some() || !written.is_visible) {
            written.waiting = None;
            written.is_visible = true;
            self.live.apply(&written.change);
            self.seen[Probe::VisibleEarly] += 1;
        }
        self.flush_is_due = self.written.iter().any(|written| written.waiting.is_some());
        self.unblock();
    }
}
