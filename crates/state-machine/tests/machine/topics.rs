//! Topics: the permissions of subscriptions, their limits, and the size of a distribution's entries.

use std::time::Duration;

use handfast_protocol::{Acknowledge, DeliveryOptions, Filter, Incarnation, Rights, Settings, SettingsInForce, UserId};
use handfast_queue::leader::{self, SubscriptionChange, SubscriptionFilters, SubscriptionRequest};
use handfast_queue::limits::{FILTERS_MAX, TOPIC_SUBSCRIPTIONS_MAX, TOPICS_PASSED_MAX};
use handfast_state_machine::{Refusal, Request, Response, SubscriptionState};

use crate::rights::{add, grant};
use crate::world::{World, message, queue};

fn create_topic(world: &mut World, name: &str) {
    let settings = SettingsInForce::default().changed(&Settings::new().topic(true)).unwrap().into();
    world.queues(leader::Request::CreateQueue { name: queue(name), settings }).unwrap();
}

fn change(topic: &str, subscriber: &str, change: SubscriptionChange) -> Request {
    let request = SubscriptionRequest { topic: queue(topic), queue: queue(subscriber), change };
    Request::Queue(leader::Request::Subscription(Box::new(request)))
}

fn subscribe(topic: &str, subscriber: &str, conditions: &[&str]) -> Request {
    change(topic, subscriber, SubscriptionChange::Add(Filter::new(conditions).unwrap()))
}

fn states(world: &mut World, user: UserId, name: &str) -> Result<Vec<SubscriptionState>, Refusal> {
    match world.get_as(user, Request::ListSubscriptions { queue: queue(name), after: 0 })? {
        Response::Subscriptions { page, next: None } => Ok(page.iter().map(|view| view.state).collect()),
        other => panic!("{other:?}"),
    }
}

/// Sends a message, and lets time pass until no topic has any.
fn publish(world: &mut World, topic: &str, body: &str) {
    world.send(None, topic, body);
    distribute(world);
}

pub fn distribute(world: &mut World) {
    let has_messages = |world: &World| {
        let queues = &world.node.state().queue;
        queues.topics().iter().any(|topic| queues.queue(*topic).unwrap().messages > 0)
    };
    while has_messages(world) {
        world.pass(Duration::from_millis(100));
    }
    world.check();
}

fn prices_and_mine() -> (World, UserId) {
    let mut world = World::new();
    create_topic(&mut world, "prices");
    world.create("mine");
    let ann = add(&mut world, "ann");
    (world, ann)
}

#[test]
fn subscribing_needs_receive_on_the_topic_and_write_on_the_subscriber() {
    let (mut world, ann) = prices_and_mine();
    for (on, right) in [("prices", Rights::RECEIVE_MESSAGE), ("mine", Rights::WRITE_MESSAGE)] {
        grant(&mut world, Some(on), "ann", right, Rights::NONE);
        assert!(world.get_as(ann, subscribe("prices", "mine", &[])).is_err(), "with only {on}");
        grant(&mut world, Some(on), "ann", Rights::NONE, right);
    }
    grant(&mut world, Some("prices"), "ann", Rights::RECEIVE_MESSAGE, Rights::NONE);
    grant(&mut world, Some("mine"), "ann", Rights::WRITE_MESSAGE, Rights::NONE);
    world.get_as(ann, subscribe("prices", "mine", &[])).unwrap();

    // Another user with the same permissions can neither widen nor end it, unless that user reads the subscriber.
    let bob = add(&mut world, "bob");
    assert!(states(&mut world, bob, "prices").is_err());
    grant(&mut world, Some("prices"), "bob", Rights::RECEIVE_MESSAGE, Rights::NONE);
    grant(&mut world, Some("mine"), "bob", Rights::WRITE_MESSAGE, Rights::NONE);
    assert!(world.get_as(bob, subscribe("prices", "mine", &["a=b"])).is_err());
    assert!(world.get_as(bob, change("prices", "mine", SubscriptionChange::End)).is_err());
    grant(&mut world, Some("mine"), "bob", Rights::RECEIVE_MESSAGE, Rights::NONE);
    world.get_as(bob, change("prices", "mine", SubscriptionChange::End)).unwrap();
}

