//! Takes the server's fsync off a worker's path. The leader logs a delivery ahead (P260), and can then answer its commit
//! request before the delegation is durable. The database's commit carries the sends, for the case that the log loses
//! the delegation (P261). Without a crash, nobody reads them.

use std::collections::{BTreeMap, BTreeSet};

use handfast_coordinator as coordinator;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{CARRIED_BYTES_MAX, CARRIED_ROW, ConnectionId, GlobalId, ResourceKind, ResourceName, Xid};
use handfast_queue::leader::Resolved;
use handfast_queue::limits::CARRIED_SENDS_LEVEL;
use handfast_queue::{self as queue, Body, OutgoingMessage, QueueId, Work};
use handfast_store::{Overlay, StoreError};

use super::Leader;
use super::continuation::Continuation;
use crate::carried_row::CarryingKey;
use crate::codec::{decode_carried, encode_carried};
use crate::command::Command;
use crate::event::Action;
use crate::limits::CARRIED_QUEUES_MAX;
use crate::logged_locks::{Carrying, LoggedLocks};
use crate::request::BegunAhead;
use crate::state::{local_branch, local_id};
use crate::step_context::StepContext;

#[derive(Debug, Clone, Default)]
pub(super) struct Deliveries {
    /// Set if commits wait for a standby, whose promotion restores no delivery (P262).
    is_off: bool,
    /// The database and the destinations of a session's recent transactions, by the queue that it receives ahead from.
    plans: BTreeMap<(ConnectionId, QueueId), Option<Plan>>,
    logged: BTreeMap<GlobalId, Logged>,
    /// The transactions that have their `Go`, and whose delegation is not applied.
    unapplied: BTreeMap<GlobalId, Unapplied>,
}

#[derive(Debug, Clone)]
struct Plan {
    resource: ResourceName,
    queues: Vec<QueueId>,
}

#[derive(Debug, Clone)]
struct Logged {
    record: LoggedLocks,
    /// The number of its entry, or 0 if an earlier epoch has logged it.
    entry: u64,
}

#[derive(Debug, Clone)]
struct Unapplied {
    chain: u64,
    source: QueueId,
    /// The queue of each send, with its key there.
    sends: BTreeSet<(QueueId, Option<Vec<u8>>)>,
    is_committed: bool,
}

/// A delegation whose `Go` need not wait for the log.
pub(super) struct Carried {
    /// That of the carried row, unless there are no sends.
    pub content: Option<Vec<u8>>,
}

/// Whether the send needs nothing else from the log, and no request can miss it while it is not applied (Q50, P187).
fn can_be_carried(send: &OutgoingMessage) -> bool {
    let is_plain = send.more.as_ref().is_none_or(|more| more.once.is_none() && more.deliver_at.is_none());
    is_plain && send.moved.is_none() && matches!(send.body, Body::Inline(_)) && is_lasting(send.queue)
}

fn is_lasting(queue: QueueId) -> bool {
    !queue.is_temporary() && queue != QueueId::DEAD_LETTER
}

fn can_carry(context: StepContext<'_>, resource: &ResourceName) -> bool {
    context.state.coordinator.resource(resource).is_some_and(|it| it.kind == ResourceKind::PostgresMarker)
}

impl Deliveries {
    /// Whether a new epoch has delegated the transaction (P262).
    pub fn is_restored(&self, id: GlobalId) -> bool {
        self.logged.get(&id).is_some_and(|logged| logged.entry == 0)
    }

    pub fn disconnected(&mut self, connection: ConnectionId) {
        self.plans.retain(|(other, _), _| *other != connection);
    }

    pub fn is_unapplied(&self, id: GlobalId) -> bool {
        self.unapplied.contains_key(&id)
    }

    /// Follows the proposal of a conclusion. Returns the transaction's source if the state cannot tell it yet.
    pub fn note_commit(&mut self, id: GlobalId) -> Option<QueueId> {
        let unapplied = self.unapplied.get_mut(&id)?;
        unapplied.is_committed = true;
        Some(unapplied.source)
    }

