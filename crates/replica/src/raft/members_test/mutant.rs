//! Deliberate bugs, which prove that the simulation detects them.

use std::cell::Cell;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutant {
    // In the simulated storage and server.
    /// The last commit of a log was acknowledged before its fsync.
    AcknowledgesBeforeSync,
    /// A restarted member does not know whom it has voted for.
    ForgetsVote,
    /// A store's position is durable without the effects.
    FlushesPositionOnly,
    /// The next tenure proposes the unanswered entries once more (P2).
    ProposesAgain,
    /// A received store replaces the old one, and the log stays as it is (P67).
    InstallsHalf,
    /// A new leader does not complete the change that its predecessor began (P69).
    LeavesJointConfiguration,

    // In the production code, behind `cfg(test)`.
    /// A leader serves whether or not a quorum answers (P60).
    LeadsUnheard,
    /// A leader that no quorum answers goes on sending heartbeats (P60).
    NeverSilent,
    /// A tenure goes on after Raft has refused one of its proposals (P61).
    IgnoresRefusals,
    /// A member applies entries that its own log has not synced (P62).
    AppliesBeforeOwnLog,
    /// The log is kept for a member that is away, however large it grows (P66).
    KeepsAllLog,
    /// No more log than usual is kept for a member that gets a snapshot (P66).
    PurgesUnderSnapshot,
    /// The leader goes on sending entries that are to be purged (P66).
    WaitsForSlowMember,
    /// A follower reads appends, however many entries wait for its store (P84).
    IgnoresUnappliedEntries,
    /// The leader reads no entries for its followers, as if they were purged. The cluster must survive this one.
    ReadsNothing,
}

thread_local! {
    /// A run has one thread.
    static ENABLED: Cell<Option<Mutant>> = const { Cell::new(None) };
}

impl Mutant {
    pub(crate) fn is_on(self) -> bool {
        ENABLED.get() == Some(self)
    }

    pub(super) fn during<T>(self, run: impl FnOnce() -> T) -> T {
        ENABLED.set(Some(self));
        let result = run();
        ENABLED.set(None);
        result
    }
}
