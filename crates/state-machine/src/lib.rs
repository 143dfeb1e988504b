//! The replicated state machine: queues, coordinator and access control behind one log (D8).
//!
//! [`State`] applies committed log entries on every member. The leader authorizes and validates requests, and proposes
//! new entries. [`Node`] combines the two. The crate is deterministic and has no I/O, clock or threads, so
//! `handfast-server` and the simulation drive it with the same events. [`policy`] classifies every request.
//!
//! ```text
//!  requests, driver responses, ticks          committed log entries
//!              |                                       |
//!              v                                       v
//!   Node::step ---> Leader (queues, coordinator)    State (queues, coordinator, access) ---> Store
//!              |            ^                          |
//!              v            +------- results ----------+
//!   actions: propose an entry, respond, call a resource, send to a remote, read barrier
//! ```

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod attachment;
mod attachments;
mod audit;
mod clock;
mod codec;
mod command;
mod committed_branches;
mod envelopes;
mod event;
mod fatal;
mod foreign;
mod held;
mod identity;
pub mod inspection;
mod leader;
pub mod limits;
mod local;
mod logged_locks;
mod lost_commits;
mod node;
mod outbox;
mod own_names;
pub mod participant;
pub mod policy;
mod readable_bodies;
mod received_messages;
mod recent_commits;
mod remotes;
mod repeats;
mod replay_reach;
mod request;
mod request_fields;
mod sizes;
mod standby_wait;
mod standing_permissions;
mod state;
mod step_context;

/// Whether this build contains the mutants that the simulation can activate.
pub use handfast_mutants::BUILT_IN as MUTANTS_BUILT_IN;

pub use attachment::{Approach, Attached, Attachment};
pub use audit::{AuditCommand, AuditEntry, AuditRequest, Audited, Change};
pub use clock::{Calendar, Clock, ClockReference, ClockStatus, Gap, Reading, SavedClock, Timekeeper};
pub use codec::{BatchUnreadable, commands_in, decode_batch, encode_batch};
pub use command::{Applied, Batch, Command};
pub use envelopes::{
    Attach, Contents, EnvelopeTask, Header, HopFrame, MachineTest, Opened, Purpose, Seal, Trace, Verdict,
};
pub use event::{Action, Entry, Event, Recovery};
pub use fatal::Fatal;
pub use handfast_forwarder::{Reference, StreamId};
pub use logged_locks::LoggedLocks;
pub use lost_commits::DROPPED_WARNING;
pub use node::{Broken, Node};
pub use outbox::{Outbox, OutboxCommand, OutboxRefused, OutboxRequest, Outboxes};
pub use remotes::{
    AWAITS_DEFINITIONS, Fetched, LinkAction, LinkEvent, Outbound, OutboundBundle, OutboundMessage, Probed,
    RemoteQueueView, RemoteRequest, RemoteResponse, RemoteView, StopCause,
};
pub use repeats::REPEAT_WARNING;
pub use request::{
    BegunAhead, Denied, ForeignBranch, ForeignState, Refusal, Request, Response, SubscriptionState, SubscriptionView,
};
pub use sizes::Sizes;
pub use standby_wait::StandbyStatus;
pub use state::{AppliedBatch, State, local_branch};
