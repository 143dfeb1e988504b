//! Makes the messages of all workloads, and records their sends in the history. A message's label is its key there.
//!
//! A send in a transaction is recorded as a send of its own that lasts until the outcome is known, and a scheduled one
//! lasts until it is due. So the checker judges both as it judges any other.

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_checker::history::{EventKind, Fact, Message, Op};
use handfast_protocol::{Properties, QueueName, RequestId};
use handfast_queue::leader::{self, Deliver, NewBody, NewMessage};
use handfast_state_machine::Request;
use handfast_test_requests::new_message;

use super::world::{Client, World};
use super::{EXPRESS, Features, PARTIES, SIGNATURES, TIMES, signatures};

/// A label is one of these and the number of its message. The filters of subscribers ask for them.
pub const PREFIXES: [&str; 3] = ["", "a", "b"];

/// [`EventKind::Ok`], [`EventKind::Fail`] or [`EventKind::Unknown`].
pub type SendResult = fn(Op) -> EventKind;

#[derive(Default)]
pub struct Sends {
    /// The messages, by their numbers.
    pub all: Vec<Sent>,
    /// The number of the first message of this epoch.
    epoch_start: usize,
    /// The sends of [`World::send`] that wait for their response. A connection has at most one.
    open: Vec<(Client, RequestId, usize)>,
    /// The processes that have had an express send acknowledged in this epoch.
    pub express_senders: BTreeSet<String>,
    /// The owner of each signing key that was registered, unless it was dropped.
    pub keys: Vec<Option<&'static str>>,
}

pub struct Sent {
    pub queue: QueueName,
    pub label: String,
    process: String,
    pub features: Features,
    /// It may not enter its queue before so much time has passed.
    pub due: Duration,
    /// The result of a scheduled send, which is recorded when its message arrives.
    pub deferred: Option<SendResult>,
    pub is_acknowledged_early: bool,
    pub has_arrived: bool,
    pub is_dead: bool,
    /// The number of times that the audit has found it, without the copies of a topic.
    pub found: usize,
}

pub fn message(queue: QueueName) -> NewMessage {
    new_message(queue, "x")
}

pub fn durable(messages: Vec<NewMessage>) -> leader::Request {
    leader::Request::Send { xid: None, producer: None, messages }
}

pub fn number_of(properties: &Properties) -> Option<usize> {
    properties.label.trim_start_matches(char::is_alphabetic).parse().ok()
}

pub fn keyed(label: &str) -> Message {
    Message { key: label.to_owned(), ..Message::default() }
}

impl Sent {
    fn op(&self) -> Op {
        Op::Send { transaction: None, queue: self.queue.to_string(), message: keyed(&self.label) }
    }
}

impl Sends {
    /// Whether an express message that is not scheduled was acknowledged, and has yet to enter this queue.
    pub fn is_awaited_in(&self, queue: &str) -> bool {
        let is_awaited = |sent: &Sent| sent.is_acknowledged_early && !sent.has_arrived && sent.deferred.is_none();
        self.all[self.epoch_start..].iter().any(|sent| is_awaited(sent) && sent.queue.as_str() == queue)
    }
}

impl World {
    /// Labels a message, may enlarge, schedule and sign it, and records the start of its send. Returns its number.
    /// `is_ordered` says that the client completes this send before it begins another.
    pub fn begin_send(&mut self, by: Client, message: &mut NewMessage, features: Features, is_ordered: bool) -> usize {
        let number = self.sends.all.len();
        let label = format!("{}{number}", self.pick(&PREFIXES));
        message.properties.label.clone_from(&label);
        // A large body is stored apart, and the copies of a topic share it.
        if self.draw(8) == 0 {
            message.body = NewBody::Inline(bytes::Bytes::from_static(&[b'x'; 5_000]));
        }
        let is_scheduled = self.has(TIMES) && self.draw(5) < if features & TIMES == 0 { 1 } else { 3 };
        let after = Duration::from_millis(if is_scheduled { self.pick(&[100, 10_000, 600_000]) } else { 0 });
        message.deliver = (is_scheduled || features & TIMES != 0).then_some(Deliver::After(after));
        if self.has(SIGNATURES) && self.draw(6) > 0 {
            signatures::sign(self, by, message);
        }
        let sent = Sent {
            queue: message.queue.clone(),
            process: if is_ordered && !is_scheduled {
                format!("connection-{}", by.connection.0)
            } else {
                label.clone()
            },
            label,
            features: if is_scheduled { features | TIMES } else { features & !TIMES },
            due: self.passed + after,
            deferred: None,
            is_acknowledged_early: false,
            has_arrived: false,
            is_dead: false,
            found: 0,
        };
        self.record(&sent.process, EventKind::Invoke(sent.op()));
        self.sends.all.push(sent);
        number
    }

    pub fn end_send(&mut self, number: usize, result: SendResult) {
        let sent = &mut self.sends.all[number];
        let event = result(sent.op());
        let waits = sent.features & TIMES != 0 && !sent.has_arrived && !matches!(event, EventKind::Fail(_));
        sent.deferred = waits.then_some(result);
        if !waits {
            let process = sent.process.clone();
            self.record(&process, event);
        }
    }

    /// Sends a message outside a transaction, unless the client still waits for a response. It is an express send if
    /// `features` says so. An express send counts as meeting [`PARTIES`] while any branch is prepared.
    pub fn send(&mut self, by: Client, mut message: NewMessage, mut features: Features) {
        if self.sends.open.iter().any(|(client, ..)| *client == by) {
            return;
        }
        if features & EXPRESS != 0 && self.server.node.state().queue.branches().next().is_some() {
            features |= PARTIES;
        }
        let (number, messages) = (self.begin_send(by, &mut message, features, true), vec![message]);
        let request = match self.draw(3) {
            _ if features & EXPRESS != 0 => leader::Request::SendExpress { messages },
            0 => leader::Request::SendPipelined { line: 1 + number as u64, messages },
            _ => durable(messages),
        };
        let request = self.request(by, Request::Queue(request));
        self.sends.open.push((by, request, number));
    }

    /// Returns [`EXPRESS`] for a third of the calls, if the run has express sends.
    pub fn sometimes_express(&mut self) -> Features {
        if self.draw(3) == 0 { self.features & EXPRESS } else { 0 }
    }

    pub fn read_sends(&mut self) {
        for open @ (_, request, number) in std::mem::take(&mut self.sends.open) {
            let sent = &mut self.sends.all[number];
            match self.server.answer(request) {
                None => self.sends.open.push(open),
                Some(Err(_)) => self.end_send(number, EventKind::Fail),
                Some(Ok(_)) if sent.features & EXPRESS == 0 => self.end_send(number, EventKind::Ok),
                Some(Ok(_)) => {
                    sent.is_acknowledged_early = true;
                    let (process, message) = (sent.process.clone(), sent.label.clone());
                    self.end_send(number, EventKind::Unknown);
                    self.record(&process, EventKind::Info(Fact::Express { message }));
                    self.sends.express_senders.insert(process);
                }
            }
        }
    }

    /// The epoch has ended, and with it all connections.
    pub fn lose_sends(&mut self) {
        self.sends.express_senders.clear();
        self.sends.epoch_start = self.sends.all.len();
        for (.., number) in std::mem::take(&mut self.sends.open) {
            self.end_send(number, EventKind::Unknown);
        }
    }
}
