//! The test fixture of one row: its servers and its database.

use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::PostgresServer;
use handfast_test_disks::{FileSystem, LoopDisk};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::crash_points::row::{CommitMode, Meanwhile, Process, Row, Scenario};
use crate::harness::{Server, handfast, handfast_coordinator, until};

/// Enough space for a server to accept messages.
const DISK_BYTES: u64 = 2 << 30;

pub struct World {
    pub mode: CommitMode,
    /// The name of the table at PostgreSQL, and of the database among the coordinator's resources. Each row has its own.
    pub table: String,
    /// The coordinator first; it may be the only one.
    servers: Vec<(Process, Server)>,
    /// The coordinator's disk, if the row cuts its power.
    disk: Option<LoopDisk>,
    /// The row's own MariaDB, if it works there.
    pub mariadb: Option<MariadbServer>,
}

/// The number of things that are there after the trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Found {
    pub orders: usize,
    /// `None` without a database.
    pub rows: Option<usize>,
    pub shipments: usize,
    pub dead_letters: usize,
}

impl World {
    /// Starts the servers, makes the queues and the table, and sends one order, unless that is to expire.
    pub fn start(number: usize, row: &Row, postgres: &PostgresServer) -> World {
        let is_standalone = matches!(row.mode, CommitMode::StandaloneMarker | CommitMode::StandaloneTwoPhase);
        let disk = row.loses_power().then(|| LoopDisk::with_bytes(FileSystem::Ext4, DISK_BYTES).unwrap());
        let directory = disk.as_ref().map_or_else(tempfile::tempdir, |disk| tempfile::tempdir_in(disk.mount_point()));
        let program = if is_standalone { handfast_coordinator } else { handfast };
        let mut servers = vec![(Process::Coordinator, Server::start_on(program, directory.unwrap()))];
        if is_standalone {
            servers.extend([(Process::North, Server::start()), (Process::South, Server::start())]);
        }
        let mariadb = (row.mode == CommitMode::Mariadb).then(|| MariadbServer::start(&[]).unwrap());
        let world = World { mode: row.mode, table: format!("rows_{number}"), servers, disk, mariadb };
        let attempts: &[&str] = if row.scenario == Scenario::GivesUp { &["--max-attempts", "1"] } else { &[] };
        world.north().run(&[&["queue", "create", "orders"], attempts].concat()).ok();
        world.south().run(&["queue", "create", "shipments"]).ok();
        if is_standalone {
            for (name, server) in [("north", world.north()), ("south", world.south())] {
                world.coordinator().run(&["resource", "add", name, "--service", &server.url()]).ok();
            }
        }
        world.add_database(postgres, row.scenario);
        if row.meanwhile != Some(Meanwhile::OrderExpires) {
            world.send_order(&[]);
        }
        until("all are attached", || world.is_attached());
        world
    }

    pub fn send_order(&self, options: &[&str]) {
        self.north().run(&[&["send", "orders", "one"], options].concat()).ok();
    }

    fn add_database(&self, postgres: &PostgresServer, scenario: Scenario) {
        let url = self.mariadb.as_ref().map_or_else(|| postgres.url(), MariadbServer::url);
        let (place, is_prepared): ([&str; 2], bool) = match self.mode {
            CommitMode::Local => return,
            CommitMode::Sqlite => (["--sqlite", "ledger.db"], false),
            CommitMode::Mariadb => (["--database", &url], false),
            CommitMode::Marker | CommitMode::StandaloneMarker => (["--postgres", &url], false),
            CommitMode::TwoPhase | CommitMode::StandaloneTwoPhase => (["--postgres", &url], true),
        };
        let create = |table: &str| format!("create table {table}(body text)");
        if self.mode == CommitMode::Sqlite {
            rusqlite::Connection::open(self.ledger()).unwrap().execute(&create("rows"), []).unwrap();
        } else if let Some(mariadb) = &self.mariadb {
            mariadb.sql(&create(&self.table)).unwrap();
        } else {
            postgres.psql(&create(&self.table)).unwrap();
            if scenario == Scenario::Refused {
                postgres.psql(&self.refusal()).unwrap();
            }
        }
        let mut args = vec!["resource", "add", &self.table];
        args.extend(place);
        args.extend(is_prepared.then_some("--two-phase"));
        self.coordinator().run(&args).done();
    }

    /// A constraint that no row fulfils. It is checked when the transaction ends.
    fn refusal(&self) -> String {
        let table = &self.table;
        format!(
            "create function refuse_{table}() returns trigger language plpgsql as \
             $$ begin raise exception 'refused'; end $$; \
             create constraint trigger refusal after insert on {table} deferrable initially deferred \
             for each row execute function refuse_{table}()"
        )
    }

    fn ledger(&self) -> std::path::PathBuf {
        self.coordinator().path("ledger.db")
    }

    pub fn coordinator(&self) -> &Server {
        &self.servers[0].1
    }

    /// The queue manager that has the orders.
    fn north(&self) -> &Server {
        &self.servers.get(1).unwrap_or(&self.servers[0]).1
    }

    fn south(&self) -> &Server {
        &self.servers.last().unwrap().1
    }

