//! Model test of keys: random sends with priorities, batches, receives by key, selector and position, failures, returns
//! of dead letters, purges and crashes, also over the upgrade to level 33. At every response, no other branch may hold
//! the key, and the branch must hold its earlier messages that the receive accepts (Q16, Q17, Q32, Q70 to Q72). After
//! every step, no receive may be waiting while it could have a message (Q18), except one in order (Q31). At the end,
//! the queue must drain.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use handfast_protocol::{
    Caller, ConnectionId, MessageId, Order, Priority, Properties, QueueName, RequestId, Selector, Settings, Xid,
};
use handfast_queue::leader::{
    Action, Batch, Deliver, Event, Manager, NewMessage, Proposal, Received, Request, Response, Sizes,
};
use handfast_queue::limits::{CACHED_FOLLOWERS_MAX, CACHED_KEYS_MAX, ORDER_LEVEL};
use handfast_queue::{Blame, Command, Done, MessageKey, QueueId, Refused, SettingsInForce, StoredMessage, Work};
use handfast_store::Overlay;
use proptest::prelude::*;

use super::world::new_message;
use crate::leader::script::xid;
use crate::leader::world::{MANAGER_ID, World};
use crate::watched::Watched;

#[derive(Debug, Clone)]
enum Op {
    Send { key: Option<u8>, priority: u8, is_red: bool, lives: Option<u64>, after: Option<u64> },
    Receive { branch: usize, max: usize, choice: Choice, waits: bool },
    ReceiveAt { branch: usize, index: usize },
    ReturnLetter(usize),
    Prepare(usize),
    Commit(usize),
    Rollback(usize, Option<Blame>),
    Purge,
    Apply(usize),
    Pass(u64),
    Crash,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Choice {
    Any,
    Key(u8),
    Red,
}

fn red() -> Selector {
    Selector::new("JMSCorrelationID LIKE 'r%'").unwrap()
}

const BRANCHES: usize = 3;

fn send() -> impl Strategy<Value = Op> {
    let time = || prop::option::weighted(0.15, prop_oneof![Just(100u64), Just(700)]);
    (prop::option::weighted(0.85, 0..4u8), prop_oneof![3 => Just(3u8), 1 => 2..6u8], any::<bool>(), time(), time())
        .prop_map(|(key, priority, is_red, lives, after)| {
            // Messages that are due together then show their order by their positions.
            Op::Send { key, priority: if after.is_some() { 3 } else { priority }, is_red, lives, after }
        })
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let branch = || 0..BRANCHES;
    let choice = prop_oneof![3 => Just(Choice::Any), 1 => (0..4u8).prop_map(Choice::Key), 2 => Just(Choice::Red)];
    let blame = prop::option::of(prop_oneof![
        Just(Blame::Message { error: "broken".into() }),
        Just(Blame::Reject { error: "unusable".into() }),
        Just(Blame::Vanished),
        Just(Blame::Postponed { delay: Duration::from_millis(300) }),
    ]);
    let op = prop_oneof![
        12 => send(),
        10 => (branch(), 1..5usize, choice, any::<bool>())
            .prop_map(|(branch, max, choice, waits)| Op::Receive { branch, max, choice, waits }),
        1 => (branch(), 0..8usize).prop_map(|(branch, index)| Op::ReceiveAt { branch, index }),
        2 => (0..3usize).prop_map(Op::ReturnLetter),
        2 => branch().prop_map(Op::Prepare),
        3 => branch().prop_map(Op::Commit),
        4 => (branch(), blame).prop_map(|(branch, blame)| Op::Rollback(branch, blame)),
        1 => Just(Op::Purge),
        10 => (1..6usize).prop_map(Op::Apply),
        4 => prop_oneof![Just(1u64), Just(100), Just(700)].prop_map(Op::Pass),
        1 => Just(Op::Crash),
    ];
    prop::collection::vec(op, 1..150)
}

struct Oracle {
    world: World,
    queue: QueueId,
    cached_keys: usize,
    requests: u64,
    /// The current transaction of each worker. A worker takes a new xid when its branch has ended.
    xids: [Xid; BRANCHES],
    /// The receives without a response, each with its branch.
    waiting: BTreeMap<u64, (Xid, Choice)>,
    /// The order in which the messages first appeared in the queue.
    arrivals: BTreeMap<MessageId, usize>,
    /// The branch to which each message was last dispatched.
    held: BTreeMap<MessageKey, Xid>,
    /// A selector passes the messages that a purge is removing.
    is_purging: bool,
}

fn orders() -> QueueName {
    QueueName::new("orders").unwrap()
}

impl Oracle {
    fn new(order: Order, level: u16, cached_keys: usize) -> Oracle {
        let mut world = World::new();
        world.state.set_level(level);
        let settings = SettingsInForce::allowing(3, 3).changed(&Settings::new().order(order)).unwrap();
        let create = Command::CreateQueue { name: orders(), settings: Arc::new(settings), principal: String::new() };
        world.apply_command(create).unwrap();
        let queue = world.state.queue_named(&orders()).unwrap().id;
        let xids = ["a", "b", "c"].map(xid);
        let mut oracle = Oracle {
            world,
            queue,
            cached_keys,
            requests: 0,
            xids,
            waiting: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            held: BTreeMap::new(),
            is_purging: false,
        };
        oracle.crash();
        oracle
    }

