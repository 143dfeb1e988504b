//! One cluster member: its store, its state and, while it is the leader, the leader's in-memory state. The server and
//! the simulation drive a [`Node`] by passing it events and executing the actions that it returns.

use core::net::IpAddr;
use std::fmt;
use std::time::Duration;

use handfast_access::GroupsClaim;
use handfast_coordinator as coordinator;
use handfast_protocol::{Caller, Gauge, QueueName, RemoteName, Timestamp, Xid};
use handfast_queue::Tally;
use handfast_queue::leader::Space;
use handfast_queue::limits::{FILTERS_BYTES_MAX, SUBSCRIPTIONS_MAX};
use handfast_store::{Store, StoreError};
use uuid::Uuid;

use crate::codec::{encode_batch, epoch_of};
use crate::command::{Applied, Batch, Command};
use crate::event::{Action, Entry, Event, Recovery};
use crate::fatal::Fatal;
use crate::held::Held;
use crate::leader::{Leader, suspended_subscriptions};
use crate::own_names::OwnNames;
use crate::recent_commits::{self, Waiting, WaitingRequests};
use crate::request::{Refusal, Request};
use crate::sizes::Sizes;
use crate::standby_wait::{StandbyStatus, StandbyWait};
use crate::state::State;
use crate::step_context::StepContext;

#[derive(Clone)]
pub struct Node<S: Store> {
    store: S,
    state: State,
    /// The leadership whose `BeginEpoch` command was proposed but is not applied yet.
    awaited: Option<Uuid>,
    leader: Option<Leader>,
    /// The number of entries applied while this node was not the leader.
    replayed: u64,
    /// Disk space, sizes and a stop belong to the process, and carry over to each new leadership.
    space: Space,
    sizes: Sizes,
    is_stopping: bool,
    /// `None` on a single server.
    held: Option<Held>,
    /// `None` unless commits wait for a standby.
    standby: Option<Box<StandbyWait>>,
    own_names: Vec<RemoteName>,
    /// The events of sessions that wait for the lookup of their first commit, in order (P160).
    paused: Vec<Event>,
    waiting: WaitingRequests,
    /// The address of the current request's client.
    address: Option<IpAddr>,
}

/// Omits the store and the state, which mirrors the store.
impl<S: Store> fmt::Debug for Node<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Node {
            store: _,
            state: _,
            awaited,
            leader,
            replayed,
            space,
            sizes,
            is_stopping,
            held,
            standby,
            own_names,
            paused,
            waiting,
            address: _,
        } = self;
        let mut node = formatter.debug_struct("Node");
        node.field("awaited", awaited).field("leader", leader).field("replayed", replayed);
        node.field("space", space).field("sizes", sizes).field("is_stopping", is_stopping);
        node.field("held", held).field("standby", standby);
        node.field("own_names", own_names).field("paused", paused).field("waiting", waiting).finish_non_exhaustive()
    }
}

impl<S: Store> Node<S> {
    /// Loads the node from its store. It is a follower until it receives [`Event::Lead`].
    pub fn open(store: S) -> Result<Node<S>, Fatal> {
        let state = State::open(&store)?;
        let (space, sizes) = (Space::default(), Sizes::default());
        Ok(Node {
            store,
            state,
            awaited: None,
            leader: None,
            replayed: 0,
            space,
            sizes,
            is_stopping: false,
            held: None,
            standby: None,
            own_names: Vec::new(),
            paused: Vec::new(),
            waiting: WaitingRequests::default(),
            address: None,
        })
    }

    /// Sets the sizes for the next leadership.
    #[must_use]
    pub fn with_sizes(self, sizes: Sizes) -> Node<S> {
        Node { sizes: sizes.within_limits(), ..self }
    }

    /// Sets the names by which `QUEUE@NAME` means a local queue.
    #[must_use]
    pub fn with_own_names(self, own_names: Vec<RemoteName>) -> Node<S> {
        Node { own_names, ..self }
    }

