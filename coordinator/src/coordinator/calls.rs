//! Calls to resources. Calls are queued until the resource is attached, and only a bounded number run concurrently.
//! Each response is routed to its handler.

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::marker::{Anchor, absence_row, send_row};
use handfast_protocol::{
    BranchCommit, GlobalId, MarkerCheck, Outcome, RequestId, ResourceKind, ResourceName, SendRows, Xid,
};
use handfast_store::StoreError;

use super::adoption::Adopter;
use super::attachment::AttachState;
use super::ordered_commits::results_fit;
use super::transaction::{BranchPhase, Phase};
use super::{Action, Context, Coordinator};
use crate::limits::CALLS_MAX;
use crate::{CallFailed, CallId, Identity, ResourceRequest, ResourceResponse};

/// The purpose of a call to a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ResourceCall {
    /// Attaches the resource. For an adoption, carries the operator's request (P3).
    Attach {
        adopt: Option<RequestId>,
    },
    /// Reads what a verdict needs (P164).
    ListMarkers {
        user: Identity,
        adopter: Option<Adopter>,
    },
    Scan,
    Prepare {
        id: GlobalId,
    },
    /// Phase two of a recorded transaction.
    Notify {
        id: GlobalId,
    },
    /// Commits at a service in decision order, each with whether it is held (P19, P200).
    CommitMany {
        commits: Vec<(GlobalId, bool)>,
    },
    Fence {
        id: GlobalId,
    },
    /// Looks for the marker row of a session's first commit (P160).
    LookUpMarker {
        id: GlobalId,
    },
    /// The same for its first prepared branch.
    LookUpBranch {
        id: GlobalId,
    },
    /// Shows that the server has a session at the database, which a client's probe then finds (P161).
    CheckBeforeGo {
        id: GlobalId,
    },
    /// The check that these prepares wait for (P126). `anchors` pairs some of them with the rows of their anchors.
    CheckPrepares {
        ids: Vec<GlobalId>,
        anchors: Vec<(GlobalId, GlobalId)>,
    },
    /// A check that only answers the owner's request.
    CheckForOwner {
        id: GlobalId,
        request: RequestId,
        probes: bool,
    },
    /// Reads the absence row of a transaction that has rolled back (P129).
    ReadAbsence {
        id: GlobalId,
    },
    /// The two calls of a round (P127).
    Check {
        ids: Vec<GlobalId>,
    },
    FenceAll {
        ids: Vec<GlobalId>,
    },
    /// The two steps of a check of send rows (P251).
    ReadSendRows {
        rows: Vec<SendRows>,
    },
    UndoSends {
        id: GlobalId,
        rows: BTreeSet<u32>,
    },
    /// Rolls back a branch of an unlogged transaction. If the call fails, the sweep rolls the branch back.
    Undo {
        id: GlobalId,
    },
    /// Commits or rolls back an orphaned branch (P8).
    Sweep {
        xid: Xid,
        outcome: Outcome,
    },
    /// A step in the verification of commits (P111).
    Verify(ResourceRequest),
    Clear {
        from: GlobalId,
        through: GlobalId,
    },
    /// Deletes the stored rows of all anchors (P137).
    ClearAnchors,
    /// Deletes the send rows of all transactions up to this one (P253).
    ClearSendRows {
        through: GlobalId,
    },
    Forget {
        xid: Xid,
    },
}

impl ResourceCall {
    /// The operator's request for an adoption that waits for this call.
    pub fn adopter(&self) -> Option<RequestId> {
        match self {
            ResourceCall::Attach { adopt } => *adopt,
            ResourceCall::ListMarkers { adopter, .. } => adopter.map(|adopter| adopter.request),
            _ => None,
        }
    }
}

impl Coordinator {
    /// Queues a call, which starts as soon as the resource is available.
    pub(super) fn enqueue(&mut self, cx: &mut Context<'_>, name: &ResourceName, purpose: ResourceCall) {
        if let Some(attachment) = self.attachments.get_mut(name) {
            attachment.queue.push_back(purpose);
            self.dispatch_calls(cx, name);
        }
    }

    /// Starts queued calls until the concurrency limit is reached.
    pub(super) fn dispatch_calls(&mut self, cx: &mut Context<'_>, name: &ResourceName) {
        loop {
            let Some(attachment) = self.attachments.get_mut(name) else {
                return;
            };
            if attachment.attach_state != AttachState::Attached || attachment.running >= CALLS_MAX {
                return;
            }
            if !attachment.is_committing
                && let Some(commits) = self.next_commits(name)
            {
                let attachment = self.attachments.get_mut(name).expect("it was there above");
                attachment.is_committing = true;
                attachment.queue.push_front(ResourceCall::CommitMany { commits });
            }
            let next = self.attachments[name].queue.iter().position(|queued| !self.overlaps_check(name, queued));
            let Some(purpose) = next.and_then(|next| self.attachments.get_mut(name)?.queue.remove(next)) else {
                return;
            };
            let Some(purpose) = self.still_due(name, purpose) else {
                continue;
            };
            self.attachments.get_mut(name).expect("it was there above").running += 1;
            self.call(cx.out, name, purpose);
        }
    }

