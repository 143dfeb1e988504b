//! Process-wide conditions, such as disk space and size limits, apply to every leadership.

use bytes::Bytes;
use handfast_queue::leader::{self, RequestRefused, Space};
use handfast_state_machine::{Event, Refusal, Sizes};
use handfast_test_requests::new_message;

use crate::world::{World, queue};

fn send(bytes: usize) -> leader::Request {
    let message = new_message(queue("orders"), vec![b'x'; bytes]);
    leader::Request::Send { xid: None, producer: None, messages: vec![message] }
}

/// If the disk is full before an epoch begins, it is full in that epoch and in the next one (P18).
#[test]
fn p18_a_leadership_begins_with_the_space_that_there_is() {
    let mut world = World::with_queues(&["orders"]);
    assert!(world.queues(send(1)).is_ok());
    world.lead();
    world.step(Event::Space(Space::Low));
    world.settle();
    for _ in 0..2 {
        assert!(matches!(world.queues(send(1)), Err(Refusal::Queue(RequestRefused::NoSpace { .. }))));
        let waiting = world.count("orders") == 1;
        assert_eq!(world.receive(None, "orders").is_some(), waiting, "receives go on");
        world.lead();
        world.settle();
    }
    world.step(Event::Space(Space::Ample));
    assert!(world.queues(send(1)).is_ok());
}

#[test]
fn bodies_have_the_limit_that_the_operator_sets() {
    let queues = leader::Sizes { body_bytes_max: 100, ..leader::Sizes::default() };
    let mut world = World::new().with_sizes(Sizes { queues, ..Sizes::default() });
    world.create("orders");
    for _ in 0..2 {
        assert!(world.queues(send(100)).is_ok());
        let refused = RequestRefused::BodyTooLarge { bytes: 101, limit: 100 };
        assert_eq!(world.queues(send(101)), Err(Refusal::Queue(refused)));
        let stage = leader::Request::StageBody { body: None, bytes: Bytes::from(vec![b'x'; 200]), rejected: false };
        let refused = RequestRefused::BodyTooLarge { bytes: 200, limit: 100 };
        assert_eq!(world.queues(stage), Err(Refusal::Queue(refused)));
        world.lead();
        world.settle();
    }
}

#[test]
fn empty_headers_count_towards_the_size_of_a_send() {
    let mut world = World::at_level(handfast_state_machine::limits::FEATURE_LEVEL);
    world.create("orders");
    let mut message = crate::world::message("orders", "x");
    message.properties.extension = vec![Default::default(); 300_000];
    let sent = world.queues(leader::Request::Send { xid: None, producer: None, messages: vec![message] });
    assert!(matches!(sent, Err(Refusal::Queue(RequestRefused::SendTooLarge { .. }))), "{sent:?}");
}
