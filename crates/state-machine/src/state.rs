//! The durable state: queues, transactions and users. Only committed log entries change it.

use std::collections::BTreeMap;

use bytes::Bytes;
use handfast_access as access;
use handfast_access::On;
use handfast_coordinator as coordinator;
use handfast_directory as directory;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{Bqual, GlobalId, Outcome, RemoteName, Timestamp, UserId, Xid};
use handfast_queue as queue;
use handfast_queue::MessageKey;
use handfast_queue::remote::RemoteCommand;
use handfast_queue::state::Promoted;
use handfast_store::{Family, Overlay, Store, StoreError, WriteBatch};
use uuid::Uuid;

use crate::attachments::Attachments;
use crate::audit;
use crate::clock::Calendar;
use crate::codec::{decode_batch_knowing, decode_identity, encode_identity};
use crate::command::{Applied, Batch, Command};
use crate::committed_branches;
use crate::event::Entry;
use crate::fatal::{Fatal, unreadable};
use crate::identity::{Identity, before_first_id};
use crate::limits::FEATURE_LEVEL;
use crate::logged_locks::LoggedLocks;
use crate::lost_commits;
use crate::outbox::{OutboxCommand, Outboxes};
use crate::received_messages::ReceivedMessages;
use crate::standing_permissions::SettingChange;

/// This crate's own keys in `Family::State`. The cores use other prefixes.
const IDENTITY_KEY: &[u8] = &[0xF0];
const POSITION_KEY: &[u8] = &[0xF1];

/// From this feature level on, the first sender does not own an outgoing queue.
const OUTGOING_UNOWNED_LEVEL: u16 = 8;

/// Returns the xid of a transaction's local branch: its work on the queues that share the coordinator's log. The branch
/// qualifier is not a valid resource name, so it cannot collide with another branch.
pub fn local_branch(id: GlobalId) -> Xid {
    id.branch(Bqual::new(&b"\0"[..]).expect("one byte is below the limit"))
}

/// Returns the transaction whose local branch this is.
pub(crate) fn local_id(xid: &Xid) -> Option<GlobalId> {
    GlobalId::try_from(xid).ok().filter(|id| local_branch(*id) == *xid)
}

/// A binary never applies entries from a feature level that it does not support (P31).
fn check_level(level: u16) -> Result<(), Fatal> {
    if level > FEATURE_LEVEL { Err(Fatal::Newer { level }) } else { Ok(()) }
}

/// The state of all cores, with the position of the last applied entry.
#[derive(Debug, Clone)]
pub struct State {
    pub queue: queue::state::State,
    pub coordinator: coordinator::state::State,
    pub access: access::State,
    pub directory: directory::State,
    pub calendar: Calendar,
    pub outboxes: Outboxes,
    /// The number of commands since this process started that may have changed a public queue.
    pub(crate) queue_changes: u64,
    pub(crate) identity: Option<Identity>,
    pub(crate) attachments: Attachments,
    position: Option<Bytes>,
}

/// The results of one entry, with the epoch and number by which the leader recognizes it. `results` is empty if the
/// entry was proposed in another epoch (P2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedBatch {
    pub epoch: u64,
    pub number: u64,
    pub results: Vec<Applied>,
}

impl State {
    /// Loads the state from the store.
    pub fn open(store: &dyn Store) -> Result<State, Fatal> {
        let identity = match store.get(Family::State, IDENTITY_KEY)? {
            Some(bytes) => Some(decode_identity(&bytes).map_err(|cause| unreadable("identity", IDENTITY_KEY, &cause))?),
            None => None,
        };
        let level = identity.map_or(0, |identity| identity.level);
        check_level(level)?;
        let mut queue = queue::state::State::open(store)?;
        queue.set_level(level);
        queue.set_manager(identity.map(|identity| identity.manager_id).unwrap_or_default());
        let calendar = Calendar::open(store)?;
        queue.set_date_offset(calendar.offset());
        let mut coordinator = coordinator::state::State::open(store)?;
        coordinator.set_level(level);
        queue.set_lost_span(lost_commits::span(&coordinator));
        Ok(State {
            queue,
            coordinator,
            access: access::State::open(store)?,
            directory: directory::State::open(store)?,
            calendar,
            outboxes: Outboxes::open(store)?,
            queue_changes: 0,
            identity,
            attachments: Attachments::open(store)?,
            position: store.get(Family::State, POSITION_KEY)?,
        })
    }

