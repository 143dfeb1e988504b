//! Runs with `--members`. `HANDFAST_CLUSTER_FAULTS` (default 2) sets the number of faults per run. The gaps between
//! commits are printed and not judged, because they depend on the load of the host.

use handfast_temp_mariadb::MariadbServer;
use handfast_test_disks::memory_directory;

use super::{crash_test, postgres, variable, wrong};
use crate::harness::{Run, handfast, sized};

fn holds(fault: &str, args: &[&str]) {
    let (faults, seed) = (variable("HANDFAST_CLUSTER_FAULTS", "2"), variable("HANDFAST_SEED", "1"));
    let dir = memory_directory();
    let members = if args.contains(&"--members") { &[][..] } else { &["--members", "3"] };
    // The other tests of an ordinary run would cause elections.
    let timeout = sized("1500ms", "600ms");
    let common = ["--fault", fault, "--kills", &faults, "--seed", &seed, "--election-timeout", timeout];
    let args = [&common, members, args].concat();
    let (code, report) = crash_test(dir.path(), &args);
    assert_eq!((code, wrong(&report)), (Some(0), Vec::new()), "{args:?}: {}", report["smallest"]);
    println!("{args:?}\n{}", std::fs::read_to_string(dir.path().join("report/report.txt")).unwrap());
    let cluster = &report["cluster"];
    let number = |name: &str| cluster[name].as_u64().unwrap();
    assert_eq!(cluster["fault"], fault);
    assert!(number("failovers") > 0, "{cluster:#}");
    assert_eq!(number("reads_checked") > 0, fault != "kill", "{cluster:#}");
    assert_eq!(cluster["gaps_ms"]["each"].as_array().unwrap().len() as u64, number("faults"));
}

#[test]
fn the_leader_is_killed() {
    holds("kill", &["--postgres", &postgres().url()]);
}

#[test]
#[ignore = "nightly"]
fn nightly_the_leader_of_batches_and_keys_is_killed() {
    let postgres = postgres();
    holds("kill", &["--batch", "10", "--keys", "10", "--workers", "2", "--postgres", &postgres.url()]);
}

#[test]
#[ignore = "nightly: a partition has the same effect on the other members"]
fn nightly_the_leader_is_stopped() {
    holds("stop", &["--database", &MariadbServer::start(&[]).unwrap().url()]);
}

#[test]
#[ignore = "nightly"]
fn nightly_the_leader_is_partitioned() {
    holds("partition", &["--two-phase", "--workers", "4", "--postgres", &postgres().url()]);
}

#[test]
#[ignore = "nightly: a partition in both directions runs every time"]
fn nightly_the_leader_is_partitioned_in_one_direction() {
    holds("one-way", &["--batch", "10", "--keys", "10", "--workers", "2"]);
}

#[test]
fn an_even_number_of_members_and_a_fault_without_members_are_refused() {
    let refusal = |args: &[&str]| Run::of(&mut handfast(&[&["crash-test"], args].concat())).refused(2).to_owned();
    assert!(refusal(&["--members", "4"]).contains("possible values: 3, 5, 7"));
    assert!(refusal(&["--fault", "stop"]).contains("--members"));
}

#[test]
#[ignore = "takes minutes, and hours with 100 faults"]
fn nightly_each_fault_at_each_database() {
    let (postgres, mariadb) = (postgres(), MariadbServer::start(&[]).unwrap());
    for fault in ["kill", "stop", "partition", "one-way"] {
        holds(fault, &["--postgres", &postgres.url()]);
        holds(fault, &["--postgres", &postgres.url(), "--two-phase"]);
        holds(fault, &["--database", &mariadb.url()]);
    }
}

#[test]
#[ignore = "takes minutes"]
fn nightly_other_options() {
    holds("kill", &["--remote", "--journal", "--batch", "100"]);
    holds("partition", &["--members", "5", "--reject-one-in", "20"]);
}
