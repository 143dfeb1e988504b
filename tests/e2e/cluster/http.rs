//! The REST API, the metrics and the console of a cluster.

use rustix::process::Signal;

use super::{Cluster, name};
use crate::harness::Server;
use crate::http::{receive, request, request_with};

fn with_an_order() -> Cluster {
    let cluster = Cluster::start();
    for queue in ["orders", "shipments"] {
        cluster.run(&["queue", "create", queue]).done();
    }
    cluster.run(&["send", "orders", "one"]).done();
    cluster
}

fn get(member: &Server, path: &str) -> String {
    let response = request(member, &format!("GET {path}"), "");
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.body
}

fn metric(member: &Server, series: &str) -> Option<f64> {
    get(member, "/metrics").lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

#[test]
fn p77_a_client_of_a_follower_is_listed_and_closed() {
    let cluster = with_an_order();
    let follower = cluster.follower();
    receive(&cluster[follower], "orders");
    let listed = cluster.run(&["connection", "list", "--queue", "orders", "--output", "json"]).json();
    assert_eq!(listed[0]["via"], name(follower), "{listed}");
    assert!(listed[0]["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{listed}");
    let close = format!("DELETE /v1/connections/{}", listed[0]["id"].as_str().unwrap());
    assert_eq!(request(&cluster[follower], &close, "").status, 200);
    assert_eq!(cluster[follower].bodies("orders"), ["one"]);
}

#[test]
fn p74_transactions_end_with_the_epoch_and_a_repeated_commit_tells_the_outcome() {
    let cluster = with_an_order();
    let (first, second) = (cluster.leader(), cluster.follower());
    let post = |member: usize, id: &str, path: &str| {
        request(&cluster[member], &format!("POST /v1/transactions/{id}/{path}?queue=shipments"), "ship")
    };
    let committed = request(&cluster[second], "POST /v1/transactions", "").json()["gtrid"].as_str().unwrap().to_owned();
    assert_eq!(post(first, &committed, "commit").status, 200, "one transaction may use several members");
    let (_, open) = receive(&cluster[second], "orders");

    // The first leader has the transaction in its table, so it must also refuse it when it leads again.
    for leader in [second, first] {
        cluster.wait_until_one_may_fail();
        cluster.run(&["member", "lead", &name(leader)]).done();
        assert_eq!(post(leader, &open, "messages").refused(409).0, "TRANSACTION_NOT_ACTIVE");
        assert_eq!(post(leader, &open, "commit").refused(409).0, "ROLLED_BACK");
        assert_eq!(post(leader, &committed, "commit").json()["outcome"], "committed");
    }
    assert_eq!(cluster[first].bodies("shipments"), ["ship"]);

    // Without a quorum the leader cannot know whether this commit takes effect.
    let (_, undecided) = receive(&cluster[first], "orders");
    let followers = || (0..3).filter(|member| *member != first).map(|member| &cluster[member]);
    followers().for_each(|follower| follower.signal(Signal::STOP));
    let unanswered = post(first, &undecided, "commit");
    assert_eq!(unanswered.header("retry-after").is_none(), unanswered.refused(503).0 == "UNKNOWN");
    followers().for_each(|follower| follower.signal(Signal::CONT));
    let mut status = 503;
    cluster.until("the outcome is known", || {
        status = post(second, &undecided, "commit").status;
        status != 503
    });
    let counts = ["orders", "shipments"].map(|queue| cluster[second].bodies(queue).len());
    assert!(matches!((status, counts), (200, [0, 2]) | (409, [1, 1])), "{status}: {counts:?}");
}

#[test]
fn a_relayed_request_that_may_have_taken_effect_invites_no_retry() {
    let mut cluster = with_an_order();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let (follower, leader) = cluster.members.get_disjoint_mut([follower, leader]).map(|[a, b]| (&*a, b)).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| request(follower, "POST /v1/queues/shipments/receive?wait=60s", ""));
        crate::harness::until("the receive waits", || leader.queue("shipments")["waiting_receives"] == 1);
        leader.kill();
        let lost = waiting.join().unwrap();
        assert_eq!((lost.refused(503).0.as_str(), lost.header("retry-after")), ("UNKNOWN", None));
    });
}