    /// The position of the last entry that is in the store, as the log gave it.
    pub fn position(&self) -> Option<&Bytes> {
        self.position.as_ref()
    }

    /// The id of the queue manager and its coordinator; `None` before the first leadership.
    pub fn manager_id(&self) -> Option<Uuid> {
        self.identity.map(|identity| identity.manager_id)
    }

    /// The time up to which entries have been applied (P4).
    pub fn now(&self) -> Timestamp {
        self.identity.map_or(Timestamp::default(), |identity| identity.now)
    }

    /// The feature level in force; 0 before the first leadership.
    pub fn level(&self) -> u16 {
        self.identity.map_or(0, |identity| identity.level)
    }

    pub fn epoch(&self) -> u64 {
        self.identity.map_or(0, |identity| identity.epoch)
    }

    /// Returns the messages that a transaction has received. They are known while the coordinator has a record of it.
    pub(crate) fn received_messages(
        &self,
        store: &dyn Store,
        id: GlobalId,
    ) -> Result<Option<ReceivedMessages>, StoreError> {
        let overlay = Overlay::new(store);
        match self.queue.branch(&local_branch(id)) {
            Some(branch) => ReceivedMessages::name(&self.queue, &overlay, &branch.receives),
            None => ReceivedMessages::read(&overlay, id),
        }
    }

    /// Whether to record the messages that the transaction received. Entries from an earlier feature level must produce
    /// the same state as they did originally (P31).
    fn keeps_names_of(&self, id: GlobalId) -> bool {
        self.coordinator.transaction(id).is_some()
            && self.identity.is_some_and(|identity| identity.level >= ReceivedMessages::LEVEL)
    }

    /// Applies committed entries in order. Each write to the store has whole entries, and their position.
    pub fn apply(&mut self, store: &mut dyn Store, entries: Vec<Entry>) -> Result<Vec<AppliedBatch>, Fatal> {
        Ok(self.apply_knowing(store, entries, &mut |_, _| None)?.0)
    }

    /// Like [`State::apply`], but skips decoding if `known` returns the commands for an entry's epoch and number.
    /// Also returns the changes to keyed queues, which the leader needs.
    pub(crate) fn apply_knowing(
        &mut self,
        store: &mut dyn Store,
        entries: Vec<Entry>,
        known: &mut dyn FnMut(u64, u64) -> Option<Vec<Command>>,
    ) -> Result<(Vec<AppliedBatch>, Promoted), Fatal> {
        let (mut applied, mut promoted) = (Vec::with_capacity(entries.len()), Promoted::default());
        let mut entries = entries.into_iter().peekable();
        while entries.peek().is_some() {
            let (mut overlay, mut last) = (Overlay::new(store), Bytes::new());
            while !self.queue.has_distributed()
                && let Some(Entry { index, position, payload }) = entries.next()
            {
                last = position;
                let Some(payload) = payload else { continue };
                let batch =
                    decode_batch_knowing(&payload, &mut *known).map_err(|cause| Fatal::Entry { index, cause })?;
                applied.push(self.apply_batch(&mut overlay, batch)?);
            }
            promoted.merge(self.queue.finish(&mut overlay));
            if let Some(identity) = &self.identity {
                overlay.put(Family::State, IDENTITY_KEY, encode_identity(identity));
            }
            if is(Mutant::WritesInTwo) {
                let (mut position, effects) = (WriteBatch::default(), overlay.into_batch());
                position.put(Family::State, POSITION_KEY, last.clone());
                store.write(position)?;
                store.write(effects)?;
            } else {
                overlay.put(Family::State, POSITION_KEY, last.clone());
                let writes = overlay.into_batch();
                store.write(writes)?;
            }
            self.position = Some(last);
        }
        Ok((applied, promoted))
    }

