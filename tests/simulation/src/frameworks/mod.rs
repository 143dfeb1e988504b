//! Simulates applications whose transactions have early markers (P125 to P128, P137, P144, P157, P210). Their frameworks
//! commit, roll back and swallow errors at any step. Meanwhile applications die, transactions time out, the server's
//! calls are late or fail, the database loses power, and in half of the runs the server crashes. The checker judges
//! rows and messages (A60).

mod application;
pub(crate) mod calls;
pub(crate) mod database;
pub mod joins;
pub mod other_server;

use std::collections::BTreeMap;
use std::time::Duration;

use handfast_checker::check_history;
use handfast_checker::history::{DeadLetter, EventKind, Fact, Finding, History, Message, Row};
use handfast_coordinator::{self as coordinator, EarlyMarker, KnownOutcome};
use handfast_protocol::marker::absence_row;
use handfast_protocol::{ConnectionId, GlobalId, Properties, ResourceKind};
use handfast_protocol::{QueueName, ResourceRequest, Timestamp};
use handfast_queue::leader::{self, NewMessage};
use handfast_queue::{SettingsInForce, StoredMessage};
use handfast_state_machine::{Event, Request, Response};
use handfast_test_requests::new_resource;
use handfast_wal::disk::SplitMix64;

use self::application::Application;
use self::calls::Calls;
use self::database::Database;
use crate::delivery::Violation;
use crate::limits::ABANDONED_MAX;
use crate::member::Member;
use crate::names;

const ORDERS: usize = 12;
const STEPS: u64 = 1_200;
/// After the last fault, one careful application has this many rounds for the remaining orders.
const ROUNDS_MAX: u64 = 2_000;
const TIMEOUT: Duration = Duration::from_secs(3);
const OPERATOR: ConnectionId = ConnectionId(1);

/// What a run has reached.
#[derive(Debug, Default)]
pub struct Reached {
    pub sent: usize,
    pub dead_letters: usize,
    /// Sends outside a transaction that have followed a commit at the database.
    pub plain_sends: usize,
    /// Opening statements that have met a `rolled_back` row.
    pub fenced_out: usize,
    /// Responses which said that the database's transaction is still open.
    pub told_open: usize,
    /// Opening statements that have run after the end of their anchor's transaction.
    pub unanchored: usize,
}

/// What the simulator knows of a transaction.
#[derive(Debug, Default)]
struct Attempt {
    /// The name of its rows and its send, which is that of its order if it has received one.
    work: String,
    began_at: Timestamp,
    is_prepared: bool,
    has_absence_row: bool,
    told: Option<KnownOutcome>,
    is_unanchored: bool,
}

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    database: Database,
    applications: Vec<Application>,
    reports_ahead: bool,
    /// Every other transaction then writes a send row.
    has_send_rows: bool,
    attempts: BTreeMap<GlobalId, Attempt>,
    calls: Calls,
    last_connection: u64,
    history: History,
    reached: Reached,
}

/// Plays the run of this seed, up to its first violation.
pub fn play(seed: u64) -> Result<Reached, Violation> {
    let mut world = World::new(seed);
    let (restarts, fault_one_in) = (world.random.coin(), [8, 25, 80][world.draw(3)]);
    for _ in 0..STEPS {
        if world.draw(fault_one_in) == 0 {
            world.fault(restarts)?;
        } else {
            world.step()?;
        }
    }
    world.finish()?;
    world.judge()
}

/// A message whose label has its key and the transaction that sends it.
fn message(queue: QueueName, key: &str, by: Option<GlobalId>) -> NewMessage {
    let label = by.map_or(key.to_owned(), |by| format!("{key} {by}"));
    NewMessage { properties: Properties { label, ..Properties::default() }, ..crate::features::message(queue) }
}

fn labelled(stored: &StoredMessage) -> Message {
    let mut words = stored.properties.label.split(' ').map(str::to_owned);
    Message { key: words.next().unwrap_or_default(), by: words.next(), ..Message::default() }
}

fn rows_of(work: &str) -> [String; 2] {
    [format!("{work}-debit"), format!("{work}-credit")]
}

fn sent_for(work: &str) -> String {
    format!("{work}-shipment")
}

