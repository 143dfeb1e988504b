//! Types for attaching a coordinator that uses this queue manager as a resource (P3).

use handfast_protocol::Incarnation;

/// The incarnation and epoch with which a coordinator last attached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attachment {
    pub incarnation: Incarnation,
    pub epoch: u64,
}

/// The kind of an attach request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Approach {
    /// The coordinator is registering this queue manager.
    First,
    /// The queue manager is already registered, so the request is compared with the last attachment.
    Again,
    /// An operator has chosen to accept any previous attachment, or none.
    Adopt,
}

/// The result of an attach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attached {
    /// The attachment is recorded, and the coordinator may proceed.
    Recorded,
    /// Another incarnation or a later epoch of the coordinator has attached before.
    Ahead(Attachment),
    /// The coordinator has never attached.
    Unknown,
    /// The limit of attached coordinators is reached.
    TooMany,
}
