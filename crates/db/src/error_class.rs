//! The errors that programs report with a rollback, and the classes into which each database sorts them (P170). A
//! trigger knows more about its statements, and uses [`crate::Fault`].

use crate::fault::is_listed;

/// A database's error, as far as the program's driver shows it. A text is empty if it is not known.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReportedError<'e> {
    pub sqlstate: &'e str,
    pub number: Option<i32>,
    pub routine: &'e str,
    pub message: &'e str,
    /// The message may quote an encrypted one, so it has at most a word of the script (S24).
    pub is_withheld: bool,
}

impl ReportedError<'_> {
    /// Like [`is_listed`]. Without the message, the code suffices.
    pub fn may_be_listed(&self, entries: &[impl AsRef<str>], code: &str) -> bool {
        let mut codes = entries.iter().filter_map(|entry| entry.as_ref().split(' ').next());
        if self.is_withheld { codes.any(|listed| listed == code) } else { is_listed(entries, code, self.message) }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// A fault of the schema, which other messages may escape (P151).
    Schema,
    /// A full disk, an outdated plan, or an outage that an ODBC dialect lists.
    Storage,
    /// The database has refused a value.
    Value,
    /// [`Self::Schema`] if the message has one of [`crate::Database::enum_columns`] in single quotes, and otherwise
    /// [`Self::Value`].
    LabelOrValue,
    /// No list has the code. Functions raise such codes to refuse a value.
    Unlisted,
    /// A wait has timed out, as it does behind a lock.
    Timeout,
    /// The database has ended the session, because the program was too slow or a statement was too large.
    SessionLimit,
    /// The database is unavailable, or a lock is not.
    Environment,
    /// The work has lost against concurrent work: a deadlock, a serialization failure or an optimistic lock.
    Conflict,
    /// The statement does not suit the state of the transaction, or is not supported.
    Misuse,
}
