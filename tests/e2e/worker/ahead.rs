//! A default worker at a backlog: it receives ahead, and its database carries the sends (P260 to P264).

use std::sync::{Arc, Mutex};
use std::time::Duration;

use handfast_client::worker::{Handler, HandlerResult, Summary, Worker};
use handfast_client::{Handfast, Message, Received, SendOptions, Transaction, WhenFull};
use handfast_temp_postgres::PostgresServer;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::{add_shop, start};
use crate::harness::Server;

const ORDERS: u32 = 120;

async fn backlog() -> (Server, Handfast, PostgresServer) {
    let (server, hf) = start().await;
    let postgres = add_shop(&hf).await;
    hf.send_batch("orders", (0..ORDERS).map(|number| Message::text(number.to_string())).collect()).await.unwrap();
    (server, hf, postgres)
}

async fn book(tx: &mut Transaction, order: &Received) -> Result<u32, handfast_client::worker::HandlerError> {
    tx.postgres("shop").await?.execute("insert into booking values ($1)", &[&order.text()?]).await?;
    Ok(order.text()?.parse()?)
}

async fn ship(tx: &mut Transaction, number: u32) -> HandlerResult {
    tx.send_with("shipments", Message::text(number.to_string()), SendOptions::new().key("all")).await?;
    Ok(())
}

async fn run(hf: &Handfast, handler: Handler) -> Summary {
    timeout(Duration::from_secs(120), Worker::new(hf).handler(handler).run_until_empty()).await.unwrap().unwrap()
}

fn count(postgres: &PostgresServer, rows: &str) -> u32 {
    postgres.psql(&format!("select count(*) from {rows}")).unwrap().trim().parse().unwrap()
}

fn carried_rows(postgres: &PostgresServer) -> u32 {
    count(postgres, "handfast_outcome where length(outcome) > 20")
}

fn numbers(server: &Server, queue: &str) -> Vec<u32> {
    let peeked = server.json(&format!("peek {queue} --count 1000"));
    peeked.as_array().unwrap().iter().map(|it| it["body"].as_str().unwrap().parse().unwrap()).collect()
}

