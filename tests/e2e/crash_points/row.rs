//! One row of the crash point table: which process crashes where, what happens meanwhile, and the expected outcome.

use std::fmt;

use crate::harness::crash_point;

/// How the transaction commits (see `docs/internals/protocol.md`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitMode {
    Local,
    /// PostgreSQL as last resource.
    Marker,
    /// SQLite as last resource.
    Sqlite,
    /// MariaDB as last resource.
    Mariadb,
    /// PostgreSQL prepares.
    TwoPhase,
    /// A standalone coordinator, one queue manager to receive from and another to send to, and PostgreSQL as last
    /// resource.
    StandaloneMarker,
    /// The same, and PostgreSQL prepares.
    StandaloneTwoPhase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Process {
    /// The application.
    Client,
    /// The coordinating process: the queue manager or the standalone coordinator.
    Coordinator,
    /// With a standalone coordinator, the queue manager that holds the order.
    North,
    /// With a standalone coordinator, the queue manager that receives the shipment.
    South,
}

/// The work of a row's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// An order is received, its row written, a shipment sent.
    Plain,
    /// The client works at the database, delegates to it, and works there again.
    Delegates,
    /// A deferred constraint of the database refuses the row.
    Refused,
    /// A statement fails, and the client commits all the same: the database would answer ROLLBACK (P6).
    StatementFails,
    /// The client or the database is killed after the database has flushed PREPARE or COMMIT, while it waits for a
    /// standby.
    Inside(Victim),
    /// The client gives the order up, and the order's queue allows one attempt.
    GivesUp,
    /// The client does nothing at the second queue manager, which votes read-only.
    SendsNothing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Client,
    Postgres,
}

/// Damage to the log of a crashed process, applied before it restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// The last write, which was never synced, is there in part.
    TornEnd,
    /// The process starts once. Then a byte flips that was synced, and the process must not start until the byte is restored.
    Flip,
    /// The power fails before anybody reads the log. Unsynced writes are lost.
    PowerLost,
    /// The process starts and acts on what it has read back. Then the power fails.
    PowerLostLater,
}

/// An event that happens while a process is suspended at a crash point (`=stop`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meanwhile {
    /// PostgreSQL or MariaDB, depending on the commit mode, crashes and restarts.
    DatabaseCrashes,
    /// The queue manager that has the order is killed and comes back.
    NorthCrashes,
    /// The coordinator is killed, comes back, and ends what it can end.
    CoordinatorCrashes,
    /// The coordinator is killed, and comes back when the client has committed at the database.
    CoordinatorDown,
    /// The coordinator is killed and comes back, and the client's open transaction keeps it out of SQLite.
    CoordinatorWaits,
    /// The coordinator times out waiting for the client and ends the transaction.
    ClientTimesOut,
    /// The transaction's time runs out.
    TimeRunsOut,
    /// The order's time to be received runs out.
    OrderExpires,
    /// An operator purges the queue of the orders.
    QueuePurged,
    /// The sweep for orphaned branches runs more than once.
    SweepsPass,
    /// The coordinator crashes, restarts, ends the transaction, clears the marker rows up to it, and crashes again
    /// before recording that.
    RowsCleared,
    /// The next sync of the log fails; the process ends by itself.
    SyncFails,
    /// Others prepare transactions at PostgreSQL until it takes no more.
    SlotsTaken,
    /// An operator rolls the prepared branch back at PostgreSQL.
    BranchRolledBack,
    /// PostgreSQL comes back as it was before the transaction.
    PostgresRestored,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Committed,
    RolledBack,
    /// Committed, except for the database's branch, which was ended externally. It is reported as heuristic if the
    /// client already had its outcome.
    Heuristic,
    /// The order is a dead letter, and nothing else has happened.
    DeadLetter,
}

