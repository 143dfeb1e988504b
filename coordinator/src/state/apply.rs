//! Applies each command to the state.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, Heuristic, Outcome, ResourceName, Timestamp};
use handfast_store::{Family, Overlay, StoreError};

use super::outcomes::End;
use super::{Received, RecordedBranch, Registered, State, Transaction, keys};
use crate::{Branch, Command, Done, Forced, Identity, Refused, codec};

impl State {
    /// Starts a leadership (P2). From now on, only transactions of this epoch may get new records.
    pub fn begin_epoch(&mut self, overlay: &mut Overlay<'_>, identity: Identity) -> Result<(), StoreError> {
        let goes_on = |before: Identity| {
            (before.coordinator, before.incarnation) != (identity.coordinator, identity.incarnation)
                || before.epoch < identity.epoch
        };
        assert!(self.identity.is_none_or(goes_on), "an epoch is never begun twice (P2)");
        overlay.put(Family::State, keys::identity(), codec::encode_identity(&identity));
        self.identity = Some(identity);
        self.outcomes.enter_epoch(overlay, identity)?;
        if is(Mutant::ForgetsHeuristics) {
            let ended = self.transactions.values().filter(|kept| kept.ended().is_some()).map(|kept| kept.id);
            for id in ended.collect::<Vec<GlobalId>>() {
                overlay.delete(Family::State, keys::transaction(id));
                self.mirror(id, None);
            }
        }
        Ok(())
    }

    /// Applies one command deterministically: the same commands produce the same bytes. A refused command changes
    /// nothing.
    pub fn apply(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: Command,
    ) -> Result<Result<Done, Refused>, StoreError> {
        match self.check(overlay, &command)? {
            Ok(()) => self.carry_out(overlay, now, command, Received::new()).map(Ok),
            Err(refused) => Ok(Err(refused)),
        }
    }

    /// Applies a command that [`State::check`] has accepted in this state. `received` is what the host knows about
    /// the transaction of a delegation or a decision.
    pub fn carry_out(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: Command,
        received: Received,
    ) -> Result<Done, StoreError> {
        Ok(match command {
            Command::AddResource { resource } => {
                if self.resource(&resource.name).is_some_and(|registered| registered.id != resource.id) {
                    self.forget_dropped(overlay, &resource.name);
                }
                overlay.put(Family::State, keys::resource(&resource.name), codec::encode_resource(&resource, None));
                self.resources.insert(resource.name.clone(), Registered { resource, cleared: None });
                self.discard_histories(overlay, None);
                Done::Recorded
            }
            Command::MoveResource { resource } => {
                let registered = self.resources.get_mut(&resource.name).expect("the check found the resource");
                let record = codec::encode_resource(&resource, registered.cleared);
                overlay.put(Family::State, keys::resource(&resource.name), record);
                registered.resource = resource;
                Done::Recorded
            }
            Command::RemoveResource { name } => {
                overlay.delete(Family::State, keys::resource(&name));
                self.resources.remove(&name);
                self.forget_dropped(overlay, &name);
                self.discard_histories(overlay, None);
                Done::Recorded
            }
            Command::Delegate { id, resource, branches, chain, send_rows } => {
                self.delegate(overlay, now, (id, chain), (resource, send_rows), (&branches, received))
            }
            Command::Decide { id, branches } => {
                self.decide(overlay, now, id, Outcome::Committed, (&branches, Some(received)))?
            }
            Command::Resolve { id, outcome, branches } => self.decide(overlay, now, id, outcome, (&branches, None))?,
            Command::Conclude { id, outcome, forced } => self.conclude(overlay, now, id, outcome, forced),
            Command::Acknowledge { id, resource, heuristic } => {
                self.acknowledge(overlay, now, id, resource, heuristic)?
            }
            Command::Forget { id } => self.forget(overlay, now, id),
            Command::ForgetOutcomes { before } => {
                self.outcomes.forget(overlay, before, self.lineage())?;
                self.histories.delete_discarded(overlay);
                Done::Recorded
            }
            Command::MarkersCleared { resource, through } => self.markers_are_cleared(overlay, &resource, through),
            Command::CommitsLost { series, loss } => self.record_loss(overlay, series, loss),
            Command::ConfirmLoss { resource, loss: _ } => self.confirm_loss(overlay, &resource),
            Command::CommittedElsewhere { resource, id } => self.record_elsewhere(overlay, now, &resource, id),
            Command::Verdict { resource, is_complete } => self.record_verdict(overlay, &resource, is_complete),
            Command::TablesMissing { resource, through, recreates } => {
                self.record_dropped(overlay, resource, through, recreates.then_some(now))
            }
        })
    }

