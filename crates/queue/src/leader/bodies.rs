//! Tracks bodies that are uploaded in parts, until a send references them (P26).

use std::collections::BTreeMap;

use bytes::Bytes;
use handfast_protocol::{Caller, ConnectionId, Timestamp, UserId};

use super::limits::STAGED_RECORD_BYTES;
use crate::BodyId;
use crate::limits::BODY_PART_BYTES;

/// A body that is being uploaded.
#[derive(Debug, Clone)]
pub(super) struct StagedBody {
    pub connection: ConnectionId,
    pub user: UserId,
    pub length: usize,
    /// The number of complete parts that were proposed to the log.
    pub parts: u32,
    /// The bytes that do not fill a part yet. They are charged to the budget of active branches.
    pub tail: Bytes,
    /// The body's charge against the staging budget, including the last part, which is not written yet.
    pub staged_charge: usize,
    /// The body is dropped if neither its next chunk nor its send arrives by this time.
    pub until: Timestamp,
}

/// The staged bodies that no send references yet.
#[derive(Debug, Clone, Default)]
pub(super) struct StagedBodies {
    staged: BTreeMap<BodyId, StagedBody>,
}

impl StagedBodies {
    pub fn insert(&mut self, id: BodyId, body: StagedBody) {
        self.staged.insert(id, body);
    }

    /// The body, if this connection staged it.
    pub fn get(&self, id: BodyId, connection: ConnectionId) -> Option<&StagedBody> {
        self.staged.get(&id).filter(|body| body.connection == connection)
    }

    /// The connection that staged the body.
    pub fn connection(&self, id: BodyId) -> Option<ConnectionId> {
        self.staged.get(&id).map(|body| body.connection)
    }

    pub fn remove(&mut self, id: BodyId) -> Option<StagedBody> {
        self.staged.remove(&id)
    }

    pub fn len(&self) -> usize {
        self.staged.len()
    }

    pub fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&BodyId, &StagedBody)> {
        self.staged.iter()
    }
}

impl StagedBody {
    pub fn new(&Caller { connection, user, .. }: &Caller) -> StagedBody {
        let (tail, until) = (Bytes::new(), Timestamp::default());
        StagedBody { connection, user, length: 0, parts: 0, tail, staged_charge: 0, until }
    }
}

/// Splits bytes into full parts and a remainder. All parts of a body except the last have the same size.
pub(super) fn cut(tail: &Bytes, bytes: Bytes) -> (Vec<Bytes>, Bytes) {
    let joined = if tail.is_empty() { bytes } else { Bytes::from([tail.as_ref(), bytes.as_ref()].concat()) };
    let whole = joined.len() - joined.len() % BODY_PART_BYTES;
    let parts = parts(&joined.slice(..whole)).collect();
    // Copy the remainder, so that it does not keep a large frame in memory.
    (parts, Bytes::copy_from_slice(&joined[whole..]))
}

/// The parts of a whole body.
pub(super) fn parts(body: &Bytes) -> impl Iterator<Item = Bytes> {
    let starts = (0..body.len()).step_by(BODY_PART_BYTES);
    starts.map(move |start| body.slice(start..body.len().min(start + BODY_PART_BYTES)))
}

/// Returns the charge for a staged body: a fixed amount per record, for at least one record. The records use no memory,
/// and the disk reserve bounds their disk usage (P18).
pub(super) fn staged_charge(length: usize) -> usize {
    length.div_ceil(BODY_PART_BYTES).max(1) * STAGED_RECORD_BYTES
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn parts_are_whole_but_the_last(lengths in prop::collection::vec(0..3 * BODY_PART_BYTES, 0..6)) {
            let (mut tail, mut whole, mut sent) = (Bytes::new(), Vec::new(), Vec::new());
            for (fill, length) in lengths.into_iter().enumerate() {
                let piece = vec![u8::try_from(fill).unwrap(); length];
                sent.extend_from_slice(&piece);
                let (parts, rest) = cut(&tail, piece.into());
                prop_assert!(parts.iter().all(|part| part.len() == BODY_PART_BYTES));
                prop_assert!(rest.len() < BODY_PART_BYTES);
                whole.extend(parts);
                tail = rest;
            }
            whole.push(tail);
            prop_assert_eq!(whole.concat(), sent);
        }
    }
}
