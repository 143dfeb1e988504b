//! Model test: runs random requests, delays, crashes and disconnects against an oracle that knows who should hold each
//! message.
//!
//! At every response, it checks that a message is never dispatched to two branches, after its receive committed, or
//! before an earlier receivable message (G3, G4, P22, P23, P25). After every step, no receive may be waiting while a
//! message is available. At the end, every request must have exactly one response and nothing may have leaked (A16).
//! The state has its own model test.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use handfast_protocol::{
    Caller, ConnectionId, MessageId, Priority, Properties, QueueName, RequestId, Settings, Timestamp, Xid,
};
use handfast_queue::leader::{Action, Event, NewMessage, Received, Request, RequestRefused, Response};
use handfast_queue::{Command, Done, Load, MessageKey, QueueId, SettingsInForce};
use proptest::prelude::*;

use super::world::new_message;
use crate::leader::ops::{Op, QUEUES, XIDS, ops};
use crate::leader::script::xid;
use crate::leader::world::World;

const LEASE: Duration = Duration::from_secs(10);

/// A receive that has no response yet.
#[derive(Debug, Clone)]
struct PendingReceive {
    connection: u64,
    queue: QueueId,
    branch: Option<Xid>,
    until: Timestamp,
}

struct Oracle {
    world: World,
    queues: Vec<QueueId>,
    requests: u64,
    open: BTreeSet<u64>,
    receives: BTreeMap<u64, PendingReceive>,
    purges: BTreeMap<u64, QueueId>,
    openers: BTreeMap<u64, (u64, QueueId)>,
    /// Requests in flight that end a branch.
    deciding: BTreeMap<u64, Xid>,
    /// The branch to which each message was last dispatched.
    held: BTreeMap<MessageKey, Xid>,
    consumed: BTreeSet<MessageId>,
    /// Messages dispatched to receives outside a branch.
    delivered: BTreeSet<MessageId>,
    /// The connections that are known to be exclusive readers, with the time when each became one.
    readers: BTreeMap<QueueId, (u64, Timestamp)>,
    /// Results that are not reported to the leader yet, in log order.
    unreported: VecDeque<(handfast_queue::leader::Proposal, Result<Done, handfast_queue::Refused>)>,
}

impl Oracle {
    fn new() -> Oracle {
        let mut world = World::new();
        for name in &QUEUES[..2] {
            let settings = Arc::new(SettingsInForce::allowing(3, 3));
            let command = Command::CreateQueue { name: name_of(name), settings, principal: String::new() };
            world.apply_command(command).unwrap();
        }
        let queues = QUEUES.iter().map(|name| world.state.queue_named(&name_of(name)).unwrap().id).collect();
        Oracle {
            world,
            queues,
            requests: 0,
            open: BTreeSet::new(),
            receives: BTreeMap::new(),
            purges: BTreeMap::new(),
            openers: BTreeMap::new(),
            deciding: BTreeMap::new(),
            held: BTreeMap::new(),
            consumed: BTreeSet::new(),
            delivered: BTreeSet::new(),
            readers: BTreeMap::new(),
            unreported: VecDeque::new(),
        }
    }

