//! An application, whose client keeps the rules of `within` or `join`. It receives an order or makes up its work,
//! writes two rows, and sends a shipment.

use std::num::NonZeroU32;
use std::time::Duration;

use handfast_checker::history::Fact;
use handfast_coordinator::{self as coordinator, EarlyMarker, KnownOutcome, Report, Votes};
use handfast_protocol::marker::{Anchor, send_row};
use handfast_protocol::{ConnectionId, CountedBlame, GlobalId, RequestId};
use handfast_queue::{ClientId, leader};
use handfast_state_machine::{Event, Refusal, Request, Response};
use handfast_test_requests::begin_receive_request;

use super::{Attempt, TIMEOUT, World, message, rows_of, sent_for};
use crate::database::OrderRow;
use crate::names;

pub struct Application {
    marker: EarlyMarker,
    /// Without a receive, it calls `within` on the client, and never asks for the outcome.
    receives: bool,
    /// `None` if the session is lost. The next transaction opens another.
    connection: Option<ConnectionId>,
    /// The anchor of its current call of `within` (P137).
    anchor: Option<Anchor>,
    /// The transactions that it has committed at the database since its last plain send, and that send (P210).
    earlier: Vec<String>,
    step: Step,
    awaited: Option<RequestId>,
    response: Option<Result<Response, Refusal>>,
}

