//! `handfast crash-test --plan`: shows the progress of the test, and prints its report.

use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use handfast_crash_test::plan::{self, Plan, Verdict};
use handfast_protocol::duration_text;

use super::output::{print_note, print_report};
use super::progress::Progress;
use super::{CommandError, Ended, Options};

/// Without a progress bar, as in the log of a CI job, a line shows the progress after this time.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Marks the directory of the runs as that of a test, which keeps the file locked.
const LOCK: &str = "crash-test.lock";

/// Creates the directory of the runs. It replaces that of an earlier test, so that a seed can be repeated.
fn claim(runs: &Path) -> io::Result<File> {
    if let Ok(earlier) = File::open(runs.join(LOCK)) {
        earlier.try_lock().map_err(|_| io::Error::other("another test is using it"))?;
        fs::remove_dir_all(runs)?;
    }
    runs.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::create_dir(runs)?;
    let lock = File::create(runs.join(LOCK))?;
    lock.lock().map(|()| lock)
}

/// Writes the report to `directory`. The files of the runs stay if `keeps` is set, or the test has not passed.
pub async fn run(
    path: &Path,
    test: &plan::Options,
    directory: &Path,
    keeps: bool,
    options: &Options,
) -> Result<Ended, CommandError> {
    let plan = Plan::read(path)?;
    let unusable = |cause| CommandError::ReportDirectory { path: test.directory.display().to_string(), cause };
    let _lock = claim(&test.directory).map_err(unusable)?;
    let bar = Progress::of_messages(100);
    let printed_at = Cell::new(Instant::now());
    let print = |line: String| {
        bar.suspend(|| print_note(&line));
        printed_at.set(Instant::now());
    };
    let show = |progress: plan::Progress<'_>| match progress {
        plan::Progress::Run { number, has_faults } => {
            let kind = if has_faults { format!("with kills from seed {}", test.seed) } else { "without faults".into() };
            bar.set(0, "starting".to_owned());
            print(format!("run {number}, {kind}"));
        }
        plan::Progress::Processed { messages, of } => {
            bar.set((100 * messages / of) as u64, format!("{messages} of {of} messages"));
            if bar.is_hidden() && printed_at.get().elapsed() > SILENCE_MAX {
                print(format!("  {messages} of {of} messages"));
            }
        }
        plan::Progress::Setup(command) => print(format!("  setup: {command}")),
        plan::Progress::Killed(kill) => print(format!("  {kill}")),
        plan::Progress::Waiting(time) => print(format!("  rows are missing; waiting {} for them", duration_text(time))),
    };
    let result = plan::run(&plan, test, &show).await;
    drop(bar);
    if !keeps && result.as_ref().ok().is_none_or(|report| report.verdict == Verdict::Passed) {
        fs::remove_dir_all(&test.directory).map_err(CommandError::Process)?;
    }
    // A directory that has only had the runs of a bad plan is of no use.
    let report = result.inspect_err(|_| drop(fs::remove_dir(directory)))?;
    report.write(directory)?;
    print_report(options.output, &report, &format!("{report}\nThe report is in {}.", directory.display()))?;
    Ok(match report.verdict {
        Verdict::Passed => Ended::Done,
        Verdict::Failed => Ended::Unsound,
        Verdict::Inconclusive => Ended::Inconclusive,
    })
}
