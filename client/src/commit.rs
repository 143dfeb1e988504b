//! Commits or rolls back a transaction. This runs in its own task, which owns the connections, so cancelling the caller
//! cannot interrupt it (P21).
//!
//! 1. The client finishes every branch. Two-phase databases prepare. The last resource is checked if there are signs of
//!    a failure. Branches at other queue managers are ended, and the coordinator prepares them. Any failure rolls
//!    everything back.
//! 2. The client sends the commit request with the names of the prepared branches. Without a last resource, the
//!    response is the outcome. A delegated transaction sent this request before its database work.
//! 3. With a last resource, the coordinator durably records that the last resource decides, and responds `go` (P11).
//!    The client writes the marker row (for SQLite, while it waits for `go`) and commits the database transaction,
//!    which decides the outcome.
//! 4. The client reports the result and receives the outcome. If the client is unsure of the result, the coordinator
//!    queries the database (P12).

mod classify;
pub(crate) mod finish;
pub(crate) mod outcome;
pub(crate) mod phase_two;
mod ready;
pub(crate) mod request;
pub(crate) mod role;
pub(crate) mod within;

use std::sync::Arc;

pub(crate) use classify::reported;
use handfast_crash_points::{CrashPoint, reach};
use handfast_db::{BranchFailure, Decision, LastResource, RollbackCause, code_only};
use handfast_protocol::{Blame, GlobalId, Heuristic, Resource, ResourceName};
use handfast_wire::v1;
use handfast_wire::v1::blame::Kind;
use ready::roll_back_last;
use request::{CommitRequest, LastSends, last_sends};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::branch::enlist::{EnlistError, Enlisted};
use crate::branch::script::ScriptErrors;
use crate::branch::{Branch, roll_back_branches, roll_back_databases};
use crate::commit::outcome::{CommitOutcome, InDoubt};
use crate::commit::role::Role;
use crate::commit::within::{Within, check_rolled_back, not_known};
use crate::error::{RefusalCode, RequestError};
use crate::limits::{COMMIT_ANSWERED_WITHIN, OUTCOME_ASKED_FOR};
use crate::pool::Pool;
use crate::send::SendError;
use crate::session::{Answer, Ask, Session, expect_response};
use crate::worker::signals::Signals;

/// The blame that applies to a rollback. Used by the HTTP API.
#[doc(hidden)]
#[derive(Debug, Clone, Default)]
pub struct AppliedBlame {
    pub kind: Kind,
    /// The server spaces the retries of the messages, so their consumer need not pause.
    pub is_delayed: bool,
    /// The work has lost against concurrent work, so the consumer need not pause.
    pub is_conflict: bool,
    pub is_retryable: bool,
    /// The cause and its remedy, if the server knows more than the error says.
    pub advice: String,
}

impl AppliedBlame {
    /// Reads the server's verdict, if it has given one.
    fn new(reported: Kind, outcome: v1::TransactionOutcome) -> AppliedBlame {
        let v1::TransactionOutcome { blame, delayed, conflict, retryable, advice, .. } = outcome;
        let kind = blame.map_or(reported, |decided| decided.kind());
        AppliedBlame { kind, is_delayed: delayed, is_conflict: conflict, is_retryable: retryable, advice }
    }

    /// Gives the failure of a script's statement the meaning that the server has found.
    fn explain(&self, cause: RollbackCause) -> RollbackCause {
        let RollbackCause::Database { resource, mut error } = cause else { return cause };
        if !self.advice.is_empty() {
            error = format!("{error}; {}", self.advice);
        }
        match self.kind {
            Kind::Reject => RollbackCause::RowsMayBeStored { reason: error },
            _ if self.is_retryable || self.kind == Kind::Outage => RollbackCause::Database { resource, error },
            _ => RollbackCause::Statement { resource, error: error.clone(), blame: Blame::Message { error } },
        }
    }
}

