//! A worker's commit protocol, from the commit request to a known outcome.

use handfast_coordinator::{self as coordinator, KnownOutcome, Report, RequestRefused, Votes};
use handfast_protocol::marker::COPY_ERROR;
use handfast_protocol::{Heuristic, ResourceKind};
use handfast_queue::Blame;
use handfast_state_machine::{Refusal, Request, Response};

use super::Worker;
use super::step::{Attempt, Known, Step};
use crate::client::{ClientAction, ClientOutcome, RequestResult};
use crate::database::{Reply, Statement};
use crate::limits::CLIENT_WAIT;
use crate::names;
use crate::plan::Mutant;
use crate::server::ServerId;

impl Worker {
    pub(super) fn commit(&mut self) {
        self.step = Step::Committing;
        let is_two_phase = self.job.commit_mode.database() == Some(ResourceKind::PostgresTwoPhase);
        let is_prepared = is_two_phase && !self.attempt().found_nothing;
        let prepared = if is_prepared { vec![names::ledger()] } else { Vec::new() };
        let Attempt { id, is_delegated, .. } = *self.attempt();
        let joining = self.job.joining.clone().filter(|_| self.has_rows || is_delegated);
        let votes = Votes { prepared, joining, send_rows: self.named_send_rows() };
        if self.job.combines {
            let messages = self.messages_to_send();
            let request = Request::SendCommit { id, votes, messages };
            return self.actions.push(ClientAction::Request { server: ServerId::Queues, request });
        }
        self.request_coordinator(coordinator::Request::Commit { id, votes });
    }

    pub(super) fn on_commit_result(&mut self, heard: RequestResult) {
        match self.step {
            Step::Committing => self.on_commit_response(heard),
            Step::Reporting { committed } => self.on_report_response(committed, heard),
            Step::Querying => match outcome_in(heard) {
                Some(KnownOutcome::Undecided(_)) | None => self.pause(Step::QueryingAgain),
                Some(KnownOutcome::Forgotten) => self.told(ClientOutcome::Unknown),
                Some(known) => self.told(told_of(&known)),
            },
            // If the queue manager did not get the request, it learns from the coordinator that the branch is over.
            Step::RollingBackBranch => {
                self.step = Step::RollingBack;
                // After `MarkerAbsent`, a rollback without a blame would make dead letters (P129).
                let blame = self.attempt().blame.clone().filter(|_| self.job.early.is_some());
                let request = Request::Rollback { id: self.attempt().id, blame };
                self.actions.push(ClientAction::Request { server: self.coordinator(), request });
            }
            // Even if the request was lost, the transaction can no longer commit, because no commit will be requested.
            Step::RollingBack | Step::ClearingUp => self.told(ClientOutcome::RolledBack),
            step => unreachable!("{step:?} is not the end of a transaction"),
        }
    }

    fn on_commit_response(&mut self, heard: RequestResult) {
        match heard {
            RequestResult::Response(Ok(Response::Coordinator(coordinator::Response::Go {
                verifies, probe, ..
            }))) => {
                self.attempt_mut().is_verified = verifies;
                let Some((_, resource)) = probe.filter(|_| !self.job.is_older).map(|probe| *probe) else {
                    return self.go();
                };
                self.step = Step::Probing;
                self.actions.push(ClientAction::Execute(Statement::Probe { address: resource.address }));
            }
            RequestResult::Response(Ok(Response::Coordinator(coordinator::Response::Closing(_)))) => self.decide(),
            RequestResult::Response(Err(Refusal::Coordinator(refused)))
                if matches!(*refused, RequestRefused::MarkerAbsent { .. }) =>
            {
                let blame = Blame::Unknown { error: refused.to_string() };
                self.attempt_mut().blame = (!self.job.rejects_absent).then_some(blame);
                self.roll_back();
            }
            // The database has a new address, which the next enlist returns.
            RequestResult::Response(Err(Refusal::Coordinator(refused)))
                if matches!(*refused, RequestRefused::OtherResource { .. }) =>
            {
                (self.job.joining, self.job.delegates) = (None, false);
                self.roll_back();
            }
            RequestResult::Response(Ok(Response::Coordinator(coordinator::Response::Outcome(known)))) => match known {
                KnownOutcome::Committed => self.let_go(Known::Committed),
                KnownOutcome::RolledBack(_) => self.let_go(Known::RolledBack),
                KnownOutcome::Undecided(_) => self.let_go(Known::NotYet),
                KnownOutcome::Heuristic(heuristic) => self.told(ClientOutcome::Heuristic(heuristic)),
                KnownOutcome::Forgotten => self.let_go(Known::Forgotten),
            },
            RequestResult::Response(Err(refusal)) if may_have_happened(&refusal) => self.let_go(Known::NotYet),
            RequestResult::Lost if self.mutant == Mutant::TakesUnknownForRolledBack => self.let_go(Known::RolledBack),
            RequestResult::Lost => self.let_go(Known::NotYet),
            // This was the only request to commit, and it had no effect.
            RequestResult::Response(Err(_)) | RequestResult::Unreachable => self.roll_back(),
            RequestResult::Response(Ok(response)) => panic!("{response:?} does not answer a commit"),
        }
    }

    fn go(&mut self) {
        if self.attempt().is_delegated { self.insert() } else { self.decide() }
    }

    pub(super) fn probed(&mut self, reply: Reply) {
        if reply == Reply::Done {
            return self.go();
        }
        let attempt = self.attempt_mut();
        let error = format!("{COPY_ERROR}{}", attempt.id.sequence);
        // A branch at a separate queue manager is prepared, so only the coordinator can end it.
        (attempt.blame, attempt.has_branch) = ((reply == Reply::Refused).then_some(Blame::Outage { error }), false);
        self.roll_back();
    }

