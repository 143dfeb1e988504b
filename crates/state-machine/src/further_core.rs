//! Further cores behind the same log. The local branch ties the queues and the coordinator together (D8), so the machine names these
//! two. Any other core stands for itself: it implements two traits, and joins by a line in [`FURTHER_CORES`].
//!
//! Its requests, answers and commands are bytes here, and only the core reads them.

use std::fmt;

use bytes::Bytes;
use handfast_protocol::{Caller, ConnectionId, Gauge, RequestId, Timestamp};
use handfast_store::{Overlay, Store, StoreError};

pub type FurtherCores = &'static [&'static dyn FurtherCore];

/// The further cores of this program, each with a number of its own. The first release of a core takes a new feature level (P31).
pub const FURTHER_CORES: FurtherCores = &[];

/// The durable half of a core. The store has all its state.
pub trait FurtherCore: fmt::Debug + Sync {
    /// Its number in log entries, from 0xE0 to 0xEF, and the first byte of its keys in the store. It never changes, and no other core
    /// gets it later.
    fn number(&self) -> u8;

    /// Applies a committed command, and returns the result for the leading half. Every member does the same at the same time of the
    /// log, so nothing but the arguments may count.
    fn apply(&self, overlay: &mut Overlay<'_>, now: Timestamp, command: Bytes) -> Result<Bytes, StoreError>;

    /// The volatile half, for the epoch that has just begun.
    fn lead(&self, epoch: u64) -> Box<dyn LeadingCore>;
}

/// The volatile half of a core, on the leader only.
pub trait LeadingCore: fmt::Debug + Send {
    /// Handles one event. `store` has everything that was applied so far. An error is fatal (D12).
    fn step(
        &mut self,
        store: &dyn Store,
        now: Timestamp,
        event: CoreEvent,
        out: &mut Vec<CoreAction>,
    ) -> Result<(), StoreError>;

    /// The time at which it wants the next [`CoreEvent::Tick`]. Others may come before.
    fn next_tick(&self) -> Option<Timestamp> {
        None
    }

    /// The numbers of things that it holds in memory, with their bounds (G7).
    fn gauges(&self) -> Vec<Gauge> {
        Vec::new()
    }

    /// A copy: a simulation goes on from one moment in more than one way.
    fn boxed(&self) -> Box<dyn LeadingCore>;
}

impl Clone for Box<dyn LeadingCore> {
    fn clone(&self) -> Box<dyn LeadingCore> {
        (**self).boxed()
    }
}

/// Something that a further core has to handle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CoreEvent {
    Request {
        caller: Caller,
        ask: Bytes,
    },
    /// A proposed command was applied. Results come back in the order of the proposals.
    Applied {
        proposal: u64,
        result: Bytes,
    },
    Disconnected {
        connection: ConnectionId,
    },
    Tick,
}

/// Something that a further core wants done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CoreAction {
    /// Append the command to the log. The core chooses the number `proposal`, and gets it back in [`CoreEvent::Applied`].
    Propose { proposal: u64, command: Bytes },
    /// Each request is answered once. If the leadership ends first, the machine answers it.
    Answer { request: RequestId, answer: Bytes },
}
