//! Signs and verifies messages (S18).

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use handfast_protocol::{
    BadSignature, ENCRYPTION_HEADER, KeyId, Nonce, Properties, SIGNATURE_HEADER, SignatureHeader, Timestamp,
    signed_name,
};
use ring::digest::{Context, SHA256};
use ring::rand::SystemRandom;

use crate::keys::{HAS_RANDOMNESS, PrivateKey, PublicKey};

/// The parts of a message that a signature covers, besides its own fields.
#[derive(Debug, Clone, Copy)]
pub struct Signed<'a> {
    pub properties: &'a Properties,
    pub order_key: Option<&'a str>,
    /// The [`digest`] of the body as it is stored, which may be ciphertext.
    pub body_digest: [u8; 32],
}

/// Who has signed a message, according to a verified signature.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Signer {
    /// The user for whom the key is registered, or the name under which it is trusted.
    pub name: String,
    pub key: KeyId,
    /// The same message can be sent twice. To process it once, store this under a unique key.
    pub nonce: Nonce,
    /// By the signer's clock.
    pub signed_at: Timestamp,
}

/// The SHA-256 of a body that is read in parts.
#[derive(Clone)]
pub struct BodyDigest(Context);

impl Default for BodyDigest {
    fn default() -> BodyDigest {
        BodyDigest(Context::new(&SHA256))
    }
}

impl BodyDigest {
    #[must_use]
    pub fn with(mut self, part: &[u8]) -> BodyDigest {
        self.0.update(part);
        self
    }

    pub fn finish(self) -> [u8; 32] {
        self.0.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

impl fmt::Debug for BodyDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BodyDigest(..)")
    }
}

pub fn digest(body: &[u8]) -> [u8; 32] {
    BodyDigest::default().with(body).finish()
}

impl Signed<'_> {
    /// Returns the signature header, if the message has a well-formed one.
    pub fn header(&self) -> Result<SignatureHeader, BadSignature> {
        self.properties.signature().unwrap_or(Err(BadSignature::Missing))
    }

    /// Checks that the signer `name` has signed the message with `key`, and for `queue`.
    pub fn signer(&self, name: &str, key: &PublicKey, queue: &str) -> Result<Signer, BadSignature> {
        let header = verify(key, self)?;
        header.check_queue(queue)?;
        Ok(Signer { name: name.to_owned(), key: header.key, nonce: header.nonce, signed_at: header.signed_at })
    }

    pub(crate) fn sign(&self, key: &PrivateKey, queue: &str) -> SignatureHeader {
        let signed_at = Timestamp(0).after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        let nonce = Nonce(ring::rand::generate(&SystemRandom::new()).expect(HAS_RANDOMNESS).expose());
        let header = SignatureHeader { key: key.id(), signed_at, nonce, signature: [0; 64], queue: signed_name(queue) };
        SignatureHeader { signature: key.sign(&self.bytes(&header)), ..header }
    }

    /// Returns the bytes that are signed, given the other fields of `header`.
    pub fn bytes(&self, header: &SignatureHeader) -> Vec<u8> {
        let Properties { label, correlation_id, response_queue, priority, extension, .. } = self.properties;
        let is_covered = |name: &str| !name.starts_with("handfast-") || name == ENCRYPTION_HEADER;
        let mut headers: Vec<_> = extension.iter().filter(|(name, _)| is_covered(name)).collect();
        // Some clients keep headers in a map. The sort is stable, so the values of one name keep their order.
        headers.sort_by_key(|(name, _)| name);
        let mut bytes = Vec::with_capacity(256);
        let mut add = |part: &[u8]| {
            bytes.extend_from_slice(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
            bytes.extend_from_slice(part);
        };
        let (key, time, nonce) = (header.key.to_string(), header.signed_at.0.to_string(), header.nonce.to_string());
        [SIGNATURE_HEADER, "1", &key, &time, &nonce, &header.queue, label]
            .map(str::as_bytes)
            .into_iter()
            .for_each(&mut add);
        add(correlation_id);
        add(self.order_key.unwrap_or_default().as_bytes());
        add(&[b'0' + priority.get()]);
        add(response_queue.as_ref().map(|queue| signed_name(queue.as_str())).unwrap_or_default().as_bytes());
        add(headers.len().to_string().as_bytes());
        for (name, value) in headers {
            add(name.as_bytes());
            add(value);
        }
        add(&self.body_digest);
        bytes
    }
}

/// Checks that the message is as `key` has signed it, and returns its header. The caller must check the header's queue.
pub fn verify(key: &PublicKey, message: &Signed<'_>) -> Result<SignatureHeader, BadSignature> {
    let header = message.header()?;
    if header.key != key.id() {
        return Err(BadSignature::NotTrusted(header.key));
    }
    if key.has_signed(&message.bytes(&header), &header.signature) { Ok(header) } else { Err(BadSignature::Changed) }
}
