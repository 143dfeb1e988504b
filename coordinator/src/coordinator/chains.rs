//! Chains: transactions of one session that have received ahead, and commit in order (C1 to C8). Each is an ordinary
//! transaction with its own outcome. A chain only orders their commits, and limits who is blamed.

use std::collections::VecDeque;

use handfast_mutants::{Mutant, is};
use handfast_protocol::limits::{PREFETCH_BYTES_MAX, PREFETCH_MAX};
use handfast_protocol::{ConnectionId, GlobalId, Outcome, ResourceName, RollbackReason, Timestamp};
use handfast_store::{Store, StoreError};

use super::timer::Timer;
use super::transaction::{LiveTransaction, Phase};
use super::{Context, Coordinator};
use crate::limits::RECALL_AFTER;
use crate::state::State;
use crate::{KnownOutcome, RequestRefused};

/// A chain is named after its first transaction.
#[derive(Debug, Clone, Default)]
pub(super) struct Chain {
    /// The transactions that have neither rolled back nor are certain to commit, each with the size of its messages.
    /// Their ids ascend, and the first is the head.
    members: VecDeque<(GlobalId, usize)>,
    last: Option<ResourceName>,
    /// One of its transactions has rolled back, so it grows no more.
    is_broken: bool,
    /// When its timer is due.
    recall_at: Option<Timestamp>,
}

/// A transaction's place in a chain.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Link {
    pub chain: Option<GlobalId>,
    pub turn: Turn,
    /// Its database has committed, and its conclusion waits for those of its predecessors (C5).
    pub is_committed: bool,
}

/// Whether the client may have started a transaction's work. Only then is it blamed (C7).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Turn {
    #[default]
    Now,
    Later,
    /// A predecessor has rolled back.
    Never,
}

/// What a chain holds, and what may be added to it (C1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainRoom {
    /// Empty if a new chain begins.
    pub members: Vec<GlobalId>,
    pub transactions: usize,
    pub bytes: usize,
}

impl LiveTransaction {
    pub fn is_blameless(&self) -> bool {
        self.link.turn != Turn::Now && !is(Mutant::BlamesFollowers)
    }

    fn is_delegating_or_later(&self) -> bool {
        matches!(self.phase, Phase::Delegating | Phase::Delegated(_) | Phase::InDoubt(_)) || self.link.is_committed
    }
}

impl Coordinator {
    /// Checks that transactions of this connection may follow `id`.
    pub fn room_after(
        &self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        (id, connection): (GlobalId, ConnectionId),
    ) -> Result<Result<ChainRoom, RequestRefused>, StoreError> {
        let cx = Context { state, store, now, out: &mut Vec::new() };
        let new = ChainRoom { members: Vec::new(), transactions: PREFETCH_MAX, bytes: PREFETCH_BYTES_MAX };
        let Some(found) = self.transactions.get(&id) else {
            let has_committed = self.known(&cx, id)? == Ok(KnownOutcome::Committed);
            return Ok(if has_committed { Ok(new) } else { Err(self.not_active(&cx, id)?) });
        };
        let chain = found.link.chain.map(|chain| &self.chains[&chain]);
        let is_plain = found.branches.is_empty() && found.waiting.is_empty() && found.dependents.is_empty();
        let why = match found.phase {
            _ if !found.is_led_by(connection) => "it is another session's, or in doubt",
            Phase::Holding(_)
            | Phase::Concluding { outcome: Outcome::RolledBack }
            | Phase::Ending { outcome: Outcome::RolledBack } => "it has rolled back",
            Phase::Concluding { .. } | Phase::Ending { .. } if chain.is_none() => return Ok(Ok(new)),
            _ if !is_plain || found.is_within() => "it has a two-phase resource, a service, a token or within",
            _ => match chain {
                None => return Ok(Ok(ChainRoom { members: vec![id], ..new })),
                Some(chain) if chain.is_broken && !is(Mutant::GrowsAfterRollback) => "its chain has had a rollback",
                Some(chain) if chain.members.back().is_some_and(|(end, _)| *end != id) => "another one follows it",
                Some(Chain { members, .. }) => {
                    return Ok(Ok(ChainRoom {
                        members: members.iter().map(|(id, _)| *id).collect(),
                        transactions: new.transactions.saturating_sub(members.len() - 1),
                        bytes: new.bytes.saturating_sub(members.iter().skip(1).map(|(_, bytes)| bytes).sum()),
                    }));
                }
            },
        };
        Ok(Err(RequestRefused::CannotFollow { id, why }))
    }

