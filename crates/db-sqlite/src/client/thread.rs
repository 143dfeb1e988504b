//! The thread that owns a SQLite connection and runs its blocking calls, one command at a time. When the command
//! channel closes, the thread rolls back any open transaction, and then closes the connection or returns it to the
//! application.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fmt, thread};

use handfast_crash_points::{CrashPoint, reach};
use handfast_db::limits::STATEMENTS_KEPT_MAX;
use handfast_db::sql::ColumnSource;
use handfast_db::{BranchFailure, Decision, Fault, JoinError, JsonRows, NamedFields};
use handfast_protocol::{GlobalId, Resource, marker};
use rusqlite::types::Value;
use rusqlite::{Connection, ErrorCode, InterruptHandle, OpenFlags, OptionalExtension, params_from_iter};
use tokio::sync::{mpsc, oneshot};

use super::{fault, rows};
use crate::column_type::{ColumnType, ColumnTypes};
use crate::file_identity::FileIdentity;
use crate::limits::{SQLITE_BUSY_TIMEOUT, SQLITE_COMMANDS_MAX, SQLITE_COMMIT_ATTEMPTS};
use crate::{codes, own_sql, script};

type Reply<T> = oneshot::Sender<T>;

/// A command for the connection's thread. `Commit` writes the marker row immediately and commits after `go`; without
/// `go`, the transaction stays open. `Run` discards the rows, and counts each statement that succeeds in `finished`.
#[derive(Debug)]
pub enum Command {
    Begin { reply: Reply<rusqlite::Result<()>> },
    Execute { sql: String, params: Vec<Value>, reply: Reply<Result<usize, Refused>> },
    Query { sql: String, params: Vec<Value>, reply: Reply<Result<Rows, Refused>> },
    Run { statements: Arc<[(String, Vec<Value>)]>, finished: Arc<AtomicUsize>, reply: Reply<Result<(), Refused>> },
    Collect { sql: String, params: Vec<Value>, rows: JsonRows, reply: Reply<Result<JsonRows, Refused>> },
    Select { sql: String, reply: Reply<Result<Vec<NamedFields>, Refused>> },
    ColumnTypes { columns: Vec<ColumnSource>, reply: Reply<ColumnTypes> },
    Commit { id: GlobalId, go: oneshot::Receiver<()>, reply: Reply<Decision> },
    Rollback { reply: Reply<rusqlite::Result<()>> },
    Close,
}

#[derive(Debug)]
pub struct Rows {
    pub columns: Arc<[String]>,
    pub rows: Vec<Vec<Value>>,
}

/// A statement that was not carried out.
#[derive(Debug)]
pub struct Refused {
    pub cause: rusqlite::Error,
    /// SQLite can read it with the tables as they are now. They may have changed since it was prepared.
    pub is_readable: bool,
}

/// Ends the statement that its thread is in, from another one.
#[derive(Clone)]
pub struct Interrupt(Arc<InterruptHandle>);

impl Interrupt {
    pub fn interrupt(&self) {
        self.0.interrupt();
    }
}

impl fmt::Debug for Interrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interrupt")
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CheckFailed {
    #[error("a statement ended the database transaction")]
    Ended,
    #[error("the commit would not be durable: synchronous is {found}, {expected} expected")]
    NotDurable { expected: i64, found: i64 },
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
}

/// The origin of the connection.
#[derive(Debug)]
pub enum Source {
    File,
    Lent(Connection, oneshot::Sender<Connection>),
}

