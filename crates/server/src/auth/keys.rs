//! Generates API keys (S5). A key is shown once; only its hash reaches the state machine and the disk (S14).

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use handfast_access::{KeyHash, NewKey};
use handfast_protocol::{Timestamp, UserName};
use handfast_tls::sha256;
use handfast_wire::{is_key, key_of};

/// A request to generate a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRequest {
    pub whose: KeyOwner,
    pub label: String,
    /// The key's lifetime. `None`: the key never expires.
    pub lives: Option<Duration>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyOwner {
    /// A user that is created together with the key.
    New {
        name: UserName,
        groups: Vec<UserName>,
    },
    Known(UserName),
}

pub fn draw() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)?;
    Ok(key_of(bytes))
}

/// Reads a key from a file, such as a Docker secret. It must have the format of a generated key, which rules out weak
/// keys such as `guest`.
pub fn in_file(file: &Path) -> Result<String, NoKeyThere> {
    let failed = |cause| NoKeyThere::Read { file: file.to_owned(), cause };
    let key = fs::read_to_string(file).map_err(failed)?.trim().to_owned();
    if is_key(&key) { Ok(key) } else { Err(NoKeyThere::Form { file: file.to_owned() }) }
}

/// Stores a key durably, in a file that only the server's user can read.
pub fn write_file(path: &Path, key: &str) -> io::Result<()> {
    let mut file = fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    writeln!(file, "{key}")?;
    file.sync_all()?;
    fs::File::open(path.with_file_name("."))?.sync_all()
}

#[derive(Debug, thiserror::Error)]
pub enum NoKeyThere {
    #[error("{} cannot be read: {cause}", file.display())]
    Read { file: PathBuf, cause: io::Error },
    #[error(
        "{} does not contain a valid key; generate one with: echo hfk_$(openssl rand -hex 32)", file.display()
    )]
    Form { file: PathBuf },
}

/// Returns the record that the state machine stores for a key.
pub fn stored(key: &str, label: String, ends: Option<Timestamp>) -> NewKey {
    NewKey { hash: KeyHash(sha256(key.as_bytes())), label, ends }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s5_a_key_from_a_file_has_the_form_of_the_servers_own() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let key = draw().unwrap();
        fs::write(file.path(), format!("{key}\n")).unwrap();
        assert_eq!(in_file(file.path()).unwrap(), key);
        fs::write(file.path(), "guest").unwrap();
        assert!(matches!(in_file(file.path()), Err(NoKeyThere::Form { .. })));
    }
}
