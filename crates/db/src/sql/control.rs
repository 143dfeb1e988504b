//! Rejects transaction control statements in user SQL (P6). Only the first keywords are inspected; the database
//! validates the rest.

use super::comment::{Comment, carried_out, comment};

/// The SQL dialect of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Postgres,
    Sqlite,
    /// MariaDB and MySQL.
    Mysql,
    /// What the products behind ODBC have in common, and the brackets of SQL Server.
    Odbc,
}

/// The effect of a statement on its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nature {
    /// Only reads or writes rows, and leaves no session state.
    Rows,
    /// May change session state, like SET or LISTEN. The connection is not reused by another transaction.
    Session,
    /// Calls a procedure, which may change session state. The session is reset before another transaction uses it.
    Call,
}

/// A statement that would end or divide the transaction. Only Handfast may do that.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{words} {}", reason(words))]
pub struct TransactionControl {
    /// The offending keywords, in upper case.
    pub words: String,
}

fn reason(words: &str) -> &'static str {
    match words {
        "TRUNCATE" => "causes an implicit commit in MariaDB, MySQL and Oracle; use DELETE",
        _ if COMMITS_MYSQL.contains(&words) => {
            "causes an implicit commit in MariaDB, MySQL and Oracle; run it outside a transaction"
        }
        _ => {
            "is transaction control, which Handfast manages; remove it, and end the transaction with commit or \
             rollback"
        }
    }
}

/// Keywords that start a transaction control statement in every dialect. In SQLite, ATTACH counts too, because a commit
/// across several files is not atomic in WAL mode.
const CONTROL: [&str; 8] = ["BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE", "ABORT", "START"];
const CONTROL_SQLITE: [&str; 2] = ["ATTACH", "DETACH"];
/// Statements that commit at MariaDB and MySQL. Those for temporary tables do not.
const COMMITS_MYSQL: [&str; 20] = [
    "ALTER",
    "ANALYZE",
    "CACHE",
    "CHANGE",
    "CHECK",
    "CREATE",
    "DROP",
    "FLUSH",
    "GRANT",
    "INSTALL",
    "LOCK",
    "OPTIMIZE",
    "RENAME",
    "REPAIR",
    "RESET",
    "REVOKE",
    "STOP",
    "TRUNCATE",
    "UNINSTALL",
    "UNLOCK",
];
/// Statements that commit at Oracle, among others.
const COMMITS_ODBC: [&str; 7] = ["ALTER", "CREATE", "DROP", "GRANT", "RENAME", "REVOKE", "TRUNCATE"];
/// Keyword pairs that are transaction control only in combination.
const CONTROL_PAIRS: [(&str, &str); 2] = [("PREPARE", "TRANSACTION"), ("SET", "TRANSACTION")];
const ROWS: [&str; 9] = ["SELECT", "INSERT", "UPDATE", "DELETE", "MERGE", "WITH", "VALUES", "REPLACE", "TABLE"];

/// Rejects transaction control statements, and returns the [`Nature`] of any other statement.
pub fn check(dialect: Dialect, sql: &str) -> Result<Nature, TransactionControl> {
    let mut words = WordReader { rest: sql, dialect };
    let first = words.next_word();
    if is_block(dialect, sql) {
        return Ok(Nature::Session);
    }
    if first == "CALL" {
        return Ok(Nature::Call);
    }
    let is_control = CONTROL.contains(&first.as_str())
        || match dialect {
            Dialect::Postgres => false,
            Dialect::Sqlite => CONTROL_SQLITE.contains(&first.as_str()),
            Dialect::Odbc => COMMITS_ODBC.contains(&first.as_str()),
            Dialect::Mysql if first == "XA" => true,
            Dialect::Mysql => COMMITS_MYSQL.contains(&first.as_str()) && !words.is_temporary_next(),
        };
    if is_control {
        return Err(TransactionControl { words: first });
    }
    if CONTROL_PAIRS.iter().any(|(one, _)| *one == first) {
        let mut second = words.next_word();
        // Equivalent to SET TRANSACTION READ ONLY, which would prevent writing the marker row.
        let is_setting = dialect == Dialect::Postgres && first == "SET" && {
            if matches!(second.as_str(), "LOCAL" | "SESSION") {
                second = words.next_word();
            }
            second == "TRANSACTION_READ_ONLY"
        };
        if is_setting || CONTROL_PAIRS.contains(&(first.as_str(), second.as_str())) {
            return Err(TransactionControl { words: format!("{first} {second}") });
        }
    }
    // In MySQL, user variables and named locks outlive the transaction.
    let leaves_traces =
        dialect == Dialect::Mysql && (sql.contains('@') || sql.to_ascii_lowercase().contains("get_lock"));
    Ok(if ROWS.contains(&first.as_str()) && !leaves_traces { Nature::Rows } else { Nature::Session })
}

/// Whether the text is a block of PL/SQL or T-SQL, which may have several statements. The branch notices if one of them
/// ends the transaction (P139).
pub(super) fn is_block(dialect: Dialect, sql: &str) -> bool {
    const AFTER_BEGIN: [&str; 10] =
        ["", "DEFERRED", "DISTRIBUTED", "EXCLUSIVE", "IMMEDIATE", "ISOLATION", "READ", "TRAN", "TRANSACTION", "WORK"];
    let mut words = WordReader { rest: sql, dialect };
    dialect == Dialect::Odbc
        && match words.next_word().as_str() {
            "BEGIN" => !words.rest.trim_start().starts_with(';') && !AFTER_BEGIN.contains(&words.next_word().as_str()),
            word => word == "DECLARE",
        }
}

