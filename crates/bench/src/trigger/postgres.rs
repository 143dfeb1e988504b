//! A worker of a baseline at PostgreSQL. Its statements are prepared and pipelined as a trigger's are, so a transaction
//! takes one round trip with one `Sync`, and one more to dequeue.

use futures_util::future::try_join_all;
use handfast_db_postgres::PipelineClient;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Error, Statement};

use super::baseline::{Baseline, Shared};
use super::tables::{SOURCE, TARGET};
use super::workload::Order;
use crate::error::BenchError;

pub async fn work(shared: &Shared) -> Result<(), BenchError> {
    let connection = PipelineClient::connect(&shared.tables.location.address).await?;
    let client = connection.client();
    let statements = shared.tables.statements(&shared.workload, ["$3", "$1", "$2::text::numeric"]);
    let statements = try_join_all(statements.iter().map(|sql| client.prepare(sql))).await?;
    let take = format!(
        "delete from {SOURCE} where id = any(array( \
         select id from {SOURCE} order by id limit {} for update skip locked)) returning id, body",
        shared.workload.batch
    );
    let take = client.prepare(&take).await?;
    let send = client.prepare(&format!("insert into {TARGET} (body) select unnest($1::text[])")).await?;
    let (begin, commit) = (client.prepare("begin").await?, client.prepare("commit").await?);
    while !shared.meter.is_over() {
        let (mut rows, mut bodies) = (Vec::new(), Vec::new());
        let orders = match shared.baseline {
            Baseline::TableQueue => {
                let mut pipeline = connection.pipeline();
                pipeline.push(client.query(&begin, &[])).await;
                pipeline.push(client.query(&take, &[])).await;
                pipeline.finish(|taken| rows.extend(taken)).await?;
                rows.sort_by_key(|row| row.get::<_, i64>(0));
                bodies.extend(rows.iter().map(|row| row.get::<_, &str>(1)));
                shared.parsed(&bodies)?
            }
            Baseline::Rows => shared.generated(),
        };
        if orders.is_empty() {
            break;
        }
        let mut pipeline = connection.pipeline();
        if shared.baseline == Baseline::Rows {
            pipeline.push(client.execute(&begin, &[])).await;
        }
        for order in &orders {
            for statement in &statements {
                pipeline.push(execute(client, statement, order)).await;
            }
        }
        if shared.baseline == Baseline::TableQueue {
            pipeline.push(client.execute_raw(&send, [&bodies])).await;
        }
        pipeline.push(client.execute(&commit, &[])).await;
        pipeline.finish(drop).await?;
        shared.meter.add(orders.len() as u64);
    }
    Ok(())
}

/// Each statement takes as many of these parameters as it has.
async fn execute(client: &Client, statement: &Statement, order: &Order) -> Result<u64, Error> {
    let parameters: [&(dyn ToSql + Sync); 3] = [&order.customer, &order.amount.as_str(), &order.id];
    client.execute(statement, &parameters[..statement.params().len()]).await
}
