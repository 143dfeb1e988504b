//! The end of a transaction whose database the application commits. Its requests only ask for the outcome (P127).

use handfast_db::RollbackCause;
use handfast_protocol::marker::COPY_ERROR;
use handfast_protocol::{Blame, GlobalId, ResourceKind, ResourceName};
use handfast_wire::v1;
use handfast_wire::v1::transaction_outcome::Kind;
use tokio::time::{Instant, timeout_at};

use crate::branch::roll_back_databases;
use crate::commit::Ending;
use crate::commit::outcome::{CommitOutcome, KnownOutcome, cause_of, known};
use crate::error::{RefusalCode, Refused, RequestError};
use crate::limits::{COMMIT_ANSWERED_WITHIN, OUTCOME_ASKED_FOR};
use crate::session::{Answer, Ask, Session};

const NOT_PREPARED: &str = "commit was requested although within has failed; roll back after its error";
const SKIPPED_PREPARE: &str = "its work has ended without a valid prepare, and its rows may be stored";

/// The state of a transaction after [`Transaction::within`](crate::Transaction::within).
#[derive(Debug)]
pub(crate) struct Within {
    pub resource: ResourceName,
    /// It is empty if the enlist has failed.
    pub enlisted: Box<v1::Enlisted>,
    /// Whether the prepare has failed, and the server could not tell whether the marker is absent.
    pub may_be_absent: bool,
    /// Whether the opening SQL has run.
    pub is_open: bool,
    /// Whether the database is enlisted, and the prepare has not been tried.
    pub needs_prepare: bool,
    /// The response to the prepare: the closing SQL, or the refusal of an absent marker.
    pub prepared: Option<Result<Vec<String>, Refused>>,
    /// The failure that this client has seen, for a rollback that names none. A rejection always counts.
    pub blame: Option<v1::Blame>,
}

impl Within {
    pub fn kind(&self) -> Option<ResourceKind> {
        self.enlisted.resource.as_ref()?.kind.parse().ok()
    }

    pub fn is_prepared(&self) -> bool {
        matches!(self.prepared, Some(Ok(_)))
    }

    pub fn blame(&self, named: v1::Blame) -> v1::Blame {
        use v1::blame::Kind;
        let prevails = |seen: &&v1::Blame| {
            seen.kind() == Kind::Reject
                || seen.error.contains(COPY_ERROR)
                || matches!(named.kind(), Kind::None | Kind::Outage)
                || named.dropped
        };
        self.blame.as_ref().filter(prevails).cloned().unwrap_or(named)
    }

    /// Whether a rollback must name a failure, because it may otherwise count as a rejection (P129).
    pub fn needs_blame(&self) -> bool {
        self.prepared.is_some() || self.blame.is_some() || self.may_be_absent
    }

    /// Forgets the failure that this client has seen, unless it would prevail over any other.
    pub fn forget_blame(&mut self) {
        self.blame.take_if(|seen| seen.kind() != v1::blame::Kind::Reject && !seen.error.contains(COPY_ERROR));
    }

    /// If the program has finished its work without a prepare, nobody has looked for a rollback in it. This makes the
    /// blame a rejection, unless the marker is open or an outage explains its absence (P129).
    pub async fn check_skipped_prepare(&mut self, session: &Session, id: GlobalId) {
        if !self.needs_prepare {
            return;
        }
        let ask = Ask::CheckMarker(v1::CheckMarker { gtrid: id.to_string(), probes: false });
        let may_be_absent = match session.send_within(ask, COMMIT_ANSWERED_WITHIN).await {
            Ok(answer) => matches!(answer, Answer::MarkerOpen(open) if !open.sql.is_empty()),
            Err(error) => error.code() == Some(RefusalCode::MarkerAbsent),
        };
        if may_be_absent {
            self.blame = Some(Blame::Reject { error: SKIPPED_PREPARE.to_owned() }.into());
        }
    }
}

impl Ending {
    pub(super) async fn commit_within(mut self, within: &Within) -> CommitOutcome {
        roll_back_databases(&mut self.branches).await;
        let gtrid = self.id.to_string();
        let failure = self.failure.take();
        let unprepared = || RollbackCause::OtherRole { text: NOT_PREPARED };
        let cause = failure.as_ref().map(|it| it.cause.clone()).or_else(|| (!within.is_prepared()).then(unprepared));
        let ask = match (&cause, failure) {
            (None, _) => Ask::ReportOutcome(v1::ReportOutcome { gtrid, committed: false, ahead: false, blame: None }),
            (Some(_), failure) => {
                let blame =
                    failure.map_or_else(|| v1::Blame::unknown(NOT_PREPARED.to_owned()), |it| self.blame_of(&it));
                Ask::Rollback(v1::Rollback { gtrid, blame: Some(within.blame(blame)), ..Default::default() })
            }
        };
        let deadline = Instant::now() + OUTCOME_ASKED_FOR;
        match timeout_at(deadline, self.session.send_request(ask)).await {
            Ok(Ok(Answer::Outcome(outcome))) => match known(&outcome) {
                KnownOutcome::RolledBack { .. } => {
                    let own = cause.filter(|_| !outcome.rows_stored && !outcome.database_open);
                    CommitOutcome::RolledBack { why: own.unwrap_or_else(|| cause_of(&outcome)) }
                }
                KnownOutcome::Undecided { state } if outcome.database_open => {
                    CommitOutcome::Unknown(self.in_doubt().waiting_for(state))
                }
                _ => self.in_doubt().settle(&outcome, deadline).await,
            },
            _ => self.in_doubt().ask_until(deadline).await,
        }
    }
}

/// Reads the response to a rollback, which the application may have overruled at its database.
pub(super) fn check_rolled_back(outcome: &v1::TransactionOutcome) -> Result<(), RequestError> {
    let (code, text) = match outcome.kind() {
        Kind::RolledBack if !outcome.rows_stored => return Ok(()),
        Kind::RolledBack => (RefusalCode::DatabaseDisagrees, outcome.reason.clone()),
        Kind::Committed | Kind::Heuristic => {
            (RefusalCode::DatabaseDisagrees, "the transaction has committed, and cannot be rolled back".to_owned())
        }
        Kind::Undecided | Kind::Forgotten => return Err(not_known(&outcome.reason)),
    };
    Err(Refused { code, text, expected: 0 }.into())
}

pub(super) fn not_known(reason: &str) -> RequestError {
    Refused { code: RefusalCode::Unknown, text: format!("the outcome is not known: {reason}"), expected: 0 }.into()
}
