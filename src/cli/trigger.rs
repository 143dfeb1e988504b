//! `handfast trigger`: handles each message of a queue as a trigger file says.

use std::path::PathBuf;
use std::time::Duration;

use handfast_trigger::TriggerFile;
use handfast_trigger::runner::{Runner, Settings, TriggerError, WORKERS_MAX};

use super::crash_test::WitnessArgs;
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
    /// For each message, in one transaction: run SQL statements, send the message on, commit
    #[command(after_help = "\
The file, in which every part but the queue may be left out:
  queue = \"orders\"
  timeout = \"10m\"
  [database]
  resource = \"ledger\"
  statements = [\"insert into orders(id, amount) values (:id, :amount)\"]
  [send]
  queue = \"shipments\"

:name is the member of the message's JSON object, :customer.city a member of a member, :\"Order No.\" any name. In SQLite a \
number that is no integer arrives as its text, for the column to convert.

A message that the database refuses has failed an attempt; when it has used up its attempts, it is a dead letter. A statement that \
no message passes (a missing table, wrong SQL) stops the trigger. The statements of one message may take as long as timeout \
says (60s). One worker keeps strict order. SIGTERM and Ctrl-C finish the message in hand.")]
    Run {
        /// The trigger file
        file: PathBuf,
        /// End when the queue has no message, locked ones included, and nothing is in doubt, here or at the database
        #[arg(long)]
        until_empty: bool,
        /// Messages at a time; with more than one, their order is not kept
        #[arg(long, value_name = "N", default_value_t = 1)]
        #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(WORKERS_MAX)))]
        workers: u16,
        /// The longest wait for a server that is away at the start; later the trigger waits without a limit
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
        retry_for: Duration,
        #[command(flatten)]
        witness: WitnessArgs,
    },
}

impl Args {
    pub fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let stopped = stop_signal().map_err(TriggerError::Signal)?;
        options.block_on(self.run_until(stopped, options))
    }

    async fn run_until(self, stopped: impl Future<Output = ()>, options: &Options) -> Result<Ended, CommandError> {
        let Action::Run { file, until_empty, workers, retry_for, witness } = self.action;
        let file = TriggerFile::read(&file).map_err(TriggerError::from)?;
        let settings = Settings { until_empty, workers };
        let observer = witness.observer()?;
        let start =
            || async { Ok(Runner::new(options.connect().await?, file.clone(), settings, observer.clone()).await?) };
        let runner = options.patiently(retry_for, start).await?;
        let summary = runner.run(stopped).await?;
        print_done(options.output, &summary, &summary.sentence())?;
        Ok(if summary.is_sound() { Ended::Done } else { Ended::Unsound })
    }
}
