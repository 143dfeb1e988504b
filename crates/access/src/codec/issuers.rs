//! The stored format of issuers, their accounts and their changes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use handfast_protocol::{Timestamp, UserId};
use serde::{Deserialize, Serialize};

use super::{Unreadable, VERSION, read, read_version, user_name, write, write_version};
use crate::issuer::{Account, Identity, Issuer, IssuerChange, IssuerSettings};

/// The version of an issuer's record in which `bare_client_ids` follows the [`IssuerForm`].
const WITH_CLIENT_IDS: u8 = 2;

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
    SetWithClientIds { settings: SettingsForm, bare_client_ids: bool },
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
    fn from(IssuerSettings { url, audience, console_client, groups_claim, ca, .. }: IssuerSettings) -> SettingsForm {
        SettingsForm { url, audience, console_client, groups_claim, ca }
    }
}

impl SettingsForm {
    fn into_settings(self, bare_client_ids: Option<bool>) -> IssuerSettings {
        let SettingsForm { url, audience, console_client, groups_claim, ca } = self;
        IssuerSettings { url, audience, console_client, groups_claim, ca, bare_client_ids }
    }
}

impl From<IssuerChange> for ChangeForm {
    fn from(change: IssuerChange) -> ChangeForm {
        match change {
            IssuerChange::Set(settings) => match settings.bare_client_ids {
                None => ChangeForm::Set(settings.into()),
                Some(bare_client_ids) => ChangeForm::SetWithClientIds { settings: settings.into(), bare_client_ids },
            },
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
            ChangeForm::Set(settings) => IssuerChange::Set(settings.into_settings(None)),
            ChangeForm::SetWithClientIds { settings, bare_client_ids } => {
                IssuerChange::Set(settings.into_settings(Some(bare_client_ids)))
            }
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
    let form = IssuerForm { settings: issuer.settings.clone().into(), mappings };
    match issuer.settings.bare_client_ids {
        None => write(&form),
        Some(bare_client_ids) => write_version(WITH_CLIENT_IDS, &(form, bare_client_ids)),
    }
}

pub(crate) fn decode_issuer(bytes: &[u8]) -> Result<Issuer, Unreadable> {
    let (IssuerForm { settings, mappings }, bare_client_ids) = match bytes.first() {
        Some(&VERSION) => (read(bytes)?, None),
        _ => read_version(WITH_CLIENT_IDS, bytes).map(|(form, bare_client_ids)| (form, Some(bare_client_ids)))?,
    };
    let mappings = mappings.into_iter().map(|(value, group)| (value, UserId(group))).collect();
    Ok(Issuer { settings: settings.into_settings(bare_client_ids), mappings, accounts: BTreeMap::new() })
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
        let form = SettingsForm { url, audience, console_client: some("c"), groups_claim: some("g"), ca: None };
        let settings = form.into_settings(None);
        let mut issuer = Issuer { settings, mappings: [("v".to_owned(), UserId(2))].into(), ..Issuer::default() };
        assert_eq!(encode_issuer(&issuer), b"\x01\x01u\x01a\x01\x01c\x01\x01g\x00\x01\x01v\x02"[..]);
        issuer.settings.bare_client_ids = Some(true);
        assert_eq!(encode_issuer(&issuer), b"\x02\x01u\x01a\x01\x01c\x01\x01g\x00\x01\x01v\x02\x01"[..]);
        assert_eq!(decode_issuer(&encode_issuer(&issuer)).as_ref(), Ok(&issuer));
        let set = write(&ChangeForm::from(IssuerChange::Set(issuer.settings)));
        assert_eq!(set, b"\x01\x05\x01u\x01a\x01\x01c\x01\x01g\x00\x01"[..]);
        let automatic = Account::Automatic { user: UserId(16), values: ["v".to_owned()].into(), issued: Timestamp(9) };
        assert_eq!(encode_account(&automatic), b"\x01\x01\x10\x01\x01v\x09"[..]);
        assert_eq!(encode_account(&Account::Bound(UserId(16))), b"\x01\x00\x10"[..]);
    }
}
