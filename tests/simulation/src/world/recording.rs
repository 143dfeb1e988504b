//! Records the history of a run: client operations and results, process downtime, and durable transaction steps.

use handfast_checker::history::{Event, EventKind, Fact, Finding, Message, Op, State};
use handfast_coordinator::{self as coordinator, KnownOutcome};
use handfast_protocol::{RollbackReason, Xid};
use handfast_queue::leader;
use handfast_state_machine::{Entry, Refusal, Request, Response};

use super::{ClientId, ClientSlot, World};
use crate::client::{ClientOutcome, RequestResult, Role};
use crate::database::{Reply, Statement};
use crate::names;
use crate::payload;
use crate::probes::Probe;
use crate::server::ServerId;
use crate::watcher;

impl World {
    pub(super) fn record(&mut self, process: &str, what: EventKind) {
        let at = self.now.0 * 1_000;
        self.note(|| format!("      {process}: {what:?}"));
        self.history.events.push(Event { at, process: process.to_owned(), what });
    }

    pub(super) fn record_fact(&mut self, process: &str, fact: Fact) {
        self.record(process, EventKind::Info(fact));
    }

    /// The process is away. Until it is back, everybody who depends on it may wait.
    pub(super) fn record_unavailable(&mut self, process: &str) {
        self.record_fact(process, Fact::Unavailable);
    }

    /// The process is back, unless another fault still keeps it away.
    pub(super) fn record_available(&mut self, process: &str) {
        if !self.is_away(process) {
            self.record_fact(process, Fact::Available);
        }
    }

    /// Whether the process is down, starting, standing still, or behind a cut link.
    pub(super) fn is_away(&self, process: &str) -> bool {
        let server = self.servers.iter().find(|(id, _)| id.name() == process);
        let is_server_away = server.is_some_and(|(id, server)| {
            server.process.is_none() || self.starting.contains(id) || self.stalled.contains(id)
        });
        let is_database_away = process == names::LEDGER
            && self.database.as_ref().is_some_and(|database| !database.is_up || !database.flushes);
        let is_client_away =
            (0..self.slots.len()).map(ClientId).find(|id| self.client_name(*id) == process).is_some_and(|id| {
                let slot = &self.slots[id.0];
                !slot.is_up || slot.is_paused
            });
        let is_cut_off = self.cuts.iter().any(|(cut, _)| self.behind(cut.link) == process);
        let is_cluster_away = self.clusters.keys().any(|id| id.name() == process && !self.is_serving(*id));
        is_server_away || is_cluster_away || is_database_away || is_client_away || is_cut_off
    }

    /// The process was away for a moment, because a message from or to it was lost or late.
    pub(super) fn record_brief_outage(&mut self, process: &str) {
        self.record_unavailable(process);
        self.record_available(process);
    }

    pub(super) fn record_client_outages(&mut self) {
        let names: Vec<String> = (0..self.slots.len()).map(|at| self.client_name(ClientId(at))).collect();
        names.iter().for_each(|name| self.record_brief_outage(name));
    }

    /// The client's name in the history. Each generation of a worker counts as another process.
    pub(super) fn client_name(&self, id: ClientId) -> String {
        let slot = &self.slots[id.0];
        match slot.role {
            // All generations of the importer count as one sender.
            Role::Import(_) => names::IMPORTER.to_owned(),
            Role::Work(_) => format!("client-{}.{}", id.0 + 1, slot.generation),
        }
    }

