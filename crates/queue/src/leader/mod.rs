//! The volatile half of the queue manager, which runs only on the leader: active branches, locks, ready windows and
//! waiting receives.
//!
//! The leader validates requests against the durable state and proposes commands. It responds to a durable change only
//! after the command was applied (D3), except to an express send. Each leadership starts with empty memory, which rolls
//! back all active branches; prepared branches survive in the state. The caller supplies the time, the network and the
//! coordinator.
//!
//! ```text
//! Event -> step -> request: queues, sends, staging, receives, readers, xa, purge, moves, dead_letters
//!               -> applied: results of proposed commands
//!               -> tick: timeouts, leases, expiry
//!          then -> dispatch: serve the waiting peeks and receives of every queue that changed
//! distribute -> copy the messages of topics to their subscribers
//! ```

#![allow(
    clippy::result_large_err,
    reason = "a refusal is made once and moved into its answer; a box would only add a step"
)]

mod activity;
mod ahead;
mod applied;
mod awaiting;
mod batches;
mod bodies;
mod branch;
mod branches;
mod budget;
mod capacity;
mod completion;
mod connections;
mod context;
mod coordination;
mod cursors;
mod dead_letters;
mod deferred;
mod delays;
mod discards;
mod dispatch;
mod distribution;
mod envelopes;
mod event;
mod exclusive;
mod expire;
mod expiry;
mod express;
mod extents;
mod failing;
mod failures;
mod foreign;
mod gate;
mod gauges;
mod held;
mod holding_up;
mod idempotent_sends;
mod in_flight;
mod invariants;
mod journals;
mod key_list;
mod keyed;
pub mod limits;
mod locks;
mod message_search;
mod moves;
mod ordered_commits;
mod ordinals;
mod orphans;
mod outgoing;
mod passing;
mod peeks;
mod permissions;
mod phase_two;
mod purge;
mod queues;
mod quotas;
mod reach_waits;
mod readers;
mod ready;
mod receive_at;
mod receives;
mod refill;
mod refusal;
mod rejected_sends;
mod remotes;
mod removals;
mod remove_message;
mod replay;
mod replies;
mod reply_marks;
pub mod request;
mod request_fields;
mod reserved_ids;
mod retries;
mod return_paths;
mod returned;
mod scheduled;
mod schema_waits;
mod search;
mod selecting;
mod selecting_keys;
mod send_digests;
mod send_validation;
mod senders;
mod sends;
mod sizes;
mod staging;
mod stalls;
mod step;
mod subscriptions;
mod temporary;
mod throttle;
mod timers;
mod trial;
mod unwanted;
mod waiting;
mod window;
mod xa;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_protocol::{ConnectionId, QueueName, Timestamp, Xid};
use uuid::Uuid;

pub use activity::Hold;
pub use ahead::Ahead;
pub use batches::Batch;
pub use distribution::IsActive;
pub use envelopes::NewEnvelope;
pub use event::{Action, Event, Proposal, Resolved, Space};
pub use extents::{Extent, GroupPart};
pub use failures::Outage;
pub use foreign::Unprepared;
pub use gate::Permit;
pub use invariants::Leak;
pub use key_list::{Blocked, KeyView};
pub use message_search::{Matches, MessageSearch, SearchPosition, Wanted};
pub use moves::MoveTarget;
pub use orphans::{GonePage, HeldMessage, HeldPage, LoggedCommit, LoggedPage};
pub use refusal::{QueueLimit, RequestRefused};
pub use remotes::{Incoming, IncomingBundle, IncomingMessage, Obstacle, Taken};
pub use replay::{ReplayProgress, ReplayRequest, Replayable};
pub use replies::NewReply;
pub use request::{Deliver, NewBody, NewMessage, QueueView, Received, Request, Response};
pub use request_fields::{Messages, QueueNames};
pub use reserved_ids::IdRange;
pub use retries::Retry;
pub use return_paths::SourceName;
pub use search::{QueueOrder, QueueSearch};
pub use sizes::Sizes;
pub use stalls::{Stall, StallReport};
pub use subscriptions::{SubscriptionChange, SubscriptionFilters, SubscriptionRequest};

use crate::QueueId;
use crate::state::State;
use bodies::StagedBodies;
use branches::LiveBranches;
use budget::Budget;
use capacity::Capacity;
use connections::Connections;
use cursors::Cursors;
use deferred::Deferred;
use distribution::Distribution;
use exclusive::ExclusiveReaders;
use expiry::Expiry;
use failing::Failing;
use failures::Failures;
use holding_up::Awaited;
use in_flight::InFlight;
use journals::JournalChecks;
use locks::Locks;
use ordinals::Ordinals;
use passing::Passed;
use peeks::WaitingPeeks;
use reach_waits::ReachWaits;
use ready::Ready;
use removals::Removals;
use returned::Returned;
use schema_waits::SchemaWaits;
use senders::Senders;
use throttle::{Pacing, Turns};
use timers::Timers;
use waiting::Waiting;

