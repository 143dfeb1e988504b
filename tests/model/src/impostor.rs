//! An impostor who knows the transaction id, since ids are sequential and listed. The coordinator accepts requests only
//! from the session that began the transaction, so the impostor must change nothing (P11).

use crate::state::{Mode, State, TransactionMessage};
use crate::{Mutant, Protocol};

/// Messages that only the client may send.
pub(crate) const IMPOSTOR_MESSAGES: [TransactionMessage; 2] =
    [TransactionMessage::CommitRequest, TransactionMessage::ReportCommitted];

impl Protocol {
    pub(crate) fn impostor_sends(&self, state: &mut State, kind: TransactionMessage) {
        if state.coordinator.mode != Mode::Leading {
            return;
        }
        match kind {
            TransactionMessage::CommitRequest if self.has_mutant(Mutant::CommitsForAnybody) => {
                self.on_commit_request(state)
            }
            TransactionMessage::ReportCommitted if self.has_mutant(Mutant::BelievesAnybody) => {
                self.reported_committed(state)
            }
            _ => {}
        }
    }
}