/// The state needed to commit or roll back a transaction.
#[derive(Debug)]
pub(crate) struct Ending {
    pub session: Session,
    pub pool: Arc<Pool>,
    pub id: GlobalId,
    pub role: Role,
    pub branches: Vec<(ResourceName, Branch)>,
    /// The last resource that joins with the request to commit.
    pub joining: Option<Arc<Resource>>,
    pub sends: LastSends,
    pub send_rows: Vec<v1::SendRows>,
    pub failure: Option<BranchFailure>,
    /// The database already cancelled this work once. A second cancellation is blamed on the messages (P22).
    pub counts_cuts: bool,
    /// A failure of the commit may count against the messages.
    pub counts_attempts: bool,
    /// A send that can never succeed counts in `abandoned`, because the caller of a commit has no way to count it (P103).
    pub counts_refusals: bool,
    /// Errors of databases are reduced to their codes (S24).
    pub hides_errors: bool,
    /// The request to commit, if it has gone out already.
    pub request: Option<CommitRequest>,
    /// The last resource may have committed together with its statements.
    pub may_have_committed: bool,
    /// What the last resource has done with the transaction in a pipeline.
    pub decision: Option<Box<Decision>>,
    pub within: Option<Within>,
    pub has_early_marker: bool,
    pub script_errors: ScriptErrors,
    /// Wakes the caller when the last resource has committed.
    pub decided: Option<oneshot::Sender<()>>,
    pub signals: Option<Arc<Signals>>,
}

impl Ending {
    pub async fn commit(mut self) -> CommitOutcome {
        if let Role::Dependent(_) = self.role {
            return self.fail(finish::misuse("only the owner commits; a dependent calls finish")).await;
        }
        if let Some(mut within) = self.within.take() {
            within.check_skipped_prepare(&self.session, self.id).await;
            return self.commit_within(&within).await;
        }
        if let Some(decision) = self.decision.take() {
            let resource = self.joining.as_ref().expect("a pipeline takes delegated transactions").name.clone();
            let outcome = self.conclude(resource, *decision).await;
            reach(CrashPoint::ClientEnded);
            return outcome;
        }
        match self.failure.take() {
            // The statements were cancelled, and the commit with them, unless that was too late.
            Some(_) if self.may_have_committed => {
                roll_back_databases(&mut self.branches).await;
                return self.report(false, None).await.0;
            }
            Some(failure) => return self.fail(failure).await,
            None => {}
        }
        self.reach_undecided(CrashPoint::ClientWorked);
        let sends = match last_sends(&self.session, self.id, std::mem::take(&mut self.sends)).await {
            Ok(sends) => sends,
            Err(error) => return self.fail(BranchFailure::blameless(error.into())).await,
        };
        let (prepared, last) = match self.make_ready().await {
            Ok(ready) => ready,
            Err(failure) => {
                // A branch that may have committed does not fail to finish.
                self.may_have_committed = false;
                return self.fail(failure).await;
            }
        };
        self.reach_undecided(CrashPoint::ClientPrepared);
        let releases_messages = !prepared.is_empty() || !self.branches.is_empty() || self.role == Role::Owner;
        if self.decided.is_some() && releases_messages {
            // Others would wait for the messages that phase two releases, so the caller waits for it too.
            self.decided = None;
        }
        let ended = std::mem::take(&mut self.branches);
        let outcome = self.ask_to_commit(prepared, last, sends).await;
        if let CommitOutcome::RolledBack { .. } = &outcome {
            // If the coordinator restarted before it prepared these branches, it does not know them.
            roll_back_branches(ended, Blame::None.into()).await;
        }
        reach(CrashPoint::ClientEnded);
        outcome
    }

    /// Reaches a crash point that precedes the database's commit, unless that may be past.
    fn reach_undecided(&self, point: CrashPoint) {
        if !self.may_have_committed {
            reach(point);
        }
    }

