//! The Handfast tables in a MariaDB or MySQL database, and all SQL that uses them.
//!
//! ```text
//! handfast_outcome      (gtrid, outcome, asked, decided_at)   one row decides one transaction (P11)
//! handfast_resource     (one_row, resource_id)                one row: the identity of this database (P3)
//! handfast_coordinator  (coordinator, incarnation, epoch)     the last coordinator that attached (P3)
//! ```

use handfast_protocol::marker::{COMMITTED, COORDINATOR_TABLE, OUTCOME_TABLE, RESOURCE_TABLE, ROLLED_BACK};
use handfast_protocol::{GlobalId, Resource};

use crate::script;

/// The three tables in one database.
#[derive(Debug, Clone)]
pub struct Tables {
    pub outcome: String,
    pub resource: String,
    pub coordinator: String,
}

impl Tables {
    pub fn of(resource: &Resource) -> Tables {
        Tables::in_schema(&resource.schema)
    }

    /// `schema` is quoted already.
    pub fn in_schema(schema: &str) -> Tables {
        Tables {
            outcome: format!("{schema}.{OUTCOME_TABLE}"),
            resource: format!("{schema}.{RESOURCE_TABLE}"),
            coordinator: format!("{schema}.{COORDINATOR_TABLE}"),
        }
    }

