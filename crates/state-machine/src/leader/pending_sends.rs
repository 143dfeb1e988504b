//! Keeps a later send behind a committed one (P210). Apply decides who waits. The leader names the sender of each
//! command, has the markers of awaited transactions checked, and logs those that had not committed (P212).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_coordinator::{self as coordinator, CallFailed, CallId, ResourceRequest, ResourceResponse};
use handfast_mutants::{Mutant, is};
use handfast_protocol::{ConnectionId, GlobalId, MarkerState, Xid};
use handfast_queue::limits::ORDER_LEVEL;
use handfast_queue::{self as queue, ForeignCommand, PendingCommand, Sender};
use handfast_store::StoreError;

use super::Leader;
use super::continuation::Continuation;
use crate::command::Command;
use crate::event::Action;
use crate::limits::CHAIN_LINGER;
use crate::state::{local_branch, local_id};
use crate::step_context::StepContext;

#[derive(Debug, Clone, Default)]
pub(super) struct PendingSends {
    /// The session of the current request.
    pub connection: Option<ConnectionId>,
    /// The number of the last entry with a command for which later sends may have to wait, or 0.
    last_awaitable: u64,
    /// The number of the last entry that only places waiting sends, or 0.
    last_placing: u64,
    /// The number of the last entry that lets sends pass a branch, or 0.
    last_pass: u64,
    /// The markers of each round in flight, and the next number of a pending send when the round began.
    rounds: BTreeMap<CallId, (Vec<GlobalId>, u64)>,
}

impl Leader {
    /// Adds the name of the sender to the open entry, if the next command needs it. Nothing may come between the two.
    #[inline]
    pub(super) fn name_sender_of(&mut self, context: StepContext<'_>, command: &Command) {
        use queue::Command::{Commit, Foreign, Prepare, Send, SendOnce};
        let (Command::Queue(queue) | Command::Together { queue, .. }) = command else { return };
        let (xid, is_awaitable) = match queue {
            Send { .. } | SendOnce { .. } => (None, false),
            Commit { xid, hold, .. } => (Some(xid), *hold),
            Prepare { xid, .. } | Foreign(ForeignCommand::Prepare { xid, .. }) => (Some(xid), true),
            _ => return,
        };
        let may_wait =
            || !context.state.queue.pending().is_empty() || !self.entries.is_applied(self.pending.last_awaitable);
        if !(is_awaitable || may_wait()) || context.state.level() < ORDER_LEVEL {
            return;
        }
        let from = match xid {
            Some(xid) => self.sender_of_branch(xid),
            None => self.pending.connection.map(|connection| (self.manager.sender(connection), false)),
        };
        let Some((sender, reports)) = from else { return };
        if is_awaitable {
            self.pending.last_awaitable = self.entries.open_number();
        }
        let lingering = self.linger.map(|linger| context.now..context.now.after(linger));
        self.entries.push(Command::Pending(PendingCommand::From { sender, reports }), Continuation::Pending, lingering);
    }

    /// Also returns whether the sender's session reports the branch's commit before it sends again (P213). The sends of
    /// dependents count as those of the owner. The rows of an outbox have no sender.
    fn sender_of_branch(&self, xid: &Xid) -> Option<(Sender, bool)> {
        let first = self.manager.sender_in(xid)?;
        let Some(id) = local_id(xid) else { return Some((first, false)) };
        if self.is_outbox_batch(id) {
            return None;
        }
        let owner = self.coordinator.connection_of(id);
        Some(owner.map_or((first, false), |owner| (self.manager.sender(owner), !self.coordinator.is_within(id))))
    }

    /// Follows a client's report. If that has not decided the transaction, the session's next sends must wait (P213).
    pub(super) fn note_report(&mut self, context: StepContext<'_>, id: GlobalId, out: &mut Vec<Action>) {
        if self.coordinator.is_unconcluded(id) && context.state.queue.pending().expects_report(&local_branch(id)) {
            self.propose_pending(context, PendingCommand::Doubt { xid: local_branch(id) }, Some(CHAIN_LINGER), out);
        }
    }

    /// A later call of `within` in the same transaction of the database has passed this one while both were open, and
    /// relies on the order of their conclusions (P254).
    pub(super) fn revoke_passes(&mut self, context: StepContext<'_>, id: GlobalId, out: &mut Vec<Action>) {
        let xid = local_branch(id);
        let is_passed =
            context.state.queue.pending().is_passed(&xid) || !self.entries.is_applied(self.pending.last_pass);
        if is_passed && !is(Mutant::PassesWhileRowsAreRead) {
            self.propose_pending(context, PendingCommand::Doubt { xid }, Some(CHAIN_LINGER), out);
        }
    }

    /// Has the markers checked that sends have begun to wait for, and continues the placing of a long list of sends.
    pub(super) fn serve_waiting_sends(
        &mut self,
        context: StepContext<'_>,
        awaited: &BTreeSet<Xid>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let StepContext { state, store, now, .. } = context;
        if state.queue.pending().has_ready() && self.entries.is_applied(self.pending.last_placing) {
            self.pending.last_placing = self.entries.open_number();
            self.propose_pending(context, PendingCommand::Pass { xids: Vec::new(), below: 0 }, None, out);
        }
        for id in awaited.iter().filter_map(local_id) {
            let mut actions: Vec<coordinator::Action> = Vec::new();
            self.coordinator.check_for_sends((&state.coordinator, store, now), id, &mut actions);
            self.carry_coordinator(context, actions, None, out)?;
        }
        Ok(())
    }

    pub(super) fn note_call(&mut self, context: StepContext<'_>, call: CallId, request: &ResourceRequest) {
        let pending = context.state.queue.pending();
        if let ResourceRequest::Inspect { ids, is_prompt: false } = request
            && !pending.is_empty()
        {
            self.pending.rounds.insert(call, (ids.clone(), pending.next_number()));
        }
    }

    /// Lets the sends that were logged before a round began pass the transactions that it has not found committed.
    pub(super) fn note_called(
        &mut self,
        context: StepContext<'_>,
        call: CallId,
        result: &Result<ResourceResponse, CallFailed>,
        out: &mut Vec<Action>,
    ) {
        let (Some((ids, below)), Ok(ResourceResponse::Inspected(found))) = (self.pending.rounds.remove(&call), result)
        else {
            return;
        };
        let pending = context.state.queue.pending();
        let below = if is(Mutant::PassesByEarlierCheck) { pending.next_number() } else { below };
        let (mut xids, mut linger) = (Vec::new(), Some(CHAIN_LINGER));
        for (id, _) in ids.into_iter().zip(found).filter(|(_, found)| **found != MarkerState::Stored) {
            let xid = local_branch(id);
            let Some(has_waiting) = pending.has_waiting_behind(&xid, below) else { continue };
            linger = linger.filter(|_| !has_waiting);
            xids.push(xid);
        }
        if !xids.is_empty() {
            self.pending.last_pass = self.entries.open_number();
            self.propose_pending(context, PendingCommand::Pass { xids, below }, linger, out);
        }
    }

    fn propose_pending(
        &mut self,
        context: StepContext<'_>,
        command: PendingCommand,
        linger: Option<Duration>,
        out: &mut Vec<Action>,
    ) {
        let before = std::mem::replace(&mut self.linger, linger);
        self.append(context, Command::Pending(command), Continuation::Pending, out);
        self.linger = before;
    }
}
