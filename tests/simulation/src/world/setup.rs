//! Sets up a scenario before the first fault: starts the servers, creates the queues and resources, and enqueues the
//! orders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use handfast_checker::history::{EventKind, Expectations, Fact, Finding, History, Op};
use handfast_coordinator::{self as coordinator, EarlyMarker, Identity, Resource};
use handfast_protocol::{ConnectionId, Order, Properties, QueueName, ResourceKind, ResourceName, Timestamp};
use handfast_queue::SettingsInForce;
use handfast_queue::leader::{self, NewMessage};
use handfast_state_machine::{Approach, Refusal, Request, Response};
use handfast_test_requests::{new_message, new_resource};
use handfast_wal::disk::SplitMix64;

use super::event::SimEvent;
use super::incidents::Incidents;
use super::nemesis::Nemesis;
use super::pending::Pending;
use super::recording::plain_send;
use super::{ClientId, ClientSlot, World};
use crate::batch::Batch;
use crate::client::{Client, Job, Role};
use crate::database::Database;
use crate::limits::{ABANDONED_MAX, HEALTHY, LIFETIME, SHORT_TIMEOUT, STARTS, TRANSACTION_TIMEOUT};
use crate::names;
use crate::payload;
use crate::plan::{CommitMode, Plan, Scenario};
use crate::probes::Probes;
use crate::server::{Server, ServerId, Waiter};

/// The connection over which the world sets up the scenario and audits the end.
pub(super) const AUDITOR: ConnectionId = ConnectionId(u64::MAX);

/// The name in histories of the sender of the orders.
const DRIVER: &str = "driver";

/// The properties that every run can be checked by, even if little happens in it.
const REQUIRED: [&str; 12] = ["A3", "A4", "A6", "A7", "A9", "A10", "A13", "A14", "A15", "A16", "A17", "A23"];

/// The age up to which received orders are kept: longer than any run.
pub(super) const JOURNAL: Duration = Duration::from_secs(30 * 86_400);

/// The time at which every run begins.
const START_TIME: Timestamp = Timestamp(1_000_000);

impl World {
    pub(super) fn set_up(plan: &Plan) -> World {
        let scenario = plan.scenario.clone();
        let mut servers = BTreeMap::new();
        let standalone = scenario.commit_mode.is_standalone().then_some(ServerId::Coordinator);
        for id in [ServerId::Queues].into_iter().chain(standalone) {
            let mut server = Server::new(id, scenario.mutant, scenario.sizes);
            server.waits_for_site = scenario.site > 0 && id == ServerId::Queues;
            servers.insert(id, server);
        }
        let mut world = World {
            plan: plan.clone(),
            now: START_TIME,
            servers,
            clusters: BTreeMap::new(),
            database: None,
            watchers: BTreeMap::new(),
            starting: BTreeSet::new(),
            is_purged: false,
            must_recover: false,
            corrupted: BTreeMap::new(),
            stalled: BTreeSet::new(),
            cuts: Vec::new(),
            low_on_space: BTreeSet::new(),
            slots: Vec::new(),
            sessions: BTreeMap::new(),
            pending: Pending::default(),
            due: BTreeMap::new(),
            preparing: Vec::new(),
            last_number: 0,
            steps: 0,
            injected_at: Vec::new(),
            last_fault_at: START_TIME,
            retried_at: START_TIME,
            auditor_response: None,
            history: History::default(),
            probes: Probes::of_one_run(),
            trace: None,
            incidents: Incidents::default(),
            exposed: None,
            nemesis: scenario.random_faults.as_ref().map(|random_faults| Nemesis::new(random_faults, scenario.orders)),
            operator: operator(&scenario),
        };
        world.record_fact("run", Fact::Run(expectations(plan)));
        let ids: Vec<ServerId> = world.servers.keys().copied().collect();
        for id in ids {
            world.record(id.name(), EventKind::Invoke(Op::Start));
            world.starting.insert(id);
            if scenario.cluster > 0 {
                world.form_cluster(id);
            } else {
                world.server(id).start(START_TIME).expect("an empty disk starts");
            }
            world.settle(id, Ok(())).expect("nothing fails before the first strike");
            world.drain();
        }
        let imported = world.create_queues(&scenario);
        world.add_resources();
        let working = (0..(scenario.clients + scenario.onward) as usize).map(|at| Role::Work(job(&scenario, at)));
        let importing = (!imported.is_empty()).then_some(Role::Import(imported));
        for (at, role) in working.chain(importing).enumerate() {
            world.slots.push(ClientSlot {
                client: Client::new(&role, scenario.mutant),
                role,
                generation: 1,
                is_up: true,
                is_paused: false,
                links: BTreeMap::new(),
                connection: None,
                awaited: None,
                asked: None,
                imports_recorded: 0,
                awaiting_bodies: Batch::default(),
                is_receive_stale: false,
            });
            world.push(SimEvent::Wake { client: ClientId(at), generation: 1 });
        }
        world
    }

