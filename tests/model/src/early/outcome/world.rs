//! The state of the application, the database and the server.

use crate::early::Found;

/// The number of rows that the body writes.
pub(super) const WRITES: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct World {
    pub(super) client: Client,
    pub(super) has_requested_rollback: bool,
    /// Whether the opening SQL has met a `rolled_back` row.
    pub(super) was_fenced_out: bool,
    pub(super) database: Database,
    pub(super) phase: Phase,
    pub(super) check: Check,
    pub(super) fence: Fence,
    /// Whether a P12 statement that the server has given up on may still run.
    pub(super) has_abandoned_fence: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) enum Client {
    #[default]
    Enlisted,
    /// The opening SQL has succeeded.
    Opened,
    Working {
        written: u8,
    },
    /// The commit request is sent.
    Preparing,
    Prepared,
    /// The client's own commit after `Go` has succeeded.
    Committed,
    /// The client has returned or thrown. The framework can still end the database's transaction.
    Left,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) struct Database {
    /// The transaction that has inserted the marker, with the number of its rows.
    pub open: Option<u8>,
    pub is_guarded: bool,
    pub marker: Option<Marker>,
    /// The rows that are committed.
    pub rows: u8,
    pub is_unflushed: bool,
    pub has_committed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Marker {
    Committed,
    RolledBack,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) enum Phase {
    #[default]
    Active,
    /// The prepare waits for a check (P126).
    Preparing,
    /// The prepare was refused with `MARKER_ABSENT`.
    Refused,
    Delegated,
    /// The transaction has rolled back, and its message waits for a check (P128).
    Held {
        is_requested: bool,
    },
    Ended(Fate),
}

/// What has become of the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Fate {
    Consumed,
    Returned,
    DeadLetter,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) enum Check {
    #[default]
    Idle,
    /// The result of the first of its two statements.
    Begun(bool),
    Answered(Found),
}

/// The P12 statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) enum Fence {
    #[default]
    Idle,
    Sent,
    Answered(Marker),
}

impl World {
    pub(super) fn is(&self, fate: Fate) -> bool {
        self.phase == Phase::Ended(fate)
    }

    pub(super) fn repeats_rows(&self) -> bool {
        self.is(Fate::Returned) && self.database.rows > 0
    }

    /// Enters a phase, in which the answers to earlier calls count for nothing.
    pub(super) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.abandon_calls();
    }

    pub(super) fn abandon_calls(&mut self) {
        self.has_abandoned_fence |= self.fence == Fence::Sent;
        (self.check, self.fence) = (Check::Idle, Fence::Idle);
    }
}

impl Database {
    /// Commits the open transaction, unless its guard refuses that.
    pub fn commit(&mut self, flushes: bool) -> Option<()> {
        let rows = self.open.take()?;
        if !std::mem::take(&mut self.is_guarded) {
            (self.marker, self.rows) = (Some(Marker::Committed), rows);
            (self.is_unflushed, self.has_committed) = (!flushes, true);
        }
        Some(())
    }

    pub fn roll_back(&mut self) {
        (self.open, self.is_guarded) = (None, false);
    }

    pub fn lose_power(&mut self) {
        self.roll_back();
        if std::mem::take(&mut self.is_unflushed) {
            (self.marker, self.rows) = (None, 0);
        }
    }

    /// Runs P12, which waits for an open marker and flushes the row that it reads.
    pub fn fence(&mut self) -> Option<Marker> {
        self.open.is_none().then(|| {
            self.is_unflushed = false;
            *self.marker.get_or_insert(Marker::RolledBack)
        })
    }
}
