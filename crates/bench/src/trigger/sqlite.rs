//! The worker of a baseline at SQLite. It calls the library directly, with prepared statements and with the durability
//! settings that the server requires of a resource.

use rusqlite::{Connection, ToSql, Transaction, TransactionBehavior};

use super::baseline::{Baseline, Shared};
use super::tables::{SOURCE, TARGET};
use crate::error::BenchError;

pub async fn work(shared: &Shared) -> Result<(), BenchError> {
    let mut connection = Connection::open(&shared.tables.location.address)?;
    connection.execute_batch("pragma journal_mode = wal; pragma synchronous = full")?;
    let statements = shared.tables.statements(&shared.workload, ["?3", "?1", "?2"]);
    while !shared.meter.is_over() {
        match commit_batch(&mut connection, &statements, shared)? {
            0 => break,
            count => shared.meter.add(count as u64),
        }
        // The batch blocks this thread, whose only other job is to notice a signal.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Returns the number of orders in the batch.
fn commit_batch(connection: &mut Connection, statements: &[String], shared: &Shared) -> Result<usize, BenchError> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let orders = match shared.baseline {
        Baseline::TableQueue => shared.parsed(&transfer(&transaction, shared.workload.batch)?)?,
        Baseline::Rows => shared.generated(),
    };
    let mut statements: Vec<_> =
        statements.iter().map(|sql| transaction.prepare_cached(sql)).collect::<Result<_, _>>()?;
    for order in &orders {
        let parameters: [&dyn ToSql; 3] = [&order.customer, &order.amount.as_str(), &order.id];
        for statement in &mut statements {
            let count = statement.parameter_count();
            statement.execute(&parameters[..count])?;
        }
    }
    drop(statements);
    transaction.commit()?;
    Ok(orders.len())
}

/// Moves the first messages from one table to the other, and returns their bodies.
fn transfer(transaction: &Transaction<'_>, batch: usize) -> Result<Vec<String>, rusqlite::Error> {
    let mut first = transaction.prepare_cached(&format!("select id, body from {SOURCE} order by id limit {batch}"))?;
    let rows = first.query_map([], |row| <(i64, String)>::try_from(row))?;
    let (ids, bodies): (Vec<i64>, Vec<String>) = rows.collect::<Result<_, _>>()?;
    let send = format!("insert into {TARGET} (body) select body from {SOURCE} where id <= ?1 order by id");
    for sql in [send, format!("delete from {SOURCE} where id <= ?1")] {
        transaction.prepare_cached(&sql)?.execute([ids.last()])?;
    }
    Ok(bodies)
}
