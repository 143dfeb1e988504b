//! A worker's send rows, and the sends that it undoes by a rollback to a savepoint (P250).

use std::ops::Range;

use handfast_protocol::ResourceName;
use handfast_protocol::marker::send_row;

use super::Worker;
use super::step::Step;
use crate::client::ClientAction;
use crate::database::Statement;
use crate::{names, payload};

impl Worker {
    /// The others send as if before their database had joined. They must not overtake one whose rows are read.
    pub(super) fn has_send_rows(&self) -> bool {
        self.job.savepoints > 0 && self.attempt().id.sequence % 5 != 3
    }

    /// Where an undone send stands among those of each order.
    pub(super) fn place_of_undone(&self) -> Option<usize> {
        let place = self.attempt().id.sequence as usize % 3;
        (self.job.savepoints > 1 && self.has_send_rows() && place < 2).then_some(place)
    }

    pub(super) fn write_send_rows(&mut self) {
        let (id, messages) = (self.attempt().id, self.messages_to_send());
        let kept = messages.iter().filter(|message| !payload::is_undone(message));
        let keys = kept.filter_map(|message| message.send_row).map(|row| send_row(id, row.get())).collect();
        self.step = Step::WritingSendRows;
        self.actions.push(ClientAction::Execute(Statement::SendRows(keys)));
    }

    /// The rows that the commit request names.
    pub(super) fn named_send_rows(&self) -> Vec<(ResourceName, Range<u32>)> {
        let count = if self.has_send_rows() { self.messages_to_send().len() as u32 } else { 0 };
        Vec::from_iter((count > 0).then(|| (names::ledger(), 1..count + 1)))
    }
}
