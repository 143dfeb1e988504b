//! The local branch of a transaction: its work on this server's queues. It starts, commits and rolls back together with
//! the transaction (D8).

use handfast_coordinator as coordinator;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, Outcome, ResourceName, RollbackReason, Timestamp, UserId, Xid};
use handfast_queue as queue;
use handfast_queue::MessageKey;
use handfast_queue::leader::Resolved;
use handfast_store::StoreError;

use super::Leader;
use super::continuation::Continuation;
use super::rollbacks::Awaited;
use crate::command::Command;
use crate::event::Action;
use crate::request::Refusal;
use crate::state::local_branch;
use crate::step_context::StepContext;

impl Leader {
    /// Starts the local branch. It has no timeout or connection of its own, because the coordinator tracks both.
    pub(super) fn start_local(
        &mut self,
        context: StepContext<'_>,
        user: UserId,
        id: GlobalId,
        out: &mut Vec<Action>,
    ) -> Result<Result<(), Refusal>, StoreError> {
        let started = self.manager.start(local_branch(id), user, context.now, Timestamp::MAX);
        if started.is_err() {
            self.abandon(context, id, out)?;
        } else if self.coordinator.may_have_join(id) {
            self.manager.hold_messages(&local_branch(id), true);
        }
        Ok(started.map_err(Refusal::Queue))
    }

    /// Refuses an early marker for a reason that the coordinator cannot see.
    pub(super) fn refuse_early_marker(&self, req: &coordinator::Request) -> Option<coordinator::RequestRefused> {
        let coordinator::Request::EnlistEarly { id, .. } = req else { return None };
        // If the queues have ended the local branch, its messages are back and can no longer be held (P128).
        let has_ended = self.coordinator.is_active(*id) && !self.manager.is_active(&local_branch(*id));
        has_ended.then_some(coordinator::RequestRefused::RolledBack { id: *id, reason: RollbackReason::Conflict })
    }

    /// Proposes a coordinator command. A decision or delegation includes the local branch's work in the same command.
    pub(super) fn propose_decision(
        &mut self,
        context: StepContext<'_>,
        proposal: coordinator::Proposal,
        command: coordinator::Command,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let (id, prepare, hold) = match &command {
            coordinator::Command::Delegate { id, .. } => (*id, true, false),
            coordinator::Command::Decide { id, branches } => {
                (*id, false, !branches.is_empty() && !is(Mutant::ShowsHeldSends))
            }
            coordinator::Command::Conclude { id, outcome, .. } => {
                let (id, outcome) = (*id, *outcome);
                return self.propose_conclusion(context, proposal, command, (id, outcome), out);
            }
            _ => {
                let continuation = Continuation::Coordinator { proposal, rolled_back: None };
                self.propose(context, Command::Coordinator(command), continuation, out);
                return Ok(());
            }
        };
        let xid = local_branch(id);
        let mut actions = Vec::new();
        let ended = self.manager.end(&context.state.queue, context.store, context.now, &xid, &mut actions);
        self.carry_manager(context, actions, out)?;
        let Ok(work) = ended else {
            // The branch ended before its transaction was decided: the transaction cannot commit (P17).
            let result = Err(coordinator::Refused::LocalBranch { id });
            return self.step_coordinator(context, coordinator::Event::Applied { proposal, result }, out);
        };
        if work == queue::Work::default() {
            self.propose(context, Command::Coordinator(command), Continuation::Idle { proposal, xid }, out);
            return Ok(());
        }
        let queue = if prepare {
            queue::Command::Prepare { xid: xid.clone(), work }
        } else {
            queue::Command::Commit { xid: xid.clone(), work, hold }
        };
        let together = Command::Together { queue, coordinator: command };
        self.propose(context, together, Continuation::Together { proposal, xid, hold }, out);
        Ok(())
    }

