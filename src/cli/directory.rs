//! `handfast directory`: creates, joins and leaves a directory.

use std::io::Read;

use handfast_admin::prelude::*;
use handfast_client::Handfast;
use handfast_client::directory::{
    Admission, DirectoryChange, DirectoryName, Invitation, JoinToken, MachineName, SiteName,
};
use handfast_json::{DirectoryChanged, DirectoryRecord, InvitationRecord};
use handfast_wire::wall_clock;

use super::machine::machine_name;
use super::output::{print_done, print_note, print_one, print_report};
use super::remote::url;
use super::send::prompt_for_input;
use super::{CommandError, Ended, Options, OutputFormat};

/// More of standard input is not read. It is several times the longest token.
const TOKEN_INPUT_BYTES_MAX: u64 = 4 << 10;

const TOKEN_VARIABLE: &str = "HANDFAST_DIRECTORY_TOKEN";

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
The servers of a directory are its machines, and are known by their --name. They deliver to each other without \
`remote add`. The machine that created the directory is its founder.

Examples:
  handfast directory create acme --site plant
  handfast directory invite shop-b --site plant
  handfast directory join https://hub:1801 --token - < token
  handfast directory show")]
pub enum Action {
    /// Create a directory, with this server as its founder
    Create {
        /// Name of the directory
        name: DirectoryName,
        /// Name of the first site, in which this server is
        #[arg(long)]
        site: SiteName,
    },
    /// At the founder: print the command with which a server can join, once and within 24 hours
    Invite {
        /// The --name of the server
        #[arg(value_parser = machine_name)]
        name: MachineName,
        /// Home site of the new machine
        #[arg(long)]
        site: SiteName,
    },
    /// Make this server a machine of a directory
    Join {
        /// URL of the founder, or of any other machine
        #[arg(value_parser = url)]
        url: String,
        /// Read the token of `directory invite` from standard input, and not from HANDFAST_DIRECTORY_TOKEN
        #[arg(long, value_name = "-")]
        token: Option<String>,
        /// Join this site without a token; only if the founder has no users and both servers listen on loopback
        #[arg(long, conflicts_with = "token")]
        site: Option<SiteName>,
    },
    /// Show the directory's name and founder, and the age of its documents
    Show,
    /// Take this server out of its directory; fails while messages wait for other machines
    Leave,
    /// Let a server that was restored from a backup publish and deliver again; the original must be gone for good
    Adopt,
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self {
            Action::Create { name, site } => {
                let sentence = format!("directory {name} created, with the site {site}");
                change(&handfast, output, DirectoryChange::Create { name, site }, &sentence).await?;
            }
            Action::Invite { name, site } => {
                let invitation = handfast.invite_machine(name.as_str(), site.as_str()).await?;
                if output == OutputFormat::Text {
                    print_note(&format!("Run this on {name} before {}. It works once.", invitation.expires_at));
                }
                print_report(output, &InvitationRecord::new(name.as_str(), &invitation), &join_command(&invitation))?;
            }
            Action::Join { url, token, site } => {
                let admission = match site {
                    Some(site) => Admission::Site(site),
                    None => Admission::Token(read_token(token.as_deref())?),
                };
                let notes = handfast.join_directory(&url, admission).await?;
                let status = handfast.directory().await?;
                let sentence = format!("{} joined directory {}, in site {}", status.machine, status.name, status.site);
                print_changed(output, &DirectoryChanged::joined(&status, notes), &sentence)?;
            }
            Action::Show => {
                let (status, machines) = (handfast.directory().await?, handfast.machines().await?);
                print_one(output, &DirectoryRecord::new(status, &machines, wall_clock()))?;
            }
            Action::Leave => change(&handfast, output, DirectoryChange::Leave, "left the directory").await?,
            Action::Adopt => {
                change(&handfast, output, DirectoryChange::Adopt, "this server publishes and delivers again").await?;
            }
        }
        Ok(Ended::Done)
    }
}

/// Makes a change, and prints `sentence` and the server's notes.
pub async fn change(
    handfast: &Handfast,
    output: OutputFormat,
    change: DirectoryChange,
    sentence: &str,
) -> Result<(), CommandError> {
    let notes = handfast.change_directory(change.clone()).await?;
    print_changed(output, &DirectoryChanged::new(&change, notes), sentence)
}

fn print_changed(output: OutputFormat, changed: &DirectoryChanged, sentence: &str) -> Result<(), CommandError> {
    print_done(output, changed, sentence)?;
    if output == OutputFormat::Text {
        changed.notes.iter().for_each(|note| print_note(note));
    }
    Ok(())
}

fn join_command(invitation: &Invitation) -> String {
    let url = invitation.url.replace('\'', r"'\''");
    format!("export {TOKEN_VARIABLE}={}\nhandfast directory join '{url}'", invitation.token.reveal())
}

/// Other users of the host can read a command line, so a token is not taken from there.
fn read_token(flag: Option<&str>) -> Result<JoinToken, CommandError> {
    match (flag, std::env::var(TOKEN_VARIABLE)) {
        (Some("-"), _) => {}
        (None, Ok(token)) => return Ok(JoinToken::new(&token)?),
        _ => return Err(CommandError::NoToken),
    }
    prompt_for_input("the token");
    let mut text = String::new();
    std::io::stdin().take(TOKEN_INPUT_BYTES_MAX).read_to_string(&mut text).map_err(CommandError::Input)?;
    Ok(JoinToken::new(&text)?)
}
