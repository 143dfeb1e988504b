//! Simulates forwarding from the queue manager `plant` to the queue manager `berlin`. Connections break with data in
//! flight, both servers crash, messages expire or are purged, the destination queue is created late or applies
//! backpressure, and `plant` is restored from a snapshot. Where both are clusters, their leaders are also deposed.
//!
//! Each message is a number, assigned in commit order.

mod checks;
mod deposed;
mod first_sender;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{Bqual, ConnectionId, Gtrid, Properties, QueueName, RemoteName, RequestId};
use handfast_protocol::{Settings, SettingsInForce, Timestamp, Xid};
use handfast_queue::Body;
use handfast_queue::leader::{self, Incoming, IncomingBundle, IncomingMessage, NewBody, NewMessage, Taken};
use handfast_state_machine::{Event, LinkAction, LinkEvent, RemoteRequest, Request, Response};
use uuid::Uuid;

use crate::member::Member;
use checks::Sent;
pub use checks::Violation;

/// Steps of a run before its faults stop.
const STEPS: u64 = 400;
/// After that, everything has to arrive within so many rounds.
const ROUNDS: u64 = 4_000;

/// A connection. `berlin` may read its words after `plant` has given it up.
#[derive(Debug, Clone, Default)]
struct Wire {
    is_open: bool,
    /// The connection ends at the deposed leader of `berlin`.
    is_misled: bool,
    to_berlin: VecDeque<RemoteRequest>,
    to_plant: VecDeque<LinkEvent>,
}

#[allow(missing_debug_implementations, reason = "a store has no useful debug form")]
pub struct TwoServers {
    plant: Member,
    berlin: Member,
    deposed_plant: Option<Member>,
    deposed_berlin: Option<Member>,
    now: Timestamp,
    wires: BTreeMap<u64, Wire>,
    /// Requests at `berlin`, each with its connection.
    open: BTreeMap<RequestId, u64>,
    sent: Vec<Sent>,
    /// With the sends that were certain then.
    snapshot: Option<(Member, Vec<bool>)>,
    random: u64,
    /// The number of times that each kind of fault may still come.
    crashes: u64,
    purges: u64,
    set_backs: u64,
}

/// Plays the run of this seed, and returns the first fault.
pub fn play(seed: u64) -> Result<(), Violation> {
    TwoServers::new(seed, Member::new).play()
}

/// The same, between two clusters.
pub fn play_clusters(seed: u64) -> Result<(), Violation> {
    TwoServers::new(seed, |id, now| Member::of_cluster(id, now, seed)).play()
}

fn berlin() -> RemoteName {
    RemoteName::new("berlin").expect("it is a name")
}

fn queue(name: &str) -> QueueName {
    QueueName::new(name).expect("it is a name")
}

impl TwoServers {
    fn new(seed: u64, start: impl Fn(u128, Timestamp) -> Member) -> TwoServers {
        let now = Timestamp(1_000_000);
        let (plant, berlin_member) = (start(1, now), start(2, now));
        let mut world = TwoServers {
            plant,
            berlin: berlin_member,
            deposed_plant: None,
            deposed_berlin: None,
            now,
            wires: BTreeMap::new(),
            open: BTreeMap::new(),
            sent: Vec::new(),
            snapshot: None,
            random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5851_f42d_4c95_7f2d,
            crashes: seed % 4,
            purges: seed / 4 % 3,
            set_backs: u64::from(seed % 5 == 4),
        };
        let add = RemoteRequest::Add { name: berlin(), address: String::new() };
        world.plant.send_request(now, ConnectionId(1), Request::Remote(add));
        while world.plant.commit(now) {}
        if !seed.is_multiple_of(3) {
            world.create_queue();
        }
        world
    }

    fn play(mut self) -> Result<(), Violation> {
        for _ in 0..STEPS {
            self.step();
            self.change_leaders()?;
            self.check_in_flight()?;
        }
        self.plant_learns();
        self.berlin_learns()?;
        self.settle()?;
        self.check_final_state()?;
        self.check_first_sender()?;
        self.check_followers()
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % below
    }

