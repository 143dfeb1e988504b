//! Decides whether a failed statement counts against the message or is caused by the environment (P22).

use std::time::Duration;

use serde_json::json;

use crate::harness::postgres::connect;
use crate::harness::{Run, Running, Server};
use crate::trigger::postgres::{MODES, with_ledger};
use crate::trigger::{dead_letters, sqlite};

pub const SCHEMA: &str = "create table booking (id int primary key)";

/// Sends orders 1 and 2, and runs a trigger of these statements, each with a second of time, until the queue is empty.
pub fn run(server: &Server, statements: &[&str]) -> Run {
    start(server, statements);
    server.run(&RUN)
}

const RUN: [&str; 4] = ["trigger", "run", "trigger.toml", "--until-empty"];

fn start(server: &Server, statements: &[&str]) {
    let text = format!(
        "queue = \"orders\"\ntimeout = \"1s\"\n[database]\nresource = \"ledger\"\nstatements = {}\n",
        json!(statements)
    );
    std::fs::write(server.path("trigger.toml"), text).unwrap();
    server.run_with(&["send", "orders", "--lines"], b"{\"id\":1}\n{\"id\":2}\n").ok();
}

/// Asserts that the first order is the only dead letter and has this error.
#[track_caller]
pub fn assert_first_dead_lettered(server: &Server, run: &Run, error: &str) {
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let found = dead_letters(server);
    let [[body, reason, attempts, why]] = found.as_slice() else { panic!("{found:?}: {}", run.stderr) };
    assert_eq!([body, reason, attempts], ["{\"id\":1}", "MaxAttempts", "2"], "{}", run.stderr);
    assert!(why.contains(error), "{why}");
}

/// Covers unlisted error codes, and one code with two possible causes.
#[test]
fn p22_function_and_row_security_errors_count_against_the_message() {
    let schema = format!(
        "{SCHEMA}; create role shop login; grant create on schema public to shop; grant all on booking to shop;
         create table own (id int); grant all on own to shop; alter table own enable row level security;
         create policy own on own with check (id > 1); create sequence count; grant all on count to shop;
         create function book(id int) returns void language plpgsql as $$ begin
             if id = 1 then raise exception 'no credit' using errcode = 'CR001'; end if; end $$"
    );
    for (statement, error) in [
        ("select book(:id)", "CR001: no credit"),
        ("insert into own values (:id)", "42501: new row violates row-level security policy"),
        ("select case when :id = 1 then currval('count') end", "55000: currval of sequence"),
    ] {
        let (server, database) = with_ledger(&[], &schema);
        database.psql("grant all on handfast_outcome, handfast_resource, handfast_coordinator to shop").unwrap();
        let url = database.url().replace("postgres://handfast@", "postgres://shop@");
        server.run(&["resource", "add", "ledger", "--postgres", &url]).done();
        assert_first_dead_lettered(&server, &run(&server, &[statement]), error);
    }
}

/// By the trigger's time limit, and by the database's.
#[test]
fn p22_work_that_is_cut_off_counts_from_the_second_time_on() {
    let slow = "select pg_sleep(case when :id = 1 then 30 else 0 end)";
    let insert = "insert into booking values (:id)";
    for (setting, error) in
        [("0", "did not finish within the trigger's timeout of 1s"), ("300ms", "57014: canceling statement")]
    {
        let (server, database) = with_ledger(&[], SCHEMA);
        database.psql(&format!("alter role handfast set statement_timeout = '{setting}'")).unwrap();
        assert_first_dead_lettered(&server, &run(&server, &[insert, slow]), error);
        assert_eq!(database.psql("select id from booking").unwrap(), "2");
    }
    let (server, ledger) = sqlite::with_ledger("2", SCHEMA);
    let endless = "with recursive n(i) as (select 1 union all select i + 1 from n where :id = 1) select max(i) from n";
    assert_first_dead_lettered(
        &server,
        &run(&server, &[insert, endless]),
        "did not finish within the trigger's timeout of 1s",
    );
    assert_eq!(ledger.query_row("select sum(id) from booking", [], |row| row.get(0)), Ok(2));
}

