//! A test harness: one node with an in-memory store, and a log whose entries the test commits explicitly.

use std::time::Duration;

use bytes::Bytes;
use handfast_coordinator as coordinator;
use handfast_coordinator::{CallFailed, CallId, Note, Resource, ResourceRequest, ResourceResponse};
use handfast_protocol::{
    AuditRecord, Caller, ConnectionId, GlobalId, Incarnation, QueueName, RequestId, ResourceKind, ResourceName,
    Timestamp, UserId,
};
use handfast_queue::leader::{self, NewMessage};
use handfast_state_machine::{Action, Entry, Event, LinkAction, Node, Refusal, Request, Response, Sizes, local_branch};
use handfast_store::MemStore;
use handfast_test_requests::{new_message, new_resource, peek_request, receive_request};
use uuid::Uuid;

pub const CONNECTION: ConnectionId = ConnectionId(1);

pub struct World {
    pub node: Node<MemStore>,
    pub now: Timestamp,
    /// Every entry ever committed.
    pub log: Vec<Bytes>,
    /// Proposed, not committed.
    pub proposed: Vec<Bytes>,
    pub responses: Vec<(RequestId, Result<Response, Refusal>)>,
    pub calls: Vec<(CallId, ResourceName, ResourceRequest)>,
    pub barriers: Vec<u64>,
    /// What the forwarder has ordered, with the link.
    pub orders: Vec<(u64, LinkAction)>,
    pub machine_orders: Vec<handfast_directory::Order>,
    pub envelope_tasks: Vec<handfast_state_machine::EnvelopeTask>,
    /// For the server's log, with the messages concerned.
    pub notes: Vec<(Note, Option<String>)>,
    /// For the log target `audit`.
    pub audited: Vec<AuditRecord>,
    next_request: u64,
    /// The number of leaderships so far. Each has an id of its own.
    pub leaderships: u128,
    /// Of the data directory. Another one stands for a restored backup.
    pub incarnation: Incarnation,
}

pub fn queue(name: &str) -> QueueName {
    QueueName::new(name).unwrap()
}

pub fn resource(name: &str, kind: ResourceKind) -> Resource {
    new_resource(ResourceName::new(name).unwrap(), kind, "somewhere", 99)
}

impl World {
    /// A new member that leads its first epoch.
    pub fn new() -> World {
        let mut world = World::over(MemStore::default(), Vec::new());
        world.lead();
        world.settle();
        world
    }

    /// The same, with queues that have the default settings.
    pub fn with_queues(names: &[&str]) -> World {
        let mut world = World::new();
        names.iter().for_each(|name| world.create(name));
        world
    }

    /// A new member of a cluster whose other members support only this feature level.
    pub fn at_level(level: u16) -> World {
        World::of_manager(Uuid::from_u128(7), level)
    }

    /// A new member with this id of its queue manager.
    pub fn of_manager(manager_id: Uuid, level: u16) -> World {
        let mut world = World::over(MemStore::default(), Vec::new());
        world.step(Event::Lead { leadership: Uuid::from_u128(1), manager_id, incarnation: Incarnation(1), level });
        world.settle();
        World { leaderships: 1, ..world }
    }

    pub fn with_sizes(mut self, sizes: Sizes) -> World {
        self.node = self.node.with_sizes(sizes);
        self.lead();
        self.settle();
        self
    }

    /// Continues as the leader of a cluster, in a new epoch.
    pub fn in_cluster(mut self) -> World {
        self.step(Event::Follow);
        self.node = self.node.in_cluster();
        self.lead();
        self.settle();
        self
    }

    /// Lets the one barrier in flight pass.
    pub fn pass_barrier(&mut self) {
        self.flush();
        let [barrier] = std::mem::take(&mut self.barriers)[..] else { panic!("not exactly one barrier") };
        self.step(Event::BarrierPassed { barrier });
    }

    fn over(store: MemStore, log: Vec<Bytes>) -> World {
        World {
            node: Node::open(store).unwrap(),
            now: Timestamp(1_000),
            log,
            proposed: Vec::new(),
            responses: Vec::new(),
            calls: Vec::new(),
            barriers: Vec::new(),
            orders: Vec::new(),
            machine_orders: Vec::new(),
            envelope_tasks: Vec::new(),
            notes: Vec::new(),
            audited: Vec::new(),
            next_request: 1,
            leaderships: 0,
            incarnation: Incarnation(1),
        }
    }

    /// Simulates a crash and a restart. The store keeps its first `kept` unflushed writes, and the log keeps all
    /// committed entries.
    pub fn crash(self, kept: usize) -> World {
        let mut next = self.reopened(kept);
        next.lead();
        next.settle();
        next
    }

