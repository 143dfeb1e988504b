//! P-256 keys, and the signing of bytes with them.

use std::fmt;
use std::sync::Arc;

use handfast_protocol::{EncodedKey, KeyId};
use p256::SecretKey;
use p256::elliptic_curve::sec1::ToSec1Point;
use p256::pkcs8::{DecodePrivateKey, DecodePublicKey};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, UnparsedPublicKey};

use crate::pem;

pub(crate) const HAS_RANDOMNESS: &str = "the operating system provides random numbers";

/// Why a text is not the key that is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    #[error(
        "this is not a key in PEM format, saved as ASCII or UTF-8; a P-256 key is needed, as from: handfast keypair \
         create NAME"
    )]
    NotPem,
    #[error(
        "this is a key of another kind, or a damaged one; a P-256 key is needed, as from: handfast keypair create NAME"
    )]
    OtherKind,
    #[error("this is a public key; a private key is needed, such as NAME.key")]
    Public,
    #[error("this is a private key; a public key is needed, such as NAME.pub")]
    Private,
    #[error("this key has a passphrase; a private key without one is needed, as from: openssl pkey -in FILE")]
    Passphrase,
    #[error("this is a certificate; a P-256 key is needed, as from: handfast keypair create NAME")]
    Certificate,
}

/// A P-256 public key, which verifies signatures or names the recipient of encrypted messages.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey {
    encoded: EncodedKey,
    id: KeyId,
}

impl PublicKey {
    pub fn from_pem(text: &str) -> Result<PublicKey, KeyError> {
        match pem::first_block(text).ok_or(KeyError::NotPem)? {
            ("PUBLIC KEY", block) => PublicKey::from_der(&pem::decode(block).ok_or(KeyError::NotPem)?),
            (label, _) if label.ends_with("PRIVATE KEY") => Err(KeyError::Private),
            ("CERTIFICATE", _) => Err(KeyError::Certificate),
            _ => Err(KeyError::OtherKind),
        }
    }

    /// Reads a SubjectPublicKeyInfo, and checks that its point is on the curve.
    pub fn from_der(der: &[u8]) -> Result<PublicKey, KeyError> {
        p256::PublicKey::from_public_key_der(der).map(|key| PublicKey::of(&key)).map_err(|_| KeyError::OtherKind)
    }

    fn of(key: &p256::PublicKey) -> PublicKey {
        let encoded = EncodedKey::from_point(key.to_sec1_point(false).as_bytes()).expect("the point is uncompressed");
        PublicKey { encoded, id: encoded.id() }
    }

    pub fn to_pem(&self) -> String {
        pem::encode("PUBLIC KEY", self.encoded.der())
    }

    /// The key as requests and settings take it.
    pub fn encoded(&self) -> EncodedKey {
        self.encoded
    }

    pub fn id(&self) -> KeyId {
        self.id
    }

    /// Whether `signature` is this key's signature of `bytes`.
    pub fn has_signed(&self, bytes: &[u8], signature: &[u8; 64]) -> bool {
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, self.encoded.point()).verify(bytes, signature).is_ok()
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({})", self.id)
    }
}

/// A P-256 private key, which signs or decrypts messages. Cloning is cheap, and debug output has only the key id.
#[derive(Clone)]
pub struct PrivateKey(Arc<Pair>);

struct Pair {
    secret: SecretKey,
    signing: EcdsaKeyPair,
    public: PublicKey,
}

impl PrivateKey {
    pub fn generate() -> PrivateKey {
        PrivateKey::from_pem(&generate_pem()).expect("ring writes PKCS #8")
    }

    /// Reads PKCS #8 (`PRIVATE KEY`) or SEC 1 (`EC PRIVATE KEY`).
    pub fn from_pem(text: &str) -> Result<PrivateKey, KeyError> {
        let (label, block) = pem::first_block(text).ok_or(KeyError::NotPem)?;
        let der = || pem::decode(block).ok_or(KeyError::NotPem);
        let secret = match label {
            "ENCRYPTED PRIVATE KEY" => return Err(KeyError::Passphrase),
            "EC PRIVATE KEY" if block.contains("Proc-Type:") => return Err(KeyError::Passphrase),
            "PRIVATE KEY" => SecretKey::from_pkcs8_der(&der()?).ok(),
            "EC PRIVATE KEY" => SecretKey::from_sec1_der(&der()?).ok(),
            "PUBLIC KEY" => return Err(KeyError::Public),
            "CERTIFICATE" => return Err(KeyError::Certificate),
            _ => None,
        };
        secret.and_then(PrivateKey::of).ok_or(KeyError::OtherKind)
    }

    pub(crate) fn of(secret: SecretKey) -> Option<PrivateKey> {
        let (public, algorithm) = (PublicKey::of(&secret.public_key()), &ECDSA_P256_SHA256_FIXED_SIGNING);
        let (scalar, point) = (secret.to_bytes(), public.encoded.point());
        let signing = EcdsaKeyPair::from_private_key_and_public_key(algorithm, &scalar, point, &SystemRandom::new());
        Some(PrivateKey(Arc::new(Pair { secret, signing: signing.ok()?, public })))
    }

    pub fn public_key(&self) -> &PublicKey {
        &self.0.public
    }

    pub fn id(&self) -> KeyId {
        self.0.public.id
    }

    /// Returns ECDSA's r and s for the SHA-256 of `bytes`.
    pub fn sign(&self, bytes: &[u8]) -> [u8; 64] {
        let signature = self.0.signing.sign(&SystemRandom::new(), bytes).expect(HAS_RANDOMNESS);
        signature.as_ref().try_into().expect("r and s have 32 bytes each")
    }

    pub(crate) fn secret(&self) -> &SecretKey {
        &self.0.secret
    }
}

/// Returns a new private key as PKCS #8.
pub(crate) fn generate_pem() -> String {
    let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
    pem::encode("PRIVATE KEY", document.expect(HAS_RANDOMNESS).as_ref())
}

impl PartialEq for PrivateKey {
    fn eq(&self, other: &PrivateKey) -> bool {
        self.public_key() == other.public_key()
    }
}

impl Eq for PrivateKey {}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PrivateKey({})", self.id())
    }
}
