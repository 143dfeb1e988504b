//! Databases that are moved, copied, made read-only or restored under a running trigger (P162).

use std::path::Path;
use std::process::Command;

use handfast_client::mysql_async::Conn;
use handfast_client::mysql_async::prelude::Queryable;
use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};
use serde_json::Value;

use super::postgres::{MODES, with_ledger};
use super::{run, with_queues, write};
use crate::harness::{Run, Running, Server, handfast, until};

const TABLE: &str = "create table booking (number serial primary key, id int)";
const BOOK: &[&str] = &["insert into booking (id) values (:id)"];

fn order(server: &Server, id: u32) {
    server.run(&["send", "orders", &format!("{{\"id\": {id}}}")]).ok();
}

fn await_rows(database: &PostgresServer, ids: &str) {
    let rows = "select string_agg(id::text, ' ' order by id) from booking";
    until("the orders are booked", || database.psql(rows).is_ok_and(|found| found == ids));
}

fn resource(server: &Server) -> Value {
    server.run_line("resource list --output json").json()[0].take()
}

/// A block of commands from the manual.
fn manual(block: usize) -> String {
    let page = std::fs::read_to_string("docs/operations/moving-databases.md").unwrap();
    page.split("```sh").nth(block).unwrap().split_once("```").unwrap().0.to_owned()
}

/// Runs shell commands in the server's directory, with a variable for the URL of each database.
pub fn run_block(server: &Server, commands: &str, databases: &[(&str, &PostgresServer)]) -> String {
    let programs = Path::new(handfast(&[]).get_program()).parent().unwrap().to_owned();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-ec", commands]).env("PATH", path).env("HANDFAST_SERVER", server.url());
    shell.current_dir(server.path(""));
    let run = Run::of(shell.envs(databases.iter().map(|(name, database)| (name, database.url()))));
    assert!(run.code == Some(0) && !run.stderr.contains("ERROR"), "{}", run.stderr);
    run.stderr
}

#[test]
fn the_manuals_move_keeps_every_order() {
    let extra = vec![("wal_level".to_owned(), "logical".to_owned())];
    let blue = PostgresServer::start(Options { extra, ..Options::default() }).unwrap();
    let (server, green) = (with_queues("2"), PostgresServer::start(Options::default()).unwrap());
    for database in [&blue, &green] {
        database.psql("create role owner login replication; alter database postgres owner to owner").unwrap();
    }
    blue.psql(&format!("set role owner; {TABLE}")).unwrap();
    // Before PostgreSQL 16, only a superuser can subscribe.
    let owner = blue.url().replace("handfast@", "owner@");
    server.run(&["resource", "add", "ledger", "--postgres", &owner, "--schema", "handfast"]).done();
    let step = |block| run_block(&server, &format!("BLUE={owner}{}", manual(block)), &[("GREEN", &green)]);
    write(&server, BOOK);
    let _trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    order(&server, 1);
    step(1);
    order(&server, 2);
    await_rows(&green, "1 2");
    let unsynchronized = "select count(*) from pg_subscription_rel where srsubstate <> 'r'";
    until("the first copy is complete", || green.psql(unsynchronized).unwrap() == "0");
    step(2);
    order(&server, 3);
    step(3);
    await_rows(&green, "1 2 3");
    await_rows(&blue, "1 2");
    assert_eq!(server.arrived("shipments", 3).len(), 3);
    assert_eq!(resource(&server)["problem"], "");
}

#[test]
fn the_manuals_copy_for_staging_is_another_database_at_each_refresh() {
    let (_server, production) = with_ledger(&["--schema", "handfast"], TABLE);
    let (server, copy) = (with_queues("2"), PostgresServer::start(Options::default()).unwrap());
    for _ in 0..2 {
        copy.psql("drop table if exists booking; drop schema if exists handfast cascade").unwrap();
        run_block(&server, &manual(4), &[("PRODUCTION", &production), ("STAGING", &copy)]);
        order(&server, 1);
        assert_eq!(run(&server, BOOK)["committed"], 1);
        let watermarks = "select count(*) from handfast.handfast_outcome where outcome = 'rolled_back'";
        until("the commit is verified", || copy.psql(watermarks).unwrap() == "1");
        assert_eq!(resource(&server)["problem"], "");
    }
}

