//! PostgreSQL's errors by cause, as beginnings of SQLSTATEs (P22).
//! An unlisted error counts against the message if the database is otherwise healthy.

/// Faults of the schema, or of storage if [`WORLD`] has them too. A program reports both as an outage. A text after the
/// code must occur in the error's message or in the name of its routine: messages may be translated, and some drivers
/// omit the routine. These texts keep out row-level security, CHECK constraints, the error of the guard, and malformed
/// values.
#[rustfmt::skip]
pub const SCHEMA: &[&str] = &[
    "3F000", "42701", "42702", "42703", "42704 does not exist", "42712", "42725", "42803", "42804", "42809", "42846",
    "428C9", "42P01", "42P02", "42P05", "42P08", "42P09", "42P10", "42P17", "42P18", "42P19", "42P20", "42P21", "42P22",
    "53100",
    "42501 aclcheck_error", "42501 nextval_internal", "42501 permission denied for",
    "42501 call_string_check_hook", "42501 set_config_", "42501 permission denied to set",
    "42883 ParseFuncOrColumn", "42883 function", "42883 procedure", "42883 op_error", "42883 operator does not exist",
    "42601 transformInsertRow", "42601 INSERT has more", "42601 scanner_yyerror",
    "42601 syntax error at or near", "42601 syntax error at end of input",
    "22P02 enum_in", "22P02 enum_recv", "22P02 invalid input value for enum",
    "23514 ExecFindPartition", "23514 no partition of relation",
    "0A000 RevalidateCachedQuery", "0A000 cached plan",
];

/// In a program, one message can cause the errors of this list and the next every time, so they count in `abandoned`. The
/// statement does not suit the state of the transaction, as after an error that was caught, or is not supported.
pub const MISUSE: &[&str] = &["0A000", "25000", "25001", "25P01", "25P02", "2D"];

/// The database has ended the session, because the program was too slow.
pub const SESSION_LIMIT: &[&str] = &["25P03"];

/// The work was cancelled, as by statement_timeout or transaction_timeout, or is unsupported, such as preparing a
/// transaction that ran NOTIFY. A single occurrence may be transient.
pub const CUT: &[&str] = &["57014", "25P04", "0A000"];

/// Environment errors: connection, transaction state, authorization, missing database, serialization, resources, locks,
/// shutdown, I/O, snapshots, configuration, foreign servers and corruption. An exhausted sequence (2200H) fails for
/// every message.
pub const WORLD: &[&str] =
    &["08", "2200H", "25", "26", "28", "2D", "3D", "40", "53", "55", "57P", "58", "72", "F0", "HV", "XX001", "XX002"];

/// Treated as unlisted when raised by a statement or function, although the rest of their classes are in [`WORLD`]: an
/// exceeded limit and an unmet prerequisite.
pub const UNLISTED: &[&str] = &["53400", "55000"];

/// Data errors: cardinality, invalid data, constraints, names and syntax, view check options, size or complexity
/// limits, and errors raised by a function.
pub const MESSAGE: &[&str] = &["21", "22", "23", "42", "44", "54", "P0"];

/// The statement is not allowed in any transaction, or changes a setting that no session can change.
pub const STATEMENT: &[&str] = &["25001", "2D000", "55P02"];

/// Invalid names, syntax or settings. These are statement errors if they occur while the statement is parsed.
pub const TEXT: &[&str] = &["42", "3F", "22023"];

/// A command without parameters, such as COPY or REFRESH, cannot be applied to its object, or refers to a missing
/// cursor, database or file.
pub const COMMAND: &[&str] = &["0A000", "2B", "34", "3D", "55000", "58P01"];

/// PostgreSQL routines in which error 42501 is caused by the message: row-level security, and functions that raise it
/// explicitly.
pub const REFUSES_ROWS: &[&str] = &["ExecWithCheckOptions", "exec_stmt_raise", "PLy_elog_impl"];

/// PostgreSQL routines that fail for every message until an administrator runs VACUUM, adds a key to a published table,
/// or populates a materialized view.
pub const REFUSES_ALL: &[&str] =
    &["GetNewTransactionId", "GetNewMultiXactId", "CheckCmdReplicaIdentity", "ExecOpenScanRelation"];
