//! Simulates a caller and a responder, on a single server or a cluster. The response queues are closed and deleted at
//! any time, the caller's connection breaks, and the power fails. The checker judges the history (A44).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use handfast_access as access;
use handfast_checker::check_history;
use handfast_checker::history::{EventKind, Fact, History};
use handfast_protocol::{
    Acknowledge, Bqual, ConnectionId, DeliveryOptions, Gtrid, MessageId, Properties, QueueName, RequestId, Rights,
    Settings, SettingsInForce, Timestamp, UserId, UserName, Xid,
};
use handfast_queue::QueueId;
use handfast_queue::leader::{self, NewBody, NewMessage, NewReply, Received};
use handfast_state_machine::{Event, Request, Response};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::member::Member;

const STEPS: u64 = 200;
/// The invariants are checked after this many steps.
const CHECK_EVERY: u64 = 5;

const REQUESTS: &str = "prices";
/// An ordinary response queue that comes and goes.
const REPLIES: &str = "replies";
/// The caller may not send to this queue.
const FORBIDDEN: &str = "payments";

const OPERATOR: ConnectionId = ConnectionId(1);
const RESPONDER: ConnectionId = ConnectionId(2);

/// The responder's progress with its transaction.
enum Phase {
    Idle,
    Received(Box<Received>),
    Replied(MessageId),
    Prepared(MessageId),
    Committing(MessageId, RequestId),
}

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    history: History,
    caller: (UserId, ConnectionId),
    /// The names of the caller's temporary queues are numbered from 1.
    temporaries: u128,
    temporary_ids: BTreeSet<QueueId>,
    phase: Phase,
    transactions: u64,
    /// The response queue of each request that is in its queue.
    waiting: BTreeMap<MessageId, QueueName>,
    seen: BTreeSet<MessageId>,
}

/// Plays the run of this seed, and returns the number of replies that were seen. An odd seed runs on a cluster.
pub fn play(seed: u64) -> Result<u64, Violation> {
    let now = Timestamp(1_000);
    let mut world = World {
        server: if seed.is_multiple_of(2) { Member::new(1, now) } else { Member::of_cluster(1, now, seed) },
        now,
        random: SplitMix64::new(seed),
        history: History::default(),
        caller: (UserId::ADMINISTRATOR, ConnectionId(3)),
        temporaries: 0,
        temporary_ids: BTreeSet::new(),
        phase: Phase::Idle,
        transactions: 0,
        waiting: BTreeMap::new(),
        seen: BTreeSet::new(),
    };
    world.set_up();
    for _ in 0..STEPS / CHECK_EVERY {
        (0..CHECK_EVERY).for_each(|_| world.step());
        let checked = world.server.node.check_invariants();
        checked.map_err(|broken| Violation { property: "invariant", fact: broken.to_string() })?;
    }
    world.judge()
}

fn name(queue: &str) -> QueueName {
    QueueName::new(queue).expect("it is a name")
}

fn caller() -> UserName {
    UserName::new("caller").expect("it is a name")
}

fn message(properties: Properties, options: DeliveryOptions) -> NewMessage {
    let body = NewBody::Inline(Bytes::new());
    NewMessage {
        queue: name(REQUESTS),
        properties,
        body,
        deliver: None,
        order_key: None,
        options: options.boxed(),
        may_reply: false,
        signature: Default::default(),
    }
}

impl World {
    fn set_up(&mut self) {
        let add = access::Request::Add { name: caller(), kind: access::Kind::User, groups: Vec::new(), key: None };
        self.server.send_request(self.now, OPERATOR, Request::Access(add));
        self.create(FORBIDDEN);
        self.create_for_caller(REQUESTS);
        self.create_for_caller(REPLIES);
        self.caller.0 = self.server.node.state().access.id_of(&caller()).expect("it was added");
        self.create_temporary();
    }

    fn step(&mut self) {
        match self.random.below(60) {
            0..=8 => self.request(),
            9..=40 => self.respond(),
            41..=46 => _ = self.commit(),
            47..=49 => self.create_temporary(),
            50 | 51 => self.disconnect_caller(),
            52 => self.delete(QueueName::temporary(self.temporaries)),
            53 | 54 => self.delete(name(REPLIES)),
            55 | 56 => self.create_for_caller(REPLIES),
            57 => {
                let changes = Settings::new().set("closed", "sends").expect("it is a setting");
                self.server.queues(self.now, leader::Request::SetQueue { name: name(REPLIES), changes });
            }
            58 => self.tick(),
            _ => self.crash(),
        }
    }

