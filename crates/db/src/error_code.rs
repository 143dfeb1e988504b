//! Reduces a database's error to its code. The text may quote a message's values, which must not reach a server or a
//! log if the message was encrypted (S24).

/// SQLite's errors have no code in their text, so these beginnings stand for one.
const SQLITE_KINDS: [&str; 7] = [
    "UNIQUE constraint failed",
    "NOT NULL constraint failed",
    "CHECK constraint failed",
    "FOREIGN KEY constraint failed",
    "datatype mismatch",
    "database is locked",
    "database or disk is full",
];

/// Returns a text with the error's SQLSTATE and MySQL's error number, and nothing else of it. Its own result stays the
/// same.
pub fn code_only(error: &str) -> String {
    let kind = SQLITE_KINDS.into_iter().find(|kind| error.starts_with(kind)).map(str::to_owned);
    let code = kind.or_else(|| sqlstate(error)).unwrap_or_else(|| "database error".to_owned());
    format!("{code}: the text is hidden, because it may quote an encrypted message")
}

/// Reads PostgreSQL's `ERROR 23505:` or MySQL's `ERROR 23000 (1062):`. The first word may be translated.
fn sqlstate(error: &str) -> Option<String> {
    let (_, code) = error.split_once(':')?.0.split_once(' ')?;
    let (state, number) = code.split_at_checked(5)?;
    let is_state = state.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
    let digits = number.strip_prefix(" (").and_then(|rest| rest.strip_suffix(')'));
    let is_number = number.is_empty() || digits.is_some_and(|digits| digits.parse::<u16>().is_ok());
    (is_state && is_number).then(|| format!("ERROR {code}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s24_only_the_code_is_left() {
        let table = [
            ("FEHLER 22P02: invalid input syntax for type integer: \"secret\"", "ERROR 22P02"),
            ("ERROR 23000 (1062): Duplicate entry 'secret' for key 'PRIMARY'", "ERROR 23000 (1062)"),
            ("UNIQUE constraint failed: pay.secret", "UNIQUE constraint failed"),
            ("no secret: at all", "database error"),
            ("ERROR 23000 (secret): x", "database error"),
        ];
        for (error, code) in table {
            let hidden = code_only(error);
            assert!(
                hidden.starts_with(&format!("{code}: the text is hidden")) && !hidden.contains("secret"),
                "{hidden}"
            );
            assert_eq!(code_only(&hidden), hidden);
        }
    }
}