    pub(crate) fn apply_batch(&mut self, overlay: &mut Overlay<'_>, batch: Batch) -> Result<AppliedBatch, Fatal> {
        let Batch { epoch, now, number, commands } = batch;
        let begins = matches!(commands.as_slice(), [Command::BeginEpoch { .. }]);
        let mut applied = AppliedBatch { epoch, number, results: Vec::with_capacity(commands.len()) };
        // An entry from another epoch has no effect, and its leader no longer waits for results (P2).
        if !begins && epoch != self.epoch() && !is(Mutant::AppliesStaleEpochs) {
            return Ok(applied);
        }
        let now = self.identity.map_or(now, |identity| identity.now.max(now));
        let ended = self.identity.as_mut().map(|identity| coordinator::state::Restore {
            previous: identity.incarnation,
            ended_at: std::mem::replace(&mut identity.now, now),
        });
        for command in commands {
            let result = self.apply_command(overlay, now, command, &applied.results)?;
            applied.results.push(result);
        }
        if begins
            && let Some(ended) = ended.filter(|it| self.identity.is_some_and(|new| new.incarnation != it.previous))
        {
            self.coordinator.record_restore(overlay, ended);
        }
        Ok(applied)
    }

    /// `earlier` has the results of the entry's preceding commands.
    fn apply_command(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: Command,
        earlier: &[Applied],
    ) -> Result<Applied, Fatal> {
        Ok(match command {
            Command::BeginEpoch { leadership, manager_id, incarnation, level } => {
                check_level(level)?;
                self.queue.begin_leadership(overlay, leadership);
                let level = self.identity.map_or(level, |identity| identity.level.max(level));
                let identity = Identity { manager_id, incarnation, epoch: self.epoch() + 1, now, level };
                self.begin_epoch(overlay, leadership, identity)?;
                Applied::Epoch { leadership }
            }
            Command::Queue(command) => Applied::Queue(self.apply_queue(overlay, now, command)?),
            Command::Coordinator(command) => self.apply_coordinator(overlay, now, command)?,
            Command::Together { queue, coordinator } => self.apply_together(overlay, now, queue, coordinator)?,
            Command::Attach { coordinator_identity, approach } => {
                Applied::Attach(self.attachments.attach(overlay, coordinator_identity, approach))
            }
            Command::Access(command) => Applied::Access(self.apply_access(overlay, now, command)?),
            Command::Directory(command) => {
                Applied::Directory { has_effect: self.apply_directory(overlay, now, *command)? }
            }
            Command::RepairClock { offset, gap } => {
                let has_effect = self.calendar.repair(overlay, offset, gap);
                self.queue.set_date_offset(self.calendar.offset());
                Applied::RepairClock { has_effect }
            }
            Command::KeepLocks(locks) => {
                locks.keep(overlay);
                Applied::Locks
            }
            Command::ForgetLocks { id, parts } => {
                LoggedLocks::forget(overlay, id, parts);
                Applied::Locks
            }
            Command::Outbox(command) => Applied::Outbox { has_effect: self.apply_outbox(overlay, *command) },
            Command::Pending(command) => {
                self.queue.apply_pending(overlay, now, command)?;
                Applied::Pending
            }
            Command::Audit(command) => {
                let follows_effect = earlier.last().is_some_and(|applied| command.follows(applied, self.level()));
                Applied::Audit(audit::log::apply(overlay, now, *command, follows_effect)?.map(Box::new))
            }
        })
    }

    fn apply_outbox(&mut self, overlay: &mut Overlay<'_>, command: OutboxCommand) -> bool {
        match command {
            OutboxCommand::Set { name, database, outbox } => {
                let is_registered = self.coordinator.resource(&name).is_some_and(|resource| resource.id == database);
                if is_registered {
                    self.outboxes.set(overlay, name, outbox);
                }
                is_registered
            }
            OutboxCommand::Batch { database, id, rows, kept } => {
                self.outboxes.open_batch(overlay, (database, id), &rows, kept);
                true
            }
        }
    }

