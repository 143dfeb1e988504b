//! What the leader of a cluster holds back until it knows that it had not been deposed: responses (P73) and reports of
//! heuristic outcomes (P80). A single server holds nothing.
//!
//! The proof is a read barrier, or an applied entry that was proposed after the request arrived, as the request's own
//! entry is. No later epoch can have begun before such an entry.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use handfast_coordinator::{self as coordinator, Note};
use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, ConnectionId, RequestId};
use handfast_queue::leader::{self, RequestRefused};

use crate::event::Action;
use crate::policy::{Effect, effect};
use crate::request::{Refusal, Request, Response};

/// The held actions of the current epoch. Each request keeps its place in its session's window until its response is
/// released, which bounds the memory.
#[derive(Debug, Clone, Default)]
pub(crate) struct Held {
    /// The requests that the leader has not answered yet.
    open: BTreeMap<RequestId, Open>,
    /// The number of the epoch's last applied entry.
    applied: u64,
    /// The barrier in flight, with the responses that were computed before it began.
    barrier: Option<(u64, Group)>,
    /// The responses that wait for the next barrier.
    next: Group,
    /// Each report with the number of the entry that records it.
    reports: VecDeque<(u64, Action)>,
    /// The epoch has ended during the current step.
    has_ended: bool,
}

#[derive(Debug, Clone, Copy)]
struct Open {
    connection: ConnectionId,
    effect: Effect,
    /// The number of the first entry that is proposed after the request arrived.
    entry: u64,
}

/// The responses that one barrier releases, in order.
#[derive(Debug, Clone, Default)]
struct Group {
    responses: Vec<HeldResponse>,
    connections: BTreeSet<ConnectionId>,
}

#[derive(Debug, Clone)]
struct HeldResponse {
    request: RequestId,
    response: Result<Response, Refusal>,
    /// What replaces the response if the epoch ends first. `None` if the response needs no barrier, and waits only so
    /// that it does not overtake an earlier one on its connection.
    fallback: Option<Fallback>,
}

#[derive(Debug, Clone, Copy)]
enum Fallback {
    NotLeader,
    Unknown,
}

impl Held {
    /// Registers a request before the leader handles it. `in_flight` counts the entries that are proposed and not
    /// applied.
    pub fn expect(&mut self, caller: Caller, request: &Request, in_flight: usize) {
        if is(Mutant::OutcomeUnasked) && matches!(request, Request::Coordinator(coordinator::Request::Outcome { .. })) {
            return;
        }
        let entry = self.applied + in_flight as u64 + 1;
        self.open.insert(caller.request, Open { connection: caller.connection, effect: effect(request), entry });
    }

    pub fn entry_applied(&mut self, number: u64) {
        self.applied = number;
    }

    /// Makes [`Held::finish_step`] release everything.
    pub fn epoch_ended(&mut self) {
        self.has_ended = true;
    }

    /// Takes from `out[first..]`, the actions of one step, those that must wait. `pending` counts the entries that have
    /// commands and are not applied.
    pub fn finish_step(&mut self, pending: usize, first: usize, out: &mut Vec<Action>) {
        for action in out.split_off(first) {
            match action {
                Action::Response { request, response } => self.respond(request, response, out),
                Action::Note { note: Note::Damage { .. } | Note::Forced { .. }, .. }
                    if !is(Mutant::ReportsUnapplied) =>
                {
                    self.reports.push_back((self.applied + pending.max(1) as u64, action));
                }
                action => out.push(action),
            }
        }
        while let Some((_, report)) = self.reports.pop_front_if(|(entry, _)| *entry <= self.applied) {
            out.push(report);
        }
        if self.has_ended {
            let Held { barrier, next, .. } = mem::take(self);
            let groups = barrier.map(|(_, group)| group).into_iter().chain([next]);
            out.extend(groups.flat_map(|group| group.responses).map(HeldResponse::unconfirmed));
        }
    }

    fn respond(&mut self, request: RequestId, response: Result<Response, Refusal>, out: &mut Vec<Action>) {
        let Some(open) = self.open.remove(&request) else { return out.push(Action::Response { request, response }) };
        let fallback = open.fallback(&response, self.applied);
        let group = match &mut self.barrier {
            _ if fallback.is_some() || self.next.connections.contains(&open.connection) => &mut self.next,
            Some((_, group)) if group.connections.contains(&open.connection) => group,
            _ => return out.push(Action::Response { request, response }),
        };
        group.connections.insert(open.connection);
        group.responses.push(HeldResponse { request, response, fallback });
    }

    /// Begins a barrier, numbered by `number`, if responses wait and none is in flight.
    pub fn flush(&mut self, number: impl FnOnce() -> u64, out: &mut Vec<Action>) {
        if self.barrier.is_none() && !self.next.responses.is_empty() {
            let barrier = number();
            self.barrier = Some((barrier, mem::take(&mut self.next)));
            out.push(Action::Barrier { barrier });
        }
    }

    /// Releases the responses that waited for this barrier, if any did.
    pub fn barrier_passed(&mut self, barrier: u64, out: &mut Vec<Action>) {
        if let Some((_, group)) = self.barrier.take_if(|(awaited, _)| *awaited == barrier) {
            let released = |HeldResponse { request, response, .. }| Action::Response { request, response };
            out.extend(group.responses.into_iter().map(released));
        }
    }

    /// The number of held responses.
    pub fn responses(&self) -> usize {
        self.barrier.as_ref().map_or(0, |(_, group)| group.responses.len()) + self.next.responses.len()
    }
}

impl Open {
    /// Returns `None` if the response needs no barrier, given the number of the last applied entry.
    fn fallback(self, response: &Result<Response, Refusal>, applied: u64) -> Option<Fallback> {
        match (response, self.effect) {
            // This response speaks of the whole wait, which may have outlasted the leadership.
            (Ok(Response::Queue(leader::Response::NoMessage(_))), _) => Some(Fallback::NotLeader),
            _ if applied >= self.entry => None,
            (Err(refusal), _) if claims_nothing(refusal) => None,
            (Err(Refusal::Queue(RequestRefused::TransactionNotActive { .. })), _) if is(Mutant::AbsenceUnasked) => None,
            (Ok(Response::Queue(leader::Response::Committed(_))), _) if is(Mutant::AbsenceUnasked) => None,
            (Ok(_), Effect::InTransaction | Effect::Express) => None,
            (Ok(_), Effect::Durable | Effect::Commit) => Some(Fallback::Unknown),
            (Ok(_), Effect::None) | (Err(_), _) => Some(Fallback::NotLeader),
        }
    }
}

/// Whether the refusal is one of those with which an epoch ends.
fn claims_nothing(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Coordinator(refused) => **refused == coordinator::RequestRefused::Unknown,
        refusal => matches!(refusal, Refusal::NotLeader | Refusal::Unknown | Refusal::Queue(RequestRefused::Unknown)),
    }
}

impl HeldResponse {
    /// The response at the end of the epoch (P74).
    fn unconfirmed(self) -> Action {
        let response = match self.fallback {
            None => self.response,
            Some(Fallback::NotLeader) => Err(Refusal::NotLeader),
            Some(Fallback::Unknown) => Err(Refusal::Unknown),
        };
        Action::Response { request: self.request, response }
    }
}
