//! Triggers on PostgreSQL, with a marker row and with two-phase commit.

use handfast_temp_postgres::{Options, PostgresServer};
use serde_json::json;

use crate::harness::{Running, Server, until};
use crate::trigger::{begun, dead_letters, run, summary, with_queues, write};

pub fn with_ledger(mode: &[&str], schema: &str) -> (Server, PostgresServer) {
    let database = PostgresServer::start(Options::default()).unwrap();
    database.psql(schema).unwrap();
    let server = with_queues("2");
    let args: Vec<&str> =
        [&["resource", "add", "ledger", "--postgres"], &[database.url().leak() as &str][..], mode].concat();
    server.run(&args).done();
    (server, database)
}

pub const MODES: [&[&str]; 2] = [&[], &["--two-phase"]];

/// Each value arrives in the type that its statement expects, and no number goes through a float.
#[test]
fn values_have_the_type_that_the_statement_expects() {
    for mode in MODES {
        let schema =
            "create table booking (id bigint, amount numeric, price float8, paid bool, at timestamptz, extra jsonb,
            code text, ref uuid, day date, tags text[])";
        let (server, database) = with_ledger(mode, schema);
        let body = r#"{"id": 7, "amount": 12345678901234.567890, "price": 0.1, "paid": true, "at": "2026-01-02T03:04:05Z",
            "extra": {"a": [1, null]}, "code": 42, "ref": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "day": null,
            "tags": "{a,b}"}"#;
        server.run_with(&["send", "orders"], body.as_bytes()).ok();
        let statement =
            "insert into booking values (:id, :amount, :price, :paid, :at, :extra, :code, :ref, :day, :tags)";
        assert_eq!(run(&server, &[statement]), summary(1, 0, 0), "{mode:?}");
        let row = database.psql("set timezone = 'UTC'; select * from booking").unwrap();
        let expected = "7|12345678901234.567890|0.1|t|2026-01-02 03:04:05+00|{\"a\": [1, null]}|42|\
            a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11||{a,b}";
        assert_eq!(row, expected, "{mode:?}");
        assert_eq!(server.bodies("shipments"), [body]);
        assert_eq!(database.psql("select count(*) from pg_prepared_xacts").unwrap(), "0");
    }
}

/// `send --csv` makes a number of an article's number that has only digits.
#[test]
fn a_number_can_stand_for_a_text_in_an_expression() {
    let (server, database) = with_ledger(&[], "create table item (sku varchar(20), n int)");
    server.run_with(&["send", "orders", "--lines"], b"{\"sku\":\"A1\",\"n\":1}\n{\"sku\":4711,\"n\":2}\n").ok();
    let once = "insert into item select :sku, :n where not exists (select 1 from item where sku = :sku)";
    assert_eq!(run(&server, &[once]), summary(2, 0, 0));
    assert_eq!(database.psql("select * from item order by n").unwrap(), "A1|1\n4711|2");
}

/// P22, with the database's own words: at the statement, by a function that refuses, and at the end of the transaction.
#[test]
fn p22_a_message_that_the_database_refuses_is_a_dead_letter() {
    for mode in MODES {
        let schema = "create table item (id int primary key); insert into item values (1);
            create table booking (item int references item deferrable initially deferred, amount int);
            create function judge() returns trigger language plpgsql as
              $$ begin if new.amount > 100 then raise exception 'too much'; end if; return new; end $$;
            create trigger judge before insert on booking for each row execute function judge()";
        let (server, database) = with_ledger(mode, schema);
        let bodies = [
            r#"{"item":1,"amount":"x"}"#,
            r#"{"item":1,"amount":101}"#,
            r#"{"item":9,"amount":1}"#,
            r#"{"item":1,"amount":2}"#,
        ];
        server.run_with(&["send", "orders", "--lines"], bodies.join("\n").as_bytes()).ok();
        assert_eq!(run(&server, &["insert into booking values (:item, :amount)"]), summary(1, 3, 6), "{mode:?}");
        assert_eq!(database.psql("select * from booking").unwrap(), "1|2");
        assert_eq!(server.bodies("shipments"), [bodies[3]]);
        let found = dead_letters(&server);
        let parts =
            ["22P02: invalid input syntax for type integer", "P0001: too much", "23503: insert or update on table"];
        assert_eq!(found.len(), 3);
        for ([body, reason, attempts, error], (part, sent)) in found.iter().zip(parts.iter().zip(bodies)) {
            assert_eq!([body, reason, attempts], [sent, "MaxAttempts", "2"]);
            assert!(error.contains(part), "{error}");
        }
    }
}

/// P22: a database that is down counts no attempt; the trigger waits for it.
#[test]
fn p22_a_database_outage_costs_no_attempt() {
    for mode in MODES {
        let (server, mut database) = with_ledger(mode, "create table booking (id int)");
        server.run_with(&["send", "orders", "--lines"], b"{\"id\":1}\n{\"id\":2}\n").ok();
        write(&server, &["insert into booking values (:id)"]);
        database.kill();
        let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml", "--until-empty"]));
        // More transactions than a message has attempts; transactions are counted in their names.
        let (before, mut ours) = (begun(&server), 0);
        until("the trigger has tried often enough", || {
            ours += 1;
            begun(&server) > before + ours + 6
        });
        database.restart().unwrap();
        let ended = trigger.end();
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        assert!(ended.stderr.contains("; retrying") && ended.stderr.contains("working again"), "{}", ended.stderr);
        assert_eq!(database.psql("select id from booking order by id").unwrap(), "1\n2");
        assert_eq!(server.bodies("shipments"), ["{\"id\":1}", "{\"id\":2}"]);
        let attempts = server.run(&["peek", "shipments", "--output", "json"]).json();
        assert_eq!((&attempts[0]["attempts"], dead_letters(&server).len()), (&json!(0), 0));
    }
}

