//! Routes change with the topology and with what is down.

use handfast_test_disks::or_skip;

use super::{BATCH, FIGURE_ROUTING, Machines, body, send};
use crate::cluster::hosts::Hosts;
use crate::cluster::operator::Operator;
use crate::harness::{Running, sized, until};
use crate::http::visitor::Visitor;

#[test]
fn r7_messages_go_on_over_another_site_when_a_link_is_cut() {
    let half = sized(100, 5_000);
    let mut machines = Machines::figure();
    let (cable, _spare) = (machines.connect("c", "b"), machines.connect("c", "d"));
    machines.leave_default("c");
    until("b is connected to c", || machines.machine("b", "c")["connection"] == "connected");
    assert_eq!(machines.run("a", "route c"), "a -> b -> c\n");

    send(&machines["a"].url(), "orders@c", 0..half);
    until("the first messages arrive", || machines.count("c", "orders", "messages") > 0);
    cable.cut();
    send(&machines["a"].url(), "orders@c", half..2 * half);
    machines.assert_delivered("a", "c", 2 * half);
    assert_eq!(machines.run("b", "route c"), "b -> d -> c\n");
    machines.assert_traced(&["a", "b", "d", "c"]);

    cable.mend();
    until("the cheaper link is used again", || machines["b"].run_line("route c").text() == "b -> c\n");
}

#[test]
fn a_benchmark_delivers_a_backlog_over_the_router_and_cleans_up() {
    let machines = Machines::line();
    let found = machines["a"].run_line("bench deliver --to c --backlog 1200 --size 10 --output json").json();
    assert!(found["count"] == 1_200 && found["rate"].as_f64() > Some(0.0), "{found}");
    assert!(!machines.run("c", "queue list").contains("bench"));
    machines.run("a", "remote pause c");
    assert!(machines["a"].run_line("bench deliver --to c --backlog 1").stderr.contains("c is paused"));
}

#[test]
fn envelopes_for_a_machine_that_is_down_come_to_rest_at_a_router() {
    let mut machines = Machines::figure();
    let page = Visitor::new(&machines["a"]).page("topology?destination=c");
    assert!(page.contains("<li>a</li><li>b</li><li>c</li>") && page.contains("Cost 4"), "{page}");
    assert_eq!(page.matches("class=\"link passed\"").count(), 2 * 2, "two links, on the wide and on the narrow map");

    machines.server("c").kill();
    send(&machines["a"].url(), "orders@c", 0..BATCH);
    // Both routers that could reach c try, and then neither has a way left.
    let routers = || ["b", "d"].map(|router| machines.machine(router, "c"));
    until("both miss c, and one has the envelope", || {
        let routers = routers();
        let envelopes: u64 = routers.iter().filter_map(|seen| seen["in_transit"].as_u64()).sum();
        envelopes > 0 && routers.iter().all(|seen| seen["connection"] == "down")
    });
    assert_eq!(machines.count("a", "orders@c", "messages"), BATCH, "the source keeps its messages");

    machines.server("c").start_again();
    machines.assert_delivered("a", "c", BATCH);
}

#[test]
fn r6_messages_pass_the_gate_of_a_site_and_wait_while_it_is_down() {
    let mut machines = Machines::found("a", "left");
    machines.at_founder(&["site create right", "site link left right"]);
    machines.join("gate", "right");
    machines.join("c", "right");
    assert_eq!(machines.run("c", "route a"), "c -> a\n");
    machines.at_founder(&["machine set gate --router", "site gate right gate"]);
    machines.run("c", "queue create orders");
    machines.settle();
    machines.assert_traced(&["a", "gate", "c"]);
    assert_eq!(machines.run("c", "route a"), "c -> gate -> a\n");

    machines.server("gate").kill();
    send(&machines["a"].url(), "orders@c", 0..BATCH);
    until("a has no route", || machines["a"].run_line("route c").code == Some(1));
    Visitor::new(&machines["a"]).sees("", &["gate, the only gate of site right, is down"]);
    assert_eq!(machines.count("c", "orders", "messages"), 0);

    machines.at_founder(&["site gate right"]);
    machines.assert_delivered("a", "c", BATCH);
}