    fn run(&mut self, op: Op) {
        match op {
            Op::Send { connection, queue, branch, count, priority, lives } => {
                let messages = vec![message(QUEUES[queue], priority, lives); count];
                let xid = branch.map(|branch| xid(XIDS[branch]));
                self.send_request(connection, Request::Send { xid, producer: None, messages });
            }
            Op::Receive { connection, queue, branch, wait } => {
                let (branch, wait) = (branch.map(|branch| xid(XIDS[branch])), Duration::from_millis(wait));
                let until = self.world.now.after(wait);
                let pending = PendingReceive { connection, queue: self.queues[queue], branch: branch.clone(), until };
                self.receives.insert(self.requests + 1, pending);
                self.send_request(
                    connection,
                    Request::Receive { xid: branch, queue: name_of(QUEUES[queue]), wait, passes_failed: true },
                );
            }
            Op::Start { connection, branch, timeout } => {
                let (xid, timeout) = (xid(XIDS[branch]), Duration::from_millis(timeout));
                let known = self.world.manager.is_active(&xid);
                self.send_request(connection, Request::Start { xid: xid.clone(), timeout });
                if !known && self.world.manager.is_active(&xid) {
                    // A foreign xid may be reused (P1). The new branch does not hold the previous branch's messages.
                    self.held.retain(|_, holder| *holder != xid);
                }
            }
            Op::End { branch } => self.send_request(1, Request::End { xid: xid(XIDS[branch]) }),
            Op::Prepare { branch, early } => {
                self.end_unless(early, branch);
                self.decide(branch, Request::Prepare { xid: xid(XIDS[branch]) });
            }
            Op::Commit { branch, one_phase, early } => {
                self.end_unless(early, branch);
                self.decide(branch, Request::Commit { xid: xid(XIDS[branch]), one_phase });
            }
            Op::Rollback { branch, blame } => {
                self.send_request(1, Request::Rollback { xid: xid(XIDS[branch]), blame });
            }
            Op::Purge { queue, to_dead_letter } => {
                self.purges.insert(self.requests + 1, self.queues[queue]);
                self.send_request(1, Request::Purge { name: name_of(QUEUES[queue]), to_dead_letter, within: None });
            }
            Op::Set { queue, quota } => {
                let quota = quota.map_or_else(|| "none".to_owned(), |quota| quota.to_string());
                let changes = Settings::new().set("quota-messages", &quota).unwrap();
                self.send_request(1, Request::SetQueue { name: name_of(QUEUES[queue]), changes });
            }
            Op::ReserveCapacity { connection, queue, wait } => {
                let (queue, wait) = (name_of(QUEUES[queue]), Duration::from_millis(wait));
                self.send_request(connection, Request::ReserveCapacity { queue, load: Load::of(4), wait });
            }
            Op::Return { count } => {
                let first = self.keys(QueueId::DEAD_LETTER).into_iter().take(count);
                let message = |key| self.world.state.message(&self.world.store, &key).unwrap().unwrap();
                let ids = first.map(message).map(|message| message.id).collect();
                self.send_request(1, Request::ReturnDeadLetters { ids, to: None });
            }
            Op::Open { connection, queue, wait } => {
                self.openers.insert(self.requests + 1, (connection, self.queues[queue]));
                let wait = Duration::from_millis(wait);
                self.send_request(connection, Request::OpenExclusive { queue: name_of(QUEUES[queue]), wait });
            }
            Op::Close { connection, queue } => {
                self.no_longer_reads(connection, Some(self.queues[queue]));
                self.send_request(connection, Request::CloseExclusive { queue: name_of(QUEUES[queue]) });
            }
            Op::KeepAlive { connection } => self.step(Event::KeepAlive { connection: ConnectionId(connection) }),
            Op::Disconnect { connection } => {
                self.no_longer_reads(connection, None);
                self.step(Event::Disconnected { connection: ConnectionId(connection) });
            }
            Op::Apply { count } => (0..count).for_each(|_| {
                self.report_results();
                self.apply();
                self.report_results();
            }),
            Op::ApplyAhead { count } => (0..count).for_each(|_| self.apply()),
            Op::Pass { millis } => {
                self.world.now.0 += millis;
                self.step(Event::Tick);
            }
            Op::Crash => self.crash(),
        }
        self.nobody_waits_in_vain();
    }

    fn send_request(&mut self, connection: u64, req: Request) {
        self.requests += 1;
        self.open.insert(self.requests);
        let request = RequestId(self.requests);
        self.step(Event::Request { caller: Caller::administrator(request, ConnectionId(connection)), request: req });
    }

    fn end_unless(&mut self, early: bool, branch: usize) {
        if !early {
            self.send_request(1, Request::End { xid: xid(XIDS[branch]) });
        }
    }

    fn decide(&mut self, branch: usize, req: Request) {
        if self.world.manager.is_active(&xid(XIDS[branch])) {
            self.deciding.insert(self.requests + 1, xid(XIDS[branch]));
        }
        self.send_request(1, req);
    }

    fn no_longer_reads(&mut self, connection: u64, queue: Option<QueueId>) {
        self.readers.retain(|of, (reader, _)| *reader != connection || queue.is_some_and(|queue| queue != *of));
    }

    fn crash(&mut self) {
        self.unreported.clear();
        self.open.clear();
        self.receives.clear();
        self.purges.clear();
        self.openers.clear();
        self.deciding.clear();
        self.readers.clear();
        self.held.clear();
        self.world.crash();
    }

