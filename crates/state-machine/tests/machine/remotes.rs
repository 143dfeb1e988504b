//! What a server believes of another queue manager: its name, its return queues, and its responses to deliveries.

use std::time::Duration;

use handfast_coordinator::Identity;
use handfast_protocol::{
    Acknowledge, CoordinatorId, DeadLetterReason, DeliveryOptions, DeliveryPlace, Incarnation, MessageId, Properties,
    QueueName, RemoteName, Rights, UserId, UserName,
};
use handfast_queue::StoredMessage;
use handfast_queue::leader::{self, Incoming, IncomingBundle, IncomingMessage, NewBody, Taken};
use handfast_queue::remote::{BundleRefused, Refusal, ReturnPath};
use handfast_queue::topic::TopicRole;
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_state_machine::{Approach, Attached, Event, LinkAction, LinkEvent, RemoteRequest, Request, Response};
use handfast_test_requests::incoming;
use uuid::Uuid;

use crate::rights::{add, grant};
use crate::world::{World, queue};

const PLANT: Uuid = Uuid::from_u128(20);
const ADMINISTRATOR: UserId = UserId::ADMINISTRATOR;

fn remote(name: &str) -> RemoteName {
    RemoteName::new(name).unwrap()
}

fn add_plant(world: &mut World, user: Option<&str>) {
    let (address, user) = ("http://plant".to_owned(), user.map(|user| UserName::new(user).unwrap()));
    world.get(Request::Remote(RemoteRequest::Add { name: remote("plant"), address, user })).unwrap();
}

/// Reports an event on the latest link to `plant`, and applies what follows from it.
fn hear(world: &mut World, word: LinkEvent) {
    let link = world.orders.last().unwrap().0;
    world.step(Event::Remote { remote: remote("plant"), link, word });
    world.now.0 += 10;
    world.settle();
}

fn connect(world: &mut World, manager: Uuid) {
    world.step(Event::Tick);
    hear(world, LinkEvent::Met { manager });
    hear(world, LinkEvent::Attached(Attached::Recorded));
}

fn attach(world: &mut World, user: UserId, says: &str) {
    let coordinator_identity = Identity { coordinator: CoordinatorId(PLANT), incarnation: Incarnation(1), epoch: 1 };
    let attach = RemoteRequest::Attach { coordinator_identity, approach: Approach::First, name: Some(remote(says)) };
    world.get_as(user, Request::Remote(attach)).unwrap();
}

/// A delivery to `prices` of one message, whose response queue is `answers` at its source.
fn request(sequence: u64) -> Incoming {
    let message = IncomingMessage {
        id: MessageId { manager: PLANT, ordinal: sequence },
        properties: Properties { response_queue: Some(queue("answers")), ..Properties::default() },
        body: NewBody::Inline("x".into()),
        age: Duration::ZERO,
        deliver_in: None,
        due_date: None,
        order_key: None,
        options: None,
        class: None,
        since_commit: Duration::ZERO,
        path: ReturnPath { response_at_source: true, may_reply: true, ..ReturnPath::default() },
        addressee: None,
        topic: TopicRole::None,
        is_moved: false,
        orphan: Default::default(),
        too_large: 0,
        signature: Default::default(),
    };
    Incoming {
        source: PLANT,
        queue: queue("prices"),
        priority_level: 4,
        leadership: PLANT,
        follows: None,
        written: None,
        bundles: vec![IncomingBundle { first: sequence, last: sequence, messages: vec![message], denied: None }],
    }
}

fn deliver(world: &mut World, user: UserId, incoming: Incoming) -> Taken {
    match world.get_as(user, Request::Remote(RemoteRequest::TakeIn(Box::new(incoming)))) {
        Ok(Response::Queue(leader::Response::Taken(taken))) => *taken,
        other => panic!("{other:?}"),
    }
}

fn arrived(world: &mut World, user: UserId, incoming: Incoming) -> StoredMessage {
    let taken = deliver(world, user, incoming);
    world.node.state().queue.message(world.node.store(), &taken.arrived.places[0]).unwrap().unwrap()
}

/// Sends a message to `plant`, and returns its sequence in the delivery.
fn forward(world: &mut World) -> u64 {
    world.send(None, "orders@plant", "x");
    match world.orders.last() {
        Some((_, LinkAction::Deliver(outbound))) => outbound.bundles[0].last,
        other => panic!("{other:?}"),
    }
}

#[test]
fn p86_the_id_of_a_remote_does_not_open_its_queues_to_a_user() {
    let mut world = World::with_queues(&["prices"]);
    add_plant(&mut world, None);
    connect(&mut world, PLANT);
    let eve = add(&mut world, "eve");
    grant(&mut world, Some("prices"), "eve", Rights::WRITE_MESSAGE, Rights::NONE);
    attach(&mut world, eve, "plant");
    let may_reply = |message: &StoredMessage| message.more.as_ref().is_some_and(|more| more.may_reply);

    let plain = arrived(&mut world, eve, request(1));
    assert!(!may_reply(&plain));
    assert_eq!(plain.properties.response_queue, Some(queue("answers@plant")));

    let (mut acknowledged, mut options) = (request(2), DeliveryOptions::default());
    (options.acknowledge, options.acknowledge_to) = (Acknowledge::ALL, Some(queue("payments")));
    acknowledged.bundles[0].messages[0].options = options.boxed();
    let waits = deliver(&mut world, eve, acknowledged.clone()).waits.unwrap();
    assert!(waits.contains("--as eve"), "{waits}");
    assert!(world.node.state().queue.queue_named(&queue("payments@plant")).is_none());

    add_plant(&mut world, Some("eve"));
    assert!(may_reply(&arrived(&mut world, eve, acknowledged)));
    assert!(world.node.state().queue.queue_named(&queue("payments@plant")).is_some());
}

