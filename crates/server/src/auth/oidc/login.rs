//! The console's authorization code flow with PKCE (S37). The browser keeps a login's state in a cookie, so a login
//! takes no memory here, and can end at another member than it began.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use handfast_access::{Account, Issuer, IssuerSettings, State};
use handfast_tls::sha256;
use serde_json::Value;
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

use super::http::fetch;
use super::limits::CONSOLE_SESSION_LIFETIME;
use super::provider::{Discovered, Metadata};
use super::secrets::{client_secret, client_secret_file};
use super::token::{Claims, Holder, Token, groups_claim};
use super::{TokenCredential, TokenError};
use crate::auth::authenticator::{Authenticator, ConnectionInfo, Principal};
use crate::runtime::core_thread::Core;

#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error("this issuer does not exist, or has no client for the console; see: handfast issuer list")]
    NoClient,
    #[error("the identity provider cannot be used: {0}")]
    Provider(String),
    #[error("the response is not from the identity provider at which the login began")]
    OtherIssuer,
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// A login that is under way. Its `state`, `nonce` and code verifier are hashes of all its fields.
#[derive(Clone, derive_more::Debug)]
#[debug("Login({issuer:?})")]
pub struct Login {
    secret: String,
    issuer: String,
    callback: String,
    /// Whether it requests the scope `groups` where the provider offers that.
    may_ask_for_groups: bool,
}

impl Login {
    pub fn new(issuer: &str, callback: Url) -> Result<Login, getrandom::Error> {
        let mut secret = [0; 32];
        getrandom::fill(&mut secret)?;
        let (secret, issuer, callback) = (URL_SAFE_NO_PAD.encode(secret), issuer.to_owned(), callback.into());
        Ok(Login { secret, issuer, callback, may_ask_for_groups: true })
    }

    /// Returns the login that follows the error `invalid_scope`, unless this is one. Keycloak announces the scopes of
    /// the whole realm, and refuses those that the client lacks.
    pub fn without_groups_scope(&self) -> Option<Login> {
        self.may_ask_for_groups.then(|| Login { may_ask_for_groups: false, ..self.clone() })
    }

    pub fn to_cookie(&self) -> String {
        let retry = if self.may_ask_for_groups { "" } else { " retry" };
        URL_SAFE_NO_PAD.encode(format!("{} {} {}{retry}", self.secret, self.issuer, self.callback))
    }

    pub fn from_cookie(value: &str) -> Option<Login> {
        let text = String::from_utf8(URL_SAFE_NO_PAD.decode(value).ok()?).ok()?;
        let retried = text.strip_suffix(" retry");
        let mut parts = retried.unwrap_or(&text).splitn(3, ' ').map(str::to_owned);
        let (secret, issuer, callback) = (parts.next()?, parts.next()?, parts.next()?);
        Some(Login { secret, issuer, callback, may_ask_for_groups: retried.is_none() })
    }

    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    pub fn state(&self) -> String {
        self.derive("state")
    }

    /// Whether the browser uses HTTPS, which may end at a proxy.
    pub fn is_by_tls(&self) -> bool {
        self.callback.starts_with("https:")
    }

    fn derive(&self, purpose: &str) -> String {
        hash(&format!("{purpose} {}", self.to_cookie()))
    }

    fn issuer_and_client<'a>(&self, users: &'a State) -> Result<(&'a Issuer, &'a str), LoginError> {
        let issuer = users.issuer(&self.issuer).ok_or(LoginError::NoClient)?;
        Ok((issuer, issuer.settings.console_client.as_deref().ok_or(LoginError::NoClient)?))
    }

    /// Exchanges the code for tokens. A client with a secret authenticates in exactly one way (RFC 6749, 2.3.1).
    async fn redeem(
        &self,
        code: &str,
        client: &str,
        settings: &IssuerSettings,
        metadata: &Metadata,
    ) -> Result<Value, String> {
        let (_, url) = metadata.login_urls.clone()?;
        let (secret, verifier) = (client_secret(&self.issuer, settings).await?, self.derive("verifier"));
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", self.callback.as_str()),
            ("code_verifier", verifier.as_str()),
        ];
        let basic = secret.as_deref().filter(|_| !metadata.wants_secret_in_form).map(|secret| basic(client, secret));
        if basic.is_none() {
            fields.push(("client_id", client));
            fields.extend(secret.as_deref().map(|secret| ("client_secret", secret)));
        }
        let form = Serializer::new(String::new()).extend_pairs(fields).finish();
        fetch(&url, settings.ca.as_deref(), basic.as_deref(), Some(form)).await.map_err(|error| match error.status {
            Some(400 | 401) if secret.is_none() => {
                let file = client_secret_file(&self.issuer);
                format!("{error}; if the client has a secret, put it into the file {file} in HANDFAST_SECRETS")
            }
            _ => error.to_string(),
        })
    }
}

fn hash(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(sha256(text.as_bytes()))
}

fn basic(client: &str, secret: &str) -> String {
    let [client, secret] = [client, secret].map(|text| String::from_iter(byte_serialize(text.as_bytes())));
    format!("Basic {}", STANDARD.encode(format!("{client}:{secret}")))
}