    /// Applies one command; a committed receive is consumed from here on.
    fn apply(&mut self) {
        let taken: Vec<MessageKey> = match self.world.next_command() {
            Some(Command::Commit { work, .. }) => work.receives.clone(),
            Some(Command::CommitPrepared { xid, .. }) => {
                self.world.state.branch(xid).map_or_else(Vec::new, |branch| branch.receives.clone())
            }
            _ => Vec::new(),
        };
        let message = |key| self.world.state.message(&self.world.store, key).unwrap();
        let ids: Vec<MessageId> = taken.iter().filter_map(message).map(|message| message.id).collect();
        let Some((proposal, result)) = self.world.apply() else { return };
        if result.is_ok() {
            for id in ids {
                assert!(self.consumed.insert(id), "{id} was received for good twice");
            }
        }
        self.unreported.push_back((proposal, result));
    }

    /// Reports the results to the leader one at a time, so it handles each without knowing the later ones.
    fn report_results(&mut self) {
        while let Some((proposal, result)) = self.unreported.pop_front() {
            self.step(Event::Applied { proposal, result });
        }
    }

    fn step(&mut self, event: Event) {
        for action in self.world.step(event) {
            if let Action::Response { request, response } = action {
                self.answered(request.0, response);
            }
        }
    }

    fn answered(&mut self, request: u64, response: Result<Response, RequestRefused>) {
        assert!(self.open.remove(&request), "request {request} was answered twice: {response:?}");
        self.purges.remove(&request);
        self.deciding.remove(&request);
        let pending = self.receives.remove(&request);
        let opener = self.openers.remove(&request);
        match response {
            Ok(Response::Received(received)) => self.received(&pending.unwrap(), &received),
            Ok(Response::Done) => {
                if let Some((connection, queue)) = opener {
                    self.readers.insert(queue, (connection, self.world.now));
                }
            }
            _ => {}
        }
    }

    fn received(&mut self, pending: &PendingReceive, received: &Received) {
        let (key, id) = (received.key, received.message.id);
        assert_eq!(key.queue, pending.queue);
        if let Some(branch) = &pending.branch {
            assert!(!self.consumed.contains(&id), "{id} was received for good before");
            let why = self.blocked_reason(&key, Some(branch));
            assert_eq!(why, None, "{key:?} was handed out");
            self.first_of_its_queue(&key, branch);
            self.alone(pending, branch);
            self.held.insert(key, branch.clone());
        } else {
            assert!(self.consumed.contains(&id), "{id} is handed out before its receive is durable");
            assert!(self.delivered.insert(id), "{id} was delivered for good twice");
        }
    }

