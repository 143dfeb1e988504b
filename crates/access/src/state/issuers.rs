//! Decides which user an issuer's account is (S32), and which groups its tokens give that user (S33).

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::limits::USER_NAME_BYTES_MAX;
use handfast_protocol::{UserId, UserName};
use handfast_store::Overlay;

use super::State;
use super::apply::{check_text, too_many};
use crate::command::{Done, Refused};
use crate::issuer::{Account, GroupsClaim, Identity, Issuer, IssuerChange, IssuerSettings};
use crate::limits::{CA_BYTES_MAX, ISSUER_NAME_BYTES_MAX, ISSUERS_MAX, KEYS_MAX, MAPPINGS_MAX};
use crate::record::Kind;

/// The room in a user's name for a hyphen and the number that makes it unique.
const SUFFIX_BYTES: usize = 11;

impl State {
    /// Returns the issuers, ordered by name.
    pub fn issuers(&self) -> impl Iterator<Item = (&str, &Issuer)> {
        self.issuers.iter().map(|(name, issuer)| (name.as_str(), issuer))
    }

    pub fn issuer(&self, name: &str) -> Option<&Issuer> {
        self.issuers.get(name)
    }

    /// Returns the user as whom an account is admitted.
    pub fn user_of_account(&self, issuer: &str, subject: &str) -> Option<UserId> {
        match *self.issuer(issuer)?.accounts.get(subject)? {
            Account::Bound(user) => Some(user),
            Account::Automatic { user, .. } => {
                (!self.mapped_groups(user).is_empty() || is(Mutant::AdmitsWithoutGroup)).then_some(user)
            }
        }
    }

    /// Like [`Self::user_of_account`], but an automatic user's token needs a mapped group of its own (S38).
    pub fn user_of_token(&self, subject: &str, claim: &GroupsClaim) -> Option<UserId> {
        let user = self.user_of_account(&claim.issuer, subject)?;
        (!self.automatic.contains_key(&user) || self.claimed_groups(claim).next().is_some()).then_some(user)
    }

    pub(super) fn claimed_groups(&self, claim: &GroupsClaim) -> impl Iterator<Item = UserId> {
        let issuer = self.issuer(&claim.issuer).into_iter();
        issuer.flat_map(|issuer| claim.values.iter().flat_map(|value| issuer.groups_of(value)))
    }

    /// Returns the groups that a user has from its tokens, and not from an administrator.
    pub fn mapped_groups(&self, user: UserId) -> &[UserId] {
        self.automatic.get(&user).map_or(&[], Vec::as_slice)
    }

    /// Whether [`IssuerChange::LogIn`] would change anything. A token of the same time counts, because it may have a
    /// value that was mapped meanwhile.
    pub fn needs_login(&self, issuer: &str, identity: &Identity) -> bool {
        self.issuer(issuer).is_some_and(|issuer| match issuer.accounts.get(&identity.subject) {
            Some(Account::Bound(_)) => false,
            Some(Account::Automatic { values, issued, .. }) => {
                *values != identity.values && (identity.issued >= *issued || is(Mutant::BelievesOlderTokens))
            }
            None => identity.values.iter().any(|value| issuer.groups_of(value).next().is_some()),
        })
    }

    /// Returns the name of the account's user, or else `ISSUER:NAME` in a form that no user has ever had. It has no
    /// `@`, which would make it look like a user of another machine.
    pub fn name_for(&self, issuer: &str, identity: &Identity) -> UserName {
        if let Some(account) = self.issuer(issuer).and_then(|issuer| issuer.accounts.get(&identity.subject)) {
            return self.name_of(account.user());
        }
        let stem = format!("{issuer}:{}", identity.name).replace(|it: char| it == '@' || it.is_control(), "_");
        let stem = &stem[..stem.floor_char_boundary(USER_NAME_BYTES_MAX - SUFFIX_BYTES)];
        let taken: BTreeSet<&str> =
            self.members.values().filter_map(|it| it.name.as_str().strip_prefix(stem)).collect();
        let mut suffixes = std::iter::once(String::new()).chain((2..=u32::MAX).map(|number| format!("-{number}")));
        let suffix = suffixes.find(|suffix| !taken.contains(suffix.as_str()) || is(Mutant::IdentifiesByName));
        let suffix = suffix.expect("there are fewer users than numbers");
        UserName::new(&format!("{stem}{suffix}")).expect("it is short, and has no control character")
    }

