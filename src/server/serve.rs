//! Starts and stops a queue manager or a standalone coordinator.
//!
//! Startup locks the data directory, recovers the log, opens the store, and starts the core thread and the replica,
//! which replays the entries that the store lacks. The server accepts connections once it has begun a new epoch as
//! leader. Shutdown stops accepting connections, completes or closes open requests, flushes the store, and then stops
//! the replica, the log and the core thread.

use std::net::SocketAddr;
use std::num::NonZero;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{JoinHandle, available_parallelism};
use std::time::SystemTime;

use bytes::Bytes;
use handfast_access::{Kind, Request as Access};
use handfast_client::{Handfast, RequestError};
use handfast_crash_points::{CrashPoint, reach};
use handfast_drivers::{Drivers, Secrets};
use handfast_protocol::{RemoteName, UserName};
use handfast_queue::leader;
use handfast_replica::{Replica, ReplicaConfig, StartError, StopReason};
use handfast_state_machine::{Fatal, Node, Request, Sizes};
use handfast_store::Deferred;
use handfast_wal::disk::{DiskError, RealDisk};
use handfast_wal::{Log, LogOptions, LogWriter, OpenError as LogOpenError};
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::builder::{FirstUser, ServerBuilder};
use super::middleware::MiddlewareState;
use super::public_endpoint::PublicEndpoint;
use super::routes::pages;
use handfast_server::auth::authenticator::Authenticator;
use handfast_server::auth::keys;
use handfast_server::limits::{
    BARRIERS_MAX, CALLS_IN_FLIGHT_MAX, CORE_ENDED_WITHIN, EPOCH_LOOK, PROPOSALS_MAX, REQUESTED_KIB_MAX,
    RESOURCE_STARTUP_TIMEOUT, SHARED_CORE_PROCESSORS_MAX, STOP_GRACE,
};
use handfast_server::metrics::histogram::Times;
use handfast_server::metrics::stats::ServerStats;
use handfast_server::net::connections::{Listeners, Routers};
use handfast_server::net::handshakes::Handshakes;
use handfast_server::net::tls_error::TlsError;
use handfast_server::rpc::session::{OwnProcess, SessionIdentity, Sessions};
use handfast_server::rpc::unary::{AdminService, Service};
use handfast_server::runtime::core_thread::{self, Core, Effects, Input};
use handfast_server::runtime::health_checks::watch_availability;
use handfast_server::runtime::proposer::{Applied, CoreStateMachine, follow_leadership, pass_barriers, propose};
use handfast_server::runtime::remote_links::{LinkCommand, run_links};
use handfast_server::runtime::resource_calls::{Call, carry_calls};
use handfast_server::runtime::role::Role;
use handfast_server::storage::data_directory::{DataDirectory, DirectoryError};
use handfast_server::storage::disk_space::watch_space;
use handfast_server::storage::flush::{FlushFailed, flush, flush_when_due};
use handfast_store_rocksdb::{Flusher, OpenError as StoreOpenError, RocksStore};

#[derive(Debug, Clone)]
pub struct ServeOptions {
    pub role: Role,
    pub data: PathBuf,
    /// The address to listen on; port 0 selects a free port. A non-loopback address requires TLS, and refuses all
    /// clients until a user exists.
    pub listen: SocketAddr,
    /// The maximum size of a message body, in bytes.
    pub max_body: usize,
    /// The free disk space, in bytes, below which new messages are refused.
    pub reserve: u64,
}

