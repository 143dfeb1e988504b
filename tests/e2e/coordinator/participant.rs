//! The queue manager as a participant: the test acts as the coordinator and calls the `ResourceManager` service
//! directly.

use handfast_protocol::{Bqual, CoordinatorId, GlobalId, Gtrid, Incarnation, Xid};
use handfast_wire::v1;
use handfast_wire::v1::attach_reply::Kind;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use handfast_wire::v1::resource_manager_client::ResourceManagerClient;
use serde_json::json;
use tonic::transport::Channel;
use uuid::Uuid;

use crate::harness::session::Session;
use crate::harness::{Server, http_get, until};

const COORDINATOR: CoordinatorId = CoordinatorId(Uuid::from_u128(77));

fn id(sequence: u64) -> GlobalId {
    GlobalId { coordinator: COORDINATOR, incarnation: Incarnation(1), epoch: 1, sequence }
}

fn xid(sequence: u64) -> v1::Xid {
    let xid: Xid = id(sequence).branch(Bqual::new("north").unwrap());
    (&xid).into()
}

async fn connect(server: &Server) -> ResourceManagerClient<Channel> {
    ResourceManagerClient::connect(server.url()).await.unwrap()
}

async fn prepare(manager: &mut ResourceManagerClient<Channel>, xid: v1::Xid) -> (v1::PrepareVote, String) {
    let reply = manager.prepare(v1::PrepareRequest { xid: Some(xid) }).await.unwrap().into_inner();
    (reply.vote(), reply.reason)
}

async fn commit(manager: &mut ResourceManagerClient<Channel>, xid: v1::Xid) -> Result<v1::Heuristic, tonic::Status> {
    Ok(manager.commit(v1::CommitRequest { xid: Some(xid) }).await?.into_inner().heuristic())
}

async fn roll_back(manager: &mut ResourceManagerClient<Channel>, xid: v1::Xid) -> v1::Heuristic {
    manager.rollback(v1::RollbackRequest { xid: Some(xid) }).await.unwrap().into_inner().heuristic()
}

async fn recover(manager: &mut ResourceManagerClient<Channel>) -> Vec<v1::Xid> {
    let request = v1::RecoverRequest { coordinator: id_bytes(), after: None, limit: 100 };
    manager.recover(request).await.unwrap().into_inner().xids
}

fn id_bytes() -> bytes::Bytes {
    COORDINATOR.0.as_bytes().to_vec().into()
}

/// A branch that received from `orders` and sends to `shipments`.
async fn work(session: &mut Session, xid: &v1::Xid) {
    let xid = || Some(xid.clone());
    let start = v1::BranchStart { xid: xid(), timeout_ms: 60_000 };
    assert!(matches!(session.request(Ask::BranchStart(start)).await, Answer::Done(_)));
    let transaction = || Some(v1::Transaction { name: Some(v1::transaction::Name::Xid(xid().unwrap())) });
    let receive = v1::Receive { transaction: transaction(), queue: "orders".to_owned(), ..Default::default() };
    assert!(matches!(session.request(Ask::Receive(receive)).await, Answer::Received(_)));
    let content = Some(v1::new_message::Content::Body("shipment".into()));
    let message = v1::NewMessage { queue: "shipments".to_owned(), content, ..Default::default() };
    let send = v1::Send { transaction: transaction(), messages: vec![message], ..v1::Send::default() };
    assert!(matches!(session.request(Ask::Send(send)).await, Answer::Sent(_)));
}

async fn end(session: &mut Session, xid: &v1::Xid) {
    let end = Ask::BranchEnd(v1::BranchEnd { xid: Some(xid.clone()) });
    assert!(matches!(session.request(end).await, Answer::Done(_)));
}

/// Does the work of a branch, which must vote to commit.
async fn work_and_prepare(session: &mut Session, manager: &mut ResourceManagerClient<Channel>, xid: v1::Xid) {
    work(session, &xid).await;
    end(session, &xid).await;
    assert_eq!(prepare(manager, xid).await.0, v1::PrepareVote::Commit);
}

