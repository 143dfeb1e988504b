//! Simulates scheduled messages, cancellation and idempotent sends on one queue manager. The clock jumps backwards, the
//! server crashes, the queue fills up, and senders retry over two sessions.
//!
//! Each message is a number, which is also its idempotency id.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{Bqual, ConnectionId, Gtrid, MessageId, ProducerName, Properties, QueueName, RequestId};
use handfast_protocol::{DeliveryOptions, Settings, SettingsInForce, Timestamp, Xid};
use handfast_queue::Blame;
use handfast_queue::leader::{self, Deliver, NewBody, NewMessage};
use handfast_state_machine::{Clock, Event, Refusal, Request, Response};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::member::Member;

/// Steps of a run before its faults stop.
const STEPS: u64 = 300;
/// After that, everything has to arrive within so many rounds.
const ROUNDS: u64 = 400;

/// One message.
#[derive(Debug, Clone)]
struct Timed {
    after: Duration,
    /// The time of its first send. It cannot be received before so much has passed.
    at: Duration,
    open: Vec<RequestId>,
    /// The ids that its sender heard.
    told: Vec<MessageId>,
    cancel: Cancel,
    received: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Cancel {
    None,
    Prepared(Xid),
    Committed,
}

#[allow(missing_debug_implementations, reason = "a store has no useful debug form")]
pub struct Times {
    server: Member,
    /// The time that has passed, and the difference to the server's clock. Only the clock is ever set back.
    passed: Duration,
    set_back: Duration,
    clock: Clock,
    sent: Vec<Timed>,
    receives: Vec<RequestId>,
    /// Receives whose answers were lost. Each may have taken a message.
    unheard: usize,
    random: SplitMix64,
    crashes: u64,
}

/// Plays the run of this seed, and returns the first fault.
pub fn play(seed: u64) -> Result<(), Violation> {
    let mut world = Times::new(seed);
    for _ in 0..STEPS {
        world.step()?;
    }
    world.settle()?;
    world.fail_without_cause()?;
    world.reject_over_crashes()
}

fn orders() -> QueueName {
    QueueName::new("orders").expect("it is a name")
}

fn violation<T>(property: &'static str, fact: String) -> Result<T, Violation> {
    Err(Violation { property, fact })
}

impl Times {
    fn new(seed: u64) -> Times {
        let passed = Duration::from_hours(1_000);
        let mut world = Times {
            server: Member::new(1, Timestamp(passed.as_millis() as u64)),
            passed,
            set_back: Duration::ZERO,
            clock: Clock::default(),
            sent: Vec::new(),
            receives: Vec::new(),
            unheard: 0,
            random: SplitMix64::new(seed),
            crashes: seed % 3,
        };
        let settings = SettingsInForce::default().into();
        world.send_request(leader::Request::CreateQueue { name: orders(), settings });
        world
    }

    fn now(&mut self) -> Timestamp {
        let wall = Timestamp((self.passed - self.set_back).as_millis() as u64);
        self.clock.read(wall..=wall, self.passed, self.server.node.state().now())
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.random.below(below)
    }

    fn step(&mut self) -> Result<(), Violation> {
        match self.draw(24) {
            0..=2 if self.sent.len() < 20 => {
                let after = [0, 0, 100, 10_000, 600_000][self.draw(5) as usize];
                let (after, at) = (Duration::from_millis(after), self.passed);
                let (open, told, cancel) = (Vec::new(), Vec::new(), Cancel::None);
                self.sent.push(Timed { after, at, open, told, cancel, received: 0 });
                self.send(self.sent.len() - 1);
            }
            3 | 4 if !self.sent.is_empty() => {
                let again = self.draw(self.sent.len() as u64) as usize;
                self.send(again);
            }
            5..=7 => self.cancel_one(),
            8 | 9 => self.end_cancels(false),
            10..=15 => drop(self.commit()),
            16..=18 => {
                let milliseconds = [50, 5_000, 300_000][self.draw(3) as usize];
                self.pass(milliseconds);
            }
            19 => {
                let value = ["none", "2"][self.draw(2) as usize];
                self.set_queue("quota-messages", value);
            }
            20 if self.draw(4) == 0 => self.set_back += Duration::from_hours(1),
            21 if self.crashes > 0 => {
                self.crashes -= 1;
                let (more, kept) = (self.draw(3) as usize, self.draw(20) as usize);
                let now = self.now();
                self.server.crash(now, more, kept);
                self.clock = Clock::default();
                self.sent.iter_mut().for_each(|sent| sent.open.clear());
                self.unheard += std::mem::take(&mut self.receives).len();
            }
            _ => self.receive(),
        }
        self.read_responses()
    }

    fn commit(&mut self) -> bool {
        let now = self.now();
        self.server.commit(now)
    }

