//! One transaction in several clients, through the Rust client and over HTTP (P106).

use handfast_client::{CommitOutcome, FinishError, Handfast, Message, RefusalCode};
use handfast_temp_postgres::{Options, PostgresServer};
use serde_json::json;

use crate::harness::postgres::connect;
use crate::harness::{Server, until};
use crate::http::{request, request_with};

/// A server with one order, and two clients.
async fn with_an_order() -> (Server, Handfast, Handfast) {
    let server = Server::start();
    let (owner, other) =
        (Handfast::connect(&server.url()).await.unwrap(), Handfast::connect(&server.url()).await.unwrap());
    for queue in ["orders", "picks"] {
        owner.create_queue(queue, Default::default()).await.unwrap();
    }
    owner.send("orders", Message::text("order")).await.unwrap();
    (server, owner, other)
}

#[track_caller]
fn why(outcome: CommitOutcome) -> String {
    match outcome {
        CommitOutcome::RolledBack { why } => why.to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owners_marker_database_decides_for_a_dependents_prepared_one() {
    let (server, owner, other) = with_an_order().await;
    let postgres = PostgresServer::start(Options::default()).unwrap();
    let stock = connect(&postgres.url()).await.unwrap();
    stock.batch_execute("create table reserved(item int)").await.unwrap();
    rusqlite::Connection::open(server.path("ledger.db")).unwrap().execute("create table orders(id)", []).unwrap();
    server.run(&["resource", "add", "ledger", "--sqlite", "ledger.db"]).done();
    server.run(&["resource", "add", "stock", "--postgres", &postgres.url(), "--two-phase"]).done();
    let is_attached = |found: &serde_json::Value| found["attached"] == true;
    until("both are attached", || {
        server.run(&["resource", "list", "--output", "json"]).json().as_array().unwrap().iter().all(is_attached)
    });

    for (item, commits) in [(1, false), (2, true)] {
        let mut transaction = owner.begin().await.unwrap();
        transaction.receive("orders").await.unwrap();
        transaction.sqlite("ledger").await.unwrap();
        let mut dependent = other.join_transaction(&transaction.export().await.unwrap()).await.unwrap();
        let refused = dependent.sqlite("ledger").await.unwrap_err().to_string();
        assert!(refused.contains("register ledger with --two-phase"), "{refused}");
        dependent.postgres("stock").await.unwrap().execute("insert into reserved values ($1)", &[&item]).await.unwrap();
        dependent.send_with_commit("picks", Message::text(item.to_string()));
        dependent.finish().await.unwrap();
        if commits {
            assert!(matches!(transaction.commit().await, CommitOutcome::Committed));
        } else {
            transaction.rollback(Default::default()).await.unwrap();
        }
    }
    until("nothing is left", || server.run(&["transaction", "list", "--output", "json"]).json() == json!([]));
    let rows = stock.query("select item from reserved", &[]).await.unwrap();
    assert_eq!(rows.iter().map(|row| row.get(0)).collect::<Vec<i32>>(), [2]);
    assert_eq!((server.bodies("orders").len(), server.bodies("picks")), (0, vec!["2".to_owned()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dependent_that_does_not_finish_rolls_everything_back() {
    let (server, owner, other) = with_an_order().await;
    let shared = async || {
        let mut transaction = owner.begin().await.unwrap();
        let token = transaction.export().await.unwrap();
        let mut dependent = other.join_transaction(&format!("{token}\n")).await.unwrap();
        dependent.send("picks", Message::text("pick")).await.unwrap();
        assert_eq!(other.join_transaction(&token).await.unwrap_err().code(), Some(RefusalCode::TokenInvalid));
        (transaction, dependent)
    };
    let (transaction, dependent) = shared().await;
    assert!(why(transaction.commit().await).contains("dependent 1 had not finished"));
    assert!(matches!(dependent.finish().await, Err(FinishError::RolledBack { .. })));

    let (transaction, mut dependent) = shared().await;
    dependent.export().await.unwrap();
    dependent.finish().await.unwrap();
    assert!(why(transaction.commit().await).contains("dependent 2 had not finished"));

    let (transaction, dependent) = shared().await;
    assert!(why(dependent.commit().await).contains("only the owner commits"));
    assert!(why(transaction.commit().await).contains("dependent 1 refused: it rolled back"));

    let (mut transaction, dependent) = shared().await;
    transaction.receive("orders").await.unwrap();
    drop(dependent);
    until("the drop is counted", || server.run(&["peek", "orders", "--output", "json"]).json()[0]["abandoned"] == 1);
    assert!(matches!(transaction.finish().await, Err(FinishError::RolledBack { .. })));
    assert_eq!(server.bodies("picks"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn over_http_a_dependent_has_an_id_of_its_own() {
    let (server, _owner, other) = with_an_order().await;
    let post = |path: String, body| request(&server, &format!("POST /v1/transactions{path}"), body);
    let join =
        |token: &str| request_with(&server, "POST /v1/transactions/join", &format!("handfast-token: {token}\r\n"), b"");
    let id = post(String::new(), "").header("handfast-transaction").unwrap().to_owned();
    let export = |party: &str| post(format!("/{party}/export"), "").json()["token"].as_str().unwrap().to_owned();
    let first = export(&id);

    let joined = join(&first);
    assert_eq!((joined.status, joined.header("handfast-transaction")), (201, Some(format!("{id}.1").as_str())));
    let second = export(&format!("{id}.1"));
    let forged = format!("{}{}", &second[..second.len() - 32], "0".repeat(32));
    for token in [&first, &forged, "hft_", "nonsense"] {
        let (code, detail) = join(token).refused(409);
        assert!(code == "TOKEN_INVALID" && detail.starts_with("this token is not valid here"), "{code}: {detail}");
    }
    post("/join".to_owned(), "").refused(400);
    let header = format!("handfast-transaction: {id}.1\r\n");
    assert_eq!(request_with(&server, "POST /v1/queues/orders/receive", &header, b"").json()["body"], "order");
    assert_eq!(post(format!("/{id}.1/messages?queue=picks"), "pick").status, 201);
    assert!(post(format!("/{id}.1/commit"), "").refused(400).1.contains("only the owner commits"));
    post(format!("/{id}/finish"), "").refused(400);
    assert_eq!(post(format!("/{id}.1/finish"), "").json()["outcome"], "undecided");
    request(&server, &format!("DELETE /v1/transactions/{id}.1"), "").refused(409);
    post(format!("/{id}.1/export"), "").refused(409);
    other.join_transaction(&second).await.unwrap().finish().await.unwrap();

    assert_eq!(post(format!("/{id}/commit"), "").json()["outcome"], "committed");
    assert_eq!(request(&server, &format!("GET /v1/transactions/{id}.1"), "").json()["outcome"], "committed");
    assert_eq!((server.bodies("orders").len(), server.bodies("picks")), (0, vec!["pick".to_owned()]));
}
