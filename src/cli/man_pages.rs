//! `handfast man-pages`: generates a man page for each command of both binaries.

use std::path::PathBuf;

use clap::CommandFactory;

use super::{Cli, CommandError, Ended, coordinator};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  mkdir -p ~/.local/share/man/man1 && handfast man-pages ~/.local/share/man/man1")]
pub struct Args {
    /// Existing directory to write the pages to
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl Args {
    pub fn run(&self) -> Result<Ended, CommandError> {
        for program in [Cli::command(), coordinator::command()] {
            clap_mangen::generate_to(program, &self.directory)
                .map_err(|cause| CommandError::Write { path: self.directory.display().to_string(), cause })?;
        }
        Ok(Ended::Done)
    }
}
