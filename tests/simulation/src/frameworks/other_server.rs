//! A queue manager whose consumers belong to another coordinator, which alone knows of their early markers (P136). A
//! consumer may lose its session or time out, and commit its rows all the same. The coordinator is a stand-in that
//! scans, and that ends each such branch as a real one does after its check.

use std::time::Duration;

use handfast_checker::history::{EventKind, Fact, History, Row};
use handfast_protocol::{AbortCause, Bqual, ConnectionId, CoordinatorId, CountedBlame, GlobalId, Incarnation};
use handfast_protocol::{Timestamp, Xid};
use handfast_queue::{SettingsInForce, leader};
use handfast_state_machine::{Event, Refusal, Request, Response};
use handfast_test_requests::receive_request;
use handfast_wal::disk::SplitMix64;
use uuid::Uuid;

use super::{OPERATOR, ORDERS, Reached, TIMEOUT, audit, message, rows_of, sent_for};
use crate::delivery::Violation;
use crate::limits::ABANDONED_MAX;
use crate::member::Member;
use crate::names;

const COORDINATOR: CoordinatorId = CoordinatorId(Uuid::from_u128(2));
const SCAN_INTERVAL: Duration = Duration::from_secs(4);
const STEPS_WITH_FAULTS: u64 = 40;
const STEPS_MAX: u64 = 2_000;

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    /// The transactions whose branches have ended early, and whose database transactions are open, with their orders.
    open: Vec<(GlobalId, String)>,
    rows: Vec<Row>,
    history: History,
}

/// Plays the run of this seed, up to its first violation.
pub fn play(seed: u64) -> Result<Reached, Violation> {
    let mut world = World::new(seed);
    for sequence in 1..=STEPS_MAX {
        let has_faults = sequence <= STEPS_WITH_FAULTS;
        match world.random.below(4) {
            0 => world.end_open_transaction(),
            1 => world.scan(),
            _ => world.consume(sequence, has_faults),
        }
        let has_left = |part| world.server.messages(&format!("{}{part}", names::orders())).is_empty();
        if world.open.is_empty() && has_left("") && has_left("+later") {
            return audit(&world.server, world.now, world.history, world.rows);
        }
    }
    Err(Violation { property: "A16", fact: "an order is left after the last fault".to_owned() })
}

fn branch_of(id: GlobalId) -> Xid {
    id.branch(Bqual::new(names::QUEUES).expect("the name is short"))
}

impl World {
    fn new(seed: u64) -> World {
        let (now, random) = (Timestamp(1_000), SplitMix64::new(seed));
        let (server, history) = (Member::new(1, now), History::default());
        let mut world = World { server, now, random, open: Vec::new(), rows: Vec::new(), history };
        for name in [names::orders(), names::shipments()] {
            let mut settings = SettingsInForce::default();
            settings.max_abandoned = ABANDONED_MAX;
            world.ask(OPERATOR, leader::Request::CreateQueue { name, settings: settings.into() });
        }
        for order in (0..ORDERS).map(|number| format!("order{number}")) {
            let messages = vec![message(names::orders(), &order, None)];
            world.ask(OPERATOR, leader::Request::Send { xid: None, producer: None, messages });
            world.note(Fact::EarlyWork { rows: rows_of(&order).into(), sent: sent_for(&order), received: Some(order) });
        }
        world
    }

    fn note(&mut self, fact: Fact) {
        self.history.push(self.now.0 * 1_000, "driver", EventKind::Info(fact));
    }

    fn request(&mut self, connection: ConnectionId, request: Request) -> Result<Response, Refusal> {
        self.server.call(self.now, connection, request).expect("it does not wait")
    }

    fn ask(&mut self, connection: ConnectionId, request: leader::Request) -> Response {
        self.request(connection, Request::Queue(request)).expect("it is not refused")
    }

    fn consume(&mut self, sequence: u64, has_faults: bool) {
        let id = GlobalId { coordinator: COORDINATOR, incarnation: Incarnation(1), epoch: 1, sequence };
        let (xid, connection) = (branch_of(id), ConnectionId(OPERATOR.0 + sequence));
        self.ask(connection, leader::Request::Start { xid: xid.clone(), timeout: TIMEOUT });
        let (queue, wait) = (names::orders(), Duration::ZERO);
        let receive = receive_request(Some(xid.clone()), queue, wait);
        let Response::Queue(leader::Response::Received(received)) = self.ask(connection, receive) else {
            self.ask(connection, leader::Request::Rollback { xid, blame: None });
            return;
        };
        let order = received.message.properties.label;
        match self.random.below(3) {
            0 if has_faults => self.server.step(self.now, Event::Disconnected { connection }),
            1 if has_faults => self.scan(),
            _ => return self.commit(connection, id, &order),
        }
        self.open.push((id, order));
    }

    fn commit(&mut self, connection: ConnectionId, id: GlobalId, order: &str) {
        let (xid, messages) = (branch_of(id), vec![message(names::shipments(), &sent_for(order), Some(id))]);
        self.ask(connection, leader::Request::Send { xid: Some(xid.clone()), producer: None, messages });
        self.ask(connection, leader::Request::End { xid: xid.clone() });
        for request in
            [leader::Request::Prepare { xid: xid.clone() }, leader::Request::Commit { xid, one_phase: false }]
        {
            self.request(OPERATOR, Request::Participant(request)).expect("the branch has not failed");
        }
        self.store_rows(id, order);
    }

    fn store_rows(&mut self, id: GlobalId, order: &str) {
        self.rows.extend(rows_of(order).map(|key| Row { key, by: id.to_string(), tokens: 0 }));
    }

    /// Passes the time until the coordinator's next scan, in which every branch times out.
    fn scan(&mut self) {
        self.now = self.now.after(SCAN_INTERVAL);
        self.server.step(self.now, Event::Tick);
        let scan = Request::Recover { coordinator: COORDINATOR, after: None, limit: ORDERS };
        self.request(OPERATOR, scan).expect("a coordinator may scan");
    }

    /// A framework commits or rolls back, and the coordinator tells the queue manager what its check has found.
    fn end_open_transaction(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let (id, order) = self.open.swap_remove(self.random.below(self.open.len() as u64) as usize);
        let blame = self.random.coin().then(|| CountedBlame::Reject { error: "rows are stored".to_owned() });
        if blame.is_some() {
            self.store_rows(id, &order);
            self.note(Fact::ExpectedDeadLetter { message: order, reason: "Rejected".to_owned(), may: true });
        }
        let abort = leader::Request::Abort {
            xid: branch_of(id),
            cause: AbortCause { reason: String::new(), blame, is_outage: false },
        };
        // A queue manager that has not held the branch may have forgotten it.
        self.request(OPERATOR, Request::Participant(abort)).ok();
    }
}
