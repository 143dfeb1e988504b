//! Observes a server's log by applying each durable entry to a shadow state. This yields every step of every
//! transaction, and the state that the server must have.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::ControlFlow;

use crate::changes;
use crate::server::in_doubt;
use handfast_checker::history::{Finding, Outcome, State as Stage};
use handfast_coordinator as coordinator;
use handfast_protocol::{self as protocol, GlobalId, Xid};
use handfast_queue as queue;
use handfast_state_machine::{Applied, Command, Entry, State, decode_batch};
use handfast_store::{Family, MemStore, Store};

/// A step of a transaction, made by an entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionStep {
    pub transaction: String,
    pub stage: Stage,
    pub epoch: u64,
}

#[derive(Clone)]
pub struct Watcher {
    state: State,
    store: MemStore,
    /// The digest of each entry, by its index.
    entries: BTreeMap<u64, u32>,
    /// The entry in which each branch was prepared.
    prepared: BTreeMap<Xid, u64>,
    /// Descriptions of the faults that were found.
    pub errors: Vec<String>,
    /// The changes that need an audit record.
    pub changes: Vec<Finding>,
}

/// The other fields follow from these two.
impl Hash for Watcher {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.entries, &self.errors).hash(state);
    }
}

impl Default for Watcher {
    fn default() -> Watcher {
        let store = MemStore::default();
        let state = State::open(&store).expect("an empty store is a state");
        Watcher {
            state,
            store,
            entries: BTreeMap::new(),
            prepared: BTreeMap::new(),
            errors: Vec::new(),
            changes: Vec::new(),
        }
    }
}

impl Watcher {
    pub fn last(&self) -> u64 {
        self.entries.last_key_value().map_or(0, |(index, _)| *index)
    }

    pub fn epoch(&self) -> u64 {
        self.state.epoch()
    }

    pub fn count(&self) -> u64 {
        self.entries.len() as u64
    }

    /// Takes a durable entry. After a restart it sees the same entries again.
    pub fn saw(&mut self, entry: &Entry) -> Vec<TransactionStep> {
        let digest = crc32c::crc32c(entry.payload.as_deref().unwrap_or_default());
        if let Some(before) = self.entries.get(&entry.index) {
            if *before != digest {
                self.errors.push(format!("entry {} of the log is another than it was", entry.index));
            }
            return Vec::new();
        }
        self.entries.insert(entry.index, digest);
        let (epoch, commands) = match entry.payload.as_ref().map(decode_batch) {
            Some(Ok(batch)) => (batch.epoch, batch.commands),
            Some(Err(unreadable)) => {
                self.errors.push(format!("entry {} of the log cannot be read: {unreadable}", entry.index));
                return Vec::new();
            }
            None => (0, Vec::new()),
        };
        let prepares = commands.iter().filter_map(prepares).map(|xid| (xid.clone(), entry.index));
        self.prepared.extend(prepares);
        let branches = self.recorded_branches(&commands);
        match self.state.apply(&mut self.store, vec![entry.clone()]) {
            Ok(batches) => {
                let results = batches.into_iter().next().map(|batch| batch.results).unwrap_or_default();
                if self.state.level() >= queue::limits::AUDIT_LEVEL {
                    self.changes.extend(changes::in_entry(entry.index, &commands, &results));
                }
                let steps =
                    commands.iter().zip(results).flat_map(|(command, applied)| steps(command, &applied, &branches));
                steps.map(|(transaction, stage)| TransactionStep { transaction, stage, epoch }).collect()
            }
            Err(fatal) => {
                self.errors.push(format!("entry {} of the log cannot be applied: {fatal}", entry.index));
                Vec::new()
            }
        }
    }

    /// For each transaction that a last resource has decided: the resources that must commit it. They are looked up before the
    /// decision is applied.
    fn recorded_branches(&self, commands: &[Command]) -> BTreeMap<GlobalId, Vec<String>> {
        let concluded = commands.iter().filter_map(|command| match command {
            Command::Coordinator(coordinator::Command::Conclude { id, .. }) => Some(*id),
            _ => None,
        });
        concluded
            .filter_map(|id| self.state.coordinator.transaction(id))
            .map(|transaction| {
                let names = transaction.branches.iter().map(|branch| branch.resource.to_string());
                (transaction.id, names.collect())
            })
            .collect()
    }

    pub fn in_doubt(&self) -> u64 {
        in_doubt(&self.state)
    }

    pub fn prepared_at(&self, branch: &Xid) -> Option<u64> {
        self.prepared.get(branch).copied()
    }

    pub fn digest(&self) -> u64 {
        digest(&self.store)
    }
}

/// A digest of everything in the store.
pub fn digest(store: &dyn Store) -> u64 {
    let mut digest = 0;
    for family in Family::ALL {
        store
            .scan(family, &[], &[], &mut |key, value| {
                digest = crc32c::crc32c_append(crc32c::crc32c_append(digest, key), value);
                ControlFlow::Continue(())
            })
            .expect("a store in memory can be read");
    }
    u64::from(digest)
}

