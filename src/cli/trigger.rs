//! `handfast trigger`: runs trigger files, which process a queue's messages or fill a queue from another system.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use handfast_trigger::runner::{Observer, Settings, Summary, TriggerError, WORKERS_MAX};
use handfast_trigger::{ParsedFile, Telemetry, Trigger};
use tokio::sync::watch;
use tracing::{Instrument, Span};

use super::crash_test::RecorderArgs;
use super::escape::one_line;
use super::outbound_proxy::ProxyArgs;
use super::output::print_done;
use super::stop_signal::stop_signal;
use super::{CommandError, Ended, Options, parse_duration};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Run triggers: for each message, execute SQL statements or an outside action, and send the message on
    #[command(after_help = "\
A trigger file is TOML. Only `queue` is required:

  queue = \"orders\"
  timeout = \"10m\"
  batch = 100

  [database]
  resource = \"ledger\"
  statements = [\"insert into orders(id, amount) values (:id, :amount)\"]

  [send]
  queue = \"shipments\"

:name refers to a field of the message's JSON object, :customer.city to a nested field, and :\"Order No.\" to a field \
with any name. SQLite receives a non-integer number as text, which the column converts. With format = \"xml\" in \
[database], the fields are the children and attributes of an XML body's root element. :@body, :@bytes, :@id, :@label, \
:@headers and :@headers.NAME are those parts of the message itself.

If the database rejects a message, the attempt fails; after its last attempt the message is dead-lettered. A \
statement that cannot succeed for any message, such as invalid SQL or a missing table, stops the trigger at its \
start or with --until-empty. A trigger that has been working waits for the repair. `timeout` \
limits how long one message's statements may run (default: 60s).

With `batch` (1 to 1000, default: 1), one transaction takes up to that many waiting messages, which is much faster. They \
then share now(), SET LOCAL, deferred constraints and NOTIFY. A bad message costs the others no attempt.

With a backlog, a worker begins up to `prefetch` transactions ahead (0 to 64, default: 64). Each still commits by itself.

A single worker preserves message order. Several workers preserve the order of each key. \
[send] passes the key on; key = \":customer\" there sets a new one.

With [reply], the trigger replies to each message that has a response queue: with the first row of the last statement \
as a JSON object, or with all rows as an array if [reply] has rows = \"all\". Without statements, it replies with the \
message's own body.

[verify] dead-letters a message without a valid signature: by the registered keys, or by those of trust = \"signers/\". \
Statements can then use :handfast.signer and :handfast.nonce. [decrypt] takes keys = [\"payroll.key\"]. [send] and [reply] \
take sign = \"ledger.key\" and encrypt_to = \"bank.pub\". Paths are relative to the trigger file.

In place of [database], a message can get one outside action, which is performed at least once:

  [webhook]  url = \"https://shop.example/orders\", token_env, content_type, headers, headers_env, statuses
  [command]  run = [\"./book.sh\", \"--all\"]; the body is its standard input
  [amqp]     url = \"amqps://USER@HOST\", password_env, address, routing_key
  [mail]     url = \"smtps://USER@HOST\", password_env, from, to, subject, text, hello

If five messages fail alike, the trigger keeps them in their queue, alerts and backs off; see `handfast queue stalls`.

Each [[rule]] has conditions, such as when = [\"label^=urgent\", \":total>=100\"], and any of these actions. The first \
rule that matches acts. The actions outside the rules take the other messages.

In place of `queue`, a file can have another source, and then only [send]:

  [from.schedule] cron = \"30 2 * * *\", timezone = \"Europe/Berlin\", body, name
  [from.table]    resource, table, key, body, order, order_key, label, headers, where
  [from.amqp]     url, password_env, address
  [from.mailbox]  url = \"imaps://USER@HOST/INBOX\", password_env, done, failed
  [from.srmp]     listen, senders, queues, resource; without [send]

Several files run in one process, which ends if one of them stops.

On SIGTERM or Ctrl-C, the trigger finishes the current transaction and exits.")]
    Run(RunArgs),
    #[command(flatten)]
    Stalls(super::stalls::Action),
}

#[derive(Debug, clap::Args)]
struct RunArgs {
    /// Paths of the trigger files
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Exit when every queue or other source is empty, including locked messages, and nothing is in doubt on the
    /// server or in the database
    #[arg(long)]
    until_empty: bool,
    /// Number of concurrent transactions for each queue; more than one preserves order only within each key
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(WORKERS_MAX)))]
    workers: u16,
    /// How long to retry if the server is unavailable at startup; once running, the trigger retries indefinitely
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    retry_for: Duration,
    #[command(flatten)]
    proxy: ProxyArgs,
    #[command(flatten)]
    recorder: RecorderArgs,
}

impl Args {
    pub fn run(self, options: &Options) -> Result<Ended, CommandError> {
        match self.action {
            Action::Run(args) => args.run(options),
            Action::Stalls(action) => options
                .block_on(async { action.run(&options.connect().await?, options.output).await.map(|()| Ended::Done) }),
        }
    }
}

