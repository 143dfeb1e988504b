//! Audits the final state of a run, mostly through the same requests that users have.

use handfast_checker::history::{DeadLetter, EventKind, Fact, Finding, Journaled, Known, ListedKey, Op, Size};
use handfast_coordinator::{self as coordinator, KnownOutcome};
use handfast_protocol::{self as protocol, GlobalId, QueueName, QueuePart};
use handfast_queue::leader::{self, ReplayRequest};
use handfast_queue::orphans::Decision;
use handfast_queue::replay::ReplayCommand;
use handfast_state_machine::{Refusal, Request, Response};
use handfast_test_requests::peek_request;

use super::setup::queues;
use super::{RunResult, World};
use crate::batch::Batch;
use crate::names;
use crate::payload;
use crate::probes::Probe;
use crate::server::ServerId;
use crate::watcher::{self, outcome_of};

/// No queue of a scenario has this many messages.
const ALL: usize = 1_000;

/// No body is longer than this.
const BODY_BYTES: usize = 100_000;

impl World {
    pub(super) fn end(mut self) -> RunResult {
        self.drop_copy();
        self.cancel_refusals();
        // This closes the connections of the last client.
        self.drain();
        self.audit();
        self.audit_members();
        self.audit_orders();
        self.conclude_terms();
        self.probes[Probe::Steps] += self.steps;
        if let Some(database) = &self.database {
            self.probes.add(&database.seen);
        }
        RunResult {
            pending_before: self.servers.iter().map(|(id, server)| (*id, server.pending_before())).collect(),
            injected_at: self.injected_at,
            history: self.history,
            exposed: self.exposed.unwrap_or_default(),
            probes: self.probes,
            steps: self.steps,
            trace: self.trace.unwrap_or_default(),
        }
    }

    /// Completes the first event of the history with the plan, and with whether a recovery must have been seen. Both are known
    /// only at the end.
    fn conclude_terms(&mut self) {
        let first = self.history.events.first_mut();
        if let Some(EventKind::Info(Fact::Run(expectations))) = first.map(|event| &mut event.what) {
            expectations.plan = self.plan.to_string();
            expectations.must_recover = self.must_recover;
            expectations.healthy_within.take_if(|_| self.plan.incidents().next().is_some());
        }
        self.probes[Probe::MustRecover] += u64::from(self.must_recover);
    }

    pub(super) fn found(&mut self, process: &str, finding: Finding) {
        self.record(process, EventKind::Audit(finding));
    }

    /// Reloaded tables lack marker rows, so their commits look lost, and their sends are held (Q79). The operator has
    /// checked the data, and delivers them.
    fn deliver_orphans(&mut self) {
        let process = self.servers[&ServerId::Queues].process.as_ref();
        if process.is_none_or(|process| !process.node().state().queue.has_lost_senders()) {
            return;
        }
        let (resource, replay) = (names::ledger(), |it| Request::Queue(leader::Request::Replay(Box::new(it))));
        let find = ReplayRequest::FindHeld { resource: resource.clone(), since: None, after: None };
        if let Ok(Response::Queue(leader::Response::HeldPage(held))) =
            self.audit_request(ServerId::Queues, replay(find))
        {
            let messages = held.messages.iter().filter_map(|message| message.place).collect();
            let deliver = ReplayCommand::Decide { resource, messages, decision: Decision::Deliver };
            // A planned fault of the disk may end the server, which then gets the request a second time.
            let request = replay(ReplayRequest::Change(deliver));
            if self.audit_tries(ServerId::Queues, request.clone()).is_none() {
                self.audit_tries(ServerId::Queues, request);
            }
        }
    }

    fn audit(&mut self) {
        self.deliver_orphans();
        self.audit_queues();
        self.audit_transactions();
        self.forget_heuristics();
        if let Some(database) = &self.database {
            let image = database.image();
            let rows = image.orders.iter().map(payload::row).collect();
            let prepared = image.prepared.iter().map(|(xid, _)| xid.to_string()).collect();
            let holding = database.holding();
            // A restored server deletes no rows of its earlier incarnation.
            if let Some(key) = image.stray_send_row().filter(|_| self.probes[Probe::Restores] == 0) {
                self.found(names::LEDGER, Finding::Broken { what: format!("P253: the send row {key} stays") });
            }
            self.found(names::LEDGER, Finding::Rows { resource: names::LEDGER.to_owned(), rows });
            self.found(names::LEDGER, Finding::Branches { prepared, holding });
        }
        let ids: Vec<ServerId> = self.servers.keys().copied().collect();
        ids.into_iter().for_each(|id| self.audit_server(id));
    }

