//! Models of a cluster in which a deposed leader goes on beside its successor: as a participant (P73), and as the
//! coordinator of a delegated transaction (P80).

pub mod marker;
pub mod participant;

/// A leader of the cluster, in the order of their epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Leader {
    #[default]
    First,
    Second,
}

const LEADERS: [Leader; 2] = [Leader::First, Leader::Second];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    Committed,
    RolledBack,
}
