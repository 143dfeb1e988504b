//! Removes expired messages, promotes scheduled messages that are due, and ends the retry delays of keys, all
//! in bounded commands. Messages locked by an active branch are skipped (P17, Q13).

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::Timestamp;
use handfast_store::StoreError;

use super::Manager;
use super::context::StepContext;
use super::event::earlier;
use super::in_flight::Continuation;
use super::limits::{EXPIRY_NOTICE, EXPIRY_RETRY, REMOVE_BATCH};
use super::locks::Owner;
use crate::{Command, MessageKey};

impl Manager {
    /// Removes expired messages and promotes due messages, one batch at a time. The result of each batch starts the
    /// next scan.
    pub(super) fn process_due(&mut self, cx: &mut StepContext<'_>) -> Result<(), StoreError> {
        if !self.expiry.is_due(cx.now) {
            return Ok(());
        }
        let limit = REMOVE_BATCH + self.expiry.skipped_locked;
        let mut due = cx.state.due(cx.store, cx.now, limit)?;
        let found = due.len();
        due.retain(|key| self.is_free(cx, key) || is(Mutant::ExpiresHeld) || is(Mutant::DeliversCancelled));
        self.expiry.skipped_locked = found - due.len();
        if due.is_empty() && self.expiry.skipped_locked == limit {
            // All of them are locked, so the next scan reads further.
            self.expiry.end(Some(cx.now));
            return Ok(());
        }
        if due.is_empty() {
            let retry = (found > 0).then(|| cx.now.after(EXPIRY_RETRY));
            self.expiry.end(earlier(retry, cx.state.next_expiry_after(cx.store, Some(cx.now))?));
            return Ok(());
        }
        due.truncate(REMOVE_BATCH);
        let mut seen = BTreeSet::new();
        due.retain(|key| seen.insert(*key));
        for key in &due {
            self.ready.touch(key.queue, |window| window.forget(key));
            self.locks.lock(*key, Owner::Command);
        }
        self.expiry.begin();
        let (scheduled, expired): (Vec<_>, Vec<_>) = due.into_iter().partition(|key| key.queue.part().is_some());
        self.expire(cx, expired, scheduled.is_empty());
        if !scheduled.is_empty() {
            self.promote_due(cx, scheduled);
        }
        Ok(())
    }

    /// Schedules an expiry scan after a prepared branch unlocked messages that may have expired meanwhile. A short
    /// delay lets one scan cover many branches, but scheduled messages are checked immediately.
    pub(super) fn schedule_expiry_check(&mut self, now: Timestamp, keys: &[MessageKey]) {
        let is_scheduled = keys.iter().any(|key| key.queue.part().is_some());
        self.expiry.note(Some(if is_scheduled { now } else { now.after(EXPIRY_NOTICE) }));
    }

    /// Removes expired messages that the caller has locked. `from_scan` is set if [`Manager::process_due`] found them,
    /// rather than the search for a receive.
    pub(super) fn expire(&mut self, cx: &mut StepContext<'_>, messages: Vec<MessageKey>, from_scan: bool) {
        if messages.is_empty() {
            return;
        }
        let command = Command::Expire { messages: messages.clone() };
        self.in_flight.propose(cx.out, command, Continuation::Expire { messages, from_scan });
    }
}