    /// After an incident, each order has one row and one shipment (A65, A67, A68). Over ODBC, each client at a copy may
    /// have made one dead letter instead (P161), and one more after each new epoch or further fault.
    fn audit_orders(&mut self) {
        if self.plan.incidents().next().is_none() {
            return;
        }
        let [shipments, dead] = [names::shipments(), QueueName::dead_letter()].map(|queue| self.peek(queue));
        let scenario = self.plan.scenario.clone();
        let rounds = self.watchers[&self.coordinator()].epoch() as usize + self.plan.faults.len() - 1;
        let rejected_max = if scenario.early == 3 { scenario.clients as usize * rounds } else { 0 };
        for order in (1..=scenario.orders).map(payload::name) {
            let is_it = |received: &&leader::Received| payload::received(received).key == order;
            let rows =
                self.database_mut().image().orders.iter().filter(|row| payload::key(&row.order) == order).count();
            let (shipped, is_dead) = (shipments.iter().filter(is_it).count(), dead.iter().any(|it| is_it(&it)));
            let expected = usize::from(!is_dead || dead.len() > rejected_max);
            if (rows, shipped) != (expected, expected) {
                let fault = if rows.max(shipped) > expected { "repeated" } else { "lost" };
                let what = format!("{fault}: {order} has {rows} rows and {shipped} shipments");
                self.found(names::LEDGER, Finding::Broken { what });
            }
        }
    }

    pub(super) fn audit_queues(&mut self) {
        let aside = self.look(names::parked());
        for name in queues() {
            let Some((mut messages, mut held, mut counted)) = self.look(name.clone()) else {
                self.found(ServerId::Queues.name(), Finding::Broken { what: format!("queue {name} is gone") });
                continue;
            };
            if let Some((moved, locked, count)) = aside.as_ref().filter(|_| name == names::shipments()) {
                messages.splice(0..0, moved.iter().cloned());
                (held, counted) = (held + locked, counted + count);
            }
            let queue = name.to_string();
            let counted = Size { messages: counted, bytes: 0 };
            let recounted = Size { messages: messages.len() as u64, bytes: 0 };
            let messages = messages.iter().map(payload::received).collect();
            self.found(ServerId::Queues.name(), Finding::Queue { queue: queue.clone(), messages, held });
            self.found(ServerId::Queues.name(), Finding::Counted { queue, counted, recounted });
            self.audit_keys(&name);
        }
        self.audit_journal();
        let dead_orders = self.look(names::dead_orders()).map(|(messages, ..)| messages).unwrap_or_default();
        let dead_letters = self.peek(QueueName::dead_letter()).iter().chain(&dead_orders).filter_map(dead).collect();
        self.found(ServerId::Queues.name(), Finding::DeadLetters { dead_letters });
    }

    /// The messages that can be received, the number of those that are held, and the number of all. `None`: there is no such queue.
    fn look(&mut self, name: QueueName) -> Option<(Vec<leader::Received>, u64, u64)> {
        let show = Request::Queue(leader::Request::ShowQueue { name: name.clone() });
        match self.audit_request(ServerId::Queues, show) {
            Ok(Response::Queue(leader::Response::Queue(view))) => {
                Some((self.peek(name), view.locked + view.in_doubt, view.messages))
            }
            _ => None,
        }
    }

