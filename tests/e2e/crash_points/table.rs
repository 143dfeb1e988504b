//! The rows to test. Their numbers refer to the tables in `docs/internals/crash-points.md`.

use crate::crash_points::row::CommitMode::{
    Local, Mariadb, Marker, Sqlite, StandaloneMarker, StandaloneTwoPhase, TwoPhase,
};
use crate::crash_points::row::Damage::{Flip, PowerLost, PowerLostLater, TornEnd};
use crate::crash_points::row::Meanwhile::{
    BranchRolledBack, ClientTimesOut, CoordinatorCrashes, CoordinatorDown, CoordinatorWaits, DatabaseCrashes,
    NorthCrashes, OrderExpires, PostgresRestored, QueuePurged, RowsCleared, SlotsTaken, SweepsPass, SyncFails,
    TimeRunsOut,
};
use crate::crash_points::row::Outcome::{Committed, DeadLetter, Heuristic, RolledBack};
use crate::crash_points::row::Process::{Client, Coordinator, North, South};
use crate::crash_points::row::Row;
use crate::crash_points::row::Scenario::{Delegates, GivesUp, Inside, Refused, SendsNothing, StatementFails};
use crate::crash_points::row::Victim;

pub const TABLE: &[Row] = &[
    // One entry holds the decision and the work.
    Row::new("1", Local, &[(Client, "client-begun=stop")], RolledBack).while_stopped(CoordinatorCrashes),
    Row::new("3", Local, &[(Client, "client-worked")], RolledBack),
    Row::new("4", Local, &[(Coordinator, "proposing/commit")], RolledBack),
    Row::new("5", Local, &[(Coordinator, "log-writing/commit")], RolledBack),
    Row::new("5", Local, &[(Coordinator, "log-written/commit")], Committed),
    Row::new("20", Local, &[(Coordinator, "log-synced/commit")], Committed),
    Row::new("18", Local, &[(Coordinator, "log-written/commit")], RolledBack).damaged(TornEnd),
    // A server that reads unsynced entries back makes them durable before it acts on them.
    Row::new("5", Local, &[(Coordinator, "log-written/commit")], RolledBack).damaged(PowerLost),
    Row::new("51", Local, &[(Coordinator, "log-written/commit")], Committed).damaged(PowerLostLater),
    // A sync that fails under `strace` leaves what was written, so that it is read back.
    Row::new("19, 43, 52", Local, &[(Coordinator, "log-written/commit=stop")], Committed).while_stopped(SyncFails),
    Row::new("27, 43", Local, &[(Coordinator, "applying/commit")], Committed),
    Row::new("27, 43", Local, &[(Coordinator, "applied/commit")], Committed),
    Row::new("28, 43", Local, &[(Coordinator, "told/commit")], Committed),
    Row::new("28, 43", Local, &[(Client, "client-ended")], Committed),
    Row::new("34", Local, &[], Committed).at_stop("flushing"),
    Row::new("34", Local, &[], Committed).at_stop("flushed"),
    Row::new("34", Local, &[], Committed).at_stop("marked"),
    // An order that is given up moves to the dead letters with its count.
    Row::new("42", Local, &[(Coordinator, "proposing/return")], RolledBack).with(GivesUp),
    Row::new("42", Local, &[(Coordinator, "log-written/return")], DeadLetter).with(GivesUp),
    Row::new("42", Local, &[(Coordinator, "applied/return")], DeadLetter).with(GivesUp),
    // A database prepares; the decision and the queues' work are one entry.
    Row::new("3", TwoPhase, &[(Client, "client-worked")], RolledBack),
    Row::new("15", TwoPhase, &[(Client, "client-prepared")], RolledBack),
    Row::new("15", TwoPhase, &[(Client, "client-prepared=stop")], RolledBack).while_stopped(CoordinatorCrashes),
    Row::new("12", TwoPhase, &[(Client, "client-worked=stop")], RolledBack).while_stopped(DatabaseCrashes),
    Row::new("11", TwoPhase, &[], RolledBack).with(Refused),
    Row::new("11", TwoPhase, &[], RolledBack).with(StatementFails),
    Row::new("11", TwoPhase, &[(Client, "client-worked=stop")], RolledBack).while_stopped(SlotsTaken),
    Row::new("13", TwoPhase, &[], RolledBack).with(Inside(Victim::Postgres)),
    Row::new("14", TwoPhase, &[], RolledBack).with(Inside(Victim::Client)),
    Row::new("13", TwoPhase, &[(Client, "client-prepared=stop")], Committed).while_stopped(DatabaseCrashes),
    Row::new("16", TwoPhase, &[(Coordinator, "proposing/decide")], RolledBack),
    Row::new("17", TwoPhase, &[(Coordinator, "log-writing/decide")], RolledBack),
    Row::new("17", TwoPhase, &[(Coordinator, "log-written/decide")], Committed),
    Row::new("18", TwoPhase, &[(Coordinator, "log-written/decide")], RolledBack).damaged(TornEnd),
    Row::new("17", TwoPhase, &[(Coordinator, "log-written/decide")], RolledBack).damaged(PowerLost),
    Row::new("51", TwoPhase, &[(Coordinator, "log-written/decide")], Committed).damaged(PowerLostLater),
    Row::new("19, 52", TwoPhase, &[(Coordinator, "log-written/decide=stop")], Committed).while_stopped(SyncFails),
    Row::new("20", TwoPhase, &[(Coordinator, "log-synced/decide")], Committed),
    Row::new("49", TwoPhase, &[(Coordinator, "log-synced/decide")], Committed).damaged(Flip),
    Row::new("20", TwoPhase, &[(Coordinator, "applying/decide")], Committed),
    Row::new("20", TwoPhase, &[(Coordinator, "applied/decide")], Committed),
    Row::new("21", TwoPhase, &[(Coordinator, "told/decide")], Committed),
    Row::new("22", TwoPhase, &[(Coordinator, "asking/commit")], Committed),
    Row::new("29", TwoPhase, &[(Coordinator, "asking/commit=stop")], Committed).while_stopped(DatabaseCrashes),
    Row::new("30", TwoPhase, &[(Coordinator, "asked/commit")], Committed),
    Row::new("30", TwoPhase, &[(Coordinator, "asked/commit=stop")], Committed).while_stopped(DatabaseCrashes),
    Row::new("31", TwoPhase, &[(Coordinator, "proposing/acknowledge")], Committed),
    Row::new("32", TwoPhase, &[(Coordinator, "log-written/acknowledge")], Committed),
    Row::new("32", TwoPhase, &[(Coordinator, "told/acknowledge")], Committed),
    Row::new("15, 35", TwoPhase, &[(Client, "client-prepared"), (Coordinator, "asking/rollback")], RolledBack),
    Row::new("15, 35", TwoPhase, &[(Client, "client-prepared"), (Coordinator, "asked/rollback")], RolledBack),
    Row::new("35, 48", TwoPhase, &[(Coordinator, "log-synced/decide")], Committed).and_again(&[
        "log-recovered",
        "store-opened",
        "proposing/begin-epoch",
        "log-written/begin-epoch",
        "applied/begin-epoch",
        "serving",
    ]),
    Row::new("36", TwoPhase, &[(Client, "client-prepared=stop")], Committed).while_stopped(SweepsPass),
    Row::new("37", TwoPhase, &[(Coordinator, "asking/commit=stop")], Heuristic).while_stopped(BranchRolledBack),
    Row::new("40", TwoPhase, &[(Coordinator, "asking/commit=stop")], Heuristic).while_stopped(PostgresRestored),
    Row::new("41", TwoPhase, &[(Coordinator, "proposing/decide=stop")], Committed).while_stopped(OrderExpires),
    Row::new("41", TwoPhase, &[(Client, "client-prepared=stop")], Committed).while_stopped(QueuePurged),
    // A transaction whose time runs out is rolled back, unless it is decided.
    Row::new("45", TwoPhase, &[(Coordinator, "proposing/decide=stop")], Committed).while_stopped(TimeRunsOut),
    Row::new("45", StandaloneTwoPhase, &[(Coordinator, "asking/prepare=stop")], RolledBack).while_stopped(TimeRunsOut),
    // The last resource decides.
    Row::new("M1", Marker, &[(Client, "client-prepared")], RolledBack),
    Row::new("M2", Marker, &[(Coordinator, "proposing/delegate")], RolledBack),
    Row::new("M3", Marker, &[(Coordinator, "log-written/delegate")], RolledBack),
    Row::new("M3", Marker, &[(Coordinator, "applied/delegate")], RolledBack),
    // If `go` does not reach the client, the case is that of the row above.
    Row::new("M4", Marker, &[(Client, "client-go=stop")], Committed).while_stopped(CoordinatorDown),
    Row::new("M5", Marker, &[(Client, "client-go")], RolledBack),
    Row::new("M5", Marker, &[(Client, "client-go"), (Coordinator, "asking/fence")], RolledBack),
    Row::new("M5", Marker, &[(Client, "client-go"), (Coordinator, "asked/fence")], RolledBack),
    Row::new("M6", Marker, &[(Client, "client-go=stop")], RolledBack).while_stopped(ClientTimesOut),
    Row::new("M6", Marker, &[(Client, "client-go=stop")], RolledBack).while_stopped(CoordinatorCrashes),
    Row::new("M5", Marker, &[(Client, "client-worked#2")], RolledBack).with(Delegates),
    Row::new("M6", Marker, &[(Client, "client-worked#2=stop")], RolledBack)
        .with(Delegates)
        .while_stopped(ClientTimesOut),
    Row::new("M6", Marker, &[(Client, "client-worked#2=stop")], RolledBack)
        .with(Delegates)
        .while_stopped(CoordinatorCrashes),
    Row::new("M8", Marker, &[(Client, "client-decided#2")], Committed).with(Delegates),
    Row::new("M7", Marker, &[(Client, "client-go=stop")], RolledBack).while_stopped(DatabaseCrashes),
    Row::new("M8", Marker, &[(Client, "client-decided")], Committed),
    Row::new("M8", Marker, &[(Client, "client-decided"), (Coordinator, "asking/fence")], Committed),
    Row::new("M8", Marker, &[(Client, "client-decided"), (Coordinator, "asked/fence")], Committed),
    Row::new("M8", Marker, &[(Client, "client-decided=stop")], Committed).while_stopped(CoordinatorCrashes),
    Row::new("M9", Marker, &[(Client, "client-decided=stop")], Committed).while_stopped(DatabaseCrashes),
    Row::new("M12", Marker, &[], RolledBack).with(Refused),
    Row::new("M12", Marker, &[], RolledBack).with(StatementFails),
    Row::new("M12", StandaloneMarker, &[], RolledBack).with(Refused),
    Row::new("M13", Marker, &[], Committed).with(Inside(Victim::Postgres)),
    Row::new("M16", Marker, &[], Committed).with(Inside(Victim::Client)),
    Row::new("M14", Marker, &[(Client, "client-go=stop")], RolledBack).while_stopped(RowsCleared),
    Row::new("M14", Marker, &[(Client, "client-decided=stop")], Committed).while_stopped(RowsCleared),
    Row::new("M10", Marker, &[(Coordinator, "proposing/conclude")], Committed),
    Row::new("M10", Marker, &[(Coordinator, "log-written/conclude")], Committed),
    Row::new("M11", Marker, &[(Coordinator, "told/conclude")], Committed),
    Row::new("M5", Sqlite, &[(Client, "client-go")], RolledBack),
    Row::new("M17", Sqlite, &[(Client, "client-inserted")], RolledBack),
    Row::new("M17", Sqlite, &[(Client, "client-inserted=stop")], Committed).while_stopped(CoordinatorWaits),
    Row::new("M8", Sqlite, &[(Client, "client-decided")], Committed),
    Row::new("M3", Sqlite, &[(Coordinator, "log-written/delegate")], RolledBack),
    Row::new("M10", Sqlite, &[(Coordinator, "proposing/conclude")], Committed),
    Row::new("M1", Mariadb, &[(Client, "client-prepared")], RolledBack),
    Row::new("M3", Mariadb, &[(Coordinator, "log-written/delegate")], RolledBack),
    Row::new("M4", Mariadb, &[(Client, "client-go=stop")], Committed).while_stopped(CoordinatorDown),
    Row::new("M5", Mariadb, &[(Client, "client-go"), (Coordinator, "asked/fence")], RolledBack),
    Row::new("M6", Mariadb, &[(Client, "client-go=stop")], RolledBack).while_stopped(CoordinatorCrashes),
    Row::new("M7", Mariadb, &[(Client, "client-go=stop")], RolledBack).while_stopped(DatabaseCrashes),
    Row::new("M8", Mariadb, &[(Client, "client-decided"), (Coordinator, "asking/fence")], Committed),
    Row::new("M9", Mariadb, &[(Client, "client-decided=stop")], Committed).while_stopped(DatabaseCrashes),
    Row::new("M10", Mariadb, &[(Coordinator, "proposing/conclude")], Committed),
    Row::new("M12", Mariadb, &[], RolledBack).with(StatementFails),
    // A standalone coordinator, and two queue managers that prepare.
    Row::new("2", StandaloneTwoPhase, &[(Client, "client-worked")], RolledBack),
    Row::new("15", StandaloneTwoPhase, &[(Coordinator, "asking/prepare")], RolledBack),
    Row::new("15", StandaloneTwoPhase, &[(Coordinator, "asked/prepare")], RolledBack),
    Row::new("16", StandaloneTwoPhase, &[(Coordinator, "proposing/decide")], RolledBack),
    Row::new("17", StandaloneTwoPhase, &[(Coordinator, "log-written/decide")], Committed),
    Row::new("51", StandaloneTwoPhase, &[(Coordinator, "log-written/decide")], Committed).damaged(PowerLostLater),
    Row::new("20", StandaloneTwoPhase, &[(Coordinator, "applied/decide")], Committed),
    Row::new("38", StandaloneTwoPhase, &[(Coordinator, "applied/decide")], Committed).with_long_downtime(),
    Row::new("41", StandaloneTwoPhase, &[(Coordinator, "proposing/decide=stop")], Committed).while_stopped(QueuePurged),
    Row::new("44", StandaloneTwoPhase, &[(Coordinator, "applied/decide")], Committed).with(SendsNothing),
    Row::new("44", StandaloneTwoPhase, &[(Coordinator, "asked/prepare#2")], RolledBack).with(SendsNothing),
    Row::new("33", StandaloneTwoPhase, &[], Committed).at_stop("flushing"),
    Row::new("33", StandaloneTwoPhase, &[], Committed).at_stop("flushed"),
    Row::new("33", StandaloneTwoPhase, &[], Committed).at_stop("marked"),
    Row::new("22", StandaloneTwoPhase, &[(Coordinator, "asking/commit#2")], Committed),
    Row::new("23, 28", StandaloneTwoPhase, &[(Coordinator, "asked/commit")], Committed),
    Row::new("31", StandaloneTwoPhase, &[(Coordinator, "proposing/acknowledge")], Committed),
    Row::new("4", StandaloneTwoPhase, &[(North, "proposing/prepare")], RolledBack),
    Row::new("5", StandaloneTwoPhase, &[(South, "log-writing/prepare")], RolledBack),
    Row::new("6", StandaloneTwoPhase, &[(North, "log-written/prepare")], RolledBack).damaged(TornEnd),
    // The branch is prepared, and its vote is lost. The coordinator takes that for a refusal.
    Row::new("49", StandaloneTwoPhase, &[(North, "log-synced/prepare")], RolledBack).damaged(Flip),
    Row::new("5", StandaloneTwoPhase, &[(North, "log-written/prepare")], RolledBack),
    Row::new("7", StandaloneTwoPhase, &[(North, "log-written/prepare=stop")], RolledBack).while_stopped(SyncFails),
    Row::new("8, 10", StandaloneTwoPhase, &[(South, "log-synced/prepare")], RolledBack),
    // The vote has arrived, so the queue manager's crash changes nothing.
    Row::new("10", StandaloneTwoPhase, &[(Coordinator, "asked/prepare#2=stop")], Committed).while_stopped(NorthCrashes),
    Row::new("24", StandaloneTwoPhase, &[(North, "proposing/commit-prepared")], Committed),
    Row::new("25", StandaloneTwoPhase, &[(South, "log-written/commit-prepared")], Committed),
    Row::new("27", StandaloneTwoPhase, &[(North, "applied/commit-prepared")], Committed),
    Row::new("28", StandaloneTwoPhase, &[(South, "told/commit-prepared")], Committed),
    Row::new(
        "39",
        StandaloneTwoPhase,
        &[(Coordinator, "applied/decide"), (North, "applying/commit-prepared")],
        Committed,
    ),
    Row::new("M5", StandaloneMarker, &[(Client, "client-go")], RolledBack),
    Row::new("M8", StandaloneMarker, &[(Client, "client-decided")], Committed),
    Row::new("M3", StandaloneMarker, &[(Coordinator, "log-written/delegate")], RolledBack),
    Row::new("M10", StandaloneMarker, &[(Coordinator, "proposing/conclude")], Committed),
    Row::new("24", StandaloneMarker, &[(South, "proposing/commit-prepared")], Committed),
];

/// Crash points that other tests bring real processes to: the file, and the test in it.
pub const ELSEWHERE: &[(&str, &str, &str)] = &[
    ("9", "tests/e2e/cli/messages.rs", "p18_a_full_disk_rejects_sends_but_allows_receives"),
    ("50", "tests/e2e/cli/messages.rs", "p18_receiving_frees_space_on_a_full_disk"),
    ("47", "tests/e2e/cli/serve.rs", "the_directory_is_private_and_one_process_has_it"),
    ("M15", "tests/e2e/coordinator/copies.rs", "p3_a_second_coordinator_on_a_copied_directory_is_refused"),
];

/// Crash points that real processes cannot be brought to, and why.
pub const SIMULATED: &[(&str, &str)] = &[
    ("26", "an implementation bug: the mutants inject it, and no shipped binary can reach it"),
    ("46", "a single member has no successor as leader; the simulation and the model end leaderships at each step"),
];
