//! Simulates publishers of a topic on a single server or a cluster. Filters and subscribers come and go, one subscriber
//! is nearly always full, distribution is paused and resumed, and the power fails. The checker judges the history
//! (A46).

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_checker::check_history;
use handfast_checker::history::{Copied, EventKind, Fact, Finding, History, Message, Op, SubscriptionStep};
use handfast_protocol::{ConnectionId, Filter, Properties, QueueName, RequestId, Settings, SettingsInForce, Timestamp};
use handfast_queue::leader::{self, NewBody, NewMessage, SubscriptionChange, SubscriptionRequest};
use handfast_queue::topic::SubscriptionId;
use handfast_queue::{QueueRecord, StoredMessage};
use handfast_state_machine::{Event, Request};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::member::Member;

const STEPS: u64 = 150;
const PUBLISHERS: u64 = 2;
const TOPIC: &str = "prices";

/// The first subscriber holds two messages. The last one is deleted and created again.
const SUBSCRIBERS: [&str; 4] = ["small", "north", "south", "spare"];

/// A message's label is its key. Each filter asks for the labels with one of these beginnings.
const PREFIXES: [&str; 3] = ["", "a", "b"];

const OPERATOR: ConnectionId = ConnectionId(1);

/// A subscriber and the prefix of one of its filters.
type Wish = (&'static str, &'static str);

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    history: History,
    /// The sends that wait for their response. A publisher has at most one.
    sends: Vec<(u64, RequestId, Op)>,
    sent: u64,
    /// The filters that the operator knows to exist, and its open request with the filters that it may change.
    wishes: BTreeSet<Wish>,
    change: Option<(RequestId, Vec<Wish>)>,
}

/// Plays the run of this seed, and returns the number of copies. An odd seed runs on a cluster.
pub fn play(seed: u64) -> Result<usize, Violation> {
    let mut world = World::new(seed);
    (0..STEPS).for_each(|_| world.step());
    world.judge()
}

/// Distributes a backlog of this many messages to three subscribers, and returns the most copies that one entry made.
pub fn largest_entry(messages: usize) -> u64 {
    let mut world = World::new(0);
    for queue in &SUBSCRIBERS[1..] {
        world.subscribe((queue, ""));
        world.settle();
    }
    let messages = vec![message("a", 1); messages];
    world.operate(leader::Request::Send { xid: None, producer: None, messages });
    let copies = |world: &World| {
        SUBSCRIBERS.iter().filter_map(|queue| world.queue(queue)).map(|queue| queue.messages).sum::<u64>()
    };
    let mut largest = 0;
    while largest == 0 || !world.is_drained() {
        let before = copies(&world);
        world.advance();
        largest = largest.max(copies(&world) - before);
    }
    largest
}

fn name(queue: &str) -> QueueName {
    QueueName::new(queue).expect("it is a name")
}

fn setting(setting: &str, value: &str) -> Settings {
    Settings::new().set(setting, value).expect("it is a setting")
}

fn filter(prefix: &str) -> Filter {
    let conditions = if prefix.is_empty() { Vec::new() } else { vec![format!("label^={prefix}")] };
    Filter::new(&conditions).expect("it is a filter")
}

fn message(key: &str, bytes: usize) -> NewMessage {
    let properties = Properties { label: key.to_owned(), ..Properties::default() };
    let body = NewBody::Inline(Bytes::from(vec![b'x'; bytes]));
    NewMessage {
        queue: name(TOPIC),
        properties,
        body,
        deliver: None,
        order_key: None,
        options: None,
        may_reply: false,
        signature: Default::default(),
    }
}

impl World {
    fn new(seed: u64) -> World {
        let now = Timestamp(1_000);
        let server = if seed.is_multiple_of(2) { Member::new(1, now) } else { Member::of_cluster(1, now, seed) };
        let (random, history, wishes) = (SplitMix64::new(seed), History::default(), BTreeSet::new());
        let mut world = World { server, now, random, history, sends: Vec::new(), sent: 0, wishes, change: None };
        world.create(TOPIC, &setting("topic", "true"));
        world.create(SUBSCRIBERS[0], &setting("quota-messages", "2"));
        SUBSCRIBERS[1..].iter().for_each(|queue| world.create(queue, &Settings::new()));
        world.settle();
        world
    }

