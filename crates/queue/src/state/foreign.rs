//! What is stored about a branch of another coordinator besides its work: the user to whom it belongs (P105), and an
//! operator's decision (P104).

use std::collections::BTreeMap;
use std::ops::Bound;

use handfast_protocol::{Outcome, Timestamp, UserId, Xid};
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::{State, records};
use crate::{Done, ForeignCommand, Refused, codec};

/// Invariant: the branch is either prepared or `forced`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ForeignRecord {
    /// `None` for a branch of a Handfast coordinator, and for one that was prepared at an earlier feature level.
    pub user: Option<UserId>,
    pub forced: Option<Forced>,
}

/// The heuristic record of a branch that an operator has completed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forced {
    pub outcome: Outcome,
    pub at: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ForeignRecords(BTreeMap<Xid, ForeignRecord>);

impl ForeignRecords {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<ForeignRecords, StoreError> {
        let mut found = BTreeMap::new();
        for (key, value) in records::all(overlay, KeyKind::Foreign)? {
            let record = codec::decode_foreign(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Foreign(xid) = key else { unreachable!("the range holds only keys of its kind") };
            found.insert(xid, record);
        }
        Ok(ForeignRecords(found))
    }

    fn put(&mut self, overlay: &mut Overlay<'_>, xid: Xid, record: ForeignRecord) {
        records::put(overlay, &Key::Foreign(xid.clone()), codec::encode_foreign(&record));
        self.0.insert(xid, record);
    }

    pub(super) fn remove(&mut self, overlay: &mut Overlay<'_>, xid: &Xid) {
        if self.0.remove(xid).is_some() {
            records::delete(overlay, &Key::Foreign(xid.clone()));
        }
    }
}

impl State {
    /// The user to whom a prepared or forced branch belongs, if one is stored.
    pub fn user_of_branch(&self, xid: &Xid) -> Option<UserId> {
        self.foreign.0.get(xid)?.user
    }

    pub fn forced(&self, xid: &Xid) -> Option<Forced> {
        self.foreign.0.get(xid)?.forced
    }

    /// Whether the branch has committed, and holds sends or keys until [`crate::Command::Release`] (P200).
    pub fn awaits_release(&self, xid: &Xid) -> bool {
        self.branches.holds(xid) || self.held_keys.has_branch(xid)
    }

    /// Returns the branches that follow `after` and await their release, in order.
    pub fn unreleased_after(&self, after: Option<&Xid>) -> impl Iterator<Item = &Xid> {
        union(self.branches.holders_after(after), self.held_keys.branches_after(after))
    }

    /// Returns the branches that follow `after` and are prepared, held or forced, in order.
    pub fn recoverable_after(&self, after: Option<&Xid>) -> impl Iterator<Item = &Xid> {
        let records =
            self.foreign.0.range::<Xid, _>((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let forced = records.filter(|(_, record)| record.forced.is_some()).map(|(xid, _)| xid);
        union(union(self.branches_after(after), forced), self.unreleased_after(after))
    }

    pub(super) fn check_foreign(
        &self,
        overlay: &Overlay<'_>,
        command: &ForeignCommand,
    ) -> Result<Result<(), Refused>, StoreError> {
        Ok(match command {
            ForeignCommand::Prepare { xid, work, .. } => self.validate_branch(overlay, xid, work)?.map(drop),
            ForeignCommand::Force { xid, .. } => self.validate_prepared(xid),
            ForeignCommand::Forget { xid } => self.validate_forced(xid),
        })
    }

    fn validate_forced(&self, xid: &Xid) -> Result<(), Refused> {
        self.forced(xid).map(drop).ok_or_else(|| Refused::UnknownXid { xid: xid.clone() })
    }

    pub(super) fn apply_foreign(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: ForeignCommand,
    ) -> Result<Result<Done, Refused>, StoreError> {
        let (result, xid, record) = match command {
            ForeignCommand::Prepare { xid, work, user } => {
                let result = self.apply_prepare(overlay, now, &xid, work)?;
                (result, xid, ForeignRecord { user: Some(user), forced: None })
            }
            ForeignCommand::Force { xid, outcome } => {
                let record =
                    ForeignRecord { user: self.user_of_branch(&xid), forced: Some(Forced { outcome, at: now }) };
                let result = match outcome {
                    Outcome::Committed => self.apply_commit_prepared(overlay, now, &xid, false)?,
                    Outcome::RolledBack => self.apply_rollback_prepared(overlay, now, &xid)?,
                };
                (result, xid, record)
            }
            ForeignCommand::Forget { xid } => {
                let forgotten = self.validate_forced(&xid).map(|()| self.foreign.remove(overlay, &xid));
                return Ok(forgotten.map(|()| Done::Removed(Vec::new())));
            }
        };
        if result.is_ok() {
            self.foreign.put(overlay, xid, record);
        }
        Ok(result)
    }
}

/// Merges two ascending sequences, without duplicates.
fn union<'a>(
    one: impl Iterator<Item = &'a Xid>,
    other: impl Iterator<Item = &'a Xid>,
) -> impl Iterator<Item = &'a Xid> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    std::iter::from_fn(move || {
        let first = *one.peek().into_iter().chain(other.peek()).min()?;
        one.next_if_eq(&first);
        other.next_if_eq(&first);
        Some(first)
    })
}
