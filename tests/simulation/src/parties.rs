//! Simulates transactions whose work several connections do: branches of an external transaction manager that are
//! joined (P101 to P103), and transactions with dependents (P106). Parties die silently, calls are late or repeated,
//! the manager gives up during its own prepare, and the server crashes.
//!
//! Each party sends two messages whose bodies name the job, the part and the step.

use std::time::Duration;

use bytes::Bytes;
use handfast_coordinator::{self as coordinator, KnownOutcome, Token};
use handfast_protocol::{Bqual, ConnectionId, GlobalId, Gtrid, PrepareVote, Properties, QueueName, RequestId};
use handfast_protocol::{SettingsInForce, Timestamp, Xid};
use handfast_queue::Blame;
use handfast_queue::leader::{self, NewBody, NewMessage, RequestRefused};
use handfast_state_machine::{Event, Refusal, Request, Response, local_branch};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::member::Member;

const STEPS: u64 = 150;
const JOBS_MAX: usize = 5;
const SENDS: u64 = 2;

/// No time passes, so no timeout hides a branch that was left behind.
const NOW: Timestamp = Timestamp(1_000);

#[derive(Debug, Clone)]
enum Kind {
    Branch,
    Shared(GlobalId),
}

/// One transaction, as its manager or owner sees it.
#[derive(Debug, Clone)]
struct Job {
    kind: Kind,
    xid: Xid,
    /// The connection of the manager or owner.
    connection: ConnectionId,
    parts: u64,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Working,
    Preparing(RequestId),
    /// The decision, and the request that carries it, unless that is yet to be sent or was lost.
    Ending {
        commits: bool,
        request: Option<RequestId>,
    },
    Over {
        has_committed: bool,
    },
}

/// A process that does one part of a job.
#[derive(Debug, Clone)]
struct Party {
    job: usize,
    part: u64,
    connection: ConnectionId,
    /// Its number as a dependent.
    dependent: u32,
    /// 0 is the join, then come the sends, and then the end.
    step: u64,
}

struct Parties {
    server: Member,
    jobs: Vec<Job>,
    parties: Vec<Party>,
    connections: u64,
    random: SplitMix64,
}

/// Plays the run of this seed, and returns the first fault.
pub fn play(seed: u64) -> Result<(), Violation> {
    let (server, random) = (Member::new(1, NOW), SplitMix64::new(seed));
    let mut world = Parties { server, jobs: Vec::new(), parties: Vec::new(), connections: 1, random };
    let settings = SettingsInForce::allowing(5, 1).into();
    world.ask_and_commit(leader::Request::CreateQueue { name: orders(), settings });
    for _ in 0..STEPS {
        world.step();
    }
    world.settle()?;
    world.refuse_after_prepare()
}

pub(crate) fn orders() -> QueueName {
    QueueName::new("orders").expect("it is a name")
}

pub(crate) fn violation(property: &'static str, fact: String) -> Result<(), Violation> {
    Err(Violation { property, fact })
}

fn foreign_xid(number: usize) -> Xid {
    Xid {
        format_id: 9,
        gtrid: Gtrid::new(number.to_string()).expect("a few bytes"),
        bqual: Bqual::new("").expect("empty"),
    }
}

pub(crate) fn send(xid: Option<Xid>, body: String) -> leader::Request {
    let (properties, body) = (Properties::default(), NewBody::Inline(Bytes::from(body)));
    let messages = vec![NewMessage {
        queue: orders(),
        properties,
        body,
        deliver: None,
        order_key: None,
        options: None,
        may_reply: false,
        signature: Default::default(),
    }];
    leader::Request::Send { xid, producer: None, messages }
}

fn token(id: GlobalId, part: u64) -> Token {
    Token { id, secret: u128::from(part).to_be_bytes() }
}

impl Parties {
    fn step(&mut self) {
        let party = self.random.below(self.parties.len().max(1) as u64) as usize;
        let job = self.random.below(self.jobs.len().max(1) as u64) as usize;
        match self.random.below(100) {
            0..=7 if self.jobs.len() < JOBS_MAX => self.begin(),
            8..=59 if !self.parties.is_empty() => self.work(party),
            60..=61 if self.parties.get(party).is_some_and(|party| party.step > 0) => {
                let connection = self.parties.swap_remove(party).connection;
                self.server.step(NOW, Event::Disconnected { connection });
            }
            // The call to a dependent is repeated, with the same token.
            62..=65 if self.jobs.get(job).is_some_and(|job| matches!(job.kind, Kind::Shared(_))) => self.call(job, 0),
            66..=87 if !self.jobs.is_empty() => {
                let is_impatient = self.random.below(6) == 0;
                self.decide(job, is_impatient);
            }
            88 => self.crash(),
            _ => drop(self.server.commit(NOW)),
        }
    }

