//! Simulates `max-rate` and `max-active` (Q39) with every kind of receive, over pauses, prepared transactions, crashes
//! and changes of the leader. No delivery exceeds the rate (A63) or the number of transactions (A64), and no receive
//! waits without a reason (A61).

mod model;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use handfast_coordinator as coordinator;
use handfast_protocol::{Bqual, ConnectionId, GlobalId, Gtrid, Properties, RequestId, Settings, Timestamp, Xid};
use handfast_queue::SettingsInForce;
use handfast_queue::leader::{self, Batch, NewMessage};
use handfast_state_machine::{Event, Request, Response, local_branch};
use handfast_test_requests::receive_request;
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::features::message;
use crate::member::Member;
use crate::names::orders;
use crate::outages::require;
use model::{Label, Model, Receive};

const STEPS: usize = 300;
const TRANSACTIONS_MAX: usize = 5;
const LABELS: [Label; 4] = [Some("a"), Some("b"), Some("c"), None];
const CONNECTION: ConnectionId = ConnectionId(2);

/// The priority level of all messages.
const LEVEL: u8 = 4;

/// Longer than any run.
const TIMEOUT: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transaction {
    Local(GlobalId),
    Xa,
    Prepared,
}

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    model: Model,
    transactions: BTreeMap<Xid, Transaction>,
    receives: BTreeMap<RequestId, Receive>,
    sent: u64,
    begun: u64,
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn call(&mut self, request: Request) -> Response {
        self.server.call(self.now, CONNECTION, request).expect("only a receive waits").expect("the request is valid")
    }

    fn call_queue(&mut self, request: leader::Request) {
        self.call(Request::Queue(request));
    }

    fn set(&mut self, name: &str, value: &str) {
        let changes = Settings::new().set(name, value).expect("it is a setting");
        self.call_queue(leader::Request::SetQueue { name: orders(), changes });
    }

    fn set_paused(&mut self, is_paused: bool) {
        self.model.is_paused = is_paused;
        self.set("closed", if is_paused { "receives" } else { "none" });
    }

    fn send(&mut self) {
        let label = LABELS[self.below(LABELS.len())];
        self.model.messages.insert(self.sent, label);
        self.sent += 1;
        let properties = Properties { label: label.unwrap_or_default().to_owned(), ..Properties::default() };
        let order_key = label.filter(|_| self.model.is_keyed).map(str::to_owned);
        let messages = vec![NewMessage { properties, order_key, ..message(orders()) }];
        self.call_queue(leader::Request::Send { xid: None, producer: None, messages });
    }

    fn begin(&mut self) {
        if self.random.coin() {
            let begun = self.call(Request::Coordinator(coordinator::Request::Begin { timeout: TIMEOUT }));
            let Response::Coordinator(coordinator::Response::Begun { id, .. }) = begun else { panic!("{begun:?}") };
            self.transactions.insert(local_branch(id), Transaction::Local(id));
        } else {
            self.begun += 1;
            let gtrid = Gtrid::new(self.begun.to_be_bytes().to_vec()).expect("it is short");
            let xid = Xid { format_id: 1, gtrid, bqual: Bqual::new("queues").expect("it is short") };
            self.transactions.insert(xid.clone(), Transaction::Xa);
            self.call_queue(leader::Request::Start { xid, timeout: TIMEOUT });
        }
    }

    fn receive(&mut self, xid: Xid, transaction: Transaction) {
        let (queue, wait) = (orders(), Duration::from_millis([0, 300, 60_000][self.below(3)]));
        let mut batch = Batch::of(1 + self.below(3));
        let mut receive = Receive { xid: Some(xid.clone()), ..Receive::default() };
        let request = match (self.below(12), transaction) {
            (0, _) => {
                receive.xid = None;
                Request::Queue(receive_request(None, queue, wait))
            }
            (1, _) if self.receives.values().all(|other| other.xid != receive.xid) => {
                receive.is_by_position = true;
                let which = self.below(4);
                let sequence = self.model.messages.keys().nth(which).copied().unwrap_or_default();
                Request::Queue(leader::Request::ReceiveAt { xid, queue, place: (LEVEL, sequence) })
            }
            (2, Transaction::Local(after)) => {
                Request::BeginAhead { after, transactions: 2, timeout: TIMEOUT, queue, batch, hold: false }
            }
            (..5, _) => Request::Queue(receive_request(Some(xid), queue, wait)),
            _ => {
                receive.only = LABELS[self.below(LABELS.len())];
                if self.model.is_keyed {
                    batch.order_key = receive.only.map(Bytes::from);
                } else if let Some(label) = receive.only {
                    batch.selector = Some(format!("JMSType = '{label}'").parse().expect("it is a selector"));
                }
                Request::Queue(leader::Request::ReceiveMany { xid, queue, wait, batch })
            }
        };
        self.receives.insert(self.server.send_request(self.now, CONNECTION, request), receive);
    }

    /// Leaves the prepare in flight, so that a crash may or may not keep it.
    fn prepare(&mut self, xid: Xid) {
        self.call_queue(leader::Request::End { xid: xid.clone() });
        self.transactions.insert(xid.clone(), Transaction::Prepared);
        self.server.send_request(self.now, CONNECTION, Request::Queue(leader::Request::Prepare { xid }));
    }

    fn finish(&mut self, xid: Xid, transaction: Transaction) {
        let (commits, one_phase) = (self.random.coin(), transaction == Transaction::Xa);
        self.transactions.remove(&xid);
        self.model.end(&xid, commits);
        if one_phase {
            self.call_queue(leader::Request::End { xid: xid.clone() });
        }
        self.call(match transaction {
            Transaction::Local(id) if commits => {
                Request::Coordinator(coordinator::Request::Commit { id, votes: Default::default() })
            }
            Transaction::Local(id) => Request::Rollback { id, blame: None },
            _ if commits => Request::Queue(leader::Request::Commit { xid, one_phase }),
            _ => Request::Queue(leader::Request::Rollback { xid, blame: None }),
        });
    }

    fn crash(&mut self) {
        let (more, kept) = (self.below(2), self.below(20));
        self.server.crash(self.now, more, kept);
        while self.server.commit(self.now) {}
        let prepared: Vec<Xid> = self.server.node.state().queue.branches().cloned().collect();
        self.transactions.retain(|xid, _| prepared.contains(xid));
        self.model.fail_over(&prepared);
        self.receives.clear();
    }

    /// Lets the server become idle, and checks its deliveries and the receives that still wait.
    fn check(&mut self) -> Result<(), Violation> {
        while self.server.commit(self.now) {}
        while self.server.node.next_tick().is_some_and(|next| next <= self.now) {
            self.server.step(self.now, Event::Tick);
            while self.server.commit(self.now) {}
        }
        let mut deliveries = Vec::new();
        for (request, response) in std::mem::take(&mut self.server.responses) {
            let Some(receive) = self.receives.remove(&request) else { continue };
            let received = match response {
                Ok(Response::Queue(leader::Response::Received(one))) => vec![*one],
                Ok(Response::Queue(leader::Response::ReceivedMany(many))) => many,
                Ok(Response::BegunAhead(begun)) => {
                    require(begun.is_empty(), "A64", || format!("{receive:?} has received ahead"))?;
                    continue;
                }
                _ => continue,
            };
            deliveries.extend(received.iter().map(|received| (received.key.sequence, receive.clone())));
        }
        // In a cluster, some responses wait for a barrier while later ones pass them.
        deliveries.sort_by_key(|(sequence, _)| *sequence);
        deliveries.iter().try_for_each(|(sequence, receive)| self.model.deliver(self.now, receive, *sequence))?;
        self.receives.values().try_for_each(|receive| self.model.check_wait(self.now, receive))
    }

    fn step(&mut self) -> Result<(), Violation> {
        let which = self.below(TRANSACTIONS_MAX);
        let Some((xid, transaction)) = self.transactions.iter().nth(which).map(|(xid, it)| (xid.clone(), *it)) else {
            self.begin();
            return self.check();
        };
        match self.below(60) {
            0..10 => self.send(),
            10..32 if transaction != Transaction::Prepared => self.receive(xid, transaction),
            32..38 if transaction == Transaction::Xa && self.model.holds(&xid) => {
                self.prepare(xid);
                if self.random.coin() {
                    self.crash();
                }
            }
            32..41 => self.finish(xid, transaction),
            41 => self.crash(),
            42 => self.set_paused(true),
            43.. if self.model.is_paused => self.set_paused(false),
            _ => {
                // A timer fires on time, or late by more or less than the rate's tolerance.
                let (span, late) = (self.below(400), [0, 0, 10, 50][self.below(4)]);
                let until = self.now.after(Duration::from_millis(span as u64));
                let next = self.server.node.next_tick().map_or(until, |next| next.clamp(self.now, until));
                self.now = next.after(Duration::from_millis(late));
            }
        }
        self.check()
    }
}