    /// Follows an applied prepare, and returns what its branch is to the queue leader.
    pub fn prepared(&mut self, xid: &Xid) -> Resolved {
        let unapplied = (!self.unapplied.is_empty()).then(|| self.unapplied.remove(&local_id(xid)?)).flatten();
        if unapplied.is_some_and(|it| it.is_committed) { Resolved::Committed(Vec::new()) } else { Resolved::Prepared }
    }
}

impl Leader {
    pub fn carry_no_sends(&mut self) {
        self.deliveries.is_off = true;
    }

    /// The transactions with work in the queue that have their `Go`, although the state does not have that work (P187).
    pub fn unapplied_in(&self, queue: QueueId) -> impl Iterator<Item = GlobalId> {
        let changes = move |it: &Unapplied| it.source == queue || it.sends.iter().any(|(other, _)| *other == queue);
        self.deliveries.unapplied.iter().filter(move |(_, it)| changes(it)).map(|(id, _)| *id)
    }

    /// Logs the delivery, if the session's earlier transactions have shown what it will need. Nobody waits for that.
    pub(super) fn log_delivery(
        &mut self,
        context: StepContext<'_>,
        connection: ConnectionId,
        &BegunAhead { id, ref received, .. }: &BegunAhead,
        key: CarryingKey,
        out: &mut Vec<Action>,
    ) {
        let source = received[0].key.queue;
        let is_off = self.deliveries.is_off || context.state.level() < CARRIED_SENDS_LEVEL;
        // The end of an exclusive reader's lease returns its messages, and would leave their records.
        if is_off || !is_lasting(source) || self.manager.has_exclusive_reader(source) {
            return;
        }
        let Some(Plan { resource, queues }) = self.deliveries.plans.entry((connection, source)).or_default().clone()
        else {
            return;
        };
        let chain = self.coordinator.chain_name(id).unwrap_or(id).sequence;
        let mut messages = Vec::from_iter(received.iter().map(|one| one.key));
        messages.sort_unstable();
        let record = LoggedLocks { id, part: 0, resource, messages, carrying: Some(Carrying { key, queues, chain }) };
        let logged = Logged { record: record.clone(), entry: self.entries.open_number() };
        self.deliveries.logged.insert(id, logged);
        self.coordinator.keep_marker(id, true);
        self.append(context, Command::KeepLocks(Box::new(record)), Continuation::Delivery, out);
    }

    /// Deletes the record of a delivery, if there is one. That must precede the next use of its messages.
    pub(super) fn forget_delivery(&mut self, context: StepContext<'_>, id: GlobalId, out: &mut Vec<Action>) {
        if self.deliveries.logged.remove(&id).is_some() {
            self.append(context, Command::ForgetLocks { id, parts: 1 }, Continuation::ForgetLocks { id }, out);
        }
    }

    /// Keeps the key of an earlier epoch's delivery, unless its transaction has no carried row to read.
    pub(super) fn resume_delivery(&mut self, context: StepContext<'_>, record: LoggedLocks, out: &mut Vec<Action>) {
        let id = record.id;
        self.deliveries.logged.insert(id, Logged { record, entry: 0 });
        let delegated = context.state.coordinator.transaction(id);
        if !delegated.is_some_and(|it| it.is_undecided() && it.send_rows.contains(&CARRIED_ROW)) {
            self.forget_delivery(context, id, out);
        }
    }

    /// Updates the plan of the transaction's session.
    pub(super) fn note_delegation(&mut self, context: StepContext<'_>, delegate: &coordinator::Command, work: &Work) {
        let coordinator::Command::Delegate { id, resource, .. } = delegate else { return };
        let Some(first) = work.receives.first().filter(|_| !self.deliveries.plans.is_empty()) else { return };
        let consumer = self.coordinator.connection_of(*id).map(|connection| (connection, first.queue));
        let Some(plan) = consumer.and_then(|consumer| self.deliveries.plans.get_mut(&consumer)) else { return };
        let can_carry = can_carry(context, resource);
        plan.take_if(|plan| plan.resource != *resource || !can_carry);
        if !can_carry {
            return;
        }
        let queues = &mut plan.get_or_insert_with(|| Plan { resource: resource.clone(), queues: Vec::new() }).queues;
        for send in work.sends.iter().filter(|send| can_be_carried(send)) {
            if !queues.contains(&send.queue) {
                queues.truncate(CARRIED_QUEUES_MAX - 1);
                queues.insert(0, send.queue);
            }
        }
    }