    /// Like [`World::crash`], up to the moment before the next epoch.
    pub fn reopened(self, kept: usize) -> World {
        let mut next = World::over(self.node.store().crashed(kept), self.log);
        next.now = self.now;
        (next.leaderships, next.incarnation) = (self.leaderships, self.incarnation);
        let position = next.node.state().position().map_or(0, index_of);
        let entries = (position..next.log.len()).map(|at| next.entry(at)).collect();
        next.step(Event::Committed { entries });
        next
    }

    /// A server that starts from a flushed store and its log.
    pub fn restarted(store: MemStore, log: Vec<Bytes>, now: Timestamp) -> World {
        World { now, leaderships: 100, ..World::over(store, log) }.crash(0)
    }

    /// A second server that starts from what this one has committed.
    pub fn copy(&self, incarnation: Incarnation) -> World {
        let copy = World::over(MemStore::default(), self.log.clone());
        World { now: self.now, leaderships: self.leaderships + 100, incarnation, ..copy }.crash(0)
    }

    pub fn lead(&mut self) {
        self.leaderships += 1;
        let event = Event::Lead {
            leadership: Uuid::from_u128(self.leaderships),
            manager_id: Uuid::from_u128(7),
            incarnation: self.incarnation,
            level: handfast_state_machine::limits::FEATURE_LEVEL,
        };
        self.step(event);
    }

    fn entry(&self, at: usize) -> Entry {
        let position = Bytes::from((at as u64 + 1).to_be_bytes().to_vec());
        Entry { index: at as u64 + 1, position, payload: Some(self.log[at].clone()) }
    }

    pub fn step(&mut self, event: Event) {
        let mut out = Vec::new();
        self.node.step(self.now, event, &mut out).unwrap();
        self.carry(out);
    }

    pub fn flush(&mut self) {
        let mut out = Vec::new();
        self.node.flush(self.now, &mut out);
        self.carry(out);
    }

