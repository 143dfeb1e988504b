//! `handfast bench` against a real server: every benchmark prints its documented fields and cleans up.

use std::time::{Duration, Instant};

use crate::harness::{Running, Server, each, until};
use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};
use rustix::process::Signal;
use serde_json::Value;

/// The fields that every benchmark prints, in their order.
const FIELDS: [&str; 20] = [
    "benchmark",
    "concurrency",
    "window",
    "keys",
    "subscribers",
    "phase_one",
    "express",
    "signed",
    "encrypted",
    "size",
    "seconds",
    "count",
    "rate",
    "p50_us",
    "p99_us",
    "limit",
    "limit_dir",
    "ratio",
    "cost_us",
    "memory_peak",
];

/// Runs a benchmark for one second and checks what must hold for any figures. Returns its JSON.
#[track_caller]
fn bench(server: &Server, arguments: &[&str]) -> Value {
    let tail = ["--concurrency", "4", "--size", "200", "--seconds", "1", "--output", "json"];
    let arguments: Vec<&str> = ["bench"].iter().chain(arguments).chain(&tail).copied().collect();
    let run = server.run(&arguments);
    assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""), "{}", run.text());
    let found = run.json();
    check(&found);
    assert_eq!((&found["concurrency"], &found["size"]), (&4.into(), &200.into()));
    found
}

#[track_caller]
fn check(found: &Value) {
    let names: Vec<&str> = found.as_object().unwrap().keys().map(String::as_str).collect();
    assert_eq!(names, FIELDS);
    let number = |value: &Value| value.as_f64().unwrap_or_else(|| panic!("{value} is no number: {found}"));
    for figures in [found, &found["limit"]] {
        let [rate, p50, p99] = ["rate", "p50_us", "p99_us"].map(|name| number(&figures[name]));
        assert!(rate > 0.0 && p50 > 0.0 && p50 <= p99, "{found}");
    }
    let [rate, seconds, limit] = [&found["rate"], &found["seconds"], &found["limit"]["rate"]].map(number);
    let near = |name: &str, expected: f64| {
        assert!((number(&found[name]) - expected).abs() <= 1e-6 * expected.abs(), "{name} is not {expected}: {found}");
    };
    near("count", rate * seconds);
    near("ratio", rate / limit);
    near("cost_us", 1e6 / rate - 1e6 / limit);
}

/// Nothing of a benchmark is left on the server.
#[track_caller]
fn assert_clean(server: &Server) {
    assert_eq!(each(&server.json("queue list"), "name"), ["dead-letter"]);
    assert_eq!(server.run(&["resource", "list", "--output", "json"]).json(), Value::Array(Vec::new()));
    assert_eq!(server.run(&["transaction", "list", "--output", "json"]).json(), Value::Array(Vec::new()));
    let logs = std::fs::read_dir(server.data().join("log")).unwrap();
    let names: Vec<String> = logs.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert!(!names.iter().any(|name| name.starts_with("bench")), "{names:?}");
}

#[test]
#[ignore = "nightly"]
fn nightly_queues_are_measured_beside_the_disk_of_the_server() {
    let server = Server::start();
    for kind in ["send", "receive", "transfer"] {
        let found = bench(&server, &[kind]);
        assert_eq!(found["benchmark"], kind);
        assert_eq!(found["limit_dir"], server.data().join("log").to_str().unwrap());
        assert!(found["memory_peak"].as_u64().unwrap() > 1 << 20, "{found}");
        assert_clean(&server);
    }
}

#[test]
#[ignore = "nightly: a variant of a benchmark that runs every time"]
fn nightly_sends_can_be_signed_and_encrypted() {
    let server = crate::protection::start_with_keys();
    let found = bench(&server, &["send", "--sign", "shop.key", "--encrypt"]);
    assert_eq!((&found["signed"], &found["encrypted"]), (&true.into(), &true.into()));
}

#[test]
#[ignore = "nightly: a variant of a benchmark that runs every time"]
fn nightly_sends_can_be_express() {
    let server = Server::start();
    assert_eq!(bench(&server, &["send", "--express"])["express"], true);
    assert_clean(&server);
}

#[test]
#[ignore = "nightly: a variant of a benchmark that runs every time"]
fn nightly_sends_can_go_to_a_topic() {
    let server = Server::start();
    assert_eq!(bench(&server, &["send", "--subscribers", "3"])["subscribers"], 3);
    assert_clean(&server);
}

