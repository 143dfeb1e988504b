//! `handfast demo`: moves orders into a database while processes are killed, and audits the result.

use std::path::PathBuf;
use std::time::Duration;

pub use handfast_crash_test::demo::Error as DemoError;
use handfast_crash_test::demo::{KillPlan, LedgerChoice, OrderSource, OwnSql, Settings};
use handfast_crash_test::draw_seed;
use handfast_drivers::databases::DatabaseLocation;
use handfast_protocol::limits::RECEIVE_MESSAGES_MAX;
use handfast_trigger::runner::WORKERS_MAX;

use super::database::by_url;
use super::output::print_report;
use super::progress::Progress;
use super::stop_signal::stop_signal;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Imports orders into a queue and moves them to a database with a trigger, while the server, the importer, the trigger \
and a temporary PostgreSQL server (if used) are killed with SIGKILL. An audit then compares the input file with the \
database and the queues. Exit code 1 means that they do not match.

The queues have default settings. Four workers process the sample, whose customers are the order keys, and ten of its \
orders fail at first. The audit checks the order of each key, or with one worker that of all orders.

The demo needs only this binary. Its server uses a separate port and a temporary directory in TMPDIR, which is \
removed afterwards.

By default the demo creates a table with the file's columns. To use your own tables, pass all three of:
  --create 'create table sale (line bigint, total numeric)'
  --statement 'insert into sale (line, total) values (:handfast_line, :total)'
  --audit 'select line, total from sale order by line'

:name refers to a column of the file, and :handfast_line to the line on which the row starts. The --audit query must \
return the line numbers in the order in which they were written, each with the value of the --sum column.

Examples:
  handfast demo
  handfast demo --csv sales.csv --sum total
  handfast demo --postgres --two-phase --rows 5000 --kills 30")]
pub struct Args {
    /// CSV file of orders, with a header row [default: a generated sample of --rows rows]
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,
    /// Number of sample rows to generate when --csv is not given
    #[arg(long, value_name = "N", default_value_t = 1_000, conflicts_with = "csv")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    rows: u64,
    /// Use PostgreSQL instead of SQLite; without a URL, start a temporary server
    #[arg(long, group = "place", value_name = "URL", num_args = 0..=1, require_equals = true)]
    postgres: Option<Option<String>>,
    /// Use an existing database: postgres://app@127.0.0.1/shop, mysql://app@127.0.0.1/shop or sqlite:FILE
    #[arg(long, group = "place", value_name = "URL")]
    database: Option<String>,
    /// Use two-phase commit (PREPARE TRANSACTION) instead of a marker row
    #[arg(long, requires = "place")]
    two_phase: bool,
    /// Column to sum with exact decimal arithmetic [default: amount, if present]
    #[arg(long, value_name = "COLUMN")]
    sum: Option<String>,
    /// SQL to run once before the first row; can be repeated
    #[arg(long, value_name = "SQL", requires = "statement")]
    create: Vec<String>,
    /// SQL to run for each row instead of the default insert; can be repeated
    #[arg(long, value_name = "SQL", requires = "audit")]
    statement: Vec<String>,
    /// SQL query that returns the line number and the value to sum for each row, in the order written
    #[arg(long, value_name = "SQL", requires = "statement")]
    audit: Option<String>,
    /// Maximum number of orders in one transaction of the trigger [default: a hundredth of the orders, at most 100]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=RECEIVE_MESSAGES_MAX as i64))]
    batch: Option<u16>,
    /// Column whose value is the order key [default: customer in the sample, unless --statement is given]
    #[arg(long, value_name = "COLUMN")]
    key: Option<String>,
    /// Number of concurrent transactions of the trigger; more than one needs a key [default: 4 with a key, or else 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(WORKERS_MAX)))]
    workers: Option<u16>,
    /// Number of kills, spread over the run
    #[arg(long, value_name = "N", default_value_t = 9)]
    kills: u32,
    /// Keep killing processes for this many seconds, or until all orders are processed
    #[arg(long, value_name = "SECONDS", conflicts_with = "kills")]
    kill_for: Option<u64>,
    /// Seed that determines which process is killed and when [default: random, and printed]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Keep the data, database and logs in this new directory
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Path of the handfast binary to run and kill [default: this binary]
    #[arg(long, value_name = "FILE")]
    handfast: Option<PathBuf>,
}

impl Args {
    pub fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let stopped = stop_signal().map_err(CommandError::Process)?;
        options.block_on(self.run_until(stopped, options))
    }

    async fn run_until(self, stopped: impl Future<Output = ()>, options: &Options) -> Result<Ended, CommandError> {
        let settings = self.settings()?;
        let progress = Progress::of_messages(100);
        let on_progress = |at: handfast_crash_test::demo::Progress| {
            let what = format!("{} killed, {} of {} orders", at.kills, at.done, at.orders);
            progress.set(at.done * 100 / at.orders.max(1), what);
        };
        let audited = handfast_crash_test::demo::run(&settings, stopped, on_progress).await;
        drop(progress);
        let audit = audited.map_err(CommandError::Demo)?;
        print_report(options.output, &audit, &audit.text())?;
        if let Some(kept) = &audit.kept {
            eprintln!("everything is kept in {}", kept.display());
        }
        Ok(if audit.clean { Ended::Done } else { Ended::Unsound })
    }

    fn settings(self) -> Result<Settings, CommandError> {
        let program = match self.handfast {
            Some(program) => std::path::absolute(program),
            None => std::env::current_exe(),
        };
        let own_sql = self.audit.map(|audit| OwnSql { create: self.create, statements: self.statement, audit });
        let is_built_in = self.csv.is_none() && own_sql.is_none();
        let key = self.key.or_else(|| is_built_in.then(|| "customer".to_owned()));
        let workers = self.workers.unwrap_or(if key.is_some() { 4 } else { 1 });
        if workers > 1 && key.is_none() {
            let problem = "several workers keep only the order of each key; name its column with --key";
            return Err(CommandError::Demo(DemoError::msg(problem)));
        }
        let seconds = self.kill_for.map(Duration::from_secs);
        Ok(Settings {
            orders: self.csv.map_or(OrderSource::Sample { rows: self.rows }, OrderSource::Csv),
            sum: self.sum,
            ledger: match (self.postgres, self.database) {
                (Some(None), _) => LedgerChoice::PrivatePostgres,
                (Some(Some(url)), _) => LedgerChoice::Own(DatabaseLocation::postgres(url)),
                (None, Some(url)) => LedgerChoice::Own(by_url(&url)?),
                (None, None) => LedgerChoice::Sqlite,
            },
            two_phase: self.two_phase,
            own_sql,
            batch: self.batch,
            key,
            workers,
            has_failures: is_built_in,
            kills: seconds.map_or(KillPlan::Count(self.kills), KillPlan::For),
            seed: self.seed.unwrap_or_else(draw_seed),
            keep: self.keep,
            program: program.map_err(CommandError::Process)?,
        })
    }
}
