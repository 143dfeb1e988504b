//! The durable half of the queue manager, which changes only by applying commands from the log.
//!
//! The store holds all data, and a [`State`] mirrors the small records in memory: queues, prepared branches, held
//! sends, producers, groups and staged data. Applying is deterministic: the same commands on the same store produce the
//! same bytes on every node and after every crash. Active branches, waiting receives and connections belong to the
//! leader. The caller must ensure that `now` never decreases (P4).
//!
//! To apply a log entry, create an [`Overlay`] on the store, call [`State::apply`] for each command, call
//! [`State::finish`], and write the overlay as one batch. A [`StoreError`] leaves the mirror undefined and is fatal to
//! the process (D12).

mod acknowledgments;
mod actors;
mod additions;
mod arrivals;
mod batches;
mod branches;
mod confirmations;
mod copies;
mod empty_ranges;
mod expiry;
mod foreign;
mod generated;
mod groups;
mod held_keys;
mod idempotency;
mod invariants;
mod journals;
mod key_lists;
mod key_upgrade;
mod keys;
mod lanes;
mod machines;
mod masking;
mod messages;
mod order;
mod orphans;
mod outgoing;
mod places;
mod positions;
mod producers;
mod queues;
mod reads;
mod receipts;
mod recent;
mod records;
mod remote_topics;
mod repeats;
mod replays;
mod replies;
mod return_queues;
mod returned_letters;
mod returns;
mod reverse_scan;
mod rings;
mod runs;
mod scheduled;
mod send_rows;
mod sent_rows;
mod staging;
mod subscriptions;
mod sweep;
mod temporary;
mod times;
mod tombstones;
mod waiting_sends;
mod work;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Aside, Order, QueueName, Settings, SettingsInForce, Timestamp, UserId, Xid};
use handfast_store::{Overlay, Store, StoreError};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub use acknowledgments::Settled;
pub use actors::DeadLetterChoice;
pub use branches::PreparedBranch;
pub use foreign::Forced;
pub(crate) use foreign::ForeignRecord;
pub use groups::DeadLetterGroup;
pub use invariants::{Invariant, Violation};
pub use lanes::PendingSends;
pub(crate) use messages::expiry_of;
pub use order::{KeyFront, Promoted};
pub use outgoing::Departing;
pub use producers::ProducerPlace;
pub(crate) use receipts::ReceivedIds;
pub(crate) use returns::blamed;
pub use sent_rows::EarlierRow;

use crate::command::RemovalFate;
use crate::limits::{ORDER_LEVEL, QUEUES_MAX};
use crate::remote::RemoteCommand;
use crate::topic::{TopicCommand, TopicRefused};
use crate::{Command, Done, MessageKey, QueueId, Refused};
use arrivals::Arrivals;
use branches::PreparedBranches;
use foreign::ForeignRecords;
use generated::Generated;
use groups::Groups;
use held_keys::HeldKeys;
pub(crate) use idempotency::EarlierSend;
use idempotency::IdempotencyKeys;
use key_lists::KeyLists;
use orphans::LostSenders;
use outgoing::OutgoingQueues;
use producers::Producers;
use queues::Queues;
use recent::Recent;
use replays::Replays;
use return_queues::ReturnQueues;
use rings::{Ring, RingKind};
use staging::Staging;
use subscriptions::Subscriptions;
use sweep::Step;

/// Invariant: after [`State::finish`] it equals a state that [`State::open`] reads from the written store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    queues: Queues,
    branches: PreparedBranches,
    foreign: ForeignRecords,
    pending: PendingSends,
    /// The sender of the next command, and whether it reports its commit (P213).
    sender: Aside<Option<(crate::Sender, bool)>>,
    staging: Staging,
    producers: Producers,
    groups: Groups,
    key_lists: KeyLists,
    held_keys: HeldKeys,
    generated: Generated,
    /// Collected during a log entry, and taken by [`State::finish`].
    promoted: Promoted,
    /// The feature level in force. The host sets it after [`State::open`].
    level: u16,
    /// By how much the log's time exceeds the date (P109). The host sets it too.
    date_offset: Aside<Duration>,
    once: IdempotencyKeys,
    outgoing: OutgoingQueues,
    arrivals: Arrivals,
    return_queues: ReturnQueues,
    dead_letter_choices: BTreeMap<QueueId, DeadLetterChoice>,
    recent: Recent,
    subscriptions: Subscriptions,
    replays: Replays,
    next_receipt: u64,
    tombstones: Ring,
    sent_rows: Ring,
    /// See [`State::set_lost_span`].
    lost_span: Aside<Option<(Timestamp, Timestamp)>>,
    lost_senders: LostSenders,
    has_distributed: Aside<bool>,
    /// Custom dead-letter queues that have received dead letters since startup.
    dead_letter_queues: Aside<BTreeSet<QueueId>>,
    /// A lower bound for the time index, so that scans skip deleted entries and those of messages in flight. `None`
    /// before the first scan.
    first_time: Aside<Cell<Option<(Timestamp, MessageKey)>>>,
}

