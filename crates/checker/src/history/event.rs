//! A history event and its encoding as one JSON line.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{Fact, Finding, Op};

/// An event: its time, its process, and the thing that happened.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Event {
    /// Microseconds since the run began, by one clock for all processes. The order of the lines is the order of events; times
    /// are for deadlines.
    pub at: u64,
    /// A client, a server or a database. A client that was restarted is another process.
    pub process: String,
    pub what: EventKind,
}

/// The type and content of an event. A process records `Invoke` when it starts an operation and a second event when it
/// knows the result. It runs one operation at a time in each transaction. Without a second event, the result is
/// unknown.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum EventKind {
    Invoke(Op),
    /// The operation took effect.
    Ok(Op),
    /// The operation did not take effect and never will.
    Fail(Op),
    /// The operation may or may not have taken effect.
    Unknown(Op),
    /// Seen during the run.
    Info(Fact),
    /// Found by the final audit, after all faults had stopped.
    Audit(Finding),
}

/// The text form: one JSON object on each line. `op` is parsed after `type`, because its form depends on it.
#[derive(Deserialize)]
struct Line<'a> {
    at: u64,
    process: String,
    #[serde(rename = "type")]
    kind: Kind,
    #[serde(borrow)]
    op: &'a RawValue,
}

#[derive(Serialize)]
struct LineOut<'a, T: Serialize> {
    at: u64,
    process: &'a str,
    #[serde(rename = "type")]
    kind: Kind,
    op: &'a T,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Invoke,
    Ok,
    Fail,
    Unknown,
    Info,
    Audit,
}

impl Event {
    /// Reads one line.
    pub fn of_line(line: &str) -> Result<Event, serde_json::Error> {
        let Line { at, process, kind, op } = serde_json::from_str(line)?;
        let op = op.get();
        let what = match kind {
            Kind::Invoke => EventKind::Invoke(serde_json::from_str(op)?),
            Kind::Ok => EventKind::Ok(serde_json::from_str(op)?),
            Kind::Fail => EventKind::Fail(serde_json::from_str(op)?),
            Kind::Unknown => EventKind::Unknown(serde_json::from_str(op)?),
            Kind::Info => EventKind::Info(serde_json::from_str(op)?),
            Kind::Audit => EventKind::Audit(serde_json::from_str(op)?),
        };
        Ok(Event { at, process, what })
    }

    /// Its line, without the line's end.
    pub fn to_line(&self) -> String {
        match &self.what {
            EventKind::Invoke(op) => self.line(Kind::Invoke, op),
            EventKind::Ok(op) => self.line(Kind::Ok, op),
            EventKind::Fail(op) => self.line(Kind::Fail, op),
            EventKind::Unknown(op) => self.line(Kind::Unknown, op),
            EventKind::Info(fact) => self.line(Kind::Info, fact),
            EventKind::Audit(finding) => self.line(Kind::Audit, finding),
        }
    }

    fn line<T: Serialize>(&self, kind: Kind, op: &T) -> String {
        let line = LineOut { at: self.at, process: &self.process, kind, op };
        serde_json::to_string(&line).expect("names and numbers are always JSON")
    }
}
