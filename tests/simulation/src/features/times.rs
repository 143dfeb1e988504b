//! Scheduled messages, cancellation and idempotent sends. Minutes pass at once, the queue fills up, and the sender
//! retries over two sessions (A20, A47). The number of a message is its idempotency id.

use std::time::Duration;

use handfast_checker::history::EventKind;
use handfast_protocol::{DeliveryOptions, MessageId, ProducerName, QueuePart, RequestId, Xid};
use handfast_queue::leader::{self, NewBody, NewMessage, RequestRefused};
use handfast_queue::{Blame, QueueId, QueueRecord};
use handfast_state_machine::{Refusal, Request, Response};
use handfast_test_requests::receive_request;

use super::sends::{durable, message, number_of};
use super::world::{Client, OPERATOR, World, create_queue, name, set_queue};
use super::{TIMES, Workload};

/// The workload's own queue, from which it receives.
pub const REMINDERS: &str = "reminders";

const MESSAGES_MAX: usize = 24;
/// After the last fault, everything has to arrive within so many rounds.
const ROUNDS: u64 = 400;

struct Timed {
    number: usize,
    message: NewMessage,
    open: Vec<RequestId>,
    /// The id that its sender has heard.
    told: Option<MessageId>,
    /// Its queue has refused its signature.
    is_refused: bool,
    cancel: Cancel,
    received: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Cancel {
    None,
    Prepared(Xid),
    Committed,
}

struct Times {
    sessions: [Client; 2],
    sent: Vec<Timed>,
    receives: Vec<RequestId>,
    /// Receives whose responses were lost. Each may have taken a message.
    unheard: usize,
}

pub fn start(world: &mut World) -> Box<dyn Workload> {
    world.create(REMINDERS, &[]);
    let first = world.connect_anybody();
    Box::new(Times { sessions: [first, world.connect(first.user)], sent: Vec::new(), receives: Vec::new(), unheard: 0 })
}

fn once(id: String, message: NewMessage) -> leader::Request {
    leader::Request::SendOnce { id: ProducerName::new(id).expect("it is a name"), line: 0, messages: vec![message] }
}

fn receive(xid: Option<Xid>) -> leader::Request {
    receive_request(xid, name(REMINDERS), Duration::ZERO)
}

impl Timed {
    /// Sends the message for the first time or again.
    fn send(&mut self, world: &mut World, sessions: [Client; 2]) {
        let session = world.pick(&sessions);
        self.open.push(world.request(session, Request::Queue(once(self.number.to_string(), self.message.clone()))));
    }

    fn read(&mut self, world: &mut World) {
        let number = self.number;
        for request in std::mem::take(&mut self.open) {
            match world.server.answer(request) {
                None => self.open.push(request),
                Some(Ok(Response::Queue(leader::Response::Sent { ids, .. }))) => {
                    let told = self.told;
                    let holds = ids.len() == 1 && told.is_none_or(|told| told == ids[0]);
                    world.require(holds, "A47", || format!("message {number} was sent under {told:?} and {ids:?}"));
                    if holds && self.told.replace(ids[0]).is_none() {
                        world.end_send(number, EventKind::Ok);
                    }
                }
                Some(Err(Refusal::Queue(refused))) if refused.is_full() => {}
                Some(Err(Refusal::Queue(RequestRefused::Unprotected(_)))) if self.told.is_none() => {
                    self.is_refused = true;
                }
                Some(other) => world.require(false, "A47", || format!("message {number} was answered with {other:?}")),
            }
        }
        let holds = self.cancel == Cancel::None || !world.sends.all[number].has_arrived;
        world.require(holds, "A20", || format!("message {number} has arrived, and its cancel is {:?}", self.cancel));
    }

    fn prepare_cancel(&mut self, world: &mut World, id: MessageId) {
        let (xid, client) = (world.new_xid(), world.connect(None));
        let requests = [
            leader::Request::Start { xid: xid.clone(), timeout: Duration::from_hours(9) },
            leader::Request::Cancel { xid: xid.clone(), queue: self.message.queue.clone(), id },
            leader::Request::End { xid: xid.clone() },
            leader::Request::Prepare { xid: xid.clone() },
        ];
        if requests.into_iter().all(|request| world.ask(client, request).is_some()) {
            self.cancel = Cancel::Prepared(xid);
        } else {
            world.ask(client, leader::Request::Rollback { xid, blame: None });
        }
    }

