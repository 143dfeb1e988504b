//! `handfast issuer`, and the commands of `handfast user` that connect an issuer's accounts with users and groups.

use std::fs::File;
use std::io::{self, Read};

use handfast_access::limits::CA_BYTES_MAX;
use handfast_admin::prelude::*;
use handfast_admin::{IssuerSettings, IssuerView};
use handfast_client::Handfast;
use handfast_json::{IssuerChanged, IssuerRecord, UserChanged};

use super::output::{print_done, print_list, print_one, print_pairs};
use super::{CommandError, Ended, Options, OutputFormat};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
The first issuer turns authentication on. An account is admitted if its subject is bound to a user, or if it has a \
mapped group.

Examples:
  handfast issuer add staff https://id.example.org --audience handfast
  handfast user oidc-group administrators staff queue-admins
  handfast issuer show staff")]
pub enum Action {
    /// Accept the tokens of an identity provider, or replace an issuer's settings
    Add {
        /// Name of the issuer
        name: String,
        /// URL of the provider, exactly as in the claim `iss`
        url: String,
        /// Value that the claim `aud` of an access token must include
        #[arg(long, value_name = "TEXT")]
        audience: String,
        /// ID of the client with which the console logs people in; a secret goes into the secret file issuer-NAME
        #[arg(long, value_name = "ID")]
        console_client: Option<String>,
        /// Claim with an account's groups, such as `realm_access.roles`; the default is `groups`
        #[arg(long, value_name = "CLAIM")]
        groups_claim: Option<String>,
        /// PEM file with the provider's private CA; the server stores its content
        #[arg(long, value_name = "FILE", value_parser = read_ca)]
        ca: Option<String>,
        /// Whether a client whose ID is in `sub` has that subject, which a person can have too, instead of
        /// `client_id:ID`; without this option, an issuer keeps its value, and a new one gets `false`
        #[arg(long, value_name = "BOOL")]
        bare_client_ids: Option<bool>,
    },
    /// Remove an issuer with its subjects and mappings, and close their sessions
    Remove {
        /// Name of the issuer
        name: String,
    },
    /// List the issuers, and whether their signing keys can be fetched
    List,
    /// Show an issuer's settings, mapped groups and accounts
    Show {
        /// Name of the issuer
        name: String,
    },
}

#[derive(Debug, clap::Subcommand)]
pub enum UserAction {
    /// Let an account of an identity provider authenticate as a user
    Oidc {
        /// Name of the user, who is created if necessary
        name: String,
        /// Name of the issuer
        issuer: String,
        /// The account's claim `sub`, or `client_id:ID` for a client whose tokens have none, or have its ID there
        subject: String,
        /// Remove the binding, and close its sessions
        #[arg(long)]
        remove: bool,
    },
    /// Admit the accounts of an identity provider's group, as members of a group
    OidcGroup {
        /// Name of the group, which is created if necessary
        group: String,
        /// Name of the issuer
        issuer: String,
        /// Value in the issuer's groups claim
        value: String,
        /// Remove the mapping, and the memberships that it has given
        #[arg(long)]
        remove: bool,
    },
}

fn read_ca(path: &str) -> io::Result<String> {
    let text = io::read_to_string(File::open(path)?.take(CA_BYTES_MAX as u64 + 1))?;
    if text.len() > CA_BYTES_MAX { Err(io::Error::other("the file is larger than 64 KiB")) } else { Ok(text) }
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        let done = |issuer: &str, action: &'static str| {
            print_done(output, &IssuerChanged { issuer, action }, &format!("issuer {issuer} {action}"))
        };
        match self {
            Action::Add { name, url, audience, console_client, groups_claim, ca, bare_client_ids } => {
                let mut settings = IssuerSettings::new(url, audience);
                (settings.console_client, settings.groups_claim, settings.ca) = (console_client, groups_claim, ca);
                settings.bare_client_ids = bare_client_ids;
                handfast.add_issuer(&name, settings).await?;
                done(&name, "added")?;
            }
            Action::Remove { name } => {
                handfast.remove_issuer(&name).await?;
                done(&name, "removed")?;
            }
            Action::List => {
                let records: Vec<IssuerRecord> = handfast.issuers().await?.into_iter().map(Into::into).collect();
                print_list(output, &records, &["name", "url", "audience", "keys", "problem"])?;
            }
            Action::Show { name } => {
                let view = handfast.issuers().await?.into_iter().find(|view| view.name == name);
                let view = view.ok_or(CommandError::NoIssuer { name })?;
                match output {
                    OutputFormat::Json => print_one(output, &IssuerRecord::from(view))?,
                    OutputFormat::Text => print_pairs(&describe(view))?,
                }
            }
        }
        Ok(Ended::Done)
    }
}

fn describe(IssuerView { settings, accounts, groups, keys, problem, .. }: IssuerView) -> Vec<(&'static str, String)> {
    let mut lines = vec![("url", settings.url), ("audience", settings.audience)];
    lines.extend(settings.console_client.map(|client| ("console client", client)));
    lines.extend(settings.groups_claim.map(|claim| ("groups claim", claim)));
    lines.extend(settings.ca.map(|_| ("ca", "private".to_owned())));
    lines.extend(settings.bare_client_ids.map(|are_bare| ("bare client ids", are_bare.to_string())));
    lines.push(("signing keys", keys.to_string()));
    lines.extend(problem.map(|problem| ("problem", problem)));
    lines.extend(groups.iter().map(|mapping| ("group", format!("{} for the value {}", mapping.group, mapping.value))));
    for account in accounts {
        let kind = if account.is_automatic { "automatic user" } else { "bound user" };
        let groups = account.groups.iter().map(|group| format!("in {group}"));
        let parts = std::iter::once(format!("{} for the subject {}", account.user, account.subject)).chain(groups);
        lines.push((kind, parts.collect::<Vec<_>>().join(", ")));
    }
    lines
}

impl UserAction {
    pub async fn run(self, handfast: &Handfast, output: OutputFormat) -> Result<(), CommandError> {
        let (user, action, sentence) = match &self {
            UserAction::Oidc { name, issuer, subject, remove: false } => {
                handfast.bind_subject(name, issuer, subject).await?;
                (name, "subject bound", format!("subject {subject} of {issuer} bound to user {name}"))
            }
            UserAction::Oidc { name, issuer, subject, remove: true } => {
                handfast.unbind_subject(name, issuer, subject).await?;
                (name, "subject unbound", format!("subject {subject} of {issuer} is no longer bound to user {name}"))
            }
            UserAction::OidcGroup { group, issuer, value, remove: false } => {
                handfast.map_group(group, issuer, value).await?;
                (group, "mapped", format!("value {value} of {issuer} mapped to group {group}"))
            }
            UserAction::OidcGroup { group, issuer, value, remove: true } => {
                handfast.unmap_group(group, issuer, value).await?;
                (group, "unmapped", format!("value {value} of {issuer} is no longer mapped to group {group}"))
            }
        };
        Ok(print_done(output, &UserChanged { user, action }, &sentence)?)
    }
}
