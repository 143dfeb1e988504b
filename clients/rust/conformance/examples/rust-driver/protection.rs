//! The commands that verify and decrypt a message, which they name by its id.

use std::collections::BTreeMap;
use std::sync::Mutex;

use base64::prelude::{BASE64_STANDARD, Engine};
use handfast_client::{Handfast, PrivateKey, Received, TrustedKeys, VerifyError};
use serde_json::json;

use crate::command::Command;
use crate::failure::{Answer, Failure};
use crate::lock;

/// The messages that were returned since the last reset.
pub static RECEIVED: Mutex<BTreeMap<String, Received>> = Mutex::new(BTreeMap::new());

fn message(command: &Command) -> Result<Received, Failure> {
    lock(&RECEIVED).get(&command.message).cloned().ok_or_else(|| Failure::driver("no such message was received"))
}

pub async fn verify(client: &Handfast, command: &Command) -> Answer {
    let (message, signed_for) = (message(command)?, command.signed_for.as_deref());
    let verified = match &command.trust {
        Some(path) => {
            message.verify(&TrustedKeys::read(path).map_err(Failure::invalid)?, signed_for).map_err(Into::into)
        }
        None => client.verify(&message, signed_for).await,
    };
    let signer = verified.map_err(|error| match error {
        VerifyError::Signature(bad) => Failure::new("bad-signature", bad, false),
        VerifyError::Request(error) => error.into(),
    })?;
    let (key, nonce) = (signer.key.to_string(), signer.nonce.to_string());
    Ok(json!({ "signer": signer.name, "key_id": key, "nonce": nonce, "signed_at_ms": signer.signed_at.0 }))
}

pub fn decrypt(command: &Command) -> Answer {
    let keys: Vec<_> = command.keys.iter().map(PrivateKey::read).collect::<Result<_, _>>().map_err(Failure::invalid)?;
    let body = message(command)?.decrypt(&keys).map_err(|bad| Failure::new("bad-encryption", bad, false))?;
    Ok(json!({ "body": BASE64_STANDARD.encode(body) }))
}
