//! Transfers between two queue managers under random kills of the coordinator and, less often, of a queue manager or
//! PostgreSQL. Some kills fall between prepare and commit.
//!
//! Some transfers also write to a last-resource database, a two-phase database, or both. The checker validates every
//! transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use handfast_client::{Blame, GlobalId, Handfast, Message, QueueSettings, Transaction};
use handfast_crash_test::checker::check_history;
use handfast_crash_test::checker::history::{EventKind, Expectations, Fact, History, Op};
use handfast_crash_test::worker_recorder::{WorkerRecorder, history_message, insert};
use handfast_crash_test::{Database, HistoryRecorder, audit};
use handfast_drivers::databases::DatabaseLocation;
use handfast_protocol::{QueueName, ResourceName};
use handfast_temp_postgres::{Options, PostgresServer};
use handfast_trigger::runner::{Observer, WorkerStep};

use crate::coordinator::world::{World, attached};
use crate::harness::until;

const SEED: u64 = 0x5eed;
const MESSAGES: u64 = 60;
const WORKERS: u16 = 6;
const KILLS: u32 = 45;
const COORDINATOR_KILLS_MIN: u32 = 20;
/// Within this time after the last restart, nothing is in doubt any more.
const QUIET_WITHIN: Duration = Duration::from_secs(30);

/// Each has a queue of its own name.
const MANAGERS: [&str; 2] = ["north", "south"];
/// The databases of one transfer: SQLite by marker, PostgreSQL by marker and in two phases.
const DATABASE_SETS: [&[&str]; 5] = [&[], &["ledger"], &["books"], &["accounts"], &["accounts", "ledger"]];

type Databases = BTreeMap<&'static str, Database>;
type Failure = Box<dyn std::error::Error + Send + Sync>;

struct Worker {
    handfast: Handfast,
    databases: Arc<Databases>,
    witness: Arc<WorkerRecorder>,
    number: u16,
}

impl Worker {
    fn record(&self, id: GlobalId, step: WorkerStep<'_>) {
        self.witness.step(self.number, id, step);
    }

    /// Moves messages to and fro until it is told to stop.
    async fn work(self, seed: u64, stop: Arc<AtomicBool>) {
        let mut random = fastrand::Rng::with_seed(seed);
        while !stop.load(Ordering::Relaxed) {
            let (mut route, databases) = (MANAGERS, DATABASE_SETS[random.usize(..DATABASE_SETS.len())]);
            random.shuffle(&mut route);
            let Ok(mut tx) = self.handfast.begin_within(Duration::from_secs(10)).await else {
                // The coordinator is down, so back off and retry.
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            };
            let id = tx.id();
            self.record(id, WorkerStep::Began);
            if let Ok(true) = self.transfer(&mut tx, route, databases).await {
                self.record(id, WorkerStep::Commits);
                self.record(id, WorkerStep::Ended(&tx.commit().await));
            } else {
                self.record(id, WorkerStep::RollsBack);
                let is_certain = tx.rollback(Blame::None).await.is_ok();
                self.record(id, WorkerStep::RolledBack { is_certain });
            }
        }
    }

    /// Moves one message. Returns whether there was one.
    async fn transfer(&self, tx: &mut Transaction, route: [&str; 2], databases: &[&str]) -> Result<bool, Failure> {
        let (id, [from, to]) = (tx.id(), route);
        let (source, target) = (QueueName::new(from)?, QueueName::new(to)?);
        let manager = tx.queues(from).await?;
        self.record(id, WorkerStep::Receives { queue: &source });
        let received = manager.receive_within(from, Duration::from_millis(100)).await;
        let answer = received.as_ref().ok().map(Option::as_ref);
        self.record(id, WorkerStep::Received { queue: &source, answer });
        let Some(message) = received? else { return Ok(false) };
        let (key, by) = (history_message(&message.properties, &message.body).key, id.to_string());
        for &name in databases {
            let (resource, database) = (ResourceName::new(name)?, &self.databases[name]);
            self.record(id, WorkerStep::Writes { resource: &resource, message: &message });
            if name == SQLITE {
                let sql = insert(database.table(), ["?1", "?2"]);
                tx.sqlite(name).await?.execute(&sql, &[&key, &by]).await?;
            } else {
                let sql = insert(database.table(), ["$1", "$2"]);
                tx.postgres(name).await?.execute(&sql, &[&key, &by]).await?;
            }
            self.record(id, WorkerStep::Wrote { resource: &resource, message: &message });
        }
        let moved = self.witness.mark_message(id, Message::bytes(message.body.clone()).correlation_id(key));
        self.record(id, WorkerStep::Sends { queue: &target, message: &moved });
        tx.queues(to).await?.send(to, moved.clone()).await?;
        self.record(id, WorkerStep::Sent { queue: &target, message: &moved });
        Ok(true)
    }
}

/// The other databases are PostgreSQL's.
const SQLITE: &str = "ledger";

/// Creates the tables and registers the databases that the coordinator does not know yet.
async fn add_databases(world: &World, postgres: &PostgresServer) -> Databases {
    let sqlite = DatabaseLocation::sqlite(world.ledger().display().to_string());
    let server = || DatabaseLocation::postgres(postgres.url());
    let places = [(SQLITE, sqlite), ("books", server()), ("accounts", server())];
    let databases = places.map(|(name, place)| (name, Database::new(Some(place), Path::new(""), name)));
    for (name, database) in &databases {
        database.create(false).await.unwrap();
        let url = database.url();
        let mode: &[&str] = if *name == "accounts" { &["--two-phase"] } else { &[] };
        if *name != SQLITE {
            world.coordinator.run(&[&["resource", "add", name, "--database", &url], mode].concat()).done();
        }
    }
    until("all are attached", || attached(&world.coordinator));
    Databases::from(databases)
}

