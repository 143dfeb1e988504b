//! Mutants that each break one protocol rule. For each, the model checker must find a violation in a small
//! configuration, which shows that the properties detect errors.

use crate::configurations::NONE;
use crate::properties::{ATOMIC, NO_HAZARD, ONE_DECISION, QUIET, READ_ONLY, ROW, SETTLES, TOLD, VOTED};
use crate::{Configuration, Kind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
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
    /// Violates P8: the coordinator never scans for branches that were prepared late.
    NeverSweeps,
}

impl Mutant {
    pub const ALL: [Mutant; 25] = [
        Mutant::PresumesDelegatedRolledBack,
        Mutant::TakesSilenceForRollback,
        Mutant::TakesUnansweredForNone,
        Mutant::BelievesAnybody,
        Mutant::CommitsForAnybody,
        Mutant::LooksWithoutFence,
        Mutant::TrustsVisibleRow,
        Mutant::CommitsWithoutSync,
        Mutant::SendsGoBeforeDelegated,
        Mutant::CommitsBeforeAllVotes,
        Mutant::TakesSilentRollbackForVote,
        Mutant::VotesBeforeDurable,
        Mutant::StartsLostBranchAgain,
        Mutant::AnswersBeforeDecided,
        Mutant::AcknowledgesBeforeDurable,
        Mutant::ForgetsBeforeAllAcknowledged,
        Mutant::TellsRolledBackBelowHorizon,
        Mutant::AppliesStaleCommands,
        Mutant::ProposesAgainInNewEpoch,
        Mutant::ServesBeforeEpoch,
        Mutant::SweepsLiveBranches,
        Mutant::TellsReadOnlyVoters,
        Mutant::TakesNotKnownForCommitted,
        Mutant::NeverTellsAgain,
        Mutant::NeverSweeps,
    ];

    /// The properties that it violates. The checker must find the first one, and may find the others in flight.
    pub fn violates(self) -> &'static [&'static str] {
        match self {
            Mutant::PresumesDelegatedRolledBack => &[ROW, ATOMIC, QUIET, SETTLES],
            Mutant::TakesSilenceForRollback | Mutant::TakesUnansweredForNone | Mutant::LooksWithoutFence => {
                &[ATOMIC, ROW, TOLD, NO_HAZARD]
            }
            Mutant::BelievesAnybody => &[ROW, ATOMIC, TOLD, NO_HAZARD],
            Mutant::CommitsForAnybody => &[VOTED, ATOMIC, TOLD, NO_HAZARD],
            Mutant::TrustsVisibleRow | Mutant::CommitsWithoutSync => &[ROW, ATOMIC, TOLD, NO_HAZARD],
            Mutant::SendsGoBeforeDelegated
            | Mutant::AcknowledgesBeforeDurable
            | Mutant::ForgetsBeforeAllAcknowledged => &[ATOMIC, TOLD],
            Mutant::CommitsBeforeAllVotes => &[VOTED, ATOMIC, TOLD],
            Mutant::TakesSilentRollbackForVote => &[NO_HAZARD, VOTED, TOLD],
            Mutant::VotesBeforeDurable => &[VOTED, TOLD],
            Mutant::StartsLostBranchAgain => &[VOTED],
            Mutant::AnswersBeforeDecided | Mutant::TellsRolledBackBelowHorizon | Mutant::TakesNotKnownForCommitted => {
                &[TOLD]
            }
            Mutant::AppliesStaleCommands | Mutant::ProposesAgainInNewEpoch => &[ONE_DECISION, TOLD, QUIET, SETTLES],
            Mutant::ServesBeforeEpoch | Mutant::SweepsLiveBranches => &[ONE_DECISION, TOLD],
            Mutant::TellsReadOnlyVoters => &[READ_ONLY],
            Mutant::NeverTellsAgain => &[QUIET, SETTLES],
            Mutant::NeverSweeps => &[SETTLES, QUIET],
        }
    }

    /// The smallest configuration that shows the mutant.
    pub fn configuration(self) -> Configuration {
        let small = Configuration { name: "mistaken", crashes: 0, ..NONE };
        let marker = Configuration { last: true, branches: &[Kind::Service], ..small };
        let service = Configuration { branches: &[Kind::Service], ..small };
        match self {
            Mutant::TakesSilenceForRollback
            | Mutant::TakesUnansweredForNone
            | Mutant::BelievesAnybody
            | Mutant::LooksWithoutFence => marker,
            Mutant::PresumesDelegatedRolledBack
            | Mutant::TrustsVisibleRow
            | Mutant::CommitsWithoutSync
            | Mutant::SendsGoBeforeDelegated => Configuration { crashes: 1, ..marker },
            Mutant::CommitsBeforeAllVotes | Mutant::ForgetsBeforeAllAcknowledged => {
                Configuration { branches: &[Kind::Service, Kind::Service], ..small }
            }
            Mutant::TakesSilentRollbackForVote | Mutant::CommitsForAnybody => {
                Configuration { branches: &[Kind::Database], ..small }
            }
            Mutant::AnswersBeforeDecided
            | Mutant::SweepsLiveBranches
            | Mutant::NeverTellsAgain
            | Mutant::NeverSweeps => service,
            Mutant::VotesBeforeDurable | Mutant::StartsLostBranchAgain => Configuration { crashes: 1, ..service },
            Mutant::AcknowledgesBeforeDurable => Configuration { local: true, forgets: true, crashes: 1, ..service },
            Mutant::TellsRolledBackBelowHorizon => Configuration { forgets: true, crashes: 1, ..service },
            Mutant::AppliesStaleCommands | Mutant::ProposesAgainInNewEpoch | Mutant::ServesBeforeEpoch => {
                Configuration { leader_changes: 1, ..service }
            }
            Mutant::TellsReadOnlyVoters => Configuration { branches: &[Kind::Service, Kind::ReadOnly], ..small },
            Mutant::TakesNotKnownForCommitted => Configuration { one_phase: true, ..service },
        }
    }
}