/// Starts the thread, and waits until it has the connection and has checked it.
pub async fn start(resource: &Arc<Resource>, source: Source) -> Result<(mpsc::Sender<Command>, Interrupt), JoinError> {
    let (commands, taken) = mpsc::channel(SQLITE_COMMANDS_MAX);
    let (opened, open) = oneshot::channel();
    let name = &resource.name;
    let owned = Arc::clone(resource);
    let run = move || {
        let (connection, lent) = match source {
            Source::File => (open_file(&owned), None),
            Source::Lent(connection, back) => (Ok(connection), Some(back)),
        };
        match connection.and_then(|connection| ready(connection, &owned)) {
            Ok((connection, synchronous)) => {
                // If the caller has gone, the command channel is closed too, and the worker exits immediately.
                drop(opened.send(Ok(Interrupt(Arc::new(connection.get_interrupt_handle())))));
                Worker { resource: owned, connection, synchronous, lent, is_certain: true }.run(taken);
            }
            Err(error) => drop(opened.send(Err(error))),
        }
    };
    let spawned = thread::Builder::new().name(format!("handfast {name}")).spawn(run);
    spawned.map_err(JoinError::Thread)?;
    let interrupt = open.await.unwrap_or_else(|_| Err(JoinError::Broken))?;
    Ok((commands, interrupt))
}

/// Never creates: an empty file in place of a missing one would take the work and lose the decision (P15).
fn open_file(resource: &Resource) -> Result<Connection, JoinError> {
    let path = Path::new(&resource.address);
    if !path.is_absolute() || !path.is_file() {
        return Err(JoinError::NoFile);
    }
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let open = || {
        let connection = Connection::open_with_flags(path, flags)?;
        connection.busy_timeout(SQLITE_BUSY_TIMEOUT)?;
        // Changing the mode can fail if the file is busy or does not support WAL. EXTRA then makes commits durable.
        drop(connection.query_row(own_sql::JOURNAL, [], |_| Ok(())));
        crate::wal_files::share_with_group(&connection);
        // The default depends on how the library was built.
        connection.pragma_update(None, "foreign_keys", true)?;
        Ok(connection)
    };
    open().map_err(database)
}

/// A copy of the file has the same id, but recovery would not find a marker row in it (P3).
fn check_file(connection: &Connection, resource: &Resource) -> Result<(), JoinError> {
    let (path, address) = (connection.path().unwrap_or_default(), &resource.address);
    match (FileIdentity::at(path), FileIdentity::at(address)) {
        (Some(given), Some(registered)) if given != registered => {
            Err(JoinError::Withheld { reason: format!("{path} is a copy of the registered file; open {address}") })
        }
        _ => Ok(()),
    }
}

/// Checks that the connection is to the registered database (P3), has no other database attached and is not in a
/// transaction. Enables a flush at each commit (P13), and returns the `synchronous` value used.
fn ready(connection: Connection, resource: &Resource) -> Result<(Connection, i64), JoinError> {
    if !connection.is_autocommit() {
        return Err(JoinError::TransactionOpen);
    }
    if let Some(schema) = attached(&connection).map_err(database)? {
        return Err(JoinError::Attached { schema });
    }
    check_id(&connection, resource)?;
    check_file(&connection, resource)?;
    let (wanted, found) = make_durable(&connection).map_err(database)?;
    if wanted != found {
        return Err(JoinError::NotDurable { setting: "synchronous", found: found.to_string() });
    }
    connection.set_prepared_statement_cache_capacity(STATEMENTS_KEPT_MAX);
    Ok((connection, wanted))
}

fn attached(connection: &Connection) -> rusqlite::Result<Option<String>> {
    let sql = "SELECT name FROM pragma_database_list WHERE name NOT IN ('main', 'temp') LIMIT 1";
    connection.query_row(sql, [], |row| row.get(0)).optional()
}

fn check_id(connection: &Connection, resource: &Resource) -> Result<(), JoinError> {
    let wrong = |found| JoinError::Wrong { expected: resource.id, found };
    let sql = format!("SELECT resource_id FROM {}", resource.table(marker::RESOURCE_TABLE));
    let found: Option<String> = match connection.query_row(&sql, [], |row| row.get(0)).optional() {
        Ok(found) => found,
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::Unknown) => None, // no such table
        Err(cause) => return Err(database(cause)),
    };
    if found.as_deref() == Some(resource.id.to_string().as_str()) { Ok(()) } else { Err(wrong(found)) }
}

