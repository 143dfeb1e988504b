//! Handles the coordinator's requests to the simulated database, as the real drivers do.

use std::collections::BTreeSet;

use handfast_coordinator::{CallFailed, Identity, ResourceRequest, ResourceResponse};
use handfast_protocol::{CoordinatorId, GlobalId, Heuristic, Outcome, PrepareVote, ResourceKind, Xid};

use super::{Blocked, Change, Completion, Database};
use crate::plan::Mutant;
use crate::probes::Probe;
use crate::server::Caller;

/// SQLite's error message when the file is locked.
pub(super) const BUSY: &str = "database is locked";

/// `max_prepared_transactions` (P9). The number is low, so that clients run out of slots.
pub(super) const SLOTS: u32 = 3;

impl Database {
    pub fn send_request(&mut self, caller: Caller, request: &ResourceRequest) {
        if let Some(failure) = self.failure() {
            return self.respond(caller, Err(failure));
        }
        self.has_server = true;
        // BUSY is never an outcome (P15). A writer blocks no reader.
        let is_locked = self.profile.is_embedded && (!self.blocks.is_empty() || self.is_committing());
        if is_locked
            && !matches!(
                request,
                ResourceRequest::Inspect { .. } | ResourceRequest::Scan { .. } | ResourceRequest::ReadSendRows { .. }
            )
        {
            return self.refuse(caller, BUSY);
        }
        let is_last = self.resource.kind != ResourceKind::PostgresTwoPhase;
        match request {
            ResourceRequest::Commit { xid } | ResourceRequest::Rollback { xid }
                if is_last || GlobalId::try_from(xid).is_err() =>
            {
                self.refuse(caller, "it has no branch of that name");
            }
            ResourceRequest::Fence { .. } | ResourceRequest::FenceAll { .. } | ResourceRequest::Inspect { .. }
                if !is_last =>
            {
                self.refuse(caller, "it is no last resource")
            }
            ResourceRequest::Attach { identity, adopt } => self.attach(caller, *identity, *adopt),
            ResourceRequest::Scan { coordinator } => self.scan(caller, *coordinator),
            ResourceRequest::Commit { xid } => self.finish(caller, request, xid, Outcome::Committed),
            ResourceRequest::Rollback { xid } => self.finish(caller, request, xid, Outcome::RolledBack),
            ResourceRequest::Fence { id } => self.fence(caller, request, &[*id]),
            ResourceRequest::FenceAll { ids } => self.fence(caller, request, ids),
            ResourceRequest::ListMarkers { user } => self.respond(caller, Ok(self.live.list(*user))),
            ResourceRequest::ReadSendRows { rows } => self.respond(caller, Ok(self.live.read(rows, is_last))),
            ResourceRequest::Inspect { ids, .. } | ResourceRequest::Probe { ids, .. } => {
                // Over ODBC, only a probe that waits can tell an absent marker from an open one (P138).
                let is_prompt = matches!(request, ResourceRequest::Inspect { is_prompt: true, .. });
                let looks_open = is_locked || is_prompt && self.resource.kind == ResourceKind::OdbcMarker;
                let found = ids.iter().map(|id| self.live.marker_state(*id, looks_open || self.is_open(*id)));
                self.respond(caller, Ok(ResourceResponse::Inspected(found.collect())));
            }
            ResourceRequest::CheckMarkers(check) => match self.live.check(check) {
                (Some(change), response) => self.write_and_respond(caller, change, response),
                (None, response) => self.respond(caller, Ok(response)),
            },
            ResourceRequest::ClearMarkers { from, through } => {
                let within = self.live.markers.range(*from..=*through);
                let committed = within.filter(|(_, outcome)| **outcome == Outcome::Committed);
                let ids: BTreeSet<GlobalId> = committed.map(|(id, _)| *id).collect();
                self.seen[Probe::MarkersCleared] += ids.len() as u64;
                self.write(
                    Change::Clear { ids },
                    Some(Completion::Caller { caller, result: Ok(ResourceResponse::Done) }),
                );
            }
            // The response follows a write that changes nothing, and so all earlier ones (P124).
            ResourceRequest::Prepare { xid } if self.live.has_prepared(xid) => {
                let nothing = Change::Clear { ids: BTreeSet::new() };
                self.write_and_respond(caller, nothing, ResourceResponse::Voted(PrepareVote::Commit));
            }
            ResourceRequest::Prepare { .. }
            | ResourceRequest::CommitMany { .. }
            | ResourceRequest::Abort { .. }
            | ResourceRequest::UndoSends { .. }
            | ResourceRequest::Forget { .. } => {
                self.refuse(caller, "a database is prepared by its client");
            }
        }
    }

