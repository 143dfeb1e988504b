//! Events injected while a process is suspended at a crash point.

use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use handfast_temp_postgres::{Options, PostgresServer};
use rustix::process::Signal;

use crate::crash_points::row::{Meanwhile, Process, Row, Victim};
use crate::crash_points::trial::SHORT_SECONDS;
use crate::crash_points::world::World;
use crate::harness::postgres::set_standby;
use crate::harness::{Running, Server, until, wait_for_stop};

/// Long enough for the coordinator's sweep, which runs every 2 s and rolls back orphaned branches once they are 5 s
/// old.
const SWEEPS: Duration = Duration::from_secs(9);

/// At this crash point the coordinator has cleared marker rows, 30 s after its start, and has not noted it.
const ROWS_CLEARED: &str = "asked/clear-markers";

/// Waits until the row's process has stopped, makes the event happen, and lets the process go on.
pub fn suspend_and_inject(world: &mut World, row: &Row, client: &Running, postgres: &mut Postgres<'_>) {
    let Some(meanwhile) = row.meanwhile else { return };
    let [(who, _)] = row.crashes else { panic!("{row}: one stands still") };
    if *who == Process::Client {
        wait_for_stop(client.pid())
    } else {
        world.server_mut(*who).wait_for_stop()
    }
    if meanwhile == Meanwhile::SyncFails {
        return fail_sync(world.server_mut(*who));
    }
    happen(world, meanwhile, client, postgres);
    // The signal does nothing to a process that goes on already.
    if *who == Process::Client { client.signal(Signal::CONT) } else { world.server_mut(*who).signal(Signal::CONT) }
}

/// Lets the server go on and its next sync fail. The server ends by itself, and is started again.
fn fail_sync(server: &mut Server) {
    let mut tracer = fail_next_sync(server.pid());
    server.signal(Signal::CONT);
    server.wait_for_failure();
    tracer.wait().unwrap();
    server.start_again();
}

fn happen(world: &mut World, meanwhile: Meanwhile, client: &Running, postgres: &mut Postgres<'_>) {
    match meanwhile {
        Meanwhile::DatabaseCrashes => match &mut world.mariadb {
            Some(mariadb) => mariadb.restart().unwrap(),
            None => postgres.own().restart().unwrap(),
        },
        Meanwhile::PostgresRestored => postgres.own().restore().unwrap(),
        Meanwhile::NorthCrashes => {
            let north = world.server_mut(Process::North);
            north.restart();
        }
        Meanwhile::CoordinatorDown => {
            world.coordinator_mut().kill();
            client.signal(Signal::CONT);
            until("the client has committed", || world.rows(postgres.server()) == Some(1));
            world.coordinator_mut().start_again();
        }
        Meanwhile::CoordinatorCrashes => {
            world.coordinator_mut().restart();
            until("nothing is in doubt", || world.is_quiet());
        }
        Meanwhile::CoordinatorWaits => {
            world.coordinator_mut().restart();
            let problem = || world.transactions()[0]["branches"][0]["error"].as_str().map(str::to_owned);
            until("SQLite is busy", || problem().is_some_and(|problem| problem.ends_with("did not answer in time")));
        }
        Meanwhile::ClientTimesOut => until("nothing is in doubt", || world.is_quiet()),
        Meanwhile::TimeRunsOut | Meanwhile::OrderExpires => sleep(Duration::from_secs(SHORT_SECONDS + 1)),
        Meanwhile::SweepsPass => sleep(SWEEPS),
        Meanwhile::RowsCleared => {
            happen(world, Meanwhile::CoordinatorCrashes, client, postgres);
            world.coordinator_mut().start_again_to_crash(ROWS_CLEARED);
            world.coordinator_mut().wait_for_crash(ROWS_CLEARED);
            let committed = "select count(*) from handfast_outcome where outcome = 'committed'";
            assert_eq!(postgres.own().psql(committed).unwrap(), "0");
            world.coordinator_mut().start_again();
        }
        Meanwhile::QueuePurged => world.purge_orders(),
        Meanwhile::SlotsTaken => {
            let others = 0..Options::default().max_prepared_transactions;
            let others: Vec<String> =
                others.map(|other| format!("begin; prepare transaction 'other {other}'")).collect();
            postgres.server().psql(&others.join("; ")).unwrap();
        }
        Meanwhile::BranchRolledBack => {
            let branch = world.prepared_branch(postgres.server());
            postgres.server().psql(&format!("rollback prepared '{branch}'")).unwrap();
        }
        Meanwhile::SyncFails => unreachable!("it is whoever stands still whose sync fails"),
    }
}

/// Starts strace and waits until it has attached to all threads of the process.
fn fail_next_sync(pid: u32) -> std::process::Child {
    let mut command = Command::new("strace");
    command.args(["-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when=1", "-p"]);
    let tracer = command.arg(pid.to_string()).stderr(Stdio::null()).spawn().unwrap();
    until("strace has hold of it", || {
        let mut threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
        threads.all(|thread| {
            let status = std::fs::read_to_string(thread.unwrap().path().join("status")).unwrap();
            !status.contains("TracerPid:\t0\n")
        })
    });
    tracer
}

/// Kills the client or PostgreSQL while the client's PREPARE or COMMIT is flushed and waits for the standby.
pub fn kill_inside(world: &World, victim: Victim, client: Running, postgres: &mut Postgres<'_>) -> Option<Running> {
    let waiting = format!(
        "select count(*) from pg_stat_activity where wait_event = 'SyncRep' and application_name = 'handfast {}'",
        world.table
    );
    until("the database waits for its standby", || postgres.server().psql(&waiting).unwrap() == "1");
    let client = match victim {
        Victim::Client => {
            client.kill();
            sleep(SWEEPS);
            assert_eq!(postgres.server().psql(&waiting).unwrap(), "1", "its client is gone, and it goes on");
            None
        }
        Victim::Postgres => {
            postgres.own().restart().unwrap();
            Some(client)
        }
    };
    set_standby(postgres.server(), "");
    client
}

/// The PostgreSQL server shared by all rows, or a dedicated one that the row may kill.
pub enum Postgres<'a> {
    Shared(&'a PostgresServer),
    Own(Box<PostgresServer>),
}

impl Postgres<'_> {
    pub fn server(&self) -> &PostgresServer {
        match self {
            Postgres::Shared(server) => server,
            Postgres::Own(server) => server,
        }
    }

    pub fn own(&mut self) -> &mut PostgresServer {
        match self {
            Postgres::Own(server) => server,
            Postgres::Shared(_) => panic!("other rows use it"),
        }
    }
}
