//! Tests of queue-only transactions: the requests that the coordinator receives and the outcomes that the application
//! sees (D5, P21).

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

use std::time::Duration;

use crate::scripted::{Answer, Ask, Peer, ScriptedServer, connected, gtrid, outcome, received, within};
use handfast_client::{
    CommitOutcome, Handfast, Message, ReceiveError, RefusalCode, RollbackCause, SendError, Transaction,
};
use handfast_wire::v1;
use handfast_wire::v1::transaction_outcome::Kind;

async fn begun() -> (ScriptedServer, Handfast, Peer, Transaction) {
    let (server, handfast, mut peer) = connected().await;
    let (_, tx) = tokio::join!(peer.expect_begin(gtrid(1)), handfast.begin());
    (server, handfast, peer, tx.unwrap())
}

#[tokio::test]
async fn commit_returns_the_outcome_from_the_coordinator() {
    let (_server, handfast, mut peer, mut tx) = begun().await;
    let table = [
        (outcome(Kind::Committed, ""), "Committed"),
        (outcome(Kind::RolledBack, "too late"), "RolledBack { why: Server { reason: \"too late\" } }"),
        (outcome(Kind::Forgotten, ""), "Unknown"),
        (
            Answer::Outcome(v1::TransactionOutcome {
                kind: Kind::Heuristic.into(),
                heuristic: v1::Heuristic::Mixed.into(),
                ..Default::default()
            }),
            "Heuristic { heuristic: Mixed",
        ),
        // This is no answer to a commit, which may have taken effect.
        (Answer::Done(v1::Done::default()), "Unknown"),
        // `go` without a last resource.
        (Answer::Go(v1::Go::default()), "Unknown"),
    ];
    for (answer, expected) in table {
        let script = async {
            let id = peer.expect_commit(gtrid(1), &[]).await;
            peer.answer(id, answer).await;
        };
        let (_, outcome) = tokio::join!(script, tx.commit());
        assert!(format!("{outcome:?}").starts_with(expected), "{outcome:?}, expected {expected}");
        let (_, again) = tokio::join!(peer.expect_begin(gtrid(1)), handfast.begin());
        tx = again.unwrap();
    }
}

#[tokio::test]
async fn a_refused_commit_rolled_back_and_an_uncertain_commit_is_queried() {
    let (_server, handfast, mut peer, mut tx) = begun().await;
    for code in
        [RefusalCode::TransactionNotActive, RefusalCode::RolledBack, RefusalCode::Stopping, RefusalCode::NoSpace]
    {
        let script = async {
            let id = peer.expect_commit(gtrid(1), &[]).await;
            peer.refuse(id, code, "it timed out").await;
            peer.expect_rollback(gtrid(1)).await;
        };
        match tokio::join!(script, tx.commit()).1 {
            CommitOutcome::RolledBack { why } => {
                assert_eq!(why, RollbackCause::Server { reason: "it timed out".into() })
            }
            other => panic!("{other:?}"),
        }
        tx = tokio::join!(peer.expect_begin(gtrid(1)), handfast.begin()).1.unwrap();
    }
    for code in [RefusalCode::Unknown, RefusalCode::CommitUnderWay] {
        let script = async {
            let id = peer.expect_commit(gtrid(1), &[]).await;
            peer.refuse(id, code, "").await;
            let id = peer.expect_ask(gtrid(1)).await;
            peer.answer(id, outcome(Kind::Undecided, "in doubt")).await;
            let id = peer.expect_ask(gtrid(1)).await;
            peer.answer(id, outcome(Kind::Committed, "")).await;
        };
        assert!(matches!(tokio::join!(script, tx.commit()).1, CommitOutcome::Committed));
        tx = tokio::join!(peer.expect_begin(gtrid(1)), handfast.begin()).1.unwrap();
    }
}

#[tokio::test]
async fn p21_an_unreachable_server_leaves_the_outcome_unknown_and_queryable() {
    let (server, _handfast, mut peer, tx) = begun().await;
    let address = server.address;
    let script = async {
        peer.expect_commit(gtrid(1), &[]).await;
        server.stop().await;
        peer.lose();
    };
    let (_, outcome) = within(async { tokio::join!(script, tx.commit()) }).await;
    let CommitOutcome::Unknown(transaction) = outcome else { panic!("{outcome:?}") };
    assert_eq!(transaction.id(), gtrid(1));
    assert!(transaction.ask_again().await.unwrap_err().is_retryable());
    let mut server = ScriptedServer::start_at(address).await;
    let script = async {
        let mut peer = server.accept().await;
        let id = peer.expect_ask(gtrid(1)).await;
        peer.answer(id, self::outcome(Kind::RolledBack, "its connection was lost")).await;
        peer
    };
    let asking = async {
        loop {
            if let Ok(known) = transaction.ask_again().await {
                break known;
            }
        }
    };
    let (_peer, known) = within(async { tokio::join!(script, asking) }).await;
    assert_eq!(known, handfast_client::KnownOutcome::RolledBack { reason: "its connection was lost".into() });
}

