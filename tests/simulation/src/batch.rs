//! The messages that one transaction has received. A body that is stored apart from its message is read separately.

use bytes::Bytes;
use handfast_queue::leader::{self, Received};

#[derive(Debug, Clone, Default)]
pub struct Batch {
    pub messages: Vec<Received>,
}

impl Batch {
    /// The request for the first body that is still missing.
    pub fn next_read(&self) -> Option<leader::Request> {
        let (body, _) = self.messages.iter().find_map(|received| received.apart)?;
        Some(leader::Request::ReadBody { body, part: 0 })
    }

    /// Takes the response to [`Self::next_read`]. No simulated body has more than one part.
    pub fn fill(&mut self, body: Bytes) {
        let received = self.messages.iter_mut().find(|received| received.apart.is_some());
        let received = received.expect("a body is read only if it is missing");
        (received.apart, received.message.body) = (None, body);
    }
}
