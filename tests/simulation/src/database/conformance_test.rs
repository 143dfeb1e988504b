//! Runs the drivers' conformance suite (`crates/db/src/conformance`) against the simulated databases, to show that they
//! behave like PostgreSQL, SQLite and MariaDB.

#![allow(clippy::unwrap_used, reason = "in a test")]

use std::sync::{Mutex, MutexGuard};

use async_trait::async_trait;
use handfast_coordinator::{CallFailed, CallId, Identity, ResourceRequest, ResourceResponse};
use handfast_db::Driver;
use handfast_db::conformance::{self, Case, Client, Written};
use handfast_protocol::{Bqual, CoordinatorId, GlobalId, Gtrid, Incarnation, Outcome, ResourceKind, Xid};
use handfast_test_requests::new_resource;
use uuid::Uuid;

use super::driver::BUSY;
use super::image::Change;
use super::{Completion, Connection, Database, OrderRow, Reply, Statement};
use crate::names::ledger;
use crate::payload;
use crate::plan::Mutant;
use crate::server::{Caller, ServerId};

const IDENTITY: Identity =
    Identity { coordinator: CoordinatorId(Uuid::from_u128(0xc0)), incarnation: Incarnation(0xabc), epoch: 5 };

/// Enough slots for every case. The real servers in the other tests have as many.
const SLOTS: u32 = 64;

const CLIENT: Connection = Connection(1);

/// A database that flushes every change at once.
struct Simulated(Mutex<World>);

struct World {
    database: Database,
    calls: u64,
    /// The database's answers that no caller has taken yet.
    responses: Vec<Completion>,
}

impl World {
    fn settle(&mut self) {
        if self.database.flush_is_due {
            self.database.flush();
        }
        self.responses.extend(self.database.take_answered());
    }

    fn answer(&mut self, is_it: impl Fn(&Completion) -> bool) -> Option<Completion> {
        let at = self.responses.iter().position(is_it)?;
        Some(self.responses.remove(at))
    }

    fn execute(&mut self, statement: Statement) -> Reply {
        self.database.execute(CLIENT, statement);
        self.settle();
        match self.answer(|answered| matches!(answered, Completion::Client { .. })) {
            Some(Completion::Client { reply, .. }) => reply,
            _ => panic!("a client of these cases never waits"),
        }
    }

    fn begin(&mut self, id: GlobalId) {
        self.execute(Statement::Rollback);
        let row = OrderRow { order: "order-1".to_owned(), id };
        assert_eq!(self.execute(Statement::Insert(row)), Reply::Done);
    }
}

impl Simulated {
    fn new(kind: ResourceKind) -> Simulated {
        let resource = new_resource(ledger(), kind, "simulated", 0xD0);
        let database = Database { slots: SLOTS, ..Database::new(resource, IDENTITY, Mutant::None) };
        Simulated(Mutex::new(World { database, calls: 0, responses: Vec::new() }))
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap()
    }
}

#[async_trait]
impl Driver for Simulated {
    /// Waits while SQLite's file is locked, as the real driver does.
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        loop {
            let caller = {
                let mut world = self.world();
                world.calls += 1;
                let caller = Caller { server: ServerId::Queues, generation: 1, call: CallId(world.calls) };
                world.database.send_request(caller, &request);
                caller
            };
            let result = loop {
                {
                    let mut world = self.world();
                    world.settle();
                    let is_it = |answered: &Completion| matches!(answered, Completion::Caller { caller: asked, .. } if *asked == caller);
                    if let Some(Completion::Caller { result, .. }) = world.answer(is_it) {
                        break result;
                    }
                }
                tokio::task::yield_now().await;
            };
            match &result {
                Err(CallFailed::Refused { cause, .. }) if cause == BUSY => tokio::task::yield_now().await,
                _ => return result,
            }
        }
    }
}

#[async_trait]
impl Client for Simulated {
    async fn reset(&self) {
        let mut world = self.world();
        world.execute(Statement::Rollback);
        let World { database: Database { live, durable, .. }, .. } = &mut *world;
        for image in [live, durable] {
            image.markers.clear();
            image.orders.clear();
        }
    }

    async fn write(&self, id: GlobalId) -> Written {
        self.world().begin(id);
        self.mark(id).await
    }

    async fn mark(&self, id: GlobalId) -> Written {
        match self.world().execute(Statement::Mark { id }) {
            Reply::Done => Written::Done,
            Reply::Fenced => Written::Conflict,
            Reply::Failed => Written::Failed,
            reply => panic!("{reply:?}"),
        }
    }

