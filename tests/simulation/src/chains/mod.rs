//! Simulates workers that receive and delegate ahead (C1 to C9), in each kind of order. They meet bad messages, and are
//! paused, cut off and killed. Meanwhile requests, responses and commits are late or lost, the database loses power or
//! is down, and the server crashes.

mod checks;
mod worker;

use std::collections::BTreeMap;
use std::time::Duration;

use handfast_coordinator as coordinator;
use handfast_protocol::marker::send_row;
use handfast_protocol::{ConnectionId, GlobalId, Outcome, Resource, ResourceKind, Settings, Timestamp};
use handfast_protocol::{ResourceRequest, ResourceResponse};
use handfast_queue::SettingsInForce;
use handfast_queue::leader::{self, NewBody, NewMessage};
use handfast_state_machine::{Event, Request, Response};
use handfast_test_requests::new_resource;
use handfast_wal::disk::SplitMix64;

use self::worker::Worker;
use crate::database::OrderRow;
use crate::delivery::Violation;
use crate::features::message;
use crate::frameworks::calls::Calls;
use crate::frameworks::database::Database;
use crate::limits::ABANDONED_MAX;
use crate::member::Member;
use crate::names;
use crate::outages::{ORDERS, Order};
use crate::plan::Mutant;

/// The body of a message is its number.
const MESSAGES: u8 = 30;
const KEYS: u8 = 5;
/// The work of these messages always fails.
const BAD: [u8; 2] = [6, 17];
const STEPS: u64 = 2_500;
/// After the last fault, one worker has this many rounds for the remaining messages.
const ROUNDS_MAX: u64 = 3_000;
/// A recall takes 1 s, and its fence may wait 5 s after a failed call.
const RECALL_SECONDS_MAX: u64 = 8;
const OPERATOR: ConnectionId = ConnectionId(1);

/// What a run has reached.
#[derive(Debug, Default)]
pub struct Reached {
    /// Commits of transactions that had received ahead.
    pub committed_ahead: usize,
    /// Transactions that waited behind the head of a paused worker.
    pub recalled: usize,
    /// Commits at the database whose worker had lost its session.
    pub committed_late: usize,
    /// Commits at the database that have met a `rolled_back` row.
    pub fenced_out: usize,
}

/// What the simulator knows of a transaction.
#[derive(Debug)]
struct Attempt {
    /// Names its transaction at the database.
    number: usize,
    messages: Vec<u8>,
    /// The transaction behind which it has received.
    after: Option<GlobalId>,
    /// Whether its worker has sent the commit that decides it: to the database, or without one to the server.
    is_committing: bool,
}

impl Attempt {
    /// Whether it commits without a database.
    fn is_local(&self) -> bool {
        self.messages.iter().all(|number| number % 7 == 4)
    }
}

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    mutant: Mutant,
    order: Order,
    batch: usize,
    /// The workers join with an early marker, and request the commit in their turn. Otherwise they delegate ahead.
    joins_early: bool,
    /// The workers break C4: they take their transactions in any order, and go on after a failure.
    is_careless: bool,
    has_faults: bool,
    /// Most transactions write send rows, and make a send that a savepoint undoes (P250).
    has_savepoints: bool,
    produced: u8,
    resource: Resource,
    database: Database,
    is_down: bool,
    workers: Vec<Worker>,
    attempts: BTreeMap<GlobalId, Attempt>,
    /// The workers' commits that the database has yet to complete. They outlive their workers.
    commits: Vec<GlobalId>,
    calls: Calls,
    last_connection: u64,
    reached: Reached,
}

/// Plays the run of this seed, up to its first violation. The caller enables a mutant of the cores.
pub fn play(seed: u64, mutant: Mutant) -> Result<Reached, Violation> {
    play_in(World::new(seed, mutant))
}

pub fn play_with_savepoints(seed: u64) -> Result<Reached, Violation> {
    play_in(World { has_savepoints: true, ..World::new(seed, Mutant::None) })
}

fn play_in(mut world: World) -> Result<Reached, Violation> {
    let fault_one_in = [50, 100, 200][world.draw(3)];
    for _ in 0..STEPS {
        if world.draw(fault_one_in) == 0 {
            world.fault()?;
        } else {
            world.step();
        }
        world.collect()?;
    }
    world.finish()?;
    world.judge()
}

