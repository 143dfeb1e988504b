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
    /// A path on the server's machine. The server tells it, and its process id, only to clients that seem to be on the same
    /// machine. A client behind a tunnel seems to be there, too.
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

/// A copy of a server's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupView {
    pub bytes: u64,
    /// Everything that the server had answered before is in the copy.
    pub up_to: Timestamp,
}

/// A figure of the server, with its limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GaugeView {
    pub name: String,
    /// A description of the figure.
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

/// A queue and what is in it.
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
    /// All settings. Those that this version does not know are left out.
    pub settings: SettingsInForce,
    /// The last change of a setting.
    pub modified_at: Timestamp,
    /// The number of all messages that ever came.
    pub arrived: u64,
    /// The arrival of the oldest message. Only [`Handfast::queue`](crate::Handfast::queue) tells it.
    pub oldest_at: Option<Timestamp>,
    /// The queue has no room for another message.
    pub is_full: bool,
    /// Messages that wait for their delivery time, or for a retry more than a minute away. They are not part of `messages`.
    pub scheduled: u64,
    /// Received messages in the queue's journal. They are not part of `messages`.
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

/// A message that was looked at and stays in its queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeekedMessage {
    pub place: QueuePosition,
    /// The body is cut to the length that you asked for. It is empty if the server keeps the body apart: see
    /// [`Handfast::peeked_body`](crate::Handfast::peeked_body).
    pub message: Received,
    /// The length of the whole body.
    pub body_length: u64,
    /// The transaction that holds the message. Only [`PeekOptions::held`](crate::PeekOptions::held) shows such messages.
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
    /// Dead letters that are in no group, because they died before the server had groups.
    pub older: u64,
}

/// Dead letters of one queue that died for the same reason, with the same error but for its numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterGroup {
    /// Its name, for [`Handfast::return_dead_letter_group`](crate::Handfast::return_dead_letter_group).
    pub group: String,
    pub queue: QueueName,
    pub reason: DeadLetterReason,
    /// The begin of the error, with `#` in place of each number.
    pub error: String,
    pub messages: u64,
    /// When the first and the last of them died.
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    /// The queue in which they rest: `dead-letter`, or the one that their queue names for its dead letters.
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

/// One thing that `resource test` looked at.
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
    /// `None` for a transaction that has ended, like `age`: only its outcome is remembered.
    pub began_at: Option<Timestamp>,
    pub age: Option<Duration>,
    pub branches: Vec<BranchView>,
    /// Advice for the operator, with its consequences; empty if nothing needs to be done.
    pub suggestion: String,
    /// The name of the branch here, if the transaction belongs to another coordinator.
    pub foreign: Option<Xid>,
    /// The steps that it has taken, in their order. Those before the server's last start are missing.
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
