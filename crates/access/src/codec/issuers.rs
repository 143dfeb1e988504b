//! The stored format of issuers, their accounts and their changes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use handfast_protocol::{Timestamp, UserId};
use serde::{Deserialize, Serialize};

use super::{Unreadable, read, user_name, write};
use crate::issuer::{Account, Identity, Issuer, IssuerChange, IssuerSettings};

#[derive(Serialize, Deserialize)]
pub(super) struct SettingsForm {
    url: String,
    audience: String,
    console_client: Option<String>,
    groups_claim: Option<String>,
    ca: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum ChangeForm {
    Set(SettingsForm),
    Remove,
    Bind { subject: String, user: String, remove: bool },
    Map { value: String, group: String, remove: bool },
    LogIn { subject: String, name: String, values: BTreeSet<String>, issued: u64 },
}

#[derive(Serialize, Deserialize)]
struct IssuerForm {
    settings: SettingsForm,
    mappings: Vec<(String, u32)>,
}

#[derive(Serialize, Deserialize)]
enum AccountForm {
    Bound(u32),
    Automatic { user: u32, values: BTreeSet<String>, issued: u64 },
}

impl From<IssuerSettings> for SettingsForm {
    fn from(IssuerSettings { url, audience, console_client, groups_claim, ca }: IssuerSettings) -> SettingsForm {
        SettingsForm { url, audience, console_client, groups_claim, ca }
    }
}

impl From<SettingsForm> for IssuerSettings {
    fn from(SettingsForm { url, audience, console_client, groups_claim, ca }: SettingsForm) -> IssuerSettings {
        IssuerSettings { url, audience, console_client, groups_claim, ca }
    }
}

impl From<IssuerChange> for ChangeForm {
    fn from(change: IssuerChange) -> ChangeForm {
        match change {
            IssuerChange::Set(settings) => ChangeForm::Set(settings.into()),
            IssuerChange::Remove => ChangeForm::Remove,
            IssuerChange::Bind { subject, user, remove } => {
                ChangeForm::Bind { subject, user: user.to_string(), remove }
            }
            IssuerChange::Map { value, group, remove } => ChangeForm::Map { value, group: group.to_string(), remove },
            IssuerChange::LogIn(Identity { subject, name, values, issued }) => {
                ChangeForm::LogIn { subject, name, values, issued: issued.0 }
            }
        }
    }
}

impl TryFrom<ChangeForm> for IssuerChange {
    type Error = Unreadable;

    fn try_from(form: ChangeForm) -> Result<IssuerChange, Unreadable> {
        Ok(match form {
            ChangeForm::Set(settings) => IssuerChange::Set(settings.into()),
            ChangeForm::Remove => IssuerChange::Remove,
            ChangeForm::Bind { subject, user, remove } => {
                IssuerChange::Bind { subject, user: user_name(&user)?, remove }
            }
            ChangeForm::Map { value, group, remove } => IssuerChange::Map { value, group: user_name(&group)?, remove },
            ChangeForm::LogIn { subject, name, values, issued } => {
                IssuerChange::LogIn(Identity { subject, name, values, issued: Timestamp(issued) })
            }
        })
    }
}

/// Leaves out the accounts, each of which has its own record.
pub(crate) fn encode_issuer(issuer: &Issuer) -> Bytes {
    let mappings = issuer.mappings.iter().map(|(value, group)| (value.clone(), group.0)).collect();
    write(&IssuerForm { settings: issuer.settings.clone().into(), mappings })
}

pub(crate) fn decode_issuer(bytes: &[u8]) -> Result<Issuer, Unreadable> {
    let IssuerForm { settings, mappings } = read(bytes)?;
    let mappings = mappings.into_iter().map(|(value, group)| (value, UserId(group))).collect();
    Ok(Issuer { settings: settings.into(), mappings, accounts: BTreeMap::new() })
}

pub(crate) fn encode_account(account: &Account) -> Bytes {
    write(&match account {
        Account::Bound(user) => AccountForm::Bound(user.0),
        Account::Automatic { user, values, issued } => {
            AccountForm::Automatic { user: user.0, values: values.clone(), issued: issued.0 }
        }
    })
}

pub(crate) fn decode_account(bytes: &[u8]) -> Result<Account, Unreadable> {
    Ok(match read(bytes)? {
        AccountForm::Bound(user) => Account::Bound(UserId(user)),
        AccountForm::Automatic { user, values, issued } => {
            Account::Automatic { user: UserId(user), values, issued: Timestamp(issued) }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_form() {
        let some = |text: &str| Some(text.to_owned());
        let (url, audience) = ("u".to_owned(), "a".to_owned());
        let settings = IssuerSettings { url, audience, console_client: some("c"), groups_claim: some("g"), ca: None };
        let issuer = Issuer { settings, mappings: [("v".to_owned(), UserId(2))].into(), ..Issuer::default() };
        assert_eq!(encode_issuer(&issuer), b"\x01\x01u\x01a\x01\x01c\x01\x01g\x00\x01\x01v\x02"[..]);
        let automatic = Account::Automatic { user: UserId(16), values: ["v".to_owned()].into(), issued: Timestamp(9) };
        assert_eq!(encode_account(&automatic), b"\x01\x01\x10\x01\x01v\x09"[..]);
        assert_eq!(encode_account(&Account::Bound(UserId(16))), b"\x01\x00\x10"[..]);
    }
}
