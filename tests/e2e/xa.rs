//! A real server as the resource of an external transaction manager, through the Rust client, and what its operator can
//! do about the branches.

use std::time::Duration;

use handfast_client::{Blame, Handfast, Message, PrepareVote, RefusalCode, RequestError, Xid};
use handfast_wire::v1;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use serde_json::json;

use crate::harness::session::Session;
use crate::harness::{Server, each, until};
use crate::http::console::{shown, submit};
use crate::http::request;

const TIMEOUT: Duration = Duration::from_secs(600);

pub async fn with_orders(orders: &[&str]) -> (Server, Handfast) {
    let server = Server::start();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    for queue in ["orders", "shipments"] {
        handfast.create_queue(queue, Default::default()).await.unwrap();
    }
    for order in orders {
        handfast.send("orders", Message::text(*order)).await.unwrap();
    }
    (server, handfast)
}

fn xid(text: &str) -> Xid {
    text.parse().unwrap()
}

/// Prepares a branch that turns the next order into a shipment.
pub async fn prepare(handfast: &Handfast, xid: &Xid) {
    let mut branch = handfast.start_branch(xid, TIMEOUT).await.unwrap();
    let order = branch.receive("orders").await.unwrap();
    branch.send("shipments", Message::text(order.text().unwrap())).await.unwrap();
    branch.end().await.unwrap();
    assert_eq!(handfast.prepare_branch(xid).await.unwrap(), PrepareVote::Commit);
}

