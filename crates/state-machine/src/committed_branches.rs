//! Remembers the latest commits of other coordinators' branches, so that a repeated commit can be told from the commit
//! of a branch that a restore has lost (P116). The records are only in the store.
//!
//! Commits are numbered within a scope: an attached coordinator, or all external transaction managers. A busy scope
//! therefore never displaces the records of one that is down.

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, Outcome, Xid};
use handfast_queue::leader::{Manager, Request};
use handfast_queue::{Command, ForeignCommand};
use handfast_store::{Family, Overlay, Store, StoreError};
use uuid::Uuid;

use crate::codec::{decode_number, encode_number};
use crate::fatal::unreadable;
use crate::identity::Identity;
use crate::limits::COMMITTED_BRANCHES_KEPT;
use crate::state::State;

/// The first feature level that stores these records.
const LEVEL: u16 = 14;

/// The epoch in which the store reached [`LEVEL`], if it began below. Earlier commits have no record.
const UPGRADED: &[u8] = &[0xF6, 0];
/// The epoch in which the store was last found to be a copy (P3).
const RESTORED: &[u8] = &[0xF6, 1];
/// A scope follows. The value is the number of its next commit.
const NEXT: &[u8] = &[0xF6, 2];
/// A scope and a number follow. The value is the [`BRANCH`] key of that commit.
const ORDER: &[u8] = &[0xF6, 3];
/// An xid follows. The value is the number of its commit.
const BRANCH: &[u8] = &[0xF6, 4];

const EXTERNAL: Uuid = Uuid::nil();

/// Records an upgrade or a restore that lies between two epochs.
pub(crate) fn begin_epoch(overlay: &mut Overlay<'_>, before: Option<Identity>, now: Identity) {
    let Some(before) = before.filter(|_| now.level >= LEVEL) else { return };
    if before.incarnation != now.incarnation {
        overlay.put(Family::State, RESTORED, encode_number(now.epoch));
    } else if before.level < LEVEL {
        overlay.put(Family::State, UPGRADED, encode_number(now.epoch));
    }
}

/// Whether a branch of this transaction is among the remembered commits.
pub(crate) fn has_transaction(store: &dyn Store, id: GlobalId) -> Result<bool, StoreError> {
    let start = key_prefix(Xid::FORMAT_HANDFAST, &id.to_bytes());
    // The qualifier is a resource name, which is ASCII.
    let end = [start.as_slice(), &[u8::MAX]].concat();
    Ok(!Overlay::new(store).scan(Family::State, &start, &end, 1)?.is_empty())
}

impl State {
    /// Remembers the branch that the command is about to commit, if any, and drops the oldest one beyond the limit.
    pub(crate) fn remember_commit(&self, overlay: &mut Overlay<'_>, command: &Command) -> Result<(), StoreError> {
        match command {
            Command::CommitPrepared { xid, .. }
            | Command::Foreign(ForeignCommand::Force { xid, outcome: Outcome::Committed })
                if self.level() >= LEVEL && self.queue.is_prepared(xid) =>
            {
                remember(overlay, self.scope_of(xid), xid, COMMITTED_BRANCHES_KEPT)
            }
            // The record of the commit may have been dropped while the branch was held.
            Command::Release { xid } if self.queue.awaits_release(xid) => {
                remember(overlay, self.scope_of(xid), xid, COMMITTED_BRANCHES_KEPT)
            }
            _ => Ok(()),
        }
    }

    /// Returns the branch that the request commits first, if it is lost. Before a later one, the request is cut off.
    pub(crate) fn lost_branch(
        &self,
        store: &dyn Store,
        manager: &Manager,
        request: &mut Request,
    ) -> Result<Option<Xid>, StoreError> {
        let is_lost = |xid: &Xid| if manager.knows(xid) { Ok(false) } else { self.has_lost(store, xid) };
        match request {
            Request::Commit { xid, one_phase: false } => Ok(is_lost(xid)?.then(|| xid.clone())),
            Request::CommitMany { commits } => {
                let mut kept = 0;
                while kept < commits.len() && !is_lost(&commits[kept].xid)? {
                    kept += 1;
                }
                let lost = commits.drain(kept..).next();
                Ok(lost.filter(|_| kept == 0).map(|commit| commit.xid))
            }
            _ => Ok(None),
        }
    }

