//! The leader's in-memory state for one epoch. It routes requests to the queue leader, the coordinator and the
//! forwarder, batches their commands into log entries, and returns the results to them once the entries are applied
//! (D8).

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use handfast_access::GroupsClaim;
use handfast_coordinator as coordinator;
use handfast_forwarder::Forwarder;
use handfast_protocol::{
    AbortCause, Caller, ConnectionId, Gauge, GlobalId, Outcome, RequestId, ResourceName, TABLE_ROW_HEADER, Timestamp,
    UserId, Xid,
};
use handfast_queue::QueueId;
use handfast_queue::leader::{self, Manager, Space};
use handfast_queue::state::Promoted;
use handfast_store::StoreError;
use uuid::Uuid;

use crate::attachment::{Approach, Attached};
use crate::command::Command;
use crate::committed_branches;
use crate::event::{Action, Recovery};
use crate::foreign::Via;
use crate::identity::before_first_id;
use crate::limits::{CHAIN_LINGER, LINGER};
use crate::local;
use crate::readable_bodies::ReadableBodies;
use crate::request::{Refusal, Request, Response};
use crate::sizes::Sizes;
use crate::step_context::StepContext;
use audit::Auditor;
use configure::Revisions;
use continuation::Continuation;
use entries::Entries;
use logged_locks::{AwaitingLocks, Logging};
use machines::Envelopes;
use outages::Probes;
use outboxes::Drain;
use pending_sends::PendingSends;
use rollbacks::{Awaited, Rollbacks};
use sources::Sources;
pub(crate) use topics::suspended_subscriptions;

mod admission;
mod applied;
mod audit;
mod authorization;
mod chains;
mod clock_repair;
mod combined;
mod configure;
mod continuation;
mod directory;
mod entries;
mod epoch_end;
mod express;
mod fetches;
mod hops;
mod inspection;
mod local_branches;
mod logged_locks;
mod machines;
mod opened_envelopes;
mod outages;
mod outbound;
mod outboxes;
mod pending_sends;
mod positions;
mod remote_views;
mod remotes;
mod rollbacks;
mod routed_deliveries;
mod sources;
mod table_rows;
mod topics;
mod traces;
mod users;

#[derive(Debug, Clone)]
pub(crate) struct Leader {
    epoch: u64,
    sizes: Sizes,
    recovery: Recovery,
    manager: Manager,
    coordinator: coordinator::Coordinator,
    entries: Entries,
    /// The user of the coordinator request that is being handled. A new transaction belongs to this user (S8).
    user: UserId,
    /// The client of the current request does not wait for the response, so its commands may linger for this long.
    linger: Option<Duration>,
    /// The queues in which the lingering commands release keys or add messages. A waiting receive there ends the
    /// lingering.
    lingering_queues: BTreeSet<QueueId>,
    /// The number of the last entry that removes a remote, or 0. Sends that follow it may be refused during apply.
    remote_removal: u64,
    is_stopping: bool,
    /// Transactions that wait for their first message, each with the timeout that starts then. No client knows their
    /// ids yet.
    beginning: BTreeMap<RequestId, (GlobalId, (Duration, bool))>,
    rollbacks: Rollbacks,
    probes: Probes,
    pending: PendingSends,
    logging: BTreeMap<GlobalId, Logging>,
    awaiting_locks: AwaitingLocks,
    shown: ReadableBodies,
    /// The claim of each connection's latest token, for checks between its requests. Requests without a session share
    /// one connection id, so the user is part of the key.
    token_claims: BTreeMap<(ConnectionId, UserId), GroupsClaim>,
    /// A reusable buffer for the queue leader's actions. It is empty between steps.
    spare: Vec<leader::Action>,
    forwarder: Forwarder,
    envelopes: Box<Envelopes>,
    sources: Sources,
    auditor: Auditor,
    revisions: Revisions,
    drains: BTreeMap<ResourceName, Drain>,
    table_readers: BTreeMap<ConnectionId, table_rows::TableReader>,
    directory: Box<handfast_directory::Leader>,
}

