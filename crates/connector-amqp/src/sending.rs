//! The state of a link that sends one message at a time. It does no I/O.

use bytes::Bytes;
use fe2o3_amqp_types::definitions::{Handle, Role};
use fe2o3_amqp_types::messaging::DeliveryState;
use fe2o3_amqp_types::performatives::{Disposition, Flow, Performative, Transfer};

use crate::encoding::Malformed;
use crate::failure::Failure;
use crate::frame::Layer;
use crate::handshake::Agreed;
use crate::limits::WINDOW;

/// More than the header of a frame and the largest transfer that [`Sending`] writes.
const TRANSFER_BYTES: usize = 64;

#[derive(Debug)]
pub struct Sending {
    frame_bytes_max: usize,
    message_bytes_max: Option<u64>,
    /// The number of the broker's first frame, which it never sends.
    brokers_frames: u32,
    /// The frames sent so far, and how many more the broker's session takes.
    frames: u32,
    window: u32,
    /// The credit used or given up so far, and how many more messages the broker's link takes.
    used: u32,
    credit: u32,
    /// The broker wants its unused credit back, as Artemis does when an address is full.
    is_draining: bool,
    next_id: u32,
    /// Each message has its own routing key, so one that reaches no queue says nothing about the others.
    is_routed: bool,
    current: Option<Delivery>,
}

/// A message without an outcome.
#[derive(Debug)]
struct Delivery {
    /// Set with the first frame.
    id: Option<u32>,
    unsent: Bytes,
}

impl Sending {
    pub fn new(agreed: &Agreed, is_routed: bool) -> Sending {
        Sending {
            frame_bytes_max: agreed.frame_bytes_max,
            message_bytes_max: agreed.attach.max_message_size.filter(|max| *max > 0),
            brokers_frames: agreed.begin.next_outgoing_id,
            frames: 0,
            window: agreed.begin.incoming_window,
            used: 0,
            credit: 0,
            is_draining: false,
            next_id: 0,
            is_routed,
            current: None,
        }
    }

    /// Starts an encoded message, which [`Self::next_frame`] then sends as the broker allows.
    pub fn start(&mut self, message: Bytes) -> Result<(), Failure> {
        if let Some(max) = self.message_bytes_max.filter(|max| message.len() as u64 > *max) {
            let text = format!("the message has {} bytes in AMQP; the broker takes at most {max}", message.len());
            return Err(Failure::Impossible(text));
        }
        self.current = Some(Delivery { id: None, unsent: message });
        Ok(())
    }

    /// Whether a message waits for credit or for the session's window.
    pub fn has_unsent(&self) -> bool {
        self.current.as_ref().is_some_and(|delivery| !delivery.unsent.is_empty())
    }

    /// Whether the broker has any part of a message without an outcome.
    pub fn has_begun(&self) -> bool {
        self.current.as_ref().is_some_and(|delivery| delivery.id.is_some())
    }

    pub fn next_frame(&mut self) -> Result<Option<Vec<u8>>, Malformed> {
        if self.is_draining && !self.has_unsent() {
            return Layer::Amqp.frame(&self.give_up_credit(), &[]).map(Some);
        }
        let Some(delivery) = self.current.as_mut().filter(|delivery| !delivery.unsent.is_empty()) else {
            return Ok(None);
        };
        if self.window == 0 || delivery.id.is_none() && self.credit == 0 {
            return Ok(None);
        }
        let id = *delivery.id.get_or_insert_with(|| {
            let id = self.next_id;
            (self.next_id, self.used, self.credit) = (id.wrapping_add(1), self.used.wrapping_add(1), self.credit - 1);
            id
        });
        (self.frames, self.window) = (self.frames.wrapping_add(1), self.window - 1);
        let payload = delivery.unsent.split_to(delivery.unsent.len().min(self.frame_bytes_max - TRANSFER_BYTES));
        let transfer = Transfer {
            handle: Handle(0),
            delivery_id: Some(id),
            delivery_tag: Some(id.to_be_bytes().to_vec().into()),
            message_format: Some(0),
            settled: Some(false),
            more: !delivery.unsent.is_empty(),
            rcv_settle_mode: None,
            state: None,
            resume: false,
            aborted: false,
            batchable: false,
        };
        Layer::Amqp.frame(&transfer, &payload).map(Some)
    }

    fn give_up_credit(&mut self) -> Flow {
        (self.used, self.credit, self.is_draining) = (self.used.wrapping_add(self.credit), 0, false);
        Flow {
            next_incoming_id: Some(self.brokers_frames),
            incoming_window: WINDOW,
            next_outgoing_id: self.frames,
            outgoing_window: WINDOW,
            handle: Some(Handle(0)),
            delivery_count: Some(self.used),
            link_credit: Some(0),
            available: None,
            drain: true,
            echo: false,
            properties: None,
        }
    }

    /// Returns the outcome of the message if the frame has it, or fails if the frame ends the link.
    pub fn on_frame(&mut self, frame: Performative) -> Result<Option<Result<(), Failure>>, Failure> {
        let error = match frame {
            Performative::Flow(flow) => {
                self.on_flow(&flow);
                return Ok(None);
            }
            Performative::Disposition(disposition) => return Ok(self.on_disposition(disposition)),
            Performative::Detach(detach) => detach.error,
            Performative::End(end) => end.error,
            Performative::Close(close) => close.error,
            _ => return Err(Malformed::new("an unexpected frame arrived at a sender").into()),
        };
        if self.has_begun() {
            Err(Failure::of_message("closed the link", error.as_ref()))
        } else {
            Err(Failure::closed(error.as_ref()))
        }
    }

    /// The broker counts from what it has seen, so what is still on its way is subtracted.
    fn on_flow(&mut self, flow: &Flow) {
        let under_way = self.frames.wrapping_sub(flow.next_incoming_id.unwrap_or(0));
        self.window = flow.incoming_window.saturating_sub(under_way);
        if let Some(credit) = flow.link_credit {
            self.credit = credit.saturating_sub(self.used.wrapping_sub(flow.delivery_count.unwrap_or(0)));
            self.is_draining = flow.drain;
        }
    }

    fn on_disposition(&mut self, disposition: Disposition) -> Option<Result<(), Failure>> {
        let (id, first) = (self.current.as_ref()?.id?, disposition.first);
        let covers = id.wrapping_sub(first) <= disposition.last.unwrap_or(first).wrapping_sub(first);
        if disposition.role != Role::Receiver || !covers {
            return None;
        }
        let outcome = match disposition.state {
            Some(DeliveryState::Accepted(_)) => Ok(()),
            Some(DeliveryState::Rejected(rejected)) if rejected.error.is_none() => {
                Err(Failure::Unavailable("the broker rejected the message; its queue may be full".to_owned()))
            }
            Some(DeliveryState::Rejected(rejected)) => {
                Err(Failure::of_message("rejected the message", rejected.error.as_ref()))
            }
            Some(DeliveryState::Released(_)) if self.is_routed => {
                Err(Failure::Declined("the broker has no queue for the message's routing key".to_owned()))
            }
            Some(DeliveryState::Released(_)) => {
                Err(Failure::Unavailable("the broker released the message; it may have no queue for it".to_owned()))
            }
            Some(DeliveryState::Modified(_)) => {
                Err(Failure::Declined("the broker answered the message with the outcome modified".to_owned()))
            }
            _ if disposition.settled => {
                Err(Failure::Unavailable("the broker settled the message without an outcome".to_owned()))
            }
            _ => return None,
        };
        // The link cannot carry another message before the last frame of this one.
        if !self.has_unsent() {
            self.current = None;
        }
        Some(outcome)
    }
}