    /// The new leader has a tiny window, so that it often overflows and is refilled.
    fn crash(&mut self) {
        self.waiting.clear();
        self.world.crash();
        self.world.state.limit_cached_keys(self.cached_keys);
        self.world.manager = Manager::new(
            &self.world.state,
            MANAGER_ID,
            self.world.epoch,
            Sizes { ready_keys_max: 2, ..Sizes::default() },
        );
    }

    fn run(&mut self, op: Op) {
        self.is_purging = matches!(op, Op::Purge) || self.is_purging && self.world.in_flight() > 0;
        match op {
            Op::Send { key, priority, is_red, lives, after } => {
                let message = NewMessage {
                    properties: Properties {
                        time_to_be_received: lives.map(Duration::from_millis),
                        priority: Priority::new(priority).unwrap(),
                        correlation_id: if is_red { "red" } else { "green" }.into(),
                        ..Properties::default()
                    },
                    deliver: after.map(|after| Deliver::After(Duration::from_millis(after))),
                    order_key: key.map(|key| key.to_string()),
                    ..new_message(orders(), "body")
                };
                self.request(Request::Send { xid: None, producer: None, messages: vec![message] });
            }
            Op::Receive { branch, max, choice, waits } => {
                let (xid, wait) = (self.begin(branch), Duration::from_secs(if waits { 600 } else { 0 }));
                self.waiting.insert(self.requests + 1, (xid.clone(), choice));
                let order_key = if let Choice::Key(key) = choice { Some(key.to_string().into()) } else { None };
                let batch = Batch { order_key, selector: (choice == Choice::Red).then(red), ..Batch::of(max) };
                self.request(Request::ReceiveMany { xid, queue: orders(), wait, batch });
            }
            Op::ReceiveAt { branch, index } => self.receive_at(branch, index),
            Op::ReturnLetter(index) => {
                let letters = self.messages_in(QueueId::DEAD_LETTER);
                let ids = Vec::from_iter(letters.get(index).map(|(_, letter)| letter.id));
                self.request(Request::ReturnDeadLetters { ids, to: None });
            }
            Op::Prepare(branch) => {
                self.request(Request::End { xid: self.xids[branch].clone() });
                self.request(Request::Prepare { xid: self.xids[branch].clone() });
            }
            Op::Commit(branch) => {
                let xid = self.xids[branch].clone();
                self.request(Request::End { xid: xid.clone() });
                self.request(Request::Commit { one_phase: !self.world.state.is_prepared(&xid), xid });
            }
            Op::Rollback(branch, blame) => self.request(Request::Rollback { xid: self.xids[branch].clone(), blame }),
            Op::Purge => self.request(Request::Purge { name: orders(), to_dead_letter: false, within: None }),
            Op::Apply(count) => {
                let results: Vec<_> = std::iter::from_fn(|| self.apply()).take(count).collect();
                self.world.manager.falls_behind();
                results.into_iter().for_each(|(proposal, result)| self.step(Event::Applied { proposal, result }));
                let actions = self.world.catch_up();
                self.observe(actions);
            }
            Op::Pass(millis) => self.world.now.0 += millis,
            Op::Crash => self.crash(),
        }
        if self.world.manager.next_tick().is_some_and(|at| at <= self.world.now) {
            self.step(Event::Tick);
        }
        self.nobody_waits_in_vain();
    }

    fn apply(&mut self) -> Option<(Proposal, Result<Done, Refused>)> {
        let applied = self.world.apply()?;
        for (_, message) in self.messages() {
            let number = self.arrivals.len();
            self.arrivals.entry(message.id).or_insert(number);
        }
        Some(applied)
    }

