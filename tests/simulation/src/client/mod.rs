//! The simulated clients: workers and an importer, each modelled as a separate process.

mod action;
mod importer;
mod worker;

use crate::database::Reply;
use crate::plan::Mutant;
use crate::server::ServerId;
pub use action::{ClientAction, ClientOutcome, Job, RequestResult, Role};
use importer::Importer;
use worker::{Attempt, Worker};

#[derive(Debug, Clone)]
pub enum Client {
    Worker(Box<Worker>),
    Importer(Importer),
}

impl Client {
    /// A client at the start of a new life.
    pub fn new(role: &Role, mutant: Mutant) -> Client {
        match role {
            Role::Work(job) => Client::Worker(Box::new(Worker::new(job.clone(), mutant))),
            Role::Import(messages) => Client::Importer(Importer::new(messages.clone())),
        }
    }

    pub fn is_finished(&self) -> bool {
        match self {
            Client::Worker(worker) => worker.is_finished(),
            Client::Importer(importer) => importer.is_finished(),
        }
    }

    /// The transaction whose outcome the client does not know yet.
    pub fn open_attempt(&self) -> Option<&Attempt> {
        match self {
            Client::Worker(worker) => worker.open_attempt(),
            Client::Importer(_) => None,
        }
    }

    /// Whether the client is its queue's exclusive reader, over its present session.
    pub fn reads_alone(&self) -> bool {
        matches!(self, Client::Worker(worker) if worker.holds)
    }

    /// Whether the client's latest receive has named a key.
    pub fn receives_by_key(&self) -> bool {
        matches!(self, Client::Worker(worker) if worker.named_key().is_some())
    }

    pub fn take_actions(&mut self) -> Vec<ClientAction> {
        match self {
            Client::Worker(worker) => worker.take_actions(),
            Client::Importer(importer) => importer.take_actions(),
        }
    }

    /// A pause is over.
    pub fn wake(&mut self) {
        match self {
            Client::Worker(worker) => worker.wake(),
            Client::Importer(importer) => importer.wake(),
        }
    }

    /// Handles the response to the client's request, or the request's failure. `is_last` means that no more messages
    /// will be sent to the client's queue.
    pub fn on_result(&mut self, heard: RequestResult, is_last: bool) {
        match self {
            Client::Worker(worker) => {
                worker.is_last = is_last;
                worker.on_result(heard);
            }
            Client::Importer(importer) => importer.on_result(&heard),
        }
    }

    /// Takes the database's answer to the client's statement.
    pub fn replied(&mut self, reply: Reply) {
        match self {
            Client::Worker(worker) => worker.replied(reply),
            Client::Importer(_) => panic!("an importer asks no database"),
        }
    }

    /// The session to this server is gone, and with it any exclusive right to read.
    pub fn session_lost(&mut self, server: ServerId) {
        if let Client::Worker(worker) = self {
            worker.session_lost(server);
        }
    }
}
