//! Public keys as servers store them, and their ids. The cryptography is in `handfast-crypto`.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use crate::text;

/// The DER of a P-256 SubjectPublicKeyInfo, up to its point.
const PREFIX: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce,
    0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

/// The first byte of an uncompressed point.
const UNCOMPRESSED: u8 = 4;

/// A P-256 public key as SubjectPublicKeyInfo in DER, with an uncompressed point. Only its form has been checked, and
/// not that the point is on the curve.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EncodedKey([u8; 91]);

impl EncodedKey {
    pub fn from_der(der: &[u8]) -> Option<EncodedKey> {
        let is_known = der.strip_prefix(&PREFIX).is_some_and(|point| point.first() == Some(&UNCOMPRESSED));
        der.try_into().ok().filter(|_| is_known).map(EncodedKey)
    }

    /// `point` is an uncompressed point as SEC 1 encodes it.
    pub fn from_point(point: &[u8]) -> Option<EncodedKey> {
        EncodedKey::from_der(&[&PREFIX, point].concat())
    }

    /// Reads the base64 of the DER, with or without the lines that PEM puts around it.
    pub fn from_text(text: &str) -> Option<EncodedKey> {
        let text = text.trim();
        let inner = text
            .strip_prefix("-----BEGIN PUBLIC KEY-----")
            .and_then(|rest| rest.strip_suffix("-----END PUBLIC KEY-----"));
        let digits: String = inner.unwrap_or(text).split_ascii_whitespace().collect();
        EncodedKey::from_der(&STANDARD.decode(digits).ok()?)
    }

    pub fn der(&self) -> &[u8] {
        &self.0
    }

    pub fn point(&self) -> &[u8] {
        &self.0[PREFIX.len()..]
    }

    pub fn id(&self) -> KeyId {
        KeyId(*Sha256::digest(self.0).first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// Formats the DER in base64.
impl fmt::Display for EncodedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&STANDARD.encode(self.0))
    }
}

impl fmt::Debug for EncodedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncodedKey({})", self.id())
    }
}

/// Names a key pair: the first 8 bytes of the SHA-256 of its [`EncodedKey`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub [u8; 8]);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a key id, which has 16 hexadecimal digits in lower case")]
pub struct KeyIdError(pub String);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyId({self})")
    }
}

impl FromStr for KeyId {
    type Err = KeyIdError;

    fn from_str(text: &str) -> Result<KeyId, KeyIdError> {
        text::hexadecimal_bytes(text).map(KeyId).ok_or_else(|| KeyIdError(text.to_owned()))
    }
}