    /// Lists the keys of a queue, if they count there. The pages are short, so that there are several.
    fn audit_keys(&mut self, queue: &QueueName) {
        // The stored audits of fixtures list no keys of default queues.
        let show = Request::Queue(leader::Request::ShowQueue { name: queue.clone() });
        if self.plan.scenario.keys == 0
            && let Ok(Response::Queue(leader::Response::Queue(view))) = self.audit_request(ServerId::Queues, show)
            && view.settings.order == protocol::Order::Queue
        {
            return;
        }
        let (mut listed, mut after) = (Vec::new(), None);
        loop {
            let list = leader::Request::ListKeys { queue: queue.clone(), blocked: false, after, limit: 2 };
            match self.audit_request(ServerId::Queues, Request::Queue(list)) {
                Ok(Response::Queue(leader::Response::Keys { keys, next })) => {
                    listed.extend(keys.iter().map(listed_key));
                    after = next;
                }
                Err(Refusal::Queue(leader::RequestRefused::NotKeyed { .. })) => return,
                other => panic!("a keyed queue lists its keys: {other:?}"),
            }
            if after.is_none() {
                return self.found(ServerId::Queues.name(), Finding::Keys { queue: queue.to_string(), keys: listed });
            }
        }
    }

    fn audit_journal(&mut self) {
        let mut messages = Vec::new();
        for received in self.peek(names::orders().with(QueuePart::Journal)) {
            let (_, transaction) = received.journaled.clone().expect("a message of a journal was received");
            messages.push(Journaled { message: payload::received(&received), transaction });
        }
        if !messages.is_empty() || self.plan.scenario.journal > 0 {
            let queue = names::orders().to_string();
            self.found(ServerId::Queues.name(), Finding::Journal { queue, messages });
        }
    }

    fn peek(&mut self, queue: QueueName) -> Vec<leader::Received> {
        let peek = peek_request(queue, ALL, BODY_BYTES);
        let mut batch = match self.audit_request(ServerId::Queues, Request::Queue(peek)) {
            Ok(Response::Queue(leader::Response::Peeked(messages))) => Batch { messages },
            other => panic!("a queue of the scene can be peeked at: {other:?}"),
        };
        while let Some(read) = batch.next_read() {
            match self.audit_request(ServerId::Queues, Request::Queue(read)) {
                Ok(Response::Queue(leader::Response::BodyPart(body))) => batch.fill(body),
                other => panic!("the body of a message can be read: {other:?}"),
            }
        }
        batch.messages
    }

    pub(super) fn audit_transactions(&mut self) {
        let servers: Vec<ServerId> = self.servers.keys().copied().collect();
        for server in servers {
            let views = self.transactions_at(server);
            let is_forced = |view: &&coordinator::TransactionView| view.state == coordinator::TransactionState::Forced;
            let heuristic = views.iter().filter(is_forced).map(|view| view.id.to_string()).collect();
            let open = views.iter().filter(|view| !is_forced(view));
            let open = open.map(|view| format!("{} is {:?}", view.id, view.state)).collect();
            self.found(server.name(), Finding::Transactions { open, heuristic });
        }
        let begun = self.history.events.iter().filter_map(|event| match &event.what {
            EventKind::Ok(Op::Begin { transaction }) => Some(transaction.clone()),
            _ => None,
        });
        for transaction in begun.collect::<Vec<String>>() {
            let id: GlobalId = transaction.parse().expect("it is the name that the coordinator gave");
            let coordinator = self.who_named(id);
            let request = coordinator::Request::Outcome { id, wait: std::time::Duration::ZERO };
            let outcome = match self.audit_request(coordinator, Request::Coordinator(request)) {
                Ok(Response::Coordinator(coordinator::Response::Outcome(known))) => known_of(&known),
                Ok(other) => Known::Open(format!("{other:?}")),
                Err(refusal) => Known::Open(refusal.to_string()),
            };
            self.found(coordinator.name(), Finding::Outcome { transaction, outcome });
        }
    }

    /// An operator dismisses the transactions that had a heuristic outcome. Nothing must be left of them.
    fn forget_heuristics(&mut self) {
        for server in self.servers.keys().copied().collect::<Vec<ServerId>>() {
            // A planned fault of the disk may come only now. The server then starts again, and gets the request a second time.
            for id in self.forced_at(server).into_iter().chain(self.forced_at(server)) {
                let forget = Request::Coordinator(coordinator::Request::Forget { id });
                let response = self.audit_tries(server, forget);
                self.probes[Probe::HeuristicsForgotten] += u64::from(matches!(response, Some(Ok(_))));
            }
            for id in self.forced_at(server) {
                self.found(server.name(), Finding::Broken { what: format!("{id} was forgotten, and is there") });
            }
        }
    }

