//! Messages arrive once and in order over a router, whichever of the three servers fails.

use std::process::Command;

use super::{BATCH, Machines, SECRET, send};
use crate::cluster::Cluster;
use crate::harness::{Launcher, Run, Running, Server, handfast, sized, until};

fn has_bodies_on_disk(server: &Server) -> bool {
    let found = Run::of(Command::new("grep").args(["-rqF", SECRET]).arg(server.data()));
    assert!(matches!(found.code, Some(0 | 1)), "{found:?}");
    found.code == Some(0)
}

#[test]
fn p46_messages_pass_a_router_while_each_server_is_killed() {
    let (count, kills) = (sized(300, 10_000), 3 * sized(1, 20));
    let mut machines = Machines::line();
    assert_eq!(machines.run("a", "route c"), "a -> r -> c\n");
    machines.assert_traced(&["a", "r", "c"]);
    for (round, victim) in (0..kills).zip(["r", "c", "a"].into_iter().cycle()) {
        send(&machines["a"].url(), "orders@c", count * round / kills..count * (round + 1) / kills);
        machines.restart(victim);
    }
    machines.assert_delivered("a", "c", count);
}

#[test]
fn p46_the_two_ends_never_run_at_the_same_time() {
    let mut machines = Machines::line();
    machines.server("c").kill();
    send(&machines["a"].url(), "orders@c", 0..BATCH);
    machines.wait_in_transit("r", BATCH);
    machines.server("a").kill();

    machines.server("c").start_again();
    until("the messages arrive", || machines.count("c", "orders", "messages") == BATCH);
    until("the answer is at r", || {
        machines.count("r", "+transit@c", "messages") == 0 && machines.count("r", "+transit@a", "messages") > 0
    });
    machines.server("c").kill();

    machines.server("a").start_again();
    until("the outgoing queue empties", || machines.count("a", "orders@c", "messages") == 0);
    machines.server("c").start_again();
    machines.assert_delivered("a", "c", BATCH);
}

#[test]
fn p46_p93_a_router_cannot_read_what_it_holds_and_may_lose_it() {
    let half = sized(100, 5_000);
    let mut machines = Machines::line();
    machines.server("c").kill();
    send(&machines["a"].url(), "orders@c", 0..half);
    machines.wait_in_transit("r", half);
    assert_eq!([&machines["a"], &machines["r"]].map(has_bodies_on_disk), [true, false]);
    let metrics = crate::harness::http_get(machines["r"].address(), "/metrics");
    assert!(metrics.contains("handfast_transit_envelopes{machine=\"c\"} "), "{metrics}");

    assert!(!machines.run("r", "queue purge +transit@c --discard").starts_with("0 "));
    send(&machines["a"].url(), "orders@c", half..2 * half);
    machines.server("c").start_again();
    machines.assert_delivered("a", "c", 2 * half);
    assert!(!has_bodies_on_disk(&machines["r"]));
}

#[test]
fn acknowledgments_and_replies_come_back_over_the_router() {
    let machines = Machines::line();
    machines.run("a", "queue create acks");
    let id = machines.run("a", "send orders@c x --acknowledge all --acknowledge-to acks");
    assert_eq!(machines.run("c", "receive orders --wait 60s"), "x\n");
    until("both acknowledgments arrive", || machines.count("a", "acks", "messages") == 2);
    let acks = machines.get("a", "queues/acks/messages");
    for class in ["ReachQueue", "Receive"] {
        let is_there =
            acks.as_array().unwrap().iter().any(|ack| ack["class"] == class && ack["correlation_id"] == id.trim());
        assert!(is_there, "{acks}");
    }

    let request = Running::start(&mut machines["a"].command(&["request", "orders@c", "price?", "--wait", "60s"]));
    let asked = &machines["c"].run_line("receive orders --wait 60s --output json").json()[0];
    let [queue, id] = ["response_queue", "id"].map(|field| asked[field].as_str().unwrap());
    assert!(queue.ends_with("@a"), "{asked}");
    machines.run("c", &format!("send {queue} 9.90 --correlation-id {id}"));
    assert_eq!(request.finish().done(), "9.90\n");

    let refused = machines["a"].run_line("send missing@c x --wait-reached 60s");
    assert!(refused.code == Some(1) && refused.stderr.contains("BadDestinationQueue"), "{refused:?}");
}

#[test]
fn dead_letters_and_the_copies_of_a_topic_come_back_over_the_router() {
    let machines = Machines::line();
    machines.run("c", "queue create news --topic");
    machines.run("a", "queue create inbox");
    machines.run("a", "subscribe news@c inbox");
    until("a copy arrives", || {
        machines.run("c", "send news flash");
        machines.count("a", "inbox", "messages") > 0
    });

    machines.run("a", "send orders@c x --dead-letter-at-source --wait-reached 60s");
    machines.run("c", "queue purge orders --to-dead-letter");
    until("the dead letter is back", || machines.run("a", "dead-letter list").contains("Purged"));
}

#[test]
fn a_cluster_is_one_machine_over_a_failover() {
    let (count, machines) = (sized(100, 5_000), Machines::line());
    let named: Launcher = |arguments| handfast(&[&arguments[..1], &["--name", "depot"], &arguments[1..]].concat());
    let mut cluster = Cluster::start_of(named);
    cluster.run(&["directory", "join", &machines["r"].url(), "--site", "left"]).done();
    cluster.run(&["queue", "create", "orders", "--public"]).done();
    until("c finds the cluster", || machines.run("c", "queue find orders").contains("orders@depot"));
    until("the cluster knows c", || cluster.run(&["route", "c"]).text() == "depot -> r -> c\n");

    for half in [0..count / 2, count / 2..count] {
        send(&cluster.url(), "orders@c", half.clone());
        send(&machines["c"].url(), "orders@depot", half.clone());
        if half.start == 0 {
            let leader = cluster.leader();
            cluster[leader].kill();
            cluster.leader();
        }
    }
    let (leader, expected) = (&cluster[cluster.leader()], Vec::from_iter((0..count).map(super::body)));
    cluster.until("both have all", || {
        leader.queue("orders")["messages"] == count && machines.count("c", "orders", "messages") >= count
    });
    cluster.until("c is told", || machines.count("c", "orders@depot", "messages") == 0);
    assert!(leader.bodies("orders") == expected && machines["c"].bodies("orders") == expected);
}
