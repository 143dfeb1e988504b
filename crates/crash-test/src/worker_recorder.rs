//! Records a worker's requests and responses as history lines in a per-process file. A written line survives even if
//! the process is killed right afterwards.
//!
//! The recorder also tags the worker's output, so that the audit can attribute it to a transaction. Every forwarded
//! message gets a header, and every processed message adds a row to the tracking table in the same transaction.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use crate::error::CrashTestError;
use handfast_checker::history::{self, Event, EventKind, Fact, Finding, Op, Row};
use handfast_client::{CommitOutcome, Message, Received};
use handfast_protocol::{GlobalId, Properties, QueueName, ResourceName};
use handfast_trigger::runner::{MarkStatement, Observer, Receiving, WorkerStep};
use rustix::time::{ClockId, clock_gettime};

/// The header that names the transaction which sent a message on.
pub const SENT_BY: &str = "handfast-crash-test-transaction";

/// The header with the order key that a message must have in every queue.
pub const ORDER_KEY: &str = "handfast-crash-test-key";

/// The label of a message whose statements never fail.
pub const VALID: &str = "handfast-crash-test-valid";

/// The queue for messages that need manual handling.
pub fn by_hand() -> QueueName {
    QueueName::new("by-hand").expect("it is a queue's name")
}

/// Reads the host's monotonic clock, which all processes share, in microseconds.
pub fn now() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec.unsigned_abs() * 1_000_000 + now.tv_nsec.unsigned_abs() / 1_000
}

/// Converts a message that is sent for the history. Its key is the correlation id, which forwarding preserves.
pub fn history_message(properties: &Properties, body: &[u8]) -> history::Message {
    let key = String::from_utf8_lossy(&properties.correlation_id).into_owned();
    let header = |wanted: &str| {
        let (_, value) = properties.extension.iter().find(|(name, _)| name == wanted)?;
        Some(String::from_utf8_lossy(value).into_owned())
    };
    let digest = u64::from(crc32c::crc32c(body));
    history::Message { key, digest, by: header(SENT_BY), order_key: header(ORDER_KEY), tokens: 0 }
}

/// Converts a message that a queue has returned, with the order key that it has there.
pub fn stored_message(message: &Received, body: &[u8]) -> history::Message {
    history::Message { order_key: message.order_key.clone(), ..history_message(&message.properties, body) }
}

/// Returns the SQL that inserts a tracking row. Its parameters are the message key and the transaction id.
pub fn insert(table: &str, parameters: [&str; 2]) -> String {
    let [message, transaction] = parameters;
    format!("insert into {table} (message, transaction_id) values ({message}, {transaction})")
}

/// Writes the history file of one process. It observes a trigger's workers; a custom worker reports its steps through
/// [`Observer::step`].
#[derive(Debug)]
pub struct WorkerRecorder {
    file: Mutex<File>,
    /// The name of the process in the history.
    name: String,
    /// The table for the rows that mark a message as worked on.
    table: String,
    /// About one message in so many moves to the queue of [`by_hand`].
    rejects: Option<u32>,
}

impl WorkerRecorder {
    /// Creates the history file. Its stem becomes the name of the process in the history.
    pub fn create(path: &Path, table: String) -> Result<WorkerRecorder, CrashTestError> {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let file = File::create_new(path).map_err(CrashTestError::file(path))?;
        Ok(WorkerRecorder { file: Mutex::new(file), name, table, rejects: None })
    }

    /// Moves about one message in `one_in` to the [`by_hand`] queue. The choice depends only on the message, so it is
    /// stable across crashes.
    #[must_use]
    pub fn rejecting(self, one_in: Option<u32>) -> WorkerRecorder {
        WorkerRecorder { rejects: one_in, ..self }
    }

    fn write(&self, event: &Event) {
        let line = event.to_line() + "\n";
        let written = self.file.lock().unwrap_or_else(PoisonError::into_inner).write_all(line.as_bytes());
        if let Err(error) = written {
            // A gap in the history would make the checker report false violations.
            tracing::error!(%error, "the history cannot be written");
            std::process::exit(1);
        }
    }
}

