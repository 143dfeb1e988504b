//! Checks the crate against the test vectors that all clients share. Another implementation has generated them.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use std::os::unix::fs::PermissionsExt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use handfast_crypto::{
    KeyFileError, PrivateKey, Protection, PublicKey, Signed, TrustedKeys, create_key_files, decrypt, digest,
};
use handfast_protocol::{Priority, Properties, QueueName, SIGNATURE_HEADER};
use serde_json::{Value, json};

fn vectors() -> Value {
    serde_json::from_str(include_str!("../../../clients/conformance/vectors/crypto.json")).unwrap()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn bytes(value: &Value) -> Bytes {
    STANDARD.decode(text(value)).unwrap().into()
}

fn private(vectors: &Value, name: &str) -> PrivateKey {
    PrivateKey::from_pem(text(&vectors["keys"][name]["private"])).unwrap()
}

fn properties(message: &Value) -> Properties {
    let header = |pair: &Value| (text(&pair[0]).to_owned(), bytes(&pair[1]));
    Properties {
        label: text(&message["label"]).to_owned(),
        correlation_id: bytes(&message["correlation_id"]),
        response_queue: message["response_queue"].as_str().map(|queue| QueueName::new(queue).unwrap()),
        priority: Priority::new(message["priority"].as_u64().unwrap().try_into().unwrap()).unwrap(),
        extension: message["headers"].as_array().unwrap().iter().map(header).collect(),
        ..Properties::default()
    }
}

#[track_caller]
fn assert_result(case: &Value, step: &str, found: Result<Value, String>) {
    let (name, expected) = (&case["name"], &case[step]);
    match (found, expected["error"].as_str()) {
        _ if expected.is_null() => {}
        (Err(error), Some(beginning)) => assert!(error.starts_with(beginning), "{name}: {error}"),
        (found, _) => assert_eq!(found.as_ref(), Ok(expected), "{name}"),
    }
}

#[test]
fn s18_s23_each_message_has_its_result() {
    let vectors = vectors();
    let trust = |trusted: TrustedKeys, name| trusted.with(name, private(&vectors, name).public_key().clone());
    let trusted = ["shop", "bank"].into_iter().fold(TrustedKeys::new(), trust);
    let keys = ["bank", "payroll"].map(|name| private(&vectors, name));
    for case in vectors["messages"].as_array().unwrap() {
        let (properties, body) = (properties(&case["message"]), bytes(&case["message"]["body"]));
        let order_key = case["message"]["key"].as_str();
        let signed = Signed { properties: &properties, order_key, body_digest: digest(&body) };
        if let Some(expected) = case["covered"].as_str() {
            let covered = signed.bytes(&signed.header().unwrap());
            let digits: Vec<_> = covered.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(digits.concat(), expected, "{}", case["name"]);
        }
        let queue = QueueName::to_read(case["signed_for"].as_str().unwrap_or(text(&case["queue"]))).unwrap();
        let signer = trusted.verify(&signed, queue.whole().as_str()).map(|signer| {
            let (key, nonce) = (signer.key.to_string(), signer.nonce.to_string());
            json!({"signer": signer.name, "key_id": key, "nonce": nonce, "signed_at_ms": signer.signed_at.0})
        });
        assert_result(case, "verify", signer.map_err(|bad| bad.to_string()));
        let plaintext = decrypt(&keys, &properties, &body).map(|body| json!({"body": STANDARD.encode(body)}));
        assert_result(case, "decrypt", plaintext.map_err(|bad| bad.to_string()));
    }
}

#[test]
fn each_key_file_has_its_id_or_is_refused() {
    for case in vectors()["key_files"].as_array().unwrap() {
        let id = match text(&case["kind"]) {
            "private" => PrivateKey::from_pem(text(&case["text"])).map(|key| key.id()),
            _ => PublicKey::from_pem(text(&case["text"])).map(|key| key.id()),
        };
        assert_eq!(json!(id.ok().map(|id| id.to_string())), case["id"], "{}", case["name"]);
    }
}

#[test]
fn s23_a_ciphertext_is_bound_to_its_signer() {
    let [shop, thief, payroll] = [(); 3].map(|()| PrivateKey::generate());
    let (mut properties, mut body) = (Properties::default(), Bytes::from("100"));
    let protection = Protection::new(Some(shop), Some(payroll.public_key().clone()));
    protection.apply("payroll", None, &mut properties, &mut body).unwrap();
    let keys = [payroll];
    assert_eq!(decrypt(&keys, &properties, &body).unwrap(), "100");

    let thief = Protection::new(Some(thief), None);
    let mut own = Properties::default();
    thief.apply("payroll", None, &mut own, &mut body).unwrap();
    assert!(thief.apply("payroll", None, &mut properties, &mut body).is_err());
    properties.extension.retain(|(name, _)| name != SIGNATURE_HEADER);
    properties.extension.extend(own.extension);
    assert!(decrypt(&keys, &properties, &body).is_err());
}

#[test]
fn key_files_are_private_and_never_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let [private, public, other] = ["shop.key", "shop.pub", "other.key"].map(|name| directory.path().join(name));
    let key = create_key_files(&private, &public).unwrap();
    assert_eq!(private.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(matches!(create_key_files(&other, &public), Err(KeyFileError::Exists { .. })));
    assert!(!other.exists());
    assert_eq!((PrivateKey::read(&private).unwrap().id(), PublicKey::read(&public).unwrap()), (key.id(), key.clone()));
    assert_eq!(TrustedKeys::read(directory.path()).unwrap(), TrustedKeys::new().with("shop", key));
}
