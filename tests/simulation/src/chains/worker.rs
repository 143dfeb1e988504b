//! A worker that keeps C4 and C8. It receives ahead, commits at the database one by one, and reports without waiting.
//! It goes on committing after the loss of its session.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU32;
use std::time::Duration;

use handfast_coordinator::{self as coordinator, EarlyMarker, KnownOutcome, Report, Votes};
use handfast_protocol::{ConnectionId, CountedBlame, GlobalId, Properties, RequestId, Timestamp};
use handfast_queue::leader::{self, Batch, NewMessage};
use handfast_state_machine::{Event, Refusal, Request, Response};

use super::{BAD, MESSAGES, World};
use crate::features::message;
use crate::limits::TRANSACTION_TIMEOUT;
use crate::names;
use crate::outages::Order;
use crate::plan::Mutant;

const DEPTH: usize = 4;
const STALE_AFTER: Duration = Duration::from_millis(250);

#[derive(Default)]
pub struct Worker {
    /// `None` if the session is lost. The next chain opens another.
    connection: Option<ConnectionId>,
    /// The requests on their way to the server, those that it has yet to answer, and the responses on their way back.
    requests: VecDeque<(Purpose, Request)>,
    awaited: BTreeMap<RequestId, (ConnectionId, Purpose)>,
    responses: VecDeque<(Purpose, Result<Response, Refusal>)>,
    chain: VecDeque<Link>,
    /// When it has sent the request for more transactions whose response it lacks.
    asked_at: Option<Timestamp>,
    /// Whether it rolls back all transactions that it has not started.
    is_ending: bool,
    last_commit: Option<GlobalId>,
    /// The transactions that did not commit as far as it knows, and whose outcomes it has yet to learn.
    unsettled: Vec<GlobalId>,
}

#[derive(Clone, Copy)]
enum Purpose {
    Open,
    Receive {
        after: Option<GlobalId>,
    },
    Outcome,
    /// An enlist or a commit.
    Advance(GlobalId),
    /// A report or a rollback, for which nothing waits.
    End,
}

struct Link {
    id: GlobalId,
    stage: Stage,
    asked_at: Timestamp,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Received,
    Enlisting,
    Enlisted,
    /// It has requested the commit of the server.
    Requested,
    Go,
    /// It has sent `COMMIT` to the database.
    Committing,
    Committed,
    InDoubt,
    /// The server has refused a request, or cannot answer it any more.
    Refused,
}

impl Worker {
    pub fn is_idle(&self) -> bool {
        self.chain.is_empty()
    }

    /// Puts a response on its way if it is for this worker. Returns the transaction that a receive has followed.
    pub fn deliver(&mut self, request: RequestId, response: &Result<Response, Refusal>) -> Option<GlobalId> {
        let (connection, purpose) = self.awaited.remove(&request)?;
        self.responses.extend((self.connection == Some(connection)).then(|| (purpose, response.clone())));
        if let Purpose::Receive { after } = purpose { after } else { None }
    }

    /// Takes the database's answer to a commit. Returns whether the worker can report it.
    pub fn end_commit(&mut self, id: GlobalId, has_committed: bool) -> bool {
        let Some(link) = self.chain.iter_mut().find(|link| link.id == id && link.stage == Stage::Committing) else {
            return false;
        };
        link.stage = if has_committed { Stage::Committed } else { Stage::InDoubt };
        self.connection.is_some()
    }

    pub fn lose_session(&mut self) {
        (self.connection, self.asked_at) = (None, None);
        self.requests.clear();
        self.responses.clear();
        for link in &mut self.chain {
            if matches!(link.stage, Stage::Received | Stage::Enlisting | Stage::Enlisted | Stage::Requested) {
                link.stage = Stage::Refused;
            }
        }
    }

    /// Without a session, the request is lost.
    fn send(&mut self, purpose: Purpose, request: Request) {
        self.requests.extend(self.connection.map(|_| (purpose, request)));
    }
}

impl World {
    pub(super) fn deliver_request(&mut self, at: usize) {
        let worker = &mut self.workers[at];
        if let Some((connection, (purpose, request))) = worker.connection.zip(worker.requests.pop_front()) {
            worker.awaited.insert(self.server.send_request(self.now, connection, request), (connection, purpose));
        }
    }

