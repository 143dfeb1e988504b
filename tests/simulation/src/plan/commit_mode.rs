//! The commit modes that a scenario can use (D7, D8).

use handfast_protocol::ResourceKind;

use super::keyword::keywords;

keywords! {
    /// A commit mode; see docs/concepts/commit-modes.md.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub enum CommitMode {
        /// Only queues of one queue manager, and no database.
        Local = "local",
        /// A PostgreSQL database decides as last resource.
        MarkerPostgres = "marker-postgres",
        /// A SQLite file on the server's host decides as last resource.
        MarkerSqlite = "marker-sqlite",
        /// A MariaDB database decides as last resource.
        MarkerMysql = "marker-mysql",
        /// A PostgreSQL database prepares. The decision and the queues' work are one entry of the log.
        TwoPhase = "two-phase",
        /// With a standalone coordinator: the queue manager is a participant, and a PostgreSQL database decides.
        StandaloneMarker = "standalone-marker",
        /// With a standalone coordinator: the queue manager and a PostgreSQL database both prepare.
        StandaloneTwoPhase = "standalone-two-phase",
    }
}

impl CommitMode {
    pub fn database(self) -> Option<ResourceKind> {
        match self {
            CommitMode::Local => None,
            CommitMode::MarkerPostgres | CommitMode::StandaloneMarker => Some(ResourceKind::PostgresMarker),
            CommitMode::MarkerSqlite => Some(ResourceKind::SqliteMarker),
            CommitMode::MarkerMysql => Some(ResourceKind::MysqlMarker),
            CommitMode::TwoPhase | CommitMode::StandaloneTwoPhase => Some(ResourceKind::PostgresTwoPhase),
        }
    }

    /// Whether the coordinator is a server of its own, with the queue manager as one of its resources.
    pub fn is_standalone(self) -> bool {
        match self {
            CommitMode::StandaloneMarker | CommitMode::StandaloneTwoPhase => true,
            CommitMode::Local
            | CommitMode::MarkerPostgres
            | CommitMode::MarkerSqlite
            | CommitMode::MarkerMysql
            | CommitMode::TwoPhase => false,
        }
    }
}
