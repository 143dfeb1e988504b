//! Tracks how much can be appended before more disk space must be allocated (P18).
//!
//! The estimate is conservative: each record is charged as a batch of its own, and a record that does not fit in the
//! rest of a segment wastes that rest. Admitted records therefore always fit, however the writer groups them.
//!
//! Entries must leave a reserve free. Even on a full disk there must be space for a Raft vote, and for the purge record
//! that frees a segment.

use crate::frame::{BATCH_HEADER_BYTES, framed_record_bytes};
use crate::record::Record;

/// The free space in the active segment and in the spares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FreeSpace {
    pub(crate) remaining: u64,
    pub(crate) spares: usize,
    /// Bytes for batches in each spare.
    pub(crate) usable: u64,
    /// Bytes of the last segment that entries must leave free.
    pub(crate) reserve: u64,
}

impl FreeSpace {
    /// Bytes that entries may take.
    pub(crate) fn headroom(&self) -> u64 {
        (self.remaining + self.spares as u64 * self.usable).saturating_sub(self.reserve)
    }

    /// Reserves space for new records. Returns false, and reserves nothing, if they do not fit.
    pub(crate) fn admit(&mut self, records: &[Record]) -> bool {
        let mut left = *self;
        if !left.charge(records) {
            return false;
        }
        let has_entries = records.iter().any(|record| matches!(record, Record::Entry { .. }));
        if has_entries && left.spares == 0 && left.remaining < left.reserve {
            return false;
        }
        *self = left;
        true
    }

    /// Subtracts the cost of records that were already admitted. Returns false if they do not fit.
    pub(crate) fn charge<'r>(&mut self, records: impl IntoIterator<Item = &'r Record>) -> bool {
        for record in records {
            let cost = FreeSpace::cost(record);
            while self.remaining < cost {
                if self.spares == 0 {
                    return false;
                }
                self.spares -= 1;
                self.remaining = self.usable;
            }
            self.remaining -= cost;
        }
        true
    }

    pub(crate) fn cost(record: &Record) -> u64 {
        BATCH_HEADER_BYTES + framed_record_bytes(record)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const SPACE: FreeSpace = FreeSpace { remaining: 200, spares: 2, usable: 330, reserve: 100 };

    /// Costs 40 + 24 + 96 = 160 bytes.
    fn entry() -> Record {
        Record::Entry { index: 1, payload: Bytes::from(vec![0; 90]) }
    }

    #[test]
    fn a_record_that_does_not_fit_wastes_the_rest_of_its_segment() {
        let mut space = SPACE;
        assert!(space.admit(&[entry(), entry(), entry(), entry()]));
        assert_eq!(space, FreeSpace { remaining: 170, spares: 0, ..SPACE });
        assert_eq!(space.headroom(), 70);
    }

    #[test]
    fn rejected_records_reserve_nothing() {
        let mut space = FreeSpace { spares: 1, ..SPACE };
        let before = space;
        assert!(!space.admit(&[entry(), entry(), entry(), entry()]));
        assert_eq!(space, before);
    }

    #[test]
    fn p18_entries_leave_the_reserve_to_the_others() {
        let mut space = FreeSpace { remaining: 250, spares: 0, ..SPACE };
        let before = space;
        assert!(!space.admit(&[entry()]));
        assert_eq!(space, before);
        assert!(space.admit(&[Record::Purge { index: 1, payload: Bytes::from(vec![0; 90]) }]));
        assert_eq!(space, FreeSpace { remaining: 90, ..before });
        assert_eq!(space.headroom(), 0);
    }
}
