//! `handfast clock`: the remedies for a clock that disagrees with the log's time.

use handfast_admin::prelude::*;
use handfast_json::ClockChanged;

use super::output::print_done;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
`handfast status` says whether one of these commands is needed. Both declare that the clock is right. If it is wrong, \
correct it instead.

Examples:
  handfast clock confirm
  handfast clock repair")]
pub enum Action {
    /// Follow a forward jump of a single server's clock now; messages expire and become due accordingly
    #[command(after_help = "Examples:\n  handfast clock confirm")]
    Confirm,
    /// Set the server's dates back to the clock; every timer keeps its remaining time
    #[command(after_help = "Examples:\n  handfast clock repair")]
    Repair,
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let handfast = options.connect().await?;
        let record = ClockChanged {
            result: match self {
                Action::Confirm => handfast.confirm_clock().await?,
                Action::Repair => handfast.repair_clock().await?,
            },
        };
        print_done(options.output, &record, &record.result)?;
        Ok(Ended::Done)
    }
}
