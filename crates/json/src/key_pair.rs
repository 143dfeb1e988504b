//! JSON records for key pairs, signing keys and recipients.

use std::path::Path;

use handfast_client::{PublicKey, SigningKeyView};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize)]
pub struct KeyPairCreated<'a> {
    pub id: String,
    pub private_key_file: &'a Path,
    pub public_key_file: &'a Path,
}

/// A key with which a user signs messages.
#[derive(Debug, Serialize, ToSchema)]
pub struct SigningKeyRecord {
    id: String,
    user: String,
    /// SubjectPublicKeyInfo in DER, in base64.
    public_key: String,
    /// When the key was dropped. It still verifies the messages that arrived before.
    ended_at: Option<String>,
}

impl From<SigningKeyView> for SigningKeyRecord {
    fn from(view: SigningKeyView) -> SigningKeyRecord {
        let (id, public_key) = (view.key.id().to_string(), view.key.encoded().to_string());
        SigningKeyRecord { id, user: view.user, public_key, ended_at: view.ended_at.map(|at| at.to_string()) }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct SigningKeyChanged<'a> {
    pub user: &'a str,
    pub id: String,
    /// `added` or `dropped`.
    pub action: &'static str,
}

/// The key for which a queue's messages are encrypted.
#[derive(Debug, Serialize, ToSchema)]
pub struct RecipientRecord {
    id: String,
    /// SubjectPublicKeyInfo in DER, in base64.
    public_key: String,
}

impl From<PublicKey> for RecipientRecord {
    fn from(key: PublicKey) -> RecipientRecord {
        RecipientRecord { id: key.id().to_string(), public_key: key.encoded().to_string() }
    }
}