impl State {
    /// Loads the state from a store, which is empty or reflects the last written batch.
    pub fn open(store: &dyn Store) -> Result<State, StoreError> {
        let overlay = Overlay::new(store);
        let staging = Staging::open(&overlay)?;
        let branches = PreparedBranches::open(&overlay, |stage| staging.work(&overlay, stage))?;
        let (queues, producers) = (Queues::open(&overlay)?, Producers::open(&overlay)?);
        let groups = Groups::open(&overlay)?;
        let (once, recent, first_time) = (IdempotencyKeys::open(store)?, Recent::default(), Aside::default());
        let (outgoing, arrivals, dead_letter_queues) =
            (OutgoingQueues::open(&overlay)?, Arrivals::open(&overlay)?, Aside::default());
        let mut state = State {
            queues,
            branches,
            foreign: ForeignRecords::open(&overlay)?,
            pending: PendingSends::open(&overlay)?,
            sender: Aside::default(),
            staging,
            producers,
            groups,
            key_lists: KeyLists::new(),
            held_keys: HeldKeys::default(),
            generated: Generated::open(&overlay)?,
            promoted: Promoted::default(),
            level: 0,
            date_offset: Aside::default(),
            once,
            outgoing,
            arrivals,
            return_queues: ReturnQueues::open(&overlay)?,
            dead_letter_choices: actors::open_choices(&overlay)?,
            recent,
            subscriptions: Subscriptions::open(&overlay)?,
            replays: Replays::open(&overlay)?,
            next_receipt: receipts::next_number(&overlay)?,
            tombstones: Ring::open(&overlay, RingKind::Tombstones)?,
            sent_rows: Ring::open(&overlay, RingKind::SentRows)?,
            lost_span: Aside::default(),
            lost_senders: LostSenders::open(&overlay)?,
            has_distributed: Aside::default(),
            dead_letter_queues,
            first_time,
        };
        state.open_held_keys(&overlay)?;
        Ok(state)
    }

    /// Sets the active feature level. Entries of an earlier level must produce the same state as they did originally
    /// (P31).
    pub fn set_level(&mut self, level: u16) {
        self.level = level;
    }

    pub fn set_date_offset(&mut self, offset: Duration) {
        self.date_offset.0 = offset;
    }

    pub fn level(&self) -> u16 {
        self.level
    }

    /// Starts a leadership (P2), and drops the staged data that no prepared branch owns (P26). The first epoch creates
    /// the dead-letter queue. Temporary queues are deleted, because their connections have ended.
    pub fn begin_epoch(&mut self, overlay: &mut Overlay<'_>, now: Timestamp) -> Result<(), StoreError> {
        if self.queues.get(QueueId::DEAD_LETTER).is_none() {
            let settings = Arc::new(SettingsInForce::allowing(u32::MAX, u32::MAX));
            let id = self.queues.create(overlay, now, QueueName::dead_letter(), settings, String::new());
            assert_eq!(id, QueueId::DEAD_LETTER, "the dead-letter queue is the first one");
        }
        if is(Mutant::DropsPrepared) {
            let prepared: Vec<Xid> = self.branches.prepared().map(|(xid, _)| xid.clone()).collect();
            for xid in prepared {
                let _rolled_back = self.apply_rollback_prepared(overlay, now, &xid)?;
            }
        }
        self.delete_temporary_queues(overlay);
        self.queues.begin_tallies();
        self.drop_staged(overlay)?;
        self.generate_requests(overlay, now);
        self.place_pending(overlay).map(drop)
    }