impl Leader {
    /// The leader of the epoch that has just begun.
    pub fn new(
        context: StepContext<'_>,
        leadership: Uuid,
        sizes: Sizes,
        recovery: Recovery,
        out: &mut Vec<Action>,
    ) -> Result<Leader, StoreError> {
        let identity = context.state.identity.expect("an epoch has begun, so the identity is known");
        let before_first = before_first_id(leadership);
        let mut leader = Leader {
            epoch: identity.epoch,
            sizes,
            recovery,
            manager: Manager::new(&context.state.queue, identity.manager_id, identity.epoch, sizes.queues)
                .skipping_ids(leadership)
                .since(context.now),
            coordinator: coordinator::Coordinator::new(identity.coordinator(), before_first),
            entries: Entries::new(),
            user: UserId::ADMINISTRATOR,
            linger: None,
            lingering_queues: BTreeSet::new(),
            remote_removal: 0,
            is_stopping: false,
            beginning: BTreeMap::new(),
            rollbacks: Rollbacks::default(),
            probes: Probes::default(),
            pending: PendingSends::default(),
            logging: BTreeMap::new(),
            awaiting_locks: BTreeMap::new(),
            shown: ReadableBodies::default(),
            token_claims: BTreeMap::new(),
            spare: Vec::new(),
            forwarder: Forwarder::new(identity.epoch, identity.manager_id.as_u128() as u64 ^ identity.incarnation.0),
            envelopes: Box::new(Envelopes::new(context, identity.epoch)),
            sources: Sources::default(),
            auditor: Auditor::default(),
            revisions: Revisions::new(identity.epoch),
            drains: BTreeMap::new(),
            table_readers: BTreeMap::new(),
            directory: Box::default(),
        };
        leader.manager.set_date_offset(context.state.calendar.offset());
        for (name, remote) in context.state.queue.remotes().filter(|(_, remote)| !remote.is_machine) {
            leader.forwarder.keep(context.now, name, remote.paused);
        }
        let mut actions = Vec::new();
        leader.coordinator.start(&context.state.coordinator, context.now, &mut actions);
        leader.carry_coordinator(context, actions, None, out)?;
        leader.resume_locks(context, out)?;
        Ok(leader)
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    pub fn entries_in_flight(&self) -> usize {
        self.entries.in_flight()
    }

    /// Counts the entries that have commands and are not applied.
    pub fn entries_pending(&self) -> usize {
        self.entries.pending()
    }

    pub fn next_barrier(&mut self) -> u64 {
        self.coordinator.next_barrier()
    }

    pub fn recovery(&self) -> Recovery {
        self.recovery
    }

    pub fn ended(&self) -> coordinator::Ended {
        self.coordinator.ended()
    }

    pub fn pauses(&self, connection: ConnectionId) -> bool {
        self.coordinator.pauses(connection)
    }

    pub fn has_contacted_resources(&self) -> bool {
        self.coordinator.has_contacted_resources()
    }

    /// Returns the sizes of in-memory structures with their limits (G7).
    pub fn gauges(&self) -> impl Iterator<Item = Gauge> {
        let entries = Gauge::new("entries_in_flight", "Log entries proposed and not applied", self.entries.in_flight());
        let cores = self.coordinator.gauges().into_iter().chain(self.manager.gauges());
        cores.chain([entries])
    }

    /// Executes a request that has been authorized.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    fn carry_out(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        mut req: Request,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        self.expect_change(context, caller, &req)?;
        self.pending.connection = Some(caller.connection);
        if context.state.calendar.is_repaired() {
            context.state.calendar.convert_request(&mut req);
        }
        if let Request::Queue(leader::Request::Send { messages, .. }) = &mut req
            && messages.iter().any(|message| message.properties.has_header(TABLE_ROW_HEADER))
            && let Err(refused) = self.admit_table_rows(context, caller.connection, messages)?
        {
            out.push(Action::Response { request: caller.request, response: Err(refused.into()) });
            return Ok(());
        }
        match req {
            Request::RepairClock { ahead, offset } => self.repair_clock(context, caller.request, (ahead, offset), out),
            Request::Outbox(req) => self.handle_outbox(context, caller.request, *req, out),
            Request::Audit(req) => self.handle_audit(context, caller, *req, out),
            Request::Queue(leader::Request::SendExpress { messages }) => {
                self.send_express(context, caller, messages, out)
            }
            Request::Queue(leader::Request::ShowRecipient { name }) => self.show_recipient(context, caller, name, out),
            Request::Queue(req) => self.handle_queue(context, caller, req, Via::Session, out),
            Request::Participant(req) => self.handle_queue(context, caller, req, Via::ResourceManager, out),
            Request::Coordinator(req) => self.handle_coordinator(context, caller, req, out),
            Request::Access(req) => self.handle_access(context, caller, req, out),
            Request::BeginReceive { timeout, queue, wait, passes_failed, hold } => {
                let receive = |xid| leader::Request::Receive { xid: Some(xid), queue, wait, passes_failed };
                self.begin_receive(context, caller, (timeout, hold), receive, out)
            }
            Request::BeginReceiveMany { timeout, queue, wait, batch, hold } => {
                let receive = |xid| leader::Request::ReceiveMany { xid, queue, wait, batch };
                self.begin_receive(context, caller, (timeout, hold), receive, out)
            }
            Request::BeginAhead { after, transactions, timeout, queue, batch, hold } => {
                self.begin_ahead(context, caller, (after, transactions, timeout, hold), (&queue, batch), out)
            }
            Request::SendCommit { id, votes, messages } => {
                self.send_commit(context, caller, (id, votes), messages, out)
            }
            Request::ReportAhead { id } => {
                self.linger = Some(if self.coordinator.has_successor(id) { CHAIN_LINGER } else { LINGER });
                let req = coordinator::Request::Report { id, report: coordinator::Report::CommittedAhead };
                let result = self.handle_coordinator(context, caller, req, out);
                self.linger = None;
                result
            }
            Request::Rollback { id, blame } => {
                self.handle_rollback(context, caller, (id, coordinator::Asker::Waiting), blame, out)
            }
            Request::RollbackAhead { id, blame, by_dependent } => {
                let asker = if by_dependent { coordinator::Asker::Dependent } else { coordinator::Asker::Ahead };
                self.handle_rollback(context, caller, (id, asker), blame, out)
            }
            Request::Attach { coordinator_identity, approach } => {
                self.attach(context, caller.request, coordinator_identity, approach, out);
                Ok(())
            }
            Request::Recover { coordinator, after, limit } => {
                let is_its = |xid: &Xid| GlobalId::try_from(xid).is_ok_and(|id| id.coordinator == coordinator);
                let found =
                    context.state.recover(coordinator, self.manager.renew_holds(context.now, is_its), after, limit);
                let response = Ok(Response::Recovered(found));
                out.push(Action::Response { request: caller.request, response });
                Ok(())
            }
            Request::ListSubscriptions { queue, after } => {
                let response = topics::list(context, caller.user, &queue, after);
                out.push(Action::Response { request: caller.request, response });
                Ok(())
            }
            Request::ListForeign { unprepared, after, limit } => {
                let found =
                    context.state.foreign_branches(&self.manager, unprepared, context.now, after.as_ref(), limit);
                out.push(Action::Response { request: caller.request, response: Ok(Response::Foreign(found)) });
                Ok(())
            }
            Request::Inspect(inspection) => {
                let response = self.inspect(context, caller.user, &inspection)?.map(Response::Inspected);
                out.push(Action::Response { request: caller.request, response });
                Ok(())
            }
            Request::Directory(req) => self.handle_directory(context, caller, *req, out),
            Request::Configure { changes, dry_run, revision } => {
                self.configure(context, caller, &changes, (dry_run, revision), out)
            }
            Request::Remote(req) => self.handle_remote(context, caller, req, out),
        }
    }

