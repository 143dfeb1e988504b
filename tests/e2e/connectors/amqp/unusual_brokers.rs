//! The results and faults that RabbitMQ cannot be made to give.

use fe2o3_amqp::types::definitions::{AmqpError, Error, Handle, LinkError};
use fe2o3_amqp::types::messaging::{Accepted, DeliveryState, Modified, Rejected};
use fe2o3_amqp::types::performatives::{Detach, Flow};
use fe2o3_amqp::types::sasl::SaslCode;
use handfast_client::Message;

use super::scripted::Broker;
use super::{PASSWORD, assert_unblamed, impatient, inbound, numbered, outbound, texts};
use crate::connectors::support::{Trigger, dead_letters, length, receive_all, send_all};
use crate::harness::Server;

fn rejected(condition: AmqpError, description: &str) -> Rejected {
    Rejected { error: Some(Error::new(condition, description.to_owned(), None)) }
}

/// An encoded message with one `data` section.
pub fn data(body: &[u8]) -> Vec<u8> {
    [&[0x00, 0x53, 0x75, 0xb0][..], &u32::try_from(body.len()).unwrap().to_be_bytes(), body].concat()
}

#[test]
fn modified_and_malformed_count_attempts_and_a_full_queue_does_not() {
    let (server, broker) = (Server::start(), Broker::listen());
    server.run(&["queue", "create", "orders", "--max-attempts", "2", "--retry", "10ms"]).ok();
    send_all(&server, "orders", [Message::text("x".repeat(2_000))]);
    let mut trigger = Trigger::start(&mut outbound(&server, &broker.keys()));
    let mut link = broker.attach();
    let outcomes: [DeliveryState; 4] = [
        rejected(AmqpError::ResourceLimitExceeded, "full").into(),
        Modified { delivery_failed: Some(true), undeliverable_here: None, message_annotations: None }.into(),
        rejected(AmqpError::InternalError, "later").into(),
        rejected(AmqpError::DecodeError, &format!("bad\nfield for {PASSWORD}")).into(),
    ];
    let mut tries = Vec::new();
    for outcome in outcomes {
        let (id, bytes) = link.take();
        link.settle(id, outcome);
        tries.push(bytes);
    }
    trigger.until("it is a dead letter", || length(&server, "orders") == 0);
    let (attempts, error) = dead_letters(&server).remove(0);
    assert!(attempts == 2 && error.ends_with("amqp:decode-error: bad field for [secret]"), "{attempts} {error}");
    tries.dedup();
    assert_eq!(tries.len(), 1);
}

#[test]
fn a_message_that_ends_the_link_does_not_block_the_next() {
    let (server, broker) = (Server::start().with_queues(&["orders"]), Broker::listen());
    send_all(&server, "orders", numbered(0..2));
    let mut trigger = Trigger::start(&mut outbound(&server, &broker.keys()));
    broker.log_in(SaslCode::SysTemp);
    let mut link = broker.attach();
    link.take();
    link.send(&Detach { handle: Handle(0), closed: true, error: Some(LinkError::MessageSizeExceeded.into()) });
    let mut link = broker.attach();
    let (id, bytes) = link.take();
    assert!(bytes.ends_with(&data(b"1")));
    link.settle(id, Accepted {});
    trigger.until("both are gone", || length(&server, "orders") == 0);
    assert!(dead_letters(&server)[0].1.contains("amqp:link:message-size-exceeded"));
}

#[test]
fn a_slow_broker_gets_heartbeats_and_no_second_copy() {
    let (server, broker) = (Server::start().with_queues(&["orders"]), Broker::listen());
    send_all(&server, "orders", numbered(0..1));
    let mut trigger = Trigger::start(&mut impatient(&server, &broker.keys()));
    let mut link = broker.attach();
    trigger.until_logged("took no message");
    let (id, _) = link.take();
    link.send(&link.flow(5, 5));
    trigger.until_logged("did not confirm");
    link.send(&Flow { drain: true, ..link.flow(5, 5) });
    let drained = link.read::<Flow>().body;
    assert_eq!((drained.delivery_count, drained.link_credit), (Some(6), Some(0)));
    link.send(&link.flow(10, 10));
    link.expect_heartbeats(30);
    link.settle(id, Accepted {});
    trigger.until("it is committed", || length(&server, "orders") == 0);
    assert_eq!(dead_letters(&server), []);
}

#[test]
#[ignore = "nightly: waits for half a minute"]
fn nightly_a_silent_broker_is_left_in_both_directions() {
    let (server, to, from) = (Server::start().with_queues(&["orders", "inbox"]), Broker::listen(), Broker::listen());
    send_all(&server, "orders", numbered(0..1));
    let mut sending = Trigger::start(&mut impatient(&server, &to.keys()));
    let mut receiving = Trigger::start(&mut inbound(&server, &from.keys()));
    let (mut silent, _also_silent) = (to.attach(), from.attach());
    let (_, first) = silent.take();
    receiving.until_logged("has been silent");
    from.attach().read::<Flow>();
    drop(receiving);
    sending.until_logged("has been silent");
    let mut link = to.attach();
    assert_eq!(link.take().1, first);
    drop(link);
    sending.terminate();
    assert_unblamed(&server, 1);
}

#[test]
fn messages_that_no_queue_can_take_are_dead_letters_and_the_next_one_passes() {
    let (server, broker) = (Server::start().with_queues(&["inbox"]), Broker::listen());
    let _trigger = Trigger::start(&mut inbound(&server, &broker.keys()));
    let mut link = broker.attach();
    link.read::<Flow>();
    // Above Handfast's limit, and above this server's.
    link.deliver(0, &data(&vec![0; 70 << 20]), false);
    link.deliver(1, &data(&vec![0; 5 << 20]), false);
    link.deliver(2, b"not AMQP", false);
    link.deliver(3, &data(&vec![0; 100_000]), true);
    link.deliver(4, &data(b"lamp"), false);
    assert_eq!(link.outcomes(4), [0, 1, 2, 4].map(|id| (id, Accepted {}.into())));
    let sizes: Vec<_> = receive_all(&server, "dead-letter").iter().map(|letter| letter.body.len()).collect();
    assert_eq!((sizes[..3].iter().sum::<usize>(), &sizes[3..]), ((70 << 20) + 8, &[5 << 20, 8][..]));
    assert_eq!(texts(&receive_all(&server, "inbox")), ["lamp"]);
}
