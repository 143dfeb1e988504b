//! The script: the SQL with which a client runs a transaction on an application's connection (P240), and what its
//! errors mean. Each database writes its own, so that no client knows a dialect.

use std::time::Duration;

use handfast_protocol::marker::send_row;
use handfast_protocol::{GlobalId, Resource};

/// What a client replaces with the hexadecimal id of its transaction.
pub const GTRID: &str = "{gtrid}";

/// What a client replaces with the number of a send row, in 8 hexadecimal digits (P250).
pub const ROW: &str = "{row}";

/// The hexadecimal digits of a send row's key, with [`ROW`] at their end.
pub fn send_row_digits(id: GlobalId) -> String {
    let digits = send_row(id, 0).to_gtrid().to_string();
    format!("{}{ROW}", &digits[..digits.len() - 2 * size_of::<u32>()])
}

/// What a client replaces with the milliseconds until the transaction's timeout.
pub const TIME_LEFT: &str = "{ms}";

/// A client leaves this statement out unless the program has named a level.
pub const ISOLATE: &str = "SET TRANSACTION ISOLATION LEVEL {level}";

/// The lists of statements that `Script` in `handfast.proto` describes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Script {
    pub settings: Vec<String>,
    pub begin: Vec<String>,
    pub open: Vec<String>,
    pub mark: Vec<String>,
    pub send: Vec<String>,
    pub close: Vec<String>,
    pub commit: Vec<String>,
    pub undo: Vec<String>,
    pub roll_back: Vec<String>,
    pub abort: Vec<String>,
    pub find_mark: Vec<String>,
    pub require_idle: String,
    pub is_xa: bool,
}

/// Makes a list of a [`Script`].
pub fn statements<const N: usize>(all: [&str; N]) -> Vec<String> {
    all.map(str::to_owned).into()
}

/// What the coordinator has learned about a database server at its last attach.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Instance {
    pub is_mariadb: bool,
    /// Other instances take commits for this database too, as in a Galera cluster. They are no copies (P160).
    pub is_multi_primary: bool,
    /// The server drops the connection at a larger statement. 0 if it has no such limit.
    pub statement_bytes_max: u64,
}

/// A transaction for whose `join` a database writes a script.
#[derive(Debug, Clone, Copy)]
pub struct Join<'a> {
    pub resource: &'a Resource,
    /// Only the script of a two-phase resource may contain it, because clients keep the others.
    pub id: GlobalId,
    /// Statements that precede a prepare, and fail at a copy of the database (P161).
    pub probes: &'a [String],
    pub instance: Instance,
    /// Whether a last resource may use an XA transaction as its guard.
    pub allows_xa: bool,
    /// Whether a refused commit also ends the session, if it ends the transaction (P242).
    pub ends_session: bool,
}

/// The request of a worker to guard and limit its transaction under `within` (P242).
#[derive(Debug, Clone, Copy)]
pub struct Guard {
    pub time_left: Duration,
    pub instance: Instance,
    /// As in [`Join`].
    pub ends_session: bool,
}

/// Whose statement has failed: the program's, or one of a [`Script`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Work,
    Open,
    Close,
    Commit,
    RollBack,
}

/// An error that a check or a guard of the script has raised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptFault {
    OtherDatabase,
    /// The connection is to a copy of the database (P161).
    Copy,
    /// The program has left the registered database with `USE`.
    ChangedDatabase,
    ReadOnly,
    NotFlushed,
    OtherRole,
    NotDetached,
    AttachedFile,
    NoPrivilege,
    /// The connection's user can write to a table without transactions (P229).
    NoRollback,
    InTransaction,
    NoTransaction,
    /// The guard has refused a commit or rollback of the program.
    OwnCommit,
    LateIsolation,
    /// The program has locked a table after the snapshot, which the guard has taken.
    LateLock,
    /// A statement has found SQLite locked, perhaps by this very transaction.
    OwnLock,
    /// The open transaction is not the one that the script has opened.
    Ended,
    /// The database has rolled back, and nothing can have been stored since.
    RolledBack,
    /// The program has caught an error that had aborted the transaction.
    Aborted,
    MadeReadOnly,
    StillRunning,
    /// The marker row cannot be inserted, for a reason that no message has caused.
    Unmarked,
    /// The rollback has left rows in a table without transactions (P244).
    RowsRemain,
}

