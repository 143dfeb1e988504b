//! Simulates express and durable sends over several connections, to a single server or a cluster. The power fails, the
//! server is stopped cleanly, and an operator deletes a queue and removes a remote. The checker judges the history
//! (A45).

use bytes::Bytes;
use handfast_checker::check_history;
use handfast_checker::history::{EventKind, Fact, Finding, History, Message, Op};
use handfast_protocol::{ConnectionId, Properties, QueueName, RemoteName, RequestId, SettingsInForce, Timestamp};
use handfast_queue::Body;
use handfast_queue::leader::{self, NewBody, NewMessage};
use handfast_state_machine::{Event, RemoteRequest, Request};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::member::Member;

const STEPS: u64 = 120;
const CONNECTIONS: u64 = 2;

/// The first queue always exists. The others come and go.
const QUEUES: [&str; 3] = ["readings", "spare", "readings@berlin"];

const OPERATOR: ConnectionId = ConnectionId(1);

/// A send that waits for its response. A connection has at most one.
#[derive(Debug)]
struct OpenSend {
    connection: u64,
    request: RequestId,
    op: Op,
    /// The key of the message, if the send is express.
    express: Option<String>,
}

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    history: History,
    /// The lowest number of a connection in the current epoch.
    first_connection: u64,
    open: Vec<OpenSend>,
    sent: u64,
}

/// Plays the run of this seed, and returns the number of acknowledged express messages that it has lost. An odd seed
/// runs on a cluster.
pub fn play(seed: u64) -> Result<usize, Violation> {
    let now = Timestamp(1_000);
    let server = if seed.is_multiple_of(2) { Member::new(1, now) } else { Member::of_cluster(1, now, seed) };
    let (random, history) = (SplitMix64::new(seed), History::default());
    let mut world = World { server, now, random, history, first_connection: OPERATOR.0 + 1, open: Vec::new(), sent: 0 };
    world.create(QUEUES[0]);
    world.settle();
    (0..STEPS).for_each(|_| world.step());
    world.stop_cleanly();
    world.judge()
}

fn name(queue: &str) -> QueueName {
    QueueName::new(queue).expect("it is a name")
}

fn berlin() -> RemoteName {
    RemoteName::new("berlin").expect("it is a name")
}

fn process(connection: u64) -> String {
    format!("connection-{connection}")
}

impl World {
    fn step(&mut self) {
        match self.random.below(40) {
            0..=19 => self.send(),
            20..=26 => self.advance(),
            27 | 28 => self.settle(),
            29 | 30 => self.create(QUEUES[1]),
            31 | 32 => {
                let delete = leader::Request::DeleteQueue { name: name(QUEUES[1]), discard: false, journal: false };
                self.operate(Request::Queue(delete));
            }
            33 | 34 => self.operate(Request::Remote(RemoteRequest::Add {
                name: berlin(),
                address: "berlin".to_owned(),
                user: None,
            })),
            35 => {
                let purge = leader::Request::Purge { name: name(QUEUES[2]), to_dead_letter: true };
                self.operate(Request::Queue(purge));
                self.settle();
                self.operate(Request::Remote(RemoteRequest::Remove { name: berlin() }));
            }
            36 => self.stop_cleanly(),
            _ => {
                let more = self.random.below(3) as usize;
                self.restart(more);
            }
        }
        self.read_responses();
    }

    fn operate(&mut self, request: Request) {
        self.server.send_request(self.now, OPERATOR, request);
    }

    fn create(&mut self, queue: &str) {
        let settings = SettingsInForce::default().into();
        self.operate(Request::Queue(leader::Request::CreateQueue { name: name(queue), settings }));
    }

    /// Lets a millisecond pass, and commits at most one entry.
    fn advance(&mut self) {
        self.now.0 += 1;
        self.server.step(self.now, Event::Tick);
        self.server.commit(self.now);
    }

    /// Commits everything except an entry that lingers.
    fn settle(&mut self) {
        while self.server.commit(self.now) {}
    }

