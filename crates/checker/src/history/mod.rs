//! The history of a run, which is the checker's only input. It lists, in order, the clients' operations and their
//! results, the facts observed during the run, and the findings of the final audit. Its text form is JSON lines.
//!
//! ```json
//! {"at":41,"process":"client-1","type":"invoke","op":{"commit":{"transaction":"t1"}}}
//! {"at":97,"process":"client-1","type":"ok","op":{"commit":{"transaction":"t1"}}}
//! ```

mod event;
mod expectations;
mod fact;
mod finding;
mod op;

pub use event::{Event, EventKind};
pub use expectations::Expectations;
pub use fact::{Fact, Outcome, State, SubscriptionStep};
pub use finding::{Copied, DeadLetter, Finding, Journaled, Known, ListedKey, Size};
pub use op::{Message, Op, Row};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    pub events: Vec<Event>,
}

/// A line of a history could not be parsed.
#[derive(Debug, thiserror::Error)]
#[error("line {number} of the history cannot be read: {cause}")]
pub struct Unreadable {
    pub number: usize,
    cause: serde_json::Error,
}

impl History {
    /// Reads JSON lines and skips empty ones.
    pub fn of_text(text: &str) -> Result<History, Unreadable> {
        let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
        let events = lines.map(|(at, line)| Event::of_line(line).map_err(|cause| Unreadable { number: at + 1, cause }));
        Ok(History { events: events.collect::<Result<_, _>>()? })
    }

    pub fn to_text(&self) -> String {
        self.events.iter().map(|event| event.to_line() + "\n").collect()
    }

    pub fn push(&mut self, at: u64, process: &str, what: EventKind) {
        self.events.push(Event { at, process: process.to_owned(), what });
    }
}
