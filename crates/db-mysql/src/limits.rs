//! The limits for MariaDB and MySQL, each with its reason.

use std::time::Duration;

/// The database closes a session that is idle for the transaction's timeout plus this margin. That releases the locks
/// of a client whose host has failed.
pub const WAIT_LONGER: Duration = Duration::from_secs(30);

/// A client closes an idle connection before the server does.
pub const IDLE_AGE_MAX: Duration = Duration::from_secs(25);

/// MySQL has no limit on prepared branches. With this one, a scan reports all of them (P9).
pub const PREPARED_BRANCHES_MAX: u32 = 10_000;

/// The heartbeat interval of the session that holds the instance lock (P3). The database closes that session if it is
/// idle for longer than the timeout below. A server that lost power either restarts after that timeout or waits for it.
pub const LOCK_HEARTBEAT: Duration = Duration::from_secs(2);
pub const LOCK_SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// The interval between polls of the server's status tables. The server refreshes its transaction list only if the list
/// has not been read for 100 ms.
pub const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// The interval between checks for lock waits. Even a time limit of a few hundred milliseconds gets several samples.
pub const LOCK_SAMPLE_INTERVAL: Duration = Duration::from_millis(40);

/// MySQL's shortest limit of a wait for a row is a second, and it checks that limit once a second.
pub const SHORTEST_ROW_WAIT_ENDS: Duration = Duration::from_secs(2);

/// The protocol sends more bytes than these in several packets.
pub const PACKET_MAX: usize = 0xFF_FFFF;

/// Digits of a DECIMAL, and those of them behind the point.
pub const DECIMAL_DIGITS_MAX: usize = 65;
pub const DECIMALS_MAX: usize = 38;
pub const DECIMALS_OF_MYSQL_MAX: usize = 30;

/// A trigger looks up the types of its columns again after this time, because a table may have been altered.
pub const COLUMN_TYPES_TTL: Duration = Duration::from_secs(1);

/// An error quotes this many characters of a value.
pub const VALUE_SHOWN_MAX: usize = 100;

/// Behind a load balancer, a client connects this often to reach the node of a session that it has to end.
pub const KILL_CONNECTIONS_MAX: usize = 8;

/// A restore has ended when it has locked no table, and created none for this long.
pub const RESTORE_PAUSE_MAX: Duration = Duration::from_secs(3);

/// A health check searches other databases for non-transactional tables for this long. An instance with a database for
/// each tenant can have more tables than one call could read.
pub const ENGINES_CHECKED_FOR: Duration = Duration::from_millis(500);
/// The same for `resource add` and `resource test`.
pub const ENGINES_EXAMINED_FOR: Duration = Duration::from_secs(5);
/// An application's session repeats its own search after this time, and this multiple of the time that it has taken.
pub const ENGINES_TRUSTED_FOR: Duration = Duration::from_secs(10);
pub const ENGINES_TRUSTED_FOR_SEARCHES: u32 = 100;

/// An error names this many tables.
pub const TABLES_NAMED_MAX: usize = 10;