    /// Starts a call immediately. The caller enforces the concurrency limit.
    pub(super) fn call(&mut self, out: &mut Vec<Action>, name: &ResourceName, purpose: ResourceCall) {
        let xid = |id: GlobalId| id.branch(name.bqual());
        let identity = self.identity;
        let request = match &purpose {
            ResourceCall::Attach { adopt } => ResourceRequest::Attach { identity, adopt: adopt.is_some() },
            ResourceCall::ListMarkers { user, .. } => ResourceRequest::ListMarkers { user: *user },
            ResourceCall::Scan | ResourceCall::LookUpBranch { .. } => {
                ResourceRequest::Scan { coordinator: identity.coordinator }
            }
            ResourceCall::LookUpMarker { id } => {
                let (coordinator, ids) = (identity.coordinator, vec![*id]);
                ResourceRequest::CheckMarkers(Box::new(MarkerCheck {
                    coordinator,
                    series: 0,
                    ids,
                    expected: None,
                    next: None,
                }))
            }
            ResourceCall::Prepare { id } => ResourceRequest::Prepare { xid: xid(*id) },
            ResourceCall::Notify { id } => match self.transactions.get(id).map(|transaction| transaction.phase) {
                Some(Phase::Ending { outcome: Outcome::Committed }) => ResourceRequest::Commit { xid: xid(*id) },
                _ => self.rollback_request(*id, name),
            },
            ResourceCall::CommitMany { commits } => {
                let commits = commits.iter().map(|&(id, hold)| BranchCommit { xid: xid(id), hold }).collect();
                ResourceRequest::CommitMany { commits }
            }
            ResourceCall::Fence { id } => {
                self.attachments.get_mut(name).expect("only attached resources are called").fencing.insert(*id);
                ResourceRequest::Fence { id: *id }
            }
            ResourceCall::CheckPrepares { ids, anchors } => {
                let probed: Vec<GlobalId> = ids.iter().copied().filter(|id| self.probes_prepare(*id, name)).collect();
                let ids = ids.iter().chain(anchors.iter().map(|(_, row)| row)).copied().collect();
                match probed.is_empty() {
                    true => ResourceRequest::Inspect { ids, is_prompt: true },
                    false => ResourceRequest::Probe { ids, probed },
                }
            }
            ResourceCall::CheckBeforeGo { id } | ResourceCall::CheckForOwner { id, .. } => {
                ResourceRequest::Inspect { ids: vec![*id], is_prompt: true }
            }
            ResourceCall::ReadAbsence { id } => {
                ResourceRequest::Inspect { ids: vec![absence_row(*id)], is_prompt: true }
            }
            ResourceCall::Check { ids } => ResourceRequest::Inspect { ids: ids.clone(), is_prompt: false },
            ResourceCall::FenceAll { ids } => {
                self.attachments.get_mut(name).expect("only attached resources are called").fencing.extend(ids);
                ResourceRequest::FenceAll { ids: ids.clone() }
            }
            ResourceCall::ReadSendRows { rows } => ResourceRequest::ReadSendRows { rows: rows.clone() },
            ResourceCall::UndoSends { id, rows } => ResourceRequest::UndoSends { xid: xid(*id), rows: rows.clone() },
            ResourceCall::ClearSendRows { through } => ResourceRequest::ClearMarkers {
                from: send_row(*identity.ids().start(), 0),
                through: send_row(
                    if is(Mutant::ClearsSendRowsEarly) { self.own_id(u64::MAX) } else { *through },
                    u32::MAX,
                ),
            },
            ResourceCall::Undo { id } => self.rollback_request(*id, name),
            ResourceCall::Sweep { xid, outcome: Outcome::Committed } => ResourceRequest::Commit { xid: xid.clone() },
            ResourceCall::Sweep { xid, outcome: Outcome::RolledBack } => ResourceRequest::Rollback { xid: xid.clone() },
            ResourceCall::Clear { from, through } => ResourceRequest::ClearMarkers { from: *from, through: *through },
            ResourceCall::ClearAnchors => {
                ResourceRequest::ClearMarkers { from: Anchor::row(0), through: Anchor::row(u128::MAX) }
            }
            ResourceCall::Verify(request) => request.clone(),
            ResourceCall::Forget { xid } => ResourceRequest::Forget { xid: xid.clone() },
        };
        let call = self.next_call();
        out.push(Action::Call { call, resource: self.attachments[name].resource.clone(), request });
        self.calls.insert(call, (name.clone(), purpose));
    }

