//! Decides which messages may enter a queue that has the setting `require` (S22). The server verifies signatures
//! before a request reaches this crate, which sees only the result.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{BadSignature, DeadLetterReason, Properties, QueueName, SENDER_HEADER, SIGNATURE_HEADER};

use crate::{QueueRecord, StoredMessage};

/// How far the signature of a submitted message has been confirmed. Each layer advances it by one step, so a way in
/// that skips a layer admits nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SignatureCheck {
    /// The message has no signature by a registered key.
    #[default]
    Unverified,
    /// The signature does not match the message.
    Mismatch,
    /// The server has verified the signature with the registered key that it names.
    Matches,
    /// In addition, the state machine has found that the sender may use that key now.
    OfSender,
}

/// Why a queue does not take a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unprotected {
    #[error("{queue} takes only signed messages; use --sign")]
    Unsigned { queue: QueueName },
    #[error("{fault}")]
    Signature { queue: QueueName, fault: BadSignature },
    #[error(
        "{queue} takes only messages that their sender has signed for it, and its own dead letters; receive the message, \
         and send it with --sign"
    )]
    Moved { queue: QueueName },
    #[error("{queue} takes only signed messages, and the server signs no acknowledgments; name another queue for them")]
    Acknowledgments { queue: QueueName },
    #[error("{queue} takes only encrypted messages; use --encrypt")]
    Plaintext { queue: QueueName },
}

impl Unprotected {
    pub fn reason(&self) -> DeadLetterReason {
        match self {
            Unprotected::Plaintext { .. } => DeadLetterReason::BadEncryption,
            _ => DeadLetterReason::BadSignature,
        }
    }
}

impl QueueRecord {
    /// Checks a message that a client or another queue manager has submitted.
    pub(crate) fn admit(&self, properties: &Properties, check: SignatureCheck) -> Result<(), Unprotected> {
        self.admit_signature(properties, check)?;
        self.admit_encryption(properties)
    }

    pub(crate) fn admit_signature(&self, properties: &Properties, check: SignatureCheck) -> Result<(), Unprotected> {
        if !self.settings.require.signed() {
            return Ok(());
        }
        let bad = |fault| Unprotected::Signature { queue: self.name.clone(), fault };
        let header = properties.signature().ok_or_else(|| Unprotected::Unsigned { queue: self.name.clone() })?;
        let header = header.map_err(bad)?;
        let sender = properties.extension.iter().find(|(name, _)| name == SENDER_HEADER);
        let fault = match (check, sender) {
            (SignatureCheck::OfSender, _) if is(Mutant::AdmitsOtherQueues) => return Ok(()),
            (SignatureCheck::OfSender, _) => return header.check_queue(self.name.as_str()).map_err(bad),
            (SignatureCheck::Mismatch, _) => BadSignature::Changed,
            (_, Some((_, user))) => {
                BadSignature::NotOfSender { key: header.key, user: String::from_utf8_lossy(user).into_owned() }
            }
            (_, None) => BadSignature::NotOfSender { key: header.key, user: "any user".to_owned() },
        };
        Err(bad(fault))
    }

    fn admit_encryption(&self, properties: &Properties) -> Result<(), Unprotected> {
        if self.settings.require.encrypted() && properties.encrypted_for().is_none() {
            return Err(Unprotected::Plaintext { queue: self.name.clone() });
        }
        Ok(())
    }

    /// Checks a message that is moved or copied here. An acknowledgment has no body that could be encrypted.
    pub(crate) fn admit_stored(&self, message: &StoredMessage) -> Result<(), Unprotected> {
        if self.settings.require.signed() && !self.has_admitted(message) && !is(Mutant::MovesIntoSigned) {
            return Err(Unprotected::Moved { queue: self.name.clone() });
        }
        if message.class().is_some() && message.body.is_empty() {
            Ok(())
        } else {
            self.admit_encryption(&message.properties)
        }
    }

    /// Whether the message is a signed dead letter that had been in this queue.
    fn has_admitted(&self, message: &StoredMessage) -> bool {
        message.properties.has_header(SIGNATURE_HEADER)
            && message.dead_letter.as_ref().is_some_and(|letter| {
                letter.dead_at >= self.created_at && self.takes_back(&letter.queue, letter.reason)
            })
    }

    /// Whether dead letters with this origin and reason had been in this queue. A reply that the queue has not taken
    /// has it as its origin too. A remote checks again what returns to its outgoing queue.
    pub(crate) fn takes_back(&self, origin: &QueueName, reason: DeadLetterReason) -> bool {
        use DeadLetterReason::{MaxAbandoned, MaxAttempts, Purged, ReceiveTimeout, Rejected};
        *origin == self.name
            && (self.id.is_outgoing()
                || matches!(reason, ReceiveTimeout | MaxAttempts | MaxAbandoned | Purged | Rejected))
    }
}
