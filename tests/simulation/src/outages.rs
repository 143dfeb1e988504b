//! Simulates the failure policy (P130 to P135, P190, Q31, Q33 to Q36): consumers meet outages, bad messages and
//! timeouts for hours, in each kind of order.
//!
//! No good message becomes a dead letter (A9), order holds where it is promised (A8), and no message
//! blocks others silently (A61).

use std::time::Duration;

use handfast_coordinator::{self as coordinator, CallFailed, Report, Resource, ResourceRequest, ResourceResponse};
use handfast_protocol::limits::HOLD_GRACE;
use handfast_protocol::{ConnectionId, GlobalId, Outcome, ResourceKind, ResourceName, Settings, Timestamp};
use handfast_queue::leader::limits::OUTAGE_DELAY;
use handfast_queue::leader::{self, NewBody, NewMessage};
use handfast_queue::{Blame, SettingsInForce};
use handfast_state_machine::{Action, Event, Request, Response};
use handfast_test_requests::new_resource;

use crate::delivery::Violation;
use crate::features::message;
use crate::member::Member;
use crate::names::orders;

const CONSUMER: ConnectionId = ConnectionId(2);
const HEALTH_CHECK_EVERY: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(2);
const MESSAGES: u8 = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The consumer passes failed messages, as in a job queue.
    Any,
    Exclusive,
    /// The defaults, without keys.
    Receives,
    /// The defaults. Even and odd messages have a key each.
    Keys,
    Strict,
}

pub const ORDERS: [Order; 5] = [Order::Any, Order::Exclusive, Order::Receives, Order::Keys, Order::Strict];

/// A server with the queue `orders` and the database `shop`. The body of a message is its number.
pub(crate) struct World {
    pub server: Member,
    pub now: Timestamp,
    order: Order,
    is_down: bool,
    checked_at: Timestamp,
    sent: u8,
    pub committed: Vec<u8>,
}

fn shop() -> Resource {
    new_resource(ResourceName::new("shop").expect("it is a name"), ResourceKind::PostgresMarker, "shop", 9)
}

pub(crate) fn require(holds: bool, property: &'static str, fact: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { property, fact: fact() }) }
}

fn outage() -> Blame {
    Blame::Outage { error: "connection refused".to_owned() }
}

fn missing_column() -> Blame {
    Blame::Schema { error: "the database has refused an unknown column".to_owned() }
}

fn outage_or_missing_column(seed: u64) -> Blame {
    if seed < 3 { outage() } else { missing_column() }
}

impl World {
    pub fn new(order: Order, settings: &[(&str, &str)], messages: u8) -> World {
        let now = Timestamp(1_000);
        let server = Member::new(1, now);
        let mut world =
            World { server, now, order, is_down: false, checked_at: now, sent: messages, committed: Vec::new() };
        let keyed = match order {
            Order::Keys => Some(("order", "queue")),
            Order::Strict => Some(("order", "strict")),
            Order::Any | Order::Exclusive | Order::Receives => None,
        };
        let changes = settings.iter().chain(&keyed).try_fold(Settings::new(), |all, (name, text)| all.set(name, text));
        let settings =
            changes.and_then(|changes| SettingsInForce::default().changed(&changes)).expect("they are valid");
        world.call(Request::Queue(leader::Request::CreateQueue { name: orders(), settings: settings.into() }));
        world.call(Request::Coordinator(coordinator::Request::AddResource { resource: shop() }));
        for number in 0..messages {
            let (body, order_key) = (NewBody::Inline(vec![number].into()), keyed.map(|_| (number % 2).to_string()));
            let messages = vec![NewMessage { body, order_key, ..message(orders()) }];
            world.call(Request::Queue(leader::Request::Send { xid: None, producer: None, messages }));
        }
        world
    }

    fn failure(&self) -> Option<CallFailed> {
        self.is_down.then(|| CallFailed::Unreachable { resource: shop().name, cause: "refused".to_owned() })
    }