/// Each kill follows the report of the previous commit, whose entry then still lingers.
#[tokio::test(flavor = "multi_thread")]
async fn p263_sends_whose_delegation_a_crash_has_lost_arrive_once_and_in_order() {
    let (server, hf, postgres) = backlog().await;
    let state = Arc::new(Mutex::new((server, vec![100, 75, 50, 25])));
    let handler = Handler::from_fn_with_state("orders", Arc::clone(&state), async |tx, order, state| {
        let number = order.text()?.parse()?;
        block_in_place(|| {
            let (server, kills) = &mut *state.lock().unwrap();
            if kills.pop_if(|at| *at == number).is_some() {
                server.kill();
                server.start_again();
            }
        });
        book(tx, order).await?;
        ship(tx, number).await
    });
    run(&hf, handler).await;
    let (server, _) = &*state.lock().unwrap();
    assert_eq!(numbers(server, "shipments"), Vec::from_iter(0..ORDERS));
    assert_eq!(count(&postgres, "booking"), ORDERS);
    assert!(carried_rows(&postgres) > 0);
    assert!(server.has_no_locked_message() && server.bodies("dead-letter").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_sees_the_refusal_of_its_send_and_can_wait_for_room() {
    let (server, hf, postgres) = backlog().await;
    server.run_all(&["queue create full --quota-messages 1", "send full first"]);
    let handler = Handler::from_fn_with_state("orders", hf.clone(), async |tx, order, hf| {
        let number = book(tx, order).await?;
        let note = || vec![Message::text("note")];
        if number == 40 && tx.try_send_batch("missing", note(), SendOptions::new()).await.is_err() {
            return ship(tx, 1_040).await;
        }
        if number == 80 {
            let hf = hf.clone();
            tokio::spawn(async move {
                sleep(Duration::from_millis(300)).await;
                let mut tx = hf.begin().await.unwrap();
                tx.receive_within("full", Duration::ZERO).await.unwrap();
                tx.commit().await
            });
            let waiting = SendOptions::new().when_full(WhenFull::Wait(Duration::from_secs(30)));
            tx.send_batch_with("full", note(), waiting).await?;
        }
        ship(tx, number).await
    });
    let summary = run(&hf, handler).await;
    assert_eq!((summary.committed, summary.error), (ORDERS as usize, None));
    assert_eq!(numbers(&server, "shipments"), Vec::from_iter((0..ORDERS).map(|it| if it == 40 { 1_040 } else { it })));
    assert_eq!(count(&postgres, "booking"), ORDERS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_can_receive_the_next_message_join_another_database_or_join_none() {
    let (server, hf, postgres) = backlog().await;
    server.run(&["resource", "add", "log", "--sqlite", server.path("log.db").to_str().unwrap()]).done();
    let handler = Handler::from_fn("orders", async |tx, order| {
        let number = order.text()?.parse()?;
        ship(tx, number).await?;
        match number {
            30 => {
                let next = tx.receive("orders").await?;
                let next = book(tx, &next).await?;
                ship(tx, next).await
            }
            60 => Ok(tx.sqlite("log").await.map(drop)?),
            90 => Ok(()),
            _ => book(tx, order).await.map(drop),
        }
    });
    assert_eq!(run(&hf, handler).await.error, None);
    assert_eq!(numbers(&server, "shipments"), Vec::from_iter(0..ORDERS));
    assert_eq!(count(&postgres, "booking"), ORDERS - 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn c8_a_slow_call_keeps_no_other_message_and_a_failure_counts_only_against_its_own() {
    let (server, hf, postgres) = backlog().await;
    server.run_all(&["queue set orders --max-attempts 1 --max-abandoned 1"]);
    let handler = Handler::from_fn_with_state("orders", hf.clone(), async |tx, order, hf| {
        let number = book(tx, order).await?;
        while number == 40 && hf.queue("orders").await?.locked > 1 {
            sleep(Duration::from_millis(50)).await;
        }
        ship(tx, number).await?;
        if number == 80 { Err("a bug".into()) } else { HandlerResult::Ok(()) }
    });
    run(&hf, handler).await;
    assert_eq!(numbers(&server, "shipments"), Vec::from_iter((0..ORDERS).filter(|it| *it != 80)));
    assert_eq!(numbers(&server, "dead-letter"), [80]);
    assert!(count(&postgres, "handfast_outcome where outcome = 'rolled_back'") <= 1, "only the watermark stays");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: a row is deleted after two periods of 30 s"]
async fn nightly_p253_carried_rows_are_deleted() {
    let (_server, hf, postgres) = backlog().await;
    let handler = Handler::from_fn("orders", async |tx, order| {
        let number = book(tx, order).await?;
        ship(tx, number).await
    });
    run(&hf, handler).await;
    assert!(carried_rows(&postgres) > 0);
    sleep(Duration::from_secs(45)).await;
    crate::harness::until("all rows are deleted", || carried_rows(&postgres) == 0);
}

#[tokio::test]
async fn a_chain_with_a_selector_receives_no_other_message() {
    let (server, hf) = start().await;
    let labelled =
        |number: u32| Message::text(number.to_string()).label(if number.is_multiple_of(4) { "mine" } else { "other" });
    hf.send_batch("orders", (0..40).map(labelled).collect()).await.unwrap();
    let options = handfast_client::ReceiveOptions::new().selector("JMSType = 'mine'".parse().unwrap());
    let mut chain = hf.chain("orders", options, 8).unwrap();
    while let Some((tx, _)) = chain.receive().await.unwrap() {
        chain.commit(tx).await.unwrap();
    }
    chain.close().await.unwrap();
    assert_eq!(numbers(&server, "orders"), Vec::from_iter((0..40).filter(|number| number % 4 != 0)));
}
