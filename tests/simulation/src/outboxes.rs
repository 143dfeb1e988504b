//! Simulates the drain of an outbox (O1, O3, O5), or a trigger that sends the rows of a table (O12). Its commits are left in
//! doubt, the server crashes or fails over, and the database returns to earlier states. Each row must become one message,
//! in order (A70). Only the drain of the outbox's user may send as a row, and only an administrator may change its
//! resource (A71).

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_access as access;
use handfast_coordinator::{self as coordinator, Report, Votes};
use handfast_protocol::{
    ConnectionId, GlobalId, OUTBOX_ID_HEADER, OUTBOX_ROW_HEADER, QueueName, Resource, ResourceKind, ResourceName,
};
use handfast_protocol::{
    PasswordPolicy, ResourceRequest, ResourceResponse, Rights, RowDigest, TABLE_ROW_HEADER, TableRow, Timestamp,
    UserId, UserName,
};
use handfast_queue::leader::ReplayRequest;
use handfast_queue::orphans::Decision;
use handfast_queue::replay::ReplayCommand;
use handfast_queue::{SettingsInForce, leader};
use handfast_state_machine::local_branch;
use handfast_state_machine::{Action, Event, OutboxRefused, OutboxRequest, Refusal, Request, Response, Sizes};
use handfast_wal::disk::SplitMix64;
use uuid::Uuid;

use crate::database::{Change, Image, OrderRow};
use crate::delivery::Violation;
use crate::features::message;
use crate::member::Member;
use crate::outages::require;

const STEPS: u64 = 200;
const ROWS_KEPT: u64 = 8;
const TABLE: &str = "outbox";
const TRIGGER_ID_HEADER: &str = "row";
const ADMINISTRATOR: UserId = UserId::ADMINISTRATOR;

/// How often a run has reached the cases of O5.
#[derive(Debug, Clone, Copy, Default)]
pub struct Reached {
    pub repeated_rows: u64,
    pub operators: u64,
}

/// Who sends the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    Drain,
    Trigger,
}

struct World {
    reader: Reader,
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    resource: Resource,
    /// Its orders are the rows that the drain has deleted.
    database: Image,
    earlier: Vec<Image>,
    /// The rows are numbered from 0.
    inserted: u64,
    /// The rows that the operator has deleted.
    removed: BTreeSet<u64>,
    is_connected: bool,
    connections: u64,
    received: Vec<u64>,
    /// The outbox's user, and one who may send and register resources.
    users: [UserId; 2],
    reached: Reached,
}

/// Plays the run of this seed, up to its first fault.
pub fn play(reader: Reader, seed: u64) -> Result<Reached, Violation> {
    let now = Timestamp(1_000);
    let kind = if seed.is_multiple_of(2) { ResourceKind::PostgresMarker } else { ResourceKind::PostgresTwoPhase };
    let (name, id) = (ResourceName::new("shop").expect("it is a name"), Uuid::from_u128(1));
    let (address, schema) = (String::new(), String::new());
    let mut world = World {
        reader,
        server: if seed.is_multiple_of(3) { Member::of_cluster(1, now, seed) } else { Member::new(1, now) },
        now,
        random: SplitMix64::new(seed),
        resource: Resource { name, kind, address, id, schema, foreign_keys: false, passwords: PasswordPolicy::Bound },
        database: Image::default(),
        earlier: Vec::new(),
        inserted: 0,
        removed: BTreeSet::new(),
        is_connected: false,
        connections: 0,
        received: Vec::new(),
        users: [ADMINISTRATOR; 2],
        reached: Reached::default(),
    };
    world.register();
    (0..STEPS).try_for_each(|_| world.step())?;
    world.finish().map(|()| world.reached)
}

fn orders() -> QueueName {
    QueueName::new("orders").expect("it is a name")
}

fn digest(row: u64) -> RowDigest {
    RowDigest(u128::from(row).to_be_bytes())
}

fn send(id: Option<GlobalId>, row: &str) -> Request {
    let mut message = message(orders());
    message.properties.extension.push((OUTBOX_ID_HEADER.to_owned(), row.to_owned().into()));
    let digest = row.parse().ok().map(|row| (OUTBOX_ROW_HEADER.to_owned(), digest(row).0.to_vec().into()));
    message.properties.extension.extend(digest);
    Request::Queue(leader::Request::Send { xid: id.map(local_branch), producer: None, messages: vec![message] })
}

