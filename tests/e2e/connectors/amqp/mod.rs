//! Tests of `[amqp]` and `[from.amqp]`. CI starts RabbitMQ once; its other tests belong to the nightly run.

mod artemis;
mod keeping;
mod kills;
pub mod peer;
pub mod rabbitmq;
mod results;
mod scripted;
mod unusual_brokers;

use std::process::Command;

use handfast_client::{Message, Received};

use super::support::trigger;
use crate::harness::{Run, Server};

const USER: &str = "shop";
const PASSWORD: &str = "correct horse";

/// A trigger from the queue `orders` to a broker. `keys` are those of its section.
fn outbound(server: &Server, keys: &str) -> Command {
    with_password(trigger(server, "out.toml", &format!("queue = 'orders'\n[amqp]\n{keys}")))
}

/// Like [`outbound`], with a timeout of one second.
fn impatient(server: &Server, keys: &str) -> Command {
    with_password(trigger(server, "out.toml", &format!("queue = 'orders'\ntimeout = '1s'\n[amqp]\n{keys}")))
}

/// A trigger from a broker to the queue `inbox`.
pub fn inbound(server: &Server, keys: &str) -> Command {
    with_password(trigger(server, "in.toml", &format!("[from.amqp]\n{keys}\n[send]\nqueue = 'inbox'")))
}

fn with_password(mut command: Command) -> Command {
    command.env("BROKER_PASSWORD", PASSWORD);
    command
}

/// The keys of a section that logs in at `host`, which may have a path.
fn keys(scheme: &str, host: &str, address: &str) -> String {
    format!("url = '{scheme}://{USER}@{host}'\npassword_env = 'BROKER_PASSWORD'\naddress = '{address}'\n")
}

/// Messages whose bodies are their numbers.
fn numbered(numbers: std::ops::Range<usize>) -> impl Iterator<Item = Message> {
    numbers.map(|number| Message::text(number.to_string()))
}

fn texts(messages: &[Received]) -> Vec<String> {
    messages.iter().map(|message| String::from_utf8_lossy(&message.body).into_owned()).collect()
}

/// Asserts that the trigger stops with this text in its error.
#[track_caller]
fn assert_stops(mut trigger: Command, expected: &str) {
    let run = Run::of(trigger.arg("--until-empty"));
    assert!(run.code == Some(1) && run.stderr.contains(expected) && !run.stderr.contains(PASSWORD), "{run:?}");
}

/// Asserts that `orders` has so many messages, and that nothing is counted against them.
#[track_caller]
fn assert_unblamed(server: &Server, count: usize) {
    let found = server.run(&["peek", "orders", "--output", "json"]).json();
    let attempts: Vec<_> = found.as_array().unwrap().iter().map(|message| message["attempts"].as_u64()).collect();
    assert_eq!(attempts, vec![Some(0); count], "{found:#}");
}