impl World {
    fn new(seed: u64, mutant: Mutant) -> World {
        let (now, mut random) = (Timestamp(1_000), SplitMix64::new(seed));
        let kinds = [ResourceKind::PostgresMarker, ResourceKind::MysqlMarker, ResourceKind::SqliteMarker];
        let (kind, order) = (kinds[(seed % 3) as usize], ORDERS[(seed % 4) as usize]);
        let mut world = World {
            server: if random.below(4) == 0 { Member::of_cluster(1, now, seed) } else { Member::new(1, now) },
            now,
            mutant,
            order,
            batch: if random.below(4) == 0 { 2 } else { 1 },
            joins_early: kind != ResourceKind::PostgresMarker && random.coin(),
            is_careless: seed % 5 == 4,
            has_faults: true,
            has_savepoints: false,
            produced: 0,
            random,
            resource: new_resource(names::ledger(), kind, "", 1),
            database: Database::new(kind),
            is_down: false,
            // Receives in order promise that only to a lone consumer (Q31).
            workers: (0..if order == Order::Receives { 1 } else { 2 }).map(|_| Worker::default()).collect(),
            attempts: BTreeMap::new(),
            commits: Vec::new(),
            calls: Calls::default(),
            last_connection: OPERATOR.0,
            reached: Reached::default(),
        };
        world.fill();
        world
    }

    fn fill(&mut self) {
        self.operate(Request::Coordinator(coordinator::Request::AddResource { resource: self.resource.clone() }));
        let keyed = (self.order == Order::Keys).then_some(("order", "key"));
        let mut changes = [("max-attempts", "2"), ("retry", "10ms")].into_iter().chain(keyed);
        let changes = changes.try_fold(Settings::new(), |all, (name, text)| all.set(name, text));
        let mut settings = changes.and_then(|all| SettingsInForce::default().changed(&all)).expect("they are valid");
        settings.max_abandoned = ABANDONED_MAX;
        for (name, settings) in [(names::orders(), settings), (names::shipments(), SettingsInForce::default())] {
            self.operate(Request::Queue(leader::Request::CreateQueue { name, settings: settings.into() }));
        }
        self.produce(2 * KEYS);
    }

    /// Sends up to so many of the remaining messages.
    fn produce(&mut self, count: u8) {
        let numbers = self.produced..MESSAGES.min(self.produced + count);
        if numbers.is_empty() {
            return;
        }
        self.produced = numbers.end;
        let order = |number: u8| NewMessage {
            body: NewBody::Inline(vec![number].into()),
            order_key: (self.order == Order::Keys).then(|| (number % KEYS).to_string()),
            ..message(names::orders())
        };
        let messages = numbers.map(order).collect();
        self.operate(Request::Queue(leader::Request::Send { xid: None, producer: None, messages }));
    }

    fn draw(&mut self, below: usize) -> usize {
        self.random.below(below.max(1) as u64) as usize
    }

    fn operate(&mut self, request: Request) -> Response {
        self.server.call(self.now, OPERATOR, request).expect("it does not wait").expect("it is not refused")
    }

    fn step(&mut self) {
        let (worker, commit, call) =
            (self.draw(self.workers.len()), self.draw(self.commits.len()), self.draw(self.calls.running.len()));
        match self.draw(100) {
            0..=27 => self.work(worker),
            28..=47 => self.deliver_request(worker),
            48..=67 => self.take_response(worker),
            68..=75 => _ = self.server.commit(self.now),
            76..=81 => self.execute_commit(commit),
            82..=89 => self.execute_call(call),
            90..=95 => self.calls.respond(&mut self.server, self.now, &mut self.random),
            96 => self.produce(KEYS),
            97 if self.is_down => self.is_down = false,
            _ => self.pass(Duration::from_millis(10)),
        }
    }

    fn fault(&mut self) -> Result<(), Violation> {
        let worker = self.draw(self.workers.len());
        match self.draw(20) {
            0..=1 => self.disconnect(worker),
            2..=3 => self.kill(worker),
            4..=6 => self.restart(),
            7..=9 => self.give_up_commits(worker),
            10..=11 => self.calls.fail(&mut self.server, self.now),
            12 => self.database.lose_power(),
            13 => {
                self.database.lose_power();
                self.is_down = true;
            }
            14 => self.pass(Duration::from_millis(1_100)),
            15 => self.pass(Duration::from_secs(11)),
            16 => self.pass(Duration::from_secs(61)),
            _ => self.pause_workers()?,
        }
        Ok(())
    }

    /// The workers and their commits stand still, until the server has recalled what they hoard (C8).
    fn pause_workers(&mut self) -> Result<(), Violation> {
        // A fence may wait for the locks of an open transaction.
        if self.is_down || !self.database.is_idle() {
            return Ok(());
        }
        self.reached.recalled += self.hoarded().len();
        for _ in 0..RECALL_SECONDS_MAX {
            self.pass(Duration::from_secs(1));
            self.settle()?;
            if self.hoarded().is_empty() {
                return Ok(());
            }
        }
        Err(Violation { property: "A16", fact: format!("a paused worker keeps {:?}", self.hoarded()) })
    }

    fn pass(&mut self, duration: Duration) {
        self.now = self.now.after(duration);
        self.server.step(self.now, Event::Tick);
    }

