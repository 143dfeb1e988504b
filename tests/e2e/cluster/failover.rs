//! The loss of a leader: by a kill, a clean stop, a pause, a full disk, and together with the quorum.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use handfast_client::{Handfast, Message};
use rustix::process::Signal;

use super::Cluster;
use crate::harness::http_get;
use crate::http::request_with;

fn with_queue() -> Cluster {
    let cluster = Cluster::start();
    cluster.run(&["queue", "create", "orders", "--max-abandoned", "1"]).done();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn p74_a_failover_returns_a_received_message_without_counting_it() {
    let mut cluster = with_queue();
    cluster.run(&["send", "orders", "kept"]).done();
    for is_killed in [false, true] {
        let client = Handfast::connect(&cluster.url()).await.unwrap();
        let mut transaction = client.begin().await.unwrap();
        transaction.receive_within("orders", Duration::from_secs(30)).await.unwrap().unwrap();
        if is_killed {
            cluster.restart_leader();
        } else {
            cluster.run(&["member", "lead", &super::name(cluster.follower())]).done();
        }
        assert_eq!(cluster[cluster.leader()].bodies("orders"), ["kept"]);
    }
    cluster.compare();
}

#[test]
fn a_leader_that_is_stopped_transfers_its_leadership() {
    let mut cluster = with_queue();
    let leader = cluster.leader();
    assert!(cluster[leader].stop(Signal::TERM).0.success());
    // Without a transfer, the others would still be waiting for their election timeout.
    let successor = cluster.leader();
    assert!(cluster[leader].log().contains(&format!("transferring the leadership to {}", super::name(successor))));
    cluster.run(&["send", "orders", "next"]).done();
}

#[test]
fn p73_a_deposed_leader_answers_no_read_from_its_old_state() {
    let cluster = with_queue();
    let old = &cluster[cluster.leader()];
    old.signal(Signal::STOP);
    cluster[cluster.leader()].run(&["queue", "create", "later"]).done();

    // The request waits in the socket, so the old leader reads it before it can learn of its successor.
    let mut waiting = TcpStream::connect(old.address()).unwrap();
    waiting.write_all(b"GET /v1/queues HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").unwrap();
    old.signal(Signal::CONT);
    let mut answer = String::new();
    waiting.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 503") || answer.contains("\"later\""), "{answer}");
}

#[test]
fn p60_without_a_quorum_nothing_is_served_and_the_list_says_why() {
    let mut cluster = with_queue();
    let leader = cluster.leader();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.into_iter().for_each(|member| cluster[member].kill());
    // A member cannot repeat a send at another leader, so it must not try for the 15 seconds that a client does.
    let began = Instant::now();
    let sent = request_with(&cluster[leader], "POST /v1/queues/orders/messages", "idempotency-key: 1\r\n", b"tea");
    assert!(sent.status >= 500 && began.elapsed() < Duration::from_secs(15), "{} {:?}", sent.status, began.elapsed());
    cluster.until("the leader has noticed", || cluster[leader].run(&["member", "list"]).text().contains("No leader: "));
    assert!(http_get(cluster[leader].address(), "/health").starts_with("HTTP/1.1 503"));
    let refused = http_get(cluster[leader].address(), "/v1/queues");
    assert!(
        refused.starts_with("HTTP/1.1 503") && refused.contains("retry-after") && refused.contains("NOT_LEADER"),
        "{refused}"
    );

    cluster[others[0]].start_again();
    cluster[cluster.leader()].run(&["send", "orders", "again"]).done();
}

#[test]
fn p82_a_member_without_disk_space_does_not_lead_and_sends_go_on() {
    let mut cluster = with_queue();
    let full = cluster.leader();
    cluster[full].kill();
    cluster[full].program.flags.extend(["--reserve", "1000000GiB"].map(str::to_owned));
    cluster[full].start_again();
    cluster.until("the problem is listed", || cluster.list().iter().any(|row| row["problem"] == "low disk space"));
    cluster.until("another member leads", || cluster.leader() != full);
    cluster.run(&["send", "orders", "accepted"]).done();
    assert!(cluster.run(&["member", "lead", &super::name(full)]).refused(1).contains("cannot become the leader"));
}

#[tokio::test(flavor = "multi_thread")]
async fn q37_a_cluster_whose_disks_are_all_full_drains() {
    let mut cluster = with_queue();
    cluster.run(&["send", "orders", "tea"]).done();
    let disk = rustix::fs::statvfs(cluster[0].data()).unwrap();
    let reserve = (disk.f_bavail * disk.f_frsize / 4 * 5).to_string();
    for member in 0..3 {
        cluster[member].kill();
        cluster[member].program.flags.extend(["--reserve".to_owned(), reserve.clone()]);
    }
    (0..3).for_each(|member| cluster[member].start_again());
    cluster.until("sends are refused", || cluster.run(&["send", "orders", "milk"]).stderr.contains("no disk space"));
    let client = Handfast::connect(&cluster.url()).await.unwrap();
    let (mut transaction, _) = client.begin_receive("orders", Duration::from_secs(30)).await.unwrap().unwrap();
    transaction.send("orders", Message::text("x".repeat(3 << 20))).await.unwrap();
    transaction.commit().await.into_result().unwrap();
}
