//! The options of every command: the server that it talks to, and the format of its output.

use std::panic::resume_unwind;
use std::time::{Duration, Instant};

use handfast_client::Handfast;
use tokio::runtime::{Builder, Runtime};
use tracing::Level;

use super::log::{self, LogFormat};
use super::{CommandError, Ended, OutputFormat};

/// Pause between two tries while a server is away.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The server to talk to
    #[arg(long, global = true, value_name = "URL", env = "HANDFAST_SERVER")]
    #[arg(default_value = "http://127.0.0.1:1801", help_heading = "Global options")]
    server: String,
    /// Print for people or for programs
    #[arg(long, global = true, value_name = "FORMAT", value_enum, default_value_t = OutputFormat::Text)]
    #[arg(help_heading = "Global options")]
    pub output: OutputFormat,
}

impl Options {
    /// Connects to the server. Fails if the server is not there.
    pub async fn connect(&self) -> Result<Handfast, CommandError> {
        Ok(Handfast::connect(&self.server).await?)
    }

    /// Repeats `work` while the server is away, for at most `patience`. Logs this once.
    pub async fn patiently<T, F>(&self, patience: Duration, mut work: impl FnMut() -> F) -> Result<T, CommandError>
    where
        F: Future<Output = Result<T, CommandError>>,
    {
        let until = Instant::now() + patience;
        let mut is_told = false;
        loop {
            match work().await {
                Err(error) if error.is_away() && Instant::now() < until => {
                    if !std::mem::replace(&mut is_told, true) {
                        tracing::warn!("{error}; trying again for {patience:?}");
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    pub fn server(&self) -> &str {
        &self.server
    }

    /// Runs a command that talks to a server. Warnings and errors are logged.
    pub fn block_on(&self, command: impl Future<Output = Result<Ended, CommandError>>) -> Result<Ended, CommandError> {
        log::start(Level::WARN, LogFormat::Text);
        let runtime = Runtime::new().map_err(CommandError::Process)?;
        runtime.block_on(command)
    }

    /// The same in one thread. This suits a command that exchanges much with a server on the same machine. More threads
    /// would only pass the work from one processor to the other.
    pub fn block_on_one_thread(
        &self,
        command: impl Future<Output = Result<Ended, CommandError>> + Send + 'static,
    ) -> Result<Ended, CommandError> {
        log::start(Level::WARN, LogFormat::Text);
        let runtime = Builder::new_current_thread().enable_all().build().map_err(CommandError::Process)?;
        // The command runs as a task. If `block_on` ran it directly, it would wait until all tasks rest and the sockets
        // were looked at.
        let running = runtime.spawn(command);
        runtime.block_on(running).unwrap_or_else(|ended| resume_unwind(ended.into_panic()))
    }
}
