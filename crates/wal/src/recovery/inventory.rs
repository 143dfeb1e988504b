//! Lists the segments and spares in the log directory, and deletes those that recovery does not keep.

use std::collections::BTreeSet;

use crate::disk::{Disk, DiskError};
use crate::segment::{FileName, Sequence};

use super::stored_segment::StoredSegment;

/// The segments and spares in the directory.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) segments: BTreeSet<Sequence>,
    pub(super) spares: BTreeSet<u64>,
}

impl Inventory {
    pub(super) fn take<D: Disk>(disk: &D) -> Result<Self, DiskError> {
        let mut inventory = Inventory::default();
        for name in disk.list()? {
            match FileName::parse(&name) {
                Some(FileName::Segment(sequence)) => {
                    inventory.segments.insert(sequence);
                }
                Some(FileName::Spare(number)) => {
                    inventory.spares.insert(number);
                }
                None => {}
            }
        }
        Ok(inventory)
    }

    /// Returns an unused spare number. Old numbers are not reused, because the deletion of their files may not be
    /// durable.
    pub(super) fn next_spare(&self) -> u64 {
        self.spares.last().map_or(0, |last| last + 1)
    }

    /// Deletes the spares of the previous process. They cannot be reused: one may be an unfinished segment with the
    /// next sequence number, and therefore the same salt. They are deleted first, because a full disk may need their
    /// space.
    pub(super) fn remove_spares<D: Disk>(&self, disk: &D) -> Result<(), DiskError> {
        self.spares.iter().try_for_each(|number| disk.remove(&FileName::Spare(*number).to_string()))
    }

    /// The deletions are not fsynced. If a crash restores a segment, the next recovery deletes it again.
    pub(super) fn remove_segments_except<D: Disk>(
        &self,
        disk: &D,
        retained: &[StoredSegment<D::File>],
    ) -> Result<(), DiskError> {
        let retained: BTreeSet<Sequence> = retained.iter().map(|stored| stored.header.sequence).collect();
        self.segments.difference(&retained).try_for_each(|sequence| disk.remove(&sequence.file_name()))
    }
}
