//! Remotes: other queue managers to which the server delivers messages.

use std::time::Duration;

use handfast_protocol::Timestamp;
use handfast_wire::v1;

use crate::admin::{Fate, or_older};
use crate::error::RequestError;
use crate::handfast::Handfast;
use crate::session::{Ask, expect_answer};

const OLDER: &str = "this server is older than remotes; start a newer version";

/// A change of what the server does for a remote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RemoteChange {
    /// Delivers nothing any more. Sends are still taken.
    Pause,
    Resume,
    /// Connects now.
    Retry,
    /// Goes on after a copy of this server, or after a loss at the remote.
    Adopt,
    /// Pauses it, and takes back the messages that are on their way. They may have arrived.
    TakeBack,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteView {
    pub name: String,
    pub address: String,
    /// `connected`, `connecting`, `away`, `paused` or `stopped`.
    pub state: String,
    /// Empty if there is none.
    pub problem: String,
    pub last_answer: Option<Timestamp>,
    pub next_try: Option<Timestamp>,
    pub queues: Vec<RemoteQueueView>,
    pub events: Vec<(Timestamp, String)>,
}

/// The messages for one queue of a remote.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteQueueView {
    /// Its name there.
    pub name: String,
    pub waiting: u64,
    /// Those of them that may have left.
    pub on_the_way: u64,
    /// The age of the oldest one. `None` without messages, and from a server before wire version 7.
    pub oldest: Option<Duration>,
    /// The reason why they wait. Empty while they are being delivered.
    pub reason: String,
}

/// The result of a purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuePurge {
    pub removed: u64,
    /// Messages that have left for a remote and may arrive.
    pub on_their_way: u64,
}

impl RemoteView {
    pub fn waiting(&self) -> u64 {
        self.queues.iter().map(|queue| queue.waiting).sum()
    }

    pub fn on_the_way(&self) -> u64 {
        self.queues.iter().map(|queue| queue.on_the_way).sum()
    }
}

impl Handfast {
    /// Names another queue manager. From then on, `QUEUE@NAME` is a queue to send to. If the name is known, its address changes.
    pub async fn add_remote(&self, name: &str, url: &str) -> Result<(), RequestError> {
        self.tell_remote(Ask::AddRemote(v1::AddRemote { name: name.to_owned(), address: url.to_owned() })).await
    }

    /// Refused while messages wait for it.
    pub async fn remove_remote(&self, name: &str) -> Result<(), RequestError> {
        self.tell_remote(Ask::RemoveRemote(v1::RemoveRemote { name: name.to_owned() })).await
    }

    pub async fn change_remote(&self, name: &str, change: RemoteChange) -> Result<(), RequestError> {
        use v1::change_remote::Change;
        let change = match change {
            RemoteChange::Pause => Change::Pause,
            RemoteChange::Resume => Change::Resume,
            RemoteChange::Retry => Change::Retry,
            RemoteChange::Adopt => Change::Adopt,
            RemoteChange::TakeBack => Change::TakeBack,
        };
        self.tell_remote(Ask::ChangeRemote(v1::ChangeRemote { name: name.to_owned(), change: change.into() })).await
    }

    pub async fn remotes(&self) -> Result<Vec<RemoteView>, RequestError> {
        let answer = self.session.ask(Ask::ListRemotes(v1::ListRemotes {})).await;
        let answer = answer.map_err(|error| or_older(error, OLDER))?;
        let found = expect_answer!(self.session, answer, Remotes, "list remotes")?;
        Ok(found.remotes.into_iter().map(view).collect())
    }

    /// Removes the messages that are in the queue now.
    pub async fn purge(&self, name: &str, fate: Fate) -> Result<QueuePurge, RequestError> {
        let ask = v1::PurgeQueue { name: name.to_owned(), to_dead_letter: fate == Fate::DeadLetter };
        let answer = self.session.ask(Ask::PurgeQueue(ask)).await?;
        let v1::Purged { removed, on_their_way } = expect_answer!(self.session, answer, Purged, "purge queue")?;
        Ok(QueuePurge { removed, on_their_way })
    }

    async fn tell_remote(&self, ask: Ask) -> Result<(), RequestError> {
        let answer = self.session.ask(ask).await.map_err(|error| or_older(error, OLDER))?;
        expect_answer!(self.session, answer, Done, "change remote").map(drop)
    }
}

fn view(wire: v1::RemoteState) -> RemoteView {
    let queue = |v1::RemoteQueue { name, waiting, on_the_way, oldest_age_ms, reason }: v1::RemoteQueue| {
        RemoteQueueView { name, waiting, on_the_way, oldest: oldest_age_ms.map(Duration::from_millis), reason }
    };
    RemoteView {
        name: wire.name,
        address: wire.address,
        state: wire.state,
        problem: wire.problem,
        last_answer: wire.last_answer_at_ms.map(Timestamp),
        next_try: wire.next_try_at_ms.map(Timestamp),
        queues: wire.queues.into_iter().map(queue).collect(),
        events: wire.events.into_iter().map(|event| (Timestamp(event.at_ms), event.text)).collect(),
    }
}
