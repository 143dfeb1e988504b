//! Who has signed a message. A header only claims a signer, so the console names one only after verifying it.

use handfast_client::{Handfast, PeekedMessage, VerifyError};

use super::error::PageError;
use super::format::visible;
use super::limits::VERIFIED_BYTES_MAX;

#[derive(Debug)]
pub struct Signature {
    pub is_verified: bool,
    pub text: String,
}

impl Signature {
    /// Verifies a message with the registered signing keys. Returns `None` if it is not signed.
    pub async fn of(client: &Handfast, peeked: &PeekedMessage) -> Result<Option<Signature>, PageError> {
        let unverified = |cause: String| Some(Signature { is_verified: false, text: visible(&cause) });
        let header = match peeked.message.properties.signature() {
            None => return Ok(None),
            Some(Err(malformed)) => return Ok(unverified(malformed.to_string())),
            Some(Ok(header)) => header,
        };
        if peeked.body_length > VERIFIED_BYTES_MAX {
            return Ok(unverified(format!(
                "the header names key {}; the body is too large to verify here",
                header.key
            )));
        }
        let mut whole = peeked.message.clone();
        whole.message.body = client.peeked_body(peeked).await?;
        // Copies of topics, moved messages and dead letters were signed for another queue, so the page names it.
        match client.verify(&whole, Some(&header.queue)).await {
            Ok(signer) => {
                let text = format!("Signed by {} with key {}, for the queue {}", signer.name, header.key, header.queue);
                Ok(Some(Signature { is_verified: true, text: visible(&text) }))
            }
            Err(VerifyError::Request(error)) => Err(error.into()),
            Err(invalid) => Ok(unverified(invalid.to_string())),
        }
    }
}