#[test]
#[ignore = "nightly: a variant of a benchmark that runs every time"]
fn nightly_sends_can_be_pipelined() {
    let server = Server::start();
    let found = bench(&server, &["send", "--window", "100"]);
    assert_eq!((&found["benchmark"], &found["window"]), (&"send".into(), &100.into()));
    assert_clean(&server);
}

/// With fewer keys than clients, some clients always wait for a key.
#[test]
#[ignore = "nightly"]
fn nightly_transfers_can_have_keys() {
    let server = Server::start();
    let found = bench(&server, &["transfer", "--keys", "2"]);
    assert_eq!((&found["benchmark"], &found["keys"]), (&"transfer".into(), &2.into()));
    assert_clean(&server);
}

#[test]
#[ignore = "nightly"]
fn nightly_a_queue_manager_in_the_process_is_measured_without_a_server() {
    let server = Server::start();
    let found = bench(&server, &["transfer", "--in-process", "within"]);
    assert_eq!(found["benchmark"], "transfer");
    assert_eq!(found["limit_dir"], server.path("within").join("log").to_str().unwrap());
    assert_eq!(compare(&server, &["send", "--in-process", "within"], POSTGRES), ["tables"]);
    assert_clean(&server);
}

#[test]
#[ignore = "nightly: a variant of a benchmark that runs every time"]
fn nightly_a_pair_with_sqlite_removes_the_file_that_it_made() {
    let server = Server::start();
    for ahead in [&[][..], &["--phase-one"]] {
        let found = bench(&server, &[&["pair", "--sqlite", "bench.db"][..], ahead].concat());
        assert_eq!((&found["benchmark"], &found["phase_one"]), (&"pair".into(), &(!ahead.is_empty()).into()));
        assert_clean(&server);
    }
    for name in ["bench.db", "bench.db-wal", "bench.db-shm"] {
        assert!(!server.path(name).exists(), "{name}");
    }
}

#[test]
fn a_pair_with_a_registered_sqlite_database_leaves_it_as_it_was() {
    let server = Server::start();
    let ledger = server.path("ledger.db");
    rusqlite::Connection::open(&ledger).unwrap().execute_batch("create table orders(id integer)").unwrap();
    server.run(&["resource", "add", "ledger", "--sqlite", "ledger.db"]).done();
    bench(&server, &["pair", "--sqlite", "ledger.db"]);
    let resources = server.run(&["resource", "list", "--output", "json"]).json();
    assert_eq!(resources.as_array().unwrap().len(), 1, "{resources}");
    assert_eq!(resources[0]["name"], "ledger");
    let connection = rusqlite::Connection::open(&ledger).unwrap();
    let mut tables = connection.prepare("select name from sqlite_schema where type = 'table' order by name").unwrap();
    let tables: Vec<String> = tables.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect();
    assert_eq!(tables, ["handfast_coordinator", "handfast_outcome", "handfast_resource", "orders"]);
}

#[test]
#[ignore = "nightly: other benchmarks run every time"]
fn nightly_a_pair_with_postgres_leaves_no_table_of_its_own() {
    let (server, postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    let url = postgres.url();
    for mode in [&["pair", "--postgres", &url][..], &["pair", "--postgres", &url, "--two-phase"]] {
        let found = bench(&server, mode);
        assert_eq!(found["benchmark"], "pair");
        assert_clean(&server);
        assert_eq!(
            postgres.psql("select tablename from pg_tables where tablename like 'handfast_bench%'").unwrap(),
            ""
        );
    }
}

/// The settings that the databases report.
const POSTGRES: &str = "fsync on, synchronous_commit on";
const SQLITE: &str = "journal_mode WAL, synchronous FULL";

/// Runs a comparison with one second per baseline. Returns the names of the baselines.
#[track_caller]
fn compare(server: &Server, arguments: &[&str], database: &str) -> Vec<String> {
    let tail = ["--runs", "1", "--concurrency", "4", "--size", "200", "--seconds", "1", "--output", "json"];
    let run = server.run(&[&["bench", "compare"], arguments, &tail].concat());
    assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""), "{}", run.text());
    let found = run.json();
    assert_eq!((&found["benchmark"], &found["work"]), (&"compare".into(), &arguments[0].into()));
    assert!(found["database"].as_str().unwrap().contains(database), "{found}");
    let number = |value: &Value| value.as_f64().unwrap_or_else(|| panic!("{value} is no number: {found}"));
    let rivals = found["rivals"].as_array().unwrap();
    for side in rivals.iter().chain([&found["handfast"]]) {
        let [rate, p50, p99, ratio] = ["rate", "p50_us", "p99_us", "ratio"].map(|name| number(&side[name]));
        assert!(rate > 0.0 && p50 > 0.0 && p50 <= p99 && ratio > 0.0, "{found}");
        assert!(side["workers"] == 4 || database == SQLITE && side["workers"] == 1, "{found}");
    }
    assert_eq!(number(&found["handfast"]["ratio"]), 1.0);
    assert_clean(server);
    rivals.iter().map(|baseline| baseline["name"].as_str().unwrap().to_owned()).collect()
}