/// FULL flushes the log at each commit in WAL mode; in the other modes only EXTRA flushes the directory as well. Returns the
/// wanted value and the actual one.
fn make_durable(connection: &Connection) -> rusqlite::Result<(i64, i64)> {
    const FULL: i64 = 2;
    const EXTRA: i64 = 3;
    connection.busy_timeout(SQLITE_BUSY_TIMEOUT)?;
    let mode: String = connection.pragma_query_value(None, "journal_mode", |row| row.get(0))?;
    let (wanted, set) = match mode.eq_ignore_ascii_case("wal") {
        true => (FULL, own_sql::FLUSHED_IN_WAL),
        false => (EXTRA, own_sql::FLUSHED_ELSEWHERE),
    };
    connection.execute_batch(set)?;
    connection.execute_batch(&script::THROUGH_CACHES.join("; "))?;
    Ok((wanted, synchronous(connection)?))
}

fn synchronous(connection: &Connection) -> rusqlite::Result<i64> {
    connection.pragma_query_value(None, "synchronous", |row| row.get(0))
}

fn database(cause: rusqlite::Error) -> JoinError {
    JoinError::Database(cause.into())
}

struct Worker {
    resource: Arc<Resource>,
    connection: Connection,
    /// The `synchronous` setting that makes commits durable.
    synchronous: i64,
    lent: Option<oneshot::Sender<Connection>>,
    /// No commit on it is in doubt: it may go back (P21).
    is_certain: bool,
}