    /// Makes an attachment durable before responding (P3). If it is already recorded, responds at once.
    fn attach(
        &mut self,
        context: StepContext<'_>,
        request: RequestId,
        coordinator_identity: coordinator::Identity,
        approach: Approach,
        out: &mut Vec<Action>,
    ) {
        let attachments = &context.state.attachments;
        let response = match attachments.check(coordinator_identity, approach) {
            _ if Some(coordinator_identity.coordinator.0) == context.state.manager_id() => Err(Refusal::OwnCoordinator),
            Attached::Recorded if !attachments.knows(coordinator_identity) => {
                let continuation = Continuation::Attach { request };
                return self.propose(context, Command::Attach { coordinator_identity, approach }, continuation, out);
            }
            checked => Ok(Response::Attached(checked)),
        };
        out.push(Action::Response { request, response });
    }

    /// Passes a request to the queues, unless it is an XA request for a branch that the caller may not complete (P100).
    fn handle_queue(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        mut req: leader::Request,
        via: Via,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if let Some(xid) = context.state.reserved_xid(&self.manager, &req, via) {
            out.push(Action::Response {
                request: caller.request,
                response: Err(Refusal::ReservedXid { xid: xid.clone() }),
            });
            return Ok(());
        }
        if let Some(xid) = context.state.lost_branch(context.store, &self.manager, &mut req)? {
            let response = Err(Refusal::Queue(leader::RequestRefused::BranchLost { xid: xid.clone() }));
            out.push(Action::Response { request: caller.request, response });
            return Leader::note(context, coordinator::Note::LostBranch { xid }, out);
        }
        // A client's rollback leaves a held branch as it is, and its coordinator's ends it (P136).
        let req = match req {
            leader::Request::Rollback { xid, .. } if via == Via::ResourceManager && self.manager.keeps_locks(&xid) => {
                let cause = AbortCause { reason: String::new(), blame: None, is_outage: false };
                leader::Request::Abort { xid, cause }
            }
            req => req,
        };
        self.submit_to_queues(context, caller, req, out)
    }

