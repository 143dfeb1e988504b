//! The headers of signed and encrypted messages, which any sender writes, and key files.

use bytes::Bytes;
use handfast_crypto::{PrivateKey, PublicKey, Signed};
use handfast_protocol::{
    ENCRYPTION_HEADER, EncodedKey, Properties, SIGNATURE_HEADER, SignatureHeader, encryption_header,
};

/// Whatever is accepted has only that one text, so a receiver can recognize a message that is sent again.
pub fn check(bytes: &[u8]) {
    let headers = [SIGNATURE_HEADER, ENCRYPTION_HEADER].map(|name| (name.to_owned(), Bytes::copy_from_slice(bytes)));
    let properties = Properties { extension: headers.into(), ..Properties::default() };
    if let Some(header) = SignatureHeader::parse(bytes) {
        assert_eq!(header.to_string().as_bytes(), bytes);
        let signed = Signed { properties: &properties, order_key: None, body_digest: [7; 32] };
        assert!(signed.bytes(&header).ends_with(&[7; 32]));
    }
    if let Some(key) = properties.encrypted_for() {
        assert_eq!(encryption_header(key), bytes);
    }
    let text = String::from_utf8_lossy(bytes);
    if let Some(key) = EncodedKey::from_text(&text) {
        assert_eq!(EncodedKey::from_text(&key.to_string()), Some(key));
    }
    let private = PrivateKey::from_pem(&text).map(|key| key.public_key().clone());
    if let Ok(key) = PublicKey::from_pem(&text).or(private) {
        assert_eq!(PublicKey::from_pem(&key.to_pem()), Ok(key));
    }
}
