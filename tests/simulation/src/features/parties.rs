//! Transactions whose work several connections do: branches of an external transaction manager that are joined (P101 to
//! P103), and transactions with dependents (P106). Parties die silently, calls are late or repeated, and the manager
//! gives up during its own prepare (A13, A55).
//!
//! Only a run with scheduled messages lasts until a timeout, which could hide a branch that was left behind.

use std::time::Duration;

use handfast_checker::history::EventKind;
use handfast_coordinator::{self as coordinator, KnownOutcome, Token};
use handfast_protocol::{GlobalId, PrepareVote, RequestId, Xid};
use handfast_queue::Blame;
use handfast_queue::leader::{self, RequestRefused};
use handfast_state_machine::{Refusal, Request, Response, local_branch};
use handfast_test_requests::receive_request;

use super::sends::{durable, message};
use super::world::{Client, OPERATOR, ORDERS, World, name};
use super::{PARTIES, Workload};

/// Only so many of the last jobs are open.
const OPEN_MAX: usize = 3;
/// The messages that each party sends.
const SENDS: usize = 2;

/// One transaction, as its manager or owner sees it.
#[derive(Debug)]
struct Job {
    /// `None` for a branch of an external transaction manager.
    shared: Option<GlobalId>,
    xid: Xid,
    owner: Client,
    parts: usize,
    /// The number of parts that the owner calls. Each further one is called by the dependent before it.
    direct: usize,
    stage: Stage,
    /// The part, step and number of each message that the transaction has accepted.
    sent: Vec<(usize, usize, usize)>,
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
#[derive(Clone, Copy)]
struct Party {
    job: usize,
    part: usize,
    client: Client,
    /// Its number as a dependent.
    dependent: u32,
    /// 0 is the join, then come the sends, and then the end.
    step: usize,
}

#[derive(Default)]
struct Parties {
    jobs: Vec<Job>,
    parties: Vec<Party>,
}

pub fn start(_: &mut World) -> Box<dyn Workload> {
    Box::<Parties>::default()
}

fn token(id: GlobalId, part: usize) -> Token {
    Token { id, secret: (part as u128).to_be_bytes() }
}

/// Makes a request that needs no log entry. Only a cluster may have to confirm its leader first.
fn ask(world: &mut World, client: Client, request: Request) -> Result<Response, Refusal> {
    if world.server.is_cluster() {
        return world.call(client, request);
    }
    let request = world.request(client, request);
    world.server.answer(request).expect("it is answered from memory")
}

impl Job {
    fn enter(&mut self, world: &mut World, stage: Stage) {
        if let (Stage::Over { has_committed }, true) = (stage, stage != self.stage) {
            let result = if has_committed { EventKind::Ok } else { EventKind::Fail };
            self.sent.iter().for_each(|(.., number)| world.end_send(*number, result));
        }
        self.stage = stage;
    }
}

impl Parties {
    fn begin(&mut self, world: &mut World) {
        let (owner, parts, timeout) = (world.connect(None), 1 + world.draw(3), Duration::ZERO);
        let (shared, xid, direct) = if world.draw(2) == 0 {
            let xid = world.new_xid();
            for request in
                [leader::Request::Start { xid: xid.clone(), timeout }, leader::Request::End { xid: xid.clone() }]
            {
                ask(world, owner, Request::Queue(request)).expect("the xid is new");
            }
            (None, xid, parts)
        } else {
            let begun = ask(world, owner, Request::Coordinator(coordinator::Request::Begin { timeout }));
            let Ok(Response::Coordinator(coordinator::Response::Begun { id, .. })) = begun else { panic!("{begun:?}") };
            let direct = 1 + world.draw(parts);
            for part in 0..direct {
                let export = coordinator::Request::Export { token: token(id, part) };
                ask(world, owner, Request::Coordinator(export)).expect("the owner exports");
            }
            (Some(id), local_branch(id), direct)
        };
        self.jobs.push(Job { shared, xid, owner, parts, direct, stage: Stage::Working, sent: Vec::new() });
        (0..direct).for_each(|part| self.call(world, self.jobs.len() - 1, part));
    }

    fn call(&mut self, world: &mut World, job: usize, part: usize) {
        self.parties.push(Party { job, part, client: world.connect(None), dependent: 0, step: 0 });
    }