/// Asks UserInfo, where the claims of scopes belong (OpenID Connect Core, 5.4).
async fn add_user_info(
    claims: &mut Claims,
    access_token: &str,
    settings: &IssuerSettings,
    metadata: &Metadata,
) -> Result<(), String> {
    let (url, bearer) = (metadata.user_info_url.clone()?, format!("Bearer {access_token}"));
    let info = fetch(&url, settings.ca.as_deref(), Some(&bearer), None).await.map_err(|error| error.to_string())?;
    Ok(claims.add_user_info(&info, settings)?)
}

impl Authenticator {
    /// Returns the names of the issuers at which people can log in to the console.
    pub fn console_issuers(&self) -> Vec<String> {
        let users = self.state();
        let issuers = users.issuers().filter(|(_, issuer)| issuer.settings.console_client.is_some());
        issuers.map(|(name, _)| name.to_owned()).collect()
    }

    /// Returns the provider's page to which the browser goes.
    pub async fn begin_login(&self, login: &Login) -> Result<Url, LoginError> {
        let users = self.state();
        let (Issuer { settings, .. }, client) = login.issuer_and_client(&users)?;
        let discovered = self.discovered(settings).await?;
        let (mut url, _) = discovered.metadata.login_urls.clone().map_err(LoginError::Provider)?;
        // Some providers send the claim only for this scope, and others refuse a scope that they do not know.
        let asks_for_groups =
            login.may_ask_for_groups && discovered.metadata.has_groups_scope && groups_claim(settings) == "groups";
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", client)
            .append_pair("redirect_uri", &login.callback)
            .append_pair("scope", if asks_for_groups { "openid profile groups" } else { "openid profile" })
            .append_pair("state", &login.state())
            .append_pair("nonce", &login.derive("nonce"))
            .append_pair("code_challenge", &hash(&login.derive("verifier")))
            .append_pair("code_challenge_method", "S256");
        Ok(url)
    }

    /// Redeems the code of a response that has the login's `state`. `responder` is that response's parameter `iss`.
    pub async fn finish_login(
        &self,
        core: &Core,
        connection: &ConnectionInfo,
        login: &Login,
        code: &str,
        responder: Option<&str>,
    ) -> Result<Principal, LoginError> {
        let users = self.state();
        let (issuer, client) = login.issuer_and_client(&users)?;
        let (settings, discovered) = (&issuer.settings, self.discovered(&issuer.settings).await?);
        if responder.map_or(discovered.metadata.names_itself, |responder| responder != settings.url) {
            return Err(LoginError::OtherIssuer);
        }
        let tokens = login.redeem(code, client, settings, &discovered.metadata).await.map_err(LoginError::Provider)?;
        let id_token = Token::parse(tokens["id_token"].as_str().unwrap_or_default())?;
        if id_token.issuer()? != settings.url {
            return Err(TokenError::Claim("iss").into());
        }
        let claims = self.verify(&id_token, settings).await?;
        claims.check_login(client, &login.derive("nonce"))?;
        let access_token = tokens["access_token"].as_str().unwrap_or_default();
        let holder = self.complete(claims, access_token, issuer, &discovered.metadata).await;
        let ends = self.now().after(CONSOLE_SESSION_LIFETIME);
        let credential = TokenCredential::new(&login.issuer, settings, &holder, ends);
        let user = self.user_of(core, connection.from, &credential, holder).await?;
        Ok(Principal::with_token(user, connection, credential))
    }

    /// Looks for what the ID token lacks (S46). A source that fails adds nothing, and shows only in a refusal, because
    /// a provider may refuse UserInfo for an access token that is meant for an API.
    async fn complete(&self, mut claims: Claims, access_token: &str, issuer: &Issuer, metadata: &Metadata) -> Holder {
        let (settings, account) = (&issuer.settings, issuer.accounts.get(&claims.subject));
        if matches!(account, Some(Account::Bound(_))) {
            return claims.holder(issuer);
        }
        let mut notes = Vec::new();
        // By default, Keycloak puts roles only into the access token.
        if !claims.has_groups(settings)
            && let Ok(token) = Token::parse(access_token)
            && token.issuer().is_ok_and(|url| url == settings.url || self.providers.announces(settings, url))
            && let Ok(access) = self.verify(&token, settings).await
        {
            notes.extend(claims.add_access_token(&access, settings).err().map(str::to_owned));
        }
        if !claims.has_groups(settings) || account.is_none() && claims.name().is_none() {
            notes.push(match add_user_info(&mut claims, access_token, settings, metadata).await {
                Ok(()) => "UserInfo lacks it too".to_owned(),
                Err(why) => format!("UserInfo cannot be used: {why}"),
            });
        }
        let mut holder = claims.holder(issuer);
        if !holder.has_groups_claim {
            holder.reason = format!("{}; {}", holder.reason, notes.join("; "));
        }
        holder
    }

    async fn discovered(&self, settings: &IssuerSettings) -> Result<Arc<Discovered>, LoginError> {
        if let Some(discovered) = self.providers.cached(settings) {
            return Ok(discovered);
        }
        self.providers.refreshed(settings).await.ok_or_else(|| {
            let problem = self.providers.status(settings).problem;
            LoginError::Provider(problem.unwrap_or_else(|| "it has not responded yet; try again".to_owned()))
        })
    }
}
