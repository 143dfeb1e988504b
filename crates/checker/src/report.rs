//! The result of checking a history: one verdict per property.

/// The verdict of one property on a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Such as A1, or S for the run's substance.
    pub id: &'static str,
    pub name: &'static str,
    /// The number of checks made. 0 means that the run did not exercise the property.
    pub checks: u64,
    /// A description of each violation.
    pub wrong: Vec<String>,
}

impl Verdict {
    /// Counts one check, and notes the error if it fails.
    pub(crate) fn check(&mut self, holds: bool, wrong: impl FnOnce() -> String) {
        self.checks += 1;
        if !holds {
            self.wrong.push(wrong());
        }
    }
}

/// A violation of one property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub id: &'static str,
    pub name: &'static str,
    pub what: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({}): {}", self.name, self.id, self.what)
    }
}

/// All verdicts on a run, in the order of the properties.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub verdicts: Vec<Verdict>,
}

impl Report {
    pub fn is_good(&self) -> bool {
        self.verdicts.iter().all(|verdict| verdict.wrong.is_empty())
    }

    pub fn violations(&self) -> impl Iterator<Item = Violation> {
        self.verdicts.iter().flat_map(|Verdict { id, name, wrong, .. }| {
            wrong.iter().map(|what| Violation { id, name, what: what.clone() })
        })
    }
}