async fn with_orders(bodies: &[&str]) -> (Server, Session, ResourceManagerClient<Channel>) {
    let server = Server::start().with_queues(&["orders", "shipments"]);
    for body in bodies {
        server.run(&["send", "orders", body]).ok();
    }
    let (session, manager) = (Session::open(server.url()).await, connect(&server).await);
    (server, session, manager)
}

/// Steps `branch 1` to `3`.
#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_branch_outlives_its_client_and_its_server_and_commits_once() {
    let (mut server, mut session, mut manager) = with_orders(&["one"]).await;
    work(&mut session, &xid(1)).await;
    end(&mut session, &xid(1)).await;
    drop(session);
    assert_eq!(prepare(&mut manager, xid(1)).await.0, v1::PrepareVote::Commit);
    assert_eq!(prepare(&mut manager, xid(1)).await.0, v1::PrepareVote::Commit, "asked again");
    server.restart();
    let mut manager = connect(&server).await;
    assert_eq!(recover(&mut manager).await, [xid(1)]);
    assert_eq!(server.queue("orders")["in_doubt"], 1);
    for _ in 0..2 {
        assert_eq!(commit(&mut manager, xid(1)).await.unwrap(), v1::Heuristic::None);
    }
    assert_eq!(recover(&mut manager).await, []);
    assert_eq!((server.bodies("orders").len(), server.bodies("shipments")), (0, vec!["shipment".to_owned()]));
    manager.forget(v1::ForgetRequest { xid: Some(xid(1)) }).await.unwrap();
}