    /// A dependent that has joined calls the next part, unless the owner has. It does not wait for that call, which may
    /// be lost. Returns false if the export is refused.
    fn pass_on(&mut self, world: &mut World, index: usize) -> bool {
        let Party { job, part, client, .. } = self.parties[index];
        let Job { shared, parts, direct, .. } = self.jobs[job];
        let Some(id) = shared.filter(|_| (direct..parts).contains(&(part + 1))) else { return true };
        let export = coordinator::Request::Export { token: token(id, part + 1) };
        let is_exported = ask(world, client, Request::Coordinator(export)).is_ok();
        if is_exported && world.draw(4) > 0 {
            self.call(world, job, part + 1);
        }
        is_exported
    }

    /// A party leaves after its last step, or after a refusal. Nobody hears of the refusal. If a queue refuses a
    /// signature, the party sends another message.
    fn work(&mut self, world: &mut World, index: usize) {
        let Party { job, part, client, dependent, step } = self.parties[index];
        let (job, mut number) = (&mut self.jobs[job], None);
        let xid = job.xid.clone();
        let request = match (job.shared, step) {
            (_, 1..=SENDS) => {
                let mut message = message(name(world.destination(ORDERS)));
                number = Some(world.begin_send(client, &mut message, PARTIES, false));
                Request::Queue(leader::Request::Send { xid: Some(xid), producer: None, messages: vec![message] })
            }
            (None, 0) => Request::Queue(leader::Request::Join { xid }),
            (None, _) => Request::Queue(leader::Request::End { xid }),
            (Some(id), 0) => Request::Coordinator(coordinator::Request::Join { token: Some(token(id, part)) }),
            (Some(id), _) => Request::Coordinator(coordinator::Request::Finish { id, dependent, prepared: Vec::new() }),
        };
        let response = ask(world, client, request);
        match (&response, number) {
            (Ok(Response::Coordinator(coordinator::Response::Joined { dependent, .. })), _) => {
                self.parties[index].dependent = *dependent;
            }
            (Ok(_), Some(number)) => job.sent.push((part, step, number)),
            (Err(_), Some(number)) => world.end_send(number, EventKind::Fail),
            _ => {}
        }
        let goes_on = if step == 0 { response.is_ok() && self.pass_on(world, index) } else { step <= SENDS };
        match response {
            Err(Refusal::Queue(RequestRefused::Unprotected(_))) => {}
            Ok(_) if goes_on => self.parties[index].step += 1,
            _ => world.disconnect(self.parties.swap_remove(index).client),
        }
    }

    /// Takes the next step of the manager or owner. If it `is_impatient`, it does not wait for its calls or for the
    /// vote.
    fn decide(&mut self, world: &mut World, index: usize, is_impatient: bool) {
        let job = &mut self.jobs[index];
        let (xid, mut own) = (job.xid.clone(), self.parties.iter().filter(|party| party.job == index));
        let stage = match (job.stage, job.shared) {
            (Stage::Working, Some(_)) if is_impatient || own.next().is_none() => {
                Stage::Ending { commits: true, request: None }
            }
            // The server cannot know of a party that has yet to join a branch.
            (Stage::Working, None) if own.all(|party| is_impatient && party.step > 0) => {
                Stage::Preparing(world.request(job.owner, Request::Queue(leader::Request::Prepare { xid })))
            }
            (Stage::Ending { commits, request: None }, shared) => {
                let request = match shared {
                    None if commits => Request::Queue(leader::Request::Commit { xid, one_phase: false }),
                    None => Request::Queue(leader::Request::Rollback { xid, blame: None }),
                    Some(id) => Request::Coordinator(coordinator::Request::Commit { id, votes: Default::default() }),
                };
                Stage::Ending { commits, request: Some(world.request(job.owner, request)) }
            }
            (Stage::Preparing(request), _) => match world.server.answer(request) {
                Some(Ok(Response::Queue(leader::Response::Voted(PrepareVote::Commit)))) => {
                    Stage::Ending { commits: true, request: None }
                }
                None if !is_impatient => return,
                Some(_) | None => Stage::Ending { commits: false, request: None },
            },
            (Stage::Ending { commits, request: Some(request) }, _) => match world.server.answer(request) {
                None => return,
                Some(response) => Stage::Over { has_committed: has_committed(commits, &response) },
            },
            (Stage::Working | Stage::Over { .. }, _) => return,
        };
        job.enter(world, stage);
    }
}

impl Workload for Parties {
    fn step(&mut self, world: &mut World) {
        let first = self.jobs.len().saturating_sub(OPEN_MAX);
        let has_room = self.jobs.len() < OPEN_MAX || matches!(self.jobs[first].stage, Stage::Over { .. });
        let party = world.draw(self.parties.len().max(1));
        let job = first + world.draw(self.jobs.len().clamp(1, OPEN_MAX));
        match world.draw(88) {
            0..=11 if has_room => self.begin(world),
            12..=52 if !self.parties.is_empty() => self.work(world, party),
            53..=56 if self.parties.get(party).is_some_and(|party| party.step > 0) => {
                world.disconnect(self.parties.swap_remove(party).client);
            }
            // The call to a dependent is repeated, with the same token.
            57..=60 if self.jobs.get(job).is_some_and(|job| job.shared.is_some()) => self.call(world, job, 0),
            61.. if !self.jobs.is_empty() => {
                let is_impatient = world.draw(6) == 0;
                self.decide(world, job, is_impatient);
                // The manager gives up, and sends its rollback before the prepare is in the log.
                if matches!(self.jobs[job].stage, Stage::Preparing(_)) && world.draw(4) == 0 {
                    (0..2).for_each(|_| self.decide(world, job, true));
                }
            }
            _ => {}
        }
    }

