//! Batches commands into log entries, and tracks the entries that are proposed but not yet applied.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;

use bytes::Bytes;
use handfast_protocol::Timestamp;

use super::continuation::Continuation;
use crate::codec::BatchWriter;
use crate::command::Command;

#[derive(Debug, Clone)]
pub(super) struct Entries {
    writer: BatchWriter,
    filling: Filled,
    /// In log order, with consecutive numbers.
    in_flight: VecDeque<Filled>,
    /// The number of the open entry.
    number: u64,
}

/// The commands of an entry, with one continuation for each.
#[derive(Debug, Clone, Default)]
struct Filled {
    commands: Vec<Command>,
    continuations: Vec<Continuation>,
    /// The time for which all commands may linger. `None` if a client is waiting for any of them.
    lingering: Option<Range<Timestamp>>,
    /// `None` for the open entry.
    sealed_at: Option<Timestamp>,
}

impl Entries {
    pub fn new() -> Entries {
        Entries { writer: BatchWriter::new(), filling: Filled::default(), in_flight: VecDeque::new(), number: 1 }
    }

    /// Adds a command to the open entry and returns the entry's size. `lingering` is set if no client waits for it.
    pub fn push(&mut self, command: Command, continuation: Continuation, lingering: Option<Range<Timestamp>>) -> usize {
        self.filling.lingering = match self.filling.lingering.take() {
            None => lingering.filter(|_| self.filling.commands.is_empty()),
            Some(before) => lingering.map(|own| before.start..before.end.min(own.end)),
        };
        self.writer.push(&command);
        self.filling.commands.push(command);
        self.filling.continuations.push(continuation);
        self.writer.len()
    }

    /// Whether the open entry must be proposed now. A clock that was set back also ends the wait.
    pub fn is_due(&self, now: Timestamp) -> bool {
        !self.filling.commands.is_empty() && !self.filling.lingering.as_ref().is_some_and(|span| span.contains(&now))
    }

    /// When the open entry must be proposed, if it is lingering.
    pub fn due(&self) -> Option<Timestamp> {
        self.filling.lingering.as_ref().map(|span| span.end)
    }

    pub fn open_number(&self) -> u64 {
        self.number
    }

    /// The number of the entry with the most recent command, or 0.
    pub fn last_number(&self) -> u64 {
        self.number - u64::from(self.filling.commands.is_empty())
    }

    pub fn is_applied(&self, number: u64) -> bool {
        number < self.number - self.in_flight.len() as u64
    }

    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Counts the entries in flight, and the open entry unless it is empty.
    pub fn pending(&self) -> usize {
        self.in_flight.len() + usize::from(!self.filling.commands.is_empty())
    }

    /// The time and the commands of each pending entry, if the open one is sealed `now`.
    pub fn unapplied(&self, now: Timestamp) -> impl Iterator<Item = (Timestamp, &[Command])> {
        self.in_flight.iter().chain([&self.filling]).map(move |it| (it.sealed_at.unwrap_or(now), &it.commands[..]))
    }

    /// Seals the open entry and returns its encoding.
    pub fn seal(&mut self, epoch: u64, now: Timestamp) -> Bytes {
        let entry = self.writer.finish(epoch, now, self.number);
        self.number += 1;
        // The next entry is unlikely to have more commands.
        let next = Filled {
            commands: Vec::with_capacity(self.filling.commands.len()),
            continuations: Vec::with_capacity(self.filling.continuations.len()),
            ..Filled::default()
        };
        self.filling.sealed_at = Some(now);
        self.in_flight.push_back(mem::replace(&mut self.filling, next));
        entry
    }

    /// Takes the commands of a committed entry, so that it need not be decoded. A second call returns `None`.
    pub fn commands(&mut self, number: u64) -> Option<Vec<Command>> {
        let first = self.number - self.in_flight.len() as u64;
        let index = usize::try_from(number.checked_sub(first)?).ok()?;
        let commands = mem::take(&mut self.in_flight.get_mut(index)?.commands);
        (!commands.is_empty()).then_some(commands)
    }

    /// Removes the oldest in-flight entry, which must have this `number`, and returns its continuations.
    pub fn applied(&mut self, number: u64) -> Vec<Continuation> {
        let first = self.number - self.in_flight.len() as u64;
        let filled = self.in_flight.pop_front().expect("only proposed entries of this epoch are applied");
        assert_eq!(number, first, "entries are applied in the order in which they were proposed");
        filled.continuations
    }

    /// Returns all pending continuations in order.
    pub fn into_continuations(self) -> impl Iterator<Item = Continuation> {
        self.in_flight.into_iter().chain([self.filling]).flat_map(|filled| filled.continuations)
    }
}
