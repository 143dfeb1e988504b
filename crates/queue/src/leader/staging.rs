//! Stages data before the command that references it: parts of large bodies, and parts of a large branch's work (P26).

use bytes::Bytes;
use handfast_protocol::{Caller, ConnectionId, RequestId};

use super::bodies::{self, StagedBody, cut, staged_charge};
use super::branch::{BranchId, Part};
use super::context::{Reply, StepContext};
use super::in_flight::Continuation;
use super::limits::{STAGED_BODY_TTL, UNSTAGE_BATCH};
use super::timers::Timer;
use super::{Manager, RequestRefused, Response, Space};
use crate::limits::BODY_PART_BYTES;
use crate::{Body, BodyId, Command, StageId};

impl Manager {
    /// Appends a chunk of any size to a body. If the chunk is refused, the whole body is dropped, because later chunks
    /// may already be in flight.
    pub(super) fn stage_body(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        body: Option<BodyId>,
        bytes: Bytes,
        rejected: bool,
    ) -> Reply {
        let staged = self.stage_piece(cx, caller, body, bytes, rejected, Some(caller.request));
        let (body, has_proposed) =
            staged.inspect_err(|_| self.forget_bodies(cx, caller.connection, body.as_slice()))?;
        Ok((!has_proposed).then_some(Response::Staged { body }))
    }

    /// Proposes the complete parts and buffers the remainder. Returns the body, and whether a part was proposed. If so,
    /// `request` is answered when the parts are applied, which applies backpressure to a fast sender.
    pub(super) fn stage_piece(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        body: Option<BodyId>,
        bytes: Bytes,
        rejected: bool,
        request: Option<RequestId>,
    ) -> Result<(BodyId, bool), RequestRefused> {
        if self.space >= Space::Low {
            // A body belongs to no branch until it is sent.
            let consumer =
                self.branches.iter().find(|(_, branch)| branch.consumer.connection == Some(caller.connection));
            self.validate_space(consumer.map(|(id, _)| *id))?;
        }
        let begun = match body {
            Some(id) => {
                self.bodies.get(id, caller.connection).cloned().ok_or(RequestRefused::BodyNotStaged { body: id })?
            }
            None => StagedBody::new(caller),
        };
        let length = begun.length + bytes.len();
        self.validate_body_length(length, rejected)?;
        let id = match body {
            Some(id) => id,
            None => BodyId(self.ordinals.allocate()?),
        };
        let rest = (begun.tail.len() + bytes.len()) % BODY_PART_BYTES;
        let charge = staged_charge(length);
        self.active.release(begun.tail.len());
        if let Err(refused) = self.charge(rest, charge - begun.staged_charge) {
            assert!(self.active.charge(begun.tail.len()), "what was just released fits again");
            return Err(refused);
        }
        let (parts, tail) = cut(&begun.tail, bytes);
        let first = begun.parts;
        let count = first + u32::try_from(parts.len()).expect("a body has at most 256 parts");
        let until = cx.now.after(STAGED_BODY_TTL);
        self.timers.cancel(begun.until, Timer::Body(id));
        self.timers.set(until, Timer::Body(id));
        self.bodies.insert(id, StagedBody { length, parts: count, tail, staged_charge: charge, until, ..begun });
        self.connections.entry(caller.connection).bodies.insert(id);
        let Some(last) = parts.len().checked_sub(1) else { return Ok((id, false)) };
        for (index, (bytes, part)) in parts.into_iter().zip(first..).enumerate() {
            let reply = request.filter(|_| index == last).map(|request| (request, id));
            let continuation = Continuation::StageBody { reply };
            self.in_flight.propose(cx.out, Command::StageBody { body: id, part, bytes }, continuation);
        }
        Ok((id, true))
    }

    /// Refuses a part that is proposed and not applied yet.
    pub(super) fn read_staged_body(
        &self,
        cx: &StepContext<'_>,
        connection: ConnectionId,
        body: BodyId,
        part: u32,
    ) -> Reply {
        let staged = self.bodies.get(body, connection).ok_or(RequestRefused::BodyNotStaged { body })?;
        if part < staged.parts {
            Manager::read_body(cx, body, part)
        } else {
            Ok(Some(Response::BodyPart(staged.tail.clone())))
        }
    }

