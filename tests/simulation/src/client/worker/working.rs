//! A worker's steps from the start of a transaction to the commit request.

use std::num::NonZeroU32;

use handfast_coordinator::{self as coordinator, EarlyMarker};
use handfast_protocol::{Properties, ResourceKind};
use handfast_queue::leader::{self, MoveTarget, NewMessage, RequestRefused};
use handfast_state_machine::{Refusal, Request, Response};
use handfast_test_requests::new_message;

use super::Worker;
use super::step::{Attempt, Step};
use crate::client::{ClientAction, RequestResult};
use crate::database::{OrderRow, Statement};
use crate::names;
use crate::payload;
use crate::server::ServerId;

impl Worker {
    pub(super) fn on_work_result(&mut self, heard: RequestResult) {
        let response = match heard {
            RequestResult::Response(Ok(response)) => response,
            RequestResult::Response(Err(Refusal::Queue(RequestRefused::SharingViolation { .. }))) => {
                self.lost_exclusivity();
                return self.refused();
            }
            RequestResult::Response(Err(_)) | RequestResult::Lost | RequestResult::Unreachable => {
                return self.refused();
            }
        };
        match (self.step, response) {
            (Step::Opening, Response::Queue(leader::Response::Done)) => {
                self.holds = true;
                self.actions.push(ClientAction::KeepAlive);
                self.begin_anew();
            }
            (Step::Beginning, Response::Coordinator(coordinator::Response::Begun { id, .. })) => {
                self.attempt = Some(Attempt::new(id));
                if self.job.commit_mode.is_standalone() {
                    self.step = Step::EnlistingQueues;
                    self.request_coordinator(coordinator::Request::Enlist { id, resource: names::queues() });
                } else {
                    self.receive();
                }
            }
            (Step::EnlistingQueues, Response::Coordinator(coordinator::Response::Enlisted(enlisted))) => {
                self.step = Step::StartingBranch;
                let xid = enlisted.xid;
                self.attempt_mut().xid = xid.clone();
                self.request_queues(leader::Request::Start { xid, timeout: self.job.timeout });
            }
            (Step::StartingBranch, Response::Queue(leader::Response::Done)) => {
                self.attempt_mut().has_branch = true;
                self.receive();
            }
            (Step::BeginReceiving, Response::Begun { id, received, .. }) => {
                self.attempt = Some(Attempt::new(id));
                self.has_messages(vec![*received]);
            }
            (Step::BeginReceiving, Response::BegunMany { id, received, .. }) => {
                self.attempt = Some(Attempt::new(id));
                self.has_messages(received);
            }
            (Step::BeginReceiving, Response::Queue(leader::Response::NoMessage(_))) => {
                self.retries = 0;
                self.look();
            }
            (Step::Receiving | Step::ToppingUp, Response::Queue(leader::Response::Received(received))) => {
                self.has_messages(vec![*received]);
            }
            (Step::Receiving, Response::Queue(leader::Response::ReceivedMany(received))) => self.has_messages(received),
            (Step::ToppingUp, Response::Queue(leader::Response::NoMessage(_))) => self.complete_batch(),
            (Step::ReadingBody, Response::Queue(leader::Response::BodyPart(body))) => {
                self.attempt_mut().batch.fill(body);
                self.complete_batch();
            }
            (Step::Receiving, Response::Queue(leader::Response::NoMessage(_))) => self.found_nothing(),
            (Step::EnlistingDatabase, Response::Coordinator(response)) if self.job.early.is_some() => {
                self.step = Step::Marking;
                let required = if let coordinator::Response::Opening(sql) = response { sql.required_row } else { None };
                self.actions.push(ClientAction::Execute(Statement::Open { id: self.attempt().id, required }));
            }
            (Step::EnlistingDatabase, Response::Coordinator(coordinator::Response::Enlisted(_))) => {
                self.insert();
            }
            (Step::Sending, Response::Queue(leader::Response::Sent { .. } | leader::Response::Done)) => {
                self.attempt_mut().sent += 1;
                self.send();
            }
            (Step::EndingBranch, Response::Queue(leader::Response::Done)) => self.make_ready(),
            (Step::Looking, Response::Queue(leader::Response::Queue(view))) => {
                if view.messages + view.scheduled == 0 && self.was_last {
                    self.step = Step::Finished;
                    self.actions.push(ClientAction::Leave);
                } else {
                    self.pause(Step::Pausing);
                }
            }
            (step, response) => panic!("{response:?} answers nothing that was asked in {step:?}"),
        }
    }

    /// The client was paused for longer than its lease, so it must open the queue again (P23).
    fn lost_exclusivity(&mut self) {
        if self.holds {
            self.holds = false;
            let close = Request::Queue(leader::Request::CloseExclusive { queue: self.job.from.clone() });
            self.actions.push(ClientAction::Tell { server: ServerId::Queues, request: close });
        }
    }

    /// A request failed, or its result is unknown. If there is a transaction, it must not commit.
    fn refused(&mut self) {
        if self.attempt.is_some() { self.roll_back() } else { self.pause(Step::Pausing) }
    }