async fn commit_many(
    manager: &mut ResourceManagerClient<Channel>,
    commits: &[(u64, bool)],
) -> Vec<v1::commit_result::Kind> {
    let commits =
        commits.iter().map(|&(sequence, hold)| v1::OrderedCommit { xid: Some(xid(sequence)), hold }).collect();
    let reply = manager.commit_many(v1::CommitManyRequest { commits }).await.unwrap().into_inner();
    reply.results.iter().map(v1::CommitResult::kind).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn p200_held_messages_outlive_their_server_until_the_coordinator_or_an_operator_releases_them() {
    use v1::commit_result::Kind::{Done, Held};
    let (mut server, mut session, mut manager) = with_orders(&["one", "two", "three"]).await;
    for sequence in 1..=3 {
        work_and_prepare(&mut session, &mut manager, xid(sequence)).await;
    }
    assert_eq!(commit_many(&mut manager, &[(1, true), (2, true), (3, false)]).await, [Held, Held, Done]);
    server.restart();
    let mut manager = connect(&server).await;
    // The third has the same client, so it stays behind the held ones (P210).
    assert_eq!((recover(&mut manager).await, server.bodies("shipments").len()), (vec![xid(1), xid(2)], 0));
    assert_eq!(roll_back(&mut manager, xid(1)).await, v1::Heuristic::Commit);
    assert_eq!(commit_many(&mut manager, &[(1, false), (2, true)]).await, [Done, Held]);
    assert_eq!(server.bodies("shipments").len(), 1);
    server.run(&["transaction", "resolve", &id(2).to_string(), "commit", "--force"]).ok();
    assert_eq!((recover(&mut manager).await, server.bodies("shipments").len()), (Vec::new(), 3));
}

/// An operator lowers the quota between the vote and the decision.
#[tokio::test(flavor = "multi_thread")]
async fn q1_a_prepared_branch_is_not_refused_by_a_quota() {
    let (server, mut session, mut manager) = with_orders(&["one"]).await;
    work_and_prepare(&mut session, &mut manager, xid(1)).await;
    server.run(&["queue", "set", "shipments", "--quota", "1"]).ok();
    assert_eq!(commit(&mut manager, xid(1)).await.unwrap(), v1::Heuristic::None);
    assert_eq!(server.bodies("shipments"), ["shipment"]);
}

/// A branch that is unknown or has not ended cannot be prepared. The vote to roll back says that it is rolled back already (P5).
#[tokio::test(flavor = "multi_thread")]
async fn p5_only_an_ended_branch_votes_to_commit() {
    let (server, mut session, mut manager) = with_orders(&["one"]).await;
    let (vote, reason) = prepare(&mut manager, xid(9)).await;
    assert_eq!(vote, v1::PrepareVote::Rollback);
    assert!(reason.contains("is not active here"), "{reason}");
    assert_eq!(roll_back(&mut manager, xid(9)).await, v1::Heuristic::None);
    assert_eq!(commit(&mut manager, xid(9)).await.unwrap(), v1::Heuristic::None);

    work(&mut session, &xid(1)).await;
    let early = commit(&mut manager, xid(1)).await.unwrap_err();
    assert!(early.message().contains("is not prepared"), "{early:?}");
    let (vote, reason) = prepare(&mut manager, xid(1)).await;
    assert_eq!(vote, v1::PrepareVote::Rollback);
    assert!(reason.contains("has not been ended here"), "{reason}");
    assert_eq!(server.bodies("orders"), ["one"]);
    // A late prepare after a rollback is refused (D5). A commit after a rollback answers that the branch was rolled back (G6).
    assert_eq!(prepare(&mut manager, xid(1)).await.0, v1::PrepareVote::Rollback);
    assert_eq!(commit(&mut manager, xid(1)).await.unwrap(), v1::Heuristic::Rollback);

    let start = v1::BranchStart { xid: Some(xid(2)), timeout_ms: 60_000 };
    assert!(matches!(session.request(Ask::BranchStart(start)).await, Answer::Done(_)));
    end(&mut session, &xid(2)).await;
    assert_eq!(prepare(&mut manager, xid(2)).await.0, v1::PrepareVote::ReadOnly);
    assert_eq!(recover(&mut manager).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_branch_rolls_back_into_its_place() {
    let (server, mut session, mut manager) = with_orders(&["one", "two"]).await;
    work_and_prepare(&mut session, &mut manager, xid(1)).await;
    assert_eq!(server.bodies("orders"), ["two"]);
    assert_eq!(roll_back(&mut manager, xid(1)).await, v1::Heuristic::None);
    assert_eq!(roll_back(&mut manager, xid(1)).await, v1::Heuristic::None);
    assert_eq!((server.bodies("orders"), server.bodies("shipments").len()), (vec!["one".into(), "two".into()], 0));
}

/// A branch that is in doubt for another coordinator is listed here, and is not resolved without force (G6, P104).
#[tokio::test(flavor = "multi_thread")]
async fn g6_an_in_doubt_branch_of_another_coordinator_is_shown() {
    let (server, mut session, mut manager) = with_orders(&["one"]).await;
    work_and_prepare(&mut session, &mut manager, xid(1)).await;
    let gtrid = id(1).to_string();
    let mut listed = server.transactions();
    let age = listed[0]["age_seconds"].take();
    assert!(age.as_f64().is_some_and(|age| (0.0..60.0).contains(&age)), "{age}");
    listed[0]["began_at"].take();
    let coordinator = COORDINATOR.0.simple();
    let expected = json!([{
        "gtrid": gtrid,
        "state": "in-doubt",
        "outcome": "",
        "age_seconds": null,
        "began_at": null,
        "suggestion": format!(
            "coordinator {coordinator} decides and tells this server by itself; see there: handfast --server ITS-URL \
             transaction show {gtrid}. Until then messages stay locked (1) or invisible (1)"
        ),
        "branches": [{ "resource": "north", "state": "prepared here", "error": "", "heuristic": null }],
    }]);
    assert_eq!(listed, expected);
    assert_eq!(server.run(&["transaction", "show", &gtrid, "--output", "json"]).json()["state"], "in-doubt");
    let refused = server.run(&["transaction", "resolve", &gtrid, "rollback"]);
    assert!(refused.refused(1).contains("resolve it there, or add --force"), "{refused:?}");
    let refused = server.run(&["queue", "delete", "orders", "--discard"]);
    let expected = format!("error: transaction {gtrid} is in doubt on queue orders; resolve it first\n");
    assert_eq!(refused.refused(1), expected);
    assert!(http_get(server.address(), "/metrics").contains("handfast_branches_in_doubt 1\n"));
    commit(&mut manager, xid(1)).await.unwrap();
    until("nothing is in doubt", || server.transactions() == json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn p104_a_coordinator_hears_what_an_operator_has_forced() {
    let (server, mut session, mut manager) = with_orders(&["one"]).await;
    work_and_prepare(&mut session, &mut manager, xid(1)).await;
    server.run(&["transaction", "resolve", &id(1).to_string(), "commit", "--force"]).ok();
    assert_eq!(roll_back(&mut manager, xid(1)).await, v1::Heuristic::Commit);
    manager.forget(v1::ForgetRequest { xid: Some(xid(1)) }).await.unwrap();
    assert_eq!((server.transactions(), server.bodies("shipments").len()), (json!([]), 1));
}

/// The same holds for a foreign transaction manager, whose ids are opaque (P1, G6).
#[tokio::test(flavor = "multi_thread")]
async fn g6_p1_a_foreign_in_doubt_branch_is_shown_and_its_xid_can_be_reused() {
    let (server, mut session, mut manager) = with_orders(&["one"]).await;
    let xid = Xid { format_id: 77, gtrid: Gtrid::new("theirs").unwrap(), bqual: Bqual::new("b").unwrap() };
    let wire = v1::Xid::from(&xid);
    work_and_prepare(&mut session, &mut manager, wire.clone()).await;
    let name = "77:746865697273:62";
    assert_eq!(server.transactions()[0]["gtrid"], name);
    let shown = server.run(&["transaction", "show", name, "--output", "json"]).json();
    assert_eq!((&shown["gtrid"], &shown["state"]), (&json!(name), &json!("in-doubt")));
    let refused = server.run(&["transaction", "resolve", name, "rollback"]);
    assert!(refused.refused(1).contains("loses messages or processes them twice"), "{refused:?}");
    roll_back(&mut manager, wire.clone()).await;
    let refused = server.run(&["transaction", "show", name]);
    assert!(refused.refused(1).contains("not found; see: handfast transaction list"), "{refused:?}");
    assert_eq!(server.bodies("orders"), ["one"]);
    // The branch has left nothing behind, so its XID can come again.
    work_and_prepare(&mut session, &mut manager, wire.clone()).await;
    commit(&mut manager, wire).await.unwrap();
    assert_eq!((server.bodies("orders").len(), server.bodies("shipments").len()), (0, 1));
}

/// The queue manager remembers for ever which coordinator attached last (P3).
#[tokio::test(flavor = "multi_thread")]
async fn p3_the_queue_manager_remembers_who_attached_last() {
    let (mut server, _session, mut manager) = with_orders(&[]).await;
    let request = |incarnation, epoch, first, adopt| v1::AttachRequest {
        coordinator: id_bytes(),
        incarnation,
        epoch,
        adopt,
        first,
    };
    let attached = manager.attach(request(1, 3, true, false)).await.unwrap().into_inner();
    assert_eq!((attached.kind(), attached.resource_id.len()), (Kind::Attached, 16));
    server.restart();
    let mut manager = connect(&server).await;
    let table = [
        (request(1, 2, false, false), (Kind::Ahead, 1, 3)),
        (request(2, 9, false, false), (Kind::Ahead, 1, 3)),
        (request(2, 9, true, false), (Kind::Ahead, 1, 3)),
        (request(1, 4, false, false), (Kind::Attached, 0, 0)),
        (request(2, 1, false, true), (Kind::Attached, 0, 0)),
        (request(1, 5, false, false), (Kind::Ahead, 2, 1)),
    ];
    for (request, expected) in table {
        let reply = manager.attach(request.clone()).await.unwrap().into_inner();
        assert_eq!((reply.kind(), reply.found_incarnation, reply.found_epoch), expected, "{request:?}");
        assert_eq!(reply.resource_id, attached.resource_id);
    }
    let other = v1::AttachRequest { coordinator: vec![9; 16].into(), ..request(1, 1, false, false) };
    assert_eq!(manager.attach(other).await.unwrap().into_inner().kind(), Kind::UnknownCoordinator);
    let short = v1::AttachRequest { coordinator: vec![9; 3].into(), ..request(1, 1, false, false) };
    assert_eq!(manager.attach(short).await.unwrap_err().code(), tonic::Code::InvalidArgument);
}