    fn connect(&mut self) -> ConnectionId {
        self.connections += 1;
        ConnectionId(self.connections)
    }

    /// Makes a request that needs no log entry.
    fn ask(&mut self, connection: ConnectionId, request: Request) -> Result<Response, Refusal> {
        let request = self.server.send_request(NOW, connection, request);
        self.server.answer(request).expect("it is answered from memory")
    }

    fn ask_and_commit(&mut self, request: leader::Request) {
        self.server.queues(NOW, request);
        while self.server.commit(NOW) {}
    }

    fn begin(&mut self) {
        let (connection, parts, timeout) = (self.connect(), 1 + self.random.below(3), Duration::ZERO);
        let (kind, xid) = if self.random.below(2) == 0 {
            let xid = foreign_xid(self.jobs.len());
            for request in
                [leader::Request::Start { xid: xid.clone(), timeout }, leader::Request::End { xid: xid.clone() }]
            {
                self.ask(connection, Request::Queue(request)).expect("the xid is new");
            }
            (Kind::Branch, xid)
        } else {
            let begun = self.ask(connection, Request::Coordinator(coordinator::Request::Begin { timeout }));
            let Ok(Response::Coordinator(coordinator::Response::Begun { id, .. })) = begun else { panic!("{begun:?}") };
            for part in 0..parts {
                let export = coordinator::Request::Export { token: token(id, part) };
                self.ask(connection, Request::Coordinator(export)).expect("the owner exports");
            }
            (Kind::Shared(id), local_branch(id))
        };
        self.jobs.push(Job { kind, xid, connection, parts, stage: Stage::Working });
        (0..parts).for_each(|part| self.call(self.jobs.len() - 1, part));
    }

    fn call(&mut self, job: usize, part: u64) {
        let connection = self.connect();
        self.parties.push(Party { job, part, connection, dependent: 0, step: 0 });
    }

    /// A party leaves after its last step, or after a refusal. Nobody hears of the refusal.
    fn work(&mut self, index: usize) {
        let Party { job, part, connection, dependent, step } = self.parties[index];
        let xid = self.jobs[job].xid.clone();
        let request = match (&self.jobs[job].kind, step) {
            (_, 1..=SENDS) => Request::Queue(send(Some(xid), format!("{job}.{part}.{step}"))),
            (Kind::Branch, 0) => Request::Queue(leader::Request::Join { xid }),
            (Kind::Branch, _) => Request::Queue(leader::Request::End { xid }),
            (Kind::Shared(id), 0) => Request::Coordinator(coordinator::Request::Join { token: Some(token(*id, part)) }),
            (Kind::Shared(id), _) => {
                Request::Coordinator(coordinator::Request::Finish { id: *id, dependent, prepared: Vec::new() })
            }
        };
        let response = self.ask(connection, request);
        if let Ok(Response::Coordinator(coordinator::Response::Joined { dependent, .. })) = response {
            self.parties[index].dependent = dependent;
        }
        self.parties[index].step += 1;
        if response.is_err() || step > SENDS {
            self.parties.swap_remove(index);
            self.server.step(NOW, Event::Disconnected { connection });
        }
    }

    /// Takes the next step of the manager or owner. If it `is_impatient`, it does not wait for its calls or for the
    /// vote.
    fn decide(&mut self, index: usize, is_impatient: bool) {
        let Job { kind, xid, connection, stage, .. } = self.jobs[index].clone();
        let mut own = self.parties.iter().filter(|party| party.job == index);
        let mut ask = |request| self.server.send_request(NOW, connection, request);
        self.jobs[index].stage = match (stage, kind) {
            (Stage::Working, Kind::Shared(_)) if is_impatient || own.next().is_none() => {
                Stage::Ending { commits: true, request: None }
            }
            // The server cannot know of a party that has yet to join a branch.
            (Stage::Working, Kind::Branch) if own.all(|party| is_impatient && party.step > 0) => {
                Stage::Preparing(ask(Request::Queue(leader::Request::Prepare { xid })))
            }
            (Stage::Ending { commits, request: None }, kind) => {
                let request = ask(match kind {
                    Kind::Branch if commits => Request::Queue(leader::Request::Commit { xid, one_phase: false }),
                    Kind::Branch => Request::Queue(leader::Request::Rollback { xid, blame: None }),
                    Kind::Shared(id) => {
                        Request::Coordinator(coordinator::Request::Commit { id, votes: Default::default() })
                    }
                });
                Stage::Ending { commits, request: Some(request) }
            }
            (Stage::Preparing(request), _) => match self.server.answer(request) {
                Some(Ok(Response::Queue(leader::Response::Voted(PrepareVote::Commit)))) => {
                    Stage::Ending { commits: true, request: None }
                }
                None if !is_impatient => stage,
                Some(_) | None => Stage::Ending { commits: false, request: None },
            },
            (Stage::Ending { commits, request: Some(request) }, _) => match self.server.answer(request) {
                None => stage,
                Some(response) => Stage::Over { has_committed: has_committed(commits, &response) },
            },
            (Stage::Working | Stage::Over { .. }, _) => stage,
        };
    }