    async fn ask_to_commit(
        mut self,
        prepared: Vec<String>,
        last: Option<Box<dyn LastResource>>,
        messages: Vec<v1::NewMessage>,
    ) -> CommitOutcome {
        let mut is_sending = !messages.is_empty();
        let asking = async {
            let request = match self.request.take() {
                Some(request) => request,
                None => {
                    let (joining, send_rows) = (self.joining.as_deref(), std::mem::take(&mut self.send_rows));
                    CommitRequest::start(&self.session, self.id, (prepared, send_rows), messages, joining).await?
                }
            };
            is_sending = request.is_sending;
            request.answer().await
        };
        let asked = timeout(COMMIT_ANSWERED_WITHIN, asking).await;
        let deadline = Instant::now() + OUTCOME_ASKED_FOR;
        let (id, in_doubt, has_last) = (self.id, self.in_doubt(), last.is_some());
        let (answer, last) = match (asked, last) {
            (Ok(Ok(Answer::Go(go))), Some(last)) => return self.decide(last, go).await,
            (asked, last) => (asked, last),
        };
        // No `go` came, and a late one is ignored: the last resource rolls back (P21).
        roll_back_last(last).await;
        let outcome = match answer {
            Ok(Ok(Answer::Outcome(outcome))) => self.in_doubt().settle(&outcome, deadline).await,
            Ok(Err(error)) if self.had_no_effect(&error) => {
                let reason = error.to_string();
                let cause =
                    if is_sending { SendError::Request(error).into() } else { RollbackCause::Server { reason } };
                self.fail(BranchFailure::blameless(cause)).await
            }
            Ok(Err(_)) => self.in_doubt().ask_until(deadline).await,
            // No answer in time, or one of another kind.
            Ok(Ok(_)) | Err(_) => CommitOutcome::Unknown(self.in_doubt()),
        };
        match outcome {
            CommitOutcome::Committed if has_last => {
                tracing::error!(%id, "the coordinator committed without the last resource");
                CommitOutcome::Heuristic { heuristic: Heuristic::Mixed, transaction: in_doubt }
            }
            outcome => outcome,
        }
    }

    /// Rolls back with the application's blame. Returns the blame that the coordinator was told.
    pub async fn roll_back(mut self, blame: Blame) -> Result<Blame, RequestError> {
        // The application may pardon a message that the client would blame, which is no outage.
        let failure = self.failure.clone().filter(|failure| blame != Blame::None || failure.blame == Blame::None);
        let is_excused = blame != Blame::None && self.is_excused(matches!(blame, Blame::Message { .. })).await;
        let blame = self.rejection().unwrap_or(if is_excused { Blame::None } else { blame });
        let reported = reported(&blame, failure.as_ref().filter(|_| self.counts_attempts));
        let AppliedBlame { kind, advice, .. } = self.roll_back_all(reported).await?;
        Ok(if advice.is_empty() || kind != Kind::Reject { blame } else { Blame::Reject { error: advice } })
    }

    /// Lets the server decide the blame, unless this client knows more than the causes say. Returns the one that applies.
    pub async fn abandon(mut self, blame: v1::Blame) -> Result<AppliedBlame, RequestError> {
        let is_excused = blame.kind() == Kind::Message && self.is_excused(true).await;
        let blame = if is_excused { v1::Blame::outage(blame.error) } else { blame };
        self.roll_back_all(self.rejection().map_or(blame, Into::into)).await
    }

    /// The blame that prevails over any other, because rows may be stored.
    fn rejection(&self) -> Option<Blame> {
        let failure = self.failure.as_ref()?;
        matches!(failure.cause, RollbackCause::RowsMayBeStored { .. }).then(|| failure.blame.clone())
    }

    /// Rolls back the databases first, so that their rows are free when the messages are back in their queues.
    async fn roll_back_all(&mut self, blame: v1::Blame) -> Result<AppliedBlame, RequestError> {
        self.roll_back_branches(blame.clone()).await;
        self.settle_request().await;
        self.send_rollback(blame).await
    }

