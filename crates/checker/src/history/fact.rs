//! Facts observed during a run, such as crashes, downtime and durable transaction steps.

use serde::{Deserialize, Serialize};

use super::Expectations;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Fact {
    /// The description of the run, and the expectations of it. This is the first line.
    Run(Expectations),
    /// The process crashed in this way and lost all that it had in memory.
    Crashed { how: String },
    /// The process became unavailable: it is down, paused or partitioned.
    #[serde(rename = "away")]
    Unavailable,
    /// The process can be reached again.
    #[serde(rename = "back")]
    Available,
    /// A server has started and found this in its log.
    Recovered { in_doubt: u64, replayed: u64 },
    /// A step of a transaction became durable at the process. `epoch` is the epoch in which the step was validated.
    State { transaction: String, state: State, epoch: u64 },
    /// The digest of the process's state after it applied the log's entry with this index.
    Applied { index: u64, digest: u64 },
    /// The fsynced part of the process's log was corrupted on disk.
    #[serde(rename = "rotted")]
    Corrupted,
    /// The corrupted bytes were restored.
    #[serde(rename = "mended")]
    Repaired,
    /// This message must be dead-lettered or, if `may` is set, is allowed to be. The reason must match this fact or
    /// another such fact about the message.
    #[serde(rename = "doomed")]
    ExpectedDeadLetter { message: String, reason: String, may: bool },
    /// The queue's quota was set or changed.
    Limited { queue: String },
    /// A branch of the transaction was resolved manually at this process.
    Forced { transaction: String, outcome: Outcome },
    /// The client received a heuristic outcome.
    #[serde(rename = "told_heuristic")]
    ReportedHeuristic { transaction: String },
    /// The client continued once the transaction was decided, before the queue managers had applied it.
    #[serde(rename = "went_on")]
    SkippedPhaseTwo { transaction: String },
    /// The client lost its session with a server, and the requests that were in flight.
    SessionLost,
    /// The client's express send of this message was acknowledged. Unless the message is known to be durable, the
    /// result of that send is recorded as unknown.
    Express { message: String },
    /// The client's connection has ended with a clean stop of its server.
    StoppedCleanly,
    /// A send with this idempotency key has committed, alone or in a transaction. These facts are in commit order.
    OnceCommitted { key: String, content: String },
    /// The contents of all messages that were stored for this idempotency key: in their queue, and as dead letters.
    OnceFound { key: String, queued: Vec<String>, dead: Vec<String> },
    /// A transaction has committed the receive of this request, and one reply to `queue`. `allowed`: the requester may
    /// send there. `vanished`: it was a temporary queue, and is gone.
    Replied { request: String, queue: String, allowed: bool, vanished: bool },
    /// The reply to this request, or its transaction, was refused because of the response queue.
    ReplyRefused { request: String },
    /// A reply to this request was seen for the first time, in `queue` or among the dead letters.
    ReplySeen { request: String, queue: Option<String> },
    /// A message was sent with a signature for `queue`. Without a `sender`, an administrator has sent it. `signer` is
    /// the user of whom the key was a current one then. `intact`: the message was not changed after it was signed.
    Signed { message: String, sender: Option<String>, signer: Option<String>, queue: String, intact: bool },
    /// The message was seen in a queue that has always required signatures.
    Admitted { message: String, queue: String },
    /// The user has gained or lost a permission, which is named with its queue and server.
    Permission { user: String, permission: String, held: bool },
    /// The user has caused a move, a copy or a reply to `queue`, which `needs` these permissions. `found` lists the
    /// queues that had the message when all servers were idle again.
    PassedOn { message: String, user: String, queue: String, needs: Vec<String>, found: Vec<String> },
    /// A queue's subscription to those messages of a topic whose keys begin with `prefix` has reached this step.
    Subscription { topic: String, queue: String, prefix: String, step: SubscriptionStep },
    /// The topic had no message left to distribute.
    Drained { topic: String },
    /// A transaction with an early marker is to receive a message, if any, write these rows, and send a message.
    EarlyWork { received: Option<String>, rows: Vec<String>, sent: String },
    /// The prepare of `within` has succeeded. The process commits its transactions in the order of these facts, and
    /// they all send to one queue.
    EarlyPrepared { transaction: String },
    /// A client has made the send `by` after these transactions or sends of its own had committed (A60).
    SentAfter { by: String, earlier: Vec<String> },
    /// A new epoch has begun before the client knew the outcome, and it has written outside of the transaction.
    EarlyForgotten { transaction: String },
    /// The coordinator gave the transaction up because of its timeout.
    TimedOut { transaction: String },
    /// A member of the cluster has begun this epoch, and serves.
    Leads { epoch: u64 },
    /// A request has reached the member of the cluster that serves in this epoch.
    Asked { question: u64, epoch: u64 },
    /// The member has answered that request. Without a `claim`, it only said that it does not lead, or does not know the
    /// result. Successful work in a transaction is not recorded.
    Answered { question: u64, claim: Option<String> },
}

/// A step of a transaction at one process.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// A participant can commit and can roll back.
    Prepared,
    /// A participant had nothing to commit and does not take part any more.
    ReadOnly,
    /// A coordinator has left the decision to its last resource (P11).
    Delegated {
        to: String,
    },
    /// A coordinator has decided. All `participants` have voted for it.
    Decided {
        outcome: Outcome,
        participants: Vec<String>,
    },
    Committed,
    RolledBack,
    /// A coordinator has nothing left to do for the transaction.
    Ended,
}

/// How a transaction or a branch ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Committed,
    RolledBack,
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Outcome::Committed => "committed",
            Outcome::RolledBack => "rolled back",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SubscriptionStep {
    Requested,
    /// It is known to exist.
    Active,
    /// Its end was requested.
    Ending,
    /// It is known not to exist.
    Ended,
}
