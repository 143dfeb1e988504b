//! Tests of combined requests: a receive that begins a transaction, and sends that are attached to the commit.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

use std::time::Duration;

use crate::scripted::{Answer, Ask, Peer, connected, gtrid, message_id, outcome, received, within};
use handfast_client::{CommitOutcome, Message, RollbackCause};
use handfast_protocol::limits::BODY_BYTES_MAX;
use handfast_wire::v1;
use handfast_wire::v1::transaction_outcome::Kind;

/// The next request is to begin with a message of `orders`.
async fn expect_begin_receive(peer: &mut Peer, wait_ms: u64) -> u64 {
    let (id, ask) = peer.next().await;
    let begin = Some(v1::Begin { timeout_ms: 60_000, after: String::new(), hold: false });
    assert_eq!(
        ask,
        Ask::Receive(v1::Receive { transaction: None, queue: "orders".into(), wait_ms, begin, passes_failed: false })
    );
    id
}

fn begun() -> Answer {
    let begun = Some(v1::Begun { gtrid: gtrid(1).to_string(), deadline_ms: 0, held: false });
    Answer::Received(Box::new(v1::Received { begun, ..received("orders", 6, "pen") }))
}

#[tokio::test]
async fn a_message_is_moved_with_two_requests() {
    let (_server, handfast, mut peer) = connected().await;
    let script = async {
        let id = expect_begin_receive(&mut peer, 250).await;
        peer.answer(id, begun()).await;
        let (id, ask) = peer.next().await;
        let Ask::Commit(commit) = ask else { panic!("{ask:?}") };
        assert_eq!((commit.gtrid, commit.prepared), (gtrid(1).to_string(), Vec::new()));
        let sent = commit.messages.into_iter().map(|message| (message.queue, message.content.unwrap()));
        let body = |text: &'static str| v1::new_message::Content::Body(text.into());
        assert_eq!(
            sent.collect::<Vec<_>>(),
            [("shipments".into(), body("pen")), ("bills".into(), body("3.50"))],
            "in their order"
        );
        peer.answer(id, outcome(Kind::Committed, "")).await;
    };
    let work = async {
        let begun = handfast.begin_receive("orders", Duration::from_millis(250)).await.unwrap();
        let (mut tx, order) = begun.unwrap();
        assert_eq!((tx.id(), order.id, order.text()), (gtrid(1), message_id(6), Ok("pen")));
        tx.send_with_commit("shipments", Message::text("pen"));
        tx.send_with_commit("bills", Message::text("3.50"));
        assert!(matches!(tx.commit().await, CommitOutcome::Committed));
    };
    tokio::join!(script, work);
}

#[tokio::test]
async fn without_a_message_there_is_no_transaction() {
    let (_server, handfast, mut peer) = connected().await;
    let script = async {
        let id = expect_begin_receive(&mut peer, 0).await;
        peer.answer(id, Answer::NoMessage(v1::NoMessage::default())).await;
    };
    let (_, begun) = tokio::join!(script, handfast.begin_receive("orders", Duration::ZERO));
    assert!(begun.unwrap().is_none());
    assert!(peer.is_quiet());
}

/// No caller knows of the transaction, so the session rolls it back.
#[tokio::test]
async fn a_response_that_no_caller_awaits_is_rolled_back() {
    let (_server, handfast, mut peer) = connected().await;
    let waiting = {
        let handfast = handfast.clone();
        tokio::spawn(async move { handfast.begin_receive("orders", Duration::from_secs(5)).await.map(|_| ()) })
    };
    let id = expect_begin_receive(&mut peer, 5_000).await;
    waiting.abort();
    assert!(waiting.await.unwrap_err().is_cancelled());
    peer.answer(id, begun()).await;
    peer.expect_rollback(gtrid(1)).await;

    // The answer has come, and the caller goes away before it looks at it.
    let mut asking = Box::pin(handfast.begin_receive("orders", Duration::from_secs(5)));
    let script = async {
        let id = expect_begin_receive(&mut peer, 5_000).await;
        peer.answer(id, begun()).await;
    };
    tokio::select! {
        biased;
        () = script => {}
        _ = &mut asking => panic!("the script is polled first"),
    }
    // A later request's answer shows that the earlier one is there.
    let (_, listed) = tokio::join!(answer_next(&mut peer), handfast.queues());
    assert!(listed.is_err(), "it was answered with Done");
    drop(asking);
    peer.expect_rollback(gtrid(1)).await;
}

async fn answer_next(peer: &mut Peer) {
    let (id, _) = peer.next().await;
    peer.answer(id, Answer::Done(v1::Done::default())).await;
}

/// The client can tell by itself, so it does not ask for a commit.
#[tokio::test]
async fn a_message_that_nobody_accepts_is_not_sent() {
    let (_server, handfast, mut peer) = connected().await;
    let script = async {
        let id = expect_begin_receive(&mut peer, 0).await;
        peer.answer(id, begun()).await;
        peer.expect_rollback(gtrid(1)).await;
    };
    let work = async {
        let (mut tx, _) = handfast.begin_receive("orders", Duration::ZERO).await.unwrap().unwrap();
        tx.send_with_commit("shipments", Message::bytes(vec![0; BODY_BYTES_MAX + 1]));
        tx.commit().await
    };
    match within(async { tokio::join!(script, work) }).await.1 {
        CommitOutcome::RolledBack { why: RollbackCause::Send { error } } => {
            assert!(error.contains("message 0 of the send"), "{error}");
        }
        other => panic!("{other:?}"),
    }
}

/// All pending requests travel together, up to the size that a message may have.
#[tokio::test]
async fn commits_with_sends_weigh_what_they_send() {
    const BODY: usize = 200 << 10;
    let (_server, handfast, mut peer) = connected().await;
    let mut transactions = Vec::new();
    for _ in 0..8 {
        let script = async {
            let id = expect_begin_receive(&mut peer, 0).await;
            peer.answer(id, begun()).await;
        };
        let (_, begun) = tokio::join!(script, handfast.begin_receive("orders", Duration::ZERO));
        let (mut tx, _) = begun.unwrap().unwrap();
        tx.send_with_commit("shipments", Message::bytes(vec![0; BODY]));
        transactions.push(tx.commit());
    }
    let script = async {
        let mut commits = 0;
        while commits < 8 {
            let frames = peer.next_message().await;
            assert!(frames.len() <= 3, "{} bodies in one message", frames.len());
            commits += frames.len();
            let committed = |frame: v1::ClientFrame| (frame.id, outcome(Kind::Committed, ""));
            peer.answer_all(frames.into_iter().map(committed).collect()).await;
        }
    };
    let (_, outcomes) = tokio::join!(script, futures_util::future::join_all(transactions));
    assert!(outcomes.iter().all(|outcome| matches!(outcome, CommitOutcome::Committed)));
}
