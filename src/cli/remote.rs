//! `handfast remote`: manages the queue managers that this server forwards messages to.

use handfast_admin::prelude::*;
use handfast_admin::{RemoteChange, RemoteOptions, RemoteView};
use handfast_client::{Fate, Handfast};
use handfast_json::{RemoteChanged, RemoteRecord};
use handfast_protocol::{QueueName, RemoteName, RemoteNameError, UserName};

use super::output::{print_done, print_list, print_one};
use super::queue::queue_name;
use super::resource::print_findings;
use super::{CommandError, Ended, Options};
use handfast_outbound::check_remote_address;
use handfast_wire::wall_clock;

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
To send to the queue `shipments` on the remote `berlin`, use the name shipments@berlin. This server stores the \
message until the remote has accepted it.

If the remote has users, this server authenticates with a key. It reads the key from HANDFAST_PASSWORD_<NAME> (only \
for a remote on the same host) or from ~/.pgpass, which must have mode 0600. For a list of addresses, the file \
needs the same key for each of them.

Examples:
  handfast remote add berlin http://127.0.0.1:1811
  handfast remote test berlin --queue shipments
  handfast send shipments@berlin 'ship it'
  handfast remote show berlin")]
pub enum Action {
    /// Add a remote queue manager; it does not have to be running
    Add {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
        /// URL of the remote, such as http://127.0.0.1:1811; for a cluster, a list such as
        /// https://alpha:1801,beta:1801. Without a URL, the remote fetches its messages over its own connection to this
        /// server
        #[arg(value_parser = url)]
        url: Option<String>,
        /// Give the messages that this server fetches from the remote the permissions of this local user [default:
        /// they can enter only the queues that senders named for responses and acknowledgments]
        #[arg(long = "as", value_name = "USER", value_parser = |text: &str| UserName::new(text))]
        user: Option<UserName>,
    },
    /// List all remotes
    List,
    /// Show a remote's state, queues and recent events
    Show {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Check whether this server can deliver to a remote, without changing anything; exits with 1 if a check fails
    Test {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
        /// Also check that this queue would accept a message; give its name on the remote, without @NAME
        #[arg(long, value_parser = queue_name)]
        queue: Option<QueueName>,
    },
    /// Pause forwarding to a remote; messages for it are still accepted
    Pause {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Resume forwarding to a paused remote
    Resume {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Reconnect to a remote immediately
    Retry {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
    },
    /// Restart forwarding after this server was copied or restored, or after the remote lost messages
    Adopt {
        /// Name of the remote
        #[arg(value_parser = remote_name, required_unless_present = "all")]
        name: Option<RemoteName>,
        /// Adopt all stopped remotes
        #[arg(long, conflicts_with = "name")]
        all: bool,
    },
    /// Discard or dead-letter the messages for a permanently lost remote, including those in flight
    Resolve {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
        /// What to do with the messages
        fate: ResolveFate,
    },
    /// Remove a remote; fails if messages are waiting for it
    Remove {
        /// Name of the remote
        #[arg(value_parser = remote_name)]
        name: RemoteName,
        /// Dead-letter the waiting messages first
        #[arg(long)]
        dead_letter: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum ResolveFate {
    Discard,
    DeadLetter,
}

pub fn remote_name(text: &str) -> Result<RemoteName, RemoteNameError> {
    RemoteName::new(text)
}

pub fn url(text: &str) -> Result<String, String> {
    check_remote_address(text).map(|()| text.to_owned())
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        let done = |name: &RemoteName, action: &'static str| {
            let changed = RemoteChanged { remote: name.as_str(), action };
            print_done(output, &changed, &format!("remote {name} {action}"))
        };
        let change = async |name: &RemoteName, change, action| {
            handfast.change_remote(name.as_str(), change).await?;
            done(name, action).map_err(CommandError::from)
        };
        match self {
            Action::Add { name, url, user } => {
                let settings = RemoteOptions::new().url(url.unwrap_or_default());
                let settings = settings.user(user.as_ref().map_or("", UserName::as_str));
                handfast.add_remote(name.as_str(), settings).await?;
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
            Action::Test { name, queue } => {
                let findings = handfast.test_remote(name.as_str(), queue.as_ref().map(QueueName::as_str)).await?;
                return print_findings(options, findings);
            }
            Action::Pause { name } => change(&name, RemoteChange::Pause, "paused").await?,
            Action::Resume { name } => change(&name, RemoteChange::Resume, "resumed").await?,
            Action::Retry { name } => change(&name, RemoteChange::Retry, "retried").await?,
            Action::Adopt { name: Some(name), .. } => change(&name, RemoteChange::Adopt, "adopted").await?,
            Action::Adopt { name: None, .. } => {
                let mut stopped = handfast.remotes().await?;
                stopped.retain(|view| view.state == "stopped");
                if stopped.is_empty() {
                    eprintln!(
                        "no remote is stopped; one that has not been called yet may still stop. For the machines of a \
                         directory, run: handfast directory adopt"
                    );
                }
                for view in stopped {
                    let name = RemoteName::new(view.name)?;
                    change(&name, RemoteChange::Adopt, "adopted").await?;
                }
            }
            Action::Resolve { name, fate } => {
                let on_the_way = view(&handfast, &name).await?.on_the_way();
                eprintln!("{on_the_way} in-flight messages may already have arrived at {name}");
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

/// Discards or dead-letters the messages that wait for the remote, except those in flight.
async fn purge(handfast: &Handfast, name: &RemoteName, fate: Fate) -> Result<(), CommandError> {
    for queue in view(handfast, name).await?.queues.iter().filter(|queue| queue.waiting > 0) {
        handfast.purge_queue(&format!("{}@{name}", queue.name), fate, None).await?;
    }
    Ok(())
}
