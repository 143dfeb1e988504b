//! The limits of this crate, each with its reason.

use std::ops::Range;
use std::time::Duration;

/// The maximum time from launch until the server accepts connections, including crash recovery. That takes about a
/// second on an idle host, and longer under load.
pub const READY_WITHIN: Duration = Duration::from_secs(60);

/// These ports are below the kernel's range for outgoing connections (32768 and up). Inside that range, a client that retries
/// against a killed server may get the server's own port, connect to itself, and keep the server from coming back.
pub const PORTS: Range<u16> = 20_000..32_000;

/// The number of ports to try for a first start. Another process may take a free port just before the launch.
pub const PORT_ATTEMPTS: u32 = 10;

/// Lines of the server's log that an error quotes.
pub const LOG_LINES_MAX: usize = 40;
