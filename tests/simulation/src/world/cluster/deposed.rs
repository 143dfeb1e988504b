//! A leader that is cut off while the others elect a successor. Until it learns of that, it keeps some of its sessions,
//! gets new requests, and calls resources. There is at most one at a time.

use std::time::Duration;

use handfast_checker::history::Fact;
use handfast_coordinator as coordinator;
use handfast_queue::leader::{self, RequestRefused};
use handfast_state_machine::{Refusal, Request, Response};

use super::ClusterStep;
use crate::plan::{Messages, Recovery};
use crate::probes::Probe;
use crate::server::{Caller, ServerId, Waiter};
use crate::world::event::SimEvent;
use crate::world::{RunError, World};

/// One in this many new sessions and calls goes to the deposed leader.
const MISLED_ONE_IN: u64 = 3;

impl World {
    /// Cuts the leader off for this long, with its process paused or running, and elects another. Returns false if
    /// that is impossible now.
    pub(super) fn depose_leader(&mut self, id: ServerId, unnoticed: Duration, pauses: bool) -> bool {
        let is_busy = self.servers.contains_key(&ServerId::Deposed) || self.stalled.contains(&id);
        let cluster = self.cluster(id);
        let Some(member) = cluster.log.leader().filter(|_| !is_busy && cluster.log.is_whole()) else { return false };
        if cluster.refusal == super::Refusal::Happened {
            return false;
        }
        cluster.log.cut_off(member, cluster.generator.coin());
        cluster.deposed = Some(member);
        let leader = self.servers.remove(&id).expect("the leader stands under its cluster's id");
        self.servers.insert(ServerId::Deposed, leader);
        self.note(|| format!("      member {member} of {id:?} is cut off for {unnoticed:?}; it is paused: {pauses}"));
        self.probes[Probe::UnnoticedElections] += 1;
        let sessions: Vec<_> =
            self.sessions.iter().filter(|(_, session)| session.at == id).map(|(id, _)| *id).collect();
        for session in sessions {
            self.sessions.entry(session).and_modify(|session| session.at = ServerId::Deposed);
            if self.cluster(id).generator.coin() {
                self.break_session(session, Messages::Arrive, Recovery::AtOnce);
            }
        }
        let mut until = self.now.after(unnoticed);
        if pauses {
            self.stalled.insert(ServerId::Deposed);
            self.push_at(until, SimEvent::ResumeServer { server: ServerId::Deposed });
            until = until.after(Duration::from_secs(1));
        }
        self.reconnect_at(id, member, until);
        self.elect(id).expect("nothing fails in an election");
        true
    }

    pub(super) fn reconnect_at(&mut self, id: ServerId, member: usize, at: handfast_protocol::Timestamp) {
        self.last_fault_at = self.last_fault_at.max(at);
        self.push_at(at, SimEvent::Cluster { server: id, step: ClusterStep::Reconnect(member) });
    }

    pub(super) fn reconnect(&mut self, id: ServerId, member: usize) -> Result<(), RunError> {
        if self.clusters[&id].deposed == Some(member) {
            self.stalled.remove(&ServerId::Deposed);
            self.end_epoch(ServerId::Deposed)?;
            self.pending.retain(|event| !event.is_inside(ServerId::Deposed));
            self.sessions.values_mut().for_each(|session| session.at = session.server);
            let follower = self.servers.remove(&ServerId::Deposed).expect("it stood there until now");
            let cluster = self.cluster(id);
            cluster.deposed = None;
            cluster.followers.insert(member, follower);
        }
        self.cluster(id).log.reconnect(member);
        Ok(())
    }

    /// The id of the server or cluster to which the server under this id belongs.
    pub(in crate::world) fn role_of(&self, place: ServerId) -> ServerId {
        let of_deposed = self.clusters.iter().find(|(_, cluster)| cluster.deposed.is_some());
        of_deposed.filter(|_| place == ServerId::Deposed).map_or(place, |(id, _)| *id)
    }

    /// The id under which the server that made a call stands now.
    pub(in crate::world) fn place_of(&self, caller: Caller) -> ServerId {
        let deposed = self.servers.get(&ServerId::Deposed);
        if deposed.is_some_and(|server| server.generation == caller.generation) {
            ServerId::Deposed
        } else {
            caller.server
        }
    }