    fn create_queue(&mut self) {
        let settings = SettingsInForce::default().into();
        self.berlin.queues(self.now, leader::Request::CreateQueue { name: queue("shipments"), settings });
    }

    /// Disables or enables sends to the queue, or gives it a small quota.
    fn set_queue(&mut self, name: &str, value: &str) {
        let changes = Settings::new().set(name, value).expect("it is a setting");
        self.berlin.queues(self.now, leader::Request::SetQueue { name: queue("shipments"), changes });
    }

    fn step(&mut self) {
        match self.draw(40) {
            0..=3 => self.send(1),
            4 => self.send(3),
            5..=12 => drop(self.plant.commit(self.now)),
            13..=20 => drop(self.berlin.commit(self.now)),
            21..=26 => self.read_at_berlin(),
            27..=31 => self.read_at_plant(),
            32 => self.lose_wire(),
            33 | 34 => self.pass(60),
            35 if self.crashes > 0 => {
                self.crashes -= 1;
                self.crash();
            }
            36 if self.purges > 0 => {
                self.purges -= 1;
                let purge = leader::Request::Purge { name: queue("shipments@berlin"), to_dead_letter: true };
                self.plant.queues(self.now, purge);
            }
            37 if self.set_backs > 0 => self.set_back(),
            38 => self.create_queue(),
            39 => match self.draw(3) {
                0 => self.set_queue("closed", "sends"),
                1 => self.set_queue("closed", "none"),
                _ => self.set_queue("quota-messages", "5"),
            },
            _ => {}
        }
        self.carry_orders();
        self.carry_answers();
    }