    fn pass(&mut self, milliseconds: u64) {
        self.passed += Duration::from_millis(milliseconds);
        let now = self.now();
        self.server.step(now, Event::Tick);
    }

    fn set_queue(&mut self, name: &str, value: &str) {
        let changes = Settings::new().set(name, value).expect("it is a setting");
        let now = self.now();
        self.server.queues(now, leader::Request::SetQueue { name: orders(), changes });
    }

    /// Sends the message over one of two sessions, for the first time or again.
    fn send(&mut self, number: usize) {
        let id = ProducerName::new(number.to_string()).expect("it is a name");
        let message = NewMessage {
            queue: orders(),
            properties: Properties::default(),
            body: NewBody::Inline(Bytes::from(number.to_string())),
            deliver: Some(Deliver::After(self.sent[number].after)),
            order_key: None,
            options: None,
            may_reply: false,
            signature: Default::default(),
        };
        let req = Request::Queue(leader::Request::SendOnce { id, line: 0, messages: vec![message] });
        let (now, connection) = (self.now(), ConnectionId(1 + self.draw(2)));
        let request = self.server.send_request(now, connection, req);
        self.sent[number].open.push(request);
    }

    /// Prepares the cancel of some message that waits for its time.
    fn cancel_one(&mut self) {
        let waits = |sent: &Timed| sent.cancel == Cancel::None && !sent.told.is_empty() && !sent.after.is_zero();
        let waiting: Vec<usize> = (0..self.sent.len()).filter(|number| waits(&self.sent[*number])).collect();
        let Some(number) = (!waiting.is_empty()).then(|| waiting[self.draw(waiting.len() as u64) as usize]) else {
            return;
        };
        let xid = self.new_xid();
        let id = self.sent[number].told[0];
        for req in [
            leader::Request::Start { xid: xid.clone(), timeout: Duration::from_hours(9) },
            leader::Request::Cancel { xid: xid.clone(), queue: orders(), id },
            leader::Request::End { xid: xid.clone() },
        ] {
            if !matches!(self.send_request(req), Some(Ok(_))) {
                self.send_request(leader::Request::Rollback { xid, blame: None });
                return;
            }
        }
        if matches!(self.send_request(leader::Request::Prepare { xid: xid.clone() }), Some(Ok(_))) {
            self.sent[number].cancel = Cancel::Prepared(xid);
        }
    }

    /// Ends prepared cancels: one in two with a commit.
    fn end_cancels(&mut self, all: bool) {
        for number in 0..self.sent.len() {
            let Cancel::Prepared(xid) = self.sent[number].cancel.clone() else { continue };
            if !all && self.draw(2) == 0 {
                continue;
            }
            let commits = self.draw(2) == 0;
            let end = match commits {
                true => leader::Request::Commit { xid, one_phase: false },
                false => leader::Request::Rollback { xid, blame: None },
            };
            // Without an answer the end is asked for again later; both ends can be repeated.
            if matches!(self.send_request(end), Some(Ok(_))) {
                self.sent[number].cancel = if commits { Cancel::Committed } else { Cancel::None };
            }
        }
    }

    /// Asks, and lets everything that is proposed be committed.
    fn send_request(&mut self, req: leader::Request) -> Option<Result<Response, Refusal>> {
        let now = self.now();
        let request = self.server.queues(now, req);
        while self.commit() {}
        self.server.answer(request)
    }

    fn receive(&mut self) {
        let receive = leader::Request::Receive { xid: None, queue: orders(), wait: Duration::ZERO };
        let now = self.now();
        let request = self.server.queues(now, receive);
        self.receives.push(request);
    }

    /// Reads the answers, and checks them: A20, A47.
    fn read_responses(&mut self) -> Result<(), Violation> {
        for (number, sent) in self.sent.iter_mut().enumerate() {
            for request in std::mem::take(&mut sent.open) {
                match self.server.answer(request) {
                    None => sent.open.push(request),
                    Some(Ok(Response::Queue(leader::Response::Sent { ids, .. }))) => {
                        sent.told.extend(ids.iter().copied());
                        if ids.len() != 1 || sent.told.iter().any(|told| *told != ids[0]) {
                            return violation(
                                "A47",
                                format!("message {number} was sent under {:?} and {ids:?}", sent.told),
                            );
                        }
                    }
                    Some(Err(Refusal::Queue(refused))) if refused.is_full() => {}
                    Some(other) => return violation("A47", format!("message {number} was answered with {other:?}")),
                }
            }
        }
        let mut received = Vec::new();
        let server = &mut self.server;
        self.receives.retain(|request| match server.answer(*request) {
            Some(Ok(Response::Queue(leader::Response::Received(message)))) => {
                received.push(message.message.body.clone());
                false
            }
            response => response.is_none(),
        });
        for body in received {
            let number: usize = String::from_utf8_lossy(&body).parse().expect("each body is a number");
            let (passed, sent) = (self.passed, &mut self.sent[number]);
            sent.received += 1;
            if sent.received > 1 {
                return violation("A47", format!("message {number} was received {} times", sent.received));
            }
            if sent.cancel != Cancel::None {
                return violation("A20", format!("message {number} was received, and its cancel is {:?}", sent.cancel));
            }
            if passed < sent.at + sent.after {
                let early = sent.at + sent.after - passed;
                return violation("A20", format!("message {number} was received {early:?} too early"));
            }
        }
        Ok(())
    }