fn code<T>(result: Result<T, RequestError>) -> Option<RefusalCode> {
    result.err().and_then(|error| error.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn p101_two_clients_work_in_one_branch_and_it_is_recovered_after_a_kill() {
    let (mut server, first) = with_orders(&["one"]).await;
    let (second, xid) = (Handfast::connect(&server.url()).await.unwrap(), xid("7:01:01"));
    let list = |server: &Server| server.run(&["transaction", "list", "--output", "json"]).json();
    assert_eq!(code(second.join_branch(&xid).await), Some(RefusalCode::TransactionNotActive));
    let mut started = first.start_branch(&xid, Duration::ZERO).await.unwrap();
    assert_eq!(code(second.start_branch(&xid, TIMEOUT).await), Some(RefusalCode::DuplicateXid));
    let mut joined = second.join_branch(&xid).await.unwrap();
    started.receive("orders").await.unwrap();
    started.end().await.unwrap();
    assert_eq!(code(first.prepare_branch(&xid).await), Some(RefusalCode::Invalid));
    assert_eq!(each(&list(&server), "state"), ["active"]);
    joined.send("shipments", Message::text("one")).await.unwrap();
    joined.end().await.unwrap();
    assert_eq!(each(&request(&server, "GET /v1/transactions", "").json(), "state"), ["ended"]);
    assert_eq!(server.run(&["transaction", "list", "--in-doubt", "--output", "json"]).json(), json!([]));
    assert_eq!(first.prepare_branch(&xid).await.unwrap(), PrepareVote::Commit);
    assert_eq!(code(first.commit_branch_one_phase(&xid).await), Some(RefusalCode::Invalid));

    server.restart();
    let third = Handfast::connect(&server.url()).await.unwrap();
    assert_eq!(third.recover_branches().await.unwrap(), std::slice::from_ref(&xid));
    third.commit_branch(&xid).await.unwrap();
    assert_eq!(
        (server.bodies("orders").len(), server.bodies("shipments"), list(&server)),
        (0, vec!["one".into()], json!([]))
    );
    for null in ["4294967295:01:", "7::01"] {
        assert_eq!(code(third.start_branch(&self::xid(null), TIMEOUT).await), Some(RefusalCode::Invalid), "{null}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn p103_a_branch_that_is_abandoned_dropped_or_has_failed_rolls_back() {
    let (server, handfast) = with_orders(&["one", "two"]).await;
    let xid = xid("7:01:01");
    let abandoned = || server.run(&["peek", "orders", "--output", "json"]).json()[0]["abandoned"].clone();
    prepare(&handfast, &xid).await;
    handfast.rollback_branch(&xid, Blame::None).await.unwrap();
    assert_eq!(abandoned(), 0);

    let mut branch = handfast.start_branch(&xid, TIMEOUT).await.unwrap();
    branch.receive("orders").await.unwrap();
    branch.receive("missing").await.unwrap_err();
    assert_eq!(code(branch.end().await), Some(RefusalCode::RolledBack));
    handfast.abandon_branch(&xid, "again").await.unwrap();
    assert_eq!(abandoned(), 0);

    prepare(&handfast, &xid).await;
    handfast.abandon_branch(&xid, "").await.unwrap();
    assert_eq!(abandoned(), 1);

    let mut branch = handfast.start_branch(&xid, TIMEOUT).await.unwrap();
    branch.send("shipments", Message::text("dropped")).await.unwrap();
    drop(branch);
    assert_eq!(code(handfast.commit_branch_one_phase(&xid).await), Some(RefusalCode::RolledBack));
}

#[tokio::test(flavor = "multi_thread")]
async fn p104_an_operator_forces_a_branch_by_command_line_http_and_console() {
    let (server, handfast) = with_orders(&["one", "two", "three"]).await;
    let xids = ["7:01:", "7:02:", "7:03:"].map(xid);
    for xid in &xids {
        prepare(&handfast, xid).await;
    }
    let forced = server.run(&["transaction", "resolve", "7:01:", "commit", "--force"]);
    assert_eq!(forced.ok(), "transaction 7:01: is committed\n");
    until("it is logged", || server.log().contains("without its coordinator: transaction 7:01: is committed"));

    let resolve = |body| request(&server, "POST /v1/transactions/7:02:/resolve", body);
    assert!(resolve(r#"{"decision": "rollback"}"#).refused(400).1.contains("force"));
    assert_eq!(resolve(r#"{"decision": "rollback", "force": true}"#).json()["outcome"], "rolled back");
    assert_eq!(resolve(r#"{"decision": "commit", "force": true}"#).refused(409).0, "HEURISTIC_ROLLBACK");

    assert!(shown(&server, "/in-doubt").contains("transaction?id=7:03:"));
    assert!(shown(&server, "/transaction?id=7:03:").contains("force-commit"));
    assert_eq!(submit(&server, "/transaction", "id=7:03:&do=force-commit").status, 303);
    assert!(shown(&server, "/transaction?id=7:03:").contains("Forget outcome"));

    assert_eq!(
        (server.bodies("orders"), server.bodies("shipments")),
        (vec!["two".into()], vec!["one".into(), "three".into()])
    );
    assert_eq!(each(&request(&server, "GET /v1/transactions?in-doubt=true", "").json(), "state"), ["forced"; 3]);
    assert_eq!(handfast.recover_branches().await.unwrap(), xids);
    assert_eq!(code(handfast.abandon_branch(&xids[0], "").await), Some(RefusalCode::HeuristicCommit));
    assert_eq!(code(handfast.commit_branch(&xids[1]).await), Some(RefusalCode::HeuristicRollback));

    handfast.forget_branch(&xids[0]).await.unwrap();
    server.run(&["transaction", "resolve", "7:02:", "forget"]).ok();
    assert_eq!(submit(&server, "/transaction", "id=7:03:&do=forget").status, 303);
    assert_eq!(handfast.recover_branches().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_stops_its_own_waiting_receive() {
    let (server, _handfast) = with_orders(&[]).await;
    let (mut session, mut other) = (Session::open(server.url()).await, Session::open(server.url()).await);
    let begin = Some(v1::Begin { timeout_ms: 0, after: String::new(), hold: false });
    let receive = v1::Receive { queue: "orders".into(), wait_ms: 600_000, begin, ..Default::default() };
    session.send(Ask::Receive(receive)).await;
    let stop = Ask::StopWaiting(v1::StopWaiting { request: session.last_id() });
    until("it waits", || server.queue("orders")["waiting_receives"] == 1);
    other.request(Ask::ListQueues(v1::ListQueues {})).await;
    assert!(matches!(other.request(stop.clone()).await, Answer::Done(_)));
    assert_eq!(server.queue("orders")["waiting_receives"], 1);

    assert!(matches!(session.request(stop.clone()).await, Answer::NoMessage(_)));
    assert!(matches!(session.response().await, Answer::Done(_)));
    assert!(matches!(session.request(stop).await, Answer::Done(_)));
    assert_eq!(server.run(&["transaction", "list", "--output", "json"]).json(), json!([]));
}
