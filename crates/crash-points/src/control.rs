//! Arms the crash points of a running process through a file. The process takes a new value from that file when it next
//! reaches any point, and lists the points that it has passed in a second file.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use crate::CrashPoint;
use crate::armed::Armed;

/// The side of the process that arms the points.
#[derive(Debug, Clone)]
pub struct Control {
    path: PathBuf,
}

impl Control {
    pub fn new(path: &Path) -> Control {
        Control { path: path.to_owned() }
    }

    /// The value of [`VARIABLE`](crate::VARIABLE) for the controlled process.
    pub fn value(&self) -> String {
        format!("@{}", self.path.display())
    }

    /// Replaces the armed point with `POINT[/KIND][#TIMES][=stop]`. An empty value arms none.
    pub fn arm(&self, value: &str) -> io::Result<()> {
        let written = self.path.with_extension("written");
        fs::write(&written, value)?;
        fs::rename(written, &self.path)
    }

    /// Each `POINT/KIND` that the process has passed.
    pub fn passed(&self) -> BTreeSet<String> {
        fs::read_to_string(self.path.with_extension("passed")).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    fn take(&self) -> Option<String> {
        let taken = self.path.with_extension("taken");
        fs::rename(&self.path, &taken).and_then(|()| fs::read_to_string(taken)).ok()
    }

    fn note_passed(&self, name: &str) -> io::Result<()> {
        let mut file = File::options().create(true).append(true).open(self.path.with_extension("passed"))?;
        file.write_all(format!("{name}\n").as_bytes())
    }
}

/// The side of the process that has the points.
#[derive(Debug)]
pub(crate) struct Controlled {
    control: Control,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    armed: Option<Armed>,
    passed: BTreeSet<String>,
}

impl Controlled {
    pub fn new(path: &Path) -> Controlled {
        Controlled { control: Control::new(path), state: Mutex::default() }
    }

    pub fn reach(&self, point: CrashPoint, kinds: Option<&[&str]>) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = self.control.take() {
            state.armed = value.parse().ok();
        }
        for name in kinds.unwrap_or_default().iter().map(|kind| format!("{}/{kind}", point.name())) {
            if !state.passed.contains(&name) && self.control.note_passed(&name).is_ok() {
                state.passed.insert(name);
            }
        }
        if let Some(armed) = &state.armed {
            armed.reach(point, kinds);
        }
    }
}
