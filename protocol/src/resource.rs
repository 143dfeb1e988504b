//! Resources: the databases and services that take part in transactions alongside the queues.

use std::fmt;
use std::str::FromStr;

use uuid::Uuid;

use crate::{Bqual, GlobalId, Xid};

/// The registered name of a resource: 1 to 48 characters from `a-z 0-9 - _`. The name is also the branch qualifier of
/// the resource's branches.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceName(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("resource name {0:?} is not 1 to 48 of the characters a-z 0-9 - _")]
pub struct ResourceNameError(pub String);

impl ResourceName {
    pub fn new(name: impl Into<String>) -> Result<ResourceName, ResourceNameError> {
        let name = name.into();
        let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_';
        if !(1..=48).contains(&name.len()) || !name.chars().all(allowed) {
            return Err(ResourceNameError(name));
        }
        Ok(ResourceName(name))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The branch qualifier of this resource's branches.
    pub fn bqual(&self) -> Bqual {
        Bqual::new(self.0.clone().into_bytes()).expect("48 bytes are below the limit of 64")
    }
}

impl fmt::Display for ResourceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The type of a resource and the commit mode that it uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    /// PostgreSQL as the last resource. Its local commit, which includes a marker row, decides the transaction.
    PostgresMarker,
    /// PostgreSQL with two-phase commit (`PREPARE TRANSACTION`).
    PostgresTwoPhase,
    /// SQLite as the last resource.
    SqliteMarker,
    /// MariaDB or MySQL as the last resource.
    MysqlMarker,
    /// An application that implements the `ResourceManager` gRPC service.
    Service,
    /// MySQL with two-phase commit (`XA PREPARE`).
    MysqlTwoPhase,
    /// A service that the coordinator prepares and commits over HTTP.
    Participant,
    /// A database behind an ODBC data source, as the last resource.
    OdbcMarker,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a resource kind")]
pub struct UnknownKind(pub String);

impl ResourceKind {
    pub const ALL: [ResourceKind; 8] = [
        ResourceKind::PostgresMarker,
        ResourceKind::PostgresTwoPhase,
        ResourceKind::SqliteMarker,
        ResourceKind::MysqlMarker,
        ResourceKind::Service,
        ResourceKind::MysqlTwoPhase,
        ResourceKind::Participant,
        ResourceKind::OdbcMarker,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            ResourceKind::PostgresMarker => "postgres-marker",
            ResourceKind::PostgresTwoPhase => "postgres-two-phase",
            ResourceKind::SqliteMarker => "sqlite-marker",
            ResourceKind::MysqlMarker => "mysql-marker",
            ResourceKind::Service => "service",
            ResourceKind::MysqlTwoPhase => "mysql-two-phase",
            ResourceKind::Participant => "participant",
            ResourceKind::OdbcMarker => "odbc-marker",
        }
    }

    /// Returns whether the resource's local commit decides the transaction.
    pub fn is_last_resource(self) -> bool {
        match self {
            ResourceKind::PostgresMarker
            | ResourceKind::SqliteMarker
            | ResourceKind::MysqlMarker
            | ResourceKind::OdbcMarker => true,
            ResourceKind::PostgresTwoPhase
            | ResourceKind::MysqlTwoPhase
            | ResourceKind::Service
            | ResourceKind::Participant => false,
        }
    }

    /// Returns whether the resource has marker rows, and the client prepares or commits its branch. The coordinator
    /// prepares all other resources.
    pub fn is_database(self) -> bool {
        !matches!(self, ResourceKind::Service | ResourceKind::Participant)
    }
}

impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for ResourceKind {
    type Err = UnknownKind;

    fn from_str(text: &str) -> Result<ResourceKind, UnknownKind> {
        let found = ResourceKind::ALL.into_iter().find(|kind| kind.as_str() == text);
        found.ok_or_else(|| UnknownKind(text.to_owned()))
    }
}

/// The registration of a resource. It contains no credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resource {
    pub name: ResourceName,
    pub kind: ResourceKind,
    /// A URL without a password, or the absolute path of a SQLite file on the server's host.
    pub address: String,
    /// A random id that is generated at registration and stored in the resource.
    pub id: Uuid,
    /// The schema that contains the marker tables, quoted for SQL. Empty for SQLite and services. For ODBC, a TOML
    /// text with the schema, the dialect, and what the qualification has found.
    pub schema: String,
    /// Whether clients up to 0.1.4 enforce foreign keys in a SQLite database. Later ones always do.
    pub foreign_keys: bool,
    pub passwords: PasswordPolicy,
}

/// Where a resource's password may be sent, from the weakest policy to the strictest. An address keeps the policy of
/// the feature level at which it was registered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PasswordPolicy {
    /// Feature level 1: to any address.
    Unbound,
    /// From feature level 2: only to the address for which it was configured (S13).
    Bound,
    /// From feature level 34: like `Bound`, and as cleartext only to a local or verified host (S47).
    Verified,
}

impl PasswordPolicy {
    /// Whether S13 applies.
    pub fn is_bound(self) -> bool {
        self >= PasswordPolicy::Bound
    }
}

impl Resource {
    /// Returns the qualified SQL name of a Handfast table in this resource.
    pub fn table(&self, name: &str) -> String {
        if self.schema.is_empty() { name.to_owned() } else { format!("{}.{name}", self.schema) }
    }
}

