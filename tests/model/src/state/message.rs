//! Messages between the parties.

use super::slot::{SLOTS_MAX, Slot};

/// Messages about one branch. The client prepares a database, so `Prepare` and the votes go between the client and the database.
/// A service gets `Prepare` from the coordinator and votes to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BranchMessage {
    Prepare,
    VoteCommit,
    VoteReadOnly,
    VoteRollback,
    Commit,
    Rollback,
    DoneCommit,
    DoneRollback,
    /// The branch is prepared and waits. A scan found it (P8), or its resource manager asks (P20).
    InDoubt,
}

/// Messages about the whole transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TransactionMessage {
    CommitRequest,
    RollbackRequest,
    ReportCommitted,
    ReportUncertain,
    OutcomeRequest,
    Go,
    OutcomeCommitted,
    OutcomeRolledBack,
    OutcomeForgotten,
    OutcomeUnknown,
    /// The client's own COMMIT at the last resource, with the marker row before it (`marker 6`).
    CommitRow,
    RowCommitted,
    /// The key of the marker row was taken (P21).
    RowRefused,
    /// The coordinator's question to the last resource, which also prevents a later commit (P12).
    Fence,
    FencedCommitted,
    FencedRolledBack,
    CommitOnePhase,
    OnePhaseCommitted,
    OnePhaseRolledBack,
    OnePhaseNotKnown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Message {
    Of(BranchMessage, Slot),
    Whole(TransactionMessage),
}

const OF_BRANCH: [BranchMessage; 9] = [
    BranchMessage::Prepare,
    BranchMessage::VoteCommit,
    BranchMessage::VoteReadOnly,
    BranchMessage::VoteRollback,
    BranchMessage::Commit,
    BranchMessage::Rollback,
    BranchMessage::DoneCommit,
    BranchMessage::DoneRollback,
    BranchMessage::InDoubt,
];

const OF_WHOLE: [TransactionMessage; 20] = [
    TransactionMessage::CommitRequest,
    TransactionMessage::RollbackRequest,
    TransactionMessage::ReportCommitted,
    TransactionMessage::ReportUncertain,
    TransactionMessage::OutcomeRequest,
    TransactionMessage::Go,
    TransactionMessage::OutcomeCommitted,
    TransactionMessage::OutcomeRolledBack,
    TransactionMessage::OutcomeForgotten,
    TransactionMessage::OutcomeUnknown,
    TransactionMessage::CommitRow,
    TransactionMessage::RowCommitted,
    TransactionMessage::RowRefused,
    TransactionMessage::Fence,
    TransactionMessage::FencedCommitted,
    TransactionMessage::FencedRolledBack,
    TransactionMessage::CommitOnePhase,
    TransactionMessage::OnePhaseCommitted,
    TransactionMessage::OnePhaseRolledBack,
    TransactionMessage::OnePhaseNotKnown,
];

/// The number of bits for messages about branches in a network.
const BRANCH_BITS: u8 = OF_BRANCH.len() as u8 * SLOTS_MAX;

const _: () = assert!(BRANCH_BITS as usize + OF_WHOLE.len() <= u64::BITS as usize, "a network is one word");

impl Message {
    /// Each message has a bit of its own.
    pub(super) fn bit(self) -> u8 {
        match self {
            Message::Of(kind, slot) => kind as u8 * SLOTS_MAX + slot.0,
            Message::Whole(kind) => BRANCH_BITS + kind as u8,
        }
    }

    pub(super) fn at(bit: u8) -> Message {
        match bit.checked_sub(BRANCH_BITS) {
            Some(whole) => Message::Whole(OF_WHOLE[usize::from(whole)]),
            None => Message::Of(OF_BRANCH[usize::from(bit / SLOTS_MAX)], Slot(bit % SLOTS_MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_has_a_bit_of_its_own() {
        for bit in 0..BRANCH_BITS + OF_WHOLE.len() as u8 {
            assert_eq!(Message::at(bit).bit(), bit);
        }
    }
}