    /// Commits the log and answers the calls, except those about old marker rows, on which nothing here depends.
    pub fn settle(&mut self) {
        while self.server.commit(self.now) || !self.server.for_resources.is_empty() {
            for action in std::mem::take(&mut self.server.for_resources) {
                let (call, response) = match action {
                    Action::Call { call, request: ResourceRequest::Attach { .. }, .. } => {
                        (call, ResourceResponse::Attached { slots: None })
                    }
                    Action::Call { call, request: ResourceRequest::Scan { .. }, .. } => {
                        (call, ResourceResponse::Scanned(Vec::new()))
                    }
                    Action::Call { call, request: ResourceRequest::Fence { .. }, .. } => {
                        (call, ResourceResponse::Fenced(Outcome::RolledBack))
                    }
                    _ => continue,
                };
                self.server.step(self.now, Event::Called { call, result: self.failure().map_or(Ok(response), Err) });
            }
        }
    }

    /// Lets time pass. What the timers propose is not committed yet.
    pub fn tick(&mut self, time: Duration) {
        self.now = self.now.after(time);
        if self.now.since(self.checked_at) >= HEALTH_CHECK_EVERY {
            self.checked_at = self.now;
            self.server.step(self.now, Event::Probed { resource: Box::new(shop()), failure: self.failure() });
        }
        self.server.step(self.now, Event::Tick);
    }

    /// Returns `None` for a refusal.
    pub fn call(&mut self, request: Request) -> Option<Response> {
        let request = self.server.send_request(self.now, CONSUMER, request);
        self.settle();
        let answer = self.server.answer(request).or_else(|| {
            // The longest backoff (Q35).
            self.tick(OUTAGE_DELAY);
            self.settle();
            self.server.answer(request)
        });
        answer.expect("nothing is left to wait for").ok()
    }

    pub fn receive(&mut self) -> Option<(GlobalId, u8)> {
        if self.order == Order::Exclusive {
            self.call(Request::Queue(leader::Request::OpenExclusive { queue: orders(), wait: Duration::ZERO }));
        }
        match self.call(Request::BeginReceive {
            timeout: TIMEOUT,
            queue: orders(),
            wait: Duration::ZERO,
            passes_failed: self.order == Order::Any,
            hold: false,
        })? {
            Response::Begun { id, received, .. } => Some((id, received.message.body[0])),
            _ => None,
        }
    }

    /// Works at the database, and commits unless there is a blame. With `is_late`, the failure follows the delegation.
    pub fn finish(&mut self, (id, number): (GlobalId, u8), blame: Option<Blame>, is_late: bool) {
        self.call(Request::Coordinator(coordinator::Request::Enlist { id, resource: shop().name }));
        let commit = Request::Coordinator(coordinator::Request::Commit { id, votes: Default::default() });
        let may_commit = (blame.is_none() || is_late)
            && matches!(self.call(commit), Some(Response::Coordinator(coordinator::Response::Go { .. })));
        if blame.is_none() && may_commit {
            self.call(Request::Coordinator(coordinator::Request::Report { id, report: Report::Committed }));
            self.committed.push(number);
        } else {
            self.call(Request::Rollback { id, blame });
        }
    }

    /// Runs one consumer for a time, or until the queue is empty. It pauses after each failure.
    pub fn consume(&mut self, time: Duration, seed: u64, mut work: impl FnMut(u8) -> Option<Blame>) {
        let (end, pause) = (self.now.after(time), Duration::from_secs(1 + seed * 7 % 9).max(time / 50));
        while self.now < end && self.waiting() > 0 {
            let before = self.committed.len();
            if let Some(received) = self.receive() {
                self.finish(received, work(received.1), seed % 2 == 1);
            }
            if self.committed.len() == before {
                self.tick(pause);
            }
        }
    }

