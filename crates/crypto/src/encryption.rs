//! Encrypts and decrypts bodies with HPKE in base mode: DHKEM(P-256), HKDF-SHA256 and AES-128-GCM.
//!
//! The primitives are ring's, whose assembly is several times faster than portable code. Only the recipient's key
//! agreement is p256's, because ring has none with a stored key.

use bytes::Bytes;
use handfast_protocol::{ENCRYPTION_HEADER, KeyId, Properties};
use ring::aead::Aad;
use ring::agreement::{ECDH_P256, EphemeralPrivateKey, UnparsedPublicKey, agree_ephemeral};
use ring::rand::SystemRandom;

use crate::key_schedule::key_and_nonce;
use crate::keys::{HAS_RANDOMNESS, PrivateKey, PublicKey};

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
        let ephemeral = EphemeralPrivateKey::generate(&ECDH_P256, &SystemRandom::new()).expect(HAS_RANDOMNESS);
        let encapsulated = ephemeral.compute_public_key().expect("ring has generated the key");
        let (encapsulated, recipient) = (encapsulated.as_ref(), self.encoded());
        let agreed = agree_ephemeral(ephemeral, &UnparsedPublicKey::new(&ECDH_P256, recipient.point()), |secret| {
            key_and_nonce(secret, encapsulated, recipient.point(), info)
        });
        let (key, nonce) = agreed.expect("the point was checked when the key was read");
        let mut sealed = Vec::with_capacity(plaintext.len() + ENCRYPTION_OVERHEAD);
        sealed.extend_from_slice(encapsulated);
        sealed.extend_from_slice(plaintext);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut sealed[ENCAPSULATED_KEY_BYTES..]);
        sealed.extend_from_slice(tag.expect("AES-GCM takes up to 64 GiB").as_ref());
        sealed
    }
}

impl PrivateKey {
    /// Reverses [`PublicKey::seal`].
    pub fn open(&self, info: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.open_with(info, b"", sealed)
    }

    fn open_with(&self, info: &[u8], aad: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (encapsulated, ciphertext) = sealed.split_at_checked(ENCAPSULATED_KEY_BYTES)?;
        // This refuses a point that is not on the curve, and any form but the uncompressed one has another length.
        let sender = p256::PublicKey::from_sec1_bytes(encapsulated).ok()?;
        let secret = self.secret().diffie_hellman(&sender);
        let (key, nonce) =
            key_and_nonce(secret.raw_secret_bytes(), encapsulated, self.public_key().encoded().point(), info);
        let mut plaintext = ciphertext.to_vec();
        let length = key.open_in_place(nonce, Aad::from(aad), &mut plaintext).ok()?.len();
        plaintext.truncate(length);
        Some(plaintext)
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
    use hpke::aead::AesGcm128;
    use hpke::kdf::HkdfSha256;
    use hpke::kem::DhP256HkdfSha256 as P256;
    use hpke::{Deserializable, Kem, OpModeR, OpModeS, Serializable};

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

    /// Earlier releases encrypt and decrypt with the crate hpke.
    #[test]
    fn another_implementation_agrees_in_both_directions() {
        let key = PrivateKey::generate();
        let secret = <P256 as Kem>::PrivateKey::from_bytes(&key.secret().to_bytes()).unwrap();
        for (info, plaintext) in [(&b""[..], vec![]), (b"handfast-1", vec![7; 1000])] {
            let ours = key.public_key().seal(info, &plaintext);
            let (encapsulated, ciphertext) = ours.split_at(ENCAPSULATED_KEY_BYTES);
            let encapsulated = <P256 as Kem>::EncappedKey::from_bytes(encapsulated).unwrap();
            let open = hpke::single_shot_open::<AesGcm128, HkdfSha256, P256>;
            assert_eq!(open(&OpModeR::Base, &secret, &encapsulated, info, ciphertext, b"").unwrap(), plaintext);

            let seal = hpke::single_shot_seal::<AesGcm128, HkdfSha256, P256>;
            let (encapsulated, ciphertext) =
                seal(&OpModeS::Base, &P256::sk_to_pk(&secret), info, &plaintext, b"").unwrap();
            assert_eq!(key.open(info, &[&encapsulated.to_bytes()[..], &ciphertext].concat()).unwrap(), plaintext);
        }
    }

    #[test]
    fn a_changed_or_shortened_body_does_not_open() {
        let key = PrivateKey::generate();
        let sealed = key.public_key().seal(b"", b"100");
        for at in [0, 1, ENCAPSULATED_KEY_BYTES - 1, ENCAPSULATED_KEY_BYTES, sealed.len() - 1] {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!((key.open(b"", &changed), key.open(b"", &sealed[..at])), (None, None), "{at}");
        }
    }
}
