//! A worker of a baseline at MariaDB or MySQL. It sends the statements of a transaction as one text, so a transaction
//! takes one round trip, and one more to dequeue.

use super::baseline::{Baseline, Shared};
use super::tables::{SOURCE, TARGET};
use super::workload::Order;
use crate::error::BenchError;

pub async fn work(shared: &Shared) -> Result<(), BenchError> {
    let mut connection = shared.tables.connect().await?;
    // The default isolation level would also lock the gaps between the rows of a queue. Without safe updates, the
    // last rows of a queue would be deleted by a table scan, which deadlocks with other workers.
    connection
        .run("set session transaction isolation level read committed; set autocommit = 0, sql_safe_updates = 1")
        .await?;
    let take =
        format!("select id, body from {SOURCE} order by id limit {} for update skip locked", shared.workload.batch);
    while !shared.meter.is_over() {
        let mut statements = Vec::new();
        let orders = match shared.baseline {
            Baseline::TableQueue => {
                let rows = connection.rows(&take).await?;
                let column = |index: usize| rows.iter().filter_map(move |row| row.get(index)?.as_deref());
                let (ids, bodies): (Vec<&str>, Vec<&str>) = (column(0).collect(), column(1).collect());
                statements.push(format!("delete from {SOURCE} where id in ({})", ids.join(",")));
                statements.push(format!("insert into {TARGET} (body) values ('{}')", bodies.join("'),('")));
                shared.parsed(&bodies)?
            }
            Baseline::Rows => shared.generated(),
        };
        if orders.is_empty() {
            break;
        }
        for Order { id, customer, amount } in &orders {
            let values = [&id.to_string(), &format!("'{customer}'"), amount.as_str()];
            statements.extend(shared.tables.statements(&shared.workload, values));
        }
        statements.push("commit".to_owned());
        connection.run(&statements.join(";")).await?;
        shared.meter.add(orders.len() as u64);
    }
    Ok(connection.run("rollback").await?)
}