    pub(super) fn record_request(&mut self, id: ClientId, request: &Request) {
        let transaction = self.slots[id.0].client.open_attempt().map(|attempt| attempt.id.to_string());
        let op = match request {
            Request::Coordinator(coordinator::Request::Begin { .. }) => Op::Begin { transaction: String::new() },
            Request::Coordinator(coordinator::Request::Commit { id, .. }) => Op::Commit { transaction: id.to_string() },
            // The messages exist only if the transaction commits. So the history may record the sends as done.
            Request::SendCommit { id: committed, messages, .. } => {
                for message in messages.iter().filter(|message| !payload::is_undone(message)) {
                    let (queue, message) = (message.queue.to_string(), payload::sent(message));
                    let op = Op::Send { transaction: transaction.clone(), queue, message };
                    self.invoke(id, op.clone());
                    self.answered(id, EventKind::Ok(op));
                }
                if self.is_delegated(id) {
                    // The history gets the commit later, when the last resource has done its work.
                    return;
                }
                Op::Commit { transaction: committed.to_string() }
            }
            // The message keeps its label, so it does not name this transaction.
            Request::Queue(leader::Request::MoveReceived { from, way: leader::MoveTarget::To(queue), .. }) => {
                let attempt = self.slots[id.0].client.open_attempt();
                let moved = attempt.and_then(|attempt| attempt.batch.messages.iter().find(|order| order.key == *from));
                let message = payload::received(moved.expect("only a received message is moved"));
                Op::Send { transaction, queue: queue.to_string(), message }
            }
            Request::BeginReceive { queue, .. }
            | Request::BeginReceiveMany { queue, .. }
            | Request::Queue(leader::Request::Receive { queue, .. } | leader::Request::ReceiveMany { queue, .. }) => {
                Op::Receive { transaction, queue: queue.to_string(), message: None }
            }
            Request::Queue(leader::Request::Send { producer: Some(at), .. })
                if at.sequence < self.slots[id.0].imports_recorded =>
            {
                return;
            }
            Request::Queue(leader::Request::Send { messages, producer, .. }) => match messages.as_slice() {
                // The history lacks the sends that a savepoint undoes, so A6 finds them if they arrive.
                [message] if !payload::is_undone(message) => {
                    self.slots[id.0].imports_recorded += u64::from(producer.is_some());
                    Op::Send { transaction, queue: message.queue.to_string(), message: payload::sent(message) }
                }
                _ => return,
            },
            _ => return,
        };
        self.invoke(id, op);
    }

    fn invoke(&mut self, id: ClientId, op: Op) {
        let name = self.client_name(id);
        self.slots[id.0].asked = Some(op.clone());
        self.record(&name, EventKind::Invoke(op));
    }

    pub(super) fn executes(&mut self, id: ClientId, statement: &Statement) {
        if let Statement::Insert(row) | Statement::Append(row) = statement {
            let row = payload::row(row);
            self.invoke(id, Op::Write { transaction: row.by.clone(), resource: names::ledger().to_string(), row });
        }
        if let Statement::Decide { id: committed } = statement
            && self.is_delegated(id)
        {
            self.probes[Probe::DelegatedBefore] += 1;
            self.invoke(id, Op::Commit { transaction: committed.to_string() });
        }
    }

    pub(super) fn replied(&mut self, id: ClientId, reply: Reply) {
        if let Some(op @ Op::Write { .. }) = self.slots[id.0].asked.clone() {
            let what = match reply {
                Reply::Done => EventKind::Ok(op),
                Reply::Lost => EventKind::Unknown(op),
                Reply::Busy
                | Reply::NoTransaction
                | Reply::Fenced
                | Reply::Refused
                | Reply::Failed
                | Reply::RolledBack => EventKind::Fail(op),
            };
            self.answered(id, what);
        }
    }

    /// Whether the decision is delegated to the last resource before that has done its work.
    fn is_delegated(&self, id: ClientId) -> bool {
        self.slots[id.0].client.open_attempt().is_some_and(|attempt| attempt.is_delegated)
    }

    /// Whether the last resource joins with the request to commit.
    fn joins(&self, id: ClientId) -> bool {
        matches!(&self.slots[id.0].role, Role::Work(job) if job.joining.is_some())
    }

    /// Records how a client's request ended. The result of a commit follows later, when the client knows the outcome.
    pub(super) fn record_result(&mut self, id: ClientId, heard: &RequestResult) {
        self.record_timeout(id, heard);
        let is_full = matches!(heard, RequestResult::Response(Err(Refusal::Queue(refused))) if refused.is_full());
        self.probes[Probe::QueueFull] += u64::from(is_full);
        if let Role::Import(_) = self.slots[id.0].role {
            return self.record_importer_result(id, heard);
        }
        let Some(op) = self.slots[id.0].asked.clone() else { return };
        if let RequestResult::Response(Err(Refusal::Queue(leader::RequestRefused::NoSpace { .. }))) = heard {
            let sends =
                matches!(op, Op::Send { .. }) || matches!(op, Op::Commit { .. }) && self.plan.scenario.combined > 0;
            assert!(sends, "P18: {op:?} needs no space");
            self.probes[Probe::NoSpace] += 1;
        }
        let what = match (op, heard) {
            (
                Op::Commit { .. },
                RequestResult::Response(Ok(Response::Coordinator(coordinator::Response::Go { .. }))),
            ) if self.joins(id) => {
                self.probes[Probe::JoinedWithCommit] += 1;
                return;
            }
            (Op::Commit { .. }, _) => return,
            (_, RequestResult::Response(Ok(Response::Coordinator(coordinator::Response::Begun { id, .. })))) => {
                EventKind::Ok(Op::Begin { transaction: id.to_string() })
            }
            (Op::Receive { transaction, queue, .. }, RequestResult::Response(Ok(response))) => {
                return self.record_receive(id, transaction, queue, response);
            }
            (op @ Op::Receive { .. }, _) if !self.slots[id.0].awaiting_bodies.messages.is_empty() => {
                self.slots[id.0].awaiting_bodies.messages.clear();
                EventKind::Unknown(op)
            }
            (op, RequestResult::Response(Ok(_))) => EventKind::Ok(op),
            (op, RequestResult::Response(Err(_)) | RequestResult::Unreachable) => EventKind::Fail(op),
            (op, RequestResult::Lost) => EventKind::Unknown(op),
        };
        self.answered(id, what);
    }

