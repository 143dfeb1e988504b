//! Both directions with RabbitMQ, and the results that it can be made to give.

use std::time::Duration;

use fe2o3_amqp::types::messaging::{AmqpValue, ApplicationProperties, Body, Properties};
use fe2o3_amqp::types::primitives::Value;
use handfast_client::Message;

use super::peer::{self, Amqp, Peer, message, with_ids};
use super::rabbitmq::{MESSAGE_BYTES_MAX, Rabbitmq};
use super::{assert_stops, assert_unblamed, impatient, inbound, keeping, numbered, outbound, texts};
use crate::connectors::support::{Trigger, dead_letters, drain, length, receive_all, send_all};
use crate::harness::Server;

/// One test, because RabbitMQ takes seconds to start.
#[test]
fn messages_pass_to_and_from_rabbitmq() {
    let Some(rabbitmq) = Rabbitmq::start() else { return };
    let server = Server::start().with_queues(&["orders", "inbox"]);
    messages_go_out(&server, &rabbitmq);
    messages_come_in_once(&server, rabbitmq.peer(), &rabbitmq.keys("/queues/in"), "/queues/in");
    a_message_comes_back_as_it_went_in(&server, rabbitmq.peer(), &rabbitmq.keys("/queues/out"), "/queues/out");

    rabbitmq.peer().publish("/queues/full", [message(None, "first")]);
    send_all(&server, "orders", numbered(0..1));
    for (address, reason) in [("/queues/full", "rejected the message"), ("/exchanges/unbound", "released the message")]
    {
        let mut trigger = Trigger::start(&mut outbound(&server, &rabbitmq.keys(address)));
        trigger.until_logged(reason);
        trigger.terminate();
    }
    assert_stops(outbound(&server, &rabbitmq.keys("/queues/missing")), "amqp:not-found");
    assert_stops(outbound(&server, &rabbitmq.keys("missing")), "must begin with /queues/");
    assert_stops(inbound(&server, &rabbitmq.keys("/queues/secret")), "amqp:unauthorized-access");
    assert_unblamed(&server, 1);
    assert_stops(inbound(&server, &rabbitmq.keys("/queues/stream")), "it is a stream");
    keeping::odd_messages_become_dead_letters(&rabbitmq);
    keeping::only_unconvertible_messages_become_dead_letters(&rabbitmq);
    keeping::a_stop_among_returned_messages_keeps_their_order(&rabbitmq);
    keeping::restarts_do_not_use_up_the_delivery_limit(&rabbitmq);
    routing_keys_are_kept(&rabbitmq);
}

