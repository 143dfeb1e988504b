//! `handfast request`: sends a request and prints its reply. The reply leaves its queue only after it is printed.

use std::time::Duration;

use bytes::Bytes;
use handfast_client::{Message, Protection, Received, ReplyError, RequestOptions, SendOptions, WhenFull};
use handfast_import::{ImportError, check_json};
use handfast_protocol::{DeliveryOptions, Priority, Properties, QueueName, Timestamp, shell_word};

use super::messages::MessagePrinter;
use super::order_key::order_key;
use super::protection::{OpenArgs, ProtectArgs};
use super::queue::queue_name;
use super::send::{header, prompt_for_input, read_body};
use super::send_many::ImportFailed;
use super::{CommandError, Ended, Options, OutputFormat, parse_duration};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the reply as `handfast receive` does. Exits with code 1 if the request failed, and with code 3 if no reply came \
in time; the request may then still be processed.

Without --reply-to, the reply comes to a temporary queue, and the request is dropped if nobody receives it within the \
wait. With --reply-to, the request has no time limit, so the responder can run later.

--sign and --encrypt apply to the request, and --verify, --trust and --decrypt to the reply.

Examples:
  handfast request prices '{\"item\": 7}' --wait 5s
  handfast request prices@berlin '{\"item\": 7}'
  handfast request prices '{\"item\": 7}' --reply-to replies --once quote-7")]
pub struct Args {
    /// Name of the queue
    #[arg(value_parser = queue_name)]
    queue: QueueName,
    /// Message body [default: standard input]
    body: Option<String>,
    /// How long to wait for the reply
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    wait: Duration,
    /// Queue for the reply, created with --order correlation
    #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
    reply_to: Option<QueueName>,
    /// Idempotency key; repeating the command sends nothing and fetches the reply
    #[arg(long, value_name = "ID", requires = "reply_to")]
    once: Option<String>,
    /// With --once, how long to retry while the server is unavailable
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration, requires = "once")]
    retry_for: Duration,
    /// Reject a body that is not JSON
    #[arg(long)]
    json: bool,
    /// Order key; the messages of one key are processed in order
    #[arg(long, value_name = "KEY", value_parser = order_key)]
    key: Option<String>,
    /// Delay delivery by this duration
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    after: Option<Duration>,
    /// Delay delivery until this time, such as 2027-01-01T08:00:00Z
    #[arg(long, value_name = "WHEN", conflicts_with = "after")]
    at: Option<Timestamp>,
    /// Human-readable label of the message
    #[arg(long, default_value = "", hide_default_value = true)]
    label: String,
    /// Priority, from 0 (lowest) to 7 (highest) [default: 3]
    #[arg(long, value_name = "0-7", value_parser = clap::value_parser!(u8).range(0..=7))]
    priority: Option<u8>,
    /// Time to be received; the request fails if it is not received within this time
    #[arg(long, visible_alias = "time-to-be-received", value_name = "TIME", value_parser = parse_duration)]
    ttbr: Option<Duration>,
    /// Time to reach the queue of a remote; the request fails if it takes longer
    #[arg(long, visible_alias = "time-to-reach-queue", value_name = "TIME", value_parser = parse_duration)]
    ttrq: Option<Duration>,
    /// Keep a request for a remote in QUEUE@REMOTE+journal once it has arrived
    #[arg(long)]
    journal: bool,
    /// Return the request to this server's dead letters if it is dead-lettered at a remote
    #[arg(long)]
    dead_letter_at_source: bool,
    /// Queue to which each machine of the directory reports the request when it arrives and when it leaves
    #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
    trace_to: Option<QueueName>,
    /// Discard an expired request instead of dead-lettering it
    #[arg(long)]
    drop_expired: bool,
    /// Custom header; can be repeated
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<(String, Bytes)>,
    #[command(flatten)]
    protect: ProtectArgs,
    #[command(flatten)]
    open: OpenArgs,
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let message = self.message()?;
        let opener = self.open.opener(options.output == OutputFormat::Text)?;
        let request = || async {
            let (handfast, opener) = (&options.connect().await?, &opener);
            let print = |reply: Received| async move {
                let opened = opener.open(handfast, &reply).await??;
                let mut printer = MessagePrinter::begin(options.output)?;
                printer.print_opened(&opened)?;
                Ok::<_, CommandError>(printer.end()?)
            };
            let request_options = self.request_options(self.protect.protection(handfast, self.queue.as_str()).await?);
            handfast.request_then(self.queue.as_str(), message.clone(), request_options, print).await
        };
        let patience = if self.once.is_some() { self.retry_for } else { Duration::ZERO };
        match options.patiently(patience, request).await {
            Err(CommandError::Reply(error @ ReplyError::NoReply { id })) => {
                let unless = if self.once.is_some() { "Unless an earlier run has received it, fetch" } else { "Fetch" };
                let fetch =
                    |queue| format!(". {unless} the reply with: handfast receive {} --key {id}", shell_word(queue));
                eprintln!("{error}{}", self.reply_to.as_ref().map(fetch).unwrap_or_default());
                Ok(Ended::NoMessage)
            }
            result => result.map(|()| Ended::Done),
        }
    }

    fn message(&self) -> Result<Message, CommandError> {
        let body = match &self.body {
            Some(body) => Bytes::from(body.clone()),
            None => {
                prompt_for_input("the request");
                read_body(std::io::stdin())?
            }
        };
        if self.json {
            check_json(&body).map_err(|cause| ImportFailed::refused(ImportError::NotJson { line: 1, cause }))?;
        }
        let properties = Properties {
            label: self.label.clone(),
            priority: self.priority.and_then(Priority::new).unwrap_or_default(),
            time_to_be_received: self.ttbr,
            drop_expired: self.drop_expired,
            extension: self.headers.clone(),
            ..Properties::default()
        };
        Ok(Message { properties, body })
    }

    fn request_options(&self, protection: Protection) -> RequestOptions {
        let mut delivery = DeliveryOptions::default();
        delivery.time_to_reach_queue = self.ttrq;
        delivery.trace_to.clone_from(&self.trace_to);
        (delivery.journal, delivery.dead_letter_at_source) = (self.journal, self.dead_letter_at_source);
        let send =
            SendOptions::new().delivery(delivery).when_full(WhenFull::Wait(self.wait)).each_key(vec![self.key.clone()]);
        let send = self.after.into_iter().fold(send, SendOptions::after);
        let send = self.at.into_iter().fold(send, SendOptions::at);
        let send = self.once.iter().fold(send, SendOptions::once);
        let options = RequestOptions::new().wait(self.wait).send_options(send.protection(protection));
        self.reply_to.iter().map(QueueName::as_str).fold(options, RequestOptions::reply_to)
    }
}