    fn begin(&mut self, branch: usize) -> Xid {
        if !self.is_open(&self.xids[branch]) {
            self.xids[branch] = xid(&format!("t{}", self.requests));
            self.request(Request::Start { xid: self.xids[branch].clone(), timeout: Duration::from_secs(3600) });
        }
        self.xids[branch].clone()
    }

    fn receive_at(&mut self, branch: usize, index: usize) {
        let Some((place, message)) = self.messages().into_iter().nth(index) else { return };
        let xid = self.begin(branch);
        let request =
            Request::ReceiveAt { xid: xid.clone(), queue: orders(), place: (place.priority_level, place.sequence) };
        let actions =
            self.world.step(Event::Request { caller: Caller::administrator(RequestId(0), ConnectionId(1)), request });
        if actions.iter().any(|it| matches!(it, Action::Response { response: Ok(Response::Received(_)), .. })) {
            assert!(!self.is_held_by_other(&self.messages(), &message, &xid), "{xid} got {message:?}");
            self.held.insert(place, xid);
        }
        self.observe(actions);
    }

    fn is_open(&self, xid: &Xid) -> bool {
        self.world.manager.user_of(xid).is_some() || self.world.state.is_prepared(xid)
    }

    fn holder(&self, place: &MessageKey) -> Option<&Xid> {
        self.held.get(place).filter(|xid| self.is_open(xid))
    }

    fn request(&mut self, request: Request) {
        self.requests += 1;
        self.step(Event::Request { caller: Caller::administrator(RequestId(self.requests), ConnectionId(1)), request });
    }

    fn step(&mut self, event: Event) {
        let actions = self.world.step(event);
        self.observe(actions);
    }

    fn observe(&mut self, actions: Vec<Action>) {
        for action in actions {
            if let Action::Response { request, response } = action
                && let Some((xid, choice)) = self.waiting.remove(&request.0)
                && let Ok(Response::ReceivedMany(batch)) = response
            {
                let has_failed = |received: &Received| received.message.attempts + received.message.abandoned > 0;
                assert!(batch.len() == 1 || !batch.iter().any(has_failed), "{batch:?} has a failed message (Q30)");
                for received in batch {
                    let is_next = self.available(&xid, choice).contains(&received.key);
                    assert!(is_next || self.is_purging && choice == Choice::Red, "{xid} got {received:?}");
                    self.held.insert(received.key, xid.clone());
                }
            }
        }
    }

    fn messages(&self) -> Vec<(MessageKey, StoredMessage)> {
        self.messages_in(self.queue)
    }

    fn messages_in(&self, queue: QueueId) -> Vec<(MessageKey, StoredMessage)> {
        let mut messages = Vec::new();
        let mut visit = |place, message| {
            messages.push((place, message));
            ControlFlow::Continue(())
        };
        self.world.state.scan(&self.world.store, queue, None, usize::MAX, usize::MAX, &mut visit).unwrap();
        messages
    }

    fn is_held_by_other(&self, messages: &[(MessageKey, StoredMessage)], message: &StoredMessage, xid: &Xid) -> bool {
        let key = message.key_under(Order::Key);
        let of_key = messages.iter().filter(|(_, other)| key.is_some() && other.key_under(Order::Key) == key);
        of_key.filter_map(|(place, _)| self.holder(place)).any(|holder| holder != xid)
    }

    /// The messages that the branch may receive now.
    fn available(&self, xid: &Xid, choice: Choice) -> Vec<MessageKey> {
        let (messages, now, red) = (self.messages(), self.world.now, red());
        let is_accepted = |message: &StoredMessage| match choice {
            Choice::Any => true,
            Choice::Key(key) => message.key_under(Order::Key) == Some(key.to_string().as_bytes()),
            Choice::Red => red.matches(&message.selectable(Duration::ZERO)),
        };
        let is_available = |(place, message): &&(MessageKey, StoredMessage)| {
            let (key, arrival) = (message.key_under(Order::Key), self.arrivals[&message.id]);
            let mut earlier = messages.iter().filter(|(_, other)| {
                self.arrivals[&other.id] < arrival && other.key_under(Order::Key) == key && is_accepted(other)
            });
            (key.is_none() || earlier.all(|(earlier, _)| self.holder(earlier) == Some(xid)))
                && is_accepted(message)
                && !self.is_held_by_other(&messages, message, xid)
                && self.holder(place).is_none()
                && self.world.state.status(&self.world.store, place).unwrap().not_before <= now
                && message.expires_at().is_none_or(|at| at > now)
        };
        messages.iter().filter(is_available).map(|(place, _)| *place).collect()
    }

