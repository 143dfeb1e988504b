//! Parses `HANDFAST_CRASH_AT` and triggers the crash point that it selects.

use std::str::FromStr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::CrashPoint;
use crate::control::Controlled;

/// The environment variable that arms a crash point: `POINT[/KIND][#TIMES][=stop]`, or `@FILE` for a
/// [`Control`](crate::Control).
pub const VARIABLE: &str = "HANDFAST_CRASH_AT";

static SELECTION: OnceLock<Selection> = OnceLock::new();

#[derive(Debug)]
pub(crate) enum Selection {
    Fixed(Armed),
    Controlled(Controlled),
}

#[derive(Debug)]
pub(crate) struct Armed {
    point: CrashPoint,
    kind: Option<String>,
    action: CrashAction,
    /// How many more times the point must be reached, including the time that triggers it.
    left: AtomicU32,
    /// Whether a command or request of the selected kind has been seen.
    met: AtomicBool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CrashAction {
    Abort,
    #[cfg(unix)]
    Stop,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnableError {
    #[error("{VARIABLE}={value}: there is no crash point {point}; see them with: handfast crash-points")]
    Point { value: String, point: String },
    #[error("{VARIABLE}={value}: expected POINT[/KIND][#TIMES][=stop]")]
    Form { value: String },
}

/// Reads [`VARIABLE`]. Call this at the start of `main`; later calls have no effect.
pub fn enable() -> Result<(), EnableError> {
    let Some(value) = std::env::var_os(VARIABLE) else { return Ok(()) };
    let value = value.to_string_lossy();
    let selection = match value.strip_prefix('@') {
        Some(file) => Selection::Controlled(Controlled::new(file.as_ref())),
        None => Selection::Fixed(value.parse()?),
    };
    // `set` fails only on a repeated call.
    SELECTION.set(selection).ok();
    Ok(())
}

pub(crate) fn selection() -> Option<&'static Selection> {
    SELECTION.get()
}

impl Selection {
    pub fn reach(&self, point: CrashPoint, kinds: Option<&[&str]>) {
        match self {
            Selection::Fixed(armed) => armed.reach(point, kinds),
            Selection::Controlled(controlled) => controlled.reach(point, kinds),
        }
    }
}

impl Armed {
    pub fn reach(&self, point: CrashPoint, kinds: Option<&[&str]>) {
        if self.is_due(point, kinds) {
            self.act();
        }
    }

    fn is_due(&self, point: CrashPoint, kinds: Option<&[&str]>) -> bool {
        let is_kind = match (&self.kind, kinds) {
            (None, _) => true,
            (Some(kind), Some(kinds)) => kinds.contains(&kind.as_str()),
            (Some(_), None) => self.met.load(Ordering::Relaxed),
        };
        if !is_kind {
            return false;
        }
        self.met.store(true, Ordering::Relaxed);
        let count_down = |left: u32| left.checked_sub(1);
        point == self.point && self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, count_down) == Ok(1)
    }

    fn act(&self) {
        eprintln!("crash point {} reached", self.point.name());
        match self.action {
            CrashAction::Abort => std::process::abort(),
            #[cfg(unix)]
            CrashAction::Stop => suspend(),
        }
    }
}

/// Returns after another process has sent SIGCONT.
#[cfg(unix)]
fn suspend() {
    use rustix::process::{Signal, getpid, kill_process};

    /// The time within which some thread of the process handles a signal. A sleeping thread wakes immediately.
    const SIGNAL_DELAY_MAX: std::time::Duration = std::time::Duration::from_millis(200);

    kill_process(getpid(), Signal::STOP).expect("a process may signal itself");
    // Another thread may take the signal. This one must not go on before that.
    std::thread::sleep(SIGNAL_DELAY_MAX);
}

impl FromStr for Armed {
    type Err = EnableError;

    fn from_str(value: &str) -> Result<Armed, EnableError> {
        let form = || EnableError::Form { value: value.to_owned() };
        let (rest, action) = match value.split_once('=') {
            None => (value, CrashAction::Abort),
            #[cfg(unix)]
            Some((rest, "stop")) => (rest, CrashAction::Stop),
            Some(_) => return Err(form()),
        };
        let (rest, times) = match rest.split_once('#') {
            None => (rest, 1),
            Some((rest, times)) => (rest, times.parse().ok().filter(|&times| times > 0).ok_or_else(form)?),
        };
        let (name, kind) = match rest.split_once('/') {
            None => (rest, None),
            Some((_, "")) => return Err(form()),
            Some((name, kind)) => (name, Some(kind.to_owned())),
        };
        let unknown = || EnableError::Point { value: value.to_owned(), point: name.to_owned() };
        let point = CrashPoint::named(name).ok_or_else(unknown)?;
        Ok(Armed { point, kind, action, left: AtomicU32::new(times), met: AtomicBool::new(false) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_values_are_rejected() {
        let table = [
            ("", "HANDFAST_CRASH_AT=: there is no crash point ; see them with: handfast crash-points"),
            (
                "nowhere",
                "HANDFAST_CRASH_AT=nowhere: there is no crash point nowhere; see them with: handfast crash-points",
            ),
            ("told=go", "HANDFAST_CRASH_AT=told=go: expected POINT[/KIND][#TIMES][=stop]"),
            ("told#0", "HANDFAST_CRASH_AT=told#0: expected POINT[/KIND][#TIMES][=stop]"),
            ("told/", "HANDFAST_CRASH_AT=told/: expected POINT[/KIND][#TIMES][=stop]"),
        ];
        for (value, error) in table {
            assert_eq!(value.parse::<Armed>().unwrap_err().to_string(), error);
        }
    }

    #[test]
    fn a_point_triggers_once_at_its_count_and_kind() {
        use CrashPoint::{Asking, LogWritten, Told};
        let due = |value: &str, passed: &[(CrashPoint, Option<&[&str]>)]| -> Vec<bool> {
            let armed: Armed = value.parse().unwrap();
            passed.iter().map(|(point, kinds)| armed.is_due(*point, *kinds)).collect()
        };
        let commit: Option<&[&str]> = Some(&["prepare", "commit"]);
        let other: Option<&[&str]> = Some(&["prepare"]);
        assert_eq!(due("told", &[(Asking, None), (Told, None), (Told, other)]), [false, true, false]);
        assert_eq!(due("told#2", &[(Told, None), (Told, None), (Told, None)]), [false, true, false]);
        assert_eq!(due("told/commit", &[(Told, other), (Told, commit)]), [false, true]);
        // The log does not know what it writes. Its points are taken to be about the entry that was proposed before.
        let log = [(LogWritten, None), (Asking, other), (LogWritten, None), (Asking, commit), (LogWritten, None)];
        assert_eq!(due("log-written/commit", &log), [false, false, false, false, true]);
    }

    #[test]
    fn point_names_are_unique() {
        let mut names: Vec<&str> = CrashPoint::ALL.iter().map(|point| point.name()).collect();
        assert!(names.iter().all(|name| CrashPoint::named(name).is_some()));
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), CrashPoint::ALL.len());
    }
}
