//! The ways in which the main job's transaction commits (design D7, D8).

use handfast_protocol::ResourceKind;

use super::word::{Word, Worded};

/// A way to commit. See docs/protocol.md, "Ways to commit".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    /// Only queues of one queue manager, and no database.
    Local,
    /// A PostgreSQL database decides as last resource.
    MarkerPostgres,
    /// A SQLite file on the server's host decides as last resource.
    MarkerSqlite,
    /// A MariaDB database decides as last resource.
    MarkerMysql,
    /// A PostgreSQL database prepares. The decision and the queues' work are one entry of the log.
    TwoPhase,
    /// With a standalone coordinator: the queue manager is a participant, and a PostgreSQL database decides.
    StandaloneMarker,
    /// With a standalone coordinator: the queue manager and a PostgreSQL database both prepare.
    StandaloneTwoPhase,
}

impl Way {
    pub fn database(self) -> Option<ResourceKind> {
        match self {
            Way::Local => None,
            Way::MarkerPostgres | Way::StandaloneMarker => Some(ResourceKind::PostgresMarker),
            Way::MarkerSqlite => Some(ResourceKind::SqliteMarker),
            Way::MarkerMysql => Some(ResourceKind::MysqlMarker),
            Way::TwoPhase | Way::StandaloneTwoPhase => Some(ResourceKind::PostgresTwoPhase),
        }
    }

    /// Whether the coordinator is a server of its own, with the queue manager as one of its resources.
    pub fn is_standalone(self) -> bool {
        match self {
            Way::StandaloneMarker | Way::StandaloneTwoPhase => true,
            Way::Local | Way::MarkerPostgres | Way::MarkerSqlite | Way::MarkerMysql | Way::TwoPhase => false,
        }
    }
}

impl Worded for Way {
    const WORDS: &'static [Word<Way>] = &[
        ("local", Way::Local),
        ("marker-postgres", Way::MarkerPostgres),
        ("marker-sqlite", Way::MarkerSqlite),
        ("marker-mysql", Way::MarkerMysql),
        ("two-phase", Way::TwoPhase),
        ("standalone-marker", Way::StandaloneMarker),
        ("standalone-two-phase", Way::StandaloneTwoPhase),
    ];
}