    /// Takes the response to a receive, or a body that it lacked. The receive ends when the client has all bodies.
    fn record_receive(&mut self, id: ClientId, transaction: Option<String>, queue: String, response: &Response) {
        let mut batch = std::mem::take(&mut self.slots[id.0].awaiting_bodies);
        let mut begun = None;
        match response {
            Response::Begun { id, received, .. } => (begun, batch.messages) = (Some(id), vec![(**received).clone()]),
            Response::BegunMany { id, received, .. } => (begun, batch.messages) = (Some(id), received.clone()),
            Response::Queue(leader::Response::Received(received)) => batch.messages.push((**received).clone()),
            Response::Queue(leader::Response::ReceivedMany(received)) => batch.messages.clone_from(received),
            Response::Queue(leader::Response::BodyPart(body)) => {
                self.probes[Probe::BodiesRead] += 1;
                batch.fill(body.clone());
            }
            _ => return self.answered(id, EventKind::Ok(Op::Receive { transaction, queue, message: None })),
        }
        let begun = begun.map(ToString::to_string);
        if let Some(transaction) = begun.clone() {
            self.probes[Probe::BegunWithMessage] += 1;
            self.record(&self.client_name(id), EventKind::Ok(Op::Begin { transaction }));
        }
        let transaction = begun.or(transaction);
        if batch.next_read().is_some() {
            self.slots[id.0].awaiting_bodies = batch;
            self.slots[id.0].asked = Some(Op::Receive { transaction, queue, message: None });
            return;
        }
        if self.slots[id.0].is_receive_stale {
            // Other transactions may have consumed these messages long ago (P73). If this one were to commit all the
            // same, the checker would find messages that were lost.
            self.probes[Probe::StaleReceives] += 1;
            return self.answered(id, EventKind::Ok(Op::Receive { transaction, queue, message: None }));
        }
        self.notice_batch(id, &batch);
        for received in &batch.messages {
            let (transaction, queue, message) = (transaction.clone(), queue.clone(), Some(payload::received(received)));
            self.answered(id, EventKind::Ok(Op::Receive { transaction, queue, message }));
        }
    }

    /// A send of the importer is open until an answer confirms it, in this generation or a later one. The queue
    /// manager's answers about the importer's position are checked here, because the history does not contain them
    /// (P24).
    fn record_importer_result(&mut self, id: ClientId, heard: &RequestResult) {
        let RequestResult::Response(Ok(Response::Queue(response))) = heard else { return };
        let ClientSlot { imports_recorded: told, asked, .. } = &self.slots[id.0];
        let (told, open) = (*told, asked.clone());
        let next = match response {
            leader::Response::Sent { .. } if open.is_none() => {
                let what = "P24: another file under the same name passes for sent".to_owned();
                return self.found(names::IMPORTER, Finding::Broken { what });
            }
            leader::Response::Sent { repeated, .. } => {
                self.probes[Probe::Repeated] += u64::from(*repeated);
                told
            }
            leader::Response::Producer(place) => place.next,
            leader::Response::UnknownProducer => 0,
            // A full queue has capacity again.
            leader::Response::Done => return,
            other => panic!("{other:?} answers no importer"),
        };
        let done = told - u64::from(open.is_some());
        assert!((done..=told).contains(&next), "P24: {done} to {told} were sent, and {next} is expected next");
        if let Some(op) = open.filter(|_| next == told) {
            self.answered(id, EventKind::Ok(op));
        }
    }

