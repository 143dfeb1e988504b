//! Phase one of a commit: the services vote, and then the coordinator logs the decision or delegates it to the last
//! resource.
//!
//! One-phase commit is not used. It requires a service that is the only participant, and the coordinator does not know
//! whether the host has a branch of its own.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{
    Caller, ConnectionId, CountedBlame, GlobalId, PrepareVote, ResourceKind, ResourceName, RollbackReason,
};
use handfast_store::StoreError;

use super::calls::ResourceCall;
use super::dependents::OWNER;
use super::proposals::Pending;
use super::timer::Timer;
use super::transaction::{BranchPhase, LiveTransaction, Phase};
use super::{Context, Coordinator};
use crate::{
    Branch, CallFailed, Command, Done, KnownOutcome, Refused, RequestRefused, ResourceResponse, Response, Votes,
};

impl Coordinator {
    /// Handles a commit request, which never starts a transaction (P5). Only the session that started the transaction
    /// may commit it (P11), because only that session knows whether the work is complete and which databases it used.
    pub(super) fn commit(
        &mut self,
        cx: &mut Context<'_>,
        caller: &Caller,
        id: GlobalId,
        votes: Votes,
    ) -> Result<(), StoreError> {
        if !self.is_active(id) {
            let response = self.committed_before(cx, caller, id)?;
            self.respond(cx, caller.request, response);
            return Ok(());
        }
        if let Err(refused) = self.may_commit(id, caller.connection, &votes) {
            self.respond(cx, caller.request, Err(refused));
            return Ok(());
        }
        let transaction = self.transactions.get_mut(&id).expect("it is active");
        transaction.committers.push(caller.request);
        // An absent marker comes before every other reason for a rollback (P129).
        if !transaction.is_within() && self.roll_back_if_unfinished(cx, id) {
            return Ok(());
        }
        if let Some(last) = votes.joining.filter(|_| !is(Mutant::CommitsUnjoined)) {
            self.join(id, &last.name);
        }
        for waiting in self.leave_queues(id) {
            self.respond(cx, waiting, Err(RequestRefused::CommitInProgress { id }));
        }
        let transaction = self.transactions.get_mut(&id).expect("it is active");
        transaction.phase = Phase::Preparing;
        transaction.reached.commit_requested = Some(cx.now);
        let is_within = transaction.is_within();
        self.note_send_rows(id, votes.send_rows);
        if is_within {
            self.check_for_prepare(cx, id);
        } else {
            self.request_votes(cx, id);
        }
        Ok(())
    }

    /// Returns whether a dependent has not finished.
    pub(super) fn roll_back_if_unfinished(&mut self, cx: &mut Context<'_>, id: GlobalId) -> bool {
        let unfinished = self.transactions[&id].dependents.first_unfinished();
        let Some(dependent) = unfinished.filter(|_| !is(Mutant::CommitsUnfinished)) else { return false };
        self.rollback_abandoning(cx, id, RollbackReason::Unfinished { dependent });
        true
    }

    pub(super) fn request_votes(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let refusal = |name: &ResourceName| {
            let reason = self.attachments.get(name)?.refusal()?.to_owned();
            Some(RollbackReason::Refused { participant: name.to_string(), reason })
        };
        let refused = self.transactions[&id].resources().find_map(refusal);
        if let Some(reason) = refused {
            return self.rollback(cx, id, reason);
        }
        let names: Vec<ResourceName> = self.transactions[&id].branches.keys().cloned().collect();
        for name in names {
            let call = self.call_for_vote(id, &name);
            let branches = &mut self.transactions.get_mut(&id).expect("it is being prepared").branches;
            branches.get_mut(&name).expect("it was listed above").phase =
                if call.is_some() { BranchPhase::Preparing } else { BranchPhase::Prepared };
            if let Some(call) = call {
                self.enqueue(cx, &name, call);
            }
        }
        self.decide_if_prepared(cx, id);
    }

    /// At a database, the client's word is enough, unless it may use a copy (P160), or its wait for a standby may have
    /// been cancelled (P124).
    fn call_for_vote(&self, id: GlobalId, name: &ResourceName) -> Option<ResourceCall> {
        if self.needs_lookup(id, name) {
            return Some(ResourceCall::LookUpBranch { id });
        }
        let attachment = &self.attachments[name];
        (!attachment.resource.kind.is_database() || attachment.has_standbys).then_some(ResourceCall::Prepare { id })
    }

