//! Commits the branches of another Handfast coordinator, many at once and in the order of its decisions (P19). A branch
//! whose databases have yet to commit is held, until that coordinator or an operator releases it (P200, P201).

use handfast_mutants::{Mutant, is};
use handfast_protocol::{BranchCommit, Caller, CommitResult, RequestId, Timestamp, Xid};

use super::applied::ANY_DEAD_LETTER;
use super::context::{Reply, StepContext};
use super::in_flight::Continuation;
use super::window::WindowEntry;
use super::xa::refuse_forced;
use super::{Manager, RequestRefused, Response};
use crate::limits::ORDER_LEVEL;
use crate::state::State;
use crate::{Command, Done, MessageKey, Refused};

/// The commit or the release of one branch.
#[derive(Debug, Clone)]
pub(super) struct OrderedCommit {
    xid: Xid,
    hold: bool,
    /// The messages that the branch has received, if it is still prepared.
    receives: Vec<MessageKey>,
    /// Set for the last command of a request.
    reply: Option<(RequestId, Answer)>,
}

#[derive(Debug, Clone)]
enum Answer {
    Done,
    /// The branches that have a result.
    Results(Vec<Xid>),
}

impl OrderedCommit {
    fn new(state: &State, xid: &Xid, hold: bool) -> OrderedCommit {
        let receives = state.branch(xid).map_or_else(Vec::new, |branch| branch.receives.clone());
        OrderedCommit { xid: xid.clone(), hold, receives, reply: None }
    }

    pub fn request(&self) -> Option<RequestId> {
        self.reply.as_ref().map(|(request, _)| *request)
    }
}

impl Answer {
    fn response(&self, state: &State) -> Response {
        let result = |xid| match (state.is_prepared(xid), state.awaits_release(xid)) {
            (true, _) => CommitResult::Deferred,
            (false, true) => CommitResult::Held,
            (false, false) => CommitResult::Done,
        };
        match self {
            Answer::Done => Response::Done,
            Answer::Results(xids) => Response::Committed(xids.iter().map(result).collect()),
        }
    }
}

impl Manager {
    /// Proposes the commands in one step, so that they share an entry, and a crash keeps only the first ones. Stops
    /// before a branch that is refused, which the coordinator then sends as the first.
    pub(super) fn commit_many(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        commits: Vec<BranchCommit>,
    ) -> Reply {
        let (mut answered, mut steps) = (Vec::new(), Vec::new());
        for BranchCommit { xid, hold } in commits {
            let hold = hold && !is(Mutant::IgnoresHold);
            match self.check_commit(cx, &xid) {
                Ok(()) => answered.push(xid.clone()),
                Err(refused) if answered.is_empty() => return Err(refused.into()),
                Err(_) => break,
            }
            let is_prepared = cx.state.is_prepared(&xid);
            // A member of an earlier version may still become the leader, and would never release the branch.
            if is_prepared && hold && cx.state.level() < ORDER_LEVEL {
                break;
            }
            if is_prepared || !hold && cx.state.awaits_release(&xid) {
                steps.push(OrderedCommit::new(cx.state, &xid, hold));
            }
        }
        if is(Mutant::CommitsBackwards) {
            steps.reverse();
        }
        let answer = Answer::Results(answered);
        let Some(last) = steps.last_mut() else { return Ok(Some(answer.response(cx.state))) };
        last.reply = Some((caller.request, answer));
        steps.into_iter().try_fold(None, |_, step| self.propose_ordered(cx, step))
    }

    /// Succeeds if the branch is prepared or has committed. The caller has ruled out that it is lost (P116).
    fn check_commit(&mut self, cx: &StepContext<'_>, xid: &Xid) -> Result<(), RequestRefused> {
        refuse_forced(cx, xid)?;
        if cx.state.is_prepared(xid) || cx.state.awaits_release(xid) {
            return Ok(());
        }
        match self.branches.undecided(xid) {
            Ok(_) => Err(RequestRefused::NotPrepared { xid: xid.clone() }),
            Err(RequestRefused::TransactionNotActive { .. }) => Ok(()),
            Err(refused) => Err(refused),
        }
    }

    pub(super) fn release_branch(&mut self, cx: &mut StepContext<'_>, caller: &Caller, xid: &Xid) -> Reply {
        let reply = Some((caller.request, Answer::Done));
        self.propose_ordered(cx, OrderedCommit { reply, ..OrderedCommit::new(cx.state, xid, false) })
    }

    fn propose_ordered(&mut self, cx: &mut StepContext<'_>, step: OrderedCommit) -> Reply {
        let xid = step.xid.clone();
        let command = match cx.state.is_prepared(&xid) {
            true => Command::CommitPrepared { xid: xid.clone(), hold: step.hold },
            false => Command::Release { xid: xid.clone() },
        };
        self.propose_for(cx, &xid, command, Continuation::OrderedCommit(Box::new(step)))
    }

    pub(super) fn ordered_commit_applied(
        &mut self,
        cx: &mut StepContext<'_>,
        OrderedCommit { xid, hold, receives, reply }: OrderedCommit,
        result: Result<Done, Refused>,
    ) {
        match result {
            Ok(Done::Committed(_)) if hold => {
                self.prepared_committed(cx, &xid, &receives, Vec::new());
                if cx.state.awaits_release(&xid) {
                    self.held_since.insert(xid, cx.now);
                }
            }
            Ok(Done::Committed(sent)) => self.prepared_committed(cx, &xid, &receives, sent),
            Ok(Done::Released(sent)) => {
                self.held_since.remove(&xid);
                self.schedule_expiry_check(cx.now, &sent);
                // A purge may have waited for one of the messages, which then frees capacity or is a dead letter.
                self.dirty_queues.extend(self.capacity.wait_lists());
                self.arrived_by(cx.state, ANY_DEAD_LETTER);
                sent.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Unread));
            }
            Ok(other) => unreachable!("a commit or release answers Committed or Released, not {other:?}"),
            // The request has named the branch twice.
            Err(_) => {}
        }
        if let Some((request, answer)) = reply {
            cx.respond(request, Ok(answer.response(cx.state)));
        }
    }

    /// When the branch was committed with a hold, or else when this leader found it so.
    pub fn held_since(&self, xid: &Xid) -> Option<Timestamp> {
        self.held_since.get(xid).copied()
    }
}