    /// Takes the server's calls and its responses to the workers.
    fn collect(&mut self) -> Result<(), Violation> {
        self.calls.collect(&mut self.server, self.now);
        for (request, response) in std::mem::take(&mut self.server.responses) {
            let mut after = self.workers.iter_mut().find_map(|worker| worker.deliver(request, &response));
            match response {
                Ok(Response::BegunMany { id, received, .. }) => self.note_receive(id, None, &received)?,
                Ok(Response::BegunAhead(begun)) => {
                    for one in begun {
                        self.note_receive(one.id, after.replace(one.id), &one.received)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Lets the server, its log and its calls go on without a fault.
    fn settle(&mut self) -> Result<(), Violation> {
        for _ in 0..8 {
            while self.server.commit(self.now) {}
            self.collect()?;
            (0..self.calls.running.len()).rev().for_each(|at| self.execute_call(at));
            (0..self.calls.responses.len())
                .for_each(|_| self.calls.respond(&mut self.server, self.now, &mut self.random));
        }
        Ok(())
    }

    fn has_send_rows(&self, id: GlobalId) -> bool {
        self.has_savepoints && !self.attempts[&id].is_local() && !id.sequence.is_multiple_of(4)
    }

    /// Inserts the marker and the rows of a transaction. Returns `None` if that waits for a lock.
    fn write(&mut self, id: GlobalId) -> Option<bool> {
        let Attempt { number, messages, .. } = &self.attempts[&id];
        if self.is_down {
            return Some(false);
        }
        let is_marked = self.database.mark(*number, id)?;
        self.reached.fenced_out += usize::from(!is_marked);
        messages.iter().for_each(|message| self.database.write(OrderRow { order: message.to_string(), id }));
        let kept = (1..=messages.len() as u32).filter(|_| self.has_send_rows(id));
        self.database.write_send_rows(*number, kept.map(|row| send_row(id, row)).collect());
        self.database.close(*number, id);
        Some(is_marked)
    }

    /// Takes the next step of a worker's commit at the database.
    fn execute_commit(&mut self, at: usize) {
        let Some(&id) = self.commits.get(at) else { return };
        if !self.joins_early && !self.database.is_open(id) && self.write(id) != Some(false) {
            return;
        }
        self.commits.remove(at);
        let has_committed = self.database.commit(self.attempts[&id].number).contains(&id);
        if has_committed && self.mutant != Mutant::DecidesWithoutFlush {
            self.database.flush();
        }
        let mut workers = self.workers.iter_mut();
        let is_connected = workers.any(|worker| worker.end_commit(id, has_committed));
        self.reached.committed_late += usize::from(has_committed && !is_connected);
    }

    /// Runs the next statement of a call, unless it waits for a lock.
    fn execute_call(&mut self, at: usize) {
        if self.is_down {
            return self.calls.fail(&mut self.server, self.now);
        }
        let Some(call) = self.calls.running.get_mut(at) else { return };
        let is_skipped = |id: &GlobalId| match self.mutant {
            Mutant::LooksWithoutFence => !self.database.rows().any(|row| row.id == *id),
            Mutant::FencesOnlyHead => self.attempts.get(id).is_some_and(|attempt| attempt.after.is_some()),
            _ => false,
        };
        let response = match &call.request {
            ResourceRequest::Fence { id } if is_skipped(id) => Some(ResourceResponse::Fenced(Outcome::RolledBack)),
            _ => self.database.execute(call),
        };
        if let Some(response) = response {
            self.calls.complete(at, response);
        }
    }

    fn restart(&mut self) {
        self.calls.abandon();
        let (more, kept) = (self.draw(3), self.draw(20));
        self.server.crash(self.now, more, kept);
        self.workers.iter_mut().for_each(Worker::lose_session);
    }

    /// Kills the workers. A new one takes the remaining messages without a fault.
    fn finish(&mut self) -> Result<(), Violation> {
        (0..self.workers.len()).for_each(|worker| self.kill(worker));
        (self.has_faults, self.is_down) = (false, false);
        self.produce(MESSAGES);
        for _ in 0..ROUNDS_MAX {
            self.settle()?;
            let has_left = |part| self.server.messages(&format!("{}{part}", names::orders())).is_empty();
            if self.workers[0].is_idle() && has_left("") && has_left("+later") && self.listed().is_empty() {
                return Ok(());
            }
            (0..self.commits.len()).rev().for_each(|at| self.execute_commit(at));
            let was_idle = self.workers[0].is_idle();
            for _ in 0..4 {
                self.take_response(0);
                self.work(0);
                self.deliver_request(0);
                self.collect()?;
            }
            self.pass(Duration::from_millis(if was_idle && self.workers[0].is_idle() { 200 } else { 10 }));
        }
        Err(Violation { property: "A16", fact: "a transaction or a message is left after the last fault".to_owned() })
    }
}
