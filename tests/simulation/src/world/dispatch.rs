//! Dispatches each event to its server, database or client, and schedules the resulting events.

use handfast_checker::history::{EventKind, Fact, Op};
use handfast_coordinator::{self as coordinator, CallFailed, Resource, ResourceRequest, ResourceResponse};
use handfast_protocol::{ConnectionId, PrepareVote};
use handfast_queue::leader::Space;
use handfast_state_machine::{Event, Refusal, Request, Response};

use super::event::SimEvent;
use super::{ClientId, FrameId, RunError, Session, SessionId, World};
use crate::client::{Client, ClientAction, Job, RequestResult, Role};
use crate::database::{Completion, Connection, Reply, is_send_row};
use crate::limits::KEEP_ALIVE;
use crate::names;
use crate::plan::Mutant;
use crate::probes::Probe;
use crate::server::{Caller, Effect, Failure, Next, Progress, ServerId, Task, Waiter, asked_of_queues, next};

/// The connection of calls from other servers; it never disconnects.
const CALLS: ConnectionId = ConnectionId(0);

impl World {
    pub(super) fn dispatch(&mut self, event: SimEvent) -> Result<(), RunError> {
        if !self.cuts.is_empty() && self.lost_in_cut(&event) {
            return Ok(());
        }
        match event {
            SimEvent::Frame { session, frame, request: req } => self.frame_arrived(session, frame, req)?,
            SimEvent::KeepAlive { session } => {
                let connection = ConnectionId(session.0);
                self.step_server_of(session, Event::KeepAlive { connection })?;
            }
            SimEvent::Disconnected { session, after: after @ 1.. } => {
                self.push(SimEvent::Disconnected { session, after: after - 1 });
            }
            SimEvent::Disconnected { session, after: 0 } => {
                let connection = ConnectionId(session.0);
                self.step_server_of(session, Event::Disconnected { connection })?;
                self.close(session);
            }
            SimEvent::Response { session, frame, response } => self.answer_arrived(session, frame, response),
            SimEvent::SessionLost { session, was_there } => self.session_lost(session, was_there),
            SimEvent::Task { server, task } => self.carry_out(server, task)?,
            SimEvent::Tick { server } => self.step_server(server, Event::Tick)?,
            SimEvent::Barrier { server, barrier } => self.barrier(server, barrier)?,
            SimEvent::Guest(guest_step) => self.guest_goes_on(guest_step)?,
            SimEvent::Visit => self.visit()?,
            SimEvent::OperatorReads(response) => self.operator_reads(response)?,
            SimEvent::SiteSyncs => self.site_syncs()?,
            SimEvent::Cluster { server, step } => self.cluster_step(server, step)?,
            SimEvent::Call { caller, resource, request: req } => self.call_arrived(caller, &resource, req)?,
            SimEvent::CallGoesOn { caller, request: req, progress, next: request } => {
                self.request_queues(Waiter::Caller { caller, request: req, progress }, request)?;
            }
            SimEvent::Called { caller, result, .. } => self.called(caller, result)?,
            SimEvent::Statement { connection, statement } => {
                self.clients_database().execute(connection, statement);
                self.collect_database();
            }
            SimEvent::Reply { connection, reply } => self.reply_arrived(connection, reply),
            SimEvent::HungUp { connection } => {
                self.database.iter_mut().chain(&mut self.incidents.abandoned).for_each(|it| it.hang_up(connection));
                self.collect_database();
            }
            SimEvent::FlushDatabase => {
                self.database_mut().flush();
                self.collect_database();
            }
            SimEvent::Wake { client, generation } => self.with_client(client, generation, Client::wake),
            SimEvent::KeepAliveDue { client, generation } => self.keep_alive(client, generation),
            SimEvent::RestartServer { server } => self.restart_server(server)?,
            SimEvent::RestartDatabase => self.restart_database(),
            SimEvent::RestartClient { client } => self.restart_client(client),
            SimEvent::Resume { client } => {
                self.slots[client.0].is_paused = false;
                let name = self.client_name(client);
                self.record_available(&name);
            }
            SimEvent::Healed { cut } => self.heal(cut),
            SimEvent::ResumeServer { server } => {
                if self.stalled.remove(&server) {
                    self.record_available(server.name());
                }
            }
        }
        Ok(())
    }

