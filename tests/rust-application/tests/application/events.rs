//! Runs sqlx against the table of events in the guide to frameworks, and judges by rows and messages.

use std::pin::Pin;
use std::time::Duration;

use handfast_admin::prelude::*;
use handfast_admin::{ConnectionFilter, TransactionFilter};
use handfast_client::worker::HandlerError;
use handfast_client::{CommitOutcome, Fate, Handfast, Message, PeekOptions, Transaction};
use handfast_temp_postgres::{Options, PostgresServer};
use sqlx::postgres::PgQueryResult;
use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection, PgPool};
use tokio::time::{sleep, timeout};

use self::Step::*;
use crate::server::Server;
use crate::within::{open_shop, send_within};

#[derive(Debug)]
enum Step {
    /// Takes the steps in a transaction of sqlx, and commits it.
    Commit(&'static [Step]),
    /// Takes the steps in a transaction of sqlx, or in a savepoint if one is open, and rolls it back.
    Undo(&'static [Step]),
    Within(&'static [Step]),
    /// Like `Within`, but ignores the error.
    TryWithin(&'static [Step]),
    WithinOnPool,
    WithinWithoutSql,
    /// Inserts a row and sends a shipment.
    Book,
    Fail,
    SendOnClient,
    Sql(&'static str),
    Disconnect,
    Restart,
}

const WORK: &[Step] = &[Within(&[Book])];
const INSERT: Step = Sql("insert into booking values ('other')");
const GUARD: Option<&str> = Some("commit before Handfast has prepared");
const ABSENT: Option<&str> = Some("has no marker row");
const ROLLED_BACK: Option<&str> = Some("rolled back");
/// Any error, because its text depends on when the client notices the lost connection.
const LOST: Option<&str> = Some("");
const DONE: &str = "rows: lamp, shipments: lamp";
const RETURNED: &str = "orders: lamp";

/// The steps between the receive and Handfast's commit, a part of the error, and what is stored.
const EVENTS: &[(&[Step], Option<&str>, &str)] = &[
    (&[Commit(&[Within(&[Book, Disconnect])])], LOST, RETURNED),
    (&[Commit(&[Within(&[Book]), Disconnect])], None, DONE),
    (&[Undo(&[Within(&[Book]), Disconnect])], ROLLED_BACK, RETURNED),
    (&[Commit(&[Within(&[Book, Restart])])], LOST, RETURNED),
    (&[Commit(&[Within(&[Book]), Restart])], None, DONE),
    (&[Undo(&[Within(&[Book]), Restart])], ROLLED_BACK, RETURNED),
    (&[Commit(&[WithinOnPool])], GUARD, RETURNED),
    (&[Commit(&[Within(&[Book, Sql("commit")])])], GUARD, RETURNED),
    (&[Commit(&[Within(&[Book, Fail])])], Some("sold out"), RETURNED),
    (&[Commit(&[TryWithin(&[Book, Fail])])], GUARD, RETURNED),
    (&[Commit(&[Within(&[Book, Sql("rollback"), INSERT])])], ABSENT, "rows: other, dead-letter: lamp"),
    (&[Commit(&[WithinWithoutSql])], ABSENT, "dead-letter: lamp"),
    (&[Undo(&[SendOnClient]), Commit(&[SendOnClient])], None, "shipments: client"),
    (&[Undo(WORK), Commit(WORK)], Some("within was called twice"), RETURNED),
    (&[Commit(&[INSERT, Undo(WORK)])], ROLLED_BACK, "rows: other, orders: lamp"),
    (&[Commit(&[Within(&[INSERT, Undo(&[Book, SendOnClient])])])], None, "rows: other"),
];

const QUEUES: [&str; 3] = ["orders", "shipments", "dead-letter"];

type Fallible<T = ()> = Result<T, HandlerError>;

fn execute<'a>(
    db: &'a mut PgConnection,
    sql: &'a str,
) -> Pin<Box<dyn Future<Output = sqlx::Result<PgQueryResult>> + Send + 'a>> {
    db.execute(AssertSqlSafe(sql))
}

struct Shop {
    server: Server,
    handfast: Handfast,
    pool: PgPool,
}

impl Shop {
    async fn handle(&mut self, steps: &[Step]) -> Fallible {
        let mut tx = self.handfast.begin().await.unwrap();
        tx.receive("orders").await.unwrap();
        let mut db = self.pool.acquire().await.unwrap();
        self.take(steps, &mut tx, &mut db).await?;
        Ok(tx.commit().await.into_result()?)
    }

    async fn take(&mut self, steps: &[Step], tx: &mut Transaction, db: &mut PgConnection) -> Fallible {
        for step in steps {
            match step {
                Commit(steps) | Undo(steps) => {
                    let mut db = db.begin().await?;
                    Box::pin(self.take(steps, tx, &mut db)).await?;
                    if matches!(step, Commit(_)) { db.commit().await? } else { db.rollback().await? }
                }
                // The steps need both transactions at once, so they call the parts of `within` and of its `db`.
                Within(steps) => {
                    tx.open_within("shop", &mut *db, execute).await?;
                    tx.write_within_rows(&mut *db, execute).await?;
                    Box::pin(self.take(steps, tx, db)).await?;
                    tx.prepare(&mut *db, execute).await?;
                }
                TryWithin(steps) => _ = Box::pin(self.take(&[Within(steps)], tx, db)).await,
                WithinOnPool => {
                    tx.within("shop", &mut self.pool, |pool, sql| pool.execute(AssertSqlSafe(sql)), async |_| Ok(()))
                        .await?
                }
                WithinWithoutSql => {
                    tx.within("shop", db, |_, _| Box::pin(async { std::io::Result::Ok(()) }), async |_| Ok(())).await?
                }
                Book => {
                    sqlx::query("insert into booking (body) values ($1)").bind("lamp").execute(&mut *db).await?;
                    tx.send("shipments", Message::text("lamp")).await?;
                    tx.write_within_rows(&mut *db, execute).await?;
                }
                Fail => return Err("sold out".into()),
                SendOnClient => send_within(&self.handfast, db, "client").await?,
                Sql(sql) => _ = db.execute(*sql).await?,
                Disconnect => self.disconnect().await.unwrap(),
                Restart => self.server.restart(),
            }
        }
        Ok(())
    }

    async fn disconnect(&self) -> Fallible {
        let operator = Handfast::connect(&self.server.plain_url).await?;
        let mut connections = operator.connections(ConnectionFilter::default()).await?.connections;
        connections.retain(|connection| !connection.is_current);
        assert!(!connections.is_empty());
        for connection in connections {
            operator.close_connection(&connection.id).await?;
        }
        Ok(())
    }

    /// Waits for all transactions to end, and then removes and lists the rows and messages.
    async fn take_stored(&self) -> Fallible<String> {
        let (handfast, pause) = (&self.handfast, Duration::from_millis(20));
        let any = || TransactionFilter { limit: 1, ..TransactionFilter::default() };
        while !handfast.transactions(any()).await.is_ok_and(|open| open.is_empty()) {
            sleep(pause).await;
        }
        let rows = sqlx::query_scalar("delete from booking returning 'rows: ' || body");
        let mut stored: Vec<String> = rows.fetch_all(&self.pool).await?;
        for queue in QUEUES {
            // A peek omits a message while its failure is counted.
            let messages = loop {
                let messages = handfast.peek(queue, PeekOptions::new().limit(10).body_bytes(100)).await?;
                if messages.len() as u64 == handfast.queue(queue).await?.messages {
                    break messages;
                }
                sleep(pause).await;
            };
            stored.extend(messages.iter().map(|peeked| format!("{queue}: {}", peeked.message.text().unwrap())));
            handfast.purge_queue(queue, Fate::Discard, None).await?;
        }
        Ok(stored.join(", "))
    }
}

#[tokio::test]
async fn each_event_has_the_result_of_the_guide() {
    let (server, postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    postgres.psql("create table booking (body text)").unwrap();
    let handfast = open_shop(&server, &postgres).await;
    let mut shop = Shop { server, handfast, pool: PgPool::connect(&postgres.url()).await.unwrap() };
    for &(steps, error, stored) in EVENTS {
        shop.handfast.send("orders", Message::text("lamp")).await.unwrap();
        let result = shop.handle(steps).await.map_err(|error| error.to_string());
        println!("{steps:?}: {result:?}");
        assert_eq!(timeout(Duration::from_secs(30), shop.take_stored()).await.unwrap().unwrap(), stored);
        match error {
            Some(part) => assert!(result.unwrap_err().contains(part)),
            None => result.unwrap(),
        }
    }

    // The outcome is unknown while the database's transaction is open.
    shop.handfast.send("orders", Message::text("lamp")).await.unwrap();
    let (mut tx, mut db) = (shop.handfast.begin().await.unwrap(), shop.pool.begin().await.unwrap());
    tx.receive("orders").await.unwrap();
    shop.take(WORK, &mut tx, &mut db).await.unwrap();
    assert!(matches!(tx.commit().await, CommitOutcome::Unknown(_)));
    db.commit().await.unwrap();
    assert_eq!(timeout(Duration::from_secs(30), shop.take_stored()).await.unwrap().unwrap(), DONE);
}