    fn create(&mut self, queue: &str) {
        let settings = SettingsInForce::allowing(u32::MAX, u32::MAX).into();
        self.server.queues(self.now, leader::Request::CreateQueue { name: name(queue), settings });
        self.settle();
    }

    fn create_for_caller(&mut self, queue: &str) {
        self.create(queue);
        let (on, give, take) = (Some(name(queue)), Rights::WRITE_MESSAGE, Rights::NONE);
        self.server.send_request(
            self.now,
            OPERATOR,
            Request::Access(access::Request::Grant { on, to: caller(), give, take }),
        );
        self.settle();
    }

    fn delete(&mut self, name: QueueName) {
        self.server.queues(self.now, leader::Request::DeleteQueue { name, discard: false, journal: false });
    }

    fn call(&mut self, request: leader::Request) {
        self.server.ask_as(self.caller.0, self.now, self.caller.1, Request::Queue(request));
    }

    fn create_temporary(&mut self) {
        self.temporaries += 1;
        self.call(leader::Request::CreateTemporaryQueue {
            name: QueueName::temporary(self.temporaries),
            changes: Settings::new(),
        });
    }

    fn disconnect_caller(&mut self) {
        self.server.step(self.now, Event::Disconnected { connection: self.caller.1 });
        self.caller.1.0 += 1;
    }

    fn request(&mut self) {
        let mut options = DeliveryOptions::default();
        let queue = match self.random.below(6) {
            0 => name(FORBIDDEN),
            1 | 2 => name(REPLIES),
            _ => QueueName::temporary(self.temporaries),
        };
        if queue.looks_temporary() && self.random.below(2) == 0 {
            (options.acknowledge, options.acknowledge_to) = (Acknowledge::ALL, Some(queue.clone()));
        }
        let messages = vec![message(Properties { response_queue: Some(queue), ..Properties::default() }, options)];
        self.call(leader::Request::Send { xid: None, producer: None, messages });
    }

    fn xid(&self) -> Xid {
        let gtrid = Gtrid::new(Bytes::from(self.transactions.to_string())).expect("it is short");
        Xid { format_id: 1, gtrid, bqual: Bqual::new(Bytes::new()).expect("it is short") }
    }

    /// Commits entries only until the responder has its response. Returns `None` for a refusal.
    fn ask(&mut self, request: leader::Request) -> Option<leader::Response> {
        let request = self.server.send_request(self.now, RESPONDER, Request::Queue(request));
        loop {
            match self.server.answer(request) {
                Some(Ok(Response::Queue(response))) => return Some(response),
                Some(_) => return None,
                None => assert!(self.commit(), "the responder gets no response"),
            }
        }
    }

