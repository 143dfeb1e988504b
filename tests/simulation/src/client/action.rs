//! The interface between a simulated client and the simulator: the client's role, the actions it requests and the
//! results it receives.

use handfast_coordinator::{EarlyMarker, Resource};
use handfast_protocol::{GlobalId, Heuristic, QueueName};
use handfast_queue::leader::NewMessage;
use handfast_state_machine::Request;
use std::time::Duration;

use crate::database::Statement;
use crate::plan::CommitMode;
use crate::server::ServerId;

/// The client's work on each message: receive it from one queue, insert it into the database if there is one, and send it to
/// another queue.
#[derive(Debug, Clone)]
pub struct Job {
    pub commit_mode: CommitMode,
    pub from: QueueName,
    pub to: QueueName,
    /// The client needs strict order, so it reads the queue exclusively (P23).
    pub reads_alone: bool,
    /// The client begins its transaction with the receive, and sends its messages with the request to commit.
    pub combines: bool,
    /// The client sends an invoice after each shipment.
    pub sends_invoices: bool,
    /// In place of sending a shipment, every other transaction moves the message that it has received (Q9).
    pub moves: bool,
    /// The last resource, if it joins with the request to commit and is not enlisted before.
    pub joining: Option<Resource>,
    /// The client inserts the marker row before its work.
    pub early: Option<EarlyMarker>,
    /// The client rejects its messages if the prepare finds no marker, as it must where it has no probe (P129).
    pub rejects_absent: bool,
    /// See [`crate::plan::Scenario::savepoints`].
    pub savepoints: u32,
    /// See [`crate::plan::Scenario::older`].
    pub is_older: bool,
    /// The client asks to commit before the last resource has done its work.
    pub delegates: bool,
    /// The client goes on when the last resource has committed, without waiting for the queues (phase one).
    pub goes_on: bool,
    /// The most messages of one receive. With 0 the client uses the request for a single message.
    pub receives: u32,
    /// The number of keys that the client names in turn, in every third receive.
    pub named_keys: u32,
    pub timeout: Duration,
}

/// The purpose of a client. It stays the same in each of its generations.
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant, reason = "a world has a handful of them")]
pub enum Role {
    Work(Job),
    /// The client sends these messages, each once (P24).
    Import(Vec<NewMessage>),
}

impl Role {
    pub fn sends_to(&self, queue: &QueueName) -> bool {
        match self {
            Role::Work(job) => job.to == *queue,
            Role::Import(messages) => messages.iter().any(|message| message.queue == *queue),
        }
    }
}

/// An action that the client asks the simulator to perform.
#[derive(Debug, Clone)]
pub enum ClientAction {
    /// A request whose answer the client waits for.
    Request {
        server: ServerId,
        request: Request,
    },
    /// A request whose answer the client ignores.
    Tell {
        server: ServerId,
        request: Request,
    },
    Execute(Statement),
    /// Closes the connection to the database.
    HangUp,
    Sleep(Duration),
    /// Begins to send keep-alives.
    KeepAlive,
    /// The end of a transaction, as the client knows it.
    End {
        id: GlobalId,
        told: ClientOutcome,
        /// The number of messages that the transaction received.
        messages: usize,
    },
    /// The client has nothing more to do.
    Leave,
}

/// How a client's transaction ended, as the client knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientOutcome {
    Committed,
    /// The last resource has committed; the queues follow.
    Decided,
    RolledBack,
    /// The outcome could not be determined.
    Unknown,
    Heuristic(Heuristic),
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestResult {
    Response(Result<handfast_state_machine::Response, handfast_state_machine::Refusal>),
    /// The session broke. The server may have carried out the request.
    Lost,
    /// The server was not there, so it did not carry out the request.
    Unreachable,
}
