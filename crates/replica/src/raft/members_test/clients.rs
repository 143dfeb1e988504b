//! Simulated clients. They send, receive and move messages in transactions, and fail over to another member when theirs
//! does not respond.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_coordinator::{self as coordinator, KnownOutcome};
use handfast_protocol::{Caller, ConnectionId, GlobalId, Properties, QueueName, RequestId, Timestamp};
use handfast_queue::leader::{self, NewBody, NewMessage, RequestRefused};
use handfast_state_machine::{Action, Entry, Event, Node, Refusal, Request, Response, local_branch};
use handfast_store::MemStore;
use handfast_wal::disk::SplitMix64;

use super::checker::{Checker, Violation};
use super::shell::{Shell, lead};

/// A client gives up an operation after this many ticks without an answer.
const REQUEST_TIMEOUT: u64 = 400;

/// The number of messages in one peek, and the number of bytes of each.
const PAGE: usize = 100;

pub(super) const QUEUES: [&str; 2] = ["orders", "shipments"];

/// The queue for messages whose consumers have vanished too often.
const DEAD_LETTERS: &str = "dead-letter";

fn queue(name: &str) -> QueueName {
    QueueName::new(name).expect("a name in order")
}

/// The step at which an operation is. Each step is one request.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Create(usize),
    Send(String),
    Receive,
    Begin,
    Take(GlobalId),
    Put(GlobalId, String),
    /// The body that it moves, if there was one.
    Commit(GlobalId, Option<String>),
}

#[derive(Debug)]
struct PendingRequest {
    request: RequestId,
    connection: ConnectionId,
    process: u64,
    at: u64,
    step: Step,
}

#[derive(Debug, Default)]
pub(super) struct Client {
    number: u64,
    operations: u64,
    requests: u64,
    /// Selects the member that it asks next.
    turn: usize,
    pending: Option<PendingRequest>,
    next: Option<(ConnectionId, Step)>,
    /// Operations that ended as they should.
    pub done: u64,
}

impl Client {
    pub fn new(number: u64) -> Client {
        Client { number, ..Client::default() }
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_none() && self.next.is_none()
    }

    /// The number of the process whose response the client awaits.
    pub fn waits_for(&self) -> Option<u64> {
        self.pending.as_ref().map(|pending| pending.process)
    }

    pub fn begin(&mut self, random: &mut SplitMix64) {
        self.operations += 1;
        let connection = ConnectionId(self.number << 32 | self.operations);
        let step = match random.below(8) {
            0 => Step::Create(random.below(2) as usize),
            1..=4 => Step::Send(format!("{}-{}", self.number, self.operations)),
            5 => Step::Receive,
            _ => Step::Begin,
        };
        self.next = Some((connection, step));
    }

    /// Asks for its next step, if it has one.
    pub fn send_next(&mut self, now: u64, process: u64, shell: &Shell) {
        let Some((connection, step)) = self.next.take() else { return };
        self.requests += 1;
        let request = RequestId(self.number << 32 | self.requests);
        shell.step(Event::Request { caller: Caller::administrator(request, connection), request: request_of(&step) });
        self.pending = Some(PendingRequest { request, connection, process, at: now, step });
    }

    /// The member is away, so the client turns to the next one.
    pub fn try_next_member(&mut self) {
        self.next = None;
        self.turn += 1;
    }

    pub fn turn(&self) -> usize {
        self.turn
    }

    /// Gives up the request if the answer is late or the process has gone. The outcome of the request is then unknown.
    pub fn give_up(&mut self, now: u64, shell: Option<&Shell>, checker: &mut Checker) {
        let Some(pending) = self.pending.take_if(|pending| shell.is_none() || now >= pending.at + REQUEST_TIMEOUT)
        else {
            return;
        };
        if let Some(shell) = shell {
            shell.step(Event::Disconnected { connection: pending.connection });
        }
        unknown(&pending.step, checker);
        self.turn += 1;
    }

    pub fn on_response(
        &mut self,
        request: RequestId,
        response: &Result<Response, Refusal>,
        shell: &Shell,
        checker: &mut Checker,
    ) -> Result<(), Violation> {
        let Some(PendingRequest { connection, step, .. }) = self.pending.take_if(|pending| pending.request == request)
        else {
            return Ok(());
        };
        match response {
            Ok(response) => {
                self.next = after(step, response.clone(), checker)?.map(|step| (connection, step));
                self.done += u64::from(self.next.is_none());
            }
            Err(Refusal::NotLeader) => self.turn += 1,
            Err(Refusal::Queue(RequestRefused::Unknown)) => unknown(&step, checker),
            // The request had no effect. The client disconnects, so that earlier steps of its transaction leave nothing
            // locked.
            Err(_) => shell.step(Event::Disconnected { connection }),
        }
        Ok(())
    }
}

