//! Runs one row of the table and checks its outcome.

use handfast_temp_postgres::{Options, PostgresServer};
use rustix::process::Signal;

use crate::crash_points::client::{self, ClientOutcome};
use crate::crash_points::damage;
use crate::crash_points::meanwhile::{Postgres, kill_inside, suspend_and_inject};
use crate::crash_points::row::{Damage, Meanwhile, Outcome, Process, Row, Scenario};
use crate::crash_points::world::{Found, World};
use crate::harness::postgres::set_standby;
use crate::harness::{Running, until};

/// Timeouts for a transaction that is to end in time, and for one that is not. The latter must reach its crash point
/// first, also on a busy host, and so must an order that is to expire.
const LONG_SECONDS: u64 = 30;
pub const SHORT_SECONDS: u64 = 10;

/// Plays one row and returns how its transaction ended. Panics if that is not as the row says.
pub fn try_row(number: usize, row: &Row, shared: &PostgresServer) -> Outcome {
    let mut postgres = match row.has_own_postgres() {
        true => Postgres::Own(Box::new(PostgresServer::start(Options::default()).unwrap())),
        false => Postgres::Shared(shared),
    };
    let mut world = World::start(number, row, postgres.server());
    if row.meanwhile == Some(Meanwhile::PostgresRestored) {
        postgres.own().back_up().unwrap();
    }
    let arms: Vec<_> = world.victims(row).map(|(server, at)| server.start_again_to_crash(at)).collect();
    if let (Some(at), true) = (row.at_stop, arms.is_empty()) {
        world.coordinator_mut().start_again_to_crash(at);
    }
    until("all is there again", || world.is_quiet());

    if row.meanwhile == Some(Meanwhile::OrderExpires) {
        world.send_order(&["--ttbr", &format!("{SHORT_SECONDS}s")]);
    }
    if let Scenario::Inside(_) = row.scenario {
        set_standby(postgres.server(), "nobody");
    }
    let mut client = Some(start_client(&mut world, row));
    if let Scenario::Inside(victim) = row.scenario {
        client = kill_inside(&world, victim, client.take().unwrap(), &mut postgres);
    } else if row.meanwhile.is_some() {
        suspend_and_inject(&mut world, row, client.as_ref().unwrap(), &mut postgres);
    } else {
        crash_servers(&mut world, row, postgres.server());
    }
    let reported = client.and_then(|client| client::reported(client, row));
    if let Some(at) = row.at_stop {
        world.signal_coordinator(Signal::TERM);
        world.coordinator_mut().wait_for_crash(at);
        world.coordinator_mut().start_again();
    }
    if row.outcome == Outcome::Heuristic {
        world.forget_heuristic();
    }
    until("nothing is in doubt", || world.is_quiet());
    until("nothing is prepared", || world.prepared(postgres.server()) == 0);
    check_outcome(row, reported, world.found(postgres.server()))
}

/// Waits until each server of the row has crashed at its crash point, and restarts it.
fn crash_servers(world: &mut World, row: &Row, postgres: &PostgresServer) {
    for who in [Process::Coordinator, Process::North, Process::South] {
        let Some(at) = row.at(who) else { continue };
        world.server_mut(who).wait_for_crash(at);
        if row.long_downtime {
            world.assert_others_go_on();
        }
        match row.damage {
            Some(Damage::TornEnd) => damage::tear_end(&world.server_mut(who).data()),
            Some(Damage::Flip) => damage::flip(world.server_mut(who)),
            Some(Damage::PowerLost) => world.lose_power(),
            Some(Damage::PowerLostLater) => {
                world.coordinator_mut().start_again();
                until("it acts on what it has read back", || ending(world.found(postgres), row) == Some(row.outcome));
                world.lose_power();
            }
            None => {}
        }
        if row.again.is_empty() {
            world.server_mut(who).start_again();
        }
    }
    for at in row.again {
        world.coordinator_mut().crash_at_start(at);
    }
    if !row.again.is_empty() {
        world.coordinator_mut().start_again();
    }
}

/// Starts clients until one drives a process to its crash point. The first may fail, because the coordinator notices a
/// queue manager's restart only on its next request, and then rolls back.
fn start_client(world: &mut World, row: &Row) -> Running {
    let seconds = if row.meanwhile == Some(Meanwhile::TimeRunsOut) { SHORT_SECONDS } else { LONG_SECONDS };
    let is_manager = |(who, _): &(Process, &str)| matches!(who, Process::North | Process::South);
    loop {
        let mut client = client::start(world, row, row.at(Process::Client), seconds);
        if !row.crashes.iter().any(is_manager) {
            return client;
        }
        // The client may see the crash before the process has exited, so check the log too.
        let has_come = |world: &mut World| {
            world.victims(row).any(|(server, _)| server.has_ended() || server.log().contains("crash point"))
        };
        until("somebody ends", || !client.is_running() || has_come(world));
        if has_come(world) {
            return client;
        }
        let reported = client::reported(client, row);
        assert!(
            matches!(reported, Some(ClientOutcome::RolledBack | ClientOutcome::Failed)),
            "{row}: no process crashed, and the client was told {reported:?}"
        );
    }
}

/// How the transaction has ended; `None` if the queues and the database do not agree.
fn ending(found: Found, row: &Row) -> Option<Outcome> {
    let there = |count| found.rows.map(|_| count);
    let sent = usize::from(row.scenario != Scenario::SendsNothing);
    let committed = Found { orders: 0, rows: there(1), shipments: sent, dead_letters: 0 };
    let rolled_back = Found { orders: 1, rows: there(0), shipments: 0, dead_letters: 0 };
    match found {
        found if found == committed => Some(Outcome::Committed),
        found if found == rolled_back => Some(Outcome::RolledBack),
        found if found == Found { rows: there(0), ..committed } => Some(Outcome::Heuristic),
        found if found == Found { orders: 0, dead_letters: 1, ..rolled_back } => Some(Outcome::DeadLetter),
        _torn => None,
    }
}

fn check_outcome(row: &Row, reported: Option<ClientOutcome>, found: Found) -> Outcome {
    let torn = || panic!("{row}: {found:?}, and the client was told {reported:?}");
    let outcome = ending(found, row).unwrap_or_else(torn);
    assert_eq!(outcome, row.outcome, "{row}: the client was told {reported:?}");
    let is_true = match reported {
        None | Some(ClientOutcome::Unknown) => true,
        Some(ClientOutcome::Committed) => matches!(outcome, Outcome::Committed | Outcome::Heuristic),
        Some(ClientOutcome::RolledBack | ClientOutcome::Failed) => {
            matches!(outcome, Outcome::RolledBack | Outcome::DeadLetter)
        }
        Some(ClientOutcome::Heuristic) => outcome == Outcome::Heuristic,
    };
    assert!(is_true, "{row}: {outcome:?}, and the client was told {reported:?}");
    outcome
}