/// What the application does next, or whose response it waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Idle,
    Beginning,
    Enlisting(GlobalId),
    Opening(GlobalId),
    Writing(GlobalId, usize),
    Preparing(GlobalId),
    Closing(GlobalId),
    /// The framework ends the database's transaction.
    Ending(GlobalId, End),
    /// The client tells the server how it has ended.
    Reporting(GlobalId, End),
    Asking(GlobalId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum End {
    Commit,
    Fail(Option<CountedBlame>),
    /// The framework commits although the client has thrown.
    Swallow,
}

impl Application {
    pub fn new(marker: EarlyMarker, receives: bool) -> Application {
        Application {
            marker,
            receives,
            connection: None,
            anchor: None,
            earlier: Vec::new(),
            step: Step::Idle,
            awaited: None,
            response: None,
        }
    }

    pub fn is_idle(&self) -> bool {
        self.step == Step::Idle
    }

    pub fn deliver(&mut self, request: RequestId, response: &Result<Response, Refusal>) {
        if self.awaited.take_if(|awaited| *awaited == request).is_some() {
            self.response = Some(response.clone());
        }
    }

    fn enter(&mut self, step: Step) {
        (self.step, self.awaited, self.response) = (step, None, None);
    }
}

fn unknown() -> Option<CountedBlame> {
    Some(CountedBlame::Unknown { error: "a statement has failed".to_owned() })
}

impl World {
    /// Takes the application's next step, unless it waits.
    pub(super) fn go_on(&mut self, at: usize) {
        let application = &mut self.applications[at];
        if application.awaited.is_some() {
            return;
        }
        let (marker, response) = (application.marker, application.response.take());
        match application.step.clone() {
            Step::Idle => self.begin(at),
            Step::Beginning => self.begun(at, response),
            Step::Enlisting(id) if matches!(response, Some(Ok(_))) => self.applications[at].enter(Step::Opening(id)),
            Step::Enlisting(id) => self.applications[at].enter(Step::Ending(id, End::Fail(None))),
            Step::Opening(id) => match self.open(at, id) {
                Some(true) => self.applications[at].enter(Step::Writing(id, 0)),
                Some(false) => {
                    self.reached.fenced_out += 1;
                    self.applications[at].enter(Step::Ending(id, End::Fail(None)));
                }
                None => {}
            },
            Step::Writing(id, written) => self.write(at, id, written),
            Step::Preparing(id) => self.prepared(at, id, response.as_ref()),
            Step::Closing(id) if marker == EarlyMarker::Joined => {
                let has_committed = self.database.commit(at).contains(&id);
                self.database.flush();
                self.applications[at].earlier.extend(has_committed.then(|| id.to_string()));
                let report = if has_committed { Report::Committed } else { Report::Uncertain };
                self.request(at, Step::Asking(id), Request::Coordinator(coordinator::Request::Report { id, report }));
            }
            Step::Closing(id) => {
                self.swallow_absence(at, id);
                self.database.close(at, id);
                // A sender may call `within` again in the same transaction of the database.
                let goes_on = !self.applications[at].receives && self.random.coin();
                self.applications[at].enter(if goes_on { Step::Idle } else { Step::Ending(id, End::Commit) });
            }
            Step::Ending(id, end) => {
                if matches!(end, End::Fail(_)) {
                    self.database.roll_back(at)
                } else {
                    self.commit_database(at)
                }
                self.applications[at].enter(Step::Reporting(id, end));
            }
            Step::Reporting(id, end) => self.report(at, id, end),
            Step::Asking(id) => self.told(at, id, response),
        }
    }

    /// Without a session, the request fails at once.
    fn request(&mut self, at: usize, step: Step, request: Request) {
        let application = &mut self.applications[at];
        application.enter(step);
        application.awaited = application.connection.map(|from| self.server.send_request(self.now, from, request));
    }

    fn begin(&mut self, at: usize) {
        // Older clients set no anchor.
        let has_anchor = !self.applications[at].receives && self.draw(4) > 0;
        let anchor = has_anchor.then(|| Anchor { slot: 1, token: self.random.below(u64::MAX).into() });
        if anchor.is_some_and(|anchor| !self.database.set_anchor(at, Anchor::row(anchor.token))) {
            return;
        }
        self.applications[at].anchor = anchor;
        if self.applications[at].connection.is_none() {
            let connection = self.connect();
            self.server.step(self.now, Event::Connected { connection, client: ClientId::of(&at.to_string()) });
            self.applications[at].connection = Some(connection);
        }
        self.send_plainly(at);
        let request = match self.applications[at].receives {
            true => begin_receive_request(TIMEOUT, names::orders(), Duration::ZERO),
            false => Request::Coordinator(coordinator::Request::Begin { timeout: TIMEOUT }),
        };
        self.request(at, Step::Beginning, request);
    }

    /// Follows about every other commit with a send outside a transaction, whose response it does not wait for.
    fn send_plainly(&mut self, at: usize) {
        let Application { earlier, connection, .. } = &mut self.applications[at];
        let Some(connection) = connection.filter(|_| earlier.len() > 1 && self.random.coin()) else { return };
        self.reached.plain_sends += 1;
        let name = format!("plain{}", self.reached.plain_sends);
        let earlier = std::mem::replace(earlier, vec![name.clone()]);
        let messages = vec![message(names::shipments(), &format!("{name} {name}"), None)];
        let send = leader::Request::Send { xid: None, producer: None, messages };
        self.server.send_request(self.now, connection, Request::Queue(send));
        self.note("driver", Fact::SentAfter { by: name, earlier });
    }

    fn begun(&mut self, at: usize, response: Option<Result<Response, Refusal>>) {
        let (id, work) = match response {
            Some(Ok(Response::Begun { id, received, .. })) => (id, received.message.properties.label),
            Some(Ok(Response::Coordinator(coordinator::Response::Begun { id, .. }))) => {
                let work = format!("note{}", self.attempts.len());
                let (rows, sent) = (rows_of(&work).into(), sent_for(&work));
                self.note("driver", Fact::EarlyWork { received: None, rows, sent });
                (id, work)
            }
            _ => {
                if let Some(anchor) = self.applications[at].anchor {
                    self.database.close(at, Anchor::row(anchor.token));
                }
                return self.applications[at].enter(Step::Idle);
            }
        };
        self.attempts.insert(id, Attempt { work, began_at: self.now, ..Attempt::default() });
        let (resource, Application { marker, anchor, .. }) = (names::ledger(), &self.applications[at]);
        let enlist = coordinator::Request::EnlistEarly { id, dependent: 0, resource, marker: *marker, anchor: *anchor };
        self.request(at, Step::Enlisting(id), Request::Coordinator(enlist));
    }

    /// Runs the opening SQL.
    fn open(&mut self, at: usize, id: GlobalId) -> Option<bool> {
        let Some(anchor) = self.applications[at].anchor.map(|anchor| Anchor::row(anchor.token)) else {
            return self.database.mark(at, id);
        };
        self.attempts.get_mut(&id).expect("it has begun").is_unanchored = !self.database.is_open(anchor);
        self.database.mark_anchored(at, id, anchor)
    }

    fn write(&mut self, at: usize, id: GlobalId, written: usize) {
        let work = &self.attempts[&id].work;
        if let Some(order) = rows_of(work).into_iter().nth(written) {
            self.database.write(OrderRow { order, id });
            self.applications[at].enter(Step::Writing(id, written + 1));
        } else if self.applications[at].marker == EarlyMarker::Joined && !self.database.is_open(id) {
            self.applications[at].enter(Step::Ending(id, End::Fail(unknown())));
        } else {
            let (mut sent, mut votes) = (message(names::shipments(), &sent_for(work), Some(id)), Votes::default());
            if self.has_send_rows && id.sequence.is_multiple_of(2) && self.database.is_open(id) {
                self.database.write_send_rows(at, vec![send_row(id, 1)]);
                (sent.send_row, votes.send_rows) = (NonZeroU32::new(1), vec![(names::ledger(), 1..2)]);
            }
            self.request(at, Step::Preparing(id), Request::SendCommit { id, votes, messages: vec![sent] });
        }
    }

    fn prepared(&mut self, at: usize, id: GlobalId, response: Option<&Result<Response, Refusal>>) {
        let attempt = self.attempts.get_mut(&id).expect("it has begun");
        let step = match response {
            Some(Ok(Response::Coordinator(coordinator::Response::Go { .. }))) => {
                attempt.is_prepared = true;
                Step::Closing(id)
            }
            Some(Ok(Response::Coordinator(coordinator::Response::Closing(_)))) => {
                attempt.is_prepared = true;
                self.note(&format!("application-{at}"), Fact::EarlyPrepared { transaction: id.to_string() });
                Step::Closing(id)
            }
            _ if self.random.coin() => Step::Ending(id, End::Swallow),
            _ => Step::Ending(id, End::Fail(unknown())),
        };
        self.applications[at].enter(step);
    }

    /// A program without a client library has written after a rollback, and swallows the error of its closing SQL (P129).
    /// The server only learns of that from a program that is in time and has its session.
    fn swallow_absence(&mut self, at: usize, id: GlobalId) {
        let (application, attempt) = (&self.applications[at], self.attempts.get_mut(&id).expect("it has begun"));
        let is_heard = application.connection.is_some() && self.now < attempt.began_at.after(2 * TIMEOUT);
        let [order, _] = rows_of(&attempt.work);
        if application.receives && is_heard && self.database.store_without_marker(OrderRow { order, id }) {
            attempt.has_absence_row = true;
            self.expect_rejection(id);
        }
    }

    fn expect_rejection(&mut self, id: GlobalId) {
        let (message, reason) = (self.attempts[&id].work.clone(), "Rejected".to_owned());
        self.note("driver", Fact::ExpectedDeadLetter { message, reason, may: true });
    }

    fn report(&mut self, at: usize, id: GlobalId, end: End) {
        let request = match (end, self.applications[at].receives) {
            (End::Commit, false) => return self.applications[at].enter(Step::Idle),
            // A worker goes on without the outcome (P157).
            (End::Commit, true) if self.applications[at].marker == EarlyMarker::Within && self.reports_ahead => {
                self.request(at, Step::Asking(id), Request::ReportAhead { id });
                return self.told(at, id, None);
            }
            (End::Commit, true) => Request::Coordinator(coordinator::Request::Report { id, report: Report::Uncertain }),
            (End::Fail(blame), true) => Request::Rollback { id, blame },
            (End::Swallow, true) => Request::Rollback { id, blame: unknown() },
            (End::Fail(_) | End::Swallow, false) => {
                Request::RollbackAhead { id, blame: unknown(), by_dependent: false }
            }
        };
        self.request(at, Step::Asking(id), request);
    }

    fn told(&mut self, at: usize, id: GlobalId, response: Option<Result<Response, Refusal>>) {
        match response {
            Some(Ok(Response::Coordinator(coordinator::Response::Outcome(KnownOutcome::Undecided(_))))) => {}
            Some(Ok(Response::Coordinator(coordinator::Response::Outcome(known)))) => {
                self.attempts.get_mut(&id).expect("it has begun").told = Some(known);
            }
            Some(Ok(Response::Coordinator(coordinator::Response::DatabaseOpen { .. }))) => self.reached.told_open += 1,
            _ => {}
        }
        // The transaction that is still open belongs to an outer caller, who knows of no error.
        if self.applications[at].receives {
            self.commit_database(at);
        }
        self.applications[at].enter(Step::Idle);
    }

    pub(super) fn commit_database(&mut self, at: usize) {
        for id in self.database.commit(at) {
            if !self.attempts[&id].is_prepared {
                self.expect_rejection(id);
            } else if self.applications[at].marker == EarlyMarker::Within {
                self.applications[at].earlier.push(id.to_string());
            }
        }
    }

    /// The client throws, or the application asks for the outcome too soon. In half of the cases, the server hears of
    /// it while the database's transaction is open.
    pub(super) fn throw(&mut self, at: usize) {
        let (id, end) = match self.applications[at].step {
            Step::Enlisting(id)
            | Step::Opening(id)
            | Step::Writing(id, _)
            | Step::Preparing(id)
            | Step::Closing(id) => (id, if self.random.coin() { End::Swallow } else { End::Fail(unknown()) }),
            Step::Ending(id, End::Commit) if self.random.coin() => (id, End::Commit),
            Step::Ending(id, End::Commit) => (id, End::Fail(unknown())),
            _ => return,
        };
        let step = if self.random.coin() { Step::Ending(id, end) } else { Step::Reporting(id, end) };
        self.applications[at].enter(step);
    }

    /// The application notices the loss with its next request.
    pub(super) fn lose_session(&mut self, at: usize) {
        let application = &mut self.applications[at];
        (application.connection, application.awaited, application.response) = (None, None, None);
    }

    pub(super) fn disconnect(&mut self, at: usize) {
        if let Some(connection) = self.applications[at].connection {
            self.server.step(self.now, Event::Disconnected { connection });
        }
        self.lose_session(at);
    }

    pub(super) fn die(&mut self, at: usize) {
        self.database.roll_back(at);
        self.disconnect(at);
        self.applications[at].enter(Step::Idle);
    }
}