fn routing_keys_are_kept(rabbitmq: &Rabbitmq) {
    let server = Server::start().with_queues(&["inbox"]);
    server.run_all(&["queue create orders --max-attempts 1"]);
    let pass = |key: &str| {
        drain(outbound(&server, &format!("{}routing_key = '{key}'", rabbitmq.keys("/exchanges/events"))));
        drain(inbound(&server, &rabbitmq.keys("/queues/in")));
    };
    for key in ["order.paid", "order.a%2Fb", "order.paid"] {
        rabbitmq.peer().publish(&format!("/exchanges/events/{key}"), [message(Some(7), "the same")]);
    }
    send_all(&server, "orders", [r#"{"event": "unbound"}"#, r#"{"event": "order.new"}"#].map(Message::text));
    pass(":event");
    assert!(dead_letters(&server)[0].1.contains("no queue for the message's routing key"));
    let relay = || {
        let arrived = receive_all(&server, "inbox");
        let headers = arrived.iter().flat_map(|message| &message.properties.extension);
        let keys: Vec<_> = headers.filter(|(name, _)| name == "x-routing-key").map(|(_, key)| key.clone()).collect();
        assert_eq!(keys, ["order.paid", "order.a/b", "order.new"]);
        arrived.into_iter().map(|old| Message { properties: old.message.properties, body: "relayed".into() })
    };
    send_all(&server, "orders", relay());
    pass("keep");
    assert_eq!(relay().len(), 3);
}

fn messages_go_out(server: &Server, rabbitmq: &Rabbitmq) {
    let (several_frames, too_large) = ("x".repeat(MESSAGE_BYTES_MAX - 1_000), "x".repeat(MESSAGE_BYTES_MAX));
    send_all(server, "orders", ["first", several_frames.as_str(), too_large.as_str(), "last"].map(Message::text));
    let mut trigger = Trigger::start(&mut outbound(server, &rabbitmq.tls_keys("/queues/out")));
    trigger.until("the queue is empty", || length(server, "orders") == 0);
    assert!(trigger.terminate().contains("at least once"));
    let arrived = rabbitmq.peer().take_all("/queues/out");
    assert!(arrived.iter().map(peer::text).eq(["first", several_frames.as_str(), "last"]), "{}", arrived.len());
    assert!(arrived.iter().all(|message| message.header.as_ref().unwrap().durable));
    let letters = dead_letters(server);
    assert!(letters.len() == 1 && letters[0].1.contains("the broker takes at most 200000"), "{letters:?}");
}

/// The broker's queue is empty afterwards. The message `headers` becomes a dead letter.
pub fn messages_come_in_once(server: &Server, peer: Peer, keys: &str, address: &str) {
    let headers = ApplicationProperties::builder().insert("note", "x".repeat(40_000)).build();
    let large = "y".repeat(150_000);
    let messages = [
        message(Some(1), "first"),
        message(Some(1), "first"),
        message(Some(1), "the same id"),
        Amqp { application_properties: Some(headers), ..message(Some(2), "headers") },
        message(None, "no id"),
        message(None, "no id"),
        Amqp { body: Body::Value(AmqpValue(Value::String(large.clone()))), ..message(Some(3), "") },
    ];
    peer.publish(address, messages);
    drain(inbound(server, keys));
    let arrived = texts(&receive_all(server, "inbox"));
    assert!(arrived == ["first", "the same id", "no id", "no id", large.as_str()], "{}", arrived.len());
    assert_eq!(peer.take_all(address), []);
    assert!(receive_all(server, "dead-letter").last().unwrap().body.ends_with(b"headers"));
}

pub fn a_message_comes_back_as_it_went_in(server: &Server, peer: Peer, keys: &str, address: &str) {
    let properties = Properties {
        message_id: Some(7.into()),
        subject: Some("lamps".to_owned()),
        correlation_id: Some(8.into()),
        group_id: Some("customer-9".to_owned()),
        ..Properties::default()
    };
    let original = Amqp {
        properties: Some(properties),
        application_properties: Some(ApplicationProperties::builder().insert("count", 2_i64).build()),
        body: Body::Value(AmqpValue(Value::Map([(Value::from("sequence"), Value::Int(1))].into_iter().collect()))),
        ..message(None, "")
    };
    peer.publish(address, [original.clone()]);
    drain(inbound(server, keys));
    let arrived = receive_all(server, "inbox").remove(0);
    assert_eq!((arrived.properties.label.as_str(), arrived.order_key.as_deref()), ("lamps", Some("customer-9")));
    send_all(server, "orders", [Message { properties: arrived.properties.clone(), body: arrived.body.clone() }]);
    drain(outbound(server, keys));
    let back = peer.take_all(address).remove(0);
    assert_eq!(back.properties, original.properties.map(|fields| Properties { group_id: None, ..fields }));
    assert_eq!((back.application_properties, back.body), (original.application_properties, original.body));
}

#[test]
#[ignore = "nightly: RabbitMQ delays each refused login"]
fn nightly_wrong_settings_are_named() {
    let Some(rabbitmq) = Rabbitmq::start() else { return };
    let (server, keys) = (Server::start().with_queues(&["orders", "inbox"]), rabbitmq.keys("/queues/out"));
    send_all(&server, "orders", numbered(0..1));
    for direction in [outbound, inbound] {
        let mut wrong_password = direction(&server, &keys);
        wrong_password.env("BROKER_PASSWORD", "wrong");
        assert_stops(wrong_password, "refuses the login");
        let anonymous = format!("url = 'amqp://127.0.0.1:{}'\naddress = '/queues/out'\n", rabbitmq.port);
        assert_stops(direction(&server, &anonymous), "refuses the login");
        Trigger::start(&mut direction(&server, &keys.replace("/retail", "/other"))).until_logged("the virtual host");
        let tls_port = keys.replace(&rabbitmq.port.to_string(), &rabbitmq.tls_port.to_string());
        assert_stops(direction(&server, &tls_port), "needs amqps://");
        let mut untrusted = Trigger::start(&mut direction(&server, &rabbitmq.untrusted_keys("/queues/out")));
        untrusted.until_logged("certificate");
        untrusted.terminate();
    }
    assert_unblamed(&server, 1);
}

#[test]
#[ignore = "nightly: waits for more than a minute"]
fn nightly_an_alarm_and_a_minute_away_count_nothing() {
    let Some(rabbitmq) = Rabbitmq::start() else { return };
    let server = Server::start();
    server.run(&["queue", "create", "orders", "--max-attempts", "1"]).ok();
    server.run(&["queue", "create", "inbox"]).ok();
    let mut sending = Trigger::start(&mut impatient(&server, &rabbitmq.keys("/queues/out")));
    let mut receiving = Trigger::start(&mut inbound(&server, &rabbitmq.keys("/queues/out")));

    rabbitmq.control(&["set_disk_free_limit", "1000000GB"]);
    send_all(&server, "orders", numbered(0..2));
    sending.until_logged("resource alarm");
    rabbitmq.control(&["set_disk_free_limit", "1MB"]);
    receiving.until("the messages have passed", || length(&server, "inbox") == 2);

    rabbitmq.control(&["stop_app"]);
    send_all(&server, "orders", numbered(2..4));
    sending.until_logged("cannot connect");
    receiving.until_logged("cannot connect");
    std::thread::sleep(Duration::from_secs(60));
    rabbitmq.control(&["start_app"]);
    receiving.until("the messages have passed", || length(&server, "inbox") == 4);
    assert_eq!(texts(&receive_all(&server, "inbox")), ["0", "1", "2", "3"]);
    assert_eq!(dead_letters(&server), []);
}

/// A quorum queue drops a message after 20 deliveries, so the trigger must keep what it has fetched.
#[test]
#[ignore = "nightly: waits for longer than RabbitMQ's idle timeout"]
fn nightly_a_source_waits_for_its_server_on_one_connection() {
    let Some(rabbitmq) = Rabbitmq::start() else { return };
    let mut server = Server::start().with_queues(&["inbox"]);
    let mut trigger = Trigger::start(&mut inbound(&server, &rabbitmq.keys("/queues/quorum")));
    rabbitmq.peer().publish("/queues/quorum", with_ids(0..1));
    trigger.until("it works", || length(&server, "inbox") == 1);
    server.kill();
    rabbitmq.peer().publish("/queues/quorum", with_ids(1..3_000));
    std::thread::sleep(Duration::from_secs(70));
    server.start_again();
    trigger.until("all have arrived", || length(&server, "inbox") == 3_000);
    let log = trigger.terminate();
    assert!(!log.contains("the broker"), "{log}");
    assert!(texts(&receive_all(&server, "inbox")).into_iter().eq((0..3_000).map(|number| number.to_string())));
}
