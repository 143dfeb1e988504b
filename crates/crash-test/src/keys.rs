//! Checks in the database that each order of a key ran after its predecessor had committed there.

use std::collections::{BTreeMap, BTreeSet};

use crate::messages::{Outgoing, Validity};

/// Describes the orders whose row was not visible to the next order of their key (Q27).
///
/// Each order marks the row of its predecessor. `unmarked` has the ids of the rows without a mark, which only the last
/// valid order of each key may be. Generated orders have the ids from 1 up.
pub fn unseen(outgoing: &[Outgoing], unmarked: &[u64]) -> Vec<String> {
    let valid = (1..).zip(outgoing).filter(|(_, outgoing)| outgoing.validity == Validity::Valid);
    let last: BTreeMap<_, u64> = valid.map(|(id, outgoing)| (&outgoing.order_key, id)).collect();
    let last: BTreeSet<u64> = last.into_values().collect();
    let unseen = unmarked.iter().filter(|id| !last.contains(id));
    unseen.map(|id| format!("the next order of the same key did not find the row of order-{id}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Orders;

    #[test]
    fn only_the_last_order_of_a_key_may_be_unmarked() {
        let outgoing = Orders { kills: 1, batch: 1, keys: Some(1), seed: 1 }.generate();
        assert_eq!(unseen(&outgoing, &[60]), [""; 0]);
        assert_eq!(unseen(&outgoing, &[7, 60]), ["the next order of the same key did not find the row of order-7"]);
    }
}
