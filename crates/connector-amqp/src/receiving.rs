//! The state of a link that receives: credit, and messages that take several frames. It does no I/O.
//!
//! A link begins with credit for one message, and earns more with each that it settles. So a trigger that fails again
//! and again uses up the broker's delivery limit for few messages.

use bytes::Bytes;
use fe2o3_amqp_types::definitions::{Handle, Role};
use fe2o3_amqp_types::messaging::DeliveryState;
use fe2o3_amqp_types::performatives::{Close, Disposition, End, Flow, Performative, Transfer};

use crate::encoding::Malformed;
use crate::failure::Failure;
use crate::frame::Frame;
use crate::handshake::Agreed;
use crate::limits::{CREDIT, DELIVERY_BYTES_MAX, UNSETTLED_MAX, WINDOW};

#[derive(Debug)]
pub struct Receiving {
    /// The number of the broker's next frame.
    frames: u32,
    /// The broker's count of messages, and the count at which its credit ends.
    messages: u32,
    limit: u32,
    is_draining: bool,
    partial: Option<Partial>,
    /// The messages that are not settled, and how many may be.
    unsettled: u32,
    allowed: u32,
    /// How many more messages are taken one at a time.
    singly: u32,
    pub crash: Option<Crash>,
}

/// Why RabbitMQ's session has crashed, as it does at a message that it cannot convert.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    Decimal,
    Other,
}

#[derive(Debug)]
struct Partial {
    id: u32,
    /// The pieces that were passed on already.
    pieces: usize,
    bytes: Vec<u8>,
}

/// A message from the broker.
#[derive(Debug, PartialEq, Eq)]
pub struct Delivery {
    pub id: u32,
    /// The encoded message, or a piece of it.
    pub content: Bytes,
    /// The number of the piece, from 1, if the message is too large to be kept in memory.
    pub piece: Option<usize>,
    pub is_complete: bool,
}

impl Receiving {
    pub fn new(agreed: &Agreed, singly: u32) -> Receiving {
        let messages = agreed.attach.initial_delivery_count.unwrap_or(0);
        let frames = agreed.begin.next_outgoing_id;
        Receiving {
            frames,
            messages,
            limit: messages,
            is_draining: false,
            partial: None,
            unsettled: 0,
            allowed: 1,
            singly,
            crash: None,
        }
    }

    pub fn on_settled(&mut self) {
        self.unsettled = self.unsettled.saturating_sub(1);
        self.allowed = (self.allowed + u32::from(self.singly == 0)).min(UNSETTLED_MAX);
        self.singly = self.singly.saturating_sub(1);
    }

    /// Allows the full credit at once, unless messages are taken one at a time.
    pub fn allow_all(&mut self) {
        if self.singly == 0 {
            self.allowed = UNSETTLED_MAX;
        }
    }

    /// How many messages the next link must take one at a time, to find the one at which the broker has crashed.
    pub fn suspects(&self) -> u32 {
        if self.crash.is_some() { self.singly.max(self.allowed) } else { self.singly }
    }

    fn full_credit(&self) -> u32 {
        self.allowed.saturating_sub(self.unsettled).min(CREDIT)
    }

    /// Returns a flow that renews the credit, if half of it is used.
    pub fn renew(&mut self) -> Option<Flow> {
        (!self.is_draining && self.credit() < self.full_credit().div_ceil(2)).then(|| self.flow())
    }

    /// Returns a flow that asks the broker to send what it has now, and to give up the rest of its credit.
    pub fn drain(&mut self) -> Option<Flow> {
        (!std::mem::replace(&mut self.is_draining, true)).then(|| self.flow())
    }

    /// Whether the broker has sent all that a drain asked for.
    pub fn is_drained(&self) -> bool {
        !self.is_draining && self.partial.is_none()
    }

    fn credit(&self) -> u32 {
        // After a drain the broker's count may be past the limit.
        Some(self.limit.wrapping_sub(self.messages)).filter(|credit| *credit <= CREDIT).unwrap_or(0)
    }

    fn flow(&mut self) -> Flow {
        self.limit = self.messages.wrapping_add(self.full_credit());
        Flow {
            next_incoming_id: Some(self.frames),
            incoming_window: WINDOW,
            next_outgoing_id: 0,
            outgoing_window: WINDOW,
            handle: Some(Handle(0)),
            delivery_count: Some(self.messages),
            link_credit: Some(self.full_credit()),
            available: None,
            drain: self.is_draining,
            echo: false,
            properties: None,
        }
    }

    /// Returns the message that the frame completes, or fails if the frame ends the link.
    pub fn on_frame(&mut self, frame: Frame) -> Result<Option<Delivery>, Failure> {
        let delivery = match frame.body {
            Performative::Transfer(transfer) => self.on_transfer(&transfer, &frame.payload)?,
            Performative::Flow(flow) => {
                self.messages = flow.delivery_count.unwrap_or(self.messages);
                None
            }
            Performative::Disposition(_) => None,
            Performative::Detach(detach) => return Err(Failure::closed(detach.error.as_ref())),
            Performative::End(End { error }) | Performative::Close(Close { error }) => {
                let description = error.as_ref().and_then(|error| error.description.as_deref());
                let trace = description.filter(|text| text.starts_with("Session error"));
                self.crash = trace.map(|text| if text.contains("[decimal,") { Crash::Decimal } else { Crash::Other });
                return Err(Failure::closed(error.as_ref()));
            }
            _ => return Err(Malformed::new("an unexpected frame arrived at a receiver").into()),
        };
        self.is_draining &= self.credit() > 0;
        Ok(delivery)
    }

    fn on_transfer(&mut self, transfer: &Transfer, payload: &[u8]) -> Result<Option<Delivery>, Malformed> {
        self.frames = self.frames.wrapping_add(1);
        let mut partial = match (self.partial.take(), transfer.delivery_id) {
            (Some(partial), id) if id.is_none_or(|id| id == partial.id) => partial,
            (None, Some(id)) => {
                self.messages = self.messages.wrapping_add(1);
                self.unsettled += 1;
                Partial { id, pieces: 0, bytes: Vec::new() }
            }
            _ => return Err(Malformed::new("a transfer has no delivery id, or that of another message")),
        };
        if transfer.aborted {
            self.unsettled -= 1;
            return Ok(None);
        }
        partial.bytes.extend_from_slice(payload);
        let delivery = (!transfer.more || partial.bytes.len() > DELIVERY_BYTES_MAX).then(|| {
            partial.pieces += 1;
            let piece = (transfer.more || partial.pieces > 1).then_some(partial.pieces);
            let content = std::mem::take(&mut partial.bytes).into();
            Delivery { id: partial.id, content, piece, is_complete: !transfer.more }
        });
        self.partial = transfer.more.then_some(partial);
        Ok(delivery)
    }
}

/// Settles deliveries, with one disposition for each run of consecutive ids with the same outcome.
pub fn dispositions(outcomes: &[(u32, DeliveryState)]) -> impl Iterator<Item = Disposition> {
    let runs = outcomes.chunk_by(|(id, state), (next, other)| id.checked_add(1) == Some(*next) && state == other);
    runs.map(|run| Disposition {
        role: Role::Receiver,
        first: run[0].0,
        last: run.last().map(|(id, _)| *id),
        settled: true,
        state: Some(run[0].1.clone()),
        batchable: false,
    })
}
