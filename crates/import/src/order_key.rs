//! Takes the order key of each record from one of its CSV columns or JSON members. The key is the text of the value, so
//! `7` and `"7"` are the same key.

use std::io::BufRead;

use handfast_protocol::check_order_key;
use serde_json::value::RawValue;

use super::limits::NAMES_LISTED_MAX;
use super::members::{Members, find_member};
use super::{CsvRows, ImportError, Record};

/// The column or member that holds the order keys of an input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFrom {
    name: String,
    path: Vec<String>,
}

/// Why a JSON value cannot be an order key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotAKey {
    #[error("it is empty or null")]
    Empty,
    #[error("it is an object or an array, not a string or a number")]
    NotScalar,
    #[error("{0}")]
    Invalid(String),
}

impl KeyFrom {
    /// `name` is a column's name, or a path such as `customer.id` whose parts may be in quotation marks.
    pub fn new(name: &str) -> KeyFrom {
        let unquoted = |part: &str| part.trim_matches('"').to_owned();
        KeyFrom { name: name.to_owned(), path: name.split('.').map(unquoted).collect() }
    }

    /// Fails if the header has no such column, even if no row follows it.
    pub fn check_header<R: BufRead>(&self, rows: &CsvRows<R>) -> Result<(), ImportError> {
        let (line, names) = rows.header();
        let columns: Members<'_> = names.iter().map(|name| (name.clone(), RawValue::NULL)).collect();
        if self.find(&columns, line)?.is_some() {
            return Ok(());
        }
        Err(ImportError::NoKeyColumn { line, name: self.name.clone(), columns: listed(names.iter()) })
    }

    /// Sets the record's key.
    pub fn apply(&self, record: Record) -> Result<Record, ImportError> {
        Ok(Record { order_key: Some(self.key(&record.body, record.line)?), ..record })
    }

    /// The key in `body`, which begins on `line`.
    pub fn key(&self, body: &[u8], line: u64) -> Result<String, ImportError> {
        let name = || self.name.clone();
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        let members: Members<'_> =
            serde_json::from_slice(body).map_err(|cause| ImportError::NoKeyObject { line, cause })?;
        let missing = || ImportError::NoKeyMember { line, name: name(), members: listed(members.keys()) };
        let value = self.find(&members, line)?.ok_or_else(missing)?;
        key_text(value).map_err(|cause| ImportError::NotAKey { line, name: name(), cause })
    }

    fn find<'a>(&self, members: &Members<'a>, line: u64) -> Result<Option<&'a RawValue>, ImportError> {
        let found = find_member(members, &self.path).map_err(|cause| ImportError::NoKeyObject { line, cause })?;
        // The quotation marks may be part of the name.
        Ok(found.or_else(|| members.get(&self.name).copied()))
    }
}

/// The key that a JSON value stands for. A number keeps its digits.
pub(super) fn key_text(value: &RawValue) -> Result<String, NotAKey> {
    let text = match value.get() {
        "null" | "\"\"" => return Err(NotAKey::Empty),
        text if text.starts_with(['{', '[']) => return Err(NotAKey::NotScalar),
        text if text.starts_with('"') => {
            serde_json::from_str(text).map_err(|_| NotAKey::Invalid("it is not valid Unicode".to_owned()))?
        }
        text => text.to_owned(),
    };
    check_order_key(&text).map_err(|cause| NotAKey::Invalid(cause.to_string()))?;
    Ok(text)
}

fn listed<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> String {
    let count = names.len();
    let shown = names.take(NAMES_LISTED_MAX).map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ");
    match count.saturating_sub(NAMES_LISTED_MAX) {
        _ if count == 0 => "none".to_owned(),
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, body: &str) -> Result<String, String> {
        KeyFrom::new(name).key(body.as_bytes(), 3).map_err(|refused| refused.to_string())
    }

    #[test]
    fn the_key_is_the_text_of_the_value() {
        let body = r#"{"a": 7, "b": "7", "c": 1.10, "d": true, "Kunden-Nr.": "0815", "5\"": "\u00fc\n",
            "customer": {"id": 12345678901234567890123, "Zip Code": "x"}, "flat.id": 1}"#;
        let table = [
            ("a", "7"),
            ("B", "7"),
            ("c", "1.10"),
            ("d", "true"),
            ("Kunden-Nr.", "0815"),
            ("5\"", "ü\n"),
            ("customer.id", "12345678901234567890123"),
            ("customer.\"Zip Code\"", "x"),
            ("customer.Zip Code", "x"),
            ("flat.id", "1"),
        ];
        for (name, expected) in table {
            assert_eq!(key(name, body).as_deref(), Ok(expected), "{name}");
        }
    }

    #[test]
    fn a_record_without_a_usable_key_is_refused_with_its_line() {
        let long = format!(r#"{{"k": "{}"}}"#, "ü".repeat(65));
        let table = [
            (r#"{"a": 1, "b": 2}"#, r#"line 3 has no member "k" for the key; its members are "a", "b""#),
            (r#"{"k": null}"#, r#"line 3: "k" cannot be the key: it is empty or null"#),
            (r#"{"k": ""}"#, "it is empty or null"),
            (r#"{"k": [1]}"#, "it is an object or an array"),
            (r#"{"k": {"id": 1}}"#, "it is an object or an array"),
            (r#"{"k": "\ud800"}"#, "it is not valid Unicode"),
            (long.as_str(), "128"),
            ("[1]", "line 3 is not a JSON object"),
            ("k,1", "line 3 is not a JSON object"),
        ];
        for (body, expected) in table {
            let refused = key("k", body).unwrap_err();
            assert!(refused.contains(expected), "{body}: {refused}");
        }
    }
}
