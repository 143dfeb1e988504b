//! A trigger's `[reply]`: how each database's values become JSON.

use serde_json::json;

use crate::harness::Server;
use crate::trigger::values::with_mariadb;
use crate::trigger::{dead_letters, postgres, sqlite};

/// Runs a trigger for one request, and returns its reply.
fn reply(server: &Server, statements: &[&str], rows: &str) -> String {
    let text = format!(
        "queue = 'orders'\n[database]\nresource = 'ledger'\nstatements = {}\n[reply]\nrows = '{rows}'",
        json!(statements)
    );
    std::fs::write(server.path("trigger.toml"), text).unwrap();
    server.run(&["send", "orders", r#"{"id": 1}"#, "--response-queue", "shipments"]).ok();
    server.run(&["trigger", "run", "trigger.toml", "--until-empty"]).done();
    server.run(&["receive", "shipments"]).text().trim_end().to_owned()
}

/// The table `item` has the ids 1 and 2.
fn assert_rows(server: &Server, first: &str) {
    assert_eq!(reply(server, &["select * from item where id = :id"], "first"), first, "{:?}", dead_letters(server));
    assert_eq!(reply(server, &["select id from item where id < :id"], "first"), "null");
    assert_eq!(reply(server, &["select id from item where id < :id"], "all"), "[]");
    assert_eq!(reply(server, &["select id from item order by id desc"], "first"), r#"{"id":2}"#);
    let statements = ["update item set id = id + 10 where id = :id", "select id from item order by id"];
    assert_eq!(reply(server, &statements, "all"), r#"[{"id":2},{"id":11}]"#);
    assert_eq!(reply(server, &["update item set id = :id where id = 11"], "first"), "null");
    assert_eq!(dead_letters(server), Vec::<[String; 4]>::new());
}

#[test]
fn postgres_replies_with_json_values() {
    let schema = r#"create type mood as enum ('calm');
        create table item (id int, price numeric(30, 2), large bigint, ratio float8, odd float4, sold bool, name text, tags jsonb, raw bytea,
            day date, at timestamp, mood mood, sizes int[], note text);
        insert into item values (1, 9.90, 9007199254740993, 0.1, 'NaN', true, 'a"é', '{"a": [1.50]}', '\x00ff', '2027-01-02',
            '2027-01-02 03:04:05.5', 'calm', '{1,2}', null);
        insert into item (id) values (2)"#;
    let first = concat!(
        r#"{"id":1,"price":9.90,"large":9007199254740993,"ratio":0.1,"odd":"NaN","sold":true,"name":"a\"é","#,
        r#""tags":{"a": [1.50]},"raw":"AP8=","day":"2027-01-02","at":"2027-01-02 03:04:05.5","mood":"calm","#,
        r#""sizes":"{1,2}","note":null}"#
    );
    for mode in [&[][..], &["--two-phase"]] {
        let (server, _database) = postgres::with_ledger(mode, schema);
        assert_rows(&server, first);
    }
}

#[test]
fn mariadb_replies_with_json_values() {
    let schema = r#"create table item (id int, price decimal(30, 2), large bigint unsigned, ratio double, name varchar(9), tags json,
            raw varbinary(9), day date, at datetime(1), note text) character set utf8mb4;
        insert into item values (1, 9.90, 18446744073709551615, 0.1, 'a"b', '{"a": [1.50]}', x'00ff', '2027-01-02', '2027-01-02 03:04:05.5', null);
        insert into item (id) values (2)"#;
    let first = concat!(
        r#"{"id":1,"price":9.90,"large":18446744073709551615,"ratio":0.1,"name":"a\"b","tags":{"a": [1.50]},"#,
        r#""raw":"AP8=","day":"2027-01-02","at":"2027-01-02 03:04:05.5","note":null}"#
    );
    // MySQL stores a JSON document in parsed form.
    let number = if std::env::var_os("HANDFAST_MYSQL").is_some() { "[1.5]" } else { "[1.50]" };
    let (server, _database) = with_mariadb(schema);
    assert_rows(&server, &first.replace("[1.50]", number));
}

#[test]
fn sqlite_replies_with_json_values_unless_they_are_too_large() {
    let schema = r#"create table item (id int, price real, large int, name text, tags json, raw blob, note text);
        insert into item values (1, 9.9, 9007199254740993, 'a"é', '{"a": [1.50]}', x'00ff', null);
        insert into item (id) values (2)"#;
    let (server, ledger) = sqlite::with_ledger("1", schema);
    assert_rows(
        &server,
        r#"{"id":1,"price":9.9,"large":9007199254740993,"name":"a\"é","tags":{"a": [1.50]},"raw":"AP8=","note":null}"#,
    );

    assert_eq!(reply(&server, &["insert into item (id) values (3)", "select zeroblob(4000000) as large"], "first"), "");
    let [[_, reason, attempts, _]] = &dead_letters(&server)[..] else { panic!("{:?}", dead_letters(&server)) };
    assert_eq!([reason, attempts], ["MaxAttempts", "1"]);
    assert_eq!(sqlite::rows(&ledger, "select id from item where id = 3"), Vec::<Vec<String>>::new());
}