    fn called(&mut self, caller: Caller, result: Result<ResourceResponse, CallFailed>) -> Result<(), RunError> {
        if caller.server == ServerId::Copy {
            self.copy_receives_response(&result);
        }
        // The copy may have been switched off meanwhile.
        let id = self.place_of(caller);
        if self.servers.get(&id).is_some_and(|server| server.generation == caller.generation) {
            if let (Ok(ResourceResponse::Attached { .. }), Some(resource)) = (&result, self.registered(id)) {
                let has_standbys =
                    self.plan.scenario.standby > 0 && self.plan.scenario.mutant != Mutant::IgnoresStandbys;
                let resource = Box::new(resource.clone());
                let event = Event::Replication { resource, has_standbys, is_multi_primary: false };
                self.step_server(id, event)?;
            }
            let prepared = self.prepared_by(caller, &result);
            self.step_server(id, Event::Called { call: caller.call, result })?;
            self.notice_late_vote(prepared);
        }
        Ok(())
    }

    fn frame_arrived(&mut self, id: SessionId, frame: FrameId, req: Request) -> Result<(), RunError> {
        let Some(session) = self.sessions.get(&id).copied().filter(|session| session.is_open) else { return Ok(()) };
        let now = self.now;
        let waiter = self.record_question(session.at, &req, Waiter::Session { session: id, frame });
        let Some(process) = self.server(session.at).process.as_mut() else {
            self.close(id);
            self.push(SimEvent::SessionLost { session: id, was_there: false });
            return Ok(());
        };
        let result = process.request(now, ConnectionId(id.0), req, waiter);
        self.settle(session.at, result)
    }

