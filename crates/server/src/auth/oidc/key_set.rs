//! An issuer's signing keys, read from a JSON Web Key Set (RFC 7517). Each key has exactly one algorithm, so a token
//! cannot choose how it is verified (RFC 8725, 3.1).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

use super::TokenError;
use super::limits::KEYS_TRIED_MAX;

/// The first byte of an uncompressed point on a curve.
const UNCOMPRESSED: u8 = 4;

#[derive(Debug, Clone, Default)]
pub struct KeySet(Vec<(Option<String>, Key)>);

#[derive(Debug, Clone)]
enum Key {
    Rs256(RsaPublicKeyComponents<Vec<u8>>),
    Ps256(RsaPublicKeyComponents<Vec<u8>>),
    Es256(Vec<u8>),
}

impl KeySet {
    /// Skips the keys for encryption and for other algorithms. Returns `None` if the document is no key set.
    pub fn read(document: &Value) -> Option<KeySet> {
        let read = |key: &Value| Some((key["kid"].as_str().map(str::to_owned), Key::read(key)?));
        Some(KeySet(document["keys"].as_array()?.iter().filter_map(read).collect()))
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn verify(
        &self,
        id: Option<&str>,
        algorithm: &str,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), TokenError> {
        let named = || self.0.iter().filter(|(known, _)| id.is_none() || known.as_deref() == id).map(|(_, key)| key);
        let usable = || named().filter(|key| key.algorithm() == algorithm);
        if usable().take(KEYS_TRIED_MAX).any(|key| key.verifies(signed, signature)) {
            Ok(())
        } else if id.is_none() || named().next().is_none() {
            // Without an id, a new key looks like a wrong signature.
            Err(TokenError::UnknownKey)
        } else if usable().next().is_none() {
            Err(TokenError::Algorithm)
        } else {
            Err(TokenError::Signature)
        }
    }
}

impl Key {
    fn read(key: &Value) -> Option<Key> {
        let may_verify = key["key_ops"].as_array().is_none_or(|all| all.iter().any(|operation| operation == "verify"));
        if !may_verify || key.get("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
        // Some providers put a sign byte in front, which ring refuses.
        let number = |name: &str| Some(Vec::from_iter(bytes(name)?.into_iter().skip_while(|byte| *byte == 0)));
        let rsa = || Some(RsaPublicKeyComponents { n: number("n")?, e: number("e")? });
        match (key["kty"].as_str()?, key["alg"].as_str()) {
            // Entra ID names no algorithm, and RS256 is the default of OpenID Connect.
            ("RSA", None | Some("RS256")) => rsa().map(Key::Rs256),
            ("RSA", Some("PS256")) => rsa().map(Key::Ps256),
            ("EC", None | Some("ES256")) if key["crv"] == "P-256" => {
                Some(Key::Es256([vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat()))
            }
            _ => None,
        }
    }

    fn algorithm(&self) -> &'static str {
        match self {
            Key::Rs256(_) => "RS256",
            Key::Ps256(_) => "PS256",
            Key::Es256(_) => "ES256",
        }
    }

    fn verifies(&self, signed: &[u8], proof: &[u8]) -> bool {
        let verified = match self {
            Key::Rs256(key) => key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, signed, proof),
            Key::Ps256(key) => key.verify(&signature::RSA_PSS_2048_8192_SHA256, signed, proof),
            Key::Es256(point) => {
                UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point).verify(signed, proof)
            }
        };
        verified.is_ok()
    }
}
