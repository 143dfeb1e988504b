//! The last attachment of each coordinator that uses this queue manager as a resource (P3).
//!
//! If another incarnation or a later epoch attached before, the coordinator is a copy or was restored from a backup.
//! Its attach is then refused until an operator runs `adopt`.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use handfast_coordinator::Identity;
use handfast_protocol::CoordinatorId;
use handfast_store::{Family, Overlay, Store, StoreError};
use uuid::Uuid;

use crate::attachment::{Approach, Attached, Attachment};
use crate::codec::{decode_attachment, encode_attachment};
use crate::fatal::unreadable;
use crate::limits::ATTACHMENTS_MAX;

/// The key prefix. The 16 bytes of the coordinator's id follow.
const KEY: u8 = 0xF2;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Attachments {
    last: BTreeMap<CoordinatorId, Attachment>,
}

impl Attachments {
    pub fn open(store: &dyn Store) -> Result<Attachments, StoreError> {
        let mut attachments = Attachments::default();
        let mut failed = None;
        store.scan(Family::State, &[KEY], &[KEY + 1], &mut |key, value| match read(key, value) {
            Ok((coordinator, attachment)) => {
                attachments.last.insert(coordinator, attachment);
                ControlFlow::Continue(())
            }
            Err(error) => {
                failed = Some(error);
                ControlFlow::Break(())
            }
        })?;
        failed.map_or(Ok(attachments), Err)
    }

    /// Returns the result that an attach would have now. Incarnations are random and unordered, so any other
    /// incarnation counts as ahead.
    pub fn check(&self, identity: Identity, approach: Approach) -> Attached {
        match (self.last.get(&identity.coordinator), approach) {
            (Some(_), Approach::Adopt) => Attached::Recorded,
            (Some(last), _) if last.incarnation != identity.incarnation || last.epoch > identity.epoch => {
                Attached::Ahead(*last)
            }
            (Some(_), _) => Attached::Recorded,
            (None, Approach::Again) => Attached::Unknown,
            (None, Approach::First | Approach::Adopt) if self.last.len() >= ATTACHMENTS_MAX => Attached::TooMany,
            (None, Approach::First | Approach::Adopt) => Attached::Recorded,
        }
    }

    /// Whether this coordinator has ever attached.
    pub fn has(&self, coordinator: CoordinatorId) -> bool {
        self.last.contains_key(&coordinator)
    }

    /// Whether exactly this attachment is already recorded.
    pub fn knows(&self, identity: Identity) -> bool {
        self.last.get(&identity.coordinator) == Some(&attachment_of(identity))
    }

    /// Applies an attach. It is checked again, because two attaches may have been in flight.
    pub fn attach(&mut self, overlay: &mut Overlay<'_>, identity: Identity, approach: Approach) -> Attached {
        let checked = self.check(identity, approach);
        if checked == Attached::Recorded {
            let attachment = attachment_of(identity);
            overlay.put(Family::State, key_of(identity.coordinator), encode_attachment(&attachment));
            self.last.insert(identity.coordinator, attachment);
        }
        checked
    }
}

fn attachment_of(identity: Identity) -> Attachment {
    Attachment { incarnation: identity.incarnation, epoch: identity.epoch }
}

fn key_of(coordinator: CoordinatorId) -> Bytes {
    std::iter::once(KEY).chain(*coordinator.0.as_bytes()).collect()
}

fn read(key: &[u8], value: &[u8]) -> Result<(CoordinatorId, Attachment), StoreError> {
    let coordinator = Uuid::from_slice(&key[1..]).map_err(|cause| unreadable("visitor's key", key, &cause))?;
    let attachment =
        decode_attachment(&Bytes::copy_from_slice(value)).map_err(|cause| unreadable("visitor", key, &cause))?;
    Ok((CoordinatorId(coordinator), attachment))
}

#[cfg(test)]
mod tests {
    use handfast_protocol::Incarnation;

    use super::*;

    fn identity_of(coordinator: u128, incarnation: u64, epoch: u64) -> Identity {
        let coordinator = CoordinatorId(Uuid::from_u128(coordinator));
        Identity { coordinator, incarnation: Incarnation(incarnation), epoch }
    }

    fn attachments(count: usize) -> Attachments {
        let attachment = Attachment { incarnation: Incarnation(7), epoch: 5 };
        let last = (1..=count as u128).map(|id| (CoordinatorId(Uuid::from_u128(id)), attachment)).collect();
        Attachments { last }
    }

    #[test]
    fn p3_a_copied_or_unknown_coordinator_waits_for_the_operator() {
        use Approach::{Adopt, Again, First};
        let ahead = Attached::Ahead(Attachment { incarnation: Incarnation(7), epoch: 5 });
        let table = [
            (identity_of(1, 7, 5), Again, Attached::Recorded),
            (identity_of(1, 7, 6), Again, Attached::Recorded),
            (identity_of(1, 7, 4), Again, ahead),
            (identity_of(1, 7, 4), First, ahead),
            (identity_of(1, 8, 6), Again, ahead),
            (identity_of(1, 8, 1), Adopt, Attached::Recorded),
            (identity_of(9, 7, 5), Again, Attached::Unknown),
            (identity_of(9, 7, 5), First, Attached::Recorded),
            (identity_of(9, 7, 5), Adopt, Attached::Recorded),
        ];
        for (identity, approach, expected) in table {
            assert_eq!(attachments(1).check(identity, approach), expected, "{identity:?} {approach:?}");
        }
    }

    #[test]
    fn an_attachment_round_trips_and_a_damaged_one_is_refused() {
        let attachment = Attachment { incarnation: Incarnation(u64::MAX), epoch: 300 };
        let bytes = encode_attachment(&attachment);
        assert_eq!(decode_attachment(&bytes), Ok(attachment));
        for kept in 0..bytes.len() {
            assert!(decode_attachment(&bytes.slice(..kept)).is_err(), "{kept} bytes of it");
        }
        let newer = Bytes::from([&[9], &bytes[1..]].concat());
        assert_eq!(decode_attachment(&newer), Err(crate::codec::BatchUnreadable::Version(9)));
    }

    #[test]
    fn one_more_coordinator_than_is_remembered_is_refused() {
        let full = attachments(ATTACHMENTS_MAX);
        let newcomer = identity_of(u128::MAX, 1, 1);
        assert_eq!(full.check(newcomer, Approach::First), Attached::TooMany);
        assert_eq!(full.check(newcomer, Approach::Adopt), Attached::TooMany);
        assert_eq!(full.check(identity_of(1, 7, 6), Approach::Again), Attached::Recorded);
    }
}