    /// With an early marker, the coordinator rolls back the other queue managers, once it knows whether rows are stored
    /// (P128).
    async fn roll_back_branches(&mut self, blame: v1::Blame) {
        let mut branches = std::mem::take(&mut self.branches);
        roll_back_databases(&mut branches).await;
        if !self.is_checked() {
            roll_back_branches(branches, self.with_script_errors(blame)).await;
        }
    }

    fn is_checked(&self) -> bool {
        self.within.is_some() || self.has_early_marker
    }

    /// Follows the rollback of the databases.
    fn with_script_errors(&self, blame: v1::Blame) -> v1::Blame {
        if self.pool.take_incomplete_rollback(self.id) {
            self.script_errors.note_incomplete_rollback();
        }
        self.script_errors.add_to(blame, self.hides_errors)
    }

    fn note_verdict(&self, applied: &AppliedBlame) {
        self.signals.iter().for_each(|signals| signals.note_verdict(applied));
    }

    /// If the request to commit went out ahead, waits for its answer before the coordinator hears anything else. After a `go`,
    /// the rollback that follows tells the coordinator that there will be no commit (P11).
    async fn settle_request(&mut self) {
        if let Some(request) = self.request.take() {
            match timeout(OUTCOME_ASKED_FOR, request.answer()).await {
                Ok(Err(error)) if self.had_no_effect(&error) => {}
                _ => self.joining = None,
            }
        }
    }

    /// Whether the request to commit had no effect. Then the stored description of the last resource may be out of date and is
    /// dropped.
    fn had_no_effect(&self, error: &RequestError) -> bool {
        let had_none = !error.may_have_happened() && error.code() != Some(RefusalCode::CommitUnderWay);
        if let Some(known) = self.joining.as_ref().filter(|_| had_none) {
            self.pool.know(&known.name, None);
        }
        had_none
    }

    /// Returns why the messages cannot be blamed if the work ran on a database other than the registered one. Also
    /// returns `None` if the coordinator is unreachable, since the blame cannot be reported then either.
    async fn elsewhere(&self) -> Option<RollbackCause> {
        let known = self.joining.as_ref()?;
        let resource = known.name.clone();
        let error = match Enlisted::ask(&self.session, self.id, self.role.number(), &resource, false).await {
            Ok(found) if found.resource == *known => return None,
            Ok(_) => EnlistError::OtherResource { resource: resource.clone() }.to_string(),
            Err(RequestError::Refused(refused)) => refused.to_string(),
            Err(_) => return None,
        };
        self.pool.know(&resource, None);
        Some(RollbackCause::Enlist { resource, error })
    }

    async fn send_rollback(&self, blame: v1::Blame) -> Result<AppliedBlame, RequestError> {
        let blame = self.with_script_errors(match &self.within {
            Some(within) => within.blame(blame),
            None => blame,
        });
        let (gtrid, reported) = (self.id.to_string(), AppliedBlame { kind: blame.kind(), ..AppliedBlame::default() });
        if self.may_have_committed {
            // The server would believe a rollback (P11).
            let blame = (!blame.causes.is_empty()).then(|| Box::new(blame));
            let report = v1::ReportOutcome { gtrid, committed: false, ahead: false, blame };
            let answer = self.session.send_within(Ask::ReportOutcome(report), OUTCOME_ASKED_FOR).await?;
            let outcome = expect_response!(self.session, answer, Outcome, "report")?;
            return check_rolled_back(&outcome).map(|()| reported);
        }
        let by_dependent = matches!(self.role, Role::Dependent(_));
        let ask = v1::Rollback { gtrid, blame: Some(blame), ahead: false, by_dependent };
        let asking = self.session.send_request(Ask::Rollback(ask));
        let answer = if self.has_early_marker || self.within.as_ref().is_some_and(Within::is_prepared) {
            // The response waits for the outcome, which may need an operator.
            timeout(OUTCOME_ASKED_FOR, asking).await.map_err(|_| not_known("it is in doubt"))?
        } else {
            asking.await
        };
        match answer {
            Ok(Answer::Outcome(outcome)) => {
                if self.is_checked() {
                    check_rolled_back(&outcome)?;
                }
                Ok(AppliedBlame::new(reported.kind, outcome))
            }
            Ok(_) => Ok(reported),
            // The transaction has ended already, without a commit.
            Err(error) if matches!(error.code(), Some(RefusalCode::TransactionNotActive | RefusalCode::RolledBack)) => {
                Ok(reported)
            }
            Err(error) => Err(error),
        }
    }

