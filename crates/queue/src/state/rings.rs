//! Bounds the number of tombstones and of sent rows. Each record has a slot in the ring of its kind, and is deleted when
//! that is overwritten.

use handfast_protocol::Timestamp;
use handfast_store::{Family, Overlay, StoreError};

use super::keys::Key;
use super::receipts::search;
use super::records;
use crate::codec::{self, Slot};
use crate::limits::RING_SLOTS;

/// The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RingKind {
    Tombstones = 0,
    SentRows = 1,
}

impl RingKind {
    pub(super) const ALL: [RingKind; 2] = [RingKind::Tombstones, RingKind::SentRows];
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ring {
    kind: RingKind,
    /// The number of the next record. It follows from the slots, and is not stored.
    pub next: u64,
}

impl Ring {
    pub(super) fn open(overlay: &Overlay<'_>, kind: RingKind) -> Result<Ring, StoreError> {
        let ring = Ring { kind, next: 0 };
        let Some(first) = ring.slot(overlay, 0)? else { return Ok(ring) };
        let exists = |number| Ok(ring.slot(overlay, number)?.is_some_and(|slot| slot.number == number));
        Ok(Ring { kind, next: search(first.number..first.number + RING_SLOTS, exists)? })
    }

    fn slot(&self, overlay: &Overlay<'_>, number: u64) -> Result<Option<Slot>, StoreError> {
        records::get(overlay, &Key::Slot(self.kind, number % RING_SLOTS), codec::decode_slot)
    }

    /// The slot that the next record overwrites.
    pub(super) fn oldest(&self, overlay: &Overlay<'_>) -> Result<Option<Slot>, StoreError> {
        if self.next < RING_SLOTS { Ok(None) } else { self.slot(overlay, self.next) }
    }

    /// Gives `key` the next slot. Returns the number and the key of the record that had it.
    pub(super) fn push(
        &mut self,
        overlay: &mut Overlay<'_>,
        at: Timestamp,
        key: &Key,
    ) -> Result<Option<(u64, Key)>, StoreError> {
        let (oldest, slot) = (self.oldest(overlay)?, Slot { number: self.next, at, key: key.encode() });
        records::put(overlay, &Key::Slot(self.kind, self.next % RING_SLOTS), codec::encode_slot(&slot));
        self.next += 1;
        oldest.map(|slot| Ok((slot.number, records::decode_key(Family::State, &slot.key)?))).transpose()
    }
}

#[cfg(test)]
mod tests {
    use handfast_store::MemStore;

    use super::*;

    #[test]
    fn the_next_number_follows_from_the_slots_and_the_oldest_record_leaves() {
        let store = MemStore::default();
        let mut overlay = Overlay::new(&store);
        for number in 0..3 * RING_SLOTS {
            let mut ring = Ring::open(&overlay, RingKind::SentRows).unwrap();
            assert_eq!(ring.next, number);
            let left = ring.push(&mut overlay, Timestamp(number), &Key::Receipt(number)).unwrap();
            assert_eq!(left, number.checked_sub(RING_SLOTS).map(|oldest| (oldest, Key::Receipt(oldest))));
        }
        assert_eq!(Ring::open(&overlay, RingKind::Tombstones).unwrap().next, 0);
    }
}
