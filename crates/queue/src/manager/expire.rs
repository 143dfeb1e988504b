//! Messages whose time-to-be-received ran out leave in bounded commands, and those that are due come to their queues in the same way.
//! One that an active branch holds is left to it (P17, Q13).

use handfast_mutants::{Mutant, is};
use handfast_protocol::Timestamp;
use handfast_store::StoreError;

use super::Manager;
use super::in_flight::Continuation;
use super::limits::{EXPIRY_NOTICE, EXPIRY_RETRY, REMOVE_BATCH};
use super::locks::Owner;
use super::turn::Turn;
use crate::{Command, MessageKey};

impl Manager {
    /// Removes expired messages and moves due ones, one batch at a time. The result of a batch starts the next look.
    pub(super) fn look_at_times(&mut self, turn: &mut Turn<'_>) -> Result<(), StoreError> {
        if !self.expiry.is_due(turn.now) {
            return Ok(());
        }
        let limit = REMOVE_BATCH + self.expiry.passed_over;
        let mut due = turn.state.due(turn.store, turn.now, limit)?;
        let found = due.len();
        due.retain(|key| self.is_free(turn, key) || is(Mutant::ExpiresHeld) || is(Mutant::DeliversCancelled));
        self.expiry.passed_over = found - due.len();
        if due.is_empty() && self.expiry.passed_over == limit {
            // All of them are locked; the next look sees further.
            self.expiry.end(Some(turn.now));
            return Ok(());
        }
        if due.is_empty() {
            let next = turn.state.next_expiry(turn.store)?;
            self.expiry.end(next.map(|at| if at > turn.now { at } else { turn.now.after(EXPIRY_RETRY) }));
            return Ok(());
        }
        due.truncate(REMOVE_BATCH);
        for key in &due {
            self.ready.touch(key.queue, |window| window.forget(key));
            self.locks.lock(*key, Owner::Command);
        }
        self.expiry.begin();
        let (later, expired): (Vec<_>, Vec<_>) = due.into_iter().partition(|key| key.queue.part().is_some());
        self.expire(turn, expired, later.is_empty());
        if !later.is_empty() {
            self.bring_due(turn, later);
        }
        Ok(())
    }

    /// Messages were let go by a branch that had prepared. Time may have passed over some of them. One look then serves all branches
    /// that end together, but a message that is due comes at once.
    pub(super) fn look_soon(&mut self, now: Timestamp, keys: &[MessageKey]) {
        let is_later = keys.iter().any(|key| key.queue.part().is_some());
        self.expiry.note(Some(if is_later { now } else { now.after(EXPIRY_NOTICE) }));
    }

    /// Removes expired messages that the caller has locked. `looked`: they come from [`Manager::look_at_times`], not
    /// from the search for a receive.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_>, messages: Vec<MessageKey>, looked: bool) {
        if messages.is_empty() {
            return;
        }
        let command = Command::Expire { messages: messages.clone() };
        self.in_flight.propose(turn.out, command, Continuation::Expire { messages, looked });
    }
}
