//! The errors of an ODBC resource, and whether one counts against a message (P22).

use std::io;
use std::path::PathBuf;

use handfast_db::{
    CallError, Class, ErrorClass, ErrorCodes, Fault, JoinError, ReportedError, SecretFileError, is_listed,
};
use uuid::Uuid;

use crate::codec::Diagnostic;
use crate::dialect::{Dialect, DialectInvalid};

/// A missing table, column or privilege, and wrong syntax. The rest of their class can depend on a value, because numbers
/// are literals, and SQL Server reports the errors that a procedure raises as 42000.
const STATEMENT_STATES: [&str; 8] = ["42S02", "42S22", "S0002", "S0022", "42P01", "42703", "42501", "42601"];

/// Faults of the schema that need no dialect: ODBC's own states, and those of PostgreSQL and MariaDB.
/// ODBC 2's `S0002` is left out, because SQL Server's JDBC driver gives that state to unrelated errors.
const SCHEMA_ERRORS: [&str; 12] = [
    "42S02",
    "42S22",
    "42P01",
    "42703",
    "42501 permission denied for",
    "42601 syntax error at or near",
    "42601 syntax error at end of input",
    "42883 does not exist",
    "22P02 invalid input value for enum",
    "23514 no partition of relation",
    "1142 command denied",
    "1526 no partition",
];

const STORAGE_ERRORS: [&str; 2] = ["53100", "1114 is full"];

/// The database takes no writes, as during a failover.
const READ_ONLY: &str = "25006";

pub fn error_codes(dialect: &Dialect) -> ErrorCodes {
    ErrorCodes {
        outage: outage_lists(dialect).into_iter().flat_map(|(list, _)| list).collect(),
        message: dialect.message_errors.iter().map(i32::to_string).collect(),
    }
}

fn outage_lists(dialect: &Dialect) -> [(Vec<String>, ErrorClass); 2] {
    let list = |numbers: &[i32], states: &[&str]| -> Vec<String> {
        numbers.iter().map(i32::to_string).chain(states.iter().copied().map(str::to_owned)).collect()
    };
    [
        (list(&dialect.outage_errors, &STORAGE_ERRORS), ErrorClass::Storage),
        (list(&dialect.statement_errors, &SCHEMA_ERRORS), ErrorClass::Schema),
    ]
}

pub fn classify(error: ReportedError<'_>, dialect: &Dialect) -> Option<ErrorClass> {
    let (state, native) = (error.sqlstate.to_owned(), error.number.unwrap_or_default());
    for (list, class) in outage_lists(dialect) {
        if [&state, &native.to_string()].iter().any(|code| error.may_be_listed(&list, code)) {
            return Some(class);
        }
    }
    match (Diagnostic { state, native, message: String::new(), is_dead: false }).fault(dialect) {
        Fault::Message => Some(ErrorClass::Value),
        Fault::World if error.sqlstate.starts_with("25") && error.sqlstate != READ_ONLY => Some(ErrorClass::Misuse),
        Fault::World => Some(ErrorClass::Environment),
        // A dialect lists too few of its database's outages to take every other error for a refused value.
        _ => None,
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("the ODBC address is not valid: {0}")]
    Address(String),
    #[error(transparent)]
    Secret(#[from] SecretFileError),
    #[error(transparent)]
    Dialect(#[from] DialectInvalid),
    #[error(
        "cannot start {}: {cause}; install the package handfast-odbc on this host, or set HANDFAST_ODBC to the program",
        program.display()
    )]
    NoProgram { program: PathBuf, cause: io::Error },
    #[error("handfast-odbc {0}")]
    Ended(String),
    #[error("cannot connect to the data source {source_name}: {diagnostic}{}", login_remedy(diagnostic, *has_password))]
    Login { source_name: String, diagnostic: Diagnostic, has_password: bool },
    #[error("the data source did not answer the login in time")]
    NoLogin,
    #[error("the connection was lost")]
    Lost,
    #[error("{0}")]
    Database(Diagnostic),
    #[error("the data source leads to another database than the registered one")]
    WrongResource { expected: Uuid, found: Option<Uuid> },
    #[error(
        "the ODBC driver does not take texts as UTF-8, so it would change characters in NVARCHAR columns; set it to \
         UTF-8, or, if triggers use no such column, register the database with the option no-nvarchar in its address"
    )]
    Encoding,
    /// The database works, but must not be used.
    #[error("{0}")]
    Unfit(String),
}

fn login_remedy(diagnostic: &Diagnostic, has_password: bool) -> &'static str {
    match diagnostic.state.as_str() {
        "IM002" => "; add it to odbc.ini on this host, and its driver to odbcinst.ini (odbcinst -j shows both files)",
        "01000" | "IM003" | "IM004" => "; install its driver on this host, and check the Driver line in odbc.ini",
        _ if has_password => "",
        _ => "; no password was sent, because there is no secret file for this resource",
    }
}

impl Diagnostic {
    pub(crate) fn is_loss_of_connection(&self) -> bool {
        self.is_dead || self.state.starts_with("08")
    }