#[test]
fn a_killed_trigger_leaves_no_connection_waiting_for_a_lock() {
    let (server, database) = with_ledger(&[], "create table total (orders int); insert into total values (0)");
    database.psql("begin; update total set orders = 1; prepare transaction 'other'").unwrap();
    server.run(&["send", "orders", "{}"]).ok();
    write(&server, &["update total set orders = orders + 1"]);
    let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    let waiting = || database.psql("select count(*) from pg_stat_activity where wait_event_type = 'Lock'").unwrap();
    until("the trigger waits for the row", || waiting() == "1");
    trigger.kill();
    until("its backend has ended", || waiting() == "0");
}

/// The row is prepared and the commit is decided, but the coordinator cannot log in to complete it. The trigger must
/// keep waiting.
#[test]
fn until_empty_waits_for_in_doubt_transactions() {
    let schema = "create role shop login; grant all on schema public to shop; create table booking (id int);
        grant all on booking to shop";
    let database = PostgresServer::start(Options::default()).unwrap();
    database.psql(schema).unwrap();
    let server = with_queues("2");
    let url = database.url().replace("postgres://handfast@", "postgres://shop@");
    server.run(&["resource", "add", "ledger", "--postgres", &url, "--two-phase"]).done();
    server.run(&["send", "orders", "{\"id\":1}"]).ok();
    write(&server, &["insert into booking select :id from pg_sleep(5)"]);
    let mut trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml", "--until-empty"]));
    let activity = |of: &str| format!("from pg_stat_activity where application_name = '{of}'");
    let working = format!("select count(*) {} and state = 'active'", activity("handfast ledger"));
    until("the row is being written", || database.psql(&working).unwrap() == "1");
    database.psql("alter role shop nologin").unwrap();
    database.psql(&format!("select pg_terminate_backend(pid) {}", activity("handfast"))).unwrap();

    until("it is decided", || {
        server.run(&["transaction", "list", "--in-doubt", "--output", "json"]).json() != json!([])
    });
    // Longer than it takes to find the queue empty.
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(trigger.is_running());
    assert_eq!((server.queue("orders")["messages"].as_u64(), server.bodies("shipments").len()), (Some(0), 0));
    database.psql("alter role shop login").unwrap();
    let ended = trigger.end();
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert!(ended.stderr.contains("is in doubt at ledger"), "{}", ended.stderr);
    assert_eq!(database.psql("select id from booking").unwrap(), "1");
    assert_eq!(server.bodies("shipments"), ["{\"id\":1}"]);
}

#[test]
fn a_url_of_prisma_is_registered_with_its_schema() {
    let (server, database) = (with_queues("2"), PostgresServer::start(Options::default()).unwrap());
    database.psql(r#"create schema "My shop"; create table "My shop".booking (id int)"#).unwrap();
    let url = format!("{}?schema=My%20shop&connection_limit=5&pool_timeout=0", database.url());
    server.run(&["resource", "add", "ledger", "--database", &url]).done();
    server.run(&["send", "orders", r#"{"id": 1}"#]).ok();
    assert_eq!(run(&server, &["insert into booking values (:id)"])["committed"], 1);

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("[resources.ledger]\nkind = 'postgres-marker'\naddress = '{url}'")).unwrap();
    let changes = server.run(&["definitions", "apply", file.path().to_str().unwrap(), "--dry-run"]).ok().to_owned();
    assert!(!changes.contains("ledger"), "{changes}");
}

#[test]
fn a_database_fails_its_health_check_while_fsync_is_off() {
    let (server, database) = (with_queues("2"), PostgresServer::start(Options::default()).unwrap());
    server.run_line(&format!("resource add ledger --postgres {}", database.url())).done();
    for (setting, has_problem) in [("off", true), ("on", false)] {
        database.psql(&format!("alter system set fsync = {setting}")).unwrap();
        database.psql("select pg_reload_conf()").unwrap();
        let resource = || server.run_line("resource list --output json").json()[0].take();
        crate::harness::until("the health check follows the setting", || {
            let resource = resource();
            resource["attached"] != has_problem && resource["problem"].to_string().contains("fsync") == has_problem
        });
    }
}

/// As at Neon, whose commits wait for its own storage.
#[test]
fn a_database_without_fsync_is_used_once_its_commits_are_confirmed_as_durable() {
    let extra = vec![("fsync".to_owned(), "off".to_owned())];
    let (server, database) =
        (with_queues("2"), PostgresServer::start(Options { extra, ..Options::default() }).unwrap());
    database.psql("create table booking (id int)").unwrap();
    let add = format!("resource add ledger --postgres {}?sslmode=prefer", database.url());
    assert!(server.run_line(&add).refused(1).contains("--commits-are-durable"));
    server.run_line(&format!("{add} --commits-are-durable")).done();
    server.run_line("resource test ledger").done();
    server.run(&["send", "orders", r#"{"id": 1}"#]).ok();
    assert_eq!(run(&server, &["insert into booking values (:id)"])["committed"], 1);
}