/// The queue manager's memory during one leadership.
#[derive(Debug, Clone)]
pub struct Manager {
    ordinals: Ordinals,
    branches: LiveBranches,
    deferred: Deferred,
    /// The held branches of other coordinators, for operators (P201).
    held_since: BTreeMap<Xid, Timestamp>,
    connections: Connections,
    senders: Senders,
    locks: Locks,
    ready: Ready,
    cursors: Cursors,
    waiting: Waiting,
    peeks: WaitingPeeks,
    reach_waits: ReachWaits,
    exclusive: ExclusiveReaders,
    stalls: BTreeMap<QueueId, Stall>,
    failing: Failing,
    pacing: Pacing,
    turns: Turns,
    returned: Returned,
    passed: Passed,
    awaited: Awaited,
    /// When a search for stalls first found each committed branch that holds keys for its databases (Q27).
    holding_since: BTreeMap<Xid, Timestamp>,
    schema_waits: SchemaWaits,
    /// The queues in which an operator has ended all waits, and so those of earlier leaders too (Q84).
    retried_queues: BTreeSet<QueueId>,
    failures: Failures,
    /// Prepared branches whose commit has been proposed, though perhaps not yet applied (P23).
    committing: Vec<Xid>,
    removals: Removals,
    /// The queues whose receives the ordered replay has held back.
    replaying: BTreeSet<QueueId>,
    /// The queues in which a search has skipped a message of a lost sender (Q79).
    skipped_for_senders: BTreeSet<QueueId>,
    /// See [`ReplayRequest::TakeChanges`].
    has_changed_senders: bool,
    expiry: Expiry,
    journal_checks: JournalChecks,
    distribution: Distribution,
    bodies: StagedBodies,
    capacity: Capacity,
    in_flight: InFlight,
    timers: Timers,
    /// The memory of all active branches together (P26).
    active: Budget,
    /// The data staged by all active branches and unreferenced bodies (P26).
    staged: Budget,
    /// The messages of express sends that were acknowledged and are not applied yet (Q21).
    express: Budget,
    space: Space,
    /// By how much the log's time exceeds the date (P109), and by how much that date is ahead of the clocks (P110).
    date_offset: Duration,
    time_ahead: Duration,
    sizes: Sizes,
    /// Queues that changed in this step. Their waiting receives and senders are served when the step ends.
    dirty_queues: BTreeSet<QueueId>,
    /// The connection of each temporary queue, including those that are being created.
    temporary_owners: BTreeMap<QueueName, ConnectionId>,
    /// Outgoing queues that changed.
    departures: BTreeSet<QueueId>,
    /// Outgoing queues that are being created, and the number of the most recent one.
    opening: BTreeMap<QueueName, QueueId>,
    last_opened: u32,
    /// Those that adopted commands create. They enter `opening` only when a request may create them too, because
    /// authorization lets a name pass as that of a missing queue until its remote exists.
    reserved: BTreeMap<QueueName, QueueId>,
    /// Set while the state contains changes whose results the leader has not processed yet.
    is_behind: bool,
    /// Whether this leader has resumed the deletes, journal checks and distribution of an earlier leader.
    resumed: bool,
}

impl Manager {
    /// `epoch` is the number of the leadership (P2). Ids allocated in one epoch are never allocated in another.
    /// The leader knows the messages in doubt from the start, so that no receive in order passes them (Q31).
    pub fn new(state: &State, manager_id: Uuid, epoch: u64, sizes: Sizes) -> Manager {
        let mut manager = Manager::empty(manager_id, epoch, sizes);
        manager.note_in_doubt(state, None);
        manager
    }

    fn empty(manager_id: Uuid, epoch: u64, sizes: Sizes) -> Manager {
        let sizes = sizes.within_limits();
        Manager {
            ordinals: Ordinals::new(manager_id, epoch),
            branches: LiveBranches::default(),
            deferred: Deferred::default(),
            held_since: BTreeMap::new(),
            connections: Connections::default(),
            senders: Senders::new(epoch),
            locks: Locks::default(),
            ready: Ready::new(sizes),
            cursors: Cursors::default(),
            waiting: Waiting::default(),
            peeks: WaitingPeeks::default(),
            reach_waits: ReachWaits::default(),
            exclusive: ExclusiveReaders::default(),
            stalls: BTreeMap::new(),
            failing: Failing::default(),
            pacing: Pacing::default(),
            turns: Turns::default(),
            returned: Returned::default(),
            passed: Passed::default(),
            awaited: Awaited::default(),
            holding_since: BTreeMap::new(),
            schema_waits: SchemaWaits::default(),
            retried_queues: BTreeSet::new(),
            failures: Failures::default(),
            committing: Vec::new(),
            removals: Removals::default(),
            replaying: BTreeSet::new(),
            skipped_for_senders: BTreeSet::new(),
            has_changed_senders: true,
            expiry: Expiry::default(),
            journal_checks: JournalChecks::default(),
            distribution: Distribution::default(),
            bodies: StagedBodies::default(),
            capacity: Capacity::default(),
            in_flight: InFlight::default(),
            timers: Timers::default(),
            active: Budget::new(limits::ACTIVE_BYTES_MAX),
            staged: Budget::new(limits::STAGED_BYTES_MAX),
            express: Budget::new(limits::EXPRESS_BYTES_MAX),
            space: Space::default(),
            date_offset: Duration::ZERO,
            time_ahead: Duration::ZERO,
            sizes,
            dirty_queues: BTreeSet::new(),
            temporary_owners: BTreeMap::new(),
            departures: BTreeSet::new(),
            opening: BTreeMap::new(),
            last_opened: 0,
            reserved: BTreeMap::new(),
            is_behind: false,
            resumed: false,
        }
    }

    /// Sets the start of the epoch. An earlier leader may have delivered the messages that had arrived by then (P130).
    #[must_use]
    pub fn since(mut self, now: Timestamp) -> Manager {
        self.returned.incomplete_until = Some(now);
        self
    }

    /// Starts the epoch's ids at a number that the random id of the leadership selects (P1).
    #[must_use]
    pub fn skipping_ids(mut self, leadership: Uuid) -> Manager {
        self.ordinals.skip(leadership);
        self
    }
}