impl RunArgs {
    fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let stopped = stop_signal().map_err(TriggerError::Signal)?;
        if self.workers > 1 || self.files.len() > 1 {
            return options.block_on(self.run_until(stopped, options));
        }
        let owned = options.clone();
        options.block_on_one_thread(async move { self.run_until(stopped, &owned).await })
    }

    async fn run_until(self, stopped: impl Future<Output = ()>, options: &Options) -> Result<Ended, CommandError> {
        let RunArgs { files, until_empty, workers, retry_for, proxy, recorder } = self;
        if let Some(proxy) = proxy.proxy()? {
            proxy.install()?;
        }
        let _telemetry = Telemetry::start();
        let (settings, stop) = (Settings { until_empty, workers }, watch::Sender::new(false));
        let group = Group { files: read(&files, workers)?, settings, observer: recorder.observer()?, retry_for, stop };
        let stop_requested = async {
            stopped.await;
            group.stop.send_replace(true);
            std::future::pending().await
        };
        let summary = tokio::select! {
            summary = group.run(options) => summary?,
            never = stop_requested => never,
        };
        print_done(options.output, &summary, &summary.sentence())?;
        Ok(if summary.is_sound() { Ended::Done } else { Ended::Unsound })
    }
}

/// A trigger file with its name for the log.
struct Named {
    name: String,
    file: ParsedFile,
}

/// Reads and checks all files before any of them runs.
fn read(paths: &[PathBuf], workers: u16) -> Result<Vec<Named>, CommandError> {
    let (mut files, mut queues, mut schedules) = (Vec::new(), Vec::new(), BTreeSet::new());
    for path in paths {
        let file = ParsedFile::read(path).map_err(TriggerError::from)?;
        file.check()?;
        if let ParsedFile::Queue(trigger) = &file {
            if queues.contains(&trigger.queue) {
                return Err(TriggerError::SameQueue { queue: trigger.queue.clone() }.into());
            }
            queues.push(trigger.queue.clone());
        }
        if let ParsedFile::Source(source) = &file
            && let Some(name) = source.schedule_name().and_then(|name| schedules.replace(name.to_owned()))
        {
            return Err(TriggerError::SameSchedule { name }.into());
        }
        files.push(Named { name: one_line(&path.to_string_lossy()), file });
    }
    if workers > 1 && queues.is_empty() {
        return Err(TriggerError::WorkersForSource.into());
    }
    Ok(files)
}

/// The triggers of one process. Each has its own session.
struct Group {
    files: Vec<Named>,
    settings: Settings,
    observer: Option<Arc<dyn Observer>>,
    retry_for: Duration,
    stop: watch::Sender<bool>,
}

impl Group {
    /// With `--until-empty`, one trigger can fill the queue of another that was empty before. So several triggers run in
    /// rounds, until a round finds no message.
    async fn run(&self, options: &Options) -> Result<Summary, CommandError> {
        let mut triggers = self.start_all(options).await?;
        for guarantee in triggers.iter().flat_map(Trigger::guarantees) {
            eprintln!("{}", one_line(&guarantee));
        }
        let (began, mut total) = (Instant::now(), Summary::default());
        loop {
            let (before, busy) = (total.committed + total.dead_lettered, watch::Sender::new(triggers.len()));
            let running = triggers.into_iter().zip(&self.files).map(|pair| self.run_one(options, pair, &busy));
            for summary in join_all(running).await {
                total.include(&summary?);
            }
            if self.files.len() == 1 || *self.stop.borrow() || total.committed + total.dead_lettered == before {
                return Ok(total.over(began.elapsed()));
            }
            triggers = self.start_all(options).await?;
        }
    }

    async fn start_all(&self, options: &Options) -> Result<Vec<Trigger>, CommandError> {
        let mut triggers = Vec::new();
        for file in &self.files {
            triggers.push(self.start(options, file, self.settings).await?);
        }
        Ok(triggers)
    }

    async fn start(&self, options: &Options, file: &Named, settings: Settings) -> Result<Trigger, CommandError> {
        let observer = &self.observer;
        let start =
            || async { Ok(Trigger::new(options.connect().await?, &file.file, settings, observer.clone()).await?) };
        options.patiently(self.retry_for, start).await
    }

    /// Runs one trigger for a round. `busy` counts those that have not yet found their source empty. A trigger that
    /// fails stops the others, which finish their current messages.
    async fn run_one(
        &self,
        options: &Options,
        (trigger, file): (Trigger, &Named),
        busy: &watch::Sender<usize>,
    ) -> Result<Summary, CommandError> {
        let name = (self.files.len() > 1).then_some(file.name.as_str());
        let running = async {
            let mut summary = trigger.run(name, self.stopped()).await?;
            busy.send_modify(|busy| *busy -= 1);
            if *busy.borrow() > 0 && !*self.stop.borrow() {
                // It has to go on, because another trigger may wait for room in its queue.
                let trigger = self.start(options, file, Settings { until_empty: false, ..self.settings }).await?;
                let all_empty = async { drop(busy.subscribe().wait_for(|busy| *busy == 0).await) };
                let stopped = async {
                    tokio::select! {
                        () = all_empty => {}
                        () = self.stopped() => {}
                    }
                };
                summary.include(&trigger.run(name, stopped).await?);
            }
            Ok(summary)
        };
        let ended =
            running.instrument(name.map_or_else(Span::none, |file| tracing::error_span!("trigger", file))).await;
        if ended.is_err()
            && !self.stop.send_replace(true)
            && let Some(name) = name
        {
            eprintln!("{name} has stopped, so the other triggers stop too");
        }
        ended
    }

    async fn stopped(&self) {
        drop(self.stop.subscribe().wait_for(|stop| *stop).await);
    }
}
