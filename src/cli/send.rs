//! `handfast send`.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use handfast_client::{Handfast, Message, RemoteView, SendOptions, WhenFull};
use handfast_import::{BATCH_MESSAGES_DEFAULT, BATCH_MESSAGES_MAX, Digest, Edition, ImportError, check_json};
use handfast_json::{ImportPreview, MessageSent, MessagesImported, PreviewRecord};
use handfast_protocol::limits::BODY_BYTES_MAX;
use handfast_protocol::{MessageId, MessageInvalid, Priority, QueueName, Timestamp};

use super::input::{InputArgs, stdin_file};
use super::output::{print_done, print_report};
use super::queue::queue_name;
use super::send_many::{self, ImportFailed, Totals};
use super::terminal;
use super::{CommandError, Ended, Options, parse_duration};

/// Messages that a dry run shows.
const PREVIEW_MESSAGES: usize = 5;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without BODY the body is all of standard input. With --lines, --csv or --messages, standard input is many messages. A field \
of CSV that is a JSON number stays a number in its own digits, an empty one is null, every other is a string. Files may be saved \
by a spreadsheet: in UTF-16, with semicolons or tabs between the columns, and with empty rows.

With --producer each line or row is sent once, however often the command is run with the same input: it goes on behind what \
is there already, and rides over a restart of the server.

Examples:
  handfast send orders '{\"id\": 1}' --label new
  handfast send reminders '{\"order\": 17}' --after 15m
  handfast send orders '{\"id\": 1}' --once order-1
  handfast send orders --lines --wait 1h < orders.jsonl
  handfast send orders --csv --producer orders-2026 < orders.csv
  handfast send orders --csv --decimal-comma --dry-run < orders.csv
  handfast receive orders --count 100 --output json | handfast send others --messages")]
pub struct Args {
    #[arg(value_parser = queue_name)]
    queue: QueueName,
    /// The body of one message
    #[arg(conflicts_with_all = ["lines", "csv", "messages"])]
    body: Option<String>,
    #[command(flatten)]
    input: InputArgs,
    /// Send nothing; show the first messages, and the form that was recognised
    #[arg(long, conflicts_with = "body")]
    dry_run: bool,
    /// The most messages in one transaction; it has fewer if they reach 1 MiB
    #[arg(long, value_name = "N", default_value_t = BATCH_MESSAGES_DEFAULT as u64)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=BATCH_MESSAGES_MAX as u64))]
    batch: u64,
    /// Send under this name, so that nothing is sent twice
    #[arg(long, value_name = "NAME", group = "repeatable")]
    producer: Option<String>,
    /// Send one message under an id of your own: run again, the command prints the first id and sends nothing
    #[arg(long, value_name = "ID", group = "repeatable", conflicts_with_all = ["lines", "csv", "messages"])]
    once: Option<String>,
    /// With --producer or --once, the longest wait for a server that is away
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration, requires = "repeatable")]
    retry_for: Duration,
    /// Let nobody receive the messages before this time has passed; until then `handfast cancel` takes one back
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    after: Option<Duration>,
    /// The same until a point in time, such as 2027-01-01T08:00:00Z
    #[arg(long, value_name = "WHEN", conflicts_with = "after")]
    at: Option<Timestamp>,
    /// The longest wait for room, if the queue is full; a batch that is larger than its quota is then sent in parts
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    properties: Properties,
}

/// The properties that every message gets.
#[derive(Debug, clap::Args)]
#[group(id = "properties", multiple = true, conflicts_with = "messages")]
struct Properties {
    /// A text for people
    #[arg(long, default_value = "", hide_default_value = true)]
    label: String,
    /// 0 (lowest) to 7 (highest) [default: 3]
    #[arg(long, value_name = "0-7", value_parser = clap::value_parser!(u8).range(0..=7))]
    priority: Option<u8>,
    /// The longest time until it is received; then it becomes a dead letter
    #[arg(long, visible_alias = "time-to-be-received", value_name = "TIME", value_parser = parse_duration)]
    ttbr: Option<Duration>,
    /// Drop it after that time, without a dead letter
    #[arg(long, requires = "ttbr")]
    drop_expired: bool,
    /// By custom the id of the message that this one answers
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    correlation_id: String,
    /// The queue for the receiver's answer
    #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
    response_queue: Option<QueueName>,
    /// A header of your own; may be repeated
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<(String, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not of the form NAME=VALUE")]
struct HeaderError(String);

fn header(text: &str) -> Result<(String, Bytes), HeaderError> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), Bytes::from(value.to_owned()))),
        Some(_) | None => Err(HeaderError(text.to_owned())),
    }
}