impl ScriptFault {
    /// The faults that a script raises by itself, each with the word in its error.
    const RAISED: [(ScriptFault, &str); 15] = [
        (ScriptFault::OtherDatabase, "handfast_other_database"),
        (ScriptFault::ChangedDatabase, "handfast_changed_database"),
        (ScriptFault::LateLock, "handfast_late_lock"),
        (ScriptFault::ReadOnly, "handfast_read_only"),
        (ScriptFault::NotFlushed, "handfast_not_flushed"),
        (ScriptFault::OtherRole, "handfast_other_role"),
        (ScriptFault::NotDetached, "handfast_not_detached"),
        (ScriptFault::AttachedFile, "handfast_attached_file"),
        (ScriptFault::NoRollback, "handfast_no_rollback"),
        (ScriptFault::NoTransaction, "handfast_no_transaction"),
        (ScriptFault::OwnCommit, "handfast_own_commit"),
        (ScriptFault::Ended, "handfast_ended"),
        (ScriptFault::RolledBack, "handfast_rolled_back"),
        (ScriptFault::Unmarked, "handfast_unmarked"),
        (ScriptFault::RowsRemain, "handfast_rows_remain"),
    ];

    /// The word with which a script raises this fault.
    ///
    /// # Panics If only the database's own errors show it.
    pub fn word(self) -> &'static str {
        let found = ScriptFault::RAISED.into_iter().find(|(fault, _)| *fault == self);
        found.expect("the scripts raise only listed faults").1
    }

    /// Finds the word in an error's message. A value may contain it too, so the caller also checks the code.
    pub fn raised_in(message: &str) -> Option<ScriptFault> {
        ScriptFault::RAISED.into_iter().find(|(_, word)| message.contains(word)).map(|(fault, _)| fault)
    }

    /// The cause and its remedy, for the user.
    pub fn advice(self) -> &'static str {
        match self {
            ScriptFault::OtherDatabase => {
                "the connection is to another database than the registered one, or to a copy of it; connect to that one, \
                 or, if Handfast's tables were dropped, run: handfast resource repair NAME"
            }
            ScriptFault::ChangedDatabase => {
                "the program has changed the connection's database with USE; change it back before the transaction \
                 ends, or declare that database with ?tenants="
            }
            ScriptFault::ReadOnly => {
                "the database is a standby or read-only; connect to its primary, and let the connection write"
            }
            ScriptFault::NotFlushed => {
                "the database can lose commits when the power fails; at MariaDB and MySQL set \
                 innodb_flush_log_at_trx_commit = 1 and sync_binlog = 1, and at SQLite leave PRAGMA synchronous alone"
            }
            ScriptFault::OtherRole => {
                "the server cannot commit the branches of this connection's user; connect as the registered user, or \
                 GRANT this role to that user"
            }
            ScriptFault::NotDetached => "the database cannot commit in two phases; set xa_detach_on_prepare = ON",
            ScriptFault::AttachedFile => "a commit over several files is not atomic; detach the attached database",
            ScriptFault::NoPrivilege => {
                "grant the connection's role INSERT on handfast_outcome and SELECT on handfast_resource"
            }
            ScriptFault::NoRollback => {
                "the connection's user can write to that table, which cannot roll back, as with MyISAM or Aria; run \
                 ALTER TABLE ... ENGINE = InnoDB, or if its rows may repeat, ALTER TABLE ... COMMENT 'needs no rollback'"
            }
            ScriptFault::InTransaction => {
                "the connection is inside a transaction; commit or roll back first, or use within"
            }
            ScriptFault::NoTransaction => "the SQL function must run in an open transaction at the registered database",
            ScriptFault::OwnCommit => {
                "the database has refused a statement that would end the transaction; leave commit and rollback to \
                 Handfast, and at MariaDB and MySQL run DDL outside of it"
            }
            ScriptFault::LateIsolation => {
                "name the isolation level as an option of join, or under within where the transaction begins"
            }
            ScriptFault::LateLock => {
                "at REPEATABLE READ the snapshot begins at the join, so a later LOCK TABLE does not make reads current; \
                 use READ COMMITTED or SERIALIZABLE"
            }
            ScriptFault::OwnLock => {
                "a transaction has the file's write lock until it ends, so its handler must write through the same \
                 connection, and not through another"
            }
            ScriptFault::Ended => {
                "the transaction was ended by the program, its pool or its ORM, by DDL, or by a deadlock that was \
                 caught. Committed rows stay, nothing was sent, and any received messages are dead-lettered; leave \
                 commit and rollback to Handfast"
            }
            ScriptFault::RolledBack => {
                "the database has rolled the transaction back, as after a deadlock that the program has caught; do the \
                 work again"
            }
            ScriptFault::Aborted => {
                "the program has caught an error that had aborted the transaction; to go on after an error, use a \
                 savepoint"
            }
            ScriptFault::MadeReadOnly => {
                "the connection refuses writes, because the program or a deadlock that it has caught has ended the \
                 transaction, or because the program has used READ ONLY"
            }
            ScriptFault::StillRunning => "a statement is still running; fetch all of its rows inside the transaction",
            ScriptFault::RowsRemain => {
                "the transaction has failed after a write to a table that cannot roll back, such as MyISAM or Aria, so \
                 those rows remain; run ALTER TABLE ... ENGINE = InnoDB, and then: handfast queue resume QUEUE"
            }
            ScriptFault::Copy | ScriptFault::Unmarked => "",
        }
    }
}
