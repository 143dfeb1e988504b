//! Parses and checks JSON Web Tokens (S34). Keys and URLs in a token's header are ignored.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use handfast_access::limits::TEXT_BYTES_MAX;
use handfast_access::{CLIENT_PREFIX, Identity, Issuer, IssuerSettings};
use handfast_protocol::Timestamp;
use handfast_wire::TOKEN_BYTES_MAX;
use serde_json::Value;

use super::TokenError;
use super::key_set::KeySet;
use super::limits::LEEWAY;

/// The end of the year 9999, in seconds.
const TIME_MAX: f64 = 253_402_300_799.0;

/// The claims that suggest a new user's name, in order of precedence. AD FS has only `upn`, and Google only `name`.
const NAME_CLAIMS: [&str; 3] = ["preferred_username", "upn", "name"];

/// The claims that describe a person's login (RFC 9068, 2.2.1).
const LOGIN_CLAIMS: [&str; 3] = ["auth_time", "acr", "amr"];

/// The claims that name the client to which a token was issued: that of RFC 9068, Okta's, and that of most others. A
/// person's token has them too, but with another value than `sub`.
const CLIENT_CLAIMS: [&str; 3] = ["client_id", "cid", "azp"];

/// A token whose signature has not been verified.
#[derive(derive_more::Debug)]
#[debug("Token(..)")]
pub struct Token<'a> {
    header: Value,
    payload: Value,
    signed: &'a str,
    signature: Vec<u8>,
}

/// The claims of a token that is current. Its purpose has not been checked.
#[derive(Debug)]
pub struct Claims {
    payload: Value,
    /// The header's `typ`, in lower case and without `application/`.
    media_type: String,
    pub subject: String,
    issued: Timestamp,
    /// The expiry, including the leeway.
    pub ends: Timestamp,
}

/// The holder of a verified token.
#[derive(Debug)]
pub(in crate::auth) struct Holder {
    pub identity: Identity,
    /// A token without the claim, such as one for another scope, says nothing about the account's groups (S33).
    pub has_groups_claim: bool,
    /// Why the claim gives no group, for the refusal of an account without a user.
    pub reason: String,
    pub has_bare_client_id: bool,
}

impl<'a> Token<'a> {
    pub fn parse(text: &'a str) -> Result<Token<'a>, TokenError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLarge);
        }
        let bytes = |part: &str| URL_SAFE_NO_PAD.decode(part).ok();
        let object = |part: &str| serde_json::from_slice(&bytes(part)?).ok().filter(Value::is_object);
        let token = text.rsplit_once('.').and_then(|(signed, signature)| {
            let (header, payload) = signed.split_once('.')?;
            Some(Token { header: object(header)?, payload: object(payload)?, signed, signature: bytes(signature)? })
        });
        let token = token.ok_or(TokenError::Malformed)?;
        if !["RS256", "PS256", "ES256"].contains(&token.algorithm()) {
            return Err(TokenError::Algorithm);
        }
        if token.header.get("crit").is_some() {
            return Err(TokenError::Unsupported("the header crit"));
        }
        Ok(token)
    }

    fn algorithm(&self) -> &str {
        self.header["alg"].as_str().unwrap_or_default()
    }

    /// Returns the URL of the issuer whose keys must verify the token.
    pub fn issuer(&self) -> Result<&str, TokenError> {
        text(&self.payload, "iss")
    }

    pub(super) fn is_for(&self, audience: &str) -> bool {
        is_for(&self.payload, audience)
    }

    pub fn verify(&self, keys: &KeySet, now: Timestamp) -> Result<Claims, TokenError> {
        keys.verify(self.header["kid"].as_str(), self.algorithm(), self.signed.as_bytes(), &self.signature)?;
        Claims::read(self.header["typ"].as_str().unwrap_or("JWT"), self.payload.clone(), now)
    }
}

impl Claims {
    /// Checks the times and the subject. The caller has verified the signature.
    pub fn read(media_type: &str, payload: Value, now: Timestamp) -> Result<Claims, TokenError> {
        let expiry = time(&payload, "exp")?.ok_or(TokenError::Claim("exp"))?;
        let (issued, begins, ends) = (time(&payload, "iat")?, time(&payload, "nbf")?, expiry.after(LEEWAY));
        if now >= ends {
            return Err(TokenError::Expired(expiry));
        }
        if issued.max(begins) > Some(now.after(LEEWAY)) {
            return Err(TokenError::Early);
        }
        let media_type = media_type.to_ascii_lowercase().trim_start_matches("application/").to_owned();
        let subject = subject(&media_type, &payload)?;
        Ok(Claims { payload, media_type, subject, issued: issued.or(begins).unwrap_or_default(), ends })
    }