    async fn fail(self, failure: BranchFailure) -> CommitOutcome {
        CommitOutcome::RolledBack { why: self.roll_back_for(failure).await }
    }

    async fn roll_back_for(mut self, failure: BranchFailure) -> RollbackCause {
        roll_back_databases(&mut self.branches).await;
        let mut failure = self.classify_failure(failure).await;
        if self.hides_errors {
            failure = failure.without_text();
        }
        // Rows may be stored, whatever else has happened.
        let is_rejection = matches!(failure.blame, Blame::Reject { .. });
        if !self.counts_attempts && !is_rejection {
            failure.blame = Blame::None;
        }
        self.roll_back_branches(self.blame_of(&failure)).await;
        self.settle_request().await;
        if (failure.blame != Blame::None || self.script_errors.has_failure())
            && !is_rejection
            && let Some(cause) = self.elsewhere().await
        {
            (failure, self.script_errors) = (BranchFailure::blameless(cause), ScriptErrors::default());
        }
        match timeout(OUTCOME_ASKED_FOR, self.send_rollback(self.blame_of(&failure))).await {
            Ok(Ok(applied)) => {
                self.note_verdict(&applied);
                if self.script_errors.has_failure() {
                    return applied.explain(failure.cause);
                }
            }
            Ok(Err(error)) if error.code() == Some(RefusalCode::DatabaseDisagrees) => {
                return RollbackCause::RowsMayBeStored { reason: error.to_string() };
            }
            // The server rolls it back when it learns that this client is gone, or when its time is up.
            Ok(Err(error)) => tracing::debug!(id = %self.id, %error, "rollback not acknowledged"),
            Err(_) => tracing::debug!(id = %self.id, "rollback not acknowledged in time"),
        }
        failure.cause
    }

    pub fn blame_of(&self, failure: &BranchFailure) -> v1::Blame {
        match &failure.cause {
            RollbackCause::Send { error } if self.counts_refusals => v1::Blame::unknown(error.clone()),
            RollbackCause::OtherRole { text } => v1::Blame::unknown((*text).to_owned()),
            _ => reported(&failure.blame, self.counts_attempts.then_some(failure)),
        }
    }