    /// Applies one command. A refused command changes nothing, except that the refusal of a producer's send may be
    /// recorded as the result of its sequences (P24).
    pub fn apply(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: Command,
    ) -> Result<Result<Done, Refused>, StoreError> {
        if is(Mutant::AcknowledgesInTwo) {
            self.place_pending(overlay)?;
        }
        let may_end_waits = !self.pending.is_empty()
            && matches!(
                command,
                Command::CommitPrepared { .. }
                    | Command::RollbackPrepared { .. }
                    | Command::Release { .. }
                    | Command::Foreign(_)
            );
        let result = self.execute(overlay, now, UserId::ADMINISTRATOR, command);
        self.forget_sender();
        if may_end_waits {
            self.place_ready(overlay, now)?;
        }
        self.generate_requests(overlay, now);
        if self.generated.has_pending() {
            self.place_generated(overlay)?;
        }
        self.release_repeated(overlay);
        if !self.replays.is_idle() {
            self.advance_replay(overlay)?;
        }
        result
    }

    fn execute(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        user: UserId,
        command: Command,
    ) -> Result<Result<Done, Refused>, StoreError> {
        match command {
            Command::By { user, command } => self.execute(overlay, now, user, *command),
            Command::CreateQueue { name, settings, principal } => {
                let validated = self.validate_create_queue(&name);
                Ok(validated.map(|()| {
                    let queue = self.queues.create(overlay, now, name, settings, principal);
                    self.reserve_positions(queue);
                    Done::Created(queue)
                }))
            }
            Command::CreateTemporaryQueue { name, settings, principal } => {
                self.apply_create_temporary(overlay, now, name, settings, principal)
            }
            Command::SetQueue { queue, changes } => Ok(self.apply_set_queue(overlay, now, queue, &changes)),
            Command::DeleteQueue { queue, fate } => Ok(self.apply_delete_queue(overlay, queue, fate)),
            Command::Sweep { queue, from, through, limit, locked, fate } => {
                let locked = locked.into_iter().collect();
                self.apply_sweep(overlay, now, Step { queue, from, through, limit, locked, fate, user })
            }
            Command::Expire { messages } => self.apply_expire(overlay, now, &messages).map(Ok),
            Command::Send { producer, sends } => self.apply_send(overlay, now, producer.as_ref(), sends),
            Command::StageBody { body, part, bytes } => Ok(self.apply_stage_body(overlay, body, part, &bytes)),
            Command::StageWork { stage, part, work } => Ok(self.apply_stage_work(overlay, stage, part, work)),
            Command::UndoSends { xid, stage, rows } => self.apply_undo_sends(overlay, &xid, stage, &rows).map(Ok),
            Command::DiscardStaged { stage, ids } => self.apply_discard_staged(overlay, stage, ids).map(Ok),
            Command::Unstage { stages, bodies } => self.apply_unstage(overlay, &stages, &bodies).map(Ok),
            Command::Commit { xid, work, hold } => self.apply_commit(overlay, now, &xid, work, hold),
            Command::Prepare { xid, work } => self.apply_prepare(overlay, now, &xid, work),
            Command::CommitPrepared { xid, hold } => self.apply_commit_prepared(overlay, now, &xid, hold),
            Command::RollbackPrepared { xid } => self.apply_rollback_prepared(overlay, now, &xid),
            Command::Release { xid } => self.apply_release(overlay, now, &xid).map(Ok),
            Command::Return { messages, blame } => {
                self.apply_return(overlay, now, &messages, (Some(&blame), Duration::ZERO)).map(Ok)
            }
            Command::ReturnDelayed { messages, blame, delay } => {
                self.apply_return(overlay, now, &messages, (blame.as_ref(), delay)).map(Ok)
            }
            Command::ReturnDeadLetters { messages, to } => {
                self.apply_return_dead_letters(overlay, now, &messages, to, user)
            }
            Command::Due { messages } => self.apply_due(overlay, now, &messages).map(Ok),
            Command::EndDelays { messages } => self.apply_end_delays(overlay, now, &messages).map(Ok),
            Command::AwaitSchema { message, error } => self.apply_await_schema(overlay, &message, error).map(Ok),
            Command::IndexKeys { queue } => self.apply_index_keys(overlay, queue).map(Ok),
            Command::Unblock { message, error } => self.apply_unblock(overlay, now, message, error).map(Ok),
            Command::ForgetSenders => self.apply_forget_senders(overlay).map(Ok),
            Command::SetAside { messages } => self.apply_defer_retries(overlay, now, &messages).map(Ok),
            Command::SendOnce { once, sends } => self.apply_idempotent_send(overlay, now, &once, sends),
            Command::Remote(command) => self.apply_remote(overlay, now, command),
            Command::Foreign(command) => self.apply_foreign(overlay, now, command),
            Command::Replay(command) => self.apply_replay(overlay, now, command).map(Ok),
            Command::Topic(TopicCommand::Subscribe { id, filter, user }) => {
                Ok(self.apply_subscribe(overlay, id, filter, self.filters_of(id), user))
            }
            Command::Topic(TopicCommand::Resubscribe { id, filter, user }) => {
                Ok(self.apply_subscribe(overlay, id, Some(filter), BTreeSet::new(), user))
            }
            Command::Topic(TopicCommand::SetFilters { filters, user }) => {
                Ok(self.apply_set_filters(overlay, filters, user))
            }
            Command::Topic(TopicCommand::Unsubscribe { id, filter }) => Ok(self.apply_unsubscribe(overlay, id, filter)),
            Command::Topic(TopicCommand::Distribute { xid, messages }) => {
                self.apply_distribute(overlay, now, &xid, messages).map(Ok)
            }
        }
    }

