//! The publishers and the operator of a topic. Filters and subscribers come and go, one subscriber is nearly always
//! full, and distribution is paused and resumed (A46).

use std::collections::BTreeSet;

use handfast_checker::history::{Copied, EventKind, Fact, Finding, SubscriptionStep};
use handfast_protocol::{Filter, RequestId};
use handfast_queue::StoredMessage;
use handfast_queue::leader::{self, SubscriptionChange, SubscriptionFilters, SubscriptionRequest};
use handfast_queue::topic::SubscriptionId;
use handfast_state_machine::{Request, Response};

use super::sends::{PREFIXES, durable, message};
use super::world::{Client, OPERATOR, World, create_queue, delete_queue, name, set_queue};
use super::{SIGNATURES, TOPICS, Workload};

pub const TOPIC: &str = "prices";

/// The first subscriber holds two messages. The last one is deleted and created again.
const SUBSCRIBERS: [&str; 4] = ["small", "north", "south", "west"];

/// A subscriber and the prefix of one of its filters.
type Wish = (&'static str, &'static str);

struct Topics {
    publishers: [Client; 2],
    /// The filters that the operator knows to exist, and its open request with the filters that it may change.
    wishes: BTreeSet<Wish>,
    change: Option<(RequestId, Vec<Wish>)>,
}

pub fn start(world: &mut World) -> Box<dyn Workload> {
    let mut settings = vec![("topic", "true")];
    // The other workloads find their messages in the journal, also those that no subscriber wants.
    if world.features != TOPICS {
        settings.push(("journal", "30d"));
    }
    if world.has(SIGNATURES) && world.draw(2) == 0 {
        settings.push(("require", "signed"));
        world.signed.push(TOPIC);
    }
    world.create(TOPIC, &settings);
    world.shared.push(TOPIC);
    world.operate(create_queue(SUBSCRIBERS[0], &[("quota-messages", "2")]));
    SUBSCRIBERS[1..].iter().for_each(|queue| _ = world.operate(create_queue(queue, &[])));
    world.settle();
    let publishers = [world.connect_anybody(), world.connect_anybody()];
    Box::new(Topics { publishers, wishes: BTreeSet::new(), change: None })
}

/// Distributes a backlog of this many messages to three subscribers, and returns the most copies that one entry made.
pub fn largest_entry(messages: usize) -> u64 {
    let world = &mut World::new(0, TOPICS);
    start(world);
    for queue in &SUBSCRIBERS[1..] {
        world.ask(OPERATOR, change_of(queue, SubscriptionChange::Add(filter(""))));
    }
    world.operate(durable(vec![message(name(TOPIC)); messages]));
    let copies = |world: &World| -> u64 {
        SUBSCRIBERS.iter().filter_map(|queue| world.queue(queue)).map(|queue| queue.messages).sum()
    };
    let mut largest = 0;
    while largest == 0 || !is_drained(world) {
        let before = copies(world);
        world.advance();
        largest = largest.max(copies(world) - before);
    }
    largest
}

/// Moves a filter between two subscribers, during sends, pauses and power failures. Returns whether the two together
/// have one copy of each message.
pub fn reroutes_exactly_once(seed: u64) -> bool {
    let world = &mut World::new(seed, TOPICS);
    let mut workload = start(world);
    let subscribers = &SUBSCRIBERS[1..3];
    let route = |to: &str| {
        let one = |queue: &&str| {
            let filters = [filter("never")].into_iter().chain((*queue == to).then(|| filter(""))).collect();
            SubscriptionFilters { topic: name(TOPIC), queue: name(queue), filters }
        };
        leader::Request::SetFilters(subscribers.iter().map(one).collect())
    };
    world.ask(OPERATOR, route(subscribers[0]));
    let sent: Vec<String> = (10..40).map(|number| number.to_string()).collect();
    for number in &sent {
        let mut message = message(name(TOPIC));
        message.properties.correlation_id = number.clone().into();
        world.ask(OPERATOR, durable(vec![message]));
        let (to, closed) = (world.pick(subscribers), world.pick(&["receives", "none"]));
        world.operate(set_queue(TOPIC, "closed", closed));
        world.operate(route(to));
        match world.draw(4) {
            0 => world.fail_power(),
            1 => world.advance(),
            _ => {}
        }
    }
    workload.finish(world);
    world.check_invariants();
    let copies = subscribers.iter().flat_map(|queue| world.server.messages(queue));
    let mut copied: Vec<_> = copies.map(|copy| copy.properties.correlation_id).collect();
    copied.sort();
    copied == sent && world.verdict().is_ok()
}

