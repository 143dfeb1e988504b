//! Tests the query that commits several transactions of a chain.

use std::sync::Arc;
use std::time::Duration;

use handfast_db::conformance::Client;
use handfast_db::sql::{Dialect, Statement};
use handfast_db::{Bound, Database, DatabaseBranch, Decision, Time, Value};
use handfast_db_mysql::Mysql;
use handfast_protocol::{Outcome, ResourceRequest};
use tokio::time::Instant;

use crate::batches::pipelined;
use crate::client::{World, finish, id};
use crate::world::secrets;

const STATEMENTS: [&str; 2] =
    ["insert into line (day, seen) values (:day, last_insert_id())", "select sleep(if(:day = '2000-01-01', 600, 0))"];
const GOOD: &str = "2026-05-04";
const SLOW: &str = "2000-01-01";
const LONG: Duration = Duration::from_secs(60);

/// Offers a transaction for each day, numbered from `first`. Returns a letter for each that was taken: committed, rolled
/// back or uncertain.
async fn commit(world: &World, first: u64, days: &[&str], within: Duration) -> String {
    let statements = STATEMENTS.map(|text| Statement::parse(Dialect::Mysql, text).unwrap());
    let bind = |day: &str| -> Vec<Bound<'_>> {
        statements.iter().map(|statement| Bound { statement, values: vec![Value::string(day)] }).collect()
    };
    for _ in 0..20 {
        let transactions = (first..).zip(days).map(|(sequence, day)| (id(sequence), bind(day))).collect();
        if let Some(taken) = Arc::clone(&world.pool).pipeline(&world.resource, transactions, Instant::now() + within) {
            let letter = |decision: &Decision| match decision {
                Decision::Committed => 'C',
                Decision::RolledBack(_) => 'R',
                Decision::Uncertain { .. } | Decision::Fenced => '?',
            };
            return taken.decisions.await.iter().map(letter).collect();
        }
        // A transaction that runs alone looks up the types and prepares the names.
        let mut branch = world.join().await;
        branch.run(&bind(GOOD), Time { until: Instant::now() + LONG, is_careful: false }).await.unwrap();
        branch.exec_drop("delete from line where at = last_insert_id()", ()).await.unwrap();
        assert!(matches!(finish(branch, 1_000).await.commit().await, Decision::Committed));
        world.client.run(&format!("DELETE FROM handfast_outcome WHERE gtrid = X'{}'", id(1_000).to_gtrid())).await;
    }
    String::new()
}

#[tokio::test]
async fn c4_a_transaction_runs_only_after_its_predecessor_has_committed() {
    let world = World::new(&[]).await;
    if pipelined(&mut *world.join().await).await.is_none() {
        return;
    }
    world.client.run("CREATE TABLE line (at serial, day date CHECK (day < '3000-01-01'), seen int)").await;
    let driver = Mysql.driver(&world.resource, &secrets(), 1);

    assert_eq!(commit(&world, 10, &[GOOD; 3], LONG).await, "CCC");
    assert_eq!(commit(&world, 10, &[GOOD; 3], LONG).await, "???", "as if a proxy had sent the query again");
    assert_eq!(commit(&world, 20, &[GOOD, "3000-01-01", GOOD], LONG).await, "CRR");
    driver.call(ResourceRequest::Fence { id: id(31) }).await.unwrap();
    assert_eq!(commit(&world, 30, &[GOOD; 3], LONG).await, "C?R");
    assert_eq!(commit(&world, 40, &[GOOD, GOOD, "2026-05-04T10:00:00Z"], LONG).await, "CC", "P149");
    assert_eq!(commit(&world, 50, &[SLOW, GOOD], Duration::from_millis(200)).await, "??");
    // This waits until the slow statement has been killed.
    world.client.run("SELECT * FROM line FOR UPDATE").await;

    let rows = world.client.rows().await.into_iter();
    let committed = rows.filter(|(_, outcome)| *outcome == Outcome::Committed).map(|(id, _)| id.sequence);
    assert_eq!(committed.collect::<Vec<_>>(), [10, 11, 12, 20, 30, 40, 41]);
    assert_eq!(world.client.server.lock().await.sql("SELECT count(*), max(seen) FROM line").unwrap(), "7\t0");
}

#[tokio::test]
async fn a_semi_synchronous_server_gets_no_query_that_may_be_cancelled() {
    let settings = ["--loose-rpl-semi-sync-master-enabled=1", "--loose-rpl-semi-sync-master-wait-no-slave=0"];
    let world = World::new(&settings).await;
    world.client.run("CREATE TABLE line (at serial, day date, seen int)").await;
    assert_eq!(commit(&world, 10, &[GOOD; 3], LONG).await, "");
}
