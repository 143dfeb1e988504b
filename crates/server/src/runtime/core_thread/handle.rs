//! The handle through which other tasks make requests of the core thread and read its state.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_coordinator::{Ended, Identity};
use handfast_directory::Directory;
use handfast_protocol::{Caller, ConnectionId, Gauge, QueueName, RemoteName, RequestId, UserId};
use handfast_queue::QueueId;
use handfast_queue::Tally;
use handfast_state_machine::{
    ClockReference, ClockStatus, Event, Recovery, Refusal, Request, Response, SavedClock, StandbyStatus, State, policy,
};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::task;

use super::input::{Input, StateReader, Waiter};
use crate::auth::authenticator::Principal;
use crate::runtime::wall_clock::CheckedClock;

/// The connection id of requests without a session. It never disconnects.
pub(crate) const UNARY: ConnectionId = ConnectionId(0);

/// The core thread has ended, and the process is stopping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the server is stopping")]
pub struct Stopped;

/// A handle to the core thread. Each of its channels holds [`crate::limits::CORE_INPUTS_MAX`] inputs; senders
/// wait while it is full.
#[derive(Debug, Clone)]
pub struct Core {
    /// Client requests, in order. They wait here while too many entries are proposed and not applied.
    pub(super) asked: mpsc::Sender<Input>,
    /// Events, and the server's own queries.
    pub(super) events: mpsc::Sender<Input>,
    pub(super) runtime: Handle,
    /// The number of the next request.
    pub(super) next_request: Arc<AtomicU64>,
    pub(super) next_connection: Arc<AtomicU64>,
    pub(super) users: watch::Receiver<Arc<access::State>>,
    pub(super) directory: watch::Receiver<Option<Arc<Directory>>>,
    pub(super) epochs: watch::Receiver<Option<u64>>,
    pub clock: CheckedClock,
    pub(super) waits_for_standby: bool,
    /// Whether the deliveries of other servers must wait, because `--definitions` may yet create their queues.
    pub awaits_definitions: watch::Sender<bool>,
}

impl Core {
    pub async fn send(&self, input: Input) -> Result<(), Stopped> {
        let channel = match &input {
            // These must overtake the requests that wait for a standby (P158).
            Input::Request { request, .. } if self.waits_for_standby && policy::needs_no_standby(request) => {
                &self.events
            }
            Input::Request { .. }
            | Input::StopWaiting { .. }
            | Input::Event(Event::Connected { .. } | Event::Disconnected { .. } | Event::Interrupted { .. }) => {
                &self.asked
            }
            _ => &self.events,
        };
        channel.send(input).await.map_err(|_| Stopped)
    }

    pub async fn event(&self, event: Event) -> Result<(), Stopped> {
        self.send(Input::Event(event)).await
    }

    /// Sends an input that carries a reply channel, and waits for the reply.
    async fn query<T>(&self, input: impl FnOnce(oneshot::Sender<T>) -> Input) -> Result<T, Stopped> {
        let (reply, value) = oneshot::channel();
        self.send(input(reply)).await?;
        value.await.map_err(|_| Stopped)
    }

    pub fn has_stopped(&self) -> bool {
        self.events.is_closed()
    }

