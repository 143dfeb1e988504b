//! Simulates a standalone coordinator that moves one message from north to south, with a participant (P115 to P118). At
//! a random step of the commit, one server crashes, is restored or gets a new address. An operator then follows the
//! manual.

use std::time::Duration;

use handfast_coordinator::{self as coordinator, CallFailed, KnownOutcome, ResourceRequest, ResourceResponse};
use handfast_protocol::{
    ConnectionId, GlobalId, Incarnation, Outcome, PrepareVote, Resource, ResourceKind, ResourceName, SettingsInForce,
    Timestamp, Xid,
};
use handfast_queue::leader;
use handfast_state_machine::{Action, Approach, Event, Request, Response};
use handfast_test_requests::{new_resource, receive_request};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::features::message;
use crate::member::Member;
use crate::names::orders;
use crate::server::{Next, Progress, asked_of_queues, next};

const NORTH: usize = 0;
const SOUTH: usize = 1;
const COORDINATOR: usize = 2;
/// The first two are the queue managers, and the last is the participant.
const RESOURCES: [&str; 3] = ["north", "south", "stock"];
const CLIENT: ConnectionId = ConnectionId(1);

/// More than a commit takes.
const STEPS_MAX: u64 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Crash(usize),
    Restore { server: usize, is_snapshot: bool },
    SouthMoves,
    Veto,
    ParticipantDown,
}

struct World {
    servers: [Member; 3],
    /// Where each resource answers.
    addresses: [&'static str; 3],
    vote: PrepareVote,
    now: Timestamp,
    random: SplitMix64,
}

/// Plays the run of this seed, and returns the first fault.
pub fn play(seed: u64) -> Result<(), Violation> {
    let mut world = World::new(seed);
    let fault = match world.random.below(9) {
        0 | 1 => Fault::Crash(world.random.below(3) as usize),
        2 => Fault::SouthMoves,
        3 => Fault::Veto,
        4 => Fault::ParticipantDown,
        drawn => Fault::Restore { server: if drawn < 7 { SOUTH } else { COORDINATOR }, is_snapshot: drawn % 2 == 0 },
    };
    let backups = world.servers.clone();
    // A snapshot cannot be told from a crash within its own epoch (P115).
    world.restart(COORDINATOR);
    world.pass(1);
    let id = world.request_commit();
    let steps = if matches!(fault, Fault::Veto | Fault::ParticipantDown) { 0 } else { world.random.below(STEPS_MAX) };
    for _ in 0..steps {
        world.step();
    }
    let had_arrived = world.count(SOUTH, "orders") == 1;
    world.inject(fault, &backups);
    world.operate(id, fault);
    world.check(id, fault, had_arrived)
}

fn name(index: usize) -> ResourceName {
    ResourceName::new(RESOURCES[index]).expect("it is a name")
}

fn send(xid: Option<Xid>) -> leader::Request {
    leader::Request::Send { xid, producer: None, messages: vec![message(orders())] }
}

impl World {
    fn new(seed: u64) -> World {
        let (now, random) = (Timestamp(1_000), SplitMix64::new(seed));
        let servers = [1, 2, 3].map(|id| Member::new(id, now));
        let mut world = World { servers, addresses: ["first"; 3], vote: PrepareVote::Commit, now, random };
        let coordinator_identity = world.servers[COORDINATOR].node.state().coordinator.identity().expect("it leads");
        for server in [NORTH, SOUTH] {
            let settings = SettingsInForce::allowing(5, 1).into();
            world.ask(server, Request::Queue(leader::Request::CreateQueue { name: orders(), settings }));
            world.ask(server, Request::Attach { coordinator_identity, approach: Approach::First });
        }
        world.ask(NORTH, Request::Queue(send(None)));
        (0..RESOURCES.len()).for_each(|index| world.register(index));
        world
    }

    /// Returns `None` for a refusal, and for a response that waits for a resource.
    fn ask(&mut self, server: usize, request: Request) -> Option<Response> {
        self.servers[server].call(self.now, CLIENT, request)?.ok()
    }

    fn coordinate(&mut self, server: usize, request: coordinator::Request) -> Option<coordinator::Response> {
        match self.ask(server, Request::Coordinator(request))? {
            Response::Coordinator(response) => Some(response),
            other => panic!("the coordinator has answered {other:?}"),
        }
    }

    fn register(&mut self, index: usize) {
        let kind = if index <= SOUTH { ResourceKind::Service } else { ResourceKind::Participant };
        let resource = new_resource(name(index), kind, self.addresses[index], index as u128);
        self.coordinate(COORDINATOR, coordinator::Request::AddResource { resource });
    }

    fn request_commit(&mut self) -> GlobalId {
        let timeout = Duration::from_secs(10);
        let begun = self.coordinate(COORDINATOR, coordinator::Request::Begin { timeout });
        let Some(coordinator::Response::Begun { id, .. }) = begun else { panic!("{begun:?}") };
        for resource in (0..RESOURCES.len()).map(name) {
            self.coordinate(COORDINATOR, coordinator::Request::Enlist { id, resource }).expect("it is attached");
        }
        for server in [NORTH, SOUTH] {
            let xid = id.branch(name(server).bqual());
            let work = match server {
                NORTH => receive_request(Some(xid.clone()), orders(), Duration::ZERO),
                _ => send(Some(xid.clone())),
            };
            for request in [leader::Request::Start { xid: xid.clone(), timeout }, work, leader::Request::End { xid }] {
                self.ask(server, Request::Queue(request)).expect("nothing has failed yet");
            }
        }
        self.coordinate(COORDINATOR, coordinator::Request::Commit { id, votes: Default::default() });
        id
    }