    /// Applies a queue command and keeps permissions in step: a new queue gets an owner, and a deleted queue loses its
    /// grants. An outgoing queue belongs to the administrators, and its first sender only gets permission to send
    /// (S25). At earlier feature levels that sender became the owner.
    fn apply_queue(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: queue::Command,
    ) -> Result<Result<queue::Done, queue::Refused>, StoreError> {
        self.remember_commit(overlay, &command)?;
        self.keep_suspensions(overlay, &command);
        let (creator, deleted) = match command.requested().1 {
            queue::Command::CreateQueue { principal, .. } | queue::Command::CreateTemporaryQueue { principal, .. } => {
                (principal.parse().ok().map(UserId), None)
            }
            queue::Command::Remote(RemoteCommand::Open { principal, .. }) => (principal.parse().ok().map(UserId), None),
            queue::Command::DeleteQueue { queue, .. } => (None, Some(*queue)),
            queue::Command::SetQueue { .. } => (None, None),
            // The name of a machine gets a new remote.
            queue::Command::Remote(RemoteCommand::Remove { .. }) if self.directory.get().is_some() => {
                let result = self.queue.apply(overlay, now, command)?;
                self.queue.sync_machines(overlay, &BTreeMap::new(), &other_machines(self.directory.get()));
                return Ok(result);
            }
            _ => return self.queue.apply(overlay, now, command),
        };
        let is_temporary = matches!(command, queue::Command::CreateTemporaryQueue { .. })
            || deleted.is_some_and(queue::QueueId::is_temporary);
        self.queue_changes += u64::from(!is_temporary);
        let change = SettingChange::of(&command, creator);
        let result = self.queue.apply(overlay, now, command)?;
        let administrators_own = self.identity.is_some_and(|identity| identity.level >= OUTGOING_UNOWNED_LEVEL);
        match (&result, creator, deleted) {
            (Ok(queue::Done::Created(queue)), sender, _) if queue.is_outgoing() && administrators_own => {
                self.access.outgoing_queue_created(overlay, On(queue.0), sender);
            }
            (Ok(queue::Done::Created(queue)), creator, _) if queue.is_temporary() => {
                self.access.temporary_queue_created(overlay, On(queue.0), creator);
            }
            (Ok(queue::Done::Created(queue)), Some(creator), _) => {
                self.access.queue_created(overlay, On(queue.0), creator);
            }
            (Ok(_), _, Some(queue)) if queue.is_temporary() => self.access.remove_grants(overlay, On(queue.0)),
            (Ok(_), _, Some(queue)) => self.access.queue_deleted(overlay, On(queue.0)),
            _ => {}
        }
        if let (Some(change), Ok(done)) = (&change, &result) {
            self.follow_setting(overlay, change, done);
        }
        Ok(result)
    }

    /// Applies a directory command, and keeps the remotes for machines in step. Returns whether it has had an effect.
    fn apply_directory(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: directory::Command,
    ) -> Result<bool, StoreError> {
        if let directory::Command::Store(document) = &command
            && document.listing().is_some()
        {
            let adopted = newly_adopted(self.directory.get(), document.header());
            let has_effect = self.directory.apply(overlay, now, command);
            if let Some(machine) = adopted.filter(|_| has_effect) {
                self.queue.report_subscriptions_at(overlay, now, &machine)?;
            }
            return Ok(has_effect);
        }
        let (before, adopts) = (self.directory.shared().cloned(), matches!(command, directory::Command::Adopt { .. }));
        let has_effect = self.directory.apply(overlay, now, command);
        if has_effect {
            let (earlier, machines) = (other_machines(before.as_deref()), other_machines(self.directory.get()));
            self.queue.sync_machines(overlay, &earlier, &machines);
            for (machine, _) in earlier.iter().filter(|(name, id)| adopts || machines.get(*name) != Some(id)) {
                self.queue.report_subscriptions_at(overlay, now, machine)?;
            }
            if adopts {
                self.queue.adopt_at_machines(overlay);
            }
        }
        Ok(has_effect)
    }

