//! A snapshot of a simulated database's contents, and the log records that change it.

use std::collections::{BTreeMap, BTreeSet};

use handfast_checker::history::State as Stage;
use handfast_coordinator::Identity;
use handfast_protocol::marker::send_row;
use handfast_protocol::{CoordinatorId, GlobalId, MarkerCheck, MarkerState, Outcome, ResourceResponse, SendRows, Xid};

/// A row of the table of orders: the order, and the transaction that inserted it. The table has no key, so an order that is
/// inserted twice is there twice.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OrderRow {
    pub order: String,
    pub id: GlobalId,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// The latest attachment of each coordinator (P3).
    pub attachments: BTreeMap<CoordinatorId, Identity>,
    /// The marker rows, and the send rows of committed transactions (P250).
    pub markers: BTreeMap<GlobalId, Outcome>,
    /// Transactions whose marker row was cleared. A later fence inserts the opposite row, which is never read (P14).
    cleared: BTreeSet<GlobalId>,
    pub orders: Vec<OrderRow>,
    /// The oldest first.
    pub prepared: Vec<(Xid, Vec<OrderRow>)>,
    /// The send rows of the prepared branches, for which PostgreSQL has locks.
    prepared_sends: BTreeMap<Xid, Vec<GlobalId>>,
}

/// Whether this key of the table of markers is that of a send row.
pub fn is_send_row(key: GlobalId) -> bool {
    key.coordinator.0.as_u64_pair().0 == send_row(key, 0).coordinator.0.as_u64_pair().0
}

/// One record of the write-ahead log: a transaction of the database that has committed or prepared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Attach(Identity),
    /// A statement of a client that committed by itself, outside of any transaction (P48).
    Insert(OrderRow),
    /// A client's commit, with the marker row as its last statement.
    Decide {
        id: GlobalId,
        rows: Vec<OrderRow>,
        sends: Vec<GlobalId>,
    },
    Prepare {
        xid: Xid,
        rows: Vec<OrderRow>,
        sends: Vec<GlobalId>,
    },
    CommitPrepared {
        xid: Xid,
        id: GlobalId,
    },
    RollbackPrepared {
        xid: Xid,
    },
    /// The opposite marker row, or a count on the row that is already there (P12).
    Fence {
        id: GlobalId,
    },
    /// Replaces the row of a watermark (P111).
    Watermark {
        old: Option<GlobalId>,
        new: GlobalId,
    },
    Clear {
        ids: BTreeSet<GlobalId>,
    },
}

impl Image {
    /// The step that the change makes in its transaction, if it has any effect.
    pub fn step(&self, change: &Change) -> Option<(GlobalId, Stage)> {
        let has = |xid: &Xid| self.has_prepared(xid);
        match change {
            Change::Decide { id, .. } => Some((*id, Stage::Committed)),
            Change::Prepare { xid, .. } => Some((GlobalId::try_from(xid).ok()?, Stage::Prepared)),
            Change::CommitPrepared { xid, id } => has(xid).then_some((*id, Stage::Committed)),
            Change::RollbackPrepared { xid } if has(xid) => Some((GlobalId::try_from(xid).ok()?, Stage::RolledBack)),
            Change::Fence { id } => {
                let is_new = !self.markers.contains_key(id) && !self.cleared.contains(id);
                is_new.then_some((*id, Stage::RolledBack))
            }
            Change::Attach(_)
            | Change::Insert(_)
            | Change::RollbackPrepared { .. }
            | Change::Clear { .. }
            | Change::Watermark { .. } => None,
        }
    }

    /// What a check writes, and its response.
    pub fn check(&self, check: &MarkerCheck) -> (Option<Change>, ResourceResponse) {
        let committed = check.ids.iter().filter(|id| self.markers.get(id) == Some(&Outcome::Committed));
        let found =
            check.found(self.markers.range(check.keys()).map(|(key, _)| key).chain(committed).copied().collect());
        let Some(next) = check.next.filter(|_| found.watermark == check.expected && found.missing.is_empty()) else {
            return (None, ResourceResponse::Checked(found));
        };
        let change = Change::Watermark { old: check.expected.map(|old| check.key(old)), new: check.key(next) };
        (Some(change), ResourceResponse::Checked(check.advanced()))
    }

    /// Removes the watermarks and the `committed` rows. The `rolled_back` rows stay, because P145 assumes that no client
    /// sleeps from its `Go` until the tables are back.
    pub fn drop_markers(&mut self) {
        self.apply(&Change::Clear { ids: self.markers.keys().copied().collect() });
        self.markers.retain(|id, _| self.attachments[&id.coordinator].incarnation == id.incarnation);
    }

