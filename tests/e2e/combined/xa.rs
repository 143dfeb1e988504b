//! XA branches at followers, which hold batches of keys and publish to a remote, over a failover.

use std::time::Duration;

use handfast_client::{Blame, Handfast, Message, PrepareVote, ReceiveOptions, RefusalCode, SendOptions, XaBranch, Xid};
use handfast_wire::v1::{self, reply::Answer, request::Ask};

use super::{ELECTION_TIMEOUT, count, wait_until_empty};
use crate::cluster::Cluster;
use crate::harness::session::Session;
use crate::harness::{Server, handfast, http_get, sized, until};

const KEYS: [&str; 3] = ["a", "b", "c"];

fn xid(number: u32) -> Xid {
    format!("7:{number:08x}:").parse().unwrap()
}

/// Starts a branch that publishes a batch of orders. Returns it with their bodies.
async fn ship(client: &Handfast, xid: &Xid, options: ReceiveOptions) -> (XaBranch, Vec<String>) {
    let mut branch = client.start_branch(xid, Duration::from_secs(600)).await.unwrap();
    let batch = branch.receive_with("orders", options.wait(Duration::from_secs(60))).await.unwrap();
    let bodies = Vec::from_iter(batch.iter().map(|order| order.text().unwrap().to_owned()));
    branch.send_batch("shipments", bodies.iter().map(Message::text).collect()).await.unwrap();
    (branch, bodies)
}

async fn prepare(client: &Handfast, xid: &Xid, options: ReceiveOptions) -> Vec<String> {
    let (branch, bodies) = ship(client, xid, options).await;
    branch.end().await.unwrap();
    assert_eq!(client.prepare_branch(xid).await.unwrap(), PrepareVote::Commit);
    bodies
}

/// Waits until a follower passes requests on to the present leader.
fn relaying(cluster: &Cluster) -> &Server {
    let follower = &cluster[cluster.follower()];
    until("the follower relays", || http_get(follower.address(), "/v1/queues").starts_with("HTTP/1.1 200"));
    follower
}

/// The client library goes on to the leader. A raw session stays at the follower, which relays it.
async fn prepare_relayed(follower: &Server, xid: &Xid) {
    let (mut session, xid) = (Session::open(follower.url()).await, || Some(v1::Xid::from(xid)));
    let transaction = || Some(v1::Transaction { name: xid().map(v1::transaction::Name::Xid) });
    let content = Some(v1::new_message::Content::Body("rolled back".into()));
    let messages = vec![v1::NewMessage { queue: "shipments".into(), content, ..Default::default() }];
    let receive =
        v1::Receive { transaction: transaction(), queue: "orders".into(), wait_ms: 60_000, ..Default::default() };
    for ask in [
        Ask::BranchStart(v1::BranchStart { xid: xid(), timeout_ms: 600_000 }),
        Ask::Receive(receive),
        Ask::Send(v1::Send { transaction: transaction(), messages, ..Default::default() }),
        Ask::BranchEnd(v1::BranchEnd { xid: xid() }),
        Ask::BranchPrepare(v1::BranchPrepare { xid: xid() }),
    ] {
        let answer = session.request(ask).await;
        assert!(
            matches!(answer, Answer::Done(_) | Answer::Received(_) | Answer::Sent(_) | Answer::Voted(_)),
            "{answer:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly"]
async fn nightly_prepared_branches_keep_their_keys_over_a_snapshot_and_a_failover() {
    let (mut cluster, berlin, per_key) =
        (Cluster::single_with(handfast, ELECTION_TIMEOUT), Server::start(), sized(4, 1_000));
    berlin.run_all(&["queue create copies"]);
    cluster[0].run_all(&["queue create orders --order key --journal 1d", "queue create shipments --topic"]);
    cluster[0].run_all(&[&format!("remote add berlin {}", berlin.url()), "subscribe shipments copies@berlin"]);
    let orders = Vec::from_iter((0..per_key).flat_map(|number| KEYS.map(|key| format!("{key}{number}"))));
    let client = Handfast::connect(&cluster.url()).await.unwrap();
    for batch in orders.chunks(1_000) {
        let keys = SendOptions::new().each_key(batch.iter().map(|order| Some(order[..1].to_owned())).collect());
        client.send_batch_with("orders", batch.iter().map(Message::text).collect(), keys).await.unwrap();
    }

    // The later members know the first branch only from a snapshot, and the second from the log.
    assert_eq!(prepare(&client, &xid(1), ReceiveOptions::new().key("a").max(2)).await, ["a0", "a1"]);
    cluster.grow();
    let (old, follower) = (cluster.leader(), relaying(&cluster));
    prepare_relayed(follower, &xid(2)).await;
    let client = Handfast::connect(&follower.url()).await.unwrap();
    let (active, bodies) = ship(&client, &xid(3), ReceiveOptions::new().max(2)).await;
    assert_eq!(bodies, ["c0", "c1"]);
    cluster[old].kill();
    let follower = relaying(&cluster);
    active.end().await.unwrap_err();

    let client = Handfast::connect(&follower.url()).await.unwrap();
    assert_eq!(client.recover_branches().await.unwrap(), [xid(1), xid(2)]);
    assert_eq!(prepare(&client, &xid(4), ReceiveOptions::new().max(2)).await, ["c0", "c1"]);
    assert_eq!(count(&berlin, "copies"), 0);
    let commit = Ask::BranchCommit(v1::BranchCommit { xid: Some(v1::Xid::from(&xid(1))), one_phase: false });
    assert!(matches!(Session::open(follower.url()).await.request(commit).await, Answer::Done(_)));
    assert_eq!(client.commit_branch(&xid(1)).await.unwrap_err().code(), Some(RefusalCode::TransactionNotActive));
    client.rollback_branch(&xid(2), Blame::None).await.unwrap();
    client.commit_branch(&xid(4)).await.unwrap();
    let leader = &cluster[cluster.leader()];
    for number in (5..).take_while(|_| count(leader, "orders") > 0) {
        prepare(&client, &xid(number), ReceiveOptions::new().max(100)).await;
        client.commit_branch(&xid(number)).await.unwrap();
    }

    wait_until_empty(leader, "shipments");
    wait_until_empty(leader, "copies@berlin");
    let by_key = |mut bodies: Vec<String>| {
        bodies.sort_by_key(|body| body.as_bytes()[0]);
        bodies
    };
    assert_eq!(by_key(berlin.bodies("copies")), by_key(orders.clone()));
    assert_eq!(by_key(leader.bodies("orders+journal")), by_key(orders));
    cluster[old].start_again();
    cluster.compare();
}