    /// Chooses where a new session or a call to this server arrives.
    pub(in crate::world) fn route(&mut self, id: ServerId) -> ServerId {
        let cluster = self.clusters.get_mut(&id).filter(|cluster| cluster.deposed.is_some());
        let is_misled = cluster.is_some_and(|cluster| cluster.generator.below(MISLED_ONE_IN) == 0);
        if is_misled && !self.stalled.contains(&ServerId::Deposed) { ServerId::Deposed } else { id }
    }

    /// The epoch of the server under this id, if it is deposed and still serves.
    fn deposed_epoch(&self, place: ServerId) -> Option<u64> {
        let server = self.servers.get(&place).filter(|_| place == ServerId::Deposed)?;
        Some(server.process.as_ref()?.node().identity()?.epoch)
    }

    /// Records a request if it reaches a deposed leader (A25). Returns the waiter for its response.
    pub(in crate::world) fn record_question(&mut self, place: ServerId, request: &Request, waiter: Waiter) -> Waiter {
        let Some(epoch) = self.deposed_epoch(place) else { return waiter };
        let question = self.number();
        self.record_fact(self.role_of(place).name(), Fact::Asked { question, epoch });
        Waiter::OfDeposed { question, is_work: is_work(request), waiter: Box::new(waiter) }
    }

    pub(in crate::world) fn record_answer(
        &mut self,
        question: u64,
        is_work: bool,
        response: &Result<Response, Refusal>,
    ) {
        let claim = match response {
            Ok(response) if is_work && !matches!(response, Response::Queue(leader::Response::NoMessage(_))) => return,
            Ok(response) => Some(format!("{response:?}")),
            Err(Refusal::NotLeader | Refusal::Unknown | Refusal::Queue(RequestRefused::Unknown)) => None,
            Err(Refusal::Coordinator(refused)) if **refused == coordinator::RequestRefused::Unknown => None,
            Err(refusal) => Some(refusal.to_string()),
        };
        self.probes[Probe::HeldByDeposed] += u64::from(*response == Err(Refusal::NotLeader));
        self.record_fact(self.role_of(ServerId::Deposed).name(), Fact::Answered { question, claim });
    }

    /// Notes whether the messages in this response come from a leader whose successor has begun its epoch.
    pub(in crate::world) fn mark_stale_receive(
        &mut self,
        place: ServerId,
        waiter: &Waiter,
        response: &Result<Response, Refusal>,
    ) {
        let has_messages = matches!(
            response,
            Ok(Response::Begun { .. }
                | Response::BegunMany { .. }
                | Response::Queue(leader::Response::Received(_) | leader::Response::ReceivedMany(_)))
        );
        match waiter {
            Waiter::OfDeposed { waiter, .. } => self.mark_stale_receive(place, waiter, response),
            Waiter::Session { session, frame } if has_messages && !self.clusters.is_empty() => {
                let epoch = self.servers[&place].process.as_ref().map_or(0, |process| process.node().state().epoch());
                let is_stale = epoch < self.watchers[&self.role_of(place)].epoch();
                let slot = self.slots.iter_mut().find(|slot| slot.awaited == Some((*session, *frame)));
                slot.into_iter().for_each(|slot| slot.is_receive_stale = is_stale);
            }
            _ => {}
        }
    }
}

/// Whether this request of a simulated client is work in a transaction, which a deposed leader may carry out (P73).
fn is_work(request: &Request) -> bool {
    match request {
        Request::BeginReceive { .. } | Request::BeginReceiveMany { .. } => true,
        Request::Coordinator(request) => matches!(
            request,
            coordinator::Request::Begin { .. }
                | coordinator::Request::Enlist { .. }
                | coordinator::Request::EnlistEarly { .. }
        ),
        Request::Queue(request) => matches!(
            request,
            leader::Request::Start { .. }
                | leader::Request::End { .. }
                | leader::Request::Send { xid: Some(_), .. }
                | leader::Request::Receive { xid: Some(_), .. }
                | leader::Request::ReceiveMany { .. }
                | leader::Request::MoveReceived { .. }
                | leader::Request::ReadBody { .. }
        ),
        _ => false,
    }
}
