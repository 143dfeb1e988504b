//! A model of a database or service: its marker rows, its prepared branches and the outcome of each transaction.

use std::collections::{BTreeMap, BTreeSet};

use handfast_coordinator::{CallFailed, Identity, Resource, ResourceRequest, ResourceResponse};
use handfast_protocol::{CommitResult, GlobalId, Heuristic, MarkerState, Outcome, PrepareVote, ResourceKind, Xid};

pub struct Database {
    pub resource: Resource,
    pub up: bool,
    /// The next vote of a service.
    pub next_vote: PrepareVote,
    coordinator_identity: Option<Identity>,
    rows: BTreeMap<GlobalId, Outcome>,
    prepared: BTreeSet<Xid>,
    /// The transactions that are committed in this database.
    pub committed: BTreeSet<GlobalId>,
    /// The transactions that can never commit here, because they were fenced or their prepared branch was rolled back.
    pub rolled_back: BTreeSet<GlobalId>,
    /// The marker rows that the last deletion removed.
    pub cleared: Vec<GlobalId>,
}

/// `max_prepared_transactions` of the two-phase database.
pub const SLOTS: u32 = 6;

impl Database {
    pub fn new(resource: Resource) -> Database {
        Database {
            resource,
            up: true,
            next_vote: PrepareVote::Commit,
            coordinator_identity: None,
            rows: BTreeMap::new(),
            prepared: BTreeSet::new(),
            committed: BTreeSet::new(),
            rolled_back: BTreeSet::new(),
            cleared: Vec::new(),
        }
    }

    /// Returns whether the transaction is committed here, and whether it can never commit.
    pub fn had(&self, id: GlobalId) -> (bool, bool) {
        (self.committed.contains(&id), self.rolled_back.contains(&id))
    }

    pub fn prepared(&self) -> usize {
        self.prepared.len()
    }

    /// Executes a request immediately. While the database is down, the request fails without effect.
    pub fn execute(&mut self, request: &ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        if !self.up {
            let resource = self.resource.name.clone();
            return Err(CallFailed::Unreachable { resource, cause: "it is down".to_owned() });
        }
        Ok(match request {
            ResourceRequest::Attach { identity, .. } => self.attach(*identity),
            ResourceRequest::Scan { .. } => ResourceResponse::Scanned(self.prepared.iter().cloned().collect()),
            ResourceRequest::Prepare { xid } => self.vote(xid),
            ResourceRequest::Commit { xid } => self.commit_prepared(xid),
            ResourceRequest::CommitMany { commits } => {
                let results = commits.iter().map(|commit| match self.commit_prepared(&commit.xid) {
                    ResourceResponse::Heuristic(heuristic) => CommitResult::Heuristic(heuristic),
                    _ if commit.hold => CommitResult::Held,
                    _ => CommitResult::Done,
                });
                ResourceResponse::Committed(results.collect())
            }
            ResourceRequest::Rollback { xid } | ResourceRequest::Abort { xid, .. } => {
                if self.prepared.remove(xid) {
                    self.rolled_back.insert(id_of(xid));
                }
                ResourceResponse::Done
            }
            ResourceRequest::Fence { id } => ResourceResponse::Fenced(self.fence(*id)),
            ResourceRequest::FenceAll { ids } => {
                ResourceResponse::FencedAll(ids.iter().map(|id| self.fence(*id)).collect())
            }
            ResourceRequest::Inspect { ids, .. } | ResourceRequest::Probe { ids, .. } => {
                let found = |id| match self.rows.get(id) {
                    Some(Outcome::Committed) => MarkerState::Stored,
                    Some(Outcome::RolledBack) | None => MarkerState::Absent,
                };
                ResourceResponse::Inspected(ids.iter().map(found).collect())
            }
            ResourceRequest::CheckMarkers(_) | ResourceRequest::ListMarkers { .. } => {
                unreachable!("this host sets no feature level")
            }
            ResourceRequest::ReadSendRows { .. } | ResourceRequest::UndoSends { .. } => {
                unreachable!("no client writes send rows")
            }
            ResourceRequest::ClearMarkers { from, through } => {
                let within: Vec<GlobalId> = self.rows.range(*from..=*through).map(|(id, _)| *id).collect();
                self.cleared = within.into_iter().filter(|id| self.rows[id] == Outcome::Committed).collect();
                self.cleared.iter().for_each(|id| {
                    self.rows.remove(id);
                });
                ResourceResponse::Done
            }
            ResourceRequest::Forget { .. } => ResourceResponse::Done,
        })
    }

    fn fence(&mut self, id: GlobalId) -> Outcome {
        let outcome = *self.rows.entry(id).or_insert(Outcome::RolledBack);
        // An abandoned marker query may run after the row was deleted. The row that it writes then decides nothing, and
        // its response is dropped.
        if outcome == Outcome::RolledBack && !self.committed.contains(&id) {
            self.rolled_back.insert(id);
        }
        outcome
    }

    fn attach(&mut self, identity: Identity) -> ResourceResponse {
        match self.coordinator_identity {
            Some(found) if found.epoch > identity.epoch => ResourceResponse::Ahead { found },
            Some(_) | None => {
                self.coordinator_identity = Some(identity);
                let bounded = self.resource.kind == ResourceKind::PostgresTwoPhase;
                ResourceResponse::Attached { slots: bounded.then_some(SLOTS) }
            }
        }
    }

    /// A service may prepare a branch after its rollback, if the work arrived late.
    fn vote(&mut self, xid: &Xid) -> ResourceResponse {
        if self.next_vote == PrepareVote::Commit {
            self.prepared.insert(xid.clone());
        }
        ResourceResponse::Voted(self.next_vote)
    }

    /// An unknown branch was committed earlier if its marker row says so. Otherwise it was rolled back (P7).
    fn commit_prepared(&mut self, xid: &Xid) -> ResourceResponse {
        let id = id_of(xid);
        if self.prepared.remove(xid) {
            self.rows.insert(id, Outcome::Committed);
            self.committed.insert(id);
        } else if self.rows.get(&id) != Some(&Outcome::Committed) {
            return ResourceResponse::Heuristic(Heuristic::Hazard);
        }
        ResourceResponse::Done
    }

    /// A client's `PREPARE TRANSACTION`.
    pub fn prepare(&mut self, xid: &Xid) -> bool {
        let possible = self.up && self.prepared.len() < SLOTS as usize;
        if possible {
            self.prepared.insert(xid.clone());
        }
        possible
    }

    /// Commits a client's transaction with its marker row. An existing row prevents the commit (P12).
    pub fn commit_with_row(&mut self, id: GlobalId) -> Option<Outcome> {
        if !self.up {
            return None;
        }
        if self.rows.contains_key(&id) {
            return Some(Outcome::RolledBack);
        }
        self.rows.insert(id, Outcome::Committed);
        self.committed.insert(id);
        Some(Outcome::Committed)
    }
}

fn id_of(xid: &Xid) -> GlobalId {
    GlobalId::try_from(xid).expect("only our branches are in the model")
}
