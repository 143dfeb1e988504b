//! The volatile half of the coordinator, which runs on the leader for one epoch: active transactions, votes, calls to
//! resources, timers and sweeps. Losing it in a crash is safe, because the next leader recovers from the durable state
//! ([`Coordinator::start`]).
//!
//! The response to a durable change is sent only after the event that reports the change as applied (D3).

mod aborts;
mod absence;
mod adoption;
mod attaching;
mod attachment;
mod awaits;
mod begin;
mod calls;
mod chains;
mod checks;
mod commit;
mod copies;
mod delegation;
mod dependents;
mod dropped;
mod early;
mod event;
mod invariants;
mod joins;
mod logged_locks;
mod losses;
mod markers;
mod note;
mod operator;
mod ordered_commits;
mod outcomes;
mod overruns;
mod phase_two;
mod probes;
mod proposals;
mod reasons;
mod registration;
mod resolved;
mod rollback;
mod send_rows;
mod suggestion;
mod sweep;
mod timer;
mod transaction;
mod unknown;
mod verification;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{
    Aside, Caller, ConnectionId, CountedBlame, GlobalId, RequestId, ResourceName, RollbackReason, Timestamp, Xid,
};
use handfast_store::{Store, StoreError};

use crate::state::State;
use crate::{CallId, Identity, Request, RequestRefused, Response, Votes};
use aborts::Abort;
use attachment::Attachment;
use calls::ResourceCall;
use chains::Chain;
use dependents::OWNER;
use proposals::Pending;
use reasons::Reasons;
use timer::{Timer, Timers};
use transaction::{LiveTransaction, Phase};
use verification::Awaited;

pub use chains::ChainRoom;
pub use event::{Action, Asker, Event, Proposal};
pub use note::Note;
pub use views::ended_view;

/// The coordinator's in-memory state during one leadership.
#[derive(Debug, Clone)]
pub struct Coordinator {
    identity: Identity,
    /// The ids of this epoch begin after this number (P1).
    before_first: u64,
    /// The sequence of the most recently started transaction.
    sequence: u64,
    /// The live transactions: unfinished transactions of this epoch, and those of earlier epochs that are still in the
    /// state. A finished transaction with a heuristic outcome is not live; it waits in the state for an operator.
    transactions: BTreeMap<GlobalId, LiveTransaction>,
    /// The live transactions that are not logged yet. They may still enlist any resource (P14).
    unrecorded: BTreeSet<GlobalId>,
    /// The transactions whose locks the host has logged, also if they have ended (P144).
    kept_markers: BTreeSet<GlobalId>,
    /// The transactions that each connection leads.
    led: BTreeMap<ConnectionId, BTreeSet<GlobalId>>,
    /// The live transactions that each connection has joined as a dependent.
    shared: BTreeMap<ConnectionId, BTreeSet<GlobalId>>,
    /// The connections that have led a join without an early marker. Their later transactions can have one
    /// without an enlist, because a last resource may join with the commit.
    joining: BTreeSet<ConnectionId>,
    /// The sessions whose requests wait for the lookup of this transaction (P160).
    paused: BTreeMap<ConnectionId, GlobalId>,
    delayed_gos: BTreeMap<GlobalId, probes::DelayedGo>,
    chains: BTreeMap<GlobalId, Chain>,
    attachments: BTreeMap<ResourceName, Attachment>,
    /// Resources whose registration is being changed. They cannot be enlisted meanwhile.
    changing: BTreeSet<ResourceName>,
    calls: BTreeMap<CallId, (ResourceName, ResourceCall)>,
    last_call: u64,
    proposals: BTreeMap<Proposal, Pending>,
    last_proposal: u64,
    /// The branches of a resource that the sweep may complete once the log barrier has passed (P8).
    barriers: BTreeMap<u64, (ResourceName, Vec<Xid>)>,
    last_barrier: u64,
    last_wait_position: u64,
    /// Requests that have no response yet.
    open: BTreeSet<RequestId>,
    /// Unlogged rollbacks that a service has yet to be told. Each holds a slot there (P9).
    aborts: BTreeMap<GlobalId, Abort>,
    reasons: Reasons,
    timers: Timers,
    ended: Aside<Ended>,
}

