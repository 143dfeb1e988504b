//! `handfast user`: manages users, groups, keys and queue manager permissions.

use std::io::Write;
use std::time::Duration;

use handfast_admin::prelude::*;
use handfast_admin::{MadeKey, NewKey, UserView};
use handfast_client::Rights;
use handfast_json::{KeyRecord, UserChanged, UserRecord};
use handfast_tls::canonical_subject;

use super::escape::one_line;
use super::output::{print_done, print_list, print_note, print_one, print_pairs};
use super::subscriptions::warn_of_suspended;
use super::{CommandError, Ended, Options, OutputFormat, issuer, parse_duration, rights, signing_keys};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Once a server has a user, clients must authenticate. On the server's host, root and the OS user that runs the server \
need no key.

Examples:
  handfast user add shop
  handfast user add ann --administrator --expires 2160h
  handfast queue grant orders shop WriteMessage
  handfast user list")]
pub enum Action {
    /// Create a user and print its key; the key is shown only once
    Add {
        /// Name of the user
        name: String,
        /// Give the user all permissions
        #[arg(long)]
        administrator: bool,
        /// Add the user to this group; can be repeated
        #[arg(long = "group", value_name = "GROUP")]
        groups: Vec<String>,
        #[command(flatten)]
        key: KeyArgs,
    },
    /// Create a group, which can be granted permissions like a user
    AddGroup {
        /// Name of the group
        name: String,
    },
    /// Remove a user or group and close its sessions
    Remove {
        /// Name of the user or group
        name: String,
        /// User or group that takes over its queues, subscriptions and dead-letter settings
        #[arg(long, value_name = "NAME")]
        heir: Option<String>,
    },
    /// List all users and groups
    List,
    /// Create an additional key for a user; the key is shown only once
    Key {
        /// Name of the user
        name: String,
        #[command(flatten)]
        key: KeyArgs,
    },
    /// Revoke one of a user's keys
    DropKey {
        /// Name of the user
        name: String,
        /// ID of the key, as shown by `handfast user list`
        key: String,
    },
    #[command(flatten)]
    Signing(signing_keys::Action),
    #[command(flatten)]
    Accounts(issuer::UserAction),
    /// Add a user to a group; members of `administrators` have all permissions
    Join {
        /// Name of the user
        name: String,
        /// Name of the group
        group: String,
    },
    /// Remove a user from a group
    Leave {
        /// Name of the user
        name: String,
        /// Name of the group
        group: String,
    },
    /// Grant a user or group permissions on the queue manager, such as CreateQueue or Resolve
    Grant {
        /// Name of the user or group
        name: String,
        /// One or more permission names
        #[arg(required = true, value_name = "RIGHT", value_parser = rights::on_manager)]
        rights: Vec<Rights>,
    },
    /// Revoke a user's or group's permissions on the queue manager
    Revoke {
        /// Name of the user or group
        name: String,
        /// One or more permission names
        #[arg(required = true, value_name = "RIGHT", value_parser = rights::on_manager)]
        rights: Vec<Rights>,
    },
    /// List the permissions on the queue manager
    Rights,
    /// Let a user authenticate with a client certificate; see `handfast serve --client-ca`
    Certificate {
        /// Name of the user
        name: String,
        /// Certificate subject, such as CN=till,O=Shop, or the output of `openssl x509 -noout -subject`
        subject: String,
        /// Remove the mapping from this subject to its user
        #[arg(long)]
        remove: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct KeyArgs {
    /// Duration after which the key expires
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    expires: Option<Duration>,
    /// Description of the key, such as the application or host that uses it
    #[arg(long, value_name = "TEXT", default_value = "")]
    label: String,
}

impl From<KeyArgs> for NewKey {
    fn from(KeyArgs { expires, label }: KeyArgs) -> NewKey {
        NewKey { label, lives: expires }
    }
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        let done = |user: &str, action, sentence: String| print_done(output, &UserChanged { user, action }, &sentence);
        match self {
            Action::Add { name, administrator, groups, key } => {
                let administrators = administrator.then_some("administrators");
                let groups: Vec<&str> = groups.iter().map(String::as_str).chain(administrators).collect();
                let made = handfast.add_user(&name, &groups, key.into()).await?;
                show_key(output, &name, &made)?;
            }
            Action::Key { name, key } => {
                let made = handfast.add_key(&name, key.into()).await?;
                show_key(output, &name, &made)?;
            }
            Action::List => {
                let records = UserRecord::list(handfast.users().await?, &handfast.issuers().await?);
                match output {
                    OutputFormat::Json => print_list(output, &records, &[])?,
                    OutputFormat::Text => {
                        print_pairs(&records.iter().map(|user| (user.name(), user.summary())).collect::<Vec<_>>())?;
                    }
                }
            }
            Action::Grant { name, rights } => rights::change(&handfast, output, None, &name, &rights, &[]).await?,
            Action::Revoke { name, rights } => rights::change(&handfast, output, None, &name, &[], &rights).await?,
            Action::Rights => rights::show(&handfast, output, None).await?,
            Action::Accounts(action) => action.run(&handfast, output).await?,
            Action::Signing(action) => action.run(&handfast, output).await?,
            Action::AddGroup { name } => {
                handfast.add_group(&name).await?;
                done(&name, "added", format!("group {name} added"))?;
            }
            Action::Remove { name, heir } => {
                handfast.remove_user(&name, heir.as_deref()).await?;
                warn_of_suspended(&handfast).await;
                done(&name, "removed", format!("{name} removed"))?;
            }
            Action::DropKey { name, key } => {
                handfast.remove_key(&name, &key).await?;
                done(&name, "key dropped", format!("key {key} of {name} revoked"))?;
            }
            Action::Join { name, group } => {
                handfast.join_group(&name, &group).await?;
                done(&name, "joined", format!("{name} added to group {group}"))?;
            }
            Action::Leave { name, group } => {
                handfast.leave_group(&name, &group).await?;
                warn_of_suspended(&handfast).await;
                done(&name, "left", format!("{name} removed from group {group}"))?;
            }
            Action::Certificate { name, subject, remove } => {
                // A subject that was stored in another form is removed in that form.
                let is_stored = |users: Vec<UserView>| users.iter().any(|user| user.certificates.contains(&subject));
                let is_verbatim = remove && handfast.users().await.is_ok_and(is_stored);
                let subject = if is_verbatim { subject } else { canonical_subject(&subject)? };
                handfast.bind_certificate(&subject, (!remove).then_some(name.as_str())).await?;
                let sentence = match remove {
                    true => format!("certificate {subject} is no longer mapped to a user"),
                    false => format!("certificate {subject} mapped to user {name}"),
                };
                done(&name, "certificate changed", sentence)?;
            }
        }
        Ok(Ended::Done)
    }
}

/// Prints the server URL and the key as shell `export` lines, because a client needs both.
fn show_key(output: OutputFormat, name: &str, made: &MadeKey) -> Result<(), CommandError> {
    match output {
        OutputFormat::Json => print_one(output, &KeyRecord::new(name, made))?,
        OutputFormat::Text => {
            let mut out = std::io::stdout().lock();
            writeln!(
                out,
                "export HANDFAST_SERVER='{}'\nexport HANDFAST_KEY={}",
                one_line(&made.server),
                one_line(&made.key)
            )?;
            out.flush()?;
        }
    }
    made.notes.iter().for_each(|note| print_note(note));
    Ok(())
}
