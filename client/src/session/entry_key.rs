//! The API key with which the client authenticates.

use std::fmt;
use std::sync::Arc;

use handfast_wire::is_key;
use hyper::header::HeaderValue;

/// The environment variable that holds the key.
const VARIABLE: &str = "HANDFAST_KEY";

/// An API key as an `Authorization` header value. It is never printed.
#[derive(Clone)]
pub struct EntryKey(Arc<HeaderValue>);

impl EntryKey {
    /// Returns `None` for a malformed key, without echoing the text, which may be a password. Surrounding whitespace is
    /// trimmed, because secrets read from files often end with a newline.
    pub fn new(text: &str) -> Option<EntryKey> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if !is_key(text) {
            return None;
        }
        let mut header = HeaderValue::from_str(&format!("Bearer {text}")).ok()?;
        header.set_sensitive(true);
        Some(EntryKey(Arc::new(header)))
    }

    /// The key of the environment. An empty variable counts as not set.
    pub fn from_environment() -> Result<Option<EntryKey>, NoKey> {
        match std::env::var(VARIABLE) {
            Ok(text) if !text.is_empty() => EntryKey::new(&text).map(Some).ok_or(NoKey),
            Err(std::env::VarError::NotUnicode(_)) => Err(NoKey),
            Ok(_) | Err(std::env::VarError::NotPresent) => Ok(None),
        }
    }

    pub fn header(&self) -> &HeaderValue {
        &self.0
    }
}

impl fmt::Debug for EntryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EntryKey(..)")
    }
}

/// The text is not a well-formed key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoKey;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_one_form_and_is_never_printed() {
        let text = format!("hfk_{}", "0a".repeat(32));
        let key = EntryKey::new(&text).unwrap();
        assert_eq!(key.header().to_str().unwrap(), format!("Bearer {text}"));
        assert!(!format!("{key:?} {:?}", key.header()).contains("0a0a"));
        for padded in [format!("{text}\n"), format!("\u{feff} {text}\r\n")] {
            assert_eq!(EntryKey::new(&padded).unwrap().header(), key.header());
        }
        for other in ["", "\n", "s3cret", "hfk_", &text[1..], &format!("{text}0"), &text.replace('a', "g")] {
            assert!(EntryKey::new(other).is_none(), "{other}");
        }
    }
}
