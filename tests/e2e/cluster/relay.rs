//! Requests at a follower: the relay passes everything on, and admits nobody whom the leader would refuse (P77).

use std::process::Command;

use handfast_wire::v1::handfast_client::HandfastClient;
use handfast_wire::v1::{self, reply::Answer, request::Ask};
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::Cluster;
use crate::cli::tls::TlsFixture;
use crate::harness::session::Session;
use crate::harness::{Run, Server, handfast};

/// Returns the status and the body.
fn curl(flags: &[&str], url: &str) -> (u16, String) {
    let run = Run::of(Command::new("curl").args(["-sSk", "-m", "60", "-w", "\n%{http_code}"]).args(flags).arg(url));
    let (body, status) = run.text().rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

fn at(member: &Server, path: &str) -> String {
    format!("{}{path}", member.url())
}

#[tokio::test(flavor = "multi_thread")]
async fn http_1_http_2_and_grpc_work_at_a_follower() {
    let cluster = Cluster::start();
    cluster.run(&["queue", "create", "orders"]).done();
    let follower = &cluster[cluster.follower()];
    let large = follower.path("large");
    std::fs::write(&large, "x".repeat(2 << 20)).unwrap();
    let large = format!("@{}", large.display());
    for version in ["--http1.0", "--http1.1", "--http2-prior-knowledge"] {
        let (status, body) = curl(&[version, "--data-binary", &large], &at(follower, "/v1/queues/orders/messages"));
        assert_eq!(status, 201, "{version}: {body}");
    }
    assert_eq!(follower.queue("orders")["messages"], 3);

    let show = v1::Request { ask: Some(v1::request::Ask::ShowServer(v1::ShowServer {})) };
    let reply = HandfastClient::connect(follower.url()).await.unwrap().call(show).await.unwrap().into_inner();
    let Some(v1::reply::Answer::Server(server)) = reply.answer else { panic!("{reply:?}") };
    assert_eq!(
        (server.data_directory.as_str(), server.process_id),
        ("", 0),
        "a relayed client is not on the leader's host"
    );
}

/// The queues of a session over gRPC, and of one over an upgraded connection.
const QUEUES: [&str; 2] = ["grpc", "upgraded"];

/// Receives from both queues through this member. Returns the sessions, and how often each message had been abandoned.
async fn hold_both(member: &Server) -> (Vec<Session>, Vec<u32>) {
    let mut sessions = vec![Session::open(member.url()).await, Session::upgraded(member.address()).await];
    let mut abandoned = Vec::new();
    for (session, queue) in sessions.iter_mut().zip(QUEUES) {
        let begin = Some(v1::Begin { timeout_ms: 300_000, after: String::new(), hold: false });
        let receive =
            v1::Receive { transaction: None, queue: queue.to_owned(), wait_ms: 60_000, begin, passes_failed: false };
        match session.request(Ask::Receive(receive)).await {
            Answer::Received(received) => abandoned.push(received.abandoned),
            answer => panic!("{queue}: {answer:?}"),
        }
    }
    (sessions, abandoned)
}

#[test]
fn p22_a_relayed_consumer_abandons_its_message_only_if_it_vanishes_itself() {
    let mut cluster = Cluster::start();
    for queue in QUEUES {
        cluster.run(&["queue", "create", queue]).done();
        cluster.run(&["send", queue, "held"]).done();
    }
    let leader = cluster.leader();
    let (stopped, killed) = ((leader + 1) % 3, (leader + 2) % 3);
    // The end of the runtime closes the sockets, as the end of a process does.
    Runtime::new().unwrap().block_on(hold_both(&cluster[stopped]));

    let runtime = Runtime::new().unwrap();
    let (_sessions, abandoned) = runtime.block_on(hold_both(&cluster[stopped]));
    assert_eq!(abandoned, [1, 1], "after the consumers have vanished");
    assert!(cluster[stopped].stop(Signal::TERM).0.success());
    cluster[stopped].start_again();
    cluster.wait_until_one_may_fail();
    let (_sessions, abandoned) = runtime.block_on(hold_both(&cluster[killed]));
    assert_eq!(abandoned, [1, 1], "after the follower has stopped");
    cluster[killed].kill();
    assert_eq!(runtime.block_on(hold_both(&cluster[cluster.leader()])).1, [1, 1], "after the follower was killed");
}

#[test]
fn p77_the_leader_authenticates_relayed_requests() {
    let cluster = Cluster::start();
    let added = cluster.run(&["user", "add", "shop"]);
    let key = added.done().lines().find_map(|line| line.strip_prefix("export HANDFAST_KEY=")).unwrap();
    let (follower, bearer) = (&cluster[cluster.follower()], format!("authorization: Bearer {key}"));
    let status = |flags: &[&str]| curl(flags, &at(follower, "/v1/queues")).0;
    assert_eq!(status(&["-H", &bearer]), 200);
    assert_eq!(status(&[]), 401, "the relay itself comes from loopback");
    assert_eq!(status(&["-H", "handfast-authenticated: 1"]), 401);
    assert_eq!(status(&["-H", &bearer, "-H", "host: rebound.example"]), 403);
    assert_eq!(status(&["-H", &bearer, "-H", "origin: https://other.example"]), 403);
    assert!(!curl(&["-i", "-H", &bearer], &at(follower, "/v1/queues")).1.contains("handfast-authenticated"));
    // The server's own OS user needs no key at any member.
    follower.run(&["user", "list"]).done();
}

#[test]
fn p77_a_client_certificate_counts_only_if_the_leader_trusts_its_ca() {
    let fixture = TlsFixture::new();
    fixture.issue("till", "/CN=till", "ca", "extendedKeyUsage=clientAuth");
    let [authority, certificate, key] =
        ["ca.pem", "till.pem", "till.key"].map(|name| fixture.directory.path().join(name).display().to_string());
    let mut cluster = Cluster::single(handfast);
    cluster.add(&["--client-ca", &authority]);
    cluster.add(&["--client-ca", &authority]);
    cluster.wait_until_one_may_fail();
    cluster.run(&["user", "add", "till"]).done();
    cluster.run(&["user", "certificate", "till", "CN=till"]).done();
    let status =
        || curl(&["--cert", &certificate, "--key", &key], &format!("https://{}/v1/queues", cluster[2].address())).0;
    for (leader, expected) in [("a", 401), ("b", 200)] {
        cluster.run(&["member", "lead", leader]).done();
        assert_eq!(status(), expected, "{leader}");
    }
}

#[test]
fn a_stranger_with_a_key_of_its_own_is_no_member() {
    let mut cluster = Cluster::start();
    let other = Cluster::start();
    // It has the cluster's identity and a member's number, but not that member's key.
    let member = cluster.follower();
    cluster[member].kill();
    std::fs::copy(other[0].data().join("tls/member.pem"), cluster[member].data().join("tls/member.pem")).unwrap();
    drop(other);
    cluster[member].start_again();
    cluster.run(&["queue", "create", "secret"]).done();
    assert_eq!(curl(&[], &at(&cluster[member], "/v1/queues")).0, 503);
    assert_eq!(cluster.list()[member]["state"], "unreachable");
}
