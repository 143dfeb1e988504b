//! Reserves file descriptors for the log, the store, databases and remotes, however many clients connect (S17).
//!
//! The kernel gives each new file the lowest free descriptor. The server refuses any connection whose descriptor is
//! above a ceiling, so the higher numbers stay free for its own files. This needs no counter, and it accounts for the
//! files of an application that embeds the server.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, getrlimit};

use crate::auth::authenticator::ListenerKind;
use crate::limits::{ADMINISTRATOR_DESCRIPTORS, DESCRIPTORS_RESERVED, OUTGOING_DESCRIPTORS_SHARE};

/// The process's limit of open files. It is read each time, so that `prlimit` takes effect without a restart.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The lowest descriptor that is reserved.
pub fn ceiling(limit: u64) -> u64 {
    let reserved = DESCRIPTORS_RESERVED + limit / OUTGOING_DESCRIPTORS_SHARE;
    // Under a small limit the store keeps fewer files open.
    limit.saturating_sub(reserved).max(limit / 2)
}

/// Whether the server can keep this connection, which it has just accepted.
pub fn can_keep(connection: &impl AsRawFd, listener_kind: ListenerKind) -> bool {
    let extra = if listener_kind == ListenerKind::Own { ADMINISTRATOR_DESCRIPTORS } else { 0 };
    u64::try_from(connection.as_raw_fd()).is_ok_and(|descriptor| descriptor < ceiling(limit()) + extra)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s17_the_reserve_grows_with_the_limit() {
        assert_eq!([256, 512, 1024, 524_288].map(ceiling), [128, 256, 544, 458_400]);
    }
}
