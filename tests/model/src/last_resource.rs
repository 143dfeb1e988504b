//! The last resource is a database with a marker row. The client writes the row and commits there, and that commit is the
//! decision (`marker 6`). The coordinator's one statement, the fence, inserts the opposite row or reads the one that is there.
//! Its own flush makes that row durable (P12).
//!
//! A row may be visible before it is durable, and stay so if nobody flushes it: after a kill it is still in the page cache. The
//! model does not show that the fence waits for a commit in flight, because the client's insert and COMMIT are one step.

use crate::state::{LastResource, OfWhole, Outcome, Row, State};
use crate::{Mistake, Protocol};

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
            if self.makes(Mistake::CommitsWithoutSync) {
                state.last.client_waits = false;
                state.network.say(OfWhole::RowCommitted);
            }
        } else {
            state.network.say(OfWhole::RowRefused);
        }
    }

    pub(crate) fn fence(&self, state: &mut State) {
        match state.last.row {
            Row::Absent if self.makes(Mistake::LooksWithoutFence) => state.network.say(OfWhole::FencedRolledBack),
            Row::Absent => {
                state.last.row = Row::Visible(Outcome::RolledBack);
                state.last.fence_waits = true;
            }
            Row::Visible(outcome) if self.makes(Mistake::TrustsVisibleRow) => state.network.say(fenced(outcome)),
            Row::Visible(_) => state.last.fence_waits = true,
            Row::Durable(outcome) => state.network.say(fenced(outcome)),
        }
    }

    pub(crate) fn flush_row(&self, state: &mut State) {
        if state.last_is_down {
            return;
        }
        let Row::Visible(outcome) = state.last.row else { return };
        state.last.row = Row::Durable(outcome);
        if std::mem::take(&mut state.last.fence_waits) {
            state.network.say(fenced(outcome));
        }
        if std::mem::take(&mut state.last.client_waits) {
            state.network.say(OfWhole::RowCommitted);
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

fn fenced(outcome: Outcome) -> OfWhole {
    match outcome {
        Outcome::Committed => OfWhole::FencedCommitted,
        Outcome::RolledBack => OfWhole::FencedRolledBack,
    }
}