    /// Adds a new transaction to the chain that ends with `after`.
    pub fn follow(&mut self, now: Timestamp, after: GlobalId, id: GlobalId, bytes: usize) {
        let end = self.transactions.get_mut(&after).expect("the chain has room after it");
        let name = *end.link.chain.get_or_insert(after);
        let begun = || Chain { members: [(after, 0)].into(), last: end.last.clone(), ..Chain::default() };
        self.chains.entry(name).or_insert_with(begun).members.push_back((id, bytes));
        self.transactions.get_mut(&id).expect("it has just begun").link =
            Link { chain: Some(name), turn: Turn::Later, is_committed: false };
        self.recall_later(name, now.after(RECALL_AFTER));
    }

    /// Rebuilds the chains of earlier leaderships. The first transaction of a chain does not record it.
    pub(super) fn resume_chains(&mut self, state: &State) {
        for record in state.transactions().filter(|record| record.is_undecided() && !is(Mutant::ForgetsChains)) {
            let Some(name) = record.chain else { continue };
            let first = state.transaction(name).filter(|first| first.is_undecided());
            for id in first.map(|first| first.id).into_iter().chain([record.id]) {
                let link = &mut self.transactions.get_mut(&id).expect("it was resumed").link;
                if link.chain.replace(name).is_none() {
                    self.chains.entry(name).or_default().members.push_back((id, 0));
                }
            }
        }
    }

    fn chain_of(&self, id: GlobalId) -> Option<&Chain> {
        self.chains.get(&self.transactions.get(&id)?.link.chain?)
    }

    /// Whether another transaction shares its chain.
    pub(super) fn is_chained(&self, id: GlobalId) -> bool {
        self.chain_of(id).is_some_and(|chain| chain.members.len() > 1)
    }

    pub(super) fn predecessor(&self, id: GlobalId) -> Option<GlobalId> {
        let members = &self.chain_of(id)?.members;
        Some(members[members.partition_point(|(member, _)| *member < id).checked_sub(1)?].0)
    }

    fn successors(&self, id: GlobalId) -> impl Iterator<Item = GlobalId> {
        let members = self.chain_of(id).into_iter().flat_map(|chain| &chain.members);
        members.map(|(member, _)| *member).skip_while(move |member| *member <= id)
    }

    /// Whether its client goes on with a transaction that it has received already (C9).
    pub fn has_successor(&self, id: GlobalId) -> bool {
        self.successors(id).next().is_some()
    }

    /// A chain has no resource but one last resource, so the marker rows alone decide it.
    pub(super) fn may_join_chain(&self, id: GlobalId, name: &ResourceName) -> Result<(), RequestRefused> {
        let Some(chain) = self.chain_of(id).filter(|chain| chain.members.len() > 1) else { return Ok(()) };
        let fits = self.attachments[name].resource.kind.is_last_resource()
            && chain.last.as_ref().is_none_or(|last| last == name);
        if fits { Ok(()) } else { Err(RequestRefused::NotInChain { id }) }
    }

    pub(super) fn note_last_of_chain(&mut self, id: GlobalId, name: &ResourceName) {
        if let Some(chain) = self.transactions[&id].link.chain.and_then(|chain| self.chains.get_mut(&chain)) {
            chain.last = Some(name.clone());
        }
    }

    /// Checks that a commit request follows the order of the chain (C3). `delegates`: a database is to decide.
    pub(super) fn may_commit_in_chain(&self, id: GlobalId, delegates: bool) -> Result<(), RequestRefused> {
        let has_turn = self.transactions[&id].link.turn == Turn::Now;
        let is_in_order =
            |after: &GlobalId| if delegates { self.transactions[after].is_delegating_or_later() } else { has_turn };
        match self.predecessor(id).filter(|after| !is_in_order(after) && !is(Mutant::CommitsOutOfTurn)) {
            Some(after) => Err(RequestRefused::OutOfTurn { id, after }),
            None => Ok(()),
        }
    }

    /// Follows a commit at the database. The client then starts the successor, although the conclusion may wait for
    /// send rows (P251).
    pub(super) fn pass_turn(&mut self, id: GlobalId) {
        let Some(next) = self.successors(id).next().filter(|_| self.transactions[&id].link.turn == Turn::Now) else {
            return;
        };
        let link = &mut self.transactions.get_mut(&next).expect("members are live").link;
        if link.turn == Turn::Later {
            link.turn = Turn::Now;
        }
    }

