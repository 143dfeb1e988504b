//! Administration of remotes: the queue managers to which the server forwards messages.

use std::time::Duration;

use async_trait::async_trait;
use handfast_client::raw::Ask;
use handfast_client::{Handfast, RequestError, expect_response};
use handfast_protocol::Timestamp;
use handfast_wire::v1;

use crate::Client;
use crate::view::Finding;

/// An administrative action on a remote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RemoteChange {
    /// Stops forwarding. Sends to the remote's queues are still accepted.
    Pause,
    Resume,
    /// Reconnects immediately.
    Retry,
    /// Resumes forwarding after this server was copied or the remote lost data.
    Adopt,
    /// Pauses forwarding and reclaims the messages in flight, although they may already have arrived.
    TakeBack,
}

/// The settings of a remote, for [`RemoteRequests::add_remote`](crate::RemoteRequests::add_remote).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use]
pub struct RemoteOptions {
    url: String,
    user: String,
}

impl RemoteOptions {
    /// Returns the settings of a remote without an address, which fetches its messages over its own connection.
    pub fn new() -> RemoteOptions {
        RemoteOptions::default()
    }

    /// Makes the server connect to the remote.
    pub fn url(self, url: impl Into<String>) -> RemoteOptions {
        RemoteOptions { url: url.into(), ..self }
    }

    /// Gives the messages that the server fetches from the remote the permissions of this local user. Without one, they
    /// can enter only the queues that local senders have named for responses and acknowledgments.
    pub fn user(self, user: impl Into<String>) -> RemoteOptions {
        RemoteOptions { user: user.into(), ..self }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteView {
    pub name: String,
    /// Empty if the remote fetches its messages.
    pub address: String,
    /// See [`RemoteOptions::user`]. Empty if there is none.
    pub user: String,
    /// `connected`, `connecting`, `away`, `quiet`, `paused` or `stopped`.
    pub state: String,
    /// The current error, or an empty string.
    pub problem: String,
    pub last_answer: Option<Timestamp>,
    pub next_try: Option<Timestamp>,
    pub queues: Vec<RemoteQueueView>,
    pub events: Vec<(Timestamp, String)>,
    /// Whether the remote is a machine of the directory, which has no address here.
    pub is_machine: bool,
    /// For a machine, where its messages go first. Empty if there is no route.
    pub next_hop: String,
}

/// The outgoing messages for one queue of a remote.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteQueueView {
    /// The queue's name on the remote.
    pub name: String,
    pub waiting: u64,
    /// How many of the waiting messages may be in flight.
    pub on_the_way: u64,
    /// The age of the oldest message. `None` if there are no messages.
    pub oldest: Option<Duration>,
    /// Why the messages are waiting. Empty while they are being forwarded.
    pub reason: String,
}

impl RemoteView {
    pub fn waiting(&self) -> u64 {
        self.queues.iter().map(|queue| queue.waiting).sum()
    }

    pub fn on_the_way(&self) -> u64 {
        self.queues.iter().map(|queue| queue.on_the_way).sum()
    }
}

#[async_trait]
pub trait RemoteRequests: Client {
    /// Registers a remote, so that messages can be sent to `QUEUE@NAME`. If it exists, `options` replace its settings.
    async fn add_remote(&self, name: &str, options: RemoteOptions) -> Result<(), RequestError> {
        let RemoteOptions { url: address, user } = options;
        self.session().done(Ask::AddRemote(v1::AddRemote { name: name.to_owned(), address, user })).await
    }

    /// Removes a remote. Fails while messages are waiting to be forwarded to it.
    async fn remove_remote(&self, name: &str) -> Result<(), RequestError> {
        self.session().done(Ask::RemoveRemote(v1::RemoveRemote { name: name.to_owned() })).await
    }

    async fn change_remote(&self, name: &str, change: RemoteChange) -> Result<(), RequestError> {
        use v1::change_remote::Change;
        let change = match change {
            RemoteChange::Pause => Change::Pause,
            RemoteChange::Resume => Change::Resume,
            RemoteChange::Retry => Change::Retry,
            RemoteChange::Adopt => Change::Adopt,
            RemoteChange::TakeBack => Change::TakeBack,
        };
        self.session().done(Ask::ChangeRemote(v1::ChangeRemote { name: name.to_owned(), change: change.into() })).await
    }

    async fn remotes(&self) -> Result<Vec<RemoteView>, RequestError> {
        let answer = self.session().send_request(Ask::ListRemotes(v1::ListRemotes {})).await?;
        let found = expect_response!(self.session(), answer, Remotes, "list remotes")?;
        Ok(found.remotes.into_iter().map(view).collect())
    }

    /// Makes the server check whether it can deliver to a remote, and to `queue` there if one is given. The test
    /// changes nothing on either side, and also works while the remote is paused.
    async fn test_remote(&self, name: &str, queue: Option<&str>) -> Result<Vec<Finding>, RequestError> {
        let ask = v1::TestRemote { name: name.to_owned(), queue: queue.map(str::to_owned) };
        let answer = self.session().send_request(Ask::TestRemote(ask)).await?;
        let found = expect_response!(self.session(), answer, Findings, "test remote")?;
        Ok(found.findings.into_iter().map(Finding::from).collect())
    }
}

impl RemoteRequests for Handfast {}

fn view(wire: v1::RemoteState) -> RemoteView {
    let queue = |v1::RemoteQueue { name, waiting, on_the_way, oldest_age_ms, reason }: v1::RemoteQueue| {
        RemoteQueueView { name, waiting, on_the_way, oldest: oldest_age_ms.map(Duration::from_millis), reason }
    };
    RemoteView {
        name: wire.name,
        address: wire.address,
        user: wire.user,
        state: wire.state,
        problem: wire.problem,
        last_answer: wire.last_answer_at_ms.map(Timestamp),
        next_try: wire.next_try_at_ms.map(Timestamp),
        queues: wire.queues.into_iter().map(queue).collect(),
        is_machine: wire.machine,
        next_hop: wire.next_hop,
        events: wire.events.into_iter().map(|event| (Timestamp(event.at_ms), event.text)).collect(),
    }
}