    fn carry(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Propose(entry) => self.proposed.push(entry),
                Action::Response { request, response: reply } => self.responses.push((request, reply)),
                Action::Call { call, resource, request: req } => self.calls.push((call, resource.name, req)),
                Action::Barrier { barrier } => self.barriers.push(barrier),
                Action::Note { note, received } => self.notes.push((note, received)),
                Action::Audited(record) => self.audited.push(*record),
                Action::Envelope(task) => self.envelope_tasks.push(*task),
                Action::Machine(order) => self.machine_orders.push(*order),
                Action::Remote { link, order, .. } => self.orders.push((link, order)),
            }
        }
    }

    /// Commits one proposed entry; `false` if there is none.
    pub fn commit_one(&mut self) -> bool {
        self.flush();
        if self.proposed.is_empty() {
            return false;
        }
        let entry = self.proposed.remove(0);
        self.log.push(entry);
        let entry = self.entry(self.log.len() - 1);
        self.step(Event::Committed { entries: vec![entry] });
        true
    }

    /// Commits until nothing more is proposed.
    pub fn settle(&mut self) {
        while self.commit_one() {}
    }

    /// Lets time pass, and commits what its timers propose.
    pub fn pass(&mut self, time: Duration) {
        self.now = self.now.after(time);
        self.step(Event::Tick);
        self.settle();
    }

    pub fn send_request(&mut self, req: Request) -> RequestId {
        self.ask_on(CONNECTION, req)
    }

    pub fn ask_on(&mut self, connection: ConnectionId, req: Request) -> RequestId {
        self.ask_as(UserId::ADMINISTRATOR, connection, req)
    }

    pub fn ask_as(&mut self, user: UserId, connection: ConnectionId, req: Request) -> RequestId {
        let request = RequestId(self.next_request);
        self.next_request += 1;
        self.step(Event::Request { caller: Caller { request, connection, user }, request: req });
        request
    }

    /// Makes a request as this user on a separate connection, and commits entries until there is a response.
    pub fn get_as(&mut self, user: UserId, req: Request) -> Result<Response, Refusal> {
        let request = self.ask_as(user, ConnectionId(u64::from(user.0)), req);
        self.settle();
        self.response(request).expect("answered once everything is committed")
    }

    /// Returns the response to a request, if there is one yet.
    pub fn response(&mut self, request: RequestId) -> Option<Result<Response, Refusal>> {
        let at = self.responses.iter().position(|(answered, _)| *answered == request)?;
        Some(self.responses.remove(at).1)
    }

    /// Makes a request and commits entries until there is a response.
    pub fn get(&mut self, req: Request) -> Result<Response, Refusal> {
        let request = self.send_request(req);
        self.settle();
        self.response(request).expect("answered once everything is committed")
    }

    pub fn queues(&mut self, req: leader::Request) -> Result<leader::Response, Refusal> {
        match self.get(Request::Queue(req))? {
            Response::Queue(reply) => Ok(reply),
            other => panic!("not a queue's answer: {other:?}"),
        }
    }

    pub fn coordinator(&mut self, req: coordinator::Request) -> Result<coordinator::Response, Refusal> {
        match self.get(Request::Coordinator(req))? {
            Response::Coordinator(reply) => Ok(reply),
            other => panic!("not the coordinator's answer: {other:?}"),
        }
    }

    pub fn create(&mut self, name: &str) {
        let create = leader::Request::CreateQueue { name: queue(name), settings: std::sync::Arc::default() };
        self.queues(create).unwrap();
    }

    pub fn begin(&mut self) -> GlobalId {
        match self.coordinator(coordinator::Request::Begin { timeout: Duration::ZERO }) {
            Ok(coordinator::Response::Begun { id, .. }) => id,
            other => panic!("not begun: {other:?}"),
        }
    }

    pub fn send(&mut self, id: Option<GlobalId>, name: &str, body: &str) {
        let send =
            leader::Request::Send { xid: id.map(local_branch), producer: None, messages: vec![message(name, body)] };
        self.queues(send).unwrap();
    }

    /// The body of the next message, if there is one to be had now.
    pub fn receive(&mut self, id: Option<GlobalId>, name: &str) -> Option<String> {
        let receive = receive_request(id.map(local_branch), queue(name), Duration::ZERO);
        let request = self.send_request(Request::Queue(receive));
        self.settle();
        self.pass(Duration::from_millis(1));
        match self.response(request) {
            Some(Ok(Response::Queue(leader::Response::Received(received)))) => {
                Some(String::from_utf8(received.message.body.to_vec()).unwrap())
            }
            Some(Ok(Response::Queue(leader::Response::NoMessage(_)))) => None,
            other => panic!("neither a message nor none: {other:?}"),
        }
    }

    pub fn peek(&mut self, queue: QueueName, limit: usize, body_bytes: usize) -> Vec<leader::Received> {
        match self.queues(peek_request(queue, limit, body_bytes)) {
            Ok(leader::Response::Peeked(page)) => page,
            other => panic!("no page: {other:?}"),
        }
    }

    /// The first message of a queue, even if it is locked or delayed.
    pub fn first_held(&mut self, name: &str) -> leader::Received {
        let (queue, limit, body_bytes) = (queue(name), 1, 9);
        match self.queues(leader::Request::Peek { queue, selector: None, after: None, limit, body_bytes, held: true }) {
            Ok(leader::Response::Peeked(mut page)) => page.remove(0),
            other => panic!("no page: {other:?}"),
        }
    }

    /// Messages in the queue, locked ones included.
    pub fn count(&mut self, name: &str) -> u64 {
        match self.queues(leader::Request::ShowQueue { name: queue(name) }) {
            Ok(leader::Response::Queue(view)) => view.messages,
            other => panic!("no queue: {other:?}"),
        }
    }

    /// Responds to the oldest open call that `wanted` selects.
    pub fn told(&mut self, wanted: impl Fn(&ResourceRequest) -> bool, result: Result<ResourceResponse, CallFailed>) {
        self.told_unsettled(wanted, result);
        self.settle();
    }

    /// The same, but commits nothing afterwards.
    pub fn told_unsettled(
        &mut self,
        wanted: impl Fn(&ResourceRequest) -> bool,
        result: Result<ResourceResponse, CallFailed>,
    ) {
        let at = self.calls.iter().position(|(_, _, req)| wanted(req));
        let (call, ..) = self.calls.remove(at.unwrap_or_else(|| panic!("not asked: {:?}", self.calls)));
        self.step(Event::Called { call, result });
    }

    /// Registers a resource and lets it attach.
    pub fn add(&mut self, resource: Resource) {
        self.coordinator(coordinator::Request::AddResource { resource }).unwrap();
        self.attach();
    }

    pub fn attach(&mut self) {
        self.told(|req| matches!(req, ResourceRequest::Attach { .. }), Ok(ResourceResponse::Attached { slots: None }));
    }

    pub fn enlist(&mut self, id: GlobalId, name: &str) {
        let resource = ResourceName::new(name).unwrap();
        let enlisted = self.coordinator(coordinator::Request::Enlist { id, resource });
        assert!(matches!(enlisted, Ok(coordinator::Response::Enlisted(_))), "{enlisted:?}");
    }

    pub fn check(&self) {
        self.node.check_invariants().unwrap();
    }
}

fn index_of(position: &Bytes) -> usize {
    usize::try_from(u64::from_be_bytes(position.as_ref().try_into().unwrap())).unwrap()
}

pub fn message(name: &str, body: &str) -> NewMessage {
    new_message(queue(name), body.to_owned())
}