impl World {
    fn new(seed: u64) -> World {
        let now = Timestamp(1_000);
        let kinds = [ResourceKind::PostgresMarker, ResourceKind::MysqlMarker, ResourceKind::SqliteMarker];
        let kind = kinds[(seed % 3) as usize];
        let mut world = World {
            server: if seed.is_multiple_of(4) { Member::of_cluster(1, now, seed) } else { Member::new(1, now) },
            now,
            random: SplitMix64::new(seed),
            database: Database::new(kind),
            applications: Vec::new(),
            reports_ahead: [2, 4].contains(&(seed % 5)),
            has_send_rows: seed % 7 < 3,
            attempts: BTreeMap::new(),
            calls: Calls::default(),
            last_connection: OPERATOR.0,
            history: History::default(),
            reached: Reached::default(),
        };
        let resource = new_resource(names::ledger(), kind, "", 1);
        world.operate(Request::Coordinator(coordinator::Request::AddResource { resource }));
        for name in [names::orders(), names::shipments()] {
            let mut settings = SettingsInForce::default();
            settings.max_abandoned = ABANDONED_MAX;
            world.operate(Request::Queue(leader::Request::CreateQueue { name, settings: settings.into() }));
        }
        for order in (0..ORDERS).map(|number| format!("order{number}")) {
            let messages = vec![message(names::orders(), &order, None)];
            world.operate(Request::Queue(leader::Request::Send { xid: None, producer: None, messages }));
            world.note(
                "driver",
                Fact::EarlyWork { rows: rows_of(&order).into(), sent: sent_for(&order), received: Some(order) },
            );
        }
        // At PostgreSQL, `join` inserts its marker last.
        let joined = if kind == ResourceKind::PostgresMarker { EarlyMarker::Within } else { EarlyMarker::Joined };
        for (marker, receives) in [(EarlyMarker::Within, true), (joined, true), (EarlyMarker::Within, false)] {
            world.applications.push(Application::new(marker, receives));
        }
        world
    }

    fn draw(&mut self, below: usize) -> usize {
        self.random.below(below as u64) as usize
    }

    fn connect(&mut self) -> ConnectionId {
        self.last_connection += 1;
        ConnectionId(self.last_connection)
    }

    fn operate(&mut self, request: Request) -> Response {
        self.server.call(self.now, OPERATOR, request).expect("it does not wait").expect("it is not refused")
    }

    fn note(&mut self, process: &str, fact: Fact) {
        self.history.push(self.now.0 * 1_000, process, EventKind::Info(fact));
    }

    fn step(&mut self) -> Result<(), Violation> {
        let (application, call) = (self.draw(self.applications.len()), self.draw(self.calls.running.len().max(1)));
        match self.draw(20) {
            0..=8 => self.go_on(application),
            9..=11 => _ = self.server.commit(self.now),
            12..=16 => self.execute(call)?,
            17..=18 => self.calls.respond(&mut self.server, self.now, &mut self.random),
            _ => self.pass(Duration::from_millis(10)),
        }
        self.collect();
        Ok(())
    }

    fn fault(&mut self, restarts: bool) -> Result<(), Violation> {
        let application = self.draw(self.applications.len());
        match self.draw(24) {
            0..=4 => self.commit_database(application),
            5..=6 => self.database.roll_back(application),
            7..=10 => self.throw(application),
            11 => self.disconnect(application),
            12 => self.die(application),
            13 => self.pass(Duration::from_secs(2)),
            14 => self.pass(Duration::from_secs(61)),
            15..=16 => self.calls.fail(&mut self.server, self.now),
            17..=18 => self.database.lose_power(),
            19 if restarts => self.restart(),
            20 if restarts => self.stall_log()?,
            _ => self.pause_applications()?,
        }
        self.collect();
        Ok(())
    }

    /// The applications stand still until their transactions have timed out, and the server has checked the markers.
    fn pause_applications(&mut self) -> Result<(), Violation> {
        self.pass(TIMEOUT);
        for _ in 0..8 {
            self.collect();
            (0..self.calls.running.len()).rev().try_for_each(|at| self.execute(at))?;
            self.calls.respond(&mut self.server, self.now, &mut self.random);
        }
        Ok(())
    }

    /// The server commits no entry while the applications commit at the database and marker rows fall due. Then it
    /// crashes.
    fn stall_log(&mut self) -> Result<(), Violation> {
        for application in 0..self.applications.len() {
            (0..3).for_each(|_| self.go_on(application));
            self.commit_database(application);
        }
        for _ in 0..self.draw(5) {
            self.pass(Duration::from_secs(61));
            self.pause_applications()?;
        }
        self.restart();
        Ok(())
    }

    fn pass(&mut self, duration: Duration) {
        self.now = self.now.after(duration);
        self.server.step(self.now, Event::Tick);
    }

    /// Takes the server's calls and its responses to the applications.
    fn collect(&mut self) {
        self.calls.collect(&mut self.server, self.now);
        for (request, response) in std::mem::take(&mut self.server.responses) {
            self.applications.iter_mut().for_each(|application| application.deliver(request, &response));
        }
    }

    /// Runs the next statement of a call, unless it waits for a lock.
    fn execute(&mut self, at: usize) -> Result<(), Violation> {
        let Some(call) = self.calls.running.get_mut(at) else { return Ok(()) };
        let is_prepared = |id: &&GlobalId| self.database.is_open(**id) && self.attempts[*id].is_prepared;
        if let ResourceRequest::FenceAll { ids } = &call.request
            && let Some(id) = ids.iter().find(is_prepared)
        {
            return Err(Violation { property: "A24", fact: format!("a fence waits for {id}, which is prepared") });
        }
        if let Some(response) = self.database.execute(call) {
            self.calls.complete(at, response);
        }
        Ok(())
    }