    /// Handles a commit request for a finished transaction. The client may be retrying after a lost response.
    fn committed_before(
        &self,
        cx: &Context<'_>,
        caller: &Caller,
        id: GlobalId,
    ) -> Result<Result<Response, RequestRefused>, StoreError> {
        if let Some(transaction) = self.transactions.get(&id) {
            if self.is_prepared_within(id) && transaction.is_led_by(caller.connection) {
                return Ok(Ok(Response::Closing(self.within(id))));
            }
            return self.not_active(cx, id).map(Err);
        }
        Ok(match self.known(cx, id)? {
            Ok(KnownOutcome::RolledBack(reason)) => Err(RequestRefused::RolledBack { id, reason }),
            Ok(known) => Ok(Response::Outcome(known)),
            Err(refused) => Err(refused),
        })
    }

    /// Checks whether this connection may commit the active transaction `id`. A client that reconnected is refused like
    /// any other. The server will soon detect the lost connection and roll the transaction back, and the refusal saves
    /// the client from holding its database locks until then (P21).
    pub(super) fn may_commit(
        &self,
        id: GlobalId,
        connection: ConnectionId,
        votes: &Votes,
    ) -> Result<(), RequestRefused> {
        if !self.transactions[&id].is_led_by(connection) && !is(Mutant::CommitsForAnybody) {
            return Err(self.not_owner(id, connection));
        }
        self.may_commit_in_chain(id, votes.joining.is_some() || self.transactions[&id].last.is_some())?;
        self.votes_fit(id, votes)
    }

    /// Checks that the client has prepared its databases, and that the last resource may join now.
    fn votes_fit(&self, id: GlobalId, votes: &Votes) -> Result<(), RequestRefused> {
        let Votes { prepared, joining, send_rows } = votes;
        if let Some(last) = joining {
            self.may_join_last(id, last)?;
        }
        let last = joining.as_ref().map(|last| &last.name).or(self.transactions[&id].last.as_ref());
        let is_database = |name| self.transactions[&id].branches.get(name).is_some_and(|it| it.kind.is_database());
        if let Some((name, _)) = send_rows.iter().find(|(name, _)| Some(name) != last && !is_database(name)) {
            return Err(RequestRefused::NotEnlisted { id, name: name.clone() });
        }
        self.has_prepared(id, OWNER, prepared)
    }

    /// Checks that `prepared` lists all two-phase databases that this party has enlisted, and nothing else.
    pub(super) fn has_prepared(
        &self,
        id: GlobalId,
        party: u32,
        prepared: &[ResourceName],
    ) -> Result<(), RequestRefused> {
        let LiveTransaction { branches, dependents, .. } = &self.transactions[&id];
        let is_own = |name: &ResourceName| dependents.party_of(name) == party;
        if let Some(name) = prepared.iter().find(|name| !branches.contains_key(name) || !is_own(name)) {
            return Err(RequestRefused::NotEnlisted { id, name: (*name).clone() });
        }
        let missing = |(name, branch): &(&ResourceName, &super::transaction::LiveBranch)| {
            branch.kind.is_database() && !prepared.contains(name)
        };
        match branches.iter().filter(|(name, _)| is_own(name)).find(missing) {
            Some((name, _)) => Err(RequestRefused::NotPrepared { name: name.clone() }),
            None => Ok(()),
        }
    }