#[test]
fn waiting_messages_follow_a_machine_that_roams() {
    let mut machines = Machines::found("home", "office");
    machines.at_founder(&["site create hotel", "site link office hotel", "machine set home --router"]);
    machines.join("away", "hotel");
    machines.join("shop", "office");
    machines.join("c", "office");
    machines.at_founder(&["machine set away --router"]);
    let (at_home, abroad) = (machines.connect("c", "home"), machines.connect("c", "away"));
    machines.run("c", "queue create orders");
    abroad.cut();
    machines.leave_default("c");
    send(&machines["shop"].url(), "orders@c", 0..BATCH);
    machines.assert_delivered("shop", "c", BATCH);

    at_home.cut();
    send(&machines["shop"].url(), "orders@c", BATCH..2 * BATCH);
    machines.wait_in_transit("home", BATCH);
    abroad.mend();
    machines.assert_delivered("shop", "c", 2 * BATCH);
    until("all know where it is", || machines.machine("home", "c")["site"] == "hotel");
    assert_eq!(machines.run("home", "route c"), "home -> away -> c\n");
    assert!(machines.run("home", "machine list").contains("hotel (home: office)"));

    at_home.mend();
    machines.run("c", "machine move office");
    until("it is back", || machines["home"].run_line("route c").text() == "home -> c\n");
}

#[test]
#[ignore = "nightly: a silent link is down only after 10 seconds"]
fn nightly_r7_a_link_between_hosts_with_tls_and_users_goes_silent() {
    const HALF: usize = 5_000;
    let Some(hosts) = or_skip("a link between hosts goes silent", Hosts::create(&["a", "b", "c", "d", "stranger"]))
    else {
        return;
    };
    let mut operator = Operator::new(hosts, "");
    for host in operator.hosts.names {
        operator.serve(host, host, "exec handfast serve --data data --listen 0.0.0.0:1801");
    }
    let at = |host: &str, command: &str| operator.run(host, &format!("handfast {command}")).done().to_owned();
    at("a", "directory create acme --site site-a");
    let as_shop =
        Vec::from_iter(at("a", "user add shop").lines().filter(|line| line.starts_with("export ")).map(str::to_owned));
    for host in ["b", "c", "d"] {
        at(host, "user add ann --administrator");
        at("a", &format!("site create site-{host}"));
        operator.run(host, &at("a", &format!("directory invite {host} --site site-{host}"))).done();
    }
    FIGURE_ROUTING.into_iter().for_each(|command| drop(at("a", command)));
    until("c knows its way", || operator.run("c", "handfast route a").text() == "c -> b -> a\n");
    at("c", "queue create orders");
    at("c", "queue grant orders shop@a WriteMessage");
    at("a", "queue grant orders@c shop WriteMessage");

    at("stranger", "remote add c https://c:1801");
    at("stranger", "send orders@c unasked");

    let count = |host, queue: &str| {
        operator.run(host, &format!("handfast queue show {queue} --output json")).json()["messages"].clone()
    };
    let send = |first: usize| {
        let script = format!("{}\nhandfast send orders@c --lines", as_shop.join("\n"));
        let mut sending = Running::start(&mut operator.hosts.shell("a", &script));
        sending.feed(Vec::from_iter((first..first + HALF).map(body)).join("\n").as_bytes());
        sending.finish().done();
    };
    send(0);
    until("the first messages arrive", || count("c", "orders") != 0);
    // Each drops the other's packets, so that neither is told of the cut.
    operator.run("b", "ip route add blackhole 192.0.2.3").done();
    operator.run("c", "ip route add blackhole 192.0.2.2").done();
    send(HALF);
    until("all are confirmed", || count("a", "orders@c") == 0);
    assert_eq!(at("b", "route c"), "b -> d -> c\n");
    assert!(at("c", "peek orders").lines().eq((0..2 * HALF).map(body)), "lost, doubled or reordered");
    assert!(at("c", "peek orders --count 1 --output json").contains("shop@a"));
}
