//! Runs with batches or keys, in which about one order in 150 fails. `HANDFAST_BATCH_KILLS` (default 12) sets the
//! number of kills per run.

use handfast_temp_mariadb::MariadbServer;
use handfast_test_disks::memory_directory;

use super::{crash_test, postgres, variable, wrong};

const BATCHES: [&str; 2] = ["--batch", "100"];
const KEYS: [&str; 4] = ["--keys", "100", "--workers", "16"];

fn holds(modes: &[&[&str]]) {
    let (dir, args) = (memory_directory(), modes.concat());
    let (kills, seed) = (variable("HANDFAST_BATCH_KILLS", "12"), variable("HANDFAST_SEED", "1"));
    let (code, report) = crash_test(dir.path(), &[&["--kills", &kills, "--seed", &seed], &args[..]].concat());
    assert_eq!((code, wrong(&report)), (Some(0), Vec::new()), "{args:?}: {report:#}");
    println!("{args:?}\n{}", std::fs::read_to_string(dir.path().join("report/report.txt")).unwrap());
    let number = |name: &str| report[name].as_u64().unwrap();
    assert!(number("dead_letters") >= 3, "{report:#}");
    let valid = number("messages") - number("dead_letters");
    if args.contains(&"--batch") {
        assert!(number("commits") + number("unknown") < valid, "messages share commits: {report:#}");
    }
    let keys = report["verdicts"].as_array().unwrap().iter().find(|verdict| verdict["id"] == "A41").unwrap();
    assert_eq!(keys["judged"].as_u64().unwrap() >= valid, args.contains(&"--keys"), "{keys}");
}

#[test]
#[ignore = "nightly: batches at a cluster run every time"]
fn nightly_batches_at_sqlite() {
    holds(&[&BATCHES]);
}

#[test]
#[ignore = "nightly"]
fn nightly_batches_at_postgres() {
    holds(&[&BATCHES, &["--postgres", &postgres().url()]]);
}

#[test]
#[ignore = "nightly: batches and MariaDB each have a test that runs every time"]
fn nightly_batches_and_keys_at_mariadb() {
    holds(&[&BATCHES, &KEYS, &["--database", &MariadbServer::start(&[]).unwrap().url()]]);
}

#[test]
#[ignore = "nightly"]
fn nightly_keys_in_two_phases() {
    holds(&[&KEYS, &["--two-phase", "--acknowledge", "all", "--postgres", &postgres().url()]]);
}

#[test]
#[ignore = "the other combinations take minutes"]
fn nightly_other_combinations() {
    let (postgres, mariadb) = (postgres(), MariadbServer::start(&[]).unwrap());
    let (postgres, mariadb) = (["--postgres", &postgres.url()], ["--database", &mariadb.url()]);
    holds(&[&BATCHES, &mariadb]);
    holds(&[&BATCHES, &postgres, &["--two-phase"]]);
    holds(&[&BATCHES, &KEYS]);
    holds(&[&BATCHES, &KEYS, &postgres]);
    holds(&[&BATCHES, &KEYS, &postgres, &["--two-phase"]]);
    holds(&[&BATCHES, &KEYS, &["--remote", "--journal"]]);
    holds(&[&BATCHES, &KEYS, &["--journal", "--reject-one-in", "20"]]);
    holds(&[&BATCHES, &["--acknowledge", "all", "--reject-one-in", "20"]]);
    holds(&[&KEYS]);
    holds(&[&KEYS, &postgres]);
    holds(&[&KEYS, &mariadb]);
}