/// Counts of the transactions that have finished in this epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ended {
    pub committed: u64,
    pub rolled_back: u64,
}

/// The state, store and time of one step, and the list that collects its actions.
struct Context<'a> {
    state: &'a State,
    store: &'a dyn Store,
    now: Timestamp,
    out: &'a mut Vec<Action>,
}

/// The bits that number calls within an epoch: enough for a million calls a second for twelve days. The remaining bits
/// suffice for the epochs of a data directory.
const NUMBER_BITS: u32 = 40;

/// Returns the base for this epoch's call and barrier numbers. A response meant for an earlier leadership may reach the
/// next one in the same process, so epochs use disjoint numbers (P2).
fn numbers_before(identity: Identity) -> u64 {
    identity.epoch << NUMBER_BITS
}

impl Coordinator {
    /// Creates the coordinator of one epoch, after its `BeginEpoch` was applied (P2). Its ids start after
    /// `before_first`, a random number that leaves enough headroom. If the host was restored from a snapshot, the epoch
    /// number may repeat, and the random start keeps the ids distinct (P1).
    pub fn new(identity: Identity, before_first: u64) -> Coordinator {
        Coordinator {
            identity,
            before_first,
            sequence: before_first,
            transactions: BTreeMap::new(),
            unrecorded: BTreeSet::new(),
            kept_markers: BTreeSet::new(),
            led: BTreeMap::new(),
            shared: BTreeMap::new(),
            joining: BTreeSet::new(),
            paused: BTreeMap::new(),
            delayed_gos: BTreeMap::new(),
            chains: BTreeMap::new(),
            attachments: BTreeMap::new(),
            changing: BTreeSet::new(),
            calls: BTreeMap::new(),
            last_call: numbers_before(identity),
            proposals: BTreeMap::new(),
            last_proposal: 0,
            barriers: BTreeMap::new(),
            last_barrier: numbers_before(identity),
            last_wait_position: 0,
            open: BTreeSet::new(),
            aborts: BTreeMap::new(),
            reasons: Reasons::default(),
            timers: Timers::default(),
            ended: Aside::default(),
        }
    }

    /// Starts the leadership: attaches every resource, and resumes the unfinished transactions of earlier leaderships
    /// (D9).
    pub fn start(&mut self, state: &State, now: Timestamp, out: &mut Vec<Action>) {
        assert_eq!(state.identity(), Some(self.identity), "BeginEpoch is applied first (P2)");
        for resource in state.resources() {
            self.attachments.insert(resource.name.clone(), Attachment::new(resource.clone()));
            self.call(out, &resource.name, ResourceCall::Attach { adopt: None });
        }
        for transaction in state.transactions() {
            self.resume(transaction, now);
        }
        self.resume_chains(state);
        self.resume_checks(state);
        self.resume_lookups(state, now);
        self.note_found(state, now, out);
        self.timers.set(now, Timer::Forgetting);
    }

    /// Handles one event, and appends actions to `out` in the order in which they must be executed.
    pub fn step(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        event: Event,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cx = Context { state, store, now, out };
        match event {
            Event::Request { caller, request: req } => self.request(&mut cx, &caller, req),
            Event::Rollback { caller, id, blame, asker } => {
                assert!(self.open.insert(caller.request), "a request id is drawn once");
                let blame = blame.map(|blame| self.excuse_copy(&mut cx, id, blame));
                self.rollback_requested(&mut cx, &caller, id, blame, asker)
            }
            Event::Applied { proposal, result } => self.applied(&mut cx, proposal, result),
            Event::Called { call, result } => self.called(&mut cx, call, result),
            Event::Replication { resource, has_standbys, is_multi_primary } => {
                self.set_replication(&resource, has_standbys, is_multi_primary);
                Ok(())
            }
            Event::Uptime { resource, uptime } => {
                self.note_uptime(now, &resource, uptime);
                Ok(())
            }
            Event::Probed { resource, failure } => {
                self.probed(&mut cx, &resource, failure);
                Ok(())
            }
            Event::Disconnected { connection } | Event::Interrupted { connection } => {
                self.disconnected(&mut cx, connection, matches!(event, Event::Disconnected { .. }));
                Ok(())
            }
            Event::BarrierPassed { barrier } => {
                self.resume_verification(&mut cx, Awaited::Barrier(barrier));
                self.barrier_passed(&mut cx, barrier)
            }
            Event::Tick => self.tick(&mut cx),
        }
    }

