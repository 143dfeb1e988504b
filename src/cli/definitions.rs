//! `handfast definitions`: exports a server's definitions as a file, and applies such a file.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use handfast_definitions::{Definitions, DefinitionsError, FILE_BYTES_MAX, Plan};
use handfast_json::DefinitionsApplied;
use handfast_protocol::AuditAction;

use super::output::{counted, print_done, print_list, print_note, print_one};
use super::subscriptions::warn_of_suspended;
use super::{CommandError, Ended, Options, OutputFormat};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
The file is TOML. It has users, groups, permissions, queues with their settings, subscriptions, remotes and resources, \
and neither keys nor passwords nor messages.

Examples:
  handfast definitions export > handfast.toml
  handfast definitions apply handfast.toml --dry-run
  handfast definitions apply handfast.toml")]
pub enum Action {
    /// Print the server's definitions
    Export,
    /// Make the server match a file; objects that the file does not name are left alone
    ///
    /// A setting that the file omits for a queue gets its default. The command can be repeated, also after a failure.
    Apply {
        /// File to apply, or - for standard input
        file: PathBuf,
        /// Only show the changes
        #[arg(long)]
        dry_run: bool,
    },
}

impl Action {
    pub fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let Action::Apply { file, dry_run } = self else { return options.block_on(export(options)) };
        let bytes = read(&file)
            .map_err(|cause| CommandError::Definitions(format!("cannot read {}: {cause}", file.display())))?;
        // The runtime starts afterwards, because what its threads reserve counts towards a limit of the address space.
        let definitions = Plan::read(&bytes).map_err(|invalid| failed(invalid.into(), Some(&file)))?;
        options.block_on(apply(options, definitions, &file, dry_run))
    }
}

async fn export(options: &Options) -> Result<Ended, CommandError> {
    let text = handfast_definitions::export(&options.connect().await?).await.map_err(|error| failed(error, None))?;
    match options.output {
        OutputFormat::Json => print_one(options.output, &serde_json::json!({ "definitions": text }))?,
        OutputFormat::Text => io::stdout().write_all(text.as_bytes())?,
    }
    Ok(Ended::Done)
}

async fn apply(options: &Options, definitions: Definitions, file: &Path, dry_run: bool) -> Result<Ended, CommandError> {
    let handfast = options.connect().await?;
    let plan = Plan::of(&handfast, definitions).await.map_err(|error| failed(error, Some(file)))?;
    let changes = if dry_run {
        if let Some(denied) = plan.check(&handfast).await.map_err(|error| failed(error, None))? {
            print_note(&format!("note: you may not apply this file, so it is not fully checked: {denied}"));
        }
        plan.changes()
    } else {
        let changes = plan.apply(&handfast).await.map_err(|error| failed(error, None))?;
        warn_of_suspended(&handfast).await;
        changes
    };
    let applied = DefinitionsApplied { dry_run, changes };
    let sentence = match (applied.changes.len() as u64, dry_run) {
        (0, _) => "no changes: the server matches the file".to_owned(),
        (count, true) => format!("{} would be made", counted(count, "change")),
        (count, false) => format!("{} made", counted(count, "change")),
    };
    if options.output == OutputFormat::Text && !applied.changes.is_empty() {
        print_list(options.output, &applied.changes, &["action", "object", "detail"])?;
    }
    print_done(options.output, &applied, &sentence)?;
    if !dry_run && applied.changes.iter().any(|change| change.action == AuditAction::UserAdd.as_str()) {
        print_note("note: the new users have no keys yet; create one with: handfast user key NAME");
    }
    Ok(Ended::Done)
}

/// Reads one byte beyond the limit, so that the parser notices it.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let input: Box<dyn Read> = if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut bytes = Vec::new();
    input.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map(|_| bytes)
}

fn failed(error: DefinitionsError, file: Option<&Path>) -> CommandError {
    match (error, file) {
        (DefinitionsError::Request(error), _) => error.into(),
        (error, Some(file)) if file != Path::new("-") => {
            CommandError::Definitions(format!("{}, {error}", file.display()))
        }
        (error, _) => CommandError::Definitions(error.to_string()),
    }
}