/// Why a server failed to start, or had to stop.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// No longer returned: a server may listen on any address.
    #[error("{0} is not a loopback address")]
    NotLoopback(SocketAddr),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the first user {name} cannot be added: {reason}")]
    FirstUser { name: UserName, reason: String },
    #[error("cannot listen on {address}: {cause}; choose another --listen")]
    Listen { address: SocketAddr, cause: std::io::Error },
    #[error("the local socket {} cannot be made: {cause}; choose another --socket", path.display())]
    Socket { path: PathBuf, cause: std::io::Error },
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error("the log cannot be opened: {0}")]
    Log(#[from] LogOpenError),
    #[error("the log directory cannot be opened: {0}")]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Store(#[from] StoreOpenError),
    #[error("a thread cannot be started: {0}")]
    Thread(std::io::Error),
    #[error("cannot generate random numbers: {0}")]
    Random(getrandom::Error),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("{0}")]
    Stopped(StopReason),
    #[error(transparent)]
    Fatal(#[from] Fatal),
    #[error("the store could not be made durable: {0}")]
    Flush(#[from] FlushFailed),
    #[error("a part of the server ended unexpectedly: {0}")]
    Ended(&'static str),
}

/// A running server.
#[allow(missing_debug_implementations, reason = "a store has no useful debug form")]
pub struct Server {
    address: SocketAddr,
    core: Core,
    replica: Replica,
    flusher: Flusher,
    thread: JoinHandle<()>,
    core_ended: oneshot::Receiver<Result<(), Fatal>>,
    tasks: JoinSet<ServeError>,
    sessions: Arc<Sessions>,
    url: String,
    authenticator: Authenticator,
    /// The key that the server generated for its first user.
    first_key: Option<String>,
    stopping: watch::Sender<bool>,
    /// Keeps the data directory locked until everything else is dropped.
    _directory: DataDirectory,
}

impl Server {
    /// Starts the server. When this returns, the server has recovered, is the leader, and is listening.
    pub async fn start(options: ServeOptions) -> Result<Server, ServeError> {
        Server::builder().start(options).await
    }

    /// Returns a builder for the settings that are not in [`ServeOptions`].
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    pub(super) async fn start_as(options: ServeOptions, settings: ServerBuilder) -> Result<Server, ServeError> {
        let directory = DataDirectory::open(&options.data, options.role)?;
        let listeners = Listeners::bind(options.listen);
        let mut listeners = listeners.map_err(|cause| ServeError::Listen { address: options.listen, cause })?;
        if let Some(path) = &settings.socket {
            listeners.bind_file(path).map_err(|cause| ServeError::Socket { path: path.clone(), cause })?;
        }
        let PublicEndpoint { names, url, tls } =
            PublicEndpoint::open(directory.path(), listeners.address, listeners.listener_kind, &settings)?;
        let (times, (effects, wanted)) = (Arc::new(Times::default()), effects());
        let Started { core, thread, core_ended, replica, flusher, applied } =
            start_core(&directory, sizes(&options, settings.max_stored), &times, effects).await?;

        let drivers = Arc::new(Drivers::new(Secrets::from_environment()));
        let (stopping, stop) = watch::channel(false);
        let own_name = directory.name(settings.name)?;
        let mut tasks = JoinSet::new();
        let flush_wanted = Arc::new(Notify::new());
        spawn_effects(&mut tasks, &core, &replica, (&drivers, own_name), (&flusher, applied, &flush_wanted), wanted);
        spawn_watches(&mut tasks, &core, &replica, &directory, (options.reserve, &flush_wanted));
        let data = std::path::absolute(directory.path()).unwrap_or_else(|_| directory.path().to_owned());
        let (address, manager_id) = (listeners.address, directory.manager_id());
        let identity = SessionIdentity { manager_id, data_directory: data.clone(), address, url: url.clone() };
        let authenticator = Authenticator::new(core.users());
        let stats = ServerStats {
            core: core.clone(),
            replica: replica.clone(),
            store: flusher.clone(),
            directories: [directory.log(), directory.store()],
            reserve: options.reserve,
            sessions: Arc::default(),
            started: SystemTime::now(),
            times,
            authenticator: authenticator.clone(),
            certificates: tls.as_ref().map(|tls| Arc::clone(&tls.certificates)),
            requested: Arc::new(Semaphore::new(REQUESTED_KIB_MAX)),
        };
        let resources = Arc::new(AdminService::new(Arc::new(stats), drivers, identity, options.role));
        let sessions = Sessions::new(core.clone(), resources, stop.clone(), replica.leadership());
        let service = Service { sessions: sessions.clone() };
        let authority = tls.as_ref().and_then(|tls| tls.authority.clone());
        let state = MiddlewareState { names, authenticator: authenticator.clone() };
        let pages = pages(options.role, service, state, authority, options.max_body);
        let listening = listen(listeners, pages, tls.map(|tls| tls.handshakes), stop);
        let sessions = Arc::new(sessions);
        let mut server = Server {
            address,
            core,
            replica,
            flusher,
            thread,
            core_ended,
            tasks,
            sessions,
            url,
            authenticator,
            first_key: None,
            stopping,
            _directory: directory,
        };
        server.await_epoch().await?;
        server.await_resources().await;
        server.first_key = server.add_first_user(settings.first_user).await?;
        reach(CrashPoint::Serving);
        server.listen(listening);
        tracing::info!(%address, data = %data.display(), version = env!("CARGO_PKG_VERSION"), "{} started", options.role);
        Ok(server)
    }

    /// Creates an administrator if there are no users yet. Returns the key if the server generated it.
    async fn add_first_user(&self, first: Option<FirstUser>) -> Result<Option<String>, ServeError> {
        let Some(FirstUser { name, key: file }) = first.filter(|_| !self.authenticator.has_users()) else {
            return Ok(None);
        };
        let failed = |reason: String| ServeError::FirstUser { name: name.clone(), reason };
        let key = match &file {
            Some(file) => keys::in_file(file).map_err(|error| failed(error.to_string()))?,
            None => keys::draw().map_err(ServeError::Random)?,
        };
        let administrators = UserName::new("administrators").map_err(|error| failed(error.to_string()))?;
        let new = Some(keys::stored(&key, "first".to_owned(), None));
        let add = Access::Add { name: name.clone(), kind: Kind::User, groups: vec![administrators], key: new };
        match self.core.send_request(Request::Access(add)).await {
            Ok(Ok(_)) => Ok(Some(key).filter(|_| file.is_none())),
            Ok(Err(refusal)) => {
                // The server can run without this user, and the local administrator can still add keys.
                tracing::warn!(%refusal, "there is no key for the first user");
                Ok(None)
            }
            Err(_) => Err(ServeError::Ended("the core")),
        }
    }

    /// Starts to accept connections. Clients that connected earlier wait in the socket's backlog, so none is refused
    /// during startup. On a host with few processors, sessions run on the core thread, so that a message wakes only the
    /// log's thread. With more processors, sessions run on other threads.
    fn listen(&mut self, listening: impl Future<Output = ServeError> + Send + 'static) {
        if available_parallelism().map_or(1, NonZero::get) > SHARED_CORE_PROCESSORS_MAX {
            self.tasks.spawn(listening);
        } else {
            let listening = self.core.spawn(listening);
            self.tasks.spawn(async { listening.await.unwrap_or(ServeError::Ended("the listener")) });
        }
    }

    /// Connects a client in this process, without using the network. Must be called inside a tokio runtime. The session
    /// runs on that runtime and ends when the server stops.
    pub async fn client(&self) -> Result<Handfast, RequestError> {
        let own = OwnProcess(Arc::downgrade(&self.sessions));
        Handfast::in_process(Arc::new(own), &format!("http://{}", self.address)).await
    }

    /// The address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL for clients on other hosts. Its fragment is the fingerprint of the built-in CA.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Whether a user has ever been added, so that clients can authenticate with a key or a certificate.
    pub fn has_users(&self) -> bool {
        self.authenticator.has_users()
    }

    /// Takes the key of the first user, if this start created the user and generated the key. The key cannot be
    /// retrieved later.
    pub fn take_first_key(&mut self) -> Option<String> {
        self.first_key.take()
    }

    /// Waits for this process's first epoch, which begins right after the replica becomes the leader.
    async fn await_epoch(&mut self) -> Result<(), ServeError> {
        while !self.core.is_leading().await.map_err(|_| ServeError::Ended("the core"))? {
            tokio::select! {
                () = tokio::time::sleep(EPOCH_LOOK) => {}
                Some(ended) = self.tasks.join_next() => return Err(failure(ended)),
            }
        }
        Ok(())
    }

    /// Waits for the registered resources, so that even the first transaction can use them.
    async fn await_resources(&self) {
        let heard = async {
            while let Ok(false) = self.core.has_contacted_resources().await {
                tokio::time::sleep(EPOCH_LOOK).await;
            }
        };
        if tokio::time::timeout(RESOURCE_STARTUP_TIMEOUT, heard).await.is_err() {
            tracing::warn!("a registered resource has not answered yet; see: handfast resource list");
        }
    }

    /// Runs until `stop` resolves, then shuts down cleanly. If a component of the server fails first, returns its
    /// error.
    pub async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
        tokio::select! {
            () = stop => {}
            ended = &mut self.core_ended => {
                return Err(match ended {
                    Ok(Err(fatal)) => fatal.into(),
                    Ok(Ok(())) | Err(_) => ServeError::Ended("the core"),
                });
            }
            Some(ended) = self.tasks.join_next() => return Err(reason(&mut self.core_ended, failure(ended)).await),
        }
        self.stop().await
    }

    async fn stop(mut self) -> Result<(), ServeError> {
        tracing::info!("stopping");
        self.stopping.send_replace(true);
        flush(&self.core, &self.replica, &self.flusher).await?;
        if let Err(reason) = self.replica.shutdown().await {
            tracing::warn!(%reason, "the replica had stopped already");
        }
        self.core.send(Input::Stop).await.ok();
        let core_ended = tokio::time::timeout(STOP_GRACE, &mut self.core_ended).await;
        self.tasks.shutdown().await;
        match core_ended {
            Ok(Ok(Err(fatal))) => return Err(fatal.into()),
            Ok(Ok(Ok(()))) => self.thread.join().map_err(|_| ServeError::Ended("the core"))?,
            Ok(Err(_)) | Err(_) => return Err(ServeError::Ended("the core")),
        }
        drop(self.sessions);
        // Closing sessions still hold the store. Wait for them, so that the next server on this directory can open it.
        let closed = async {
            while !self.flusher.is_last() {
                tokio::time::sleep(EPOCH_LOOK).await;
            }
        };
        tokio::time::timeout(STOP_GRACE, closed).await.ok();
        Ok(())
    }
}

/// The running core thread and replica.
struct Started {
    core: Core,
    thread: JoinHandle<()>,
    core_ended: oneshot::Receiver<Result<(), Fatal>>,
    replica: Replica,
    flusher: Flusher,
    applied: Applied,
}

/// Recovers the log and the store, and starts the core thread and the replica.
async fn start_core(
    directory: &DataDirectory,
    sizes: Sizes,
    times: &Arc<Times>,
    effects: Effects,
) -> Result<Started, ServeError> {
    let log = open_log(directory, Arc::clone(times))?;
    reach(CrashPoint::LogRecovered);
    let store = RocksStore::open(&directory.store())?;
    let flusher = store.flusher();
    let node = Node::open(Deferred::new(store))?.with_sizes(sizes);
    reach(CrashPoint::StoreOpened);
    let (ended, mut core_ended) = oneshot::channel();
    let (core, thread) = core_thread::start(node, effects, Arc::clone(times), ended).map_err(ServeError::Thread)?;
    let applied = Applied::default();
    let machine = CoreStateMachine::new(core.clone(), applied.clone());
    let replica = core.spawn(Replica::start(ReplicaConfig::default(), log, machine));
    let replica = match replica.await {
        Ok(Ok(replica)) => replica,
        Ok(Err(error)) => return Err(reason(&mut core_ended, error.into()).await),
        Err(_) => return Err(reason(&mut core_ended, ServeError::Ended("the core")).await),
    };
    Ok(Started { core, thread, core_ended, replica, flusher, applied })
}

/// Returns the core thread's error if it has failed, because that is the root cause (D12). Otherwise returns `seen`.
async fn reason(core_ended: &mut oneshot::Receiver<Result<(), Fatal>>, seen: ServeError) -> ServeError {
    match tokio::time::timeout(CORE_ENDED_WITHIN, core_ended).await {
        Ok(Ok(Err(fatal))) => fatal.into(),
        _ => seen,
    }
}

/// Returns the error with which a task ended. No task ends while the server is healthy.
fn failure(ended: Result<ServeError, tokio::task::JoinError>) -> ServeError {
    match ended {
        Ok(error) => error,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

/// `quota`: the limit on the total size of the messages in all queues.
fn sizes(options: &ServeOptions, quota: Option<u64>) -> Sizes {
    let (body_bytes_max, reserve_bytes) = (options.max_body, options.reserve);
    let stored_bytes_max = quota.unwrap_or(u64::MAX);
    let queues = leader::Sizes { body_bytes_max, reserve_bytes, stored_bytes_max, ..leader::Sizes::default() };
    Sizes { queues, ..Sizes::default() }
}

fn open_log(directory: &DataDirectory, times: Arc<Times>) -> Result<LogWriter, ServeError> {
    let salt = getrandom::u64().map_err(ServeError::Random)?;
    let disk = RealDisk::open(&directory.log())?.observed_by(move |took| times.fsyncs.record(took));
    Ok(LogWriter::start(Log::open(disk, LogOptions { salt, ..LogOptions::default() })?))
}

/// The receivers of the channels in [`Effects`].
struct Wanted {
    proposals: mpsc::Receiver<Bytes>,
    calls: mpsc::Receiver<Call>,
    barriers: mpsc::Receiver<u64>,
    link_commands: mpsc::UnboundedReceiver<LinkCommand>,
}

fn effects() -> (Effects, Wanted) {
    let (proposals, proposed) = mpsc::channel(PROPOSALS_MAX);
    let (calls, called) = mpsc::channel(CALLS_IN_FLIGHT_MAX);
    let (barriers, asked) = mpsc::channel(BARRIERS_MAX);
    let (link_commands, wanted) = mpsc::unbounded_channel();
    let effects = Effects { proposals, calls, barriers, link_commands };
    (effects, Wanted { proposals: proposed, calls: called, barriers: asked, link_commands: wanted })
}

/// Starts the tasks that carry out the core thread's actions, flush the store, and check resources and remotes.
fn spawn_effects(
    tasks: &mut JoinSet<ServeError>,
    core: &Core,
    replica: &Replica,
    (drivers, name): (&Arc<Drivers>, Option<RemoteName>),
    (flusher, applied, flush_wanted): (&Flusher, Applied, &Arc<Notify>),
    wanted: Wanted,
) {
    let Wanted { proposals, calls, barriers, link_commands } = wanted;
    let (due, flushed) = (Arc::clone(flush_wanted), Arc::new(Notify::new()));
    let (proposing, asked, done) = (replica.clone(), Arc::clone(&due), Arc::clone(&flushed));
    let proposer = core.spawn(async move { propose(proposing, proposals, &asked, &done).await });
    tasks.spawn(async move {
        proposer.await.ok();
        ServeError::Ended("the proposer")
    });
    let (flushing, marking, flusher) = (core.clone(), replica.clone(), flusher.clone());
    tasks.spawn(async move { flush_when_due(flushing, marking, flusher, applied, &due, &flushed).await.into() });
    let (watching, probed) = (core.clone(), Arc::clone(drivers));
    tasks.spawn(async move {
        watch_availability(watching, probed).await;
        ServeError::Ended("the health check of resources and remotes")
    });
    let (calling, drivers) = (core.clone(), Arc::clone(drivers));
    tasks.spawn(async move {
        carry_calls(calling, drivers, calls).await;
        ServeError::Ended("the caller of resources")
    });
    let (delivering, secrets) = (core.clone(), Arc::new(Secrets::from_environment()));
    tasks.spawn(async move {
        run_links(delivering, secrets, name, link_commands).await;
        ServeError::Ended("the forwarder")
    });
    let (waiting, reading) = (core.clone(), replica.clone());
    tasks.spawn(async move {
        pass_barriers(reading, waiting, barriers).await;
        ServeError::Ended("the read barrier")
    });
}

/// Starts the tasks that report leadership changes and disk space to the core thread.
fn spawn_watches(
    tasks: &mut JoinSet<ServeError>,
    core: &Core,
    replica: &Replica,
    directory: &DataDirectory,
    (reserve, flush_wanted): (u64, &Arc<Notify>),
) {
    let (following, leadership) = (core.clone(), replica.leadership());
    let (manager_id, incarnation) = (directory.manager_id(), directory.incarnation());
    tasks.spawn(
        async move { ServeError::Stopped(follow_leadership(leadership, following, manager_id, incarnation).await) },
    );
    let (watching, path, flush) = (core.clone(), directory.path().to_owned(), Arc::clone(flush_wanted));
    tasks.spawn(async move {
        watch_space(watching, path, reserve, &flush).await;
        ServeError::Ended("the watch of disk space")
    });
}

/// Serves connections. After a clean stop it waits until it is aborted with the other tasks.
async fn listen(
    listeners: Listeners,
    pages: Routers,
    tls: Option<Arc<Handshakes>>,
    mut stop: watch::Receiver<bool>,
) -> ServeError {
    let stopped = async move {
        stop.wait_for(|stopping| *stopping).await.ok();
    };
    let address = listeners.address;
    match listeners.serve(pages, tls, stopped).await {
        Ok(()) => std::future::pending().await,
        Err(cause) => ServeError::Listen { address, cause },
    }
}
