//! Named places in the programs at which a test can end or stop the process: between any two steps of a commit that a crash
//! can tell apart.
//!
//! A program that calls [`enable`] reads [`VARIABLE`]; in any other, such as an application that links the client, the
//! places do nothing, whatever its environment says. Each place costs one read of memory.
//!
//! ```text
//! HANDFAST_CRASH_AT=log-written             abort when the log has written something
//! HANDFAST_CRASH_AT=log-written/decide      ... that decides a transaction
//! HANDFAST_CRASH_AT=asking/commit#2=stop    stop (SIGSTOP) before a resource is told to commit for the second time
//! ```

mod armed;
mod point;

pub use armed::{EnableError, VARIABLE, enable};
pub use point::CrashPoint;

/// Whether this process is to end at some place. If not, callers can skip work that is done for the crash points only.
pub fn is_armed() -> bool {
    armed::armed().is_some()
}

/// Tells that the process has reached this point.
pub fn reach(point: CrashPoint) {
    if let Some(armed) = armed::armed() {
        armed.reach(point, None);
    }
}

/// Tells that the process has reached this point with things of these kinds. The log's points do not know what they are
/// about, so they are taken to be about the same things: `log-written/decide` is the first write after a decision was
/// proposed.
pub fn reach_about<Kinds>(point: CrashPoint, kinds: impl FnOnce() -> Kinds)
where
    Kinds: IntoIterator<Item = &'static str>,
{
    if let Some(armed) = armed::armed() {
        armed.reach(point, Some(&kinds().into_iter().collect::<Vec<_>>()));
    }
}