    /// One transaction with so many messages. A single one may have little time.
    fn send(&mut self, count: u64) {
        if self.sent.len() >= 40 {
            return;
        }
        let first = self.sent.iter().map(|sent| sent.count).sum();
        let expires = count == 1 && self.draw(4) == 0;
        let message = |number: u64| {
            let time_to_be_received = expires.then_some(Duration::from_millis(100));
            let properties = Properties { time_to_be_received, ..Properties::default() };
            let body = NewBody::Inline(Bytes::from(number.to_be_bytes().to_vec()));
            NewMessage {
                queue: queue("shipments@berlin"),
                properties,
                body,
                deliver: None,
                order_key: None,
                options: None,
            }
        };
        let messages: Vec<_> = (first..first + count).map(message).collect();
        let now = self.now;
        let request = if count == 1 {
            self.plant.queues(now, leader::Request::Send { xid: None, producer: None, messages })
        } else {
            let gtrid = Gtrid::new(first.to_be_bytes().to_vec()).expect("8 bytes");
            let xid = Xid { format_id: 9, gtrid, bqual: Bqual::new(vec![1]).expect("one byte") };
            self.plant.queues(now, leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) });
            self.plant.queues(now, leader::Request::Send { xid: Some(xid.clone()), producer: None, messages });
            self.plant.queues(now, leader::Request::End { xid: xid.clone() });
            self.plant.queues(now, leader::Request::Commit { xid, one_phase: true })
        };
        self.sent.push(Sent {
            first,
            count,
            request: Some(request),
            is_certain: false,
            is_undone: false,
            was_there: false,
        });
    }

    fn pass(&mut self, milliseconds: u64) {
        self.now = Timestamp(self.now.0 + milliseconds);
        self.plant.step(self.now, Event::Tick);
        self.berlin.step(self.now, Event::Tick);
        for deposed in self.deposed_plant.iter_mut().chain(&mut self.deposed_berlin) {
            deposed.step(self.now, Event::Tick);
        }
    }

    fn crash(&mut self) {
        let (more, kept, flushes) = (self.draw(3) as usize, self.draw(20) as usize, self.draw(2) == 0);
        let is_plant = self.draw(2) == 0;
        let member = if is_plant { &mut self.plant } else { &mut self.berlin };
        if flushes {
            member.flush();
        }
        member.crash(self.now, more, kept);
        if is_plant {
            self.forget_requests();
            self.wires.values_mut().for_each(|wire| wire.is_open = false);
        } else {
            self.open.clear();
            self.wires.values_mut().for_each(|wire| wire.to_berlin.clear());
            self.lose_all();
        }
    }

    /// Forgets the unanswered sends, whose results will never be known.
    fn forget_requests(&mut self) {
        self.sent.iter_mut().for_each(|sent| sent.request = None);
    }

    fn lose_all(&mut self) {
        let open: Vec<u64> = self.wires.iter().filter(|(_, wire)| wire.is_open).map(|(link, _)| *link).collect();
        open.into_iter().for_each(|link| self.lose(link));
    }

    fn lose_wire(&mut self) {
        if let Some(link) = self.pick(|wire| wire.is_open) {
            self.lose(link);
        }
    }

    fn lose(&mut self, link: u64) {
        if let Some(wire) = self.wires.get_mut(&link) {
            wire.is_open = false;
        }
        self.say(link, LinkEvent::Lost { problem: "lost".to_owned() });
    }

    fn say(&mut self, link: u64, word: LinkEvent) {
        // Each leader ignores the links of the other.
        if let Some(deposed) = &mut self.deposed_plant {
            deposed.step(self.now, Event::Remote { remote: berlin(), link, word: word.clone() });
        }
        self.plant.step(self.now, Event::Remote { remote: berlin(), link, word });
    }

    /// Keeps a state of `plant`, or sets it back to the one that was kept.
    fn set_back(&mut self) {
        self.plant_learns();
        let Some((earlier, certain)) = self.snapshot.take() else {
            let certain = self.sent.iter().map(|sent| sent.is_certain).collect();
            self.snapshot = Some((self.plant.clone(), certain));
            return;
        };
        self.set_backs -= 1;
        // Messages that ended here since then are back, but `berlin` may have passed over their places.
        let ended: Vec<u64> = self.plant.messages("dead-letter").iter().map(checks::number).collect();
        self.plant.set_back(self.now, &earlier);
        self.forget_requests();
        for (at, sent) in self.sent.iter_mut().enumerate() {
            let has_ended = ended.iter().any(|at| (sent.first..sent.first + sent.count).contains(at));
            sent.was_there = true;
            sent.is_undone |= has_ended || !certain.get(at).copied().unwrap_or_default();
        }
        self.wires.values_mut().for_each(|wire| wire.is_open = false);
    }

    fn pick(&mut self, is_it: impl Fn(&Wire) -> bool) -> Option<u64> {
        let found: Vec<u64> = self.wires.iter().filter(|(_, wire)| is_it(wire)).map(|(link, _)| *link).collect();
        let at = if found.is_empty() { return None } else { self.draw(found.len() as u64) };
        found.get(at as usize).copied()
    }

    /// `berlin` reads the next words of any connection, also of one that `plant` has given up.
    fn read_at_berlin(&mut self) {
        let Some(link) = self.pick(|wire| !wire.to_berlin.is_empty()) else { return };
        let req = self.wires.get_mut(&link).and_then(|wire| wire.to_berlin.pop_front());
        if let Some(req) = req {
            let deposed = self.deposed_berlin.as_mut().filter(|_| self.wires[&link].is_misled);
            let request = deposed.unwrap_or(&mut self.berlin).send_request(
                self.now,
                ConnectionId(1_000 + link),
                Request::Remote(req),
            );
            self.open.insert(request, link);
        }
    }

    fn read_at_plant(&mut self) {
        let Some(link) = self.pick(|wire| wire.is_open && !wire.to_plant.is_empty()) else { return };
        let word = self.wires.get_mut(&link).and_then(|wire| wire.to_plant.pop_front());
        word.into_iter().for_each(|word| self.say(link, word));
    }

    fn carry_orders(&mut self) {
        let of_deposed = self.deposed_plant.as_mut().map(|deposed| std::mem::take(&mut deposed.orders));
        for (link, order) in std::mem::take(&mut self.plant.orders).into_iter().chain(of_deposed.unwrap_or_default()) {
            let is_misled = self.deposed_berlin.is_some() && self.draw(2) == 0;
            let wire = self.wires.entry(link).or_default();
            match order {
                LinkAction::Connect { .. } => {
                    (wire.is_open, wire.is_misled) = (true, is_misled);
                    wire.to_plant.push_back(LinkEvent::Met { manager: Uuid::from_u128(2) });
                }
                LinkAction::Attach { coordinator_identity, approach } => {
                    wire.to_berlin.push_back(RemoteRequest::Attach { coordinator_identity, approach });
                }
                LinkAction::Deliver(outbound) => {
                    wire.to_berlin.push_back(RemoteRequest::TakeIn(Box::new(incoming(*outbound))));
                }
                LinkAction::Leave => wire.is_open = false,
            }
        }
    }

    fn carry_answers(&mut self) {
        for (request, response) in std::mem::take(&mut self.berlin.responses) {
            let Some(wire) = self.open.remove(&request).and_then(|link| self.wires.get_mut(&link)) else { continue };
            wire.to_plant.push_back(match response {
                Ok(Response::Attached(attached)) => LinkEvent::Attached(attached),
                Ok(Response::Queue(leader::Response::Taken(taken))) => {
                    let Taken { arrived, waits } = *taken;
                    let (through, refused, gap) = (arrived.through, arrived.refused, arrived.gap);
                    LinkEvent::Answered { through, refused, gap, waits }
                }
                Ok(other) => unreachable!("no remote asks for {other:?}"),
                Err(refusal) => LinkEvent::Lost { problem: refusal.to_string() },
            });
        }
        for sent in &mut self.sent {
            let response = sent.request.and_then(|request| self.plant.answer(request));
            sent.is_certain |= matches!(response, Some(Ok(_)));
        }
    }

    /// The faults have stopped. An operator adopts what is stopped, and everything has to arrive.
    fn settle(&mut self) -> Result<(), Violation> {
        self.create_queue();
        self.carry_answers();
        while self.berlin.commit(self.now) {}
        self.set_queue("closed", "none");
        self.set_queue("quota-messages", "none");
        for _ in 0..ROUNDS {
            self.carry_orders();
            self.carry_answers();
            self.read_at_berlin();
            self.read_at_plant();
            let is_busy = self.plant.commit(self.now) | self.berlin.commit(self.now);
            let words = |wire: &Wire| wire.to_berlin.len() + if wire.is_open { wire.to_plant.len() } else { 0 };
            if is_busy || self.wires.values().map(words).sum::<usize>() > 0 || !self.plant.orders.is_empty() {
                continue;
            }
            if self.plant.messages("shipments@berlin").is_empty() {
                return Ok(());
            }
            if self.is_stopped() {
                let adopt = RemoteRequest::Adopt { name: berlin() };
                self.plant.send_request(self.now, ConnectionId(1), Request::Remote(adopt));
            }
            self.pass(40);
        }
        Err(self.stuck())
    }

    fn is_stopped(&mut self) -> bool {
        let request = self.plant.send_request(self.now, ConnectionId(1), Request::Remote(RemoteRequest::List));
        while self.plant.commit(self.now) {}
        format!("{:?}", self.plant.answer(request)).contains("Stopped")
    }
}

fn incoming(outbound: handfast_state_machine::Outbound) -> Incoming {
    let message = |message: handfast_state_machine::OutboundMessage| {
        let Body::Inline(bytes) = message.body else { unreachable!("all bodies are small here") };
        let (id, properties, age) = (message.id, message.properties, message.age);
        IncomingMessage {
            id,
            properties,
            body: NewBody::Inline(bytes),
            age,
            deliver_in: message.deliver_in,
            order_key: message.order_key,
            options: message.options,
            class: message.class,
            since_commit: message.since_commit,
            too_large: 0,
        }
    };
    let bundle = |bundle: handfast_state_machine::OutboundBundle| IncomingBundle {
        first: bundle.first,
        last: bundle.last,
        messages: bundle.messages.into_iter().map(message).collect(),
    };
    Incoming {
        knows_full_refusal: true,
        source: outbound.source,
        queue: outbound.queue,
        priority_level: outbound.priority_level,
        leadership: outbound.leadership,
        follows: outbound.follows,
        written: outbound.written,
        bundles: outbound.bundles.into_iter().map(bundle).collect(),
    }
}