    pub(super) fn take_response(&mut self, at: usize) {
        let worker = &mut self.workers[at];
        let Some((purpose, response)) = worker.responses.pop_front() else { return };
        match (purpose, response) {
            (Purpose::Open, Ok(_)) => self.receive_head(at),
            (Purpose::Open, Err(_)) => worker.asked_at = None,
            (Purpose::Outcome, response) => {
                worker.asked_at = None;
                if !matches!(outcome(&response), Some(KnownOutcome::Undecided(_))) {
                    worker.unsettled.pop();
                }
            }
            (Purpose::Receive { .. }, response) => {
                let ids = match response {
                    Ok(Response::BegunMany { id, .. }) => vec![id],
                    Ok(Response::BegunAhead(begun)) => begun.iter().map(|one| one.id).collect(),
                    _ => Vec::new(),
                };
                let asked_at = worker.asked_at.take().expect("it has asked");
                worker.chain.extend(ids.into_iter().map(|id| Link { id, stage: Stage::Received, asked_at }));
            }
            (Purpose::Advance(id), response) => {
                let waits = |link: &&mut Link| matches!(link.stage, Stage::Enlisting | Stage::Requested);
                let Some(link) = worker.chain.iter_mut().filter(waits).find(|link| link.id == id) else { return };
                link.stage = match &response {
                    Ok(Response::Coordinator(coordinator::Response::Enlisted(_))) => Stage::Enlisted,
                    Ok(Response::Coordinator(coordinator::Response::Go { .. })) => Stage::Go,
                    _ if outcome(&response) == Some(&KnownOutcome::Committed) => Stage::Committed,
                    _ => Stage::Refused,
                };
            }
            (Purpose::End, _) => {}
        }
    }

    /// Takes one of the worker's next steps, unless that waits.
    pub(super) fn work(&mut self, at: usize) {
        let (length, is_careless) = (self.workers[at].chain.len(), self.is_careless && self.has_faults);
        let place = if is_careless { self.draw(length) } else { 0 };
        self.workers[at].is_ending &= !is_careless;
        match self.draw(3) {
            _ if length == 0 => self.begin_chain(at),
            _ if self.workers[at].is_ending => self.advance(at, place),
            0 if self.workers[at].asked_at.is_none() && length <= DEPTH / 2 + 1 => {
                self.receive_ahead(at, self.workers[at].chain[length - 1].id);
            }
            _ if let Some(place) = self.next_to_prepare(at).filter(|_| self.draw(4) > 0) => self.prepare(at, place),
            _ => self.advance(at, place),
        }
    }

    fn begin_chain(&mut self, at: usize) {
        let worker = &mut self.workers[at];
        if worker.asked_at.is_some() {
            return;
        }
        if worker.connection.is_none() {
            self.last_connection += 1;
            worker.connection = Some(ConnectionId(self.last_connection));
        }
        (worker.is_ending, worker.asked_at) = (false, Some(self.now));
        // Under an exclusive reader and with keys, the server keeps the order even if a worker does not wait (C2).
        if let Some(&id) = worker.unsettled.last().filter(|_| self.order == Order::Receives) {
            let wait = Duration::ZERO;
            worker.send(Purpose::Outcome, Request::Coordinator(coordinator::Request::Outcome { id, wait }));
        } else if self.order == Order::Exclusive {
            let open = leader::Request::OpenExclusive { queue: names::orders(), wait: Duration::ZERO };
            worker.send(Purpose::Open, Request::Queue(open));
        } else {
            self.receive_head(at);
        }
    }

    fn batch(&self) -> Batch {
        Batch { passes_failed: self.order != Order::Receives, ..Batch::of(self.batch) }
    }

    fn receive_head(&mut self, at: usize) {
        if let Some(after) = self.workers[at].last_commit.filter(|_| self.random.coin()) {
            return self.receive_ahead(at, after);
        }
        let (timeout, queue, wait, batch) = (TRANSACTION_TIMEOUT, names::orders(), Duration::ZERO, self.batch());
        let request = Request::BeginReceiveMany { timeout, queue, wait, batch, hold: false };
        self.workers[at].send(Purpose::Receive { after: None }, request);
    }

    fn receive_ahead(&mut self, at: usize, after: GlobalId) {
        let (timeout, queue, batch) = (TRANSACTION_TIMEOUT, names::orders(), self.batch());
        let request =
            Request::BeginAhead { after, transactions: 1 + self.draw(DEPTH), timeout, queue, batch, hold: false };
        let worker = &mut self.workers[at];
        worker.asked_at = worker.connection.map(|_| self.now);
        worker.send(Purpose::Receive { after: Some(after) }, request);
    }

    /// The first transaction that has made no request, if it can make one before its turn.
    fn next_to_prepare(&self, at: usize) -> Option<usize> {
        let chain = &self.workers[at].chain;
        let place = chain.iter().position(|link| link.stage == Stage::Received)?;
        (!self.attempts[&chain[place].id].is_local()).then_some(place)
    }

    /// Makes the first request of a transaction.
    fn prepare(&mut self, at: usize, place: usize) {
        let id = self.workers[at].chain[place].id;
        if !self.joins_early || self.attempts[&id].is_local() {
            return self.request_commit(at, place);
        }
        let (resource, marker) = (names::ledger(), EarlyMarker::Joined);
        let enlist = coordinator::Request::EnlistEarly { id, dependent: 0, resource, marker, anchor: None };
        self.workers[at].chain[place].stage = Stage::Enlisting;
        self.workers[at].send(Purpose::Advance(id), Request::Coordinator(enlist));
    }

