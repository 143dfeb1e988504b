//! The event trace of a run. It is hashed, so that two runs can be compared, and optionally printed.

use std::hash::{DefaultHasher, Hash, Hasher};

#[derive(Debug)]
pub(super) struct Trace {
    sum: DefaultHasher,
    verbose: bool,
}

impl Trace {
    pub fn silent() -> Trace {
        Trace { sum: DefaultHasher::new(), verbose: false }
    }

    pub fn verbose() -> Trace {
        Trace { verbose: true, ..Trace::silent() }
    }

    pub fn log(&mut self, now: u64, line: impl FnOnce() -> String) {
        let line = line();
        (now, &line).hash(&mut self.sum);
        if self.verbose {
            println!("{now:>6} {line}");
        }
    }

    /// Adds `what` to the sum without printing it.
    pub fn note(&mut self, what: &impl Hash) {
        what.hash(&mut self.sum);
    }

    /// Two runs with the same events have the same sum.
    pub fn sum(&self) -> u64 {
        self.sum.finish()
    }
}