    fn forced_at(&mut self, server: ServerId) -> Vec<GlobalId> {
        let is_forced = |view: &coordinator::TransactionView| view.state == coordinator::TransactionState::Forced;
        let forced = self.transactions_at(server).into_iter().filter(is_forced);
        forced.map(|view| view.id).collect()
    }

    fn transactions_at(&mut self, server: ServerId) -> Vec<coordinator::TransactionView> {
        let list = coordinator::Request::ListTransactions { in_doubt: false, after: None, limit: ALL };
        match self.audit_request(server, Request::Coordinator(list)) {
            Ok(Response::Coordinator(coordinator::Response::Transactions(views))) => views,
            other => panic!("a coordinator lists its transactions: {other:?}"),
        }
    }

    /// The server whose coordinator began the transaction.
    fn who_named(&self, id: GlobalId) -> ServerId {
        let made = |server: &ServerId| {
            let identity = self.servers[server].process.as_ref().and_then(|process| process.node().identity());
            identity.is_some_and(|identity| identity.coordinator == id.coordinator)
        };
        self.servers.keys().copied().find(made).expect("a server of the scene gave the name")
    }

    pub(super) fn audit_branches(&mut self, id: ServerId) {
        let node = self.servers[&id].process.as_ref().expect("all are up at the end").node();
        let queue = &node.state().queue;
        let prepared = queue.branches().map(ToString::to_string).collect();
        let holding = queue.holding().chain(node.closing()).map(ToString::to_string).collect();
        self.found(id.name(), Finding::Branches { prepared, holding });
    }

    fn audit_server(&mut self, id: ServerId) {
        self.audit_branches(id);
        let process = self.servers[&id].process.as_ref().expect("all are up at the end");
        let node = process.node();
        let broken = node.check_invariants().err();
        // No database of this world loses a commit.
        let coordinator = &node.state().coordinator;
        let loss = coordinator.resources().find_map(|resource| coordinator.loss(&resource.name));
        let loss = loss.filter(|_| !self.may_report_loss());
        let alarm = loss.map(|loss| format!("the server reports the loss of {}", loss.commits));
        let digest = watcher::digest(node.store());
        let watcher = self.watchers.entry(id).or_default();
        let log = Finding::Log {
            first: 1,
            last: process.applied(),
            entries: watcher.count(),
            digest,
            replayed: watcher.digest(),
        };
        let errors = std::mem::take(&mut watcher.errors);
        let changes = std::mem::take(&mut watcher.changes);
        self.found(id.name(), log);
        changes.into_iter().for_each(|change| self.found(id.name(), change));
        for what in errors.into_iter().chain(broken.map(|broken| broken.to_string())).chain(alarm) {
            self.found(id.name(), Finding::Broken { what });
        }
    }
}

fn listed_key(view: &leader::KeyView) -> ListedKey {
    let blocked = view.blocked.as_ref().map(|blocked| match blocked {
        leader::Blocked::Held(xid) => format!("held by {}", watcher::transaction(xid)),
        leader::Blocked::InDoubt(xid) => format!("in doubt in {}", watcher::transaction(xid)),
        leader::Blocked::Retry(at) => format!("retry at {}", at.0),
    });
    ListedKey { key: String::from_utf8_lossy(&view.key).into_owned(), messages: view.messages, blocked }
}

fn dead(received: &leader::Received) -> Option<DeadLetter> {
    let message = &received.message;
    let letter = message.dead_letter.as_ref()?;
    let lives = message.properties.time_to_be_received;
    Some(DeadLetter {
        message: payload::received(received),
        queue: letter.queue.to_string(),
        reason: format!("{:?}", letter.reason),
        dead_lettered_at: letter.dead_at.0,
        expires_at: lives.map(|lives| message.sent_at.after(lives).0),
    })
}

fn known_of(known: &KnownOutcome) -> Known {
    match known {
        KnownOutcome::Committed => Known::Ended(outcome_of(protocol::Outcome::Committed)),
        KnownOutcome::RolledBack(_) => Known::Ended(outcome_of(protocol::Outcome::RolledBack)),
        KnownOutcome::Heuristic(_) => Known::Heuristic,
        KnownOutcome::Undecided(why) => Known::Open(format!("{why:?}")),
        KnownOutcome::Forgotten => Known::Forgotten,
    }
}