    /// Makes the node a member of a cluster, where another member may lead without this one knowing. A response that no
    /// applied entry stands behind then waits for an [`Action::Barrier`] (P73). Call this before [`Event::Lead`].
    #[must_use]
    pub fn in_cluster(self) -> Node<S> {
        assert!(self.leader.is_none(), "a node joins a cluster between epochs");
        Node { held: Some(Held::default()), ..self }
    }

    /// Makes the node, as a leader, act only on entries that a standby has synced (P158). It waits for at most `limit`,
    /// or for ever if that is [`Duration::MAX`]. Call this before [`Event::Lead`].
    #[must_use]
    pub fn waiting_for_standby(self, limit: Duration) -> Node<S> {
        Node { standby: Some(Box::new(StandbyWait::new(limit))), ..self }
    }

    /// Returns `None` unless the node is [`Node::waiting_for_standby`].
    pub fn standby_status(&self, now: Timestamp) -> Option<StandbyStatus> {
        self.standby.as_ref().map(|wait| wait.status(now))
    }

    /// Whether the state has entries that no standby has, so that most responses would be held (P158).
    pub fn is_ahead_of_standby(&self) -> bool {
        self.standby.as_ref().is_some_and(|wait| wait.is_ahead())
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    pub fn store(&self) -> &S {
        &self.store
    }

    /// Replaces the store with a copy, so that a simulation can explore several continuations from one state.
    #[must_use]
    pub fn over(self, store: S) -> Node<S> {
        Node { store, ..self }
    }

    pub fn into_store(self) -> S {
        self.store
    }

    /// Returns the coordinator's identity in the current epoch, or `None` if this node is not the leader and therefore
    /// serves no requests (P2).
    pub fn identity(&self) -> Option<coordinator::Identity> {
        self.leader.as_ref()?;
        self.state.identity.map(|identity| identity.coordinator())
    }

    /// Whether this node is the leader and every registered resource has responded or proved unreachable.
    pub fn has_contacted_resources(&self) -> bool {
        self.leader.as_ref().is_some_and(Leader::has_contacted_resources)
    }

    /// Returns message and transaction counts since the leadership began, or `None` on a follower.
    pub fn counts(&self) -> Option<(Tally, coordinator::Ended)> {
        self.leader.as_ref().map(|leader| (self.state.queue.tally(), leader.ended()))
    }

    /// Returns the time since the queue's oldest message arrived.
    pub fn oldest(&self, now: Timestamp, queue: &QueueName) -> Result<Option<Duration>, StoreError> {
        Ok(self.state.queue.oldest(&self.store, queue)?.map(|arrived| now.since(arrived)))
    }

    /// Returns what was recovered when the leadership began, or `None` on a follower.
    pub fn recovery(&self) -> Option<Recovery> {
        self.leader.as_ref().map(Leader::recovery)
    }

    /// The number of log entries that were proposed and are not applied yet.
    pub fn entries_in_flight(&self) -> usize {
        self.leader.as_ref().map_or(0, Leader::entries_in_flight)
    }

    /// Prepares a clean stop: from now on, express sends wait until they are durable. Returns whether all earlier ones
    /// are applied or have ended with their epoch. Call it again until they have (Q21).
    pub fn drain_express(&mut self) -> bool {
        self.is_stopping = true;
        self.leader.as_mut().is_none_or(|leader| {
            leader.begin_stop();
            !leader.manager().has_pending_express()
        })
    }

    /// Returns the sizes of in-memory structures with their limits (G7), and the number of prepared branches.
    pub fn gauges(&self) -> Vec<Gauge> {
        let prepared = "Prepared branches of any coordinator";
        let prepared = Gauge::new("branches_prepared", prepared, self.state.queue.branches().count());
        let low = "1 while new messages are refused for lack of disk space";
        let low = Gauge::new("disk_refuses_messages", low, u64::from(self.space >= Space::Low));
        let scarce = "1 while new messages for remotes are refused for lack of disk space";
        let scarce = Gauge::new("disk_refuses_remote_messages", scarce, u64::from(self.space >= Space::Scarce));
        let (subscriptions, bytes) = self.state.queue.subscription_usage();
        let subscriptions = Gauge::new("subscriptions", "Subscriptions to topics", subscriptions).of(SUBSCRIPTIONS_MAX);
        let suspended = "Subscriptions whose copies are dead-lettered because their user lacks a permission";
        let suspended = Gauge::new("subscriptions_suspended", suspended, suspended_subscriptions(&self.state));
        let filters =
            Gauge::new("filter_bytes", "Memory used by the filters of subscriptions", bytes).of(FILTERS_BYTES_MAX);
        let held = "Responses that wait until a quorum confirms that this member leads";
        let held = Gauge::new("responses_held", held, self.held.as_ref().map_or(0, Held::responses));
        let stored = self.state.queue.stored_bytes().saturating_mul(100) / self.sizes.queues.stored_bytes_max.max(1);
        let stored = Gauge::new("max_stored_used_percent", "Share of --max-stored that messages take", stored);
        self.leader
            .iter()
            .flat_map(Leader::gauges)
            .chain([subscriptions, suspended, filters, held, prepared, low, scarce, stored])
            .collect()
    }

    /// When the next [`Event::Tick`] is due.
    pub fn next_tick(&self) -> Option<Timestamp> {
        let due = self.leader.as_ref().and_then(Leader::next_tick);
        let standby = self.standby.as_ref().and_then(|wait| wait.next_tick());
        [due, standby, self.waiting.next_tick()].into_iter().flatten().min()
    }

    /// Sets the client's address for the audit records of the following requests.
    pub fn set_address(&mut self, address: Option<IpAddr>) {
        self.address = address;
        if let Some(leader) = &mut self.leader {
            leader.set_address(address);
        }
    }

    /// Sets [`crate::ClockStatus::ahead`] for the following requests (P110).
    pub fn set_time_ahead(&mut self, ahead: Duration) {
        if let Some(leader) = &mut self.leader {
            leader.set_time_ahead(ahead);
        }
    }

    /// Handles one event and appends its actions to `out`. Call [`Node::flush`] when no more events are pending.
    pub fn step(&mut self, now: Timestamp, event: Event, out: &mut Vec<Action>) -> Result<(), Fatal> {
        let Some(mut wait) = self.standby.take() else { return self.step_in_order(now, event, out) };
        let result = self.step_waiting(&mut wait, now, event, out);
        self.standby = Some(wait);
        result
    }

    /// Passes the committed entries through `wait` on their way in, and the actions on their way out.
    fn step_waiting(
        &mut self,
        wait: &mut StandbyWait,
        now: Timestamp,
        event: Event,
        out: &mut Vec<Action>,
    ) -> Result<(), Fatal> {
        let step = |node: &mut Node<S>, wait: &mut StandbyWait, event, out: &mut Vec<Action>| {
            let first = out.len();
            node.step_in_order(now, event, out)?;
            wait.finish_step(node.leader.is_some(), first, out);
            Ok::<(), Fatal>(())
        };
        let at_once = matches!(event, Event::ApplyCommitted);
        match event {
            Event::Committed { entries } => {
                // The epoch ends first, so that it delivers no result of an entry that is still waiting (P158).
                if self.leader.is_some() && entries.iter().any(begins_epoch) {
                    step(self, wait, Event::Follow, out)?;
                }
                wait.committed(now, entries);
            }
            Event::StandbySynced { index } => wait.standby_synced(now, index),
            event => {
                if let Event::Request { caller, request } | Event::RequestWithToken { caller, request, .. } = &event {
                    wait.expect(caller.request, request);
                }
                step(self, wait, event, out)?;
            }
        }
        let entries = wait.release(now, at_once || self.leader.is_none(), out);
        if entries.is_empty() { Ok(()) } else { step(self, wait, Event::Committed { entries }, out) }
    }

    #[inline]
    fn step_in_order(&mut self, now: Timestamp, event: Event, out: &mut Vec<Action>) -> Result<(), Fatal> {
        if self.is_paused(&event) {
            self.paused.push(event);
            return Ok(());
        }
        self.step_after_commits(now, event, out)?;
        while let Some(next) = self.paused.iter().position(|event| !self.is_paused(event)) {
            let event = self.paused.remove(next);
            self.step_after_commits(now, event, out)?;
        }
        Ok(())
    }

    /// Lets a request wait if it would miss a commit (P187), and handles those whose wait has ended.
    fn step_after_commits(&mut self, now: Timestamp, event: Event, out: &mut Vec<Action>) -> Result<(), Fatal> {
        if let Some(leader) = &self.leader {
            let commits =
                recent_commits::awaited_by((now, &event), (&self.state.queue, &self.store), leader.coordinator())?;
            if !commits.is_empty() {
                self.waiting.push(now, event, self.address, commits);
                return Ok(());
            }
        }
        if self.waiting.is_empty() {
            return self.step_now(now, event, out);
        }
        while let Some(waiting) = self.waiting.take_before(&event) {
            self.resume(now, waiting, out)?;
        }
        self.step_now(now, event, out)?;
        while let Some(waiting) =
            self.waiting.take_due(now, &self.state.queue, self.leader.as_ref().map(Leader::coordinator))
        {
            self.resume(now, waiting, out)?;
        }
        Ok(())
    }

    fn resume(&mut self, now: Timestamp, waiting: Waiting, out: &mut Vec<Action>) -> Result<(), Fatal> {
        let current = self.address;
        self.set_address(waiting.address);
        self.step_now(now, waiting.event, out)?;
        self.set_address(current);
        Ok(())
    }

    fn is_paused(&self, event: &Event) -> bool {
        let connection = match event {
            Event::Request { caller, .. } | Event::RequestWithToken { caller, .. } => caller.connection,
            Event::Disconnected { connection } | Event::Interrupted { connection } => *connection,
            _ => return false,
        };
        self.leader.as_ref().is_some_and(|leader| leader.pauses(connection))
    }

    fn step_now(&mut self, now: Timestamp, event: Event, out: &mut Vec<Action>) -> Result<(), Fatal> {
        let first = out.len();
        self.handle(now, event, out)?;
        if let Some(leader) = self.leader.as_mut().filter(|leader| leader.expects_changes()) {
            leader.record_answered(StepContext::new(&self.state, &self.store, now), first, out);
        }
        if let Some(held) = &mut self.held {
            held.finish_step(self.leader.as_ref().map_or(0, Leader::entries_pending), first, out);
        }
        if self.state.calendar.is_repaired() {
            self.state.calendar.convert_actions(&mut out[first..]);
        }
        Ok(())
    }

    #[inline]
    fn handle(&mut self, now: Timestamp, event: Event, out: &mut Vec<Action>) -> Result<(), Fatal> {
        match event {
            Event::Committed { entries } => self.committed(now, entries, out),
            Event::Lead { leadership, manager_id, incarnation, level } => {
                self.settle(out);
                self.awaited = Some(leadership);
                let commands = vec![Command::BeginEpoch { leadership, manager_id, incarnation, level }];
                out.push(Action::Propose(encode_batch(&Batch { epoch: 0, now, number: 0, commands })));
                Ok(())
            }
            Event::Follow => {
                self.settle(out);
                Ok(())
            }
            Event::Request { caller, request } => self.request(now, (caller, None), request, out),
            Event::RequestWithToken { caller, claim, request } => {
                self.request(now, (caller, Some(&claim)), request, out)
            }
            Event::Space(space) => {
                self.space = space;
                if let Some(leader) = &mut self.leader {
                    leader.set_space(space);
                }
                Ok(())
            }
            event => self.lead(now, event, out),
        }
    }

    fn request(
        &mut self,
        now: Timestamp,
        (caller, claim): (Caller, Option<&GroupsClaim>),
        mut req: Request,
        out: &mut Vec<Action>,
    ) -> Result<(), Fatal> {
        let Some(leader) = &mut self.leader else {
            out.push(Action::Response { request: caller.request, response: Err(Refusal::NotLeader) });
            return Ok(());
        };
        OwnNames { names: &self.own_names, queues: &self.state.queue }.resolve_request(&mut req);
        if let Some(held) = &mut self.held {
            held.expect(caller, &req, leader.entries_in_flight());
        }
        let context = StepContext::new(&self.state, &self.store, now).with_claim(caller.user, claim);
        if let Some(claim) = claim {
            leader.note_claim(context, caller, claim, out)?;
        }
        Ok(leader.request(context, caller, req, out)?)
    }

    /// Handles the events that a follower ignores.
    fn lead(&mut self, now: Timestamp, event: Event, out: &mut Vec<Action>) -> Result<(), Fatal> {
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let context = StepContext::new(&self.state, &self.store, now);
        match event {
            Event::Connected { connection, client } => leader.connected(connection, client),
            Event::KeepAlive { connection } => leader.keep_alive(context, connection, out)?,
            Event::Disconnected { connection } => leader.disconnected(context, connection, true, out)?,
            Event::Interrupted { connection } => leader.disconnected(context, connection, false, out)?,
            Event::Called { call, result } => leader.called(context, call, result, out)?,
            Event::Replication { resource, has_standbys, is_multi_primary } => {
                leader.step_coordinator(
                    context,
                    coordinator::Event::Replication { resource, has_standbys, is_multi_primary },
                    out,
                )?;
            }
            Event::Uptime { resource, uptime } => {
                leader.step_coordinator(context, coordinator::Event::Uptime { resource, uptime }, out)?;
            }
            Event::Probed { resource, failure } => {
                leader.step_coordinator(context, coordinator::Event::Probed { resource, failure }, out)?;
            }
            Event::BarrierPassed { barrier } => {
                if let Some(held) = &mut self.held {
                    held.barrier_passed(barrier, out);
                }
                leader.step_coordinator(context, coordinator::Event::BarrierPassed { barrier }, out)?;
            }
            Event::Remote { remote, link, word } => leader.link_event(context, (remote, link), word, out)?,
            Event::Machine(event) => leader.machine_event(context, *event, out)?,
            Event::Tick => leader.tick(context, out)?,
            Event::StandbySynced { .. } | Event::ApplyCommitted => {}
            Event::Committed { .. }
            | Event::Lead { .. }
            | Event::Follow
            | Event::Request { .. }
            | Event::RequestWithToken { .. }
            | Event::Space(_) => {
                unreachable!("handled by step")
            }
        }
        Ok(())
    }

    /// Proposes the commands that have accumulated, and begins one barrier for the responses that have.
    pub fn flush(&mut self, now: Timestamp, out: &mut Vec<Action>) {
        if let Some(leader) = &mut self.leader {
            leader.flush(now, out);
            if let Some(held) = &mut self.held {
                held.flush(|| leader.next_barrier(), out);
            }
        }
    }

    fn committed(&mut self, now: Timestamp, mut entries: Vec<Entry>, out: &mut Vec<Action>) -> Result<(), Fatal> {
        // A deposed leader handles the results of its last entries before the state shows those of its successor.
        if let Some(next @ 1..) = self.leader.as_ref().and_then(|_| entries.iter().position(begins_epoch)) {
            let later = entries.split_off(next);
            self.committed(now, entries, out)?;
            return self.committed(now, later, out);
        }
        // Epoch numbers are unique, so an entry of the current epoch was proposed here and need not be decoded (P2).
        let leader = &mut self.leader;
        let mut own = |epoch: u64, number: u64| {
            let leader = leader.as_mut().filter(|leader| leader.epoch() == epoch);
            leader.and_then(|leader| leader.commands(number))
        };
        let (batches, promoted) = self.state.apply_knowing(&mut self.store, entries, &mut own)?;
        if let Some(leader) = &mut self.leader {
            leader.falls_behind();
        }
        for batch in batches {
            if let [Applied::Epoch { leadership }] = batch.results.as_slice() {
                self.epoch_began(now, *leadership, out)?;
            } else if let Some(leader) = self.leader.as_mut().filter(|leader| leader.epoch() == batch.epoch)
                && !batch.results.is_empty()
            {
                let context = StepContext::new(&self.state, &self.store, now);
                leader.applied(context, batch.number, batch.results, out)?;
                if let Some(held) = &mut self.held {
                    held.entry_applied(batch.number);
                }
            } else if self.leader.is_none() {
                self.replayed += 1;
                out.extend(batch.results.into_iter().filter_map(|result| match result {
                    Applied::Audit(audited) => Some(Action::Audited(Box::new(audited?.record))),
                    _ => None,
                }));
            }
        }
        if let Some(leader) = &mut self.leader {
            leader.caught_up(StepContext::new(&self.state, &self.store, now), promoted, out)?;
        }
        Ok(())
    }

    fn epoch_began(&mut self, now: Timestamp, leadership: Uuid, out: &mut Vec<Action>) -> Result<(), Fatal> {
        // A new epoch ends the current one, and entries proposed since then have no effect (P2). The awaited epoch may
        // still follow later in the log.
        self.end_epoch(out);
        if self.awaited == Some(leadership) {
            self.awaited = None;
            let context = StepContext::new(&self.state, &self.store, now);
            let recovery = Recovery {
                entries: self.replayed,
                transactions: self.state.coordinator.transactions().len() as u64,
                branches: self.state.queue.branches().count() as u64,
            };
            let mut leader = Leader::new(context, leadership, self.sizes, recovery, out)?;
            leader.set_space(self.space);
            if self.is_stopping {
                leader.begin_stop();
            }
            self.leader = Some(leader);
        }
        Ok(())
    }

    fn settle(&mut self, out: &mut Vec<Action>) {
        self.awaited = None;
        self.end_epoch(out);
    }

    fn end_epoch(&mut self, out: &mut Vec<Action>) {
        if let Some(leader) = self.leader.take() {
            leader.settle(out);
            if let Some(held) = &mut self.held {
                held.epoch_ended();
            }
        }
    }

    /// Cross-checks the durable state and the leader's in-memory queue state. Used by tests and the simulation.
    pub fn check_invariants(&self) -> Result<(), Broken> {
        self.state.queue.check_invariants(&self.store)?;
        self.state.coordinator.check_invariants(&self.store)??;
        self.leader.as_ref().map_or(Ok(()), |leader| leader.manager().check_invariants())?;
        Ok(self.check_coordinator()?)
    }

    /// Checks the coordinator's in-memory state, which is cheap enough for every step of a simulation.
    pub fn check_coordinator(&self) -> Result<(), coordinator::state::InvariantBroken> {
        self.leader.as_ref().map_or(Ok(()), |leader| leader.coordinator().check_invariants())
    }

    /// The queue branches whose commit or rollback is in progress.
    pub fn closing(&self) -> impl Iterator<Item = &Xid> {
        self.leader.iter().flat_map(|leader| leader.manager().closing())
    }
}

fn begins_epoch(entry: &Entry) -> bool {
    entry.payload.as_ref().and_then(epoch_of) == Some(0)
}

/// An invariant of the durable state does not hold.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Broken {
    #[error(transparent)]
    Queue(#[from] handfast_queue::state::Violation),
    #[error(transparent)]
    Manager(#[from] handfast_queue::leader::Leak),
    #[error(transparent)]
    Coordinator(#[from] coordinator::state::InvariantBroken),
    #[error(transparent)]
    Store(#[from] StoreError),
}
