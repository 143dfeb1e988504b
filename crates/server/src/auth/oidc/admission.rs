//! Admits the holder of an access token, and renews the token of a session. Unlike a key, a token may have to wait: for
//! a new signing key, or for the log entry that stores its groups.

use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::join_all;
use handfast_access::{GroupsClaim, Issuer, IssuerChange, IssuerSettings, Refused, Request as Access, State};
use handfast_protocol::{Timestamp, UserId};
use handfast_state_machine::{Refusal, Request};
use tokio::sync::watch;

use super::TokenError;
use super::provider::Discovered;
use super::token::{Claims, Holder, Token};
use crate::auth::authenticator::{Authenticator, Principal};
use crate::runtime::core_thread::Core;

/// The account behind a principal. All copies of a session's principal share it, and so see a renewal.
#[derive(Debug, Clone)]
pub(crate) struct TokenCredential {
    /// The issuer's name can pass to another provider.
    url: String,
    subject: String,
    /// Such a credential ends when its issuer separates clients from people (S45).
    has_bare_client_id: bool,
    latest: watch::Sender<Presented>,
    /// False for a credential that only a revocation ends.
    expires: bool,
}

/// What a credential has from one token.
#[derive(Debug, Clone)]
struct Presented {
    claim: Arc<GroupsClaim>,
    ends: Timestamp,
}

/// Credentials of one account are equal, whenever they expire.
impl PartialEq for TokenCredential {
    fn eq(&self, other: &TokenCredential) -> bool {
        self.url == other.url && self.subject == other.subject
    }
}

impl Eq for TokenCredential {}

impl TokenCredential {
    pub(super) fn new(issuer: &str, settings: &IssuerSettings, holder: &Holder, ends: Timestamp) -> TokenCredential {
        let claim = Arc::new(GroupsClaim { issuer: issuer.to_owned(), values: holder.identity.values.clone() });
        let latest = watch::Sender::new(Presented { claim, ends });
        let (url, subject) = (settings.url.clone(), holder.identity.subject.clone());
        TokenCredential { url, subject, has_bare_client_id: holder.has_bare_client_id, latest, expires: true }
    }

    pub fn claim(&self) -> Arc<GroupsClaim> {
        Arc::clone(&self.latest.borrow().claim)
    }

    pub fn user(&self, users: &State) -> Option<UserId> {
        let claim = self.claim();
        let issuer = users.issuer(&claim.issuer).filter(|issuer| issuer.settings.url == self.url)?;
        if self.has_bare_client_id && !issuer.has_bare_client_ids() {
            return None;
        }
        users.user_of_token(&self.subject, &claim)
    }

    pub fn ends(&self) -> Option<Timestamp> {
        self.expires.then(|| self.latest.borrow().ends)
    }

    /// Waits until a renewal makes the credential expire before `ends`.
    pub async fn shortened(&self, ends: Timestamp) {
        self.latest.subscribe().wait_for(|latest| latest.ends < ends).await.ok();
    }

    pub fn without_expiry(&self) -> TokenCredential {
        TokenCredential { expires: false, ..self.clone() }
    }

    /// Takes the groups of another token of the account. They last no longer than a token that has them (S38).
    pub fn continue_with(&self, other: &TokenCredential) {
        let new = other.latest.borrow().clone();
        self.latest.send_modify(|latest| {
            if latest.claim != new.claim || latest.ends < new.ends {
                *latest = new;
            }
        });
    }
}

impl Authenticator {
    /// Verifies that a token is current, and that this issuer has signed it. The caller checks the claim `iss`.
    pub(super) async fn verify(&self, token: &Token<'_>, settings: &IssuerSettings) -> Result<Claims, TokenError> {
        let with =
            |found: Option<Arc<Discovered>>| token.verify(&found.ok_or(TokenError::UnknownKey)?.keys, self.now());
        match with(self.providers.cached(settings)) {
            // Some providers give a new key the ID of the old one.
            Err(TokenError::UnknownKey | TokenError::Signature) => with(self.providers.refreshed(settings).await),
            result => result,
        }
    }

    pub(in crate::auth) async fn verify_access(&self, text: &str) -> Result<(TokenCredential, Holder), TokenError> {
        let (token, users) = (Token::parse(text)?, self.state());
        let (name, issuer) = self.issuer_of(&users, token.issuer()?).await?;
        let mut claims = self.verify(&token, &issuer.settings).await.map_err(|error| match error {
            // No retry would help. Okta's org server never publishes the key of its access tokens.
            TokenError::UnknownKey if !token.is_for(&issuer.settings.audience) => TokenError::ForOtherServer,
            error => error,
        })?;
        claims.check_access(&issuer.settings)?;
        claims.separate_client(issuer)?;
        let holder = claims.holder(issuer);
        Ok((TokenCredential::new(name, &issuer.settings, &holder, claims.ends), holder))
    }

    /// Finds the issuer whose access tokens have this claim `iss`. A registered URL precedes every discovery document,
    /// so that no provider can take over another's tokens (S34).
    async fn issuer_of<'a>(&self, users: &'a State, url: &str) -> Result<(&'a str, &'a Issuer), TokenError> {
        let announced = || users.issuers().find(|(_, issuer)| self.providers.announces(&issuer.settings, url));
        if let Some(found) = users.issuers().find(|(_, issuer)| issuer.settings.url == url).or_else(announced) {
            return Ok(found);
        }
        let mut fetches = Vec::new();
        for (_, Issuer { settings, .. }) in users.issuers() {
            if self.providers.cached(settings).is_none() {
                fetches.push(self.providers.refreshed(settings));
            }
        }
        let knows_all = join_all(fetches).await.iter().all(Option::is_some);
        let unknown = if knows_all { TokenError::UnknownIssuer } else { TokenError::UndiscoveredIssuer };
        announced().ok_or_else(|| unknown(url.to_owned()))
    }

    /// Returns the account's user, after the log has stored what the token changes (S33).
    pub(in crate::auth) async fn user_of(
        &self,
        core: &Core,
        address: Option<IpAddr>,
        credential: &TokenCredential,
        Holder { identity, has_groups_claim, reason, .. }: Holder,
    ) -> Result<UserId, TokenError> {
        let (issuer, subject) = (credential.claim().issuer.clone(), credential.subject.clone());
        if has_groups_claim && self.state().needs_login(&issuer, &identity) {
            let request = Access::Issuer { name: issuer.clone(), change: Box::new(IssuerChange::LogIn(identity)) };
            match core.send_request_from((UserId::ADMINISTRATOR, address), None, Request::Access(request), None).await {
                // Another connection of the account may have been faster.
                Ok(Ok(_) | Err(Refusal::Access(Refused::NothingNew))) => {}
                Ok(Err(refusal)) => return Err(TokenError::NotStored(refusal.to_string())),
                Err(_) => return Err(TokenError::NotStored("the server is stopping".to_owned())),
            }
        }
        credential.user(&self.state()).ok_or(TokenError::NoUser { issuer, subject, reason })
    }

    /// Extends a session by another token of its account (S36).
    pub(crate) async fn renew(&self, core: &Core, principal: &Principal, token: &str) -> Result<(), TokenError> {
        let (new, holder) = self.verify_access(token).await?;
        let current = principal.token().filter(|current| **current == new).ok_or(TokenError::OtherAccount)?;
        self.user_of(core, principal.address, &new, holder).await?;
        current.continue_with(&new);
        Ok(())
    }
}
