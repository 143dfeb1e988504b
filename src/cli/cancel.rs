//! `handfast cancel`: cancels a scheduled message.

use handfast_json::MessageCancelled;
use handfast_protocol::{MessageId, QueueName};

use super::output::print_done;
use super::queue::queue_name;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
List scheduled messages with `handfast peek QUEUE+later`. A scheduled message for QUEUE@REMOTE is held by the remote \
and must be cancelled there.

Example:
  handfast send reminders '{\"order\": 17}' --after 15m
  handfast cancel reminders 0198c5f2a6b77c10b3f1a2b3c4d5e6f7-1099511627777")]
pub struct Args {
    /// Name of the queue
    #[arg(value_parser = queue_name)]
    queue: QueueName,
    /// Message ID printed by `handfast send`
    id: MessageId,
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let queue = self.queue.as_str();
        options.connect().await?.cancel(queue, self.id).await?;
        let id = self.id.to_string();
        let sentence = format!("message {id} cancelled");
        print_done(options.output, &MessageCancelled { queue, cancelled: 1, id }, &sentence)?;
        Ok(Ended::Done)
    }
}