    /// Ends a prepared cancel: one in two with a commit.
    fn end_cancel(&mut self, world: &mut World) {
        let Cancel::Prepared(xid) = self.cancel.clone() else { return };
        if world.draw(2) == 0 {
            world.ask(OPERATOR, leader::Request::Rollback { xid, blame: None }).expect("the branch is prepared");
            self.cancel = Cancel::None;
        } else {
            world.ask(OPERATOR, leader::Request::Commit { xid, one_phase: false }).expect("the branch is prepared");
            world.end_send(self.number, EventKind::Fail);
            self.cancel = Cancel::Committed;
        }
    }
}

impl Workload for Times {
    fn step(&mut self, world: &mut World) {
        let any = world.draw(self.sent.len().max(1));
        match world.draw(16) {
            0..=2 if self.sent.len() < MESSAGES_MAX => {
                let mut message = message(name(world.destination(REMINDERS)));
                let number = world.begin_send(self.sessions[0], &mut message, TIMES, false);
                let (open, cancel) = (Vec::new(), Cancel::None);
                let mut timed = Timed { number, message, open, told: None, is_refused: false, cancel, received: 0 };
                timed.send(world, self.sessions);
                self.sent.push(timed);
            }
            3 | 4 if !self.sent.is_empty() => self.sent[any].send(world, self.sessions),
            5..=7 => {
                let may_cancel = |timed: &&mut Timed| {
                    timed.cancel == Cancel::None && world.sends.all[timed.number].features & TIMES != 0
                };
                let timed = self.sent.iter_mut().skip(any).filter(may_cancel).find_map(|it| Some((it.told?, it)));
                timed.into_iter().for_each(|(id, timed)| timed.prepare_cancel(world, id));
            }
            8 | 9 => self.sent.iter_mut().skip(any).for_each(|timed| timed.end_cancel(world)),
            10..=12 => {
                let milliseconds = world.pick(&[50, 5_000, 300_000]);
                world.pass(milliseconds);
            }
            13 => {
                let quota = world.pick(&["none", "2"]);
                world.operate(set_queue(REMINDERS, "quota-messages", quota));
            }
            _ => self.receives.push(world.operate(receive(None))),
        }
    }

    fn read(&mut self, world: &mut World) {
        for request in std::mem::take(&mut self.receives) {
            match world.server.answer(request) {
                None => self.receives.push(request),
                Some(Ok(Response::Queue(leader::Response::Received(received)))) => {
                    let number = number_of(&received.message.properties).expect("each message has a number");
                    self.sent.iter_mut().filter(|timed| timed.number == number).for_each(|timed| timed.received += 1);
                    world.arrive(number);
                }
                Some(_) => {}
            }
        }
        self.sent.iter_mut().for_each(|timed| timed.read(world));
    }

    fn restarted(&mut self, _: &mut World) {
        self.sent.iter_mut().for_each(|timed| timed.open.clear());
        self.unheard += std::mem::take(&mut self.receives).len();
    }

    /// The sender repeats each send until it is answered, and the scheduled messages of all workloads become due.
    fn finish(&mut self, world: &mut World) {
        world.ask(OPERATOR, set_queue(REMINDERS, "quota-messages", "none"));
        for timed in &mut self.sent {
            timed.end_cancel(world);
            if timed.told.is_none() {
                timed.send(world, self.sessions);
            }
        }
        for round in 0..=ROUNDS {
            world.settle();
            self.read(world);
            let queues = world.server.node.state().queue.queues_from(QueueId(0));
            let waits =
                |queue: &&QueueRecord| queue.id.part() == Some(QueuePart::Later) || queue.name == name(REMINDERS);
            let waiting = queues.filter(waits).find(|queue| queue.messages > 0);
            let Some(queue) = waiting.map(|queue| queue.name.clone()) else { break };
            world.require(round < ROUNDS, "A47", || format!("{queue} keeps messages that nobody ever receives"));
            world.pass(20_000);
            self.receives.push(world.operate(receive(None)));
        }
    }

