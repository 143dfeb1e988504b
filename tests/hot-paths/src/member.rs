//! A single member with an in-memory store, whose proposals commit immediately.

use bytes::Bytes;
use handfast_coordinator::{self as coordinator, CallId, Resource, ResourceRequest, ResourceResponse};
use handfast_protocol::{Caller, ConnectionId, Incarnation, Outcome, PrepareVote, QueueName, RequestId, Timestamp};
use handfast_queue::leader;
use handfast_state_machine::{Action, Entry, Event, Node, Refusal, Request, Response};
use handfast_store::MemStore;
use std::sync::Arc;

use uuid::Uuid;

const CONNECTION: ConnectionId = ConnectionId(1);

#[allow(missing_debug_implementations, reason = "a store has no useful debug form")]
pub struct Member {
    node: Node<MemStore>,
    now: Timestamp,
    index: u64,
    next_request: u64,
    actions: Vec<Action>,
    proposed: Vec<Bytes>,
    responses: Vec<Result<Response, Refusal>>,
    calls: Vec<(CallId, ResourceRequest)>,
    /// All committed entries, if they are kept.
    log: Option<Vec<Bytes>>,
}

impl Member {
    /// Leads its first epoch.
    pub fn lead(&mut self) {
        let leadership = Uuid::from_u128(1);
        self.step(Event::Lead {
            leadership,
            manager_id: Uuid::from_u128(7),
            incarnation: Incarnation(1),
            level: handfast_state_machine::limits::FEATURE_LEVEL,
        });
        self.settle();
    }

    /// An empty member that follows.
    pub fn following() -> Member {
        Member {
            node: Node::open(MemStore::default()).expect("an empty store opens"),
            now: Timestamp(1_000),
            index: 0,
            next_request: 0,
            actions: Vec::new(),
            proposed: Vec::new(),
            responses: Vec::new(),
            calls: Vec::new(),
            log: None,
        }
    }

    /// Keeps the committed entries from now on.
    pub fn keep_log(&mut self) {
        self.log = Some(Vec::new());
    }

    pub fn take_log(&mut self) -> Vec<Bytes> {
        self.log.take().unwrap_or_default()
    }

    pub fn create(&mut self, queue: &QueueName) {
        self.request(leader::Request::CreateQueue { name: queue.clone(), settings: Arc::default() });
        self.settle();
        self.responses();
    }

    /// Registers a database, which attaches.
    pub fn add(&mut self, resource: Resource) {
        self.request(coordinator::Request::AddResource { resource });
        self.settle();
        self.complete_resource_calls();
        self.settle();
        self.responses();
    }

    pub fn request(&mut self, req: impl Into<CoreRequest>) {
        self.next_request += 1;
        let (request, CoreRequest(req)) = (RequestId(self.next_request), req.into());
        self.step(Event::Request { caller: Caller::administrator(request, CONNECTION), request: req });
    }

    /// Responds to all pending resource requests, and to those that follow them, as healthy databases would.
    pub fn complete_resource_calls(&mut self) {
        while !self.calls.is_empty() {
            let (call, req) = self.calls.remove(0);
            let told = match req {
                ResourceRequest::Attach { .. } => ResourceResponse::Attached { slots: None },
                ResourceRequest::Scan { .. } => ResourceResponse::Scanned(Vec::new()),
                ResourceRequest::Prepare { .. } => ResourceResponse::Voted(PrepareVote::Commit),
                ResourceRequest::Fence { .. } => ResourceResponse::Fenced(Outcome::Committed),
                ResourceRequest::Inspect { .. }
                | ResourceRequest::Probe { .. }
                | ResourceRequest::ListMarkers { .. }
                | ResourceRequest::FenceAll { .. } => {
                    unreachable!("no path has an early marker or a second epoch")
                }
                ResourceRequest::CommitMany { .. } => unreachable!("no path has a service"),
                ResourceRequest::ReadSendRows { .. } | ResourceRequest::UndoSends { .. } => {
                    unreachable!("no path has send rows")
                }
                ResourceRequest::CheckMarkers(check) => {
                    let watermark = check.next.or(check.expected);
                    ResourceResponse::Checked(handfast_protocol::MarkersFound { watermark, missing: Vec::new() })
                }
                ResourceRequest::Commit { .. }
                | ResourceRequest::Rollback { .. }
                | ResourceRequest::Abort { .. }
                | ResourceRequest::ClearMarkers { .. }
                | ResourceRequest::Forget { .. } => ResourceResponse::Done,
            };
            self.step(Event::Called { call, result: Ok(told) });
        }
    }

    /// Commits until nothing more is proposed.
    pub fn settle(&mut self) {
        loop {
            self.node.flush(self.now, &mut self.actions);
            self.execute_actions();
            if self.proposed.is_empty() {
                return;
            }
            self.now.0 += 1;
            for entry in std::mem::take(&mut self.proposed) {
                if let Some(log) = &mut self.log {
                    log.push(entry.clone());
                }
                self.apply(entry);
            }
        }
    }

    /// Applies the next entry of the log.
    pub fn apply(&mut self, payload: Bytes) {
        self.index += 1;
        let position = Bytes::copy_from_slice(&self.index.to_be_bytes());
        self.step(Event::Committed { entries: vec![Entry { index: self.index, position, payload: Some(payload) }] });
    }

    /// The answers since the last call, in the order in which they came.
    ///
    /// # Panics
    ///
    /// On a refusal, because the measured requests must succeed.
    pub fn responses(&mut self) -> Vec<Response> {
        let responses = std::mem::take(&mut self.responses).into_iter();
        responses.map(|response| response.expect("what is measured is not refused")).collect()
    }

    fn step(&mut self, event: Event) {
        self.node.step(self.now, event, &mut self.actions).expect("a store in memory does not fail");
        self.execute_actions();
    }

    fn execute_actions(&mut self) {
        for action in self.actions.drain(..) {
            match action {
                Action::Propose(entry) => self.proposed.push(entry),
                Action::Response { response, .. } => self.responses.push(response),
                Action::Call { call, request: req, .. } => self.calls.push((call, req)),
                Action::Barrier { .. }
                | Action::Note { .. }
                | Action::Audited(_)
                | Action::Remote { .. }
                | Action::Machine(_)
                | Action::Envelope(_) => {}
            }
        }
    }
}

/// A request of one of the cores.
#[derive(Debug)]
pub struct CoreRequest(Request);

impl From<Request> for CoreRequest {
    fn from(req: Request) -> CoreRequest {
        CoreRequest(req)
    }
}

impl From<leader::Request> for CoreRequest {
    fn from(req: leader::Request) -> CoreRequest {
        CoreRequest(Request::Queue(req))
    }
}

impl From<coordinator::Request> for CoreRequest {
    fn from(req: coordinator::Request) -> CoreRequest {
        CoreRequest(Request::Coordinator(req))
    }
}
