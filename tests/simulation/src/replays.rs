//! Simulates replays from a journal, some of which discard sends (Q61). Workers receive singly, in batches, repeatedly
//! and ahead, and send a shipment for each order. Orders fail, return from the dead letters, and are moved.

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_coordinator as coordinator;
use handfast_protocol::{ConnectionId, GlobalId, Properties, QueueName, Settings, Timestamp};
use handfast_queue::leader::{self, Batch, NewBody, NewMessage, Received};
use handfast_queue::{Blame, SettingsInForce};
use handfast_state_machine::{Event, Request, Response, local_branch};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::features::message;
use crate::member::Member;
use crate::outages::require;

const STEPS: usize = 150;
const TIMEOUT: Duration = Duration::from_secs(10);
const ORDERS: &str = "orders";
const JOURNAL: &str = "orders+journal";
/// Its consumer is no target of a replay, and so always sends.
const OTHER: &str = "other";

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    /// The labels of the orders whose last replay discards sends.
    marked: BTreeSet<String>,
    shipped: Vec<String>,
}

fn queue(name: &str) -> QueueName {
    QueueName::to_read(name).expect("it is a name")
}

fn labelled(to: &str, label: &str) -> NewMessage {
    let properties = Properties { label: label.to_owned(), ..Properties::default() };
    NewMessage { properties, ..message(queue(to)) }
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// Returns `None` for a refusal.
    fn call(&mut self, request: Request) -> Option<Response> {
        let request = self.server.send_request(self.now, ConnectionId(2), request);
        while self.server.commit(self.now) {}
        self.server.answer(request).expect("no request waits").ok()
    }

    fn labels(&self, queue: &str) -> Vec<String> {
        self.server.messages(queue).into_iter().map(|message| message.properties.label).collect()
    }

    fn move_messages(&mut self, from: &str, to: &str, discard_sends: bool) {
        let count = 1 + self.below(4);
        if from == JOURNAL {
            for label in self.labels(JOURNAL).into_iter().take(count) {
                self.marked.remove(&label);
                self.marked.extend(discard_sends.then_some(label));
            }
        }
        let (name, to, count, since, before) = (queue(from), queue(to), Some(count as u64), None, None);
        let moves = leader::Request::MoveQueue {
            name,
            to,
            count,
            since,
            before,
            received_by: None,
            discard_sends,
            within: None,
        };
        self.call(Request::Queue(moves));
    }

    /// Receives more in a transaction, as a batch listener does.
    fn receive_more(&mut self, id: GlobalId, from: &str) -> Vec<Received> {
        let (xid, queue, wait) = (local_branch(id), queue(from), Duration::ZERO);
        let request = match self.below(4) {
            0 => leader::Request::Receive { xid: Some(xid), queue, wait, passes_failed: false },
            1 => leader::Request::ReceiveMany { xid, queue, wait, batch: Batch::of(3) },
            2 => {
                let selector = format!("JMSXGroupID = '{}'", self.below(3)).parse().ok();
                leader::Request::ReceiveMany { xid, queue, wait, batch: Batch { selector, ..Batch::of(3) } }
            }
            _ => {
                let peek =
                    leader::Request::PeekNext { queue: queue.clone(), after: None, held: false, wait, in_order: false };
                let Some(Response::Queue(leader::Response::Peeked(page))) = self.call(Request::Queue(peek)) else {
                    return Vec::new();
                };
                let Some(Received { key, .. }) = page.first() else { return Vec::new() };
                leader::Request::ReceiveAt { xid, queue, place: (key.priority_level, key.sequence) }
            }
        };
        match self.call(Request::Queue(request)) {
            Some(Response::Queue(leader::Response::Received(one))) => vec![*one],
            Some(Response::Queue(leader::Response::ReceivedMany(all))) => all,
            _ => Vec::new(),
        }
    }

    fn commit(&mut self, id: GlobalId, orders: &[Received]) -> Result<(), Violation> {
        let mut messages = Vec::new();
        for Received { queue, message, .. } in orders {
            let label = &message.properties.label;
            let is_marked = queue.as_str() == ORDERS && self.marked.contains(label);
            require(!is_marked || orders.len() == 1, "A69", || format!("order {label} is not alone"))?;
            self.shipped.extend((!is_marked).then(|| label.clone()));
            let body = NewBody::Inline(vec![0; if self.below(8) == 0 { 100_000 } else { 1 }].into());
            messages.push(NewMessage { body, ..labelled("shipments", label) });
        }
        self.call(Request::SendCommit { id, votes: coordinator::Votes::default(), messages });
        let (stored, expected) = (self.labels("shipments"), &self.shipped);
        require(stored == *expected, "A69", || format!("the shipments are {stored:?} instead of {expected:?}"))
    }

    /// Runs one transaction, and perhaps a chain behind it. Returns whether there was a message.
    fn work(&mut self, from: &str) -> Result<bool, Violation> {
        // All retry delays end.
        self.now = self.now.after(Duration::from_mins(10));
        self.server.step(self.now, Event::Tick);
        while self.server.commit(self.now) {}
        let (timeout, queue, batch) =
            (TIMEOUT, queue(from), Batch { ids_per_message: 1, ..Batch::of(1 + self.below(4)) });
        let begin =
            Request::BeginReceiveMany { timeout, queue: queue.clone(), wait: Duration::ZERO, batch, hold: false };
        let Some(Response::BegunMany { id, mut received, .. }) = self.call(begin) else {
            let left = self.labels(from);
            return require(left.is_empty(), "A69", || format!("{left:?} are not delivered")).map(|()| false);
        };
        for _ in 0..self.below(3) {
            let from = [from, from, ORDERS, OTHER][self.below(4)];
            received.extend(self.receive_more(id, from));
        }
        let error = "failed".to_owned();
        match self.below(10) {
            0 => self.server.crash(self.now, 0, self.random.below(20) as usize),
            1 => drop(self.call(Request::Rollback { id, blame: Some(Blame::Message { error }) })),
            2 => drop(self.call(Request::Rollback { id, blame: Some(Blame::Reject { error }) })),
            _ => {
                let (transactions, batch) = (self.below(3), Batch::of(3));
                let ahead =
                    self.call(Request::BeginAhead { after: id, transactions, timeout, queue, batch, hold: false });
                self.commit(id, &received)?;
                if let Some(Response::BegunAhead(chain)) = ahead {
                    chain.iter().try_for_each(|next| self.commit(next.id, &next.received))?;
                }
            }
        }
        while self.server.commit(self.now) {}
        Ok(true)
    }
}

