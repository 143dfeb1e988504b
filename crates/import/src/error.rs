//! The errors of an import. Most name the line and suggest a remedy.

use std::io;

use handfast_protocol::MessageInvalid;

use super::limits::RECORD_BYTES_MAX;
use super::messages::SENT_MEMBERS;
use super::{Delimiter, NotAKey};

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error(
        "the first {records} records differ from those that this producer already sent to this queue, or have \
         other keys; repeat the original command, or choose another --producer"
    )]
    OtherInput { records: u64 },
    #[error(
        "an older version has sent {records} records under this producer, and this one reads others from the input; \
         finish the import with that version, or send the remaining records with another --producer"
    )]
    OtherRules { records: u64 },
    #[error(
        "some of the {records} records that this producer sent earlier were refused because their queue had been \
         deleted, and were not stored; choose another --producer"
    )]
    RefusedBefore { records: u64 },
    #[error("the input is {format}; {remedy}")]
    BinaryFormat { format: &'static str, remedy: &'static str },
    #[error("the input has a zero byte, as UTF-16 without a byte order mark does; save it as UTF-8")]
    NoByteOrderMark,
    #[error("the input cannot be read: {0}")]
    Read(io::Error),
    #[error("line {line} is longer than {RECORD_BYTES_MAX} bytes, the maximum size of a message")]
    LineTooLong { line: u64 },
    #[error("line {line} is not JSON: {}", json_text(cause))]
    NotJson { line: u64, cause: serde_json::Error },
    #[error(
        "line {line} has carriage returns without line feeds, which JSON input does not support; convert them, for \
         example with tr '\\r' '\\n'"
    )]
    ReturnsInJson { line: u64 },
    #[error("line {line} belongs to an array that is never closed")]
    OpenArray { line: u64 },
    #[error("line {line} has text after the top-level array; use either one array or one value per line")]
    AfterArray { line: u64 },
    #[error("line {line} is not a message in the format of receive --output json: {}", json_text(cause))]
    NotMessage { line: u64, cause: serde_json::Error },
    #[error("line {line}: unknown message field {name:?}; the supported fields are {}", SENT_MEMBERS.join(", "))]
    UnknownMember { line: u64, name: String },
    #[error(
        "line {line}: the peek has listed this message before an earlier one of its key, so the copy would reorder \
         them; use the output of `handfast peek QUEUE --output json`, without --places, --after and --before"
    )]
    AheadOfKey { line: u64 },
    #[error("line {line}: {cause}")]
    Message { line: u64, cause: MessageInvalid },
    #[error("line {line} is encrypted already; export it with --decrypt, or send it as it is")]
    Encrypted { line: u64 },
    #[error(
        "the header in line {line} has no column {name:?}; pass one of these to --key-from: {columns}; or, if the \
         header is further down, skip the lines above it with --skip LINES"
    )]
    NoKeyColumn { line: u64, name: String, columns: String },
    #[error(
        "line {line} has no member {name:?} for the key; its members are {members}; add the member, or name another \
         one with --key-from"
    )]
    NoKeyMember { line: u64, name: String, members: String },
    #[error(
        "line {line} is not a JSON object ({}); --key-from needs JSON objects (--lines --json) or CSV rows (--csv)",
        json_text(cause)
    )]
    NoKeyObject { line: u64, cause: serde_json::Error },
    #[error("line {line}: {name:?} cannot be the key: {cause}; correct the value")]
    NotAKey { line: u64, name: String, cause: NotAKey },
    #[error("the input is empty: CSV must start with a header line")]
    NoHeader,
    #[error(
        "column {column} of the header has no name; name it, or, if the header is further down, skip the lines above \
         it with --skip LINES"
    )]
    UnnamedColumn { column: usize },
    #[error("columns {first} and {second} of the header are both named {name:?}; rename one of them")]
    RepeatedColumn { first: usize, second: usize, name: String },
    #[error("the header already has a column {name:?}; choose another --line-key")]
    LineKeyTaken { name: String },
    #[error(
        "line {line} has {found} fields{}, and the header has {expected}{}{}",
        between(delimiter),
        if found > expected { "; a value that contains the delimiter needs quotation marks" } else { "" },
        names_below(line, found, expected)
    )]
    FieldCount { line: u64, found: usize, expected: usize, delimiter: Delimiter },
    #[error(
        "line {line} has a value in column {column}, which has no name; name it in the header, or, if line {line} is \
         the header, skip the lines above it with --skip {above}"
    )]
    ColumnBelowNoName { column: usize, line: u64, above: u64 },
    #[error(
        "line {line} has one field, but line {header} has several; if line {line} is a title, skip it with --skip {}; \
         if each line is one value, pass --delimiter ,",
        header - 1
    )]
    Title { line: u64, header: u64 },
    #[error("the header has {first} and {second}; choose the one that separates the columns with --delimiter")]
    TwoDelimiters { first: Delimiter, second: Delimiter },
    #[error(
        "line {line}, column {column}: {text} may be a number with a decimal comma, as {delimiter} separate the \
         columns; pass --decimal-comma if it is, or --decimal-comma=no to keep it as text"
    )]
    DecimalComma { line: u64, column: usize, text: String, delimiter: Delimiter },
    #[error(
        "line {line}, column {column}: the point in {text} may be a thousands separator; pass --decimal-comma if it \
         is, or --decimal-comma=no if it is a decimal point"
    )]
    GroupedDigits { line: u64, column: usize, text: String },
    #[error(
        "line {line} has a stray quotation mark, or one that is never closed; enclose the field in \"...\" and double \
         the marks inside it"
    )]
    StrayQuote { line: u64 },
    #[error("line {line} has a carriage return outside quotes that is not part of a line ending")]
    StrayReturn { line: u64 },
    #[error("the row in line {line} is longer than {RECORD_BYTES_MAX} bytes; check for an unclosed quotation mark")]
    RowTooLong { line: u64 },
    #[error("line {line}, column {column} is not UTF-8 text; save the file as UTF-8 (in Excel: CSV UTF-8)")]
    NotText { line: u64, column: usize },
}

/// Commas are not mentioned.
fn between(delimiter: &Delimiter) -> String {
    if *delimiter == Delimiter::COMMA { String::new() } else { format!(" separated by {delimiter}") }
}

/// A title above the names has fewer fields than they have, or another delimiter.
fn names_below(line: &u64, found: &usize, expected: &usize) -> String {
    // Further down, a single field is rather a footer, such as psql's `(4 rows)`.
    let is_footer = *found == 1 && *line > 3;
    if (2..=*expected).contains(found) || is_footer || *line > TITLE_LINES_MAX {
        return String::new();
    }
    format!("; if line {line} is the header, skip the lines above it with --skip {}", line - 1)
}

/// The most lines that a report is expected to have above its columns.
const TITLE_LINES_MAX: u64 = 20;

/// The JSON parser's message without its line number: the parser saw a single line.
fn json_text(cause: &serde_json::Error) -> String {
    let text = cause.to_string();
    let place = format!(" at line {} column {}", cause.line(), cause.column());
    match text.strip_suffix(&place) {
        Some(text) => format!("{text} at column {}", cause.column()),
        None => text,
    }
}
