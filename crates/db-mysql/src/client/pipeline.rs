//! Sends many statements to MariaDB in one query. The driver cannot pipeline its prepared statements, so they are also
//! prepared by name, and run as `EXECUTE name USING values; EXECUTE ...`. The values remain parameters: they are written
//! as numbers or in hexadecimal, and never become part of a statement's text.
//!
//! MySQL takes only user variables after USING. They compare differently from parameters, so it gets no pipeline.

use std::collections::{BTreeMap, BTreeSet};

use handfast_db::limits::STATEMENTS_KEPT_MAX;
use handfast_db::sql::{Dialect, Nature, check};
use handfast_db::{Bound, Fault};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Value};

use crate::fault::{StatementStage, of_mysql};

/// The SQL mode turns an empty parameter into null, but not an empty hexadecimal string.
const IS_SUPPORTED: &str =
    "SELECT VERSION() LIKE '%MariaDB%' AND NOT FIND_IN_SET('EMPTY_STRING_IS_NULL', @@SESSION.sql_mode)";

/// A cancelled query runs again, which repeats rows in a table without transactions. A cancelled COMMIT also stops
/// waiting for a semi-synchronous replica.
const MAY_CANCEL: &str = "SELECT COUNT(*) = 0 AND @@GLOBAL.rpl_semi_sync_master_enabled = 0 \
    FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND ENGINE <> 'InnoDB'";

/// The statements that a session has prepared by name.
#[derive(Debug, Default)]
pub struct NamedStatements {
    /// The name for each SQL text, or `None` if the server has refused it.
    names: BTreeMap<String, Option<String>>,
    /// The texts for which [`Self::execution`] has found no name since the last [`Self::prepare`].
    unnamed: BTreeSet<String>,
    is_supported: Option<bool>,
    /// The result of [`MAY_CANCEL`], which is known before any statement has a name.
    pub may_cancel: Option<bool>,
}

impl NamedStatements {
    /// The text that executes the statement. Returns `None` if it has no name, or if a value has no exact literal.
    pub fn execution(&mut self, sql: String, given: &[Value]) -> Option<String> {
        let Some(name) = self.names.get(&sql) else {
            if self.is_supported != Some(false) && self.names.len() + self.unnamed.len() < STATEMENTS_KEPT_MAX {
                self.unnamed.insert(sql);
            }
            return None;
        };
        let mut text = format!("EXECUTE {}", name.as_ref()?);
        for (index, value) in given.iter().enumerate() {
            text.push_str(if index == 0 { " USING " } else { ", " });
            match value {
                Value::NULL => text.push_str("NULL"),
                Value::Bytes(bytes) => push_text(&mut text, bytes),
                // The smallest integer would be read as the negation of a number that is out of range.
                Value::Int(number) if *number != i64::MIN => text.push_str(&number.to_string()),
                Value::UInt(number) => text.push_str(&format!("CAST({number} AS UNSIGNED)")),
                Value::Double(number) => text.push_str(&format!("{number:e}")),
                Value::Int(_) | Value::Float(_) | Value::Date(..) | Value::Time(..) => return None,
            }
        }
        Some(text)
    }

    /// Prepares the statements that have lacked a name. It returns only errors after which the transaction may be gone.
    pub async fn prepare(&mut self, conn: &mut Conn) -> Result<(), Error> {
        for sql in std::mem::take(&mut self.unnamed) {
            if self.is_supported.is_none() {
                self.is_supported = conn.query_first(IS_SUPPORTED).await?;
            }
            if self.is_supported != Some(true) {
                break;
            }
            if self.may_cancel.is_none() {
                self.may_cancel = conn.query_first(MAY_CANCEL).await?;
            }
            let name = format!("handfast_{}", self.names.len());
            let mut prepare = format!("PREPARE {name} FROM ");
            push_text(&mut prepare, sql.as_bytes());
            let name = match conn.query_drop(prepare).await {
                Ok(()) => Some(name),
                Err(error) if is_refusal(&error) => None,
                Err(error) => return Err(error),
            };
            self.names.insert(sql, name);
        }
        Ok(())
    }
}

/// Whether the statement may do more than read and write rows.
pub fn is_command(bound: &Bound<'_>) -> bool {
    check(Dialect::Mysql, &bound.statement.sql) != Ok(Nature::Rows)
}

/// The server has reached `max_prepared_stmt_count`.
const TOO_MANY_STATEMENTS: u16 = 1461;

fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::Server(db_error) if db_error.code == TOO_MANY_STATEMENTS)
        || of_mysql(error, StatementStage::Read) == Fault::Statement
}

/// Appends a string literal whose meaning depends on no SQL mode.
fn push_text(out: &mut String, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.push_str("_utf8mb4 X'");
    out.extend(bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(|half| char::from(DIGITS[usize::from(half)])));
    out.push('\'');
}