    /// The response to `ListMarkers`.
    pub fn list(&self, user: Identity) -> ResourceResponse {
        let rows = self.markers.range(user.coordinator_ids());
        let rows = rows.filter(|(id, outcome)| user.made(**id) == (**outcome == Outcome::Committed));
        match self.attachments.get(&user.coordinator) {
            None => ResourceResponse::UnknownCoordinator,
            Some(&found) if found.incarnation != user.incarnation => ResourceResponse::Ahead { found },
            Some(_) => ResourceResponse::Listed(rows.map(|(id, _)| *id).collect()),
        }
    }

    /// What a check finds when it reads the row, after it has tested whether the marker is open (P125).
    pub fn marker_state(&self, id: GlobalId, was_open: bool) -> MarkerState {
        match self.markers.get(&id) {
            Some(Outcome::Committed) => MarkerState::Stored,
            Some(Outcome::RolledBack) | None if was_open => MarkerState::Open,
            Some(Outcome::RolledBack) | None => MarkerState::Absent,
        }
    }

    /// The response to `ReadSendRows`.
    pub fn read(&self, rows: &[SendRows], is_last: bool) -> ResourceResponse {
        let is_stored = |key: &GlobalId| self.markers.get(key) == Some(&Outcome::Committed);
        let is_prepared = |key: &GlobalId| {
            self.prepared_sends.iter().any(|(xid, sends)| GlobalId::try_from(xid) == Ok(*key) || sends.contains(key))
        };
        let keys = SendRows::keys(rows).into_iter();
        ResourceResponse::Listed(keys.filter(|key| if is_last { is_stored(key) } else { is_prepared(key) }).collect())
    }

    pub fn send_rows(&self) -> impl Iterator<Item = GlobalId> {
        self.markers.keys().copied().filter(|key| is_send_row(*key))
    }

    /// A send row that has outlasted its marker row (P253).
    pub fn stray_send_row(&self) -> Option<GlobalId> {
        let stored = || self.markers.iter().filter(|(_, outcome)| **outcome == Outcome::Committed);
        self.send_rows().find(|key| stored().all(|(id, _)| send_row(*id, 0) != GlobalId { sequence: 0, ..*key }))
    }

    pub fn has_prepared(&self, xid: &Xid) -> bool {
        self.prepared.iter().any(|(prepared, _)| prepared == xid)
    }

    fn take_prepared(&mut self, xid: &Xid) -> Option<Vec<OrderRow>> {
        let at = self.prepared.iter().position(|(prepared, _)| prepared == xid)?;
        self.prepared_sends.remove(xid);
        Some(self.prepared.remove(at).1)
    }

    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::Attach(identity) => drop(self.attachments.insert(identity.coordinator, *identity)),
            Change::Insert(row) => self.orders.push(row.clone()),
            Change::Decide { id, rows, sends } => {
                self.orders.extend(rows.iter().cloned());
                self.markers.extend(sends.iter().chain([id]).map(|key| (*key, Outcome::Committed)));
            }
            Change::Prepare { xid, rows, sends } => {
                self.prepared_sends.insert(xid.clone(), sends.clone());
                self.prepared.push((xid.clone(), rows.clone()));
            }
            Change::CommitPrepared { xid, id } => {
                if let Some(rows) = self.take_prepared(xid) {
                    self.orders.extend(rows);
                    self.markers.insert(*id, Outcome::Committed);
                }
            }
            Change::RollbackPrepared { xid } => {
                self.take_prepared(xid);
            }
            Change::Fence { id } => {
                self.markers.entry(*id).or_insert(Outcome::RolledBack);
            }
            Change::Watermark { old, new } => {
                if old.is_none_or(|old| self.markers.remove(&old).is_some()) {
                    self.markers.insert(*new, Outcome::RolledBack);
                }
            }
            Change::Clear { ids } => {
                self.markers.retain(|id, outcome| !(ids.contains(id) && *outcome == Outcome::Committed));
                self.cleared.extend(ids);
            }
        }
    }
}

impl Change {
    /// The transaction whose marker row or branch stays locked until this change is flushed.
    pub fn key(&self) -> Option<GlobalId> {
        match self {
            Change::Decide { id, .. } | Change::CommitPrepared { id, .. } | Change::Fence { id } => Some(*id),
            Change::Prepare { xid, .. } | Change::RollbackPrepared { xid } => GlobalId::try_from(xid).ok(),
            Change::Attach(_) | Change::Insert(_) | Change::Clear { .. } | Change::Watermark { .. } => None,
        }
    }
}