    /// The messages that are neither committed nor dead letters.
    fn waiting(&self) -> usize {
        usize::from(self.sent) - self.committed.len() - self.server.messages("dead-letter").len()
    }

    /// Checks the end: exactly the messages `dead` are dead letters, and the others are committed in the promised order.
    pub fn judge(&mut self, dead: &[u8]) -> Result<(), Violation> {
        let (letters, committed) = (self.server.messages("dead-letter"), &self.committed);
        require(letters.len() <= dead.len(), "A9", || format!("{} dead letters", letters.len()))?;
        let is_done =
            self.waiting() == 0 && letters.len() == dead.len() && !dead.iter().any(|it| committed.contains(it));
        require(is_done, "A61", || format!("{} messages are left after {committed:?}", self.waiting()))?;
        self.check_order()?;
        let invariants = self.server.node.check_invariants();
        require(invariants.is_ok(), "A17", || format!("{invariants:?}"))
    }

    fn check_order(&self) -> Result<(), Violation> {
        let keys = if self.order == Order::Keys { 2 } else { 1 };
        let is_sorted = |key| self.committed.iter().filter(|number| *number % keys == key).is_sorted();
        require(self.order == Order::Any || (0..keys).all(is_sorted), "A8", || format!("{:?}", self.committed))
    }

    pub fn stalls(&mut self) -> Vec<leader::Stall> {
        match self.call(Request::Queue(leader::Request::ListStalls { queue: None })) {
            Some(Response::Queue(leader::Response::Stalls(stalls))) => stalls,
            other => panic!("{other:?}"),
        }
    }
}

/// The database is down for two hours, from just after a health check. One failure of any kind would be the last.
pub fn seen_outage(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world =
        World::new(order, &[("max-attempts", "1"), ("max-abandoned", "1"), ("max-blocked", "1s")], MESSAGES);
    let error = "no route to host".to_owned();
    let blames = [outage(), Blame::Unknown { error: error.clone() }, Blame::Message { error }];
    world.is_down = true;
    world.consume(Duration::from_hours(2), seed, |_| Some(blames[seed as usize % 3].clone()));
    world.is_down = false;
    world.consume(Duration::from_mins(5), seed, |_| None);
    world.judge(&[])
}

/// The database restarts between two health checks, under one consumer that retries at once. One that reports outages
/// then fails on four stale connections too.
pub fn restart(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world = World::new(order, &[], MESSAGES);
    let (blame, stale) = if seed < 3 { (outage(), 4) } else { (Blame::Unknown { error: "closed".to_owned() }, 0) };
    for (is_down, failures) in [(true, 1 + seed % 3), (false, stale)] {
        world.is_down = is_down;
        for _ in 0..failures {
            let Some(received) = world.receive() else { continue };
            world.finish(received, Some(blame.clone()), false);
        }
    }
    world.consume(Duration::from_mins(1), seed, |_| None);
    world.judge(&[])
}

/// The database is down for half an hour, under one consumer that does not blame its messages.
pub fn long_restart(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world = World::new(order, &[], MESSAGES);
    let blame = if seed < 3 { outage() } else { Blame::Unknown { error: "closed".to_owned() } };
    world.is_down = true;
    world.consume(Duration::from_mins(30), seed, |_| Some(blame.clone()));
    world.is_down = false;
    world.consume(Duration::from_mins(5), seed, |_| None);
    world.judge(&[])
}

/// The database stops during a commit, for up to ten minutes. The consumer reaches it again before the server does.
pub fn restart_in_commit(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world = World::new(order, &[], MESSAGES);
    let (id, _) = world.receive().expect("the queue is full");
    world.call(Request::Coordinator(coordinator::Request::Enlist { id, resource: shop().name }));
    world.call(Request::Coordinator(coordinator::Request::Commit { id, votes: Default::default() }));
    world.is_down = true;
    let report = Request::Coordinator(coordinator::Request::Report { id, report: Report::Uncertain });
    world.server.send_request(world.now, CONSUMER, report);
    for _ in 0..=seed.pow(4) {
        world.tick(Duration::from_secs(1));
        world.settle();
    }
    world.is_down = false;
    world.consume(Duration::from_mins(1), seed, |_| None);
    world.judge(&[])
}

