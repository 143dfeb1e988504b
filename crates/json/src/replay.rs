//! JSON records for the replay of lost commits.

use handfast_admin::{CommitList, LossReport, MissingMessages, Orphan, QueueLoss, ReplayProgress};
use serde::Serialize;
use utoipa::ToSchema;

/// The commits that a database has lost, and what has become of their messages.
#[derive(Debug, Serialize, ToSchema)]
pub struct LossReportRecord {
    /// Why the report is not final yet. The other fields are empty then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pending: Option<String>,
    /// Whether the server still raises the alert.
    reported: bool,
    commits: u64,
    queues: Vec<QueueLossRecord>,
    /// The first 5,000 messages that no journal has.
    missing: Vec<MissingMessagesRecord>,
    without_messages: CommitListRecord,
    unknown: CommitListRecord,
    heuristic: Vec<String>,
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    running: Option<ReplayProgressRecord>,
    orphan_count: u64,
    /// The found messages that a replay leaves in their journals, because they are orphans or follow one.
    withheld: u64,
}

/// The messages that are held because a database has lost the commits that sent them.
#[derive(Debug, Serialize, ToSchema)]
pub struct OrphansRecord {
    /// Why the report is not final yet. Nothing was decided then, and the other fields are empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pending: Option<String>,
    /// The orphans that the request has delivered or discarded.
    decided: u64,
    count: u64,
    /// The first thousand.
    pub orphans: Vec<OrphanRecord>,
    /// The other held messages, which are released when their senders have been replayed.
    awaiting_replay: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct OrphanRecord {
    id: String,
    queue: String,
    label: String,
    /// `waiting`, `consumed`, `gone` without a journal, `forwarded`, or `unreplayed` if its consumer's commit is lost too.
    state: String,
    /// Why it is an orphan, such as `not-replayable`. The manual's page on lost commits lists the causes.
    cause: String,
    sender: String,
    sent_at: String,
}

impl From<LossReport> for OrphansRecord {
    fn from(LossReport { pending, decided, orphan_count, orphans, awaiting_replay, .. }: LossReport) -> OrphansRecord {
        let record = |Orphan { id, queue, label, state, cause, sender, sent_at, .. }| OrphanRecord {
            id,
            queue,
            label,
            state,
            cause,
            sender,
            sent_at: sent_at.to_string(),
        };
        let orphans = orphans.into_iter().map(record).collect();
        OrphansRecord { pending, decided, count: orphan_count, orphans, awaiting_replay }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct QueueLossRecord {
    /// `(deleted)` if the queue no longer exists.
    queue: String,
    lost: u64,
    found: u64,
    missing: u64,
    replayed: u64,
}

/// The messages that one lost commit had received from one queue, and that cannot be replayed.
#[derive(Debug, Serialize, ToSchema)]
pub struct MissingMessagesRecord {
    /// `(deleted)` if the queue no longer exists.
    queue: String,
    transaction: String,
    at: String,
    count: u64,
    /// Empty if the server no longer knows them. If there are more than `count`, the others have been replayed.
    ids: Vec<String>,
}

impl From<MissingMessages> for MissingMessagesRecord {
    fn from(MissingMessages { queue, transaction, at, count, ids, .. }: MissingMessages) -> MissingMessagesRecord {
        let queue = queue.unwrap_or_else(|| "(deleted)".to_owned());
        MissingMessagesRecord { queue, transaction, at: at.to_string(), count, ids }
    }
}

/// A number of commits, with the first hundred.
#[derive(Debug, Serialize, ToSchema)]
pub struct CommitListRecord {
    count: u64,
    first: Vec<LostCommitRecord>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct LostCommitRecord {
    transaction: String,
    at: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ReplayProgressRecord {
    left: u64,
    waits_for: String,
}

impl From<LossReport> for LossReportRecord {
    fn from(report: LossReport) -> LossReportRecord {
        let list = |list: CommitList| {
            let first =
                list.first.into_iter().map(|(transaction, at)| LostCommitRecord { transaction, at: at.to_string() });
            CommitListRecord { count: list.count, first: first.collect() }
        };
        LossReportRecord {
            pending: report.pending,
            reported: report.is_reported,
            commits: report.commits,
            queues: report.queues.iter().map(QueueLossRecord::from).collect(),
            missing: report.missing.into_iter().map(MissingMessagesRecord::from).collect(),
            without_messages: list(report.without_messages),
            unknown: list(report.unknown),
            heuristic: report.heuristic,
            warnings: report.warnings,
            running: report
                .running
                .map(|ReplayProgress { left, waits_for, .. }| ReplayProgressRecord { left, waits_for }),
            orphan_count: report.orphan_count,
            withheld: report.withheld,
        }
    }
}

impl From<&QueueLoss> for QueueLossRecord {
    fn from(&QueueLoss { ref queue, lost, found, missing, replayed, .. }: &QueueLoss) -> QueueLossRecord {
        QueueLossRecord { queue: queue.as_deref().unwrap_or("(deleted)").to_owned(), lost, found, missing, replayed }
    }
}
