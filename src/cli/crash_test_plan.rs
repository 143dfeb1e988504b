//! `handfast crash-test --plan`: shows the progress of the test, and prints its report.

use std::path::Path;

use handfast_crash_test::plan::{self, Plan, Verdict};

use super::output::{print_note, print_report};
use super::progress::Progress;
use super::{CommandError, Ended, Options};

/// Writes the report to `directory`. The files of the runs stay if `keeps` is set, or the test has not passed.
pub async fn run(
    path: &Path,
    test: &plan::Options,
    directory: &Path,
    keeps: bool,
    options: &Options,
) -> Result<Ended, CommandError> {
    let plan = Plan::read(path)?;
    std::fs::create_dir_all(&test.directory).map_err(CommandError::Process)?;
    let bar = Progress::of_messages(100);
    // The lines are also for the log of a CI job, which shows no bar.
    let show = |progress: plan::Progress<'_>| match progress {
        plan::Progress::Run { number, has_faults } => {
            let kind = if has_faults { format!("with kills from seed {}", test.seed) } else { "without faults".into() };
            bar.set(0, "starting".to_owned());
            bar.suspend(|| print_note(&format!("run {number}, {kind}")));
        }
        plan::Progress::Processed { messages, of } => {
            bar.set((100 * messages / of) as u64, format!("{messages} of {of} messages"));
        }
        plan::Progress::Killed(kill) => bar.suspend(|| print_note(&format!("  {kill}"))),
    };
    let result = plan::run(&plan, test, &show).await;
    drop(bar);
    if !keeps && result.as_ref().ok().is_none_or(|report| report.verdict == Verdict::Passed) {
        std::fs::remove_dir_all(&test.directory).map_err(CommandError::Process)?;
    }
    // A directory that has only had the runs of a bad plan is of no use.
    let report = result.inspect_err(|_| drop(std::fs::remove_dir(directory)))?;
    report.write(directory)?;
    print_report(options.output, &report, &format!("{report}\nThe report is in {}.", directory.display()))?;
    Ok(match report.verdict {
        Verdict::Passed => Ended::Done,
        Verdict::Failed => Ended::Unsound,
        Verdict::Inconclusive => Ended::Inconclusive,
    })
}
