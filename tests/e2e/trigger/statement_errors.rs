//! A statement error in the trigger file stops the trigger without dead-lettering any message (P22).

use handfast_temp_mariadb::MariadbServer;
use serde_json::{Value, json};

use crate::harness::{Run, Server};
use crate::trigger::faults::{SCHEMA, assert_first_dead_lettered, run};
use crate::trigger::postgres::{MODES, with_ledger};
use crate::trigger::{dead_letters, sqlite, with_queues};

const SALE: &str = "create table sale (id int, customer text not null)";

/// The trigger has stopped with the reason, and no message has lost an attempt.
#[track_caller]
fn assert_stopped(server: &Server, run: &Run, reason: &str) {
    let refusal = run.refused(1);
    assert!(refusal.contains("trigger.toml:5: ledger refuses this statement") && refusal.contains(reason), "{refusal}");
    let waiting = server.run(&["peek", "orders", "--output", "json"]).json();
    let attempts: Vec<&Value> = waiting.as_array().unwrap().iter().map(|message| &message["attempts"]).collect();
    assert_eq!((attempts, dead_letters(server).len()), (vec![&json!(0); 2], 0), "{refusal}");
    server.run(&["queue", "purge", "orders", "--discard"]).ok();
}

#[test]
fn p22_a_statement_that_no_message_passes_stops_the_trigger() {
    let (server, database) = with_ledger(
        &[],
        &format!(
            "{SCHEMA}; {SALE}; create table loose (id int); create view few as select distinct id from loose;
             create table parts (like sale) partition by list (id); create table rest partition of parts default"
        ),
    );
    let table = [
        ("insert into bookings values (:id)", "relation \"bookings\" does not exist"),
        ("insert into booking (number) values (:id)", "column \"number\""),
        ("insert booking values (:id)", "syntax error"),
        ("truncate bookings", "relation \"bookings\" does not exist"),
        ("vacuum booking", "cannot run inside a transaction block"),
        ("insert into loose values (:id) on conflict (id) do nothing", "no unique or exclusion constraint"),
        (
            "select * from loose a left join loose b using (id) where :id > 0 for update",
            "nullable side of an outer join",
        ),
        ("insert into few values (:id)", "cannot insert into view"),
        ("insert into sale (id) values (:id)", "null value in column \"customer\""),
        ("insert into sale values (:id)", "null value in column \"customer\""),
        ("copy booking from stdin", "triggers do not support"),
        ("copy booking from '/nowhere'", "could not open file"),
        ("execute book", "does not exist"),
        ("execute book(:id)", "0 parameters"),
        ("refresh materialized view booking", "not a materialized view"),
        ("do $$ begin delete from bookings; end $$", "relation \"bookings\" does not exist"),
        ("insert into parts (id) values (:id) returning customer", "null value in column \"customer\""),
        ("do $$ begin truncate bookings; end $$", "relation \"bookings\" does not exist"),
        ("reset all", "prevent the transaction from committing"),
    ];
    for (statement, reason) in table {
        assert_stopped(&server, &run(&server, &[statement]), reason);
    }
    database.psql("create role shop login; grant create on schema public to shop").unwrap();
    let url = database.url().replace("postgres://handfast@", "postgres://shop@");
    database.psql("grant all on handfast_outcome, handfast_resource, handfast_coordinator to shop").unwrap();
    server.run(&["resource", "add", "ledger", "--postgres", &url]).done();
    let refused = run(&server, &["insert into booking values (:id)"]);
    assert_stopped(&server, &refused, "permission denied for table booking");
}

#[test]
fn p22_a_statement_that_no_message_passes_at_sqlite_stops_the_trigger() {
    let (server, _ledger) = sqlite::with_ledger("2", &format!("{SCHEMA}; {SALE}"));
    for (statement, reason) in [
        ("insert into bookings values (:id)", "no such table: bookings"),
        ("insert into booking (number) values (:id)", "no column named number"),
        ("insert into sale (id) values (:id)", "NOT NULL constraint failed: sale.customer"),
        ("vacuum", "cannot run inside a transaction"),
        ("pragma journal_mode = delete", "from within a transaction"),
        ("insert booking values (:id)", "syntax error"),
    ] {
        assert_stopped(&server, &run(&server, &[statement]), reason);
    }
}

