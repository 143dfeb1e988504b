//! JSON records for users, groups, API keys and permissions, and the results of changing them.

use std::collections::BTreeMap;

use handfast_admin::{IssuerView, MadeKey, RightsView, UserKeyView, UserView};
use handfast_client::RightsOn;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
pub struct UserRecord {
    name: String,
    /// `user` or `group`.
    kind: &'static str,
    groups: Vec<String>,
    keys: Vec<UserKeyRecord>,
    certificates: Vec<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct UserKeyRecord {
    id: String,
    label: String,
    ends_at: Option<String>,
}

impl From<UserView> for UserRecord {
    fn from(view: UserView) -> UserRecord {
        let key = |UserKeyView { id, label, ends, .. }: UserKeyView| UserKeyRecord {
            id,
            label,
            ends_at: ends.map(|ends| ends.to_string()),
        };
        UserRecord {
            name: view.name,
            kind: if view.is_group { "group" } else { "user" },
            groups: view.groups,
            keys: view.keys.into_iter().map(key).collect(),
            certificates: view.certificates,
        }
    }
}

impl UserRecord {
    /// Adds the groups that users have from an identity provider. A [`UserView`] has only the permanent memberships,
    /// which definitions export.
    pub fn list(views: impl IntoIterator<Item = UserView>, issuers: &[IssuerView]) -> Vec<UserRecord> {
        let accounts = issuers.iter().flat_map(|issuer| &issuer.accounts);
        let mapped: BTreeMap<&str, &[String]> =
            accounts.map(|account| (account.user.as_str(), account.groups.as_slice())).collect();
        let record = |mut view: UserView| {
            for group in mapped.get(view.name.as_str()).copied().unwrap_or_default() {
                if !view.groups.contains(group) {
                    view.groups.push(group.clone());
                }
            }
            UserRecord::from(view)
        };
        views.into_iter().map(record).collect()
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a one-line, human-readable summary of the kind, groups, key prefixes and certificates.
    pub fn summary(&self) -> String {
        let key = |key: &UserKeyRecord| {
            let label = if key.label.is_empty() { String::new() } else { format!(" ({})", key.label) };
            let end = key.ends_at.as_ref().map(|ends| format!(" until {ends}")).unwrap_or_default();
            format!("key {}{label}{end}", key.id)
        };
        let groups = self.groups.iter().map(|group| format!("in {group}"));
        let certificates = self.certificates.iter().map(|name| format!("certificate {name}"));
        let parts = std::iter::once(self.kind.to_owned()).chain(groups).chain(self.keys.iter().map(key));
        parts.chain(certificates).collect::<Vec<_>>().join(", ")
    }
}

/// A newly created API key. The key is never shown again.
#[derive(derive_more::Debug, Serialize, ToSchema)]
pub struct KeyRecord<'a> {
    user: &'a str,
    #[debug(skip)]
    key: &'a str,
    server: &'a str,
}

impl<'a> KeyRecord<'a> {
    pub fn new(user: &'a str, made: &'a MadeKey) -> KeyRecord<'a> {
        KeyRecord { user, key: &made.key, server: &made.server }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct UserChanged<'a> {
    pub user: &'a str,
    pub action: &'static str,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RightsRecord {
    name: String,
    rights: Vec<&'static str>,
    owner: bool,
}

impl RightsRecord {
    pub fn new(on: RightsOn, view: RightsView) -> RightsRecord {
        RightsRecord { name: view.name, rights: view.rights.to_names(on), owner: view.is_owner }
    }

    /// Returns the name and the permissions as human-readable table columns.
    pub fn columns(&self) -> (&str, String) {
        (&self.name, self.rights.join(" ") + if self.owner { " (owner)" } else { "" })
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RightsChanged<'a> {
    /// The queue, or `null` if the permissions apply to the queue manager.
    pub queue: Option<&'a str>,
    pub name: &'a str,
    pub given: Vec<&'static str>,
    pub taken: Vec<&'static str>,
}
