//! `handfast receive`: prints messages and removes them from their queue.
//!
//! The transaction commits only after the output is flushed. An interrupted run may therefore print a message again
//! next time, but never loses one.

use std::time::Duration;

use handfast_client::{Blame, Handfast, QueuePosition, ReceiveOptions, RefusalCode, Transaction};
use handfast_protocol::QueueName;
use tokio::time::Instant;

use super::messages::MessagePrinter;
use super::order_key::order_key;
use super::queue::queue_to_read;
use super::{CommandError, Ended, Options, parse_duration};

/// Messages per transaction. They share one fsync.
const MESSAGES_PER_TRANSACTION: u64 = 100;

/// A transaction takes no further message once it holds this many bytes.
const BYTES_PER_TRANSACTION: usize = 4 << 20;

/// The longest wait of one transaction for its first message. A longer wait takes several transactions.
const WAIT_PER_TRANSACTION: Duration = Duration::from_secs(20);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints one message body per line, or a JSON array of messages with --output json. Exits with code 0 if at least one \
message was received, and 3 otherwise.

Examples:
  handfast receive orders
  handfast receive orders --count 10 --wait 5s --output json
  handfast receive orders --key customer-7 --wait 5s
  handfast receive orders --at 3.17")]
pub struct Args {
    /// Name of the queue
    #[arg(value_parser = queue_to_read)]
    queue: QueueName,
    /// Maximum number of messages to receive
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// How long to wait for each message, such as 5s
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
    wait: Duration,
    /// Receive only messages with this order key, from a queue that is ordered by key
    #[arg(long, value_name = "KEY", value_parser = order_key)]
    key: Option<String>,
    /// Receive only the message at this queue position, as shown by `handfast peek --places`
    #[arg(long, value_name = "PLACE", conflicts_with_all = ["count", "wait", "key"])]
    at: Option<QueuePosition>,
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let handfast = options.connect().await?;
        // Fail for an unknown queue before printing anything. A user may be allowed to receive from a queue but not to
        // inspect it.
        match handfast.queue(self.queue.as_str()).await {
            // A receive cannot wait for the first message of a subqueue.
            Ok(view) if view.messages == 0 && self.queue.part().is_some() && self.key.is_none() => {
                return Ok(Ended::NoMessage);
            }
            Err(error) if error.code() != Some(RefusalCode::AccessDenied) => return Err(error.into()),
            _ => {}
        }
        if self.queue.at_remote().is_some() {
            // The refusal says where the messages of a remote can be received.
            let mut transaction = handfast.begin().await?;
            let refused = transaction.receive_within(self.queue.as_str(), Duration::ZERO).await;
            transaction.rollback(Blame::None).await.ok();
            refused?;
        }
        let mut printer = MessagePrinter::begin(options.output)?;
        let mut received = 0;
        let mut deadline = Instant::now() + self.wait;
        while received < self.count {
            let taken = self.receive_some(&handfast, &mut printer, deadline, self.count - received).await?;
            received += taken;
            if taken > 0 {
                deadline = Instant::now() + self.wait;
            } else if Instant::now() >= deadline {
                break;
            }
        }
        printer.end()?;
        Ok(if received > 0 { Ended::Done } else { Ended::NoMessage })
    }

    /// Receives messages in one transaction, prints and flushes them, and commits. Returns their number.
    async fn receive_some(
        &self,
        handfast: &Handfast,
        printer: &mut MessagePrinter,
        deadline: Instant,
        count: u64,
    ) -> Result<u64, CommandError> {
        let mut transaction = handfast.begin().await?;
        let printed = match self.print_some(&mut transaction, printer, deadline, count).await {
            Ok(printed) => printed,
            Err(error) => {
                // This reports the cause, not a failure of the rollback. The messages go back to their places either
                // way.
                transaction.rollback(Blame::None).await.ok();
                return Err(error);
            }
        };
        if printed == 0 {
            transaction.rollback(Blame::None).await?;
        } else {
            transaction.commit().await.into_result()?;
        }
        Ok(printed)
    }

    async fn print_some(
        &self,
        transaction: &mut Transaction,
        printer: &mut MessagePrinter,
        deadline: Instant,
        count: u64,
    ) -> Result<u64, CommandError> {
        if let Some(place) = self.at {
            printer.print(&transaction.receive_at(self.queue.as_str(), place).await?)?;
            printer.flush()?;
            return Ok(1);
        }
        let (mut printed, mut bytes) = (0, 0);
        let mut wait = deadline.saturating_duration_since(Instant::now()).min(WAIT_PER_TRANSACTION);
        let count = count.min(MESSAGES_PER_TRANSACTION);
        // A batch can be shorter than the backlog, and an older server returns one message at a time.
        while printed < count && bytes < BYTES_PER_TRANSACTION {
            let left = usize::try_from(count - printed).expect("at most a hundred");
            let options = ReceiveOptions::new().max(left).wait(wait);
            let options = self.key.iter().cloned().fold(options, ReceiveOptions::key);
            let batch = transaction.receive_with(self.queue.as_str(), options).await?;
            if batch.is_empty() {
                break;
            }
            for message in &batch {
                printer.print(message)?;
                printed += 1;
                bytes += message.body.len();
            }
            // The first message is not held back in order to wait for more.
            wait = Duration::ZERO;
        }
        printer.flush()?;
        Ok(printed)
    }
}
