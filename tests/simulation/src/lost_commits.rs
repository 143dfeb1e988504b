//! Simulates a database that returns to earlier states (P111 to P114). Meanwhile transactions commit, calls are late or
//! fail, and the server crashes, fails over or is restored. The server must report exactly the commits that are lost,
//! with a time span that includes them, and a replay must deliver their messages first and in order (A59).

pub mod orphans;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_coordinator::state::Commit;
use handfast_coordinator::{self as coordinator, CallId, Report, Votes};
use handfast_protocol::{CallFailed, ConnectionId, GlobalId, Heuristic, Outcome, Resource, ResourceKind, ResourceName};
use handfast_protocol::{MessageId, PasswordPolicy, QueueName, ResourceRequest, ResourceResponse, Settings, Timestamp};
use handfast_queue::leader::{self, ReplayRequest};
use handfast_queue::replay::ReplayCommand;
use handfast_queue::{QueueId, SettingsInForce};
use handfast_state_machine::{Action, Event, Request, Response, local_branch};
use handfast_wal::disk::SplitMix64;
use uuid::Uuid;

use crate::database::{Change, Image, OrderRow};
use crate::delivery::Violation;
use crate::features::message;
use crate::member::Member;
use crate::outages::require;

const EPISODES: u64 = 3;
const STEPS: u64 = 60;
const REPORTED_WITHIN_SECONDS: u64 = 60;
/// Each queue's name is also its order.
const QUEUES: [&str; 3] = ["queue", "key", "strict"];

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    kind: ResourceKind,
    database: Image,
    /// The states that the database has had in this episode.
    earlier: Vec<Image>,
    responses: Vec<(CallId, ResourceResponse)>,
    /// Checks fail until this time, while other calls succeed.
    unchecked_until: Timestamp,
    /// The commits of this episode, each with the time of its decision.
    committed: BTreeMap<GlobalId, Timestamp>,
    /// Each commit's message, and whether the database had committed all earlier rows when it was delivered.
    received: Vec<(GlobalId, MessageId, bool)>,
}

/// Plays the run of this seed. Returns the number of lost commits, or the first fault.
pub fn play(seed: u64) -> Result<u64, Violation> {
    let mut world = new_world(seed);
    let lost = (0..EPISODES).map(|_| world.episode()).sum::<Result<u64, Violation>>()?;
    world.replay()?;
    world.wait_for_operator().map(|()| lost)
}

fn new_world(seed: u64) -> World {
    let now = Timestamp(1_000);
    let mut world = World {
        server: if seed.is_multiple_of(3) { Member::of_cluster(1, now, seed) } else { Member::new(1, now) },
        now,
        random: SplitMix64::new(seed),
        kind: if seed.is_multiple_of(2) { ResourceKind::PostgresMarker } else { ResourceKind::PostgresTwoPhase },
        database: Image::default(),
        earlier: Vec::new(),
        responses: Vec::new(),
        unchecked_until: now,
        committed: BTreeMap::new(),
        received: Vec::new(),
    };
    world.register();
    world
}

fn ledger() -> ResourceName {
    ResourceName::new("ledger").expect("it is a name")
}

fn queue(name: &str) -> QueueName {
    QueueName::new(name).expect("it is a name")
}

impl World {
    fn register(&mut self) {
        let (kind, id, address, schema) = (self.kind, Uuid::from_u128(1), String::new(), String::new());
        let resource = Resource {
            name: ledger(),
            kind,
            address,
            id,
            schema,
            foreign_keys: false,
            passwords: PasswordPolicy::Bound,
        };
        self.ask(coordinator::Request::AddResource { resource });
        for name in QUEUES {
            let journal = if name == "strict" { "1d" } else { "auto" };
            let changes = Settings::new().set("journal", journal).and_then(|changes| changes.set("order", name));
            let settings =
                changes.and_then(|changes| SettingsInForce::default().changed(&changes)).expect("they are valid");
            self.ask_queues(leader::Request::CreateQueue { name: queue(name), settings: settings.into() });
        }
        self.pass(1);
    }