    /// Creates the queues and sends the orders. Returns the orders that are left for the importer.
    fn create_queues(&mut self, scenario: &Scenario) -> Vec<NewMessage> {
        // In a long run more clients may vanish with the same message than the default allows.
        let mut settings = SettingsInForce::default();
        settings.max_abandoned = if scenario.abandoned > 0 { scenario.abandoned } else { ABANDONED_MAX };
        if scenario.attempts > 0 {
            settings.max_attempts = scenario.attempts;
        }
        let further = [(scenario.dead_letters, names::dead_orders()), (scenario.moves, names::parked())];
        let further = further.into_iter().filter(|(wanted, _)| *wanted > 0).map(|(_, name)| name);
        for name in further.chain(queues()) {
            let mut settings = settings.clone();
            let has_dead_letter_queue = scenario.dead_letters > 0 && name == names::orders();
            settings.dead_letter = has_dead_letter_queue.then(|| names::dead_orders().to_string());
            if scenario.journal == 1 && name == names::orders() {
                settings.journal = handfast_protocol::settings::Journal::For(JOURNAL);
            }
            if name != names::delivered() {
                settings.order = scenario.order();
            }
            let create = leader::Request::CreateQueue { name, settings: Arc::new(settings) };
            self.demand(ServerId::Queues, Request::Queue(create));
        }
        if scenario.settings > 0 {
            self.try_to_overtake();
        }
        let mut imported = Vec::new();
        let mut good = 0;
        for order in 1..=scenario.orders {
            let is_poison = scenario.is_poison(order);
            good += u32::from(!is_poison);
            let (first, last) = (scenario.expiring / 2, scenario.expiring.div_ceil(2));
            let expires = !is_poison && (good <= first || order + last > scenario.orders);
            if is_poison {
                self.expect_dead_letter(order, "MaxAttempts", false);
                // It may have held up its queue for a minute before that (Q73).
                self.expect_dead_letter(order, "Rejected", true);
            }
            if expires {
                self.expect_dead_letter(order, "ReceiveTimeout", true);
            }
            let new = new_order(scenario, order, expires);
            let message = payload::sent(&new);
            if order + scenario.imported > scenario.orders {
                imported.push(new);
                continue;
            }
            let send = leader::Request::Send { xid: None, producer: None, messages: vec![new] };
            let response = self.audit_request(ServerId::Queues, Request::Queue(send));
            for what in plain_send(names::orders().to_string(), message, &response) {
                self.record(DRIVER, what);
            }
            response.expect("nothing is refused while the scene is set");
        }
        imported
    }

    /// Pipelines three sends to a queue with a quota of two messages. The second send has two messages and is refused.
    /// The third would fit, but must not overtake the second (Q5).
    fn try_to_overtake(&mut self) {
        let mut settings = SettingsInForce::default();
        settings.quota_messages = Some(2);
        let create = leader::Request::CreateQueue { name: names::narrow(), settings: Arc::new(settings) };
        self.demand(ServerId::Queues, Request::Queue(create));
        let message = new_message(names::narrow(), "note");
        let taken = [1, 2, 1].map(|count| {
            let req = leader::Request::SendPipelined { line: 1, messages: vec![message.clone(); count] };
            self.audit_request(ServerId::Queues, Request::Queue(req)).is_ok()
        });
        if taken != [true, false, false] {
            let what = format!("Q5: of three sends in a line these were taken: {taken:?}");
            self.found(ServerId::Queues.name(), Finding::Broken { what });
        }
    }