    /// `S1T00` is the timeout of ODBC 2, and PostgreSQL's driver reports its own as `57014`.
    pub(crate) fn is_timeout(&self) -> bool {
        ["HYT00", "HYT01", "S1T00", "57014"].contains(&self.state.as_str())
    }

    fn fault(&self, dialect: &Dialect) -> Fault {
        if self.is_loss_of_connection() || self.is_timeout() || dialect.outage_errors.contains(&self.native) {
            return Fault::World;
        }
        if dialect.message_errors.contains(&self.native) {
            return Fault::Message;
        }
        if dialect.statement_errors.contains(&self.native) || STATEMENT_STATES.contains(&self.state.as_str()) {
            return Fault::Statement;
        }
        match self.state.get(..2) {
            Some("21" | "22" | "23" | "44") => Fault::Message,
            Some("25" | "40" | "53" | "55" | "57" | "58") => Fault::World,
            _ => Fault::Unlisted,
        }
    }
}

impl Failure {
    pub(crate) fn fault(&self, dialect: &Dialect) -> Fault {
        match self {
            Failure::Database(diagnostic) => diagnostic.fault(dialect),
            _ => Fault::World,
        }
    }

    /// What a trigger makes of the errors whose SQLSTATE misleads, at PostgreSQL and MariaDB.
    pub(crate) fn fault_of_schema(&self) -> Option<Fault> {
        let Failure::Database(Diagnostic { state, native, message, .. }) = self else { return None };
        let faults = [
            ("23514 no partition of relation", Fault::Ambiguous),
            ("22P02 invalid input value for enum", Fault::Ambiguous),
            ("1526 no partition", Fault::Ambiguous),
            ("1114 is full", Fault::World),
            ("1142 command denied", Fault::Statement),
            ("42501 row-level security", Fault::Message),
        ];
        let codes = [state.clone(), native.to_string()];
        let fits = |entry: &str| codes.iter().any(|code| is_listed(&[entry.to_owned()], code, message));
        faults.into_iter().find_map(|(entry, fault)| fits(entry).then_some(fault))
    }

    /// Whether the database has refused a statement, and the connection still works.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Failure::Database(diagnostic) if !diagnostic.is_loss_of_connection())
    }
}

impl CallError for Failure {
    fn class(&self) -> Class {
        match self {
            Failure::Ended(_) | Failure::Login { .. } | Failure::NoLogin | Failure::Lost => Class::Unreachable,
            Failure::Database(diagnostic) if diagnostic.is_loss_of_connection() => Class::Unreachable,
            Failure::Database(diagnostic) if diagnostic.is_timeout() => Class::TimedOut,
            Failure::WrongResource { found, .. } => Class::Other { found: *found },
            _ => Class::Refused,
        }
    }
}

impl From<Failure> for JoinError {
    fn from(failure: Failure) -> JoinError {
        match failure {
            Failure::WrongResource { expected, found } => {
                JoinError::Wrong { expected, found: found.as_ref().map(Uuid::to_string) }
            }
            Failure::Address(_) | Failure::Dialect(_) | Failure::NoProgram { .. } => JoinError::Address(failure.into()),
            Failure::Secret(_) | Failure::Encoding => JoinError::Withheld { reason: failure.to_string() },
            failure => JoinError::Database(failure.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p170_a_reported_error_is_classified_by_its_dialect() {
        let oracle = Dialect::shipped("oracle").unwrap();
        for (sqlstate, number, class) in [
            ("", 6550, Some(ErrorClass::Schema)),
            ("", 1653, Some(ErrorClass::Storage)),
            ("", 1, Some(ErrorClass::Value)),
            ("08S01", 0, Some(ErrorClass::Environment)),
            ("25000", 0, Some(ErrorClass::Misuse)),
            ("HY000", 12541, None),
        ] {
            let error = ReportedError { sqlstate, number: Some(number), ..ReportedError::default() };
            assert_eq!(classify(error, &oracle), class, "{error:?}");
        }
        for (message, class) in
            [("syntax error at end of input", Some(ErrorClass::Schema)), ("ltree syntax error at character 4", None)]
        {
            let error = ReportedError { sqlstate: "42601", message, ..ReportedError::default() };
            assert_eq!(classify(error, &oracle), class, "{message}");
        }
    }

    #[test]
    fn p22_a_dialect_overrides_the_class_of_the_sqlstate() {
        let dialect = Dialect::parse("outage_errors = [9002]\nmessage_errors = [50000]").unwrap();
        for (state, native, fault) in [
            ("23000", 2627, Fault::Message),
            ("22001", 0, Fault::Message),
            ("40001", 1205, Fault::World),
            ("08S01", 0, Fault::World),
            ("HYT00", 0, Fault::World),
            ("42S02", 208, Fault::Statement),
            ("42804", 1, Fault::Unlisted),
            ("42000", 9002, Fault::World),
            ("42000", 50000, Fault::Message),
            ("42000", 50001, Fault::Unlisted),
        ] {
            let diagnostic = Diagnostic { state: state.to_owned(), native, message: String::new(), is_dead: false };
            assert_eq!(diagnostic.fault(&dialect), fault, "{diagnostic}");
        }
    }
}