#[test]
#[ignore = "nightly: it runs several benchmarks"]
fn nightly_a_comparison_does_the_same_on_postgres_and_leaves_nothing_there() {
    let (server, postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    let url = postgres.url();
    let table: [(&[&str], &[&str]); 5] = [
        (&["send"], &["tables"]),
        (&["receive"], &["tables"]),
        (&["transfer"], &["tables"]),
        (&["pair"], &["tables", "rows"]),
        (&["pair", "--two-phase"], &["tables", "rows-prepared"]),
    ];
    for (work, rivals) in table {
        assert_eq!(compare(&server, &[work, &["--postgres", &url]].concat(), POSTGRES), rivals);
        let left = "select nspname from pg_namespace where nspname like 'handfast_bench%' union all \
                    select tablename from pg_tables where tablename like 'handfast_bench%' union all \
                    select gid from pg_prepared_xacts";
        assert_eq!(postgres.psql(left).unwrap(), "", "{work:?}");
    }
}

#[test]
#[ignore = "nightly: a variant of a benchmark that runs every time"]
fn nightly_a_comparison_with_sqlite_removes_its_files() {
    let server = Server::start();
    assert_eq!(compare(&server, &["pair", "--sqlite", "bench.db"], SQLITE), ["rows"]);
    let left = std::fs::read_dir(server.data().parent().unwrap()).unwrap();
    let left: Vec<_> =
        left.map(|entry| entry.unwrap().file_name()).filter(|name| name != "data" && name != "serve.log").collect();
    assert!(left.is_empty(), "{left:?}");
    let no_pair = server.run(&["bench", "compare", "send", "--sqlite", "bench.db"]);
    assert!(no_pair.refused(1).contains("run: handfast bench compare pair --sqlite FILE"), "{}", no_pair.stderr);
}

#[test]
#[ignore = "nightly: it runs several benchmarks"]
fn nightly_without_a_database_a_comparison_starts_its_own() {
    let server = Server::start();
    assert_eq!(compare(&server, &["send"], POSTGRES), ["tables"]);
    let people = server.run(&["bench", "compare", "transfer", "--runs", "1", "--seconds", "1", "--concurrency", "4"]);
    let text = people.ok();
    assert!(text.contains("\ntables ") && text.contains(" times as fast\n"), "{text}");
    assert!(
        text.contains("\ntables: queues as tables of the same PostgreSQL, one local commit, 4 connections\n"),
        "{text}"
    );
}

/// Compares a trigger on a short backlog. Returns the name and the workers of each rival.
#[track_caller]
fn compare_trigger(server: &Server, arguments: &[&str], database: &str) -> Vec<String> {
    let head = ["bench", "compare", "trigger", "--runs", "1", "--seconds", "1", "--output", "json"];
    let run = server.run(&[&head, arguments].concat());
    assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""), "{}", run.text());
    let found = run.json();
    assert!(found["database"].as_str().unwrap().contains(database), "{found}");
    assert!(found["handfast"]["memory_peak"].as_u64().unwrap() > 1 << 20, "{found}");
    assert_clean(server);
    let number = |value: &Value| value.as_f64().unwrap_or_else(|| panic!("{value} is no number: {found}"));
    let rival = |side: &Value| {
        let ratio = number(&found["handfast"]["rate"]) / number(&side["rate"]);
        assert!(ratio > 0.0 && (number(&side["ratio"]) / ratio - 1.0).abs() < 1e-6, "{found}");
        format!("{} {}", side["name"].as_str().unwrap(), side["workers"])
    };
    found["rivals"].as_array().unwrap().iter().map(rival).collect()
}

const EVERY_OPTION: [&str; 10] =
    ["--messages", "300", "--batch", "20", "--workers", "3", "--keys", "50", "--bad-one-in", "100"];

