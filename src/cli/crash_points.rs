//! `handfast crash-points`, and the environment variable that activates a crash point.

use std::io::Write;
use std::process::ExitCode;

use handfast_crash_points::CrashPoint;
use serde::Serialize;

use super::output::print_list;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Set HANDFAST_CRASH_AT=POINT[/KIND][#TIMES][=stop] to make handfast or handfast-coordinator crash when it reaches \
POINT. With #TIMES, the process crashes the TIMESth time it reaches the point. /KIND restricts the point to one log \
command, such as decide, or to one resource request, such as commit. With =stop, the process is suspended instead of \
killed.

Examples:
  handfast crash-points
  HANDFAST_CRASH_AT=log-written/decide handfast serve --data ./data")]
pub struct Args {}

#[derive(Serialize)]
struct Point {
    name: &'static str,
    place: &'static str,
}

impl Args {
    pub fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let points = CrashPoint::ALL.map(|point| Point { name: point.name(), place: point.place() });
        print_list(options.output, &points, &["name", "place"])?;
        Ok(Ended::Done)
    }
}

/// Activates the crash point named in the environment. Call at process start. An invalid value is a usage error.
pub fn enable() -> Result<(), ExitCode> {
    handfast_crash_points::enable().map_err(|error| {
        // A failed write to standard error cannot be reported anywhere.
        writeln!(std::io::stderr(), "error: {error}").ok();
        ExitCode::from(2)
    })
}