#[test]
fn p86_a_removed_name_does_not_return_while_a_stopped_remote_has_found_its_source() {
    let mut world = World::with_queues(&["prices"]);
    attach(&mut world, ADMINISTRATOR, "host7");
    assert_eq!(arrived(&mut world, ADMINISTRATOR, request(1)).properties.response_queue, Some(queue("answers@host7")));
    add_plant(&mut world, None);
    connect(&mut world, PLANT);
    assert_eq!(world.node.state().queue.remote_of(PLANT), Some(&remote("host7")));

    world.get(Request::Remote(RemoteRequest::Remove { name: remote("host7") })).unwrap();
    assert_eq!(arrived(&mut world, ADMINISTRATOR, request(2)).properties.response_queue, Some(queue("answers@plant")));
    world.get(Request::Remote(RemoteRequest::Retry { name: remote("plant") })).unwrap();
    connect(&mut world, PLANT);
    assert_eq!(world.node.state().queue.remote_of(PLANT), Some(&remote("plant")));
}

#[test]
fn p86_a_replaced_server_keeps_its_name_until_it_is_adopted() {
    let mut world = World::with_queues(&["prices"]);
    add_plant(&mut world, None);
    connect(&mut world, Uuid::from_u128(19));
    world.get(Request::Remote(RemoteRequest::Retry { name: remote("plant") })).unwrap();
    connect(&mut world, PLANT);
    attach(&mut world, ADMINISTRATOR, "plant");
    assert_eq!(arrived(&mut world, ADMINISTRATOR, request(1)).properties.response_queue, Some(queue("answers@plant")));
    world.get(Request::Remote(RemoteRequest::Adopt { name: remote("plant") })).unwrap();
    connect(&mut world, PLANT);
    assert_eq!(world.node.state().queue.remote_of(PLANT), Some(&remote("plant")));
}

#[test]
fn a_refusal_is_stored_with_its_reason() {
    let mut world = World::new();
    add_plant(&mut world, None);
    connect(&mut world, PLANT);
    let bundle = forward(&mut world);
    let refusal = Refusal { reason: DeadLetterReason::QueueExceedMaximumSize, text: "full".to_owned() };
    let refused = vec![BundleRefused { bundle, refusal }];
    hear(&mut world, LinkEvent::Answered { through: Some(bundle), refused, gap: None, waits: None });
    let page = world.peek(QueueName::dead_letter(), 1, 1);
    assert_eq!(page[0].message.dead_letter.as_ref().unwrap().reason, DeadLetterReason::QueueExceedMaximumSize);
}

#[test]
fn p95_many_leaderships_reach_a_remote_once() {
    let (mut source, mut plant) = (World::of_manager(PLANT, FEATURE_LEVEL), World::new());
    add_plant(&mut source, None);
    plant.create("orders");
    attach(&mut plant, ADMINISTRATOR, "shop");
    for _ in 0..70 {
        source.send(None, "orders@plant", "x");
        source = source.crash(0);
    }
    // At first the source hears all responses, but its log takes none of them.
    for is_logged in [false, true] {
        connect(&mut source, plant.node.state().manager_id().unwrap());
        while let Some((link, order)) = (!source.orders.is_empty()).then(|| source.orders.remove(0)) {
            let LinkAction::Deliver(outbound) = order else { continue };
            let word = deliver(&mut plant, ADMINISTRATOR, incoming(*outbound)).into();
            source.step(Event::Remote { remote: remote("plant"), link, word });
            if is_logged {
                source.now.0 += 10;
                source.settle();
            }
        }
        source = source.crash(0);
    }
    assert_eq!((plant.count("orders"), source.count("orders@plant")), (70, 0));
}

#[test]
fn positions_and_refusals_beyond_a_delivery_do_no_harm() {
    let mut world = World::new();
    add_plant(&mut world, None);
    connect(&mut world, PLANT);
    let first = forward(&mut world);
    let refusal = Refusal { reason: DeadLetterReason::Rejected, text: "x".repeat(2_000) };
    let refused = vec![BundleRefused { bundle: 0, refusal }; 5_000];
    hear(&mut world, LinkEvent::Answered { through: Some(u64::MAX), refused, gap: None, waits: None });
    assert!(world.log.iter().all(|entry| entry.len() < 2 << 20));
    assert_eq!(forward(&mut world), first + 1);

    world.create("prices");
    attach(&mut world, ADMINISTRATOR, "plant");
    let written = Some(DeliveryPlace { leadership: PLANT, sequence: u64::MAX });
    arrived(&mut world, ADMINISTRATOR, Incoming { written, ..request(1) });
    world.check();
}