/// What the server needs for the SQL that checks the default database of a connection to MariaDB or MySQL.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefaultDatabaseCheck {
    pub id: crate::GlobalId,
    pub resource: Resource,
}

/// The names of the tables that Handfast creates in a database, and the values stored in them. The tables are in the
/// resource's [`schema`](Resource::schema).
pub mod marker {
    /// The marker rows, `(gtrid, outcome, asked, decided_at)`. Each row decides one transaction, identified by its
    /// 40-byte gtrid.
    pub const OUTCOME_TABLE: &str = "handfast_outcome";
    /// A single row with the database's random id, which is verified on every connection.
    pub const RESOURCE_TABLE: &str = "handfast_resource";
    /// The last attached coordinator, `(coordinator, incarnation, epoch)`, which is verified and updated at every
    /// start.
    pub const COORDINATOR_TABLE: &str = "handfast_coordinator";
    pub const COMMITTED: &str = "committed";
    pub const ROLLED_BACK: &str = "rolled_back";
    /// The error of the probe of `within` at a copy. The transaction's sequence number follows it.
    pub const COPY_ERROR: &str = "this is a copy of the database that the Handfast server uses, in transaction ";

    /// What a client has set in the application's transaction as soon as `within` was called. The client chooses both
    /// values. PostgreSQL's anchor is a cursor that is named by `slot`, and that of other databases is a row.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Anchor {
        pub slot: u32,
        pub token: u128,
    }

    impl Anchor {
        /// The key of the row with this token. No coordinator has the nil id, so it is no transaction's.
        pub fn row(token: u128) -> crate::GlobalId {
            let (coordinator, incarnation) = (crate::CoordinatorId(uuid::Uuid::nil()), crate::Incarnation(0));
            crate::GlobalId { coordinator, incarnation, epoch: (token >> 64) as u64, sequence: token as u64 }
        }
    }

    /// The key of the row which records that the closing SQL has not found the marker of `id` (P129). The inverted id
    /// of the coordinator is no valid UUID, so the key is outside of every range that is deleted or verified.
    pub fn absence_row(id: crate::GlobalId) -> crate::GlobalId {
        crate::GlobalId { coordinator: crate::CoordinatorId(uuid::Uuid::from_u128(!id.coordinator.0.as_u128())), ..id }
    }

    /// The highest number of a send row. A transaction has room for fewer sends.
    pub const SEND_ROWS_MAX: u32 = 1_000_000;

    /// The key of a send row (P250). It begins like no coordinator's id, and has the order of the transactions.
    pub fn send_row(id: crate::GlobalId, number: u32) -> crate::GlobalId {
        crate::GlobalId {
            coordinator: crate::CoordinatorId(uuid::Uuid::from_u64_pair(1, id.incarnation.0)),
            incarnation: crate::Incarnation(id.epoch),
            epoch: id.sequence,
            sequence: number.into(),
        }
    }
}

/// The name of a branch in PostgreSQL's `PREPARE TRANSACTION`, and at a participant. It is known before the branch is
/// prepared, fits PostgreSQL's 200-byte limit, and is readable in `pg_prepared_xacts`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedName {
    pub id: GlobalId,
    pub resource: ResourceName,
}

impl PreparedName {
    const PREFIX: &'static str = "handfast:";

    pub fn xid(&self) -> Xid {
        self.id.branch(self.resource.bqual())
    }

    /// The inverse of [`Self::xid`]. Returns `None` unless a Handfast coordinator has issued the xid for a resource.
    pub fn of(xid: &Xid) -> Option<PreparedName> {
        let resource = ResourceName::new(std::str::from_utf8(xid.bqual.as_bytes()).ok()?).ok()?;
        Some(PreparedName { id: GlobalId::of(xid)?, resource })
    }
}

impl fmt::Display for PreparedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}:{}", Self::PREFIX, self.id, self.resource)
    }
}

/// The error returned for a name in `pg_prepared_xacts` that Handfast did not create. Handfast never commits or rolls
/// back such a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not the name of a branch of Handfast")]
pub struct ForeignName;

impl FromStr for PreparedName {
    type Err = ForeignName;

    fn from_str(text: &str) -> Result<PreparedName, ForeignName> {
        let parse = || {
            let (id, resource) = text.strip_prefix(Self::PREFIX)?.split_once(':')?;
            Some(PreparedName { id: id.parse().ok()?, resource: ResourceName::new(resource).ok()? })
        };
        parse().ok_or(ForeignName)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{CoordinatorId, Incarnation};

    #[test]
    fn the_longest_prepared_name_fits_postgresql_and_reads_back() {
        let id = GlobalId {
            coordinator: CoordinatorId(Uuid::max()),
            incarnation: Incarnation(u64::MAX),
            epoch: u64::MAX,
            sequence: u64::MAX,
        };
        let name = PreparedName { id, resource: ResourceName::new("r".repeat(48)).unwrap() };
        assert!(name.to_string().len() < 200);
        assert_eq!(name.to_string().parse(), Ok(name));
        assert_eq!("handfast:1-2-3-4:ledger".parse::<PreparedName>(), Err(ForeignName));
    }

    #[test]
    fn resource_names_are_plain() {
        for refused in ["", "Ledger", "a b", "a:b", &"r".repeat(49)] {
            assert!(ResourceName::new(refused).is_err(), "{refused}");
        }
    }
}
