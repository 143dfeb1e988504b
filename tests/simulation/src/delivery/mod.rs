//! Simulates forwarding from the queue manager `plant` to the queue manager `berlin`. Connections break with data in
//! flight, both servers crash, messages expire or are purged, the destination queue is created late or applies
//! backpressure, and `plant` is restored from a snapshot. Where both are clusters, their leaders are also deposed.
//!
//! `berlin` has no address for `plant`, which fetches its acknowledgments and dead letters. Each message is a number,
//! assigned in commit order.

mod checks;
mod deposed;
mod first_sender;
mod impostor;
mod way_back;
mod wire;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{Bqual, ConnectionId, Gtrid, Properties, QueueName, RemoteName, RequestId};
use handfast_protocol::{Settings, SettingsInForce, Timestamp, Xid};
use handfast_queue::leader::{self, NewBody, NewMessage};
use handfast_state_machine::{Event, RemoteRequest, Request};

use crate::member::Member;
use checks::Sent;
pub use checks::Violation;
use way_back::WayBack;
use wire::Wire;

/// Steps of a run before its faults stop.
const STEPS: u64 = 400;
/// After that, everything has to arrive within so many rounds.
const ROUNDS: u64 = 4_000;

#[allow(missing_debug_implementations, reason = "a store has no useful debug form")]
pub struct TwoServers {
    plant: Member,
    berlin: Member,
    deposed_plant: Option<Member>,
    deposed_berlin: Option<Member>,
    now: Timestamp,
    wires: BTreeMap<u64, Wire>,
    /// Requests at `berlin`, each with its connection and whether it is a fetch.
    open: BTreeMap<RequestId, (u64, bool)>,
    sent: Vec<Sent>,
    /// With the sends that were certain then.
    snapshot: Option<(Member, Vec<bool>)>,
    random: u64,
    /// The number of times that each kind of fault may still come.
    crashes: u64,
    purges: u64,
    set_backs: u64,
    /// `None` in a run where `plant` is set back, which loses and repeats acknowledgments.
    way_back: Option<WayBack>,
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

fn journal() -> Settings {
    Settings::new().set("journal", "1d").expect("it is a setting")
}

fn message(name: &str, number: u64) -> NewMessage {
    let (properties, body) = (Properties::default(), NewBody::Inline(Bytes::from(number.to_be_bytes().to_vec())));
    NewMessage {
        queue: queue(name),
        properties,
        body,
        deliver: None,
        order_key: None,
        options: None,
        may_reply: false,
        signature: Default::default(),
    }
}

fn xid(number: u64) -> Xid {
    let gtrid = Gtrid::new(number.to_be_bytes().to_vec()).expect("8 bytes");
    Xid { format_id: 9, gtrid, bqual: Bqual::new(vec![1]).expect("one byte") }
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
            way_back: None,
        };
        let add = RemoteRequest::Add { name: berlin(), address: "berlin".to_owned(), user: None };
        world.plant.send_request(now, ConnectionId(1), Request::Remote(add));
        while world.plant.commit(now) {}
        if world.set_backs == 0 {
            world.begin_way_back();
        }
        if !seed.is_multiple_of(3) {
            world.create_queue();
        }
        world
    }

    fn play(mut self) -> Result<(), Violation> {
        for step in 0..STEPS {
            self.step();
            self.change_leaders()?;
            self.check_in_flight()?;
            if step.is_multiple_of(16) {
                self.check_no_early_acknowledgment()?;
            }
        }
        self.plant_learns();
        self.berlin_learns()?;
        let settled = self.settle();
        self.check_no_early_acknowledgment()?;
        settled?;
        self.check_final_state()?;
        self.check_way_back()?;
        self.check_impostors()?;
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
        let settings = SettingsInForce::default().changed(&journal()).expect("it is a setting").into();
        self.berlin.queues(self.now, leader::Request::CreateQueue { name: queue("shipments"), settings });
    }

    /// Disables or enables sends to the queue, or gives it a small quota.
    fn set_queue(&mut self, name: &str, value: &str) {
        let changes = Settings::new().set(name, value).expect("it is a setting");
        self.berlin.queues(self.now, leader::Request::SetQueue { name: queue("shipments"), changes });
    }

    fn step(&mut self) {
        match self.draw(44) {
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
            40 | 41 => self.consume(),
            42 => self.disturb_way_back(),
            43 => self.hang_up(),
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
        let mut messages: Vec<_> = (first..first + count).map(|number| message("shipments@berlin", number)).collect();
        messages[0].properties.time_to_be_received = expires.then_some(Duration::from_millis(100));
        self.add_options(&mut messages, first);
        let now = self.now;
        let request = if count == 1 {
            self.plant.queues(now, leader::Request::Send { xid: None, producer: None, messages })
        } else {
            let xid = xid(first);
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
            // A deposed leader may still answer a fetch.
            self.open.retain(|_, (_, is_fetch)| *is_fetch);
            self.wires.values_mut().for_each(|wire| wire.to_berlin.clear());
            self.lose_all();
        }
    }

    /// Forgets the unanswered sends, whose results will never be known.
    fn forget_requests(&mut self) {
        self.sent.iter_mut().for_each(|sent| sent.request = None);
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
            if is_busy || self.wires.values().any(Wire::is_busy) || !self.plant.orders.is_empty() {
                continue;
            }
            if [&self.plant, &self.berlin].into_iter().all(has_forwarded_all) {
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

fn has_forwarded_all(member: &Member) -> bool {
    let state = &member.node.state().queue;
    state.outgoing_queues().all(|(id, _)| state.queue(id).is_none_or(|record| record.messages == 0))
}
