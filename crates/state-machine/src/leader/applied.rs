//! Returns the results of an applied entry to those who proposed its commands (D8).

use handfast_coordinator as coordinator;
use handfast_protocol::Outcome;
use handfast_queue as queue;
use handfast_queue::leader::{self, Resolved};
use handfast_store::StoreError;

use super::Leader;
use super::continuation::Continuation;
use super::rollbacks::Awaited;
use crate::command::{Applied, Command};
use crate::event::Action;
use crate::outbox::OutboxRefused;
use crate::request::Response;
use crate::step_context::StepContext;

impl Leader {
    /// Returns the commands of an entry that this leader proposed.
    pub fn commands(&mut self, number: u64) -> Option<Vec<Command>> {
        self.entries.commands(number)
    }

    /// Delivers the results of an entry that this leader proposed.
    pub fn applied(
        &mut self,
        context: StepContext<'_>,
        number: u64,
        results: Vec<Applied>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let continuations = self.entries.applied(number);
        assert_eq!(results.len(), continuations.len(), "every command of an entry has one result");
        for (continuation, result) in continuations.into_iter().zip(results) {
            self.resume(context, continuation, result, out)?;
        }
        Ok(())
    }

    fn resume(
        &mut self,
        context: StepContext<'_>,
        continuation: Continuation,
        applied: Applied,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        match (continuation, applied) {
            (Continuation::Queue(proposal), Applied::Queue(result)) => {
                self.step_manager(context, leader::Event::Applied { proposal, result }, out)?;
                out.extend(self.rollbacks.finished(Awaited::Count(proposal)));
                Ok(())
            }
            (Continuation::Coordinator { proposal, rolled_back }, Applied::Coordinator { result, freed }) => {
                let has_failed = matches!(result, Ok(coordinator::Done::Decided(Outcome::RolledBack)));
                let awaited = self.wake(context, &freed, rolled_back.filter(|_| has_failed), out)?;
                let (event, mut actions) = (coordinator::Event::Applied { proposal, result }, Vec::new());
                self.coordinator.step(&context.state.coordinator, context.store, context.now, event, &mut actions)?;
                self.carry_coordinator(context, actions, awaited, out)
            }
            (Continuation::Idle { proposal, xid }, Applied::Coordinator { result, .. }) => {
                let how = if result.is_ok() { Resolved::Committed(Vec::new()) } else { Resolved::RolledBack };
                self.resolve_local(context, &xid, how, out)?;
                self.step_coordinator(context, coordinator::Event::Applied { proposal, result }, out)
            }
            (Continuation::Together { proposal, xid, hold }, Applied::Together { queue, coordinator: result }) => {
                let how = match queue {
                    Ok(queue::Done::Prepared) => Resolved::Prepared,
                    // Held sends keep their position and stay locked (P10), so no receiver is woken yet.
                    Ok(queue::Done::Committed(_)) if hold => Resolved::Committed(Vec::new()),
                    Ok(queue::Done::Committed(places)) => Resolved::Committed(places),
                    Ok(other) => unreachable!("a branch ends committed or prepared, not {other:?}"),
                    Err(_) => Resolved::RolledBack,
                };
                self.resolve_local(context, &xid, how, out)?;
                self.step_coordinator(context, coordinator::Event::Applied { proposal, result }, out)
            }
            (Continuation::Attach { request }, Applied::Attach(attached)) => {
                out.push(Action::Response { request, response: Ok(Response::Attached(attached)) });
                Ok(())
            }
            (Continuation::AttachMachine, Applied::Attach(_)) | (Continuation::Pending, Applied::Pending) => Ok(()),
            (Continuation::Access { request }, Applied::Access(result)) => {
                self.access_applied(context, request, result, out)
            }
            (Continuation::Remote(followed), Applied::Queue(result)) => {
                self.remote_applied(context, followed, result, out);
                Ok(())
            }
            (Continuation::Audit(continuation), Applied::Audit(audited)) => {
                self.audit_applied(continuation, audited, out);
                Ok(())
            }
            (Continuation::RepairClock { request }, Applied::RepairClock { .. }) => {
                self.manager.set_date_offset(context.state.calendar.offset());
                out.push(Action::Response { request, response: Ok(Response::Recorded) });
                Ok(())
            }
            (Continuation::Directory(ticket), Applied::Directory { has_effect }) => {
                self.directory_applied(context, *ticket, has_effect, out)
            }
            (Continuation::Outbox { request }, Applied::Outbox { has_effect }) => {
                let response = if has_effect { Ok(Response::Recorded) } else { Err(OutboxRefused::Changed.into()) };
                out.extend(request.map(|request| Action::Response { request, response }));
                Ok(())
            }
            (Continuation::KeepLocks { id, part }, Applied::Locks) => {
                self.locks_logged(id, part, out);
                Ok(())
            }
            (Continuation::ForgetLocks { id }, Applied::Locks) => {
                self.coordinator.keep_marker(id, false);
                Ok(())
            }
            (Continuation::Configuring, Applied::Access(_)) => Ok(()),
            (Continuation::Configured { request, own }, applied) => {
                self.resume(context, *own, applied, out)?;
                self.configured(context, request, out)
            }
            (continuation, applied) => unreachable!("{continuation:?} waits for another result than {applied:?}"),
        }
    }
}
