//! A queue manager with an in-memory log and store, for the smaller simulations. It is a single server, or the leader
//! of a cluster.

mod followers;

use std::collections::VecDeque;

use bytes::Bytes;
use handfast_access::GroupsClaim;
use handfast_protocol::{
    Caller, ConnectionId, DeadLetter, DeadLetterReason, Incarnation, QueueName, RequestId, Timestamp, UserId,
};
use handfast_queue::StoredMessage;
use handfast_queue::leader;
use handfast_state_machine::{Action, Entry, Event, LinkAction, Node, Refusal, Request, Response, Sizes};
use handfast_store::{MemStore, Store};
use std::ops::ControlFlow;
use uuid::Uuid;

use followers::Followers;

#[derive(Clone)]
pub struct Member {
    pub node: Node<MemStore>,
    /// Committed entries.
    log: Vec<Bytes>,
    proposed: VecDeque<Bytes>,
    /// The rest of a cluster. Its log takes the place of `log`.
    followers: Option<Box<Followers>>,
    pub responses: Vec<(RequestId, Result<Response, Refusal>)>,
    /// For its remote.
    pub orders: Vec<(u64, LinkAction)>,
    /// For the other machines of its directory.
    pub for_machines: Vec<Action>,
    /// The calls to resources, and the barriers of a single server.
    pub for_resources: Vec<Action>,
    pub incarnation: Incarnation,
    /// For the next leaderships, instead of the defaults.
    pub sizes: Option<Sizes>,
    pub id: u128,
    leaderships: u128,
    next_request: u64,
}

impl Member {
    pub fn new(id: u128, now: Timestamp) -> Member {
        let mut member = Member::over(id, Node::open(MemStore::default()).expect("an empty store opens"));
        member.lead(now);
        member
    }

    fn over(id: u128, node: Node<MemStore>) -> Member {
        let (log, proposed, responses, orders) = (Vec::new(), VecDeque::new(), Vec::new(), Vec::new());
        Member {
            node,
            log,
            proposed,
            followers: None,
            responses,
            orders,
            for_machines: Vec::new(),
            for_resources: Vec::new(),
            incarnation: Incarnation(1),
            sizes: None,
            id,
            leaderships: id << 32,
            next_request: 1,
        }
    }

    pub fn lead(&mut self, now: Timestamp) {
        if let Some(sizes) = self.sizes {
            self.node = self.node.clone().with_sizes(sizes);
        }
        self.leaderships += 1;
        let (leadership, manager_id) = (Uuid::from_u128(self.leaderships), Uuid::from_u128(self.id));
        self.step(
            now,
            Event::Lead {
                leadership,
                manager_id,
                incarnation: self.incarnation,
                level: handfast_state_machine::limits::FEATURE_LEVEL,
            },
        );
        while self.commit(now) {}
    }

    pub fn step(&mut self, now: Timestamp, event: Event) {
        let mut out = Vec::new();
        self.node.step(now, event, &mut out).expect("a store in memory does not fail");
        self.node.flush(now, &mut out);
        self.node.check_coordinator().expect("the leader's invariants hold");
        for action in out {
            match action {
                Action::Propose(entry) => self.proposed.push_back(entry),
                Action::Response { request, response } => self.responses.push((request, response)),
                Action::Remote { link, order, .. } => self.orders.push((link, order)),
                Action::Call { .. } => self.for_resources.push(action),
                Action::Barrier { .. } if self.followers.is_none() => self.for_resources.push(action),
                Action::Barrier { barrier } => {
                    self.followers.iter_mut().for_each(|others| others.barriers.push(barrier))
                }
                Action::Machine(_) | Action::Envelope(_) => self.for_machines.push(action),
                Action::Note { .. } | Action::Audited(_) => {}
            }
        }
    }

    /// Commits the next entry, or takes a cluster's next step; `false` if there is none.
    pub fn commit(&mut self, now: Timestamp) -> bool {
        if self.followers.is_some() {
            return self.replicate(now);
        }
        let Some(entry) = self.proposed.pop_front() else { return false };
        self.log.push(entry);
        let entries = vec![self.entry(self.log.len() - 1)];
        self.step(now, Event::Committed { entries });
        true
    }

    fn entry(&self, at: usize) -> Entry {
        let index = at as u64 + 1;
        Entry { index, position: Bytes::from(index.to_be_bytes().to_vec()), payload: Some(self.log[at].clone()) }
    }