impl Observer for WorkerRecorder {
    fn step(&self, worker: u16, transaction: GlobalId, step: WorkerStep<'_>) {
        let (at, process) = (now(), format!("{}.{worker}", self.name));
        self.write(&Event { at, process: process.clone(), what: what(transaction, step) });
        if let WorkerStep::Received { answer: Some(Some(message)), .. } = step
            && message.properties.label == VALID
            && message.attempts > 0
        {
            let key = history_message(&message.properties, &message.body).key;
            let what = format!("{key} is valid, but a failed attempt was counted against it");
            self.write(&Event {
                at: now(),
                process: process.clone(),
                what: EventKind::Audit(Finding::Broken { what }),
            });
        }
        if let WorkerStep::Ended(CommitOutcome::Heuristic { .. }) = step {
            let what = EventKind::Info(Fact::ReportedHeuristic { transaction: transaction.to_string() });
            self.write(&Event { at: now(), process, what });
        }
    }

    fn receiving(&self, worker: u16, queue: &QueueName, step: Receiving) {
        let receive = Op::Receive { transaction: None, queue: queue.to_string(), message: None };
        let what = match step {
            Receiving::Asks => EventKind::Invoke(receive),
            Receiving::NoMessage => EventKind::Ok(receive),
            Receiving::Unknown => EventKind::Unknown(receive),
        };
        self.write(&Event { at: now(), process: format!("{}.{worker}", self.name), what });
    }

    fn mark_rows(&self, transaction: GlobalId, message: &Received) -> Option<MarkStatement> {
        let key = history_message(&message.properties, &message.body).key;
        let sql = insert(&self.table, [":message", ":transaction"]);
        Some(MarkStatement { sql, values: vec![key, transaction.to_string()] })
    }

    /// Adds the header that names the transaction.
    fn mark_message(&self, transaction: GlobalId, mut message: Message) -> Message {
        message.properties.extension.retain(|(name, _)| name != SENT_BY);
        message.header(SENT_BY, transaction.to_string())
    }

    fn move_message(&self, message: &Received) -> Option<QueueName> {
        let key = history_message(&message.properties, &message.body).key;
        let is_rejected = crc32c::crc32c(key.as_bytes()).is_multiple_of(self.rejects?);
        is_rejected.then(by_hand)
    }
}

/// Converts a worker's step to a history event.
fn what(id: GlobalId, step: WorkerStep<'_>) -> EventKind {
    let commit = || Op::Commit { transaction: id.to_string() };
    let rollback = || Op::Rollback { transaction: id.to_string() };
    match step {
        WorkerStep::Began => EventKind::Ok(Op::Begin { transaction: id.to_string() }),
        WorkerStep::Receives { queue } => EventKind::Invoke(receive(id, queue, None)),
        WorkerStep::Received { queue, answer: Some(message) } => EventKind::Ok(receive(id, queue, message)),
        WorkerStep::Received { queue, answer: None } => EventKind::Unknown(receive(id, queue, None)),
        WorkerStep::Writes { resource, message } => EventKind::Invoke(write(id, resource, message)),
        WorkerStep::Wrote { resource, message } => EventKind::Ok(write(id, resource, message)),
        WorkerStep::Sends { queue, message } => EventKind::Invoke(send(id, queue, message)),
        WorkerStep::Sent { queue, message } => EventKind::Ok(send(id, queue, message)),
        WorkerStep::Commits => EventKind::Invoke(commit()),
        WorkerStep::Ended(CommitOutcome::Committed) => EventKind::Ok(commit()),
        WorkerStep::Ended(CommitOutcome::RolledBack { .. }) => EventKind::Fail(commit()),
        WorkerStep::Ended(CommitOutcome::Heuristic { .. } | CommitOutcome::Unknown(_)) => EventKind::Unknown(commit()),
        WorkerStep::RollsBack => EventKind::Invoke(rollback()),
        WorkerStep::RolledBack { is_certain: true } => EventKind::Ok(rollback()),
        WorkerStep::RolledBack { is_certain: false } => EventKind::Unknown(rollback()),
    }
}

fn receive(id: GlobalId, queue: &QueueName, message: Option<&Received>) -> Op {
    let message = message.map(|message| stored_message(message, &message.body));
    Op::Receive { transaction: Some(id.to_string()), queue: queue.to_string(), message }
}

fn write(id: GlobalId, resource: &ResourceName, message: &Received) -> Op {
    let key = history_message(&message.properties, &message.body).key;
    let row = Row { key, by: id.to_string(), tokens: 0 };
    Op::Write { transaction: id.to_string(), resource: resource.to_string(), row }
}

fn send(id: GlobalId, queue: &QueueName, message: &Message) -> Op {
    let message = history_message(&message.properties, &message.body);
    Op::Send { transaction: Some(id.to_string()), queue: queue.to_string(), message }
}
