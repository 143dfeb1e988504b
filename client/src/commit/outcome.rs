//! Transaction outcomes, and querying an outcome that is not yet known.

use handfast_db::RollbackCause;
use handfast_protocol::{GlobalId, Heuristic};
use handfast_wire::v1;
use handfast_wire::v1::transaction_outcome::Kind;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::error::RequestError;
use crate::limits::{OUTCOME_WAIT, RECONNECT_PAUSE_MIN};
use crate::receive::millis;
use crate::session::{Ask, Session, expect_response};

/// The result of a commit.
#[derive(Debug)]
#[must_use = "only the outcome says what happened"]
pub enum CommitOutcome {
    /// All of the transaction's work is committed and durable.
    Committed,
    /// None of the transaction's work took effect.
    RolledBack { why: RollbackCause },
    /// A branch may have ended differently from the decision. An operator must investigate.
    Heuristic { heuristic: Heuristic, transaction: InDoubt },
    /// The outcome is not known yet. Query it with [`InDoubt::ask_again`]; do not assume a rollback.
    Unknown(InDoubt),
}

impl CommitOutcome {
    /// Converts every outcome except `Committed` into an error.
    pub fn into_result(self) -> Result<(), NotCommitted> {
        match self {
            CommitOutcome::Committed => Ok(()),
            CommitOutcome::RolledBack { why } => Err(NotCommitted::RolledBack { why }),
            CommitOutcome::Heuristic { heuristic, transaction } => {
                Err(NotCommitted::Heuristic { heuristic, id: transaction.id })
            }
            CommitOutcome::Unknown(transaction) => Err(NotCommitted::Unknown { transaction }),
        }
    }
}

/// A transaction that is not known to be committed.
#[derive(Debug, thiserror::Error)]
pub enum NotCommitted {
    #[error("rolled back: {why}")]
    RolledBack { why: RollbackCause },
    #[error("transaction {id} ended as {heuristic}; inspect it with: handfast transaction show {id}")]
    Heuristic { heuristic: Heuristic, id: GlobalId },
    #[error("the outcome of transaction {} is not known yet{}; query it again, or run: handfast transaction show {}", transaction.id, transaction.because(), transaction.id)]
    Unknown { transaction: InDoubt },
}

/// A handle for querying a transaction's outcome later.
#[derive(Debug, Clone)]
pub struct InDoubt {
    session: Session,
    id: GlobalId,
    /// What the outcome waits for, if the server has said so.
    reason: Option<String>,
}

/// A transaction's outcome as reported by the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KnownOutcome {
    Committed,
    RolledBack {
        reason: String,
    },
    Heuristic(Heuristic),
    /// The transaction is active, preparing, in doubt, or committed but not yet applied by every queue manager. `state`
    /// is the coordinator's name for its state.
    Undecided {
        state: String,
    },
    /// The outcome is no longer retained. The transaction may have committed or rolled back.
    Forgotten,
}

impl InDoubt {
    pub(crate) fn new(session: Session, id: GlobalId) -> InDoubt {
        InDoubt { session, id, reason: None }
    }

    pub(crate) fn waiting_for(self, reason: String) -> InDoubt {
        InDoubt { reason: Some(reason), ..self }
    }

