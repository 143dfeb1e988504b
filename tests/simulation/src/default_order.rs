//! Simulates the order of a queue with default settings (Q31, Q70 to Q73): keys with priorities, selectors, dead letters
//! that return, and handlers that fail.
//!
//! Order holds where it is promised (A8, A41), an outage makes at most one dead letter (A9), and one failed message
//! stops at most one consumer (A61).

use std::time::Duration;

use handfast_protocol::{ConnectionId, Filter, Priority, Properties, QueueName, Settings};
use handfast_queue::leader::{self, Batch, NewBody, NewMessage, SubscriptionChange, SubscriptionRequest};
use handfast_queue::{Blame, SettingsInForce};
use handfast_state_machine::{Request, Response};
use handfast_test_requests::begin_receive_request;
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::features::message;
use crate::names::orders;
use crate::outages::{Order, World, require};

const MESSAGES: u8 = 24;
const KEYS: u8 = 3;

fn failure() -> Blame {
    Blame::Unknown { error: "the price service does not answer".to_owned() }
}

/// Returns a queue with messages of three keys and of many priorities, which have come directly or through a topic.
fn keyed_world(seed: u64, through_topic: bool) -> World {
    let mut world = World::new(Order::Receives, &[], 0);
    let topic = QueueName::new("events").expect("it is a name");
    let settings = SettingsInForce::default().changed(&Settings::new().topic(true)).expect("it is valid").into();
    world.call(Request::Queue(leader::Request::CreateQueue { name: topic.clone(), settings }));
    world.call(Request::Queue(subscription(topic.clone())));
    let mut random = SplitMix64::new(seed);
    let messages = (0..MESSAGES).map(|number| NewMessage {
        body: NewBody::Inline(vec![number].into()),
        order_key: Some((number % KEYS).to_string()),
        properties: Properties {
            priority: Priority::new(random.below(8) as u8).expect("it is one"),
            ..Properties::default()
        },
        ..message(if through_topic { topic.clone() } else { orders() })
    });
    world.call(Request::Queue(leader::Request::Send { xid: None, producer: None, messages: messages.collect() }));
    world.tick(Duration::from_secs(1));
    world.settle();
    world
}

fn subscription(topic: QueueName) -> leader::Request {
    let change = SubscriptionChange::Add(Filter::default());
    leader::Request::Subscription(Box::new(SubscriptionRequest { topic, queue: orders(), change }))
}

fn judge_keys(world: &World) -> Result<(), Violation> {
    let committed = &world.committed;
    let is_sorted = |key| committed.iter().filter(|number| *number % KEYS == key).is_sorted();
    require((0..KEYS).all(is_sorted), "A41", || format!("{committed:?}"))?;
    require(committed.len() == usize::from(MESSAGES), "A61", || format!("only {committed:?} have committed"))
}

/// Three workers take turns, and every fourth delivery fails.
pub fn workers_on_keys(seed: u64, through_topic: bool) -> Result<(), Violation> {
    let (mut world, mut random) = (keyed_world(seed, through_topic), SplitMix64::new(seed));
    for _ in 0..200 {
        let mut received = Vec::from_iter((0..3).filter_map(|_| world.receive()));
        if random.coin() {
            received.reverse();
        }
        for received in received {
            world.finish(received, (random.below(4) == 0).then(failure), false);
        }
        world.tick(Duration::from_secs(1));
        world.settle();
    }
    judge_keys(&world)
}

/// A selector takes any message of a key. Nobody else gets that key meanwhile.
pub fn selector_holds_key(seed: u64) -> Result<(), Violation> {
    let mut world = keyed_world(seed, false);
    let (batch, timeout) =
        (Batch { selector: "JMSPriority > 6".parse().ok(), ..Batch::of(1) }, Duration::from_secs(60));
    let request = Request::BeginReceiveMany { timeout, queue: orders(), wait: Duration::ZERO, batch, hold: false };
    let Some(Response::BegunMany { received, .. }) = world.call(request) else { return Ok(()) };
    let selected = received[0].message.body[0];
    while let Some((_, other)) = world.receive() {
        require(other % KEYS != selected % KEYS, "A41", || format!("{other} is delivered while {selected} is held"))?;
    }
    Ok(())
}

/// The first messages are rejected, and an operator returns them in reverse.
pub fn returned_letters(seed: u64) -> Result<(), Violation> {
    let mut world = keyed_world(seed, false);
    for _ in 0..2 + seed {
        let received = world.receive().expect("the queue has messages");
        world.finish(received, Some(Blame::Reject { error: "unknown article".to_owned() }), false);
    }
    for letter in world.server.messages("dead-letter").into_iter().rev() {
        world.call(Request::Queue(leader::Request::ReturnDeadLetters { ids: vec![letter.id], to: None }));
    }
    while let Some(received) = world.receive() {
        world.finish(received, None, false);
    }
    judge_keys(&world)
}

/// Another service is down for ten minutes, under a lone consumer. Only the first message becomes a dead letter.
pub fn other_service_down(seed: u64) -> Result<(), Violation> {
    let mut world = World::new(Order::Receives, &[], MESSAGES);
    for _ in 0..12 {
        world.consume(Duration::from_secs(50), seed, |_| Some(failure()));
    }
    world.consume(Duration::from_mins(3), seed, |_| None);
    world.judge(&[0])
}

/// Half of the messages fail. One consumer waits for the first of them, and the other gets all good ones.
pub fn two_consumers(seed: u64) -> Result<(), Violation> {
    let mut world = World::new(Order::Receives, &[("retry", "1m")], MESSAGES);
    let refused = || Some(Blame::Message { error: "no such customer".to_owned() });
    let first = world.receive().expect("the queue has messages");
    world.finish(first, refused(), false);
    let (timeout, wait) = (Duration::from_secs(60), Duration::from_secs(600));
    let waiting = begin_receive_request(timeout, orders(), wait);
    world.server.send_request(world.now, ConnectionId(3), waiting);
    while let Some(received) = world.receive() {
        world.finish(received, if received.1 % 2 == 0 { refused() } else { None }, seed % 2 == 1);
    }
    require(world.committed.len() == usize::from(MESSAGES / 2), "A61", || format!("{:?}", world.committed))
}
