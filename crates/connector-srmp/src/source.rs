//! Checks the queues and the database, and then runs the listener, the receipts and the periodic work in one task.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use handfast_client::{Handfast, RefusalCode};
use handfast_connector::{Backoff, Guarantee, Run, SourceError, Stopped, TransactionalSource, async_trait};
use handfast_protocol::{QueueName, ResourceName};
use handfast_tls::Reloaded;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::limits::{PRUNE_EVERY, RECEIPTS_AT_ONCE, RESOLVE_EVERY, STORED_WITHIN};
use crate::listener::Listener;
use crate::receipts::Receipts;
use crate::receiver::Receiver;
use crate::senders::{Sender, Senders};
use crate::tables::Database;
use crate::warnings::Warnings;

#[derive(Debug)]
pub struct SrmpSource {
    pub(crate) listen: SocketAddr,
    pub(crate) tls: Option<Reloaded<Arc<ServerConfig>>>,
    pub(crate) senders: Vec<Sender>,
    pub(crate) queues: Vec<QueueName>,
    pub(crate) resource: ResourceName,
}

#[async_trait]
impl TransactionalSource for SrmpSource {
    fn origin(&self) -> String {
        format!("MSMQ at {}://{}", if self.tls.is_some() { "https" } else { "http" }, self.listen)
    }

    fn destination(&self) -> String {
        self.queues.iter().map(QueueName::as_str).collect::<Vec<_>>().join(", ")
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::ExactlyOnceInStreams
    }

    async fn run(&mut self, run: &Run) -> Result<(), Stopped> {
        if run.until_empty {
            return Err(Stopped("[from.srmp] cannot know when its senders have finished; remove --until-empty".into()));
        }
        let (database, warnings) = (Database { handfast: &run.handfast, name: &self.resource }, Warnings::default());
        let senders = Senders::new(&self.senders, &warnings);
        let Some(prepared) = run.unless_stopped(self.prepare(database, &senders)).await else { return Ok(()) };
        let port = prepared?;
        let receiver = Receiver { tally: &run.tally, database, queues: &self.queues, warnings: &warnings };
        let listener = Listener::new(receiver, &senders, self.tls.clone(), run);
        let receipts = Receipts { database, warnings: &warnings, turns: Semaphore::new(RECEIPTS_AT_ONCE) };
        let posting = join_all(self.senders.iter().map(|sender| receipts.post_to(sender)));
        tokio::select! {
            () = listener.serve(port) => {}
            _ = posting => {}
            () = keep_resolving(&senders) => {}
            () = keep_pruning(database, &warnings) => {}
        }
        Ok(())
    }
}

impl SrmpSource {
    /// Waits while the server or the database is unavailable.
    async fn prepare(&self, database: Database<'_>, senders: &Senders<'_>) -> Result<TcpListener, Stopped> {
        let mut backoff = Backoff::up_to(Duration::from_secs(2));
        loop {
            let checking = async {
                self.check_queues(database.handfast).await?;
                database.create_missing_tables().await
            };
            match timeout(STORED_WITHIN, checking).await {
                Ok(Ok(())) => break,
                Ok(Err(SourceError::Stop(reason))) => return Err(Stopped(reason)),
                Ok(Err(SourceError::Wait(reason))) => sleep(backoff.failed(&reason)).await,
                Err(_) => sleep(backoff.failed(&format!("{} does not respond", self.resource))).await,
            }
        }
        backoff.succeeded();
        senders.resolve().await;
        let port = TcpListener::bind(self.listen).await;
        port.map_err(|error| Stopped(format!("cannot listen on {}: {error}", self.listen)))
    }

    /// A user who may only send cannot see a queue, and the queue of a remote appears with its first message.
    async fn check_queues(&self, handfast: &Handfast) -> Result<(), SourceError> {
        for queue in &self.queues {
            match handfast.queue(queue.as_str()).await {
                Err(error) if error.is_retryable() => return Err(SourceError::Wait(error.to_string())),
                Err(error) if error.code() == Some(RefusalCode::QueueNotFound) && queue.at_remote().is_none() => {
                    return Err(SourceError::Stop(error.to_string()));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

async fn keep_resolving(senders: &Senders<'_>) {
    loop {
        sleep(RESOLVE_EVERY).await;
        senders.resolve().await;
    }
}

async fn keep_pruning(database: Database<'_>, warnings: &Warnings) {
    loop {
        if let Err(error) = database.prune().await {
            warnings.log(format!("cannot delete the old rows of {}: {error}", database.name));
        }
        sleep(PRUNE_EVERY).await;
    }
}
