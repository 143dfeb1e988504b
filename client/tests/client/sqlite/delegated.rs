//! Tests of delegated transactions, in which the commit request precedes the database work (P11, P22).

use std::time::Duration;

use handfast_client::{CommitOutcome, Delegated, Message, RollbackCause, Transaction};
use handfast_protocol::GlobalId;
use handfast_wire::v1;
use handfast_wire::v1::transaction_outcome::Kind;
use rusqlite::Connection;

use crate::scripted::{Answer, Ask, Peer, decided, gtrid, outcome};
use crate::sqlite::world::World;

/// A world in which the client knows the file, and has seen it commit.
async fn known() -> World {
    let mut world = World::new().await;
    let tx = world.order(gtrid(1)).await;
    let (end, ()) = tokio::join!(tx.commit(), decided(&mut world.peer, gtrid(1)));
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    world
}

async fn shipment(world: &mut World, id: GlobalId) -> Transaction {
    let mut tx = world.begin(id).await;
    tx.send_with_commit("shipments", Message::text("tea"));
    tx
}

async fn order(tx: &mut Delegated, number: i64) {
    tx.sqlite().await.unwrap().execute("insert into orders values (?1, 'tea')", &[&number]).await.unwrap();
}

/// The request to commit, with its one message.
async fn expect_commit(peer: &mut Peer, gtrid: GlobalId) -> u64 {
    let (id, ask) = peer.next().await;
    let Ask::Commit(commit) = ask else { panic!("{ask:?}") };
    let queues: Vec<&str> = commit.messages.iter().map(|message| message.queue.as_str()).collect();
    let joining = commit.joining.expect("the file joins with it").name;
    assert_eq!((commit.gtrid, queues, joining.as_str()), (gtrid.to_string(), vec!["shipments"], "ledger"));
    id
}

#[tokio::test]
async fn the_coordinator_is_called_before_the_work_is_done() {
    let mut world = known().await;
    let tx = shipment(&mut world, gtrid(2)).await;
    let (delegated, commit) = tokio::join!(tx.delegate("ledger"), expect_commit(&mut world.peer, gtrid(2)));
    let mut tx = delegated.unwrap();
    order(&mut tx, 2).await;
    assert_eq!(world.rows(), "1tea", "it commits when it is told to");
    world.peer.answer(commit, Answer::Go(v1::Go::default())).await;
    let script = async {
        let report = world.peer.expect_report(gtrid(2), true).await;
        world.peer.answer(report, outcome(Kind::Committed, "")).await;
    };
    let (end, ()) = tokio::join!(tx.commit(), script);
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("1tea 2tea", "01committed 02committed"));
}

/// A delegated transaction that got its `go` while another program writes to the file.
async fn delegated_while_locked(world: &mut World) -> (Connection, Delegated) {
    let other = Connection::open(&world.file).unwrap();
    other.execute_batch("begin immediate").unwrap();
    let tx = shipment(world, gtrid(2)).await;
    let (delegated, commit) = tokio::join!(tx.delegate("ledger"), expect_commit(&mut world.peer, gtrid(2)));
    world.peer.answer(commit, Answer::Go(v1::Go::default())).await;
    (other, delegated.unwrap())
}

/// Meanwhile the coordinator writes the queues' part to disk.
#[tokio::test]
async fn p15_the_coordinator_is_called_while_the_file_is_locked() {
    let mut world = known().await;
    let (other, mut tx) = delegated_while_locked(&mut world).await;
    other.execute_batch("rollback").unwrap();
    order(&mut tx, 2).await;
    let script = async {
        let report = world.peer.expect_report(gtrid(2), true).await;
        world.peer.answer(report, outcome(Kind::Committed, "")).await;
    };
    let (end, ()) = tokio::join!(tx.commit(), script);
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    assert_eq!(world.rows(), "1tea 2tea");
}

