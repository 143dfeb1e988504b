//! Remembers the messages whose last processing was interrupted at the database. The first interruption is retried for
//! free; from the second consecutive one on, each counts as a failed attempt (P22).

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use handfast_protocol::MessageId;

use crate::runner::limits::INTERRUPTIONS_MAX;

/// How the work of a message ended the last time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Last {
    /// The database or the trigger's timeout cancelled the work.
    Cut,
    /// The message's commit timed out.
    SlowCommit,
}

/// Shared by the workers.
#[derive(Debug, Default)]
pub struct Interruptions(Mutex<VecDeque<(MessageId, Last)>>);

impl Interruptions {
    /// How the message's work ended the last time, if that is remembered. Forgets it.
    pub fn take(&self, message: MessageId) -> Option<Last> {
        let mut entries = self.entries();
        let at = entries.iter().position(|(id, _)| *id == message)?;
        entries.remove(at).map(|(_, last)| last)
    }

    pub fn remember(&self, message: MessageId, last: Last) {
        let mut entries = self.entries();
        if entries.len() >= INTERRUPTIONS_MAX {
            entries.pop_front();
        }
        entries.push_back((message, last));
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<(MessageId, Last)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
