//! Runs the commands of `docs/operations/cluster.md` as written and in order, on hosts with TLS and users.

use handfast_test_disks::or_skip;
use rustix::process::Signal;

use super::hosts::Hosts;
use super::operator::Operator;
use crate::harness::until;

const GUIDE: &str = include_str!("../../../docs/operations/cluster.md");

const HOSTS: [&str; 5] = ["alpha", "beta", "gamma", "delta", "client"];

#[test]
fn the_commands_of_the_guide_work_as_written() {
    let Some(hosts) = or_skip("the guide to clusters", Hosts::create(&HOSTS)) else { return };
    let mut operator = Operator::new(hosts, GUIDE);
    on_one_host(&mut operator);

    operator.next("handfast serve");
    operator.next("user add joiner");
    operator.next("--join");
    wait_for(&operator, "alpha", ["alpha", "beta", "gamma"]);
    let sample = GUIDE.split_once("```text\n").unwrap().1.split_once("```").unwrap().0;
    let start =
        |list: &str| Vec::from_iter(list.lines().map(|line| line.split_whitespace().take(2).collect::<String>()));
    assert_eq!(start(&operator.next("member list")), start(sample));
    operator.next("user add shop");
    assert!(operator.next("handfast send").contains(r#"{"id": 1}"#));
    let as_shop = format!("{}\nhandfast peek orders", operator.exports.join("\n"));
    wait_for(&operator, "alpha", ["alpha", "beta", "gamma"]);
    operator.next("member lead beta");
    wait_for(&operator, "alpha", ["alpha", "beta", "gamma"]);
    assert!(operator.next("member compare").contains("All stores are equal"));
    operator.next("handfast backup");
    assert!(operator.hosts.srv("gamma").join("backup-1/identity").exists(), "a follower makes its own backup");

    operator.stop("gamma", Signal::KILL);
    operator.next("user key joiner");
    operator.next("--replace gamma");
    wait_for(&operator, "alpha", ["alpha", "beta", "delta"]);
    let old = operator.run("gamma", "handfast serve --data /srv/handfast --listen 0.0.0.0:1801");
    assert!(old.code == Some(2) && old.stderr.contains("removed"), "{old:?}");
    operator.next("member remove delta");

    operator.stop("alpha", Signal::KILL);
    operator.stop("beta", Signal::TERM);
    assert!(operator.next("--show").contains("alpha"));
    operator.next_typing("member recover", "beta\n");
    operator.next("handfast serve");
    assert!(operator.run("client", &as_shop).ok().contains(r#"{"id": 1}"#), "the key and the fingerprint still work");
    operator.run("beta", "handfast remote adopt --all").done();
    assert!(operator.blocks.is_empty(), "{:?} were not run", operator.blocks);
}

fn on_one_host(operator: &mut Operator) {
    let block = operator.blocks.pop_front().unwrap();
    let names = ["a", "b", "c"];
    for (name, command) in names.iter().zip(&block) {
        operator.serve("client", name, &format!("exec {command}"));
    }
    assert_eq!(block[names.len()..], ["handfast member list"]);
    wait_for(operator, "client", names);
    names.into_iter().for_each(|name| operator.stop(name, Signal::KILL));
}

/// Waits until the list on this host has these members, and one of them may fail.
#[track_caller]
fn wait_for(operator: &Operator, host: &str, names: [&str; 3]) {
    until(&format!("{names:?} form a cluster"), || {
        let run = operator.run(host, "handfast member list");
        let firsts: Vec<&str> = run.text().lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
        firsts == [&names[..], &["One"]].concat()
    });
}
