//! Mistakes that the rules forbid. For each there is a small configuration in which the checker finds the broken property. This
//! shows that the properties detect errors.

use crate::configurations::NONE;
use crate::properties::{ATOMIC, NO_HAZARD, ONE_DECISION, QUIET, READ_ONLY, ROW, SETTLES, TOLD, VOTED};
use crate::{Configuration, Kind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    /// Against P11: a new leader finds the record `Delegated` and presumes that the transaction rolled back.
    PresumesDelegatedRolledBack,
    /// Against P11: a timeout means rolled back.
    TakesSilenceForRollback,
    /// Against P11: the client gets no answer to its commit at the last resource, and reports that there will be no commit.
    TakesUnansweredForNone,
    /// Against P11: the coordinator believes a report from any session.
    BelievesAnybody,
    /// Against P11: any session can ask for the commit, whether or not the client's databases are prepared.
    CommitsForAnybody,
    /// Against P12: the coordinator takes a missing row for a rollback and does not insert the opposite row.
    LooksWithoutFence,
    /// Against P12: the coordinator believes a visible row before it is durable.
    TrustsVisibleRow,
    /// Against P13: the client's commit is not synchronous.
    CommitsWithoutSync,
    /// Against `marker 4`: `Go` is sent before the record `Delegated` is durable.
    SendsGoBeforeDelegated,
    /// Against `standalone 4`: the coordinator decides before it has all votes.
    CommitsBeforeAllVotes,
    /// Against P6: the client does not read the tag ROLLBACK.
    TakesSilentRollbackForVote,
    /// Against `branch 2`: a branch votes before its prepare record is durable.
    VotesBeforeDurable,
    /// Against `branch 1`: a branch is lost with its connection, and is started again under its xid for the rest of the work.
    StartsLostBranchAgain,
    /// Against P17: the client is told the outcome when the decision is only proposed.
    AnswersBeforeDecided,
    /// Against `branch 3`: a branch acknowledges its commit when the entry is only appended.
    AcknowledgesBeforeDurable,
    /// Against `one-log 7`: the record is forgotten before all branches have acknowledged.
    ForgetsBeforeAllAcknowledged,
    /// Against P20: a client that asks about a forgotten transaction is told that it rolled back.
    TellsRolledBackBelowHorizon,
    /// Against P2: commands of an ended epoch are applied.
    AppliesStaleCommands,
    /// Against P2: a new leader proposes the commands of an earlier epoch again.
    ProposesAgainInNewEpoch,
    /// Against P2: a leader answers before its `BeginEpoch` is applied.
    ServesBeforeEpoch,
    /// Against P8: the sweep rolls back a branch of a transaction that is live in this epoch.
    SweepsLiveBranches,
    /// Against `branch 2`: a branch that voted read-only, and was forgotten, is told the outcome.
    TellsReadOnlyVoters,
    /// Against `branch 4`: after a commit in one phase, a branch that is not known is taken for committed. That rule holds only
    /// in phase two (`branch 3`).
    TakesNotKnownForCommitted,
    /// Against `one-log 6`: a branch is told the outcome only once.
    NeverTellsAgain,
    /// Against P8: nobody looks for branches that were prepared late.
    NeverSweeps,
}

impl Mistake {
    pub const ALL: [Mistake; 25] = [
        Mistake::PresumesDelegatedRolledBack,
        Mistake::TakesSilenceForRollback,
        Mistake::TakesUnansweredForNone,
        Mistake::BelievesAnybody,
        Mistake::CommitsForAnybody,
        Mistake::LooksWithoutFence,
        Mistake::TrustsVisibleRow,
        Mistake::CommitsWithoutSync,
        Mistake::SendsGoBeforeDelegated,
        Mistake::CommitsBeforeAllVotes,
        Mistake::TakesSilentRollbackForVote,
        Mistake::VotesBeforeDurable,
        Mistake::StartsLostBranchAgain,
        Mistake::AnswersBeforeDecided,
        Mistake::AcknowledgesBeforeDurable,
        Mistake::ForgetsBeforeAllAcknowledged,
        Mistake::TellsRolledBackBelowHorizon,
        Mistake::AppliesStaleCommands,
        Mistake::ProposesAgainInNewEpoch,
        Mistake::ServesBeforeEpoch,
        Mistake::SweepsLiveBranches,
        Mistake::TellsReadOnlyVoters,
        Mistake::TakesNotKnownForCommitted,
        Mistake::NeverTellsAgain,
        Mistake::NeverSweeps,
    ];

