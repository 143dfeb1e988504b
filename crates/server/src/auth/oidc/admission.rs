//! Admits the holder of an access token, and renews the token of a session. Unlike a key, a token may have to wait: for
//! a new signing key, or for the log entry that stores its groups.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use handfast_access::{Identity, IssuerChange, IssuerSettings, Refused, Request as Access, State};
use handfast_protocol::{Timestamp, UserId};
use handfast_state_machine::{Refusal, Request};

use super::TokenError;
use super::provider::Discovered;
use super::token::{Claims, Token};
use crate::auth::authenticator::{Authenticator, Principal};
use crate::runtime::core_thread::Core;

/// The account behind a principal. All copies of a session's principal share it, and so see a renewal.
#[derive(Debug)]
pub(crate) struct TokenCredential {
    issuer: String,
    /// The issuer's name can pass to another provider.
    url: String,
    subject: String,
    /// The expiry in milliseconds, or `None` for a credential that only a revocation ends.
    ends: Option<AtomicU64>,
}

/// Credentials of one account are equal, whenever they expire.
impl PartialEq for TokenCredential {
    fn eq(&self, other: &TokenCredential) -> bool {
        self.url == other.url && self.subject == other.subject
    }
}

impl Eq for TokenCredential {}

impl TokenCredential {
    pub(super) fn new(issuer: &str, settings: &IssuerSettings, subject: String, ends: Timestamp) -> TokenCredential {
        TokenCredential { issuer: issuer.to_owned(), url: settings.url.clone(), subject, ends: Some(ends.0.into()) }
    }

    pub fn user(&self, users: &State) -> Option<UserId> {
        users.issuer(&self.issuer).filter(|issuer| issuer.settings.url == self.url)?;
        users.user_of_account(&self.issuer, &self.subject)
    }

    pub fn ends(&self) -> Option<Timestamp> {
        self.ends.as_ref().map(|ends| Timestamp(ends.load(Ordering::Relaxed)))
    }

    pub fn without_expiry(&self) -> TokenCredential {
        TokenCredential {
            issuer: self.issuer.clone(),
            url: self.url.clone(),
            subject: self.subject.clone(),
            ends: None,
        }
    }
}

impl Authenticator {
    /// Verifies that a token is current, and that this issuer has signed it.
    pub(super) async fn verify(&self, token: &Token<'_>, settings: &IssuerSettings) -> Result<Claims, TokenError> {
        if token.issuer()? != settings.url {
            return Err(TokenError::Claim("iss"));
        }
        let with =
            |found: Option<Arc<Discovered>>| token.verify(&found.ok_or(TokenError::UnknownKey)?.keys, self.now());
        match with(self.providers.cached(settings)) {
            // Some providers give a new key the ID of the old one.
            Err(TokenError::UnknownKey | TokenError::Signature) => with(self.providers.refreshed(settings).await),
            result => result,
        }
    }

    pub(in crate::auth) async fn verify_access(&self, text: &str) -> Result<(TokenCredential, Identity), TokenError> {
        let (token, users) = (Token::parse(text)?, self.state());
        let url = token.issuer()?;
        let found = users.issuers().find(|(_, issuer)| issuer.settings.url == url);
        let (name, issuer) = found.ok_or_else(|| TokenError::UnknownIssuer(url.to_owned()))?;
        let claims = self.verify(&token, &issuer.settings).await?;
        claims.check_access(&issuer.settings)?;
        let identity = claims.identity(issuer);
        Ok((TokenCredential::new(name, &issuer.settings, claims.subject, claims.ends), identity))
    }

    /// Returns the account's user, after the log has stored what the token changes (S33).
    pub(in crate::auth) async fn user_of(
        &self,
        core: &Core,
        address: Option<IpAddr>,
        credential: &TokenCredential,
        identity: Identity,
    ) -> Result<UserId, TokenError> {
        let TokenCredential { issuer, subject, .. } = credential;
        if self.state().needs_login(issuer, &identity) {
            let request = Access::Issuer { name: issuer.clone(), change: Box::new(IssuerChange::LogIn(identity)) };
            match core.send_request_from((UserId::ADMINISTRATOR, address), Request::Access(request), None).await {
                // Another connection of the account may have been faster.
                Ok(Ok(_) | Err(Refusal::Access(Refused::NothingNew))) => {}
                Ok(Err(refusal)) => return Err(TokenError::NotStored(refusal.to_string())),
                Err(_) => return Err(TokenError::NotStored("the server is stopping".to_owned())),
            }
        }
        credential
            .user(&self.state())
            .ok_or_else(|| TokenError::NoUser { issuer: issuer.clone(), subject: subject.clone() })
    }

    /// Extends a session by another token of its account (S36).
    pub(crate) async fn renew(&self, core: &Core, principal: &Principal, token: &str) -> Result<(), TokenError> {
        let (new, identity) = self.verify_access(token).await?;
        let current = principal.token().filter(|current| **current == new).ok_or(TokenError::OtherAccount)?;
        self.user_of(core, principal.address, &new, identity).await?;
        if let Some((ends, later)) = current.ends.as_ref().zip(new.ends()) {
            ends.fetch_max(later.0, Ordering::Relaxed);
        }
        Ok(())
    }
}