    fn apply_remote(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: RemoteCommand,
    ) -> Result<Result<Done, Refused>, StoreError> {
        Ok(match command {
            RemoteCommand::Add { name, address, user } => self.apply_add_remote(overlay, name, address, user),
            RemoteCommand::Claim { name, claim } => self.apply_claim(overlay, name, claim),
            RemoteCommand::Change { name, change } => self.apply_change_remote(overlay, now, name, change),
            RemoteCommand::Remove { name } => self.apply_remove_remote(overlay, name),
            RemoteCommand::Open { queue, name, principal } => {
                self.apply_open_outgoing(overlay, now, queue, name, principal)
            }
            RemoteCommand::Clear { queue, clear } => self.apply_clear(overlay, queue, clear),
            RemoteCommand::Confirm { queue, priority_level, through, refused } => {
                return self.apply_confirm(overlay, now, (queue, priority_level), through, &refused);
            }
            RemoteCommand::Arrive(delivery) => return self.apply_arrive(overlay, now, *delivery),
            RemoteCommand::Transit { destination, envelopes } => {
                return self.apply_transit(overlay, now, &destination, envelopes);
            }
            RemoteCommand::Report { label, traced } => Ok(self.apply_report(now, &label, &traced)),
        })
    }

    /// Whether applying the command now would be refused, and why.
    pub fn check(&self, overlay: &Overlay<'_>, command: &Command) -> Result<Result<(), Refused>, StoreError> {
        Ok(match command {
            Command::CreateQueue { name, .. } | Command::CreateTemporaryQueue { name, .. } => {
                self.validate_create_queue(name)
            }
            Command::By { command, .. } => self.check(overlay, command)?,
            Command::SetQueue { queue, changes } => self.validate_set_queue(*queue, changes),
            Command::DeleteQueue { queue, .. } => self.validate_delete_queue(*queue),
            Command::Sweep { queue, fate, .. } => self.validate_sweep(*queue, *fate),
            Command::Send { producer, sends } => self.check_send(overlay, producer.as_ref(), sends)?,
            Command::StageBody { body, part, bytes } => self.validate_stage_body(*body, *part, bytes),
            Command::StageWork { stage, part, work } => self.validate_stage_work(*stage, *part, work),
            Command::Commit { xid, work, .. } | Command::Prepare { xid, work } => {
                self.validate_branch(overlay, xid, work)?.map(|_| ())
            }
            Command::CommitPrepared { xid, .. } | Command::RollbackPrepared { xid } => self.validate_prepared(xid),
            Command::ReturnDeadLetters { messages, to } => {
                self.validate_return_dead_letters(overlay, messages, *to)?.map(|_| ())
            }
            Command::SendOnce { once, sends } => self.check_idempotent_send(overlay, once, sends)?,
            Command::Foreign(command) => self.check_foreign(overlay, command)?,
            Command::Expire { .. }
            | Command::Unstage { .. }
            | Command::DiscardStaged { .. }
            | Command::UndoSends { .. }
            | Command::Release { .. }
            | Command::Return { .. }
            | Command::ReturnDelayed { .. }
            | Command::Due { .. }
            | Command::SetAside { .. }
            | Command::EndDelays { .. }
            | Command::AwaitSchema { .. }
            | Command::IndexKeys { .. }
            | Command::Unblock { .. }
            | Command::ForgetSenders
            | Command::Replay(_)
            | Command::Topic(_)
            | Command::Remote(_) => Ok(()),
        })
    }