    /// The properties that it violates. The checker must find the first one, and may find the others on the way.
    pub fn violates(self) -> &'static [&'static str] {
        match self {
            Mistake::PresumesDelegatedRolledBack => &[ROW, ATOMIC, QUIET, SETTLES],
            Mistake::TakesSilenceForRollback | Mistake::TakesUnansweredForNone | Mistake::LooksWithoutFence => {
                &[ATOMIC, ROW, TOLD, NO_HAZARD]
            }
            Mistake::BelievesAnybody => &[ROW, ATOMIC, TOLD, NO_HAZARD],
            Mistake::CommitsForAnybody => &[VOTED, ATOMIC, TOLD, NO_HAZARD],
            Mistake::TrustsVisibleRow | Mistake::CommitsWithoutSync => &[ROW, ATOMIC, TOLD, NO_HAZARD],
            Mistake::SendsGoBeforeDelegated
            | Mistake::AcknowledgesBeforeDurable
            | Mistake::ForgetsBeforeAllAcknowledged => &[ATOMIC, TOLD],
            Mistake::CommitsBeforeAllVotes => &[VOTED, ATOMIC, TOLD],
            Mistake::TakesSilentRollbackForVote => &[NO_HAZARD, VOTED, TOLD],
            Mistake::VotesBeforeDurable => &[VOTED, TOLD],
            Mistake::StartsLostBranchAgain => &[VOTED],
            Mistake::AnswersBeforeDecided
            | Mistake::TellsRolledBackBelowHorizon
            | Mistake::TakesNotKnownForCommitted => &[TOLD],
            Mistake::AppliesStaleCommands | Mistake::ProposesAgainInNewEpoch => &[ONE_DECISION, TOLD, QUIET, SETTLES],
            Mistake::ServesBeforeEpoch | Mistake::SweepsLiveBranches => &[ONE_DECISION, TOLD],
            Mistake::TellsReadOnlyVoters => &[READ_ONLY],
            Mistake::NeverTellsAgain => &[QUIET, SETTLES],
            Mistake::NeverSweeps => &[SETTLES, QUIET],
        }
    }

    /// The smallest configuration that shows the mistake.
    pub fn configuration(self) -> Configuration {
        let small = Configuration { name: "mistaken", crashes: 0, ..NONE };
        let marker = Configuration { last: true, branches: &[Kind::Service], ..small };
        let service = Configuration { branches: &[Kind::Service], ..small };
        match self {
            Mistake::TakesSilenceForRollback
            | Mistake::TakesUnansweredForNone
            | Mistake::BelievesAnybody
            | Mistake::LooksWithoutFence => marker,
            Mistake::PresumesDelegatedRolledBack
            | Mistake::TrustsVisibleRow
            | Mistake::CommitsWithoutSync
            | Mistake::SendsGoBeforeDelegated => Configuration { crashes: 1, ..marker },
            Mistake::CommitsBeforeAllVotes | Mistake::ForgetsBeforeAllAcknowledged => {
                Configuration { branches: &[Kind::Service, Kind::Service], ..small }
            }
            Mistake::TakesSilentRollbackForVote | Mistake::CommitsForAnybody => {
                Configuration { branches: &[Kind::Database], ..small }
            }
            Mistake::AnswersBeforeDecided
            | Mistake::SweepsLiveBranches
            | Mistake::NeverTellsAgain
            | Mistake::NeverSweeps => service,
            Mistake::VotesBeforeDurable | Mistake::StartsLostBranchAgain => Configuration { crashes: 1, ..service },
            Mistake::AcknowledgesBeforeDurable => Configuration { local: true, forgets: true, crashes: 1, ..service },
            Mistake::TellsRolledBackBelowHorizon => Configuration { forgets: true, crashes: 1, ..service },
            Mistake::AppliesStaleCommands | Mistake::ProposesAgainInNewEpoch | Mistake::ServesBeforeEpoch => {
                Configuration { leader_changes: 1, ..service }
            }
            Mistake::TellsReadOnlyVoters => Configuration { branches: &[Kind::Service, Kind::ReadOnly], ..small },
            Mistake::TakesNotKnownForCommitted => Configuration { one_phase: true, ..service },
        }
    }
}
