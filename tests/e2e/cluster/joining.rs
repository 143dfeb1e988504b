//! Servers that join: with the data of the first one, over crashes, and the joins that are refused.

use std::fs;

use super::Cluster;
use crate::harness::{Program, Run, Server, file_names, free_address, handfast, handfast_coordinator, http_get};

/// Starts a server that must be refused. Returns the reason, after checking that its directory has stayed empty.
fn refused(program: Program) -> String {
    let mut server = Server::spawn(program, tempfile::tempdir().unwrap(), &free_address());
    let reason = server.wait_for_refusal();
    assert_eq!(file_names(&server.data()), ["lock"], "{reason}");
    reason
}

#[test]
fn p63_two_servers_join_with_the_data_and_the_identity_of_the_first() {
    let mut cluster = Cluster::single(handfast).with_an_order();
    cluster.add(&[]);
    cluster.wait_for_members(&["a", "b"]);
    assert_eq!(cluster.list()[1]["role"], "learner", "two voters would stop when either fails");
    cluster.grow();
    cluster.compare();

    let authority = |member: &Server| http_get(member.address(), "/ca.pem").split_once("-----").unwrap().1.to_owned();
    let identity = |member: &Server| {
        fs::read_to_string(member.data().join("identity")).unwrap().lines().take(4).collect::<String>()
    };
    for member in &cluster.members {
        assert_eq!((authority(member), identity(member)), (authority(&cluster[0]), identity(&cluster[0])));
        let keys =
            Run::of(std::process::Command::new("grep").args(["-rl", "PRIVATE KEY", "."]).current_dir(member.data()));
        assert_eq!(keys.text().lines().filter(|file| !file.starts_with("./tls/")).count(), 0, "{}", keys.text());
    }
    cluster[0].kill();
    assert_eq!(cluster[cluster.leader()].bodies("orders"), ["first"]);
}

#[test]
fn three_coordinators_form_a_cluster() {
    let mut cluster = Cluster::start_of(handfast_coordinator);
    cluster.restart_leader();
    cluster.compare();
    let other_role = Program { launcher: handfast, ..cluster.program("d", &[]) };
    assert!(refused(other_role).contains("it is a coordinator; join it with: handfast-coordinator serve"));
}

#[test]
fn a_join_that_cannot_work_is_refused_and_changes_nothing() {
    let mut cluster = Cluster::single(handfast).with_an_order();
    assert!(refused(cluster.program("a", &[])).contains("the name a is taken"));
    assert!(refused(cluster.program("b", &["--name", "other"])).contains("omit --name"));
    assert!(refused(cluster.program("b", &["--replace", "nobody"])).contains("no member nobody"));
    assert!(fs::read_to_string(cluster[0].data().join("identity")).unwrap().starts_with("version 1\n"));

    let mut served = Server::start();
    served.kill();
    served.program = cluster.program("b", &[]);
    served.spawn_again();
    assert!(served.wait_for_refusal().contains("has served as a single server"));

    let member = cluster.add(&[]);
    let other = Cluster::single(handfast);
    cluster[member].kill();
    cluster[member].program = other.program("b", &[]);
    cluster[member].spawn_again();
    assert!(cluster[member].wait_for_refusal().contains("belongs to another cluster"));
    cluster[member].program = cluster.program("renamed", &[]);
    cluster[member].spawn_again();
    assert!(cluster[member].wait_for_refusal().contains("cannot be renamed"));
}

#[test]
fn a_join_needs_the_key_of_an_administrator() {
    let mut cluster = Cluster::single(handfast).with_an_order();
    let key = |flags: &[&str]| {
        let added = cluster.run(&[&["user", "add"], flags].concat());
        added.done().lines().find_map(|line| line.strip_prefix("export HANDFAST_KEY=")).map(str::to_owned)
    };
    let (plain, administrator) = (key(&["shop"]), key(&["joiner", "--administrator"]));
    cluster.key = plain;
    assert!(refused(cluster.program("b", &[])).contains("needs an administrator's key"));
    cluster.key = administrator;
    cluster.grow();
    let added = cluster.run(&["user", "add", "till"]);
    assert!(cluster.members.iter().all(|member| added.done().contains(member.address())), "{}", added.text());
}

