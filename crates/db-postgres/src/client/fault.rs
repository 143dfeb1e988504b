//! Classifies PostgreSQL errors (P22) with the lists of [`crate::codes`]. The lists cannot be complete, because functions
//! and foreign servers raise their own codes.

use handfast_db::{ErrorClass, Fault, ReportedError, is_listed};
use handfast_protocol::Blame;
use tokio_postgres::error::DbError;

use crate::codes;

/// The stage of a statement when PostgreSQL refused it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementStage {
    /// PostgreSQL was reading it. It had no value of a message yet.
    Read,
    /// The statement was executed from an earlier parse, and the tables may have changed since.
    RanFromBefore,
    Ran,
    /// The same for SET, TRUNCATE and others that take no values.
    RanWithoutValues,
    /// The transaction was ending, and did what had been deferred.
    End,
}

const FEATURE_NOT_SUPPORTED: &str = "0A000";

const UNDEFINED_OBJECT: &str = "42704";

/// A serialization failure and a deadlock.
pub const CONFLICTS: [&str; 2] = ["40001", "40P01"];

const INSUFFICIENT_PRIVILEGE: &str = "42501";

fn begins(list: &[&str], code: &str) -> bool {
    list.iter().any(|begin| code.starts_with(begin))
}

/// The fault by the SQLSTATE alone.
pub fn of_sqlstate(code: &str) -> Fault {
    if begins(codes::CUT, code) {
        Fault::Cut
    } else if begins(codes::WORLD, code) {
        Fault::World
    } else if begins(codes::MESSAGE, code) {
        Fault::Message
    } else {
        Fault::Unlisted
    }
}

/// The parts of a database error that determine its classification.
#[derive(Debug, Clone, Copy)]
pub struct Refusal<'e> {
    code: &'e str,
    /// The function inside of PostgreSQL that refused.
    routine: &'e str,
    /// The error arose in a function or a value, so the statement's own text is valid.
    is_inside: bool,
}

impl<'e> From<&'e DbError> for Refusal<'e> {
    fn from(db_error: &'e DbError) -> Refusal<'e> {
        Refusal {
            code: db_error.code().code(),
            routine: db_error.routine().unwrap_or_default(),
            is_inside: db_error.where_().is_some(),
        }
    }
}

impl Refusal<'_> {
    /// The fault by the lists alone. `is_of_work`: a statement or a function refused, and not the end of the transaction.
    fn listed(self, is_of_work: bool) -> Fault {
        if codes::REFUSES_ALL.contains(&self.routine) {
            Fault::World
        } else if is_of_work && begins(codes::UNLISTED, self.code) {
            Fault::Unlisted
        } else {
            of_sqlstate(self.code)
        }
    }

    /// Whether the statement itself may be wrong, in a way that shows only when PostgreSQL plans it.
    pub fn may_come_from_planning(self) -> bool {
        !self.is_inside && (self.code.starts_with("42") || self.code == FEATURE_NOT_SUPPORTED)
    }

    /// Whether a command that takes no values is wrong if it gets this refusal.
    pub fn is_of_command(self) -> bool {
        begins(codes::COMMAND, self.code) && !codes::REFUSES_ALL.contains(&self.routine)
    }

    pub fn fault(self, stage: StatementStage) -> Fault {
        let is_of_work = stage != StatementStage::End || self.is_inside;
        let listed = self.listed(is_of_work);
        if begins(codes::STATEMENT, self.code) {
            return Fault::Statement;
        }
        if self.code == INSUFFICIENT_PRIVILEGE {
            return if codes::REFUSES_ROWS.contains(&self.routine) { Fault::Message } else { Fault::Statement };
        }
        let is_of_text = !self.is_inside && begins(codes::TEXT, self.code);
        let is_stale_plan = !self.is_inside && self.code == FEATURE_NOT_SUPPORTED;
        match (stage, listed) {
            (StatementStage::Read, Fault::Message) => Fault::Statement,
            (StatementStage::Read, Fault::Unlisted) if begins(codes::UNLISTED, self.code) => Fault::Statement,
            (StatementStage::Read, Fault::Cut) if self.code == FEATURE_NOT_SUPPORTED => Fault::Statement,
            // No message value was bound yet.
            (StatementStage::Read, Fault::Unlisted) => Fault::World,
            // When PostgreSQL reads it again, it either works or is refused for good.
            (StatementStage::RanFromBefore, _) if is_of_text || is_stale_plan => Fault::World,
            (StatementStage::RanWithoutValues, _) if is_of_text => Fault::Statement,
            (_, listed) => listed,
        }
    }
}

/// Whether the error is a fault of the schema or of storage (P151).
pub fn is_of_schema(error: &DbError) -> bool {
    is_listed_as_schema(error.code().code(), error.routine().unwrap_or_default(), error.message())
}

fn is_listed_as_schema(code: &str, routine: &str, message: &str) -> bool {
    // PostgreSQL quotes a refused value after a colon. The value must not match an entry.
    let message = message.split_once(": \"").map_or(message, |(words, _)| words);
    // A malformed JSON path has the code and the first words of invalid SQL.
    is_listed(codes::SCHEMA, code, &format!("{routine} {message}")) && !message.contains("of jsonpath input")
}

