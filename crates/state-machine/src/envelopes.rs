//! What the machines of a directory send each other to deliver messages, and the part of it that the server does.
//!
//! ```text
//! HopFrame::Forward = id, pipeline, Header, sealed bytes           routers read the header
//! sealed bytes      = encrypt(sign(Contents, delivery))            only the destination reads these
//! ```

use std::time::Duration;

use bytes::Bytes;
use handfast_directory::Link;
use handfast_forwarder::Reference;
use handfast_protocol::directory::{MachineName, SiteName};
use handfast_protocol::{DeliveryPlace, EncodedKey, Incarnation, QueueName, UserName};
use handfast_queue::leader::{Incoming, Obstacle};
use handfast_queue::remote::{BundleRefused, Gap, Traced};
use uuid::Uuid;

use crate::attachment::{Attached, Attachment};
use crate::remotes::{Outbound, StopCause};

/// A payload on the connection between two machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HopFrame {
    /// A receiver that refuses an envelope also refuses the later ones of its `pipeline`, unless that is 0.
    Forward { id: u64, pipeline: u64, header: Header, sealed: Bytes },
    /// The receiver is done with the envelope, or says why it must be sent again later.
    Forwarded { id: u64, refusal: Option<String> },
}

/// The part of an envelope that routers read and change. Nothing in it is trusted at the destination (P91).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    pub source: MachineName,
    pub destination: MachineName,
    /// The priority level in transit queues.
    pub lane: u8,
    pub hops: u8,
    /// The machines at which the envelope has been, and the site of the destination that it was routed to. The
    /// list is empty only at the source. It starts anew when the destination has moved or the way is gone (R10).
    pub passed: Vec<MachineName>,
    pub site: Option<SiteName>,
    /// The time for which routers have kept the envelope (P44).
    pub age: Duration,
    pub trace: Trace,
}

impl Header {
    pub fn new(source: MachineName, destination: MachineName, lane: u8, trace: Trace) -> Header {
        Header { source, destination, lane, hops: 0, passed: Vec::new(), site: None, age: Duration::ZERO, trace }
    }
}

/// What each machine on the way reports to the source.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Trace {
    pub test: Option<u64>,
    pub messages: Vec<Traced>,
}

/// The signed part of an envelope, apart from the messages of a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    pub source: MachineName,
    /// The id of the only queue manager at which the envelope counts (P91).
    pub destination: Uuid,
    pub purpose: Purpose,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Purpose {
    Delivery {
        attach: Attach,
        reference: Reference,
        /// The number from which on the source's document has the keys of the signed messages; 0 if none is needed.
        keys_in: u64,
    },
    /// -> [`Verdict::Passed`], behind the answers to all envelopes that have arrived before it.
    Question {
        attach: Attach,
        reference: Reference,
    },
    Answer {
        reference: Reference,
        verdict: Verdict,
    },
    /// Asks what a delivery by `user` would result in. -> [`Purpose::Tested`]
    Test {
        number: u64,
        attach: Attach,
        user: Option<UserName>,
        queue: Option<QueueName>,
    },
    Tested {
        number: u64,
        hops: u8,
        attached: Attached,
        obstacle: Option<Obstacle>,
    },
    /// A traced envelope for `destination` has arrived after this many hops, or has been sent on to `next`.
    Report {
        destination: MachineName,
        hops: u8,
        next: Option<MachineName>,
        trace: Trace,
    },
    /// An envelope for `destination` has reached the limit of hops.
    Dropped {
        destination: MachineName,
    },
}

/// Each envelope of a source has what a connection's attach would have (P41, P92).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attach {
    pub incarnation: Incarnation,
    pub epoch: u64,
    /// The attachment that an operator has chosen to replace. Naming it keeps a late envelope from replacing another.
    pub replaces: Option<Attachment>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The result of a delivery. `through` is its last place that has reached the destination.
    Taken {
        through: Option<DeliveryPlace>,
        refused: Vec<BundleRefused>,
        waits: Option<String>,
    },
    Gap(Gap),
    /// A delivery must follow this place rather than none (P95).
    BeginBehind(DeliveryPlace),
    NotAttached(Attached),
    Passed,
}

/// Work that needs this machine's private keys. Tasks of the same kind must be completed in order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "an action holds it in a box")]
pub enum EnvelopeTask {
    Seal(Seal),
    /// Decrypts an envelope and verifies its signature. -> [`crate::RemoteRequest::TakeEnvelope`]
    Open {
        ticket: u64,
        source: MachineName,
        sealed: Bytes,
    },
}

/// Signs an envelope, encrypts it for `recipient`, and sends `prefix` and the result as one payload over `link`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seal {
    pub link: Link,
    pub prefix: Bytes,
    pub recipient: EncodedKey,
    /// The encoded [`Contents`].
    pub contents: Bytes,
    /// All its bodies are inline.
    pub delivery: Option<Outbound>,
}

/// An envelope that was encrypted for this machine, and signed by `signer`. The state machine judges whose key that is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Opened {
    pub signer: EncodedKey,
    /// The encoded [`Contents`].
    pub contents: Bytes,
    pub delivery: Option<Box<Incoming>>,
}

/// The result of `remote test` for a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineTest {
    /// The reports in the order of the way, each with the time until it came back.
    pub reports: Vec<(String, Duration)>,
    /// The time until the answer came back and what a delivery would meet, or why no delivery is possible.
    pub result: Result<(Duration, Option<Obstacle>), StopCause>,
}