/// Two requests each replace the topic's subscriber by a new queue, behind unapplied changes and during power failures.
/// Returns whether each message has one copy, in a queue that such a request has named.
pub fn configures_all_or_nothing(seed: u64) -> bool {
    let world = &mut World::new(seed, TOPICS);
    let mut workload = start(world);
    let subscribe = |queue: &str| change_of(queue, SubscriptionChange::Add(filter("")));
    let mut subscribers = vec![SUBSCRIBERS[1].to_owned()];
    world.ask(OPERATOR, subscribe(&subscribers[0]));
    let rounds = 20;
    for round in 0..rounds {
        let (old, rivals) = (&subscribers[subscribers.len() - 1], ["a", "b"].map(|it| format!("{it}-{round}")));
        let read = world.call(OPERATOR, Request::Configure { changes: Vec::new(), dry_run: true, revision: None });
        let Ok(Response::Configured(revision)) = read else { return false };
        world.operate(create_queue(&format!("other-{round}"), &[]));
        for new in &rivals {
            let ended = SubscriptionFilters { topic: name(TOPIC), queue: name(old), filters: [filter("never")].into() };
            let changes = [leader::Request::SetFilters(vec![ended]), create_queue(new, &[]), subscribe(new)];
            let changes = changes.map(Request::Queue).into();
            world.request(OPERATOR, Request::Configure { changes, dry_run: false, revision });
        }
        if world.draw(2) == 0 {
            world.fail_power();
        }
        world.ask(OPERATOR, durable(vec![message(name(TOPIC))]));
        workload.finish(world);
        subscribers.extend(rivals.into_iter().filter(|new| world.queue(new).is_some()));
    }
    world.check_invariants();
    let copies: usize = subscribers.iter().map(|queue| world.server.messages(queue).len()).sum();
    copies == rounds && subscribers.len() > 1 && world.verdict().is_ok()
}

pub fn filter(prefix: &str) -> Filter {
    let conditions = if prefix.is_empty() { Vec::new() } else { vec![format!("label^={prefix}")] };
    Filter::new(&conditions).expect("it is a filter")
}

pub fn change_of(queue: &str, change: SubscriptionChange) -> leader::Request {
    leader::Request::Subscription(Box::new(SubscriptionRequest { topic: name(TOPIC), queue: name(queue), change }))
}

fn is_drained(world: &World) -> bool {
    world.queue(TOPIC).is_some_and(|topic| topic.messages == 0) && !world.sends.is_awaited_in(TOPIC)
}

fn note(world: &mut World, (queue, prefix): Wish, step: SubscriptionStep) {
    world.note(Fact::Subscription {
        topic: TOPIC.to_owned(),
        queue: queue.to_owned(),
        prefix: prefix.to_owned(),
        step,
    });
}

impl Topics {
    fn end(&mut self, world: &mut World, queue: &str, is_ended: fn(&Wish) -> bool, request: leader::Request) {
        let ended: Vec<Wish> = self.wishes.iter().copied().filter(|wish| wish.0 == queue && is_ended(wish)).collect();
        ended.iter().for_each(|wish| note(world, *wish, SubscriptionStep::Ending));
        self.change = Some((world.operate(request), ended));
    }