    pub(super) fn change_issuer(
        &mut self,
        overlay: &mut Overlay<'_>,
        name: &str,
        change: IssuerChange,
    ) -> Result<Done, Refused> {
        match change {
            IssuerChange::Set(mut settings) => {
                self.check_issuer(name, &settings)?;
                let before = self.issuer(name).and_then(|issuer| issuer.settings.bare_client_ids);
                settings.bare_client_ids = settings.bare_client_ids.or(before);
                self.grant_defaults(overlay);
                self.edit_issuer(overlay, name, |issuer| issuer.settings = settings);
            }
            _ if self.issuer(name).is_none() => return Err(Refused::UnknownIssuer { name: name.to_owned() }),
            IssuerChange::Remove => self.remove_issuer(overlay, name),
            IssuerChange::Bind { subject, user, remove: false } => self.bind(overlay, name, subject, user)?,
            IssuerChange::Bind { subject, user, remove: true } => {
                let bound = self.id_of(&user).map(Account::Bound);
                if bound.is_none() || self.issuers[name].accounts.get(&subject) != bound.as_ref() {
                    return Err(Refused::UnknownMapping { name: user });
                }
                self.set_account(overlay, name, subject, None);
            }
            IssuerChange::Map { value, group, remove: false } => self.map(overlay, name, value, group)?,
            IssuerChange::Map { value, group, remove: true } => {
                let mapping = self.id_of(&group).map(|id| (value, id));
                let mapping = mapping.filter(|mapping| self.issuers[name].mappings.contains(mapping));
                let mapping = mapping.ok_or(Refused::UnknownMapping { name: group })?;
                self.edit_issuer(overlay, name, |issuer| issuer.mappings.retain(|other| *other != mapping));
            }
            IssuerChange::LogIn(identity) => self.log_in(overlay, name, identity)?,
        }
        self.index_automatic_users();
        Ok(Done::Changed)
    }

    fn check_issuer(&self, name: &str, settings: &IssuerSettings) -> Result<(), Refused> {
        let IssuerSettings { url, audience, console_client, groups_claim, ca, .. } = settings;
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        let fits = (1..=ISSUER_NAME_BYTES_MAX).contains(&name.len());
        require(is_plain && fits, "the name of an issuer has 1 to 32 letters, digits, hyphens and underscores")?;
        require(name != "form", "the name form is reserved for the users of web forms; choose another")?;
        [url, audience].into_iter().chain(console_client).chain(groups_claim).try_for_each(|text| check_value(text))?;
        require(ca.as_ref().is_none_or(|ca| ca.len() <= CA_BYTES_MAX), "the CA file is larger than 64 KiB")?;
        require(
            console_client.as_ref() != Some(audience),
            "the audience must differ from the console's client, or an ID token would pass for an access token",
        )?;
        if let Some(known) = self.issuer(name) {
            let reason = "this issuer has another URL, to which its subjects belong; remove it, or choose another name";
            return require(known.settings.url == *url, reason);
        }
        let is_new = self.issuers.values().all(|other| other.settings.url != *url);
        require(is_new, "another issuer has this URL; see: handfast issuer list")?;
        too_many("issuers", self.issuers.len(), ISSUERS_MAX)
    }