/// Every message fails with one blame until the deployment is rolled back. The queue is reported only in between.
pub fn bad_deployment(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world = World::new(order, &[("max-failures", "none")], MESSAGES);
    let error = "connection refused".to_owned();
    let blames = [outage(), Blame::Unknown { error: error.clone() }, Blame::Message { error }];
    world.consume(Duration::from_secs(45), seed, |_| Some(blames[seed as usize % 3].clone()));
    let stalls = world.stalls();
    require(stalls.iter().any(|it| it.report.error.contains("refused")), "A61", || format!("{stalls:?}"))?;
    world.consume(Duration::from_mins(3), seed, |_| None);
    require(world.stalls().is_empty(), "A61", || "the queue is still reported".to_owned())?;
    world.judge(&[])
}

/// The consumer postpones the first message 120 times, where one failure would be the last. An operator ends the last
/// delay (Q38).
pub fn postponements(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world = World::new(order, &[("max-failures", "1"), ("max-blocked", "1s")], MESSAGES);
    let delay = Duration::from_secs([3, 20, 90][seed as usize % 3]);
    for round in 0..120 {
        world.tick(delay);
        world.settle();
        let mut deliveries = 0;
        while deliveries < 2
            && let Some(received) = world.receive()
        {
            deliveries += u32::from(received.1 == 0);
            world.finish(received, (received.1 == 0).then_some(Blame::Postponed { delay }), seed % 2 == 1);
        }
        let is_passed = order != Order::Any && world.committed.contains(&2);
        require(!is_passed, "A8", || format!("{:?}", world.committed))?;
        require(deliveries == 1, "A61", || format!("{deliveries} deliveries in round {round}"))?;
    }
    let stalls = world.stalls();
    require(stalls.is_empty() == (order == Order::Any), "A61", || format!("the stalls are {stalls:?}"))?;
    world.call(Request::Queue(leader::Request::RetryNow { queue: orders() }));
    world.consume(Duration::from_millis(1), seed, |_| None);
    world.judge(&[])
}

/// For 50 minutes, the consumer alone cannot reach the database, or lacks a column for every message.
pub fn unseen_outage(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world = World::new(order, &[("max-abandoned", "1")], MESSAGES);
    world.consume(Duration::from_mins(50), seed, |_| Some(outage_or_missing_column(seed)));
    world.consume(Duration::from_mins(1), seed, |_| None);
    world.judge(&[])
}

/// The first message always looks like an outage. Where it blocks others, `max-blocked` or the operator ends that.
pub fn bad_message(order: Order, seed: u64) -> Result<(), Violation> {
    let max_blocked = if seed % 4 < 2 { "off" } else { "5m" };
    let max_abandoned = if order == Order::Any { "3" } else { "none" };
    let mut world = World::new(order, &[("max-abandoned", max_abandoned), ("max-blocked", max_blocked)], MESSAGES);
    let work = |number| (number == 0).then(|| outage_or_missing_column(seed));
    let bad = world.server.messages("orders")[0].id;
    world.consume(Duration::from_secs(80), seed, work);
    if order != Order::Any {
        world.check_order()?;
        let stalls = world.stalls();
        let names_it =
            |stall: &leader::Stall| stall.report.messages[0].0 == bad && stall.report.error.contains("refused");
        require(stalls.iter().any(names_it), "A61", || format!("the stalls are {stalls:?}"))?;
        if max_blocked == "off" {
            let reject = leader::Request::RejectStalled { queue: orders(), ids: [bad].into(), on_return: true };
            world.call(Request::Queue(reject));
        }
        world.consume(Duration::from_mins(4), seed, work);
    }
    world.judge(&[0])
}