    /// Handles a service's vote, or a failed prepare call. A late vote only causes the branch to be rolled back.
    pub(super) fn voted(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        result: Result<ResourceResponse, CallFailed>,
    ) -> Result<(), StoreError> {
        // The branch keeps its messages until the rollback is released, which then undoes it (P128).
        if let Some(held) = self.transactions.get_mut(&id).filter(|found| found.phase.is_holding()) {
            let branch = held.branches.get_mut(name).expect("only branches of the transaction are prepared");
            branch.phase = if has_ended(&result) { BranchPhase::Refused } else { BranchPhase::Prepared };
            return Ok(());
        }
        let preparing = self.transactions.get_mut(&id).filter(|found| found.phase == Phase::Preparing);
        let Some(transaction) = preparing else {
            if has_ended(&result) {
                self.leave(cx, id, name);
            } else {
                self.enqueue(cx, name, ResourceCall::Undo { id });
            }
            return Ok(());
        };
        let branch = transaction.branches.get_mut(name).expect("only branches of the transaction are prepared");
        let participant = name.to_string();
        match result {
            Ok(ResourceResponse::Voted(PrepareVote::Commit)) => branch.phase = BranchPhase::Prepared,
            Ok(ResourceResponse::Voted(PrepareVote::Rollback) | ResourceResponse::Unable)
                if is(Mutant::TakesRefusalForVote) =>
            {
                branch.phase = BranchPhase::Prepared
            }
            Ok(ResourceResponse::Voted(PrepareVote::ReadOnly)) => {
                branch.phase = BranchPhase::ReadOnly;
                self.leave(cx, id, name);
            }
            Ok(vote) => {
                branch.phase = BranchPhase::Refused;
                let reason = RollbackReason::Refused { participant, reason: "it voted to roll back".to_owned() };
                if vote == ResourceResponse::Unable || is(Mutant::ForgivesVetoes) {
                    self.rollback(cx, id, reason);
                } else {
                    self.rollback_abandoning(cx, id, reason);
                }
                return Ok(());
            }
            Err(_) if is(Mutant::TakesSilenceForVote) => branch.phase = BranchPhase::Prepared,
            Err(failure) => {
                // The branch may be prepared, so it is rolled back as a prepared branch.
                branch.phase = BranchPhase::Prepared;
                // One message can make a participant's prepare fail every time, and must then let others pass (P132).
                let is_own_code = branch.kind == ResourceKind::Participant;
                let reason = RollbackReason::Refused { participant, reason: failure.to_string() };
                let blame = is_own_code.then(|| CountedBlame::Outage { error: reason.to_string() });
                self.rollback_blaming(cx, id, reason, blame);
                return Ok(());
            }
        }
        self.decide_if_prepared(cx, id);
        Ok(())
    }

    pub(super) fn decide_if_prepared(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        // Without a database it must be the head of its chain (C3), where a predecessor awaits its send rows.
        if self.predecessor(id).is_some() && self.transactions[&id].last.is_none() && !is(Mutant::CommitsOutOfTurn) {
            return;
        }
        let transaction = self.transactions.get_mut(&id).expect("it is being prepared");
        if !transaction.is_prepared() && !is(Mutant::DecidesBeforeVotes) {
            return;
        }
        if transaction.has_rows_in_branches() {
            return self.check_send_rows(cx, id);
        }
        let is_voter =
            |phase| phase == BranchPhase::Prepared || is(Mutant::DecidesBeforeVotes) && phase == BranchPhase::Preparing;
        let voted = transaction.branches.iter().filter(|(_, branch)| is_voter(branch.phase));
        let branches: Vec<Branch> = voted.map(|(name, _)| Branch { resource: name.clone() }).collect();
        self.timers.cancel(transaction.deadline, Timer::Deadline(id));
        let chain = transaction.link.chain.filter(|chain| *chain != id);
        let command = match transaction.last.clone() {
            Some(resource) => {
                transaction.phase = Phase::Delegating;
                if is(Mutant::GoesBeforeDelegated) {
                    let committers = std::mem::take(&mut transaction.committers);
                    self.respond_all(cx, committers, &Ok(Response::Go { verifies: false, probe: None, check: None }));
                }
                let send_rows = self.transactions[&id].rows_at_last();
                Command::Delegate { id, resource, branches, chain, send_rows }
            }
            None => {
                transaction.phase = Phase::Deciding;
                Command::Decide { id, branches }
            }
        };
        self.propose(cx.out, command, Pending::Record { id });
    }

    /// Handles the result of a transaction's first log record. If the record was refused, the transaction is rolled
    /// back without one.
    pub(super) fn record_applied(&mut self, cx: &mut Context<'_>, id: GlobalId, result: &Result<Done, Refused>) {
        match result {
            Ok(Done::Recorded) => self.delegated(cx, id),
            Ok(Done::Decided(outcome) | Done::Ended(outcome)) => {
                // Unlike a conclusion, a decision can be refused, so its successors have waited for this (C3).
                self.leave_chain(cx, id);
                self.decided(cx, id, *outcome);
            }
            Err(Refused::NoSpace { .. }) => self.rollback(cx, id, RollbackReason::NoSpace),
            Err(Refused::EpochEnded { .. }) => self.rollback(cx, id, RollbackReason::EpochEnded),
            Err(_) => self.rollback(cx, id, RollbackReason::Conflict),
        }
    }
}

/// Whether the result of a prepare call rules out that the branch is prepared.
fn has_ended(result: &Result<ResourceResponse, CallFailed>) -> bool {
    matches!(
        result,
        Ok(ResourceResponse::Voted(PrepareVote::ReadOnly | PrepareVote::Rollback) | ResourceResponse::Unable)
    )
}