    fn respond(&mut self) {
        let xid = self.xid();
        self.phase = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Idle => self.receive(),
            Phase::Received(request) => {
                let (id, message) = (request.message.id, message(Properties::default(), DeliveryOptions::default()));
                let reply = NewReply { xid: xid.clone(), request: (id, request.key), message, needs_mark: true };
                if self.ask(leader::Request::SendReply(Box::new(reply))).is_none() {
                    self.record(Fact::ReplyRefused { request: id.to_string() });
                }
                self.ask(leader::Request::End { xid });
                Phase::Replied(id)
            }
            Phase::Replied(id) => match self.random.below(8) {
                0 => self.roll_back(),
                1..=3 => self.start_commit(id, true),
                _ if self.ask(leader::Request::Prepare { xid }).is_some() => Phase::Prepared(id),
                _ => self.refused(id),
            },
            Phase::Prepared(_) if self.random.below(8) == 0 => self.roll_back(),
            Phase::Prepared(id) => self.start_commit(id, false),
            Phase::Committing(id, commit) => {
                self.commit();
                match self.server.answer(commit) {
                    None => Phase::Committing(id, commit),
                    Some(Ok(_)) => Phase::Idle,
                    Some(Err(_)) => self.refused(id),
                }
            }
        };
    }

    fn receive(&mut self) -> Phase {
        self.transactions += 1;
        self.ask(leader::Request::Start { xid: self.xid(), timeout: Duration::from_secs(600) });
        match self.ask(leader::Request::Receive { xid: Some(self.xid()), queue: name(REQUESTS), wait: Duration::ZERO })
        {
            Some(leader::Response::Received(request)) => Phase::Received(request),
            _ => self.roll_back(),
        }
    }

    fn start_commit(&mut self, id: MessageId, one_phase: bool) -> Phase {
        let commit = leader::Request::Commit { xid: self.xid(), one_phase };
        Phase::Committing(id, self.server.send_request(self.now, RESPONDER, Request::Queue(commit)))
    }

    fn roll_back(&mut self) -> Phase {
        self.ask(leader::Request::Rollback { xid: self.xid(), blame: None });
        Phase::Idle
    }

    /// An ordinary queue that is deleted after the reply rolls the transaction back once, as for any send.
    fn refused(&mut self, request: MessageId) -> Phase {
        if self.waiting.get(&request) != Some(&name(REPLIES)) {
            self.record(Fact::ReplyRefused { request: request.to_string() });
        }
        self.roll_back()
    }

    fn crash(&mut self) {
        let (more, kept) = (self.random.below(3) as usize, self.random.below(8) as usize);
        self.server.crash(self.now, more, kept);
        self.caller.1.0 += 1;
        self.observe();
        let found = self.ask(leader::Request::Recover { of: None, after: None, limit: 1 });
        let is_prepared = matches!(found, Some(leader::Response::Branches(xids)) if !xids.is_empty());
        self.phase = match self.phase {
            Phase::Prepared(id) | Phase::Committing(id, _) if is_prepared => Phase::Prepared(id),
            _ => Phase::Idle,
        };
    }

    fn tick(&mut self) {
        self.now.0 += 1_000;
        self.server.step(self.now, Event::Tick);
    }

    fn commit(&mut self) -> bool {
        let has_committed = self.server.commit(self.now);
        self.observe();
        has_committed
    }

    fn settle(&mut self) {
        while self.commit() {}
    }

    fn record(&mut self, fact: Fact) {
        self.history.push(1_000 * self.now.0, "responder", EventKind::Info(fact));
    }

    /// Records the requests that have left their queue, which only a commit can cause, and the new replies.
    fn observe(&mut self) {
        let requests = self.server.messages(REQUESTS).into_iter();
        let waiting = requests.filter_map(|request| Some((request.id, request.properties.response_queue?))).collect();
        for (request, queue) in std::mem::replace(&mut self.waiting, waiting) {
            if !self.waiting.contains_key(&request) {
                let vanished = queue.looks_temporary() && self.server.node.state().queue.queue_named(&queue).is_none();
                let (request, allowed) = (request.to_string(), queue != name(FORBIDDEN));
                self.record(Fact::Replied { request, queue: queue.to_string(), allowed, vanished });
            }
        }
        self.temporary_ids.extend(self.server.node.state().queue.temporary_queues());
        let state = &self.server.node.state().queue;
        let temporaries: Vec<_> =
            state.temporary_queues().filter_map(|id| Some(state.queue(id)?.name.clone())).collect();
        for queue in temporaries.into_iter().chain([name(REPLIES), name(FORBIDDEN), QueueName::dead_letter()]) {
            for reply in self.server.messages(queue.as_str()) {
                let is_acknowledgment = reply.more.as_ref().is_some_and(|more| more.class.is_some());
                if !is_acknowledgment && self.seen.insert(reply.id) {
                    let request = String::from_utf8_lossy(&reply.properties.correlation_id).into_owned();
                    self.record(Fact::ReplySeen {
                        request,
                        queue: reply.dead_letter.is_none().then(|| queue.to_string()),
                    });
                }
            }
        }
    }

    fn judge(mut self) -> Result<u64, Violation> {
        self.disconnect_caller();
        while !matches!(self.phase, Phase::Idle) {
            self.respond();
        }
        self.settle();
        self.tick();
        self.settle();
        if let Some(violation) = check_history(&self.history).violations().find(|violation| violation.id == "A44") {
            return Err(Violation { property: "A44", fact: violation.what });
        }
        let state = &self.server.node.state().queue;
        match self.temporary_ids.iter().find_map(|queue| state.queue(*queue)) {
            Some(left) => {
                Err(Violation { property: "invariant", fact: format!("{} outlasts its connection", left.name) })
            }
            None => Ok(self.seen.len() as u64),
        }
    }
}
