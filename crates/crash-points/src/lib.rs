//! Named points at which a test can abort or suspend a process. There is one between any two steps of a commit that a
//! crash can distinguish.
//!
//! Crash points are active only in a binary that calls [`enable`], which reads [`VARIABLE`]. In any other binary, such
//! as an application that links the client, they do nothing regardless of the environment. Each point costs one memory
//! read.
//!
//! ```text
//! HANDFAST_CRASH_AT=log-written             abort after the first log write
//! HANDFAST_CRASH_AT=log-written/decide      abort after the log write of a commit decision
//! HANDFAST_CRASH_AT=asking/commit#2=stop    suspend (SIGSTOP) before the second commit request to a resource
//! HANDFAST_CRASH_AT=@FILE                   take one such value after another from FILE
//! ```

mod armed;
mod control;
mod point;

pub use armed::{EnableError, VARIABLE, enable};
pub use control::Control;
pub use point::CrashPoint;

/// Whether a crash point is armed. If not, callers can skip work that only crash points need.
pub fn is_armed() -> bool {
    armed::selection().is_some()
}

/// Signals that the process has reached `point`.
pub fn reach(point: CrashPoint) {
    if let Some(selection) = armed::selection() {
        selection.reach(point, None);
    }
}

/// Signals that the process has reached `point` while handling commands or requests of these kinds.
///
/// The log does not know what it writes, so its points inherit the kinds seen earlier: `log-written/decide` is the
/// first write after a decision was proposed.
pub fn reach_about<Kinds>(point: CrashPoint, kinds: impl FnOnce() -> Kinds)
where
    Kinds: IntoIterator<Item = &'static str>,
{
    if let Some(selection) = armed::selection() {
        selection.reach(point, Some(&kinds().into_iter().collect::<Vec<_>>()));
    }
}
