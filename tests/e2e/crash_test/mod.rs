//! `handfast crash-test` as a user runs it. It must pass under hundreds of kills, and must detect deliberately injected
//! faults.
//!
//! `HANDFAST_KILLS` (default 20, at night 60) sets the number of kills per run, and `HANDFAST_SEED` (default 1)
//! selects the victims.

mod batches_and_keys;
mod cluster;
mod database_crasher;
mod plan;

use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output};

use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};
use handfast_test_disks::memory_directory;
use serde_json::Value;

use crate::harness::sized;
use database_crasher::DatabaseCrasher;

const PROGRAM: &str = env!("CARGO_BIN_EXE_handfast");

/// The uid and gid of the user `nobody`.
const NOBODY: u32 = 65534;

/// Runs a crash test in a directory: its exit code, and its report.
fn crash_test(dir: &Path, args: &[&str]) -> (Option<i32>, Value) {
    run(Command::new(PROGRAM), dir, args)
}

/// As [`crash_test`], but never as root.
fn crash_test_of_nobody(dir: &Path, args: &[&str]) -> (Option<i32>, Value) {
    if !rustix::process::geteuid().is_root() {
        return crash_test(dir, args);
    }
    // Other users may not read what root has built, so they get a copy. `cp` writes it: if this process did, one that it starts
    // meanwhile could have the copy open for writing, and the copy could not be run.
    let program = dir.join("handfast");
    assert!(Command::new("cp").arg(PROGRAM).arg(&program).status().unwrap().success());
    chown(dir, Some(NOBODY), Some(NOBODY)).unwrap();
    let mut command = Command::new(program);
    command.uid(NOBODY).gid(NOBODY).env("HOME", dir);
    run(command, dir, args)
}

fn run(mut command: Command, dir: &Path, args: &[&str]) -> (Option<i32>, Value) {
    command.args(["--output", "json", "crash-test", "--dir", "report"]).args(args).current_dir(dir);
    let Output { status, stdout, stderr } = command.output().unwrap();
    let report = serde_json::from_slice(&stdout);
    (status.code(), report.unwrap_or_else(|_| panic!("{status}: {}", String::from_utf8_lossy(&stderr))))
}

fn wrong(report: &Value) -> Vec<&Value> {
    report["verdicts"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|verdict| verdict["wrong"] != Value::Array(Vec::new()))
        .collect()
}

fn postgres() -> PostgresServer {
    PostgresServer::start(Options::default()).unwrap()
}

