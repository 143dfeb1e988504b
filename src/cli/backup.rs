//! `handfast backup`: makes an online backup of a running server.

use std::path::PathBuf;

use handfast_json::BackupRecord;
use handfast_protocol::show_byte_count;

use super::output::print_done;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The directory is on the server's host. The backup contains everything that the server had acknowledged before the \
command started. A server restored from a backup does not touch a database until you run `handfast resource adopt \
NAME`.

In a cluster, the member that you address makes the backup, whether it is the leader or not. The backup is the data \
directory of a single server.

Examples:
  handfast backup /var/lib/handfast/backup-1
  handfast --server http://127.0.0.1:1802 backup /var/lib/handfast/coordinator-backup-1")]
pub struct Args {
    /// Destination directory; must be new or empty
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let shown = || self.directory.display().to_string();
        let absolute = std::path::absolute(&self.directory);
        let absolute = absolute.map_err(|cause| CommandError::Path { path: shown(), cause })?;
        let directory = absolute.to_str().ok_or_else(|| CommandError::PathIsNoText { path: shown() })?;
        let backup = options.connect_to_member().await?.back_up(directory).await?;
        // A systemd service has a private /tmp, which is removed when the service stops.
        if matches!(absolute.try_exists(), Ok(false)) {
            return Err(CommandError::BackupElsewhere { directory: shown() });
        }
        let record = BackupRecord::new(directory, &backup);
        let sentence = format!("{}, up to {}", show_byte_count(record.bytes), record.up_to);
        print_done(options.output, &record, &sentence)?;
        Ok(Ended::Done)
    }
}
