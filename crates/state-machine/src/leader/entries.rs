//! The log entries of one leadership: the one that is filling, and those that were proposed and are not applied yet.

use std::collections::VecDeque;
use std::mem;

use bytes::Bytes;
use handfast_protocol::Timestamp;

use super::continuation::Continuation;
use crate::codec::BatchWriter;
use crate::command::Command;
use crate::limits::PATIENCE;

#[derive(Debug, Clone)]
pub(super) struct Entries {
    writer: BatchWriter,
    filling: Filled,
    /// In log order, their numbers without a gap.
    in_flight: VecDeque<Filled>,
    /// The number of the entry that is filling.
    number: u64,
}

/// The commands of an entry, with one continuation for each.
#[derive(Debug, Clone, Default)]
struct Filled {
    commands: Vec<Command>,
    continuations: Vec<Continuation>,
    /// The time since when the first command waits for others. `None` if a client waits for one of the commands.
    patient_since: Option<Timestamp>,
}

impl Entries {
    pub fn new() -> Entries {
        Entries { writer: BatchWriter::new(), filling: Filled::default(), in_flight: VecDeque::new(), number: 1 }
    }

    /// Adds a command to the entry that is filling, and returns the size of the entry. `patient_since`: the present time, if the
    /// client has gone on.
    pub fn push(&mut self, command: Command, continuation: Continuation, patient_since: Option<Timestamp>) -> usize {
        let is_first = self.filling.commands.is_empty();
        self.filling.patient_since =
            patient_since.and_then(|now| if is_first { Some(now) } else { self.filling.patient_since });
        self.writer.push(&command);
        self.filling.commands.push(command);
        self.filling.continuations.push(continuation);
        self.writer.len()
    }

    /// Whether the entry that is filling has to be proposed now. A clock that was set back ends the wait, too.
    pub fn is_due(&self, now: Timestamp) -> bool {
        let is_patient = |since: Timestamp| (since..since.after(PATIENCE)).contains(&now);
        !self.filling.commands.is_empty() && !self.filling.patient_since.is_some_and(is_patient)
    }

    /// The time at which it has to be proposed, if it needs a timer.
    pub fn due(&self) -> Option<Timestamp> {
        self.filling.patient_since.map(|since| since.after(PATIENCE))
    }

    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Ends the entry that is filling, and returns its stored form.
    pub fn seal(&mut self, epoch: u64, now: Timestamp) -> Bytes {
        let entry = self.writer.finish(epoch, now, self.number);
        self.number += 1;
        // The next entry will hardly have more commands.
        let next = Filled {
            commands: Vec::with_capacity(self.filling.commands.len()),
            continuations: Vec::with_capacity(self.filling.continuations.len()),
            patient_since: None,
        };
        self.in_flight.push_back(mem::replace(&mut self.filling, next));
        entry
    }

    /// The commands of an entry that comes back committed, so that it need not be decoded. They are given once.
    pub fn commands(&mut self, number: u64) -> Option<Vec<Command>> {
        let first = self.number - self.in_flight.len() as u64;
        let index = usize::try_from(number.checked_sub(first)?).ok()?;
        let commands = mem::take(&mut self.in_flight.get_mut(index)?.commands);
        (!commands.is_empty()).then_some(commands)
    }

    /// The first entry in flight was applied. It has this `number`.
    pub fn applied(&mut self, number: u64) -> Vec<Continuation> {
        let first = self.number - self.in_flight.len() as u64;
        let filled = self.in_flight.pop_front().expect("only proposed entries of this epoch are applied");
        assert_eq!(number, first, "entries are applied in the order in which they were proposed");
        filled.continuations
    }

    /// All continuations that still wait, in order.
    pub fn into_continuations(self) -> impl Iterator<Item = Continuation> {
        self.in_flight.into_iter().chain([self.filling]).flat_map(|filled| filled.continuations)
    }
}