impl Properties {
    /// A message without a body.
    fn message(&self) -> Message {
        let mut message = Message::default();
        let properties = &mut message.properties;
        properties.label.clone_from(&self.label);
        properties.priority = self.priority.and_then(Priority::new).unwrap_or_default();
        properties.time_to_be_received = self.ttbr;
        properties.drop_expired = self.drop_expired;
        properties.correlation_id = Bytes::from(self.correlation_id.clone());
        properties.response_queue.clone_from(&self.response_queue);
        properties.extension.clone_from(&self.headers);
        message
    }
}

impl Args {
    pub async fn run(mut self, options: &Options) -> Result<Ended, CommandError> {
        match self.input.is_many() {
            true if self.dry_run => self.preview(options),
            true => self.send_many(options).await,
            false => self.send_one(options).await,
        }
    }

    /// Reads all of the input, so that a mistake in its last line is found before anything is sent.
    fn preview(&self, options: &Options) -> Result<Ended, CommandError> {
        let input = stdin_file().map_err(CommandError::Input)?;
        let (records, recognised) = self.input.open(input, Edition::LATEST).map_err(ImportFailed::refused)?;
        let (mut messages, mut first) = (0, Vec::new());
        for record in records {
            let record = record.map_err(ImportFailed::refused)?;
            if first.len() < PREVIEW_MESSAGES {
                first.push(PreviewRecord::new(record.line, &record.body));
            }
            messages += 1;
        }
        let bodies: String = first.iter().map(|record| format!("{}\n", record.body())).collect();
        let sentence = format!("{bodies}{messages} messages, and nothing is sent. Recognised: {recognised}");
        let record = ImportPreview { queue: self.queue.as_str(), messages, recognised, first };
        print_report(options.output, &record, &sentence)?;
        Ok(Ended::Done)
    }

    /// Connects to the server. With a producer, waits for a server that is away.
    async fn connect(&self, options: &Options) -> Result<Handfast, CommandError> {
        match self.producer.is_some() || self.once.is_some() {
            true => options.patiently(self.retry_for, || options.connect()).await,
            false => options.connect().await,
        }
    }

    async fn send_one(&mut self, options: &Options) -> Result<Ended, CommandError> {
        let body = match self.body.take() {
            Some(body) => Bytes::from(body),
            None => {
                tell_how_to_end("the message");
                read_body()?
            }
        };
        if self.input.json {
            check_json(&body).map_err(|cause| ImportFailed::refused(ImportError::NotJson { line: 1, cause }))?;
        }
        let message = Message { body, ..self.properties.message() };
        let handfast = self.connect(options).await?;
        let queue = self.queue.as_str();
        let send = async || Ok(handfast.send_all(queue, vec![message.clone()], self.send_options()).await?);
        let sent = match &self.producer {
            None if self.once.is_some() => options.patiently(self.retry_for, send).await?,
            None => send().await?,
            Some(name) => {
                let producer = handfast.producer(name).await?;
                let before = Digest::after(producer.next(), producer.mark(), &self.queue);
                let mark = before.map_or(0, |digest| digest.with(&message.body).mark());
                let sent = producer.send_as_with(producer.next(), mark, queue, vec![message], self.send_options());
                let sending = tokio::time::timeout(self.retry_for + self.wait, sent);
                let away = || CommandError::Away { server: options.server().to_owned(), within: self.retry_for };
                sending.await.map_err(|_| away())??
            }
        };
        tell_if_away(&handfast, &self.queue).await;
        let ids: Vec<String> = sent.ids.iter().map(MessageId::to_string).collect();
        let sentence = ids.first().cloned().unwrap_or_default();
        // A producer's repetition has always counted as sent.
        let skipped = u64::from(sent.repeated && self.once.is_some());
        print_done(options.output, &MessageSent { queue, sent: 1 - skipped, skipped, ids }, &sentence)?;
        Ok(Ended::Done)
    }

