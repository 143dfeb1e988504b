//! Reads the codes of database errors, which a rollback reports so that the server can decide the blame (P170).

use std::error::Error;
use std::io;

use handfast_protocol::ResourceKind;
use handfast_protocol::limits::{CAUSES_MAX, ERROR_TEXT_BYTES_MAX};
use handfast_wire::v1::DatabaseError;
use handfast_wire::v1::database_error::Condition;
use tokio::time::error::Elapsed;

use super::Transaction;
use crate::branch::Branch;

impl Transaction {
    /// The database errors among an error and its sources, each with the transaction's first database of its kind.
    pub(super) fn causes_of(&self, error: &(dyn Error + 'static)) -> Vec<DatabaseError> {
        let joined =
            self.branches.iter().filter(|(_, branch)| matches!(branch, Branch::Database(_) | Branch::Joined(_)));
        let within = self.within.iter().map(|within| (&within.resource, within.kind()));
        let databases = Vec::from_iter(within.chain(joined.map(|(name, branch)| (name, Some(branch.kind())))));
        // The error of a failed join is not that of a database outside the transaction.
        if databases.is_empty() && self.failure().is_some() {
            return Vec::new();
        }
        causes(error)
            .take(CAUSES_MAX)
            .map(|cause| {
                let cause = reported_text(cause, self.hides_errors);
                let own = databases.iter().find(|(_, kind)| kind.is_none_or(|kind| may_be_from(kind, &cause)));
                DatabaseError { resource: own.map(|(name, _)| name.to_string()).unwrap_or_default(), ..cause }
            })
            .collect()
    }
}

/// Shortens the error's text. If that may quote an encrypted message, only a word of the script remains (S24).
pub(crate) fn reported_text(mut cause: DatabaseError, withheld: bool) -> DatabaseError {
    if withheld {
        let rest = cause.message.find("handfast_").map_or("", |start| &cause.message[start..]);
        cause.message = rest.chars().take_while(|c| c.is_ascii_lowercase() || *c == '_').collect();
    }
    cause.message.truncate(cause.message.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
    DatabaseError { withheld, ..cause }
}

pub(crate) fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| (*error).source()).any(|error| {
        error.is::<Elapsed>()
            || error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::TimedOut)
    })
}

/// Diesel's errors have PostgreSQL's codes at any database, but no routine.
fn may_be_from(kind: ResourceKind, cause: &DatabaseError) -> bool {
    let is_of_diesel = cause.database == "postgres" && cause.routine.is_empty();
    kind == ResourceKind::OdbcMarker || kind.to_string().starts_with(&cause.database) || is_of_diesel
}