    /// Returns when the next [`Event::Tick`] is due.
    pub fn next_tick(&self) -> Option<Timestamp> {
        self.timers.next()
    }

    /// Returns a barrier number that no other barrier of any epoch has. The host may use it for a barrier of its own.
    pub fn next_barrier(&mut self) -> u64 {
        self.last_barrier += 1;
        self.last_barrier
    }

    /// Returns an id for a call of the host's own, which no other call of any epoch has.
    pub fn next_call(&mut self) -> CallId {
        self.last_call += 1;
        CallId(self.last_call)
    }

    /// Whether work may still join this transaction.
    pub fn is_active(&self, id: GlobalId) -> bool {
        self.transactions.get(&id).is_some_and(|transaction| transaction.phase == Phase::Active)
    }

    /// Whether the transaction is active, in doubt, or still has to end at a resource.
    pub fn is_unfinished(&self, id: GlobalId) -> bool {
        self.transactions.contains_key(&id)
    }

    /// Returns the transactions that the connection leads or has joined, each with the time at which it began.
    pub fn transactions_of(&self, connection: ConnectionId) -> impl Iterator<Item = (GlobalId, Timestamp)> {
        let ids = self.led.get(&connection).into_iter().chain(self.shared.get(&connection)).flatten();
        ids.filter_map(|id| Some((*id, self.transactions.get(id)?.began_at)))
    }

    /// The connection that leads the transaction, if it still has one.
    pub fn connection_of(&self, id: GlobalId) -> Option<ConnectionId> {
        self.transactions.get(&id)?.connection
    }

    /// The deadline of the transaction's current phase.
    pub fn deadline_of(&self, id: GlobalId) -> Option<Timestamp> {
        Some(self.transactions.get(&id)?.deadline)
    }

    /// What counts against the messages of a delegated transaction if it rolls back (P22).
    pub fn blame_of(&self, id: GlobalId) -> Option<CountedBlame> {
        self.transactions.get(&id).filter(|found| !found.is_blameless())?.blame.clone()
    }

    /// Rolls back a transaction whose id no client received, unless it has already ended.
    pub fn abandon(&mut self, state: &State, store: &dyn Store, now: Timestamp, id: GlobalId, out: &mut Vec<Action>) {
        if self.is_active(id) {
            self.discard(&mut Context { state, store, now, out }, id, RollbackReason::Requested, None);
            self.ended.0.rolled_back -= 1;
        }
    }

    /// Whether a commit request for this transaction would be accepted from this connection now.
    pub fn takes_commit(&self, id: GlobalId, connection: ConnectionId, votes: &Votes) -> bool {
        self.is_active(id) && self.may_commit(id, connection, votes).is_ok()
    }

    /// Responds to all pending requests when the leadership ends or the process stops. Their outcomes are unknown.
    pub fn settle(&mut self, out: &mut Vec<Action>) {
        for request in std::mem::take(&mut self.open) {
            out.push(Action::Response { request, response: Err(RequestRefused::Unknown) });
        }
    }

