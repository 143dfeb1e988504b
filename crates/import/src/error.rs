//! Why an input cannot be understood.

use std::io;

use handfast_protocol::MessageInvalid;

use super::Delimiter;
use super::limits::RECORD_BYTES_MAX;
use super::messages::SENT_MEMBERS;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    #[error(
        "its first {records} records are not those that were sent before under this producer's name, to this queue; choose another --producer"
    )]
    OtherInput { records: u64 },
    #[error(
        "some of the {records} records that were sent before under this producer's name were refused then, because their queue had been deleted: they are not there; choose another --producer"
    )]
    RefusedBefore { records: u64 },
    #[error("the input is {format}; {remedy}")]
    BinaryFormat { format: &'static str, remedy: &'static str },
    #[error("the input cannot be read: {0}")]
    Read(io::Error),
    #[error("line {line} is longer than {RECORD_BYTES_MAX} bytes, the most that a message may have")]
    LineTooLong { line: u64 },
    #[error("line {line} is not JSON: {}", json_text(cause))]
    NotJson { line: u64, cause: serde_json::Error },
    #[error(
        "line {line} has carriage returns alone, which end no line of JSON; write line feeds, for example with tr '\\r' '\\n'"
    )]
    ReturnsInJson { line: u64 },
    #[error("line {line} belongs to an array that never ends")]
    OpenArray { line: u64 },
    #[error("line {line} has text behind the array that the input is; write one array, or one value a line")]
    BehindArray { line: u64 },
    #[error("line {line} is no message as receive --output json writes it: {}", json_text(cause))]
    NotMessage { line: u64, cause: serde_json::Error },
    #[error("line {line}: a message has no member {name:?}; those that are sent are {}", SENT_MEMBERS.join(", "))]
    UnknownMember { line: u64, name: String },
    #[error("line {line}: {cause}")]
    Message { line: u64, cause: MessageInvalid },
    #[error("the input is empty: CSV begins with a line of column names")]
    NoHeader,
    #[error(
        "column {column} of the header has no name; give it one, or, if the names of the columns are further down, skip the lines above them with --skip LINES"
    )]
    UnnamedColumn { column: usize },
    #[error("columns {first} and {second} of the header are both named {name:?}; rename one of them")]
    RepeatedColumn { first: usize, second: usize, name: String },
    #[error("the header has a column {name:?} already; choose another --line-key")]
    LineKeyTaken { name: String },
    #[error(
        "line {line} has {found} fields{}, and the header has {expected}{}",
        between(delimiter),
        names_below(line, found, expected)
    )]
    FieldCount { line: u64, found: usize, expected: usize, delimiter: Delimiter },
    #[error(
        "line {line} has a value in column {column}, which has no name; name it in the header, or, if the names of the columns are in line {line}, skip what is above it with --skip {above}"
    )]
    ColumnBelowNoName { column: usize, line: u64, above: u64 },
    #[error(
        "line {line} has {found} fields, and from line {header} on all have {expected}; if line {line} is a title, skip it with --skip {}{}",
        header - 1,
        one_column(found)
    )]
    Title { line: u64, found: usize, header: u64, expected: usize },
    #[error(
        "its columns may be separated by {} ({} columns) or by {} ({} columns); say which, with --delimiter",
        first.0, first.1, second.0, second.1
    )]
    TwoDelimiters { first: (Delimiter, usize), second: (Delimiter, usize) },
    #[error(
        "line {line}, column {column}: {text} may be a number with a decimal comma, as {delimiter} separate the columns; say --decimal-comma if it is, or --decimal-comma=no to keep it as text"
    )]
    DecimalComma { line: u64, column: usize, text: String, delimiter: Delimiter },
    #[error(
        "line {line}, column {column}: the point in {text} may group thousands; say --decimal-comma if it does, or --decimal-comma=no if it is a decimal point"
    )]
    GroupedDigits { line: u64, column: usize, text: String },
    #[error("line {line} has a quotation mark inside a field without quotes; write \"...\" around it and double it")]
    StrayQuote { line: u64 },
    #[error("line {line} has text behind a closing quotation mark; double the marks inside a field")]
    TextBehindQuote { line: u64 },
    #[error("line {line} has a carriage return outside quotes that ends no line")]
    StrayReturn { line: u64 },
    #[error("line {line} opens a quotation mark that is never closed")]
    UnclosedQuote { line: u64 },
    #[error("the row of line {line} is longer than {RECORD_BYTES_MAX} bytes; is a quotation mark open?")]
    RowTooLong { line: u64 },
    #[error("line {line}, column {column} is not UTF-8 text; convert the file, for example with iconv")]
    NotText { line: u64, column: usize },
}

/// A line without a delimiter may be the name of the only column.
fn one_column(found: &usize) -> &'static str {
    if *found == 1 { "; if each line is one value, say --delimiter ," } else { "" }
}

/// Commas are not mentioned.
fn between(delimiter: &Delimiter) -> String {
    if *delimiter == Delimiter::COMMA { String::new() } else { format!(" separated by {delimiter}") }
}

/// A title above the names has fewer fields than they have.
fn names_below(line: &u64, found: &usize, expected: &usize) -> String {
    if found <= expected || *line > TITLE_LINES_MAX {
        return String::new();
    }
    format!("; if the names of the columns are in line {line}, skip what is above it with --skip {}", line - 1)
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
