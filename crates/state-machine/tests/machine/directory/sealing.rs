//! Plays the part of the servers that seals and opens envelopes. Sealed bytes are an index into the network's letters.

use bytes::Bytes;
use handfast_directory::{Event, Frame, Order};
use handfast_protocol::EncodedKey;
use handfast_queue::SignatureCheck;
use handfast_queue::leader::{Incoming, IncomingMessage, NewBody};
use handfast_state_machine::{Contents, EnvelopeTask, Header, HopFrame, Opened, RemoteRequest, Request, Seal};
use handfast_test_requests::incoming;

use super::Network;

/// An envelope as it has left its source.
#[derive(Debug, Clone)]
pub struct Letter {
    pub header: Header,
    pub recipient: EncodedKey,
    pub signer: EncodedKey,
    pub contents: Contents,
    pub delivery: Option<Box<Incoming>>,
}

impl Network {
    pub(super) fn seal_or_open(&mut self, host: &str, task: EnvelopeTask) {
        let keys = self.directory(host).membership().keys;
        match task {
            EnvelopeTask::Seal(Seal { link, prefix, recipient, contents, delivery }) => {
                let Ok(HopFrame::Forward { header, .. }) = HopFrame::decode(&prefix) else { panic!("no header") };
                let (contents, delivery) = (Contents::decode(&contents).unwrap(), delivery.map(incoming).map(Box::new));
                let sealed = self.seal(Letter { header, recipient, signer: keys.signing, contents, delivery });
                self.carry_out(host, Order::Send { link, frame: Frame::Payload([prefix, sealed].concat().into()) });
            }
            EnvelopeTask::Open { ticket, source, sealed } => {
                let Letter { recipient, signer, contents, mut delivery, .. } =
                    self.letters[usize::from_be_bytes(*sealed.first_chunk().unwrap())].clone();
                for message in delivery.iter_mut().flat_map(|it| &mut it.bundles).flat_map(|it| &mut it.messages) {
                    if let Some(Ok(header)) = message.properties.signature()
                        && self.directory(host).listing(&source).is_some_and(|it| it.user_key(header.key).is_some())
                    {
                        message.signature = SignatureCheck::Matches;
                    }
                }
                let is_readable = recipient == keys.encryption && !(self.is_lost)(&contents);
                let opened = is_readable.then(|| Box::new(Opened { signer, contents: contents.encode(), delivery }));
                self.server(host).send_request(Request::Remote(RemoteRequest::TakeEnvelope {
                    ticket,
                    opened,
                    awaits_definitions: false,
                }));
            }
        }
    }

    /// The result is as long as the bodies, so that it takes their room at a router.
    fn seal(&mut self, letter: Letter) -> Bytes {
        let bundles = letter.delivery.iter().flat_map(|delivery| &delivery.bundles);
        let length = |message: &IncomingMessage| if let NewBody::Inline(body) = &message.body { body.len() } else { 0 };
        let padding = vec![0; bundles.flat_map(|bundle| &bundle.messages).map(length).sum()];
        let index = self.letters.len().to_be_bytes();
        self.letters.push(letter);
        [&index[..], &padding[..]].concat().into()
    }

    /// Lets `router` hand an envelope to `host`, over a connection that they have.
    pub(super) fn hand_over(&mut self, router: &str, host: &str, letter: Letter) {
        let frame = HopFrame::Forward { id: 0, pipeline: 0, header: letter.header.clone(), sealed: self.seal(letter) };
        self.tell(host, Event::Received { link: self.link(host, router), frame: Frame::Payload(frame.encode()) });
        self.settle();
    }
}
