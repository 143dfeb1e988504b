//! The requests that a coordinator sends to a resource, and the resource's responses.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use uuid::Uuid;

use crate::marker::send_row;
use crate::{
    AbortCause, CoordinatorId, GlobalId, Heuristic, Incarnation, MarkerCheck, MarkersFound, Outcome, PrepareVote,
    ResourceName, Xid,
};

/// Identifies a coordinator to a resource. Each resource records the identity and compares it on the next attach, which
/// detects restored and cloned data directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub coordinator: CoordinatorId,
    pub incarnation: Incarnation,
    pub epoch: u64,
}

impl Identity {
    /// Returns the global id of the transaction with this sequence number in this epoch.
    pub fn id(&self, sequence: u64) -> GlobalId {
        let Identity { coordinator, incarnation, epoch } = *self;
        GlobalId { coordinator, incarnation, epoch, sequence }
    }

    /// The ids of all epochs of this incarnation.
    pub fn ids(&self) -> RangeInclusive<GlobalId> {
        let id = |bound| GlobalId { epoch: bound, ..self.id(bound) };
        id(0)..=id(u64::MAX)
    }

    /// The ids of all incarnations of this coordinator.
    pub fn coordinator_ids(&self) -> RangeInclusive<GlobalId> {
        let id = |bound| GlobalId { incarnation: Incarnation(bound), epoch: bound, ..self.id(bound) };
        id(0)..=id(u64::MAX)
    }

    /// Returns whether this coordinator incarnation issued `id`, in any epoch.
    pub fn made(&self, id: GlobalId) -> bool {
        id.coordinator == self.coordinator && id.incarnation == self.incarnation
    }
}

/// The limit of [`ResourceResponse::Listed`]. A result over ODBC holds only a few more.
pub const LISTED_MARKERS_MAX: usize = 500_000;

/// A request to a resource. Every request is safe to retry after a failure or a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResourceRequest {
    /// Verifies the resource's id and the last attached coordinator, then records this coordinator. With `adopt`, the
    /// operator accepts whichever coordinator the resource has recorded.
    ///
    /// The response is [`ResourceResponse::Attached`], [`ResourceResponse::Ahead`] or
    /// [`ResourceResponse::UnknownCoordinator`].
    Attach { identity: Identity, adopt: bool },
    /// Lists the prepared branches with this coordinator id, from any incarnation and epoch. The response is
    /// [`ResourceResponse::Scanned`].
    Scan { coordinator: CoordinatorId },
    /// Prepares a branch at a service. Database branches are prepared by the client instead, and PostgreSQL only
    /// verifies that its synchronous standbys have the branch. The response is [`ResourceResponse::Voted`].
    Prepare { xid: Xid },
    /// Commits a prepared branch. The response is [`ResourceResponse::Done`], or [`ResourceResponse::Heuristic`] if the
    /// branch no longer exists and no marker row records its outcome.
    Commit { xid: Xid },
    /// Rolls back a branch. An unknown branch counts as rolled back, not as a heuristic hazard. The response is
    /// [`ResourceResponse::Done`] or [`ResourceResponse::Heuristic`].
    Rollback { xid: Xid },
    /// Like `Rollback`, for a gRPC service, which may be a queue manager and then needs the cause.
    Abort { xid: Xid, cause: Box<AbortCause> },
    /// Reads the transaction's outcome or, if there is none, fences the transaction so that it can no longer commit.
    /// Both happen in one durable statement. The response is [`ResourceResponse::Fenced`].
    Fence { id: GlobalId },
    /// Deletes the `committed` marker rows with `from <= gtrid <= through`. The response is [`ResourceResponse::Done`].
    ClearMarkers { from: GlobalId, through: GlobalId },
    /// Verifies that a database still has commits. The response is [`ResourceResponse::Checked`].
    CheckMarkers(Box<MarkerCheck>),
    /// Allows a service to discard its record of a heuristically completed branch. The response is
    /// [`ResourceResponse::Done`].
    Forget { xid: Xid },
    /// Finds out what has become of marker rows that were inserted early, without waiting for their locks. Without
    /// `is_prompt`, it may take a moment to tell an open marker from an absent one. The response is
    /// [`ResourceResponse::Inspected`].
    Inspect { ids: Vec<GlobalId>, is_prompt: bool },
    /// Like `Fence`, for several transactions with one flush. The response is [`ResourceResponse::FencedAll`].
    FenceAll { ids: Vec<GlobalId> },
    /// Like a prompt `Inspect`, over ODBC. It takes a moment to find those of `probed` that are absent.
    Probe { ids: Vec<GlobalId>, probed: Vec<GlobalId> },
    /// Lists in one statement the `committed` rows of `user`'s incarnation, and the other rows of its coordinator. The
    /// response is [`ResourceResponse::Listed`] if `user` could attach afterwards, and else that of such an attempt.
    ListMarkers { user: Identity },
    /// Commits prepared branches at a gRPC service in this order. The response is [`ResourceResponse::Committed`], and
    /// a failure is that of the first branch.
    CommitMany { commits: Vec<BranchCommit> },
    /// Looks for the marker rows and send rows of transactions that have committed, or at a two-phase database have
    /// prepared (P251). The response is [`ResourceResponse::Listed`], with the keys that were found.
    ReadSendRows { rows: Vec<SendRows> },
    /// Makes a queue manager leave the sends with these rows out of a prepared branch. The response is
    /// [`ResourceResponse::Done`].
    UndoSends { xid: Xid, rows: BTreeSet<u32> },
}

