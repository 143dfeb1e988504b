//! The sweep (P8) periodically scans each resource for orphaned prepared branches. These arise when a client that was
//! suspended prepares long after its transaction was rolled back, or when a database backend finishes a statement after
//! its client disconnected.

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, Heuristic, Outcome, ResourceKind, ResourceName, Timestamp, Xid};
use handfast_store::StoreError;

use super::attachment::AttachState;
use super::calls::ResourceCall;
use super::note::Note;
use super::timer::Timer;
use super::transaction::LiveTransaction;
use super::{Action, Context, Coordinator};
use crate::limits::{SCAN_PERIOD, SCANNED_BRANCHES_MAX, SWEEP_AGE};
use crate::state::Recorded;
use crate::{CallFailed, ResourceResponse, Response};

/// The owner of a prepared branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Owner {
    /// A live transaction or an operator will complete the branch.
    Attended,
    /// An orphan: the branch belongs to a transaction of this coordinator that has ended.
    Nobody,
    /// The transaction may have committed without a record in this log, so only an operator decides (P115).
    Unknown(GlobalId),
    /// The branch belongs to another coordinator or resource, and is never touched (D9).
    Foreign,
}

impl Coordinator {
    pub(super) fn scan(&mut self, cx: &mut Context<'_>, name: &ResourceName) {
        let Some(attachment) = self.attachments.get_mut(name) else {
            return;
        };
        // A last resource prepares nothing.
        if attachment.resource.kind.is_last_resource() {
            return;
        }
        if attachment.attach_state == AttachState::Attached && attachment.sweep.scanning_since.is_none() {
            attachment.sweep.scanning_since = Some(cx.now);
            self.call(cx.out, name, ResourceCall::Scan);
        }
    }

    pub(super) fn scanned(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        result: Result<ResourceResponse, CallFailed>,
    ) -> Result<(), StoreError> {
        let sweep = &mut self.attachments.get_mut(name).expect("the caller found it").sweep;
        let started_at = sweep.scanning_since.take().unwrap_or(cx.now);
        if let Some(request) = sweep.adopter.take() {
            self.respond(cx, request, Ok(Response::Done));
        }
        let found_nothing = matches!(&result, Ok(ResourceResponse::Scanned(xids)) if xids.is_empty());
        if !(found_nothing && is(Mutant::SweepsOnce)) {
            self.timers.set(cx.now.after(SCAN_PERIOD), Timer::Scan(name.clone()));
        }
        let Ok(ResourceResponse::Scanned(xids)) = result else {
            return Ok(());
        };
        let mut seen = BTreeMap::new();
        let mut unknown = BTreeMap::new();
        for xid in xids.into_iter().take(SCANNED_BRANCHES_MAX) {
            match self.owner(cx, name, &xid)? {
                Owner::Nobody => {
                    let first = self.attachments[name].sweep.seen.get(&xid).copied();
                    seen.insert(xid, first.unwrap_or(cx.now));
                }
                Owner::Unknown(id) => {
                    let first = self.attachments[name].sweep.unknown.get(&id).copied();
                    if first.is_none() {
                        cx.out.push(Action::Note(Note::Unknown { id, resource: name.clone() }));
                    }
                    unknown.insert(id, first.unwrap_or(cx.now));
                }
                Owner::Attended | Owner::Foreign => {}
            }
        }
        let sweep = &mut self.attachments.get_mut(name).expect("the caller found it").sweep;
        sweep.was_clean |= seen.is_empty();
        (sweep.seen, sweep.unknown) = (seen, unknown);
        self.await_barrier(cx, name, started_at);
        self.admit(cx, name);
        Ok(())
    }

    /// Requests a log barrier for branches that two scans saw far enough apart. The sweep may complete them only after
    /// the current log is applied, because a pending entry may decide one of them.
    fn await_barrier(&mut self, cx: &mut Context<'_>, name: &ResourceName, started_at: Timestamp) {
        let sweep = &mut self.attachments.get_mut(name).expect("the caller found it").sweep;
        let eligible = |(xid, first): &(&Xid, &Timestamp)| {
            **first < started_at && started_at.since(**first) >= SWEEP_AGE && !sweep.ending.contains(*xid)
        };
        let eligible: Vec<Xid> = sweep.seen.iter().filter(eligible).map(|(xid, _)| xid.clone()).collect();
        if eligible.is_empty() || sweep.at_barrier {
            return;
        }
        sweep.at_barrier = true;
        let barrier = self.next_barrier();
        self.barriers.insert(barrier, (name.clone(), eligible));
        cx.out.push(Action::Barrier { barrier });
    }

