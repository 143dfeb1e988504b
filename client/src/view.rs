//! Views of the things in a server: queues, messages, resources, transactions.

use std::path::PathBuf;
use std::time::Duration;

use handfast_protocol::{DeadLetterReason, Heuristic, QueueName, Resource, Settings, SettingsInForce, Timestamp, Xid};
use handfast_wire::{Malformed, v1};
use uuid::Uuid;

use crate::message::Received;
use crate::position::QueuePosition;
use crate::receive::received;

/// The identity of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerView {
    pub manager_id: Uuid,
    /// The data directory. The server reveals it and the process id only to clients that appear to be on the same host,
    /// which includes clients behind a tunnel.
    pub data_directory: Option<PathBuf>,
    pub process_id: Option<u32>,
}

impl TryFrom<v1::Server> for ServerView {
    type Error = Malformed;

    fn try_from(wire: v1::Server) -> Result<ServerView, Malformed> {
        Ok(ServerView {
            manager_id: Uuid::from_slice(&wire.manager_id).map_err(|_| Malformed::Missing("manager_id"))?,
            data_directory: Some(wire.data_directory).filter(|path| !path.is_empty()).map(PathBuf::from),
            process_id: Some(wire.process_id).filter(|id| *id != 0),
        })
    }
}

/// The result of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupView {
    pub bytes: u64,
    /// The backup contains everything that the server acknowledged before this time.
    pub up_to: Timestamp,
}

/// A server metric and its limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GaugeView {
    pub name: String,
    /// A description of the metric.
    pub what: String,
    pub value: u64,
    /// The limit of the value, if it has one.
    pub limit: Option<u64>,
}

impl From<v1::Gauge> for GaugeView {
    fn from(v1::Gauge { name, what, value, limit }: v1::Gauge) -> GaugeView {
        GaugeView { name, what, value, limit }
    }
}

/// A queue's settings and statistics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueView {
    pub name: String,
    /// The number of all messages, locked ones included.
    pub messages: u64,
    pub bytes: u64,
    /// Messages that active transactions have locked.
    pub locked: u64,
    /// Messages that prepared transactions hold.
    pub in_doubt: u64,
    pub max_attempts: u32,
    pub max_abandoned: u32,
    pub created_at: Timestamp,
    pub waiting_receives: u64,
    pub has_exclusive_reader: bool,
    /// The queue's settings, except any that this client version does not know.
    pub settings: SettingsInForce,
    /// When a setting was last changed.
    pub modified_at: Timestamp,
    /// The total number of messages that have ever arrived.
    pub arrived: u64,
    /// When the oldest message arrived. Set only by [`Handfast::queue`](crate::Handfast::queue).
    pub oldest_at: Option<Timestamp>,
    /// Whether the queue has no capacity for another message.
    pub is_full: bool,
    /// The number of scheduled messages, including retries more than a minute away. Not included in `messages`.
    pub scheduled: u64,
    /// The number of messages in the queue's journal. Not included in `messages`.
    pub journaled: u64,
}

/// A setting that this version does not know changes nothing.
fn settings(wire: &v1::Queue) -> SettingsInForce {
    let settings = SettingsInForce::allowing(wire.max_attempts, wire.max_abandoned);
    wire.settings.iter().fold(settings, |settings, setting| {
        let change = Settings::new().set(&setting.name, &setting.value);
        change.and_then(|change| settings.changed(&change)).unwrap_or(settings)
    })
}

impl From<v1::Queue> for QueueView {
    fn from(wire: v1::Queue) -> QueueView {
        QueueView {
            settings: settings(&wire),
            // An older server changes no settings, and does not tell the time.
            modified_at: Timestamp(wire.modified_at_ms.max(wire.created_at_ms)),
            arrived: wire.arrived,
            oldest_at: wire.oldest_at_ms.map(Timestamp),
            is_full: wire.full,
            scheduled: wire.scheduled,
            journaled: wire.journaled,
            name: wire.name,
            messages: wire.messages,
            bytes: wire.bytes,
            locked: wire.locked,
            in_doubt: wire.in_doubt,
            max_attempts: wire.max_attempts,
            max_abandoned: wire.max_abandoned,
            created_at: Timestamp(wire.created_at_ms),
            waiting_receives: wire.waiting_receives,
            has_exclusive_reader: wire.exclusive_reader,
        }
    }
}

/// A message returned by a peek. It remains in its queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeekedMessage {
    pub place: QueuePosition,
    /// The message, with its body truncated to the requested length. A separately stored body is empty here; see
    /// [`Handfast::peeked_body`](crate::Handfast::peeked_body).
    pub message: Received,
    /// The length of the whole body.
    pub body_length: u64,
    /// The transaction that has locked the message. Locked messages are listed only with
    /// [`PeekOptions::held`](crate::PeekOptions::held).
    pub held_by: Option<String>,
    pub(crate) apart_body: u64,
}

impl TryFrom<v1::Received> for PeekedMessage {
    type Error = Malformed;

