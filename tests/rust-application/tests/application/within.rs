//! A transaction of sqlx with `within`, without a worker.

use std::error::Error;
use std::time::Duration;

use handfast_client::worker::{Handler, HandlerResult, Worker};
use handfast_client::{
    Handfast, Message, NewResource, QueueSettings, Received, ResourceKind, Transaction, WithinError, WithinScope,
};
use handfast_temp_postgres::{Options, PostgresServer};
use sqlx::{Executor, PgConnection, PgPool};

use crate::server::Server;

async fn book(handfast: Handfast, pool: PgPool) -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut tx = handfast.begin().await?;
    let order: String = tx.receive("orders").await?.json()?;
    let mut db = pool.begin().await?;
    tx.within(
        "shop",
        &mut *db,
        |db, sql| db.execute(sqlx::AssertSqlSafe(sql)),
        async |tx| {
            sqlx::query("insert into booking (body) values ($1)").bind(&order).execute(tx.db().await?).await?;
            Ok(tx.send("shipments", Message::text(&order)).await?)
        },
    )
    .await?;
    db.commit().await?;
    tx.commit().await.into_result()?;
    Ok(())
}

pub async fn send_within(handfast: &Handfast, db: &mut PgConnection, text: &str) -> Result<(), WithinError> {
    let send = async |tx: &mut WithinScope<'_, _>| Ok(tx.send("shipments", Message::text(text)).await.map(drop)?);
    handfast.within("shop", db, |db, sql| db.execute(sqlx::AssertSqlSafe(sql)), send).await
}

/// Registers the database, and creates the guide's queues.
pub async fn open_shop(server: &Server, postgres: &PostgresServer) -> Handfast {
    let handfast = Handfast::connect(&server.plain_url).await.unwrap();
    handfast.add_resource(NewResource::new("shop", ResourceKind::PostgresMarker, postgres.url())).await.unwrap();
    for queue in ["orders", "shipments"] {
        handfast.create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    handfast
}

#[tokio::test]
async fn messages_follow_the_transaction_of_sqlx() {
    let (server, postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    // The first commit fails after the prepare.
    postgres.psql("create table booking (body text unique deferrable initially deferred)").unwrap();
    postgres.psql("insert into booking values ('lamp')").unwrap();
    let handfast = open_shop(&server, &postgres).await;
    handfast.send("orders", Message::text("\"lamp\"")).await.unwrap();
    let pool = PgPool::connect(&postgres.url()).await.unwrap();

    let error = tokio::spawn(book(handfast.clone(), pool.clone())).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("duplicate key"), "{error}");
    postgres.psql("delete from booking").unwrap();
    tokio::spawn(book(handfast.clone(), pool)).await.unwrap().unwrap();

    assert_eq!(postgres.psql("select body from booking").unwrap().trim(), "lamp");
    assert!(handfast.receive("shipments", Duration::ZERO).await.unwrap().is_some());
    for queue in ["orders", "shipments"] {
        assert!(handfast.receive(queue, Duration::ZERO).await.unwrap().is_none(), "{queue}");
    }
}

#[tokio::test]
async fn a_handler_calls_the_clients_within_only_on_its_own_connection() {
    async fn ship(tx: &mut Transaction, _: &Received, (handfast, pool): &(Handfast, PgPool)) -> HandlerResult {
        let (own, mut other) = (tx.join("shop", pool).await?, pool.begin().await?);
        let beside = send_within(handfast, &mut other, "beside").await;
        assert!(beside.is_err_and(|error| error.to_string().contains("has not joined this connection")));
        Ok(send_within(handfast, own, "lamp").await?)
    }

    let (server, postgres) = (Server::start(), PostgresServer::start(Options::default()).unwrap());
    let (handfast, pool) = (open_shop(&server, &postgres).await, PgPool::connect(&postgres.url()).await.unwrap());
    handfast.send("orders", Message::text("lamp")).await.unwrap();
    let orders = Handler::from_fn_with_state("orders", (handfast.clone(), pool), ship);
    assert_eq!(Worker::new(&handfast).handler(orders).run_until_empty().await.unwrap().committed, 1);
    assert!(handfast.receive("shipments", Duration::from_secs(30)).await.unwrap().is_some());
}