impl Worker {
    /// If a caller no longer waits for a reply, it has cancelled. The rollback follows when the channel is closed.
    fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        while let Some(command) = commands.blocking_recv() {
            match command {
                Command::Begin { reply } => drop(reply.send(self.connection.execute_batch(script::BEGIN))),
                Command::Execute { sql, params, reply } => drop(reply.send(self.execute(&sql, params))),
                Command::Query { sql, params, reply } => drop(reply.send(self.query(&sql, params))),
                Command::Run { statements, finished, reply } => {
                    // An interrupt between two statements has no effect, so a cancellation is checked here.
                    let done = statements.iter().take_while(|_| !reply.is_closed()).try_for_each(|(sql, params)| {
                        self.discard_rows(sql, params).map_err(|cause| self.refused(sql, cause))?;
                        finished.fetch_add(1, Ordering::Relaxed);
                        Ok(())
                    });
                    drop(statements);
                    drop(reply.send(done));
                }
                Command::Collect { sql, params, rows, reply } => {
                    let collected = rows::collect(&self.connection, &sql, params, rows);
                    drop(reply.send(collected.map_err(|cause| self.refused(&sql, cause))));
                }
                Command::Select { sql, reply } => {
                    drop(reply.send(rows::select(&self.connection, &sql).map_err(|cause| self.refused(&sql, cause))));
                }
                Command::ColumnTypes { columns, reply } => {
                    let types: Vec<_> =
                        columns.iter().map(|column| ColumnType::look_up(&self.connection, column)).collect();
                    drop(reply.send(columns.into_iter().zip(types).collect()));
                }
                Command::Commit { id, go, reply } => {
                    let marked = self.mark(id);
                    if go.blocking_recv().is_err() {
                        continue;
                    }
                    let decision = marked.map_or_else(|decision| decision, |()| self.commit());
                    self.is_certain = !matches!(decision, Decision::Uncertain { .. });
                    drop(reply.send(decision));
                }
                Command::Rollback { reply } => drop(reply.send(self.roll_back())),
                Command::Close => break,
            }
        }
        let rolled_back = self.roll_back().is_ok();
        if let Some(back) = self.lent
            && rolled_back
            && self.is_certain
        {
            drop(back.send(self.connection));
        }
    }

    fn execute(&self, sql: &str, params: Vec<Value>) -> Result<usize, Refused> {
        let done = self.connection.prepare_cached(sql).and_then(|mut read| read.execute(params_from_iter(params)));
        done.map_err(|cause| self.refused(sql, cause))
    }

    fn query(&self, sql: &str, params: Vec<Value>) -> Result<Rows, Refused> {
        self.rows(sql, params).map_err(|cause| self.refused(sql, cause))
    }

    fn discard_rows(&self, sql: &str, params: &[Value]) -> rusqlite::Result<()> {
        let mut statement = self.connection.prepare_cached(sql)?;
        let mut rows = statement.query(params_from_iter(params))?;
        while rows.next()?.is_some() {}
        Ok(())
    }

    /// The declared type of a query's first column. The query is not run.
    fn refused(&self, sql: &str, cause: rusqlite::Error) -> Refused {
        Refused { cause, is_readable: self.connection.prepare(sql).is_ok() }
    }

    fn rows(&self, sql: &str, params: Vec<Value>) -> rusqlite::Result<Rows> {
        let mut statement = self.connection.prepare_cached(sql)?;
        let columns: Arc<[String]> = statement.column_names().map(str::to_owned).collect();
        let width = columns.len();
        let read = |row: &rusqlite::Row<'_>| (0..width).map(|index| row.get(index)).collect();
        let rows =
            statement.query_map(params_from_iter(params), read)?.collect::<rusqlite::Result<Vec<Vec<Value>>>>()?;
        Ok(Rows { columns, rows })
    }

    fn check(&self) -> Result<(), CheckFailed> {
        if self.connection.is_autocommit() {
            return Err(CheckFailed::Ended);
        }
        let found = synchronous(&self.connection)?;
        if found != self.synchronous {
            return Err(CheckFailed::NotDurable { expected: self.synchronous, found });
        }
        Ok(())
    }

    /// Writes the marker row, as the last statement. If that fails, the failure is the decision.
    fn mark(&self, id: GlobalId) -> Result<(), Decision> {
        if let Err(error) = self.check() {
            return Err(self.undecided(error.to_string(), Fault::World));
        }
        let inserted = self
            .connection
            .prepare_cached(own_sql::MARK)
            .and_then(|mut statement| statement.execute([id.to_bytes().as_slice()]));
        match inserted {
            Ok(_) => Ok(()),
            Err(error) if is_fence(&error) => match self.roll_back() {
                Ok(()) => Err(Decision::Fenced),
                Err(error) => Err(Decision::Uncertain { error: Some(error.to_string()) }),
            },
            // Handfast writes the marker row, so its failure never counts against the message.
            Err(error) => Err(self.undecided(error.to_string(), Fault::World)),
        }
    }

    /// Commits. Success is the decision. SQLite reports when it did not commit, and `is_autocommit` tells whether the transaction
    /// is still open. Only the effect of a failed write to the disk is uncertain.
    fn commit(&self) -> Decision {
        reach(CrashPoint::ClientInserted);
        match self.commit_patiently() {
            Ok(()) => Decision::Committed,
            Err(error) => self.undecided(error.to_string(), fault::of_sqlite(&error, true)),
        }
    }

    /// The decision after a failure. A transaction that is still open has not committed, and is rolled back. If that fails, too,
    /// the outcome is uncertain.
    fn undecided(&self, error: String, fault: Fault) -> Decision {
        if self.connection.is_autocommit() || self.roll_back().is_err() {
            return Decision::Uncertain { error: Some(error) };
        }
        Decision::RolledBack(BranchFailure::of_commit(&self.resource, error, fault))
    }

    /// Commits, and tries again after BUSY. BUSY leaves the transaction open and whole, and is never read as an outcome (P15).
    fn commit_patiently(&self) -> rusqlite::Result<()> {
        let mut attempt = 1;
        loop {
            match self.connection.execute_batch("COMMIT") {
                Err(error)
                    if is_busy(&error) && !self.connection.is_autocommit() && attempt < SQLITE_COMMIT_ATTEMPTS =>
                {
                    attempt += 1;
                    // SQLite has waited its timeout already, unless it saw a deadlock.
                    thread::sleep(Duration::from_millis(10));
                }
                result => return result,
            }
        }
    }

    fn roll_back(&self) -> rusqlite::Result<()> {
        if self.connection.is_autocommit() { Ok(()) } else { self.connection.execute_batch("ROLLBACK") }
    }
}

fn is_busy(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy)
}

/// Whether the opposite row is there. No other key can clash in that INSERT.
fn is_fence(error: &rusqlite::Error) -> bool {
    let code = error.sqlite_error().map(|error| error.extended_code);
    code.is_some_and(|code| codes::FENCED.contains(&code))
}