#[test]
fn p67_a_join_is_completed_after_a_crash_at_any_step() {
    let mut cluster = Cluster::single(handfast).with_an_order();
    // The first change describes the first member, and the second one admits the next.
    cluster[0].start_again_to_crash("membership-changed#2");
    cluster.members.push(Server::spawn(cluster.program("b", &[]), tempfile::tempdir().unwrap(), &free_address()));
    cluster[0].wait_for_crash("membership-changed");
    cluster[0].start_again();
    cluster.wait_for_members(&["a", "b"]);

    for (name, point) in [("c", "snapshot-file#2"), ("d", "store-received"), ("e", "store-removed")] {
        let mut member =
            Server::launch(cluster.program(name, &[]), tempfile::tempdir().unwrap(), &free_address(), Some(point));
        member.wait_for_crash(point);
        cluster.run(&["send", "orders", name]).done();
        member.start_again();
        cluster.members.push(member);
    }
    cluster.wait_for_members(&["a", "b", "c", "d", "e"]);
    cluster.until("two members may fail", || cluster.run(&["member", "list"]).text().contains("Two may fail."));
    cluster.compare();
}

#[test]
#[ignore = "nightly"]
fn nightly_a_member_starts_at_another_address_although_its_join_address_is_gone() {
    let mut cluster = Cluster::start();
    let moved = cluster.members.remove(1);
    let program = moved.program.clone();
    let moved = Server::launch(program, moved.into_directory(), &free_address(), None);
    cluster.members.insert(1, moved);
    cluster
        .until("the address is recorded", || cluster.list().iter().any(|row| row["address"] == cluster[1].address()));
    cluster.wait_until_one_may_fail();

    // The address with which it joined now belongs to a server with an empty directory.
    cluster[0].kill();
    let _wiped = Server::start_at(cluster[0].address());
    cluster[1].restart();
    cluster.until("the other two elect a leader", || cluster[1].run(&["queue", "list"]).code == Some(0));

    // A list that includes the wiped server leads to the cluster, although a single server answers first.
    cluster[1].run(&["queue", "create", "orders"]).done();
    for _ in 0..10 {
        cluster.run(&["send", "orders", "for the cluster"]).done();
    }
}

#[test]
#[ignore = "nightly"]
fn nightly_a_member_with_a_new_address_finds_a_leader_that_has_moved_meanwhile() {
    let mut cluster = Cluster::start();
    let relaunch = |old: Server| Server::launch(old.program.clone(), old.into_directory(), &free_address(), None);
    let mut last = cluster.members.remove(2);
    last.kill();
    let moved = relaunch(cluster.members.remove(1));
    cluster.members.push(moved);
    cluster.until("b has moved", || cluster.list().iter().any(|row| row["address"] == cluster[1].address()));
    cluster.until("b leads", || cluster.run(&["member", "lead", "b"]).code == Some(0));
    cluster.members.push(relaunch(last));
    cluster.wait_until_one_may_fail();
}

#[test]
fn a_server_joins_a_directory_at_a_follower() {
    let mut cluster = Cluster::empty(handfast, super::ELECTION_TIMEOUT);
    cluster.add(&["--name", "hq"]);
    cluster.run(&["directory", "create", "acme", "--site", "main"]).done();
    cluster.grow();
    let till = Server::start_with(&["--name", "till"]);
    till.run(&["directory", "join", &cluster[cluster.follower()].url(), "--site", "main"]).done();
    cluster.run(&["queue", "create", "orders"]).done();
    till.run(&["send", "orders@hq", "one"]).done();
    cluster.until("the message arrives", || cluster[0].queue("orders")["messages"] == 1);
}

#[test]
#[ignore = "nightly"]
fn nightly_a_mistyped_member_address_is_reported() {
    let mut cluster = Cluster::start();
    let member = cluster.follower();
    cluster[member].kill();
    cluster[member].program.flags.extend(["--member-address".to_owned(), free_address()]);
    cluster[member].start_again();
    let is_reported = |row: &serde_json::Value| row["problem"] == "cannot be reached at its address";
    cluster.until("the problem is listed", || cluster.list().get(member).is_some_and(is_reported));
    assert!(cluster[cluster.leader()].run(&["member", "list"]).text().contains("None may fail"));
}
