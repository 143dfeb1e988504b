//! Setup and teardown of a benchmark: its queues, their preloaded messages, and its database tables.

use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use handfast_client::{Fate, Handfast, Message, QueueSettings, RefusalCode, SendError, Settings};

use crate::display::Display;
use crate::error::BenchError;
use crate::ledger::{Database, Ledger, Order, Registered};
use crate::limits::{
    BATCH_BYTES_MAX, BATCH_MESSAGES, BATCHES_IN_FLIGHT, JOURNAL_AGE, PAIRED_PER_SECOND, RECEIVED_PER_SECOND,
};
use crate::load::Load;
use crate::noise::Noise;
use crate::work::{Kind, Work};

/// Tracks everything a benchmark creates on the server, so that it can be removed even if the run stops halfway.
#[derive(Debug)]
pub struct Fixture {
    handfast: Handfast,
    kind: Kind,
    queues: Vec<String>,
    /// The destination server and queue of the delivery benchmark.
    there: Option<(Handfast, String)>,
    ledger: Option<DatabaseSetup>,
}

/// The benchmark's database and how far its setup got.
#[derive(Debug)]
struct DatabaseSetup {
    ledger: Ledger,
    registered: Registered,
    /// The database file, if this run creates it.
    file: Option<PathBuf>,
    /// Whether the tables may have been created.
    has_tables: bool,
}

impl Fixture {
    pub fn new(handfast: Handfast, kind: Kind) -> Fixture {
        Fixture { handfast, kind, queues: Vec::new(), there: None, ledger: None }
    }

    /// Creates everything the run needs. If the future is dropped halfway, [`Self::clear`] still removes what was
    /// created.
    pub async fn prepare(&mut self, load: &Load, display: &Display) -> Result<Work, BenchError> {
        match self.kind.clone() {
            Kind::Send => {
                let to = self.queue("to").await?;
                Ok(Work::Send { to, size: load.size, noise: Noise::new(load.size) })
            }
            Kind::Deliver { remote } => {
                let remotes = self.handfast.remotes().await?;
                let view = remotes.into_iter().find(|view| view.name == remote);
                let there =
                    Handfast::connect(&view.ok_or(BenchError::NoRemote { remote: remote.clone() })?.address).await?;
                let from = self.name("to");
                there.create_queue(&from, QueueSettings::default()).await?;
                self.there = Some((there.clone(), from.clone()));
                let (to, size, noise) = (format!("{from}@{remote}"), load.size, Noise::new(load.size));
                Ok(Work::Deliver { to, there, from, size, noise })
            }
            Kind::Receive { journal } => {
                let from = self.queue("from").await?;
                if journal {
                    self.handfast.set_queue(&from, Settings::new().journal(JOURNAL_AGE)).await?;
                }
                self.fill(&from, load, RECEIVED_PER_SECOND, display).await?;
                Ok(Work::Receive { from })
            }
            Kind::Transfer => {
                let (from, to) = (self.queue("from").await?, self.queue("to").await?);
                self.fill(&from, load, RECEIVED_PER_SECOND, display).await?;
                Ok(Work::Transfer { from, to })
            }
            Kind::Pair(database) => {
                let (from, to) = (self.queue("from").await?, self.queue("to").await?);
                let ledger = self.ledger(&database).await?;
                self.fill(&from, load, PAIRED_PER_SECOND, display).await?;
                Ok(Work::Pair { from, to, ledger })
            }
        }
    }

    /// Removes everything. If a part cannot be removed, it continues with the others and returns the first error.
    pub async fn clear(self) -> Result<(), BenchError> {
        let mut result = Ok(());
        if let Some(setup) = &self.ledger {
            result = result.and(setup.clear(&self.handfast).await);
        }
        if let Some((there, queue)) = &self.there {
            result = result.and(there.delete_queue(queue, Fate::Discard).await.map_err(BenchError::from));
        }
        for queue in &self.queues {
            match self.handfast.delete_queue_and_journal(queue, Fate::Discard, true).await {
                Err(error) if error.code() == Some(RefusalCode::QueueNotFound) => {}
                deleted => result = result.and(deleted.map_err(BenchError::from)),
            }
        }
        result
    }

    /// Returns a queue name that includes the process id, so that concurrent runs never share a queue.
    fn name(&self, role: &str) -> String {
        format!("bench-{}-{role}-{}", self.kind.name(), std::process::id())
    }

    async fn queue(&mut self, role: &str) -> Result<String, BenchError> {
        let name = self.name(role);
        self.queues.push(name.clone());
        self.handfast.create_queue(&name, QueueSettings::default()).await?;
        Ok(name)
    }

    async fn ledger(&mut self, database: &Database) -> Result<Ledger, BenchError> {
        let (ledger, registered) = Ledger::find(&self.handfast, database).await?;
        let file = ledger.missing_file();
        let setup = self.ledger.insert(DatabaseSetup { ledger: ledger.clone(), registered, file, has_tables: false });
        if registered == Registered::Now {
            ledger.add(&self.handfast).await?;
        }
        ledger.attached(&self.handfast).await?;
        setup.has_tables = true;
        ledger.make_tables(&self.handfast).await?;
        Ok(ledger)
    }

    /// Preloads the messages that the run will receive.
    async fn fill(&self, queue: &str, load: &Load, per_second: u64, display: &Display) -> Result<(), BenchError> {
        let wanted = load.messages(per_second);
        let batch = (BATCH_BYTES_MAX / load.size.max(1)).clamp(1, BATCH_MESSAGES) as u64;
        let noise = Noise::new(load.size);
        let mut first = 0;
        let mut sent = 0;
        let mut in_flight = FuturesUnordered::new();
        while sent < wanted {
            while first < wanted && in_flight.len() < BATCHES_IN_FLIGHT {
                let numbers = first..wanted.min(first + batch);
                first = numbers.end;
                in_flight.push(self.send(queue, numbers, load.size, &noise));
            }
            let Some(count) = in_flight.next().await else { break };
            sent += count?;
            display.show(|| format!("{sent} of {wanted} messages preloaded"));
        }
        Ok(())
    }

    async fn send(&self, queue: &str, numbers: Range<u64>, size: usize, noise: &Noise) -> Result<u64, SendError> {
        let count = numbers.end - numbers.start;
        let messages = numbers.map(|number| {
            Message::bytes(match self.kind {
                Kind::Pair(_) => Order::body(number, size, noise).into(),
                Kind::Send | Kind::Receive { .. } | Kind::Deliver { .. } | Kind::Transfer => noise.piece(size),
            })
        });
        self.handfast.send_batch(queue, messages.collect()).await?;
        Ok(count)
    }
}

impl DatabaseSetup {
    async fn clear(&self, handfast: &Handfast) -> Result<(), BenchError> {
        if self.has_tables {
            self.ledger.drop_tables(handfast).await?;
        }
        if self.registered == Registered::Now {
            self.ledger.remove(handfast).await?;
        }
        if let Some(file) = &self.file {
            remove_database(file).map_err(|cause| BenchError::File { path: file.clone(), cause })?;
        }
        Ok(())
    }
}

/// Removes a SQLite file, its write-ahead log and its shared memory file.
pub(super) fn remove_database(file: &Path) -> io::Result<()> {
    for suffix in ["-wal", "-shm", ""] {
        let mut name = file.as_os_str().to_owned();
        name.push(suffix);
        match fs::remove_file(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}
