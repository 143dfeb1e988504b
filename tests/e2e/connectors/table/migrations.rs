//! Triggers and outboxes that run while their tables change, or lack a partition.

use serde_json::json;

use super::{Kind, Shop, payload_of};
use crate::connectors::support::{Trigger, dead_letters, length};
use crate::harness::until;
use crate::http::request;

impl Shop {
    fn until_booked(&self, trigger: &mut Trigger) {
        trigger.until("the queue is empty", || length(&self.server, "orders") == 0);
    }
}

/// The column `day` of `booking` is a date, and `retype` makes it a time.
fn assert_statements_outlast_migrations(shop: &Shop, retype: &str) {
    let order = |id: u32| format!(r#"{{"id": {id}, "day": "2026-03-05T14:30:00"}}"#);
    shop.server.run_line("queue set orders --max-attempts 1").done();
    let mut trigger = Trigger::start(&mut shop.booking("insert into booking values (:id, :day)"));
    shop.send((0..5).map(order));
    shop.until_booked(&mut trigger);
    shop.sql(retype);
    shop.send((5..10).map(order));
    shop.until_booked(&mut trigger);
    shop.sql("alter table booking rename to away");
    shop.send((10..15).map(order));
    trigger.until_logged("refuses this statement for every message");
    shop.sql("alter table away rename to booking");
    shop.until_booked(&mut trigger);
    trigger.terminate();
    assert_eq!(shop.column("select day from booking where id >= 5"), ["2026-03-05 14:30:00"; 10]);
    assert_eq!(dead_letters(&shop.server), []);
}

/// `parts` has no partition for an id of 100 or more, and `add` creates one for those below 200.
fn assert_backlog_waits_for_partition(shop: &Shop, (workers, dead): (&str, usize), add: &str) {
    let order = |id: u32| format!(r#"{{"id": {id}}}"#);
    shop.send((100..110).map(order));
    let mut trigger = Trigger::start(shop.booking("insert into parts values (:id)").args(["--workers", workers]));
    trigger.until_logged("orders is stalled");
    // If one message were tried twice, the alert would come before the circuit breaker has tripped.
    assert!(!trigger.log().contains("failing for 4 of"), "{}", trigger.log());
    shop.sql(add);
    shop.until_booked(&mut trigger);
    assert_eq!((shop.rows_in("parts"), length(&shop.server, "dead-letter")), (10 - dead, dead));
    shop.send([110].map(order));
    shop.until_booked(&mut trigger);
    shop.send([999, 111].map(order));
    shop.until_booked(&mut trigger);
    trigger.terminate();
    assert_eq!(shop.server.bodies("dead-letter")[dead..], [order(999)]);
}

/// The enum of `states` lacks the label `paid`, which `add` adds.
fn assert_backlog_waits_for_label(shop: &Shop, add: &str) {
    shop.server.run_line("queue purge dead-letter --discard").done();
    let mut trigger = Trigger::start(shop.booking("insert into states values (:id, :state)").args(["--workers", "2"]));
    // Without a success, an earlier trigger's failure would bring the alert before the circuit breaker has tripped.
    shop.send([r#"{"id": 10, "state": "new"}"#.to_owned()]);
    shop.until_booked(&mut trigger);
    shop.send((0..10).map(|id| format!(r#"{{"id": "{id}x", "state": "new"}}"#)));
    shop.until_booked(&mut trigger);
    assert_eq!(length(&shop.server, "dead-letter"), 10, "malformed numbers do not wait");
    shop.send((0..10).map(|id| format!(r#"{{"id": {id}, "state": "paid"}}"#)));
    trigger.until_logged("orders is stalled");
    shop.sql(add);
    shop.until_booked(&mut trigger);
    assert_eq!(shop.rows_in("states"), 11, "{}", trigger.log());
    trigger.terminate();
}

const OUTBOX: &str = "create table outbox (id int, day int, amount decimal(9, 2), payload text, primary key (id, day))
    partition by range (day)";

fn assert_partitioned_outbox_outlasts_migrations(shop: &Shop) {
    shop.stops("table = 'outbox'\nkey = 'day'", "day may have the same value in several rows");
    let keys = payload_of("outbox") + "\nheaders = ['amount']";
    shop.sql("insert into outbox values (1, 1, 250, 'large')");
    let mut trigger = Trigger::start(&mut shop.trigger(&keys, ""));
    trigger.until("the row arrives", || length(&shop.server, "orders") == 1);
    shop.sql("alter table outbox rename to away; insert into away values (2, 1, 20, 'small')");
    trigger.until_logged("has no table outbox");
    shop.sql("alter table away rename to outbox");
    trigger.until("the next row arrives", || length(&shop.server, "orders") == 2);
    trigger.terminate();
    for (selector, body) in [("amount > 100", "large"), ("amount = '20.00'", "small")] {
        assert_eq!(shop.server.run(&["receive", "orders", "--selector", selector]).done().trim(), body);
    }
    assert!(shop.server.run(&["peek", "orders", "--selector", "label = 'a'"]).stderr.contains("JMSType"));
}

#[test]
fn p149_p150_triggers_outlast_migrations_of_postgres() {
    let shop = Shop::start(Kind::Postgres, &[]);
    shop.sql(&format!(
        "{OUTBOX}; create table rest partition of outbox default; create table parts (id int) partition by range (id);
         create table booking (id int, day date)"
    ));
    let retype = "alter table booking alter day type timestamp";
    assert_statements_outlast_migrations(&shop, retype);
    let add = "create table more partition of parts for values from (100) to (200)";
    assert_backlog_waits_for_partition(&shop, ("2", 0), add);
    shop.sql("create type state as enum ('new'); create table states (id int, state state)");
    assert_backlog_waits_for_label(&shop, "alter type state add value 'paid'");
    assert_partitioned_outbox_outlasts_migrations(&shop);

    shop.sql(
        "create table calls (who int); create procedure book(id int) language plpgsql as $$ begin
         create temp table scratch (a int); insert into calls values (pg_backend_pid()); set search_path = ''; end $$",
    );
    shop.assert_calls_share_a_clean_session();
    shop.assert_parts_are_stored("jsonb", "bytea", "doc ->> 'a'", "encode(raw, 'hex')");
}

#[test]
fn p149_p150_triggers_outlast_migrations_of_mariadb() {
    let shop = Shop::start(Kind::Mariadb, &[]);
    let first = "(partition p1 values less than (100))";
    shop.sql(&format!(
        "{OUTBOX} {first}; create table parts (id int) partition by range (id) {first};
         create table booking (id int, day date)"
    ));
    let retype = "alter table booking modify day datetime";
    assert_statements_outlast_migrations(&shop, retype);
    let add = "alter table parts add partition (partition p2 values less than (200))";
    assert_backlog_waits_for_partition(&shop, ("1", 4), add);
    shop.sql("create table states (id int, state enum('new'))");
    assert_backlog_waits_for_label(&shop, "alter table states modify state enum('new', 'paid')");
    assert_partitioned_outbox_outlasts_migrations(&shop);

    shop.sql(
        "create table calls (who int); create procedure book(id int) begin
         create temporary table scratch (a int); insert into calls values (connection_id()); end",
    );
    shop.assert_calls_share_a_clean_session();
    shop.assert_parts_are_stored("json", "blob", "json_value(doc, '$.a')", "lower(hex(raw))");
}

#[test]
fn p151_truncated_data_is_a_fault_of_the_schema_only_in_an_enum_or_a_set() {
    let shop = Shop::start(Kind::Mariadb, &[]);
    shop.sql("create table items (price decimal(9, 2), State enum('new'), tags set('red'))");
    let blame_at = |column: &str| {
        let begun = request(&shop.server, "POST /v1/transactions", "");
        let rollback = format!("DELETE /v1/transactions/{}", begun.header("handfast-transaction").unwrap());
        let message = format!("Data truncated for column '{column}' at row 1");
        let body = json!({"causes": [{"database": "mysql", "resource": "shop", "number": "1265", "message": message}]});
        request(&shop.server, &rollback, &body.to_string()).json()["blame"].clone()
    };
    until("the server has read the columns", || blame_at("price") == "message" && blame_at("State") == "outage");
    assert_eq!(blame_at("tags"), "outage");

    shop.sql("create procedure book(p text, s text) insert into items (price, state) values (p, s)");
    shop.server.run_line("queue set orders --max-attempts 1").done();
    let mut trigger = Trigger::start(&mut shop.booking("call book(:price, :state)"));
    shop.send((0..6).map(|id| format!(r#"{{"price": "{id},50", "state": "new"}}"#)));
    shop.until_booked(&mut trigger);
    assert_eq!(length(&shop.server, "dead-letter"), 6);
    shop.send((0..6).map(|id| format!(r#"{{"price": "{id}.50", "state": "paid"}}"#)));
    trigger.until_logged("orders is stalled");
    trigger.terminate();
}