    /// Commits at the last resource after `go`.
    async fn decide(mut self, mut last: Box<dyn LastResource>, go: v1::Go) -> CommitOutcome {
        let resource = last.resource().name.clone();
        for sql in &go.sql {
            let probed = timeout(OUTCOME_ASKED_FOR, last.probe(sql)).await;
            if let Err(error) = probed.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
                last.roll_back().await;
                self.joining = None;
                // Without the report, a fence finds the rollback (P12).
                timeout(OUTCOME_ASKED_FOR, self.roll_back_all(v1::Blame::outage(error.clone()))).await.ok();
                return CommitOutcome::RolledBack { why: RollbackCause::Database { resource, error } };
            }
        }
        self.reach_undecided(CrashPoint::ClientGo);
        match last.commit().await {
            Decision::Committed if go.verifies => {
                (self.joining, self.may_have_committed) = (None, false);
                reach(CrashPoint::ClientDecided);
                self.report(true, None).await.0
            }
            decision => self.conclude(resource, decision).await,
        }
    }

    /// Tells the coordinator the decision of the last resource.
    async fn conclude(mut self, resource: ResourceName, decision: Decision) -> CommitOutcome {
        // From here on, the decision says what the database has done.
        (self.joining, self.may_have_committed) = (None, false);
        if let Decision::RolledBack(failure) = decision {
            return self.fail(failure).await;
        }
        reach(CrashPoint::ClientDecided);
        if let Decision::Fenced = decision {
            // The row that the coordinator wrote has decided. There is no need to wait for its answer.
            let report = v1::ReportOutcome { gtrid: self.id.to_string(), committed: false, ahead: false, blame: None };
            self.session.tell(Ask::ReportOutcome(report));
            return CommitOutcome::RolledBack { why: RollbackCause::Fenced { resource } };
        }
        let is_committed = matches!(decision, Decision::Committed);
        let decided = self.decided.take().filter(|_| is_committed);
        let (outcome, applied) = self.report(is_committed, decided).await;
        match (decision, outcome) {
            (Decision::Committed, CommitOutcome::RolledBack { .. }) => {
                tracing::error!(id = %self.id, %resource, "the database committed a transaction that the coordinator rolled back");
                CommitOutcome::Heuristic { heuristic: Heuristic::Mixed, transaction: self.in_doubt() }
            }
            (Decision::Uncertain { error: Some(error) }, CommitOutcome::RolledBack { .. }) => {
                let error = if self.hides_errors { code_only(&error) } else { error };
                let why = RollbackCause::Database { resource, error };
                let Some(applied) = applied.filter(|_| self.script_errors.has_failure()) else {
                    return CommitOutcome::RolledBack { why };
                };
                self.note_verdict(&applied);
                CommitOutcome::RolledBack { why: applied.explain(why) }
            }
            (_, outcome) => outcome,
        }
    }

    /// Reports the result of the database commit, retrying until the coordinator responds. Returns the coordinator's
    /// outcome, which is committed only once every queue manager has applied it (P19). `decided` fires as soon as the
    /// report is queued, so the report precedes the client's later requests. Also returns the verdict on the errors of
    /// the script (P241).
    async fn report(
        &self,
        committed: bool,
        mut decided: Option<oneshot::Sender<()>>,
    ) -> (CommitOutcome, Option<AppliedBlame>) {
        let deadline = Instant::now() + OUTCOME_ASKED_FOR;
        let ahead = decided.is_some();
        let blame = (!committed).then(|| {
            let failed = v1::Blame::outage("the database could not commit".to_owned());
            Box::new(self.with_script_errors(if self.counts_attempts { failed } else { Blame::None.into() }))
        });
        let blame = blame.filter(|blame| !blame.causes.is_empty());
        let reporting = async {
            loop {
                let ask = v1::ReportOutcome { gtrid: self.id.to_string(), committed, ahead, blame: blame.clone() };
                let asked = self.session.start_ask(Ask::ReportOutcome(ask), None).await;
                if let Some(decided) = decided.take() {
                    // The caller may be gone.
                    decided.send(()).ok();
                }
                match async { asked?.await }.await {
                    Ok(Answer::Outcome(outcome)) => return Some(outcome),
                    Err(RequestError::Lost { .. } | RequestError::Unreachable { .. }) => {}
                    // It knows the outcome already, or cannot tell it now. Ask for it.
                    Ok(_) | Err(_) => return None,
                }
            }
        };
        match tokio::time::timeout_at(deadline, reporting).await {
            Ok(Some(it)) => (self.in_doubt().settle(&it, deadline).await, Some(AppliedBlame::new(Kind::Outage, it))),
            Ok(None) => (self.in_doubt().ask_until(deadline).await, None),
            Err(_) => (CommitOutcome::Unknown(self.in_doubt()), None),
        }
    }

    pub fn in_doubt(&self) -> InDoubt {
        InDoubt::new(self.session.clone(), self.id)
    }
}
