//! A simulated environment for one coordinator: its host with local branches, databases, clients and injected faults.

mod client;
mod coverage;
mod database;
mod history;
mod host;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use handfast_coordinator::state::State;
use handfast_coordinator::{
    Action, CallFailed, CallId, Command, Coordinator, Event, Identity, Proposal, Request, Resource, ResourceRequest,
    ResourceResponse,
};
use handfast_protocol::{
    Caller, ConnectionId, CoordinatorId, GlobalId, Incarnation, PasswordPolicy, PrepareVote, RequestId, ResourceKind,
    ResourceName, Timestamp, Xid,
};
use handfast_store::{MemStore, Overlay, Store};
use uuid::Uuid;

use client::{Client, Late, Step};
pub use coverage::Coverage;
use database::Database;
use host::Local;

const IDENTITY: Identity =
    Identity { coordinator: CoordinatorId(Uuid::from_u128(0xC0)), incarnation: Incarnation(1), epoch: 1 };

/// A connection that is never lost, used for registrations and the final queries.
const OPERATOR: ConnectionId = ConnectionId(0);

pub struct World {
    store: MemStore,
    state: State,
    coordinator: Coordinator,
    identity: Identity,
    now: Timestamp,
    proposals: VecDeque<(Proposal, Command)>,
    /// Calls that are not executed yet.
    calls: Vec<(CallId, Resource, ResourceRequest)>,
    /// Call results that are not delivered to the coordinator yet.
    responses: Vec<(CallId, Result<ResourceResponse, CallFailed>)>,
    /// Calls that the coordinator has abandoned. They may still be executed.
    orphans: Vec<(ResourceName, ResourceRequest)>,
    barriers: VecDeque<u64>,
    databases: BTreeMap<ResourceName, Database>,
    clients: Vec<Client>,
    late: Vec<Late>,
    /// Branches that were prepared after their client had gone: only the sweep finds them.
    prepared_late: BTreeSet<Xid>,
    local: BTreeMap<GlobalId, Local>,
    /// The outcomes that clients were told (A4).
    told: BTreeMap<GlobalId, bool>,
    open: BTreeSet<RequestId>,
    last_request: u64,
    last_connection: u64,
    pub coverage: Coverage,
}

impl Default for World {
    fn default() -> World {
        let mut store = MemStore::default();
        let mut state = State::open(&store).unwrap();
        let coordinator = host::lead(&mut store, &mut state, IDENTITY);
        let mut world = World {
            store,
            state,
            coordinator,
            identity: IDENTITY,
            now: Timestamp(1_000_000),
            proposals: VecDeque::new(),
            calls: Vec::new(),
            responses: Vec::new(),
            orphans: Vec::new(),
            barriers: VecDeque::new(),
            databases: BTreeMap::new(),
            clients: Vec::new(),
            late: Vec::new(),
            prepared_late: BTreeSet::new(),
            local: BTreeMap::new(),
            told: BTreeMap::new(),
            open: BTreeSet::new(),
            last_request: 0,
            last_connection: 0,
            coverage: Coverage::default(),
        };
        let mut out = Vec::new();
        world.coordinator.start(&world.state, world.now, &mut out);
        world.take(out);
        let kinds = [
            ("ledger", ResourceKind::PostgresMarker),
            ("stock", ResourceKind::PostgresTwoPhase),
            ("mail", ResourceKind::Service),
        ];
        for (name, kind) in kinds {
            world.add_database(name, kind);
        }
        for _ in 0..4 {
            let client = world.new_client();
            world.clients.push(client);
        }
        world
    }
}

impl World {
    fn add_database(&mut self, name: &str, kind: ResourceKind) {
        let resource = Resource {
            name: ResourceName::new(name).unwrap(),
            kind,
            address: String::new(),
            id: Uuid::from_u128(7),
            schema: String::new(),
            foreign_keys: false,
            passwords: PasswordPolicy::Bound,
        };
        self.databases.insert(resource.name.clone(), Database::new(resource.clone()));
        self.send_request(OPERATOR, Request::AddResource { resource });
        self.apply_next();
        while let Some((call, resource, req)) = self.calls.pop() {
            let result = self.databases.get_mut(&resource.name).unwrap().execute(&req);
            self.event(Event::Called { call, result });
        }
        while !self.proposals.is_empty() {
            self.apply_next();
        }
    }

    fn new_client(&mut self) -> Client {
        self.last_connection += 1;
        Client::new(ConnectionId(self.last_connection))
    }

    fn send_request(&mut self, connection: ConnectionId, req: Request) -> RequestId {
        self.last_request += 1;
        let request = RequestId(self.last_request);
        self.open.insert(request);
        if let Some(client) = self.clients.iter_mut().find(|client| client.connection == connection) {
            client.waits_for = Some(request);
        }
        self.event(Event::Request { caller: Caller::administrator(request, connection), request: req });
        request
    }

    fn event(&mut self, event: Event) {
        let mut out = Vec::new();
        self.coordinator.step(&self.state, &self.store, self.now, event, &mut out).unwrap();
        self.coordinator.check_invariants().unwrap();
        self.take(out);
    }

    fn take(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Propose { proposal, command } => self.proposals.push_back((proposal, command)),
                Action::Response { request, response } => {
                    assert!(self.open.remove(&request), "every request is answered once");
                    self.handle_response(request, &response);
                }
                Action::Call { call, resource, request: req } => self.calls.push((call, resource, req)),
                Action::RollbackLocal { id, .. } => self.roll_back_local(id),
                Action::Barrier { barrier } => self.barriers.push_back(barrier),
                Action::HoldLocal { .. } | Action::LogLocks { .. } | Action::CloseLocal { .. } => {
                    unreachable!("no client has an early marker")
                }
                Action::DelayLocal { .. } | Action::UndoLocal { .. } => unreachable!("no client writes send rows"),
                Action::Note(_) => {}
            }
        }
    }

    /// Checks that no participant has committed a transaction that another has rolled back. This part of A1 holds at
    /// every moment.
    fn check_atomic(&self) {
        for (id, local) in &self.local {
            let committed = *local == Local::Committed || self.databases.values().any(|db| db.committed.contains(id));
            let rolled_back =
                *local == Local::RolledBack || self.databases.values().any(|db| db.rolled_back.contains(id));
            let parties: Vec<_> = self.databases.iter().map(|(name, db)| (name, db.had(*id))).collect();
            assert!(!(committed && rolled_back), "A1: {id} is {local:?} here, but elsewhere {parties:?}");
            if let Some(told) = self.told.get(id) {
                assert!(!(*told && rolled_back), "A4: {id} was called committed");
                assert!(*told || !committed, "A4: {id} was called rolled back");
            }
        }
    }
}