    fn refuse(&mut self, caller: Caller, cause: &str) {
        let resource = self.resource.name.clone();
        self.respond(caller, Err(CallFailed::Refused { resource, cause: cause.to_owned() }));
    }

    fn respond(&mut self, caller: Caller, result: Result<ResourceResponse, CallFailed>) {
        self.answered.push(Completion::Caller { caller, result });
    }

    fn write_and_respond(&mut self, caller: Caller, change: Change, told: ResourceResponse) {
        self.write(change, Some(Completion::Caller { caller, result: Ok(told) }));
    }

    /// Lets the coordinator in, or answers that the database does not know it, or has seen a later epoch or another incarnation
    /// (P3).
    fn attach(&mut self, caller: Caller, identity: Identity, adopt: bool) {
        let found = self.live.attachments.get(&identity.coordinator).copied();
        let is_ahead = |found: &Identity| {
            (found.incarnation, found.epoch) != (identity.incarnation, identity.epoch)
                && (found.incarnation != identity.incarnation || found.epoch > identity.epoch)
        };
        match found {
            Some(found) if !adopt && is_ahead(&found) => self.respond(caller, Ok(ResourceResponse::Ahead { found })),
            None if !adopt => self.respond(caller, Ok(ResourceResponse::UnknownCoordinator)),
            Some(_) | None => {
                let slots = (self.resource.kind == ResourceKind::PostgresTwoPhase).then_some(self.slots);
                self.write_and_respond(caller, Change::Attach(identity), ResourceResponse::Attached { slots });
                if self.mutant == Mutant::SweepsEverything {
                    let prepared: Vec<Xid> = self.live.prepared.iter().map(|(xid, _)| xid.clone()).collect();
                    prepared.into_iter().for_each(|xid| self.write(Change::RollbackPrepared { xid }, None));
                }
            }
        }
    }

    fn scan(&mut self, caller: Caller, coordinator: CoordinatorId) {
        let is_ours = |xid: &&Xid| GlobalId::try_from(*xid).is_ok_and(|id| id.coordinator == coordinator);
        let xids = self.live.prepared.iter().map(|(xid, _)| xid).filter(is_ours).cloned().collect();
        self.respond(caller, Ok(ResourceResponse::Scanned(xids)));
    }

