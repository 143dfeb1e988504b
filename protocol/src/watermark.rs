//! The types with which a coordinator finds out that a database has lost commits, and reports it.

use std::fmt;
use std::ops::RangeInclusive;

use crate::{CoordinatorId, GlobalId, Incarnation, Timestamp};

/// A row among a database's marker rows that says how far the coordinator has verified its commits there. A database
/// that returns to an earlier state also returns to an earlier watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Watermark {
    /// Each of the first `commits` commits is in the database, or was reported as lost.
    pub commits: u64,
    /// No other commit was decided before this time.
    pub time: Timestamp,
}

/// Looks for marker rows, and advances the watermark if all are there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkerCheck {
    pub coordinator: CoordinatorId,
    /// Distinguishes the watermarks of resources that share a table.
    pub series: u64,
    /// The transactions that should have a `committed` row.
    pub ids: Vec<GlobalId>,
    pub expected: Option<Watermark>,
    /// Replaces `expected` in the statement that finds `expected` and all rows. Without it, nothing is written.
    pub next: Option<Watermark>,
}

impl MarkerCheck {
    /// The key of a watermark's row. The series takes the place of the incarnation, so no transaction has this id.
    pub fn key(&self, watermark: Watermark) -> GlobalId {
        let (epoch, sequence) = (watermark.commits, watermark.time.0);
        GlobalId { coordinator: self.coordinator, incarnation: Incarnation(self.series), epoch, sequence }
    }

    /// The keys of all watermarks of the series.
    pub fn keys(&self) -> RangeInclusive<GlobalId> {
        let key = |bound| self.key(Watermark { commits: bound, time: Timestamp(bound) });
        key(0)..=key(u64::MAX)
    }

    /// The result of a check that has written `next`.
    pub fn advanced(&self) -> MarkersFound {
        MarkersFound { watermark: self.next, missing: Vec::new() }
    }

    /// The result of a check that has found these keys of watermarks and of `committed` rows.
    pub fn found(&self, mut rows: Vec<GlobalId>) -> MarkersFound {
        rows.sort_unstable();
        let highest = rows.iter().rfind(|row| self.keys().contains(row));
        MarkersFound {
            watermark: highest.map(|key| Watermark { commits: key.epoch, time: Timestamp(key.sequence) }),
            missing: self.ids.iter().copied().filter(|id| rows.binary_search(id).is_err()).collect(),
        }
    }
}

/// The state of a database after a [`MarkerCheck`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkersFound {
    pub watermark: Option<Watermark>,
    /// The transactions without a `committed` row.
    pub missing: Vec<GlobalId>,
}

/// Commits that a database had confirmed and no longer has. All were decided at or after `from`, and before `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostCommits {
    /// A lower bound. It excludes commits that are too old to be verified.
    pub count: u64,
    pub from: Timestamp,
    pub to: Timestamp,
}

impl fmt::Display for LostCommits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            0 => f.write_str("an unknown number of commits")?,
            1 => f.write_str("at least 1 commit")?,
            count => write!(f, "at least {count} commits")?,
        }
        write!(f, " from {} to {}", self.from, self.to)
    }
}