    /// Starts the work on the received orders.
    pub(super) fn work(&mut self) {
        // The client may have lost the exclusive right since it received the order. Then the order returns to its place in the
        // queue.
        if self.job.reads_alone && !self.holds {
            return self.roll_back();
        }
        if self.job.delegates {
            // With the real client the database works during the request. Only the client and the database can tell the
            // difference.
            self.attempt_mut().is_delegated = true;
            self.commit();
        } else if self.job.joining.is_some() {
            self.insert();
        } else if let Some(marker) = self.job.early {
            self.step = Step::EnlistingDatabase;
            let (id, resource) = (self.attempt().id, names::ledger());
            self.request_coordinator(coordinator::Request::EnlistEarly {
                id,
                dependent: 0,
                resource,
                marker,
                anchor: None,
            });
        } else if self.job.commit_mode.database().is_some() {
            self.step = Step::EnlistingDatabase;
            self.request_coordinator(coordinator::Request::Enlist { id: self.attempt().id, resource: names::ledger() });
        } else if self.attempt().batch.messages.iter().any(|order| payload::is_poison(&payload::text(order))) {
            self.give_up("nobody can do it");
        } else {
            self.send();
        }
    }

    /// Inserts the next order, or goes on after the last one.
    pub(super) fn insert(&mut self) {
        let Attempt { id, batch, inserted, .. } = self.attempt();
        let Some(order) = batch.messages.get(*inserted) else {
            return if self.has_send_rows() { self.write_send_rows() } else { self.after_rows() };
        };
        let row = OrderRow { order: payload::text(order), id: *id };
        let begins = *inserted == 0 && self.job.early.is_none();
        let statement = if begins { Statement::Insert(row) } else { Statement::Append(row) };
        self.step = Step::Inserting;
        self.actions.push(ClientAction::Execute(statement));
    }

    pub(super) fn after_rows(&mut self) {
        if self.attempt().is_delegated { self.decide() } else { self.send() }
    }

    fn found_nothing(&mut self) {
        let attempt = self.attempt_mut();
        attempt.found_nothing = true;
        // An empty transaction may also commit. The queue manager then votes read-only.
        if attempt.has_branch && attempt.id.sequence.is_multiple_of(2) { self.end_branch() } else { self.roll_back() }
    }

    fn send(&mut self) {
        if self.job.combines {
            return self.make_ready();
        }
        let Some(next) = self.messages_to_send().into_iter().nth(self.attempt().sent) else { return self.end_branch() };
        self.step = Step::Sending;
        let Attempt { id, xid, sent, batch, .. } = self.attempt();
        let per_order = 1 + usize::from(self.job.sends_invoices) + usize::from(self.place_of_undone().is_some());
        let is_shipment = sent % per_order == usize::from(self.place_of_undone() == Some(0));
        if self.job.moves && is_shipment && id.sequence % 4 < 2 {
            let order = &batch.messages[sent / per_order];
            let (id, from) = (order.message.id, order.key);
            let (xid, way) = (xid.clone(), MoveTarget::To(self.job.to.clone()));
            return self.request_queues(leader::Request::MoveReceived { xid, id, from, way });
        }
        let (xid, messages) = (Some(xid.clone()), vec![next]);
        self.request_queues(leader::Request::Send { xid, producer: None, messages });
    }

    /// The messages to send for each order: the shipment, and the invoice if the client sends one. They keep the key.
    pub(super) fn messages_to_send(&self) -> Vec<NewMessage> {
        let Attempt { id, batch, .. } = self.attempt();
        let mut messages = Vec::new();
        for order in &batch.messages {
            let shipment = payload::text(order);
            let invoice = self.job.sends_invoices.then(|| payload::invoice(&shipment));
            let undone = self.place_of_undone().map(|place| (place, payload::undone(&shipment)));
            let mut bodies: Vec<String> = std::iter::once(shipment).chain(invoice).collect();
            undone.into_iter().for_each(|(place, body)| bodies.insert(place, body));
            let correlation_id = &order.message.properties.correlation_id;
            messages.extend(bodies.into_iter().map(|body| NewMessage {
                // The label tells the checker which transaction sent the message.
                properties: Properties {
                    label: id.to_string(),
                    correlation_id: correlation_id.clone(),
                    ..Properties::default()
                },
                order_key: order.order_key.clone(),
                ..new_message(self.job.to.clone(), body)
            }));
        }
        if self.has_send_rows() {
            (1..).zip(&mut messages).for_each(|(row, message)| message.send_row = NonZeroU32::new(row));
        }
        messages
    }

    /// The client must end the branch of a standalone coordinator before that can prepare it (XA+ 2.3).
    fn end_branch(&mut self) {
        if !self.job.commit_mode.is_standalone() {
            return self.make_ready();
        }
        self.step = Step::EndingBranch;
        let xid = self.attempt().xid.clone();
        self.request_queues(leader::Request::End { xid });
    }

    fn make_ready(&mut self) {
        match self.job.commit_mode.database() {
            _ if self.attempt().found_nothing => self.commit(),
            None => self.commit(),
            Some(_) if self.job.early == Some(EarlyMarker::Within) => self.commit(),
            Some(ResourceKind::PostgresTwoPhase) => {
                self.step = Step::Preparing;
                let xid = self.attempt().id.branch(names::ledger().bqual());
                self.actions.push(ClientAction::Execute(Statement::Prepare { xid }));
            }
            // The real client checks only after signs of a failure, so every other transaction skips the check.
            Some(ResourceKind::PostgresMarker | ResourceKind::MysqlMarker)
                if self.job.early.is_none() && self.attempt().id.sequence.is_multiple_of(2) =>
            {
                self.commit();
            }
            Some(_) => {
                self.step = Step::Checking;
                self.actions.push(ClientAction::Execute(Statement::Check));
            }
        }
    }
}
