//! Invariants that hold after every command. Tests and the simulation refer to them by number.

use std::collections::BTreeMap;

use handfast_protocol::GlobalId;
use handfast_store::{Overlay, Store, StoreError};

use super::{State, Transaction, entries, keys, outcomes, unreadable};
use crate::codec;

/// A violated invariant of the state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invariant {number} of the coordinator is broken: {what}")]
pub struct InvariantBroken {
    pub number: &'static str,
    pub what: String,
}

fn broken(number: &'static str, what: impl Into<String>) -> Result<(), InvariantBroken> {
    Err(InvariantBroken { number, what: what.into() })
}

impl State {
    /// Checks these invariants:
    ///
    /// - C1: the in-memory state matches the store.
    /// - C2: every retained outcome has one entry in the expiry order, and every entry has its outcome unless it is
    ///   superseded.
    /// - C3: a recorded transaction is delegated or decided, and is still open or has a heuristic outcome.
    /// - C4: decision numbers are unique (P19).
    /// - C5: every resource that a transaction waits for is registered (P3).
    /// - C6: a retained outcome matches the transaction's record (A3).
    pub fn check_invariants(&self, store: &dyn Store) -> Result<Result<(), InvariantBroken>, StoreError> {
        if (State { level: self.level, ..State::open(store)? }) != *self {
            return Ok(broken("C1", "the state in memory differs from the state in the store"));
        }
        let orders = self.check_outcomes(store)?;
        let each = || self.transactions.values().try_for_each(|transaction| self.check_transaction(transaction));
        if let Err(violation) = orders.and_then(|()| each()) {
            return Ok(Err(violation));
        }
        let decided = self.transactions.values().filter(|transaction| transaction.outcome.is_some()).count();
        if decided != self.decisions.len() {
            return Ok(broken("C4", format!("{decided} decided, {} decisions", self.decisions.len())));
        }
        self.check_stable(store)
    }

    fn check_outcomes(&self, store: &dyn Store) -> Result<Result<(), InvariantBroken>, StoreError> {
        let mut places = BTreeMap::new();
        for (key, value) in entries(store, keys::KeyKind::Order)? {
            let record = codec::decode_order(&value).map_err(unreadable("order of outcomes", &key))?;
            let ordinal = key.get(1..).and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes);
            places.insert(ordinal, record.id);
        }
        let expected = (self.outcomes.horizon.oldest..self.outcomes.next).map(Some);
        if !places.keys().copied().eq(expected) {
            return Ok(broken("C2", "the ordinals of outcomes have gaps"));
        }
        let mut latest: BTreeMap<GlobalId, Option<u64>> = BTreeMap::new();
        for (ordinal, id) in places {
            latest.insert(id, ordinal);
        }
        if let Some(id) = latest.keys().find(|id| !self.outcomes.marks.may_have(**id)) {
            return Ok(broken("C2", format!("{id} has an outcome, and memory says that it has none")));
        }
        for (key, value) in entries(store, keys::KeyKind::Outcome)? {
            let record = codec::decode_outcome(&value).map_err(unreadable("outcome", &key))?;
            let id = keys::read_id(&key);
            if id.and_then(|id| latest.remove(&id)) != Some(Some(record.ordinal)) {
                return Ok(broken("C2", format!("the outcome of {id:?} has another place than {}", record.ordinal)));
            }
        }
        Ok(match latest.first_key_value() {
            None => Ok(()),
            Some((id, _)) => broken("C2", format!("the outcome of {id} is missing")),
        })
    }

    fn check_transaction(&self, transaction: &Transaction) -> Result<(), InvariantBroken> {
        let id = transaction.id;
        let open = transaction.ended().is_none() || transaction.heuristic().is_some();
        let delegated = transaction.delegated_to.is_some() && transaction.decision == 0;
        if !open || (transaction.is_undecided() && !delegated) {
            return broken("C3", format!("{id} is neither open nor forced"));
        }
        if transaction.outcome.is_some() && self.decisions.get(&transaction.decision) != Some(&id) {
            return broken("C4", format!("{id} has not decision {} of its own", transaction.decision));
        }
        let missing =
            |name: &&handfast_protocol::ResourceName| transaction.waits_for(name) && self.resource(name).is_none();
        match transaction.resources().find(missing) {
            None => Ok(()),
            Some(name) => broken("C5", format!("{id} waits for {name}, which is not registered")),
        }
    }

    fn check_stable(&self, store: &dyn Store) -> Result<Result<(), InvariantBroken>, StoreError> {
        let overlay = Overlay::new(store);
        for transaction in self.transactions.values() {
            let remembered = outcomes::read(&overlay, transaction.id)?.map(|record| record.outcome);
            if remembered.is_some() && remembered != transaction.outcome {
                return Ok(broken("C6", format!("{} was {remembered:?} before", transaction.id)));
            }
        }
        Ok(Ok(()))
    }
}
