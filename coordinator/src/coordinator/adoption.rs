//! An operator's adoption of a resource (P3), and the verdict that precedes it (P164, P165).
//!
//! ```text
//! adopt --> list the marker rows --> verdict --> log it, if it is new --> attach
//! ```

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, RequestId, ResourceName};
use handfast_store::StoreError;

use super::attachment::AttachState;
use super::calls::ResourceCall;
use super::proposals::Pending;
use super::{Context, Coordinator};
use crate::state::Verdict;
use crate::{CallFailed, Command, Identity, RequestRefused, ResourceResponse, Response};

const OTHER_COPY: &str = "its last user was not the server that this one is a copy of";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Adopter {
    pub request: RequestId,
    pub if_complete: bool,
}

impl Coordinator {
    /// Handles an operator's assertion that no other coordinator uses this resource, regardless of its coordinator row.
    pub(super) fn adopt(&mut self, cx: &mut Context<'_>, adopter: Adopter, name: &ResourceName) {
        match self.may_adopt(name) {
            Ok(()) => self.compare(cx, name, Some(adopter)),
            Err(refused) => self.respond(cx, adopter.request, Err(refused)),
        }
    }

    /// Checks whether the operator may adopt the resource now. The coordinator row must have been read before it is
    /// overwritten. Adoption is impossible if the row has a later epoch of the same incarnation: this data directory is
    /// then out of date, and would reissue transaction ids (P1).
    fn may_adopt(&self, name: &ResourceName) -> Result<(), RequestRefused> {
        let Some(attachment) = self.attachments.get(name) else {
            return Err(RequestRefused::UnknownResource { name: name.clone() });
        };
        let is_adopting = |(of, purpose): &(ResourceName, ResourceCall)| of == name && purpose.adopter().is_some();
        if attachment.logging_adopter.is_some() || self.calls.values().any(is_adopting) {
            return Err(RequestRefused::BeingChanged { name: name.clone() });
        }
        match attachment.attach_state {
            AttachState::Attaching => {
                Err(RequestRefused::NotAttached { name: name.clone(), problem: attachment.delay() })
            }
            AttachState::Blocked { found: Some(found) } if found.incarnation == self.identity.incarnation => {
                Err(RequestRefused::Overtaken { name: name.clone(), found })
            }
            AttachState::Blocked { .. } | AttachState::Attached => Ok(()),
        }
    }

    /// Gets a verdict. Without an adopter, it is only for the resource's problem.
    pub(super) fn compare(&mut self, cx: &mut Context<'_>, name: &ResourceName, adopter: Option<Adopter>) {
        let (attachment, previous) = (&self.attachments[name], cx.state.last_restore().map(|it| it.previous));
        let why = match attachment.attach_state {
            _ if !attachment.resource.kind.is_database() => "it is no database",
            AttachState::Blocked { found: Some(found) }
                if let Some(incarnation) = previous
                    && (incarnation == found.incarnation || is(Mutant::ComparesWithOtherCopy)) =>
            {
                let user = Identity { epoch: u64::MAX, ..found };
                return self.call(cx.out, name, ResourceCall::ListMarkers { user, adopter });
            }
            AttachState::Blocked { .. } if previous.is_some() => OTHER_COPY,
            AttachState::Blocked { .. } => "this server has no record of a restore",
            AttachState::Attached | AttachState::Attaching => "it is in use already, so nothing can be compared",
        };
        match (adopter, attachment.attach_state) {
            // The answer to an earlier request may have been lost.
            (Some(Adopter { request, if_complete: true }), AttachState::Attached) if cx.state.is_complete(name) => {
                self.respond(cx, request, Ok(Response::Done));
            }
            _ => self.judged(cx, name, adopter, Verdict::unknown(why)),
        }
    }

    pub(super) fn markers_listed(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        adopter: Option<Adopter>,
        result: Result<ResourceResponse, CallFailed>,
    ) -> Result<(), StoreError> {
        let restore = cx.state.last_restore().expect("it has led to the call");
        let verdict = match result {
            Ok(ResourceResponse::Listed(keys)) => {
                cx.state.verdict((cx.store, cx.now), &self.attachments[name].resource, restore, keys)?
            }
            // This server has adopted the database under another name, or has missed the response.
            Ok(ResourceResponse::Ahead { found }) if self.identity.made(found.id(0)) => {
                match cx.state.is_complete(name) {
                    true => Verdict::Complete,
                    false => Verdict::unknown("this server has adopted it already"),
                }
            }
            Ok(_) => Verdict::unknown(OTHER_COPY),
            Err(failure) => Verdict::Unknown { why: failure.to_string() },
        };
        self.judged(cx, name, adopter, verdict);
        Ok(())
    }

    fn judged(&mut self, cx: &mut Context<'_>, name: &ResourceName, adopter: Option<Adopter>, verdict: Verdict) {
        let attachment = self.attachments.get_mut(name).expect("the caller found it");
        let (is_complete, text) = (verdict == Verdict::Complete, verdict.text(name));
        attachment.verdict = attachment.resource.kind.is_database().then_some(verdict);
        let Some(Adopter { request, if_complete }) = adopter else { return };
        if if_complete && !is_complete {
            return self.respond(cx, request, Err(RequestRefused::Incomplete { name: name.clone(), verdict: text }));
        }
        let is_new = attachment.attach_state != AttachState::Attached && is_complete != cx.state.is_complete(name);
        if is_new {
            attachment.logging_adopter = (!is(Mutant::AttachesBeforeVerdict)).then_some(request);
            let command = Command::Verdict { resource: name.clone(), is_complete };
            self.propose(cx.out, command, Pending::Verdict { name: name.clone(), request });
        }
        if !is_new || is(Mutant::AttachesBeforeVerdict) {
            self.attach_anyway(cx, name, request);
        }
    }

    pub(super) fn verdict_logged(&mut self, cx: &mut Context<'_>, name: &ResourceName, request: RequestId) {
        let attachment = self.attachments.get_mut(name);
        if attachment.and_then(|found| found.logging_adopter.take_if(|waiting| *waiting == request)).is_some() {
            self.attach_anyway(cx, name, request);
        }
    }

    /// The resource may have got a new address since the request.
    fn attach_anyway(&mut self, cx: &mut Context<'_>, name: &ResourceName, request: RequestId) {
        match self.may_adopt(name) {
            Ok(()) => self.call(cx.out, name, ResourceCall::Attach { adopt: Some(request) }),
            Err(refused) => self.respond(cx, request, Err(refused)),
        }
    }

    /// Whether an earlier incarnation may have committed this transaction, and then deleted its marker row (P115).
    pub(super) fn may_be_deleted(&self, cx: &Context<'_>, id: GlobalId, name: &ResourceName) -> bool {
        !self.identity.made(id)
            && !is(Mutant::TrustsAbsenceAfterRestore)
            && (!cx.state.is_complete_for(name, id.incarnation) || self.may_be_dropped_earlier(cx, id, name))
    }
}
