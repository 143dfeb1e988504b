//! Adds a migration that drops Handfast's tables (P145, P146). An operator repairs them, or restores them from an empty
//! dump, and decides by the application's rows wherever the server asks for that. The checker judges as usual (A60).

use std::time::Duration;

use handfast_checker::history::{EventKind, Fact};
use handfast_coordinator as coordinator;
use handfast_protocol::marker::absence_row;
use handfast_protocol::{CallFailed, GlobalId, Heuristic, Outcome};
use handfast_state_machine::{Event, Request, Response};

use super::{OPERATOR, World};
use crate::delivery::Violation;
use crate::names;

const MIGRATIONS: usize = 5;
const STEPS_MAX: usize = 300;

/// Plays the run of this seed. Returns the number of the operator's decisions, or the first violation.
pub fn play(seed: u64) -> Result<usize, Violation> {
    let mut world = World::new(seed);
    let (repairs, mut decided) = (world.draw(3) > 0, Vec::new());
    for _ in 0..MIGRATIONS {
        for _ in 0..world.draw(STEPS_MAX) {
            if world.draw(40) == 0 { world.fault(true)? } else { world.step()? }
        }
        decided.extend(world.decide_dropped());
        world.migrate(repairs);
    }
    (0..world.applications.len()).for_each(|application| world.die(application));
    for _ in 0..20 {
        world.pause_applications()?;
        decided.extend(world.decide_dropped());
    }
    if let Err(Violation { property, fact }) = world.finish() {
        let resources = world.operate(Request::Coordinator(coordinator::Request::ListResources));
        return Err(Violation { property, fact: format!("{fact}: {resources:?} {:?}", world.in_doubt()) });
    }
    if let Some(loss) = world.server.node.state().coordinator.loss(&names::ledger()).filter(|_| repairs) {
        return Err(Violation { property: "A59", fact: format!("a false alarm: {loss:?}") });
    }
    // A drop also takes the absence rows (P129).
    let unread = world.attempts.iter().filter(|(_, attempt)| attempt.has_absence_row);
    let forgotten: Vec<String> = unread.map(|(id, _)| absence_row(*id).to_string()).collect();
    forgotten.into_iter().for_each(|transaction| world.note("server", Fact::EarlyForgotten { transaction }));
    // A forced decision may be reported as a hazard, which claims neither outcome (P16).
    for (_, attempt) in world.attempts.iter_mut().filter(|(id, _)| decided.contains(id)) {
        attempt.told.take_if(|told| *told == coordinator::KnownOutcome::Heuristic(Heuristic::Hazard));
    }
    world.judge().map(|_| decided.len())
}

impl World {
    fn migrate(&mut self, repairs: bool) {
        // The drop waits for the open transactions. No client pauses from its enlist until the tables are back.
        for application in 0..self.applications.len() {
            self.commit_database(application);
            if self.applications[application].is_opening() || self.random.coin() {
                self.die(application);
            }
        }
        self.database.drop_markers();
        let resource = Box::new(self.server.node.state().coordinator.resources().next().expect("it was added").clone());
        if repairs {
            let begin = coordinator::Request::BeginRepair { name: names::ledger(), recreates: true };
            self.operate(Request::Coordinator(begin));
            let end = coordinator::Request::EndRepair { registered: resource, schema: String::new() };
            self.operate(Request::Coordinator(end));
        } else {
            let failure = CallFailed::WrongResource { resource: names::ledger(), expected: resource.id, found: None };
            self.pass(Duration::from_secs(61));
            self.collect();
            for call in self.abandon_calls() {
                self.server.step(self.now, Event::Called { call, result: Err(failure.clone()) });
            }
            self.server.step(self.now, Event::Probed { resource: resource.clone(), failure: Some(failure) });
            while self.server.commit(self.now) {}
            self.server.step(self.now, Event::Probed { resource, failure: None });
        }
        // The calls from before have failed in the database.
        self.collect();
        self.fail_calls();
        self.calls.clear();
        if self.random.coin() {
            self.restart();
        }
        self.collect();
    }

    fn in_doubt(&mut self) -> Vec<coordinator::TransactionView> {
        let list = coordinator::Request::ListTransactions { in_doubt: true, after: None, limit: 1_000 };
        let listed = self.operate(Request::Coordinator(list));
        let Response::Coordinator(coordinator::Response::Transactions(views)) = listed else {
            unreachable!("the response fits the request")
        };
        views
    }

    fn decide_dropped(&mut self) -> Vec<GlobalId> {
        let mut views = self.in_doubt();
        // A decision that meets the next drop is recorded as heuristic (P16).
        for view in views.iter().filter(|view| view.state == coordinator::TransactionState::Forced) {
            self.operate(Request::Coordinator(coordinator::Request::Forget { id: view.id }));
        }
        views.retain(|view| view.suggestion.starts_with("Decide yourself"));
        for id in views.iter().map(|view| view.id) {
            let outcome =
                if self.database.rows().any(|row| row.id == id) { Outcome::Committed } else { Outcome::RolledBack };
            // The operator chooses the order of these sends.
            let is_prepare = |fact: &Fact| *fact == Fact::EarlyPrepared { transaction: id.to_string() };
            self.history.events.retain(|event| !matches!(&event.what, EventKind::Info(fact) if is_prepare(fact)));
            let resolve = coordinator::Request::Resolve { id, outcome, force: true };
            self.server.send_request(self.now, OPERATOR, Request::Coordinator(resolve));
        }
        self.collect();
        views.iter().map(|view| view.id).collect()
    }
}
