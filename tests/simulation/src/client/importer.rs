//! A simulated client that imports orders with a producer sequence (P24). It retries each send until it gets a
//! response, and after a restart resumes at the position that the queue manager reports. Finally it sends different
//! content under the last sequence number, which must be refused.

use handfast_protocol::ProducerSequence;
use handfast_queue::leader::{self, NewBody, NewMessage, RequestRefused};
use handfast_queue::{Load, Refused};
use handfast_state_machine::{Refusal, Request, Response};

use super::action::{ClientAction, RequestResult};
use crate::limits::{CLIENT_PAUSE, CLIENT_PAUSE_DOUBLINGS, CLIENT_WAIT};
use crate::names;
use crate::server::ServerId;

#[derive(Debug, Clone)]
pub struct Importer {
    /// All messages, including those that an earlier generation has sent.
    messages: Vec<NewMessage>,
    /// The sequence of the next message. It is `None` until the queue manager has answered the question for it.
    next: Option<u64>,
    /// Pauses in a row.
    retries: u32,
    actions: Vec<ClientAction>,
    is_finished: bool,
}

impl Importer {
    pub fn new(messages: Vec<NewMessage>) -> Importer {
        Importer { messages, next: None, retries: 0, actions: Vec::new(), is_finished: false }
    }

    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    pub fn take_actions(&mut self) -> Vec<ClientAction> {
        std::mem::take(&mut self.actions)
    }

    pub fn wake(&mut self) {
        let Some(sequence) = self.next else {
            return self.send_request(leader::Request::ShowProducer { producer: names::importer() });
        };
        match self.messages.get(sequence as usize).cloned() {
            Some(message) => self.send(sequence, sequence + 1, message),
            None => {
                let last = self.messages.last().cloned().expect("nobody imports nothing");
                self.send(sequence - 1, MARK_OF_ANOTHER, last);
            }
        }
    }

    fn send(&mut self, sequence: u64, mark: u64, message: NewMessage) {
        let producer = Some(ProducerSequence { producer: names::importer(), epoch: 0, sequence, mark });
        self.send_request(leader::Request::Send { xid: None, producer, messages: vec![message] });
    }

    pub fn on_result(&mut self, heard: &RequestResult) {
        let is_another = self.next == Some(self.messages.len() as u64);
        match (heard, self.next) {
            // If the queue manager accepts the message of the other file, `World::record_importer_result` reports it.
            (
                RequestResult::Response(
                    Ok(_) | Err(Refusal::Queue(RequestRefused::Refused(Refused::ProducerDiverged { .. }))),
                ),
                _,
            ) if is_another => {
                self.is_finished = true;
                self.actions.push(ClientAction::Leave);
            }
            (RequestResult::Response(Ok(Response::Queue(leader::Response::Sent { .. }))), Some(sequence)) => {
                self.goes_on(sequence + 1);
            }
            (RequestResult::Response(Ok(Response::Queue(leader::Response::Producer(place)))), None) => {
                self.goes_on(place.next)
            }
            (RequestResult::Response(Ok(Response::Queue(leader::Response::UnknownProducer))), None) => self.goes_on(0),
            (RequestResult::Response(Err(Refusal::Queue(refused))), Some(sequence)) if refused.is_full() => {
                let NewMessage { queue, properties, body, .. } = &self.messages[sequence as usize];
                let NewBody::Inline(body) = body else { unreachable!("an importer stages no bodies") };
                let load = Load::of(properties.size() + body.len() as u64);
                self.send_request(leader::Request::ReserveCapacity { queue: queue.clone(), load, wait: CLIENT_WAIT });
            }
            // The queue has capacity again.
            (RequestResult::Response(Ok(Response::Queue(leader::Response::Done))), Some(_)) => self.wake(),
            (RequestResult::Response(Err(refusal)), _) if !may_pass(refusal) => panic!("P24: {refusal}"),
            (RequestResult::Response(Err(_)) | RequestResult::Lost | RequestResult::Unreachable, _) => self.pause(),
            (RequestResult::Response(Ok(response)), next) => {
                panic!("{response:?} does not answer the importer at {next:?}")
            }
        }
    }

    fn goes_on(&mut self, next: u64) {
        self.next = Some(next);
        self.retries = 0;
        self.wake();
    }

    fn pause(&mut self) {
        self.actions.push(ClientAction::Sleep(CLIENT_PAUSE * 2_u32.pow(self.retries.min(CLIENT_PAUSE_DOUBLINGS))));
        self.retries += 1;
    }

    fn send_request(&mut self, request: leader::Request) {
        self.actions.push(ClientAction::Request { server: ServerId::Queues, request: Request::Queue(request) });
    }
}

/// The mark of the other file. No message of the importer's own file has it.
const MARK_OF_ANOTHER: u64 = 1 << 32;

/// Whether another try may succeed.
fn may_pass(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NotLeader
            | Refusal::Unknown
            | Refusal::Queue(RequestRefused::NoSpace { .. } | RequestRefused::Unknown)
    )
}