    pub(super) fn barrier_passed(&mut self, cx: &mut Context<'_>, barrier: u64) -> Result<(), StoreError> {
        // The resource may have been removed or re-registered meanwhile.
        let Some((name, eligible)) = self.barriers.remove(&barrier) else {
            return Ok(());
        };
        let Some(attachment) = self.attachments.get_mut(&name) else { return Ok(()) };
        attachment.sweep.at_barrier = false;
        let is_service = attachment.resource.kind == ResourceKind::Service;
        for xid in eligible {
            if self.owner(cx, &name, &xid)? != Owner::Nobody {
                continue;
            }
            let id = GlobalId::try_from(&xid).expect("only branches of our own are seen");
            // An operator has given up on the service, but its messages still wait for the rows (P200).
            if is_service && self.transactions.get(&id).is_some_and(LiveTransaction::awaits_rows) {
                continue;
            }
            let is_recorded = cx.state.transaction(id).is_some();
            let purpose = match cx.state.outcome(cx.store, id)? {
                Recorded::Delegated => continue,
                // The operator has already forgotten this heuristic outcome. Databases never list such a branch.
                Recorded::Decided { heuristic: Some(heuristic), .. }
                    if !is_recorded && is_service && heuristic != Heuristic::Hazard =>
                {
                    ResourceCall::Forget { xid }
                }
                Recorded::Decided { outcome, .. } => ResourceCall::Sweep { xid, outcome },
                Recorded::Unknown | Recorded::Forgotten if is(Mutant::PresumesCommit) => {
                    ResourceCall::Sweep { xid, outcome: Outcome::Committed }
                }
                // Presumed abort, which `owner` has found to apply.
                Recorded::Unknown | Recorded::Forgotten => ResourceCall::Sweep { xid, outcome: Outcome::RolledBack },
            };
            if let (ResourceCall::Sweep { xid, .. } | ResourceCall::Forget { xid }, Some(attachment)) =
                (&purpose, self.attachments.get_mut(&name))
            {
                attachment.sweep.ending.insert(xid.clone());
            }
            self.enqueue(cx, &name, purpose);
        }
        Ok(())
    }

    pub(super) fn swept(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        xid: &Xid,
        outcome: Outcome,
        result: &Result<ResourceResponse, CallFailed>,
    ) {
        let sweep = &mut self.attachments.get_mut(name).expect("the caller found it").sweep;
        sweep.ending.remove(xid);
        // If the call failed, the next scan finds the branch again.
        let Ok(reply) = result else { return };
        sweep.seen.remove(xid);
        let id = GlobalId::try_from(xid).expect("only branches of our own are swept");
        match reply {
            ResourceResponse::Heuristic(heuristic) if !is_given_up(cx, id, name) => {
                self.ended_heuristically(cx, id, name, outcome, *heuristic);
            }
            ResourceResponse::Done if is_given_up(cx, id, name) => {
                cx.out.push(Action::Note(Note::EndedLate { id, outcome, resource: name.clone() }));
            }
            _ => {}
        }
        self.admit(cx, name);
    }

    fn owner(&self, cx: &Context<'_>, name: &ResourceName, xid: &Xid) -> Result<Owner, StoreError> {
        let Ok(id) = GlobalId::try_from(xid) else {
            return Ok(Owner::Foreign);
        };
        if id.coordinator != self.identity.coordinator || xid.bqual != name.bqual() {
            return Ok(Owner::Foreign);
        }
        // A heuristic outcome may have created a record for a transaction that had none. Such a record covers only the
        // branches that it lists, excluding those that were given up on.
        let record = cx.state.transaction(id);
        let is_recorded = record
            .is_some_and(|record| record.is_undecided() || record.resources().any(|named| named == name))
            && !is_given_up(cx, id, name);
        let is_attended = self.transactions.contains_key(&id) || is_recorded;
        if is_attended && !is(Mutant::SweepsLive) {
            return Ok(Owner::Attended);
        }
        let is_known = match cx.state.outcome(cx.store, id)? {
            Recorded::Decided { .. } | Recorded::Delegated => true,
            Recorded::Unknown => self.has_issued(id),
            // A restored resource can bring back a branch whose commit has expired here.
            Recorded::Forgotten => self.reasons.has(id),
        };
        let presumes = is(Mutant::PresumesAbortAfterRestore) || is(Mutant::AdoptsWithoutOperator);
        Ok(if is_known || presumes { Owner::Nobody } else { Owner::Unknown(id) })
    }
}

/// Whether an operator gave up on the branch because its resource was lost (P16). If the resource comes back, the
/// branch is completed as decided.
fn is_given_up(cx: &Context<'_>, id: GlobalId, name: &ResourceName) -> bool {
    let branch = cx.state.transaction(id).and_then(|record| record.branch(name));
    branch.is_some_and(|branch| branch.heuristic == Some(Heuristic::Hazard))
}
