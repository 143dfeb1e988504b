//! Triggers with `batch = N`: shared commits, the isolation of bad messages, and what makes batches smaller.

use handfast_temp_mariadb::MariadbServer;
use serde_json::{Value, json};

use crate::harness::{Run, Running, Server, memory_of, until};
use crate::trigger::postgres::MODES;
use crate::trigger::{begun, dead_letters, postgres, sqlite, summary, with_queues};

pub const SEND: &str = "[send]\nqueue = 'shipments'";

/// Writes a trigger for the orders from its settings, its statements and its last sections.
pub fn write(server: &Server, settings: &str, statements: &[&str], rest: &str) {
    let database = match statements {
        [] => String::new(),
        _ => format!("[database]\nresource = 'ledger'\nstatements = {}", json!(statements)),
    };
    std::fs::write(server.path("trigger.toml"), format!("queue = 'orders'\n{settings}\n{database}\n{rest}\n")).unwrap();
}

#[track_caller]
pub fn drain(server: &Server, workers: &str) -> Run {
    let run =
        server.run(&["trigger", "run", "trigger.toml", "--until-empty", "--output", "json", "--workers", workers]);
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    run
}

/// The summary without its measurements.
pub fn counts(run: &Run) -> Value {
    let mut summary = run.json();
    summary.as_object_mut().unwrap().retain(|name, _| name != "seconds" && name != "rate");
    summary
}

pub fn send(server: &Server, bodies: &[String]) {
    server.run_with(&["send", "orders", "--lines"], bodies.join("\n").as_bytes()).ok();
}

pub fn orders(count: u32) -> Vec<String> {
    (0..count).map(|id| json!({"id": id, "n": 1}).to_string()).collect()
}

/// Reads up to 1,000 bodies.
pub fn shipments(server: &Server) -> Vec<String> {
    server.run(&["peek", "shipments", "--count", "1000"]).ok().lines().map(str::to_owned).collect()
}

