//! `handfast demo`: the main workflow with random kills and a final audit.
//!
//! It runs as it would for a user who has only the binary: from a read-only directory, with its own temporary
//! directory.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use handfast_temp_mariadb::MariadbServer;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Run, Running, handfast, processes_in, sized, until};

/// The private PostgreSQL runs as another user if the test is root.
fn temporary_folder() -> TempDir {
    tempfile::Builder::new().permissions(Permissions::from_mode(0o755)).tempdir().unwrap()
}

fn demo(temporary: &TempDir, args: &[&str]) -> Command {
    let mut command = handfast(&["--output", "json", "demo"]);
    command.args(args).current_dir("/proc").env("TMPDIR", temporary.path());
    command
}

/// The temporary PostgreSQL server is cleaned up shortly after the demo exits.
#[track_caller]
fn wait_until_empty(temporary: &TempDir) {
    until("nothing is left in the temporary folder", || temporary.path().read_dir().unwrap().next().is_none());
}

#[track_caller]
fn audit(args: &[&str]) -> Value {
    let temporary = temporary_folder();
    let run = Run::of(&mut demo(&temporary, args));
    assert_eq!(run.code, Some(0), "{}{}", run.text(), run.stderr);
    wait_until_empty(&temporary);
    run.json()
}

/// Each order is in the database once, in the next queue once, and in order (G1 to G5).
#[test]
fn every_order_is_there_once_whatever_is_killed() {
    let mariadb = sized(false, true).then(|| MariadbServer::start(&[]).unwrap());
    let url = mariadb.as_ref().map(MariadbServer::url).unwrap_or_default();
    let modes: [&[&str]; 5] =
        [&[], &["--postgres"], &["--workers", "1"], &["--postgres", "--two-phase"], &["--database", &url]];
    for mode in modes.into_iter().take(sized(3, 5)) {
        let found = audit(&[mode, &["--rows", "200", "--kills", "9"]].concat());
        let killed = found["kills"].as_object().unwrap();
        assert_eq!(killed.values().map(|count| count.as_u64().unwrap()).sum::<u64>(), 9, "{found}");
        for (name, expected) in [
            ("orders", 200),
            ("rows", 200),
            ("sent", 200),
            ("retried", 10),
            ("lost", 0),
            ("duplicated", 0),
            ("out_of_order", 0),
            ("dead_letters", 0),
            ("in_doubt", 0),
            ("left", 0),
        ] {
            assert_eq!(found[name], json!(expected), "{mode:?} {name}: {found}");
        }
        assert_eq!(found["sum"], found["sum_expected"]);
    }
}

/// A file and SQL of the user's own, with a table that the demo knows nothing of.
#[test]
fn a_file_with_other_columns_and_tables_is_run_as_well() {
    let directory = tempfile::tempdir().unwrap();
    let csv = directory.path().join("sales.csv");
    let rows: String = (0..40).map(|row| format!("S-{row},\"a \"\"b\"\",\nc\",{row}.05\r\n")).collect();
    std::fs::write(&csv, format!("Sale No.,what,Total\r\n{rows}")).unwrap();
    let file = ["--csv", csv.to_str().unwrap(), "--sum", "Total", "--kills", "2"];
    let found = audit(&file);
    assert_eq!((&found["rows"], &found["sum"]), (&json!(40), &json!("782")));

    let own = [
        "--create",
        "create table sale (number text, line integer, total text)",
        "--statement",
        "insert into sale values (:\"Sale No.\", :handfast_line, :Total)",
        "--audit",
        "select line, total from sale order by rowid",
    ];
    let found = audit(&[&file[..], &own[..]].concat());
    assert_eq!((&found["rows"], &found["sum"]), (&json!(40), &json!("782")));
}

/// The exit code says it, and the directory is kept.
#[test]
fn an_audit_that_does_not_add_up_fails() {
    let statements = [
        ("insert into sale select :handfast_line, :amount where :id % 2", ["lost", "duplicated"], [5, 0]),
        (
            "insert into sale values (:handfast_line, :amount), (:handfast_line, :amount)",
            ["lost", "duplicated"],
            [0, 10],
        ),
    ];
    for (statement, names, counts) in statements {
        let own = [
            "--rows",
            "10",
            "--kills",
            "0",
            "--create",
            "create table sale (line integer, total text)",
            "--statement",
            statement,
            "--audit",
            "select line, total from sale order by rowid",
        ];
        let temporary = temporary_folder();
        let run = Run::of(&mut demo(&temporary, &own));
        assert_eq!(run.code, Some(1), "{}", run.stderr);
        let found = run.json();
        assert_eq!(
            (names.map(|name| found[name].clone()), &found["clean"]),
            (counts.map(|count| json!(count)), &json!(false))
        );
        let (_, kept) = run.stderr.split_once("everything is kept in ").unwrap();
        assert!(Path::new(kept.trim()).join("orders.csv").exists(), "{kept}");
    }
}

#[test]
fn a_signal_stops_all_processes_and_leaves_no_file() {
    let temporary = temporary_folder();
    let demo = Running::start(&mut demo(&temporary, &["--postgres", "--rows", "100000"]));
    // Server, import, trigger, and the processes of PostgreSQL.
    until("everything runs", || processes_in(temporary.path()) > 6);
    demo.signal(Signal::INT);
    let run = demo.end();
    assert_eq!(run.refused(1), "error: stopped before the end\n");
    until("all processes have ended", || processes_in(temporary.path()) == 0);
    wait_until_empty(&temporary);
}