    async fn fail(&self) {
        let Identity { coordinator, incarnation, epoch } = IDENTITY;
        let id = GlobalId { coordinator, incarnation, epoch, sequence: 0 };
        let row = OrderRow { order: payload::body(1, true, 0), id };
        assert_eq!(self.world().execute(Statement::Insert(row)), Reply::Refused);
    }

    async fn write_unflushed(&self, id: GlobalId) {
        let mut world = self.world();
        world.begin(id);
        let change = Change::Decide { id, rows: Vec::new(), sends: Vec::new() };
        world.execute(Statement::Rollback);
        world.database.live.apply(&change);
        world.database.written.push(super::Written { change, is_visible: true, waiting: None });
    }

    async fn leave(&self) {
        self.world().database.hang_up(CLIENT);
    }

    async fn end(&self, outcome: Outcome) {
        let statement = match outcome {
            Outcome::Committed => Statement::Commit,
            Outcome::RolledBack => Statement::Rollback,
        };
        let reply = self.world().execute(statement);
        assert!(is_no_error(reply), "{reply:?}");
    }

    async fn awaited(&self) {
        let waits = |world: &World| world.database.profile.is_embedded || !world.database.blocked.is_empty();
        while !waits(&self.world()) {
            tokio::task::yield_now().await;
        }
    }

    async fn prepare(&self, xid: &Xid) {
        let mut world = self.world();
        world.begin(GlobalId::try_from(xid).unwrap());
        assert_eq!(world.execute(Statement::Prepare { xid: xid.clone() }), Reply::Done);
    }

    async fn prepare_open(&self, xid: &Xid) -> bool {
        is_no_error(self.world().execute(Statement::Prepare { xid: xid.clone() }))
    }

    async fn prepare_and_leave(&self, xid: &Xid) {
        let mut world = self.world();
        world.begin(GlobalId::try_from(xid).unwrap());
        world.database.execute(CLIENT, Statement::Prepare { xid: xid.clone() });
        world.database.hang_up(CLIENT);
        world.settle();
        world.responses.clear();
        assert!(world.database.image().has_prepared(xid));
    }

    async fn prepare_foreign(&self, name: &str) {
        let mut world = self.world();
        world.database.write(Change::Prepare { xid: foreign(name), rows: Vec::new(), sends: Vec::new() }, None);
        world.settle();
    }

    async fn is_prepared(&self, name: &str) -> bool {
        self.world().database.image().has_prepared(&foreign(name))
    }

    async fn end_by_hand(&self, xid: &Xid, outcome: Outcome) {
        self.world().database.end_branch(xid.clone(), outcome).unwrap();
    }

    async fn rows(&self) -> Vec<(GlobalId, Outcome)> {
        self.world().database.image().markers.iter().map(|(id, outcome)| (*id, *outcome)).collect()
    }

    async fn restart(&self) {
        let mut world = self.world();
        world.database.crash(0);
        world.database.is_up = true;
    }
}

/// The database answers COMMIT and PREPARE of a failed block without an error (P6).
fn is_no_error(reply: Reply) -> bool {
    matches!(reply, Reply::Done | Reply::RolledBack)
}

fn foreign(name: &str) -> Xid {
    Xid { format_id: 7, gtrid: Gtrid::new(name.to_owned()).unwrap(), bqual: Bqual::new("").unwrap() }
}

/// Runs the cases. Afterwards all visible rows must be durable, because every case flushes.
async fn conforms(simulated: Simulated, cases: Vec<Case>) {
    for case in cases {
        conformance::run(&case, &simulated, &simulated).await.unwrap_or_else(|error| panic!("{error}"));
        let world = simulated.world();
        assert_eq!(world.database.live, world.database.durable, "{}", case.name);
    }
}

#[tokio::test]
async fn postgres_as_last_resource() {
    let kind = ResourceKind::PostgresMarker;
    conforms(Simulated::new(kind), conformance::marker(IDENTITY, &ledger(), kind)).await;
}

#[tokio::test]
async fn sqlite_as_last_resource() {
    let kind = ResourceKind::SqliteMarker;
    conforms(Simulated::new(kind), conformance::marker(IDENTITY, &ledger(), kind)).await;
}

#[tokio::test]
async fn mariadb_as_last_resource() {
    let kind = ResourceKind::MysqlMarker;
    conforms(Simulated::new(kind), conformance::marker(IDENTITY, &ledger(), kind)).await;
}

#[tokio::test]
async fn postgres_with_two_phases() {
    conforms(Simulated::new(ResourceKind::PostgresTwoPhase), conformance::two_phase(IDENTITY, &ledger(), SLOTS)).await;
}
