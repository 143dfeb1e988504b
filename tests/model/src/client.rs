//! The application that drives the transaction. It prepares the databases and requests the commit; on `Go` it commits
//! at the last resource and reports the result. After a timeout or a crash it queries the outcome by gtrid (P21).

use crate::state::{BranchMessage, Client, Message, Outcome, Report, Slot, Slots, State, TransactionMessage};
use crate::{Kind, Mutant, Protocol};

impl Protocol {
    /// The work is done at every resource.
    pub(crate) fn client_starts(&self, state: &mut State) {
        if state.client != Client::Working {
            return;
        }
        let databases = self.configuration.of_kind(Kind::Database);
        if databases.is_empty() {
            return ask_commit(state);
        }
        state.client = Client::Preparing(Slots::default());
        for slot in databases.iter() {
            state.network.send_branch(BranchMessage::Prepare, slot);
        }
    }

    pub(crate) fn client_receives(&self, state: &mut State, message: Message) {
        match message {
            Message::Of(BranchMessage::VoteCommit, slot) => self.database_voted(state, slot),
            // PostgreSQL answers ROLLBACK without an error (P6).
            Message::Of(BranchMessage::VoteRollback, slot) if self.has_mutant(Mutant::TakesSilentRollbackForVote) => {
                self.database_voted(state, slot);
            }
            Message::Of(BranchMessage::VoteRollback, _) => cancel(state),
            Message::Whole(TransactionMessage::Go) if state.client == Client::Asked => {
                state.client = Client::Going;
                state.network.send_global(TransactionMessage::CommitRow);
            }
            Message::Whole(TransactionMessage::RowCommitted) if state.client == Client::Going => {
                state.client = Client::Reporting(Report::Committed);
                state.network.send_global(TransactionMessage::ReportCommitted);
            }
            // The key is taken, because the fence was faster. The transaction is over at the database (P21).
            Message::Whole(TransactionMessage::RowRefused) if state.client == Client::Going => {
                learn_outcome(state, Some(Outcome::RolledBack));
            }
            Message::Whole(TransactionMessage::OutcomeCommitted) => answered(state, Some(Outcome::Committed)),
            Message::Whole(TransactionMessage::OutcomeRolledBack) => answered(state, Some(Outcome::RolledBack)),
            Message::Whole(TransactionMessage::OutcomeForgotten | TransactionMessage::OutcomeUnknown) => {
                answered(state, None)
            }
            // The message is too late to matter.
            Message::Of(..) | Message::Whole(_) => {}
        }
    }

    fn database_voted(&self, state: &mut State, slot: Slot) {
        let Client::Preparing(voted) = state.client else { return };
        let voted = voted.with(slot);
        if voted.has_all(self.configuration.of_kind(Kind::Database)) {
            ask_commit(state);
        } else {
            state.client = Client::Preparing(voted);
        }
    }

    /// The client stops waiting for an answer.
    pub(crate) fn client_gives_up(&self, state: &mut State) {
        match state.client {
            Client::Preparing(_) => cancel(state),
            Client::Asked | Client::Reporting(_) => {
                state.client = Client::Asking;
                state.network.send_global(TransactionMessage::OutcomeRequest);
            }
            Client::Going if self.has_mutant(Mutant::TakesUnansweredForNone) => {
                state.network.send_global(TransactionMessage::RollbackRequest);
                learn_outcome(state, Some(Outcome::RolledBack));
            }
            Client::Going => {
                state.client = Client::Reporting(Report::Uncertain);
                state.network.send_global(TransactionMessage::ReportUncertain);
            }
            Client::Working | Client::Asking | Client::Ended | Client::Down => {}
        }
    }

    pub(crate) fn client_retries(&self, state: &mut State) {
        match state.client {
            Client::Asked => state.network.send_global(TransactionMessage::CommitRequest),
            Client::Reporting(Report::Committed) => state.network.send_global(TransactionMessage::ReportCommitted),
            Client::Reporting(Report::Uncertain) => state.network.send_global(TransactionMessage::ReportUncertain),
            Client::Asking => state.network.send_global(TransactionMessage::OutcomeRequest),
            Client::Working | Client::Preparing(_) | Client::Going | Client::Ended | Client::Down => {}
        }
    }
}

fn ask_commit(state: &mut State) {
    state.client = Client::Asked;
    state.network.send_global(TransactionMessage::CommitRequest);
}

/// Rolls back before any request to commit, so the client knows the outcome by itself (P21).
fn cancel(state: &mut State) {
    if let Client::Preparing(_) = state.client {
        state.network.send_global(TransactionMessage::RollbackRequest);
        learn_outcome(state, Some(Outcome::RolledBack));
    }
}

/// The client was told to go, and rolls back at the last resource instead. Its row will never be there (P11).
pub(crate) fn give_back(state: &mut State) {
    state.last.open = false;
    state.network.send_global(TransactionMessage::RollbackRequest);
    learn_outcome(state, Some(Outcome::RolledBack));
}

fn answered(state: &mut State, outcome: Option<Outcome>) {
    if matches!(state.client, Client::Asked | Client::Reporting(_) | Client::Asking) {
        learn_outcome(state, outcome);
    }
}

fn learn_outcome(state: &mut State, outcome: Option<Outcome>) {
    state.client = Client::Ended;
    match outcome {
        Some(Outcome::Committed) => state.history.told_committed = true,
        Some(Outcome::RolledBack) => state.history.told_rolled_back = true,
        None => {}
    }
}
