//! SQLite's errors by cause, as primary result codes (P22).
//! An unlisted error counts against the message if the database is otherwise healthy.

/// Extended result codes of the marker row insert that mean a rollback marker already exists, so the transaction can
/// never commit (P12).
pub const FENCED: &[i32] = &[1555, 2067];

/// Faults of the schema, or of storage if [`WORLD`] has them too. A program reports both as an outage. The text after the
/// code must occur in the error's message.
#[rustfmt::skip]
pub const SCHEMA: &[&str] = &[
    "1 no such table", "1 no such column", "1 no such function", "1 no such index", "1 has no column named",
    "1 values were supplied", "1 ambiguous column name", "1 ON CONFLICT clause does not match", "13 disk is full",
    "1 incomplete input", "1 unrecognized token",
];

/// The statement was interrupted.
pub const CUT: &[i32] = &[9];

/// Environment errors: permission denied, aborted, busy, locked, out of memory, read-only, I/O error, corruption, disk
/// full, cannot open, locking protocol, schema changed, file too large, and not a database.
pub const WORLD: &[i32] = &[3, 4, 5, 6, 7, 8, 10, 11, 13, 14, 15, 17, 22, 26];

/// Invalid SQL, a missing table or a missing permission. This is a statement error if SQLite cannot parse the
/// statement. Otherwise it counts against the message (an invalid number, for example).
pub const STATEMENT: &[i32] = &[1, 23];

/// Data errors: value too large, constraint violation, type mismatch, and parameter out of range.
pub const MESSAGE: &[i32] = &[18, 19, 20, 25];
