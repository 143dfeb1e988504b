//! A model of the server's cryptography. Each queue manager has the keys of its id. Nobody signs with another's key, and
//! only the recipient opens a sealed envelope, whose bytes are its number in a table.

use std::sync::Arc;

use bytes::Bytes;
use handfast_directory::{Document, Draft, Frame, PublicKeys};
use handfast_protocol::{ConnectionId, EncodedKey};
use handfast_state_machine::{EnvelopeTask, Opened, RemoteRequest, Request, Seal};
use handfast_test_requests::incoming;

use super::Machines;
use super::servers::Server;

#[derive(Debug, Clone)]
pub(super) struct Sealed {
    pub recipient: EncodedKey,
    pub envelope: Opened,
}

fn public(id: u128) -> PublicKeys {
    let key = |purpose| {
        let point = [&[4][..], &id.to_be_bytes(), &[purpose; 48]].concat();
        EncodedKey::from_point(&point).expect("it has the form of a point")
    };
    PublicKeys { signing: key(0), encryption: key(1) }
}

pub(super) fn sign(id: u128, draft: Draft) -> Arc<Document> {
    assert_eq!(draft.header.signer, public(id).signing, "every other machine would refuse the signature");
    Arc::new(draft.sign(|bytes| {
        let mut signature = [0; 64];
        signature[..4].copy_from_slice(&crc32c::crc32c(bytes).to_be_bytes());
        signature
    }))
}

impl Machines {
    pub(super) fn keys(&self, server: Server) -> PublicKeys {
        public(self.member(server).id)
    }

    pub(super) fn seal(&mut self, sealed: Sealed) -> Bytes {
        self.sealed.push(sealed);
        Bytes::from((self.sealed.len() - 1).to_be_bytes().to_vec())
    }

    pub(super) fn unseal(&self, bytes: &[u8]) -> Option<&Sealed> {
        self.sealed.get(usize::from_be_bytes(bytes.try_into().ok()?))
    }

    /// Completes a server's oldest task; `false` if it has none.
    pub(super) fn complete_task(&mut self, server: Server) -> bool {
        let Some(task) = self.tasks.entry(server).or_default().pop_front() else { return false };
        let keys = self.keys(server);
        match task {
            EnvelopeTask::Seal(Seal { link, prefix, recipient, contents, delivery }) => {
                let delivery = delivery.map(|outbound| Box::new(incoming(outbound)));
                let sealed =
                    self.seal(Sealed { recipient, envelope: Opened { signer: keys.signing, contents, delivery } });
                self.send_frame(server, link, Frame::Payload([prefix, sealed].concat().into()));
            }
            EnvelopeTask::Open { ticket, sealed, .. } => {
                let own = self.unseal(&sealed).filter(|sealed| sealed.recipient == keys.encryption);
                let opened = own.map(|sealed| Box::new(sealed.envelope.clone()));
                // The wait can end between any two envelopes of a stream.
                let awaits_definitions = ticket.is_multiple_of(13);
                let (now, take) = (self.ends.now, RemoteRequest::TakeEnvelope { ticket, opened, awaits_definitions });
                self.member_mut(server).send_request(now, ConnectionId(0), Request::Remote(take));
            }
        }
        true
    }
}
