//! OpenID Connect issuers, their accounts, and the changes to both. The server verifies tokens, and this crate decides
//! which user a verified token stands for.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{Timestamp, UserId, UserName};

/// Begins the subject and the name of a client, and of nobody else (S45).
pub const CLIENT_PREFIX: &str = "client_id:";

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct IssuerSettings {
    /// The exact value of the claim `iss`.
    pub url: String,
    pub audience: String,
    pub console_client: Option<String>,
    pub groups_claim: Option<String>,
    /// Certificates in PEM, which replace the system's CAs.
    pub ca: Option<String>,
    /// A change without it keeps the value. Issuers from before feature level 30 have none, which means false.
    pub bare_client_ids: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Issuer {
    pub settings: IssuerSettings,
    /// Pairs of a value of the groups claim and a group.
    pub mappings: BTreeSet<(String, UserId)>,
    /// The accounts by the claim `sub`.
    pub accounts: BTreeMap<String, Account>,
}

impl Issuer {
    /// Whether a client whose ID is in `sub` has that subject, which a person can have too (S45).
    pub fn has_bare_client_ids(&self) -> bool {
        self.settings.bare_client_ids == Some(true)
    }

    /// Returns the groups to which a value of the groups claim is mapped.
    pub fn groups_of(&self, value: &str) -> impl Iterator<Item = UserId> {
        let all = (value.to_owned(), UserId(0))..=(value.to_owned(), UserId(u32::MAX));
        self.mappings.range(all).map(|(_, group)| *group)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Account {
    /// An administrator has bound the subject to this user, and manages the user's groups.
    Bound(UserId),
    /// A mapped group has created the user, who has no other credential. `values` are from a token of the time `issued`.
    Automatic { user: UserId, values: BTreeSet<String>, issued: Timestamp },
}

impl Account {
    pub fn user(&self) -> UserId {
        let (Account::Bound(user) | Account::Automatic { user, .. }) = self;
        *user
    }
}

/// What a verified token says about its account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub subject: String,
    /// A suggestion for a new user's name. The account's holder may have chosen it.
    pub name: String,
    /// The values of the groups claim that have a mapping.
    pub values: BTreeSet<String>,
    pub issued: Timestamp,
}

/// The mapped values in the groups claim of one token.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupsClaim {
    pub issuer: String,
    pub values: BTreeSet<String>,
}

/// A user whose permissions are checked. With a token's claim, a stored mapped group counts only if the claim gives it
/// too (S38). A bare [`UserId`] has all stored groups, so it must not stand for the user of a request.
#[derive(Debug, Clone, Copy)]
pub struct Grantee<'a> {
    pub user: UserId,
    pub claim: Option<&'a GroupsClaim>,
}

impl From<UserId> for Grantee<'_> {
    fn from(user: UserId) -> Self {
        Grantee { user, claim: None }
    }
}

/// A change of one issuer. It names users also in the log, because it may create them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IssuerChange {
    Set(IssuerSettings),
    Remove,
    Bind {
        subject: String,
        user: UserName,
        remove: bool,
    },
    Map {
        value: String,
        group: UserName,
        remove: bool,
    },
    /// Creates an automatic user, or updates its groups. Only the server itself makes this request.
    LogIn(Identity),
}
