//! Names, types of keys and bodies, and whole rows.

use super::{Kind, Shop, payload_of};
use crate::connectors::support::{drain, receive_all};

/// Each case has the types of the key and the body, two rows in descending order, and the bodies of their messages.
type Case<'a> = (&'a str, &'a str, &'a str, [&'a [u8]; 2]);

fn assert_cases(shop: &Shop, cases: &[Case<'_>]) {
    for (number, (key, body, rows, expected)) in cases.iter().enumerate() {
        let table = format!("case_{number}");
        shop.sql(&format!("create table {table} (id {key}, payload {body}); insert into {table} values {rows}"));
        assert_eq!(shop.bodies(&(payload_of(&table) + "\norder = 'id'")), expected, "{key}, {body}");
        assert_eq!(shop.rows_in(&table), 0);
    }
}

#[track_caller]
fn assert_row(shop: &Shop, keys: &str, expected: &str) {
    assert_eq!(String::from_utf8(shop.bodies(keys).concat()).unwrap(), expected);
}

const UUIDS: &str =
    "('f0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '[2]'), ('10eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '[1.50]')";

#[test]
fn values_of_postgres_arrive_unchanged() {
    let shop = Shop::start(Kind::Postgres, &[]);
    shop.sql("create domain bytes as bytea");
    let cases: [Case<'_>; _] = [
        ("bigint primary key", "text", "(9007199254740993, null), (999, 'é')", ["é".as_bytes(), b""]),
        ("uuid primary key", "jsonb", UUIDS, [b"[1.50]", b"[2]"]),
        ("text unique", "json", r"('b''); --\', '{ }'), ('a', '1')", [b"1", b"{ }"]),
        ("bytea primary key", "bytes", r"('\xff', '\x00ff'), ('\x00', '')", [b"", b"\0\xff"]),
        (
            "timestamptz primary key",
            "numeric",
            "('infinity', 2), ('2027-01-02 03:04:05.678901', 1.50)",
            [b"1.50", b"2"],
        ),
    ];
    assert_cases(&shop, &cases);
    shop.sql(
        r#"create schema "Sales"; create table "Sales"."Out""Box" ("Order" bigint primary key, price numeric, day date,
            tags jsonb, raw bytea, paid bool, note text);
        insert into "Sales"."Out""Box" values (9007199254740993, 0.10000000000000000000010, '2027-01-02', '{"a": 1.50}',
            '\x00ff', true, null)"#,
    );
    let row = concat!(
        r#"{"Order":9007199254740993,"price":0.10000000000000000000010,"day":"2027-01-02","tags":{"a": 1.50},"#,
        r#""raw":"AP8=","paid":true,"note":null}"#
    );
    assert_row(&shop, "table = 'Sales.\"Out\"\"Box\"'\nkey = 'Order'", row);
}

#[test]
fn values_of_mariadb_arrive_unchanged() {
    let shop = Shop::start(Kind::Mariadb, &[]);
    let latin = "text character set latin1";
    let cases: [Case<'_>; _] = [
        ("bigint unsigned primary key", latin, "(18446744073709551615, null), (999, 'é')", ["é".as_bytes(), b""]),
        ("char(36) character set ascii primary key", "json", &UUIDS.replace("1.50", "1"), [b"[1]", b"[2]"]),
        ("varchar(20) character set latin1 unique", "int", r"('é''); --\\@', 2), ('a', 1)", [b"1", b"2"]),
        ("binary(2) primary key", "blob", "(x'ff00', x'00ff'), (x'0000', '')", [b"", b"\0\xff"]),
        (
            "datetime(6) primary key",
            "decimal(9, 2)",
            "('2028-01-01', 2), ('2027-01-02 03:04:05.6', 1.5)",
            [b"1.50", b"2.00"],
        ),
    ];
    assert_cases(&shop, &cases);
    shop.sql(
        "create table `Out``Box` (`Order` bigint primary key, price decimal(30, 20), at datetime(1), raw blob,
            note text);
        insert into `Out``Box` values (9007199254740993, 0.1000000000000000001,
            '2027-01-02 03:04:05.5', x'00ff', null)",
    );
    let row = concat!(
        r#"{"Order":9007199254740993,"price":0.10000000000000000010,"at":"2027-01-02 03:04:05.5","raw":"AP8=","#,
        r#""note":null}"#
    );
    assert_row(&shop, "table = 'shop.Out`Box'\nkey = 'order'", row);
}

#[test]
fn values_of_sqlite_arrive_unchanged() {
    let shop = Shop::start(Kind::Sqlite, &[]);
    let cases: [Case<'_>; _] = [
        ("integer primary key", "text", "(9007199254740993, null), (999, cast(x'e9' as text))", [b"\xe9", b""]),
        ("text unique", "json", r"('b''); --\' || char(0), '{ }'), ('a', 1)", [b"1", b"{ }"]),
        ("blob primary key", "blob", "(x'ff00', x'00ff'), (x'00', '')", [b"", b"\0\xff"]),
    ];
    assert_cases(&shop, &cases);
    let insert = r#"insert into "Out Box" values (9007199254740993, 9.9, '{"a": 1.50}', x'00ff', 'ann')"#;
    shop.sql(r#"create table "Out Box" ("Order" integer primary key, price real, tags json, raw blob, customer text)"#);
    shop.sql(insert);
    let row = r#"{"Order":9007199254740993,"price":9.9,"tags":{"a": 1.50},"raw":"AP8=","customer":"ann"}"#;
    assert_row(&shop, "table = 'main.Out Box'\nkey = 'order'", row);

    shop.sql(insert);
    drain(shop.trigger("table = 'Out Box'\nkey = 'Order'", "key = ':customer'"));
    assert_eq!(receive_all(&shop.server, "orders")[0].order_key.as_deref(), Some("ann"));
}
