//! Logs the locks of transactions with an unguarded early marker, and takes them again in the next epoch (P144).

use std::collections::BTreeMap;

use handfast_coordinator as coordinator;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, RequestId, ResourceName};
use handfast_queue::{MessageKey, leader};
use handfast_store::StoreError;

use super::Leader;
use super::continuation::Continuation;
use crate::command::Command;
use crate::event::Action;
use crate::limits::LOCKS_PER_RECORD;
use crate::logged_locks::LoggedLocks;
use crate::request::{Refusal, Response};
use crate::state::local_branch;
use crate::step_context::StepContext;

/// The responses that wait for a transaction's record. The windows of the sessions bound their number.
pub(super) type AwaitingLocks = BTreeMap<(GlobalId, u32), Vec<(RequestId, Result<Response, Refusal>)>>;

/// A transaction whose locks are logged.
#[derive(Debug, Clone)]
pub(super) struct Logging {
    resource: ResourceName,
    /// The numbers of its records that are proposed, and that are applied.
    parts: u32,
    applied: u32,
}

impl Leader {
    /// Logs the transaction's locks, and from now on those of each receive.
    pub(super) fn start_logging(
        &mut self,
        context: StepContext<'_>,
        id: GlobalId,
        resource: ResourceName,
        out: &mut Vec<Action>,
    ) {
        if !is(Mutant::ForgetsLocks) {
            self.logging.insert(id, Logging { resource, parts: 0, applied: 0 });
            self.log_locks(context, id, &self.manager.locks_of(&local_branch(id)), out);
        }
    }

    fn log_locks(&mut self, context: StepContext<'_>, id: GlobalId, keys: &[MessageKey], out: &mut Vec<Action>) {
        for messages in keys.chunks(LOCKS_PER_RECORD).map(<[_]>::to_vec) {
            let Some(logging) = self.logging.get_mut(&id) else { return };
            let (part, resource) = (logging.parts, logging.resource.clone());
            logging.parts += 1;
            self.coordinator.keep_marker(id, true);
            let command = Command::KeepLocks(Box::new(LoggedLocks { id, part, resource, messages }));
            self.append(context, command, Continuation::KeepLocks { id, part }, out);
        }
    }

    /// Logs the locks of a receive. Returns the record that its response, or that of an enlist, must wait for.
    pub(super) fn log_before(
        &mut self,
        context: StepContext<'_>,
        response: &Result<Response, Refusal>,
        out: &mut Vec<Action>,
    ) -> Option<(GlobalId, u32)> {
        let id = match response.as_ref().ok().filter(|_| !self.logging.is_empty())? {
            Response::Coordinator(coordinator::Response::Opening(within)) => within.id,
            Response::Coordinator(coordinator::Response::Enlisted(enlisted)) => (&enlisted.xid).try_into().ok()?,
            Response::Queue(leader::Response::Received(one)) => self.log_receive(context, &[one.key], out)?,
            Response::Queue(leader::Response::ReceivedMany(all)) => {
                self.log_receive(context, &Vec::from_iter(all.iter().map(|one| one.key)), out)?
            }
            _ => return None,
        };
        let logging = self.logging.get(&id).filter(|_| !is(Mutant::RespondsBeforeLocks))?;
        (logging.applied < logging.parts).then(|| (id, logging.parts - 1))
    }

    fn log_receive(
        &mut self,
        context: StepContext<'_>,
        keys: &[MessageKey],
        out: &mut Vec<Action>,
    ) -> Option<GlobalId> {
        let id = self.manager.receiver_of(keys.first()?)?.try_into().ok()?;
        self.log_locks(context, id, keys, out);
        Some(id)
    }

    pub(super) fn respond_after(
        &mut self,
        record: (GlobalId, u32),
        request: RequestId,
        response: Result<Response, Refusal>,
    ) {
        self.awaiting_locks.entry(record).or_default().push((request, response));
    }

    pub(super) fn locks_logged(&mut self, id: GlobalId, part: u32, out: &mut Vec<Action>) {
        self.logging.entry(id).and_modify(|logging| logging.applied = part + 1);
        let responses = self.awaiting_locks.remove(&(id, part)).into_iter().flatten();
        out.extend(responses.map(|(request, response)| Action::Response { request, response }));
    }

    /// Deletes the transaction's records. That must precede the next receive of their messages, and follow the command
    /// that dead-letters them.
    pub(super) fn forget_locks(&mut self, context: StepContext<'_>, id: GlobalId, out: &mut Vec<Action>) {
        if let Some(Logging { parts: parts @ 1.., .. }) = self.logging.remove(&id) {
            self.append(context, Command::ForgetLocks { id, parts }, Continuation::ForgetLocks { id }, out);
        }
    }

    /// Resumes the transactions that earlier epochs have left with logged locks, as rollbacks that await their check.
    pub(super) fn resume_locks(&mut self, context: StepContext<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        let StepContext { state, store, now, .. } = context;
        for records in LoggedLocks::read_all(store)?.chunk_by(|one, next| one.id == next.id) {
            let LoggedLocks { id, part, resource, .. } = records.last().expect("no chunk is empty");
            self.logging.insert(*id, Logging { resource: resource.clone(), parts: part + 1, applied: part + 1 });
            let mut actions = Vec::new();
            if self.coordinator.resume_hold((&state.coordinator, store, now), *id, resource, &mut actions) {
                let keys = records.iter().flat_map(|record| &record.messages);
                self.manager.resume_hold((&state.queue, store, now), local_branch(*id), keys)?;
                self.carry_coordinator(context, actions, None, out)?;
            } else {
                self.forget_locks(context, *id, out);
            }
        }
        Ok(())
    }
}
