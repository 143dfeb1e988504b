//! `handfast user`: users, groups, their keys, and their rights on the queue manager.

use std::io::Write;
use std::time::Duration;

use handfast_client::{Handfast, MadeKey, NewKey, Rights, UserView};
use handfast_json::{KeyRecord, UserChanged, UserRecord};
use handfast_tls::canonical_subject;

use super::escape::one_line;
use super::output::{print_done, print_list, print_note, print_one, print_pairs};
use super::{CommandError, Ended, Options, OutputFormat, parse_duration, rights};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A server asks for a key as soon as it has a user. On the server's own machine, its own user and root need none.

Examples:
  handfast user add shop
  handfast user add ann --administrator --expires 2160h
  handfast queue grant orders shop WriteMessage
  handfast user list")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Add a user, and print its key once
    Add {
        name: String,
        /// Let the user do everything
        #[arg(long)]
        administrator: bool,
        /// A group that the user belongs to; once for each group
        #[arg(long = "group", value_name = "GROUP")]
        groups: Vec<String>,
        #[command(flatten)]
        key: KeyArgs,
    },
    /// Add a group; it can have rights as a user can
    AddGroup { name: String },
    /// Remove a user or a group; its sessions end
    Remove {
        name: String,
        /// The user or group that gets its queues
        #[arg(long, value_name = "NAME")]
        heir: Option<String>,
    },
    /// List all users and groups
    List,
    /// Make one more key for a user, and print it once
    Key {
        name: String,
        #[command(flatten)]
        key: KeyArgs,
    },
    /// Take a key away; see: handfast user list
    DropKey { name: String, key: String },
    /// Put a user into a group; the group administrators may do everything
    Join { name: String, group: String },
    /// Take a user out of a group
    Leave { name: String, group: String },
    /// Give a user or group rights on the queue manager, such as CreateQueue or Resolve
    Grant {
        name: String,
        #[arg(required = true, value_name = "RIGHT", value_parser = rights::on_manager)]
        rights: Vec<Rights>,
    },
    /// Take rights on the queue manager away
    Revoke {
        name: String,
        #[arg(required = true, value_name = "RIGHT", value_parser = rights::on_manager)]
        rights: Vec<Rights>,
    },
    /// Show who has rights on the queue manager
    Rights,
    /// Let a user enter with a client certificate; see --client-ca of: handfast serve
    Certificate {
        name: String,
        /// The subject of the certificate, such as CN=till,O=Shop, or as openssl x509 -noout -subject prints it
        subject: String,
        /// Take the certificate away from its user
        #[arg(long)]
        remove: bool,
    },
}

#[derive(Debug, clap::Args)]
struct KeyArgs {
    /// The time after which the key opens nothing any more
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    expires: Option<Duration>,
    /// The program or machine that gets the key
    #[arg(long, value_name = "TEXT", default_value = "")]
    label: String,
}

impl From<KeyArgs> for NewKey {
    fn from(KeyArgs { expires, label }: KeyArgs) -> NewKey {
        NewKey { label, lives: expires }
    }
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self.action {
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
                let records: Vec<UserRecord> = handfast.users().await?.into_iter().map(UserRecord::from).collect();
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
            action => change(&handfast, output, action).await?,
        }
        Ok(Ended::Done)
    }
}

/// A change without an answer.
async fn change(handfast: &Handfast, output: OutputFormat, action: Action) -> Result<(), CommandError> {
    let (name, action, sentence) = match action {
        Action::AddGroup { name } => {
            handfast.add_group(&name).await?;
            let sentence = format!("group {name} is added");
            (name, "added", sentence)
        }
        Action::Remove { name, heir } => {
            handfast.remove_user(&name, heir.as_deref()).await?;
            let sentence = format!("{name} is removed");
            (name, "removed", sentence)
        }
        Action::DropKey { name, key } => {
            handfast.remove_key(&name, &key).await?;
            let sentence = format!("key {key} of {name} opens nothing any more");
            (name, "key dropped", sentence)
        }
        Action::Join { name, group } => {
            handfast.join_group(&name, &group).await?;
            let sentence = format!("{name} belongs to {group}");
            (name, "joined", sentence)
        }
        Action::Leave { name, group } => {
            handfast.leave_group(&name, &group).await?;
            let sentence = format!("{name} belongs to {group} no more");
            (name, "left", sentence)
        }
        Action::Certificate { name, subject, remove } => {
            // A subject that was stored in another form is removed in that form.
            let is_stored = |users: Vec<UserView>| users.iter().any(|user| user.certificates.contains(&subject));
            let is_verbatim = remove && handfast.users().await.is_ok_and(is_stored);
            let subject = if is_verbatim { subject } else { canonical_subject(&subject)? };
            handfast.bind_certificate(&subject, (!remove).then_some(name.as_str())).await?;
            let sentence = match remove {
                true => format!("the certificate {subject} belongs to nobody"),
                false => format!("the certificate {subject} stands for {name}"),
            };
            (name, "certificate changed", sentence)
        }
        Action::Add { .. }
        | Action::Key { .. }
        | Action::List
        | Action::Grant { .. }
        | Action::Revoke { .. }
        | Action::Rights => return Ok(()),
    };
    Ok(print_done(output, &UserChanged { user: &name, action }, &sentence)?)
}

/// Prints the key in the form that a shell takes, because a program of the user will need both variables.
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
