//! Each kind of client handles its messages once and in order while leaders are killed.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use handfast_admin::prelude::*;
use handfast_client::{
    Blame, CommitOutcome, Handfast, KnownOutcome, Message, ReceiveOptions, SendOptions, Transaction,
};
use handfast_temp_postgres::{Options, PostgresServer};
use handfast_wire::v1::{self, reply::Answer, request::Ask};
use tokio::runtime::Runtime;

use super::Cluster;
use crate::cli::request::{ECHO, request_over_faults};
use crate::cli::way_back::acknowledge_over_faults;
use crate::harness::session::Session;
use crate::harness::{Run, Running, Server, handfast_coordinator, sized, until};

/// One message takes no longer than this, including a failover on a busy host.
const PATIENCE: Duration = Duration::from_secs(60);

/// The number of messages, and of the leaders that are killed meanwhile.
fn size() -> (u64, u64) {
    sized((80, 2), (10_000, 40))
}

fn numbers() -> Vec<String> {
    (0..size().0).map(|number| number.to_string()).collect()
}

/// Calls `handle` with the number of each message and the URL of a follower, and kills the leaders of `clusters` in turn.
fn while_leaders_are_killed(clusters: &mut [&mut Cluster], mut handle: impl FnMut(u64, &str) + Send) {
    let (messages, kills) = size();
    let per_kill = messages / kills;
    for (round, turn) in (0..kills).zip((0..clusters.len()).cycle()) {
        let cluster = &mut *clusters[turn];
        cluster.wait_until_one_may_fail();
        let leader = cluster.leader();
        let follower = cluster[cluster.follower()].url();
        let handled = AtomicU64::new(0);
        std::thread::scope(|scope| {
            let client = scope.spawn(|| {
                for number in round * per_kill..(round + 1) * per_kill {
                    handle(number, &follower);
                    handled.fetch_add(1, Ordering::Relaxed);
                }
            });
            until("the client is at work", || handled.load(Ordering::Relaxed) > per_kill / 4 || client.is_finished());
            cluster[leader].kill();
        });
        cluster[leader].start_again();
    }
}

/// Takes all messages out of a queue.
pub(super) fn drain(runtime: &Runtime, url: &str, queue: &str) -> Vec<String> {
    runtime.block_on(async {
        let handfast = Handfast::connect(url).await.unwrap();
        let mut bodies = Vec::new();
        let options = ReceiveOptions::new().max(1_000).wait(Duration::ZERO);
        while let Some((transaction, batch)) = handfast.begin_receive_with(queue, options.clone()).await.unwrap() {
            bodies.extend(batch.iter().map(|message| message.text().unwrap().to_owned()));
            transaction.commit().await.into_result().unwrap();
        }
        bodies
    })
}

#[test]
#[ignore = "nightly"]
fn nightly_the_python_client() {
    let mut cluster = Cluster::start();
    cluster.run(&["queue", "create", "orders"]).ok();
    cluster.run(&["queue", "create", "shipments"]).ok();
    let mut python = Command::new("python3");
    // The client gets one address, and has to learn the others.
    python.args(["-B", "clients/python/tests/failover_worker.py", &cluster[0].url()]);
    python.env("PYTHONPATH", "clients/python/src").env_remove("HANDFAST_KEY");
    let mut python = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut input, mut output) = (python.stdin.take().unwrap(), BufReader::new(python.stdout.take().unwrap()).lines());
    while_leaders_are_killed(&mut [&mut cluster], |number, _| {
        writeln!(input, "{number}").unwrap();
        assert_eq!(output.next().expect("the worker has ended").unwrap(), number.to_string());
    });
    drop(input);
    assert!(python.wait().unwrap().success());
    let runtime = Runtime::new().unwrap();
    assert_eq!(drain(&runtime, &cluster.url(), "shipments"), numbers());
    assert_eq!(drain(&runtime, &cluster.url(), "orders"), [""; 0]);
}

