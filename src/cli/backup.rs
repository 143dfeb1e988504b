//! `handfast backup`: a copy of a server's data, while it works.

use std::path::PathBuf;

use handfast_json::BackupRecord;
use handfast_protocol::show_byte_count;

use super::output::print_done;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The directory lies on the server's machine. It gets everything that the server had answered before the command began. A server that \
starts from a backup leaves each database alone until you run: handfast resource adopt NAME

Examples:
  handfast backup /var/lib/handfast/backup-1
  handfast --server http://127.0.0.1:1802 backup /var/lib/handfast/coordinator-backup-1")]
pub struct Args {
    /// A new directory, or an empty one
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let shown = || self.directory.display().to_string();
        let absolute = std::path::absolute(&self.directory);
        let absolute = absolute.map_err(|cause| CommandError::Path { path: shown(), cause })?;
        let directory = absolute.to_str().ok_or_else(|| CommandError::PathIsNoText { path: shown() })?;
        let backup = options.connect().await?.back_up(directory).await?;
        // A service has a /tmp of its own, which goes when it stops.
        if matches!(absolute.try_exists(), Ok(false)) {
            return Err(CommandError::BackupElsewhere { directory: shown() });
        }
        let record = BackupRecord::new(directory, &backup);
        let sentence = format!("{}, up to {}", show_byte_count(record.bytes), record.up_to);
        print_done(options.output, &record, &sentence)?;
        Ok(Ended::Done)
    }
}