    fn delegate(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        (id, chain): (GlobalId, Option<GlobalId>),
        (resource, send_rows): (ResourceName, std::ops::Range<u32>),
        (branches, received): (&[Branch], Received),
    ) -> Done {
        let transaction = Transaction {
            id,
            delegated_to: Some(resource),
            chain,
            outcome: None,
            decision: 0,
            since: now,
            branches: recorded(branches),
            received: self.known_receives(branches, received),
            send_rows,
        };
        self.keep(overlay, transaction);
        Done::Recorded
    }

    fn decide(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        id: GlobalId,
        outcome: Outcome,
        (branches, received): (&[Branch], Option<Received>),
    ) -> Result<Done, StoreError> {
        if self.decided_already(overlay, id)? {
            return Ok(Done::Decided(outcome));
        }
        let transaction = Transaction {
            id,
            delegated_to: None,
            chain: None,
            send_rows: 0..0,
            outcome: Some(outcome),
            decision: self.next_decision(),
            since: now,
            branches: recorded(branches),
            received: received.and_then(|received| self.known_receives(branches, received)),
        };
        self.settle(overlay, now, transaction);
        Ok(Done::Decided(outcome))
    }

    fn conclude(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        id: GlobalId,
        outcome: Outcome,
        forced: Option<Forced>,
    ) -> Done {
        let Some(mut transaction) = self.transactions.get(&id).filter(|found| found.is_undecided()).cloned() else {
            return Done::Decided(outcome);
        };
        transaction.outcome = Some(outcome);
        transaction.decision = self.next_decision();
        let has_row = forced.is_none() || forced == Some(Forced::WithoutRow) && is(Mutant::VerifiesForcedCommits);
        if let Some(last) = transaction.delegated_to.as_ref().filter(|_| outcome == Outcome::Committed && has_row) {
            self.record_commit(overlay, last, (id, transaction.received.clone()), (now, now));
        }
        // An operator decided without the database, so the outcome there is unknown (P16).
        if let Some(resource) = transaction.delegated_to.clone().filter(|_| forced == Some(Forced::Unreachable)) {
            let heuristic = Some(Heuristic::Hazard);
            transaction.branches.push(RecordedBranch { resource, acknowledged: true, heuristic });
        }
        self.settle(overlay, now, transaction);
        Done::Decided(outcome)
    }

    fn acknowledge(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        id: GlobalId,
        resource: ResourceName,
        heuristic: Option<Heuristic>,
    ) -> Result<Done, StoreError> {
        let (mut transaction, was_open) = match self.transactions.get(&id) {
            Some(transaction) => (transaction.clone(), transaction.ended().is_none()),
            None if heuristic.is_some() => (self.reopened(overlay, now, id)?, false),
            None => return Ok(Done::Recorded),
        };
        match transaction.branches.iter_mut().find(|branch| branch.resource == resource) {
            Some(branch) => {
                if !branch.acknowledged && heuristic.is_none() && transaction.outcome == Some(Outcome::Committed) {
                    self.record_commit(
                        overlay,
                        &resource,
                        (id, transaction.received.clone()),
                        (transaction.since, now),
                    );
                }
                branch.acknowledged = true;
                branch.heuristic = branch.heuristic.or(heuristic);
            }
            None => transaction.branches.push(RecordedBranch { resource, acknowledged: true, heuristic }),
        }
        let ended = transaction.ended().filter(|_| was_open);
        self.settle(overlay, now, transaction);
        Ok(ended.map_or(Done::Recorded, Done::Ended))
    }

