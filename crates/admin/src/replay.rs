//! Replaying the commits that a database has lost.

use async_trait::async_trait;
use handfast_client::raw::{Ask, Session};
use handfast_client::{Handfast, RequestError, expect_response};
use handfast_protocol::Timestamp;
use handfast_wire::v1;
use handfast_wire::v1::replay_lost::Step;

use crate::Client;

/// The commits that a database has lost, and what has become of their messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LossReport {
    /// Why the report is not final yet. If this is set, the other fields are empty; ask again.
    pub pending: Option<String>,
    /// Whether the server still raises the alert for these commits.
    pub is_reported: bool,
    pub commits: u64,
    pub queues: Vec<QueueLoss>,
    /// The first 5,000 messages that no journal has, in the order of their commits.
    pub missing: Vec<MissingMessages>,
    /// The commits that had received no message. A replay cannot repeat them.
    pub without_messages: CommitList,
    /// The commits whose messages were not counted: no queue manager has a record of them.
    pub unknown: CommitList,
    /// The transactions among the commits that have a heuristic outcome, which a replay leaves in place.
    pub heuristic: Vec<String>,
    /// Reasons why a replay might repeat rows that exist, or change their order.
    pub warnings: Vec<String>,
    pub running: Option<ReplayProgress>,
    /// The first thousand orphans, and the number of all.
    pub orphans: Vec<Orphan>,
    pub orphan_count: u64,
    /// The other held messages, which are released when their senders have been replayed.
    pub awaiting_replay: u64,
    /// The found messages that a replay leaves in their journals, because they are orphans or follow one.
    pub withheld: u64,
    /// The orphans that [`ReplayRequests::decide_orphans`](crate::ReplayRequests::decide_orphans) has delivered or discarded.
    pub decided: u64,
}

/// A message whose sender's commit is lost, and that no replay sends again. It is held until an operator decides.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Orphan {
    pub id: String,
    pub queue: String,
    pub label: String,
    /// `waiting`, `consumed`, `gone` without a journal, `forwarded`, or `unreplayed` if its consumer's commit is lost too.
    pub state: String,
    /// Why it is an orphan, such as `not-replayable`. The manual's page on lost commits lists the causes.
    pub cause: String,
    /// The id of the lost transaction.
    pub sender: String,
    pub sent_at: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrphanDecision {
    /// A waiting orphan goes to its consumer, and one whose consumer's commit is lost joins the next replay.
    Deliver,
    Discard,
}

/// The messages that the lost commits had received from one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueLoss {
    /// `None` if the queue was deleted.
    pub queue: Option<String>,
    pub lost: u64,
    /// Those that are in the journal, or have left it for a replay.
    pub found: u64,
    pub missing: u64,
    /// Those whose replay has committed.
    pub replayed: u64,
}

/// The messages that one lost commit had received from one queue, and that cannot be replayed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MissingMessages {
    /// `None` if the queue was deleted.
    pub queue: Option<String>,
    pub transaction: String,
    pub at: Timestamp,
    pub count: u64,
    /// Empty if the server no longer knows them. If there are more than `count`, the others have been replayed.
    pub ids: Vec<String>,
}

impl MissingMessages {
    /// Lists the ids, and says so if they are not exactly those of the missing messages.
    pub fn describe(&self) -> String {
        let (ids, count) = (self.ids.join(", "), self.count);
        match self.ids.len() as u64 {
            0 => format!("{count} with unknown ids"),
            named if named < count => format!("{ids} and {} more", count - named),
            named if named > count => format!("{count} of {ids}"),
            _ => ids,
        }
    }
}

/// A number of commits, with the ids and times of the first hundred.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommitList {
    pub count: u64,
    pub first: Vec<(String, Timestamp)>,
}

/// The state of a replay that is running.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplayProgress {
    /// The number of messages that have not committed yet.
    pub left: u64,
    pub waits_for: String,
}

impl LossReport {
    /// Whether a replay can repair every commit that had received messages.
    pub fn is_repairable(&self) -> bool {
        self.unknown.count == 0 && self.queues.iter().all(|queue| queue.missing == 0)
    }

    /// The number of found messages whose replay has not committed.
    pub fn unreplayed(&self) -> u64 {
        self.queues.iter().map(|queue| queue.found.saturating_sub(queue.replayed)).sum()
    }
}