    fn nobody_waits_in_vain(&self) {
        if self.world.in_flight() > 0 || self.world.manager.next_tick().is_some_and(|at| at <= self.world.now) {
            return;
        }
        let mut in_order = BTreeSet::new();
        for (xid, choice) in self.waiting.values().filter(|(xid, choice)| !self.available(xid, *choice).is_empty()) {
            let may_wait = self.world.state.order_of(self.queue) == Order::Queue && !matches!(choice, Choice::Key(_));
            assert!(may_wait && in_order.insert(*choice), "{xid} waits in vain for {choice:?}");
        }
    }

    fn drain(&mut self) {
        for _ in 0..400 {
            self.run(Op::Apply(usize::MAX));
            let open = self.world.state.branches().chain(&self.xids).cloned().collect::<Vec<_>>();
            open.into_iter().for_each(|xid| self.request(Request::Rollback { xid, blame: None }));
            self.run(Op::Pass(1_000));
            self.run(Op::Apply(usize::MAX));
            if self.messages().is_empty() {
                return;
            }
            self.run(Op::Receive { branch: 0, max: 100, choice: Choice::Any, waits: false });
            self.run(Op::Commit(0));
        }
        panic!("{:?} stand still", self.messages());
    }
}

proptest! {
    #[test]
    fn each_key_keeps_its_order_and_none_stands_still(ops in ops(), order in orders_with_keys(), cached_keys in 1..6usize) {
        let mut oracle = Oracle::new(order, ORDER_LEVEL, cached_keys);
        ops.into_iter().for_each(|op| oracle.run(op));
        oracle.drain();
    }

    #[test]
    fn a_backlog_from_level_32_keeps_the_order_of_its_keys(
        backlog in prop::collection::vec(send(), 0..20),
        ops in ops(),
        order in orders_with_keys(),
    ) {
        let mut oracle = Oracle::new(order, ORDER_LEVEL - 1, 3);
        backlog.into_iter().chain([Op::Apply(usize::MAX)]).for_each(|op| oracle.run(op));
        oracle.world.restart_at(ORDER_LEVEL);
        oracle.crash();
        ops.into_iter().for_each(|op| oracle.run(op));
        oracle.drain();
    }
}

fn orders_with_keys() -> impl Strategy<Value = Order> {
    prop_oneof![Just(Order::Queue), Just(Order::Key)]
}

/// A new leader with the default sizes, over a queue whose messages take turns among the keys.
fn backlog(keys: u8, each: usize) -> Oracle {
    let mut oracle = Oracle::new(Order::Queue, ORDER_LEVEL, CACHED_KEYS_MAX);
    oracle.world.checks = false;
    for key in (0..each).flat_map(|_| 0..keys) {
        oracle.run(Op::Send { key: Some(key), priority: 3, is_red: false, lives: None, after: None });
    }
    oracle.run(Op::Apply(usize::MAX));
    oracle.world.crash();
    oracle
}

#[test]
fn commits_read_the_followers_of_a_key_ahead() {
    let mut oracle = backlog(3, 2 + 2 * CACHED_FOLLOWERS_MAX);
    let places: Vec<MessageKey> = oracle.messages().into_iter().map(|(place, _)| place).collect();
    let World { store, state, now, .. } = &mut oracle.world;
    let watched = Watched::new(store);
    let commit = Command::Commit { xid: xid("a"), work: Work { receives: places, ..Work::default() }, hold: false };
    state.apply(&mut Overlay::new(&watched), *now, commit).unwrap().unwrap();
    assert_eq!(watched.reads(), (3, 3 * 3), "for each key its record, its first follower, and twice the next ones");
}

#[test]
fn a_refill_reads_neighbouring_first_messages_in_one_scan() {
    let mut oracle = backlog(50, 2);
    let (World { store, state, manager, now, .. }, mut out) = (&mut oracle.world, Vec::new());
    let mut reads = Vec::new();
    for number in 0..50 {
        let (xid, watched) = (xid(&format!("t{number}")), Watched::new(store));
        let start = Request::Start { xid: xid.clone(), timeout: Duration::from_secs(3600) };
        for request in [start, Request::ReceiveMany { xid, queue: orders(), wait: Duration::ZERO, batch: Batch::of(1) }]
        {
            let caller = Caller::administrator(RequestId(number), ConnectionId(1));
            manager.step(state, &watched, *now, Event::Request { caller, request }, &mut out).unwrap();
        }
        let Some(Action::Response { response: Ok(Response::ReceivedMany(batch)), .. }) = out.pop() else { panic!() };
        assert_eq!(batch[0].key.sequence, number);
        reads.push(watched.reads());
    }
    assert_eq!(reads[1..], [(0, 0); 49]);
}