    /// Claims a staged body for a send and proposes its last part. Returns the body and its share of the staging
    /// budget.
    pub(super) fn claim_body(&mut self, cx: &mut StepContext<'_>, id: BodyId) -> (Body, usize) {
        let staged = self.bodies.remove(id).expect("the send was validated: the body is staged");
        self.timers.cancel(staged.until, Timer::Body(id));
        self.connections.close(staged.connection, |connection| {
            connection.bodies.remove(&id);
        });
        self.active.release(staged.tail.len());
        if !staged.tail.is_empty() {
            let command = Command::StageBody { body: id, part: staged.parts, bytes: staged.tail };
            self.in_flight.propose(cx.out, command, Continuation::StageBody { reply: None });
        }
        let body = match staged.length {
            0 => Body::Inline(Bytes::new()),
            length => Body::Apart { body: id, length: length as u64 },
        };
        (body, staged.staged_charge)
    }

    /// Stages a body that arrived inline but is too large to be stored inline. The caller has charged it to the budget.
    pub(super) fn store_out_of_line(&mut self, cx: &mut StepContext<'_>, id: BodyId, bytes: &Bytes) -> Body {
        for (bytes, part) in bodies::parts(bytes).zip(0..) {
            let command = Command::StageBody { body: id, part, bytes };
            self.in_flight.propose(cx.out, command, Continuation::StageBody { reply: None });
        }
        Body::Apart { body: id, length: bytes.len() as u64 }
    }

    /// Stages the work of a branch that outgrew one log entry, part by part, until the rest fits.
    pub(super) fn stage_excess_work(&mut self, cx: &mut StepContext<'_>, id: BranchId) {
        let branch = self.branches.get_mut(id).expect("only a live branch grows");
        while branch.outgrows(self.sizes.work_bytes_max) {
            let Part { stage, part, work, charge } = branch.take_part(self.sizes.work_bytes_max);
            let command = Command::StageWork { stage, part, work };
            self.in_flight.propose(cx.out, command, Continuation::StageWork { charge });
        }
    }

    /// Removes staged data that is no longer needed. Its charge is released once the data is deleted.
    pub(super) fn unstage(
        &mut self,
        cx: &mut StepContext<'_>,
        stage: Option<StageId>,
        bodies: &[BodyId],
        staged_charge: usize,
    ) {
        if stage.is_none() && bodies.is_empty() {
            self.staged.release(staged_charge);
            return;
        }
        let mut stages: Vec<StageId> = stage.into_iter().collect();
        let mut batches: Vec<Vec<BodyId>> = bodies.chunks(UNSTAGE_BATCH).map(<[BodyId]>::to_vec).collect();
        let last = batches.pop().unwrap_or_default();
        for bodies in batches {
            let command = Command::Unstage { stages: std::mem::take(&mut stages), bodies };
            self.in_flight.propose(cx.out, command, Continuation::Unstage { staged_charge: 0 });
        }
        let command = Command::Unstage { stages, bodies: last };
        self.in_flight.propose(cx.out, command, Continuation::Unstage { staged_charge });
    }

    /// Drops the staged bodies of a refused request, skipping any that do not exist. The client stages them again for a
    /// retry.
    pub(super) fn forget_bodies(&mut self, cx: &mut StepContext<'_>, connection: ConnectionId, ids: &[BodyId]) {
        for id in ids {
            if self.bodies.get(*id, connection).is_some() {
                self.forget_body(cx, *id);
            }
        }
    }

    /// Drops a staged body that no send will reference.
    pub(super) fn forget_body(&mut self, cx: &mut StepContext<'_>, id: BodyId) {
        let connection = self.bodies.connection(id).expect("a body is forgotten once");
        self.connections.close(connection, |connection| {
            connection.bodies.remove(&id);
        });
        self.drop_bodies(cx, &[id]);
    }

    /// Drops bodies that were already removed from their connection's list.
    pub(super) fn drop_bodies(&mut self, cx: &mut StepContext<'_>, ids: &[BodyId]) {
        let mut charge = 0;
        let mut written = Vec::new();
        for id in ids {
            let staged = self.bodies.remove(*id).expect("a connection lists the bodies it staged");
            self.timers.cancel(staged.until, Timer::Body(*id));
            self.active.release(staged.tail.len());
            charge += staged.staged_charge;
            if staged.parts > 0 {
                written.push(*id);
            }
        }
        self.unstage(cx, None, &written, charge);
    }
}
