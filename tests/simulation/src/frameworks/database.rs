//! A database whose transactions insert their markers first. A check has two statements, between which anything can
//! happen, and an application's commit need not be flushed.

use std::collections::BTreeMap;

use handfast_coordinator::CallId;
use handfast_protocol::marker::absence_row;
use handfast_protocol::{GlobalId, MarkerState, ResourceKind, ResourceRequest, ResourceResponse};

use crate::database::{Change, Image, OrderRow};

pub struct Database {
    kind: ResourceKind,
    live: Image,
    durable: Image,
    /// The open transaction of each application.
    open: BTreeMap<usize, Transaction>,
}

#[derive(Default)]
struct Transaction {
    /// The markers, each with the rows of its body.
    markers: Vec<(GlobalId, Vec<OrderRow>)>,
    anchors: Vec<GlobalId>,
    sends: Vec<GlobalId>,
    /// The markers and anchors whose closing SQL has not run.
    unclosed: usize,
}

/// A call of the server.
pub struct Call {
    /// `None` once the server has given up on it.
    pub id: Option<CallId>,
    pub request: ResourceRequest,
    /// The result of a check's first statement.
    were_open: Option<Vec<bool>>,
}

impl Call {
    pub fn new(id: CallId, request: ResourceRequest) -> Call {
        Call { id: Some(id), request, were_open: None }
    }
}

impl Database {
    pub fn new(kind: ResourceKind) -> Database {
        Database { kind, live: Image::default(), durable: Image::default(), open: BTreeMap::new() }
    }

    /// Whether a commit fails before the closing SQL.
    fn has_guard(&self) -> bool {
        self.kind == ResourceKind::PostgresMarker
    }

    pub fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    pub fn rows(&self) -> impl Iterator<Item = &OrderRow> {
        self.live.orders.iter()
    }

    pub fn is_open(&self, id: GlobalId) -> bool {
        let has = |found: &Transaction| found.anchors.contains(&id) || found.markers.iter().any(|(it, _)| *it == id);
        self.open.values().any(has)
    }

    /// Whether a write of this marker row has to wait. SQLite has one lock for all rows.
    fn is_locked(&self, id: GlobalId) -> bool {
        self.is_open(id) || self.kind == ResourceKind::SqliteMarker && !self.is_idle()
    }

    /// Inserts a marker, and returns whether that has succeeded, or `None` if it waits for a lock.
    pub fn mark(&mut self, application: usize, id: GlobalId) -> Option<bool> {
        if self.is_locked(id) && !self.open.contains_key(&application) {
            return None;
        }
        if self.live.markers.contains_key(&id) {
            return Some(false);
        }
        let transaction = self.open.entry(application).or_default();
        transaction.markers.push((id, Vec::new()));
        transaction.unclosed += 1;
        Some(true)
    }

    /// Sets an anchor, unless that waits for a lock. With a guard it is a cursor, and otherwise the row `anchor`.
    pub fn set_anchor(&mut self, application: usize, anchor: GlobalId) -> bool {
        if self.is_locked(anchor) && !self.open.contains_key(&application) {
            return false;
        }
        let transaction = self.open.entry(application).or_default();
        transaction.anchors.push(anchor);
        transaction.unclosed += 1;
        true
    }

    /// Like [`Self::mark`], with the opening SQL for an anchor. At PostgreSQL and SQLite, it inserts nothing unless it
    /// finds that anchor.
    pub fn mark_anchored(&mut self, application: usize, id: GlobalId, anchor: GlobalId) -> Option<bool> {
        let is_found = self.is_open(anchor) || self.live.markers.contains_key(&anchor);
        if !is_found && self.kind != ResourceKind::MysqlMarker {
            return Some(true);
        }
        let is_marked = self.mark(application, id)?;
        if is_marked {
            // The anchor serves as the guard.
            self.close(application, anchor);
        }
        Some(is_marked)
    }

    /// Writes a row beside its marker. If that transaction has ended, the statement fails unnoticed.
    pub fn write(&mut self, row: OrderRow) {
        let mut markers = self.open.values_mut().flat_map(|transaction| &mut transaction.markers);
        if let Some((_, rows)) = markers.find(|(id, _)| *id == row.id) {
            rows.push(row);
        }
    }