/// A boxed `anyhow::Error` and `#[error(transparent)]` hide the type of the error that they wrap, but show its texts and
/// its source.
pub(crate) fn causes(error: &(dyn Error + 'static)) -> impl Iterator<Item = DatabaseError> {
    std::iter::successors(Some(error), |error| (*error).source()).filter_map(|error| {
        let typed = of_own_driver(error);
        #[cfg(feature = "sqlx")]
        let typed = typed.or_else(|| crate::joinable::sqlx::cause_of(error));
        typed.or_else(|| {
            // anyhow shows the `Debug` form of its error only in the alternate format.
            let (debug, message) = (format!("{error:#?}"), error.to_string());
            of_diesel(&debug, &message).or_else(|| of_debug(&debug, message))
        })
    })
}

fn without_code(condition: Condition) -> DatabaseError {
    DatabaseError { condition: condition.into(), ..DatabaseError::default() }
}

fn of_postgres(sqlstate: &str, routine: Option<&str>, message: String) -> DatabaseError {
    let (sqlstate, routine) = (sqlstate.to_owned(), routine.unwrap_or_default().to_owned());
    DatabaseError { database: "postgres".to_owned(), sqlstate, routine, message, ..DatabaseError::default() }
}

fn numbered(database: &str, number: &impl ToString, message: String) -> DatabaseError {
    DatabaseError { database: database.to_owned(), number: number.to_string(), message, ..DatabaseError::default() }
}

#[cfg_attr(not(any(feature = "mysql", feature = "postgres", feature = "sqlite")), expect(unused_variables))]
fn of_own_driver(error: &(dyn Error + 'static)) -> Option<DatabaseError> {
    #[cfg(feature = "postgres")]
    if let Some(crate::PostgresStatementError::Database { cause, .. }) = error.downcast_ref() {
        return of_own_driver(cause);
    } else if let Some(error) = error.downcast_ref::<tokio_postgres::Error>() {
        // The driver shows the kind of an error only in its text. A wrong type is the fault of no value.
        let is_of_value = error.source().is_some_and(|source| !source.is::<tokio_postgres::types::WrongType>());
        if is_of_value && error.to_string().starts_with("error serializing parameter") {
            return Some(without_code(Condition::BadValue));
        }
        let is_lost = error.is_closed() || error.source().is_some_and(<dyn Error>::is::<io::Error>);
        return is_lost.then(|| without_code(Condition::Connection)).or_else(|| of_own_driver(error.as_db_error()?));
    } else if let Some(error) = error.downcast_ref::<tokio_postgres::error::DbError>() {
        return Some(of_postgres(error.code().code(), error.routine(), error.message().to_owned()));
    }
    #[cfg(feature = "mysql")]
    if let Some(crate::MysqlStatementError::Database { cause, .. }) = error.downcast_ref() {
        return of_own_driver(cause);
    } else if let Some(mysql_async::Error::Server(error)) = error.downcast_ref() {
        return of_own_driver(error);
    } else if let Some(mysql_async::Error::Io(error)) = error.downcast_ref() {
        // The driver reports a packet that is too large in this way too.
        let is_oversized = error.to_string().contains("max_allowed_packet");
        return Some(without_code(if is_oversized { Condition::BadValue } else { Condition::Connection }));
    } else if let Some(error) = error.downcast_ref::<mysql_async::ServerError>() {
        return Some(numbered("mysql", &error.code, error.message.clone()));
    }
    #[cfg(feature = "sqlite")]
    if let Some(crate::SqliteStatementError::Database { cause, .. }) = error.downcast_ref() {
        return of_own_driver(cause);
    } else if let Some(
        rusqlite::Error::SqliteFailure(error, Some(msg)) | rusqlite::Error::SqlInputError { error, msg, .. },
    ) = error.downcast_ref()
    {
        return Some(numbered("sqlite", &error.extended_code, msg.clone()));
    } else if let Some(rusqlite::Error::ToSqlConversionFailure(_)) = error.downcast_ref() {
        return Some(without_code(Condition::BadValue));
    } else if let Some(source) = error.source().and_then(|source| source.downcast_ref::<rusqlite::ffi::Error>()) {
        return Some(numbered("sqlite", &source.extended_code, error.to_string()));
    }
    None
}

/// The beginning and another part of an English message, and the SQLSTATE of a similar error at PostgreSQL.
const MESSAGES: &[(&str, &str, &str)] = &[
    ("relation ", " does not exist", "42P01"),
    ("column ", " does not exist", "42P01"),
    ("function ", " does not exist", "42P01"),
    ("type ", " does not exist", "42P01"),
    ("schema ", " does not exist", "42P01"),
    ("column ", " is of type ", "42P01"),
    ("operator does not exist", "", "42P01"),
    ("invalid input value for enum", "", "42P01"),
    ("cached plan must not change", "", "42P01"),
    ("permission denied for", "", "42P01"),
    ("deadlock detected", "", "40001"),
    ("canceling statement due to", "", "40001"),
    ("terminating connection", "", "08006"),
    ("", "Table '", "42P01"),
    ("", "Unknown column '", "42P01"),
    ("", "; try restarting transaction", "40001"),
    ("no such ", "", "42P01"),
    ("table ", " has no column named ", "42P01"),
    ("database is locked", "", "40001"),
];

/// Diesel's error shows only a kind and the database's message.
fn of_diesel(debug: &str, message: &str) -> Option<DatabaseError> {
    let (kind, text) = debug.split_once("DatabaseError(")?.1.split_once(',')?;
    let (kind, text) = (kind.trim(), text.trim_start().strip_prefix('"')?);
    let sqlstate = match kind {
        "ClosedConnection" | "UnableToSendCommand" => return Some(without_code(Condition::Connection)),
        "SerializationFailure" | "ReadOnlyTransaction" => "40001",
        "Unknown" => MESSAGES.iter().find(|(start, part, _)| text.starts_with(start) && text.contains(part))?.2,
        _ => kind.ends_with("Violation").then_some("23000")?,
    };
    Some(of_postgres(sqlstate, None, message.to_owned()))
}

/// Without the feature for its driver, only an error's `Debug` form shows its type and its fields. Each field is searched from
/// the end at which no quoted text precedes it.
fn of_debug(debug: &str, message: String) -> Option<DatabaseError> {
    fn word(text: &str) -> Option<&str> {
        text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').find(|word| !matches!(*word, "" | "Some"))
    }
    let first = |label| word(debug.split_once(label)?.1);
    let routine = debug.rsplit_once("routine: ").and_then(|(_, rest)| word(rest)).filter(|name| *name != "None");
    match word(debug)? {
        "PgDatabaseError" => Some(of_postgres(first("code: ")?, routine, message)),
        "DbError" => Some(of_postgres(first("code: SqlState(")?.strip_prefix('E')?, routine, message)),
        "ServerError" => Some(numbered("mysql", &first("code: ")?, message)),
        "MySqlDatabaseError" => Some(numbered("mysql", &first("number: ")?, message)),
        "SqliteError" => Some(numbered("sqlite", &first("code: ")?, message)),
        // The crate odbc-api shows its diagnostic record.
        _ if let Some((sqlstate, number)) = first("State: ").zip(first("Native error: ")) => {
            Some(DatabaseError { sqlstate: sqlstate.to_owned(), ..numbered("", &number, message) })
        }
        _ if message.starts_with("error occurred while encoding a value") => Some(without_code(Condition::BadValue)),
        _ => ["error communicating with database", "pool timed out while waiting"]
            .iter()
            .any(|start| message.starts_with(start))
            .then(|| without_code(Condition::Connection)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p170_only_the_errors_of_drivers_are_read_from_their_debug_form() {
        let read = |debug| of_debug(debug, String::new());
        let postgres = r#"PgDatabaseError { code: "22P02", message: "code: 1, routine: a", routine: Some("enum_in") }"#;
        assert_eq!(read(postgres), Some(of_postgres("22P02", Some("enum_in"), String::new())));
        let mysql = r#"MySqlDatabaseError { code: Some("23000"), number: 1062, message: "number: 1146" }"#;
        assert_eq!(read(mysql), Some(numbered("mysql", &1062, String::new())));
        assert_eq!(read("DbError { code: SqlState(\n E42P01), routine: None }").unwrap().sqlstate, "42P01");
        assert_eq!(read("Diagnostics { record: State: 42S02, Native error: 208, Message: a }").unwrap().number, "208");
        assert_eq!(read("Os { code: 111, kind: ConnectionRefused }"), None);
    }
}