#[test]
fn setting_filters_needs_the_permissions_for_each_subscription() {
    let (mut world, ann) = prices_and_mine();
    world.create("other");
    let set = |subscribers: &[&str]| {
        let one = |to: &&str| SubscriptionFilters {
            topic: queue("prices"),
            queue: queue(to),
            filters: [Filter::default()].into(),
        };
        Request::Queue(leader::Request::SetFilters(subscribers.iter().map(one).collect()))
    };
    grant(&mut world, Some("mine"), "ann", Rights::WRITE_MESSAGE, Rights::NONE);
    assert!(world.get_as(ann, set(&["mine"])).is_err());
    grant(&mut world, Some("prices"), "ann", Rights::RECEIVE_MESSAGE, Rights::NONE);
    for refused in [["mine", "other"], ["mine", "mine"]] {
        assert!(world.get_as(ann, set(&refused)).is_err(), "{refused:?}");
    }
    assert_eq!(states(&mut world, UserId::ADMINISTRATOR, "prices").unwrap(), []);
    world.get_as(ann, set(&["mine"])).unwrap();
    assert_eq!(states(&mut world, UserId::ADMINISTRATOR, "prices").unwrap(), [SubscriptionState::Active]);
    // The same filters leave the subscription with its user.
    grant(&mut world, Some("prices"), "ann", Rights::NONE, Rights::RECEIVE_MESSAGE);
    world.get(set(&["mine"])).unwrap();
    assert_eq!(states(&mut world, UserId::ADMINISTRATOR, "prices").unwrap(), [SubscriptionState::Suspended]);
    world.check();
}

#[test]
fn a_subscription_is_suspended_while_its_user_lacks_a_permission() {
    let (mut world, ann) = prices_and_mine();
    let needed = [("prices", Rights::RECEIVE_MESSAGE), ("mine", Rights::WRITE_MESSAGE)];
    for (on, right) in needed {
        grant(&mut world, Some(on), "ann", right, Rights::NONE);
    }
    world.get_as(ann, subscribe("prices", "mine", &[])).unwrap();
    let suspended =
        |world: &World| world.node.gauges().iter().find(|gauge| gauge.name == "subscriptions_suspended").unwrap().value;
    for (on, right) in needed {
        assert_eq!(suspended(&world), 0);
        grant(&mut world, Some(on), "ann", Rights::NONE, right);
        assert_eq!(suspended(&world), 1);
        assert_eq!(states(&mut world, UserId::ADMINISTRATOR, "mine").unwrap(), [SubscriptionState::Suspended]);
        publish(&mut world, "prices", "missed");
        grant(&mut world, Some(on), "ann", right, Rights::NONE);
        assert_eq!(states(&mut world, UserId::ADMINISTRATOR, "prices").unwrap(), [SubscriptionState::Active]);
        publish(&mut world, "prices", "copied");
        assert_eq!(world.receive(None, "mine").as_deref(), Some("copied"));
    }
    let remove =
        handfast_access::Request::Remove { name: handfast_protocol::UserName::new("ann").unwrap(), heir: None };
    world.get(Request::Access(remove)).unwrap();
    publish(&mut world, "prices", "missed");
    assert_eq!(world.count("mine"), 0);
    // Subscribing again takes the subscription over.
    world.get(subscribe("prices", "mine", &[])).unwrap();
    assert_eq!(states(&mut world, UserId::ADMINISTRATOR, "prices").unwrap(), [SubscriptionState::Active]);
}