/// Sends the messages that the workers move. Each kill interrupts the work on some of them, and `max_abandoned` is high enough
/// that none becomes a dead letter for that.
async fn send_messages(world: &World, recorder: &mut HistoryRecorder) {
    for (name, server) in MANAGERS.into_iter().zip([&world.north, &world.south]) {
        let handfast = Handfast::connect(&server.url()).await.unwrap();
        handfast.create_queue(name, QueueSettings::new().max_abandoned(10 * KILLS)).await.unwrap();
        for number in 0..MESSAGES / 2 {
            let message = Message::text(number.to_string()).correlation_id(format!("{name}-{number}"));
            let history_message = history_message(&message.properties, &message.body);
            handfast.send(name, message).await.unwrap();
            recorder.record(
                "sender",
                EventKind::Ok(Op::Send { transaction: None, queue: name.to_owned(), message: history_message }),
            );
        }
    }
}

/// Kills servers at random. Returns how often the coordinator was killed.
async fn kill_at_random(world: &mut World, postgres: &mut PostgresServer, recorder: &mut HistoryRecorder) -> u32 {
    let (mut random, mut of_coordinator) = (fastrand::Rng::with_seed(SEED), 0);
    for _ in 0..KILLS {
        // The sleep waits for nothing: a random moment is the point of the test.
        tokio::time::sleep(Duration::from_millis(random.u64(20..400))).await;
        let victim = match random.u32(..10) {
            0 => {
                postgres.kill();
                postgres.restart().unwrap();
                continue;
            }
            1 => &mut world.north,
            2 => &mut world.south,
            _ => &mut world.coordinator,
        };
        victim.restart();
        if victim.pid() == world.coordinator.pid() {
            of_coordinator += 1;
            let recovered = audit::recovered(&world.client().await).await.unwrap();
            recorder.record("coordinator", EventKind::Info(recovered));
        }
    }
    of_coordinator
}

/// Everything that was reported during the run, and what the servers and databases hold after it.
async fn history(world: &World, databases: &Databases, mut recorder: HistoryRecorder, witnesses: &Path) -> History {
    for (name, server) in MANAGERS.into_iter().zip([&world.north, &world.south]) {
        let handfast = Handfast::connect(&server.url()).await.unwrap();
        recorder.add(audit::audit_server(name, &handfast, &[QueueName::new(name).unwrap()]).await.unwrap());
    }
    for (name, database) in databases {
        recorder.add(audit::audit_database(name, database, &BTreeSet::new()).await.unwrap());
    }
    let handfast = world.client().await;
    recorder.add(audit::audit_server("coordinator", &handfast, &[]).await.unwrap());
    let mut history = recorder.into_history(witnesses).unwrap();
    audit::query_outcomes("coordinator", &handfast, &mut history).await.unwrap();
    history
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "nightly"]
async fn nightly_g1_g3_kills_at_random_moments_lose_and_double_nothing() {
    let (mut world, mut postgres) = (World::start(), PostgresServer::start(Options::default()).unwrap());
    let databases = Arc::new(add_databases(&world, &postgres).await);
    let required = ["A1", "A3", "A4", "A6", "A7", "A13", "A16"].map(str::to_owned).to_vec();
    let expectations =
        Expectations { plan: "transfers".to_owned(), required, must_recover: true, ..Expectations::default() };
    let mut recorder = HistoryRecorder::begin();
    recorder.record("run", EventKind::Info(Fact::Run(expectations)));
    send_messages(&world, &mut recorder).await;

    let (stop, witnesses) = (Arc::new(AtomicBool::new(false)), tempfile::tempdir().unwrap());
    let witness = Arc::new(WorkerRecorder::create(&witnesses.path().join("worker.jsonl"), String::new()).unwrap());
    let mut workers = Vec::new();
    for number in 0..WORKERS {
        let (handfast, databases) = (world.client().await, Arc::clone(&databases));
        let worker = Worker { handfast, databases, witness: Arc::clone(&witness), number };
        workers.push(tokio::spawn(worker.work(SEED + u64::from(number), Arc::clone(&stop))));
    }
    let began = Instant::now();
    let of_coordinator = kill_at_random(&mut world, &mut postgres, &mut recorder).await;
    let (took, restarted) = (began.elapsed(), Instant::now());
    stop.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await.unwrap();
    }
    until("nothing is in doubt", || world.is_quiet());
    let quiet = restarted.elapsed();
    // A coordinator that crashed before logging anything has no record of its prepared branches. The sweep rolls them
    // back (P8).
    until("nothing stays prepared", || postgres.psql("select count(*) from pg_prepared_xacts").unwrap() == "0");

    let history = history(&world, &databases, recorder, witnesses.path()).await;
    let committed =
        history.events.iter().filter(|event| matches!(event.what, EventKind::Ok(Op::Commit { .. }))).count();
    println!(
        "{KILLS} kills in {took:?}, {of_coordinator} of the coordinator; {committed} transfers; quiet after {quiet:?}"
    );
    let wrong: Vec<String> = check_history(&history).violations().map(|violation| violation.to_string()).collect();
    if !wrong.is_empty() {
        let path = witnesses.keep().join("history.jsonl");
        std::fs::write(&path, history.to_text()).unwrap();
        panic!("{wrong:#?}\nthe whole history is in {}", path.display());
    }
    assert!(quiet < QUIET_WITHIN, "{quiet:?}");
    assert!(committed as u64 >= MESSAGES, "only {committed} transfers: the kills met no work");
    assert!(of_coordinator >= COORDINATOR_KILLS_MIN, "{of_coordinator}");
    for (name, database) in databases.iter() {
        assert!(!database.rows().await.unwrap().is_empty(), "no transfer took {name} along");
    }
}
