//! `handfast demo`: moves orders into a database while processes are killed, and audits the result.

use std::path::PathBuf;
use std::time::Duration;

pub use handfast_crash_test::demo::Error as DemoError;
use handfast_crash_test::demo::{KillPlan, LedgerChoice, OrderSource, OwnSql, Settings};
use handfast_crash_test::draw_seed;
use handfast_drivers::databases::Named;

use super::database::by_url;
use super::output::print_report;
use super::progress::Progress;
use super::stop_signal::stop_signal;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
It needs nothing but this program. Server, import and trigger are killed with SIGKILL on the way, and a private PostgreSQL too. At \
the end an audit compares the file with the database and the queues. Exit code 1: it does not add up. The server has a port of its \
own, and a temporary directory (in TMPDIR) that goes away.

Without --statement the demo makes a table of the file's columns. For your own tables, give all three:
  --create 'create table sale (line bigint, total numeric)'
  --statement 'insert into sale (line, total) values (:handfast_line, :total)'
  --audit 'select line, total from sale order by line'
:name is a column of the file, :handfast_line the line on which the row begins. --audit gives the lines in the order in which \
they were written, and the value of the --sum column.

Examples:
  handfast demo
  handfast demo --csv sales.csv --sum total
  handfast demo --postgres --two-phase --rows 5000 --kills 30")]
pub struct Args {
    /// The orders: CSV with a header [default: a sample of --rows rows]
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,
    /// Rows of the sample, when there is no --csv
    #[arg(long, value_name = "N", default_value_t = 1_000, conflicts_with = "csv")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    rows: u64,
    /// Use PostgreSQL in place of SQLite; without a URL, a private server is started
    #[arg(long, group = "place", value_name = "URL", num_args = 0..=1, require_equals = true)]
    postgres: Option<Option<String>>,
    /// Use this database of yours: postgres://app@127.0.0.1/shop, mysql://app@127.0.0.1/shop, or sqlite:FILE
    #[arg(long, group = "place", value_name = "URL")]
    database: Option<String>,
    /// Commit PostgreSQL by PREPARE TRANSACTION in place of the marker row
    #[arg(long, requires = "place")]
    two_phase: bool,
    /// The column that is added up, in exact decimals [default: amount, if there is one]
    #[arg(long, value_name = "COLUMN")]
    sum: Option<String>,
    /// SQL run once before the first row; may be repeated
    #[arg(long, value_name = "SQL", requires = "statement")]
    create: Vec<String>,
    /// SQL for each row, in place of an insert into a table of the file's columns; may be repeated
    #[arg(long, value_name = "SQL", requires = "audit")]
    statement: Vec<String>,
    /// SQL that gives the line of each row that was written, in order, and the value to be added up
    #[arg(long, value_name = "SQL", requires = "statement")]
    audit: Option<String>,
    /// Number of times that a process is killed, spread over the run
    #[arg(long, value_name = "N", default_value_t = 9)]
    kills: u32,
    /// Go on killing until this many seconds are over, as long as there is work
    #[arg(long, value_name = "SECONDS", conflicts_with = "kills")]
    kill_for: Option<u64>,
    /// Chooses the process that is killed, and the moment [default: drawn, and printed]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Keep everything (data, database, logs) in this new directory
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// The handfast program that is run and killed [default: this one]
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
        let tell = |at: handfast_crash_test::demo::Progress| {
            let what = format!("{} killed, {} of {} orders", at.kills, at.done, at.orders);
            progress.tell(at.done * 100 / at.orders.max(1), what);
        };
        let audited = handfast_crash_test::demo::run(&settings, stopped, tell).await;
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
        let seconds = self.kill_for.map(Duration::from_secs);
        Ok(Settings {
            orders: self.csv.map_or(OrderSource::Sample { rows: self.rows }, OrderSource::Csv),
            sum: self.sum,
            ledger: match (self.postgres, self.database) {
                (Some(None), _) => LedgerChoice::PrivatePostgres,
                (Some(Some(url)), _) => LedgerChoice::Own(Named::postgres(url)),
                (None, Some(url)) => LedgerChoice::Own(by_url(&url)?),
                (None, None) => LedgerChoice::Sqlite,
            },
            two_phase: self.two_phase,
            own_sql,
            kills: seconds.map_or(KillPlan::Count(self.kills), KillPlan::For),
            seed: self.seed.unwrap_or_else(draw_seed),
            keep: self.keep,
            program: program.map_err(CommandError::Process)?,
        })
    }
}
