//! The delivery of one outgoing queue over one connection: a stream for each band.

use handfast_protocol::{DeliveryPlace, Timestamp};
use uuid::Uuid;

/// An outgoing queue and one of its eight bands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    pub queue: u32,
    pub band: u8,
}

/// Messages that were sent to a remote with one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Handed {
    pub leadership: Uuid,
    /// The sequence of the last one.
    pub last: u64,
    pub messages: usize,
    pub bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LanePhase {
    /// The log is to say that its messages may leave.
    Opening,
    Open,
    /// The remote takes nothing for now. No more is sent, and the answers that are still to come are awaited.
    Halted,
    /// Until then.
    Waiting(Timestamp),
}

#[derive(Debug, Clone)]
pub struct Lane {
    pub phase: LanePhase,
    /// The base priority of its queue.
    pub rank: i32,
    pub streams: [Stream; 8],
    /// The number of deliveries in a row of which the remote has taken nothing.
    pub refusals: u32,
    /// The reason that the remote gave for accepting nothing, until it accepts a whole delivery again.
    pub backpressure: Option<String>,
}

/// One band.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stream {
    /// The sequence from which on messages are to be sent, and the place before it.
    pub next: u64,
    pub last: Option<DeliveryPlace>,
    /// The same for what the remote has answered.
    pub settled: u64,
    pub confirmed: Option<DeliveryPlace>,
    /// Requests without an answer.
    pub open: usize,
    /// Its place in the line of those that have something to send.
    pub turn: Option<u64>,
}

impl Lane {
    pub fn new(rank: i32) -> Lane {
        Lane { phase: LanePhase::Opening, rank, streams: [Stream::default(); 8], refusals: 0, backpressure: None }
    }

    /// The streams begin behind what is confirmed.
    pub fn open(&mut self, starts: [(u64, Option<DeliveryPlace>); 8]) {
        self.phase = LanePhase::Open;
        for (stream, (next, last)) in self.streams.iter_mut().zip(starts) {
            *stream = Stream { next, last, settled: next, confirmed: last, open: 0, turn: None };
        }
    }

    /// No message from these sequences on has left.
    pub fn left(&self) -> [u64; 8] {
        self.streams.map(|stream| stream.next)
    }

    pub fn is_answered(&self) -> bool {
        self.streams.iter().all(|stream| stream.open == 0)
    }

    /// The remote has taken nothing behind what it has confirmed.
    pub fn rewind(&mut self) {
        for stream in &mut self.streams {
            (stream.next, stream.last) = (stream.settled, stream.confirmed);
        }
    }
}