#[test]
fn p22_a_statement_that_mariadb_refuses_only_when_it_runs_stops_the_trigger() {
    let (server, database) = (with_queues("2"), MariadbServer::start(&[]).unwrap());
    database
        .sql("create table sale (id int, twice int as (2 * id)); create procedure fill(out a int) set a = 1")
        .unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    for (statement, reason) in [
        ("load data local infile 'rows' into table sale", "triggers do not support"),
        ("insert into sale values (:id, :id)", "generated column"),
        ("call fill(1)", "OUT or INOUT argument"),
        ("set @@time_zone = 'Nowhere'", "time zone"),
        ("drop temporary table sales", "Unknown table"),
    ] {
        assert_stopped(&server, &run(&server, &[statement]), reason);
    }
    let chosen = ["set @zone = if(:id = 1, 'Nowhere', '+01:00')", "set time_zone = @zone"];
    assert_first_dead_lettered(&server, &run(&server, &chosen), "time zone");
}

#[test]
fn p242_a_procedure_cannot_commit_at_mariadb_and_stores_its_rows_once_at_mysql() {
    let (server, database) = (with_queues("2"), MariadbServer::start(&[]).unwrap());
    database.sql("create table sale (id int); create procedure finish() commit").unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    let stopped = run(&server, &["insert into sale values (:id)", "call finish()"]);
    let is_mysql = std::env::var_os("HANDFAST_MYSQL").is_some();
    let (error, lost) = if is_mysql { ("has ended the transaction", 2) } else { ("must not end the transaction", 0) };
    assert!(stopped.refused(1).contains(error), "{}", stopped.stderr);
    for _ in 0..2 {
        server.run(&["trigger", "run", "trigger.toml", "--until-empty"]);
    }
    assert_eq!(database.sql("select id from sale group by id having count(*) > 1").unwrap(), "");
    assert_eq!(
        (database.sql("select id from sale").unwrap().is_empty(), dead_letters(&server).len()),
        (!is_mysql, lost)
    );
}

#[test]
fn p242_the_rollback_in_a_procedures_error_handler_counts_against_its_message() {
    let (server, database) = (with_queues("2"), MariadbServer::start(&[]).unwrap());
    let book = "create procedure book(n int) begin declare exit handler for sqlexception begin rollback; resignal; end; \
                insert into sale values (n); end";
    database.sql(&format!("create table sale (id int check (id > 1));\ndelimiter //\n{book}")).unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    assert_first_dead_lettered(&server, &run(&server, &["call book(:id)"]), "");
    assert_eq!(database.sql("select id from sale").unwrap(), "2");
}

#[test]
fn p22_a_statement_that_is_never_prepared_stops_only_a_trigger_with_two_phases() {
    let [(marker, _one), (two_phase, _other)] = MODES.map(|mode| with_ledger(mode, SCHEMA));
    for statement in ["notify booking", "select pg_notify('booking', :id::text)", "create temp table a (b int)"] {
        assert_stopped(&two_phase, &run(&two_phase, &[statement]), "without --two-phase");
        assert_eq!((run(&marker, &[statement]).code, dead_letters(&marker).len()), (Some(0), 0), "{statement}");
    }
}

/// The errors look like statement errors, but the second message succeeds.
#[test]
fn p22_an_error_caused_by_message_data_is_not_a_statement_error() {
    let generated = "create table made (id int, other int not null generated always as (nullif(id, 1)) stored)";
    let schema = format!(
        "{SALE}; {generated}; create table part2 (id int); create table filled (like sale);
         create function fill() returns trigger language plpgsql as $$ begin
             new.customer = nullif(new.id, 1); return new; end $$;
         create trigger fill before insert on filled for each row execute function fill()"
    );
    let (server, _database) = with_ledger(&[], &schema);
    let table: [(&[&str], &str); 5] = [
        (
            &[
                "select set_config('shop.part', :id::text, true)",
                "do $$ begin perform ('part' || current_setting('shop.part'))::regclass; end $$",
            ],
            "42P01",
        ),
        (&["insert into sale values (:id, nullif(:id, 1))"], "23502"),
        (&["insert into made (id) values (:id)"], "23502"),
        (&["insert into filled (id) values (:id)"], "23502"),
        (
            &[
                "select set_config('shop.part', :id::text, true)",
                "do $$ begin execute 'delete from part' || current_setting('shop.part'); end $$",
            ],
            "42P01",
        ),
    ];
    for (statements, error) in table {
        assert_first_dead_lettered(&server, &run(&server, statements), error);
        server.run(&["queue", "purge", "dead-letter", "--discard"]).ok();
    }
    let (server, _ledger) = sqlite::with_ledger("2", generated);
    assert_first_dead_lettered(&server, &run(&server, &["insert into made (id) values (:id)"]), "NOT NULL");
}