#[test]
fn filters_and_subscriptions_are_limited() {
    let (mut world, _) = prices_and_mine();
    for number in 0..FILTERS_MAX {
        world.get(subscribe("prices", "mine", &[&format!("n={number}")])).unwrap();
    }
    world.get(subscribe("prices", "mine", &["n=0"])).expect("the filter is known");
    let refused = world.get(subscribe("prices", "mine", &["n=more"])).unwrap_err();
    assert!(refused.to_string().contains("at most 64 filters"), "{refused}");

    for number in 1..=TOPIC_SUBSCRIPTIONS_MAX {
        let name = format!("q{number}");
        world.create(&name);
        let result = world.get(subscribe("prices", &name, &[]));
        assert_eq!(result.is_ok(), number < TOPIC_SUBSCRIPTIONS_MAX, "{number}: {result:?}");
    }
    // Each message has an entry of its own, and the subscriptions survive a crash.
    let id = world.begin();
    (0..3).for_each(|_| world.send(Some(id), "prices", "x"));
    let entries = world.log.len();
    world
        .coordinator(handfast_coordinator::Request::Commit { id, votes: handfast_coordinator::Votes::default() })
        .unwrap();
    let mut world = world.crash(0);
    distribute(&mut world);
    assert!(world.log.len() >= entries + 4);
    assert_eq!((world.count("q1"), world.count("q999"), world.count("mine")), (3, 3, 0));
}

#[test]
fn a_copy_that_has_passed_eight_topics_is_dead_lettered() {
    let mut world = World::new();
    let name = |number: u8| format!("t{number}");
    create_topic(&mut world, "t0");
    for number in 1..=TOPICS_PASSED_MAX {
        create_topic(&mut world, &name(number));
        world.get(subscribe(&name(number - 1), &name(number), &[])).unwrap();
    }
    world.create("end");
    world.get(subscribe(&name(TOPICS_PASSED_MAX), "end", &[])).unwrap();
    let refused = world.get(subscribe("t5", "t2", &[])).unwrap_err();
    assert!(refused.to_string().starts_with("t2 already sends to t5"), "{refused}");
    publish(&mut world, "t0", "nine topics");
    publish(&mut world, "t1", "eight topics");
    assert_eq!(world.receive(None, "end").as_deref(), Some("eight topics"));
    assert_eq!(world.node.state().queue.queue(handfast_queue::QueueId::DEAD_LETTER).unwrap().messages, 1);
}

#[test]
fn the_copy_of_a_request_is_correlated_with_the_original() {
    let (mut world, _) = prices_and_mine();
    world.create("replies");
    world.get(subscribe("prices", "mine", &[])).unwrap();
    let (mut plain, mut options) = (message("prices", "x"), DeliveryOptions::default());
    plain.properties.response_queue = Some(queue("replies"));
    (options.acknowledge, options.acknowledge_to) = (Acknowledge::FAILURES, Some(queue("replies")));
    let messages = vec![leader::NewMessage { options: options.boxed(), ..plain.clone() }, plain];
    let sent = world.queues(leader::Request::Send { xid: None, producer: None, messages });
    let Ok(leader::Response::Sent { ids, .. }) = sent else { panic!("{sent:?}") };
    distribute(&mut world);
    let copies = world.peek(queue("mine"), 2, 1);
    assert_eq!(copies[0].message.properties.correlation_id, ids[0].to_string());
    assert!(copies[1].message.properties.correlation_id.is_empty());
}

/// The destination of a webhook drops a message whose id it has seen (P1).
#[test]
fn p1_a_restored_server_gives_no_message_and_no_copy_the_id_of_a_lost_one() {
    let (mut world, _) = prices_and_mine();
    world.get(subscribe("prices", "mine", &[])).unwrap();
    let restored = world.copy(Incarnation(2));
    let ids = [world.crash(0), restored].map(|mut world| {
        world.send(None, "mine", "sent");
        publish(&mut world, "prices", "copied");
        let page = world.peek(queue("mine"), 9, 0);
        Vec::from_iter(page.iter().map(|received| received.message.id))
    });
    assert_eq!(std::collections::BTreeSet::from_iter(ids.concat()).len(), 4, "{ids:?}");
}