    fn send(&mut self) {
        let connection = self.first_connection + self.random.below(CONNECTIONS);
        if self.open.iter().any(|open| open.connection == connection) {
            return;
        }
        self.sent += 1;
        let (key, queue) = (self.sent.to_string(), QUEUES[self.random.below(QUEUES.len() as u64) as usize]);
        let body = NewBody::Inline(Bytes::from(key.clone()));
        let properties = Properties::default();
        let messages = vec![NewMessage {
            queue: name(queue),
            properties,
            body,
            deliver: None,
            order_key: None,
            options: None,
            may_reply: false,
            signature: Default::default(),
        }];
        let (request, express) = match self.random.below(8) {
            0 => (leader::Request::Send { xid: None, producer: None, messages }, None),
            _ => (leader::Request::SendExpress { messages }, Some(key.clone())),
        };
        let op =
            Op::Send { transaction: None, queue: queue.to_owned(), message: Message { key, ..Message::default() } };
        self.record(connection, EventKind::Invoke(op.clone()));
        let request = self.server.send_request(self.now, ConnectionId(connection), Request::Queue(request));
        self.open.push(OpenSend { connection, request, op, express });
    }

    fn record(&mut self, connection: u64, what: EventKind) {
        self.history.push(1_000 * self.now.0, &process(connection), what);
    }

    fn read_responses(&mut self) {
        for send in std::mem::take(&mut self.open) {
            let Some(response) = self.server.answer(send.request) else {
                self.open.push(send);
                continue;
            };
            match (response, send.express) {
                (Err(_), _) => self.record(send.connection, EventKind::Fail(send.op)),
                (Ok(_), None) => self.record(send.connection, EventKind::Ok(send.op)),
                (Ok(_), Some(message)) => {
                    self.record(send.connection, EventKind::Unknown(send.op));
                    self.record(send.connection, EventKind::Info(Fact::Express { message }));
                }
            }
        }
    }

    /// Clients go on sending until the process ends.
    fn stop_cleanly(&mut self) {
        while !self.server.node.drain_express() {
            self.advance();
        }
        self.read_responses();
        self.send();
        self.read_responses();
        for connection in self.first_connection..self.first_connection + CONNECTIONS {
            self.record(connection, EventKind::Info(Fact::StoppedCleanly));
        }
        self.restart(0);
    }

    /// The process ends, and with it all connections. Of the proposed entries, the first `more` reach the log.
    fn restart(&mut self, more: usize) {
        for send in std::mem::take(&mut self.open) {
            self.record(send.connection, EventKind::Unknown(send.op));
        }
        let kept = self.random.below(8) as usize;
        self.server.crash(self.now, more, kept);
        self.first_connection += CONNECTIONS;
    }

    fn judge(mut self) -> Result<usize, Violation> {
        // A delete that the restart has interrupted goes on.
        self.advance();
        self.settle();
        let mut survivors = Vec::new();
        for queue in QUEUES.into_iter().chain(["dead-letter"]) {
            let messages = self.server.messages(queue).into_iter().map(|stored| {
                let Body::Inline(body) = stored.body else { unreachable!("all bodies are small") };
                Message { key: String::from_utf8_lossy(&body).into_owned(), ..Message::default() }
            });
            let messages: Vec<Message> = messages.collect();
            survivors.extend(messages.iter().map(|message| message.key.clone()));
            let found = Finding::Queue { queue: queue.to_owned(), messages, held: 0 };
            self.history.push(1_000 * self.now.0, "server", EventKind::Audit(found));
        }
        // The other properties assume that only clients remove messages from a queue.
        let report = check_history(&self.history);
        for property in ["A4", "A6", "A45"] {
            if let Some(violation) = report.violations().find(|violation| violation.id == property) {
                return Err(Violation { property, fact: violation.what });
            }
        }
        let broken =
            |broken: handfast_state_machine::Broken| Violation { property: "invariant", fact: broken.to_string() };
        self.server.node.check_invariants().map_err(broken)?;
        let is_lost = |what: &&EventKind| match what {
            EventKind::Info(Fact::Express { message }) => !survivors.contains(message),
            _ => false,
        };
        Ok(self.history.events.iter().map(|event| &event.what).filter(is_lost).count())
    }
}