#[test]
fn p76_metrics_and_the_console_show_failures_until_there_is_no_leader() {
    let mut cluster = with_an_order();
    let (leader, last) = (cluster.leader(), cluster.follower());
    let lost = 3 - leader - last;
    let listed = request(&cluster[last], "GET /v1/members", "").json();
    assert_eq!((listed.as_array().unwrap().len(), &listed[leader]["role"]), (3, &"leader".into()));
    cluster
        .until("the follower reports redundancy", || metric(&cluster[last], "handfast_members_may_fail") == Some(1.0));
    let series = ["handfast_members", "handfast_member_is_leader", "handfast_queue_messages{queue=\"orders\"}"];
    assert_eq!(series.map(|series| metric(&cluster[leader], series)), [Some(3.0), Some(1.0), Some(1.0)]);
    assert_eq!(series.map(|series| metric(&cluster[last], series)), [Some(3.0), Some(0.0), None]);
    assert!(metric(&cluster[last], "handfast_disk_free_bytes").is_some());
    assert!(get(&cluster[last], "/topology").contains("One may fail."));
    assert!(!get(&cluster[last], "/").contains("no redundancy"));

    cluster[lost].kill();
    cluster.run(&["send", "orders", "two"]).done();
    let of_lost =
        |series: &str| metric(&cluster[last], &format!("handfast_member_{series}{{member=\"{}\"}}", name(lost)));
    cluster.until("the metrics show it", || of_lost("reachable") == Some(0.0) && of_lost("behind_seconds") > Some(0.0));
    let overview = get(&cluster[last], "/");
    assert!(overview.contains("no redundancy") && overview.contains(&format!("{} is unreachable", name(lost))));

    cluster[leader].kill();
    let last = &cluster[last];
    cluster.until("there is no leader", || metric(last, "handfast_member_has_leader") == Some(0.0));
    // Each of these requests waits for a leader first.
    let [topology, overview, queues] = std::thread::scope(|scope| {
        let asked =
            ["GET /topology", "GET /", "GET /v1/queues"].map(|line| scope.spawn(move || request(last, line, "")));
        asked.map(|asked| asked.join().unwrap())
    });
    assert!(topology.status == 200 && topology.body.contains("No leader: "), "{}", topology.body);
    assert!(overview.status == 503 && overview.body.contains("href=\"topology\""), "{}", overview.body);
    assert_eq!((queues.refused(503).0.as_str(), queues.header("retry-after")), ("NOT_LEADER", Some("1")));
}

#[test]
fn seeing_the_members_requires_get_properties() {
    let mut cluster = Cluster::single(crate::harness::handfast);
    assert!(!get(&cluster[0], "/").contains("no redundancy"), "a single server needs none");
    cluster.add(&[]);
    cluster.wait_for_members(&["a", "b"]);
    let added = cluster.run(&["user", "add", "shop", "--output", "json"]).json();
    let key = added["key"].as_str().unwrap();
    let as_shop = |path: &str| {
        request_with(&cluster[1], &format!("GET {path}"), &format!("authorization: Bearer {key}\r\n"), b"")
    };
    cluster.until("the learner knows the user", || request(&cluster[1], "GET /metrics", "").status == 401);
    assert_eq!(["/v1/members", "/topology", "/metrics"].map(|path| as_shop(path).status), [403, 403, 200]);
    assert_eq!(as_shop("/metrics").body, "");
    assert!(as_shop("/").body.contains("members, disk space"));
    cluster.run(&["user", "grant", "shop", "GetProperties"]).done();
    assert_eq!(["/v1/members", "/topology"].map(|path| as_shop(path).status), [200, 200]);
    cluster.until("the learner knows the permission", || as_shop("/metrics").body.contains("\nhandfast_members 2\n"));
}