    /// Records it if the coordinator has given up the client's transaction because of its timeout.
    fn record_timeout(&mut self, id: ClientId, heard: &RequestResult) {
        let reason = match heard {
            RequestResult::Response(Ok(Response::Coordinator(coordinator::Response::Outcome(
                KnownOutcome::RolledBack(reason),
            )))) => reason,
            RequestResult::Response(Err(Refusal::Coordinator(refused))) => match &**refused {
                coordinator::RequestRefused::RolledBack { reason, .. } => reason,
                _ => return,
            },
            RequestResult::Response(_) | RequestResult::Lost | RequestResult::Unreachable => return,
        };
        let Some(attempt) = self.slots[id.0].client.open_attempt() else { return };
        if *reason == RollbackReason::TimedOut {
            let transaction = attempt.id.to_string();
            self.probes[Probe::TimedOut] += 1;
            let name = self.coordinator().name();
            self.record_fact(name, Fact::TimedOut { transaction });
        }
    }

    fn answered(&mut self, id: ClientId, what: EventKind) {
        self.slots[id.0].asked = None;
        let name = self.client_name(id);
        self.record(&name, what);
    }

    /// Records the end of a client's transaction, as the client knows it.
    pub(super) fn ends(&mut self, id: ClientId, transaction: String, told: ClientOutcome) {
        self.probes[match told {
            ClientOutcome::Committed => Probe::ReportedCommitted,
            ClientOutcome::Decided => Probe::SkippedPhaseTwo,
            ClientOutcome::RolledBack => Probe::ReportedRolledBack,
            ClientOutcome::Unknown | ClientOutcome::Heuristic(_) => Probe::ReportedUnknown,
        }] += 1;
        let op = match self.slots[id.0].asked.take() {
            Some(op @ Op::Commit { .. }) => op,
            _ => {
                let op = Op::Rollback { transaction: transaction.clone() };
                self.invoke(id, op.clone());
                op
            }
        };
        if told == ClientOutcome::Decided {
            let name = self.client_name(id);
            self.record_fact(&name, Fact::SkippedPhaseTwo { transaction: transaction.clone() });
        }
        let what = match (told, op) {
            (ClientOutcome::Committed | ClientOutcome::Decided, op)
            | (ClientOutcome::RolledBack, op @ Op::Rollback { .. }) => EventKind::Ok(op),
            (ClientOutcome::RolledBack, op) => EventKind::Fail(op),
            (ClientOutcome::Unknown | ClientOutcome::Heuristic(_), op) => EventKind::Unknown(op),
        };
        self.answered(id, what);
        if matches!(told, ClientOutcome::Heuristic(_)) {
            self.probes[Probe::ReportedHeuristic] += 1;
            let name = self.client_name(id);
            self.record_fact(&name, Fact::ReportedHeuristic { transaction });
        }
    }

    /// Records the steps of transactions that have become durable at the server since the last call.
    pub(super) fn watch(&mut self, id: ServerId) {
        if id == ServerId::Copy {
            return;
        }
        let Some(process) = &mut self.server(id).process else { return };
        let entries = process.take_durable();
        self.record_steps(id, &entries);
    }

    pub(super) fn record_steps(&mut self, id: ServerId, durable: &[Entry]) {
        for entry in durable {
            let steps = self.watchers.entry(id).or_default().saw(entry);
            for watcher::TransactionStep { transaction, stage, epoch } in steps {
                self.record_fact(id.name(), Fact::State { transaction, state: stage, epoch });
            }
        }
    }

    /// Records a read-only vote. It ends the branch and leaves no entry in the log.
    pub(super) fn has_only_read(&mut self, xid: &Xid) {
        self.probes[Probe::ReadOnlyVotes] += 1;
        let epoch = self.watchers[&ServerId::Queues].epoch();
        let transaction = watcher::transaction(xid);
        self.record_fact(names::QUEUES, Fact::State { transaction, state: State::ReadOnly, epoch });
    }

    /// After a restart, records the state of the server and the state that its log gives. The checker compares them.
    pub(super) fn compare(&mut self, id: ServerId) {
        let Some(process) = &self.server(id).process else { return };
        let (index, live) = (process.applied(), watcher::digest(process.node().store()));
        let watcher = self.watchers.entry(id).or_default();
        let (last, digest) = (watcher.last(), watcher.digest());
        if index < last {
            watcher.errors.push(format!("entries {} to {last} were synced, and are gone", index + 1));
            return;
        }
        self.record_fact(id.name(), Fact::Applied { index: last, digest });
        self.record_fact(id.name(), Fact::Applied { index, digest: live });
    }
}

/// The events of a send by the driver, which sets up the scenario.
pub(super) fn plain_send(queue: String, message: Message, response: &Result<Response, Refusal>) -> [EventKind; 2] {
    let op = Op::Send { transaction: None, queue, message };
    [EventKind::Invoke(op.clone()), if response.is_ok() { EventKind::Ok(op) } else { EventKind::Fail(op) }]
}