    /// The transaction sends a shipment for each of its messages, labelled with that message and its id.
    fn request_commit(&mut self, at: usize, place: usize) {
        let id = self.workers[at].chain[place].id;
        let attempt = self.attempts.get_mut(&id).expect("it has received");
        attempt.is_committing = attempt.is_local();
        let shipment = |number: &u8| NewMessage {
            properties: Properties { label: format!("{number} {id}"), ..Properties::default() },
            ..message(names::shipments())
        };
        let joining = (!attempt.is_local() && !self.joins_early).then(|| self.resource.clone());
        let mut votes = Votes { joining, ..Votes::default() };
        let mut messages: Vec<NewMessage> = attempt.messages.iter().map(shipment).collect();
        if self.has_send_rows(id) {
            // No message has this number, and the database gets no send row for it.
            messages.push(shipment(&MESSAGES));
            (1..).zip(&mut messages).for_each(|(row, message)| message.send_row = NonZeroU32::new(row));
            votes.send_rows.push((names::ledger(), 1..messages.len() as u32 + 1));
        }
        self.workers[at].chain[place].stage = Stage::Requested;
        self.workers[at].send(Purpose::Advance(id), Request::SendCommit { id, votes, messages });
    }

    /// Takes the next step of the transaction whose turn it is.
    fn advance(&mut self, at: usize, place: usize) {
        let Link { id, stage, asked_at } = self.workers[at].chain[place];
        let is_bad = self.attempts[&id].messages.iter().any(|number| BAD.contains(number));
        let is_hasty = self.mutant == Mutant::CommitsBeforeGo && !is_bad && !self.attempts[&id].is_local();
        match stage {
            Stage::Requested if is_hasty => self.commit(at, place),
            Stage::Enlisting | Stage::Requested | Stage::Committing => {}
            Stage::Committed => {
                let worker = &mut self.workers[at];
                worker.chain.remove(place);
                worker.last_commit = Some(id);
                if !self.attempts[&id].is_local() {
                    worker.send(Purpose::End, Request::ReportAhead { id });
                }
            }
            Stage::InDoubt if self.mutant == Mutant::RollsBackInDoubt => {
                self.give_up(at, place, Request::Rollback { id, blame: None }, true);
            }
            Stage::InDoubt => {
                let report = Request::Coordinator(coordinator::Request::Report { id, report: Report::Uncertain });
                self.give_up(at, place, report, self.mutant != Mutant::StartsInDoubt);
            }
            Stage::Refused => self.roll_back(at, place, None, true),
            _ if self.workers[at].is_ending || self.now.since(asked_at) > STALE_AFTER => {
                self.roll_back(at, place, None, true);
            }
            Stage::Received => self.prepare(at, place),
            _ if is_bad => {
                let blame = CountedBlame::Message { error: "a constraint is violated".to_owned() };
                self.roll_back(at, place, Some(blame), true);
            }
            // The work meets a deadlock.
            _ if self.has_faults && self.draw(12) == 0 => {
                self.roll_back(at, place, None, self.mutant != Mutant::SkipsFailure);
            }
            Stage::Enlisted => match self.write(id) {
                Some(true) => self.request_commit(at, place),
                Some(false) => self.roll_back(at, place, None, true),
                None => {}
            },
            Stage::Go => self.commit(at, place),
        }
    }

    fn commit(&mut self, at: usize, place: usize) {
        let link = &mut self.workers[at].chain[place];
        link.stage = Stage::Committing;
        self.attempts.get_mut(&link.id).expect("it has received").is_committing = true;
        self.commits.push(link.id);
    }

    fn roll_back(&mut self, at: usize, place: usize, blame: Option<CountedBlame>, ends_chain: bool) {
        let id = self.workers[at].chain[place].id;
        self.database.roll_back(self.attempts[&id].number);
        self.give_up(at, place, Request::Rollback { id, blame }, ends_chain);
    }

    /// Ends a transaction that has not committed as far as the worker knows.
    fn give_up(&mut self, at: usize, place: usize, request: Request, ends_chain: bool) {
        let worker = &mut self.workers[at];
        worker.unsettled.extend(worker.chain.remove(place).map(|link| link.id));
        worker.is_ending |= ends_chain;
        worker.send(Purpose::End, request);
    }

    /// The worker stops waiting for the database, where its commits may still arrive.
    pub(super) fn give_up_commits(&mut self, at: usize) {
        self.commits.iter().for_each(|id| _ = self.workers[at].end_commit(*id, false));
    }

    pub(super) fn disconnect(&mut self, at: usize) {
        if let Some(connection) = self.workers[at].connection {
            self.server.step(self.now, Event::Disconnected { connection });
        }
        self.workers[at].lose_session();
    }

    pub(super) fn kill(&mut self, at: usize) {
        self.disconnect(at);
        let worker = &mut self.workers[at];
        for link in worker.chain.drain(..).filter(|link| !self.commits.contains(&link.id)) {
            self.database.roll_back(self.attempts[&link.id].number);
        }
        worker.unsettled.clear();
        worker.last_commit = None;
    }
}

fn outcome(response: &Result<Response, Refusal>) -> Option<&KnownOutcome> {
    if let Ok(Response::Coordinator(coordinator::Response::Outcome(known))) = response { Some(known) } else { None }
}
