//! The rate at which a trigger empties an outbox table, and its memory, which must not grow with the backlog or with
//! the rows. `HANDFAST_OUTBOX_ROWS` replaces the backlog of 1,000,000.

use std::time::{Duration, Instant};

use super::MIB;
use crate::connectors::support::{Trigger, with_client};
use crate::connectors::table::{Kind, Shop, payload_of};
use crate::harness::memory_of;

const MEMORY_MAX: u64 = 100 * MIB;

/// The allocator is late to reuse large buffers of SQLite's thread. This is still less than the large rows together.
const LARGE_SQLITE_MEMORY_MAX: u64 = 160 * MIB;

#[test]
#[ignore = "takes minutes"]
fn nightly_a_table_empties_in_a_bounded_memory() {
    let rows = std::env::var("HANDFAST_OUTBOX_ROWS").map_or(1_000_000, |rows| rows.parse().unwrap());
    for kind in [Kind::Postgres, Kind::Mariadb, Kind::Sqlite] {
        let shop = Shop::start(kind, &[]);
        measure(&shop, kind, "small", rows, 100);
        measure(&shop, kind, "large", 200, 1 << 20);
    }
}

fn measure(shop: &Shop, kind: Kind, table: &str, rows: u64, size: usize) {
    let (id, text, payload) = match kind {
        Kind::Postgres => ("bigint", "text", format!("repeat('x', {size})")),
        Kind::Mariadb => ("bigint", "longtext", format!("repeat('x', {size})")),
        Kind::Sqlite => ("integer", "text", format!("hex(zeroblob({size} / 2))")),
    };
    let mut session = shop.session();
    session.run(&format!("create table {table} (id {id} primary key, payload {text})"));
    session.run(&format!("insert into {table} values (1, {payload})"));
    for filled in (0..).map(|power| 1_u64 << power).take_while(|filled| *filled < rows) {
        session.run(&format!(
            "insert into {table} select id + {filled}, payload from {table} where id + {filled} <= {rows}"
        ));
    }

    let began = Instant::now();
    let trigger = Trigger::start(&mut shop.trigger(&payload_of(table), ""));
    with_client(&shop.server, async |handfast| {
        while handfast.queue("orders").await.unwrap().messages < rows {
            assert!(!trigger.log().contains("error"), "{}", trigger.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    let (rate, peak) = (rows as f64 / began.elapsed().as_secs_f64(), memory_of(trigger.pid()).1);
    trigger.terminate();
    println!("{kind:?}: {rows} rows of {size} bytes, {rate:.0} a second, {} MiB at most", peak / MIB);
    assert_eq!(shop.rows_in(table), 0);
    assert!(peak < if matches!((kind, table), (Kind::Sqlite, "large")) { LARGE_SQLITE_MEMORY_MAX } else { MEMORY_MAX });
    shop.server.run(&["queue", "purge", "orders", "--discard"]).done();
}