pub fn classify(error: ReportedError<'_>) -> Option<ErrorClass> {
    let ReportedError { sqlstate: code, routine, message, is_withheld, .. } = error;
    // Each entry with a text has another with its routine, except that of a missing object.
    let needs_text = is_withheld && (routine.is_empty() || code == UNDEFINED_OBJECT);
    let is_of_schema =
        is_listed_as_schema(code, routine, message) || (needs_text && error.may_be_listed(codes::SCHEMA, code));
    Some(match (Refusal { code, routine, is_inside: false }).listed(true) {
        _ if code.is_empty() => return None,
        // An outdated plan fails once on each connection, whatever the message.
        Fault::World | Fault::Cut if is_of_schema => ErrorClass::Storage,
        _ if is_of_schema => ErrorClass::Schema,
        _ if CONFLICTS.contains(&code) => ErrorClass::Conflict,
        _ if begins(codes::MISUSE, code) => ErrorClass::Misuse,
        _ if begins(codes::SESSION_LIMIT, code) => ErrorClass::SessionLimit,
        Fault::Cut => ErrorClass::Timeout,
        Fault::World => ErrorClass::Environment,
        Fault::Message => ErrorClass::Value,
        _ => ErrorClass::Unlisted,
    })
}

/// Returns whether a PostgreSQL error counts against the current message. It does, unless the work was cancelled or the
/// error is a known environmental one (connection, lock, serialization, resources, shutdown, failover, schema).
pub fn blame_of(error: &tokio_postgres::Error) -> Blame {
    let refusal = error.as_db_error().filter(|db_error| !is_of_schema(db_error));
    let fault = refusal.map_or(Fault::World, |db_error| Refusal::from(db_error).listed(true));
    fault.blame(|| postgres_text(error))
}

/// Formats the error on one line, with its SQLSTATE, message and detail.
pub fn postgres_text(error: &tokio_postgres::Error) -> String {
    let Some(db_error) = error.as_db_error() else {
        // The driver's message is generic; the reason is in the error's source.
        let cause = std::error::Error::source(error);
        return cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"));
    };
    let mut text = format!("{} {}: {}", db_error.severity(), db_error.code().code(), db_error.message());
    if let Some(detail) = db_error.detail() {
        text.push_str(" (");
        text.push_str(detail);
        text.push(')');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p22_a_refusal_of_postgres_is_the_messages_fault_unless_it_is_known_to_be_the_worlds() {
        let world = "08006 25P02 25006 26000 28P01 2D000 3D000 40001 40P01 53100 53300 55P03 57P01 57P03 58030 72000 F0001 HV00N \
                     XX001 XX002";
        for code in world.split(' ') {
            assert_eq!(of_sqlstate(code), Fault::World, "{code}");
        }
        for code in ["21000", "22P02", "23505", "42P01", "44000", "54000", "P0001"] {
            assert_eq!(of_sqlstate(code), Fault::Message, "{code}");
        }
        for code in ["CR001", "SH001", "38000", "XX000", "57000", "2F003"] {
            assert_eq!(of_sqlstate(code), Fault::Unlisted, "{code}");
        }
        assert_eq!([of_sqlstate("57014"), of_sqlstate("25P04"), of_sqlstate("0A000")], [Fault::Cut; 3]);
    }

    #[test]
    fn p22_a_statement_error_is_distinguished_from_a_value_that_does_not_fit() {
        use StatementStage::{End, Ran, RanFromBefore, RanWithoutValues, Read};
        let table = [
            // Code, routine, whether the error arose in a function or a value, stage.
            ("42P01", "parserOpenTable", false, Read, Fault::Statement),
            ("42P18", "exec_parse_message", false, Read, Fault::Statement),
            ("22P02", "pg_strtoint32", false, Read, Fault::Statement),
            ("0A000", "transformFromClause", false, Read, Fault::Statement),
            ("57014", "ProcessInterrupts", false, Read, Fault::Cut),
            ("08006", "", false, Read, Fault::World),
            ("XX000", "SearchSysCache", false, Read, Fault::World),
            ("42703", "checkInsertTargets", false, RanFromBefore, Fault::World),
            ("0A000", "RevalidateCachedQuery", false, RanFromBefore, Fault::World),
            ("23505", "_bt_check_unique", false, RanFromBefore, Fault::Message),
            ("42601", "makepol", false, Ran, Fault::Message),
            ("42P01", "parserOpenTable", true, RanFromBefore, Fault::Message),
            ("42P01", "RangeVarGetRelidExtended", false, RanWithoutValues, Fault::Statement),
            ("25001", "PreventInTransactionBlock", false, RanWithoutValues, Fault::Statement),
            ("42501", "aclcheck_error", false, Ran, Fault::Statement),
            ("42501", "aclcheck_error", true, Ran, Fault::Statement),
            ("42501", "ExecWithCheckOptions", false, Ran, Fault::Message),
            ("42501", "exec_stmt_raise", true, Ran, Fault::Message),
            ("CR001", "exec_stmt_raise", true, Ran, Fault::Unlisted),
            ("55000", "rewriteTargetView", false, Read, Fault::Statement),
            ("55000", "currval_oid", false, Ran, Fault::Unlisted),
            ("55000", "MarkAsPreparing", false, End, Fault::World),
            ("53400", "FileWrite", false, Ran, Fault::Unlisted),
            ("2200H", "nextval_internal", false, Ran, Fault::World),
            ("54000", "GetNewTransactionId", false, Ran, Fault::World),
            ("54000", "index_form_tuple", false, Ran, Fault::Message),
            ("55000", "CheckCmdReplicaIdentity", false, Ran, Fault::World),
        ];
        for (code, routine, is_inside, stage, expected) in table {
            let refusal = Refusal { code, routine, is_inside };
            assert_eq!(refusal.fault(stage), expected, "{refusal:?} {stage:?}");
        }
    }
}
