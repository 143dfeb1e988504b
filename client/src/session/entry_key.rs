//! The API key with which the client authenticates.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use handfast_db::read_secret_file;
use handfast_wire::is_key;
use hyper::header::HeaderValue;

use crate::error::ConnectError;

/// The environment variable that holds the key, and the one that names a file with it.
const VARIABLE: &str = "HANDFAST_KEY";
const FILE_VARIABLE: &str = "HANDFAST_KEY_FILE";

/// An API key as an `Authorization` header value. It is never printed.
#[derive(Clone)]
pub struct EntryKey {
    header: Arc<HeaderValue>,
    /// The file that had the key.
    file: Option<Arc<Path>>,
}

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
        Some(EntryKey { header: Arc::new(header), file: None })
    }

    /// The key of the environment. An empty variable counts as not set.
    pub async fn from_environment() -> Result<Option<EntryKey>, ConnectError> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let failed = |reason: String| ConnectError::KeyFile { reason };
        let path = match (variable(VARIABLE), variable(FILE_VARIABLE)) {
            (None, None) => return Ok(None),
            (Some(text), None) => return text.to_str().and_then(EntryKey::new).map(Some).ok_or(ConnectError::Key),
            (Some(_), Some(_)) => return Err(failed(format!("{VARIABLE} is set too; unset one of them"))),
            (None, Some(path)) if path.to_str().and_then(EntryKey::new).is_some() => {
                return Err(failed(format!("it has a key, and not the path of a file; use {VARIABLE}")));
            }
            (None, Some(path)) => PathBuf::from(path),
        };
        let malformed = || "it does not hold a key, which is hfk_ followed by 64 hexadecimal digits".to_owned();
        let text = read_secret_file(&path).await.map_err(|error| error.to_string());
        let key = text.and_then(|text| EntryKey::new(&text).ok_or_else(malformed));
        let key = key.map_err(|reason| failed(format!("{}: {reason}", path.display())))?;
        Ok(Some(EntryKey { file: Some(path.into()), ..key }))
    }

    /// The key that its file has now. `None` without a file, and while the file is missing or half written.
    pub async fn read_again(&self) -> Option<EntryKey> {
        EntryKey::new(&read_secret_file(self.file.as_ref()?).await.ok()?)
    }

    pub fn header(&self) -> &HeaderValue {
        &self.header
    }
}

impl fmt::Debug for EntryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EntryKey(..)")
    }
}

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