fn variable(name: &str, default: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// Nothing is wrong after so many kills. Whether they find a transaction in doubt is chance, so the run may be repeated.
fn all_is_well(args: &[&str]) {
    let first: u64 = variable("HANDFAST_SEED", "1").parse().unwrap();
    assert!((first..first + 8).any(|seed| in_doubt_in_a_clean_run(args, seed) > 0), "kills leave something in doubt");
}

/// Runs one crash test, whose report must find nothing wrong. Returns how many transactions were recovered in doubt.
fn in_doubt_in_a_clean_run(args: &[&str], seed: u64) -> u64 {
    let dir = memory_directory();
    let (kills, seed) = (variable("HANDFAST_KILLS", sized("20", "60")), seed.to_string());
    let (code, report) = crash_test(dir.path(), &[&["--kills", &kills, "--seed", &seed], args].concat());
    assert_eq!((code, wrong(&report)), (Some(0), Vec::new()), "{report:#}");
    println!("{}", std::fs::read_to_string(dir.path().join("report/report.txt")).unwrap());
    let killed = |who: &str| report["kills"][who].as_u64().unwrap();
    assert!(killed("server") + killed("trigger") + killed("database") >= kills.parse().unwrap());
    assert!(report["dead_letters"].as_u64().unwrap() > 0, "some orders are dead-lettered on purpose");
    let mut left: Vec<_> =
        std::fs::read_dir(dir.path().join("report")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    left.sort();
    assert_eq!(left, ["history.jsonl", "report.html", "report.json", "report.txt"]);
    report["recovered"]["in_doubt"].as_u64().unwrap()
}

#[test]
#[ignore = "nightly: the same with several workers runs every time"]
fn nightly_sqlite() {
    all_is_well(&[]);
}

#[test]
fn sqlite_with_several_workers() {
    all_is_well(&["--workers", "4"]);
}

/// The orders are sent on to a second server, and their queue keeps a journal.
#[test]
#[ignore = "nightly: cluster::clients kills both ends of a remote every time"]
fn nightly_a_second_server_crashes_too() {
    let dir = memory_directory();
    let args = ["--remote", "--journal", "--acknowledge", "all", "--kills", sized("20", "40"), "--seed", "1"];
    let (code, report) = crash_test(dir.path(), &args);
    assert_eq!((code, wrong(&report)), (Some(0), Vec::new()), "{report:#}");
    assert!(report["kills"]["remote"].as_u64().unwrap() > 0);
    let journals = report["verdicts"].as_array().unwrap().iter().find(|verdict| verdict["id"] == "A42").unwrap();
    assert!(journals["judged"].as_u64().unwrap() > sized(300, 1_000), "{journals}");
}

#[test]
fn postgres_by_marker_crashes_too() {
    let crasher =
        DatabaseCrasher::new(PostgresServer::start(Options::default()).unwrap(), |server| server.restart().unwrap());
    all_is_well(&["--postgres", crasher.url(), "--crash-database", crasher.command()]);
}

#[test]
#[ignore = "nightly"]
fn nightly_mariadb_crashes_too() {
    let server = MariadbServer::start(&[]).unwrap();
    let crasher = DatabaseCrasher::at(server.url(), server, |server| server.restart().unwrap());
    all_is_well(&["--workers", "2", "--database", crasher.url(), "--crash-database", crasher.command()]);
}

#[test]
#[ignore = "needs MySQL in HANDFAST_MYSQL"]
fn mysql_by_two_phases_crashes_too() {
    let server = MariadbServer::start(&[]).unwrap();
    let crasher = DatabaseCrasher::at(server.url(), server, |server| server.restart().unwrap());
    all_is_well(&["--workers", "4", "--database", crasher.url(), "--two-phase", "--crash-database", crasher.command()]);
}

#[test]
#[ignore = "nightly"]
fn nightly_postgres_by_two_phases_crashes_too() {
    let crasher =
        DatabaseCrasher::new(PostgresServer::start(Options::default()).unwrap(), |server| server.restart().unwrap());
    let crash = ["--postgres", crasher.url(), "--two-phase", "--crash-database", crasher.command()];
    all_is_well(&[&["--workers", "4"], &crash[..]].concat());
}

/// Killed workers leave branches prepared. The work is done seconds before the coordinator may end these (P8).
#[test]
#[ignore = "nightly"]
fn nightly_the_check_waits_for_orphaned_prepared_branches() {
    let (server, dir) = (PostgresServer::start(Options::default()).unwrap(), memory_directory());
    let args = ["--kills", "40", "--seed", "1", "--workers", "4", "--two-phase", "--postgres", &server.url()];
    let (code, report) = crash_test(dir.path(), &args);
    assert_eq!((code, wrong(&report)), (Some(0), Vec::new()), "{report:#}");
}

/// A database that loses what it has committed: the report names the property, and the smallest history is small.
#[test]
fn lost_rows_are_detected() {
    let loses = |server: &mut PostgresServer| {
        let tables =
            server.psql("select tablename from pg_tables where tablename like 'handfast_crash_test_%'").unwrap();
        let table = tables.trim();
        server.psql(&format!("delete from {table} where position = (select max(position) from {table})")).unwrap();
    };
    let crasher = DatabaseCrasher::new(PostgresServer::start(Options::default()).unwrap(), loses);
    let dir = memory_directory();
    let postgres = ["--postgres", crasher.url(), "--crash-database", crasher.command()];
    let (code, report) = crash_test(dir.path(), &[&["--kills", "20", "--seed", "5"], &postgres[..]].concat());
    assert_eq!(code, Some(1));
    let broken: Vec<&str> = wrong(&report).iter().map(|verdict| verdict["id"].as_str().unwrap()).collect();
    assert!(broken.contains(&"A4") && broken.contains(&"A7"), "{broken:?}");
    let smallest = report["smallest"].as_array().unwrap();
    assert!((2..=20).contains(&smallest.len()), "{smallest:#?}");
    let page = std::fs::read_to_string(dir.path().join("report/report.html")).unwrap();
    assert!(page.contains("Something is wrong") && page.contains("Minimal history that shows"));
    assert!(dir.path().join("report/run/data").exists(), "everything is kept");
}

/// If a server that was killed does not start again, there is a report that says so.
#[test]
fn a_server_that_does_not_start_again_is_found() {
    let dir = memory_directory();
    let damage = "for segment in report/run/data/log/*.log; do \
                  printf damage | dd of=\"$segment\" bs=1 seek=100 conv=notrunc status=none; done";
    let (code, report) = crash_test(dir.path(), &["--kills", "20", "--seed", "5", "--crash-database", damage]);
    assert_eq!(code, Some(1));
    // On a busy host the damage may come before the first commit, so that the run has no substance either.
    let verdicts: Vec<_> = wrong(&report).into_iter().filter(|verdict| verdict["id"] != "S").collect();
    let broken: Vec<&str> = verdicts.iter().map(|verdict| verdict["id"].as_str().unwrap()).collect();
    assert_eq!(broken, ["A14", "A17"], "{verdicts:#?}");
    let output = verdicts[1]["wrong"][0].as_str().unwrap();
    assert!(output.contains("the server does not start: error: the log cannot be opened"), "{output}");
    let page = std::fs::read_to_string(dir.path().join("report/report.html")).unwrap();
    assert!(page.contains("the server does not start"));
}

/// A user's table, whose constraint rejects three of the rows.
const SALE: &str = "create table sale (id integer primary key, amount text check (amount <> '13'))";

/// The user's own trigger and rows.
fn write_own(dir: &Path) -> [&'static str; 4] {
    let rows: String = (1..=300).map(|id| format!("{id},{}\n", id % 100)).collect();
    std::fs::write(dir.join("sales.csv"), format!("id,amount\n{rows}")).unwrap();
    let trigger = "queue = \"sales\"\n[database]\nresource = \"shop\"\n\
                   statements = [\"insert into sale (id, amount) values (:id, :amount)\"]\n[send]\nqueue = \"sold\"\n";
    std::fs::write(dir.join("sales.toml"), trigger).unwrap();
    ["--trigger", "sales.toml", "--csv", "sales.csv"]
}

fn own_is_well((code, report): (Option<i32>, Value)) {
    assert_eq!((code, wrong(&report)), (Some(0), Vec::new()), "{report:#}");
    assert_eq!((&report["messages"], &report["dead_letters"]), (&Value::from(300), &Value::from(3)));
}

/// The rows that the user's trigger wrote stay in the database. The test's own table is removed.
#[test]
#[ignore = "nightly"]
fn nightly_a_custom_trigger_is_tested() {
    let dir = memory_directory();
    let database = rusqlite::Connection::open(dir.path().join("shop.sqlite")).unwrap();
    database.execute_batch(SALE).unwrap();
    let own = write_own(dir.path());
    own_is_well(crash_test(
        dir.path(),
        &[&["--kills", "10", "--seed", "6", "--sqlite", "shop.sqlite"], &own[..]].concat(),
    ));
    let count = |sql: &str| -> i64 { database.query_row(sql, [], |row| row.get(0)).unwrap() };
    let tables = "select count(*) from sqlite_master where name like 'handfast_crash_%'";
    assert_eq!((count("select count(*) from sale"), count(tables)), (297, 0));
}

#[test]
#[ignore = "nightly"]
fn nightly_a_custom_trigger_is_tested_on_postgres_and_without_privileges() {
    let (dir, server) = (memory_directory(), PostgresServer::start(Options::default()).unwrap());
    server.psql(SALE).unwrap();
    let (own, url) = (write_own(dir.path()), server.url());
    let args = [&["--kills", "10", "--seed", "6", "--postgres", &url], &own[..]].concat();
    own_is_well(crash_test_of_nobody(dir.path(), &args));
    assert_ne!(std::fs::metadata(dir.path().join("report")).unwrap().uid(), 0, "root has run it");
    let tables = "select count(*) from pg_tables where tablename like 'handfast_crash_%'";
    assert_eq!(server.psql(&format!("select (select count(*) from sale), ({tables})")).unwrap(), "297|0");
}