    /// Checks the conditions of P261. If they hold, the caller must propose both commands at once.
    pub(super) fn try_to_carry(
        &mut self,
        context: StepContext<'_>,
        prepare: &queue::Command,
        delegate: &coordinator::Command,
    ) -> Result<Option<Carried>, StoreError> {
        let StepContext { state, store, .. } = context;
        let (queue::Command::Prepare { xid, work }, coordinator::Command::Delegate { id, resource, send_rows, .. }) =
            (prepare, delegate)
        else {
            return Ok(None);
        };
        let Some(Logged { record, entry }) = self.deliveries.logged.get(id) else { return Ok(None) };
        let Carrying { key, queues, chain } = record.carrying.as_ref().expect("it is the record of a delivery");
        let (source, is_foreseen) = (record.messages[0].queue, |it| can_be_carried(it) && queues.contains(&it.queue));
        let is_logged = (self.entries.is_applied(*entry) || is(Mutant::CarriesUnlogged))
            && record.resource == *resource
            && record.messages == work.receives
            && work.stage.is_none()
            && work.sends.iter().all(is_foreseen);
        let may_carry = self.coordinator.may_carry(*id) && can_carry(context, resource);
        if !is_logged || !may_carry || self.manager.has_exclusive_reader(source) {
            return Ok(None);
        }
        let lane = |send: &OutgoingMessage| (send.queue, state.queue.key_of_send(send).map(<[u8]>::to_vec));
        let sends = BTreeSet::from_iter(work.sends.iter().map(lane));
        // A later epoch orders only the transactions of one chain.
        let competes = |other: &Unapplied| {
            let shares_queue = |queue| other.source != source && other.sends.iter().any(|it| it.0 == queue);
            sends.iter().any(|lane| lane.1.is_some() && other.sends.contains(lane) || shares_queue(lane.0))
        };
        let shares_lane = self.deliveries.unapplied.values().any(|other| other.chain != *chain && competes(other));
        if shares_lane && !is(Mutant::CarriesBesideKey) || !self.entries.refuse_no_prepare() {
            return Ok(None);
        }
        let overlay = Overlay::new(store);
        if state.coordinator.check(&overlay, delegate)?.is_err() || state.queue.check(&overlay, prepare)?.is_err() {
            return Ok(None);
        }
        let mut content = None;
        if !work.sends.is_empty() {
            let Some((sender, _)) = self.sender_of_branch(xid) else { return Ok(None) };
            let work = Work { sends: work.sends.clone(), ..Work::default() };
            let add = queue::Command::AddSends { xid: xid.clone(), client: sender.client, work };
            content = Some(key.seal(*id, &encode_carried(send_rows, &add)));
        }
        if content.as_ref().is_some_and(|content| content.len() > CARRIED_BYTES_MAX) {
            return Ok(None);
        }
        self.deliveries.unapplied.insert(*id, Unapplied { chain: *chain, source, sends, is_committed: false });
        Ok(Some(Carried { content }))
    }

    /// Adds the sends of a carried row to their branch (P263). A row without the transaction's seal has none (P264).
    pub(super) fn add_carried_sends(
        &mut self,
        context: StepContext<'_>,
        id: GlobalId,
        content: &[u8],
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let StepContext { state, store, now, .. } = context;
        let carrying = self.deliveries.logged.get(&id).and_then(|logged| logged.record.carrying.as_ref());
        let opened = carrying.expect("the record lasts until the conclusion").key.open(id, content);
        let (mut actions, mut send_rows) = (Vec::new(), 0..0);
        if let Some(opened) = opened.filter(|_| !is(Mutant::DropsCarriedSends)) {
            let Ok((rows, queue::Command::AddSends { client, work, .. })) = decode_carried(&opened) else {
                unreachable!("a leader of this log has sealed the row");
            };
            send_rows = rows;
            self.manager.add_sends(local_branch(id), client, work, &mut actions);
        }
        self.carry_manager(context, actions, out)?;
        let mut actions = Vec::new();
        self.coordinator.carried_sends_added((&state.coordinator, store, now), id, send_rows, &mut actions);
        self.carry_coordinator(context, actions, None, out)
    }
}