    /// The reason why a message may not be handed out now, if there is one.
    fn blocked_reason(&self, key: &MessageKey, to: Option<&Xid>) -> Option<&'static str> {
        if let Some(holder) = self.held.get(key).filter(|holder| to != Some(holder))
            && self.is_live(holder)
        {
            return Some("a branch holds it");
        }
        if self.world.state.holder(key).is_some() {
            return Some("it is in doubt");
        }
        let status = self.world.state.status(&self.world.store, key).unwrap();
        if status.not_before > self.world.now {
            return Some("it is delayed");
        }
        if status.purge.is_some() {
            return Some("it is to be purged");
        }
        let message = self.world.state.message(&self.world.store, key).unwrap();
        let Some(message) = message else { return Some("it is gone") };
        if key.queue != QueueId::DEAD_LETTER && message.expires_at().is_some_and(|at| at <= self.world.now) {
            return Some("it expired");
        }
        let named = self.world.commands().any(|command| names(command, key));
        named.then_some("a command in flight names it")
    }

    fn is_live(&self, xid: &Xid) -> bool {
        let decided = self.deciding.values().any(|deciding| deciding == xid);
        self.world.manager.is_active(xid) || self.world.state.is_prepared(xid) || decided
    }

    /// Checks that no earlier message was receivable, unless a purge or an unreported result could hide one.
    fn first_of_its_queue(&self, key: &MessageKey, to: &Xid) {
        if self.purges.values().any(|queue| *queue == key.queue) || !self.unreported.is_empty() {
            return;
        }
        for earlier in self.keys(key.queue).into_iter().take_while(|earlier| earlier < key) {
            let held = self.held.get(&earlier) == Some(to);
            assert!(held || self.blocked_reason(&earlier, None).is_some(), "{earlier:?} comes before {key:?}");
        }
    }

    /// Checks that only the exclusive reader receives from the queue or holds any of its messages (P23).
    fn alone(&self, pending: &PendingReceive, branch: &Xid) {
        let Some((reader, since)) = self.readers.get(&pending.queue) else { return };
        if self.world.now >= since.after(LEASE) {
            return;
        }
        assert_eq!(*reader, pending.connection, "only the exclusive reader receives");
        assert_eq!(self.world.state.in_doubt_on(pending.queue), 0, "something is in doubt");
        let others = self.held.iter().filter(|(key, holder)| key.queue == pending.queue && *holder != branch);
        for (key, holder) in others {
            let there = self.world.state.message(&self.world.store, key).unwrap().is_some();
            assert!(!there || !self.is_live(holder), "{holder} holds {key:?} beside the exclusive reader");
        }
    }

    /// Checks that every waiting receive is woken: as long as one waits, there is no message that it could receive.
    fn nobody_waits_in_vain(&self) {
        if !self.unreported.is_empty() || self.world.in_flight() > 0 {
            return;
        }
        for pending in self.receives.values() {
            if self.readers.contains_key(&pending.queue) || self.purges.values().any(|queue| *queue == pending.queue) {
                continue;
            }
            let free = self.keys(pending.queue).into_iter().find(|key| self.blocked_reason(key, None).is_none());
            assert_eq!(free, None, "{pending:?} waits in vain");
            assert!(pending.until > self.world.now || self.world.manager.next_tick() <= Some(self.world.now));
        }
    }

    fn keys(&self, queue: QueueId) -> Vec<MessageKey> {
        let mut keys = Vec::new();
        let all = usize::MAX;
        let mut visit = |key, _| {
            keys.push(key);
            ControlFlow::Continue(())
        };
        self.world.state.scan(&self.world.store, queue, None, all, all, &mut visit).unwrap();
        keys
    }

    /// Ends all branches and connections.
    fn finish(&mut self) {
        for name in XIDS {
            self.send_request(1, Request::Rollback { xid: xid(name), blame: None });
        }
        (1..4).for_each(|connection| self.step(Event::Disconnected { connection: ConnectionId(connection) }));
        for _ in 0..40 {
            self.report_results();
            while self.world.in_flight() > 0 {
                self.apply();
                self.report_results();
            }
            self.world.now.0 += 70_000;
            self.step(Event::Tick);
        }
        for name in XIDS {
            self.send_request(1, Request::Rollback { xid: xid(name), blame: None });
        }
        while self.world.in_flight() > 0 {
            self.apply();
            self.report_results();
        }
        assert_eq!(self.open, BTreeSet::new(), "every request is answered");
        self.world.manager.check_idle().unwrap();
        for queue in &self.queues {
            assert_eq!(self.world.state.in_doubt_on(*queue), 0);
        }
    }
}

fn message(queue: &str, priority: u8, lives: Option<u64>) -> NewMessage {
    let properties = Properties {
        priority: Priority::new(priority).unwrap(),
        time_to_be_received: lives.map(Duration::from_millis),
        ..Properties::default()
    };
    NewMessage { properties, ..new_message(name_of(queue), "body") }
}

fn names(command: &Command, key: &MessageKey) -> bool {
    match command {
        Command::Commit { work, .. } | Command::Foreign(handfast_queue::ForeignCommand::Prepare { work, .. }) => {
            work.receives.contains(key)
        }
        Command::Return { messages, .. }
        | Command::ReturnDelayed { messages, .. }
        | Command::Expire { messages }
        | Command::ReturnDeadLetters { messages, .. } => messages.contains(key),
        Command::Sweep { from, through, .. } => from <= key && key <= through,
        _ => false,
    }
}

fn name_of(name: &str) -> QueueName {
    QueueName::new(name).unwrap()
}

proptest! {
    #[test]
    fn delivers_every_message_once_in_order(ops in ops()) {
        let mut oracle = Oracle::new();
        ops.into_iter().for_each(|op| oracle.run(op));
        oracle.finish();
    }
}
