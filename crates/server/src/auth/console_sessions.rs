//! Login sessions and one-time login links for the web console. A browser presents a session cookie in place of a key.
//! Sessions are kept only in memory, so a restart ends them.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, header};
use handfast_protocol::UserId;
use handfast_tls::sha256;

use super::authenticator::Principal;
use super::keys;

/// The lifetime of a console session.
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// The lifetime of a login link.
const LINK_LIFETIME: Duration = Duration::from_secs(600);

/// The number of tokens per user. A new token evicts the oldest.
const TOKENS_PER_USER_MAX: usize = 100;

/// The total number of tokens of one kind. A new token evicts the oldest.
const TOKENS_MAX: usize = 10_000;

/// The prefix of cookie names. The suffix is unique per session, because a browser sends the cookies of all servers on
/// one host to each of them.
pub const COOKIE: &str = "handfast-";

#[derive(Debug, Default)]
pub struct ConsoleSessions(Mutex<Tables>);

#[derive(Debug, Default)]
struct Tables {
    /// Login links that have not been used yet.
    links: Tokens,
    open: Tokens,
}

/// Tokens by the hash of their secret.
type Tokens = BTreeMap<[u8; 32], Token>;

#[derive(Debug)]
struct Token {
    principal: Principal,
    ends: Instant,
}

impl ConsoleSessions {
    /// Creates a one-time login link and returns its secret.
    pub fn link(&self, principal: Principal) -> Result<String, getrandom::Error> {
        issue(&mut self.lock().links, principal, LINK_LIFETIME)
    }

    /// Consumes a login link and returns its principal.
    pub fn open_link(&self, secret: &str) -> Option<Principal> {
        let token = self.lock().links.remove(&sha256(secret.as_bytes()))?;
        (Instant::now() < token.ends).then_some(token.principal)
    }

    /// Starts a console session. Returns the value of the `Set-Cookie` header. The cookie has no `Path`, so a browser
    /// limits it to the directory of the login page, which is the console's prefix behind a proxy.
    pub fn sign_in(&self, principal: Principal, by_tls: bool) -> Result<String, getrandom::Error> {
        let secret = issue(&mut self.lock().open, principal, SESSION_LIFETIME)?;
        let (name, lasts) = (cookie_name(&secret), SESSION_LIFETIME.as_secs());
        let secure = if by_tls { "; Secure" } else { "" };
        Ok(format!("{name}={secret}; HttpOnly; SameSite=Strict; Max-Age={lasts}{secure}"))
    }

    /// Returns the principal of a valid session cookie in the request.
    pub fn user_of(&self, headers: &HeaderMap) -> Option<Principal> {
        let tables = self.lock();
        let mut tokens = secrets(headers).filter_map(|secret| tables.open.get(&sha256(secret.as_bytes())));
        let now = Instant::now();
        tokens.find(|token| now < token.ends).map(|token| token.principal.clone())
    }

    /// Ends the sessions of a browser. Returns a `Set-Cookie` value for each, which deletes its cookie.
    pub fn sign_out(&self, headers: &HeaderMap) -> Vec<String> {
        let mut tables = self.lock();
        let ended = secrets(headers).filter(|secret| tables.open.remove(&sha256(secret.as_bytes())).is_some());
        ended.map(|secret| format!("{}=; HttpOnly; SameSite=Strict; Max-Age=0", cookie_name(secret))).collect()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Tables> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn issue(tokens: &mut Tokens, principal: Principal, lasts: Duration) -> Result<String, getrandom::Error> {
    let secret = keys::draw()?;
    let now = Instant::now();
    tokens.retain(|_, token| now < token.ends);
    let own = |token: &&Token| token.principal.user == principal.user;
    if tokens.values().filter(own).count() >= TOKENS_PER_USER_MAX {
        remove_oldest(tokens, Some(principal.user));
    } else if tokens.len() >= TOKENS_MAX {
        remove_oldest(tokens, None);
    }
    tokens.insert(sha256(secret.as_bytes()), Token { principal, ends: now + lasts });
    Ok(secret)
}

fn remove_oldest(tokens: &mut Tokens, of: Option<UserId>) {
    let counted = tokens.iter().filter(|(_, token)| of.is_none_or(|user| token.principal.user == user));
    let oldest = counted.min_by_key(|(_, token)| token.ends).map(|(hash, _)| *hash);
    oldest.and_then(|hash| tokens.remove(&hash));
}

fn cookie_name(secret: &str) -> String {
    let [first, second, third, fourth, ..] = sha256(secret.as_bytes());
    format!("{COOKIE}{:08x}", u32::from_be_bytes([first, second, third, fourth]))
}

/// Returns the values of Handfast's cookies. Cookies of other applications on the same host may contain arbitrary
/// bytes.
pub fn secrets(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let cookies =
        headers.get_all(header::COOKIE).iter().flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
    let pairs = cookies.filter_map(|cookie| std::str::from_utf8(cookie).ok()?.trim().split_once('='));
    pairs.filter(|(name, _)| name.starts_with(COOKIE)).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn with_cookie(set: &str) -> HeaderMap {
        let cookie = [b"town=K\xc3\xb6ln; old=K\xf6ln; ", set.split(';').next().unwrap().as_bytes()].concat();
        HeaderMap::from_iter([(header::COOKIE, HeaderValue::try_from(cookie).unwrap())])
    }

    #[test]
    fn a_link_works_once_and_a_cookie_until_its_end() {
        let console_sessions = ConsoleSessions::default();
        let link = console_sessions.link(Principal::own()).unwrap();
        assert_eq!(console_sessions.open_link("another"), None);
        assert_eq!(console_sessions.open_link(&link), Some(Principal::own()));
        assert_eq!(console_sessions.open_link(&link), None);
        let set = console_sessions.sign_in(Principal::own(), true).unwrap();
        assert!(set.ends_with("; HttpOnly; SameSite=Strict; Max-Age=43200; Secure"), "{set}");
        let shown = with_cookie(&set);
        assert_eq!(console_sessions.user_of(&HeaderMap::new()), None);
        assert_eq!(console_sessions.user_of(&shown), Some(Principal::own()));
        assert_eq!(console_sessions.sign_out(&shown).len(), 1);
        assert_eq!(console_sessions.user_of(&shown), None);
    }

    #[test]
    fn s16_the_logins_of_one_user_are_bounded() {
        let console_sessions = ConsoleSessions::default();
        let first = with_cookie(&console_sessions.sign_in(Principal::own(), false).unwrap());
        for _ in 0..TOKENS_PER_USER_MAX {
            console_sessions.sign_in(Principal::own(), false).unwrap();
        }
        assert_eq!(console_sessions.lock().open.len(), TOKENS_PER_USER_MAX);
        assert_eq!(console_sessions.user_of(&first), None);
    }
}