    pub(super) fn close(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.is_open = false;
        }
    }

    fn step_server_of(&mut self, session: SessionId, event: Event) -> Result<(), RunError> {
        match self.sessions.get(&session).copied() {
            Some(Session { at, is_open: true, .. }) => self.step_server(at, event),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn step_server(&mut self, id: ServerId, event: Event) -> Result<(), RunError> {
        let now = self.now;
        let Some(process) = self.server(id).process.as_mut() else { return Ok(()) };
        let result = process.step(now, event);
        self.settle(id, result)
    }

    fn carry_out(&mut self, id: ServerId, task: Task) -> Result<(), RunError> {
        let now = self.now;
        let Some(process) = self.server(id).process.as_mut() else { return Ok(()) };
        let result = process.carry_out(now, task);
        let rolled = std::mem::take(&mut process.rolled);
        let rolled_while_prepared = std::mem::take(&mut process.rolled_while_prepared);
        if task == Task::Sync && self.servers[&id].waits_for_site {
            self.push(SimEvent::SiteSyncs);
        }
        self.probes[Probe::Rolled] += rolled;
        self.probes[Probe::RolledWhilePrepared] += rolled_while_prepared;
        let result = result.map(|next| {
            if let Some(task) = next {
                self.push(SimEvent::Task { server: id, task });
            }
        });
        self.settle(id, result)
    }

    /// A barrier passes only after the entries that were committed before it are applied (P8).
    fn barrier(&mut self, id: ServerId, barrier: u64) -> Result<(), RunError> {
        let is_behind = self.server(id).process.as_ref().is_some_and(|process| process.is_behind());
        if is_behind {
            self.push(SimEvent::Barrier { server: id, barrier });
            return Ok(());
        }
        self.step_server(id, Event::BarrierPassed { barrier })
    }

    /// Runs after each action of a server. It handles the server's failure, or carries out the server's requests.
    pub(super) fn settle(&mut self, id: ServerId, result: Result<(), Failure>) -> Result<(), RunError> {
        // Synced entries are durable, even if the server failed afterwards.
        self.watch(id);
        if let Err(failure) = result {
            return self.failed(id, failure);
        }
        self.serves(id);
        let server = self.server(id);
        let generation = server.generation;
        let effects = server.process.as_mut().map(|process| process.take_effects()).unwrap_or_default();
        for effect in effects {
            match effect {
                Effect::Task(task) => self.push(SimEvent::Task { server: id, task }),
                Effect::Propose(entry) => self.propose(id, entry),
                Effect::Damage(id) => self.record_fact("log", Fact::ReportedHeuristic { transaction: id.to_string() }),
                Effect::Barrier { barrier } if !self.clusters.is_empty() => self.begin_barrier(id, barrier),
                Effect::Barrier { barrier } => self.push(SimEvent::Barrier { server: id, barrier }),
                // Without send rows their deletion takes no step, so that stored plans keep their order of events.
                Effect::Call { call, request: ResourceRequest::ClearMarkers { from, .. }, .. }
                    if is_send_row(from) && self.plan.scenario.savepoints == 0 =>
                {
                    self.step_server(id, Event::Called { call, result: Ok(ResourceResponse::Done) })?;
                }
                Effect::Call { call, resource, request: req } => {
                    self.call(Caller { server: self.role_of(id), generation, call }, resource, req)
                }
                Effect::Response { waiter, response } => {
                    self.mark_stale_receive(id, &waiter, &response);
                    self.answer(waiter, response);
                }
            }
        }
        Ok(())
    }

    fn call(&mut self, caller: Caller, resource: Resource, req: ResourceRequest) {
        if let ResourceRequest::Prepare { xid } = &req {
            self.preparing.push((caller, xid.clone()));
        }
        self.push(SimEvent::Call { caller, resource, request: req });
    }

    fn answer(&mut self, waiter: Waiter, response: Result<Response, Refusal>) {
        self.notice_answer(&waiter, &response);
        match waiter {
            Waiter::Session { session, frame } => {
                if self.sessions.get(&session).is_some_and(|session| session.is_open) {
                    self.push(SimEvent::Response { session, frame, response });
                }
            }
            Waiter::Caller { caller, request: req, progress } => match next(&req, progress, response) {
                Next::Respond(result) => {
                    if let (ResourceRequest::Prepare { xid }, Ok(ResourceResponse::Voted(PrepareVote::ReadOnly))) =
                        (&req, &result)
                    {
                        self.has_only_read(xid);
                    }
                    self.push(SimEvent::Called { from: names::QUEUES, caller, result });
                }
                Next::Request(request, progress) => {
                    self.push(SimEvent::CallGoesOn { caller, request: req, progress, next: request });
                }
            },
            Waiter::OfDeposed { question, is_work, waiter } => {
                self.record_answer(question, is_work, &response);
                self.answer(*waiter, response);
            }
            Waiter::Operator => {}
            Waiter::Incident => self.push(SimEvent::OperatorReads(response)),
            Waiter::Guest(guest_step) => self.guest_is_answered(guest_step, &response),
            Waiter::Auditor => self.auditor_response = Some(response),
        }
    }

    fn call_arrived(&mut self, caller: Caller, resource: &Resource, req: ResourceRequest) -> Result<(), RunError> {
        if resource.name.as_str() == names::LEDGER {
            self.database_at(&resource.address).send_request(caller, &req);
            self.collect_database();
            return Ok(());
        }
        if self.server(ServerId::Queues).process.is_none() {
            let result = Err(queues_unreachable());
            self.push(SimEvent::Called { from: names::QUEUES, caller, result });
            return Ok(());
        }
        self.notice_late_commits(&req);
        let early = match (&req, self.plan.scenario.mutant) {
            (ResourceRequest::Rollback { .. } | ResourceRequest::Abort { .. }, Mutant::ForgetsToRollBack) => {
                Some(ResourceResponse::Done)
            }
            (ResourceRequest::Prepare { .. }, Mutant::VotesBeforeSync) => {
                Some(ResourceResponse::Voted(PrepareVote::Commit))
            }
            _ => None,
        };
        let is_over = early == Some(ResourceResponse::Done);
        if let Some(told) = early {
            self.push(SimEvent::Called { from: names::QUEUES, caller, result: Ok(told) });
        }
        match asked_of_queues(&req) {
            Some(request) if !is_over => {
                self.request_queues(Waiter::Caller { caller, request: req, progress: Progress::Begun }, request)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn request_queues(&mut self, waiter: Waiter, request: Request) -> Result<(), RunError> {
        let now = self.now;
        let id = self.route(ServerId::Queues);
        let waiter = self.record_question(id, &request, waiter);
        let Some(process) = self.server(id).process.as_mut() else { return Ok(()) };
        let result = process.request(now, CALLS, request, waiter);
        self.settle(id, result)
    }

    pub(super) fn collect_database(&mut self) {
        let database = self.database_mut();
        let mut answered = database.take_answered();
        let is_due = database.flush_is_due;
        for (id, state) in database.take_steps() {
            self.record_fact(names::LEDGER, Fact::State { transaction: id.to_string(), state, epoch: 0 });
        }
        if let Some(abandoned) = &mut self.incidents.abandoned {
            while abandoned.flush_is_due {
                abandoned.flush();
            }
            answered.extend(abandoned.take_answered());
        }
        for answered in answered {
            match answered {
                Completion::Client { connection, reply } => self.push(SimEvent::Reply { connection, reply }),
                Completion::Caller { caller, result } => {
                    self.push(SimEvent::Called { from: names::LEDGER, caller, result });
                }
            }
        }
        let is_coming = self.pending.values().any(|event| *event == SimEvent::FlushDatabase);
        if is_due && !is_coming {
            self.push(SimEvent::FlushDatabase);
        } else if is_coming && !is_due {
            // The client that was about to flush is gone. Its rows are visible to all, but not durable (P12).
            self.pending.retain(|event| *event != SimEvent::FlushDatabase);
        }
    }

    /// The database as the server has it registered.
    pub(super) fn registered(&self, id: ServerId) -> Option<&Resource> {
        self.servers[&id].process.as_ref()?.node().state().coordinator.resource(&names::ledger())
    }

    pub(super) fn database_mut(&mut self) -> &mut crate::database::Database {
        self.database.as_mut().expect("only a scene with a database names one")
    }

    fn answer_arrived(&mut self, session: SessionId, frame: FrameId, response: Result<Response, Refusal>) {
        let Some(client) = self.sessions.get(&session).map(|session| session.client) else { return };
        let slot = &mut self.slots[client.0];
        if slot.awaited == Some((session, frame)) {
            slot.awaited = None;
            self.deliver_result(client, RequestResult::Response(response));
        }
    }

    fn session_lost(&mut self, id: SessionId, was_there: bool) {
        let Some(session) = self.sessions.get(&id).copied() else { return };
        let slot = &mut self.slots[session.client.0];
        if slot.links.get(&session.server) != Some(&id) {
            return;
        }
        slot.links.remove(&session.server);
        slot.client.session_lost(session.server);
        let is_awaited = slot.awaited.take_if(|(awaited, _)| *awaited == id).is_some();
        let name = self.client_name(session.client);
        self.record_fact(&name, Fact::SessionLost);
        if is_awaited {
            self.deliver_result(
                session.client,
                if was_there { RequestResult::Lost } else { RequestResult::Unreachable },
            );
        }
    }

    fn deliver_result(&mut self, id: ClientId, heard: RequestResult) {
        self.record_result(id, &heard);
        let is_last = self.is_last(id);
        self.slots[id.0].client.on_result(heard, is_last);
        self.collect_client(id);
    }

    fn reply_arrived(&mut self, connection: Connection, reply: Reply) {
        let Some(at) = self.slots.iter().position(|slot| slot.connection == Some(connection)) else { return };
        if reply == Reply::Lost {
            self.slots[at].connection = None;
        }
        self.replied(ClientId(at), reply);
        self.slots[at].client.replied(reply);
        self.collect_client(ClientId(at));
    }

    fn with_client(&mut self, id: ClientId, generation: u64, act: impl FnOnce(&mut Client)) {
        let slot = &mut self.slots[id.0];
        if slot.is_up && slot.generation == generation {
            act(&mut slot.client);
            self.collect_client(id);
        }
    }

    /// Whether all senders to this client's queue have finished.
    fn is_last(&self, id: ClientId) -> bool {
        let Role::Work(Job { from, .. }) = &self.slots[id.0].role else { return false };
        let mut senders = self.slots.iter().filter(|slot| slot.role.sends_to(from));
        senders.all(|slot| slot.is_up && slot.client.is_finished())
    }

    fn keep_alive(&mut self, id: ClientId, generation: u64) {
        let slot = &self.slots[id.0];
        let link = slot.links.get(&ServerId::Queues).copied();
        if slot.is_up
            && slot.generation == generation
            && slot.client.reads_alone()
            && let Some(session) = link
        {
            self.push(SimEvent::KeepAlive { session });
            self.push_at(self.now.after(KEEP_ALIVE), SimEvent::KeepAliveDue { client: id, generation });
        }
    }

    pub(super) fn collect_client(&mut self, id: ClientId) {
        let actions = self.slots[id.0].client.take_actions();
        for action in actions {
            self.perform(id, action);
        }
    }

    fn perform(&mut self, id: ClientId, action: ClientAction) {
        if matches!(
            &action,
            ClientAction::Request { request: Request::Coordinator(coordinator::Request::Outcome { .. }), .. }
        ) {
            self.probes[Probe::OutcomesAsked] += 1;
        }
        let generation = self.slots[id.0].generation;
        match action {
            ClientAction::Request { server, request: req } => {
                self.record_request(id, &req);
                let sent = self.send(id, server, req);
                self.slots[id.0].awaited = Some(sent);
            }
            ClientAction::Tell { server, request: req } => {
                self.send(id, server, req);
            }
            ClientAction::Execute(statement) => {
                self.executes(id, &statement);
                self.notice_commit_elsewhere(id, &statement);
                let fresh = Connection(self.number());
                let connection = *self.slots[id.0].connection.get_or_insert(fresh);
                self.push(SimEvent::Statement { connection, statement });
            }
            ClientAction::HangUp => {
                if let Some(connection) = self.slots[id.0].connection.take() {
                    self.push(SimEvent::HungUp { connection });
                }
            }
            ClientAction::Sleep(pause) => {
                self.push_at(self.now.after(pause), SimEvent::Wake { client: id, generation })
            }
            ClientAction::KeepAlive => {
                self.push_at(self.now.after(KEEP_ALIVE), SimEvent::KeepAliveDue { client: id, generation });
            }
            ClientAction::End { id: transaction, told, messages } => {
                self.probes[Probe::Worked] += messages as u64;
                self.ends(id, transaction.to_string(), told);
            }
            ClientAction::Leave => self.leave(id),
        }
    }

    fn send(&mut self, id: ClientId, server: ServerId, req: Request) -> (SessionId, FrameId) {
        let (fresh, frame) = (SessionId(self.number()), FrameId(self.number()));
        let session = *self.slots[id.0].links.entry(server).or_insert(fresh);
        if session == fresh {
            let at = self.route(server);
            self.sessions.insert(session, Session { client: id, server, at, is_open: true });
        }
        self.push(SimEvent::Frame { session, frame, request: req });
        (session, frame)
    }

    /// Closes the client's connections.
    pub(super) fn leave(&mut self, id: ClientId) {
        let slot = &mut self.slots[id.0];
        let (links, connection) = (std::mem::take(&mut slot.links), slot.connection.take());
        slot.awaited = None;
        links.into_values().for_each(|session| self.push(SimEvent::Disconnected { session, after: 0 }));
        if let Some(connection) = connection {
            self.push(SimEvent::HungUp { connection });
        }
    }

    fn restart_server(&mut self, id: ServerId) -> Result<(), RunError> {
        let now = self.now;
        self.probes[Probe::ServerRecoveries] += 1;
        self.record(id.name(), EventKind::Invoke(Op::Start));
        let is_again = !self.starting.insert(id);
        self.probes[Probe::RecoveriesAgain] += u64::from(is_again);
        let server = self.server(id);
        if let Err(failure) = server.start(now) {
            return self.failed_to_start(id, failure);
        }
        let process = server.process.as_ref().expect("it was started above");
        let checked = process.node().check_invariants();
        let state = process.node().state();
        let (replayed, in_doubt) = (process.replayed as u64, state.coordinator.transactions().len() as u64);
        let (branches, found) = (state.queue.branches().count() as u64, process.in_doubt());
        checked.map_err(|broken| RunError::Invariant(id, broken.to_string()))?;
        if self.low_on_space.contains(&id) {
            self.step_server(id, Event::Space(Space::Exhausted))?;
        }
        self.probes[Probe::EntriesReplayed] += replayed;
        self.probes[Probe::InDoubtRecovered] += in_doubt;
        self.probes[Probe::BranchesRecovered] += branches;
        self.watch(id);
        self.notice_recovered(id);
        self.compare(id);
        self.record_fact(id.name(), Fact::Recovered { in_doubt: found, replayed });
        self.settle(id, Ok(()))
    }

    /// If the server's log was damaged, it was right not to start. The log is then repaired, and the server started again.
    fn failed_to_start(&mut self, id: ServerId, failure: Failure) -> Result<(), RunError> {
        match (failure, self.corrupted.remove(&id)) {
            (Failure::Broken(_), Some(entry)) => {
                self.record(id.name(), EventKind::Fail(Op::Start));
                assert!(self.servers[&id].flip(&entry), "what was damaged is still there");
                self.record_fact(id.name(), Fact::Repaired);
                self.starting.remove(&id);
                self.push(SimEvent::RestartServer { server: id });
                Ok(())
            }
            (failure, corrupted) => {
                self.corrupted.extend(corrupted.map(|entry| (id, entry)));
                self.failed(id, failure)
            }
        }
    }

    /// Records that a started server serves, as soon as it leads.
    fn serves(&mut self, id: ServerId) {
        let leads = self.servers[&id].process.as_ref().is_some_and(|process| process.node().identity().is_some());
        if leads && self.starting.remove(&id) {
            self.record(id.name(), EventKind::Ok(Op::Start));
            self.record_available(id.name());
        }
    }

    fn restart_database(&mut self) {
        self.database_mut().is_up = true;
        self.probes[Probe::DatabaseRecoveries] += 1;
        self.record_available(names::LEDGER);
    }

    fn restart_client(&mut self, id: ClientId) {
        let mutant = self.plan.scenario.mutant;
        let slot = &mut self.slots[id.0];
        slot.generation += 1;
        slot.is_up = true;
        slot.client = Client::new(&slot.role, mutant);
        let generation = slot.generation;
        self.push(SimEvent::Wake { client: id, generation });
        let name = self.client_name(id);
        if self.is_away(&name) {
            self.record_unavailable(&name);
        }
    }
}

pub(super) fn queues_unreachable() -> CallFailed {
    CallFailed::Unreachable { resource: names::queues(), cause: "it is down".to_owned() }
}