/// No statement was sent, and the work at the file has not even begun. The client finds that out before the file has to decide.
#[tokio::test]
async fn p11_p15_a_file_that_stays_locked_does_not_decide() {
    let mut world = known().await;
    let (other, tx) = delegated_while_locked(&mut world).await;
    let (end, blame) = tokio::join!(tx.commit(), world.peer.expect_rollback(gtrid(2)));
    assert!(matches!(end, CommitOutcome::RolledBack { why: RollbackCause::Enlist { .. } }), "{end:?}");
    other.execute_batch("rollback").unwrap();
    assert_eq!((blame.kind(), world.markers().as_str()), (v1::blame::Kind::Outage, "01committed"));
}

/// The coordinator has answered `go` by then. The client tells it that there will be no commit.
#[tokio::test]
async fn p11_p22_work_that_fails_after_that_is_given_back_with_its_blame() {
    let mut world = known().await;
    let tx = shipment(&mut world, gtrid(2)).await;
    let (delegated, commit) = tokio::join!(tx.delegate("ledger"), expect_commit(&mut world.peer, gtrid(2)));
    let mut tx = delegated.unwrap();
    tx.sqlite().await.unwrap().execute("insert into orders values (1, 'tea')", &[]).await.unwrap_err();
    let script = async {
        // The client sends nothing before its request is answered.
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(world.peer.is_quiet());
        world.peer.answer(commit, Answer::Go(v1::Go::default())).await;
        world.peer.expect_rollback(gtrid(2)).await
    };
    let (end, blame) = tokio::join!(tx.commit(), script);
    assert!(matches!(end, CommitOutcome::RolledBack { why: RollbackCause::Statement { .. } }), "{end:?}");
    assert_eq!((blame.kind(), world.rows().as_str()), (v1::blame::Kind::Message, "1tea"));
}

#[tokio::test]
async fn p21_one_that_is_dropped_is_given_back() {
    let mut world = known().await;
    let tx = shipment(&mut world, gtrid(2)).await;
    let (delegated, commit) = tokio::join!(tx.delegate("ledger"), expect_commit(&mut world.peer, gtrid(2)));
    let mut tx = delegated.unwrap();
    order(&mut tx, 2).await;
    drop(tx);
    world.peer.answer(commit, Answer::Go(v1::Go::default())).await;
    world.peer.expect_rollback(gtrid(2)).await;
    assert_eq!(world.rows(), "1tea");
}

/// The coordinator may refuse, for instance because a queue is gone. Then nothing is delegated.
#[tokio::test]
async fn one_that_is_refused_is_rolled_back() {
    let mut world = known().await;
    let tx = shipment(&mut world, gtrid(2)).await;
    let (delegated, commit) = tokio::join!(tx.delegate("ledger"), expect_commit(&mut world.peer, gtrid(2)));
    let mut tx = delegated.unwrap();
    order(&mut tx, 2).await;
    world.peer.refuse(commit, v1::refusal::Code::QueueNotFound, "no such queue").await;
    let (end, _) = tokio::join!(tx.commit(), world.peer.expect_rollback(gtrid(2)));
    let error = "no such queue".to_owned();
    assert!(matches!(&end, CommitOutcome::RolledBack { why } if *why == RollbackCause::Send { error }), "{end:?}");
    assert_eq!(world.rows(), "1tea");
}

/// The client does not know the file yet. It asks the coordinator for it, and asks for the commit when all work is done.
#[tokio::test]
async fn a_database_that_is_not_known_is_delegated_to_with_the_commit() {
    let mut world = World::new().await;
    let tx = shipment(&mut world, gtrid(1)).await;
    let mut tx = tx.delegate("ledger").await.unwrap();
    world.peer.let_join(gtrid(1), &world.resource, tx.sqlite()).await.unwrap();
    order(&mut tx, 1).await;
    assert!(world.peer.is_quiet());
    let script = async {
        let (commit, ask) = world.peer.next().await;
        assert!(matches!(ask, Ask::Commit(_)), "{ask:?}");
        world.peer.answer(commit, Answer::Go(v1::Go::default())).await;
        let report = world.peer.expect_report(gtrid(1), true).await;
        world.peer.answer(report, outcome(Kind::Committed, "")).await;
    };
    let (end, ()) = tokio::join!(tx.commit(), script);
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
}
