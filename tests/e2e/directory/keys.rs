//! A machine's keys: they outlast an interrupted join, reach later members of a cluster, and are missed aloud.

use rustix::process::Signal;

use super::{Machines, start};
use crate::cluster::{Cluster, name};
use crate::harness::{Launcher, Server, handfast, mode, until};

const KEYS: &str = "tls/machine.pem";

#[test]
fn p97_a_join_is_repeated_with_its_token_after_a_crash_of_either_server() {
    let mut machines = Machines::found("hub", "plant");
    machines.servers.insert("shop".into(), start("shop"));
    assert!(!machines["shop"].data().join("tls").exists());
    let invitation = machines["hub"].run_line("directory invite shop --site plant --output json").json();
    let (url, token) = (machines["hub"].url(), invitation["token"].as_str().unwrap());
    let join = |shop: &Server| shop.run_with(&["directory", "join", &url, "--token", "-"], token.as_bytes());
    for (victim, at) in [("hub", "applied/store-document"), ("shop", "proposing/enter-directory")] {
        machines.server(victim).stop(Signal::TERM);
        machines.server(victim).start_again_to_crash(at);
        assert_ne!(join(&machines["shop"]).code, Some(0));
        machines.server(victim).wait_for_crash(at);
        machines.server(victim).start_again();
    }
    join(&machines["shop"]).done();
    assert!(join(&machines["shop"]).stderr.contains("already"));
    machines.settle();

    let (file, aside) = (machines["shop"].data().join(KEYS), machines["shop"].path("aside"));
    assert_eq!(mode(&file), 0o600);
    std::fs::rename(&file, &aside).unwrap();
    machines.restart("shop");
    until("shop misses its keys", || machines.run("shop", "directory show").contains("machine.pem is missing"));
    machines.run("shop", "queue create orders --public");
    std::fs::rename(&aside, &file).unwrap();
    until("shop publishes again", || machines.run("hub", "queue find").contains("orders@shop"));
}

#[test]
fn a_member_that_joins_later_signs_for_the_founder() {
    let named: Launcher = |arguments| handfast(&[&arguments[..1], &["--name", "hub"], &arguments[1..]].concat());
    let (mut cluster, shop) = (Cluster::single(named), start("shop"));
    cluster.run(&["directory", "create", "acme", "--site", "plant"]).done();
    shop.run_line(&format!("directory join {} --site plant", cluster.url())).done();
    cluster.grow();
    let keys = |member: usize| std::fs::read(cluster[member].data().join(KEYS)).ok();
    cluster.until("all members have the keys", || keys(1) == keys(0) && keys(2) == keys(0));
    cluster.until("shop knows all members", || shop.run_line("machine list").text().contains(cluster[2].address()));

    cluster.until("a later member leads", || cluster.run(&["member", "lead", &name(2)]).code == Some(0));
    cluster[0].kill();
    cluster.until("shop hears of a new site", || {
        cluster.run(&["site", "create", "berlin"]);
        shop.run_line("site list").text().contains("berlin")
    });
}