/// Odd seeds have a cluster. The seed also selects the queue's order and its `max-active`.
pub fn run(seed: u64) -> Result<(), Violation> {
    let (now, random) = (Timestamp(1_000), SplitMix64::new(seed));
    let server = if seed % 2 == 1 { Member::of_cluster(1, now, seed) } else { Member::new(1, now) };
    let mut world = World { server, now, random, marked: BTreeSet::new(), shipped: Vec::new() };
    let (name, value) =
        [("max-active", "none"), ("max-active", "1"), ("order", "key"), ("order", "strict")][(seed / 2 % 4) as usize];
    let changes = Settings::new().set("journal", "30d").and_then(|changes| changes.set(name, value));
    let journaled = changes.and_then(|changes| SettingsInForce::default().changed(&changes)).expect("they are valid");
    let plain = SettingsInForce::default;
    for (name, settings) in [(ORDERS, journaled), (OTHER, plain()), ("shipments", plain())] {
        world.call(Request::Queue(leader::Request::CreateQueue { name: queue(name), settings: settings.into() }));
    }
    for number in 0..STEPS {
        match world.below(16) {
            0..4 => {
                let order_key = Some((number % 3).to_string());
                let messages = vec![NewMessage { order_key, ..labelled(ORDERS, &number.to_string()) }];
                world.call(Request::Queue(leader::Request::Send { xid: None, producer: None, messages }));
            }
            step @ 4..7 => world.move_messages(JOURNAL, ORDERS, step > 4),
            7 => world.move_messages("dead-letter", ORDERS, false),
            8 => world.move_messages(ORDERS, OTHER, false),
            9 => world.move_messages(OTHER, ORDERS, false),
            10 => _ = world.work(OTHER)?,
            _ => _ = world.work(ORDERS)?,
        }
    }
    while world.work(ORDERS)? {}
    let invariants = world.server.node.check_invariants();
    require(invariants.is_ok(), "A17", || format!("{invariants:?}"))
}