#[test]
#[ignore = "nightly: cluster::http runs every time"]
fn nightly_curl_at_a_follower() {
    let mut cluster = Cluster::start();
    cluster.run(&["queue", "create", "orders"]).ok();
    while_leaders_are_killed(&mut [&mut cluster], |number, follower| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--retry", "60", "--retry-delay", "1"]);
        curl.args(["--header", &format!("Idempotency-Key: order-{number}"), "--data", &number.to_string()]);
        Run::of(curl.arg(format!("{follower}/v1/queues/orders/messages"))).done();
    });
    assert_eq!(drain(&Runtime::new().unwrap(), &cluster.url(), "orders"), numbers());
}

#[test]
#[ignore = "nightly"]
fn nightly_a_cluster_forwards_to_a_cluster() {
    let (mut source, mut destination) = (Cluster::start(), Cluster::start());
    destination.run(&["queue", "create", "orders"]).ok();
    source.run(&["remote", "add", "berlin", &destination.url()]).ok();
    let runtime = Runtime::new().unwrap();
    let handfast = runtime.block_on(Handfast::connect(&source.url())).unwrap();
    let mut producer = runtime.block_on(handfast.producer("plant")).unwrap();
    while_leaders_are_killed(&mut [&mut destination, &mut source], |number, _| {
        let send = producer.send("orders@berlin", Message::text(number.to_string()));
        runtime.block_on(async { tokio::time::timeout(PATIENCE, send).await }).unwrap().unwrap();
    });
    until("nothing waits", || runtime.block_on(handfast.remotes()).is_ok_and(|remotes| remotes[0].waiting() == 0));
    assert_eq!(drain(&runtime, &destination.url(), "orders"), numbers());
}

#[test]
#[ignore = "nightly: it starts two more clusters, and the simulation fetches between clusters too"]
fn nightly_a_cluster_fetches_its_acknowledgments_from_a_cluster() {
    let mut clusters = [Cluster::start(), Cluster::start()];
    let [plant, berlin] = &clusters;
    berlin.run(&["queue", "create", "shipments"]).ok();
    plant.run(&["queue", "create", "acks"]).ok();
    plant.run(&["remote", "add", "berlin", &berlin.url()]).ok();
    acknowledge_over_faults(&plant.url(), &berlin.url(), |round| {
        let cluster = &mut clusters[usize::from(round % 2 == 0)];
        cluster.wait_until_one_may_fail();
        let leader = cluster.leader();
        cluster[leader].restart();
    });
}

#[test]
#[ignore = "nightly"]
fn nightly_each_request_has_one_reply_and_a_failover_ends_temporary_queues() {
    let mut cluster = Cluster::start();
    cluster.run(&["queue", "create", "prices", "--max-abandoned", "1000"]).ok();
    cluster.run(&["queue", "create", "replies", "--order", "correlation"]).ok();
    let (directory, url) = (tempfile::tempdir().unwrap(), cluster.url());
    std::fs::write(directory.path().join("echo.toml"), ECHO).unwrap();
    let command = |args: &[&str]| {
        Running::start(crate::harness::handfast(args).env("HANDFAST_SERVER", &url).current_dir(&directory))
    };
    let _responder = command(&["trigger", "run", "echo.toml"]);
    let has_temporary = |cluster: &Cluster| cluster.run(&["queue", "list"]).done().contains("tmp.");
    cluster.run(&["queue", "create", "unheard"]).ok();
    let unanswered = command(&["request", "unheard", "x", "--wait", "10m"]);
    until("the request has arrived", || !cluster.run(&["peek", "unheard"]).stdout.is_empty());
    assert!(has_temporary(&cluster));

    let requests = request_over_faults(&url, "prices", |_| {
        cluster.wait_until_one_may_fail();
        let leader = cluster.leader();
        cluster[leader].restart();
    });
    assert_eq!(cluster.run(&["queue", "show", "replies", "--output", "json"]).json()["arrived"], requests);
    assert!(unanswered.finish().code != Some(0) && !has_temporary(&cluster));
}

