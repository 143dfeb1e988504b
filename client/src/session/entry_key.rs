//! The API key or the token with which the client authenticates.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use handfast_db::{PasswordWithheld, Secrets, read_secret_file, service_key};
use handfast_protocol::ResourceName;
use handfast_wire::{is_key, is_token};
use hyper::header::HeaderValue;

use crate::error::ConnectError;

/// The environment variable that holds the key, and the one that names a file with it.
const VARIABLE: &str = "HANDFAST_KEY";
const FILE_VARIABLE: &str = "HANDFAST_KEY_FILE";

/// An API key or a token as an `Authorization` header value. It is never printed.
#[derive(Clone)]
pub struct EntryKey {
    header: Arc<HeaderValue>,
    rotation: Option<Arc<Rotation>>,
}

/// What the successive keys from one source share.
struct Rotation {
    source: Source,
    /// The key that a server has accepted last, or else the first one.
    accepted: Mutex<Arc<HeaderValue>>,
}

enum Source {
    File(PathBuf),
    /// The key of another queue manager, which is looked up like a database's password.
    Service {
        name: ResourceName,
        address: String,
    },
}

impl EntryKey {
    /// Returns `None` for a malformed key, without echoing the text, which may be a password. Surrounding whitespace is
    /// trimmed, because secrets read from files often end with a newline.
    pub fn new(text: &str) -> Option<EntryKey> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if !is_key(text) && !is_token(text) {
            return None;
        }
        let mut header = HeaderValue::from_str(&format!("Bearer {text}")).ok()?;
        header.set_sensitive(true);
        Some(EntryKey { header: Arc::new(header), rotation: None })
    }

    /// The key of the environment. An empty variable counts as not set.
    pub async fn from_environment() -> Result<Option<EntryKey>, ConnectError> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let failed = |reason: String| ConnectError::KeyFile { reason };
        let path = match (variable(VARIABLE), variable(FILE_VARIABLE)) {
            (None, None) => return Ok(None),
            (Some(text), None) => return text.to_str().and_then(EntryKey::new).map(Some).ok_or(ConnectError::Key),
            (Some(_), Some(_)) => return Err(failed(format!("{VARIABLE} is set too; unset one of them"))),
            // A file's name can have the form of a token.
            (None, Some(path)) if path.to_str().and_then(EntryKey::new).is_some() && !Path::new(&path).exists() => {
                return Err(failed(format!("it has a key, and not the path of a file; use {VARIABLE}")));
            }
            (None, Some(path)) => PathBuf::from(path),
        };
        let malformed =
            || "it does not hold a key, which is hfk_ followed by 64 hexadecimal digits, or a token".to_owned();
        let text = read_secret_file(&path).await.map_err(|error| error.to_string());
        let key = text.and_then(|text| EntryKey::new(&text).ok_or_else(malformed));
        let key = key.map_err(|reason| failed(format!("{}: {reason}", path.display())))?;
        Ok(Some(key.with_source(Source::File(path))))
    }

    /// The key for a queue manager that is registered with a coordinator.
    pub async fn of_service(name: &ResourceName, address: &str) -> Result<Option<EntryKey>, PasswordWithheld> {
        let key = service_key(&Secrets::from_environment(), name, address).await?;
        let key = key.and_then(|key| EntryKey::new(std::str::from_utf8(key.as_bytes()).ok()?));
        Ok(key.map(|key| key.with_source(Source::Service { name: name.clone(), address: address.to_owned() })))
    }

    fn with_source(self, source: Source) -> EntryKey {
        let accepted = Mutex::new(Arc::clone(&self.header));
        EntryKey { header: self.header, rotation: Some(Arc::new(Rotation { source, accepted })) }
    }

    /// Whether [`Self::read_again`] can return another key.
    pub fn can_rotate(&self) -> bool {
        self.rotation.is_some()
    }

    /// The key that its file has now. `None` without a file, and while the file is missing or half written.
    pub async fn read_again(&self) -> Option<EntryKey> {
        let current = match &self.rotation.as_ref()?.source {
            Source::File(path) => EntryKey::new(&read_secret_file(path).await.ok()?)?,
            Source::Service { name, address } => Box::pin(EntryKey::of_service(name, address)).await.ok()??,
        };
        Some(EntryKey { header: current.header, rotation: self.rotation.clone() })
    }

    /// The key from the same source that a server has accepted last, or else the first one.
    pub fn last_accepted(&self) -> EntryKey {
        let Some(rotation) = &self.rotation else { return self.clone() };
        let header = Arc::clone(&rotation.accepted.lock().unwrap_or_else(PoisonError::into_inner));
        EntryKey { header, rotation: self.rotation.clone() }
    }

    pub fn note_accepted(&self) {
        if let Some(rotation) = &self.rotation {
            *rotation.accepted.lock().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&self.header);
        }
    }

    /// `None` for an API key.
    pub fn token(&self) -> Option<&str> {
        self.header.to_str().ok()?.strip_prefix("Bearer ").filter(|text| is_token(text))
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
    use handfast_protocol::ServerList;
    use handfast_wire::v1;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::session::Route;
    use crate::session::server_address::{NotOpened, Remote, ServerAddress};

    #[tokio::test]
    async fn s41_if_both_keys_fail_the_error_is_about_the_current_one() {
        let [previous, current] = ["a", "b"].map(|digit| format!("hfk_{}", digit.repeat(64)));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, &current).unwrap();
        let key = EntryKey::new(&previous).unwrap().with_source(Source::File(file.path().to_owned()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let list: ServerList = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        tokio::spawn(async move {
            for status in [401, 401, 401, 503] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(char::from(stream.read_u8().await.unwrap()));
                }
                let reason = if head.contains(&current) { "unknown" } else { "expired" };
                let response = format!("HTTP/1.1 {status} No\r\ngrpc-status: 16\r\ngrpc-message: {reason}\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let remote = Remote::of_list(&list, Some(&key), Route::Leader).unwrap().remove(0);
        let (server, hello) = (ServerAddress::Url(Box::new(remote)), v1::ClientFrames::default());
        let Err(NotOpened::Refused(refused)) = server.open(&hello).await else { panic!("not refused") };
        assert_eq!(refused.text, "unknown");
        let Err(NotOpened::Unreachable(cause)) = server.open(&hello).await else { panic!("not retryable") };
        assert_eq!(cause.to_string(), "unknown; with the previous key: expired");
    }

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