/// The send rows that a transaction has written at one database (P250).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendRows {
    pub id: GlobalId,
    pub numbers: Range<u32>,
}

impl SendRows {
    /// The keys of the marker rows and send rows of several transactions.
    pub fn keys(all: &[SendRows]) -> Vec<GlobalId> {
        let rows = |&SendRows { id, ref numbers }| numbers.clone().map(move |number| send_row(id, number)).chain([id]);
        all.iter().flat_map(rows).collect()
    }
}

/// The limit of [`ResourceRequest::CommitMany`], which then has about 100 kB.
pub const COMMITS_AT_ONCE_MAX: usize = 1_000;

/// The limit of [`ResourceRequest::UndoSends`].
pub const UNDONE_AT_ONCE_MAX: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BranchCommit {
    pub xid: Xid,
    /// Whether a database or participant has yet to commit. Nothing that the branch has sent may be visible until it is
    /// committed again without `hold`.
    pub hold: bool,
}

/// What has become of a [`BranchCommit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitResult {
    Done,
    /// The branch has committed. Its messages have their positions, but they and its keys wait for the release.
    Held,
    /// The branch is still prepared, because the service cannot hold it.
    Deferred,
    Heuristic(Heuristic),
}

/// The state of a `committed` marker row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerState {
    /// A transaction that has not ended has inserted it.
    Open,
    /// It is committed, although perhaps not flushed.
    Stored,
    Absent,
}

/// A resource's response to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResourceResponse {
    /// The coordinator is attached. `slots` is the number of branches that the resource can keep prepared at once
    /// (`max_prepared_transactions`), or `None` if there is no limit.
    Attached {
        slots: Option<u32>,
    },
    /// A later incarnation or epoch of this coordinator has already attached, so this data directory is an outdated
    /// copy.
    Ahead {
        found: Identity,
    },
    /// The database has the expected id, but this coordinator has never attached to it. Either the database was
    /// restored or the data directory was cloned.
    UnknownCoordinator,
    Scanned(Vec<Xid>),
    Voted(PrepareVote),
    /// A vote to roll back that is no objection to the work: the service has restarted, for example.
    Unable,
    Done,
    Heuristic(Heuristic),
    Fenced(Outcome),
    Checked(MarkersFound),
    /// One entry for each id of the request, in its order. So has `FencedAll`.
    Inspected(Vec<MarkerState>),
    FencedAll(Vec<Outcome>),
    /// Keys in ascending order. From [`LISTED_MARKERS_MAX`] on, some may be left out.
    Listed(Vec<GlobalId>),
    /// The results of the request's first branches, at least one. The others were not committed.
    Committed(Vec<CommitResult>),
}

/// A request that produced no response. The request may or may not have taken effect, and is retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallFailed {
    #[error("{resource} cannot be reached: {cause}")]
    Unreachable { resource: ResourceName, cause: String },
    #[error("{resource} did not answer in time")]
    TimedOut { resource: ResourceName },
    /// The address leads to a different or empty database. The resource's branches remain in doubt.
    #[error("{}", wrong_resource(resource, expected, found))]
    WrongResource { resource: ResourceName, expected: Uuid, found: Option<Uuid> },
    #[error("{resource} refused: {cause}")]
    Refused { resource: ResourceName, cause: String },
    /// The database is read-only, or a restore has not finished. No transaction may write to it.
    #[error("{resource} takes no writes: {cause}")]
    NotWritable { resource: ResourceName, cause: String },
    /// The database has flushed commits that it does not confirm, because a synchronous standby lacks them.
    #[error("{resource} confirms no commits: {cause}")]
    Unreplicated { resource: ResourceName, cause: String },
}

impl CallFailed {
    /// Whether a database has answered, but lacks a table of Handfast or its id.
    pub fn lacks_tables(&self) -> bool {
        matches!(self, CallFailed::WrongResource { found: None, .. })
    }
}

fn wrong_resource(resource: &ResourceName, expected: &Uuid, found: &Option<Uuid>) -> String {
    match found {
        Some(found) => format!("{resource} is another database: its id is {found}, expected {expected}"),
        None => format!(
            "Handfast's tables at {resource} were dropped, or its address leads elsewhere; if it is the right \
             database, run: handfast resource repair {resource}"
        ),
    }
}