fn unknown(step: &Step, checker: &mut Checker) {
    if *step == Step::Receive {
        checker.receive_unknown();
    }
}

fn request_of(step: &Step) -> Request {
    let receive =
        |xid| leader::Request::Receive { xid, queue: queue(QUEUES[0]), wait: Duration::ZERO, passes_failed: false };
    let send = |xid, name, body: &String| {
        let body = NewBody::Inline(Bytes::copy_from_slice(body.as_bytes()));
        let message = NewMessage {
            queue: queue(name),
            properties: Properties::default(),
            body,
            deliver: None,
            order_key: None,
            options: None,
            may_reply: false,
            signature: Default::default(),
            reserved_id: None,
            send_row: None,
        };
        leader::Request::Send { xid, producer: None, messages: vec![message] }
    };
    match step {
        Step::Create(at) => {
            let settings = Arc::default();
            Request::Queue(leader::Request::CreateQueue { name: queue(QUEUES[*at]), settings })
        }
        Step::Send(body) => Request::Queue(send(None, QUEUES[0], body)),
        Step::Receive => Request::Queue(receive(None)),
        Step::Begin => Request::Coordinator(coordinator::Request::Begin { timeout: Duration::ZERO }),
        Step::Take(id) => Request::Queue(receive(Some(local_branch(*id)))),
        Step::Put(id, body) => Request::Queue(send(Some(local_branch(*id)), QUEUES[1], body)),
        Step::Commit(id, _) => {
            Request::Coordinator(coordinator::Request::Commit { id: *id, votes: coordinator::Votes::default() })
        }
    }
}

/// Reports the response to the checker, and returns the next step.
fn after(step: Step, response: Response, checker: &mut Checker) -> Result<Option<Step>, Violation> {
    use coordinator::Response::{Begun, Outcome};
    use leader::Response::{Done, NoMessage, Received, Sent};
    Ok(match (step, response) {
        (Step::Create(_), Response::Queue(Done)) => None,
        (Step::Send(body), Response::Queue(Sent { .. })) => {
            checker.sent(body);
            None
        }
        (Step::Receive, Response::Queue(Received(received))) => {
            checker.received(&text(&received.message.body))?;
            None
        }
        (Step::Receive, Response::Queue(NoMessage(_))) => None,
        (Step::Begin, Response::Coordinator(Begun { id, .. })) => Some(Step::Take(id)),
        (Step::Take(id), Response::Queue(Received(received))) => Some(Step::Put(id, text(&received.message.body))),
        (Step::Take(id), Response::Queue(NoMessage(_))) => Some(Step::Commit(id, None)),
        (Step::Put(id, body), Response::Queue(Sent { .. })) => Some(Step::Commit(id, Some(body))),
        (Step::Commit(_, moved), Response::Coordinator(Outcome(outcome))) => {
            moved.filter(|_| outcome == KnownOutcome::Committed).into_iter().for_each(|body| checker.moved(body));
            None
        }
        (step, response) => return Err(Violation(format!("{step:?} is answered {response:?}"))),
    })
}

/// The bodies in the store's queues, each with its queue's name, as a single server on it shows them to a peek.
pub(super) fn left(store: MemStore, last: u64) -> Result<Vec<(&'static str, String)>, Violation> {
    let mut node = Node::open(store).expect("a store of ours");
    let mut step = |event| {
        let mut actions = Vec::new();
        node.step(Timestamp(0), event, &mut actions).expect("a store of ours");
        actions.pop()
    };
    let Some(Action::Propose(begin)) = step(lead(0)) else { panic!("a leader proposes its epoch") };
    step(Event::Committed { entries: vec![Entry { index: last + 1, position: Bytes::new(), payload: Some(begin) }] });
    let mut left = Vec::new();
    for name in QUEUES.into_iter().chain([DEAD_LETTERS]) {
        let mut after = None;
        loop {
            let peek = leader::Request::Peek {
                queue: queue(name),
                after,
                selector: None,
                limit: PAGE,
                body_bytes: PAGE,
                held: false,
            };
            let caller = Caller::administrator(RequestId(0), ConnectionId(0));
            let page = match step(Event::Request { caller, request: Request::Queue(peek) }) {
                Some(Action::Response { response: Ok(Response::Queue(leader::Response::Peeked(page))), .. }) => page,
                Some(Action::Response {
                    response: Err(Refusal::Queue(RequestRefused::QueueNotFound { .. })), ..
                }) => break,
                other => return Err(Violation(format!("a look into {name} is answered {other:?}"))),
            };
            let Some(last) = page.last() else { break };
            after = Some(last.key);
            left.extend(page.iter().map(|seen| (name, text(&seen.message.body))));
        }
    }
    Ok(left)
}

fn text(body: &Bytes) -> String {
    String::from_utf8_lossy(body).into_owned()
}