    /// Proposes the outcome of a delegated transaction. After a rollback, its messages are blamed for the cause that its
    /// client reported, or for the client's disconnect (P22).
    fn propose_conclusion(
        &mut self,
        context: StepContext<'_>,
        proposal: coordinator::Proposal,
        command: coordinator::Command,
        (id, outcome): (GlobalId, Outcome),
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        // This comes first, so that no epoch finds logged locks of a concluded transaction.
        self.forget_locks(context, id, out);
        let rolled_back = (outcome == Outcome::RolledBack).then(|| Box::new((id, self.coordinator.blame_of(id))));
        let xid = local_branch(id);
        let continuation = Continuation::Coordinator { proposal, rolled_back };
        self.propose(context, Command::Coordinator(command), continuation, out);
        if outcome != Outcome::Committed {
            return Ok(());
        }
        if self.entries.due().is_some() {
            let queues = &context.state.queue;
            let received = queues.branch(&xid).into_iter().flat_map(|branch| &branch.receives);
            let awaited = received
                .filter_map(|key| queues.queue(key.queue))
                .filter(|it| queues.has_order(it.id) || it.settings.limits_consumers());
            self.lingering_queues.extend(awaited.map(|record| record.id));
        }
        let mut actions = Vec::new();
        self.manager.commit_proposed(&context.state.queue, context.store, context.now, xid, &mut actions)?;
        self.carry_manager(context, actions, out)
    }

    /// Blames an outage if one may explain the rollback. A client that rolls back without having seen an
    /// error cannot rule out an outage itself (P103).
    pub(super) fn unless_outage(
        &self,
        now: Timestamp,
        id: GlobalId,
        blame: Option<queue::Blame>,
    ) -> Option<queue::Blame> {
        match blame {
            Some(queue::Blame::Unknown { error }) if error.is_empty() => {
                let error = "the consumer gave up its transaction without naming a cause".to_owned();
                let has_outage = self.coordinator.has_outage(now, id);
                Some(if has_outage { queue::Blame::Outage { error } } else { queue::Blame::Unknown { error } })
            }
            blame => blame,
        }
    }

    pub(super) fn resolve_local(
        &mut self,
        context: StepContext<'_>,
        xid: &Xid,
        how: Resolved,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut actions = Vec::new();
        self.manager.resolved(&context.state.queue, context.store, context.now, xid, how, &mut actions)?;
        self.carry_manager(context, actions, out)
    }

    /// Wakes waiting requests after an applied entry completed a local branch. Its messages have become receivable, or
    /// were removed and freed capacity.
    pub(super) fn wake(
        &mut self,
        context: StepContext<'_>,
        freed: &[MessageKey],
        rolled_back: Option<Box<(GlobalId, Option<queue::Blame>)>>,
        out: &mut Vec<Action>,
    ) -> Result<Option<Awaited>, StoreError> {
        let (StepContext { state, store, now, .. }, mut actions) = (context, Vec::new());
        let Some((id, blame)) = rolled_back.map(|rolled_back| *rolled_back) else {
            if !freed.is_empty() || self.manager.has_waiting_senders() {
                self.manager.released(&state.queue, store, now, freed, None, &mut actions)?;
                self.carry_manager(context, actions, out)?;
            }
            return Ok(None);
        };
        let needed = self.note_outage(now, id, blame.as_ref(), &self.coordinator.resources_of(id));
        self.manager.released(&state.queue, store, now, freed, Some((&local_branch(id), blame)), &mut actions)?;
        self.carry_rollback(context, id, needed, actions, out)
    }

    pub(super) fn rollback_local(
        &mut self,
        context: StepContext<'_>,
        id: GlobalId,
        reason: RollbackReason,
        blame: Option<queue::Blame>,
        resources: &[ResourceName],
        out: &mut Vec<Action>,
    ) -> Result<Option<Awaited>, StoreError> {
        let xid = local_branch(id);
        if !self.manager.is_active(&xid) && !self.manager.keeps_locks(&xid) {
            return Ok(None);
        }
        let (needed, mut actions) = (self.note_outage(context.now, id, blame.as_ref(), resources), Vec::new());
        self.manager.rollback(&context.state.queue, context.store, context.now, &xid, reason, blame, &mut actions)?;
        self.carry_rollback(context, id, needed, actions, out)
    }
}