    fn bind(
        &mut self,
        overlay: &mut Overlay<'_>,
        issuer: &str,
        subject: String,
        name: UserName,
    ) -> Result<(), Refused> {
        check_value(&subject)?;
        let accounts = &self.issuers[issuer].accounts;
        too_many("accounts of this issuer", accounts.len(), KEYS_MAX)?;
        if let Some(user) = self.id_of(&name).filter(|user| accounts.get(&subject).map(Account::user) != Some(*user)) {
            self.check_takes_credentials(user)?;
        }
        let user = self.find_or_add(overlay, name, Kind::User)?;
        self.set_account(overlay, issuer, subject, Some(Account::Bound(user)));
        Ok(())
    }

    fn map(&mut self, overlay: &mut Overlay<'_>, issuer: &str, value: String, name: UserName) -> Result<(), Refused> {
        check_value(&value)?;
        too_many("group mappings of this issuer", self.issuers[issuer].mappings.len(), MAPPINGS_MAX)?;
        if self.id_of(&name).is_some_and(|id| !self.is_group(id)) {
            return Err(Refused::NotAGroup { name });
        }
        let group = self.find_or_add(overlay, name, Kind::Group)?;
        self.edit_issuer(overlay, issuer, |issuer| issuer.mappings.extend([(value, group)]));
        Ok(())
    }

    fn log_in(&mut self, overlay: &mut Overlay<'_>, issuer: &str, identity: Identity) -> Result<(), Refused> {
        if !self.needs_login(issuer, &identity) {
            return Err(Refused::NothingNew);
        }
        check_value(&identity.subject)?;
        let user = self.find_or_add(overlay, self.name_for(issuer, &identity), Kind::User)?;
        let Identity { subject, values, issued, .. } = identity;
        self.set_account(overlay, issuer, subject, Some(Account::Automatic { user, values, issued }));
        Ok(())
    }

    fn find_or_add(&mut self, overlay: &mut Overlay<'_>, name: UserName, kind: Kind) -> Result<UserId, Refused> {
        let next = self.next_id;
        self.id_of(&name).map_or_else(|| self.add(overlay, name, kind, Vec::new(), None).map(|_| next), Ok)
    }

    /// Refuses a key, a certificate or a second subject for an automatic user, because it would outlive the account.
    pub(super) fn check_takes_credentials(&self, user: UserId) -> Result<(), Refused> {
        if self.automatic.contains_key(&user) && !is(Mutant::GivesKeysToAccounts) {
            return Err(Refused::AutomaticUser { name: self.name_of(user) });
        }
        self.check_user(user)
    }

    /// Removes the accounts of a removed user, or the mappings of a removed group.
    pub(super) fn remove_from_issuers(&mut self, overlay: &mut Overlay<'_>, member: UserId) {
        for name in Vec::from_iter(self.issuers.keys().cloned()) {
            let accounts = self.issuers[&name].accounts.iter().filter(|(_, account)| account.user() == member);
            for subject in Vec::from_iter(accounts.map(|(subject, _)| subject.clone())) {
                self.set_account(overlay, &name, subject, None);
            }
            self.edit_issuer(overlay, &name, |issuer| issuer.mappings.retain(|(_, group)| *group != member));
        }
        self.index_automatic_users();
    }

    pub(super) fn index_automatic_users(&mut self) {
        self.automatic.clear();
        for issuer in self.issuers.values() {
            for account in issuer.accounts.values() {
                if let Account::Automatic { user, values, .. } = account {
                    let groups: BTreeSet<UserId> = values.iter().flat_map(|value| issuer.groups_of(value)).collect();
                    self.automatic.insert(*user, Vec::from_iter(groups));
                }
            }
        }
    }
}

fn require(holds: bool, reason: &'static str) -> Result<(), Refused> {
    if holds { Ok(()) } else { Err(Refused::InvalidIssuer { reason }) }
}

fn check_value(text: &str) -> Result<(), Refused> {
    check_text(text)?;
    let is_plain = !text.is_empty() && !text.contains(char::is_control);
    require(is_plain, "a setting, subject or group value of an issuer is empty or has a control character")
}