/// The first half of the messages need a migration, which comes after ten minutes (P190).
pub fn late_migration(order: Order, seed: u64) -> Result<(), Violation> {
    let mut world = World::new(order, &[], MESSAGES);
    let is_broken = |number: u8| number < MESSAGES / 2;
    world.consume(Duration::from_mins(10), seed, |number| is_broken(number).then(missing_column));
    let passed = world.committed.len();
    require(order != Order::Any || passed == usize::from(MESSAGES / 2), "A61", || format!("{passed} have passed"))?;
    world.consume(Duration::from_secs(30), seed, |_| None);
    world.judge(&[])
}

/// The first message times out four times. The consumer asks for the next one before the timeout is in the log.
pub fn retries_in_order(seed: u64) -> Result<(), Violation> {
    let settings = [("retry", ["10s", "2m"][seed as usize % 2]), ("max-abandoned", "5")];
    let mut world = World::new(Order::Receives, &settings, MESSAGES);
    let mut timeouts = 0;
    while world.waiting() > 0 && world.now < Timestamp(1_000_000) {
        match world.receive() {
            Some((_, 0)) if timeouts < 4 => timeouts += 1,
            Some(received) => world.finish(received, None, false),
            None => {}
        }
        world.tick(TIMEOUT);
    }
    world.judge(&[])
}

/// Four workers share a thread, which one message blocks past their timeout. The others take 700 ms.
pub fn blocked_thread(seed: u64) -> Result<(), Violation> {
    let mut world = World::new(Order::Any, &[("max-abandoned", "4")], 4);
    let (heavy, after) = ((seed % 4) as u8, |now: Timestamp, millis| now.after(Duration::from_millis(millis)));
    let mut workers = [(world.now, None); 4];
    while world.waiting() > 0 && world.now < Timestamp(100_000) {
        for (wakes_at, work) in &mut workers {
            match work.take_if(|_| *wakes_at <= world.now) {
                _ if *wakes_at > world.now => {}
                None => {
                    *work = world.receive();
                    *wakes_at =
                        after(world.now, work.map_or(100, |(_, number)| if number == heavy { 200 } else { 700 }));
                }
                Some(received) => {
                    for _ in 0..if received.1 == heavy { 25 } else { 0 } {
                        world.tick(Duration::from_millis(100));
                        world.settle();
                    }
                    world.finish(received, None, false);
                    *wakes_at = after(world.now, 500);
                }
            }
        }
        world.tick(Duration::from_millis(100));
    }
    world.judge(&[heavy])
}

/// A handler outlasts its timeout where only one may run. The failure counts, and the queue goes on, when the
/// handler ends, its worker dies, or the hold runs out (P171).
pub fn overrun(seed: u64) -> Result<(), Violation> {
    let mut world = match seed % 2 {
        0 => World::new(Order::Strict, &[("max-abandoned", "1")], MESSAGES),
        _ => World::new(Order::Any, &[("max-abandoned", "1"), ("max-active", "1")], MESSAGES),
    };
    let (queue, wait) = (orders(), Duration::ZERO);
    let begun = world.call(Request::BeginReceive { timeout: TIMEOUT, queue, wait, passes_failed: false, hold: true });
    let Some(Response::Begun { id, held: true, .. }) = begun else { panic!("{begun:?}") };
    for _ in 0..2 {
        world.tick(TIMEOUT);
        world.settle();
        let other = world.receive();
        require(other.is_none(), "A8", || format!("{other:?} runs beside a timed-out handler"))?;
    }
    match seed % 3 {
        0 => world.finish((id, 0), None, false),
        1 => world.server.step(world.now, Event::Disconnected { connection: CONSUMER }),
        _ => world.tick(HOLD_GRACE),
    }
    world.settle();
    world.consume(Duration::from_secs(1), seed, |_| None);
    world.judge(&[0])
}
