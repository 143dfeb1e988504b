//! Checks the acknowledgments that return from the second server, which has no address for the first (A43). Beside the
//! orders, the first server sends messages of its own there, and a consumer receives or rejects them.

use std::time::{Duration, Instant};

use handfast_client::{Acknowledge, Blame, Handfast, Message, QueueSettings, RequestError, SendOptions};
use handfast_protocol::QueueName;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::acknowledgments;
use crate::error::CrashTestError;
use crate::limits::{ORDER_EVERY, POLL_INTERVAL, STALL_TIMEOUT};
use crate::remote::{self, REMOTE, Remote};

const QUEUE: &str = "tracked";
const ACKNOWLEDGMENTS: &str = "tracked-acks";

/// The messages of one send. The consumer rejects the first of them.
const GROUP: usize = 4;

#[derive(Debug)]
pub struct WayBack {
    first: Handfast,
    second: Handfast,
    events: Acknowledge,
    /// Returns the number of sent messages.
    traffic: JoinHandle<Result<usize, CrashTestError>>,
}

impl WayBack {
    /// Sends and consumes messages until the sender of `orders` has ended.
    pub async fn start(
        first: &Handfast,
        remote: &Remote,
        events: Acknowledge,
        orders: watch::Receiver<u64>,
    ) -> Result<WayBack, CrashTestError> {
        let second = remote.connect().await?;
        first.create_queue(ACKNOWLEDGMENTS, QueueSettings::default()).await?;
        second.create_queue(QUEUE, QueueSettings::default()).await?;
        let (producer, consumer) = (first.producer(QUEUE).await?, second.clone());
        let traffic = tokio::spawn(async move {
            let (queue, options) = (format!("{QUEUE}@{REMOTE}"), SendOptions::new().acknowledge(events, queue()));
            let mut sent = 0;
            while orders.has_changed().is_ok() {
                let messages = (0..GROUP).map(|position| Message::text(position.to_string())).collect();
                producer.send_as_with(sent as u64, 0, &queue, messages, options.clone()).await?;
                sent += GROUP;
                // Requests fail while the second server is down.
                while consume(&consumer).await.unwrap_or(false) {}
                tokio::time::sleep(ORDER_EVERY).await;
            }
            Ok(sent)
        });
        Ok(WayBack { first: first.clone(), second, events, traffic })
    }

    /// Waits until all messages are consumed and their acknowledgments have returned. Returns the number of messages.
    pub async fn finish(&mut self) -> Result<usize, CrashTestError> {
        let sent = (&mut self.traffic).await.expect("the task neither panics nor is cancelled")?;
        let mut moved_at = Instant::now();
        loop {
            let left = self.left().await.unwrap_or(sent as u64);
            if left == 0 {
                return Ok(sent);
            } else if consume(&self.second).await.unwrap_or(false) {
                moved_at = Instant::now();
            } else if moved_at.elapsed() > STALL_TIMEOUT {
                return Err(CrashTestError::Undelivered { waited: STALL_TIMEOUT, left });
            } else {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Counts in the direction in which messages travel, so that none is missed.
    async fn left(&self) -> Result<u64, CrashTestError> {
        let undelivered = remote::waiting(&self.first).await? + self.second.queue(QUEUE).await?.messages;
        Ok(undelivered + remote::waiting(&self.second).await?)
    }

    /// Describes what is wrong with the acknowledgments of `sent` messages.
    pub async fn audit(&self, sent: usize) -> Result<Vec<String>, CrashTestError> {
        let mut found = acknowledgments::classes(&self.first, &queue()).await?;
        // Those of the second server may arrive before `ReachQueue`.
        found.values_mut().for_each(|classes| classes.sort_by_key(|class| class != "ReachQueue"));
        let ends = acknowledgments::ends(&self.second, None).await?;
        Ok(acknowledgments::compare(self.events, sent, &ends, found))
    }
}

impl Drop for WayBack {
    fn drop(&mut self) {
        self.traffic.abort();
    }
}

fn queue() -> QueueName {
    QueueName::new(ACKNOWLEDGMENTS).expect("it is a valid name")
}

/// Returns whether there was a message. It comes again if its transaction fails.
async fn consume(second: &Handfast) -> Result<bool, RequestError> {
    let Some((transaction, message)) = second.begin_receive(QUEUE, Duration::ZERO).await? else { return Ok(false) };
    if message.body.as_ref() == b"0" {
        return Ok(transaction.rollback(Blame::Reject { error: "the test rejects it".to_owned() }).await.is_ok());
    }
    Ok(transaction.commit().await.into_result().is_ok())
}
