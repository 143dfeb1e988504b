//! How a worker gets the orders of a transaction: one or many, from any key or from one.

use std::time::Duration;

use handfast_queue::leader::{self, Received};
use handfast_state_machine::Request;
use handfast_test_requests::{begin_receive_request, receive_request};

use super::Worker;
use super::step::{Attempt, Step};
use crate::client::ClientAction;
use crate::limits::{CLIENT_PAUSE, CLIENT_WAIT};
use crate::payload;
use crate::server::ServerId;

/// Every fifth batch is limited to this many bytes, which is about two small orders.
const FEW_BYTES: usize = 400;

impl Worker {
    /// The selection and the wait of the next receive, or `None` if it is the request for a single message.
    fn next_receive(&mut self) -> Option<(leader::Batch, Duration)> {
        self.receives += 1;
        let mut batch = leader::Batch::of(if self.singles > 0 { 1 } else { self.job.receives.max(1) as usize });
        if self.receives.is_multiple_of(5) {
            batch.bytes_max = FEW_BYTES;
        }
        if let Some(key) = self.named_key() {
            batch.order_key = Some(key.into());
            // The wait is short, because the key may have no more messages while others have many.
            return Some((batch, CLIENT_PAUSE));
        }
        (self.job.receives > 0).then_some((batch, CLIENT_WAIT))
    }

    /// The key that the latest receive has named.
    pub fn named_key(&self) -> Option<String> {
        let names_key = self.job.named_keys > 0 && self.receives.is_multiple_of(3) && self.step != Step::ToppingUp;
        names_key.then(|| payload::order_key(self.receives / 3 % self.job.named_keys))
    }

    pub(super) fn begin_receive(&mut self) {
        self.step = Step::BeginReceiving;
        let (timeout, queue) = (self.job.timeout, self.job.from.clone());
        let request = match self.next_receive() {
            Some((batch, wait)) => Request::BeginReceiveMany { timeout, queue, wait, batch, hold: false },
            None => begin_receive_request(timeout, queue, CLIENT_WAIT),
        };
        self.actions.push(ClientAction::Request { server: ServerId::Queues, request });
    }

    pub(super) fn receive(&mut self) {
        self.step = Step::Receiving;
        let (xid, queue) = (self.attempt().xid.clone(), self.job.from.clone());
        let request = match self.next_receive() {
            Some((batch, wait)) => leader::Request::ReceiveMany { xid, queue, wait, batch },
            None => receive_request(Some(xid), queue, CLIENT_WAIT),
        };
        self.request_queues(request);
    }

    pub(super) fn has_messages(&mut self, messages: Vec<Received>) {
        assert!(messages.len() <= self.job.receives.max(1) as usize, "a receive returned {} messages", messages.len());
        if let Some(key) = self.named_key() {
            let is_of_key = |received: &Received| payload::received(received).order_key.as_ref() == Some(&key);
            assert!(messages.iter().all(is_of_key), "a receive of key {key} returned {messages:?}");
        }
        self.attempt_mut().batch.messages.extend(messages);
        self.complete_batch();
    }

    /// Reads the missing bodies. A quarter of the batches then get a further message, if one is there.
    pub(super) fn complete_batch(&mut self) {
        let Attempt { id, xid, batch, has_topped_up, .. } = self.attempt();
        if let Some(read) = batch.next_read() {
            self.step = Step::ReadingBody;
            return self.request_queues(read);
        }
        if self.job.receives > 1 && self.singles == 0 && !has_topped_up && id.sequence % 4 == 3 {
            let (xid, queue) = (Some(xid.clone()), self.job.from.clone());
            self.attempt_mut().has_topped_up = true;
            self.step = Step::ToppingUp;
            return self.request_queues(receive_request(xid, queue, Duration::ZERO));
        }
        self.singles = self.singles.saturating_sub(1);
        self.work();
    }
}
