//! Encrypts and decrypts bodies with HPKE in base mode: DHKEM(P-256), HKDF-SHA256 and AES-128-GCM.

use bytes::Bytes;
use handfast_protocol::{ENCRYPTION_HEADER, KeyId, Properties};
use hpke::aead::AesGcm128;
use hpke::kdf::HkdfSha256;
use hpke::kem::DhP256HkdfSha256;
use hpke::{Deserializable, Kem, OpModeR, OpModeS, Serializable};

use crate::keys::{PrivateKey, PublicKey};

const ENCAPSULATED_KEY_BYTES: usize = 65;

/// How much longer an encrypted body is than its plaintext: the encapsulated key and AES-GCM's tag.
pub const ENCRYPTION_OVERHEAD: usize = ENCAPSULATED_KEY_BYTES + 16;

/// Why a message could not be decrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadEncryption {
    #[error("the message is not encrypted")]
    Plaintext,
    #[error("the encryption header is malformed")]
    Malformed,
    #[error("encrypted for key {0}")]
    OtherKey(KeyId),
    #[error("the message cannot be decrypted; its body or its signer has changed since it was encrypted")]
    Changed,
}

impl PublicKey {
    /// Returns the encapsulated key and the ciphertext. Only the same `info` opens them.
    pub fn seal(&self, info: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let key = <DhP256HkdfSha256 as Kem>::PublicKey::from_bytes(self.encoded().point());
        let key = key.expect("the point was checked when the key was read");
        let sealed = hpke::single_shot_seal::<AesGcm128, HkdfSha256, DhP256HkdfSha256>(
            &OpModeS::Base,
            &key,
            info,
            plaintext,
            b"",
        );
        let (encapsulated, ciphertext) = sealed.expect("AES-GCM takes up to 64 GiB");
        [&encapsulated.to_bytes()[..], &ciphertext].concat()
    }
}

impl PrivateKey {
    /// Reverses [`PublicKey::seal`].
    pub fn open(&self, info: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.open_with(info, b"", sealed)
    }

    fn open_with(&self, info: &[u8], aad: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (encapsulated, ciphertext) = sealed.split_at_checked(ENCAPSULATED_KEY_BYTES)?;
        let encapsulated = <DhP256HkdfSha256 as Kem>::EncappedKey::from_bytes(encapsulated).ok()?;
        let key = <DhP256HkdfSha256 as Kem>::PrivateKey::from_bytes(&self.secret().to_bytes()).ok()?;
        let open = hpke::single_shot_open::<AesGcm128, HkdfSha256, DhP256HkdfSha256>;
        open(&OpModeR::Base, &key, &encapsulated, info, ciphertext, aad).ok()
    }
}

/// HPKE's `info`. It names the signer, so that nobody can sign another sender's ciphertext (S23).
pub(crate) fn info(signer: Option<KeyId>) -> Vec<u8> {
    format!("handfast-1{}", signer.map(|key| key.to_string()).unwrap_or_default()).into_bytes()
}

/// Returns the plaintext of a message that is encrypted for one of `keys`. It does not verify a signature.
pub fn decrypt(keys: &[PrivateKey], properties: &Properties, body: &[u8]) -> Result<Bytes, BadEncryption> {
    if !properties.has_header(ENCRYPTION_HEADER) {
        return Err(BadEncryption::Plaintext);
    }
    let recipient = properties.encrypted_for().ok_or(BadEncryption::Malformed)?;
    let key = keys.iter().find(|key| key.id() == recipient).ok_or(BadEncryption::OtherKey(recipient))?;
    let signature = properties.signature().transpose().map_err(|_| BadEncryption::Changed)?;
    key.open(&info(signature.map(|header| header.key)), body).map(Bytes::from).ok_or(BadEncryption::Changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(digits: &str) -> Vec<u8> {
        (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
    }

    /// RFC 9180, A.3.1: `skRm`, `pkRm`, `enc`, and the encryption with sequence number 0.
    #[test]
    fn the_vector_of_rfc_9180_opens() {
        let secret = bytes("f3ce7fdae57e1a310d87f1ebbde6f328be0a99cdbcadf4d6589cf29de4b8ffd2");
        let key = PrivateKey::of(p256::SecretKey::from_slice(&secret).unwrap()).unwrap();
        let point = "04fe8c19ce0905191ebc298a9245792531f26f0cece2460639e8bc39cb7f706a82\
                     6a779b4cf969b8a0e539c7f62fb3d30ad6aa8f80e30f1d128aafd68a2ce72ea0";
        assert_eq!(key.public_key().encoded().point(), bytes(point));
        let sealed = bytes(
            "04a92719c6195d5085104f469a8b9814d5838ff72b60501e2c4466e5e67b325ac9\
             8536d7b61a1af4b78e5b7f951c0900be863c403ce65c9bfcb9382657222d18c4\
             5ad590bb8baa577f8619db35a36311226a896e7342a6d836d8b7bcd2f20b6c7f9076ac232e3ab2523f39513434",
        );
        let (info, plaintext) = (b"Ode on a Grecian Urn", b"Beauty is truth, truth beauty");
        assert_eq!(key.open_with(info, b"Count-0", &sealed).unwrap(), plaintext);
        assert_eq!(key.open_with(info, b"Count-1", &sealed), None);

        let own = key.public_key().seal(info, plaintext);
        assert_eq!(
            (own.len(), key.open(info, &own).unwrap()),
            (plaintext.len() + ENCRYPTION_OVERHEAD, plaintext.to_vec())
        );
    }
}