/// Twelve consecutive seeds cover a server and a cluster, keys and selectors, and each limit alone and both together.
pub fn run(seed: u64) -> Result<(), Violation> {
    let now = Timestamp(1_000);
    let mut world = World {
        server: if seed % 2 == 1 { Member::of_cluster(1, now, seed) } else { Member::new(1, now) },
        now,
        random: SplitMix64::new(seed),
        model: Model::default(),
        transactions: BTreeMap::new(),
        receives: BTreeMap::new(),
        sent: 0,
        begun: 0,
    };
    world.call_queue(leader::Request::CreateQueue { name: orders(), settings: SettingsInForce::default().into() });
    // In a default queue, a receive may also wait for a message in doubt (Q31).
    world.set("order", "key");
    world.model.is_keyed = seed % 4 >= 2;
    if seed % 3 != 1 {
        let rate = [2, 5, 100][world.below(3)];
        world.model.per_second = Some(rate);
        world.set("max-rate", &format!("{rate}/s"));
    }
    if seed % 3 != 2 {
        let max = 1 + world.below(2);
        world.model.max_active = Some(max);
        world.set("max-active", &max.to_string());
    }
    (0..STEPS).try_for_each(|_| world.step())?;
    let (left, expected) = (world.server.messages("orders").len(), world.model.messages.len());
    require(left == expected, "A23", || format!("{left} messages are left instead of {expected}"))?;
    let invariants = world.server.node.check_invariants();
    require(invariants.is_ok(), "A17", || format!("{invariants:?}"))
}