impl World {
    fn register(&mut self) {
        self.server.sizes = Some(Sizes { outbox_rows_kept: ROWS_KEPT, ..Sizes::default() });
        self.server.crash(self.now, 0, 0);
        let create = leader::Request::CreateQueue { name: orders(), settings: SettingsInForce::default().into() };
        let add = coordinator::Request::AddResource { resource: self.resource.clone() };
        let names = ["shop", "deployer"].map(|name| UserName::new(name).expect("it is a name"));
        let mut requests = vec![Request::Queue(create), Request::Coordinator(add)];
        for name in names.clone() {
            let grant = |on, give| access::Request::Grant { on, to: name.clone(), give, take: Rights::NONE };
            let grants = [grant(Some(orders()), Rights::WRITE_MESSAGE), grant(None, Rights::SET_PROPERTIES)];
            let add = access::Request::Add { name, kind: access::Kind::User, groups: Vec::new(), key: None };
            requests.extend([add].into_iter().chain(grants).map(Request::Access));
        }
        let (resource, table, user) = (self.resource.clone(), Some(TABLE.to_owned()), Some(names[0].clone()));
        requests.push(Request::Outbox(Box::new(OutboxRequest::Set { resource, table, user })));
        for request in requests {
            assert!(matches!(self.call(ADMINISTRATOR, request), Some(Ok(_))), "the setup is valid");
        }
        self.users = names.map(|name| self.server.node.state().outbox_user(Some(name)).expect("it was added"));
        self.pass(1);
        self.earlier.push(self.database.clone());
    }