    fn restart(&mut self) {
        self.calls.abandon();
        let (more, kept) = (self.draw(3), self.draw(20));
        self.server.crash(self.now, more, kept);
        (0..self.applications.len()).for_each(|application| self.lose_session(application));
        let unread = self.attempts.iter().filter(|(_, attempt)| attempt.has_absence_row && attempt.told.is_none());
        let forgotten: Vec<String> = unread.map(|(id, _)| absence_row(*id).to_string()).collect();
        forgotten.into_iter().for_each(|transaction| self.note("server", Fact::EarlyForgotten { transaction }));
    }

    /// Ends all applications but one, which takes the remaining orders without a fault.
    fn finish(&mut self) -> Result<(), Violation> {
        (0..self.applications.len()).for_each(|application| self.die(application));
        for _ in 0..ROUNDS_MAX {
            while self.server.commit(self.now) || !self.calls.running.is_empty() && self.database.is_idle() {
                self.collect();
                self.execute(0)?;
            }
            let list = coordinator::Request::ListTransactions { in_doubt: false, after: None, limit: 1 };
            self.collect();
            let listed = self.operate(Request::Coordinator(list));
            let is_idle = listed == Response::Coordinator(coordinator::Response::Transactions(Vec::new()));
            // Timeouts that repeat can delay an order by more than a minute (P135, Q11).
            let has_left = |part| self.server.messages(&format!("{}{part}", names::orders())).is_empty();
            if is_idle && has_left("") && has_left("+later") {
                return Ok(());
            }
            for at in (0..self.calls.running.len()).rev() {
                self.execute(at)?;
            }
            self.calls.respond(&mut self.server, self.now, &mut self.random);
            self.go_on(0);
            let is_waiting =
                self.applications[0].is_idle() && self.calls.running.is_empty() && self.calls.responses.is_empty();
            self.pass(Duration::from_millis(if is_waiting { 2_000 } else { 10 }));
            self.collect();
        }
        Err(Violation { property: "A16", fact: "a transaction or an order is left after the last fault".to_owned() })
    }

    fn rows(&self) -> Vec<Row> {
        self.database.rows().map(|row| Row { key: row.order.clone(), by: row.id.to_string(), tokens: 0 }).collect()
    }

    fn judge(self) -> Result<Reached, Violation> {
        let messages: Vec<Message> = self.server.messages(names::shipments().as_str()).iter().map(labelled).collect();
        for (id, attempt) in &self.attempts {
            let has_sent = messages.iter().any(|message| message.by == Some(id.to_string()));
            if attempt.told.as_ref().is_some_and(|told| (*told == KnownOutcome::Committed) != has_sent) {
                return Err(Violation { property: "A3", fact: format!("{id} was reported as {:?}", attempt.told) });
            }
            if has_sent && attempt.is_unanchored {
                return Err(Violation { property: "A1", fact: format!("{id} has sent although its anchor was gone") });
            }
        }
        let rows = self.rows();
        let audited = audit(&self.server, self.now, self.history, rows)?;
        let unanchored = self.attempts.values().filter(|attempt| attempt.is_unanchored).count();
        Ok(Reached { sent: audited.sent, dead_letters: audited.dead_letters, unanchored, ..self.reached })
    }
}

/// Adds the final state to the history, and checks that.
fn audit(server: &Member, now: Timestamp, mut history: History, rows: Vec<Row>) -> Result<Reached, Violation> {
    server.node.check_invariants().map_err(|broken| Violation { property: "invariant", fact: broken.to_string() })?;
    let queue = names::shipments().to_string();
    let messages: Vec<Message> = server.messages(&queue).iter().map(labelled).collect();
    let dead_letter = |stored: &StoredMessage| DeadLetter {
        message: labelled(stored),
        queue: names::orders().to_string(),
        reason: format!("{:?}", stored.dead_letter.as_ref().expect("it is a dead letter").reason),
        dead_lettered_at: 0,
        expires_at: None,
    };
    let dead_letters: Vec<_> = server.messages(QueueName::dead_letter().as_str()).iter().map(dead_letter).collect();
    let reached = Reached { sent: messages.len(), dead_letters: dead_letters.len(), ..Reached::default() };
    let rows = Finding::Rows { resource: names::LEDGER.to_owned(), rows };
    for finding in [Finding::Queue { queue, messages, held: 0 }, Finding::DeadLetters { dead_letters }, rows] {
        history.push(now.0 * 1_000, "server", EventKind::Audit(finding));
    }
    // The checker's other properties need the clients' operations, and take rows for proof of a commit.
    let report = check_history(&history);
    for property in ["A60", "A9"] {
        if let Some(violation) = report.violations().find(|violation| violation.id == property) {
            return Err(Violation { property, fact: violation.what });
        }
    }
    Ok(reached)
}
