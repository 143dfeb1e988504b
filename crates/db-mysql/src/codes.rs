//! The errors of MariaDB and MySQL by cause, as numbers (P22).
//! An unlisted error counts against the message if the database is otherwise healthy.

/// Errors of the insert that mean the marker row already exists.
pub const TAKEN: &[u16] = &[1062];

/// The open transaction is not the one that was begun: the savepoint is missing, or the session is read-only.
pub const ENDED: &[u16] = &[1305, 1792];

/// A storage engine in the transaction does not support savepoints. The transaction continues, and existing savepoints
/// can still be released.
pub const NO_SAVEPOINT: &[u16] = &[1178];

/// Errors of the commit that mean the transaction rolled back because another cluster node committed first.
pub const ROLLED_BACK: &[u16] = &[1213, 3101];

/// Errors of XA COMMIT and XA ROLLBACK that mean there is no such branch, or that it has rolled back by itself.
pub const NO_BRANCH: &[u16] = &[1397, 1402, 1613, 1614];

/// Errors of a locking read that mean the marker row is locked.
pub const LOCKED: &[u16] = &[1205, 3572];

/// Faults of the schema, or of storage if [`WORLD`] has them too. A program reports both as an outage. A text after the
/// number must occur in the error's message. The rows: tables, views, columns, indexes and partitions; routines;
/// privileges; full disks; and full-text indexes, generated columns, sequences and syntax. An unknown member of an ENUM
/// is not listed, because a malformed number has the same error, 1265. The server looks up the column.
#[rustfmt::skip]
pub const SCHEMA: &[&str] = &[
    "1049", "1052", "1054", "1136", "1146", "1176", "1356", "1364", "1526", "1932",
    "1305 FUNCTION", "1305 PROCEDURE", "1318",
    "1044", "1142", "1143", "1227", "1370", "1449",
    "1021", "1114",
    "1191", "1906", "4091 SEQUENCE", "1064 SQL syntax",
];

/// In a program, one message can cause the errors of this list and the next every time, so they count in `abandoned`. The
/// statement does not suit the state of an XA transaction or of the connection. Here 1305 is a missing savepoint, as
/// after a deadlock.
pub const MISUSE: &[u16] = &[1305, 1399, 2014];

/// The database has ended the session, because the program was too slow or a statement was too large.
pub const SESSION_LIMIT: &[u16] = &[1153, 4031];

/// Further errors of a program's connection: refused logins, and the numbers of client libraries.
pub const UNREACHABLE: &[u16] =
    &[1042, 1130, 1698, 1862, 3118, 4151, 2000, 2001, 2004, 2007, 2008, 2009, 2010, 2011, 2012, 2026, 2055];

/// The statement was cancelled, for example by max_statement_time. A single occurrence may be transient.
pub const CUT: &[u16] = &[1317, 1969, 3024];

/// The server or a proxy dropped or refused the connection. The statement's result is unknown. Those from 9001 are
/// ProxySQL's, which has found no server for the statement.
pub const CONNECTION: &[u16] = &[
    1040, 1045, 1047, 1053, 1129, 1152, 1153, 1154, 1155, 1156, 1157, 1158, 1159, 1160, 1161, 1184, 1203, 1226, 1927,
    2002, 2003, 2005, 2006, 2013, 4031, 9001, 9002, 9004, 9006,
];

/// Environment errors: locks, resource limits, concurrent schema changes, read-only servers, foreign servers,
/// corruption and exhausted counters.
pub const WORLD: &[u16] = &[
    3, 126, 127, 134, 145, 159, 167, 1015, 1016, 1020, 1021, 1026, 1030, 1034, 1036, 1037, 1041, 1114, 1135, 1194,
    1195, 1205, 1206, 1213, 1290, 1412, 1429, 1461, 1467, 1613, 1614, 1615, 1812, 1814, 1836, 3101, 3572, 4084,
];

/// Data errors: values that do not fit, constraint violations and errors raised by a procedure.
pub const MESSAGE: &[u16] = &[1048, 1062, 1264, 1265, 1292, 1366, 1406, 1451, 1452, 1644, 1690, 3819, 4025];

/// Statement errors: a missing privilege, definer or procedure, an omitted column that has no default, a value for a
/// generated column, a call that does not match its procedure, a statement that the binary log cannot record, or a
/// commit or temporary table inside XA. Any other error while preparing a statement is also a statement error. 1045 is
/// a connection error only while connecting.
pub const STATEMENT: &[u16] =
    &[1044, 1045, 1142, 1143, 1227, 1305, 1318, 1364, 1370, 1399, 1414, 1449, 1665, 1785, 1906, 4091];

/// An invalid file, database, table, column, setting or role. This is a statement error if the statement is a command
/// without parameters.
pub const COMMAND: &[u16] = &[13, 29, 1049, 1050, 1051, 1054, 1060, 1146, 1231, 1232, 1298, 3530];