    fn submit_to_queues(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        req: leader::Request,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let caller = users::as_creator(context, caller, &req);
        self.step_manager(context, leader::Event::Request { caller, request: req }, out)
    }

    fn handle_coordinator(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        mut req: coordinator::Request,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if let coordinator::Request::Commit { votes, .. } = &mut req
            && context.state.level() < handfast_queue::limits::SEND_ROWS_LEVEL
        {
            votes.send_rows.clear();
        }
        // The operator of a restored coordinator asks its queue managers what they did (P115).
        if let coordinator::Request::ShowTransaction { id } = req
            && !context.state.has_recoverable(id)
            && committed_branches::has_transaction(context.store, id)?
        {
            let view = coordinator::Response::Transaction(coordinator::ended_view(id, Outcome::Committed));
            out.push(Action::Response { request: caller.request, response: Ok(Response::Coordinator(view)) });
            return Ok(());
        }
        if let Some(refused) = self.refuse_early_marker(&req) {
            out.push(Action::Response { request: caller.request, response: Err(refused.into()) });
            return Ok(());
        }
        // A replay does not repair an outbox, so it must not end that one's wait (O5, O12).
        if let coordinator::Request::ConfirmReplayed { name, .. } = &req
            && let Some(refused) =
                context.state.loss_beyond_rows(name).or(table_rows::loss_beyond_table_rows(context, name)?)
        {
            out.push(Action::Response { request: caller.request, response: Err(refused.into()) });
            return Ok(());
        }
        self.user = caller.user;
        self.note_enlist(context, &req);
        if let coordinator::Request::Commit { id, .. } = req {
            self.coordinator.note_receives(id, || self.manager.locked_by(&crate::state::local_branch(id)) > Some(0));
        }
        let (first, is_list) = (out.len(), matches!(req, coordinator::Request::ListResources));
        let has_views = is_list || matches!(req, coordinator::Request::ShowResource { .. });
        let reported = if let coordinator::Request::Report { id, .. } = req { Some(id) } else { None };
        self.step_coordinator(context, coordinator::Event::Request { caller, request: req }, out)?;
        if let Some(id) = reported {
            self.note_report(context, id, out);
        }
        if has_views {
            self.describe_outboxes(context, is_list, &mut out[first..]);
        }
        Ok(())
    }

    pub fn connected(&mut self, connection: ConnectionId, client: handfast_queue::ClientId) {
        self.manager.name_client(connection, client);
    }

    /// Rolls back the transactions of a lost connection. If its client `has_vanished`, their received messages count as
    /// abandoned (P22).
    pub fn disconnected(
        &mut self,
        context: StepContext<'_>,
        connection: ConnectionId,
        has_vanished: bool,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let (for_coordinator, for_queues) = if has_vanished {
            (coordinator::Event::Disconnected { connection }, leader::Event::Disconnected { connection })
        } else {
            (coordinator::Event::Interrupted { connection }, leader::Event::Interrupted { connection })
        };
        self.step_coordinator(context, for_coordinator, out)?;
        self.shown.disconnected(connection);
        self.token_claims.retain(|(other, _), _| *other != connection);
        self.detach_sources(context, connection, out);
        self.table_readers.remove(&connection);
        self.step_manager(context, for_queues, out)
    }

    pub fn keep_alive(
        &mut self,
        context: StepContext<'_>,
        connection: ConnectionId,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        self.step_manager(context, leader::Event::KeepAlive { connection }, out)
    }

