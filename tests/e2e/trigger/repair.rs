//! Handfast's tables in a schema of their own, and `resource repair` (P145 to P147).

use serde_json::Value;

use super::postgres::with_ledger;
use super::{dead_letters, problem, write};
use crate::harness::{Running, Server, http_get, until};
use crate::http::{receive, request};

const BOOK: &[&str] = &["insert into booking values (:id)"];

/// Takes a step of `within` over HTTP, and returns its SQL.
fn within(server: &Server, id: &str, step: &str) -> String {
    let response: Value = request(server, &format!("POST /v1/transactions/{id}/{step}"), "").json();
    let statements = response["sql"].as_array().unwrap_or_else(|| panic!("{response}"));
    statements.iter().map(|sql| format!("{};", sql.as_str().unwrap())).collect()
}

#[test]
fn p145_a_dropped_marker_holds_its_key_until_an_operator_decides() {
    let mut server = Server::start().with_queues(&["shipments"]);
    server.run_line("queue create orders --order key").done();
    assert!(server.run_line("resource add ledger --sqlite ledger.db").stderr.contains("a migration tool may drop"));
    for (id, key) in [(1, "a"), (2, "a"), (3, "b")] {
        server.run(&["send", "orders", &format!("{{\"id\": {id}}}"), "--key", key]).ok();
    }
    let database = rusqlite::Connection::open(server.path("ledger.db")).unwrap();
    let sql = |sql: &str| database.execute_batch(sql).unwrap();
    let booked =
        || database.query_row("select group_concat(id) from booking", [], |row| row.get::<_, String>(0)).unwrap();
    sql("create table booking (id int); begin");
    let (_, id) = receive(&server, "orders");
    sql(&within(&server, &id, "enlist?resource=ledger"));
    sql("insert into booking values (1)");
    sql(&within(&server, &id, "prepare"));
    sql("drop table handfast_outcome; drop table handfast_resource; drop table handfast_coordinator; commit");

    until("the drop is reported", || problem(&server).contains("handfast resource repair ledger"));
    assert!(http_get(server.address(), "/resource?name=ledger").contains("Recreate the tables"));
    assert!(server.run_line("resource add ledger --sqlite ledger.db").refused(1).contains("were dropped"));
    assert!(server.run_line("resource repair ledger --schema other").refused(1).contains("only PostgreSQL"));
    assert_eq!(request(&server, "POST /v1/resources/ledger/repair", "").json()["action"], "repaired");
    server.restart();
    until("the operator is asked", || problem(&server).contains("may have been dropped: 1"));

    write(&server, BOOK);
    let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    until("the other key goes on", || booked() == "1,3");
    assert!(server.run(&["transaction", "resolve", &id, "rollback"]).refused(1).contains("--force"));
    server.run(&["transaction", "resolve", &id, "commit", "--force"]).done();
    until("the key is free", || booked() == "1,3,2");
    trigger.kill();
    assert!(server.run_line("audit").done().contains("resource.repair"));

    sql(
        "update handfast_resource set resource_id = '00000000-0000-0000-0000-000000000001'; drop table handfast_outcome",
    );
    assert!(server.run_line("resource repair ledger").refused(1).contains("another resource"));
}

#[test]
fn p147_the_tables_move_under_a_running_trigger() {
    let (server, database) = with_ledger(&[], "create table booking (id int); create role web login");
    let sql = |sql: &str| database.psql(sql).unwrap();
    let add = |rest: &str| server.run_line(&format!("resource add --postgres {} {rest}", database.url()));
    sql("grant insert on handfast_outcome to web");
    assert!(add("ledger").stderr.contains("handfast resource repair ledger --schema handfast"));
    assert!(add("ledger --schema own").refused(1).contains("handfast resource repair ledger --schema own"));

    // A DBA creates the tables of a role that may not. The schema's name is a keyword.
    let url = format!("postgres://web@{}", database.url().split_once('@').unwrap().1);
    let add_other = || server.run_line(&format!("resource add other --postgres {url} --schema user"));
    assert!(add_other().refused(1).contains("cannot create schema"));
    sql(&server.run_line("resource sql --schema user").ok().replace(":\"role\"", "web"));
    add_other().ok();
    assert!(server.run_line("resource repair ledger --schema user").refused(1).contains("another resource"));

    let renamed = format!("resource add other --postgres {url}?application_name=standby --schema fresh");
    assert!(server.run_line(&renamed).refused(1).contains("omit the schema"));

    let orders: Vec<String> = (0..200).map(|id| format!("{{\"id\": {id}}}")).collect();
    server.run_with(&["send", "orders", "--lines"], orders.join("\n").as_bytes()).done();
    write(&server, &["insert into booking select :id from pg_sleep(0.01)"]);
    let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml", "--until-empty"]));
    until("the trigger works", || sql("select count(*) from booking") != "0");
    server.run_line("resource repair ledger --schema own").done();
    trigger.finish().done();
    assert_eq!(sql("select count(*), count(distinct id) from booking"), "200|200");
    assert_eq!((dead_letters(&server).len(), problem(&server)), (0, String::new()));
    add("ledger").ok();
    assert_eq!(sql("select to_regclass('public.handfast_outcome'), has_schema_privilege('web', 'own', 'usage')"), "|t");

    sql("alter schema own rename to elsewhere");
    assert!(server.run_line("resource repair ledger").refused(1).contains("--schema elsewhere"));
    sql("alter schema elsewhere rename to own");

    let exported = server.run_line("definitions export").done().to_owned();
    assert!(exported.contains("schema = \"own\""), "{exported}");
    std::fs::write(server.path("all.toml"), exported.replace("ledger", "third").replace("\"own\"", "\"third\""))
        .unwrap();
    server.run_line("definitions apply all.toml").done();
    // Rails 6.1 reads only a CHECK with two pairs of parentheses.
    let check = "select pg_get_constraintdef(oid) from pg_constraint where contype = 'c' \
                 and connamespace = 'third'::regnamespace";
    assert_eq!(sql(check), "CHECK ((one_row = true))");
}