    /// Builds the request for a queued call that is about to start. Returns `None` if the call is no longer needed.
    fn still_due(&mut self, name: &ResourceName, purpose: ResourceCall) -> Option<ResourceCall> {
        let found = |id: &GlobalId| self.transactions.get(id);
        let phase = |id: &GlobalId| Some(found(id)?.branches.get(name)?.phase);
        let due = match &purpose {
            // The transaction was rolled back meanwhile, so roll back its work at the service instead.
            ResourceCall::Prepare { id } if phase(id) != Some(BranchPhase::Preparing) => {
                return Some(ResourceCall::Undo { id: *id });
            }
            ResourceCall::Notify { id } => phase(id) == Some(BranchPhase::Notifying),
            ResourceCall::Fence { id } | ResourceCall::LookUpMarker { id } => {
                found(id).is_some_and(|found| found.phase.is_in_doubt())
            }
            ResourceCall::Attach { .. }
            | ResourceCall::ListMarkers { .. }
            | ResourceCall::Scan
            | ResourceCall::Prepare { .. }
            | ResourceCall::CommitMany { .. }
            | ResourceCall::LookUpBranch { .. }
            | ResourceCall::CheckBeforeGo { .. }
            | ResourceCall::CheckPrepares { .. }
            | ResourceCall::CheckForOwner { .. }
            | ResourceCall::ReadAbsence { .. }
            | ResourceCall::Check { .. }
            | ResourceCall::FenceAll { .. }
            | ResourceCall::Undo { .. }
            | ResourceCall::Sweep { .. }
            | ResourceCall::Clear { .. }
            | ResourceCall::ClearAnchors
            | ResourceCall::ReadSendRows { .. }
            | ResourceCall::UndoSends { .. }
            | ResourceCall::ClearSendRows { .. }
            | ResourceCall::Verify(_)
            | ResourceCall::Forget { .. } => true,
        };
        due.then_some(purpose)
    }

    /// Handles the response to a call, or its failure.
    pub(super) fn called(
        &mut self,
        cx: &mut Context<'_>,
        call: CallId,
        result: Result<ResourceResponse, CallFailed>,
    ) -> Result<(), StoreError> {
        // An unknown call belongs to a registration that has since been removed.
        let Some((name, purpose)) = self.calls.remove(&call) else {
            return Ok(());
        };
        let Some(attachment) = self.attachments.get_mut(&name) else {
            return Ok(());
        };
        let result = result.and_then(|reply| check_response_type(&name, &purpose, reply));
        if let Err(failure @ CallFailed::NotWritable { .. }) = &result {
            attachment.outage = Some(failure.clone());
        }
        // A participant may fail one prepare for its work alone. The rollback that follows shows whether it is down.
        let is_of_work = attachment.resource.kind == ResourceKind::Participant
            && matches!((&purpose, &result), (ResourceCall::Prepare { .. }, Err(_)));
        // The verification reports its failures only if they last, and its success says nothing about other calls.
        if !is_of_work
            && !matches!(
                purpose,
                ResourceCall::Verify(_)
                    | ResourceCall::ListMarkers { .. }
                    | ResourceCall::LookUpMarker { .. }
                    | ResourceCall::CheckBeforeGo { .. }
            )
        {
            attachment.problem = result.as_ref().err().cloned();
            if let Err(failure) = &result {
                attachment.failed_at = Some(cx.now);
                self.note_failure(cx, &name, failure);
            }
        }
        self.note_tables(cx, &name, &result);
        let attachment = self.attachments.get_mut(&name).expect("it was there above");
        match purpose {
            ResourceCall::Attach { .. }
            | ResourceCall::ListMarkers { .. }
            | ResourceCall::Scan
            | ResourceCall::Verify(_) => {}
            _ => attachment.running -= 1,
        }
        match purpose {
            ResourceCall::Attach { adopt } => self.attach_completed(cx, &name, adopt, result),
            ResourceCall::ListMarkers { adopter, .. } => self.markers_listed(cx, &name, adopter, result)?,
            ResourceCall::Scan => self.scanned(cx, &name, result)?,
            ResourceCall::Prepare { id } => self.voted(cx, id, &name, result)?,
            ResourceCall::Notify { id } => self.notified(cx, id, &name, result),
            ResourceCall::CommitMany { commits } => self.committed_many(cx, &name, &commits, result),
            ResourceCall::LookUpMarker { id } => self.marker_looked_up(cx, id, &name, result),
            ResourceCall::LookUpBranch { id } => self.branch_looked_up(cx, id, &name, result)?,
            ResourceCall::Fence { id } => self.fenced(cx, id, &name, result)?,
            ResourceCall::CheckPrepares { ids, anchors } => self.prepares_checked(cx, &name, (ids, anchors), &result),
            ResourceCall::CheckForOwner { id, request, probes } => {
                self.checked_for_owner(cx, (request, id, probes), &name, result)
            }
            ResourceCall::CheckBeforeGo { id } => self.checked_before_go(cx, id, &name, &result),
            ResourceCall::ReadAbsence { id } => self.absence_read(cx, id, result),
            ResourceCall::Check { ids } => self.markers_checked(cx, &name, ids, result),
            ResourceCall::FenceAll { ids } => self.all_fenced(cx, &name, ids, result)?,
            ResourceCall::Undo { id } => self.undone(cx, id, &name, &result),
            ResourceCall::Sweep { xid, outcome } => self.swept(cx, &name, &xid, outcome, &result),
            ResourceCall::Clear { through, .. } => self.clear_send_rows(cx, &name, through, &result),
            ResourceCall::ReadSendRows { rows } => self.send_rows_read(cx, &name, rows, &result),
            ResourceCall::UndoSends { id, .. } => self.rows_step_ended(cx, id, &name, result.err().as_ref()),
            ResourceCall::ClearSendRows { through } => {
                attachment.markers.last_with_rows.take_if(|last| *last <= through && result.is_ok());
                self.clear_markers_completed(cx, &name, through, &result);
            }
            ResourceCall::ClearAnchors => attachment.markers.has_anchors |= result.is_err(),
            ResourceCall::Verify(_) => self.verified(cx, &name, call, result),
            // If the call failed and the service still has the branch, a later scan finds it.
            ResourceCall::Forget { xid } => {
                attachment.sweep.ending.remove(&xid);
            }
        }
        self.dispatch_calls(cx, &name);
        Ok(())
    }
}