    /// After a response or a restart, the operator looks up what has become of its request.
    fn conclude_change(&mut self, world: &mut World) {
        for wish in self.change.take().into_iter().flat_map(|(_, wishes)| wishes) {
            let ends = world.queue(TOPIC).zip(world.queue(wish.0));
            let id = ends.map(|(topic, queue)| SubscriptionId { topic: topic.id, queue: queue.id });
            let subscription = id.and_then(|id| world.server.node.state().queue.subscription(id));
            if subscription.is_some_and(|subscription| subscription.filters().any(|found| *found == filter(wish.1))) {
                if !self.wishes.insert(wish) {
                    note(world, wish, SubscriptionStep::Requested);
                }
                note(world, wish, SubscriptionStep::Active);
            } else {
                self.wishes.remove(&wish);
                note(world, wish, SubscriptionStep::Ended);
            }
        }
    }
}

impl Workload for Topics {
    fn step(&mut self, world: &mut World) {
        let wish @ (queue, prefix) = (world.pick(&SUBSCRIBERS), world.pick(&PREFIXES));
        match (world.draw(30), self.change.is_none()) {
            (0..=14, _) => {
                let (publisher, features) = (world.pick(&self.publishers), world.sometimes_express());
                world.send(publisher, message(name(TOPIC)), features);
            }
            (15..=21, true) if !self.wishes.contains(&wish) => {
                note(world, wish, SubscriptionStep::Requested);
                let request = world.operate(change_of(queue, SubscriptionChange::Add(filter(prefix))));
                self.change = Some((request, vec![wish]));
            }
            (22, true) => {
                let remove = change_of(queue, SubscriptionChange::Remove(filter("")));
                self.end(world, queue, |wish| wish.1.is_empty(), remove);
            }
            (23, true) => self.end(world, queue, |_| true, change_of(queue, SubscriptionChange::End)),
            (24, true) => self.end(world, SUBSCRIBERS[3], |_| true, delete_queue(name(SUBSCRIBERS[3]))),
            (24 | 25, _) => _ = world.operate(create_queue(SUBSCRIBERS[3], &[])),
            (26, _) => _ = world.operate(set_queue(TOPIC, "closed", "receives")),
            (27.., _) => _ = world.operate(set_queue(TOPIC, "closed", "none")),
            _ => world.advance(),
        }
    }

    fn read(&mut self, world: &mut World) {
        if self.change.as_ref().is_some_and(|(request, _)| world.server.answer(*request).is_some()) {
            self.conclude_change(world);
        }
        let last = world.history.events.last().map(|event| &event.what);
        if !matches!(last, Some(EventKind::Info(Fact::Drained { .. }))) && is_drained(world) {
            world.note(Fact::Drained { topic: TOPIC.to_owned() });
        }
    }

    fn restarted(&mut self, world: &mut World) {
        self.conclude_change(world);
        self.publishers = [world.connect_anybody(), world.connect_anybody()];
    }

    fn finish(&mut self, world: &mut World) {
        world.operate(set_queue(TOPIC, "closed", "none"));
        for _ in 0..20 {
            world.advance();
            world.settle();
        }
        world.require(is_drained(world), "A46", || "the topic keeps messages".to_owned());
    }

    fn judge(&mut self, world: &mut World) {
        self.read(world);
        let dead_letters = world.server.messages("dead-letter");
        for queue in SUBSCRIBERS {
            let is_from = |it: &&StoredMessage| it.dead_letter.as_ref().is_some_and(|dead| dead.queue == name(queue));
            let copy = |stored: &StoredMessage| Copied {
                key: stored.properties.label.clone(),
                id: stored.id.to_string(),
                dead: stored.dead_letter.is_some(),
            };
            let copies: Vec<Copied> =
                world.server.messages(queue).iter().chain(dead_letters.iter().filter(is_from)).map(copy).collect();
            world.reached.copies += copies.len();
            let found = Finding::Copies { topic: TOPIC.to_owned(), queue: queue.to_owned(), copies };
            world.record("server", EventKind::Audit(found));
        }
    }
}
