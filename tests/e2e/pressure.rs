//! Backpressure on real servers: a client that exceeds the server's capacity has to wait, and other clients are
//! still served.

#![cfg(target_os = "linux")]

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::harness::session::Session;
use crate::harness::{Server, TIMEOUT, until};
use futures_util::future::join_all;
use handfast_admin::GaugeView;
use handfast_admin::prelude::*;
use handfast_client::{CommitOutcome, Handfast, Message, QueueSettings, SendOptions, Transaction};
use handfast_test_disks::{Strace, skipped};
use handfast_wire::v1;
use handfast_wire::v1::request::Ask;
use rustix::process::Signal;
use tokio::sync::Mutex;

/// Each test holds this lock, so that it measures alone.
static ALONE: Mutex<()> = Mutex::const_new(());

/// The delay of each fsync on the slow disk.
const SLOW: Duration = Duration::from_millis(20);

/// Runs the binary with a delay injected into every fsync.
fn handfast_on_a_slow_disk(args: &[&str]) -> Command {
    let mut command = Command::new("strace");
    // With -D the server stays our direct child, and the tracer runs beside it.
    command.args(["-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
    command.arg(format!("inject=fdatasync:delay_enter={}", SLOW.as_micros()));
    command.arg(env!("CARGO_BIN_EXE_handfast")).args(args);
    command.env_remove("HANDFAST_SERVER").env_remove("RUST_LOG");
    command
}

async fn gauge(handfast: &Handfast, name: &str) -> GaugeView {
    let gauges = handfast.status().await.unwrap();
    gauges.into_iter().find(|gauge| gauge.name == name).unwrap_or_else(|| panic!("no gauge {name}"))
}

async fn slow_server() -> (Server, Handfast) {
    let server = Server::start_on(handfast_on_a_slow_disk, tempfile::tempdir().unwrap());
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    handfast.create_queue("orders", QueueSettings::default()).await.unwrap();
    (server, handfast)
}

/// 32 clients send 470 MiB at once. The server takes as much as it may hold, and the rest when that is written.
#[tokio::test(flavor = "multi_thread")]
async fn clients_that_are_faster_than_the_disk_are_slowed() {
    const SENDS: usize = 8_000;
    let _alone = ALONE.lock().await;
    if let Err(reason) = Strace::find() {
        return skipped("clients_that_are_faster_than_the_disk_are_slowed", &reason);
    }
    let (server, observer) = slow_server().await;
    let mut senders = Vec::new();
    for _ in 0..32 {
        senders.push(Handfast::connect(&server.url()).await.unwrap());
    }
    let body = bytes::Bytes::from(vec![b'x'; 60 << 10]);

    let senders = senders.iter().cycle().take(SENDS);
    let sending = join_all(senders.map(|sender| sender.send("orders", Message::bytes(body.clone()))));
    tokio::pin!(sending);
    let mut most = 0;
    let sent = loop {
        tokio::select! {
            sent = &mut sending => break sent,
            held = gauge(&observer, "requested_bytes") => {
                assert!(held.limit.is_some_and(|limit| held.value <= limit), "{held:?}");
                most = most.max(held.value);
            }
        }
    };
    assert!(sent.iter().all(Result::is_ok), "{:?}", sent.into_iter().find(Result::is_err));
    assert_eq!(observer.queue("orders").await.unwrap().messages, SENDS as u64);
    let limit = gauge(&observer, "requested_bytes").await.limit.unwrap();
    assert!(most > limit / 2, "the server was never pressed: {most} of {limit}");
    // Each session has buffers of its own, beside the server's 300 MiB. Fast clients keep them full.
    let peak = server.peak_memory();
    assert!(peak < (300 + 32 * 3) << 20, "{} MiB", peak >> 20);
}

/// The server acknowledges a transaction's sends before it writes them. Large bodies are still stored separately and
/// written ahead, so memory use stays low.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly"]
async fn nightly_transactions_that_are_faster_than_the_disk_are_slowed() {
    const SENDS: usize = 300;
    let _alone = ALONE.lock().await;
    if let Err(reason) = Strace::find() {
        return skipped("transactions_that_are_faster_than_the_disk_are_slowed", &reason);
    }
    let (server, handfast) = slow_server().await;
    let body = bytes::Bytes::from(vec![b'x'; 200 << 10]);
    join_all((0..8).map(|_| async {
        let mut transaction = handfast.begin().await.unwrap();
        for _ in 0..SENDS {
            transaction.send("orders", Message::bytes(body.clone())).await.unwrap();
        }
        transaction.commit().await.into_result().unwrap();
    }))
    .await;
    assert_eq!(handfast.queue("orders").await.unwrap().messages, 8 * SENDS as u64);
    let peak = server.peak_memory();
    assert!(peak < 300 << 20, "{} MiB", peak >> 20);
}

/// Sends express messages over eight sessions until the server stops, which it does after `count` of them. Every
/// acknowledged message must survive.
async fn stop_under_express_load(count: u64, size: usize) {
    let (mut server, observer) = slow_server().await;
    let (body, acknowledged) = (bytes::Bytes::from(vec![b'x'; size]), AtomicU64::new(0));
    let senders = join_all((0..8).map(|_| async { Handfast::connect(&server.url()).await.unwrap() })).await;
    let sending = join_all(senders.iter().cycle().take(64).map(|sender| async {
        while sender.send_with("orders", Message::bytes(body.clone()), SendOptions::new().express()).await.is_ok() {
            acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    }));
    let stopping = async {
        let mut most = 0;
        while acknowledged.load(Ordering::Relaxed) < count || most == 0 {
            let held = gauge(&observer, "express_bytes").await;
            assert!(held.limit.is_some_and(|limit| held.value <= limit), "{held:?}");
            most = most.max(held.value);
        }
        let peak = server.peak_memory();
        assert!(peak < 300 << 20, "{} MiB", peak >> 20);
        server.signal(Signal::TERM);
    };
    tokio::time::timeout(Duration::from_secs(600), async { tokio::join!(sending, stopping) }).await.unwrap();
    until("the server ends", || server.has_ended());
    server.start_again();
    let (stored, acknowledged) = (server.queue("orders")["messages"].as_u64().unwrap(), acknowledged.into_inner());
    assert!(stored >= acknowledged, "{stored} of {acknowledged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_on_a_slow_disk_loses_no_express_message() {
    let _alone = ALONE.lock().await;
    if let Err(reason) = Strace::find() {
        return skipped("a_clean_stop_on_a_slow_disk_loses_no_express_message", &reason);
    }
    stop_under_express_load(300, 60 << 10).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it measures a time, and sends 470 MiB"]
async fn nightly_express_senders_on_a_slow_disk_are_fast_and_bounded() {
    let _alone = ALONE.lock().await;
    if let Err(reason) = Strace::find() {
        return skipped("nightly_express_senders_on_a_slow_disk_are_fast_and_bounded", &reason);
    }
    let (_server, handfast) = slow_server().await;
    let mut best = Duration::MAX;
    for _ in 0..5 {
        let began = Instant::now();
        for _ in 0..200 {
            handfast.send_with("orders", Message::text("21.5"), SendOptions::new().express()).await.unwrap();
        }
        best = best.min(began.elapsed());
    }
    assert!(best < Duration::from_secs(1), "200 sends took {best:?}");
    stop_under_express_load(8_000, 60 << 10).await;
    stop_under_express_load(200_000, 1).await;
}

/// A server whose data is on tmpfs, so that a slow disk cannot make the sends miss a timeout.
fn server_without_a_disk() -> Server {
    Server::start_on(crate::harness::handfast, tempfile::tempdir_in("/dev/shm").unwrap())
}

/// Sixteen workers send 200 messages each, one after another, and all of them are acknowledged and stored. Prints their
/// throughput, which the part `figures` of `.ci/nightly` shows.
async fn assert_others_are_served(handfast: &Handfast, when: &str) {
    let (before, began) = (handfast.queue("others").await.unwrap().messages, Instant::now());
    let work = join_all((0..16).map(|_| async {
        for _ in 0..200 {
            handfast.send("others", Message::text("a word")).await.unwrap();
        }
    }));
    tokio::time::timeout(TIMEOUT, work).await.expect("the other clients are blocked");
    println!("{when}: {:.0} sends a second", 16.0 * 200.0 / began.elapsed().as_secs_f64());
    assert_eq!(handfast.queue("others").await.unwrap().messages, before + 16 * 200);
}

/// The throughput to compare with. Only the nightly run measures it.
async fn print_undisturbed(handfast: &Handfast) {
    if std::env::var_os("HANDFAST_NIGHTLY").is_some() {
        assert_others_are_served(handfast, "undisturbed").await;
    }
}

/// Requests 4 MiB responses without reading any, until the server stops reading requests.
async fn clog(session: &mut Session) {
    for _ in 0..64 {
        let peek = v1::Peek { queue: "orders".to_owned(), limit: 64, body_bytes: 64 << 10, ..Default::default() };
        session.send(Ask::Peek(peek)).await;
    }
    let words = v1::Hello { version: handfast_wire::VERSION, client: "x".repeat(60 << 10), strict_selectors: false };
    for _ in 0..1_000 {
        let heard = tokio::time::timeout(Duration::from_secs(1), session.send(Ask::Hello(words.clone())));
        if heard.await.is_err() {
            return;
        }
    }
    panic!("60 MiB were read of a client that takes no answers");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_read_no_responses_do_not_block_the_others() {
    let _alone = ALONE.lock().await;
    let server = server_without_a_disk();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    for queue in ["orders", "others"] {
        handfast.create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    for _ in 0..64 {
        handfast.send("orders", Message::bytes(vec![b'x'; 60 << 10])).await.unwrap();
    }
    print_undisturbed(&handfast).await;

    let mut readers = Vec::new();
    for n in 0..4 {
        let mut reader =
            if n % 2 == 0 { Session::open(server.url()).await } else { Session::upgraded(server.address()).await };
        clog(&mut reader).await;
        readers.push(reader);
    }
    assert_others_are_served(&handfast, "beside clients that read no responses").await;
    let peak = server.peak_memory();
    assert!(peak < 300 << 20, "{} MiB", peak >> 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resource_that_is_stuck_does_not_block_the_others() {
    const STUCK: usize = 100;
    let _alone = ALONE.lock().await;
    let (server, far) = (server_without_a_disk(), server_without_a_disk());
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    handfast.create_queue("others", QueueSettings::default()).await.unwrap();
    far.run(&["queue", "create", "orders"]).ok();
    server.run(&["resource", "add", "far", "--service", &far.url()]).ok();
    print_undisturbed(&handfast).await;

    let mut transactions: Vec<Transaction> = Vec::new();
    for _ in 0..STUCK {
        let mut transaction = handfast.begin().await.unwrap();
        transaction.queues("far").await.unwrap().send("orders", Message::text("far away")).await.unwrap();
        transaction.send("others", Message::text("here")).await.unwrap();
        transactions.push(transaction);
    }
    far.signal(Signal::STOP);
    let commits: Vec<_> = transactions.into_iter().map(|transaction| tokio::spawn(transaction.commit())).collect();
    assert_others_are_served(&handfast, "beside a resource that is stuck").await;
    assert!(!commits.iter().any(|commit| commit.is_finished()), "nobody can have asked the one that stands still");

    far.signal(Signal::CONT);
    for commit in commits {
        let outcome = commit.await.unwrap();
        assert!(matches!(outcome, CommitOutcome::Committed), "{outcome:?}");
    }
    assert_eq!(far.queue("orders")["messages"], STUCK);
}
