//! `handfast crash-test`: repeatedly kills a server and a trigger, then checks the recorded history.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
pub use handfast_crash_test::CrashTestError;
use handfast_crash_test::worker_recorder::WorkerRecorder;
use handfast_crash_test::{ClusterSettings, Fault, Run, Settings, Work, draw_seed, plan};
use handfast_protocol::limits::RECEIVE_MESSAGES_MAX;
use handfast_trigger::runner::{Observer, WORKERS_MAX};

use super::database::{DatabaseArgs, kind};
use super::output::print_report;
use super::progress::Progress;
use super::serve::election_timeout;
use super::{CommandError, Ended, Options, crash_test_plan, odbc};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
With --plan, it tests an application that knows nothing of the test. It runs the plan's input on temporary servers and \
databases, first without faults and then with kills, and compares the results. The exit code is 0 if they are equal, \
1 if they differ or the application stalls, 2 for a bad plan, and 4 if the test is inconclusive. See \
docs/guides/crash-testing.md for the plan's format.

Otherwise, it starts a separate server and a trigger, and kills them repeatedly with SIGKILL while they process \
messages: together, separately, and during server recovery. The recorded history is then checked for messages that \
were lost, duplicated, partially processed, reordered, charged with a failure or dead-lettered without cause, or left \
in doubt or locked.

The verdict, an HTML timeline and the full history are written to --dir. Exit code 1 means that a check failed; the \
report then includes the smallest part of the history that shows the failure.

The test requires no privileges. It does not simulate power loss, because SIGKILL does not discard data that was \
written without fsync.

With --members, the test starts a cluster and injects --fault at its leader while the trigger keeps running. It also \
checks that the members end with equal stores and that an old leader answers no stale read, and it reports the gaps \
between the trigger's commits.

With --trigger, your own statements run on the rows of --csv against the database that you specify. Use a test \
database, because their changes are not undone. The test also creates a table named handfast_crash_test_..., and \
drops it if all checks pass.

Examples:
  handfast crash-test --plan crash-test.toml
  handfast crash-test
  handfast crash-test --kills 500 --seed 7
  handfast crash-test --trigger orders.toml --csv orders.csv --postgres postgres://test@db/ledger
  handfast crash-test --batch 100 --keys 100 --workers 16
  handfast crash-test --members 3 --fault partition --kills 100
  handfast crash-test --remote --kills 200
  handfast crash-test --program 'python worker.py' --workers 4
  handfast crash-test --postgres postgres://test@db/ledger --two-phase \\
      --crash-database 'docker restart -t 0 ledger'")]
pub struct Args {
    /// TOML file that names an application's programs, databases, input and results
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = [
        "trigger", "csv", "program", "database_args", "two_phase", "crash_database", "workers", "batch", "keys",
        "members", "fault", "election_timeout", "reject_one_in", "journal", "acknowledge", "remote", "dialect_file",
    ])]
    plan: Option<PathBuf>,
    /// Trigger file to test instead of the built-in order workload
    #[arg(long, value_name = "FILE", requires = "csv")]
    trigger: Option<PathBuf>,
    /// CSV file whose rows are sent to the trigger's queue
    #[arg(long, value_name = "FILE", requires = "trigger")]
    csv: Option<PathBuf>,
    /// Worker that records its history, to run instead of the trigger; see docs/internals/crash-testing.md for its
    /// requirements
    #[arg(long, value_name = "COMMAND", conflicts_with = "trigger")]
    program: Option<String>,
    /// Without a database flag, the test creates a SQLite database
    #[command(flatten)]
    database: DatabaseArgs,
    /// Use two-phase commit instead of a marker row
    #[arg(long, requires = "database_args", conflicts_with = "sqlite")]
    two_phase: bool,
    /// A dialect file of your own, for a database behind ODBC
    #[arg(long, value_name = "FILE", requires = "database_args", conflicts_with = "sqlite")]
    dialect_file: Option<PathBuf>,
    /// Shell command that crashes and restarts the database; runs as often as processes are killed
    #[arg(long, value_name = "COMMAND")]
    crash_database: Option<String>,
    /// Number of concurrent transactions of the trigger or program; with 1, message order is also checked
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(WORKERS_MAX)))]
    workers: u16,
    /// Maximum number of messages in one transaction of the trigger
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "trigger")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=RECEIVE_MESSAGES_MAX as i64))]
    batch: u16,
    /// Spread the orders over N order keys, and check the order of each key
    #[arg(long, value_name = "N", conflicts_with_all = ["trigger", "program"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    keys: Option<u32>,
    /// Number of kills, or of faults in a cluster
    #[arg(long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    kills: u32,
    /// Test a cluster of this many members instead of a single server
    #[arg(long, value_name = "N", value_parser = PossibleValuesParser::new(["3", "5", "7"]).try_map(|n| n.parse::<u8>()))]
    members: Option<u8>,
    /// Fault at the leader: SIGKILL, SIGSTOP, or a network partition in both directions or in one [default: kill]
    #[arg(long, value_name = "FAULT", requires = "members", value_parser = fault_parser())]
    fault: Option<Fault>,
    /// Election timeout of the members; raise it on a busy host [default: as for `handfast serve`]
    #[arg(long, value_name = "TIME", requires = "members", value_parser = election_timeout)]
    election_timeout: Option<Duration>,
    /// Move about one in N messages to the queue `by-hand` instead of sending it on
    #[arg(long, value_name = "N", conflicts_with = "program", value_parser = clap::value_parser!(u32).range(1..))]
    reject_one_in: Option<u32>,
    /// Enable the journal of the order queue and check it too
    #[arg(long)]
    journal: bool,
    /// Ask for these acknowledgments of each order, such as all, and check them too
    #[arg(long, value_name = "EVENTS", conflicts_with = "trigger")]
    acknowledge: Option<handfast_protocol::Acknowledge>,
    /// Forward the orders to a second server, which is also killed
    #[arg(long, conflicts_with_all = ["trigger", "program"])]
    remote: bool,
    /// Seed that determines which process is killed and when [default: random, and printed]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Directory for the report [default: handfast-crash-test-SEED in the current directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Keep the data, database and logs even if all checks pass
    #[arg(long)]
    keep: bool,
}