    pub(super) fn expect_dead_letter(&mut self, order: u32, reason: &str, may: bool) {
        self.record_fact(
            DRIVER,
            Fact::ExpectedDeadLetter { message: payload::name(order), reason: reason.to_owned(), may },
        );
    }

    fn add_resources(&mut self) {
        let coordinator = self.coordinator();
        if coordinator != ServerId::Queues {
            // An operator who adds a queue manager also introduces the coordinator there (P3).
            let coordinator_identity = self.identity(coordinator);
            self.demand(ServerId::Queues, Request::Attach { coordinator_identity, approach: Approach::First });
            self.add(coordinator, resource(names::queues(), ResourceKind::Service));
        }
        if let Some(kind) = self.plan.scenario.commit_mode.database() {
            let kind = if self.plan.scenario.early == 3 { ResourceKind::OdbcMarker } else { kind };
            let resource = resource(names::ledger(), kind);
            let identity = self.identity(coordinator);
            self.database = Some(Database::new(resource.clone(), identity, self.plan.scenario.mutant));
            self.database_mut().has_standby = self.plan.scenario.standby > 0;
            self.add(coordinator, resource);
        }
    }

    fn add(&mut self, coordinator: ServerId, resource: Resource) {
        let add = coordinator::Request::AddResource { resource };
        self.demand(coordinator, Request::Coordinator(add));
    }

    fn identity(&mut self, id: ServerId) -> Identity {
        let identity = self.server(id).process.as_ref().and_then(|process| process.node().identity());
        identity.expect("the scene's servers lead")
    }

    /// Lets everything happen that can happen now.
    pub(super) fn drain(&mut self) {
        loop {
            self.drive_clusters();
            let Some(event) = self.pending.pop_first() else { return };
            self.dispatch(event).expect("nothing fails while the scene is set or looked at");
        }
    }

    /// Sends a request of the auditor, and returns the answer.
    pub(super) fn audit_request(&mut self, id: ServerId, req: Request) -> Result<Response, Refusal> {
        self.audit_tries(id, req).expect("the auditor asks nothing that waits")
    }

    /// The same, but returns `None` if the server ended instead because its disk failed.
    pub(super) fn audit_tries(&mut self, id: ServerId, req: Request) -> Option<Result<Response, Refusal>> {
        let now = self.now;
        let process = self.server(id).process.as_mut().expect("the auditor asks who is up");
        let result = process.request(now, AUDITOR, req, Waiter::Auditor);
        self.settle(id, result).expect("nothing fails while the scene is set or looked at");
        self.drain();
        self.auditor_response.take()
    }

    fn demand(&mut self, id: ServerId, req: Request) {
        let response = self.audit_request(id, req);
        response.expect("nothing is refused while the scene is set");
    }
}

fn new_order(scenario: &Scenario, order: u32, expires: bool) -> NewMessage {
    let mut properties = Properties { time_to_be_received: expires.then_some(LIFETIME), ..Properties::default() };
    let mut order_key = payload::order_key_of(order, scenario.keys);
    if scenario.order() == Order::Correlation {
        properties.correlation_id = order_key.take().unwrap_or_default().into();
    }
    let body = payload::body(order, scenario.is_poison(order), scenario.padding);
    NewMessage { properties, order_key, ..new_message(names::orders(), body) }
}

/// The queues of every scenario, in the order in which messages go through them.
pub(super) fn queues() -> [QueueName; 3] {
    [names::orders(), names::shipments(), names::delivered()]
}

/// The choices of the operator who changes settings. They are not the nemesis's, so that older plans go as before.
fn operator(scenario: &Scenario) -> Option<SplitMix64> {
    let random_faults = scenario.random_faults.as_ref().filter(|_| scenario.settings > 0);
    random_faults.map(|random_faults| SplitMix64::new(!random_faults.seed))
}

