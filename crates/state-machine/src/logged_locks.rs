//! The messages that a transaction with an unguarded early marker has received. They are logged before the application
//! can commit rows for them, so that the next leader locks them again until it has checked the marker (P144).

use std::ops::ControlFlow;

use handfast_protocol::{GlobalId, ResourceName};
use handfast_queue::MessageKey;
use handfast_store::{Family, Overlay, Store, StoreError};

use crate::codec::{decode_locks, encode_locks};
use crate::fatal::unreadable;

/// The key prefix. The gtrid and the part follow.
const KEY: u8 = 0xF7;

/// Some of a transaction's locks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedLocks {
    pub id: GlobalId,
    /// The parts of a transaction are numbered from 0.
    pub part: u32,
    /// The database with the marker.
    pub resource: ResourceName,
    pub messages: Vec<MessageKey>,
}

impl LoggedLocks {
    pub(crate) fn keep(&self, overlay: &mut Overlay<'_>) {
        overlay.put(Family::State, key(self.id, self.part), encode_locks(self));
    }

    pub(crate) fn forget(overlay: &mut Overlay<'_>, id: GlobalId, parts: u32) {
        (0..parts).for_each(|part| overlay.delete(Family::State, key(id, part)));
    }

    /// Returns the records by transaction and part.
    pub(crate) fn read_all(store: &dyn Store) -> Result<Vec<LoggedLocks>, StoreError> {
        let mut all = Vec::new();
        store.scan(Family::State, &[KEY], &[KEY + 1], &mut |key, value| {
            all.push(decode_locks(&value.to_vec().into()).map_err(|cause| unreadable("logged locks", key, &cause)));
            ControlFlow::Continue(())
        })?;
        all.into_iter().collect()
    }
}

fn key(id: GlobalId, part: u32) -> Vec<u8> {
    [&[KEY][..], &id.to_bytes(), &part.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use handfast_protocol::Timestamp;
    use handfast_queue::QueueId;

    use super::*;
    use crate::{Batch, Command, decode_batch, encode_batch};

    #[test]
    fn the_stored_form_stays() {
        let id = GlobalId::from_bytes(&[7; 40]).unwrap();
        let messages = vec![MessageKey { queue: QueueId(4), priority_level: 5, sequence: 6 }];
        let locks = LoggedLocks { id, part: 2, resource: ResourceName::new("db").unwrap(), messages };
        let record = [&[1, 40][..], &[7; 40], &[2, 2, b'd', b'b', 1, 4, 5, 6]].concat();
        assert_eq!(encode_locks(&locks), record);
        assert_eq!(key(id, 2), [&[0xF7][..], &[7; 40], &[0, 0, 0, 2]].concat());

        let commands = vec![Command::KeepLocks(Box::new(locks)), Command::ForgetLocks { id, parts: 3 }];
        let batch = Batch { epoch: 1, now: Timestamp(1), number: 1, commands };
        let entry = encode_batch(&batch);
        assert!(entry.ends_with(&[&[12, 50, 0, 0, 0][..], &record, &[13, 42, 0, 0, 0, 40], &[7; 40], &[3]].concat()));
        assert_eq!(decode_batch(&entry), Ok(batch));
    }
}
