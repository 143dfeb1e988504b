//! The commands in a log entry, and the results of applying them.

use std::time::Duration;

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_directory as directory;
use handfast_protocol::{GlobalId, Incarnation, Timestamp};
use handfast_queue as queue;
use uuid::Uuid;

use crate::attachment::{Approach, Attached};
use crate::audit::{AuditCommand, Audited};
use crate::clock::Gap;
use crate::logged_locks::LoggedLocks;
use crate::outbox::OutboxCommand;

/// One log entry: commands that were validated in one epoch and are applied together with one timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The epoch in which the leader validated the commands. In any other epoch the entry has no effect (P2).
    pub epoch: u64,
    /// The leader's time. Applying an entry never moves the state's time backwards (P4).
    pub now: Timestamp,
    /// The sequence number within the epoch, by which the leader recognizes its own entries.
    pub number: u64,
    pub commands: Vec<Command>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Starts a new leadership (P2). It is valid in any epoch. The first such command assigns the queue manager's id.
    BeginEpoch {
        leadership: Uuid,
        manager_id: Uuid,
        incarnation: Incarnation,
        /// The feature level of the leader's binary, which becomes the cluster's level (P31).
        level: u16,
    },
    Queue(queue::Command),
    Coordinator(coordinator::Command),
    /// A decision or delegation together with the work of the local branch. Both take effect or neither does (D8, P17).
    Together {
        queue: queue::Command,
        coordinator: coordinator::Command,
    },
    /// Another coordinator attaches to this queue manager as its resource (P3).
    Attach {
        coordinator_identity: coordinator::Identity,
        approach: Approach,
    },
    /// A change to users or permissions.
    Access(access::Command),
    Audit(Box<AuditCommand>),
    /// Takes a gap out of the calendar, if that still has this offset (P109).
    RepairClock {
        offset: Duration,
        gap: Gap,
    },
    Directory(Box<directory::Command>),
    /// Stores locks that the next leader must take again (P144).
    KeepLocks(Box<LoggedLocks>),
    ForgetLocks {
        id: GlobalId,
        parts: u32,
    },
    Outbox(Box<OutboxCommand>),
    Pending(queue::PendingCommand),
}

/// The result of applying one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    Epoch {
        leadership: Uuid,
    },
    Queue(Result<queue::Done, queue::Refused>),
    /// `freed`: messages that the local branch had locked. The branch completes in the same entry as its transaction.
    Coordinator {
        result: Result<coordinator::Done, coordinator::Refused>,
        freed: Vec<queue::MessageKey>,
    },
    Attach(Attached),
    Access(Result<access::Done, access::Refused>),
    Together {
        queue: Result<queue::Done, queue::Refused>,
        coordinator: Result<coordinator::Done, coordinator::Refused>,
    },
    /// `None` if no record was written.
    Audit(Option<Box<Audited>>),
    RepairClock {
        has_effect: bool,
    },
    Directory {
        has_effect: bool,
    },
    Locks,
    Pending,
    Outbox {
        has_effect: bool,
    },
}

impl Applied {
    /// Whether this is the result of a change that can have an audit record, and the change has taken effect.
    pub(crate) fn is_effect(&self) -> bool {
        matches!(
            self,
            Applied::Queue(Ok(_))
                | Applied::Coordinator { result: Ok(_), .. }
                | Applied::Access(Ok(_))
                | Applied::RepairClock { has_effect: true }
                | Applied::Directory { has_effect: true }
                | Applied::Outbox { has_effect: true }
        )
    }
}
