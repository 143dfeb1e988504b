//! Requests at a follower: the relay passes everything on, and admits nobody whom the leader would refuse (P77).

use std::process::Command;

use handfast_wire::v1;
use handfast_wire::v1::handfast_client::HandfastClient;

use super::Cluster;
use crate::cli::tls::TlsFixture;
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