fn steps(command: &Command, applied: &Applied, branches: &BTreeMap<GlobalId, Vec<String>>) -> Vec<(String, Stage)> {
    match (command, applied) {
        (Command::Queue(command), Applied::Queue(Ok(_))) => of_queue(command).into_iter().collect(),
        (Command::Coordinator(command), Applied::Coordinator { result: Ok(done), .. }) => {
            of_coordinator(command, done, branches).into_iter().collect()
        }
        (Command::Together { queue, coordinator }, Applied::Together { queue: Ok(_), coordinator: Ok(done) }) => {
            of_queue(queue).into_iter().chain(of_coordinator(coordinator, done, branches)).collect()
        }
        // The command was refused, or it belongs to no transaction.
        (Command::Queue(_) | Command::Coordinator(_) | Command::Together { .. }, _)
        | (
            Command::BeginEpoch { .. }
            | Command::Attach { .. }
            | Command::Access(_)
            | Command::Audit(_)
            | Command::RepairClock { .. }
            | Command::KeepLocks(_)
            | Command::Outbox(_)
            | Command::Pending(_)
            | Command::ForgetLocks { .. }
            | Command::Directory(_),
            _,
        ) => Vec::new(),
    }
}

/// The branch that the command prepares, if it is not refused.
fn prepares(command: &Command) -> Option<&Xid> {
    match command {
        Command::Queue(queue) | Command::Together { queue, .. } => match queue {
            queue::Command::Prepare { xid, .. } => Some(xid),
            _ => None,
        },
        Command::Coordinator(_)
        | Command::BeginEpoch { .. }
        | Command::Attach { .. }
        | Command::Access(_)
        | Command::Audit(_)
        | Command::RepairClock { .. }
        | Command::KeepLocks(_)
        | Command::Outbox(_)
        | Command::Pending(_)
        | Command::ForgetLocks { .. }
        | Command::Directory(_) => None,
    }
}

fn of_queue(command: &queue::Command) -> Option<(String, Stage)> {
    match command {
        queue::Command::Prepare { xid, .. } => Some((transaction(xid), Stage::Prepared)),
        queue::Command::Commit { xid, .. } | queue::Command::CommitPrepared { xid, .. } => {
            Some((transaction(xid), Stage::Committed))
        }
        queue::Command::RollbackPrepared { xid } => Some((transaction(xid), Stage::RolledBack)),
        queue::Command::CreateQueue { .. }
        | queue::Command::CreateTemporaryQueue { .. }
        | queue::Command::SetQueue { .. }
        | queue::Command::DeleteQueue { .. }
        | queue::Command::Sweep { .. }
        | queue::Command::Expire { .. }
        | queue::Command::Send { .. }
        | queue::Command::StageBody { .. }
        | queue::Command::StageWork { .. }
        | queue::Command::Unstage { .. }
        | queue::Command::DiscardStaged { .. }
        | queue::Command::UndoSends { .. }
        | queue::Command::Release { .. }
        | queue::Command::Return { .. }
        | queue::Command::ReturnDelayed { .. }
        | queue::Command::ReturnDeadLetters { .. }
        | queue::Command::Due { .. }
        | queue::Command::ForgetSenders
        | queue::Command::Replay(_)
        | queue::Command::EndDelays { .. }
        | queue::Command::SetAside { .. }
        | queue::Command::AwaitSchema { .. }
        | queue::Command::IndexKeys { .. }
        | queue::Command::Unblock { .. }
        | queue::Command::SendOnce { .. }
        | queue::Command::By { .. }
        | queue::Command::Foreign(_)
        | queue::Command::Topic(_)
        | queue::Command::Remote(_) => None,
    }
}

fn of_coordinator(
    command: &coordinator::Command,
    done: &coordinator::Done,
    branches: &BTreeMap<GlobalId, Vec<String>>,
) -> Option<(String, Stage)> {
    match (command, done) {
        (coordinator::Command::Delegate { id, resource, .. }, _) => {
            Some((id.to_string(), Stage::Delegated { to: resource.to_string() }))
        }
        (coordinator::Command::Decide { id, branches }, coordinator::Done::Decided(outcome)) => {
            let participants = branches.iter().map(|branch| branch.resource.to_string()).collect();
            Some((id.to_string(), Stage::Decided { outcome: outcome_of(*outcome), participants }))
        }
        (coordinator::Command::Conclude { id, .. }, coordinator::Done::Decided(outcome)) => {
            let participants = match outcome {
                protocol::Outcome::Committed => branches.get(id).cloned().unwrap_or_default(),
                protocol::Outcome::RolledBack => Vec::new(),
            };
            Some((id.to_string(), Stage::Decided { outcome: outcome_of(*outcome), participants }))
        }
        (coordinator::Command::Acknowledge { id, .. }, coordinator::Done::Ended(_)) => {
            Some((id.to_string(), Stage::Ended))
        }
        // The acknowledgement of one of several branches, or an outcome that had been recorded before.
        (
            coordinator::Command::Decide { .. }
            | coordinator::Command::Conclude { .. }
            | coordinator::Command::Acknowledge { .. },
            _,
        )
        | (
            coordinator::Command::AddResource { .. }
            | coordinator::Command::MoveResource { .. }
            | coordinator::Command::Resolve { .. }
            | coordinator::Command::RemoveResource { .. }
            | coordinator::Command::Forget { .. }
            | coordinator::Command::ForgetOutcomes { .. }
            | coordinator::Command::CommitsLost { .. }
            | coordinator::Command::ConfirmLoss { .. }
            | coordinator::Command::TablesMissing { .. }
            | coordinator::Command::CommittedElsewhere { .. }
            | coordinator::Command::Verdict { .. }
            | coordinator::Command::MarkersCleared { .. },
            _,
        ) => None,
    }
}

pub fn outcome_of(outcome: protocol::Outcome) -> Outcome {
    match outcome {
        protocol::Outcome::Committed => Outcome::Committed,
        protocol::Outcome::RolledBack => Outcome::RolledBack,
    }
}

/// The name of the branch's transaction.
pub fn transaction(xid: &Xid) -> String {
    GlobalId::try_from(xid).map_or_else(|_| xid.to_string(), |id| id.to_string())
}