    /// Runs a task on the core thread, until that thread ends. This suits tasks that communicate heavily with the core.
    /// A task that blocks also stalls the core, as an append does while the log's buffer is full.
    pub fn spawn<F>(&self, task: F) -> task::JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.runtime.spawn(task)
    }

    /// Allocates a request id and returns the caller for a request on this connection.
    pub fn caller(&self, connection: ConnectionId, user: UserId) -> Caller {
        Caller { request: RequestId(self.next_request.fetch_add(1, Ordering::Relaxed)), connection, user }
    }

    /// Allocates the id of a new session. Its requests are refused in any epoch that begins later (P74).
    pub fn new_connection(&self) -> ConnectionId {
        ConnectionId(self.next_connection.fetch_add(1, Ordering::SeqCst))
    }

    /// The epoch in which this server leads, if any.
    pub fn epoch(&self) -> Option<u64> {
        *self.epochs.borrow()
    }

    /// Subscribes to [`Core::epoch`]. The end of an epoch is published after the responses to its open requests.
    pub fn epochs(&self) -> watch::Receiver<Option<u64>> {
        let mut epochs = self.epochs.clone();
        epochs.mark_unchanged();
        epochs
    }

    /// The digests of the applied definition files.
    pub async fn applied_definitions(&self) -> Result<Vec<[u8; 32]>, Stopped> {
        self.read(|state| state.access.applied_definitions().to_vec()).await
    }

    /// Whether the server has neither applied definitions nor an ordinary queue.
    pub async fn is_new(&self) -> Result<bool, Stopped> {
        self.read(|state| {
            let is_special = |id: QueueId| id == QueueId::DEAD_LETTER || id.is_outgoing() || id.is_temporary();
            state.access.applied_definitions().is_empty()
                && state.queue.queues().all(|queue| is_special(queue.id) || queue.is_transit())
        })
        .await
    }

    /// Waits while [`Core::awaits_definitions`] holds, but not beyond the current epoch.
    pub(crate) async fn await_definitions(&self) {
        let (mut awaits, mut epochs, epoch) = (self.awaits_definitions.subscribe(), self.epochs(), self.epoch());
        tokio::select! {
            _ = awaits.wait_for(|awaits| !awaits) => {}
            _ = epochs.wait_for(|now| now.is_none() || *now != epoch) => {}
        }
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&State) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        self.query::<T>(|reply| Input::Read(StateReader(Box::new(move |state| drop(reply.send(read(state))))))).await
    }

    /// The feature level in force.
    pub async fn level(&self) -> Result<u16, Stopped> {
        self.read(State::level).await
    }

    /// The registered resources, also at a follower.
    pub async fn resources(&self) -> Result<Vec<coordinator::Resource>, Stopped> {
        self.read(|state| state.coordinator.resources().cloned().collect()).await
    }

    /// The name and the address of each remote that has one, also at a follower.
    pub async fn remote_addresses(&self) -> Result<Vec<(RemoteName, String)>, Stopped> {
        self.read(|state| {
            let addressed = state.queue.remotes().filter(|(_, remote)| !remote.address.is_empty());
            addressed.map(|(name, remote)| (name.clone(), remote.address.clone())).collect()
        })
        .await
    }

    /// Makes a request as the local administrator.
    pub async fn send_request(&self, req: Request) -> Result<Result<Response, Refusal>, Stopped> {
        self.send_request_from((UserId::ADMINISTRATOR, None), None, req, None).await
    }

    /// Makes a request for a client, outside any session. `messages` is the memory reservation for its messages.
    pub async fn send_request_as(
        &self,
        by: &Principal,
        req: Request,
        messages: Option<OwnedSemaphorePermit>,
    ) -> Result<Result<Response, Refusal>, Stopped> {
        self.send_request_from((by.user, by.address), by.claim(), req, messages).await
    }

    /// Like [`Core::send_request_as`], without a principal. The address is for the audit log.
    pub(crate) async fn send_request_from(
        &self,
        (user, address): (UserId, Option<IpAddr>),
        claim: Option<Arc<access::GroupsClaim>>,
        req: Request,
        messages: Option<OwnedSemaphorePermit>,
    ) -> Result<Result<Response, Refusal>, Stopped> {
        let (reply, resp) = oneshot::channel();
        let waiter = Waiter::Once { reply, messages };
        self.send(Input::Request { caller: self.caller(UNARY, user), address, claim, request: req, waiter }).await?;
        resp.await.map_err(|_| Stopped)
    }

    /// Subscribes to the access state, which is published after each change.
    pub fn users(&self) -> watch::Receiver<Arc<access::State>> {
        self.users.clone()
    }

    /// Subscribes to the directory, which is published after each change, also at a follower.
    pub fn directory(&self) -> watch::Receiver<Option<Arc<Directory>>> {
        self.directory.clone()
    }

    /// Whether requests are served.
    pub async fn is_leading(&self) -> Result<bool, Stopped> {
        Ok(self.identity().await?.is_some())
    }

    pub async fn identity(&self) -> Result<Option<Identity>, Stopped> {
        self.query(Input::Identity).await
    }

    /// See [`Input::CompareClock`].
    pub(crate) async fn compare_clock(&self, reference: ClockReference) -> Result<(ClockStatus, SavedClock), Stopped> {
        self.query(|reply| Input::CompareClock(reference, reply)).await
    }

    /// See [`Input::Counts`].
    pub async fn counts(&self) -> Result<Option<(Tally, Ended)>, Stopped> {
        self.query(Input::Counts).await
    }

    /// See [`Input::Oldest`].
    pub async fn oldest(&self, queue: QueueName) -> Result<Option<Duration>, Stopped> {
        self.query(|reply| Input::Oldest(queue, reply)).await
    }

    /// See [`Input::HasContactedResources`].
    pub async fn has_contacted_resources(&self) -> Result<bool, Stopped> {
        self.query(Input::HasContactedResources).await
    }

    /// See [`Input::DrainExpress`].
    pub async fn drain_express(&self) -> Result<bool, Stopped> {
        self.query(Input::DrainExpress).await
    }

    /// See [`Input::Gauges`].
    pub async fn stats(&self) -> Result<(Option<Recovery>, Vec<Gauge>), Stopped> {
        self.query(Input::Gauges).await
    }

    pub async fn standby_status(&self) -> Result<StandbyStatus, Stopped> {
        self.query(Input::Standby).await
    }

    pub async fn position(&self) -> Result<Option<Bytes>, Stopped> {
        self.query(Input::Position).await
    }
}