struct WordReader<'a> {
    rest: &'a str,
    dialect: Dialect,
}

impl WordReader<'_> {
    /// Returns the next word in upper case, or an empty string if the next token is not a word.
    fn next_word(&mut self) -> String {
        self.skip_blanks();
        let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
        let end = self.rest.find(|c| !is_word(c)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word.to_ascii_uppercase()
    }

    /// Whether `TEMPORARY` or MariaDB's `OR REPLACE TEMPORARY` comes next.
    fn is_temporary_next(&mut self) -> bool {
        match self.next_word().as_str() {
            "OR" => self.next_word() == "REPLACE" && self.next_word() == "TEMPORARY",
            word => word == "TEMPORARY",
        }
    }

    /// Skips whitespace, comments, empty statements and the parentheses that may precede a SELECT.
    fn skip_blanks(&mut self) {
        // U+FEFF: SQLite reads a byte order mark as a blank.
        let is_blank = |c: char| c.is_ascii_whitespace() || matches!(c, '\u{b}' | '\u{feff}' | ';' | '(');
        loop {
            self.rest = self.rest.trim_start_matches(is_blank);
            self.rest = match (comment(self.dialect, self.rest), carried_out(self.dialect, self.rest)) {
                (Comment::Closed(length), _) => &self.rest[length..],
                (Comment::Unclosed, _) => "",
                (Comment::None, Some(inner)) => inner,
                (Comment::None, None) => return,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Dialect::{Mysql, Postgres, Sqlite};
    use super::*;

    #[test]
    fn p6_transaction_control_is_refused_however_it_is_dressed() {
        let both = [
            ("commit", "COMMIT"),
            ("COMMIT;", "COMMIT"),
            ("  \t\r\n Rollback to savepoint a", "ROLLBACK"),
            ("/* a */-- b\n end", "END"),
            ("/**/commit", "COMMIT"),
            (";;  begin immediate", "BEGIN"),
            ("savepoint a", "SAVEPOINT"),
            ("release a", "RELEASE"),
            ("commit prepared 'x'", "COMMIT"),
            ("abort", "ABORT"),
            ("start transaction", "START"),
            ("prepare/**/transaction 'a'", "PREPARE TRANSACTION"),
            ("set transaction isolation level serializable", "SET TRANSACTION"),
            ("commit/**/work", "COMMIT"),
            ("\u{feff}commit", "COMMIT"),
        ];
        for (sql, words) in both {
            for dialect in [Postgres, Sqlite, Mysql] {
                assert_eq!(check(dialect, sql), Err(TransactionControl { words: words.to_owned() }), "{sql}");
            }
        }
        for sql in ["set transaction_read_only = on", "set local transaction_read_only to on"] {
            assert!(check(Postgres, sql).is_err(), "{sql}");
        }
        assert_eq!(check(Postgres, "set local transaction_isolation = 'serializable'"), Ok(Nature::Session));
        let one = [
            (Sqlite, "attach 'a' as b", Err("ATTACH")),
            (Postgres, "attach 'a' as b", Ok(Nature::Session)),
            // SQLite's comment ends at the first `*/`; PostgreSQL's goes on.
            (Sqlite, "/* /* */ commit", Err("COMMIT")),
            (Postgres, "/* /* */ commit", Ok(Nature::Session)),
            (Postgres, "/* /* */ */ commit", Err("COMMIT")),
            (Postgres, "-- a\rcommit", Err("COMMIT")),
            (Mysql, "/*!50100 commit */", Err("COMMIT")),
            (Mysql, "/*M! truncate */ table a", Err("TRUNCATE")),
            (Mysql, "# a\nalter table a add b int", Err("ALTER")),
            (Mysql, "create table a (b int)", Err("CREATE")),
            (Mysql, "create temporary table a (b int)", Ok(Nature::Session)),
            (Mysql, "create or replace temporary table a (b int)", Ok(Nature::Session)),
            (Mysql, "create or replace table a (b int)", Err("CREATE")),
            (Mysql, "call commit_all()", Ok(Nature::Call)),
            (Mysql, "xa end 'a'", Err("XA")),
            (Mysql, "select id into @c from a", Ok(Nature::Session)),
            (Mysql, "select GET_LOCK('a', 1)", Ok(Nature::Session)),
        ];
        for (dialect, sql, expected) in one {
            let expected = expected.map_err(|words: &str| TransactionControl { words: words.to_owned() });
            assert_eq!(check(dialect, sql), expected, "{sql}");
        }
    }

    #[test]
    fn other_statements_are_left_to_the_database() {
        let table = [
            ("insert into commit values (1)", Nature::Rows),
            ("  with a as (select 1) select * from a", Nature::Rows),
            ("((select 1))", Nature::Rows),
            ("/* commit */ update a set b = 1", Nature::Rows),
            ("-- commit\nDELETE from a", Nature::Rows),
            ("committed", Nature::Session),
            ("commit_log", Nature::Session),
            ("prepare a as select 1", Nature::Session),
            ("set search_path = a", Nature::Session),
            ("set local statement_timeout = 1", Nature::Session),
            ("\"commit\"", Nature::Session),
            ("/* never closed", Nature::Session),
            ("", Nature::Session),
        ];
        for (sql, nature) in table {
            assert_eq!(check(Postgres, sql), Ok(nature), "{sql}");
            assert_eq!(check(Sqlite, sql), Ok(nature), "{sql}");
        }
    }
}
