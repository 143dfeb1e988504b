//! How a worker starts, outlasts its server, and stops.

use std::sync::Arc;
use std::time::Duration;

use handfast_client::Message;
use handfast_client::worker::{Handler, Worker, WorkerError};
use tokio::sync::Barrier;
use tokio::time::{sleep, timeout};

use super::start;

fn consume(queue: &str) -> Handler {
    Handler::new(queue, |_, _| Box::pin(async { Ok(()) }))
}

#[tokio::test]
async fn bad_options_are_refused_by_name() {
    let (_server, hf) = start().await;
    assert!(matches!(Worker::new(&hf).run_until_empty().await, Err(WorkerError::NoHandler)));
    for (handler, expected) in [
        (consume("orders").concurrency(0), "concurrency must be"),
        (consume("orders").timeout(Duration::MAX), "timeout must be"),
        (Handler::batch("orders", 1_001, |_, _| Box::pin(async { Ok(()) })), "batch must be"),
        (consume("shipments"), "has a handler already"),
        (consume("absent"), "cannot process absent"),
    ] {
        let worker = Worker::new(&hf).handler(consume("shipments")).handler(handler);
        let error = worker.run_until_empty().await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn concurrent_handlers_outlast_a_restart_and_finish_after_a_stop() {
    let (mut server, hf) = start().await;
    // The stop comes when three handlers are running.
    let stop = Arc::new(Barrier::new(4));
    let running = Arc::clone(&stop);
    let handler = Handler::new("orders", move |tx, order| {
        let running = Arc::clone(&running);
        Box::pin(async move {
            running.wait().await;
            sleep(Duration::from_millis(100)).await;
            Ok(tx.move_to(order, "shipments").await?)
        })
    });
    let worker = Worker::new(&hf).handler(handler.concurrency(3));
    let task = tokio::spawn(async move { worker.run_until(stop.wait()).await });
    crate::harness::until("the worker waits", || server.queue("orders")["waiting_receives"] == 3);
    server.kill();
    server.start_again();
    let sender = handfast_client::Handfast::connect(&server.url()).await.unwrap();
    sender.send_batch("orders", vec![Message::text("lamp"); 4]).await.unwrap();
    timeout(Duration::from_secs(60), task).await.unwrap().unwrap().unwrap();
    assert_eq!(["orders", "shipments"].map(|queue| server.bodies(queue).len()), [1, 3]);
}
