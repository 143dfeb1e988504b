//! The list of supported databases. To add one, create a `db-NAME` crate and extend the functions here.

use std::time::Duration;

use handfast_db::{AdminConnection, AdminError, Database};
use handfast_db_mysql::Mysql;
use handfast_db_postgres::Postgres;
use handfast_db_sqlite::Sqlite;
use handfast_protocol::ResourceKind;

/// Returns the database for a resource kind; `None` for a gRPC service or a participant.
pub fn of(kind: ResourceKind) -> Option<&'static dyn Database> {
    match kind {
        ResourceKind::PostgresMarker | ResourceKind::PostgresTwoPhase => Some(&Postgres),
        ResourceKind::SqliteMarker => Some(&Sqlite),
        ResourceKind::MysqlMarker | ResourceKind::MysqlTwoPhase => Some(&Mysql),
        ResourceKind::Service | ResourceKind::Participant => None,
    }
}

/// A database product and an address, as given by the user.
#[derive(Debug, Clone)]
pub struct DatabaseLocation {
    pub database: &'static dyn Database,
    /// The address in the form that is registered.
    pub address: String,
}

impl DatabaseLocation {
    /// `postgres://app@127.0.0.1/shop`, `mysql://app@127.0.0.1/shop`, or `sqlite:ledger.db`. `None` for another database's URL.
    pub fn by_url(url: &str) -> Option<DatabaseLocation> {
        let all: [&'static dyn Database; 3] = [&Postgres, &Sqlite, &Mysql];
        all.into_iter()
            .find_map(|database| Some(DatabaseLocation { database, address: database.address(url)?.to_owned() }))
    }

    pub fn postgres(url: String) -> DatabaseLocation {
        DatabaseLocation { database: &Postgres, address: url }
    }

    pub fn sqlite(path: String) -> DatabaseLocation {
        DatabaseLocation { database: &Sqlite, address: path }
    }

    /// The inverse of [`Self::by_url`].
    pub fn url(&self) -> String {
        self.database.url(&self.address)
    }

    /// Opens a connection outside any Handfast transaction, retrying for up to `within` while the server is
    /// unreachable.
    ///
    /// # Errors Those of the database.
    pub async fn connect_admin(&self, within: Duration) -> Result<Box<dyn AdminConnection>, AdminError> {
        self.database.connect_admin(&self.address, within).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_database() {
        let named = |url: &str| DatabaseLocation::by_url(url).map(|named| (named.database.name(), named.url()));
        for (url, name) in [
            ("postgres://app@db/shop", "postgres"),
            ("postgresql://app@db", "postgres"),
            ("mysql://app@db/shop", "mysql"),
            ("mariadb://app@db/shop", "mysql"),
            ("sqlite:a b.db", "sqlite"),
        ] {
            assert_eq!(named(url), Some((name, url.to_owned())));
        }
        assert_eq!(named("oracle://app@db/shop"), None);
    }
}