    /// Returns whether the conclusion of a commit has to wait (C5). The end of its predecessors then proposes it.
    pub(super) fn awaits_predecessor(&mut self, id: GlobalId) -> bool {
        let waits = self.predecessor(id).is_some() && !is(Mutant::ConcludesChainUnordered);
        self.transactions.get_mut(&id).expect("the caller found it").link.is_committed = waits;
        waits
    }

    /// Handles a rollback, after which the client starts none of the successors. The delegated ones are left to their
    /// client or to the recall, because only their own marker rows decide them (C6).
    pub(super) fn break_chain(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let Some(name) = self.transactions[&id].link.chain else { return };
        self.chains.get_mut(&name).expect("a chain outlasts its members").is_broken = true;
        let is_new = |next: &GlobalId| self.transactions[next].link.turn != Turn::Never;
        let successors: Vec<GlobalId> = self.successors(id).take_while(is_new).collect();
        for next in successors.into_iter().rev() {
            let transaction = self.transactions.get_mut(&next).expect("members are live");
            transaction.link.turn = Turn::Never;
            match transaction.phase {
                Phase::Active | Phase::Preparing => {
                    self.return_unstarted(cx, next, "an earlier transaction of its chain has rolled back")
                }
                Phase::Delegated(_) | Phase::InDoubt(_) if is(Mutant::InfersRollback) => {
                    self.conclude(cx, next, Outcome::RolledBack);
                }
                _ => {}
            }
        }
    }

    /// Takes out a transaction that has rolled back, or whose commit nothing can stop or overtake any more.
    pub(super) fn leave_chain(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let link = &mut self.transactions.get_mut(&id).expect("the caller found it").link;
        let Some(name) = link.chain.take() else { return };
        let chain = self.chains.get_mut(&name).expect("a chain outlasts its members");
        let place = chain.members.partition_point(|(member, _)| *member < id);
        chain.members.remove(place);
        let Some(&(head, _)) = chain.members.front() else {
            chain.recall_at.into_iter().for_each(|at| self.timers.cancel(at, Timer::Recall(name)));
            self.chains.remove(&name);
            return;
        };
        let link = &mut self.transactions.get_mut(&head).expect("members are live").link;
        if link.turn == Turn::Later {
            link.turn = Turn::Now;
        }
        if link.is_committed && !(link.turn == Turn::Never && is(Mutant::WaitsForCommits)) {
            self.conclude(cx, head, Outcome::Committed);
        } else if place == 0 && self.transactions[&head].phase == Phase::Preparing {
            self.decide_if_prepared(cx, head);
        }
    }

    fn recall_later(&mut self, name: GlobalId, at: Timestamp) {
        if let Some(chain) = self.chains.get_mut(&name).filter(|chain| chain.recall_at.is_none()) {
            chain.recall_at = Some(at);
            self.timers.set(at, Timer::Recall(name));
        }
    }

    /// Takes back the transactions behind the head, once the first of them has waited too long (C8).
    pub(super) fn recall(&mut self, cx: &mut Context<'_>, name: GlobalId) {
        let Some(chain) = self.chains.get_mut(&name).filter(|_| !is(Mutant::NeverRecalls)) else { return };
        chain.recall_at = None;
        let is_waiting = |id: &GlobalId| {
            let LiveTransaction { link, phase, .. } = &self.transactions[id];
            link.turn != Turn::Now && matches!(phase, Phase::Active | Phase::Delegating | Phase::Delegated(_))
        };
        let waiting: Vec<GlobalId> = chain.members.iter().map(|(id, _)| *id).filter(is_waiting).collect();
        let Some(due) = waiting.first().map(|first| self.transactions[first].began_at.after(RECALL_AFTER)) else {
            return;
        };
        if due > cx.now {
            return self.recall_later(name, due);
        }
        chain.is_broken = true;
        for id in waiting.into_iter().rev() {
            let transaction = self.transactions.get_mut(&id).expect("a rollback ends no predecessor");
            transaction.link.turn = Turn::Never;
            match transaction.phase {
                Phase::Active => self.return_unstarted(cx, id, "it has waited too long behind the head of its chain"),
                Phase::Delegated(_) => self.doubt(cx, id),
                _ => self.recall_later(name, cx.now.after(RECALL_AFTER)),
            }
        }
    }

    fn return_unstarted(&mut self, cx: &mut Context<'_>, id: GlobalId, why: &str) {
        self.rollback(cx, id, RollbackReason::Coordinator { reason: why.to_owned() });
    }
}