    pub fn tick(&mut self, context: StepContext<'_>, out: &mut Vec<Action>) -> Result<(), StoreError> {
        self.step_manager(context, leader::Event::Tick, out)?;
        self.step_coordinator(context, coordinator::Event::Tick, out)?;
        self.write_refusals(context, out);
        self.distribute(context, out)?;
        self.drive_directory(context, out)?;
        self.drive(context, out)
    }

    pub fn coordinator(&self) -> &coordinator::Coordinator {
        &self.coordinator
    }

    pub fn manager(&self) -> &Manager {
        &self.manager
    }

    /// When the next tick is due.
    pub fn next_tick(&self) -> Option<Timestamp> {
        let due = self.entries.due().filter(|_| self.has_capacity());
        let refusals = self.auditor.refusals.due();
        let ticks = [self.manager.next_tick(), self.coordinator.next_tick(), self.forwarder.next_tick(), due, refusals];
        ticks.into_iter().flatten().chain(self.directory.next_tick()).chain(self.envelopes.next_tick()).min()
    }

    pub fn set_time_ahead(&mut self, ahead: Duration) {
        self.manager.set_time_ahead(ahead);
    }

    pub fn set_space(&mut self, space: Space) {
        self.manager.set_space(space);
    }

    /// Marks the start of a period, ended by [`Leader::caught_up`], in which the state already reflects several entries
    /// while their results are still being delivered one by one.
    pub fn falls_behind(&mut self) {
        self.manager.falls_behind();
    }

    pub fn caught_up(
        &mut self,
        context: StepContext<'_>,
        mut promoted: Promoted,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let (awaited, mut actions) = (mem::take(&mut promoted.awaited), Vec::new());
        self.manager.caught_up(&context.state.queue, context.store, context.now, promoted, &mut actions)?;
        self.carry_manager(context, actions, out)?;
        self.serve_waiting_sends(context, &awaited, out)?;
        self.distribute(context, out)?;
        self.drive_directory(context, out)?;
        self.drive(context, out)
    }

    fn step_manager(
        &mut self,
        context: StepContext<'_>,
        event: leader::Event,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut actions = mem::take(&mut self.spare);
        self.manager.step(&context.state.queue, context.store, context.now, event, &mut actions)?;
        self.carry_manager(context, actions, out)
    }

    fn carry_manager(
        &mut self,
        context: StepContext<'_>,
        mut actions: Vec<leader::Action>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut unbegun = Vec::new();
        for action in actions.drain(..) {
            match action {
                leader::Action::Propose { proposal, command } => {
                    self.propose(context, Command::Queue(command), Continuation::Queue(proposal), out);
                }
                leader::Action::Response { request, response } => {
                    unbegun.extend(self.queue_answered(context, request, response, out));
                }
            }
        }
        self.spare = actions;
        // The queue leader expects results in the order of its proposals, so this must follow all of them.
        unbegun.into_iter().try_for_each(|id| self.abandon(context, id, out))
    }

    pub fn step_coordinator(
        &mut self,
        context: StepContext<'_>,
        event: coordinator::Event,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut actions = Vec::new();
        self.coordinator.step(&context.state.coordinator, context.store, context.now, event, &mut actions)?;
        self.carry_coordinator(context, actions, None, out)
    }

    /// Responses with an outcome wait for `count`, which returns the messages of a rollback.
    fn carry_coordinator(
        &mut self,
        context: StepContext<'_>,
        actions: Vec<coordinator::Action>,
        mut count: Option<Awaited>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        for action in actions {
            match action {
                coordinator::Action::Propose { proposal, command } => {
                    self.propose_decision(context, proposal, command, out)?;
                }
                coordinator::Action::Response { request, response } => {
                    let response = match response {
                        Ok(response) => self.answer_of_coordinator(context, response, out)?,
                        Err(refused) => Err(refused.into()),
                    };
                    match self.log_before(context, &response, out) {
                        Some(record) => self.respond_after(record, request, response),
                        None => self.rollbacks.respond(count, request, response, out),
                    }
                }
                coordinator::Action::Call { call, resource, request: req } => {
                    self.note_call(context, call, &req);
                    out.push(Action::Call { call, resource, request: req });
                }
                coordinator::Action::Barrier { barrier } => out.push(Action::Barrier { barrier }),
                coordinator::Action::Note(note) => Leader::note(context, note, out)?,
                coordinator::Action::HoldLocal { id } => {
                    self.manager.hold_messages(&crate::state::local_branch(id), true)
                }
                coordinator::Action::DelayLocal { id } => self.revoke_passes(context, id, out),
                coordinator::Action::UndoLocal { id, rows } => {
                    let mut actions = Vec::new();
                    self.manager.undo_sends(crate::state::local_branch(id), rows, &mut actions);
                    self.carry_manager(context, actions, out)?;
                }
                coordinator::Action::LogLocks { id, resource } => self.start_logging(context, id, resource, out),
                coordinator::Action::CloseLocal { id, reason } => {
                    self.rollback_local(context, id, reason, None, &[], out)?;
                }
                coordinator::Action::RollbackLocal { id, reason, blame, resources } => {
                    self.manager.hold_messages(&crate::state::local_branch(id), false);
                    if !matches!(blame, Some(handfast_queue::Blame::Reject { .. })) {
                        self.forget_locks(context, id, out);
                    }
                    count = self.rollback_local(context, id, reason, blame, &resources, out)?;
                    self.forget_locks(context, id, out);
                }
            }
        }
        Ok(())
    }

