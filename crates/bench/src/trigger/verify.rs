//! Verifies what a side has left in its tables and queues. A rate counts only if the work was done, and done once.

use std::collections::BTreeMap;

use handfast_db::AdminConnection;

use super::tables::{BALANCE, BOOKING, column};
use super::workload::Workload;
use crate::error::BenchError;

/// The contents of the two tables that the statements write to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rows {
    /// The ids of the booked orders, in ascending order.
    booked: Vec<u64>,
    /// The sum of all balances.
    cents: u64,
}

/// The contents of a side's queues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queues {
    /// The number of orders that were not processed.
    pub left: u64,
    /// The ids of the orders that were sent on, in the order of their queue.
    pub sent: Vec<u64>,
    pub dead_letters: Vec<u64>,
    /// Whether the side promises each customer's order.
    pub is_ordered: bool,
}

impl Rows {
    pub async fn read(connection: &mut dyn AdminConnection) -> Result<Rows, BenchError> {
        let ids = column(connection, &format!("select id from {BOOKING} order by id")).await?;
        let sum = column(connection, &format!("select round(sum(amount) * 100) from {BALANCE}")).await?;
        // A value that is no number is missed below, as a missing row or a wrong sum.
        let number = |text: &String| text.parse::<u64>().ok();
        Ok(Rows { booked: ids.iter().filter_map(number).collect(), cents: sum.iter().filter_map(number).sum() })
    }

    /// Checks that `committed` orders are booked, each with its amount.
    pub fn verify(&self, committed: u64) -> Result<(), String> {
        let (booked, cents) = (self.booked.len() as u64, self.booked.iter().copied().map(Workload::cents).sum::<u64>());
        if booked != committed {
            return Err(format!("{committed} orders were committed, but {booked} are booked"));
        }
        if cents != self.cents {
            return Err(format!("the booked orders add up to {cents} cents, but the balances to {}", self.cents));
        }
        Ok(())
    }
}

impl Queues {
    /// Checks that each order is in one place, and that exactly the booked orders were sent on.
    pub fn verify(&self, rows: &Rows, workload: &Workload) -> Result<(), String> {
        let mut sent = self.sent.clone();
        sent.sort_unstable();
        if sent != rows.booked {
            return Err(format!("the {} sent orders are not the {} booked ones", sent.len(), rows.booked.len()));
        }
        let found = self.left + (sent.len() + self.dead_letters.len()) as u64;
        if found != workload.messages {
            return Err(format!("the queues have {found} of {} orders", workload.messages));
        }
        if let Some(id) = self.dead_letters.iter().find(|id| !workload.is_bad(**id)) {
            return Err(format!("the valid order {id} was dead-lettered"));
        }
        let mut last = BTreeMap::new();
        for id in self.sent.iter().filter(|_| self.is_ordered) {
            if let Some(before) = last.insert(workload.customer(*id), id).filter(|before| *before > id) {
                return Err(format!("order {before} was sent on before order {id} of the same customer"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn lost_duplicated_and_reordered_work_is_found() {
        let (keys, bad_one_in, span) = (Some(2), Some(4), Duration::ZERO);
        let workload = Workload { batch: 1, workers: 1, keys, sleep: None, bad_one_in, size: 1, messages: 6, span };
        let rows = Rows { booked: vec![0, 1, 2], cents: 1 + 38 + 75 };
        assert_eq!(rows.verify(3), Ok(()));
        assert!(rows.verify(4).unwrap_err().contains("3 are booked"));
        assert!(Rows { cents: 115, ..rows.clone() }.verify(3).unwrap_err().contains("the balances to 115"));
        let table = [
            // Left, sent, dead letters: the fault.
            (2, &[1, 0, 2], &[3], None),
            (2, &[0, 1, 1], &[3], Some("the 3 sent orders are not the 3 booked ones")),
            (1, &[0, 1, 2], &[3], Some("the queues have 5 of 6 orders")),
            (2, &[0, 1, 2], &[4], Some("the valid order 4 was dead-lettered")),
            (2, &[2, 1, 0], &[3], Some("order 2 was sent on before order 0 of the same customer")),
        ];
        for (left, sent, dead_letters, fault) in table {
            let queues = Queues { left, sent: sent.to_vec(), dead_letters: dead_letters.to_vec(), is_ordered: true };
            assert_eq!(queues.verify(&rows, &workload).err().as_deref(), fault);
        }
    }
}
