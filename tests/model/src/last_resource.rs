//! The last resource: a database in which the client's commit of the marker row is the decision (`marker 6`). The
//! coordinator's fence inserts the opposite row or reads the existing one, and makes it durable (P12).
//!
//! A row can be visible without being durable, for example in the page cache after a kill. The model does not show the
//! fence waiting for a commit in flight, because the client's insert and COMMIT are one step.

use crate::state::{LastResource, Outcome, Row, State, TransactionMessage};
use crate::{Mutant, Protocol};

impl Protocol {
    /// The client's COMMIT arrives. If the key is taken, the transaction has rolled back (P21).
    pub(crate) fn commit_row(&self, state: &mut State) {
        if !state.last.open {
            return;
        }
        state.last.open = false;
        if state.last.row == Row::Absent {
            state.last.row = Row::Visible(Outcome::Committed);
            state.last.client_waits = true;
            if self.has_mutant(Mutant::CommitsWithoutSync) {
                state.last.client_waits = false;
                state.network.send_global(TransactionMessage::RowCommitted);
            }
        } else {
            state.network.send_global(TransactionMessage::RowRefused);
        }
    }

    pub(crate) fn fence(&self, state: &mut State) {
        match state.last.row {
            Row::Absent if self.has_mutant(Mutant::LooksWithoutFence) => {
                state.network.send_global(TransactionMessage::FencedRolledBack)
            }
            Row::Absent => {
                state.last.row = Row::Visible(Outcome::RolledBack);
                state.last.fence_waits = true;
            }
            Row::Visible(outcome) if self.has_mutant(Mutant::TrustsVisibleRow) => {
                state.network.send_global(fenced(outcome))
            }
            Row::Visible(_) => state.last.fence_waits = true,
            Row::Durable(outcome) => state.network.send_global(fenced(outcome)),
        }
    }

    pub(crate) fn flush_row(&self, state: &mut State) {
        if state.last_is_down {
            return;
        }
        let Row::Visible(outcome) = state.last.row else { return };
        state.last.row = Row::Durable(outcome);
        if std::mem::take(&mut state.last.fence_waits) {
            state.network.send_global(fenced(outcome));
        }
        if std::mem::take(&mut state.last.client_waits) {
            state.network.send_global(TransactionMessage::RowCommitted);
        }
    }
}

impl LastResource {
    /// The state after the client's work. `open`: whether its transaction is open there.
    pub(crate) fn with_work(open: bool) -> LastResource {
        LastResource { open, row: Row::Absent, client_waits: false, fence_waits: false }
    }

    /// `kept`: the process was killed, and the page cache survives. Otherwise the power was cut.
    pub(crate) fn crashed(&mut self, kept: bool) {
        let row = match self.row {
            Row::Visible(_) if !kept => Row::Absent,
            row => row,
        };
        *self = LastResource { row, ..LastResource::with_work(false) };
    }
}

fn fenced(outcome: Outcome) -> TransactionMessage {
    match outcome {
        Outcome::Committed => TransactionMessage::FencedCommitted,
        Outcome::RolledBack => TransactionMessage::FencedRolledBack,
    }
}
