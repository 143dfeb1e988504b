//! A worker of a baseline at PostgreSQL. Its statements are prepared and pipelined, so a transaction takes one round
//! trip, and one more to dequeue.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, try_join_all};
use tokio_postgres::{Client, Error, Statement};

use super::baseline::{Baseline, Shared};
use super::tables::{SOURCE, TARGET};
use super::workload::Order;
use crate::baseline::connect;
use crate::error::BenchError;

type Request<'a> = BoxFuture<'a, Result<(), Error>>;

pub async fn work(shared: &Shared) -> Result<(), BenchError> {
    let client = connect(&shared.tables.location.address).await?;
    let statements = shared.tables.statements(&shared.workload, ["$3", "$1", "$2::text::numeric"]);
    let statements = try_join_all(statements.iter().map(|sql| client.prepare(sql))).await?;
    let take = format!(
        "delete from {SOURCE} where id = any(array( \
         select id from {SOURCE} order by id limit {} for update skip locked)) returning id, body",
        shared.workload.batch
    );
    let take = client.prepare(&take).await?;
    let send = client.prepare(&format!("insert into {TARGET} (body) select unnest($1::text[])")).await?;
    while !shared.meter.is_over() {
        let (mut rows, mut bodies) = (Vec::new(), Vec::new());
        let orders = match shared.baseline {
            Baseline::TableQueue => {
                let (begun, taken) = tokio::join!(biased; client.batch_execute("begin"), client.query(&take, &[]));
                rows.extend(begun.and(taken)?);
                rows.sort_by_key(|row| row.get::<_, i64>(0));
                bodies.extend(rows.iter().map(|row| row.get::<_, &str>(1)));
                shared.parsed(&bodies)?
            }
            Baseline::Rows => shared.generated(),
        };
        if orders.is_empty() {
            break;
        }
        let mut requests: Vec<Request<'_>> = Vec::new();
        if shared.baseline == Baseline::Rows {
            requests.push(client.batch_execute("begin").boxed());
        }
        for order in &orders {
            requests.extend(statements.iter().map(|statement| execute(&client, statement, order).boxed()));
        }
        if shared.baseline == Baseline::TableQueue {
            requests.push(async { client.execute(&send, &[&bodies]).await.map(drop) }.boxed());
        }
        requests.push(client.batch_execute("commit").boxed());
        pipeline(requests).await?;
        shared.meter.add(orders.len() as u64);
    }
    Ok(())
}

/// Each statement takes as many of these parameters as it has.
async fn execute(client: &Client, statement: &Statement, order: &Order) -> Result<(), Error> {
    let parameters = [&order.customer as _, &order.amount.as_str() as _, &order.id as _];
    client.execute(statement, &parameters[..statement.params().len()]).await.map(drop)
}

/// Sends all requests in order, and then waits for their responses. The driver sends a request when it is first polled.
async fn pipeline(requests: Vec<Request<'_>>) -> Result<(), Error> {
    let mut sent = Vec::with_capacity(requests.len());
    for mut request in requests {
        match (&mut request).now_or_never() {
            Some(result) => result?,
            None => sent.push(request),
        }
    }
    for request in sent {
        request.await?;
    }
    Ok(())
}