fn fault_parser() -> impl TypedValueParser<Value = Fault> {
    let named = |name: String| Fault::ALL.into_iter().find(|fault| fault.name() == name).ok_or("no such fault");
    PossibleValuesParser::new(Fault::ALL.map(Fault::name)).try_map(named)
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let seed = self.seed.unwrap_or_else(draw_seed);
        let directory = self.dir.unwrap_or_else(|| PathBuf::from(format!("handfast-crash-test-{seed}")));
        let run_directory = directory.join("run");
        let program = std::env::current_exe().map_err(CommandError::Process)?;
        if let Some(plan) = &self.plan {
            let runs = std::path::absolute(run_directory).map_err(CommandError::Process)?;
            let test = plan::Options { kills: self.kills, seed, binary: program, directory: runs };
            return crash_test_plan::run(plan, &test, &directory, self.keep, options).await;
        }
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
        let settings = Settings {
            work,
            worker: self.program,
            database,
            two_phase: self.two_phase,
            dialect: self.dialect_file.as_deref().map(odbc::read).transpose()?.map(|(text, _)| text),
            workers: self.workers,
            batch: self.batch,
            keys: self.keys,
            kills: self.kills,
            cluster: self.members.map(|members| ClusterSettings {
                members,
                fault: self.fault.unwrap_or(Fault::Kill),
                election_timeout: self.election_timeout,
            }),
            reject_one_in: self.reject_one_in,
            journal: self.journal,
            acknowledge: self.acknowledge,
            remote: self.remote,
            seed,
            crash_database: self.crash_database,
            program,
            directory: run_directory.clone(),
        };
        let run = Run::prepare(settings).await?;
        let progress = Progress::of_messages(u64::from(self.kills));
        let result = run.run(|at| progress.set(u64::from(at.kills), at.to_string())).await;
        drop(progress);
        let report = result.inspect_err(|_| eprintln!("everything is kept in {}", run_directory.display()))?;
        report.write(&directory)?;
        if report.is_good() && !self.keep {
            std::fs::remove_dir_all(&run_directory).map_err(CommandError::Process)?;
        }
        let sentence = format!("{}\nThe report is in {}.", report.text(), directory.display());
        print_report(options.output, &report, &sentence)?;
        Ok(if report.is_good() { Ended::Done } else { Ended::Unsound })
    }
}

/// Hidden options of `handfast trigger run`. A crash test sets them to make the trigger record its history.
#[derive(Debug, clap::Args)]
pub struct RecorderArgs {
    #[arg(long, value_name = "FILE", hide = true, requires = "witness_table")]
    witness: Option<PathBuf>,
    #[arg(long, value_name = "TABLE", hide = true, requires = "witness")]
    witness_table: Option<String>,
    #[arg(long, value_name = "N", hide = true, requires = "witness")]
    witness_rejects: Option<u32>,
}

impl RecorderArgs {
    pub fn observer(self) -> Result<Option<Arc<dyn Observer>>, CommandError> {
        match (self.witness, self.witness_table) {
            (Some(path), Some(table)) => {
                Ok(Some(Arc::new(WorkerRecorder::create(&path, table)?.rejecting(self.witness_rejects))))
            }
            _ => Ok(None),
        }
    }
}