    /// Writes the send rows that no savepoint undoes (P250).
    pub fn write_send_rows(&mut self, application: usize, keys: Vec<GlobalId>) {
        self.open.entry(application).and_modify(|transaction| transaction.sends.extend(keys));
    }

    pub fn close(&mut self, application: usize, id: GlobalId) {
        if self.is_open(id) {
            self.open.entry(application).and_modify(|transaction| transaction.unclosed -= 1);
        }
    }

    /// Commits a row after the rollback of its marker, with the absence row that the closing SQL adds at SQLite. Returns
    /// whether that was possible.
    pub fn store_without_marker(&mut self, row: OrderRow) -> bool {
        let is_absent = self.live.marker_state(row.id, self.is_open(row.id)) == MarkerState::Absent;
        let is_possible = self.kind == ResourceKind::SqliteMarker && is_absent && self.rows().all(|it| it.id != row.id);
        if is_possible {
            let id = absence_row(row.id);
            self.apply_durably(&Change::Decide { id, rows: vec![OrderRow { id, ..row }], sends: Vec::new() });
        }
        is_possible
    }

    /// Commits without a flush, and returns the markers that are now stored.
    pub fn commit(&mut self, application: usize) -> Vec<GlobalId> {
        let transaction = self.open.remove(&application).filter(|found| found.unclosed == 0 || !self.has_guard());
        let mut stored = Vec::new();
        let Transaction { markers, anchors, mut sends, .. } = transaction.unwrap_or_default();
        if !self.has_guard() {
            anchors
                .into_iter()
                .for_each(|id| self.live.apply(&Change::Decide { id, rows: Vec::new(), sends: Vec::new() }));
        }
        for (id, rows) in markers {
            self.live.apply(&Change::Decide { id, rows, sends: std::mem::take(&mut sends) });
            stored.push(id);
        }
        stored
    }

    pub fn roll_back(&mut self, application: usize) {
        self.open.remove(&application);
    }

    pub fn flush(&mut self) {
        self.durable.clone_from(&self.live);
    }

    pub fn lose_power(&mut self) {
        self.open.clear();
        self.live.clone_from(&self.durable);
    }

    fn apply_durably(&mut self, change: &Change) {
        self.live.apply(change);
        self.flush();
    }

    /// Runs the next statement of a call. Returns its response, unless it has another statement or waits for a lock.
    pub fn execute(&mut self, call: &mut Call) -> Option<ResourceResponse> {
        Some(match &call.request {
            ResourceRequest::Attach { .. } => ResourceResponse::Attached { slots: None },
            ResourceRequest::Scan { .. } => ResourceResponse::Scanned(Vec::new()),
            ResourceRequest::Inspect { ids, .. } | ResourceRequest::Probe { ids, .. } => {
                let were_open = call.were_open.replace(ids.iter().map(|id| self.is_locked(*id)).collect())?;
                let found = ids.iter().zip(were_open).map(|(id, was_open)| self.live.marker_state(*id, was_open));
                ResourceResponse::Inspected(found.collect())
            }
            ResourceRequest::FenceAll { ids } if ids.iter().any(|id| self.is_locked(*id)) => return None,
            ResourceRequest::FenceAll { ids } => {
                ids.iter().for_each(|&id| self.apply_durably(&Change::Fence { id }));
                ResourceResponse::FencedAll(ids.iter().map(|id| self.live.markers[id]).collect())
            }
            ResourceRequest::Fence { id } if self.is_locked(*id) => return None,
            &ResourceRequest::Fence { id } => {
                self.apply_durably(&Change::Fence { id });
                ResourceResponse::Fenced(self.live.markers[&id])
            }
            ResourceRequest::ClearMarkers { from, .. } if self.is_locked(*from) => return None,
            ResourceRequest::ClearMarkers { from, through } => {
                let ids = self.live.markers.range(*from..=*through).map(|(id, _)| *id).collect();
                self.apply_durably(&Change::Clear { ids });
                ResourceResponse::Done
            }
            ResourceRequest::ReadSendRows { rows } => self.live.read(rows, true),
            ResourceRequest::CheckMarkers(check) => {
                let (change, response) = self.live.check(check);
                change.iter().for_each(|change| self.apply_durably(change));
                response
            }
            other => unreachable!("there are no branches: {other:?}"),
        })
    }
}