    fn request(&mut self, cx: &mut Context<'_>, caller: &Caller, req: Request) -> Result<(), StoreError> {
        let request = caller.request;
        assert!(self.open.insert(request), "a request id is drawn once");
        match req {
            Request::Begin { timeout } => {
                let begun = self.begin(cx.now, caller.connection, timeout);
                self.respond(cx, request, begun.map(|(id, deadline)| Response::Begun { id, deadline }));
            }
            Request::Enlist { id, resource } => self.enlist(cx, caller, (id, OWNER), &resource)?,
            Request::EnlistAs { id, dependent, resource } => self.enlist(cx, caller, (id, dependent), &resource)?,
            Request::EnlistEarly { id, dependent, resource, marker, anchor } => {
                self.enlist_early(cx, caller, (id, dependent), &resource, (marker, anchor))?;
            }
            Request::ListAnchors => self.list_anchors(cx, request),
            Request::CheckMarker { id, probes } => self.check_for_owner(cx, caller, id, probes)?,
            Request::Export { token } => self.export(cx, caller, token)?,
            Request::Join { token } => self.join_as_dependent(cx, caller, token.as_ref()),
            Request::Finish { id, dependent, prepared } => self.finish(cx, caller, (id, dependent), &prepared)?,
            Request::Commit { id, votes } => self.commit(cx, caller, id, votes)?,
            Request::Report { id, report } => self.report(cx, caller, id, report)?,
            Request::Rollback { id } => self.rollback_requested(cx, caller, id, None, Asker::Waiting)?,
            Request::Outcome { id, wait } => self.outcome_requested(cx, request, id, wait)?,
            Request::AddResource { resource } => self.add_resource(cx, request, resource)?,
            Request::BeginRepair { name, recreates } => self.begin_repair(cx, request, &name, recreates),
            Request::EndRepair { registered, schema } => self.end_repair(cx, request, *registered, schema),
            Request::ListLost { name, first } => self.list_lost(cx, request, name, first)?,
            Request::ListCommits { name, before } => self.list_commits(cx, request, name, before)?,
            Request::ShowLoss { name } => self.show_loss(cx, request, name)?,
            Request::RemoveResource { name } => self.remove_resource(cx, request, name),
            Request::ListResources => self.list_resources(cx, request, None),
            Request::ShowResource { name } => self.list_resources(cx, request, Some(&name)),
            Request::Adopt { name, if_complete } => self.adopt(cx, adoption::Adopter { request, if_complete }, &name),
            Request::ListTransactions { in_doubt, after, limit } => {
                self.list_transactions(cx, request, in_doubt, after, limit);
            }
            Request::ShowTransaction { id } => self.show_transaction(cx, request, id)?,
            Request::ConfirmLoss { name } => self.confirm_loss(cx, request, name, None),
            Request::ConfirmReplayed { name, loss } => self.confirm_loss(cx, request, name, Some(&loss)),
            Request::Resolve { id, outcome, force } => self.resolve(cx, request, id, outcome, force)?,
            Request::Forget { id } => self.forget(cx, request, id),
        }
        Ok(())
    }

    fn tick(&mut self, cx: &mut Context<'_>) -> Result<(), StoreError> {
        while let Some(timer) = self.timers.pop_due(cx.now) {
            match timer {
                Timer::Deadline(id) => self.deadline_passed(cx, id),
                Timer::Silence(id) => self.silence_passed(cx, id),
                Timer::Fence(id) => self.query_marker(cx, id),
                Timer::Go(id) => self.send_delayed_go(cx, id, None),
                Timer::Lookup(id) => self.lookup_is_late(cx, id),
                Timer::Copy(name) => self.end_copy_report(cx, &name),
                Timer::Recall(chain) => self.recall(cx, chain),
                Timer::Round(name) => self.start_round(cx, &name),
                Timer::Open(id) => self.open_is_late(cx, id),
                Timer::Blame(id) => self.blame_is_late(cx, id),
                Timer::Notify(id, name) => self.retry_notify(cx, id, &name),
                Timer::Rows(id) => self.rows_are_late(cx, id),
                Timer::PhaseTwo(id) => self.phase_two_is_late(cx, id),
                Timer::Abort(id) => self.respond_to_aborted(cx, id),
                Timer::Resolvers(id) => self.respond_to_resolvers(cx, id),
                Timer::Watch(id, request) => self.watch_passed(cx, id, request),
                Timer::Attach(name) => self.attach_again(cx, &name),
                Timer::Scan(name) => self.scan(cx, &name),
                Timer::Markers(name) => self.clear_markers(cx, &name),
                Timer::Verify(name) => self.verify(cx, &name)?,
                Timer::Forgetting => self.forget_outcomes(cx)?,
            }
        }
        Ok(())
    }

    /// Responds to a request. Each request gets exactly one response.
    fn respond(&mut self, cx: &mut Context<'_>, request: RequestId, response: Result<Response, RequestRefused>) {
        assert!(self.open.remove(&request), "every request is answered once");
        cx.out.push(Action::Response { request, response });
    }

    fn respond_all(
        &mut self,
        cx: &mut Context<'_>,
        requests: Vec<RequestId>,
        response: &Result<Response, RequestRefused>,
    ) {
        for request in requests {
            self.respond(cx, request, response.clone());
        }
    }
}