    /// Whether the store should have a trace of a branch that its coordinator commits, and has none.
    fn has_lost(&self, store: &dyn Store, xid: &Xid) -> Result<bool, StoreError> {
        let has = |key: &[u8]| store.get(Family::State, key).map(|value| value.is_some());
        let is_here = self.queue.is_prepared(xid) || self.queue.awaits_release(xid) || self.queue.forced(xid).is_some();
        // P73 must hold by itself, because a store below the level has no such records.
        let is_unchecked = is(Mutant::ConfirmsUnknownCommits) || is(Mutant::AbsenceUnasked);
        if is_here || self.level() < LEVEL || has(&branch_key(xid))? || is_unchecked {
            return Ok(false);
        }
        // An external manager may repeat a commit of any age. A coordinator sends its commits in order (P19), so after
        // an upgrade it has passed the unrecorded ones once one is recorded.
        let scope = self.scope_of(xid);
        Ok(has(RESTORED)? || scope != EXTERNAL && (!has(UPGRADED)? || has(&next_key(scope))?))
    }

    fn scope_of(&self, xid: &Xid) -> Uuid {
        GlobalId::try_from(xid)
            .ok()
            .filter(|id| self.attachments.has(id.coordinator))
            .map_or(EXTERNAL, |id| id.coordinator.0)
    }
}

fn remember(overlay: &mut Overlay<'_>, scope: Uuid, xid: &Xid, kept: u64) -> Result<(), StoreError> {
    let order_key = |number: u64| [ORDER, scope.as_bytes(), &number.to_be_bytes()].concat();
    let (number, key) = (read(overlay, &next_key(scope))?.unwrap_or(0), branch_key(xid));
    overlay.put(Family::State, next_key(scope), encode_number(number + 1));
    overlay.put(Family::State, order_key(number), key.clone());
    overlay.put(Family::State, key, encode_number(number));
    if let Some(oldest) = number.checked_sub(kept)
        && let Some(key) = overlay.get(Family::State, &order_key(oldest))?
    {
        overlay.delete(Family::State, order_key(oldest));
        // An external manager may have used the xid again (P1).
        if read(overlay, &key)? == Some(oldest) {
            overlay.delete(Family::State, key);
        }
    }
    Ok(())
}

fn read(overlay: &Overlay<'_>, key: &[u8]) -> Result<Option<u64>, StoreError> {
    let decode = |bytes| decode_number(&bytes).map_err(|cause| unreadable("committed branch", key, &cause));
    overlay.get(Family::State, key)?.map(decode).transpose()
}

fn next_key(scope: Uuid) -> Vec<u8> {
    [NEXT, scope.as_bytes()].concat()
}

fn key_prefix(format_id: u32, gtrid: &[u8]) -> Vec<u8> {
    let length = u8::try_from(gtrid.len()).expect("a gtrid has at most 64 bytes");
    [BRANCH, &format_id.to_be_bytes(), &[length], gtrid].concat()
}

fn branch_key(xid: &Xid) -> Bytes {
    let mut key = key_prefix(xid.format_id, xid.gtrid.as_bytes());
    key.extend_from_slice(xid.bqual.as_bytes());
    key.into()
}

#[cfg(test)]
mod tests {
    use handfast_protocol::{Bqual, Gtrid};
    use handfast_store::MemStore;

    use super::*;

    #[test]
    fn each_scope_keeps_its_latest_commits() {
        let store = MemStore::default();
        let mut overlay = Overlay::new(&store);
        let xid = |name| Xid { format_id: 1, gtrid: Gtrid::new(name).unwrap(), bqual: Bqual::new("").unwrap() };
        remember(&mut overlay, Uuid::max(), &xid("other"), 2).unwrap();
        for name in ["old", "reused", "reused", "new"] {
            remember(&mut overlay, EXTERNAL, &xid(name), 2).unwrap();
        }
        let numbers = ["other", "old", "reused", "new"].map(|name| read(&overlay, &branch_key(&xid(name))).unwrap());
        assert_eq!(numbers, [Some(0), None, Some(2), Some(3)]);
        assert_eq!(overlay.scan(Family::State, ORDER, BRANCH, 10).unwrap().len(), 3);
    }
}
