//! API keys and the `Authorization` header that carries them: `Bearer KEY`, or `Basic NAME:KEY` for tools that support
//! only basic authentication.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A key consists of this prefix and 32 random bytes in hexadecimal. The prefix lets secret scanners detect leaked
/// keys.
const PREFIX: &str = "hfk_";
const DIGITS: usize = 64;

/// Returns whether `text` has the format of an API key.
pub fn is_key(text: &str) -> bool {
    let digits = text.strip_prefix(PREFIX);
    digits.is_some_and(|digits| digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// The length of an access token. It leaves room for the other headers in a request head of 16 KiB.
pub const TOKEN_BYTES_MAX: usize = 12 * 1024;

/// A client that reads its token from a file sends this header. An expired token then gets status 503 instead of 401,
/// because a later attempt can succeed.
pub const RENEWS_HEADER: &str = "handfast-renews";

/// Returns whether `text` has the format of a signed JSON Web Token, which a client may present in place of a key.
pub fn is_token(text: &str) -> bool {
    let is_base64 =
        |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    // In Base64, a JSON object starts with this letter.
    text.starts_with('e') && text.len() <= TOKEN_BYTES_MAX && text.split('.').map(is_base64).eq([true; 3])
}

/// Formats random bytes as an API key.
pub fn key_of(bytes: [u8; DIGITS / 2]) -> String {
    bytes.iter().fold(PREFIX.to_owned(), |key, byte| key + &format!("{byte:02x}"))
}

/// The credentials that a client presented. Their format has not been validated.
#[derive(Clone, PartialEq, Eq)]
pub struct ShownKey {
    /// The user name, if the client supplied one.
    pub name: Option<String>,
    pub key: String,
}

impl ShownKey {
    /// Parses the value of an `Authorization` header.
    pub fn read(header: &[u8]) -> Option<ShownKey> {
        let (scheme, proof) = std::str::from_utf8(header).ok()?.trim().split_once(' ')?;
        let proof = proof.trim_start();
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(ShownKey { name: None, key: proof.to_owned() });
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let text = String::from_utf8(STANDARD.decode(proof).ok()?).ok()?;
        let (name, key) = text.split_once(':')?;
        Some(ShownKey { name: Some(name.to_owned()).filter(|name| !name.is_empty()), key: key.to_owned() })
    }
}

/// Omits the key, so that it cannot leak into logs.
impl fmt::Debug for ShownKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShownKey").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_from_both_forms_of_the_header() {
        let key = key_of([0xA7; 32]);
        assert!(is_key(&key) && !is_key(&key[1..]) && !is_key("guest") && !is_key(&key.replace('a', "x")));
        let shown = |name: Option<&str>| Some(ShownKey { name: name.map(str::to_owned), key: key.clone() });
        let basic = |text: String| format!("Basic {}", STANDARD.encode(text));
        assert_eq!(ShownKey::read(format!("Bearer {key}").as_bytes()), shown(None));
        assert_eq!(ShownKey::read(format!("bearer   {key} ").as_bytes()), shown(None));
        assert_eq!(ShownKey::read(basic(format!("shop:{key}")).as_bytes()), shown(Some("shop")));
        assert_eq!(ShownKey::read(basic(format!(":{key}")).as_bytes()), shown(None));
        for other in ["", "Bearer", "Digest x", "Basic !", &basic("shop".to_owned()), "\u{7f}"] {
            assert_eq!(ShownKey::read(other.as_bytes()), None, "{other}");
        }
        assert!(!format!("{:?}", shown(None)).contains("a7a7"));
    }
}