    fn step(&mut self) {
        let wish = (self.choose(&SUBSCRIBERS), self.choose(&PREFIXES));
        match self.random.below(50) {
            0..=14 => self.publish(),
            15..=29 => self.advance(),
            30..=32 => self.settle(),
            33..=39 => self.subscribe(wish),
            40 => self.end(wish.0, |wish| wish.1.is_empty(), SubscriptionChange::Remove(filter(""))),
            41 => self.end(wish.0, |_| true, SubscriptionChange::End),
            42 if self.change.is_none() => {
                let delete =
                    leader::Request::DeleteQueue { name: name(SUBSCRIBERS[3]), discard: false, journal: false };
                self.end_by(SUBSCRIBERS[3], |_| true, delete);
            }
            42 | 43 => self.create(SUBSCRIBERS[3], &Settings::new()),
            44 => self.close_topic("receives"),
            45..=47 => self.close_topic("none"),
            _ => self.restart(),
        }
        self.read_responses();
    }

    fn choose(&mut self, among: &[&'static str]) -> &'static str {
        among[self.random.below(among.len() as u64) as usize]
    }

    fn operate(&mut self, request: leader::Request) -> RequestId {
        self.server.send_request(self.now, OPERATOR, Request::Queue(request))
    }

    fn create(&mut self, queue: &str, settings: &Settings) {
        let settings = SettingsInForce::default().changed(settings).expect("the settings are valid").into();
        self.operate(leader::Request::CreateQueue { name: name(queue), settings });
    }

    fn close_topic(&mut self, to: &str) {
        self.operate(leader::Request::SetQueue { name: name(TOPIC), changes: setting("closed", to) });
    }

    fn queue(&self, queue: &str) -> Option<&QueueRecord> {
        self.server.node.state().queue.queue_named(&name(queue))
    }

    fn is_drained(&self) -> bool {
        self.queue(TOPIC).is_some_and(|topic| topic.messages == 0)
    }

    /// Lets a millisecond pass, and commits at most one entry.
    fn advance(&mut self) {
        self.now.0 += 1;
        self.server.step(self.now, Event::Tick);
        self.server.commit(self.now);
    }

    fn settle(&mut self) {
        while self.server.commit(self.now) {}
        self.read_responses();
    }

    fn publish(&mut self) {
        let publisher = OPERATOR.0 + 1 + self.random.below(PUBLISHERS);
        if self.sends.iter().any(|(open, ..)| *open == publisher) {
            return;
        }
        self.sent += 1;
        let key = format!("{}{}", self.choose(&PREFIXES), self.sent);
        // The copies of a large body share it.
        let messages = vec![message(&key, if self.random.below(8) == 0 { 5_000 } else { 1 })];
        let op =
            Op::Send { transaction: None, queue: TOPIC.to_owned(), message: Message { key, ..Message::default() } };
        self.record(publisher, EventKind::Invoke(op.clone()));
        let request = Request::Queue(leader::Request::Send { xid: None, producer: None, messages });
        self.sends.push((publisher, self.server.send_request(self.now, ConnectionId(publisher), request), op));
    }

    fn subscribe(&mut self, wish: Wish) {
        if self.change.is_none() && !self.wishes.contains(&wish) {
            self.note(wish, SubscriptionStep::Requested);
            let request = self.operate(change_of(wish.0, SubscriptionChange::Add(filter(wish.1))));
            self.change = Some((request, vec![wish]));
        }
    }

    fn end(&mut self, queue: &'static str, is_ended: fn(&Wish) -> bool, change: SubscriptionChange) {
        if self.change.is_none() {
            self.end_by(queue, is_ended, change_of(queue, change));
        }
    }

    fn end_by(&mut self, queue: &'static str, is_ended: fn(&Wish) -> bool, request: leader::Request) {
        let ended: Vec<Wish> = self.wishes.iter().copied().filter(|wish| wish.0 == queue && is_ended(wish)).collect();
        ended.iter().for_each(|wish| self.note(*wish, SubscriptionStep::Ending));
        self.change = Some((self.operate(request), ended));
    }

    /// After a response or a restart, the operator looks up what has become of its request.
    fn conclude_change(&mut self) {
        for wish in self.change.take().into_iter().flat_map(|(_, wishes)| wishes) {
            let ends = self.queue(TOPIC).zip(self.queue(wish.0));
            let id = ends.map(|(topic, queue)| SubscriptionId { topic: topic.id, queue: queue.id });
            let subscription = id.and_then(|id| self.server.node.state().queue.subscription(id));
            if subscription.is_some_and(|subscription| subscription.filters().any(|found| *found == filter(wish.1))) {
                if !self.wishes.insert(wish) {
                    self.note(wish, SubscriptionStep::Requested);
                }
                self.note(wish, SubscriptionStep::Active);
            } else {
                self.wishes.remove(&wish);
                self.note(wish, SubscriptionStep::Ended);
            }
        }
    }

    fn note(&mut self, (queue, prefix): Wish, step: SubscriptionStep) {
        let (topic, queue, prefix) = (TOPIC.to_owned(), queue.to_owned(), prefix.to_owned());
        self.record(OPERATOR.0, EventKind::Info(Fact::Subscription { topic, queue, prefix, step }));
    }

    fn record(&mut self, connection: u64, what: EventKind) {
        self.history.push(1_000 * self.now.0, &format!("connection-{connection}"), what);
    }

    fn read_responses(&mut self) {
        for (publisher, request, op) in std::mem::take(&mut self.sends) {
            match self.server.answer(request) {
                None => self.sends.push((publisher, request, op)),
                Some(Ok(_)) => self.record(publisher, EventKind::Ok(op)),
                Some(Err(_)) => self.record(publisher, EventKind::Fail(op)),
            }
        }
        if self.change.as_ref().is_some_and(|(request, _)| self.server.answer(*request).is_some()) {
            self.conclude_change();
        }
        if self.is_drained() {
            self.record(OPERATOR.0, EventKind::Info(Fact::Drained { topic: TOPIC.to_owned() }));
        }
    }

    fn restart(&mut self) {
        let (more, kept) = (self.random.below(3) as usize, self.random.below(8) as usize);
        self.server.crash(self.now, more, kept);
        for (publisher, _, op) in std::mem::take(&mut self.sends) {
            self.record(publisher, EventKind::Unknown(op));
        }
        self.conclude_change();
    }

    fn judge(mut self) -> Result<usize, Violation> {
        self.close_topic("none");
        for _ in 0..20 {
            self.advance();
            self.settle();
        }
        if !self.is_drained() {
            return Err(Violation { property: "A46", fact: "the topic keeps messages".to_owned() });
        }
        let (dead_letters, mut count) = (self.server.messages("dead-letter"), 0);
        for queue in SUBSCRIBERS {
            let is_from =
                |letter: &&StoredMessage| letter.dead_letter.as_ref().is_some_and(|dead| dead.queue == name(queue));
            let copy = |stored: &StoredMessage| Copied {
                key: stored.properties.label.clone(),
                id: stored.id.to_string(),
                dead: stored.dead_letter.is_some(),
            };
            let copies: Vec<Copied> =
                self.server.messages(queue).iter().chain(dead_letters.iter().filter(is_from)).map(copy).collect();
            count += copies.len();
            let found = Finding::Copies { topic: TOPIC.to_owned(), queue: queue.to_owned(), copies };
            self.history.push(1_000 * self.now.0, "server", EventKind::Audit(found));
        }
        if let Some(violation) = check_history(&self.history).violations().find(|violation| violation.id == "A46") {
            return Err(Violation { property: "A46", fact: violation.what });
        }
        let checked = self.server.node.check_invariants();
        checked.map(|()| count).map_err(|broken| Violation { property: "invariant", fact: broken.to_string() })
    }
}

fn change_of(queue: &str, change: SubscriptionChange) -> leader::Request {
    leader::Request::Subscription(Box::new(SubscriptionRequest { topic: name(TOPIC), queue: name(queue), change }))
}