    /// Each message exists once, unless it was cancelled or refused (A47).
    fn judge(&mut self, world: &mut World) {
        let mut missing = Vec::new();
        for Timed { number, message, is_refused, cancel, received, .. } in &self.sent {
            let count = received + world.sends.all[*number].found;
            let expected = usize::from(!is_refused && *cancel != Cancel::Committed);
            if count < expected && message.queue == name(REMINDERS) {
                missing.push(number);
            } else {
                world.require(count == expected, "A47", || format!("message {number} exists {count} times"));
            }
        }
        let holds = missing.len() <= self.unheard;
        world.require(holds, "A47", || format!("messages {missing:?} were sent, and nobody ever received them"));
        fail_without_cause(world);
        reject_over_crashes(world);
        discard_some_sends(world);
    }
}

/// The consumers of one more message always fail without a known cause, or time out. It has to be dead-lettered after
/// `max-abandoned` deliveries, and not before (P103).
fn fail_without_cause(world: &mut World) {
    let (allowed, before, mut deliveries) = (1 + world.draw(4), world.dead_letters(), 0);
    world.ask(OPERATOR, set_queue(REMINDERS, "max-abandoned", &allowed.to_string()));
    world.ask(OPERATOR, durable(vec![message(name(REMINDERS))]));
    for _ in 0..2 * allowed {
        let xid = world.new_xid();
        world.ask(OPERATOR, leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(1) });
        let received = world.ask(OPERATOR, receive(Some(xid.clone())));
        deliveries += usize::from(matches!(received, Some(leader::Response::Received(_))));
        if world.draw(2) == 0 {
            let blame = Some(Blame::Unknown { error: "failed".to_owned() });
            world.ask(OPERATOR, leader::Request::Rollback { xid, blame });
        }
        // Once for the timeout, and once for the delay that follows it.
        for _ in 0..2 {
            world.pass(10_000);
            world.settle();
        }
    }
    let dead = world.dead_letters() - before;
    world.require((deliveries, dead) == (allowed, 1), "A9", || {
        format!("{deliveries} of {allowed} allowed deliveries have left {dead} dead letters")
    });
}

/// A source repeats a rejected send over crashes. It has to leave one dead letter, and no message (P120).
fn reject_over_crashes(world: &mut World) {
    let (mut options, before) = (DeliveryOptions::default(), world.dead_letters());
    options.rejected = Some("unreadable".to_owned());
    let send = once("odd".to_owned(), NewMessage { options: options.boxed(), ..message(name(REMINDERS)) });
    for _ in 0..world.draw(3) {
        world.operate(send.clone());
        world.fail_power();
    }
    world.ask(OPERATOR, send);
    let (dead, live) = (world.dead_letters() - before, world.server.messages(REMINDERS).len());
    world.require((dead, live) == (1, 0), "A47", || {
        format!("a rejected send left {dead} dead letters and {live} messages")
    });
}

/// A transaction discards some of its sends, which may be staged. Exactly the others have to arrive, in order (Q60).
fn discard_some_sends(world: &mut World) {
    const IMPORTS: &str = "imports";
    world.ask(OPERATOR, create_queue(IMPORTS, &[]));
    let (xid, mut kept) = (world.new_xid(), Vec::new());
    world.ask(OPERATOR, leader::Request::Start { xid: xid.clone(), timeout: Duration::from_hours(9) });
    for _ in 0..2 {
        // The last choice exceeds one log entry, and the one before it is stored out of line.
        let (count, bytes) = world.pick(&[(1, 1), (2, 1), (3, 1), (5, 1), (2, 70_000), (18, 60_000)]);
        let body = NewBody::Inline(vec![0; bytes].into());
        let messages = vec![NewMessage { body, ..message(name(IMPORTS)) }; count];
        let sent = world.ask(OPERATOR, leader::Request::Send { xid: Some(xid.clone()), producer: None, messages });
        if let Some(leader::Response::Sent { ids, .. }) = sent {
            kept.extend(ids);
        }
        let ids = kept.extract_if(.., |_| world.draw(2) == 0).collect();
        world.ask(OPERATOR, leader::Request::DiscardSends { xid: xid.clone(), ids });
    }
    world.ask(OPERATOR, leader::Request::End { xid: xid.clone() });
    world.ask(OPERATOR, leader::Request::Prepare { xid: xid.clone() });
    if world.draw(2) == 0 {
        world.fail_power();
    }
    world.ask(OPERATOR, leader::Request::Commit { xid, one_phase: false });
    let found: Vec<MessageId> = world.server.messages(IMPORTS).iter().map(|message| message.id).collect();
    world.require(found == kept, "A47", || format!("a transaction kept the sends {kept:?}, and committed {found:?}"));
    world.check_invariants();
}
