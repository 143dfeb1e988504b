//! The web console in Debian's Chromium, with realistic shop data and a database that is down.

use std::process::Command;
use std::time::Duration;

use handfast_temp_postgres::{Options, PostgresServer};

use crate::harness::session::Session;
use crate::harness::{Run, Server, until};
use crate::http::console::{submit, values};
use crate::http::{receive, request};

/// Names a directory for pictures of all pages.
const PICTURES: &str = "HANDFAST_PICTURES";

/// Each queue with its number of messages, the first of which say this.
const QUEUES: [(&str, u32, &str); 6] = [
    ("invoices", 38, r#"{"invoice": 2041, "customer": "Meyer & Sons", "total": 129.90}"#),
    ("newsletter", 1_204, "ann@example.org"),
    ("orders", 12, r#"{"id": 7001, "items": [{"article": "A-17", "count": 2}], "total": 39.80}"#),
    ("payments", 0, ""),
    ("returns", 3, r#"{"order": 6992, "reason": "wrong size"}"#),
    ("shipments", 57, r#"{"order": 6998, "parcel": "JD0146", "weight": 2.4}"#),
];

/// The messages to dead-letter: source queue, count, and the consumer's error.
const DEAD: [(&str, u32, &str); 3] = [
    ("orders", 9, "customer 4711 does not exist"),
    ("payments", 4, "the bank refused the IBAN DE02120300000000202051"),
    ("shipments", 1, "parcel JD0146 was sent already"),
];

fn fill(server: &Server) {
    for (queue, messages, body) in QUEUES {
        server.run(&["queue", "create", queue]).ok();
        let lines = format!("{body}\n").repeat(messages as usize);
        if messages > 0 {
            server.run_with(&["send", queue, "--lines"], lines.as_bytes()).done();
        }
    }
    server.run(&["queue", "create", "transfers", "--order", "key", "--retry", "1h"]).ok();
    let transfers = "account,amount\nDE02 1203,40.00\nDE89 3704,12.50\nDE02 1203,7.90\n";
    server.run_with(&["send", "transfers", "--csv", "--key-from", "account"], transfers.as_bytes()).ok();
    let (_, transaction) = receive(server, "transfers");
    request(server, &format!("DELETE /v1/transactions/{transaction}"), r#"{"blame": "message", "error": "frozen"}"#);
    for (queue, letters, error) in DEAD {
        for number in 0..letters {
            let body = format!(r#"{{"id": {}, "attempt": "late"}}"#, 6_900 + number);
            server
                .run(&["send", queue, &body, "--priority", "7", "--label", &format!("{queue} {}", 6_900 + number)])
                .ok();
            let (_, transaction) = receive(server, queue);
            let blame = format!(r#"{{"blame": "reject", "error": "{error}"}}"#);
            assert_eq!(request(server, &format!("DELETE /v1/transactions/{transaction}"), &blame).status, 200);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it starts Chromium"]
async fn nightly_people_can_use_the_console_in_a_browser() {
    let (server, mut postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    fill(&server);
    server.run(&["resource", "add", "ledger", "--postgres", &postgres.url()]).done();
    let is_attached = || server.run(&["resource", "list", "--output", "json"]).json()[0]["attached"] == true;
    until("the server can use it", is_attached);
    let (session, doubt) = Session::at_commit_point(server.url()).await;
    postgres.kill();
    drop(session);
    until("it is in doubt", || {
        request(&server, &format!("GET /transaction?id={doubt}"), "").body.contains("is not responding")
    });

    // An in-doubt transaction raises an alert after a minute.
    tokio::time::sleep(Duration::from_secs(60)).await;
    until("the first page tells it", || request(&server, "GET /", "").body.contains("A transaction has been in doubt"));
    // Nothing is built inside the checkout.
    let tools = server.path("browser");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/http/browser");
    let copied = Run::of(Command::new("cp").args(["-r", source]).arg(&tools));
    assert_eq!(copied.code, Some(0), "{copied:?}");
    let installed = Run::of(Command::new("npm").args(["ci", "--no-audit", "--no-fund"]).current_dir(&tools));
    assert_eq!(installed.code, Some(0), "{installed:?}");
    let first = |path: &str, before: &str| {
        let page = request(&server, &format!("GET {path}"), "").body;
        values(&page, before).next().unwrap_or_else(|| panic!("{page}")).to_owned()
    };
    let group = first("/dead-letters", "name=\"group\" value=\"");
    let place = first("/queue?name=orders", "place=");
    let mut check = Command::new("node");
    check.current_dir(&tools).args(["check.mjs", &server.url(), "/", "/queues", "/queue?name=orders"]);
    check.args(["/dead-letters", "/in-doubt", "/topology", "/queue?name=nobody", "/queue?name=transfers"]);
    check.args([format!("/dead-letters?group={group}"), format!("/transaction?id={doubt}")]);
    check.arg(format!("/message?queue=orders&place={place}"));
    if let Some(pictures) = std::env::var_os(PICTURES) {
        check.arg("--pictures").arg(pictures);
    }
    let checked = Run::of(&mut check);
    assert_eq!(checked.code, Some(0), "{}\n{}", checked.text(), checked.stderr);

    postgres.restart().unwrap();
    submit(&server, "/transaction", &format!("id={doubt}&do=ask"));
    until("the button has ended it", || {
        request(&server, "GET /in-doubt", "").body.contains("No transaction is in doubt")
    });
}
