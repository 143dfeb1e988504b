//! The input messages of a crash test, generated or read from a CSV file. Each has a key that identifies it in every
//! queue and table.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use bytes::Bytes;
use handfast_checker::history::Row;
use handfast_client::Message;
use handfast_import::CsvRows;

use crate::error::CrashTestError;
use crate::limits::{BATCHES_PER_KILL, ORDERS_PER_KILL, POISON_ONE_IN, POISONS};
use crate::worker_recorder::{ORDER_KEY, VALID};

/// A message to send.
#[derive(Debug, Clone)]
pub struct Outgoing {
    pub key: String,
    pub body: Bytes,
    pub order_key: Option<String>,
    pub validity: Validity,
}

/// What the trigger must do with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validity {
    /// It must be committed, and no failed attempt may be counted against it.
    Valid,
    /// Its statements fail, so it must be dead-lettered.
    Poison,
    /// The user's own trigger decides.
    Unknown,
}

impl Outgoing {
    pub fn message(&self) -> Message {
        let mut message = Message::bytes(self.body.clone()).correlation_id(self.key.clone());
        if let Some(order_key) = &self.order_key {
            message = message.header(ORDER_KEY, order_key.clone());
        }
        if self.validity == Validity::Valid { message.label(VALID) } else { message }
    }
}

/// The shape of the generated orders.
#[derive(Debug, Clone, Copy)]
pub struct Orders {
    pub kills: u32,
    pub batch: u16,
    /// The number of order keys.
    pub keys: Option<u32>,
    pub seed: u64,
}

impl Orders {
    pub fn per_kill(&self) -> u64 {
        ORDERS_PER_KILL.max(BATCHES_PER_KILL * u64::from(self.batch))
    }

    /// Generates enough orders for the kills.
    pub fn generate(&self) -> Vec<Outgoing> {
        self.endless().take(self.count() as usize).collect()
    }

    fn count(&self) -> u64 {
        self.per_kill() * (u64::from(self.kills) + 1)
    }

    /// Generates the same orders for the same seed, without end. Some have no amount, so their statements fail.
    ///
    /// An order with a key names the previous valid order of that key, or 0. The keys are drawn at random, so that a
    /// batch can have several orders of one.
    pub fn endless(self) -> impl Iterator<Item = Outgoing> + Send {
        let count = self.count();
        let (mut random, mut last) = (fastrand::Rng::with_seed(self.seed), BTreeMap::new());
        let order = move |number: u64| {
            // Batches and keys must cope with failures at any position, also next to each other.
            let is_often = self.batch > 1 || self.keys.is_some();
            let is_poison =
                number % (count / POISONS) == count / (2 * POISONS) || is_often && random.u32(..POISON_ONE_IN) == 0;
            let mut body = format!("{{\"id\":{number}");
            if !is_poison {
                body += &format!(",\"amount\":{}", amount_of(number));
            } else if is_often && random.bool() {
                // The database rejects a null. A missing amount fails before the database gets any statement.
                body += ",\"amount\":null";
            }
            let key = self.keys.map(|keys| random.u32(..keys));
            if let Some(key) = key {
                let previous = if is_poison { last.get(&key).copied() } else { last.insert(key, number) };
                body += &format!(",\"previous\":{}", previous.unwrap_or(0));
            }
            Outgoing {
                key: format!("order-{number}"),
                body: (body + "}").into(),
                order_key: key.map(|key| format!("customer-{key}")),
                validity: if is_poison { Validity::Poison } else { Validity::Valid },
            }
        };
        (1..).map(order)
    }
}

fn amount_of(number: u64) -> String {
    format!("{}.{:02}", number * 37 % 1_000, number % 100)
}

/// Describes how the ids and amounts in the table of orders differ from those of the generated orders that have a row
/// in the tracking table. Each order writes both rows in one transaction.
pub fn wrong_rows(tracked: &[Row], written: &[Vec<Option<String>>]) -> Option<String> {
    // Databases pad an amount with zeros, or drop them.
    let describe = |id: &str, amount: &str| {
        let amount = if amount.contains('.') { amount.trim_end_matches('0').trim_end_matches('.') } else { amount };
        format!("order {id} with the amount {amount}")
    };
    let mut surplus: BTreeMap<String, i64> = BTreeMap::new();
    for id in tracked.iter().map(|row| row.key.trim_start_matches("order-")) {
        *surplus.entry(describe(id, &id.parse().map(amount_of).unwrap_or_default())).or_default() -= 1;
    }
    for row in written {
        let [id, amount] = [0, 1].map(|at| row[at].as_deref().unwrap_or("NULL"));
        *surplus.entry(describe(id, amount)).or_default() += 1;
    }
    let summary = |sign: i64, what: &str| {
        let wrong = surplus.iter().filter(|(_, count)| count.signum() == sign);
        let (example, rows) = (wrong.clone().next()?.0, wrong.map(|(_, count)| count.abs()).sum::<i64>());
        Some(format!("{what}: {rows}, such as {example}"))
    };
    let parts: Vec<String> = summary(-1, "missing rows").into_iter().chain(summary(1, "rows too many")).collect();
    (!parts.is_empty()).then(|| format!("the table of orders is wrong; {}", parts.join("; ")))
}

/// The rows of the user's file. The user's trigger decides which of them become dead letters.
pub fn of_csv(path: &Path) -> Result<Vec<Outgoing>, CrashTestError> {
    let unreadable = |cause| CrashTestError::Messages { path: path.to_owned(), cause };
    let file = File::open(path).map_err(CrashTestError::file(path))?;
    let rows = CsvRows::new(BufReader::new(file), None).map_err(unreadable)?;
    let outgoing = rows.map(|row| {
        let row = row.map_err(unreadable)?;
        Ok(Outgoing { key: format!("line-{}", row.line), body: row.body, order_key: None, validity: Validity::Unknown })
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
    fn the_contents_of_the_rows_are_compared() {
        let tracked = ["order-1", "order-10"].map(|key| Row { key: key.to_owned(), ..Row::default() });
        let wrong =
            |rows: [[&str; 2]; 2]| wrong_rows(&tracked, &rows.map(|row| row.map(|text| Some(text.to_owned())).into()));
        assert_eq!(wrong([["10", "370.1"], ["1", "37.0100"]]), None);
        assert_eq!(
            wrong([["1", "37.01"], ["10", "0"]]).unwrap(),
            "the table of orders is wrong; missing rows: 1, such as order 10 with the amount 370.1; \
             rows too many: 1, such as order 10 with the amount 0"
        );
    }

    #[test]
    fn generated_orders_have_unique_keys_and_some_are_poison() {
        let orders = Orders { kills: 1, batch: 1, keys: None, seed: 1 }.generate();
        let keys: std::collections::BTreeSet<&str> = orders.iter().map(|order| order.key.as_str()).collect();
        assert_eq!(keys.len(), orders.len());
        assert_eq!(orders.len() as u64, 2 * ORDERS_PER_KILL);
        let poison: Vec<&[u8]> =
            orders.iter().filter(|order| order.validity == Validity::Poison).map(|order| &order.body[..]).collect();
        assert_eq!(poison, [&b"{\"id\":10}"[..], b"{\"id\":30}", b"{\"id\":50}"]);
        assert_eq!(&orders[0].body[..], b"{\"id\":1,\"amount\":37.01}");
    }
}
