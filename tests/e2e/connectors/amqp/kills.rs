//! Kills the trigger and the server while messages pass to and from RabbitMQ.

use std::process::Command;
use std::time::Duration;

use super::peer::{self, with_ids};
use super::rabbitmq::Rabbitmq;
use super::{inbound, numbered, outbound, texts};
use crate::connectors::support::{Trigger, drain, length, receive_all, send_all};
use crate::harness::Server;

const ROUNDS: usize = 100;
const PER_ROUND: usize = 100;
const TOTAL: usize = ROUNDS * PER_ROUND;
const PUBLISH_EVERY: Duration = Duration::from_millis(2);

/// Starts the trigger, and kills first the server and then the trigger, each after some progress or at the `goal`.
fn kill_both(server: &mut Server, command: &mut Command, goal: usize, progress: impl Fn(&Server) -> usize) {
    let mut earlier = progress(server);
    let mut trigger = Trigger::start(command);
    trigger.until("it makes progress", || progress(server) >= goal.min(earlier + 1));
    server.restart();
    earlier = progress(server);
    trigger.until("it makes progress again", || progress(server) >= goal.min(earlier + 1));
}

#[test]
#[ignore = "nightly: 200 kills"]
fn nightly_each_message_from_rabbitmq_arrives_once_and_in_order() {
    let Some(rabbitmq) = Rabbitmq::start() else { return };
    let (mut server, keys, peer) =
        (Server::start().with_queues(&["inbox"]), rabbitmq.keys("/queues/in"), rabbitmq.peer());
    let mut command = inbound(&server, &keys);
    for goal in (1..=ROUNDS).map(|round| round * PER_ROUND) {
        std::thread::scope(|scope| {
            // Single messages keep the trigger busy until the kills.
            let slowly = with_ids(goal - PER_ROUND..goal).inspect(|_| std::thread::sleep(PUBLISH_EVERY));
            scope.spawn(move || peer.publish_in_groups(1, "/queues/in", slowly));
            kill_both(&mut server, &mut command, goal, |server| length(server, "inbox"));
        });
    }
    drain(inbound(&server, &keys));
    let arrived = texts(&receive_all(&server, "inbox"));
    let misplaced = arrived.iter().enumerate().find(|(index, text)| index.to_string() != **text);
    assert_eq!((arrived.len(), misplaced), (TOTAL, None));
    assert_eq!(peer.take_all("/queues/in"), []);
}

#[test]
#[ignore = "nightly: 200 kills"]
fn nightly_no_message_to_rabbitmq_is_lost_and_a_kill_repeats_at_most_one() {
    let Some(rabbitmq) = Rabbitmq::start() else { return };
    let (mut server, keys) = (Server::start().with_queues(&["orders"]), rabbitmq.keys("/queues/out"));
    let mut command = outbound(&server, &keys);
    send_all(&server, "orders", numbered(0..TOTAL));
    for _ in 0..ROUNDS {
        kill_both(&mut server, &mut command, TOTAL, |server| TOTAL - length(server, "orders"));
    }
    let left = length(&server, "orders");
    drain(outbound(&server, &keys));
    let mut arrived: Vec<_> =
        rabbitmq.peer().take_all("/queues/out").iter().map(|m| (peer::text(m), peer::id(m))).collect();
    let all = arrived.len();
    arrived.dedup();
    let misplaced = arrived.iter().enumerate().find(|(index, (text, _))| index.to_string() != *text);
    assert_eq!((arrived.len(), misplaced), (TOTAL, None));
    println!("{} kills repeated {} messages; {left} were left after the last", 2 * ROUNDS, all - TOTAL);
    assert!(all - TOTAL <= 2 * ROUNDS);
}