    /// The servers that come to a crash point in this row, with that point.
    pub fn victims<'a>(&'a mut self, row: &'a Row) -> impl Iterator<Item = (&'a mut Server, &'static str)> {
        self.servers.iter_mut().filter_map(|(who, server)| Some((server, row.at(*who)?)))
    }

    pub fn coordinator_mut(&mut self) -> &mut Server {
        &mut self.servers[0].1
    }

    pub fn server_mut(&mut self, who: Process) -> &mut Server {
        &mut self.servers.iter_mut().find(|(other, _)| *other == who).expect("the row's way has it").1
    }

    /// Cuts the power of the coordinator's disk, and brings the disk back without the coordinator.
    pub fn lose_power(&mut self) {
        let disk = self.disk.as_mut().expect("the row has it on a disk of its own");
        disk.cut();
        self.servers[0].1.kill();
        disk.restart();
    }

    pub fn signal_coordinator(&self, signal: Signal) {
        self.coordinator().signal(signal);
    }

    fn is_attached(&self) -> bool {
        let listed = self.coordinator().run(&["resource", "list", "--output", "json"]).json();
        listed.as_array().unwrap().iter().all(|found| found["attached"] == true && found["problem"] == "")
    }

    /// Every resource can be used, no transaction is open, and every message can be received.
    pub fn is_quiet(&self) -> bool {
        self.is_attached()
            && self.servers.iter().all(|(_, server)| server.transactions() == json!([]))
            && self.managers().iter().all(|(_, server)| server.has_no_locked_message())
    }

    /// Branches of this row that wait at PostgreSQL.
    pub fn prepared(&self, postgres: &PostgresServer) -> usize {
        let count = format!("select count(*) from pg_prepared_xacts where gid like '%:{}'", self.table);
        postgres.psql(&count).unwrap().parse().unwrap()
    }

    /// The name of the only branch that waits there.
    pub fn prepared_branch(&self, postgres: &PostgresServer) -> String {
        postgres.psql(&format!("select gid from pg_prepared_xacts where gid like '%:{}'", self.table)).unwrap()
    }

    pub fn purge_orders(&self) {
        self.north().run(&["queue", "purge", "orders", "--discard"]).ok();
    }

    /// The coordinator is away: what is prepared is held, and everything else at the queue manager goes on.
    pub fn assert_others_go_on(&self) {
        let orders = self.north().queue("orders");
        assert_eq!((&orders["messages"], &orders["in_doubt"]), (&json!(1), &json!(1)));
        self.north().run(&["queue", "create", "others"]).ok();
        for round in 0..20 {
            self.north().run(&["send", "others", &round.to_string()]).ok();
            assert_eq!(self.north().run(&["receive", "others"]).ok(), format!("{round}\n"));
        }
        let orders = self.north().queue("orders");
        assert_eq!((&orders["messages"], &orders["in_doubt"]), (&json!(1), &json!(1)));
    }

    /// The transactions that have not ended, as the coordinator lists them.
    pub fn transactions(&self) -> Value {
        self.coordinator().transactions()
    }

    /// An operator sees that a branch ended otherwise, and acknowledges it.
    pub fn forget_heuristic(&self) {
        until("the heuristic outcome is reported", || {
            self.transactions()[0]["branches"][0]["heuristic"] != json!(null)
        });
        let gtrid = self.transactions()[0]["gtrid"].as_str().unwrap().to_owned();
        self.coordinator().run(&["transaction", "resolve", &gtrid, "forget"]).ok();
    }

    /// The number of rows in the database; `None` without one.
    pub fn rows(&self, postgres: &PostgresServer) -> Option<usize> {
        match self.mode {
            CommitMode::Local => None,
            CommitMode::Sqlite => {
                let ledger = rusqlite::Connection::open(self.ledger()).unwrap();
                Some(ledger.query_row("select count(*) from rows", [], |row| row.get(0)).unwrap())
            }
            CommitMode::Mariadb
            | CommitMode::Marker
            | CommitMode::TwoPhase
            | CommitMode::StandaloneMarker
            | CommitMode::StandaloneTwoPhase => {
                let count = format!("select count(*) from {}", self.table);
                let counted = self.mariadb.as_ref().map(|mariadb| mariadb.sql(&count).unwrap());
                Some(counted.unwrap_or_else(|| postgres.psql(&count).unwrap()).parse().unwrap())
            }
        }
    }

    pub fn found(&self, postgres: &PostgresServer) -> Found {
        let count = |server: &Server, queue: &str| server.bodies(queue).len();
        let (orders, shipments) = (count(self.north(), "orders"), count(self.south(), "shipments"));
        let dead =
            |server: &Server| server.run(&["dead-letter", "list", "--output", "json"]).json().as_array().unwrap().len();
        let dead_letters = self.managers().iter().map(|(_, server)| dead(server)).sum();
        Found { orders, rows: self.rows(postgres), shipments, dead_letters }
    }

    fn managers(&self) -> &[(Process, Server)] {
        if self.servers.len() == 1 { &self.servers[..] } else { &self.servers[1..] }
    }
}
