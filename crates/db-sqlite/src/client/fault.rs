//! Classifies SQLite errors (P22) with the lists of [`crate::codes`].

use handfast_db::{ErrorClass, Fault, ReportedError, is_listed};
use handfast_protocol::Blame;

use crate::codes;

/// Returns whether a SQLite error counts against the current message. Errors from a busy, locked, full, unreadable or
/// unreachable file do not, and nor does a missing table or column.
pub fn blame_of_sqlite(error: &rusqlite::Error) -> Blame {
    if is_of_schema(error) { Blame::None } else { of_sqlite(error, true).blame(|| error.to_string()) }
}

/// Whether the error is a fault of the schema or of storage (P151).
pub fn is_of_schema(error: &rusqlite::Error) -> bool {
    match error {
        rusqlite::Error::SqliteFailure(error, Some(msg)) | rusqlite::Error::SqlInputError { error, msg, .. } => {
            is_schema_error(error.extended_code & 0xFF, msg)
        }
        _ => false,
    }
}

fn is_schema_error(code: i32, message: &str) -> bool {
    // Only punctuation tells invalid SQL from a malformed full-text query, and the lists can have only words.
    let is_invalid_sql = code == rusqlite::ffi::SQLITE_ERROR && message.contains("\": syntax error");
    is_invalid_sql || is_listed(codes::SCHEMA, &code.to_string(), message)
}

pub fn classify(error: ReportedError<'_>) -> Option<ErrorClass> {
    let code = error.number? & 0xFF;
    let is_of_schema = is_schema_error(code, error.message) || error.may_be_listed(codes::SCHEMA, &code.to_string());
    Some(match of_result_code(code, true) {
        Fault::World if is_of_schema => ErrorClass::Storage,
        _ if is_of_schema => ErrorClass::Schema,
        Fault::Cut => ErrorClass::Timeout,
        Fault::World => ErrorClass::Environment,
        Fault::Message => ErrorClass::Value,
        _ => ErrorClass::Unlisted,
    })
}

/// An error of SQLite or its driver. `is_readable`: SQLite can read the statement as such.
pub fn of_sqlite(error: &rusqlite::Error, is_readable: bool) -> Fault {
    match error {
        rusqlite::Error::SqliteFailure(failure, _) => of_result_code(failure.extended_code, is_readable),
        rusqlite::Error::SqlInputError { error, .. } => of_result_code(error.extended_code, is_readable),
        rusqlite::Error::InvalidParameterCount(..)
        | rusqlite::Error::InvalidParameterName(_)
        | rusqlite::Error::ToSqlConversionFailure(_)
        | rusqlite::Error::NulError(_)
        | rusqlite::Error::MultipleStatement => Fault::Message,
        // A value that cannot be read.
        rusqlite::Error::FromSqlConversionFailure(..) | rusqlite::Error::IntegralValueOutOfRange(..) => Fault::Unlisted,
        // The application misused its driver.
        _ => Fault::World,
    }
}

fn of_result_code(extended: i32, is_readable: bool) -> Fault {
    let code = extended & 0xFF;
    if codes::CUT.contains(&code) {
        Fault::Cut
    } else if codes::WORLD.contains(&code) {
        Fault::World
    } else if codes::MESSAGE.contains(&code) {
        Fault::Message
    } else if codes::STATEMENT.contains(&code) {
        if is_readable { Fault::Message } else { Fault::Statement }
    } else {
        Fault::Unlisted
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::ffi;

    use super::*;

    #[test]
    fn p22_sqlite_blames_the_message_for_its_own_faults_only() {
        let table = [
            (ffi::SQLITE_CONSTRAINT_UNIQUE, true),
            (ffi::SQLITE_MISMATCH, true),
            (ffi::SQLITE_ERROR, true),
            (ffi::SQLITE_RANGE, true),
            (ffi::SQLITE_TOOBIG, true),
            (ffi::SQLITE_BUSY, false),
            (ffi::SQLITE_BUSY_SNAPSHOT, false),
            (ffi::SQLITE_LOCKED, false),
            (ffi::SQLITE_IOERR_FSYNC, false),
            (ffi::SQLITE_FULL, false),
            (ffi::SQLITE_CANTOPEN, false),
            (ffi::SQLITE_READONLY, false),
            (ffi::SQLITE_CORRUPT, false),
            (ffi::SQLITE_NOMEM, false),
            (ffi::SQLITE_INTERRUPT, false),
        ];
        for (code, own_fault) in table {
            let error = rusqlite::Error::SqliteFailure(ffi::Error::new(code), None);
            let blame = blame_of_sqlite(&error);
            assert_eq!(blame != Blame::None, own_fault, "{code}: {blame:?}");
        }
        assert_ne!(blame_of_sqlite(&rusqlite::Error::InvalidParameterCount(1, 2)), Blame::None);
    }

    #[test]
    fn p22_a_refusal_of_sqlite_is_the_messages_fault_unless_it_is_known_to_be_the_worlds() {
        let fault =
            |code, is_readable| of_sqlite(&rusqlite::Error::SqliteFailure(ffi::Error::new(code), None), is_readable);
        for code in [ffi::SQLITE_BUSY_SNAPSHOT, ffi::SQLITE_FULL, ffi::SQLITE_IOERR_FSYNC, ffi::SQLITE_READONLY] {
            assert_eq!(fault(code, true), Fault::World, "{code}");
        }
        assert_eq!(fault(ffi::SQLITE_CONSTRAINT_UNIQUE, false), Fault::Message);
        assert_eq!(
            [fault(ffi::SQLITE_ERROR, true), fault(ffi::SQLITE_ERROR, false)],
            [Fault::Message, Fault::Statement]
        );
        assert_eq!(
            [fault(ffi::SQLITE_INTERRUPT, true), fault(ffi::SQLITE_MISUSE, true)],
            [Fault::Cut, Fault::Unlisted]
        );
    }
}