impl From<v1::LossReport> for LossReport {
    fn from(wire: v1::LossReport) -> LossReport {
        let queue = |v1::QueueLoss { queue, lost, found, replayed }| QueueLoss {
            queue: Some(queue).filter(|name| !name.is_empty()),
            lost,
            found,
            missing: lost.saturating_sub(found),
            replayed,
        };
        let list = |list: Option<v1::CommitList>| {
            let v1::CommitList { count, first } = list.unwrap_or_default();
            CommitList { count, first: first.into_iter().map(|it| (it.transaction, Timestamp(it.at_ms))).collect() }
        };
        let missing = |v1::MissingMessages { queue, transaction, at_ms, count, ids }| MissingMessages {
            queue: Some(queue).filter(|name| !name.is_empty()),
            transaction,
            at: Timestamp(at_ms),
            count,
            ids,
        };
        let orphan = |v1::Orphan { id, queue, label, state, cause, sender, sent_at_ms }| Orphan {
            id,
            queue,
            label,
            state,
            cause,
            sender,
            sent_at: Timestamp(sent_at_ms),
        };
        LossReport {
            pending: Some(wire.pending).filter(|cause| !cause.is_empty()),
            is_reported: wire.reported,
            commits: wire.commits,
            queues: wire.queues.into_iter().map(queue).collect(),
            missing: wire.missing.into_iter().map(missing).collect(),
            without_messages: list(wire.without_messages),
            unknown: list(wire.unknown),
            heuristic: wire.heuristic,
            warnings: wire.warnings,
            running: wire.running.map(|v1::ReplayProgress { left, waits_for }| ReplayProgress { left, waits_for }),
            orphans: wire.orphans.into_iter().map(orphan).collect(),
            orphan_count: wire.orphan_count,
            awaiting_replay: wire.awaiting_replay,
            withheld: wire.withheld,
            decided: wire.decided,
        }
    }
}

/// These requests need an administrator.
#[async_trait]
pub trait ReplayRequests: Client {
    /// Counts the messages of a database's lost commits, as far as the server has found them yet.
    async fn loss_report(&self, resource: &str) -> Result<LossReport, RequestError> {
        ask_replay(self.session(), resource, Step::Preview).await
    }

    /// Like [`Self::loss_report`], but waits up to ten seconds until the report is final.
    async fn final_loss_report(&self, resource: &str) -> Result<LossReport, RequestError> {
        ask_replay(self.session(), resource, Step::DryRun).await
    }

    /// Starts or continues the replay of a final report, which then runs in the server. Once it has ended, another call
    /// ends the report if every message has committed. It is refused if it may repeat work: at another database, after
    /// the loss was confirmed, or after Handfast's tables were missing.
    async fn replay_lost(&self, resource: &str) -> Result<LossReport, RequestError> {
        ask_replay(self.session(), resource, Step::Run).await
    }

    /// Like [`Self::replay_lost`], but repeats that work.
    async fn force_replay(&self, resource: &str) -> Result<LossReport, RequestError> {
        send_replay(self.session(), v1::ReplayLost { force: true, ..request(resource, Step::Run) }).await
    }

    /// Like [`Self::final_loss_report`]. With `no_replay`, the messages of all lost commits are orphans, the report has
    /// nothing else, and the database need not answer.
    async fn orphans(&self, resource: &str, no_replay: bool) -> Result<LossReport, RequestError> {
        send_replay(self.session(), v1::ReplayLost { without_replay: no_replay, ..request(resource, Step::DryRun) })
            .await
    }

    /// Like [`Self::orphans`], after a decision about those with these `ids`. `None` stands for all, except that the
    /// sends of a partly replayed commit are not discarded, and those of a commit that can then be replayed stay held
    /// for that. Nothing is decided while the report is `pending`.
    async fn decide_orphans(
        &self,
        resource: &str,
        decision: OrphanDecision,
        ids: Option<Vec<String>>,
        no_replay: bool,
    ) -> Result<LossReport, RequestError> {
        let step = if decision == OrphanDecision::Deliver { Step::Deliver } else { Step::Discard };
        let (all_orphans, orphans) = (ids.is_none(), ids.unwrap_or_default());
        send_replay(
            self.session(),
            v1::ReplayLost { orphans, all_orphans, without_replay: no_replay, ..request(resource, step) },
        )
        .await
    }

    /// Returns `None` unless a replay for this database is running. Unlike a report, this costs the server little.
    async fn replay_progress(&self, resource: &str) -> Result<Option<ReplayProgress>, RequestError> {
        Ok(ask_replay(self.session(), resource, Step::Progress).await?.running)
    }

    /// Ends a running replay, and returns how far it had come. Its remaining messages go behind the backlog.
    async fn cancel_replay(&self, resource: &str) -> Result<Option<ReplayProgress>, RequestError> {
        Ok(ask_replay(self.session(), resource, Step::Cancel).await?.running)
    }
}

impl ReplayRequests for Handfast {}

async fn ask_replay(session: &Session, resource: &str, step: Step) -> Result<LossReport, RequestError> {
    send_replay(session, request(resource, step)).await
}

async fn send_replay(session: &Session, request: v1::ReplayLost) -> Result<LossReport, RequestError> {
    let answer = session.send_request(Ask::ReplayLost(request)).await?;
    expect_response!(session, answer, LossReport, "replay lost commits").map(LossReport::from)
}

fn request(resource: &str, step: Step) -> v1::ReplayLost {
    v1::ReplayLost { name: resource.to_owned(), step: step.into(), ..v1::ReplayLost::default() }
}
