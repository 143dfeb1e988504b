//! The client application of a trial. It receives an order, inserts a row, sends a shipment, commits once, and prints
//! the outcome. It runs in a separate process so that it can crash.

use std::process::{Command, Stdio};
use std::time::Duration;

use handfast_client::{Blame, CommitOutcome, Handfast, Message};
use handfast_crash_points::CrashPoint;

use crate::crash_points::row::{CommitMode, Process, Row, Scenario};
use crate::crash_points::world::World;
use crate::harness::Running;

const MODE: &str = "HANDFAST_TEST_WAY";
const SERVER: &str = "HANDFAST_TEST_SERVER";
const TABLE: &str = "HANDFAST_TEST_TABLE";
const SCENARIO: &str = "HANDFAST_TEST_SCENE";
const SECONDS: &str = "HANDFAST_TEST_SECONDS";
const REPORT_PREFIX: &str = "told: ";

/// The outcome of the transaction, as far as the application knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientOutcome {
    Committed,
    RolledBack,
    /// The transaction failed before a commit was requested.
    Failed,
    Unknown,
    /// A branch ended differently from the rest.
    Heuristic,
}

const WORDS: [(&str, ClientOutcome); 5] = [
    ("committed", ClientOutcome::Committed),
    ("rolled back", ClientOutcome::RolledBack),
    ("failed", ClientOutcome::Failed),
    ("unknown", ClientOutcome::Unknown),
    ("heuristic", ClientOutcome::Heuristic),
];

pub fn start(world: &World, row: &Row, at: Option<&str>, seconds: u64) -> Running {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["crash_points::client::one_transaction", "--exact", "--ignored", "--nocapture"]).stdin(Stdio::null());
    command.env(MODE, format!("{:?}", world.mode)).env(SERVER, world.coordinator().url());
    command.env(TABLE, &world.table).env(SECONDS, seconds.to_string()).env(SCENARIO, format!("{:?}", row.scenario));
    if let Some(at) = at {
        command.env(handfast_crash_points::VARIABLE, at);
    }
    Running::start(&mut command)
}

/// Returns the outcome that the client printed, or `None` if it crashed at its crash point as the row specifies.
pub fn reported(client: Running, row: &Row) -> Option<ClientOutcome> {
    if let Some(at) = row.at(Process::Client).filter(|at| !at.ends_with("=stop")) {
        client.wait_for_crash(at);
        return None;
    }
    let run = client.end();
    let output = run.text().lines().find_map(|line| Some(line.split_once(REPORT_PREFIX)?.1));
    let output = output.unwrap_or_else(|| panic!("{row}: the client says nothing of its end: {run:?}"));
    Some(WORDS.into_iter().find(|(word, _)| output.starts_with(word)).unwrap().1)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by the rows of the table, in a process of its own"]
async fn one_transaction() {
    handfast_crash_points::enable().unwrap();
    let reported = match transaction().await {
        Ok(CommitOutcome::Committed) => "committed".to_owned(),
        Ok(CommitOutcome::RolledBack { why }) => format!("rolled back: {why}"),
        Ok(CommitOutcome::Unknown(transaction)) => format!("unknown: {}", transaction.id()),
        Ok(CommitOutcome::Heuristic { heuristic, .. }) => format!("heuristic: {heuristic}"),
        Err(error) => format!("failed: {error}"),
    };
    println!("{REPORT_PREFIX}{reported}");
}

async fn transaction() -> Result<CommitOutcome, Box<dyn std::error::Error>> {
    let variable = |name: &str| std::env::var(name).unwrap();
    let (mode, scenario, table) = (variable(MODE), variable(SCENARIO), variable(TABLE));
    let (is, plays) =
        (|other: CommitMode| mode == format!("{other:?}"), |other: Scenario| scenario == format!("{other:?}"));
    let handfast = Handfast::connect(&variable(SERVER)).await?;
    if plays(Scenario::Delegates) {
        let mut before = handfast.begin().await?;
        before.postgres(&table).await?.query("select 1", &[]).await?;
        before.commit().await.into_result()?;
    }
    let mut tx = handfast.begin_within(Duration::from_secs(variable(SECONDS).parse().unwrap())).await?;
    handfast_crash_points::reach(CrashPoint::ClientBegun);
    let is_standalone = is(CommitMode::StandaloneMarker) || is(CommitMode::StandaloneTwoPhase);
    let order =
        if is_standalone { tx.queues("north").await?.receive("orders").await? } else { tx.receive("orders").await? };
    let body = order.text()?.to_owned();
    if plays(Scenario::GivesUp) {
        tx.rollback(Blame::Message { error: "it cannot be done".to_owned() }).await?;
        return Err("given up".into());
    }
    let insert = format!("insert into {table}(body) values ($1)");
    if plays(Scenario::Delegates) {
        tx.send_with_commit("shipments", Message::text(body.clone()));
        let mut tx = tx.delegate(&table).await?;
        tx.postgres().await?.execute(&insert, &[&body]).await?;
        return Ok(tx.commit().await);
    }
    if is(CommitMode::Sqlite) {
        tx.sqlite(&table).await?.execute("insert into rows(body) values (?1)", &[&body]).await?;
    } else if is(CommitMode::Mariadb) {
        let database = tx.mysql(&table).await?;
        database.exec_drop(&format!("insert into {table}(body) values (?)"), (&body,)).await?;
        if plays(Scenario::StatementFails) {
            assert!(database.exec_drop("select * from nowhere", ()).await.is_err());
        }
    } else if !is(CommitMode::Local) {
        let database = tx.postgres(&table).await?;
        database.execute(&insert, &[&body]).await?;
        if plays(Scenario::StatementFails) {
            assert!(database.execute("select 1 / 0", &[]).await.is_err());
        }
    }
    if !is_standalone {
        tx.send("shipments", Message::text(body)).await?;
    } else if plays(Scenario::SendsNothing) {
        tx.queues("south").await?;
    } else {
        tx.queues("south").await?.send("shipments", Message::text(body)).await?;
    }
    Ok(tx.commit().await)
}
