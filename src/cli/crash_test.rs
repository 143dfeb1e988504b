//! `handfast crash-test`: kills a server and a trigger again and again, and judges the result.

use std::path::PathBuf;
use std::sync::Arc;

pub use handfast_crash_test::CrashTestError;
use handfast_crash_test::witness::Witness;
use handfast_crash_test::{Run, Settings, Work, draw_seed};
use handfast_trigger::runner::{Observer, WORKERS_MAX};

use super::database::{DatabaseArgs, kind};
use super::output::print_report;
use super::progress::Progress;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A server of its own and a trigger work on messages, and are killed with SIGKILL again and again: both, one of them, the server \
while it recovers. At the end everything that they and their clients said is judged: nothing lost, doubled, half done, out of \
order, dead without a cause, in doubt or locked. The verdict, a page with a timeline, and the whole history go to --dir. Exit \
code 1: something is wrong, and the smallest part of the history that shows it is among it.

It needs no privileges. It cannot test what a power cut does: SIGKILL loses nothing that was written, synced or not.

With --trigger your own statements run, on the rows of your --csv, at the database that you name; use a test database, as what \
they write stays there. Beside them the test keeps a table handfast_crash_test_..., and takes it away when all is well.

Examples:
  handfast crash-test
  handfast crash-test --kills 500 --seed 7
  handfast crash-test --trigger orders.toml --csv orders.csv --postgres postgres://test@localhost/ledger
  handfast crash-test --remote --kills 200
  handfast crash-test --program 'python worker.py' --workers 4
  handfast crash-test --postgres postgres://test@localhost/ledger --two-phase --crash-database 'docker restart -t 0 ledger'")]
pub struct Args {
    /// Your own trigger file, in place of made-up orders
    #[arg(long, value_name = "FILE", requires = "csv")]
    trigger: Option<PathBuf>,
    /// The rows that become the messages of the trigger's queue
    #[arg(long, value_name = "FILE", requires = "trigger")]
    csv: Option<PathBuf>,
    /// A program of your own in the trigger's place, such as 'python worker.py'; docs/applications.md says what it has to do
    #[arg(long, value_name = "COMMAND", conflicts_with = "trigger")]
    program: Option<String>,
    /// Without these, the test makes a new SQLite database
    #[command(flatten)]
    database: DatabaseArgs,
    /// Commit PostgreSQL by PREPARE TRANSACTION in place of the marker row
    #[arg(long, requires = "database_args", conflicts_with = "sqlite")]
    two_phase: bool,
    /// A shell command that crashes the database and starts it again; it runs as often as processes are killed
    #[arg(long, value_name = "COMMAND")]
    crash_database: Option<String>,
    /// Messages that the trigger handles at a time; with 1, their order is judged too
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(WORKERS_MAX)))]
    workers: u16,
    /// Number of kills
    #[arg(long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    kills: u32,
    /// Move about one message in N to the queue by-hand, in place of sending it on
    #[arg(long, value_name = "N", conflicts_with = "program", value_parser = clap::value_parser!(u32).range(1..))]
    reject_one_in: Option<u32>,
    /// Keep a journal of the orders, and judge it too
    #[arg(long)]
    journal: bool,
    /// Send the orders on to a second server, which is killed too
    #[arg(long, conflicts_with_all = ["trigger", "program"])]
    remote: bool,
    /// Chooses who is killed and when [default: drawn, and printed]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Directory for the report [default: handfast-crash-test-SEED in the current directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Keep data, database and logs of the run also when all is well
    #[arg(long)]
    keep: bool,
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let seed = self.seed.unwrap_or_else(draw_seed);
        let directory = self.dir.unwrap_or_else(|| PathBuf::from(format!("handfast-crash-test-{seed}")));
        let run_directory = directory.join("run");
        if run_directory.exists() {
            return Err(CrashTestError::NotEmpty { path: run_directory }.into());
        }
        let database = self.database.named()?;
        if let Some(named) = &database {
            kind(named, self.two_phase)?;
        }
        let work = match (self.trigger, self.csv) {
            (Some(trigger), Some(csv)) => Work::Own { trigger, csv },
            _ => Work::BuiltIn,
        };
        let program = std::env::current_exe().map_err(CommandError::Process)?;
        let settings = Settings {
            work,
            worker: self.program,
            database,
            two_phase: self.two_phase,
            workers: self.workers,
            kills: self.kills,
            reject_one_in: self.reject_one_in,
            journal: self.journal,
            remote: self.remote,
            seed,
            crash_database: self.crash_database,
            program,
            directory: run_directory.clone(),
        };
        let run = Run::prepare(settings).await?;
        let progress = Progress::of_messages(u64::from(self.kills));
        let told = run.run(|at| progress.tell(u64::from(at.kills), at.to_string())).await;
        drop(progress);
        let report = told.inspect_err(|_| eprintln!("everything is kept in {}", run_directory.display()))?;
        report.write(&directory)?;
        if report.is_good() && !self.keep {
            std::fs::remove_dir_all(&run_directory).map_err(CommandError::Process)?;
        }
        let sentence = format!("{}\nThe report is in {}.", report.text(), directory.display());
        print_report(options.output, &report, &sentence)?;
        Ok(if report.is_good() { Ended::Done } else { Ended::Unsound })
    }
}

/// Hidden options of `handfast trigger run`. A crash test sets them, so that the trigger writes its steps into a history.
#[derive(Debug, clap::Args)]
pub struct WitnessArgs {
    #[arg(long, value_name = "FILE", hide = true, requires = "witness_table")]
    witness: Option<PathBuf>,
    #[arg(long, value_name = "TABLE", hide = true, requires = "witness")]
    witness_table: Option<String>,
    #[arg(long, value_name = "N", hide = true, requires = "witness")]
    witness_rejects: Option<u32>,
}

impl WitnessArgs {
    pub fn observer(self) -> Result<Option<Arc<dyn Observer>>, CommandError> {
        match (self.witness, self.witness_table) {
            (Some(path), Some(table)) => {
                Ok(Some(Arc::new(Witness::create(&path, table)?.rejecting(self.witness_rejects))))
            }
            _ => Ok(None),
        }
    }
}
