//! Derives the key and nonce of an encrypted body from the Diffie-Hellman secret, as RFC 9180 does in sections 4.1 and
//! 5.1 for the base mode. The names of the values are the RFC's.

use ring::aead::{AES_128_GCM, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac::{Context, HMAC_SHA256, Key, Tag};

/// The `suite_id` of DHKEM(P-256, HKDF-SHA256), and that of its combination with HKDF-SHA256 and AES-128-GCM.
const KEM: &[u8] = b"KEM\x00\x10";
const SUITE: &[u8] = b"HPKE\x00\x10\x00\x01\x00\x01";

const VERSION: &[u8] = b"HPKE-v1";
const MODE_BASE: u8 = 0;

/// The key encrypts one message, so its nonce is `base_nonce`.
pub(crate) fn key_and_nonce(dh: &[u8], enc: &[u8], recipient: &[u8], info: &[u8]) -> (LessSafeKey, Nonce) {
    let eae_prk = labeled_extract(KEM, b"", b"eae_prk", dh);
    let shared_secret: [u8; 32] = labeled_expand(KEM, &eae_prk, b"shared_secret", &[enc, recipient].concat());

    let psk_id_hash = labeled_extract(SUITE, b"", b"psk_id_hash", b"");
    let info_hash = labeled_extract(SUITE, b"", b"info_hash", info);
    let context = [&[MODE_BASE], psk_id_hash.as_ref(), info_hash.as_ref()].concat();
    let secret = labeled_extract(SUITE, &shared_secret, b"secret", b"");
    let key: [u8; 16] = labeled_expand(SUITE, &secret, b"key", &context);
    let base_nonce: [u8; NONCE_LEN] = labeled_expand(SUITE, &secret, b"base_nonce", &context);

    let key = UnboundKey::new(&AES_128_GCM, &key).expect("AES-128 has keys of 16 bytes");
    (LessSafeKey::new(key), Nonce::assume_unique_for_key(base_nonce))
}

/// ring's HKDF hides the result of an extraction, which the key schedule needs.
fn labeled_extract(suite: &[u8], salt: &[u8], label: &[u8], ikm: &[u8]) -> Tag {
    hmac(salt, &[VERSION, suite, label, ikm])
}

/// No result is longer than a digest, so it is the beginning of HKDF's first block.
fn labeled_expand<const LENGTH: usize>(suite: &[u8], prk: &Tag, label: &[u8], info: &[u8]) -> [u8; LENGTH] {
    let block = hmac(prk.as_ref(), &[&(LENGTH as u16).to_be_bytes(), VERSION, suite, label, info, &[1]]);
    *block.as_ref().first_chunk().expect("a digest has 32 bytes")
}

fn hmac(key: &[u8], parts: &[&[u8]]) -> Tag {
    let mut context = Context::with_key(&Key::new(HMAC_SHA256, key));
    parts.iter().for_each(|part| context.update(part));
    context.sign()
}