/// Moves a message from north to south, and writes it to a database by marker or in two phases.
async fn transfer(transaction: &mut Transaction, number: u64) -> Result<(), Box<dyn std::error::Error>> {
    let order = transaction.queues("north").await?.receive("orders").await?;
    let ledger = transaction.postgres(if number.is_multiple_of(2) { "marker" } else { "prepared" }).await?;
    ledger.execute("insert into booking (body) values ($1)", &[&order.text()?]).await?;
    transaction.queues("south").await?.send("shipments", Message::text(order.text()?)).await?;
    Ok(())
}

/// Returns an error only if the transfer has had no effect.
async fn try_transfer(handfast: &Handfast, number: u64) -> Result<(), Box<dyn std::error::Error>> {
    let mut transaction = handfast.begin().await?;
    if let Err(error) = transfer(&mut transaction, number).await {
        transaction.rollback(Blame::None).await?;
        return Err(error);
    }
    match transaction.commit().await {
        CommitOutcome::Committed => Ok(()),
        CommitOutcome::RolledBack { why } => Err(why.to_string().into()),
        CommitOutcome::Unknown(in_doubt) => match in_doubt.ask_again().await.unwrap() {
            KnownOutcome::Committed => Ok(()),
            KnownOutcome::RolledBack { reason } => Err(reason.into()),
            outcome => panic!("{outcome:?}"),
        },
        outcome @ CommitOutcome::Heuristic { .. } => panic!("{outcome:?}"),
    }
}

#[test]
#[ignore = "nightly"]
fn nightly_a_cluster_of_coordinators_over_two_queue_managers_and_postgresql() {
    let (mut coordinator, mut north, south) =
        (Cluster::start_of(handfast_coordinator), Cluster::start(), Server::start());
    let postgres = PostgresServer::start(Options::default()).unwrap();
    postgres.psql("create table booking (id serial, body text)").unwrap();
    // With one key, no receive overtakes a message that an interrupted transaction still holds.
    north.run(&["queue", "create", "orders", "--order", "key"]).ok();
    south.run(&["queue", "create", "shipments"]).ok();
    coordinator.run(&["resource", "add", "north", "--service", &north.url()]).done();
    coordinator.run(&["resource", "add", "south", "--service", &south.url()]).done();
    coordinator.run(&["resource", "add", "marker", "--database", &postgres.url()]).done();
    coordinator.run(&["resource", "add", "prepared", "--database", &postgres.url(), "--two-phase"]).done();
    let runtime = Runtime::new().unwrap();
    let handfast = runtime.block_on(async {
        let north = Handfast::connect(&north.url()).await.unwrap();
        for batch in numbers().chunks(1_000) {
            let options = SendOptions::new().key("all");
            north.send_batch_with("orders", batch.iter().map(Message::text).collect(), options).await.unwrap();
        }
        Handfast::connect(&coordinator.url()).await.unwrap()
    });
    while_leaders_are_killed(&mut [&mut coordinator, &mut north], |number, _| {
        let began = Instant::now();
        while let Err(error) = runtime.block_on(try_transfer(&handfast, number)) {
            assert!(began.elapsed() < PATIENCE, "message {number}: {error}");
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    until("nothing stays prepared", || postgres.psql("select count(*) from pg_prepared_xacts").unwrap() == "0");
    assert_eq!(postgres.psql("select body from booking order by id").unwrap(), numbers().join("\n"));
    assert_eq!(drain(&runtime, &south.url(), "shipments"), numbers());
    assert_eq!(drain(&runtime, &north.url(), "orders"), [""; 0]);
}

#[test]
fn a_session_over_grpc_works_at_a_follower() {
    let cluster = Cluster::start();
    let follower = cluster[cluster.follower()].url();
    cluster.run(&["queue", "create", "old"]).ok();
    Runtime::new().unwrap().block_on(async {
        let mut session = Session::open(follower).await;
        let content = Some(v1::new_message::Content::Body("17".into()));
        let messages = vec![v1::NewMessage { queue: "old".to_owned(), content, ..Default::default() }];
        let answer = session.request(Ask::Send(v1::Send { messages, ..Default::default() })).await;
        assert!(matches!(answer, Answer::Sent(_)), "{answer:?}");
    });
    assert_eq!(cluster.run(&["receive", "old"]).ok().trim_end(), "17");
}
