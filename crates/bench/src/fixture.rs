//! Setup and teardown of a benchmark: its queues, their preloaded messages, and its database tables.

use std::fs;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use handfast_client::{
    Fate, Handfast, Message, Protection, QueueSettings, RefusalCode, Require, SendError, SendOptions,
};

use crate::display::Display;
use crate::error::BenchError;
use crate::ledger::{Database, Ledger, Order, Registered};
use crate::limits::{BATCHES_IN_FLIGHT, JOURNAL_AGE, KEY_WAIT, PAIRED_PER_SECOND, RECEIVED_PER_SECOND};
use crate::load::Load;
use crate::noise::Noise;
use crate::preload::preload;
use crate::remote::connect_to;
use crate::work::{Kind, Work};

/// Tracks everything a benchmark creates on the server, so that it can be removed even if the run stops halfway.
#[derive(Debug)]
#[must_use]
pub struct Fixture {
    handfast: Handfast,
    kind: Kind,
    /// The number of order keys in the queue that the run receives from.
    keys: Option<NonZeroU64>,
    /// The number of subscribers, if the run sends to a topic.
    subscribers: Option<u16>,
    protection: Protection,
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
        Fixture {
            handfast,
            kind,
            keys: None,
            subscribers: None,
            protection: Protection::default(),
            queues: Vec::new(),
            there: None,
            ledger: None,
        }
    }

    /// Spreads the messages of [`Kind::Transfer`] over this many order keys, in a queue that keeps each key's order.
    pub fn with_keys(self, keys: Option<NonZeroU64>) -> Fixture {
        Fixture { keys: keys.filter(|_| self.kind == Kind::Transfer), ..self }
    }

    /// Makes [`Kind::Send`] send to a topic with this many subscribers, which get every message.
    pub fn with_subscribers(self, subscribers: Option<u16>) -> Fixture {
        Fixture { subscribers, ..self }
    }

    /// Makes [`Kind::Send`] sign and encrypt its messages.
    pub fn with_protection(self, protection: Protection) -> Fixture {
        Fixture { protection, ..self }
    }

    /// Creates everything the run needs. If the future is dropped halfway, [`Self::clear`] still removes what was
    /// created.
    pub async fn prepare(&mut self, load: &Load, display: &Display) -> Result<Work, BenchError> {
        match self.kind.clone() {
            Kind::Send => {
                let to = match self.subscribers {
                    Some(subscribers) => self.topic(subscribers).await?,
                    None => self.queue("to", QueueSettings::new()).await?,
                };
                // Otherwise the server would not verify the signatures of a key that it does not know.
                if self.protection.sign.is_some() {
                    self.handfast.set_queue(&to, QueueSettings::new().require(Require::Signed)).await?;
                }
                Ok(Work::Send {
                    to,
                    size: load.size,
                    noise: Noise::new(load.size),
                    protection: self.protection.clone(),
                })
            }
            Kind::Deliver { remote } => {
                let there = connect_to(&self.handfast, &remote).await?;
                let from = self.name("to");
                there.create_queue(&from, QueueSettings::default()).await?;
                self.there = Some((there.clone(), from.clone()));
                let (to, size, noise) = (format!("{from}@{remote}"), load.size, Noise::new(load.size));
                Ok(Work::Deliver { to, there, from, size, noise })
            }
            Kind::Receive { journal } => {
                let from = self.queue("from", QueueSettings::new()).await?;
                if journal {
                    self.handfast.set_queue(&from, QueueSettings::new().journal(JOURNAL_AGE)).await?;
                }
                self.fill(&from, load, RECEIVED_PER_SECOND, display).await?;
                Ok(Work::Receive { from })
            }
            Kind::Transfer => {
                let (from, to) =
                    (self.queue("from", QueueSettings::new()).await?, self.queue("to", QueueSettings::new()).await?);
                self.fill(&from, load, RECEIVED_PER_SECOND, display).await?;
                Ok(Work::Transfer { from, to, wait: self.keys.map_or(Duration::ZERO, |_| KEY_WAIT) })
            }
            Kind::Pair(database) => {
                let (from, to) =
                    (self.queue("from", QueueSettings::new()).await?, self.queue("to", QueueSettings::new()).await?);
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
            result = result.and(there.delete_queue(queue, Fate::Discard, false).await.map_err(BenchError::from));
        }
        // A queue may name an earlier one as its dead-letter queue.
        for queue in self.queues.iter().rev() {
            match self.handfast.delete_queue(queue, Fate::Discard, true).await {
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

    pub(super) async fn queue(&mut self, role: &str, settings: QueueSettings) -> Result<String, BenchError> {
        let name = self.name(role);
        self.queues.push(name.clone());
        self.handfast.create_queue(&name, settings).await?;
        Ok(name)
    }

    /// Creates the topic last, so that [`Self::clear`] deletes it first.
    async fn topic(&mut self, subscribers: u16) -> Result<String, BenchError> {
        let mut queues = Vec::new();
        for number in 0..subscribers {
            queues.push(self.queue(&format!("subscriber-{number}"), QueueSettings::new()).await?);
        }
        let topic = self.queue("to", QueueSettings::new().topic(true)).await?;
        for queue in &queues {
            self.handfast.subscribe(&topic, queue, &[]).await?;
        }
        Ok(topic)
    }

    /// Registers the database if it is not registered yet, and waits until it can be used.
    pub(super) async fn register(&mut self, database: &Database) -> Result<Ledger, BenchError> {
        let (ledger, registered) = Ledger::find(&self.handfast, database).await?;
        let file = ledger.missing_file();
        self.ledger = Some(DatabaseSetup { ledger: ledger.clone(), registered, file, has_tables: false });
        if registered == Registered::Now {
            ledger.add(&self.handfast).await?;
        }
        ledger.attached(&self.handfast).await?;
        Ok(ledger)
    }

    async fn ledger(&mut self, database: &Database) -> Result<Ledger, BenchError> {
        let ledger = self.register(database).await?;
        if let Some(setup) = &mut self.ledger {
            setup.has_tables = true;
        }
        ledger.make_tables(&self.handfast).await?;
        Ok(ledger)
    }

    /// Preloads the messages that the run will receive.
    async fn fill(&self, queue: &str, load: &Load, per_second: u64, display: &Display) -> Result<(), SendError> {
        let noise = Noise::new(load.size);
        let send = |numbers| self.send(queue, numbers, load.size, &noise);
        preload(load.messages(per_second), load.size, BATCHES_IN_FLIGHT, display, send).await
    }

    async fn send(&self, queue: &str, numbers: Range<u64>, size: usize, noise: &Noise) -> Result<(), SendError> {
        let keys = numbers.clone().map(|number| self.keys.map(|keys| format!("key-{}", number % keys)));
        let options = SendOptions::new().each_key(keys.collect());
        let messages = numbers.map(|number| {
            Message::bytes(match self.kind {
                Kind::Pair(_) => Order::body(number, size, noise).into(),
                Kind::Send | Kind::Receive { .. } | Kind::Deliver { .. } | Kind::Transfer => noise.piece(size),
            })
        });
        self.handfast.send_batch_with(queue, messages.collect(), options).await.map(drop)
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
