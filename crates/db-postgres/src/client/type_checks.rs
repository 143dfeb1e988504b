//! Notices that a table was altered after a trigger's statement was prepared (P149). PostgreSQL then plans the
//! statement again, but its parameters keep the old types of their columns, and would round a value or drop its time
//! zone.
//!
//! PostgreSQL does refuse a prepared query whose *result* has changed its type. So each statement has a *type check*: a
//! query for no rows with all columns of its tables, which runs after BEGIN and locks those tables.

use std::collections::BTreeMap;

use futures_util::future::join;
use handfast_db::Bound;
use tokio_postgres::{Client, Error, Statement};

/// Returns the check for the tables that this transaction has locked, or NULL. Nothing reads the `WITH` query, so the
/// check needs no privilege on them.
const CHECK_OF_LOCKED: &str = "\
    SELECT 'WITH locked AS (SELECT FROM ' || pg_catalog.string_agg(name || ' AS t' || oid, ', ') || ') SELECT ' \
        || pg_catalog.string_agg('(NULL::' || name || ').*', ', ') || ' WHERE false' \
    FROM (SELECT oid, pg_catalog.format('%s.%I', relnamespace::pg_catalog.regnamespace, relname) AS name \
        FROM pg_catalog.pg_class \
        WHERE oid = ANY (ARRAY(SELECT relation FROM pg_catalog.pg_locks WHERE pid = pg_catalog.pg_backend_pid())) \
        AND relkind IN ('r', 'p', 'v', 'm', 'f') AND relnamespace <> 'pg_catalog'::pg_catalog.regnamespace \
        AND pg_catalog.has_schema_privilege(relnamespace, 'USAGE')) AS tables";

/// The checks of one connection. None may be younger than a prepared form of its statement.
#[derive(Debug, Default)]
pub(super) struct TypeChecks {
    /// By the SQL of the trigger's statement. `None` if that names no table.
    checks: BTreeMap<String, Option<Statement>>,
    /// PostgreSQL has refused to prepare a check or its statement.
    pub has_failed: bool,
}

impl TypeChecks {
    pub fn lacks(&self, bound: &Bound<'_>) -> bool {
        !bound.values.is_empty() && !self.checks.contains_key(&bound.statement.sql)
    }

    /// Returns `None` if one of the checks is missing.
    pub fn of(&self, statements: &[Bound<'_>]) -> Option<Vec<Statement>> {
        let (mut seen, mut checks) = (Vec::new(), Vec::new());
        for Bound { statement, values } in statements {
            // A batch repeats the statements for each message.
            if !values.is_empty() && !seen.contains(&&statement.sql) {
                seen.push(&statement.sql);
                checks.extend(self.checks.get(&statement.sql)?.clone());
            }
        }
        Some(checks)
    }

    /// Prepares `sql`, which is a form of the statement, and its check under the same locks. No transaction may be
    /// open.
    pub async fn add(&mut self, client: &Client, bound: &Bound<'_>, sql: &str) -> Option<Statement> {
        let preparing = async {
            let (begun, statement) = join(client.batch_execute("BEGIN"), client.prepare(sql)).await;
            let statement = begun.and(statement)?;
            let check = match client.query_typed_one(CHECK_OF_LOCKED, &[]).await?.get::<_, Option<&str>>(0) {
                Some(check) => Some(client.prepare(check).await?),
                None => None,
            };
            Ok::<_, Error>((statement, check))
        };
        let prepared = preparing.await;
        let prepared = client.batch_execute("ROLLBACK").await.and(prepared);
        self.has_failed = prepared.is_err();
        let (statement, check) = prepared.ok()?;
        self.checks.insert(bound.statement.sql.clone(), check);
        Some(statement)
    }
}
