//! The input messages of a crash test, generated or read from a CSV file. Each has a key that identifies it in every
//! queue and table.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use bytes::Bytes;
use handfast_client::Message;
use handfast_import::CsvRows;

use crate::error::CrashTestError;
use crate::limits::{ORDERS_PER_KILL, POISONS};

/// A message to send.
#[derive(Debug, Clone)]
pub struct Outgoing {
    pub key: String,
    pub body: Bytes,
    /// The database rejects this message, so it must be dead-lettered.
    pub is_poison: bool,
}

impl Outgoing {
    pub fn message(&self) -> Message {
        Message::bytes(self.body.clone()).correlation_id(self.key.clone())
    }
}

/// Generates enough orders for `kills` kills. Some have no amount, so the database rejects them.
pub fn generate(kills: u32) -> Vec<Outgoing> {
    let count = ORDERS_PER_KILL * (u64::from(kills) + 1);
    let order = |number: u64| {
        let is_poison = number % (count / POISONS) == count / (2 * POISONS);
        let amount =
            if is_poison { String::new() } else { format!(",\"amount\":{}.{:02}", number * 37 % 1_000, number % 100) };
        Outgoing { key: format!("order-{number}"), body: format!("{{\"id\":{number}{amount}}}").into(), is_poison }
    };
    (1..=count).map(order).collect()
}

/// The rows of the user's file. The user's trigger decides which of them become dead letters.
pub fn of_csv(path: &Path) -> Result<Vec<Outgoing>, CrashTestError> {
    let unreadable = |cause| CrashTestError::Messages { path: path.to_owned(), cause };
    let file = File::open(path).map_err(CrashTestError::file(path))?;
    let rows = CsvRows::new(BufReader::new(file), None).map_err(unreadable)?;
    let outgoing = rows.map(|row| {
        let row = row.map_err(unreadable)?;
        Ok(Outgoing { key: format!("line-{}", row.line), body: row.body, is_poison: false })
    });
    let outgoing: Vec<Outgoing> = outgoing.collect::<Result<_, CrashTestError>>()?;
    if outgoing.is_empty() {
        return Err(CrashTestError::NoMessages { path: path.to_owned() });
    }
    Ok(outgoing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_orders_have_unique_keys_and_some_are_poison() {
        let orders = generate(1);
        let keys: std::collections::BTreeSet<&str> = orders.iter().map(|order| order.key.as_str()).collect();
        assert_eq!(keys.len(), orders.len());
        assert_eq!(orders.len() as u64, 2 * ORDERS_PER_KILL);
        let poison: Vec<&[u8]> = orders.iter().filter(|order| order.is_poison).map(|order| &order.body[..]).collect();
        assert_eq!(poison, [&b"{\"id\":10}"[..], b"{\"id\":30}", b"{\"id\":50}"]);
        assert_eq!(&orders[0].body[..], b"{\"id\":1,\"amount\":37.01}");
    }
}
