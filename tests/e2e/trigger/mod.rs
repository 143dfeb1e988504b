//! Tests of triggers: the real binary against a real server and real databases.

mod backup;
mod batches;
mod chains;
mod collector;
mod database_tls;
mod demo;
mod failures;
mod faults;
mod foreign_keys;
mod forms;
mod gone_orphans;
mod keys;
mod literals;
mod lost_commits;
mod mariadb;
mod moved_databases;
mod online_backup;
mod orphans;
mod pooler;
mod postgres;
mod protection;
mod repair;
mod replay;
mod replies;
mod snapshot;
mod sqlite;
mod standby;
mod statement_errors;
mod too_large;
mod traces;
mod values;
mod xml;

use handfast_client::Handfast;
use serde_json::{Value, json};

use crate::harness::Server;

/// A server with the queues that the triggers here name.
fn with_queues(max_attempts: &str) -> Server {
    let server = Server::start();
    create_queues(&server, max_attempts);
    server
}

fn create_queues(server: &Server, max_attempts: &str) {
    server.run(&["queue", "create", "orders", "--max-attempts", max_attempts]).ok();
    server.run(&["queue", "create", "shipments"]).ok();
}

/// Writes a trigger from the orders to the shipments and runs it until the orders are empty. Returns its summary.
#[track_caller]
fn run(server: &Server, statements: &[&str]) -> Value {
    write(server, statements);
    let run = server.run(&["trigger", "run", "trigger.toml", "--until-empty", "--output", "json"]);
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let mut summary = run.json();
    let fields = summary.as_object_mut().unwrap();
    for measured in ["seconds", "rate"] {
        assert!(fields.remove(measured).unwrap().as_f64().unwrap() > 0.0);
    }
    summary
}

/// Begins a transaction and returns its number, which counts the transactions that were begun there.
fn begun(server: &Server) -> u64 {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let begin = async { Handfast::connect(&server.url()).await.unwrap().begin().await.unwrap().id() };
    runtime.block_on(begin).sequence
}

fn write(server: &Server, statements: &[&str]) {
    let text = format!(
        "queue = \"orders\"\n[database]\nresource = \"ledger\"\nstatements = {}\n[send]\nqueue = \"shipments\"\n",
        json!(statements)
    );
    std::fs::write(server.path("trigger.toml"), text).unwrap();
}

fn summary(committed: u64, dead_lettered: u64, failed_attempts: u64) -> Value {
    json!({
        "committed": committed, "dead_lettered": dead_lettered, "failed_attempts": failed_attempts,
        "rolled_back": 0, "heuristic": 0, "unknown": 0,
    })
}

/// Body, reason, attempts and error of each dead letter.
fn dead_letters(server: &Server) -> Vec<[String; 4]> {
    let found = server.run(&["dead-letter", "list", "--output", "json"]).json();
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let words = |letter: &Value| ["body", "reason", "attempts", "error"].map(|name| plain(&letter[name]));
    found.as_array().unwrap().iter().map(words).collect()
}

/// Why the server cannot use its only resource.
fn problem(server: &Server) -> String {
    server.json("resource list")[0]["problem"].as_str().unwrap().to_owned()
}
