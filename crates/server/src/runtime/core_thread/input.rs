//! What other tasks send to the core thread, and where the response to a request goes.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_access::GroupsClaim;
use handfast_coordinator::{Ended, Identity};
use handfast_protocol::{Caller, Gauge, QueueName};
use handfast_queue::Tally;
use handfast_state_machine::{
    ClockReference, ClockStatus, Entry, Event, Recovery, Refusal, Request, Response, SavedClock, StandbyStatus, State,
};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::put;
use crate::rpc::responses::{Addition, ResponseBody, SessionResponse};

/// Where the response to a request is sent.
#[derive(Debug)]
pub enum Waiter {
    Session {
        frame: u64,
        units: u32,
        responses: mpsc::Sender<SessionResponse>,
        /// The request's memory reservation for its messages.
        messages: Option<OwnedSemaphorePermit>,
        addition: Option<Box<Addition>>,
    },
    Once {
        reply: oneshot::Sender<Result<Response, Refusal>>,
        messages: Option<OwnedSemaphorePermit>,
    },
}

impl Waiter {
    pub(super) fn release_messages(&mut self) {
        let (Waiter::Session { messages, .. } | Waiter::Once { messages, .. }) = self;
        *messages = None;
    }

    /// Whether this is the request with this frame id in the session of `other`.
    pub(super) fn is_frame_of(&self, other: &Waiter, wanted: u64) -> bool {
        match (self, other) {
            (Waiter::Session { frame, responses, .. }, Waiter::Session { responses: of_other, .. }) => {
                *frame == wanted && responses.same_channel(of_other)
            }
            _ => false,
        }
    }

    pub(super) fn respond(self, resp: Result<Response, Refusal>) {
        match self {
            Waiter::Session { frame, units, responses: replies, messages, addition } => {
                drop(messages);
                put(
                    &replies,
                    SessionResponse { frame, units, response: Box::new(ResponseBody::StateMachine(resp, addition)) },
                );
            }
            Waiter::Once { reply, messages } => {
                drop(messages);
                reply.send(resp).ok();
            }
        }
    }
}

/// An input of the core thread.
#[derive(Debug)]
pub enum Input {
    Request {
        caller: Caller,
        /// The client's address, for the audit log.
        address: Option<IpAddr>,
        /// The groups claim of the caller's token, if it has one.
        claim: Option<Arc<GroupsClaim>>,
        request: Request,
        waiter: Waiter,
    },
    /// Ends the wait of the request that has this frame id in the same session.
    StopWaiting {
        caller: Caller,
        frame: u64,
        waiter: Waiter,
    },
    Event(Event),
    /// An [`Event::Lead`], with the replica's tenure. The node's proposals belong to that tenure from now on (P61).
    Lead {
        tenure: u64,
        event: Event,
    },
    /// Replaces what the host's clock is compared with, and publishes the result.
    CompareClock(ClockReference, oneshot::Sender<(ClockStatus, SavedClock)>),
    ConfirmClock,
    Read(StateReader),
    Committed {
        entries: Vec<Entry>,
        applied: oneshot::Sender<()>,
    },
    /// The position of the last applied entry.
    Position(oneshot::Sender<Option<Bytes>>),
    /// The result of recovery in this leadership, if any, and the state machine's gauges.
    Gauges(oneshot::Sender<(Option<Recovery>, Vec<Gauge>)>),
    Standby(oneshot::Sender<StandbyStatus>),
    /// The coordinator's identity in this epoch; `None` until this process has begun an epoch.
    Identity(oneshot::Sender<Option<Identity>>),
    /// Counts of messages and transactions since the epoch began.
    Counts(oneshot::Sender<Option<(Tally, Ended)>>),
    /// The age of a queue's oldest message.
    Oldest(QueueName, oneshot::Sender<Option<Duration>>),
    /// Whether every registered resource has responded in this epoch or proved unreachable.
    HasContactedResources(oneshot::Sender<bool>),
    /// See [`handfast_state_machine::Node::drain_express`].
    DrainExpress(oneshot::Sender<bool>),
    Stop,
}

/// A function that reads the replicated state, also at a follower.
#[derive(derive_more::Debug)]
#[debug("StateReader(..)")]
pub struct StateReader(pub(super) Box<dyn FnOnce(&State) + Send>);