    /// The process crashes and starts again. Of the proposed entries, the first `more` reach the log. The store keeps
    /// `kept` of its last writes.
    pub fn crash(&mut self, now: Timestamp, more: usize, kept: usize) {
        if self.followers.is_some() {
            return self.crash_leader(now, more, kept);
        }
        let more = more.min(self.proposed.len());
        self.log.extend(self.proposed.drain(..more));
        self.proposed.clear();
        (self.responses, self.orders, self.for_machines, self.for_resources) = Default::default();
        let store = self.node.store();
        let store = store.crashed(kept.min(store.unflushed()));
        self.node = Node::open(store).expect("what was written opens");
        let applied = self.node.state().position().map_or(0, |position| {
            usize::try_from(u64::from_be_bytes(position.as_ref().try_into().expect("8 bytes"))).expect("it is small")
        });
        let entries = (applied..self.log.len()).map(|at| self.entry(at)).collect();
        self.step(now, Event::Committed { entries });
        self.lead(now);
    }

    /// Restores the host to an earlier state of its disk. Its next leadership is still a new one.
    pub fn set_back(&mut self, now: Timestamp, earlier: &Member) {
        let leaderships = self.leaderships;
        *self = Member { leaderships, next_request: self.next_request, ..earlier.clone() };
        self.crash(now, 0, usize::MAX);
    }

    /// Lets the ids of the next leadership start far from the earlier ones, as random numbers do (P1).
    pub fn skip_ids(&mut self) {
        self.leaderships += 1 << 40;
    }

    /// Flushes the store, so that a crash keeps all of it.
    pub fn flush(&mut self) {
        let mut store = self.node.store().clone();
        store.flush().expect("a store in memory does not fail");
        self.node = self.node.clone().over(store);
    }

    pub fn send_request(&mut self, now: Timestamp, connection: ConnectionId, req: Request) -> RequestId {
        self.ask_as(UserId::ADMINISTRATOR, now, connection, req)
    }

    pub fn ask_as(&mut self, user: UserId, now: Timestamp, connection: ConnectionId, req: Request) -> RequestId {
        let request = RequestId(self.next_request);
        self.next_request += 1;
        self.step(now, Event::Request { caller: Caller { request, connection, user }, request: req });
        request
    }

    /// Makes a request, and commits every entry. Returns `None` if the request still waits.
    pub fn call(
        &mut self,
        now: Timestamp,
        connection: ConnectionId,
        req: Request,
    ) -> Option<Result<Response, Refusal>> {
        let request = self.send_request(now, connection, req);
        while self.commit(now) {}
        self.answer(request)
    }

    /// Whether the server accepts this user's request once it has committed every entry.
    pub fn accepts(&mut self, user: UserId, now: Timestamp, req: Request) -> bool {
        let request = self.ask_as(user, now, ConnectionId(2), req);
        while self.commit(now) {}
        matches!(self.answer(request), Some(Ok(_)))
    }

    pub fn ask_with_token(&mut self, user: UserId, claim: GroupsClaim, now: Timestamp, req: Request) -> RequestId {
        let caller = Caller { request: RequestId(self.next_request), connection: ConnectionId(1), user };
        self.next_request += 1;
        self.step(now, Event::RequestWithToken { caller, claim: claim.into(), request: req });
        caller.request
    }

    pub fn queues(&mut self, now: Timestamp, req: leader::Request) -> RequestId {
        self.send_request(now, ConnectionId(1), Request::Queue(req))
    }

    pub fn answer(&mut self, request: RequestId) -> Option<Result<Response, Refusal>> {
        let at = self.responses.iter().position(|(answered, _)| *answered == request)?;
        Some(self.responses.swap_remove(at).1)
    }

    pub fn has_forwarded_all(&self) -> bool {
        let state = &self.node.state().queue;
        state.outgoing_queues().all(|(id, _)| state.queue(id).is_none_or(|record| record.messages == 0))
    }

    /// The messages of a queue, in order, without the dead letters of acknowledgments whose queue was gone (P45).
    pub fn messages(&self, queue: &str) -> Vec<StoredMessage> {
        let (state, mut found) = (&self.node.state().queue, Vec::new());
        let name = QueueName::to_read(queue).expect("it is a name");
        let Some(record) = state.queue_named(&name) else { return found };
        let scanned = state.scan(self.node.store(), record.id, None, usize::MAX, usize::MAX, &mut |_, message| {
            found.push(message);
            ControlFlow::Continue(())
        });
        scanned.expect("a store in memory does not fail");
        let is_undelivered = |letter: &DeadLetter| letter.reason == DeadLetterReason::BadDestinationQueue;
        found.retain(|message| message.class().is_none() || !message.dead_letter.as_ref().is_some_and(is_undelivered));
        found
    }
}