    /// Checks that this is an access token for the server. Kubernetes and Entra ID declare no type, so such a token
    /// passes unless it looks like an ID token.
    pub fn check_access(&self, settings: &IssuerSettings) -> Result<(), TokenError> {
        let is_access = match (self.media_type.as_str(), self.payload["typ"].as_str()) {
            ("at+jwt", _) => true,
            // Keycloak declares the type in a claim.
            ("jwt", Some(declared)) => declared.eq_ignore_ascii_case("bearer"),
            ("jwt", None) => {
                let is_for_console = settings.console_client.as_ref().is_some_and(|client| self.is_for(client));
                if !is_for_console && self.payload.get("nonce").is_some() {
                    return Err(TokenError::HasNonce);
                }
                !is_for_console && self.payload.get("events").is_none()
            }
            _ => false,
        };
        if !is_access {
            return Err(TokenError::NotForAccess);
        }
        if self.payload.get("cnf").is_some() {
            return Err(TokenError::Unsupported("proof of possession"));
        }
        if self.is_for(&settings.audience) { Ok(()) } else { Err(TokenError::Audience(settings.audience.clone())) }
    }

    /// Gives the prefix to a client whose ID is in `sub`, unless the issuer's clients have bare IDs (S45).
    pub(super) fn separate_client(&mut self, issuer: &Issuer) -> Result<(), TokenError> {
        if self.has_bare_client_id() && !issuer.has_bare_client_ids() {
            self.subject = client_subject(&self.subject)?;
        }
        Ok(())
    }

    fn has_bare_client_id(&self) -> bool {
        CLIENT_CLAIMS.iter().any(|claim| self.payload[claim] == self.subject)
    }

    /// Checks that this is the ID token of one login (OpenID Connect Core, 3.1.3.7).
    pub fn check_login(&self, client: &str, nonce: &str) -> Result<(), TokenError> {
        let is_only_audience = strings(&self.payload["aud"]).all(|audience| audience == client);
        if self.is_for(client) && !is_only_audience && self.payload.get("azp").is_none() {
            return Err(TokenError::FurtherAudiences);
        }
        let checks = [
            ("typ", self.media_type == "jwt"),
            ("aud", self.is_for(client)),
            ("azp", self.payload.get("azp").is_none_or(|party| party == client)),
            ("iat", self.payload.get("iat").is_some()),
            ("nonce", self.payload["nonce"] == nonce),
        ];
        checks.into_iter().find(|(_, holds)| !holds).map_or(Ok(()), |(claim, _)| Err(TokenError::Claim(claim)))
    }

    fn is_for(&self, audience: &str) -> bool {
        is_for(&self.payload, audience)
    }

    fn groups(&self, settings: &IssuerSettings) -> Option<&Value> {
        groups_in(&self.payload, settings)
    }

    pub(super) fn has_groups(&self, settings: &IssuerSettings) -> bool {
        self.groups(settings).is_some()
    }

    pub(super) fn name(&self) -> Option<&str> {
        name_in(&self.payload).filter(|_| !self.subject.starts_with(CLIENT_PREFIX))
    }

    /// Takes the groups that an ID token lacks from the access token of its login, if that has the same subject (S46).
    pub(super) fn add_access_token(&mut self, access: &Claims, settings: &IssuerSettings) -> Result<(), &'static str> {
        if access.has_groups(settings) && access.subject != self.subject {
            return Err(
                "the access token has it, but for another subject, so let the provider put it into the ID token",
            );
        }
        self.add_groups(&access.payload, settings);
        Ok(())
    }

    /// Takes the groups and the name that an ID token lacks from UserInfo, if that has the same subject (S46).
    pub fn add_user_info(&mut self, info: &Value, settings: &IssuerSettings) -> Result<(), &'static str> {
        if info["sub"] != self.subject {
            return Err("it describes another subject");
        }
        self.add_groups(info, settings);
        if let Some(name) = name_in(info).filter(|_| self.name().is_none()) {
            self.payload[NAME_CLAIMS[0]] = name.into();
        }
        Ok(())
    }

    fn add_groups(&mut self, source: &Value, settings: &IssuerSettings) {
        if let Some(groups) = groups_in(source, settings).filter(|_| !self.has_groups(settings)) {
            self.payload[groups_claim(settings)] = groups.clone();
        }
    }

    pub(super) fn holder(&self, issuer: &Issuer) -> Holder {
        let (identity, claim) = (self.identity(issuer), groups_claim(&issuer.settings));
        let is_mapped = |value: &str| issuer.groups_of(value).next().is_some();
        let reason = match self.groups(&issuer.settings) {
            None => format!("its token lacks the groups claim {claim:?}"),
            Some(_) if !identity.values.is_empty() => "a newer token has taken its groups away".to_owned(),
            Some(Value::String(list)) if list.split(' ').any(is_mapped) => format!(
                "the claim {claim:?} is one text with spaces, which counts as one value; map the whole text, or choose \
                 a claim with an array"
            ),
            Some(_) => format!("the claim {claim:?} has no mapped value"),
        };
        let has_groups_claim = self.has_groups(&issuer.settings);
        Holder { identity, has_groups_claim, reason, has_bare_client_id: self.has_bare_client_id() }
    }

    pub fn identity(&self, issuer: &Issuer) -> Identity {
        let values = self.groups(&issuer.settings).into_iter().flat_map(group_names);
        Identity {
            subject: self.subject.clone(),
            name: self.name().unwrap_or(&self.subject).to_owned(),
            values: values.filter(|value| issuer.groups_of(value).next().is_some()).map(str::to_owned).collect(),
            issued: self.issued,
        }
    }
}