/// The table `line` must record the order of its rows, and refuse a negative `n`.
fn isolates_bad_messages(server: &Server, recorded: impl Fn() -> String) {
    let mut bodies = orders(400);
    let bad = [
        (0, r#"{"id":0,"n":-1}"#),
        (170, r#"{"id":170,"n":-1}"#),
        (171, "tea"),
        (290, r#"{"id":290}"#),
        (399, r#"{"id":399,"n":-1}"#),
    ];
    for (index, body) in bad {
        body.clone_into(&mut bodies[index]);
    }
    send(server, &bodies);
    let statements = ["insert into line (id, n) values (:id, 0)", "insert into line (id, n) values (:id, :n)"];
    write(server, "batch = 100", &statements, SEND);
    let before = begun(server);
    assert_eq!(counts(&drain(server, "1")), summary(395, 5, 9));
    assert!(begun(server) - before < 60, "the messages shared no transactions");
    let good: Vec<usize> = (0..400).filter(|id| bad.iter().all(|(index, _)| index != id)).collect();
    assert_eq!(recorded(), good.iter().map(|id| format!("{id}:0\n{id}:1")).collect::<Vec<_>>().join("\n"));
    assert_eq!(shipments(server), good.iter().map(|id| bodies[*id].clone()).collect::<Vec<_>>());
    let letters: Vec<_> = dead_letters(server).into_iter().map(|[body, _, attempts, _]| (body, attempts)).collect();
    assert_eq!(letters, bad.map(|(_, body)| (body.to_owned(), if body == "tea" { "1" } else { "2" }.to_owned())));
}

#[test]
fn a_bad_message_costs_no_other_an_attempt_or_its_place_at_postgres() {
    for mode in MODES {
        let (server, database) =
            postgres::with_ledger(mode, "create table line (at serial, id int, n int check (n >= 0))");
        isolates_bad_messages(&server, || database.psql("select id || ':' || n from line order by at").unwrap());
    }
}

#[test]
fn a_bad_message_costs_no_other_an_attempt_or_its_place_at_sqlite() {
    let (server, ledger) = sqlite::with_ledger("2", "create table line (id int, n int check (n >= 0))");
    let recorded = || sqlite::rows(&ledger, "select id || ':' || n from line order by rowid").concat().join("\n");
    isolates_bad_messages(&server, recorded);
}

#[test]
fn a_bad_message_costs_no_other_an_attempt_or_its_place_at_mariadb() {
    let (server, database) = (with_queues("2"), MariadbServer::start(&[]).unwrap());
    database.sql("create table line (at serial, id int, n int check (n >= 0))").unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    isolates_bad_messages(&server, || database.sql("select concat(id, ':', n) from line order by at").unwrap());
}

#[test]
fn a_failure_that_names_no_message_halves_the_batch() {
    for mode in MODES {
        let schema = "create table item (n int primary key); insert into item values (1);
            create table line (id int, n int references item deferrable initially deferred)";
        let (server, database) = postgres::with_ledger(mode, schema);
        let mut bodies = orders(200);
        bodies[137] = r#"{"id":137,"n":2}"#.to_owned();
        send(&server, &bodies);
        write(&server, "batch = 100", &["insert into line values (:id, :n)"], "[move]\nqueue = 'shipments'");
        assert_eq!(counts(&drain(&server, "1")), summary(199, 1, 2), "{mode:?}");
        assert_eq!(dead_letters(&server)[0][0], bodies.remove(137));
        assert_eq!(shipments(&server), bodies);
        let transactions = database.psql("select count(distinct xmin::text) from line").unwrap();
        assert!(transactions.parse::<u32>().unwrap() < 30, "{transactions}");
    }
}

/// The connection forgets its prepared statements at each of these.
#[test]
fn commands_run_for_each_message_of_a_batch() {
    let schema = "create table line (at serial, id int, app text); create procedure book(id int) language sql
        as $$ insert into line (id, app) values (id, current_setting('application_name')) $$";
    let (server, database) = postgres::with_ledger(&[], schema);
    send(&server, &orders(50));
    let statements = ["set local application_name = 'a'", "call book(:id)", "set local application_name = 'b'"];
    write(&server, "batch = 100", &statements, SEND);
    assert_eq!(counts(&drain(&server, "1")), summary(50, 0, 0));
    // A busy host makes batches smaller, so the test asks only that some messages share a transaction.
    let found =
        database.psql("select string_agg(id || app, ' ' order by at), count(distinct xmin::text) < 50 from line");
    assert_eq!(found.unwrap(), Vec::from_iter((0..50).map(|id| format!("{id}a"))).join(" ") + "|t");
}

#[test]
fn a_wrong_statement_stops_a_batch_without_counting() {
    let (server, _ledger) = sqlite::with_ledger("2", "create table line (id int)");
    send(&server, &orders(3));
    write(&server, "batch = 100", &["insert into lines values (:id)"], SEND);
    let run = server.run(&["trigger", "run", "trigger.toml", "--until-empty"]);
    assert!(run.refused(1).contains("trigger.toml:5: ledger refuses this statement"), "{}", run.stderr);
    let waiting = server.run(&["peek", "orders", "--count", "9", "--output", "json"]).json();
    assert_eq!(waiting.as_array().unwrap().iter().map(|message| &message["attempts"]).collect::<Vec<_>>(), [0; 3]);
}

#[test]
fn the_timeout_applies_to_each_message() {
    let (server, database) = postgres::with_ledger(&[], "create table line (id int)");
    server.run(&["queue", "set", "orders", "--max-attempts", "1"]).ok();
    let sleep = |id| json!({"id": id, "seconds": if id == 27 { 60.0 } else { 0.1 }}).to_string();
    send(&server, &(0..30).map(sleep).collect::<Vec<_>>());
    write(
        &server,
        "batch = 100\ntimeout = '2s'",
        &["select pg_sleep(:seconds)", "insert into line values (:id)"],
        SEND,
    );
    assert_eq!(counts(&drain(&server, "1")), summary(29, 1, 1));
    assert_eq!(dead_letters(&server)[0][0], sleep(27));
    let largest = database.psql("select max(count) from (select count(*) from line group by xmin::text) as batches");
    assert!(largest.unwrap().parse::<u32>().unwrap() <= 5, "a batch held its locks for more than half a second");
}

/// A batch would be cancelled after four seconds. A sequence counts the runs, because a rollback does not reset it.
#[test]
fn a_slow_message_after_quick_ones_runs_once() {
    let (server, database) = postgres::with_ledger(&[], "create sequence runs");
    let bodies = [0.0, 0.0, 4.2, 0.0].map(|seconds| json!({"seconds": seconds}).to_string());
    send(&server, &bodies);
    write(&server, "", &["select nextval('runs'), pg_sleep(:seconds)"], SEND);
    assert_eq!(counts(&drain(&server, "1")), summary(4, 0, 0));
    assert_eq!(database.psql("select last_value from runs").unwrap(), "4");
    assert_eq!(shipments(&server), bodies);
}

#[test]
fn workers_that_deadlock_count_no_attempts_and_make_progress() {
    let schema =
        "create table balance (id int primary key, n int); insert into balance select generate_series(0, 6), 0;
        do $$ begin execute format('alter database %I set deadlock_timeout = 20', current_database()); end $$";
    let (server, database) = postgres::with_ledger(&[], schema);
    send(&server, &orders(400));
    write(&server, "batch = 20", &["update balance set n = n + :n where id = :id % 7", "select pg_sleep(0.001)"], SEND);
    let run = drain(&server, "4");
    assert!(run.stderr.contains("deadlock"), "{}", run.stderr);
    assert_eq!(counts(&run), summary(400, 0, 0));
    assert_eq!(database.psql("select sum(n) from balance").unwrap(), "400");
}

#[test]
fn a_batch_shrinks_to_the_room_in_the_next_queue() {
    let (server, _ledger) = sqlite::with_ledger("1", "create table line (id int)");
    server.run(&["queue", "set", "shipments", "--quota-messages", "7"]).ok();
    let bodies = orders(20);
    send(&server, &bodies);
    write(&server, "batch = 100", &["insert into line values (:id)"], SEND);
    let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml", "--until-empty"]));
    until("the queue is full", || server.queue("shipments")["messages"] == 7);
    server.run(&["queue", "set", "shipments", "--quota-messages", "20"]).ok();
    assert_eq!(trigger.end().code, Some(0));
    assert_eq!(shipments(&server), bodies);
}

#[test]
fn batches_without_a_database_grow_again_after_a_full_queue() {
    let server = with_queues("1");
    server.run(&["queue", "set", "orders", "--journal", "1h"]).ok();
    server.run(&["queue", "set", "shipments", "--quota-messages", "1"]).ok();
    send(&server, &orders(2));
    write(&server, "batch = 2", &[], SEND);
    let _trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    until("a single message is sent on", || server.queue("shipments")["messages"] == 1);
    server.run(&["queue", "set", "shipments", "--quota-messages", "none"]).ok();
    until("two messages share a transaction", || {
        send(&server, &orders(4));
        let journal = server.run(&["peek", "orders+journal", "--count", "1000", "--output", "json"]).json();
        journal.as_array().unwrap().windows(2).any(|pair| pair[0]["transaction"] == pair[1]["transaction"])
    });
}

/// Together the bodies exceed one request, and some are stored apart.
#[test]
fn a_batch_of_large_messages_is_sent_on_in_order() {
    let server = with_queues("1");
    let body = |id: usize| format!("{id} {}", "x".repeat(if id % 9 == 8 { 700_000 } else { 60_000 }));
    let bodies: Vec<String> = (0..60).map(body).collect();
    send(&server, &bodies);
    write(&server, "batch = 1000", &[], SEND);
    assert_eq!(counts(&drain(&server, "1")), summary(60, 0, 0));
    let received = server.run(&["receive", "shipments", "--count", "60"]);
    assert!(received.ok().lines().eq(&bodies));
}

#[test]
fn a_long_backlog_without_the_setting_gets_one_hint() {
    let server = with_queues("1");
    server.run(&["queue", "set", "shipments", "--quota-messages", "1"]).ok();
    send(&server, &orders(1002));
    for (settings, hints) in [("", 1), ("batch = 1", 0)] {
        write(&server, settings, &[], SEND);
        let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
        until("it has begun", || server.queue("shipments")["messages"] == 1);
        trigger.signal(rustix::process::Signal::TERM);
        let ended = trigger.end();
        assert_eq!(ended.stderr.matches("with batch = 100").count(), hints, "{}", ended.stderr);
        server.run(&["queue", "purge", "shipments", "--discard"]).ok();
    }
}

#[test]
#[ignore = "sends 1 GB"]
fn nightly_a_trigger_stays_below_100_mib() {
    for (bytes, count, workers) in
        [(100, 100_000, "64"), (60_000, 4_000, "64"), (1 << 20, 300, "64"), (4_000_000, 60, "64")]
    {
        let (server, _ledger) = sqlite::with_ledger("1", "create table line (id int, length int)");
        let body = json!({"id": 1, "text": "x".repeat(bytes)}).to_string();
        send(&server, &vec![body; count]);
        write(&server, "batch = 1000", &["insert into line values (:id, length(:text))"], SEND);
        let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml", "--workers", workers]));
        until("all are sent on", || server.queue("shipments")["messages"] == count);
        let kib = memory_of(trigger.pid()).1 >> 10;
        println!("{count} bodies of {bytes} bytes: {kib} KiB");
        assert!(kib < 100 << 10, "{count} bodies of {bytes} bytes: {kib} KiB");
    }
}