#[test]
#[ignore = "nightly: it runs several benchmarks"]
fn nightly_a_trigger_is_compared_at_postgres() {
    let (server, postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    let url = postgres.url();
    let rivals = compare_trigger(&server, &[&EVERY_OPTION[..], &["--postgres", &url]].concat(), POSTGRES);
    assert_eq!(rivals, ["tables 3", "rows 3", "one-worker 1", "no-bad 3"]);
    // Here the time is up before the backlog is empty.
    let slow = ["--messages", "300", "--sleep", "20ms", "--two-phase", "--postgres", &url];
    assert_eq!(compare_trigger(&server, &slow, POSTGRES), ["tables 1", "rows 1"]);
    assert_eq!(postgres.psql("select tablename from pg_tables where tablename like 'handfast_bench%'").unwrap(), "");
}

#[test]
#[ignore = "nightly: it runs several benchmarks"]
fn nightly_a_trigger_is_compared_at_mariadb() {
    let (server, mariadb) = (Server::start(), MariadbServer::start(&[]).unwrap());
    let more = ["--sleep", "1ms", "--database", &mariadb.url()];
    let rivals = compare_trigger(&server, &[&EVERY_OPTION[..], &more].concat(), "innodb_flush_log_at_trx_commit 1");
    assert_eq!(rivals, ["tables 3", "rows 3", "one-worker 1", "no-bad 3"]);
    assert_eq!(mariadb.sql("show tables like 'handfast_bench%'").unwrap(), "");
}

#[test]
fn a_trigger_is_compared_at_sqlite() {
    let server = Server::start();
    let rivals = compare_trigger(&server, &[&EVERY_OPTION[..], &["--sqlite", "bench.db"]].concat(), SQLITE);
    assert_eq!(rivals, ["tables 1", "rows 1", "one-worker 1", "no-bad 3"]);
    let sleeps = server.run(&["bench", "compare", "trigger", "--sleep", "5ms", "--sqlite", "bench.db"]);
    assert!(sleeps.refused(1).contains("omit --sleep"), "{}", sleeps.stderr);
    assert!(!server.path("bench.db").exists());
    server.run(&["bench", "compare", "trigger", "--batch", "0"]).refused(2);
    server.run(&["bench", "compare", "pair", "--batch", "100"]).refused(2);
    server.run(&["bench", "compare", "--runs", "1", "trigger"]).refused(2);
}

#[test]
fn an_interrupt_prints_what_was_measured_until_then() {
    let server = Server::start();
    let mut command = server.command(&["bench", "send", "--seconds", "3600", "--limit-dir", ".", "--output", "json"]);
    let running = Running::start(&mut command);
    let sent = || {
        let queues = server.run(&["queue", "list", "--output", "json"]).json();
        let found =
            queues.as_array().unwrap().iter().find(|queue| queue["name"].as_str().unwrap().starts_with("bench"));
        found.map_or(0, |queue| queue["messages"].as_u64().unwrap())
    };
    until("something is sent", || sent() > 0);
    // The warm-up began before that.
    let since = Instant::now();
    until("the warm-up is over", || since.elapsed() > Duration::from_secs(1));
    let before = sent();
    until("a client has sent a message since", || sent() > before + 64);
    running.signal(Signal::INT);
    let run = running.end();
    assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""), "{}", run.text());
    let found = run.json();
    check(&found);
    assert!(found["seconds"].as_f64().unwrap() < 60.0, "{found}");
    assert_clean(&server);
}

#[test]
fn invalid_benchmarks_are_refused_with_a_remedy() {
    let server = Server::start();
    let too_much = server.run(&["bench", "send", "--size", "1048576", "--concurrency", "1000"]);
    assert_eq!(
        too_much.refused(1),
        "error: 1000 messages of 1048576 bytes exceed the limit of 268435456 bytes in flight; choose a smaller \
         --size or --concurrency\n"
    );
    let no_directory = server.run(&["bench", "send", "--limit-dir", "/nowhere"]);
    assert!(no_directory.refused(1).contains("choose a directory on the server's disk with --limit-dir"));
    let no_database = server.run(&["bench", "pair", "--seconds", "1"]);
    assert!(no_database.refused(2).contains("--sqlite FILE, --postgres URL"), "{}", no_database.stderr);
    let unreachable = server.run(&["bench", "pair", "--seconds", "1", "--postgres", "postgres://x@127.0.0.1:1/x"]);
    assert!(unreachable.refused(1).contains("resource bench cannot be added"), "{}", unreachable.stderr);
    let no_baseline = server.run(&["bench", "compare", "send", "--postgres", "postgres://x@127.0.0.1:1/x"]);
    assert!(no_baseline.refused(1).starts_with("error: the PostgreSQL baseline failed: "), "{}", no_baseline.stderr);
    assert_clean(&server);
}