/// Other tokens than those of the type `at+jwt` may lack `sub` although they are a person's, as those of AD FS do.
fn subject(media_type: &str, payload: &Value) -> Result<String, TokenError> {
    if payload.get("sub").is_some() {
        let subject = text(payload, "sub")?;
        return if is_reserved(subject) { Err(TokenError::ReservedSubject) } else { Ok(subject.into()) };
    }
    let is_of_client = media_type == "at+jwt" && LOGIN_CLAIMS.iter().all(|claim| payload.get(claim).is_none());
    client_subject(text(payload, "client_id").ok().filter(|_| is_of_client).ok_or(TokenError::NoSubject)?)
}

fn client_subject(client: &str) -> Result<String, TokenError> {
    let subject = format!("{CLIENT_PREFIX}{client}");
    if subject.len() <= TEXT_BYTES_MAX { Ok(subject) } else { Err(TokenError::Claim("client_id")) }
}

fn name_in(claims: &Value) -> Option<&str> {
    NAME_CLAIMS.into_iter().find_map(|claim| text(claims, claim).ok().filter(|name| !is_reserved(name)))
}

/// A user's name has `_` in place of `@`, so that spelling is reserved too.
fn is_reserved(text: &str) -> bool {
    text.split_inclusive(':').next().is_some_and(|prefix| prefix.replace('@', "_") == CLIENT_PREFIX)
}

fn is_for(payload: &Value, audience: &str) -> bool {
    strings(&payload["aud"]).any(|named| named == audience)
}

fn groups_in<'a>(claims: &'a Value, settings: &IssuerSettings) -> Option<&'a Value> {
    find(claims, groups_claim(settings)).filter(|claim| claim.is_array() || claim.is_string() || claim.is_object())
}

/// Zitadel's roles are the keys of an object, each with the organizations that grant it. A key with another value, such
/// as `false`, gives nothing.
fn group_names(claim: &Value) -> impl Iterator<Item = &str> {
    let is_granted = |by: &Value| by.as_object().is_some_and(|organizations| !organizations.is_empty());
    let roles = claim.as_object().into_iter().flatten().filter(move |(_, by)| is_granted(by));
    strings(claim).chain(roles.map(|(role, _)| role.as_str()))
}

pub(super) fn groups_claim(settings: &IssuerSettings) -> &str {
    settings.groups_claim.as_deref().unwrap_or("groups")
}

/// Follows a path with dots. The names on it may have dots too, as in `kubernetes.io.namespace`.
fn find<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    let below = |(at, _): (usize, &str)| find(object.get(&path[..at])?, &path[at + 1..]);
    object.get(path).or_else(|| path.match_indices('.').find_map(below))
}

/// Reads a string, or an array of them.
pub(super) fn strings(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter_map(Value::as_str)
}

fn text<'a>(payload: &'a Value, claim: &'static str) -> Result<&'a str, TokenError> {
    let is_plain = |text: &&str| (1..=TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    payload[claim].as_str().filter(is_plain).ok_or(TokenError::Claim(claim))
}

fn time(payload: &Value, claim: &'static str) -> Result<Option<Timestamp>, TokenError> {
    let Some(value) = payload.get(claim) else { return Ok(None) };
    let seconds =
        value.as_f64().filter(|seconds| (0.0..=TIME_MAX).contains(seconds)).ok_or(TokenError::Claim(claim))?;
    Ok(Some(Timestamp((seconds * 1000.0) as u64)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn s37_an_id_token_belongs_to_one_client_and_one_login() {
        let check = |claim: &str, value: Value| {
            let mut payload = json!({"sub": "7", "aud": "console", "iat": 1, "exp": 9, "nonce": "n"});
            payload[claim] = value;
            Claims::read("JWT", payload, Timestamp(0))?.check_login("console", "n")
        };
        assert_eq!(check("azp", json!("console")), Ok(()));
        assert_eq!(check("aud", json!(["console", "shop"])), Err(TokenError::FurtherAudiences));
        for claim in ["aud", "azp", "nonce"] {
            assert_eq!(check(claim, json!("shop")), Err(TokenError::Claim(claim)));
        }
    }
}
