//! PgBouncer stands between Handfast and PostgreSQL, and serves an application too.

use std::path::Path;

use handfast_temp_postgres::{Account, Options, PostgresServer, run};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_postgres::SimpleQueryMessage;

use super::postgres::MODES;
use super::{with_queues, write};
use crate::harness::daemon::Daemon;
use crate::harness::postgres::connect;
use crate::harness::{Running, free_port, until};

const POOLED: &str = "a connection pooler in transaction or statement mode";

/// The settings that differ from those of a new session.
const CHANGED: &str = "select count(*) from pg_settings where source = 'session' and name in ('search_path', \
    'lock_timeout', 'statement_timeout', 'client_min_messages', 'default_transaction_read_only')";

const LOCKS: &str = "select count(*) from pg_locks where locktype = 'advisory'";

struct Pooler {
    port: u16,
    _daemon: Daemon,
    _directory: TempDir,
}

impl Pooler {
    fn start(database: &PostgresServer, settings: &str) -> Pooler {
        let (directory, port, account) = (TempDir::new().unwrap(), free_port(), Account::find().unwrap());
        let target = database.psql("show port").unwrap();
        let config = format!(
            "[databases]\npostgres = host=127.0.0.1 port={target}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = trust\nauth_file = users\nadmin_users = handfast\n\
             {settings}\n"
        );
        std::fs::write(directory.path().join("pgbouncer.ini"), config).unwrap();
        std::fs::write(directory.path().join("users"), "\"handfast\" \"\"\n").unwrap();
        account.own(directory.path()).unwrap();
        let program = Some(Path::new("/usr/sbin/pgbouncer")).filter(|path| path.exists());
        let watched = Daemon::command(program.unwrap_or(Path::new("pgbouncer")));
        let mut command = account.command(watched.get_program().as_ref(), directory.path());
        command.args(watched.get_args()).arg("pgbouncer.ini");
        Pooler { port, _daemon: Daemon::start(&mut command, directory.path().join("log"), port), _directory: directory }
    }

    fn url(&self) -> String {
        format!("postgres://handfast@127.0.0.1:{}/postgres", self.port)
    }

    /// Changes a setting, and keeps all connections.
    fn set(&self, setting: &str) {
        let mut psql = std::process::Command::new("psql");
        psql.args([
            "-X",
            &format!("postgres://handfast@127.0.0.1:{}/pgbouncer", self.port),
            "-c",
            &format!("set {setting}"),
        ]);
        run(Path::new("psql"), psql).unwrap();
    }
}

/// Clients that keep the pool busy. One ends only if it has found `count` above zero, or if its query has failed.
fn application(runtime: &Runtime, pooler: &Pooler, count: &str, clients: usize) -> Vec<JoinHandle<()>> {
    let client = |_| {
        let client = runtime.block_on(connect(&pooler.url())).unwrap();
        let query = format!("select ({count}), pg_sleep(0.01)");
        runtime.spawn(async move {
            while let Ok([_, SimpleQueryMessage::Row(row), _]) = client.simple_query(&query).await.as_deref()
                && row.get(0) == Some("0")
            {}
        })
    };
    (0..clients).map(client).collect()
}

#[test]
fn a_pooler_that_shares_sessions_is_refused_and_keeps_nothing() {
    let (server, database) = (with_queues("2"), PostgresServer::start(Options::default()).unwrap());
    let left =
        format!("({CHANGED}) + ({LOCKS} and pid = pg_backend_pid()) + (select count(*) from pg_prepared_statements)");
    for (settings, clients) in [
        ("pool_mode = transaction", 0),
        ("pool_mode = transaction", 6),
        ("pool_mode = transaction\nserver_round_robin = 1\ndefault_pool_size = 2", 3),
        ("pool_mode = transaction\ndefault_pool_size = 1", 3),
        ("pool_mode = statement", 3),
    ] {
        let (pooler, runtime) = (Pooler::start(&database, settings), Runtime::new().unwrap());
        let application = application(&runtime, &pooler, &left, clients);
        for _ in 0..3 {
            let added = server.run(&["resource", "add", "ledger", "--postgres", &pooler.url()]);
            assert!(added.refused(1).contains(POOLED), "{settings}: {}", added.stderr);
        }
        assert!(!application.iter().any(JoinHandle::is_finished), "{settings}");
    }
}

#[test]
fn a_pooler_that_drops_the_schema_of_an_address_is_refused() {
    let (server, database) = (with_queues("1"), PostgresServer::start(Options::default()).unwrap());
    database
        .psql("create schema staging; create table staging.booking (id int); create table booking (id int)")
        .unwrap();
    let pooler = Pooler::start(&database, "pool_mode = session\nignore_startup_parameters = options,search_path");
    let add = |url: &str| server.run(&["resource", "add", "ledger", "--postgres", url]);
    let pooled = format!("{}?schema=staging", pooler.url());
    assert!(add(&pooled).refused(1).contains("lacks the address's setting search_path"));
    add(&format!("{}?schema=staging&options=-clock_timeout%3D9000", database.url())).done();

    database.psql("alter role handfast set search_path = staging").unwrap();
    let pooler = Pooler::start(&database, "pool_mode = session\nignore_startup_parameters = options,search_path");
    add(&format!("{}?schema=staging", pooler.url())).done();
    server.run(&["send", "orders", r#"{"id": 1}"#]).ok();
    super::run(&server, &["insert into booking values (:id)"]);
    assert_eq!(database.psql("select count(*) from staging.booking").unwrap(), "1");
}

#[test]
fn orders_wait_while_a_registered_pooler_shares_sessions() {
    std::thread::scope(|scope| {
        for mode in MODES {
            scope.spawn(|| change_the_pool_mode(mode));
        }
    });
}

fn change_the_pool_mode(mode: &[&str]) {
    let (server, database) = (with_queues("1"), PostgresServer::start(Options::default()).unwrap());
    database.psql("create table booking (id int)").unwrap();
    let pooler = Pooler::start(&database, "pool_mode = session");
    let add = |url: &str| server.run(&[&["resource", "add", "ledger", "--postgres", url], mode].concat());
    let has_rows = |count: &str| database.psql("select count(*) from booking").unwrap() == count;
    let problem = || server.run_line("resource list --output json").json()[0]["problem"].to_string();
    add(&pooler.url()).done();
    write(&server, &["insert into booking values (:id)"]);
    let _trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    server.run(&["send", "orders", r#"{"id": 1}"#]).ok();
    until("a pooler in session mode works", || has_rows("1"));

    pooler.set("pool_mode = 'transaction'");
    let runtime = Runtime::new().unwrap();
    let application = application(&runtime, &pooler, CHANGED, 3);
    server.run(&["send", "orders", r#"{"id": 2}"#]).ok();
    until("the pooler is reported", || problem().contains(POOLED));
    assert!(server.run_line("status").text().contains(POOLED));
    assert!(server.run_line("resource test ledger").text().contains(POOLED));
    server.run(&["send", "orders", r#"{"id": 3}"#]).ok();
    until("the locks are released", || database.psql(LOCKS).unwrap() == "0");
    assert!(!application.iter().any(JoinHandle::is_finished));
    assert!(!has_rows("3"));

    add(&database.url()).done();
    until("the orders are booked", || has_rows("3") && server.queue("orders")["messages"] == 0);
}
