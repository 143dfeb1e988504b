//! The signers whom a receiver trusts, whatever its server says.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use handfast_protocol::{BadSignature, KeyId};

use crate::key_files::KeyFileError;
use crate::keys::PublicKey;
use crate::signature::{Signed, Signer};

/// Public keys, each with the name of its signer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TrustedKeys(BTreeMap<KeyId, (String, PublicKey)>);

impl TrustedKeys {
    pub fn new() -> TrustedKeys {
        TrustedKeys::default()
    }

    #[must_use]
    pub fn with(mut self, name: impl Into<String>, key: PublicKey) -> TrustedKeys {
        self.0.insert(key.id(), (name.into(), key));
        self
    }

    /// Reads one file `NAME.pub`, or all such files of a directory. `NAME` is the signer's name.
    pub fn read(path: impl AsRef<Path>) -> Result<TrustedKeys, KeyFileError> {
        let (mut trusted, mut files) = (TrustedKeys::new(), BTreeMap::new());
        for file in key_files(path.as_ref())? {
            let key = PublicKey::read(&file)?;
            if let Some(other) = files.insert(key.id(), file.clone()) {
                return Err(KeyFileError::SameKey { path: file, other });
            }
            trusted = trusted.with(file.file_stem().unwrap_or_default().to_string_lossy(), key);
        }
        Ok(trusted)
    }

    /// Checks that one of these keys has signed the message for `queue`.
    pub fn verify(&self, message: &Signed<'_>, queue: &str) -> Result<Signer, BadSignature> {
        let id = message.header()?.key;
        let (name, key) = self.0.get(&id).ok_or(BadSignature::NotTrusted(id))?;
        message.signer(name, key, queue)
    }
}

fn key_files(path: &Path) -> Result<Vec<PathBuf>, KeyFileError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listed = fs::read_dir(path).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = listed.map_err(|cause| KeyFileError::Read { path: path.to_owned(), cause })?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "pub"));
    files.sort();
    if files.is_empty() { Err(KeyFileError::NoKeys { path: path.to_owned() }) } else { Ok(files) }
}