    /// Commits one entry of the coordinator, or carries out one of its calls. Returns `false` if it is idle.
    fn step(&mut self) -> bool {
        let coordinator = &mut self.servers[COORDINATOR];
        let count = coordinator.for_resources.len();
        let index = self.random.below(count as u64 + 1) as usize;
        if index == count {
            return coordinator.commit(self.now) || count > 0;
        }
        let event = match coordinator.for_resources.remove(index) {
            Action::Call { call, resource, request } => Event::Called { call, result: self.call(resource, &request) },
            Action::Barrier { barrier } => Event::BarrierPassed { barrier },
            other => panic!("{other:?} is not for a resource"),
        };
        self.servers[COORDINATOR].step(self.now, event);
        true
    }

    fn call(&mut self, resource: Resource, request: &ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        let index = resource.id.as_u128() as usize;
        if resource.address != self.addresses[index] {
            return Err(CallFailed::Unreachable { resource: resource.name, cause: "nothing listens".to_owned() });
        }
        if resource.kind == ResourceKind::Participant {
            return Ok(match request {
                ResourceRequest::Attach { .. } => ResourceResponse::Attached { slots: None },
                ResourceRequest::Scan { .. } => ResourceResponse::Scanned(Vec::new()),
                ResourceRequest::Prepare { .. } => ResourceResponse::Voted(self.vote),
                _ => ResourceResponse::Done,
            });
        }
        let server = &mut self.servers[index];
        let mut step = Next::Request(asked_of_queues(request).expect("it is for a queue manager"), Progress::Begun);
        loop {
            let (asked, progress) = match step {
                Next::Respond(result) => return result,
                Next::Request(asked, progress) => (server.send_request(self.now, ConnectionId(2), asked), progress),
            };
            while server.commit(self.now) {}
            step = next(request, progress, server.answer(asked).expect("its entries are applied"));
        }
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            while self.step() {}
            self.now = self.now.after(Duration::from_secs(1));
            for server in &mut self.servers {
                server.step(self.now, Event::Tick);
                while server.commit(self.now) {}
            }
        }
    }

    fn restart(&mut self, server: usize) {
        self.servers[server].skip_ids();
        self.servers[server].crash(self.now, self.random.below(2) as usize, self.random.below(20) as usize);
    }

    fn inject(&mut self, fault: Fault, backups: &[Member; 3]) {
        match fault {
            Fault::Crash(server) => self.restart(server),
            Fault::Restore { server, is_snapshot } => {
                let mut backup = backups[server].clone();
                backup.incarnation = Incarnation(if is_snapshot { 1 } else { 2 });
                self.servers[server].skip_ids();
                self.servers[server].set_back(self.now, &backup);
                (0..self.random.below(3)).for_each(|_| self.restart(server));
            }
            Fault::SouthMoves => {
                self.addresses[SOUTH] = "second";
                let seconds = self.random.below(3);
                self.pass(seconds);
                self.register(SOUTH);
            }
            Fault::Veto => self.vote = PrepareVote::Rollback,
            Fault::ParticipantDown => self.addresses[2] = "none",
        }
    }

    /// Only a restored coordinator gets help: its transaction commits if a queue manager shows it as committed.
    fn operate(&mut self, id: GlobalId, fault: Fault) {
        self.pass(1);
        if let Fault::Restore { server: COORDINATOR, .. } = fault {
            for name in [NORTH, SOUTH].map(name) {
                self.coordinate(COORDINATOR, coordinator::Request::Adopt { name, if_complete: false });
            }
            self.pass(15);
            let shows = |server| self.coordinate(server, coordinator::Request::ShowTransaction { id }).is_some();
            let outcome = if [NORTH, SOUTH].into_iter().any(shows) { Outcome::Committed } else { Outcome::RolledBack };
            self.coordinate(COORDINATOR, coordinator::Request::Resolve { id, outcome, force: true });
        }
        self.pass(15);
    }

    fn count(&self, server: usize, queue: &str) -> usize {
        self.servers[server].messages(queue).len()
    }

    /// `had_arrived`: south had committed before the fault, so that its restore loses the message as documented.
    fn check(&mut self, id: GlobalId, fault: Fault, had_arrived: bool) -> Result<(), Violation> {
        let told = match self.coordinate(COORDINATOR, coordinator::Request::Outcome { id, wait: Duration::ZERO }) {
            Some(coordinator::Response::Outcome(known)) => known,
            _ => KnownOutcome::Forgotten,
        };
        let (left, dead, arrived) =
            (self.count(NORTH, "orders"), self.count(NORTH, "dead-letter"), self.count(SOUTH, "orders"));
        let fact = format!("after {fault:?}: {told:?}, with {left} left, {dead} dead and {arrived} arrived");
        let is_prepared = |server: &Member| server.node.state().queue.branches_after(None).next().is_some();
        let is_lost = matches!(fault, Fault::Restore { server: SOUTH, .. }) && left + dead + arrived == 0;
        let is_misreported = match told {
            KnownOutcome::Committed => left + dead > 0,
            KnownOutcome::RolledBack(_) => left + dead == 0,
            _ => false,
        };
        let broken = [
            ("A13", self.servers.iter().any(is_prepared) || matches!(told, KnownOutcome::Undecided(_))),
            ("A12", matches!(told, KnownOutcome::Heuristic(_)) != (is_lost && !had_arrived)),
            ("A1", left + dead + arrived != 1 && !is_lost),
            ("A3", is_misreported),
            ("A9", (dead == 1) != (fault == Fault::Veto)),
            ("invariant", self.servers.iter().any(|server| server.node.check_invariants().is_err())),
        ];
        broken
            .into_iter()
            .find(|(_, is_broken)| *is_broken)
            .map_or(Ok(()), |(property, _)| Err(Violation { property, fact }))
    }
}
