//! An action that fails for every message, or always for the same ones.

use std::process::Command;

use super::support::{Trigger, dead_letters, drain, length, orders, trigger};
use crate::harness::{Run, Server, http_get};
use crate::http::request;

const GOOD: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// The program fails with `code` for the body `bad`, and for every body while the file `down` exists.
fn booking(server: &Server, code: u8, workers: &str) -> Command {
    let script = format!(
        r#"body=$(cat)
        if [ "$body" = bad ] || [ -e down ]; then echo "<no> $body $HANDFAST_MESSAGE_ID" >&2; exit {code}; fi
        printf %s "$body" >>booked"#
    );
    std::fs::write(server.path("book.sh"), script).unwrap();
    let mut command = trigger(server, "out.toml", "queue = 'orders'\ncommand.run = ['sh', 'book.sh']");
    command.args(["--workers", workers]);
    command
}

fn booked(server: &Server) -> String {
    std::fs::read_to_string(server.path("booked")).unwrap_or_default()
}

fn stalled(server: &Server) -> u64 {
    server.run(&["trigger", "stalls", "--output", "json"]).json()[0]["messages"].as_u64().unwrap_or(0)
}

#[test]
fn an_outage_alerts_and_costs_no_message_however_often_the_trigger_restarts() {
    for (code, workers) in [(1, "1"), (1, "4"), (127, "1"), (127, "4")] {
        let server = orders("2", &GOOD);
        std::fs::write(server.path("down"), "").unwrap();
        for _ in 0..3 {
            let mut running = Trigger::start(&mut booking(&server, code, workers));
            running.until_logged("handfast trigger reject orders");
            running.terminate();
        }
        assert!(http_get(server.address(), "/metrics").contains("handfast_queue_stalled_messages{queue=\"orders\"}"));
        let overview = http_get(server.address(), "/");
        assert!(overview.contains("orders is stalled") && !overview.contains("<no>"), "{overview}");
        std::fs::remove_file(server.path("down")).unwrap();
        assert_eq!(drain(booking(&server, code, workers))["committed"], 8);
        assert!(workers != "1" || booked(&server) == GOOD.concat());
        assert_eq!((stalled(&server), dead_letters(&server)), (0, vec![]));
    }
}

#[test]
fn one_success_dead_letters_the_refused_messages() {
    for workers in ["1", "4"] {
        let server = orders("2", &[["bad"; 8], GOOD].concat());
        let summary = drain(booking(&server, 1, workers));
        assert!(summary["committed"] == 8 && summary["dead_lettered"] == 8, "{summary}");
        assert_eq!(server.bodies("dead-letter"), ["bad"; 8]);
    }
}

#[test]
fn a_message_that_is_always_deferred_gives_way_but_is_not_overtaken_within_its_key() {
    for (order, expected) in [(&[][..], "ab"), (&["--order", "key"], "ba")] {
        let server = Server::start();
        server.run(&[&["queue", "create", "orders", "--max-abandoned", "3", "--retry", "1ms"], order].concat()).ok();
        for (body, key) in [("bad", "1"), ("a", "1"), ("b", "2")] {
            server.run(&["send", "orders", body, "--key", key]).ok();
        }
        assert_eq!(drain(booking(&server, 75, "1"))["dead_lettered"], 1);
        assert_eq!(booked(&server), expected);
    }
}

#[test]
fn failures_add_up_over_runs_and_an_operator_ends_the_stall() {
    let server = orders("1", &["bad"; 4]);
    assert_eq!(drain(booking(&server, 1, "1"))["dead_lettered"], 4);
    server.run(&["send", "orders", "bad"]).ok();
    let mut command = booking(&server, 1, "1");
    let draining = std::thread::spawn(move || Run::of(command.arg("--until-empty")));
    crate::harness::until("the queue is stalled", || stalled(&server) == 1);
    assert_eq!(request(&server, "GET /v1/stalls", "").json()[0]["queue"], "orders");
    assert_eq!(server.run(&["trigger", "reject", "orders", "--output", "json"]).json()["dead_lettered"], 1);
    draining.join().unwrap().done();
    assert!(length(&server, "orders") == 0 && dead_letters(&server)[4].1.contains("exit code 1: <no> bad"));
    assert_eq!(request(&server, "POST /v1/queues/orders/reject-stalled", "").json()["dead_lettered"], 0);
    let audit = server.run(&["audit", "--action", "queue.purge", "--output", "json"]).json();
    assert_eq!(audit[0]["detail"], "dead-letter; stalled messages: 1");
}

#[test]
fn a_crash_does_not_bring_back_an_overtaken_message() {
    let server = orders("1", &["1", "2"]);
    let mut command = booking(&server, 1, "1");
    let script = r#"body=$(cat)
        [ "$body" = 2 ] || [ -e crashed ] || exit 1
        printf %s "$body" >>booked
        [ -e crashed ] || { touch crashed; kill -9 $PPID; }"#;
    std::fs::write(server.path("book.sh"), script).unwrap();
    assert!(!command.arg("--until-empty").output().unwrap().status.success());
    assert!(command.output().unwrap().status.success());
    assert_eq!(booked(&server), "22");
    assert_eq!(server.bodies("dead-letter"), ["1"]);
}