    /// What the outcome waits for, if the server has said so. Used by the HTTP API.
    #[doc(hidden)]
    pub fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }

    fn because(&self) -> String {
        self.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default()
    }

    pub fn id(&self) -> GlobalId {
        self.id
    }

    /// Queries the coordinator once, waiting up to five seconds for a decision.
    pub async fn ask_again(&self) -> Result<KnownOutcome, RequestError> {
        Ok(known(&self.ask().await?))
    }

    /// Asks once, without waiting, whether the transaction can no longer commit. Used by workers and the HTTP API.
    #[doc(hidden)]
    pub async fn is_lost(&self) -> Result<bool, RequestError> {
        let ask = Ask::AskOutcome(v1::AskOutcome { gtrid: self.id.to_string(), wait_ms: 0 });
        let outcome = expect_response!(self.session, self.session.send_request(ask).await?, Outcome, "ask outcome")?;
        Ok(match known(&outcome) {
            KnownOutcome::RolledBack { .. } | KnownOutcome::Forgotten => true,
            KnownOutcome::Undecided { state } => state == "aborting",
            KnownOutcome::Committed | KnownOutcome::Heuristic(_) => false,
        })
    }

    async fn ask(&self) -> Result<v1::TransactionOutcome, RequestError> {
        let ask = v1::AskOutcome { gtrid: self.id.to_string(), wait_ms: millis(OUTCOME_WAIT) };
        let answer = self.session.send_request(Ask::AskOutcome(ask)).await?;
        expect_response!(self.session, answer, Outcome, "ask outcome")
    }

    pub(crate) fn runtime(&self) -> Handle {
        self.session.runtime().clone()
    }

    /// Asks until it is decided, or until `deadline`.
    pub(crate) async fn ask_until(self, deadline: Instant) -> CommitOutcome {
        let asking = async {
            loop {
                match self.ask().await {
                    Ok(outcome) => match known(&outcome) {
                        KnownOutcome::Undecided { .. } => {}
                        KnownOutcome::RolledBack { .. } => {
                            return CommitOutcome::RolledBack { why: cause_of(&outcome) };
                        }
                        known => return self.conclude(known),
                    },
                    // The session paces the attempts to reach a server that is away.
                    Err(error) if error.is_retryable() => {
                        tracing::debug!(id = %self.id, %error, "outcome not known yet")
                    }
                    Err(_) => return CommitOutcome::Unknown(self.clone()),
                }
                // The server may answer at once that it does not know. This pause avoids a tight loop.
                tokio::time::sleep(RECONNECT_PAUSE_MIN).await;
            }
        };
        match tokio::time::timeout_at(deadline, asking).await {
            Ok(outcome) => outcome,
            Err(_) => CommitOutcome::Unknown(self),
        }
    }

    /// Takes the server's response for the outcome, or asks on if that is undecided.
    pub(crate) async fn settle(self, outcome: &v1::TransactionOutcome, deadline: Instant) -> CommitOutcome {
        match known(outcome) {
            KnownOutcome::Undecided { .. } => self.ask_until(deadline).await,
            known => self.conclude(known),
        }
    }

    /// Used by triggers.
    #[doc(hidden)]
    pub fn conclude(&self, known: KnownOutcome) -> CommitOutcome {
        match known {
            KnownOutcome::Committed => CommitOutcome::Committed,
            KnownOutcome::RolledBack { reason } => CommitOutcome::RolledBack { why: RollbackCause::Server { reason } },
            KnownOutcome::Heuristic(heuristic) => CommitOutcome::Heuristic { heuristic, transaction: self.clone() },
            KnownOutcome::Undecided { .. } | KnownOutcome::Forgotten => CommitOutcome::Unknown(self.clone()),
        }
    }
}

pub fn known(outcome: &v1::TransactionOutcome) -> KnownOutcome {
    match outcome.kind() {
        Kind::Committed => KnownOutcome::Committed,
        Kind::RolledBack => KnownOutcome::RolledBack { reason: outcome.reason.clone() },
        Kind::Heuristic => {
            let heuristic: Option<Heuristic> = outcome.heuristic().into();
            // If this version does not know the kind, it reports a hazard: nobody knows how the transaction ended.
            KnownOutcome::Heuristic(heuristic.unwrap_or(Heuristic::Hazard))
        }
        Kind::Undecided => KnownOutcome::Undecided { state: outcome.reason.clone() },
        Kind::Forgotten => KnownOutcome::Forgotten,
    }
}

/// The cause of a rollback that the server reports.
pub(crate) fn cause_of(outcome: &v1::TransactionOutcome) -> RollbackCause {
    let reason = outcome.reason.clone();
    if outcome.rows_stored || outcome.database_open {
        RollbackCause::RowsMayBeStored { reason }
    } else {
        RollbackCause::Server { reason }
    }
}
