//! The client application of a trial. It receives an order, inserts a row, sends a shipment, commits once, and prints
//! the outcome. It runs in a separate process so that it can crash.

use std::process::{Command, Stdio};
use std::time::Duration;

use handfast_client::{Blame, CommitOutcome, Handfast, Message};
use handfast_crash_points::CrashPoint;

use crate::crash_points::row::{Row, Scene, Way, Who};
use crate::crash_points::world::World;
use crate::harness::Running;

const WAY: &str = "HANDFAST_TEST_WAY";
const SERVER: &str = "HANDFAST_TEST_SERVER";
const TABLE: &str = "HANDFAST_TEST_TABLE";
const SCENE: &str = "HANDFAST_TEST_SCENE";
const SECONDS: &str = "HANDFAST_TEST_SECONDS";
const TOLD: &str = "told: ";

/// The outcome of the transaction, as far as the application knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Told {
    Committed,
    RolledBack,
    /// The transaction failed before a commit was requested.
    Failed,
    Unknown,
    /// A branch ended differently from the rest.
    Heuristic,
}

const WORDS: [(&str, Told); 5] = [
    ("committed", Told::Committed),
    ("rolled back", Told::RolledBack),
    ("failed", Told::Failed),
    ("unknown", Told::Unknown),
    ("heuristic", Told::Heuristic),
];

pub fn start(world: &World, row: &Row, at: Option<&str>, seconds: u64) -> Running {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["crash_points::client::one_transaction", "--exact", "--ignored", "--nocapture"]).stdin(Stdio::null());
    command.env(WAY, format!("{:?}", world.way)).env(SERVER, world.coordinator().url());
    command.env(TABLE, &world.table).env(SECONDS, seconds.to_string()).env(SCENE, format!("{:?}", row.scene));
    if let Some(at) = at {
        command.env(handfast_crash_points::VARIABLE, at);
    }
    Running::start(&mut command)
}

/// Returns the outcome that the client printed, or `None` if it crashed at its crash point as the row specifies.
pub fn told(client: Running, row: &Row) -> Option<Told> {
    if let Some(at) = row.at(Who::Client).filter(|at| !at.ends_with("=stop")) {
        client.wait_for_crash(at);
        return None;
    }
    let run = client.end();
    let said = run.text().lines().find_map(|line| Some(line.split_once(TOLD)?.1));
    let said = said.unwrap_or_else(|| panic!("{row}: the client says nothing of its end: {run:?}"));
    Some(WORDS.into_iter().find(|(word, _)| said.starts_with(word)).unwrap().1)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by the rows of the table, in a process of its own"]
async fn one_transaction() {
    handfast_crash_points::enable().unwrap();
    let told = match transaction().await {
        Ok(CommitOutcome::Committed) => "committed".to_owned(),
        Ok(CommitOutcome::RolledBack { why }) => format!("rolled back: {why}"),
        Ok(CommitOutcome::Unknown(transaction)) => format!("unknown: {}", transaction.id()),
        Ok(CommitOutcome::Heuristic { heuristic, .. }) => format!("heuristic: {heuristic}"),
        Err(error) => format!("failed: {error}"),
    };
    println!("{TOLD}{told}");
}

async fn transaction() -> Result<CommitOutcome, Box<dyn std::error::Error>> {
    let said = |name: &str| std::env::var(name).unwrap();
    let (way, scene, table) = (said(WAY), said(SCENE), said(TABLE));
    let (is, plays) = (|other: Way| way == format!("{other:?}"), |other: Scene| scene == format!("{other:?}"));
    let handfast = Handfast::connect(&said(SERVER)).await?;
    if plays(Scene::Delegates) {
        let mut before = handfast.begin().await?;
        before.postgres(&table).await?.query("select 1", &[]).await?;
        before.commit().await.into_result()?;
    }
    let mut tx = handfast.begin_within(Duration::from_secs(said(SECONDS).parse().unwrap())).await?;
    handfast_crash_points::reach(CrashPoint::ClientBegun);
    let is_standalone = is(Way::StandaloneMarker) || is(Way::StandaloneTwoPhase);
    let order =
        if is_standalone { tx.queues("north").await?.receive("orders").await? } else { tx.receive("orders").await? };
    let body = order.text()?.to_owned();
    if plays(Scene::GivesUp) {
        tx.rollback(Blame::Message { error: "it cannot be done".to_owned() }).await?;
        return Err("given up".into());
    }
    let insert = format!("insert into {table}(body) values ($1)");
    if plays(Scene::Delegates) {
        tx.send_with_commit("shipments", Message::text(body.clone()));
        let mut tx = tx.delegate(&table).await?;
        tx.postgres().await?.execute(&insert, &[&body]).await?;
        return Ok(tx.commit().await);
    }
    if is(Way::Sqlite) {
        tx.sqlite(&table).await?.execute("insert into rows(body) values (?1)", &[&body]).await?;
    } else if is(Way::Mariadb) {
        let database = tx.mysql(&table).await?;
        database.exec_drop(&format!("insert into {table}(body) values (?)"), (&body,)).await?;
        if plays(Scene::StatementFails) {
            assert!(database.exec_drop("select * from nowhere", ()).await.is_err());
        }
    } else if !is(Way::Local) {
        let database = tx.postgres(&table).await?;
        database.execute(&insert, &[&body]).await?;
        if plays(Scene::StatementFails) {
            assert!(database.execute("select 1 / 0", &[]).await.is_err());
        }
    }
    if !is_standalone {
        tx.send("shipments", Message::text(body)).await?;
    } else if plays(Scene::SendsNothing) {
        tx.queues("south").await?;
    } else {
        tx.queues("south").await?.send("shipments", Message::text(body)).await?;
    }
    Ok(tx.commit().await)
}
