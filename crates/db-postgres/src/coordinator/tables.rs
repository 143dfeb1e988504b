//! The Handfast tables in a PostgreSQL database, and all SQL that uses them.
//!
//! ```text
//! handfast_outcome      (gtrid, outcome, asked, decided_at)   one row decides or records one outcome (P7, P11)
//! handfast_resource     (one_row, resource_id)                one row: the identity of this database (P3)
//! handfast_coordinator  (coordinator, incarnation, epoch)     the last coordinator that attached (P3)
//! ```

use handfast_protocol::marker::{COMMITTED, COORDINATOR_TABLE, OUTCOME_TABLE, RESOURCE_TABLE, ROLLED_BACK};
use handfast_protocol::{Resource, SchemaName};

/// The three tables in one schema.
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

    /// Returns each table with its CREATE statement. Rails 6.1 cannot dump a CHECK that is only a column.
    pub fn create(&self) -> [(&str, String); 3] {
        let Tables { outcome, resource, coordinator } = self;
        [
            (
                outcome,
                format!(
                    "CREATE TABLE {outcome} (\
                       gtrid bytea PRIMARY KEY, \
                       outcome text NOT NULL, \
                       asked integer NOT NULL DEFAULT 0, \
                       decided_at timestamptz NOT NULL DEFAULT now())"
                ),
            ),
            (
                resource,
                format!(
                    "CREATE TABLE {resource} (\
                       one_row boolean PRIMARY KEY DEFAULT true CHECK (one_row = true), \
                       resource_id uuid NOT NULL)"
                ),
            ),
            (
                coordinator,
                format!(
                    "CREATE TABLE {coordinator} (\
                       coordinator uuid PRIMARY KEY, \
                       incarnation text NOT NULL, \
                       epoch numeric(20) NOT NULL)"
                ),
            ),
        ]
    }

    /// Returns each table's name, its qualified name, and the privileges that the server needs after the registration.
    pub fn needs(&self) -> [(&'static str, &str, &'static [&'static str]); 3] {
        [
            (OUTCOME_TABLE, self.outcome.as_str(), &["SELECT", "INSERT", "UPDATE", "DELETE"]),
            (RESOURCE_TABLE, self.resource.as_str(), &["SELECT"]),
            (COORDINATOR_TABLE, self.coordinator.as_str(), &["SELECT", "INSERT", "UPDATE"]),
        ]
    }

    /// Returns each table with a statement that fails unless the table has the expected columns.
    pub fn probes(&self) -> [(&'static str, String); 3] {
        [
            (OUTCOME_TABLE, format!("SELECT gtrid, outcome, asked, decided_at FROM {} LIMIT 0", self.outcome)),
            (RESOURCE_TABLE, format!("SELECT one_row, resource_id FROM {} LIMIT 0", self.resource)),
            (COORDINATOR_TABLE, format!("SELECT coordinator, incarnation, epoch FROM {} LIMIT 0", self.coordinator)),
        ]
    }

    pub fn select_resource_id(&self) -> String {
        format!("SELECT resource_id::text FROM {}", self.resource)
    }

    /// `$1`: a new one.
    pub fn insert_resource_id(&self) -> String {
        format!("INSERT INTO {} (resource_id) VALUES ($1::text::uuid) RETURNING resource_id::text", self.resource)
    }

    /// `$1`: the coordinator.
    pub fn select_attachment(&self) -> String {
        format!("SELECT incarnation, epoch::text FROM {} WHERE coordinator = $1::text::uuid", self.coordinator)
    }

    /// Like [`Self::write_attachment`], but leaves a row that is missing or ahead.
    pub fn advance_attachment(&self) -> String {
        format!(
            "UPDATE {} SET epoch = $3::text::numeric \
             WHERE coordinator = $1::text::uuid AND incarnation = $2::text AND epoch <= $3::text::numeric",
            self.coordinator
        )
    }

    /// `$1`: the coordinator, `$2`: its incarnation, `$3`: its epoch.
    pub fn write_attachment(&self) -> String {
        format!(
            "INSERT INTO {} (coordinator, incarnation, epoch) VALUES ($1::text::uuid, $2::text, $3::text::numeric) \
             ON CONFLICT (coordinator) DO UPDATE SET incarnation = excluded.incarnation, epoch = excluded.epoch",
            self.coordinator
        )
    }

    /// SQL that reads an outcome, and records a rollback if there is none (P12). The result also shows whether this
    /// commit flushes, and identifies the database. An UPDATE always writes to the log, so the flush of its commit
    /// covers the row that it read. `$1` is an array of gtrids.
    pub fn fence(&self) -> String {
        format!(
            "INSERT INTO {} AS marker (gtrid, outcome) SELECT unnest($1), '{ROLLED_BACK}' \
             ON CONFLICT (gtrid) DO UPDATE SET asked = marker.asked + 1 \
             RETURNING marker.outcome, current_setting('synchronous_commit'), current_setting('transaction_isolation'), \
             (SELECT resource.resource_id::text FROM {} AS resource), marker.gtrid",
            self.outcome, self.resource
        )
    }

    /// SQL that returns those of the gtrids `$1` that have a `committed` row, and the resource id.
    pub fn select_stored(&self) -> String {
        format!(
            "SELECT ARRAY (SELECT gtrid FROM {} WHERE gtrid = ANY ($1) AND outcome = '{COMMITTED}'), \
             (SELECT resource_id::text FROM {})",
            self.outcome, self.resource
        )
    }

    /// SQL whose row lock blocks nobody but is written to the log, so that the statement's commit waits until the
    /// synchronous standbys have everything before it.
    pub fn await_standbys(&self) -> String {
        format!("SELECT FROM {} FOR KEY SHARE", self.coordinator)
    }

    /// Like [`Self::await_standbys`], but returns rows only if the branch `$1` is prepared.
    pub fn await_prepared(&self) -> String {
        format!(
            "SELECT FROM {} WHERE EXISTS (SELECT FROM pg_catalog.pg_prepared_xacts WHERE gid = $1) FOR KEY SHARE",
            self.coordinator
        )
    }

    /// SQL that reads an outcome and updates its row, so that the statement's commit makes the row as durable as the
    /// administrator has configured commits to be. `$1` is the gtrid.
    pub fn read_outcome(&self) -> String {
        format!("UPDATE {} SET asked = asked + 1 WHERE gtrid = $1 RETURNING outcome", self.outcome)
    }

    /// SQL that clears a bounded batch of marker rows (P14). `$1` and `$2` are the first and last gtrid, and `$3` is
    /// the row limit. Deleting by `ctid` takes half as long as looking up each gtrid again.
    pub fn clear(&self) -> String {
        let outcome = &self.outcome;
        format!(
            "DELETE FROM {outcome} WHERE ctid = ANY (ARRAY (SELECT ctid FROM {outcome} \
             WHERE gtrid BETWEEN $1 AND $2 AND outcome = '{COMMITTED}' ORDER BY gtrid LIMIT $3))"
        )
    }
}

/// The statements of `resource sql`. They grant to psql's variable `role`.
pub fn setup_sql(schema: &SchemaName) -> Vec<String> {
    const ROLE: &str = ":\"role\"";
    let schema = format!("\"{schema}\"");
    let tables = Tables::in_schema(&schema);
    let mut sql = vec![format!("CREATE SCHEMA IF NOT EXISTS {schema}")];
    sql.extend(tables.create().map(|(_, create)| create));
    sql.push(format!("GRANT USAGE ON SCHEMA {schema} TO {ROLE}"));
    sql.extend(tables.needs().map(|(_, table, needed)| format!("GRANT {} ON {table} TO {ROLE}", needed.join(", "))));
    sql.push(format!("GRANT INSERT ON {} TO {ROLE}", tables.resource));
    sql
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_tables_for_administrators() {
        let manual: String =
            std::fs::read_to_string("../../docs/operations/postgresql.md").unwrap().split_whitespace().collect();
        for (_, create) in Tables::in_schema("s").create() {
            let create: String = create.replace("s.", "").split_whitespace().collect();
            assert!(manual.contains(&create), "{create}");
        }
    }
}
