//! Simulates an operator's purges and moves (Q82, Q83). No message is lost unless the operator has confirmed that (A7).

use std::time::Duration;

use handfast_protocol::{Filter, Priority, Properties, QueueName, Settings};
use handfast_queue::SettingsInForce;
use handfast_queue::leader::{self, NewBody, NewMessage, SubscriptionChange, SubscriptionRequest};
use handfast_state_machine::{Request, Response};
use handfast_test_requests::move_request;
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::features::message;
use crate::names::orders;
use crate::outages::{Order, World, require};

const MESSAGES: usize = 5;

fn create(world: &mut World, name: &str, is_topic: bool) -> QueueName {
    let name = QueueName::new(name).expect("it is a name");
    let settings = SettingsInForce::default().changed(&Settings::new().topic(is_topic)).expect("it is valid").into();
    world.call(Request::Queue(leader::Request::CreateQueue { name: name.clone(), settings }));
    name
}

fn send(world: &mut World, random: &mut SplitMix64, body: u8) {
    let messages = (0..MESSAGES).map(|_| NewMessage {
        body: NewBody::Inline(vec![body].into()),
        properties: Properties {
            priority: Priority::new(random.below(8) as u8).expect("it is one"),
            ..Properties::default()
        },
        ..message(orders())
    });
    world.call(Request::Queue(leader::Request::Send { xid: None, producer: None, messages: messages.collect() }));
}

/// Messages are moved to a topic whose subscriber is another topic. The subscriber of that wants only some of them.
pub fn move_to_topics(seed: u64) -> Result<(), Violation> {
    let mut world = World::new(Order::Receives, &[], 0);
    let [first, second, end] =
        [("first", true), ("second", true), ("end", false)].map(|(name, is_topic)| create(&mut world, name, is_topic));
    let some = Filter::new(&[format!("priority>={}", seed % 8)]).expect("it is valid");
    for (topic, queue, filter) in [(first.clone(), second.clone(), Filter::default()), (second, end, some)] {
        let request = SubscriptionRequest { topic, queue, change: SubscriptionChange::Add(filter) };
        world.call(Request::Queue(leader::Request::Subscription(Box::new(request))));
    }
    send(&mut world, &mut SplitMix64::new(seed), 0);
    let wanted = |message: &handfast_queue::StoredMessage| u64::from(message.properties.priority.get()) >= seed % 8;
    let expected = if world.server.messages("orders").iter().all(wanted) { [0, MESSAGES] } else { [MESSAGES, 0] };
    world.call(Request::Queue(move_request(orders(), first, None)));
    for _ in 0..3 {
        world.tick(Duration::from_secs(1));
        world.settle();
    }
    let found = ["orders", "end"].map(|queue| world.server.messages(queue).len());
    require(found == expected, "A7", || format!("the queues have {found:?} messages instead of {expected:?}"))
}

/// More messages arrive between an operator's look at the queue and the purge.
pub fn purge_after_arrivals(seed: u64) -> Result<(), Violation> {
    let (mut world, mut random) = (World::new(Order::Receives, &[], 0), SplitMix64::new(seed));
    send(&mut world, &mut random, 0);
    let shown = world.call(Request::Queue(leader::Request::ShowQueue { name: orders() }));
    let Some(Response::Queue(leader::Response::Queue(view))) = shown else { unreachable!("the queue exists") };
    send(&mut world, &mut random, 1);
    world.call(Request::Queue(leader::Request::Purge { name: orders(), to_dead_letter: false, within: view.extent }));
    let left = Vec::from_iter(std::iter::from_fn(|| {
        let received = world.receive()?;
        world.finish(received, None, false);
        Some(received.1)
    }));
    require(left == [1; MESSAGES], "A7", || format!("{left:?} are left"))
}
