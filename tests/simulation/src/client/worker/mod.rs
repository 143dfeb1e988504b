//! A simulated client that repeats the standard job until the queue is empty: receive orders, insert them into the
//! database, send a shipment for each, commit. It follows the same steps as the real client and trigger, and queries an
//! unknown outcome instead of guessing it.

mod commit;
mod receiving;
mod savepoints;
mod step;
mod working;

use handfast_coordinator as coordinator;
use handfast_protocol::marker::OUTCOME_TABLE;
use handfast_queue::{Blame, leader};
use handfast_state_machine::Request;

use crate::client::{ClientAction, ClientOutcome, Job, RequestResult};
use crate::database::Reply;
use crate::limits::{CLIENT_PAUSE, CLIENT_PAUSE_DOUBLINGS, CLIENT_WAIT};
use crate::plan::Mutant;
use crate::server::ServerId;
pub use step::Attempt;
use step::Step;

#[derive(Debug, Clone)]
pub struct Worker {
    job: Job,
    mutant: Mutant,
    /// No more messages will be sent to the worker's queue. `was_last` holds the value from when the worker last
    /// requested the queue's length.
    pub is_last: bool,
    was_last: bool,
    /// It is the queue's exclusive reader, over its present session.
    pub holds: bool,
    step: Step,
    attempt: Option<Attempt>,
    /// It has an open transaction at the database.
    has_rows: bool,
    /// Pauses in a row. Each is longer than the one before, until the client makes progress.
    retries: u32,
    /// The number of receives that it has requested.
    receives: u32,
    /// After a batch has failed, it takes this many messages one at a time.
    singles: usize,
    actions: Vec<ClientAction>,
}

impl Worker {
    pub fn new(job: Job, mutant: Mutant) -> Worker {
        Worker {
            job,
            mutant,
            is_last: false,
            was_last: false,
            holds: false,
            step: Step::Pausing,
            attempt: None,
            has_rows: false,
            retries: 0,
            receives: 0,
            singles: 0,
            actions: Vec::new(),
        }
    }

    pub fn is_finished(&self) -> bool {
        self.step == Step::Finished
    }

    /// The transaction whose outcome it does not know yet.
    pub fn open_attempt(&self) -> Option<&Attempt> {
        self.attempt.as_ref()
    }

    pub fn take_actions(&mut self) -> Vec<ClientAction> {
        std::mem::take(&mut self.actions)
    }

    /// A pause is over.
    pub fn wake(&mut self) {
        match self.step {
            Step::Pausing => self.begin_anew(),
            Step::ReportingAgain { committed } => self.report(committed),
            Step::QueryingAgain => self.ask_outcome(),
            // The client sleeps only in the steps above. A wake-up in another step comes from before a crash.
            _ => {}
        }
    }

    /// Takes the answer to its request, or the failure that came in its place.
    pub fn on_result(&mut self, heard: RequestResult) {
        match self.step {
            Step::Opening
            | Step::Beginning
            | Step::BeginReceiving
            | Step::EnlistingQueues
            | Step::StartingBranch
            | Step::Receiving
            | Step::ToppingUp
            | Step::ReadingBody
            | Step::EnlistingDatabase
            | Step::Sending
            | Step::EndingBranch
            | Step::Looking => self.on_work_result(heard),
            Step::Committing
            | Step::Reporting { .. }
            | Step::Querying
            | Step::RollingBackBranch
            | Step::RollingBack
            | Step::ClearingUp => self.on_commit_result(heard),
            Step::Pausing
            | Step::Marking
            | Step::Inserting
            | Step::WritingSendRows
            | Step::Checking
            | Step::Preparing
            | Step::Probing
            | Step::Deciding
            | Step::ReportingAgain { .. }
            | Step::QueryingAgain
            | Step::LettingGo { .. }
            | Step::RollingBackRows
            | Step::Finished => {}
        }
    }

