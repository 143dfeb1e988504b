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
fn an_outage_alerts_and_keeps_the_backlog_however_often_the_trigger_restarts() {
    for (code, workers, dead) in [(1, "1", 4), (1, "4", 0), (127, "1", 0), (127, "4", 0)] {
        let server = orders("2", &GOOD);
        std::fs::write(server.path("down"), "").unwrap();
        for _ in 0..3 {
            let mut running = Trigger::start(&mut booking(&server, code, workers));
            running.until_logged("handfast queue reject orders");
            running.terminate();
        }
        assert!(http_get(server.address(), "/metrics").contains("handfast_queue_stalled_messages{queue=\"orders\"}"));
        let overview = http_get(server.address(), "/");
        assert!(overview.contains("orders is stalled") && !overview.contains("<no>"), "{overview}");
        std::fs::remove_file(server.path("down")).unwrap();
        assert_eq!(drain(booking(&server, code, workers))["committed"], 8 - dead);
        assert!(workers != "1" || booked(&server) == GOOD[dead..].concat());
        assert_eq!((stalled(&server), dead_letters(&server).len()), (0, dead));
    }
}

#[test]
fn one_success_dead_letters_the_refused_messages() {
    let server = orders("2", &[["bad"; 8], GOOD].concat());
    let summary = drain(booking(&server, 1, "4"));
    assert!(summary["committed"] == 8 && summary["dead_lettered"] == 8, "{summary}");
    assert_eq!(server.bodies("dead-letter"), ["bad"; 8]);
}

#[test]
fn a_message_that_is_always_deferred_gives_way_but_is_not_overtaken_within_its_key() {
    let server = Server::start();
    server.run(&["queue", "create", "orders", "--max-abandoned", "3", "--retry", "1ms", "--order", "key"]).ok();
    for (body, key) in [("bad", "1"), ("a", "1"), ("b", "2")] {
        server.run(&["send", "orders", body, "--key", key]).ok();
    }
    assert_eq!(drain(booking(&server, 75, "1"))["dead_lettered"], 1);
    assert_eq!(booked(&server), "ba");
}

#[test]
fn in_strict_order_a_deferred_message_holds_up_the_others_until_it_is_rejected() {
    let server = orders("1", &["bad", "a", "b"]);
    let mut running = Trigger::start(&mut booking(&server, 75, "1"));
    running.until_logged("use several workers or --order key");
    assert_eq!(booked(&server), "");
    crate::harness::until("the message is rejected", || {
        server.run(&["trigger", "reject", "orders"]);
        server.bodies("dead-letter") == ["bad"]
    });
    crate::harness::until("the others are booked", || booked(&server) == "ab");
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
