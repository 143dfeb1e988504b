//! Somebody who is not the client but knows the transaction's name, because names count up and lists show them. The coordinator
//! accepts requests only over the session that began the transaction. Over any other one the stranger is refused or told the
//! outcome, and changes nothing (P11).

use crate::state::{Mode, OfWhole, State};
use crate::{Mistake, Protocol};

/// Messages that only the client may send.
pub(crate) const STRANGERS_WORDS: [OfWhole; 2] = [OfWhole::CommitAsked, OfWhole::ReportCommitted];

impl Protocol {
    pub(crate) fn stranger_says(&self, state: &mut State, word: OfWhole) {
        if state.coordinator.mode != Mode::Leading {
            return;
        }
        match word {
            OfWhole::CommitAsked if self.makes(Mistake::CommitsForAnybody) => self.commit_asked(state),
            OfWhole::ReportCommitted if self.makes(Mistake::BelievesAnybody) => self.reported_committed(state),
            _ => {}
        }
    }
}