    fn send_options(&self) -> SendOptions {
        let options = self.when().when_full(WhenFull::Wait(self.wait));
        match &self.once {
            Some(id) => options.once(id),
            None => options,
        }
    }

    fn when(&self) -> SendOptions {
        match (self.after, self.at) {
            (Some(span), _) => SendOptions::new().after(span),
            (None, Some(time)) => SendOptions::new().at(time),
            (None, None) => SendOptions::new(),
        }
    }

    async fn send_many(&self, options: &Options) -> Result<Ended, CommandError> {
        let handfast = self.connect(options).await?;
        tell_how_to_end(if self.input.csv { "CSV, with a header" } else { "one message a line" });
        let input = stdin_file().map_err(CommandError::Input)?;
        let input_bytes = input.metadata().ok().filter(std::fs::Metadata::is_file).map(|file| file.len());
        let import = send_many::Import {
            queue: &self.queue,
            template: self.properties.message(),
            batch: usize::try_from(self.batch).expect("at most a thousand"),
            producer: self.producer.as_deref(),
            retry_for: self.retry_for,
            wait: self.wait,
            when: (self.after.is_some() || self.at.is_some()).then(|| self.when()),
            input_bytes,
        };
        let open = |edition| Ok(self.input.open(input, edition)?.0);
        let totals = import.run(&handfast, options, open).await?;
        tell_if_away(&handfast, &self.queue).await;
        let Totals { sent, skipped } = totals;
        let sentence = match skipped {
            0 => format!("{sent} messages sent"),
            _ => format!("{sent} messages sent; {skipped} were there already"),
        };
        let record = MessagesImported { queue: self.queue.as_str(), sent, skipped };
        print_done(options.output, &record, &sentence)?;
        Ok(Ended::Done)
    }
}

/// Says so if the messages are for a remote that takes none now. They are safe all the same, so nothing fails here.
async fn tell_if_away(handfast: &Handfast, queue: &QueueName) {
    let Some((_, remote)) = queue.at_remote() else { return };
    // Not everybody may look at the remotes.
    let remotes = handfast.remotes().await.unwrap_or_default();
    let is_away = |view: &&RemoteView| matches!(view.state.as_str(), "away" | "paused" | "stopped");
    if let Some(view) = remotes.iter().find(|view| view.name == remote.as_str()).filter(is_away) {
        let since = view.last_answer.map_or_else(String::new, |at| format!(" (last heard of at {at})"));
        eprintln!("{remote} is {}{since}; what was sent waits here", view.state);
    }
}

/// Tells a person at the terminal that the command waits for input.
fn tell_how_to_end(what: &str) {
    if terminal::is_there() {
        eprintln!("type {what}; end it with Ctrl-D on a line of its own, or give up with Ctrl-C");
    }
}

/// All of standard input. Fails if it is larger than a message's body may be.
fn read_body() -> Result<Bytes, CommandError> {
    let mut body = Vec::new();
    let input = std::io::stdin().lock();
    input.take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut body).map_err(CommandError::Input)?;
    if body.len() > BODY_BYTES_MAX {
        let cause = MessageInvalid::BodyTooLong { bytes: body.len() };
        return Err(CommandError::Send(handfast_client::SendError::Message { index: 0, cause }));
    }
    Ok(Bytes::from(body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_a_name_and_a_value() {
        let pair = |name: &str, value: &'static str| Ok((name.to_owned(), Bytes::from(value)));
        assert_eq!(header("a=b"), pair("a", "b"));
        assert_eq!(header("a=b=c"), pair("a", "b=c"));
        assert_eq!(header("a="), pair("a", ""));
        for refused in ["", "a", "=b"] {
            assert_eq!(header(refused), Err(HeaderError(refused.to_owned())));
        }
    }
}
