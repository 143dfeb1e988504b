//! `handfast completions`: generates shell completion scripts from the command definitions.

use std::io::{self, Write};

use clap::CommandFactory;
use clap_complete::Shell;

use super::{Cli, CommandError, Ended};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  handfast completions bash > ~/.local/share/bash-completion/completions/handfast
  handfast completions fish > ~/.config/fish/completions/handfast.fish")]
pub struct Args {
    /// Shell to generate the script for
    shell: KnownShell,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum KnownShell {
    Bash,
    Zsh,
    Fish,
    Powershell,
}

impl Args {
    pub fn run(&self) -> Result<Ended, CommandError> {
        let shell = match self.shell {
            KnownShell::Bash => Shell::Bash,
            KnownShell::Zsh => Shell::Zsh,
            KnownShell::Fish => Shell::Fish,
            KnownShell::Powershell => Shell::PowerShell,
        };
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Cli::command(), "handfast", &mut script);
        io::stdout().write_all(&script)?;
        io::stdout().flush()?;
        Ok(Ended::Done)
    }
}
