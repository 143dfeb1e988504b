//! `handfast transaction`: inspecting transactions and resolving those in doubt.

use handfast_client::{Blame, CommitOutcome, Handfast, Message};
use handfast_temp_postgres::{Options, PostgresServer};
use handfast_wire::v1;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use serde_json::{Value, json};

use crate::harness::session::{Session, commit};
use crate::harness::{Server, plain, until};

/// A transaction that has received a message and joined a database.
async fn begin(server: &Server) -> (Handfast, handfast_client::Transaction) {
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let mut transaction = handfast.begin().await.unwrap();
    transaction.receive("orders").await.unwrap();
    transaction.sqlite("ledger").await.unwrap();
    transaction.send("orders", Message::text("next")).await.unwrap();
    (handfast, transaction)
}

fn with_queue_and_database() -> Server {
    let server = Server::start();
    rusqlite::Connection::open(server.path("ledger.db")).unwrap().execute("create table orders(id)", []).unwrap();
    server.run(&["resource", "add", "ledger", "--sqlite", "ledger.db"]).done();
    server.run(&["queue", "create", "orders"]).ok();
    server.run(&["send", "orders", "first"]).ok();
    server
}

fn without_age(mut transaction: Value) -> Value {
    let age = transaction["age_seconds"].take();
    assert!(age.as_f64().is_some_and(|age| (0.0..60.0).contains(&age)), "{age}");
    plain(transaction)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_active_transaction_is_listed_shown_and_rolled_back() {
    let server = with_queue_and_database();
    assert_eq!(server.run(&["transaction", "list", "--output", "json"]).json(), json!([]));
    let (_handfast, transaction) = begin(&server).await;
    let gtrid = transaction.id().to_string();

    let listed = server.run(&["transaction", "list", "--output", "json"]).json();
    assert_eq!(listed.as_array().unwrap().len(), 1);
    let shown = server.run(&["transaction", "show", &gtrid, "--output", "json"]).json();
    let fields: Vec<&String> = shown.as_object().unwrap().keys().collect();
    let expected = ["gtrid", "state", "outcome", "age_seconds", "began_at", "suggestion", "branches"];
    assert_eq!(fields, expected);
    let shown = without_age(shown);
    assert_eq!((without_age(listed[0].clone()), &shown["gtrid"]), (shown.clone(), &json!(gtrid)));
    assert_eq!((&shown["state"], &shown["outcome"]), (&json!("active"), &json!("")));
    let branches = shown["branches"].as_array().unwrap();
    let ledger = branches.iter().find(|branch| branch["resource"] == "ledger").unwrap();
    assert_eq!((&ledger["error"], &ledger["heuristic"]), (&json!(""), &Value::Null));
    let queues = branches.iter().find(|branch| branch["resource"] == "queues").unwrap();
    assert_eq!(queues["state"], "active: 1 received messages are locked");
    assert_eq!(server.run(&["transaction", "list", "--in-doubt", "--output", "json"]).json(), json!([]));
    assert_eq!(server.queue("orders")["locked"], 1);

    transaction.rollback(Blame::None).await.unwrap();
    assert_eq!(server.run(&["transaction", "list", "--output", "json"]).json(), json!([]));
    assert_eq!(server.bodies("orders"), ["first"]);
}

/// P11: knowing a transaction's ID does not let another session commit it or report its outcome. The marker row
/// decides.
#[tokio::test(flavor = "multi_thread")]
async fn p11_another_session_cannot_decide_the_outcome() {
    let server = with_queue_and_database();
    let (client, gtrid) = Session::at_commit_point(server.url()).await;
    let mut other = Session::open(server.url()).await;
    assert!(matches!(other.request(commit(&gtrid, &[])).await, Answer::Refusal(_)));
    let report = v1::ReportOutcome { gtrid, committed: true, ahead: false, blame: None };
    other.send(Ask::ReportOutcome(report)).await;
    assert_eq!(server.queue("orders")["in_doubt"], 1, "the message is as it was");
    drop(client);
    let Answer::Outcome(outcome) = other.response().await else { panic!() };
    assert_eq!(outcome.kind(), v1::transaction_outcome::Kind::RolledBack);
    assert_eq!(server.bodies("orders"), ["first"]);
}

/// The transaction is decided, but its database is down.
#[tokio::test(flavor = "multi_thread")]
async fn an_undelivered_decision_is_reported() {
    let (server, mut postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    server.run(&["resource", "add", "ledger", "--postgres", &postgres.url(), "--two-phase"]).done();
    let is_attached = || server.run(&["resource", "list", "--output", "json"]).json()[0]["attached"] == true;
    until("the server can use it", is_attached);
    let mut session = Session::open(server.url()).await;
    let gtrid = session.begin(60_000).await;
    session.enlist(&gtrid).await;
    postgres.kill();
    assert!(matches!(session.request(commit(&gtrid, &["ledger"])).await, Answer::Outcome(_)));

    let resolved = server.run(&["transaction", "resolve", &gtrid, "commit", "--output", "json"]);
    assert_eq!(resolved.json(), json!({"gtrid": gtrid, "outcome": "committed", "reason": "", "told": false}));
    let resolved = server.run(&["transaction", "resolve", &gtrid, "commit"]);
    let begin =
        format!("transaction {gtrid} is decided: committed. Not yet notified: ledger (ledger cannot be reached: ");
    assert!(resolved.ok().starts_with(&begin), "{resolved:?}");
    let listed = server.run(&["transaction", "list", "--in-doubt"]);
    assert!(listed.ok().contains("server cannot use ledger (ledger cannot be reached: "), "{listed:?}");
    let log = server.log();
    assert_eq!(log.matches("transactions in doubt at ledger: 1. ledger cannot be reached").count(), 1, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_commit_is_listed_as_in_doubt_only_after_a_second() {
    let server = with_queue_and_database();
    let began = std::time::Instant::now();
    let _committing = Session::at_commit_point(server.url()).await;
    let over_http = || crate::http::request(&server, "GET /v1/transactions?in-doubt=true", "").json();
    let by_command = || server.run_line("transaction list --in-doubt --output json").json();
    until("both list it", || {
        let listed = [over_http(), by_command()].map(|list| list != json!([]));
        assert!(listed == [false; 2] || began.elapsed().as_millis() >= 990, "{listed:?}");
        listed == [true; 2]
    });
}

/// G6: every in-doubt transaction is visible. P16: the database is queried first.
#[tokio::test(flavor = "multi_thread")]
async fn p16_an_in_doubt_transaction_is_shown_and_only_its_database_decides() {
    let server = with_queue_and_database();
    let busy = rusqlite::Connection::open(server.path("ledger.db")).unwrap();
    busy.execute_batch("begin immediate").unwrap();
    let gtrid = Session::at_commit_point(server.url()).await.1;

    let in_doubt = || server.run(&["transaction", "list", "--in-doubt", "--output", "json"]).json();
    until("it is in doubt", || in_doubt()[0]["state"] == "in-doubt");
    let shown = server.run(&["transaction", "show", &gtrid, "--output", "json"]).json();
    assert_eq!((&shown["gtrid"], &shown["outcome"]), (&json!(gtrid), &json!("")));
    assert_ne!(shown["suggestion"], "");
    let queues = "prepared; messages that stay locked: 1, that stay invisible: 0";
    assert_eq!((&shown["branches"][1]["resource"], &shown["branches"][1]["state"]), (&json!("queues"), &json!(queues)));
    assert_eq!(server.queue("orders")["in_doubt"], 1);
    assert_eq!(server.run(&["peek", "orders"]).ok(), "");
    let refused = server.run(&["resource", "remove", "ledger"]);
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);
    let refused = server.run(&["transaction", "resolve", &gtrid, "commit"]);
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);

    busy.execute_batch("rollback").unwrap();
    until("the database has said that it did not commit", || in_doubt() == json!([]));
    assert_eq!(server.bodies("orders"), ["first"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn p16_force_is_for_a_database_that_is_gone_and_is_recorded() {
    let server = with_queue_and_database();
    let message = server.run(&["peek", "orders", "--output", "json"]).json()[0]["id"].as_str().unwrap().to_owned();
    let lost = rusqlite::Connection::open(server.path("ledger.db")).unwrap();
    lost.execute_batch("begin immediate").unwrap();
    let gtrid = Session::at_commit_point(server.url()).await.1;
    for file in ["ledger.db", "ledger.db-wal", "ledger.db-shm"] {
        std::fs::remove_file(server.path(file)).unwrap();
    }
    drop(lost);
    let in_doubt = || server.run(&["transaction", "list", "--in-doubt", "--output", "json"]).json();
    until("it is in doubt", || in_doubt()[0]["state"] == "in-doubt");

    let forced = server.run(&["transaction", "resolve", &gtrid, "commit", "--force", "--output", "json"]);
    assert_eq!(forced.json(), json!({"gtrid": gtrid, "outcome": "committed", "reason": "", "told": false}));
    assert_eq!(server.bodies("orders"), [""; 0], "the receive is committed");
    let shown = server.run(&["transaction", "show", &gtrid, "--output", "json"]).json();
    assert_eq!((&shown["state"], &shown["outcome"]), (&json!("forced"), &json!("committed")));
    let branches = json!([{
        "resource": "ledger", "state": "heuristic hazard", "error": "", "heuristic": "hazard",
    }]);
    assert_eq!(shown["branches"], branches);
    let suggestion = shown["suggestion"].as_str().unwrap();
    assert!(suggestion.contains("manually") && suggestion.contains("forget"), "{suggestion}");
    let received = format!("{message} in queue orders");
    assert!(suggestion.contains(&received), "{suggestion}");
    let log = server.log();
    let forced = log.lines().find(|line| line.contains("forced an outcome")).unwrap_or_else(|| panic!("{log}"));
    assert!(forced.contains("WARN") && forced.contains(&gtrid) && forced.contains(&received), "{forced}");
    let listed = server.run(&["transaction", "list", "--output", "json"]).json();
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["gtrid"]), (1, &json!(gtrid)));

    assert_eq!(
        server.run(&["transaction", "resolve", &gtrid, "forget"]).ok(),
        format!("transaction {gtrid} is forgotten\n")
    );
    assert_eq!(server.run(&["transaction", "list", "--output", "json"]).json(), json!([]));
}

/// Only the outcome of a finished transaction is kept, so nothing else is shown.
#[tokio::test(flavor = "multi_thread")]
async fn a_finished_transaction_shows_only_its_outcome() {
    let server = with_queue_and_database();
    let (_handfast, transaction) = begin(&server).await;
    let gtrid = transaction.id().to_string();
    assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
    let show = || server.run(&["transaction", "show", &gtrid, "--output", "json"]).json();
    until("it has ended", || show()["state"] == "ended");
    let expected = json!({
        "gtrid": gtrid, "state": "ended", "outcome": "committed", "age_seconds": null, "began_at": null,
        "suggestion": "", "branches": [],
    });
    assert_eq!(show(), expected);
}

#[test]
fn a_transaction_that_is_unknown_is_named() {
    let server = Server::start();
    let refused = server.run(&["transaction", "show", "nonsense"]);
    assert_eq!(refused.code, Some(2), "{}", refused.stderr);
    let unknown = server.run(&["transaction", "resolve", UNKNOWN, "commit"]);
    assert_eq!(unknown.code, Some(1), "{}", unknown.stderr);
    assert!(unknown.stderr.contains(UNKNOWN), "{}", unknown.stderr);
}

const UNKNOWN: &str = "0198c5f2a6b77c10b3f1a2b3c4d5e6f7-0000000000000001-1-1";