/// Somebody holds the row for longer than several attempts take.
#[test]
fn p22_a_wait_for_a_lock_never_counts() {
    for setting in ["0", "300ms"] {
        let (server, database) = with_ledger(&[], "create table total (orders int); insert into total values (0)");
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let other = runtime.block_on(connect(&database.url())).unwrap();
        runtime.block_on(other.batch_execute("begin; update total set orders = 0")).unwrap();
        database.psql(&format!("alter role handfast set statement_timeout = '{setting}'")).unwrap();
        start(&server, &["update total set orders = orders + :id"]);
        let trigger = Running::start(&mut server.command(&RUN));
        std::thread::sleep(Duration::from_secs(6));
        runtime.block_on(other.batch_execute("commit")).unwrap();
        let ended = trigger.end();
        assert_eq!((ended.code, dead_letters(&server).len()), (Some(0), 0), "{}", ended.stderr);
        assert!(!ended.stderr.contains("failed attempts"), "{}", ended.stderr);
        assert_eq!(database.psql("select orders from total").unwrap(), "3");
    }
}

/// The trigger has not used the table before, so it waits where PostgreSQL reads the statement.
#[test]
fn p22_a_wait_for_an_altered_table_never_counts() {
    let (server, database) = with_ledger(&[], SCHEMA);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let other = runtime.block_on(connect(&database.url())).unwrap();
    runtime.block_on(other.batch_execute("begin; alter table booking add note text")).unwrap();
    start(&server, &["insert into booking values (:id)"]);
    let trigger = Running::start(&mut server.command(&RUN));
    std::thread::sleep(Duration::from_secs(6));
    runtime.block_on(other.batch_execute("commit")).unwrap();
    let ended = trigger.end();
    assert_eq!((ended.code, dead_letters(&server).len()), (Some(0), 0), "{}", ended.stderr);
}

/// The last statement is no wait, and takes less than the waits before it.
#[test]
fn p22_work_that_mostly_waited_never_counts_whatever_it_did_last() {
    let (server, database) = with_ledger(&[], SCHEMA);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let hold = |lock: i32| {
        let url = database.url();
        runtime.spawn(async move {
            let other = connect(&url).await.unwrap();
            for _ in 0..20 {
                other
                    .batch_execute(&format!("begin; select pg_advisory_xact_lock({lock}), pg_sleep(0.4); commit"))
                    .await
                    .unwrap();
            }
        });
    };
    hold(1);
    hold(2);
    std::thread::sleep(Duration::from_millis(100));
    let lock = "select pg_advisory_xact_lock(";
    let trigger =
        [&format!("{lock}1)"), &format!("{lock}2)"), "select pg_sleep(0.35)", "insert into booking values (:id)"];
    start(&server, &trigger);
    let ended = Running::start(&mut server.command(&RUN)).end();
    assert_eq!((ended.code, dead_letters(&server).len()), (Some(0), 0), "{}", ended.stderr);
}

/// None of the waits reaches a limit, and together they take longer than the statement may.
#[test]
fn p22_many_short_waits_for_locks_never_count() {
    const PARTS: i32 = 12;
    let schema =
        "create table total (part int, orders int); insert into total select part, 0 from generate_series(1, 12) part";
    let (server, database) = with_ledger(&[], schema);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let hold = |part: i32| {
        let other = runtime.block_on(connect(&database.url())).unwrap();
        let held = format!("begin; update total set orders = 0 where part = {part}");
        runtime.block_on(other.batch_execute(&held)).unwrap();
        other
    };
    let others: Vec<_> = (1..=PARTS).map(hold).collect();
    start(&server, &["update total set orders = orders + :id"]);
    let trigger = Running::start(&mut server.command(&RUN));
    for other in others {
        std::thread::sleep(Duration::from_millis(400));
        runtime.block_on(other.batch_execute("commit")).unwrap();
    }
    let ended = trigger.end();
    assert_eq!((ended.code, dead_letters(&server).len()), (Some(0), 0), "{}", ended.stderr);
    assert_eq!(database.psql("select sum(orders) from total").unwrap(), (3 * PARTS).to_string());
}

/// PostgreSQL cannot prepare a transaction that has executed NOTIFY.
#[test]
fn p22_a_transaction_that_the_database_does_not_end_counts_from_the_second_time_on() {
    let (server, database) = with_ledger(MODES[1], SCHEMA);
    let tell = "select case when :id = 1 then pg_notify('booking', '1') end";
    assert_first_dead_lettered(
        &server,
        &run(&server, &["insert into booking values (:id)", tell]),
        "cannot PREPARE a transaction that has executed",
    );
    assert_eq!(database.psql("select id from booking").unwrap(), "2");
}