    fn step(&mut self) -> Result<(), Violation> {
        match self.random.below(100) {
            0..=19 => self.inserted += 1 + self.random.below(3),
            20..=54 => self.drain(true)?,
            55..=69 => self.execute(),
            70..=79 => self.pass(1),
            80..=87 => self.receive()?,
            88..=89 => self.crash(),
            90 => self.pass(70),
            91..=93 => self.restore(),
            _ => self.exceed_rights()?,
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Violation> {
        for _ in 0..self.inserted + STEPS {
            self.pass(1);
            if self.table().next().is_some() {
                self.drain(false)?;
            }
        }
        self.receive()?;
        let (left, received) = (Vec::from_iter(self.table()), &self.received);
        require(left.is_empty(), "A70", || format!("the drain has stalled at {left:?}"))?;
        require(received.len() as u64 == self.inserted, "A70", || format!("a lost row: only {received:?}"))?;
        require(received.is_sorted(), "A70", || format!("rows out of order: {received:?}"))?;
        require(self.server.followers_agree(self.now), "A18", || "the members differ".to_owned())
    }

    fn table(&self) -> impl Iterator<Item = u64> {
        let deleted: BTreeSet<u64> = self.database.orders.iter().filter_map(|row| row.order.parse().ok()).collect();
        (0..self.inserted).filter(move |row| !deleted.contains(row) && !self.removed.contains(row))
    }

    fn begin(&mut self, user: UserId) -> Option<GlobalId> {
        match self.ask(user, coordinator::Request::Begin { timeout: Duration::ZERO })? {
            coordinator::Response::Begun { id, .. } => Some(id),
            _ => None,
        }
    }

    fn admit(&mut self, id: GlobalId, rows: &[u64]) -> Option<Result<Response, Refusal>> {
        let (name, rows) = (self.resource.name.clone(), rows.iter().copied().map(digest).collect());
        self.ask_leader(OutboxRequest::Admit { name, table: TABLE.to_owned(), id, rows })
    }

    /// Moves one batch as the real drain does, unless its rows are locked.
    fn drain(&mut self, may_fail: bool) -> Result<(), Violation> {
        let (name, user, size) = (self.resource.name.clone(), self.users[0], 1 + self.random.below(3));
        if !std::mem::replace(&mut self.is_connected, true) {
            self.connections += 1;
            self.ask_leader(OutboxRequest::Connected { name: name.clone() });
        }
        let rows = Vec::from_iter(self.table().take(size as usize));
        if rows.is_empty() || !self.database.prepared.is_empty() {
            return Ok(());
        }
        let Some(id) = self.begin(user) else { return Ok(()) };
        let enlisted = self.ask(user, coordinator::Request::Enlist { id, resource: name });
        let sent = enlisted.and_then(|_| match self.reader {
            Reader::Drain => self.send_as_drain(id, &rows),
            Reader::Trigger => self.send_as_trigger(id, &rows),
        });
        match sent {
            Some(Ok(_)) => {}
            refused => {
                self.ask(user, coordinator::Request::Rollback { id });
                let Some(Err(Refusal::Outbox(refused))) = refused else { return Ok(()) };
                return if matches!(*refused, OutboxRefused::BeyondRows { .. }) { self.operate() } else { Ok(()) };
            }
        }
        let luck = if may_fail { self.random.below(12) } else { u64::MAX };
        self.commit(id, rows.iter().map(|row| OrderRow { order: row.to_string(), id }).collect(), luck);
        Ok(())
    }

    fn send_as_drain(&mut self, id: GlobalId, rows: &[u64]) -> Option<Result<Response, Refusal>> {
        let were_sent = match self.admit(id, rows) {
            Some(Ok(Response::SentRows(were_sent))) => were_sent,
            refused => return refused,
        };
        for (row, was_sent) in rows.iter().zip(were_sent) {
            self.reached.repeated_rows += u64::from(was_sent);
            if !was_sent {
                let sent = self.call(self.users[0], send(Some(id), &row.to_string()));
                assert!(matches!(sent, Some(Ok(_))), "the user may send");
            }
        }
        let (name, rows) = (self.resource.name.clone(), rows.iter().copied().map(digest).collect());
        self.ask_leader(OutboxRequest::Delete { name, id, rows })
    }

    fn send_as_trigger(&mut self, id: GlobalId, rows: &[u64]) -> Option<Result<Response, Refusal>> {
        let of_row = |row: &u64| {
            let header =
                TableRow { digest: digest(*row), connection: self.connections, resource: self.resource.name.clone() };
            let mut message = leader::NewMessage { order_key: Some(TABLE.to_owned()), ..message(orders()) };
            message.properties.extension.push((TRIGGER_ID_HEADER.to_owned(), row.to_string().into()));
            message.properties.extension.push((TABLE_ROW_HEADER.to_owned(), header.to_bytes().into()));
            message
        };
        let (xid, messages) = (Some(local_branch(id)), rows.iter().map(of_row).collect());
        self.reached.repeated_rows += rows.iter().filter(|row| self.received.contains(row)).count() as u64;
        self.call(self.users[0], Request::Queue(leader::Request::Send { xid, producer: None, messages }))
    }

    fn commit(&mut self, id: GlobalId, rows: Vec<OrderRow>, luck: u64) {
        use coordinator::Request::{Commit, Report as Tell, Rollback};
        let (name, user) = (self.resource.name.clone(), self.users[0]);
        let last = if luck == 0 {
            Rollback { id }
        } else if self.resource.kind.is_last_resource() {
            self.ask(user, Commit { id, votes: Votes::default() });
            if !matches!(luck, 1 | 3) {
                self.write(&Change::Decide { id, rows, sends: Vec::new() });
            }
            Tell { id, report: if luck <= 3 { Report::Uncertain } else { Report::Committed } }
        } else {
            self.write(&Change::Prepare { xid: id.branch(name.bqual()), rows, sends: Vec::new() });
            Commit { id, votes: Votes { prepared: vec![name], ..Votes::default() } }
        };
        self.server.ask_as(user, self.now, ConnectionId(user.0.into()), Request::Coordinator(last));
        if matches!(luck, 3 | 4) {
            self.crash();
        }
        while self.server.commit(self.now) {}
    }

    /// Does what the alert says.
    fn operate(&mut self) -> Result<(), Violation> {
        self.pass(70);
        // The rows are back in the table, so their messages are no orphans.
        let resource = self.resource.name.clone();
        let replay = |request| Request::Queue(leader::Request::Replay(Box::new(request)));
        let find = replay(ReplayRequest::FindHeld { resource: resource.clone(), since: None, after: None });
        if let Some(Ok(Response::Queue(leader::Response::HeldPage(held)))) = self.call(ADMINISTRATOR, find) {
            let messages = held.messages.iter().filter_map(|message| message.place).collect();
            let deliver = ReplayCommand::Decide { resource, messages, decision: Decision::Deliver };
            self.call(ADMINISTRATOR, replay(ReplayRequest::Change(deliver)));
        }
        self.receive()?;
        self.removed.extend(&self.received);
        self.ask(ADMINISTRATOR, coordinator::Request::ConfirmLoss { name: self.resource.name.clone() });
        self.reached.operators += 1;
        Ok(())
    }

    fn receive(&mut self) -> Result<(), Violation> {
        let receive =
            leader::Request::Receive { xid: None, queue: orders(), wait: Duration::ZERO, passes_failed: false };
        while let Some(Ok(Response::Queue(leader::Response::Received(received)))) =
            self.call(ADMINISTRATOR, Request::Queue(receive.clone()))
        {
            let headers = &received.message.properties.extension;
            let has_id = |(header, _): &&(String, _)| header == OUTBOX_ID_HEADER || header == TRIGGER_ID_HEADER;
            let Some((_, id)) = headers.iter().find(has_id) else { continue };
            let row = String::from_utf8_lossy(id.as_ref()).parse::<u64>().ok();
            require(row.is_some(), "A71", || "a forged row id".to_owned())?;
            let is_new = row.is_some_and(|row| !self.received.contains(&row));
            require(is_new, "A70", || format!("a repeated row: {row:?}"))?;
            self.received.extend(row);
        }
        Ok(())
    }

    fn exceed_rights(&mut self) -> Result<(), Violation> {
        let user = self.users[self.random.below(2) as usize];
        self.call(user, send(None, "forged"));
        let resource = Resource { address: "elsewhere".to_owned(), ..self.resource.clone() };
        let is_refused = self.ask(user, coordinator::Request::AddResource { resource }).is_none();
        require(is_refused, "A71", || "a redirected outbox".to_owned())?;
        // The drain of an earlier registration, which had no user.
        let Some(id) = self.begin(ADMINISTRATOR) else { return Ok(()) };
        let is_refused = !matches!(self.admit(id, &[]), Some(Ok(_)));
        self.ask(ADMINISTRATOR, coordinator::Request::Rollback { id });
        require(is_refused, "A71", || "a drain as the wrong user".to_owned())
    }

    fn crash(&mut self) {
        let (more, kept) = (self.random.below(3) as usize, self.random.below(20) as usize);
        self.server.for_resources.clear();
        self.server.crash(self.now, more, kept);
        self.is_connected = false;
    }

    /// A failover loses the last few changes, and a restore any number.
    fn restore(&mut self) {
        self.pass(2);
        let most = if self.random.below(2) == 0 { self.earlier.len().min(4) } else { self.earlier.len() };
        self.earlier.truncate(self.earlier.len() - self.random.below(most as u64) as usize);
        self.database = self.earlier[self.earlier.len() - 1].clone();
        // A pooler keeps its clients' connections over a failover.
        self.is_connected &= self.reader == Reader::Trigger;
    }

    fn call(&mut self, user: UserId, request: Request) -> Option<Result<Response, Refusal>> {
        let request = self.server.ask_as(user, self.now, ConnectionId(user.0.into()), request);
        while self.server.commit(self.now) {}
        self.server.answer(request)
    }

    fn ask(&mut self, user: UserId, request: coordinator::Request) -> Option<coordinator::Response> {
        match self.call(user, Request::Coordinator(request))? {
            Ok(Response::Coordinator(response)) => Some(response),
            _ => None,
        }
    }

    fn ask_leader(&mut self, request: OutboxRequest) -> Option<Result<Response, Refusal>> {
        self.call(ADMINISTRATOR, Request::Outbox(Box::new(request)))
    }

    fn write(&mut self, change: &Change) {
        self.database.apply(change);
        self.earlier.push(self.database.clone());
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now.after(Duration::from_secs(1));
            self.server.step(self.now, Event::Tick);
            while self.server.commit(self.now) || !self.server.for_resources.is_empty() {
                self.execute();
            }
        }
    }

    fn execute(&mut self) {
        match self.server.for_resources.pop() {
            Some(Action::Call { call, request, .. }) => {
                let result = Ok(self.answer(request));
                self.server.step(self.now, Event::Called { call, result });
            }
            Some(Action::Barrier { barrier }) => {
                while self.server.commit(self.now) {}
                self.server.step(self.now, Event::BarrierPassed { barrier });
            }
            _ => {}
        }
    }

    fn answer(&mut self, request: ResourceRequest) -> ResourceResponse {
        let (change, response) = match request {
            ResourceRequest::Attach { .. } => (None, ResourceResponse::Attached { slots: None }),
            ResourceRequest::Scan { .. } => {
                (None, ResourceResponse::Scanned(self.database.prepared.iter().map(|(xid, _)| xid.clone()).collect()))
            }
            ResourceRequest::Commit { xid } => {
                let id = GlobalId::try_from(&xid).expect("the server made it");
                (Some(Change::CommitPrepared { xid, id }), ResourceResponse::Done)
            }
            ResourceRequest::Rollback { xid } => (Some(Change::RollbackPrepared { xid }), ResourceResponse::Done),
            ResourceRequest::Fence { id } => {
                self.write(&Change::Fence { id });
                (None, ResourceResponse::Fenced(self.database.markers[&id]))
            }
            ResourceRequest::FenceAll { ids } => {
                ids.iter().for_each(|&id| self.write(&Change::Fence { id }));
                (None, ResourceResponse::FencedAll(ids.iter().map(|id| self.database.markers[id]).collect()))
            }
            ResourceRequest::Inspect { ids, .. } => {
                let states = ids.iter().map(|id| self.database.marker_state(*id, false));
                (None, ResourceResponse::Inspected(states.collect()))
            }
            ResourceRequest::ClearMarkers { from, through } => {
                let ids = self.database.markers.range(from..=through).map(|(id, _)| *id).collect();
                (Some(Change::Clear { ids }), ResourceResponse::Done)
            }
            ResourceRequest::CheckMarkers(check) => self.database.check(&check),
            other => unreachable!("a drain does not cause it: {other:?}"),
        };
        change.iter().for_each(|change| self.write(change));
        response
    }
}
