//! `handfast remote`: other queue managers, to which this server delivers messages.

use handfast_client::{Fate, Handfast, RemoteChange, RemoteView};
use handfast_json::{RemoteChanged, RemoteRecord};
use handfast_protocol::{RemoteName, RemoteNameError};

use super::output::{print_done, print_list, print_one};
use super::{CommandError, Ended, Options};
use handfast_server::{check_remote_address, wall_clock};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A message for the queue shipments of the remote berlin is sent to shipments@berlin. It waits here until berlin has taken it.

Examples:
  handfast remote add berlin http://127.0.0.1:1811
  handfast send shipments@berlin 'ship it'
  handfast remote show berlin

If the remote has users, this server enters it with a key. The server looks for the key in HANDFAST_PASSWORD_<NAME>, if the \
remote is on this machine, and in ~/.pgpass, which must have mode 0600.")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Name another queue manager; it need not run yet
    Add {
        #[arg(value_parser = remote_name)]
        name: RemoteName,
        /// Its address, such as http://127.0.0.1:1811
        #[arg(value_parser = url)]
        url: String,
    },
    /// List all remotes
    List,
    /// Show a remote with its queues and its last events
    Show {
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Deliver nothing to a remote for now; messages for it are still taken
    Pause {
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Go on after a pause
    Resume {
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Connect to a remote now
    Retry {
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Go on after this server was copied or set back, or after the remote has lost messages
    Adopt {
        #[arg(value_parser = remote_name, required_unless_present = "all")]
        name: Option<RemoteName>,
        /// All remotes that are stopped
        #[arg(long, conflicts_with = "name")]
        all: bool,
    },
    /// End what is on its way to a remote that is gone for good
    Resolve {
        #[arg(value_parser = remote_name)]
        name: RemoteName,
        /// The fate of the messages
        fate: ResolveFate,
    },
    /// Remove a remote; refused while messages wait for it
    Remove {
        #[arg(value_parser = remote_name)]
        name: RemoteName,
        /// Move the messages that wait for it to the dead letters
        #[arg(long)]
        dead_letter: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum ResolveFate {
    Discard,
    DeadLetter,
}

fn remote_name(text: &str) -> Result<RemoteName, RemoteNameError> {
    RemoteName::new(text)
}

fn url(text: &str) -> Result<String, String> {
    check_remote_address(text).map(|()| text.to_owned())
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        let done = |name: &RemoteName, action: &'static str| {
            let changed = RemoteChanged { remote: name.as_str(), action };
            print_done(output, &changed, &format!("remote {name} is {action}"))
        };
        let change = async |name: &RemoteName, change, action| {
            handfast.change_remote(name.as_str(), change).await?;
            done(name, action).map_err(CommandError::from)
        };
        match self.action {
            Action::Add { name, url } => {
                handfast.add_remote(name.as_str(), &url).await?;
                done(&name, "added")?;
            }
            Action::List => {
                let views = handfast.remotes().await?;
                let records: Vec<_> = views.into_iter().map(|view| RemoteRecord::new(view, wall_clock())).collect();
                let columns = ["name", "state", "waiting", "on_the_way", "last_answer_seconds", "problem"];
                print_list(output, &records, &columns)?;
            }
            Action::Show { name } => {
                print_one(output, &RemoteRecord::new(view(&handfast, &name).await?, wall_clock()))?;
            }
            Action::Pause { name } => change(&name, RemoteChange::Pause, "paused").await?,
            Action::Resume { name } => change(&name, RemoteChange::Resume, "resumed").await?,
            Action::Retry { name } => change(&name, RemoteChange::Retry, "retried").await?,
            Action::Adopt { name: Some(name), .. } => change(&name, RemoteChange::Adopt, "adopted").await?,
            Action::Adopt { name: None, .. } => {
                for view in handfast.remotes().await?.into_iter().filter(|view| view.state == "stopped") {
                    let name = RemoteName::new(view.name)?;
                    change(&name, RemoteChange::Adopt, "adopted").await?;
                }
            }
            Action::Resolve { name, fate } => {
                let on_the_way = view(&handfast, &name).await?.on_the_way();
                eprintln!("{on_the_way} messages may have arrived at {name}");
                handfast.change_remote(name.as_str(), RemoteChange::TakeBack).await?;
                let fate = if fate == ResolveFate::Discard { Fate::Discard } else { Fate::DeadLetter };
                purge(&handfast, &name, fate).await?;
                done(&name, "resolved")?;
            }
            Action::Remove { name, dead_letter } => {
                if dead_letter {
                    handfast.change_remote(name.as_str(), RemoteChange::Pause).await?;
                    purge(&handfast, &name, Fate::DeadLetter).await?;
                }
                handfast.remove_remote(name.as_str()).await?;
                done(&name, "removed")?;
            }
        }
        Ok(Ended::Done)
    }
}

async fn view(handfast: &Handfast, name: &RemoteName) -> Result<RemoteView, CommandError> {
    let found = handfast.remotes().await?.into_iter().find(|view| view.name == name.as_str());
    found.ok_or_else(|| CommandError::NoRemote { name: name.clone() })
}

/// Ends the messages that wait for the remote, but for those that are on their way.
async fn purge(handfast: &Handfast, name: &RemoteName, fate: Fate) -> Result<(), CommandError> {
    for queue in view(handfast, name).await?.queues.iter().filter(|queue| queue.waiting > 0) {
        handfast.purge(&format!("{}@{name}", queue.name), fate).await?;
    }
    Ok(())
}