    /// Begins an epoch. The queue manager keeps the id from its first epoch.
    fn begin_epoch(&mut self, overlay: &mut Overlay<'_>, leadership: Uuid, given: Identity) -> Result<(), StoreError> {
        let identity = Identity { manager_id: self.manager_id().unwrap_or(given.manager_id), ..given };
        committed_branches::begin_epoch(overlay, self.identity, identity);
        if identity.level >= coordinator::state::State::RECOVERY_LEVEL {
            coordinator::state::State::record_epoch(overlay, identity.epoch, before_first_id(leadership));
        }
        self.identity = Some(identity);
        self.queue.raise_level(overlay, identity.level);
        self.coordinator.set_level(identity.level);
        self.queue.set_manager(identity.manager_id);
        self.queue.skip_generated_ids(leadership);
        self.queue.temporary_queues().for_each(|queue| self.access.remove_grants(overlay, On(queue.0)));
        self.queue.begin_epoch(overlay, identity.now)?;
        self.coordinator.begin_epoch(overlay, identity.coordinator())
    }

    /// Applies a coordinator command and its effect on the local branch. The branch completes when a delegated
    /// transaction is concluded, and its held sends are released when the last branch has acknowledged (P10).
    fn apply_coordinator(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: coordinator::Command,
    ) -> Result<Applied, StoreError> {
        let id = transaction_of(&command);
        let may_end = matches!(command, coordinator::Command::Acknowledge { .. } | coordinator::Command::Forget { .. });
        let removed =
            if let coordinator::Command::RemoveResource { name } = &command { Some(name.clone()) } else { None };
        let loss_change = lost_commits::LossChange::of(self, &command);
        let result = self.coordinator.apply(overlay, now, command)?;
        if id.is_none() {
            self.queue.set_lost_span(lost_commits::span(&self.coordinator));
        }
        if let Some(change) = loss_change.filter(|_| result.is_ok()) {
            change.apply(self, overlay, now)?;
        }
        match (&result, id, removed) {
            (Ok(coordinator::Done::Decided(outcome)), Some(id), _) => {
                self.outboxes.decided(overlay, &mut self.queue, now, id, *outcome)?
            }
            (Ok(_), _, Some(name)) => self.outboxes.set(overlay, name, None),
            _ => {}
        }
        if let Some(ended) = id.filter(|id| may_end && result.is_ok() && self.coordinator.transaction(*id).is_none()) {
            ReceivedMessages::forget(overlay, ended);
        }
        let mut freed = Vec::new();
        if let (Some(id), Ok(done)) = (id, &result)
            && let Some(follow) = self.local_consequence(id, done)
        {
            freed = self.follow(overlay, now, id, follow)?;
        }
        Ok(Applied::Coordinator { result, freed })
    }

    /// Completes the local branch with its transaction. Returns the messages that have become receivable.
    fn follow(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        id: GlobalId,
        command: queue::Command,
    ) -> Result<Vec<MessageKey>, StoreError> {
        let held_back = matches!(command, queue::Command::CommitPrepared { hold: true, .. });
        let branch = self.queue.branch(&local_branch(id));
        let mut freed = branch.map_or_else(Vec::new, |branch| branch.receives.clone());
        if self.keeps_names_of(id)
            && let Some(received_messages) = ReceivedMessages::name(&self.queue, overlay, &freed)?
        {
            received_messages.keep(overlay, id);
        }
        match self.queue.apply(overlay, now, command)? {
            Ok(queue::Done::Committed(places)) => {
                // The received messages are gone, so one of each queue suffices to wake the requests that wait there.
                freed.dedup_by_key(|key| key.queue);
                freed.extend(places.into_iter().filter(|_| !held_back));
            }
            Ok(queue::Done::RolledBack(keys) | queue::Done::Released(keys)) => freed.extend(keys),
            other => unreachable!("phase two of a prepared branch cannot fail (P18): {other:?}"),
        }
        Ok(freed)
    }