    /// The consumers of one more message always fail without a known cause, or time out. It has to be dead-lettered after
    /// `max-abandoned` deliveries, and not before (P103).
    fn fail_without_cause(&mut self) -> Result<(), Violation> {
        let allowed = 1 + self.draw(4);
        self.set_queue("max-abandoned", &allowed.to_string());
        let body = NewBody::Inline(Bytes::from_static(b"poison"));
        let messages = vec![NewMessage {
            queue: orders(),
            properties: Properties::default(),
            body,
            deliver: None,
            order_key: None,
            options: None,
            may_reply: false,
            signature: Default::default(),
        }];
        self.send_request(leader::Request::Send { xid: None, producer: None, messages });
        let mut deliveries = 0;
        for _ in 0..2 * allowed {
            let xid = self.new_xid();
            self.send_request(leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(1) });
            let receive = leader::Request::Receive { xid: Some(xid.clone()), queue: orders(), wait: Duration::ZERO };
            deliveries += u64::from(matches!(
                self.send_request(receive),
                Some(Ok(Response::Queue(leader::Response::Received(_))))
            ));
            if self.draw(2) == 0 {
                self.send_request(leader::Request::Rollback {
                    xid,
                    blame: Some(Blame::Unknown { error: "failed".to_owned() }),
                });
            }
            // Once for the timeout, and once for the delay that follows it.
            for _ in 0..2 {
                self.pass(10_000);
                while self.commit() {}
            }
        }
        let dead = self.server.messages("dead-letter").len();
        if (deliveries, dead) != (allowed, 1) {
            return violation(
                "A9",
                format!("{deliveries} of {allowed} allowed deliveries have left {dead} dead letters"),
            );
        }
        Ok(())
    }

    /// A source repeats a rejected send over crashes. It has to leave one dead letter, and no message (P120).
    fn reject_over_crashes(&mut self) -> Result<(), Violation> {
        let mut options = DeliveryOptions::default();
        options.rejected = Some("unreadable".to_owned());
        let message = NewMessage {
            queue: orders(),
            properties: Properties::default(),
            body: NewBody::Inline(Bytes::from_static(b"odd")),
            deliver: None,
            order_key: None,
            options: options.boxed(),
            may_reply: false,
            signature: Default::default(),
        };
        let id = ProducerName::new("odd").expect("it is a name");
        let send = || leader::Request::SendOnce { id: id.clone(), line: 0, messages: vec![message.clone()] };
        let before = self.server.messages("dead-letter").len();
        for _ in 0..self.draw(3) {
            let (now, more, kept) = (self.now(), self.draw(3) as usize, self.draw(20) as usize);
            self.server.queues(now, send());
            self.server.crash(now, more, kept);
            while self.commit() {}
        }
        self.send_request(send());
        match (self.server.messages("dead-letter").len() - before, self.server.messages("orders").len()) {
            (1, 0) => Ok(()),
            (dead, live) => violation("A47", format!("a rejected send left {dead} dead letters and {live} messages")),
        }
    }

    fn new_xid(&mut self) -> Xid {
        let gtrid = Gtrid::new(self.random.next_u64().to_be_bytes().to_vec()).expect("8 bytes");
        Xid { format_id: 9, gtrid, bqual: Bqual::new(vec![1]).expect("one byte") }
    }

    /// The faults have stopped. Each sender repeats its send until it is answered, and each message has to arrive,
    /// unless it was cancelled.
    fn settle(&mut self) -> Result<(), Violation> {
        self.set_queue("quota-messages", "none");
        for _ in 0..ROUNDS {
            while self.commit() {}
            self.end_cancels(true);
            self.read_responses()?;
            for number in 0..self.sent.len() {
                if self.sent[number].told.is_empty() && self.sent[number].open.is_empty() {
                    self.send(number);
                }
            }
            self.pass(20_000);
            self.receive();
        }
        self.read_responses()?;
        let missing: Vec<usize> = (0..self.sent.len())
            .filter(|number| self.sent[*number].received == 0 && self.sent[*number].cancel != Cancel::Committed)
            .collect();
        if missing.len() > self.unheard {
            return violation("A47", format!("messages {missing:?} were sent, and nobody ever received them"));
        }
        self.server.node.check_invariants().or_else(|broken| violation("invariant", broken.to_string()))
    }
}