    fn episode(&mut self) -> Result<u64, Violation> {
        if !self.server.is_cluster() && self.random.below(3) == 0 {
            self.restore_server();
        }
        (self.earlier, self.committed) = (vec![self.database.clone()], BTreeMap::new());
        (0..STEPS).for_each(|_| self.step());
        if self.random.below(4) > 0 {
            self.restore_database();
        }
        (0..self.random.below(STEPS)).for_each(|_| self.step());
        if self.random.below(3) == 0 {
            self.lose_again();
        }
        self.unchecked_until = self.now;
        self.pass(REPORTED_WITHIN_SECONDS);
        let checked = self.server.node.check_invariants();
        checked.map_err(|broken| Violation { property: "invariant", fact: broken.to_string() })?;
        let lost = self.judge()?;
        self.check_replay(lost)?;
        if self.kind.is_last_resource() {
            self.restore_repeatedly()?;
        }
        self.ask(coordinator::Request::ConfirmLoss { name: ledger() });
        Ok(lost)
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..=19 => drop(self.commit()),
            20..=39 => self.tick(),
            40..=59 => self.execute(),
            60..=79 => self.respond(),
            80..=82 => self.lose_responses(),
            83..=84 => {
                let (more, kept) = (self.random.below(3) as usize, self.random.below(20) as usize);
                self.server.crash(self.now, more, kept);
            }
            85 => self.unchecked_until = self.now.after(Duration::from_secs(100)),
            86..=87 => self.pass(70),
            _ => drop(self.server.commit(self.now)),
        }
    }

    /// The server returns to a backup, after its later self has verified more commits and deleted their marker rows.
    fn restore_server(&mut self) {
        self.commit();
        self.settle();
        let backup = self.server.clone();
        self.commit();
        self.pass(70);
        self.server.set_back(self.now, &backup);
        self.pass(5);
    }

    /// Restores any states of this episode, also those from after a loss, and later ones than before (P163).
    fn restore_repeatedly(&mut self) -> Result<(), Violation> {
        for _ in 0..self.random.below(3) {
            self.pass(2 * REPORTED_WITHIN_SECONDS);
            self.database = self.earlier[self.random.below(self.earlier.len() as u64) as usize].clone();
            if self.random.below(2) == 0 {
                self.server.crash(self.now, 0, 0);
            }
            self.pass(REPORTED_WITHIN_SECONDS);
            let is_lost = |id: &&GlobalId| self.database.orders.iter().all(|row| row.id != **id);
            self.check_replay(self.committed.keys().filter(is_lost).count() as u64)?;
        }
        Ok(())
    }

    /// One commit survives, and the database loses the next.
    fn lose_again(&mut self) {
        self.unchecked_until = self.now;
        self.pass(REPORTED_WITHIN_SECONDS);
        self.commit();
        self.settle();
        let dump = self.database.clone();
        self.commit();
        self.settle();
        self.database = dump;
    }

    fn restore_database(&mut self) {
        let most = if self.random.below(2) == 0 { self.earlier.len().min(4) } else { self.earlier.len() };
        self.database = self.earlier[self.earlier.len() - 1 - self.random.below(most as u64) as usize].clone();
        self.lose_responses();
        // A deletion that arrives just after the restore makes the report too large (P112).
        let is_deletion =
            |action: &mut Action| matches!(action, Action::Call { request: ResourceRequest::ClearMarkers { .. }, .. });
        for action in self.server.for_resources.extract_if(.., is_deletion).collect::<Vec<_>>() {
            if let Action::Call { call, .. } = action {
                self.fail(call);
            }
        }
    }

    fn call(&mut self, request: Request) -> Option<Response> {
        let request = self.server.send_request(self.now, ConnectionId(1), request);
        while self.server.commit(self.now) {}
        self.server.answer(request)?.ok()
    }

    fn ask(&mut self, request: coordinator::Request) -> Option<coordinator::Response> {
        if let Response::Coordinator(response) = self.call(Request::Coordinator(request))? {
            Some(response)
        } else {
            None
        }
    }

    fn ask_queues(&mut self, request: leader::Request) -> Option<leader::Response> {
        if let Response::Queue(response) = self.call(Request::Queue(request))? { Some(response) } else { None }
    }

    /// Sends an order and commits the next of its queue, unless the database is not attached or the queue must wait.
    fn commit(&mut self) -> Option<coordinator::Response> {
        use coordinator::Request::{Begin, Rollback};
        let coordinator::Response::Begun { id, .. } = self.ask(Begin { timeout: Duration::ZERO })? else { return None };
        let queue = queue(QUEUES[self.random.below(3) as usize]);
        self.ask_queues(leader::Request::Send { xid: None, producer: None, messages: vec![message(queue.clone())] });
        let receive =
            leader::Request::Receive { xid: Some(local_branch(id)), queue, wait: Duration::ZERO, passes_failed: false };
        let (response, has_earlier_rows) = (self.ask_queues(receive), self.database.prepared.is_empty());
        let order = match response {
            Some(leader::Response::Received(order)) if self.enlist(id) => order,
            _ => return self.ask(Rollback { id }),
        };
        self.received.push((id, order.message.id, has_earlier_rows));
        self.committed.insert(id, self.now);
        self.commit_row(id, String::new())
    }

    fn commit_row(&mut self, id: GlobalId, order: String) -> Option<coordinator::Response> {
        use coordinator::Request::Commit;
        let rows = vec![OrderRow { order, id }];
        if self.kind.is_last_resource() {
            self.ask(Commit { id, votes: Votes::default() });
            self.write(&Change::Decide { id, rows, sends: Vec::new() });
            return self.ask(coordinator::Request::Report { id, report: Report::Committed });
        }
        self.write(&Change::Prepare { xid: id.branch(ledger().bqual()), rows, sends: Vec::new() });
        self.ask(Commit { id, votes: Votes { prepared: vec![ledger()], ..Votes::default() } })
    }

    /// The response waits for the database's earlier commits (P187).
    fn enlist(&mut self, id: GlobalId) -> bool {
        let enlist = Request::Coordinator(coordinator::Request::Enlist { id, resource: ledger() });
        let request = self.server.send_request(self.now, ConnectionId(1), enlist);
        while self.server.commit(self.now) {}
        let response = self.server.answer(request).or_else(|| {
            self.settle();
            self.server.answer(request)
        });
        matches!(response, Some(Ok(_)))
    }

    fn write(&mut self, change: &Change) {
        self.database.apply(change);
        self.earlier.push(self.database.clone());
    }

    fn tick(&mut self) {
        self.now = self.now.after(Duration::from_secs(1));
        self.server.step(self.now, Event::Tick);
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.tick();
            self.settle();
        }
    }

    fn settle(&mut self) {
        while self.server.commit(self.now) || !self.server.for_resources.is_empty() || !self.responses.is_empty() {
            self.execute();
            self.respond();
        }
    }

    fn execute(&mut self) {
        match self.server.for_resources.pop() {
            Some(Action::Call { call, request: ResourceRequest::CheckMarkers(_), .. })
                if self.now < self.unchecked_until =>
            {
                self.fail(call);
            }
            Some(Action::Call { call, request, .. }) => {
                let response = self.answer(request);
                self.responses.push((call, response));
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
                match self.database.has_prepared(&xid) || self.database.markers.get(&id) == Some(&Outcome::Committed) {
                    true => (Some(Change::CommitPrepared { xid, id }), ResourceResponse::Done),
                    false => (None, ResourceResponse::Heuristic(Heuristic::Hazard)),
                }
            }
            ResourceRequest::ClearMarkers { from, through } => {
                let ids = self.database.markers.range(from..=through).map(|(id, _)| *id).collect();
                (Some(Change::Clear { ids }), ResourceResponse::Done)
            }
            ResourceRequest::CheckMarkers(check) => self.database.check(&check),
            other => unreachable!("every transaction commits, and reports it: {other:?}"),
        };
        change.iter().for_each(|change| self.write(change));
        response
    }

    fn respond(&mut self) {
        if let Some((call, response)) = self.responses.pop() {
            self.server.step(self.now, Event::Called { call, result: Ok(response) });
        }
    }

    fn lose_responses(&mut self) {
        std::mem::take(&mut self.responses).into_iter().for_each(|(call, _)| self.fail(call));
    }

    fn fail(&mut self, call: CallId) {
        self.server.step(self.now, Event::Called { call, result: Err(CallFailed::TimedOut { resource: ledger() }) });
    }

    fn still_lost(&mut self) -> Vec<Commit> {
        let (mut listed, mut first) = (Vec::new(), 0);
        while let Some(coordinator::Response::Lost(Some(page))) =
            self.ask(coordinator::Request::ListLost { name: ledger(), first })
        {
            first = page.next;
            let [markers, row] = [&page.markers, &page.row].map(|check| match self.database.check(check) {
                (None, ResourceResponse::Checked(found)) => found,
                other => unreachable!("a replay only reads: {other:?}"),
            });
            listed.extend(page.still_lost(&markers, &row));
        }
        listed
    }

    /// A replay has all lost commits of this episode, and none whose row exists (P148).
    fn check_replay(&mut self, lost: u64) -> Result<(), Violation> {
        let listed: Vec<GlobalId> = self.still_lost().iter().map(|commit| commit.id).collect();
        let is_right = listed.iter().filter(|id| self.committed.contains_key(id)).count() as u64 == lost
            && self.database.orders.iter().all(|row| !listed.contains(&row.id));
        require(is_right, "A59", || format!("a wrong replay: {lost} commits are lost, not {listed:?}"))
    }

    /// Replays the confirmed loss while new orders arrive and the server crashes (P180, Q62).
    fn replay(&mut self) -> Result<(), Violation> {
        let change = |command| leader::Request::Replay(Box::new(ReplayRequest::Change(command)));
        let (commits, start) = (self.still_lost(), self.received.len());
        self.ask_queues(change(ReplayCommand::Begin { resource: ledger(), queues: (1..=3).map(QueueId).collect() }));
        for Commit { id, from, to, received, .. } in commits.iter().cloned() {
            let queues = received.into_iter().flatten().map(|(queue, _)| QueueId(queue)).collect();
            let find = ReplayRequest::Find { transactions: vec![id], queues, since: Some(from), before: Some(to) };
            if let Some(leader::Response::Replayable(found)) = self.ask_queues(leader::Request::Replay(Box::new(find)))
            {
                let messages = found.iter().flat_map(|queue| queue.transactions[&id].0.clone()).collect();
                self.ask_queues(change(ReplayCommand::Add { messages }));
            }
            self.step();
        }
        self.ask_queues(change(ReplayCommand::Seal { resource: ledger() }));
        let end = start + commits.len();
        let has_resumed = (0..STEPS * (10 + commits.len() as u64)).any(|_| {
            self.step();
            self.received.len() > end
        });
        require(has_resumed, "A59", || "a replay has stalled its queues".to_owned())?;
        let message_of =
            |commit: &Commit| self.received.iter().find(|(id, ..)| *id == commit.id).map(|it| (it.1, true));
        let expected: Vec<_> = commits.iter().filter_map(message_of).collect();
        let delivered: Vec<_> = self.received[start..end].iter().map(|it| (it.1, it.2)).collect();
        require(delivered == expected, "A59", || format!("a replay out of order: {delivered:?}, not {expected:?}"))?;
        let checked = self.server.node.check_invariants();
        checked.map_err(|broken| Violation { property: "invariant", fact: broken.to_string() })
    }

    /// A default journal keeps the message of a reported loss beyond its period (Q77). Once the message is gone, its id
    /// is still known (Q78).
    fn wait_for_operator(&mut self) -> Result<(), Violation> {
        self.lose_again();
        self.pass(REPORTED_WITHIN_SECONDS);
        let (commits, &(id, message, _)) = (self.still_lost(), self.received.last().expect("orders have committed"));
        let Some(Commit { from, to, received, .. }) = commits.into_iter().find(|it| it.id == id) else { return Ok(()) };
        let queues = Vec::from_iter(received.into_iter().flatten().map(|(queue, _)| QueueId(queue)));
        let has_period = self.server.node.state().queue.queue(queues[0]).is_some_and(|queue| queue.has_journal());
        let find = ReplayRequest::Find { transactions: vec![id], queues, since: Some(from), before: Some(to) };
        let find = |world: &mut World| {
            world.pass(5);
            match world.ask_queues(leader::Request::Replay(Box::new(find.clone()))) {
                Some(leader::Response::Replayable(mut found)) => found.remove(0),
                other => unreachable!("nothing fails here: {other:?}"),
            }
        };
        self.now = self.now.after(Duration::from_hours(72));
        let is_kept = find(self).transactions[&id].0.len() == 1;
        require(is_kept || has_period, "A59", || format!("a lost message has expired: {message}"))?;
        self.ask(coordinator::Request::ConfirmLoss { name: ledger() });
        let absent = find(self).absent;
        require(absent.get(&id) == Some(&vec![message]), "A59", || format!("{message} is not named in {absent:?}"))
    }

    /// A branch that was lost before its commit was acknowledged has a heuristic outcome instead (P7).
    fn judge(&self) -> Result<u64, Violation> {
        let state = &self.server.node.state().coordinator;
        let present: BTreeSet<GlobalId> = self.database.orders.iter().map(|row| row.id).collect();
        let is_heuristic = |id| state.transaction(id).is_some_and(|record| record.heuristic().is_some());
        let lost = self.committed.iter().filter(|(id, _)| !present.contains(*id) && !is_heuristic(**id));
        let times: Vec<Timestamp> = lost.map(|(_, at)| *at).collect();
        let (count, reported) = (times.len() as u64, state.loss(&ledger()).map(|loss| loss.commits));
        let fault = match reported {
            None if count == 0 => return Ok(0),
            Some(found) if found.count > count || times.iter().all(|at| found.from < *at) => "a false alarm",
            Some(found) if found.count == count && times.iter().all(|at| (found.from..found.to).contains(at)) => {
                return Ok(count);
            }
            Some(_) | None => "an unreported loss",
        };
        Err(Violation { property: "A59", fact: format!("{fault}: lost at {times:?}, reported {reported:?}") })
    }
}