    /// Takes the database's answer to its statement.
    pub fn replied(&mut self, reply: Reply) {
        let reply = match reply {
            Reply::RolledBack if self.mutant == Mutant::TakesRollbackForCommit => Reply::Done,
            Reply::Refused if self.mutant == Mutant::GoesOnAfterError => Reply::Done,
            reply => reply,
        };
        match (self.step, reply) {
            (Step::Inserting, Reply::Done) => {
                self.has_rows = true;
                self.attempt_mut().inserted += 1;
                self.insert();
            }
            (Step::Marking, Reply::Done) => {
                self.has_rows = true;
                self.insert();
            }
            (Step::WritingSendRows, Reply::Done) => self.after_rows(),
            (Step::Checking, Reply::Done) => self.commit(),
            (Step::Preparing, Reply::Done) => {
                self.has_rows = false;
                self.commit();
            }
            (Step::Inserting, Reply::Refused) => {
                self.has_rows = true;
                self.give_up("a rule of the table forbids it");
            }
            (Step::Marking, Reply::Refused) => {
                self.attempt_mut().blame = Some(Blame::Unknown { error: format!("null in {OUTCOME_TABLE}") });
                self.roll_back();
            }
            (Step::Marking | Step::Inserting | Step::WritingSendRows | Step::Checking | Step::Preparing, reply) => {
                // The database rolls back the transaction of a lost connection. If a branch was prepared, the coordinator finds
                // it by its name (P8).
                self.actions.push(ClientAction::HangUp);
                self.has_rows = false;
                if reply == Reply::Lost && self.mutant == Mutant::BlamesForOutages {
                    return self.give_up("the database is not there");
                }
                self.roll_back();
            }
            (Step::Probing, reply) => self.probed(reply),
            (Step::Deciding, reply) => self.decided(reply),
            (Step::LettingGo { known }, _) => {
                self.has_rows = false;
                self.conclude(known);
            }
            (Step::RollingBackRows, _) => {
                self.has_rows = false;
                self.roll_back();
            }
            (_, _) => {}
        }
    }

    /// The session to this server is gone, and with it any exclusive right to read.
    pub fn session_lost(&mut self, server: ServerId) {
        if server == ServerId::Queues {
            self.holds = false;
        }
    }

    fn coordinator(&self) -> ServerId {
        if self.job.commit_mode.is_standalone() { ServerId::Coordinator } else { ServerId::Queues }
    }

    fn begin_anew(&mut self) {
        if self.job.reads_alone && !self.holds {
            self.step = Step::Opening;
            let request = leader::Request::OpenExclusive { queue: self.job.from.clone(), wait: CLIENT_WAIT };
            return self.request_queues(request);
        }
        if self.job.combines {
            return self.begin_receive();
        }
        self.step = Step::Beginning;
        self.request_coordinator(coordinator::Request::Begin { timeout: self.job.timeout });
    }

    fn pause(&mut self, step: Step) {
        self.step = step;
        let pause = CLIENT_PAUSE * 2_u32.pow(self.retries.min(CLIENT_PAUSE_DOUBLINGS));
        self.retries += 1;
        self.actions.push(ClientAction::Sleep(pause));
    }

    /// Rolls back, and blames the order itself (P22). A failed batch is either blamed as a whole, which Q30 makes safe,
    /// or tried again one message at a time.
    fn give_up(&mut self, why: &str) {
        let Attempt { id, batch, has_topped_up, .. } = self.attempt();
        let blames_all = !has_topped_up && id.sequence % 3 > 0;
        if batch.messages.len() == 1 || blames_all {
            self.attempt_mut().blame = Some(Blame::Message { error: why.to_owned() });
        } else {
            self.singles = batch.messages.len();
        }
        self.roll_back();
    }

    fn attempt_mut(&mut self) -> &mut Attempt {
        self.attempt.as_mut().expect("between its begin and its end a transaction is known")
    }

    fn attempt(&self) -> &Attempt {
        self.attempt.as_ref().expect("between its begin and its end a transaction is known")
    }

    /// Ends its transaction with the outcome that it has learned.
    fn told(&mut self, outcome: ClientOutcome) {
        if outcome == ClientOutcome::RolledBack && self.attempt().has_branch {
            self.step = Step::ClearingUp;
            return self.roll_back_branch();
        }
        let attempt = self.attempt.take().expect("a transaction ends once");
        self.actions.push(ClientAction::End { id: attempt.id, told: outcome, messages: attempt.batch.messages.len() });
        if matches!(outcome, ClientOutcome::Committed | ClientOutcome::Decided)
            || attempt.found_nothing
            || attempt.blame.is_some()
        {
            self.retries = 0;
        }
        if attempt.found_nothing {
            return self.look();
        }
        match outcome {
            ClientOutcome::Committed | ClientOutcome::Decided => self.begin_anew(),
            ClientOutcome::RolledBack | ClientOutcome::Unknown | ClientOutcome::Heuristic(_) => {
                self.pause(Step::Pausing)
            }
        }
    }

    /// Asks whether the queue is empty.
    fn look(&mut self) {
        self.step = Step::Looking;
        self.was_last = self.is_last;
        self.request_queues(leader::Request::ShowQueue { name: self.job.from.clone() });
    }

    fn roll_back_branch(&mut self) {
        let attempt = self.attempt.as_mut().expect("only an open transaction has a branch");
        attempt.has_branch = false;
        let (xid, blame) = (attempt.xid.clone(), attempt.blame.clone());
        self.request_queues(leader::Request::Rollback { xid, blame });
    }

    fn request_queues(&mut self, request: leader::Request) {
        self.actions.push(ClientAction::Request { server: ServerId::Queues, request: Request::Queue(request) });
    }

    fn request_coordinator(&mut self, request: coordinator::Request) {
        self.actions.push(ClientAction::Request { server: self.coordinator(), request: Request::Coordinator(request) });
    }
}