    /// Emits a note for the log. Heuristic damage and forced decisions include the affected messages.
    fn note(context: StepContext<'_>, note: coordinator::Note, out: &mut Vec<Action>) -> Result<(), StoreError> {
        let mut received = None;
        if let coordinator::Note::Damage { id, .. } | coordinator::Note::Forced { id, .. } = &note {
            received = context
                .state
                .received_messages(context.store, *id)?
                .map(|received_messages| received_messages.to_string());
        }
        out.push(Action::Note { note, received });
        Ok(())
    }

    /// Completes a coordinator response. For a new transaction, this starts its local branch.
    fn answer_of_coordinator(
        &mut self,
        context: StepContext<'_>,
        mut response: coordinator::Response,
        out: &mut Vec<Action>,
    ) -> Result<Result<Response, Refusal>, StoreError> {
        if let coordinator::Response::Begun { id, .. } = &response
            && let Err(refused) = self.start_local(context, self.user, *id, out)?
        {
            return Ok(Err(refused));
        }
        local::complete(&mut response, context, &self.manager)?;
        Ok(Ok(Response::Coordinator(response)))
    }

    /// Discards a transaction whose id no client knows.
    fn abandon(&mut self, context: StepContext<'_>, id: GlobalId, out: &mut Vec<Action>) -> Result<(), StoreError> {
        let mut actions = Vec::new();
        self.coordinator.abandon(&context.state.coordinator, context.store, context.now, id, &mut actions);
        self.carry_coordinator(context, actions, None, out)
    }

    #[inline]
    fn propose(
        &mut self,
        context: StepContext<'_>,
        command: Command,
        continuation: Continuation,
        out: &mut Vec<Action>,
    ) {
        self.name_sender_of(context, &command);
        if self.expects_changes() {
            self.propose_expected(context, command, continuation, out);
        } else {
            self.append(context, command, continuation, out);
        }
    }

    /// Adds a command to the open entry, and seals the entry if it is full.
    fn append(
        &mut self,
        context: StepContext<'_>,
        command: Command,
        continuation: Continuation,
        out: &mut Vec<Action>,
    ) {
        let lingering = self.linger.map(|linger| context.now..context.now.after(linger));
        if self.entries.push(command, continuation, lingering) >= self.sizes.batch_bytes {
            self.seal(context.now, out);
        }
    }

    fn has_capacity(&self) -> bool {
        self.entries.in_flight() < self.sizes.entries_in_flight_max
    }

    /// Proposes the accumulated commands. Called when the runtime has no more pending events.
    ///
    /// If the limit of in-flight entries is reached, commands keep accumulating until an entry is applied (adaptive
    /// batching). Only commands that no client waits for are delayed by a timer.
    pub fn flush(&mut self, now: Timestamp, out: &mut Vec<Action>) {
        let is_awaited = || self.lingering_queues.iter().any(|queue| self.manager.has_waiting_receives(*queue));
        if (self.entries.is_due(now) || is_awaited()) && self.has_capacity() {
            self.seal(now, out);
        }
    }

    fn seal(&mut self, now: Timestamp, out: &mut Vec<Action>) {
        self.lingering_queues.clear();
        out.push(Action::Propose(self.entries.seal(self.epoch, now)));
    }
}