/// The trigger's open connection could write throughout.
fn waits_between(mode: &[&str], change: &str, problem: &str, undo: &str) {
    let (server, database) = with_ledger(mode, TABLE);
    write(&server, BOOK);
    let _trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    order(&server, 1);
    server.arrived("shipments", 1);
    database.psql(change).unwrap();
    database.psql("select pg_reload_conf()").unwrap();
    until("the server names the cause", || resource(&server)["problem"].as_str().unwrap().contains(problem));
    order(&server, 2);
    let deliveries = || server.run_line("peek orders --held --output json").json()[0]["deliveries"].as_u64();
    until("the order has returned", || deliveries() > Some(0));
    await_rows(&database, "1");
    database.psql(undo).unwrap();
    database.psql("select pg_reload_conf()").unwrap();
    await_rows(&database, "1 2");
}

#[test]
fn p162_orders_wait_while_the_instance_is_read_only() {
    waits_between(
        MODES[0],
        "alter system set default_transaction_read_only = on",
        "read-only",
        "alter system reset all",
    );
}

#[test]
fn p162_orders_wait_while_new_sessions_are_read_only() {
    let undo = "begin read write; alter role current_user reset all; commit";
    waits_between(MODES[1], "alter role current_user set default_transaction_read_only = on", "read-only", undo);
}

#[test]
fn p162_orders_wait_until_a_restore_has_created_the_keys() {
    let drop = "alter table handfast_outcome drop constraint handfast_outcome_pkey";
    waits_between(MODES[0], drop, "a restore has not finished", "alter table handfast_outcome add primary key (gtrid)");
}

#[test]
fn p162_orders_wait_until_mariadb_has_loaded_the_last_table_of_a_dump() {
    let (server, database) = (with_queues("2"), MariadbServer::start(&[]).unwrap());
    database.sql(TABLE).unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    write(&server, BOOK);
    let _trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    order(&server, 1);
    server.arrived("shipments", 1);
    // Times of creation are whole seconds.
    let dump = "do sleep(1.1); create table stock (id int); alter table handfast_outcome force; \
                lock tables stock write; do sleep(120)";
    std::thread::scope(|scope| {
        scope.spawn(|| database.sql(dump).ok());
        until("the server names the cause", || resource(&server)["problem"].as_str().unwrap().contains("a restore"));
        order(&server, 2);
        let deliveries = || server.run_line("peek orders --held --output json").json()[0]["deliveries"].as_u64();
        until("the order has returned", || deliveries() > Some(0));
        assert_eq!(database.sql("select count(*) from booking").unwrap(), "1");
        let loader = database.sql("select id from information_schema.processlist where state = 'User sleep'").unwrap();
        database.sql(&format!("kill {loader}")).unwrap();
    });
    server.arrived("shipments", 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn p161_within_consumes_nothing_in_an_undeclared_database() {
    let (server, database) = (with_queues("1"), MariadbServer::start(&[]).unwrap());
    server.run(&["resource", "add", "ledger", "--database", &format!("{}?tenants=tenant", database.url())]).done();
    database.sql("create database tenant; create database staging").unwrap();
    until("it is attached", || resource(&server)["attached"] == true);
    order(&server, 1);
    let client = handfast_client::Handfast::connect(&server.url()).await.unwrap();
    let mut connection = Conn::from_url(format!("{}?prefer_socket=false", database.url())).await.unwrap();
    for (name, left) in [("staging", 1), ("tenant", 0)] {
        let mut transaction = client.begin().await.unwrap();
        transaction.receive("orders").await.unwrap();
        connection.query_drop(format!("use {name}; begin")).await.unwrap();
        let result =
            transaction.within("ledger", &mut connection, |db, sql| db.query_drop(sql), async |_| Ok(())).await;
        connection.query_drop(if result.is_ok() { "commit" } else { "rollback" }).await.unwrap();
        let outcome = transaction.commit().await;
        until("the message is settled", || server.has_no_locked_message());
        let counts = ["orders", "dead-letter"].map(|queue| server.bodies(queue).len());
        assert_eq!(counts, [left, 0], "{name}: {result:?}, {outcome:?}");
        assert!(result.is_ok() || resource(&server)["problem"].as_str().unwrap().contains("at a copy"));
    }
}