    /// Returns each table's unqualified name with its CREATE statement.
    pub fn create(&self) -> [(&'static str, String); 3] {
        let Tables { outcome, resource, coordinator } = self;
        let columns = [
            (
                OUTCOME_TABLE,
                outcome,
                "gtrid varbinary(40) PRIMARY KEY, outcome varchar(11) CHARACTER SET ascii NOT NULL, \
                 asked int NOT NULL DEFAULT 0, decided_at timestamp(6) NOT NULL DEFAULT current_timestamp(6)",
            ),
            (
                RESOURCE_TABLE,
                resource,
                "one_row tinyint NOT NULL DEFAULT 1 PRIMARY KEY CHECK (one_row = 1), \
                 resource_id char(36) CHARACTER SET ascii NOT NULL",
            ),
            (
                COORDINATOR_TABLE,
                coordinator,
                "coordinator char(36) CHARACTER SET ascii PRIMARY KEY, incarnation char(16) CHARACTER SET ascii NOT NULL, \
                 epoch bigint unsigned NOT NULL",
            ),
        ];
        columns.map(|(name, table, columns)| (name, format!("CREATE TABLE {table} ({columns}) ENGINE = InnoDB")))
    }

    /// Returns each table with a statement that fails unless the table has the expected columns.
    pub fn probes(&self) -> [(&'static str, String); 3] {
        [
            (OUTCOME_TABLE, format!("SELECT gtrid, outcome, asked, decided_at FROM {} LIMIT 0", self.outcome)),
            (RESOURCE_TABLE, format!("SELECT one_row, resource_id FROM {} LIMIT 0", self.resource)),
            (COORDINATOR_TABLE, format!("SELECT coordinator, incarnation, epoch FROM {} LIMIT 0", self.coordinator)),
        ]
    }

    /// Each table with statements that need the rights of the server's user there, and change nothing.
    pub fn trials(&self) -> [(&'static str, Vec<(&'static str, String)>); 3] {
        let trial = |table: &str, column: &str, right| {
            let sql = match right {
                "SELECT" => format!("SELECT {column} FROM {table} LIMIT 0"),
                "INSERT" => format!("INSERT INTO {table} SELECT * FROM {table} WHERE false"),
                "UPDATE" => format!("UPDATE {table} SET {column} = {column} WHERE false"),
                _ => format!("DELETE FROM {table} WHERE false"),
            };
            (right, sql)
        };
        let trials = |table: &str, column: &str, rights: &[&'static str]| {
            rights.iter().map(|right| trial(table, column, right)).collect()
        };
        [
            (OUTCOME_TABLE, trials(&self.outcome, "asked", &["SELECT", "INSERT", "UPDATE", "DELETE"])),
            (RESOURCE_TABLE, trials(&self.resource, "resource_id", &["SELECT"])),
            (COORDINATOR_TABLE, trials(&self.coordinator, "epoch", &["SELECT", "INSERT", "UPDATE"])),
        ]
    }

    pub fn select_resource_id(&self) -> String {
        format!("SELECT resource_id FROM {}", self.resource)
    }

    /// `?`: a new one.
    pub fn insert_resource_id(&self) -> String {
        format!("INSERT INTO {} (resource_id) VALUES (?)", self.resource)
    }

    /// `?`: the coordinator.
    pub fn select_attachment(&self) -> String {
        format!("SELECT incarnation, CAST(epoch AS CHAR) FROM {} WHERE coordinator = ?", self.coordinator)
    }

    /// Leaves a row that is missing or ahead. `?`: the epoch, the coordinator, its incarnation, the epoch again.
    pub fn advance_attachment(&self) -> String {
        format!("UPDATE {} SET epoch = ? WHERE coordinator = ? AND incarnation = ? AND epoch <= ?", self.coordinator)
    }

    /// `?`: the coordinator, its incarnation, its epoch.
    pub fn write_attachment(&self) -> String {
        format!(
            "INSERT INTO {} (coordinator, incarnation, epoch) VALUES (?, ?, ?) \
             ON DUPLICATE KEY UPDATE incarnation = VALUES(incarnation), epoch = VALUES(epoch)",
            self.coordinator
        )
    }

    /// SQL that determines outcomes by trying to insert the opposite rows (P12). It waits for a commit in flight, and
    /// is valid once its own COMMIT is acknowledged. It updates the rows that it finds, so its flush covers them. Each
    /// insert has one row, because a statement with several would turn a null outcome into an empty one.
    pub fn fence(&self, ids: &[GlobalId]) -> String {
        let (is_flushed, takes_writes) = (script::IS_FLUSHED, script::TAKES_WRITES);
        let insert = |id: &GlobalId| {
            format!(
                "INSERT INTO {} (gtrid, outcome) VALUES (X'{}', @handfast_outcome) \
                 ON DUPLICATE KEY UPDATE asked = asked + 1; ",
                self.outcome,
                id.to_gtrid()
            )
        };
        format!(
            "START TRANSACTION; SET @handfast_outcome = IF({is_flushed} AND {takes_writes}, '{ROLLED_BACK}', NULL); {}COMMIT",
            ids.iter().map(insert).collect::<String>()
        )
    }

    /// SQL that reads the gtrid and the outcome of these transactions, and locks nothing.
    pub fn select_outcomes(&self, ids: &[GlobalId]) -> String {
        self.select_among("gtrid, outcome", ids, "")
    }

    /// SQL that returns those of the ids that have a `committed` row.
    pub fn select_stored(&self, ids: &[GlobalId]) -> String {
        self.select_among("gtrid", ids, &format!(" AND outcome = '{COMMITTED}'"))
    }

    /// The explicit limit overrides the server's `sql_select_limit`.
    fn select_among(&self, columns: &str, ids: &[GlobalId], also: &str) -> String {
        let listed: Vec<String> = ids.iter().map(|id| format!("X'{}'", id.to_gtrid())).collect();
        format!(
            "SELECT {columns} FROM {} WHERE gtrid IN ({}){also} LIMIT {}",
            self.outcome,
            listed.join(", "),
            ids.len()
        )
    }

    /// Changes a marker row, so that the flush of this statement covers the commit that has inserted the row.
    pub fn flush_outcome(&self, id: GlobalId) -> String {
        format!("UPDATE {} SET asked = asked + 1 WHERE gtrid = X'{}'", self.outcome, id.to_gtrid())
    }

    /// The ids of marker rows that may be deleted (P14), at most `most`. It locks nothing.
    pub fn select_cleared(&self, from: GlobalId, through: GlobalId, most: u32) -> String {
        format!(
            "SELECT HEX(gtrid) FROM {} WHERE gtrid BETWEEN X'{}' AND X'{}' AND outcome = '{COMMITTED}' ORDER BY gtrid LIMIT {most}",
            self.outcome,
            from.to_gtrid(),
            through.to_gtrid()
        )
    }

    /// By their ids, and one in each statement. A range, or a list that makes the optimizer scan the table, would also
    /// lock the rows of open markers, and wait for them.
    pub fn delete(&self, gtrids: &[String]) -> String {
        let delete = |gtrid: &String| format!("DELETE FROM {} WHERE gtrid = X'{gtrid}'; ", self.outcome);
        format!("START TRANSACTION; {}COMMIT", gtrids.iter().map(delete).collect::<String>())
    }
}

/// Quotes an SQL identifier.
pub fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// The inverse of [`quoted`].
pub fn unquoted(name: &str) -> String {
    name.trim_matches('`').replace("``", "`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_tables_for_administrators() {
        let manual: String =
            std::fs::read_to_string("../../docs/operations/mariadb.md").unwrap().split_whitespace().collect();
        for (_, create) in Tables::in_schema("s").create() {
            let create: String = create.replace("s.", "").split_whitespace().collect();
            assert!(manual.contains(&create), "{create}");
        }
    }
}