#[derive(Debug)]
pub struct Row {
    /// The crash points of the table that it stands for.
    pub numbers: &'static str,
    pub mode: CommitMode,
    pub scenario: Scenario,
    /// Each process that reaches a crash point, with that point. Crashed processes are restarted, except the client.
    pub crashes: &'static [(Process, &'static str)],
    /// Crash points at which the coordinator crashes again, on successive restarts.
    pub again: &'static [&'static str],
    /// The event that happens while the process is suspended.
    pub meanwhile: Option<Meanwhile>,
    /// The crash point that the coordinator reaches during a graceful shutdown after the client has finished.
    pub at_stop: Option<&'static str>,
    pub damage: Option<Damage>,
    /// Whether crashed processes stay down while other work continues for a while.
    pub long_downtime: bool,
    pub outcome: Outcome,
}

impl Row {
    pub const fn new(
        numbers: &'static str,
        mode: CommitMode,
        crashes: &'static [(Process, &'static str)],
        outcome: Outcome,
    ) -> Row {
        let scenario = Scenario::Plain;
        let (meanwhile, at_stop, damage) = (None, None, None);
        Row { numbers, mode, scenario, crashes, again: &[], meanwhile, at_stop, damage, long_downtime: false, outcome }
    }

    pub const fn with(self, scenario: Scenario) -> Row {
        Row { scenario, ..self }
    }

    pub const fn while_stopped(self, meanwhile: Meanwhile) -> Row {
        Row { meanwhile: Some(meanwhile), ..self }
    }

    pub const fn and_again(self, again: &'static [&'static str]) -> Row {
        Row { again, ..self }
    }

    pub const fn at_stop(self, at: &'static str) -> Row {
        Row { at_stop: Some(at), ..self }
    }

    pub const fn damaged(self, damage: Damage) -> Row {
        Row { damage: Some(damage), ..self }
    }

    pub const fn with_long_downtime(self) -> Row {
        Row { long_downtime: true, ..self }
    }

    /// Whether the coordinator is on a disk whose power can be cut.
    pub fn loses_power(&self) -> bool {
        matches!(self.damage, Some(Damage::PowerLost | Damage::PowerLostLater))
    }

    /// Whether the coordinator must time out on a silent client, which takes half a minute.
    pub fn waits_for_client_timeout(&self) -> bool {
        matches!(self.meanwhile, Some(Meanwhile::ClientTimesOut | Meanwhile::RowsCleared))
    }

    pub fn has_own_postgres(&self) -> bool {
        let own =
            [Meanwhile::DatabaseCrashes, Meanwhile::PostgresRestored, Meanwhile::RowsCleared, Meanwhile::SlotsTaken];
        self.mode != CommitMode::Mariadb && self.meanwhile.is_some_and(|meanwhile| own.contains(&meanwhile))
            || matches!(self.scenario, Scenario::Inside(_))
    }

    /// The numbers of the crash points that it stands for.
    pub fn numbers(&self) -> impl Iterator<Item = &'static str> {
        self.numbers.split(", ")
    }

    /// The crash point that this process comes to.
    pub fn at(&self, who: Process) -> Option<&'static str> {
        self.crashes.iter().find(|(victim, _)| *victim == who).map(|(_, at)| *at)
    }

    /// The names of the crash points in it.
    pub fn points(&self) -> impl Iterator<Item = &'static str> {
        let all = self.crashes.iter().map(|(_, at)| *at).chain(self.again.iter().copied()).chain(self.at_stop);
        all.map(crash_point)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}] {:?}", self.numbers, self.mode)?;
        if self.scenario != Scenario::Plain {
            write!(f, ", {:?}", self.scenario)?;
        }
        self.crashes.iter().try_for_each(|(who, at)| write!(f, ", {who:?} {at}"))?;
        self.again.iter().try_for_each(|at| write!(f, ", again {at}"))?;
        self.meanwhile.iter().try_for_each(|meanwhile| write!(f, ", {meanwhile:?}"))?;
        self.damage.iter().try_for_each(|damage| write!(f, ", {damage:?}"))?;
        if self.long_downtime {
            write!(f, ", away for long")?;
        }
        self.at_stop.iter().try_for_each(|at| write!(f, ", at its stop {at}"))
    }
}