    /// The manager keeps its decisions, and presumes the rest rolled back.
    fn crash(&mut self) {
        let (more, kept) = (self.random.below(3) as usize, self.random.below(20) as usize);
        self.server.crash(NOW, more, kept);
        self.parties.clear();
        for job in &mut self.jobs {
            job.stage = match job.stage {
                Stage::Working | Stage::Preparing(_) if matches!(job.kind, Kind::Shared(_)) => {
                    Stage::Over { has_committed: false }
                }
                Stage::Working | Stage::Preparing(_) => Stage::Ending { commits: false, request: None },
                Stage::Ending { commits, .. } => Stage::Ending { commits, request: None },
                over @ Stage::Over { .. } => over,
            };
        }
    }

    /// The faults have stopped. Every job has to end with all of its messages or none (A55), and leave no branch (A13).
    fn settle(&mut self) -> Result<(), Violation> {
        while !self.parties.is_empty() {
            self.work(0);
        }
        for _ in 0..6 {
            (0..self.jobs.len()).for_each(|job| self.decide(job, false));
            while self.server.commit(NOW) {}
        }
        let body = |message: handfast_queue::StoredMessage| match message.body {
            handfast_queue::Body::Inline(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            handfast_queue::Body::Apart { .. } => unreachable!("the bodies are small"),
        };
        let mut found: Vec<String> = self.server.messages("orders").into_iter().map(body).collect();
        found.sort();
        for (index, job) in self.jobs.iter().enumerate() {
            let Stage::Over { has_committed } = job.stage else {
                return violation("A13", format!("{job:?} has not ended"));
            };
            if self.server.node.state().queue.is_prepared(&job.xid) {
                return violation("A13", format!("{job:?} is still prepared"));
            }
            let of_part = |part| (1..=SENDS).map(move |step| format!("{index}.{part}.{step}"));
            let all: Vec<String> = (0..job.parts).flat_map(of_part).collect();
            let own: Vec<String> =
                found.iter().filter(|body| body.starts_with(&format!("{index}."))).cloned().collect();
            if own != if has_committed { all } else { Vec::new() } {
                return violation("A55", format!("{job:?} has sent {own:?}"));
            }
        }
        self.server.node.check_invariants().or_else(|broken| violation("invariant", broken.to_string()))
    }

    /// Another resource refuses the work for one message after the queues have prepared. That has to count (P103).
    fn refuse_after_prepare(&mut self) -> Result<(), Violation> {
        let xid = || foreign_xid(JOBS_MAX);
        for request in [
            send(None, "poison".to_owned()),
            leader::Request::Start { xid: xid(), timeout: Duration::ZERO },
            leader::Request::Receive { xid: Some(xid()), queue: orders(), wait: Duration::ZERO },
            leader::Request::End { xid: xid() },
            leader::Request::Prepare { xid: xid() },
            leader::Request::Rollback { xid: xid(), blame: Some(Blame::Unknown { error: "refused".to_owned() }) },
        ] {
            self.ask_and_commit(request);
        }
        match self.server.messages("dead-letter").len() {
            1 => Ok(()),
            dead => violation("A9", format!("the one allowed delivery has left {dead} dead letters")),
        }
    }
}

/// What the response to a decision tells its sender. To a manager, an unknown branch has ended as decided.
fn has_committed(commits: bool, response: &Result<Response, Refusal>) -> bool {
    match response {
        Ok(Response::Queue(_)) | Err(Refusal::Queue(RequestRefused::TransactionNotActive { .. })) => commits,
        Ok(Response::Coordinator(coordinator::Response::Outcome(known))) => *known == KnownOutcome::Committed,
        Err(Refusal::Coordinator(refused)) if matches!(**refused, coordinator::RequestRefused::RolledBack { .. }) => {
            false
        }
        other => panic!("a decision was answered with {other:?}"),
    }
}
