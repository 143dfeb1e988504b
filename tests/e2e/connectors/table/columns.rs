//! The order, the properties and the condition that come from other columns, and PostgreSQL's own types and policies.

use super::{Kind, Shop, payload_of};
use crate::connectors::support::{Trigger, drain, length, receive_all};

fn assert_columns_shape_the_messages(shop: &Shop) {
    let id = |first: char| format!("'{first}0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'");
    let [a, b, c, d] = ['a', 'b', 'c', 'd'].map(id);
    shop.sql(&format!(
        "create table event (id char(36) primary key, step int, customer int, kind text, payload text, sent int);
         insert into event values ({c}, 9, 7, 'new', 'one', 0), ({a}, 10, 7, null, 'two', 0), ({b}, 1, 7, '', 'old', 1)"
    ));
    let keyed = payload_of("event") + "\norder_key = 'customer'";
    shop.stops(&keyed, "outbox.toml:4: id has random values");
    for wrong in ["order = ['step', 'x']", "headers = ['x']", "where = 'x = 0'", "where = 'sent = :a'", "label = 'x'"] {
        shop.stops(&format!("{keyed}\n{wrong}"), "outbox.toml:7: ");
    }
    let keys =
        keyed + "\norder = 'step'\nlabel = 'kind'\nheaders = { type = 'kind' }\nwhere = 'sent = 0 or sent = 2 -- new'";
    drain(shop.trigger(&keys, ""));
    let [one, two] = &receive_all(&shop.server, "orders")[..] else { panic!("two rows meet the condition") };
    assert_eq!((one.text(), one.order_key.as_deref(), &*one.properties.label), (Ok("one"), Some("7"), "new"));
    assert_eq!(one.properties.extension, [("type".to_owned(), "new".into())]);
    assert_eq!((two.text(), &*two.properties.label, two.properties.extension.len()), (Ok("two"), "", 0));
    shop.sql(&format!("insert into event values ({d}, 11, null, '', 'keyless', 0)"));
    shop.stops(&keys, "its order key customer is NULL");
    assert_eq!(shop.column("select payload from event order by step"), ["old", "keyless"]);
}

#[test]
fn columns_of_sqlite_shape_the_messages() {
    let shop = Shop::start(Kind::Sqlite, &[]);
    assert_columns_shape_the_messages(&shop);
    shop.sql("insert into event (id, payload) values ('0', 'last')");
    assert_eq!(shop.bodies(&(payload_of("event") + "\norder = 'rowid'")).join(&b' '), b"old keyless last");
}

#[test]
fn columns_of_postgres_and_mariadb_shape_the_messages() {
    for kind in [Kind::Postgres, Kind::Mariadb] {
        assert_columns_shape_the_messages(&Shop::start(kind, &[]));
    }
}

#[test]
fn postgres_has_large_objects_altered_columns_and_hidden_rows() {
    let (shop, keys) = (Shop::start(Kind::Postgres, &[]), payload_of("outbox"));
    let insert = "insert into outbox values (1, lo_from_bytea(0, 'tea'), 23)";
    shop.sql(&format!("create table outbox (id int primary key, payload oid, type oid); {insert}"));
    assert_eq!(shop.bodies(&keys), [b"tea"]);
    shop.sql(insert);
    assert_eq!(shop.bodies("table = 'outbox'\nkey = 'id'"), [br#"{"id":1,"payload":"dGVh","type":23}"#]);
    shop.sql("insert into outbox values (1, 99999)");
    shop.stops(&keys, "99999");
    shop.sql(&format!("truncate outbox; alter table outbox alter payload type text; {insert}"));
    shop.stops(&keys, "payload has a number that is the OID of a large object");
    shop.stops("table = 'outbox'\nkey = 'id'", "payload has a number that is the OID of a large object");
    assert_eq!(shop.bodies(&format!("{keys}\nlarge_object = true")), [b"tea"]);

    shop.sql("insert into outbox values (1, 'one')");
    let mut trigger = Trigger::start(&mut shop.trigger(&keys, ""));
    trigger.until("the text arrives", || length(&shop.server, "orders") == 1);
    shop.sql("alter table outbox alter payload type bytea using payload::bytea; insert into outbox values (2, 'two')");
    trigger.until("the bytes arrive", || length(&shop.server, "orders") == 2);
    trigger.terminate();
    assert_eq!(shop.received(), [b"one", b"two"]);

    shop.sql("create user clerk; grant all on all tables in schema public to clerk");
    shop.sql("alter table outbox enable row level security");
    let (_, address) = shop.url.split_once('@').unwrap();
    shop.server.run(&["resource", "add", "shop", "--database", &format!("postgres://clerk@{address}")]).done();
    shop.stops(&keys, "outbox.toml:3: row-level security hides all rows");
    shop.sql("create policy own on outbox to clerk using (id > 5)");
    shop.stops(&keys, "outbox.toml:3: row-level security may hide rows");
}