    fn local_consequence(&self, id: GlobalId, done: &coordinator::Done) -> Option<queue::Command> {
        let xid = local_branch(id);
        let prepared = self.queue.is_prepared(&xid);
        match done {
            coordinator::Done::Recorded => None,
            coordinator::Done::Decided(Outcome::Committed) if prepared => {
                let hold = self.coordinator.has_open_branches(id);
                Some(queue::Command::CommitPrepared { xid, hold })
            }
            coordinator::Done::Decided(Outcome::RolledBack) if prepared => {
                Some(queue::Command::RollbackPrepared { xid })
            }
            coordinator::Done::Decided(_) => None,
            coordinator::Done::Ended(_) => Some(queue::Command::Release { xid }),
        }
    }

    fn apply_together(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        queue: queue::Command,
        coordinator: coordinator::Command,
    ) -> Result<Applied, StoreError> {
        if let Err(refused) = self.coordinator.check(overlay, &coordinator)? {
            self.queue.forget_sender();
            return Ok(Applied::Together { queue: Err(queue::Refused::Conflict), coordinator: Err(refused) });
        }
        let id = transaction_of(&coordinator);
        let received_messages = match &queue {
            queue::Command::Commit { work, hold: true, .. } => {
                ReceivedMessages::name(&self.queue, overlay, &work.receives)?
            }
            _ => None,
        };
        let sources = lost_commits::sources(&queue, &coordinator);
        let received = lost_commits::received(&self.queue, overlay, &queue, &coordinator)?;
        let queue = self.queue.apply(overlay, now, queue)?;
        let coordinator = match (&queue, id) {
            (Err(_), Some(id)) => Err(coordinator::Refused::LocalBranch { id }),
            // The queue command changed nothing that the check above depends on.
            _ => {
                sources.into_iter().for_each(|source| self.coordinator.note_source(overlay, now, &coordinator, source));
                Ok(self.coordinator.carry_out(overlay, now, coordinator, received)?)
            }
        };
        assert_eq!(
            queue.is_ok(),
            coordinator.is_ok(),
            "both halves of a one-log command take effect or neither does (P17)"
        );
        if let (Ok(coordinator::Done::Decided(outcome)), Some(id)) = (&coordinator, id) {
            self.outboxes.decided(overlay, &mut self.queue, now, id, *outcome)?;
        }
        if let Some((received_messages, id)) = received_messages.zip(id)
            && self.keeps_names_of(id)
        {
            received_messages.keep(overlay, id);
        }
        Ok(Applied::Together { queue, coordinator })
    }
}

fn transaction_of(command: &coordinator::Command) -> Option<GlobalId> {
    use coordinator::Command;
    match command {
        Command::Delegate { id, .. }
        | Command::Decide { id, .. }
        | Command::Conclude { id, .. }
        | Command::Resolve { id, .. }
        | Command::Acknowledge { id, .. }
        | Command::Forget { id } => Some(*id),
        Command::AddResource { .. }
        | Command::MoveResource { .. }
        | Command::RemoveResource { .. }
        | Command::ForgetOutcomes { .. }
        | Command::CommitsLost { .. }
        | Command::ConfirmLoss { .. }
        | Command::TablesMissing { .. }
        | Command::CommittedElsewhere { .. }
        | Command::Verdict { .. }
        | Command::MarkersCleared { .. } => None,
    }
}

/// The machines that this one can deliver to, with their ids.
fn other_machines(directory: Option<&directory::Directory>) -> BTreeMap<&RemoteName, Uuid> {
    let Some(directory) = directory.filter(|directory| !directory.is_removed()) else { return BTreeMap::new() };
    let others = directory.topology().machines.iter().filter(|(name, _)| *name != directory.here());
    others.map(|(name, machine)| (name, machine.manager)).collect()
}

/// Returns the machine whose document this is, if it has been adopted since the stored one.
fn newly_adopted(directory: Option<&directory::Directory>, header: &directory::Header) -> Option<RemoteName> {
    let directory::Owner::Machine(name) = &header.owner else { return None };
    let known = directory?.document(&header.owner).map_or(Timestamp(0), |stored| stored.header().adopted_at);
    (header.adopted_at > known).then(|| name.clone())
}