    /// Creates a new record for a finished transaction, because a branch turned out to have a different outcome. If no
    /// outcome is retained, the transaction rolled back: a commit does not expire before all its branches have
    /// acknowledged.
    fn reopened(&self, overlay: &Overlay<'_>, now: Timestamp, id: GlobalId) -> Result<Transaction, StoreError> {
        let remembered = self.outcomes.read(overlay, id)?;
        Ok(Transaction {
            id,
            outcome: Some(remembered.as_ref().map_or(Outcome::RolledBack, |record| record.outcome)),
            delegated_to: remembered.and_then(|record| record.delegated_to),
            chain: None,
            send_rows: 0..0,
            decision: self.next_decision(),
            since: now,
            branches: Vec::new(),
            received: None,
        })
    }

    fn forget(&mut self, overlay: &mut Overlay<'_>, now: Timestamp, id: GlobalId) -> Done {
        let transaction = self.transactions.get(&id).expect("a forced transaction was found by the check").clone();
        self.end(overlay, now, &transaction);
        Done::Recorded
    }

    fn markers_are_cleared(&mut self, overlay: &mut Overlay<'_>, name: &ResourceName, through: GlobalId) -> Done {
        let registered = self.resources.get_mut(name).expect("the check found the resource");
        registered.cleared = Some(through);
        overlay.put(Family::State, keys::resource(name), codec::encode_resource(&registered.resource, Some(through)));
        let database = registered.resource.id;
        self.discard_histories(overlay, Some(database));
        Done::Recorded
    }

    /// Retains a decided transaction while it has open branches or a heuristic outcome, and finishes it otherwise.
    fn settle(&mut self, overlay: &mut Overlay<'_>, now: Timestamp, transaction: Transaction) {
        if transaction.ended().is_some() && transaction.heuristic().is_none() {
            self.end(overlay, now, &transaction);
        } else {
            self.keep(overlay, transaction);
        }
    }

    fn keep(&mut self, overlay: &mut Overlay<'_>, transaction: Transaction) {
        overlay.put(Family::State, keys::transaction(transaction.id), codec::encode_transaction(&transaction));
        self.mirror(transaction.id, Some(transaction));
    }

    fn end(&mut self, overlay: &mut Overlay<'_>, now: Timestamp, transaction: &Transaction) {
        let outcome = transaction.ended().expect("only a decided transaction without open branches ends");
        let end = End {
            id: transaction.id,
            outcome,
            heuristic: transaction.heuristic(),
            delegated_to: transaction.delegated_to.as_ref(),
            at: now,
        };
        // A transaction that was decided without branches never had a record of its own.
        if self.transactions.contains_key(&transaction.id) {
            overlay.delete(Family::State, keys::transaction(transaction.id));
            self.mirror(transaction.id, None);
        }
        self.outcomes.remember(overlay, &end);
    }

    fn decided_already(&self, overlay: &Overlay<'_>, id: GlobalId) -> Result<bool, StoreError> {
        Ok(self.transactions.contains_key(&id) || self.outcomes.read(overlay, id)?.is_some())
    }

    /// Returns the sequence number of the next decision. It is derived only from the records, so it is the same on a
    /// member that restarted.
    fn next_decision(&self) -> u64 {
        self.decisions.last_key_value().map_or(1, |(last, _)| last + 1)
    }
}

fn recorded(branches: &[Branch]) -> Vec<RecordedBranch> {
    let recorded =
        |branch: &Branch| RecordedBranch { resource: branch.resource.clone(), acknowledged: false, heuristic: None };
    branches.iter().map(recorded).collect()
}