    /// Completes a prepared branch. If the branch is gone, a marker row shows that it already committed; without a row
    /// it was rolled back (P7).
    fn finish(&mut self, caller: Caller, request: &ResourceRequest, xid: &Xid, outcome: Outcome) {
        let id = GlobalId::try_from(xid).expect("only branches of our own are asked about");
        if self.is_held(id) {
            self.seen[Probe::Blocked] += 1;
            return self.blocked.push(Blocked::Request { caller, request: request.clone() });
        }
        let is_prepared = self.live.has_prepared(xid);
        match (outcome, is_prepared) {
            (Outcome::Committed, true) if self.mutant == Mutant::AcknowledgesUndone => {
                self.respond(caller, Ok(ResourceResponse::Done));
            }
            (Outcome::Committed, true) => {
                let change = Change::CommitPrepared { xid: xid.clone(), id };
                self.write_and_respond(caller, change, ResourceResponse::Done);
            }
            (Outcome::RolledBack, true) => {
                self.seen[Probe::PreparedRolledBack] += 1;
                self.write_and_respond(caller, Change::RollbackPrepared { xid: xid.clone() }, ResourceResponse::Done);
            }
            (outcome, false) => {
                let told = match (outcome, self.live.markers.get(&id)) {
                    (Outcome::Committed, Some(Outcome::Committed)) => {
                        self.seen[Probe::CommittedBefore] += 1;
                        ResourceResponse::Done
                    }
                    (Outcome::Committed, None) => ResourceResponse::Heuristic(Heuristic::Hazard),
                    (Outcome::Committed, Some(Outcome::RolledBack)) => ResourceResponse::Heuristic(Heuristic::Rollback),
                    (Outcome::RolledBack, None | Some(Outcome::RolledBack)) => ResourceResponse::Done,
                    (Outcome::RolledBack, Some(Outcome::Committed)) => ResourceResponse::Heuristic(Heuristic::Commit),
                };
                self.respond(caller, Ok(told));
            }
        }
    }

    /// An operator ends a prepared branch, and the end is durable at once. Returns the id of its transaction, or `None` if there
    /// is no branch to end.
    pub fn end_by_hand(&mut self, outcome: Outcome) -> Option<GlobalId> {
        let free = |xid: &&Xid| GlobalId::try_from(*xid).is_ok_and(|id| !self.is_held(id));
        let xid = self.live.prepared.iter().map(|(xid, _)| xid).find(free).filter(|_| self.is_up)?.clone();
        self.end_branch(xid, outcome)
    }

    pub(super) fn end_branch(&mut self, xid: Xid, outcome: Outcome) -> Option<GlobalId> {
        let id = GlobalId::try_from(&xid).ok()?;
        self.write(
            match outcome {
                Outcome::Committed => Change::CommitPrepared { xid, id },
                Outcome::RolledBack => Change::RollbackPrepared { xid },
            },
            None,
        );
        self.flush();
        Some(id)
    }

    /// Finds out how a last resource decided: waits for a commit in flight, keeps a late commit out, and makes the row durable
    /// that it reads (P12).
    fn fence(&mut self, caller: Caller, request: &ResourceRequest, ids: &[GlobalId]) {
        let told = |outcomes: Vec<Outcome>| match request {
            ResourceRequest::Fence { .. } => ResourceResponse::Fenced(outcomes[0]),
            _ => ResourceResponse::FencedAll(outcomes),
        };
        if self.mutant == Mutant::PresumesDelegated {
            return self.respond(caller, Ok(told(vec![Outcome::RolledBack; ids.len()])));
        }
        if !self.flushes {
            return self.refuse(caller, "it does not flush each commit (P49)");
        }
        if ids.iter().any(|id| self.is_held(*id)) {
            self.seen[Probe::Blocked] += 1;
            return self.blocked.push(Blocked::Request { caller, request: request.clone() });
        }
        let outcome_of = |id| self.live.markers.get(id).copied().unwrap_or(Outcome::RolledBack);
        let outcomes: Vec<Outcome> = ids.iter().map(outcome_of).collect();
        for outcome in &outcomes {
            match outcome {
                Outcome::Committed => self.seen[Probe::FencedCommitted] += 1,
                Outcome::RolledBack => self.seen[Probe::FencedRolledBack] += 1,
            }
        }
        let is_trusted = self.mutant == Mutant::TrustsVisibleRow && !outcomes.contains(&Outcome::RolledBack);
        if self.mutant == Mutant::LooksWithoutFence || is_trusted {
            return self.respond(caller, Ok(told(outcomes)));
        }
        let (&id, others) = ids.split_last().expect("a fence names a transaction");
        others.iter().for_each(|&id| self.write(Change::Fence { id }, None));
        self.write_and_respond(caller, Change::Fence { id }, told(outcomes));
    }
}