    pub(super) fn decide(&mut self) {
        self.step = Step::Deciding;
        let id = self.attempt().id;
        let statement = if self.job.early.is_some() { Statement::Commit } else { Statement::Decide { id } };
        self.actions.push(ClientAction::Execute(statement));
    }

    /// The client will not accept a late `go`, so the last resource rolls back (P21).
    fn let_go(&mut self, known: Known) {
        if self.has_rows {
            self.step = Step::LettingGo { known };
            return self.actions.push(ClientAction::Execute(Statement::Rollback));
        }
        self.conclude(known);
    }

    pub(super) fn conclude(&mut self, known: Known) {
        match known {
            Known::Committed => self.told(ClientOutcome::Committed),
            Known::RolledBack => self.told(ClientOutcome::RolledBack),
            Known::NotYet => self.ask_outcome(),
            Known::Forgotten => self.told(ClientOutcome::Unknown),
        }
    }

    /// Takes the last resource's answer to the deciding commit, or the news that there is none.
    pub(super) fn decided(&mut self, reply: Reply) {
        self.has_rows = false;
        match reply {
            Reply::Done if self.attempt().is_verified => self.report(!self.job.is_older),
            Reply::Done if self.job.goes_on => self.go_on(),
            _ if self.job.goes_on && self.mutant == Mutant::GoesOnUndecided => self.go_on(),
            Reply::Done => self.report(true),
            Reply::Fenced => {
                // The coordinator wrote the opposite marker row, which decides that the transaction rolls back.
                let request = coordinator::Request::Report { id: self.attempt().id, report: Report::Uncertain };
                self.actions
                    .push(ClientAction::Tell { server: self.coordinator(), request: Request::Coordinator(request) });
                self.told(ClientOutcome::RolledBack);
            }
            Reply::Lost if self.mutant == Mutant::TakesUnknownForRolledBack => self.roll_back(),
            Reply::Busy | Reply::NoTransaction | Reply::Refused | Reply::Failed | Reply::RolledBack | Reply::Lost => {
                self.actions.push(ClientAction::HangUp);
                self.report(self.mutant == Mutant::ReportsWhatItHopes);
            }
        }
    }

    /// Reports the commit and does not wait for an answer. If the report is lost, the coordinator asks the database.
    fn go_on(&mut self) {
        let request = Request::ReportAhead { id: self.attempt().id };
        self.actions.push(ClientAction::Tell { server: ServerId::Queues, request });
        self.told(ClientOutcome::Decided);
    }

    pub(super) fn report(&mut self, committed: bool) {
        self.step = Step::Reporting { committed };
        let report = if committed { Report::Committed } else { Report::Uncertain };
        let id = self.attempt().id;
        self.request_coordinator(coordinator::Request::Report { id, report });
    }

    fn on_report_response(&mut self, committed: bool, heard: RequestResult) {
        if matches!(heard, RequestResult::Lost | RequestResult::Unreachable) {
            return self.pause(Step::ReportingAgain { committed });
        }
        match outcome_in(heard) {
            Some(KnownOutcome::Undecided(_) | KnownOutcome::Forgotten) | None => self.ask_outcome(),
            // The database has committed, but the coordinator has rolled back.
            Some(KnownOutcome::RolledBack(_)) if committed && !self.attempt().is_verified => {
                self.told(ClientOutcome::Heuristic(Heuristic::Mixed))
            }
            Some(known) => self.told(told_of(&known)),
        }
    }

    pub(super) fn ask_outcome(&mut self) {
        self.step = Step::Querying;
        let id = self.attempt().id;
        self.request_coordinator(coordinator::Request::Outcome { id, wait: CLIENT_WAIT });
    }

    /// Rolls back the database first. So the order's row is free when the order is back in its queue.
    pub(super) fn roll_back(&mut self) {
        if self.has_rows {
            self.step = Step::RollingBackRows;
            return self.actions.push(ClientAction::Execute(Statement::Rollback));
        }
        let Attempt { id, blame, has_branch, .. } = self.attempt();
        let (id, blame) = (*id, blame.clone());
        if *has_branch {
            self.step = Step::RollingBackBranch;
            return self.roll_back_branch();
        }
        self.step = Step::RollingBack;
        self.actions
            .push(ClientAction::Request { server: self.coordinator(), request: Request::Rollback { id, blame } });
    }
}

/// Whether the transaction may have committed in spite of this refusal.
fn may_have_happened(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Coordinator(refused) => {
            matches!(**refused, RequestRefused::Unknown | RequestRefused::CommitInProgress { .. })
        }
        refusal => *refusal == Refusal::Unknown,
    }
}

fn outcome_in(heard: RequestResult) -> Option<KnownOutcome> {
    match heard {
        RequestResult::Response(Ok(Response::Coordinator(coordinator::Response::Outcome(known)))) => Some(known),
        RequestResult::Response(_) | RequestResult::Lost | RequestResult::Unreachable => None,
    }
}

fn told_of(known: &KnownOutcome) -> ClientOutcome {
    match known {
        KnownOutcome::Committed => ClientOutcome::Committed,
        KnownOutcome::RolledBack(_) => ClientOutcome::RolledBack,
        KnownOutcome::Heuristic(heuristic) => ClientOutcome::Heuristic(*heuristic),
        KnownOutcome::Undecided(_) | KnownOutcome::Forgotten => ClientOutcome::Unknown,
    }
}