#[tokio::test]
async fn p21_a_dropped_transaction_rolls_back_and_a_commit_that_was_never_polled_too() {
    let (_server, handfast, mut peer, tx) = begun().await;
    drop(tx);
    assert_eq!(peer.expect_rollback(gtrid(1)).await, v1::Blame::default());
    let tx = tokio::join!(peer.expect_begin(gtrid(2)), handfast.begin()).1.unwrap();
    drop(tx.commit());
    assert_eq!(peer.expect_rollback(gtrid(2)).await, v1::Blame::default());
}

#[tokio::test]
async fn p21_a_dropped_commit_runs_on_and_never_rolls_back() {
    let (_server, handfast, mut peer, tx) = begun().await;
    assert!(futures_util::poll!(Box::pin(tx.commit())).is_pending());
    let id = peer.expect_commit(gtrid(1), &[]).await;
    peer.answer(id, outcome(Kind::Committed, "")).await;
    // The next request on the session is this one, and no rollback.
    let next = tokio::join!(peer.expect_begin(gtrid(2)), handfast.begin()).1;
    assert_eq!(next.unwrap().id(), gtrid(2));
}

#[tokio::test]
async fn a_call_that_was_cancelled_leaves_rollback_only() {
    let (_server, handfast, mut peer, mut tx) = begun().await;
    let receive = Box::pin(tx.receive("orders"));
    assert!(futures_util::poll!(receive).is_pending());
    // The message may come all the same, and a commit would remove it unseen.
    assert!(matches!(tx.receive("orders").await, Err(ReceiveError::RollbackOnly(RollbackCause::Cancelled { .. }))));
    assert!(matches!(
        tx.send("q", Message::text("a")).await,
        Err(SendError::RollbackOnly(RollbackCause::Cancelled { .. }))
    ));
    let (blame, outcome) = tokio::join!(peer.expect_rollback(gtrid(1)), tx.commit());
    assert_eq!(blame.kind(), v1::blame::Kind::Outage);
    assert!(
        matches!(outcome, CommitOutcome::RolledBack { why: RollbackCause::Cancelled { call: "a receive" } }),
        "{outcome:?}"
    );
    drop(handfast);
}

#[tokio::test]
async fn a_receive_whose_response_is_lost_leaves_rollback_only() {
    let (_server, _handfast, mut peer, mut tx) = begun().await;
    let script = async {
        let (id, _) = peer.next().await;
        peer.answer(id, Answer::Received(Box::new(v1::Received { key: None, ..received("q", 1, "") }))).await;
    };
    let (_, unreadable) = tokio::join!(script, tx.receive("orders"));
    assert!(matches!(unreadable, Err(ReceiveError::Request(_))), "{unreadable:?}");
    let (_, outcome) = tokio::join!(peer.expect_rollback(gtrid(1)), tx.commit());
    assert!(matches!(outcome, CommitOutcome::RolledBack { .. }), "{outcome:?}");
}

#[tokio::test]
async fn p246_a_commit_after_a_refused_send_rolls_back() {
    let (_server, _handfast, mut peer, mut tx) = begun().await;
    let script = async {
        let (id, _) = peer.next().await;
        peer.refuse(id, RefusalCode::QueueNotFound, "no such queue").await;
        peer.expect_rollback(gtrid(1)).await;
    };
    let work = async {
        assert!(tx.send("nowhere", Message::text("a")).await.is_err());
        tx.commit().await
    };
    assert!(matches!(tokio::join!(script, work).1, CommitOutcome::RolledBack { .. }));
}

#[tokio::test]
async fn a_refused_try_leaves_the_transaction_as_it_was() {
    let (_server, _handfast, mut peer, mut tx) = begun().await;
    let script = async {
        let (id, _) = peer.next().await;
        peer.refuse(id, RefusalCode::QueueNotFound, "no such queue").await;
        let id = peer.expect_commit(gtrid(1), &[]).await;
        peer.answer(id, outcome(Kind::Committed, "")).await;
    };
    let work = async {
        assert!(
            tx.try_send_batch("nowhere", vec![Message::text("a")], handfast_client::SendOptions::new()).await.is_err()
        );
        tx.commit().await
    };
    assert!(matches!(tokio::join!(script, work).1, CommitOutcome::Committed));
}

#[tokio::test]
async fn a_wait_without_a_message_is_no_error_unless_it_was_to_wait_for_ever() {
    let (_server, _handfast, mut peer, mut tx) = begun().await;
    let script = async {
        let (id, ask) = peer.next().await;
        let Ask::Receive(asked) = ask else { panic!("{ask:?}") };
        assert_eq!(asked.wait_ms, 2000);
        peer.answer(id, Answer::NoMessage(v1::NoMessage::default())).await;
        let (id, _) = peer.next().await;
        peer.answer(id, Answer::NoMessage(v1::NoMessage::default())).await;
    };
    let work = async {
        assert_eq!(tx.receive_within("orders", Duration::from_secs(2)).await.unwrap(), None);
        assert!(matches!(tx.receive("orders").await, Err(ReceiveError::NoMessage { .. })));
    };
    tokio::join!(script, work);
}
