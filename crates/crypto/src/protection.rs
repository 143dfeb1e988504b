//! What a sender does to a message: encrypt first, then sign (S23).

use bytes::Bytes;
use handfast_protocol::{ENCRYPTION_HEADER, MessageInvalid, Properties, SIGNATURE_HEADER, encryption_header};

use crate::encryption::info;
use crate::keys::{PrivateKey, PublicKey};
use crate::signature::{Signed, digest};

/// The keys with which messages are signed and encrypted. The default leaves them as they are.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Protection {
    pub sign: Option<PrivateKey>,
    pub encrypt_to: Option<PublicKey>,
}

impl Protection {
    pub fn new(sign: Option<PrivateKey>, encrypt_to: Option<PublicKey>) -> Protection {
        Protection { sign, encrypt_to }
    }

    pub fn is_none(&self) -> bool {
        self.sign.is_none() && self.encrypt_to.is_none()
    }

    /// Encrypts and signs a message that will be sent to `queue` with `order_key`. An earlier signature is removed.
    pub fn apply(
        &self,
        queue: &str,
        order_key: Option<&str>,
        properties: &mut Properties,
        body: &mut Bytes,
    ) -> Result<(), MessageInvalid> {
        if self.is_none() {
            return Ok(());
        }
        if self.encrypt_to.is_none() && properties.has_header(ENCRYPTION_HEADER) {
            return Err(MessageInvalid::SignsCiphertext);
        }
        properties.extension.retain(|(name, _)| name != SIGNATURE_HEADER);
        if let Some(recipient) = &self.encrypt_to {
            properties.extension.retain(|(name, _)| name != ENCRYPTION_HEADER);
            properties.extension.push((ENCRYPTION_HEADER.to_owned(), encryption_header(recipient.id())));
            *body = recipient.seal(&info(self.sign.as_ref().map(PrivateKey::id)), body).into();
        }
        if let Some(key) = &self.sign {
            let header = Signed { properties, order_key, body_digest: digest(body) }.sign(key, queue);
            properties.extension.push((SIGNATURE_HEADER.to_owned(), header.to_string().into()));
        }
        Ok(())
    }
}
