//! The headers of signed and encrypted messages. `docs/internals/formats.md` has the bytes that a signature covers.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;

use crate::{KeyId, Properties, Timestamp, text};

/// The header that holds a [`SignatureHeader`].
pub const SIGNATURE_HEADER: &str = "handfast-signature";

/// The header that names the key for which the body is encrypted.
pub const ENCRYPTION_HEADER: &str = "handfast-encryption";

/// What a message says about its signature. Anybody can write such a header, so it proves nothing until it is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignatureHeader {
    pub key: KeyId,
    /// By the signer's clock.
    pub signed_at: Timestamp,
    pub nonce: Nonce,
    /// ECDSA's r and s.
    pub signature: [u8; 64],
    /// The [`signed_name`] of the queue for which the message is meant.
    pub queue: String,
}

/// The random bytes that tell one signing from another. A message that is sent again has the same nonce.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Nonce(pub [u8; 16]);

impl fmt::Display for Nonce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Why a message does not count as signed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadSignature {
    #[error("bad signature: the message is not signed")]
    Missing,
    #[error("bad signature: the header is malformed")]
    Malformed,
    #[error("bad signature: key {0} is not trusted")]
    NotTrusted(KeyId),
    #[error("bad signature: key {0} is not registered")]
    NotRegistered(KeyId),
    #[error("bad signature: key {0} was dropped before the message arrived")]
    Dropped(KeyId),
    #[error("bad signature: key {key} is not a current signing key of {user}; see: handfast user signing-key --help")]
    NotOfSender { key: KeyId, user: String },
    #[error("bad signature: it was signed for queue {signed}, not {expected}")]
    OtherQueue { signed: String, expected: String },
    #[error("bad signature: the message was changed after it was signed")]
    Changed,
}

/// Returns a queue's name as signatures have it: up to its first `@`, because servers rewrite the rest, and in lower
/// case.
pub fn signed_name(queue: &str) -> String {
    queue.split_once('@').map_or(queue, |(name, _)| name).to_lowercase()
}

impl SignatureHeader {
    /// Accepts only what [`fmt::Display`] writes, so that a signature has one text and one nonce.
    pub fn parse(value: &[u8]) -> Option<SignatureHeader> {
        let mut fields = std::str::from_utf8(value).ok()?.strip_prefix("1 ")?.splitn(5, ' ');
        let key = fields.next()?.parse().ok()?;
        let time = fields.next()?;
        let signed_at = Timestamp(time.parse().ok().filter(|millis: &u64| millis.to_string() == time)?);
        let nonce = Nonce(text::hexadecimal_bytes(fields.next()?)?);
        let signature = STANDARD_NO_PAD.decode(fields.next()?).ok()?.try_into().ok()?;
        Some(SignatureHeader { key, signed_at, nonce, signature, queue: fields.next()?.to_owned() })
    }

    /// Checks that the message was signed for this queue (S18).
    pub fn check_queue(&self, queue: &str) -> Result<(), BadSignature> {
        match signed_name(queue) {
            expected if expected == self.queue => Ok(()),
            expected => Err(BadSignature::OtherQueue { signed: self.queue.clone(), expected }),
        }
    }
}

impl fmt::Display for SignatureHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SignatureHeader { key, signed_at, nonce, signature, queue } = self;
        write!(f, "1 {key} {} {nonce} {} {queue}", signed_at.0, STANDARD_NO_PAD.encode(signature))
    }
}

/// Returns the value of [`ENCRYPTION_HEADER`].
pub fn encryption_header(recipient: KeyId) -> Bytes {
    format!("1 {recipient}").into()
}

impl Properties {
    #[inline]
    pub fn has_header(&self, name: &str) -> bool {
        self.extension.iter().any(|(header, _)| header == name)
    }

    /// Parses the signature header without verifying it. Returns `None` if the message has none.
    pub fn signature(&self) -> Option<Result<SignatureHeader, BadSignature>> {
        let parse = || self.only_header(SIGNATURE_HEADER).and_then(SignatureHeader::parse);
        self.has_header(SIGNATURE_HEADER).then(|| parse().ok_or(BadSignature::Malformed))
    }

    /// Returns the key for which the body is encrypted, or `None` unless the message has one well-formed header for it.
    pub fn encrypted_for(&self) -> Option<KeyId> {
        std::str::from_utf8(self.only_header(ENCRYPTION_HEADER)?).ok()?.strip_prefix("1 ")?.parse().ok()
    }

    fn only_header(&self, name: &str) -> Option<&[u8]> {
        let mut values = self.extension.iter().filter(|(header, _)| header == name).map(|(_, value)| &value[..]);
        values.next().filter(|_| values.next().is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_has_one_text() {
        let (key, nonce) = (KeyId([0xab; 8]), Nonce([0xcd; 16]));
        let header = SignatureHeader { key, signed_at: Timestamp(17), nonce, signature: [0; 64], queue: "a b".into() };
        let text = header.to_string();
        assert_eq!(SignatureHeader::parse(text.as_bytes()), Some(header));
        let others =
            [("1 ab", "2 ab"), ("1 ab", "1 AB"), (" 17", " 017"), (" 17", " +17"), (" cd", " CD"), (" cd", "  cd")];
        for (part, other) in others.into_iter().chain([("A a b", "B a b"), ("A a b", "A== a b"), (" a b", "")]) {
            assert_eq!(SignatureHeader::parse(text.replacen(part, other, 1).as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn a_repeated_header_is_malformed() {
        let header = (ENCRYPTION_HEADER.to_owned(), encryption_header(KeyId([1; 8])));
        let with = |count| Properties { extension: vec![header.clone(); count], ..Properties::default() };
        assert_eq!([0, 1, 2].map(|count| with(count).encrypted_for()), [None, Some(KeyId([1; 8])), None]);
    }
}
