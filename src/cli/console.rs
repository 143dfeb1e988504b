//! `handfast console`: a way into the web console.

use handfast_json::ConsoleOpened;

use super::output::print_done;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Open the address in a browser within ten minutes. It works once, and the browser stays signed in for 12 hours with the rights of the \
user who ran this command. On 127.0.0.1 a server without users needs no sign-in: open http://127.0.0.1:1801 there.

Examples:
  handfast console
  xdg-open \"$(handfast console)\"")]
pub struct Args {}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let url = options.connect().await?.console().await?;
        print_done(options.output, &ConsoleOpened { url: &url }, &url)?;
        Ok(Ended::Done)
    }
}
