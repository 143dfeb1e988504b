//! Classifies MariaDB and MySQL errors (P22) with the lists of [`crate::codes`]. An unlisted error counts against the
//! message.

use handfast_db::sql::Statement;
use handfast_db::{ErrorClass, Fault, ReportedError, is_listed};
use handfast_protocol::Blame;
use mysql_async::{DriverError, Error};

use crate::codes;
use crate::connect::mysql_text;

/// The stage at which a statement failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementStage {
    /// The statement was being parsed, and no message value was bound yet.
    Read,
    Ran,
}

/// A row that has changed since the snapshot, a deadlock, and a conflict with another node of the cluster.
const CONFLICTS: [u16; 3] = [1020, 1213, 3101];

/// Returns whether a MariaDB or MySQL error counts against the current message. It does, unless the work was cancelled
/// or the error is a known environmental one (connection, lock, resources, schema).
pub fn blame_of_mysql(error: &Error) -> Blame {
    if is_of_schema(error) { Blame::None } else { of_mysql(error, StatementStage::Ran).blame(|| mysql_text(error)) }
}

pub fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::Server(error) if CONFLICTS.contains(&error.code))
}

/// Whether the error is a fault of the schema or of storage (P151).
pub fn is_of_schema(error: &Error) -> bool {
    matches!(error, Error::Server(error) if is_listed(codes::SCHEMA, &error.code.to_string(), &error.message))
}

pub fn classify(error: ReportedError<'_>) -> Option<ErrorClass> {
    let number = u16::try_from(error.number?).ok()?;
    if error.may_be_listed(codes::SCHEMA, &number.to_string()) {
        return Some(if codes::WORLD.contains(&number) { ErrorClass::Storage } else { ErrorClass::Schema });
    }
    if number == DATA_TRUNCATED {
        return Some(if error.is_withheld { ErrorClass::Schema } else { ErrorClass::LabelOrValue });
    }
    // Frameworks report their failed rollback to a savepoint in place of the deadlock that has removed it.
    if CONFLICTS.contains(&number) || (codes::MISUSE.contains(&number) && error.message.starts_with("SAVEPOINT ")) {
        return Some(ErrorClass::Conflict);
    }
    let classes = [
        (codes::MISUSE, ErrorClass::Misuse),
        (codes::SESSION_LIMIT, ErrorClass::SessionLimit),
        (codes::CUT, ErrorClass::Timeout),
        (codes::CONNECTION, ErrorClass::Environment),
        (codes::UNREACHABLE, ErrorClass::Environment),
        (codes::WORLD, ErrorClass::Environment),
        (codes::MESSAGE, ErrorClass::Value),
    ];
    Some(classes.into_iter().find(|(list, _)| list.contains(&number)).map_or(ErrorClass::Unlisted, |(_, class)| class))
}

pub fn of_mysql(error: &Error, stage: StatementStage) -> Fault {
    match error {
        Error::Server(db_error) => match of_number(db_error.code, stage) {
            // The statement was prepared before its table changed, or the name is in a procedure.
            Fault::Unlisted if !DEPEND_ON_VALUES.contains(&db_error.code) && is_of_schema(error) => Fault::Statement,
            fault => fault,
        },
        Error::Driver(DriverError::StmtParamsNumberExceedsLimit { .. } | DriverError::PacketTooLarge) => Fault::Message,
        // The driver reports a packet that is too large as an I/O error, and does not export its type.
        Error::Io(cause) if cause.to_string().contains("max_allowed_packet") => Fault::Message,
        _ => Fault::World,
    }
}

fn of_number(number: u16, stage: StatementStage) -> Fault {
    let is_on = |list: &[u16]| list.contains(&number);
    match stage {
        _ if is_on(codes::CUT) => Fault::Cut,
        // Access denied: here a statement was refused, and not the connection.
        _ if is_on(codes::STATEMENT) => Fault::Statement,
        _ if is_on(codes::CONNECTION) || is_on(codes::WORLD) => Fault::World,
        // No message value was bound yet.
        StatementStage::Read => Fault::Statement,
        StatementStage::Ran if is_on(codes::MESSAGE) => Fault::Message,
        StatementStage::Ran => Fault::Unlisted,
    }
}

/// The faults of the schema that a message's values can select: a missing partition, and the syntax of dynamic SQL.
pub const DEPEND_ON_VALUES: [u16; 2] = [1526, 1064];

/// A value is no member of its column's ENUM, or is a number with trailing text.
pub const DATA_TRUNCATED: u16 = 1265;

/// Selects the names of the columns for which [`DATA_TRUNCATED`] means an unknown member.
pub const ENUM_COLUMNS: &str = "\
    SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND DATA_TYPE IN ('enum', 'set')";

/// An option of the server forbids the statement. Mostly that is `--read-only`, during a failover.
const OPTION_PREVENTS: u16 = 1290;

/// A query has more or fewer columns than variables that take them.
const UNEQUAL_COLUMNS: u16 = 1222;

/// Whether a trigger's statement would fail with this error for every message, although the database could prepare it.
pub fn is_statement_error(statement: &Statement, error: &Error) -> bool {
    let Error::Server(db_error) = error else { return false };
    // A variable, a query or a function can bring in the values that an earlier statement has left.
    let words = &statement.words;
    let is_command = match words.first() {
        "SET" => !words.has("(") && !statement.sql.replace("@@", "").contains('@'),
        "CREATE" | "DROP" | "LOAD" | "SHOW" | "USE" => !words.has("SELECT"),
        _ => false,
    };
    match db_error.code {
        OPTION_PREVENTS => db_error.message.contains("--secure-file-priv"),
        UNEQUAL_COLUMNS => words.first() == "SELECT" && words.has("INTO"),
        number => is_command && statement.parameters.is_empty() && codes::COMMAND.contains(&number),
    }
}

pub fn is_call_with_values(statement: &Statement) -> bool {
    statement.words.first() == "CALL" && !statement.parameters.is_empty()
}

/// The session only reads, so the transaction that was begun is over.
const READ_ONLY: u16 = 1792;

/// A statement was refused because the transaction that was begun is over.
pub fn is_read_only(error: &Error) -> bool {
    matches!(error, Error::Server(db_error) if db_error.code == READ_ONLY)
}

/// Whether the check of the transaction found that the original transaction has ended. From any other statement, the
/// same error code may mean that a procedure does not exist.
pub fn has_ended(error: &Error) -> bool {
    matches!(error, Error::Server(db_error) if codes::ENDED.contains(&db_error.code))
}

/// Whether the error from the server or a proxy concerns the connection rather than a statement.
pub fn is_of_connection(error: &Error) -> bool {
    match error {
        Error::Server(db_error) => codes::CONNECTION.contains(&db_error.code),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p22_a_refusal_is_the_messages_fault_unless_it_is_known_to_be_anothers() {
        let table = [
            (1062, Fault::Message),
            (1264, Fault::Message),
            (1406, Fault::Message),
            (1644, Fault::Message),
            (1146, Fault::Unlisted),
            (1461, Fault::World),
            (1142, Fault::Statement),
            (1205, Fault::World),
            (1213, Fault::World),
            (1927, Fault::World),
            (9001, Fault::World),
            (1969, Fault::Cut),
        ];
        for (number, fault) in table {
            assert_eq!(of_number(number, StatementStage::Ran), fault, "{number}");
        }
        assert_eq!(
            [1146, 1064, 1205].map(|number| of_number(number, StatementStage::Read)),
            [Fault::Statement, Fault::Statement, Fault::World]
        );
    }
}