    /// The manager keeps its decisions, and presumes the rest rolled back.
    fn restarted(&mut self, world: &mut World) {
        self.parties.clear();
        for job in &mut self.jobs {
            let stage = match job.stage {
                Stage::Working | Stage::Preparing(_) if job.shared.is_some() => Stage::Over { has_committed: false },
                Stage::Working | Stage::Preparing(_) => Stage::Ending { commits: false, request: None },
                Stage::Ending { commits, .. } => Stage::Ending { commits, request: None },
                over @ Stage::Over { .. } => over,
            };
            job.enter(world, stage);
        }
    }

    /// Every job has to end, and leave no branch (A13).
    fn finish(&mut self, world: &mut World) {
        while !self.parties.is_empty() {
            self.work(world, 0);
        }
        for _ in 0..6 {
            (0..self.jobs.len()).for_each(|job| self.decide(world, job, false));
            world.settle();
        }
        for job in &self.jobs {
            world.require(matches!(job.stage, Stage::Over { .. }), "A13", || format!("{job:?} has not ended"));
            let is_prepared = world.server.node.state().queue.is_prepared(&job.xid);
            world.require(!is_prepared, "A13", || format!("{job:?} is still prepared"));
        }
    }

    /// Every job has sent all of its messages or none (A55).
    fn judge(&mut self, world: &mut World) {
        for job in &self.jobs {
            let found = job.sent.iter().filter(|(.., number)| world.sends.all[*number].found > 0);
            let mut found: Vec<_> = found.map(|(part, step, _)| (*part, *step)).collect();
            found.sort_unstable();
            let parts = if job.stage == (Stage::Over { has_committed: true }) { job.parts } else { 0 };
            let all = (0..parts).flat_map(|part| (1..=SENDS).map(move |step| (part, step)));
            world.require(all.eq(found.iter().copied()), "A55", || format!("{job:?} has sent {found:?}"));
        }
        refuse_after_prepare(world);
    }
}

/// Another resource refuses the work for one message after the queues have prepared. That has to count (P103).
fn refuse_after_prepare(world: &mut World) {
    let (xid, before) = (world.new_xid(), world.dead_letters());
    for request in [
        durable(vec![message(name(ORDERS))]),
        leader::Request::Start { xid: xid.clone(), timeout: Duration::ZERO },
        receive_request(Some(xid.clone()), name(ORDERS), Duration::ZERO),
        leader::Request::End { xid: xid.clone() },
        leader::Request::Prepare { xid: xid.clone() },
        leader::Request::Rollback { xid, blame: Some(Blame::Unknown { error: "refused".to_owned() }) },
    ] {
        world.ask(OPERATOR, request);
    }
    world.settle();
    let dead = world.dead_letters() - before;
    world.require(dead == 1, "A9", || format!("the one allowed delivery has left {dead} dead letters"));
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
