//! The visit of a coordinator that uses this queue manager as its resource (P3).

use handfast_protocol::Incarnation;

/// The last visit of a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Visit {
    pub incarnation: Incarnation,
    pub epoch: u64,
}

/// How a coordinator presents itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Approach {
    /// This queue manager is being registered there.
    First,
    /// It was registered; the visits are compared.
    Again,
    /// The operator accepts any last visit, or none.
    Adopt,
}

/// The result of an attach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attached {
    /// The visit is recorded: the coordinator may go on.
    Recorded,
    /// Another incarnation or a later epoch of it was here.
    Ahead(Visit),
    /// It was never here.
    Unknown,
    /// There is no room to remember one more coordinator.
    TooMany,
}