    /// Finishes a log entry by writing the counters of each changed queue once. The leader must pass the result to
    /// [`Manager::caught_up`](crate::leader::Manager::caught_up).
    pub fn finish(&mut self, overlay: &mut Overlay<'_>) -> Promoted {
        self.has_distributed.0 = false;
        self.queues.finish(overlay);
        self.generated.finish(overlay);
        self.pending.finish(overlay);
        std::mem::take(&mut self.promoted)
    }

    fn validate_create_queue(&self, name: &QueueName) -> Result<(), Refused> {
        if *name == QueueName::dead_letter() {
            return Err(Refused::DeadLetterQueue);
        }
        if self.queues.named(name).is_some() {
            return Err(Refused::QueueExists { name: name.clone() });
        }
        let count = self.queues.len();
        let has_capacity = count < QUEUES_MAX && self.queues.next_id() < QueueId::NOWHERE.0;
        if has_capacity { Ok(()) } else { Err(Refused::TooManyQueues { count }) }
    }

    fn validate_set_queue(&self, queue: QueueId, changes: &Settings) -> Result<(), Refused> {
        let record = &self.queues.open_for_use(queue).ok_or(Refused::QueueGone { queue })?.record;
        if record.settings.changed(changes).is_ok_and(|after| after.topic != record.settings.topic) {
            return Err(TopicRefused::Fixed { name: record.name.clone() }.into());
        }
        let signs = record.settings.changed(changes).is_ok_and(|after| after.require.signed());
        if signs && !record.settings.require.signed() && self.subscribed_to(queue).next().is_some() {
            return Err(TopicRefused::Signed { queue: record.name.clone() }.into());
        }
        let has_same_keys = |order| matches!(order, Order::Queue | Order::Key) && self.level >= ORDER_LEVEL;
        let before = record.settings.order;
        let after = record.settings.changed(changes).map_or(before, |after| after.order);
        let reorders = after != before && !(has_same_keys(before) && has_same_keys(after));
        let is_in_use = record.messages > 0 || self.branches.blocking_delete_of(queue).is_some();
        if reorders && is_in_use && !is(Mutant::ReordersNonEmpty) {
            return Err(Refused::OrderInUse { name: record.name.clone() });
        }
        Ok(())
    }

    fn apply_set_queue(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        queue: QueueId,
        changes: &Settings,
    ) -> Result<Done, Refused> {
        self.validate_set_queue(queue, changes)?;
        self.queues.set(overlay, now, queue, changes);
        Ok(Done::Set)
    }

    pub(super) fn validate_delete_queue(&self, queue: QueueId) -> Result<(), Refused> {
        if queue == QueueId::DEAD_LETTER {
            return Err(Refused::DeadLetterQueue);
        }
        let Some(entry) = self.queues.get(queue) else {
            return Err(Refused::QueueGone { queue });
        };
        // Its messages that are in doubt are removed when their transactions end (Q26).
        if queue.is_temporary() {
            return Ok(());
        }
        let of_parts = || self.queues.parts_of(queue).find_map(|part| self.branches.blocking_delete_of(part));
        match self.branches.blocking_delete_of(queue).or_else(of_parts) {
            Some(xid) => Err(Refused::QueueInDoubt { name: entry.record.name.clone(), xid: xid.clone() }),
            None => match self.pending.waiting().of(queue).messages {
                0 => Ok(()),
                messages => Err(Refused::SendsHeld { name: entry.record.name.clone(), messages }),
            },
        }
    }

    /// Starts deleting a queue. If a delete is already running, its `RemovalFate` stays in effect.
    fn apply_delete_queue(
        &mut self,
        overlay: &mut Overlay<'_>,
        queue: QueueId,
        fate: RemovalFate,
    ) -> Result<Done, Refused> {
        self.validate_delete_queue(queue)?;
        if self.queues.open_for_use(queue).is_some() {
            self.end_subscriptions(overlay, queue);
            self.queues.begin_delete(overlay, queue, fate);
            self.close_return_queue(overlay, queue);
        }
        Ok(Done::Deleting)
    }
}
