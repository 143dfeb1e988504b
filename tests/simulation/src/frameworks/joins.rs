//! Joins without an early marker (P129). A dependent or an operator rolls back, and the program may then store its rows
//! by itself. Another consumer works before the program's client has noticed that.

use std::time::Duration;

use handfast_checker::history::{Fact, Row};
use handfast_coordinator::{self as coordinator, EarlyMarker, Token, Votes};
use handfast_protocol::{ConnectionId, CountedBlame, GlobalId, Outcome};
use handfast_state_machine::{Event, Request, Response};
use handfast_test_requests::begin_receive_request;

use super::{ORDERS, Reached, TIMEOUT, World, audit, rows_of};
use crate::delivery::Violation;
use crate::names;

/// Plays the run of this seed, up to its first violation.
pub fn play(seed: u64) -> Result<Reached, Violation> {
    // These seeds select PostgreSQL.
    let mut world = World::new(seed * 3);
    let mut rows = Vec::new();
    world.run_careful_application(50)?;
    for _ in 0..ORDERS / 2 {
        let owner = world.connect();
        let (queue, wait) = (names::orders(), Duration::ZERO);
        let begun = world.ask(owner, begin_receive_request(TIMEOUT, queue, wait));
        let Some(Response::Begun { id, received, .. }) = begun else { break };
        let (resource, marker) = (names::ledger(), EarlyMarker::Joined);
        let enlist = coordinator::Request::EnlistEarly { id, dependent: 0, resource, marker, anchor: None };
        world.ask(owner, Request::Coordinator(enlist)).expect("the database is attached");
        world.roll_back_from_outside(owner, id);
        if world.random.coin() {
            let commit = coordinator::Request::Commit { id, votes: Votes::default() };
            assert_eq!(world.ask(owner, Request::Coordinator(commit)), None, "{id} has rolled back");
        }
        world.run_careful_application(10)?;
        match world.draw(5) {
            0 => world.server.step(world.now, Event::Disconnected { connection: owner }),
            1 => world.pass(TIMEOUT),
            2 => _ = world.ask(owner, Request::Rollback { id, blame: None }),
            _ => {
                let message = received.message.properties.label;
                rows.extend(rows_of(&message).map(|key| Row { key, by: id.to_string(), tokens: 0 }));
                world.note("driver", Fact::ExpectedDeadLetter { message, reason: "Rejected".to_owned(), may: true });
                let blame = Some(CountedBlame::Reject { error: "the program has committed".to_owned() });
                world.ask(owner, Request::Rollback { id, blame });
            }
        }
    }
    world.finish()?;
    rows.extend(world.rows());
    audit(&world.server, world.now, world.history, rows)
}

impl World {
    /// `None` if the request is refused, or waits.
    fn ask(&mut self, connection: ConnectionId, request: Request) -> Option<Response> {
        self.server.call(self.now, connection, request)?.ok()
    }

    fn roll_back_from_outside(&mut self, owner: ConnectionId, id: GlobalId) {
        if self.random.coin() {
            let resolve = coordinator::Request::Resolve { id, outcome: Outcome::RolledBack, force: false };
            self.operate(Request::Coordinator(resolve));
            return;
        }
        let (dependent, token) = (self.connect(), || Token { id, secret: [1; 16] });
        self.ask(owner, Request::Coordinator(coordinator::Request::Export { token: token() }));
        let join = coordinator::Request::Join { token: Some(token()) };
        self.ask(dependent, Request::Coordinator(join)).expect("the token is valid");
        if self.random.coin() {
            self.ask(dependent, Request::Rollback { id, blame: None });
        } else {
            self.server.step(self.now, Event::Disconnected { connection: dependent });
        }
    }

    fn run_careful_application(&mut self, steps: usize) -> Result<(), Violation> {
        for _ in 0..steps {
            while self.server.commit(self.now) {}
            self.collect();
            self.execute(0)?;
            self.calls.respond(&mut self.server, self.now, &mut self.random);
            self.go_on(0);
        }
        Ok(())
    }
}