/// The job of the client at this desk. The clients that forward shipments use only the queue manager.
fn job(scenario: &Scenario, slot: usize) -> Job {
    let timeout = if slot % 3 == 2 { SHORT_TIMEOUT } else { TRANSACTION_TIMEOUT };
    // A standalone coordinator and its queue manager get separate requests.
    let combines = |commit_mode: CommitMode| scenario.combined > 0 && !commit_mode.is_standalone();
    let last = scenario.commit_mode.database().filter(|kind| scenario.combined > 1 && kind.is_last_resource());
    let goes_on = |reads_alone: bool| {
        scenario.combined > 2 && !scenario.commit_mode.is_standalone() && (!reads_alone || scenario.ahead > 0)
    };
    let receives = scenario.receives;
    let named_keys = if scenario.by_key > 0 { scenario.keys } else { 0 };
    let joining = last.map(|kind| resource(names::ledger(), kind));
    if slot < scenario.clients as usize {
        let (commit_mode, reads_alone) = (scenario.commit_mode, scenario.clients == 1);
        Job {
            commit_mode,
            from: names::orders(),
            to: names::shipments(),
            reads_alone,
            combines: combines(commit_mode),
            sends_invoices: scenario.invoices > 0,
            moves: scenario.moves > 0,
            delegates: scenario.combined > 3 && !commit_mode.is_standalone() && joining.is_some(),
            joining,
            early: match scenario.early {
                0 => None,
                1 => Some(EarlyMarker::Joined),
                _ => Some(EarlyMarker::Within),
            },
            rejects_absent: scenario.early == 3,
            savepoints: scenario.savepoints,
            is_older: scenario.older > 0,
            goes_on: goes_on(reads_alone),
            receives,
            named_keys,
            timeout,
        }
    } else {
        Job {
            commit_mode: CommitMode::Local,
            from: names::shipments(),
            to: names::delivered(),
            reads_alone: scenario.onward == 1,
            combines: combines(CommitMode::Local),
            sends_invoices: false,
            moves: scenario.moves > 0,
            joining: None,
            early: None,
            rejects_absent: false,
            savepoints: 0,
            is_older: false,
            delegates: false,
            goes_on: false,
            receives,
            named_keys,
            timeout,
        }
    }
}

/// The promises that the checker may demand of the run.
fn expectations(plan: &Plan) -> Expectations {
    let Scenario { clients, onward, invoices, .. } = plan.scenario;
    let of = |names: &[QueueName]| names.iter().map(ToString::to_string).collect();
    let all = queues();
    let is_keyed = plan.scenario.keys > 0;
    let ordered = match (clients, onward) {
        _ if is_keyed => Vec::new(),
        // A shipment that a transaction holds stays when the others are moved aside.
        (1, 0) if plan.scenario.moves > 0 => of(&all[..1]),
        // Invoices have no counterpart in the queue of orders, so the order of the shipments' queue cannot be checked.
        (1, _) if invoices > 0 => of(&all[..1]),
        (1, 0) => of(&all[..2]),
        (1, 1) => of(&all),
        (1, _) => of(&all[..1]),
        _ => Vec::new(),
    };
    Expectations {
        // Filled in at the end, because faults may still be added.
        plan: String::new(),
        ordered,
        // While send rows are read, a later send commits first, and gets its place only afterwards (P210).
        read_alone: if onward == 1 && !is_keyed && plan.scenario.savepoints == 0 { of(&all[1..2]) } else { Vec::new() },
        keyed: if is_keyed { of(&all[..2]) } else { Vec::new() },
        moved: if plan.scenario.moves > 0 && onward == 0 { of(&all[1..2]) } else { Vec::new() },
        // A message that moves is in no journal.
        journaled: if plan.scenario.journal == 1 && plan.scenario.moves == 0 { of(&all[..1]) } else { Vec::new() },
        drained: of(&all[..if onward > 0 { 2 } else { 1 }]),
        // At SQLite, the outcome of `within` needs the write lock (P127), which any paused client may hold.
        healthy_within: match plan.scenario {
            Scenario { commit_mode: CommitMode::MarkerSqlite, early: 2, clients: 2.., .. } => None,
            _ => Some(HEALTHY.as_micros() as u64),
        },
        // Under the nemesis time may jump while a server starts.
        starts_within: plan.scenario.random_faults.is_none().then_some(STARTS.as_micros() as u64),
        required: REQUIRED.map(str::to_owned).to_vec(),
        // Becomes true when a server ends with something to recover.
        must_recover: false,
    }
}

fn resource(name: ResourceName, kind: ResourceKind) -> Resource {
    new_resource(name, kind, "simulated", 0xD0)
}