    fn try_from(wire: v1::Received) -> Result<PeekedMessage, Malformed> {
        let place = QueuePosition(wire.key.ok_or(Malformed::Missing("key"))?);
        let (body_length, apart_body) = (wire.body_length, wire.apart_body);
        // Inline bodies need no length of their own.
        let body_length = body_length.max(wire.body.len() as u64);
        let held_by = Some(wire.held_by.clone()).filter(|xid| !xid.is_empty());
        Ok(PeekedMessage { place, message: received(wire)?, body_length, held_by, apart_body })
    }
}

/// All dead letters, in groups.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterGroups {
    pub groups: Vec<DeadLetterGroup>,
    /// The number of ungrouped dead letters, which predate the server's support for groups.
    pub older: u64,
}

/// Dead letters with the same original queue, reason and error text, ignoring numbers in the text.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterGroup {
    /// The group's id, for [`Handfast::return_dead_letter_group`](crate::Handfast::return_dead_letter_group).
    pub group: String,
    pub queue: QueueName,
    pub reason: DeadLetterReason,
    /// The start of the error text, with each number replaced by `#`.
    pub error: String,
    pub messages: u64,
    /// When the group's first message was dead-lettered.
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    /// The queue that stores the group: `dead-letter`, or the original queue's own dead-letter queue.
    pub rests_in: QueueName,
}

impl TryFrom<v1::DeadLetterGroups> for DeadLetterGroups {
    type Error = Malformed;

    fn try_from(wire: v1::DeadLetterGroups) -> Result<DeadLetterGroups, Malformed> {
        let group = |wire: v1::DeadLetterGroup| {
            let rests_in = match wire.rests_in.as_str() {
                "" => QueueName::dead_letter(),
                name => QueueName::new(name)?,
            };
            Ok(DeadLetterGroup {
                rests_in,
                group: wire.group,
                queue: QueueName::new(wire.queue)?,
                reason: wire.reason.parse()?,
                error: wire.error,
                messages: wire.messages,
                first_at: Timestamp(wire.first_at_ms),
                last_at: Timestamp(wire.last_at_ms),
            })
        };
        Ok(DeadLetterGroups {
            groups: wire.groups.into_iter().map(group).collect::<Result<_, Malformed>>()?,
            older: wire.older,
        })
    }
}

/// The result of one check by [`Handfast::test_resource`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub is_ok: bool,
    pub what: String,
    /// Advice on how to solve the problem; empty if there is none.
    pub remedy: String,
}

impl From<v1::Finding> for Finding {
    fn from(wire: v1::Finding) -> Finding {
        Finding { is_ok: wire.ok, what: wire.what, remedy: wire.remedy }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceView {
    pub resource: Resource,
    /// Whether recovery and commits may use the resource.
    pub is_attached: bool,
    /// The reason why it is not attached, with the remedy; empty if it is attached.
    pub problem: String,
    /// The number of transactions that are in doubt there.
    pub in_doubt: u64,
}

impl TryFrom<v1::ResourceState> for ResourceView {
    type Error = Malformed;

    fn try_from(wire: v1::ResourceState) -> Result<ResourceView, Malformed> {
        let resource = wire.resource.ok_or(Malformed::Missing("resource"))?.try_into()?;
        Ok(ResourceView { resource, is_attached: wire.attached, problem: wire.problem, in_doubt: wire.in_doubt })
    }
}

/// A branch as the coordinator knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BranchView {
    pub resource: String,
    pub state: String,
    /// The last failure to reach the resource; empty if there was none.
    pub error: String,
    pub heuristic: Option<Heuristic>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionView {
    pub gtrid: String,
    pub state: String,
    /// Empty until the transaction has an outcome.
    pub outcome: String,
    /// When the transaction began. Like `age`, this is `None` once it has ended, because only the outcome is retained.
    pub began_at: Option<Timestamp>,
    pub age: Option<Duration>,
    pub branches: Vec<BranchView>,
    /// Advice for the operator, with its consequences; empty if nothing needs to be done.
    pub suggestion: String,
    /// The xid of the local branch, if the transaction belongs to another coordinator.
    pub foreign: Option<Xid>,
    /// The transaction's steps in order, since the server last started.
    pub steps: Vec<(Timestamp, String)>,
}

impl From<v1::TransactionBranch> for BranchView {
    fn from(wire: v1::TransactionBranch) -> BranchView {
        BranchView { heuristic: wire.heuristic().into(), resource: wire.resource, state: wire.state, error: wire.error }
    }
}

impl TryFrom<v1::TransactionState> for TransactionView {
    type Error = Malformed;

    fn try_from(wire: v1::TransactionState) -> Result<TransactionView, Malformed> {
        Ok(TransactionView {
            gtrid: wire.gtrid,
            state: wire.state,
            outcome: wire.outcome,
            began_at: wire.began_at_ms.map(Timestamp),
            age: wire.age_ms.map(Duration::from_millis),
            branches: wire.branches.into_iter().map(BranchView::from).collect(),
            suggestion: wire.suggestion,
            foreign: wire.foreign.map(Xid::try_from).transpose()?,
            steps: wire.steps.into_iter().map(|step| (Timestamp(step.at_ms), step.step)).collect(),
        })
    }
}
