//! Finishes the commit or rollback of another coordinator's prepared branch, once its command is applied.

use std::collections::BTreeSet;

use handfast_protocol::{Outcome, RequestId, RollbackReason, Xid};

use super::applied::ANY_DEAD_LETTER;
use super::completion::RespondTo;
use super::context::StepContext;
use super::locks::Owner;
use super::window::WindowEntry;
use super::{Manager, RequestRefused, Response};
use crate::state::State;
use crate::{Blame, Done, MessageKey, QueueId, Refused};

#[derive(Debug, Clone)]
pub(super) struct PhaseTwo {
    pub request: RequestId,
    pub xid: Xid,
    pub outcome: Outcome,
    /// The queues in which the branch holds messages.
    pub queues: BTreeSet<QueueId>,
    /// What a rollback counts against these messages. A crash before the count loses it.
    pub blame: Option<Blame>,
    /// Whether an operator has decided (P104).
    pub is_forced: bool,
}

impl PhaseTwo {
    pub fn new(state: &State, request: RequestId, xid: &Xid, outcome: Outcome) -> PhaseTwo {
        let queues = state.branch(xid).into_iter().flat_map(|branch| &branch.receives).map(|key| key.queue).collect();
        PhaseTwo { request, xid: xid.clone(), outcome, queues, blame: None, is_forced: false }
    }
}

impl Manager {
    pub(super) fn phase_two_applied(&mut self, cx: &mut StepContext<'_>, of: PhaseTwo, result: Result<Done, Refused>) {
        let PhaseTwo { request, xid, outcome, queues, blame, is_forced } = of;
        let keys = match result {
            Ok(Done::Committed(keys) | Done::RolledBack(keys)) => keys,
            Ok(other) => unreachable!("phase two answers Committed or RolledBack, not {other:?}"),
            Err(Refused::UnknownXid { .. }) => {
                return cx.respond(request, Err(RequestRefused::TransactionNotActive { xid }));
            }
            Err(refused) => return cx.respond(request, Err(refused.into())),
        };
        self.schedule_expiry_check(cx.now, &keys);
        let mut is_counting = false;
        if outcome == Outcome::Committed {
            self.dirty_queues.extend(queues);
            keys.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Fresh));
        } else {
            // A pending purge may have dead-lettered one of the branch's messages.
            self.arrived_by(cx.state, ANY_DEAD_LETTER);
            self.dirty_queues.extend(self.capacity.wait_lists());
            is_counting = blame.is_some_and(|blame| self.count_released(cx, &keys, blame, RespondTo::Caller(request)));
            keys.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Unread));
            let reason = if is_forced { RollbackReason::Operator } else { RollbackReason::Requested };
            self.branches.remember(xid.clone(), reason);
        }
        if !is_counting {
            cx.respond(request, Ok(if is_forced { Response::Forced { xid, outcome } } else { Response::Done }));
        }
    }

    /// Locks the messages that a prepared branch has returned until `blame` is counted against them (P22). Returns
    /// whether there were any, in which case `to` gets its response after the count.
    pub(super) fn count_released(
        &mut self,
        cx: &mut StepContext<'_>,
        keys: &[MessageKey],
        blame: Blame,
        to: RespondTo,
    ) -> bool {
        let free = keys.iter().copied().filter(|key| self.is_free(cx, key));
        let failed: Vec<MessageKey> = free.collect::<BTreeSet<_>>().into_iter().collect();
        failed.iter().for_each(|key| self.locks.lock(*key, Owner::Command));
        self.count_attempt(cx, &failed, &blame.shortened(), to);
        !failed.is_empty()
    }
}