/// Treats a response that does not match the request as a failure, because the service violates the protocol.
fn check_response_type(
    name: &ResourceName,
    purpose: &ResourceCall,
    reply: ResourceResponse,
) -> Result<ResourceResponse, CallFailed> {
    let fits = match purpose {
        ResourceCall::Attach { .. } => {
            matches!(
                reply,
                ResourceResponse::Attached { .. }
                    | ResourceResponse::Ahead { .. }
                    | ResourceResponse::UnknownCoordinator
            )
        }
        ResourceCall::ListMarkers { .. } => {
            matches!(
                reply,
                ResourceResponse::Listed(_) | ResourceResponse::Ahead { .. } | ResourceResponse::UnknownCoordinator
            )
        }
        ResourceCall::LookUpMarker { .. } => matches!(reply, ResourceResponse::Checked(_)),
        ResourceCall::Scan | ResourceCall::LookUpBranch { .. } => matches!(reply, ResourceResponse::Scanned(_)),
        ResourceCall::Prepare { .. } => matches!(reply, ResourceResponse::Voted(_) | ResourceResponse::Unable),
        ResourceCall::CommitMany { commits } => {
            matches!(&reply, ResourceResponse::Committed(results) if results_fit(commits, results))
        }
        ResourceCall::Notify { .. } | ResourceCall::Undo { .. } | ResourceCall::Sweep { .. } => {
            matches!(reply, ResourceResponse::Done | ResourceResponse::Heuristic(_))
        }
        ResourceCall::Fence { .. } => matches!(reply, ResourceResponse::Fenced(_)),
        ResourceCall::CheckPrepares { ids, anchors } => {
            matches!(&reply, ResourceResponse::Inspected(found) if found.len() == ids.len() + anchors.len())
        }
        ResourceCall::CheckBeforeGo { .. } | ResourceCall::CheckForOwner { .. } | ResourceCall::ReadAbsence { .. } => {
            matches!(&reply, ResourceResponse::Inspected(found) if found.len() == 1)
        }
        ResourceCall::Check { ids } => {
            matches!(&reply, ResourceResponse::Inspected(found) if found.len() == ids.len())
        }
        ResourceCall::FenceAll { ids } => {
            matches!(&reply, ResourceResponse::FencedAll(found) if found.len() == ids.len())
        }
        ResourceCall::Verify(_) => matches!(reply, ResourceResponse::Checked(_) | ResourceResponse::Scanned(_)),
        ResourceCall::ReadSendRows { .. } => matches!(reply, ResourceResponse::Listed(_)),
        ResourceCall::Clear { .. }
        | ResourceCall::ClearAnchors
        | ResourceCall::ClearSendRows { .. }
        | ResourceCall::UndoSends { .. }
        | ResourceCall::Forget { .. } => {
            matches!(reply, ResourceResponse::Done)
        }
    };
    if fits {
        return Ok(reply);
    }
    Err(CallFailed::Refused {
        resource: name.clone(),
        cause: format!("its response does not match the request: {reply:?}"),
    })
}
