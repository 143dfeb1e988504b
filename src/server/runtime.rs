//! One run of a server on its data directory: the log, the store, the core thread, the replica and the listener.
//!
//! Startup recovers the log, opens the store, and starts the core thread and the replica, which replays the entries
//! that the store lacks. A single server accepts connections once it has begun a new epoch as leader; a member of a
//! cluster does so at once, because it needs the others for that. Shutdown stops accepting connections, completes or
//! closes open requests, flushes the store, and then stops the replica, the log and the core thread.

use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{JoinHandle, available_parallelism};
use std::time::SystemTime;

use futures_util::future::BoxFuture;
use handfast_access::{Kind, Request as Access};
use handfast_crash_points::{CrashPoint, reach};
use handfast_drivers::{Drivers, Secrets};
use handfast_protocol::{RemoteName, UserName};
use handfast_queue::leader;
use handfast_replica::{FlushError, Replica, ReplicaConfig, StopReason};
use handfast_server::auth::authenticator::Authenticator;
use handfast_server::auth::keys;
use handfast_server::auth::oidc::Providers;
use handfast_server::cluster::{Checksums, Cluster, LocalMember, MemberPort, Profile, RaftThread, snapshot};
use handfast_server::limits::{
    CORE_ENDED_WITHIN, DEFINITIONS_AWAITED_FOR, EPOCH_LOOK, EXPRESS_DRAINED_WITHIN, GOSSIP_EVERY, REQUESTED_KIB_MAX,
    RESOURCE_STARTUP_TIMEOUT, SHARED_CORE_PROCESSORS_MAX, STOP_GRACE,
};
use handfast_server::machines::Machines;
use handfast_server::metrics::histogram::Times;
use handfast_server::metrics::stats::ServerStats;
use handfast_server::net::connections::{Listeners, Routers};
use handfast_server::net::handshakes::Handshakes;
use handfast_server::outboxes::drain_outboxes;
use handfast_server::reports::{self, ReportStatus};
use handfast_server::rpc::replay::report_losses;
use handfast_server::rpc::session::{SessionIdentity, Sessions};
use handfast_server::rpc::unary::{AdminService, Service};
use handfast_server::runtime::core_thread::{self, Core, Effects, Input};
use handfast_server::runtime::proposer::{Applied, CoreStateMachine};
use handfast_server::storage::backup_stream::BackupStreams;
use handfast_server::storage::clock_file;
use handfast_server::storage::data_directory::DataDirectory;
use handfast_server::storage::flush::{FlushFailed, flush};
use handfast_state_machine::{Fatal, Node, Request, Sizes};
use handfast_store::Deferred;
use handfast_store_rocksdb::{Flusher, RocksStore};
use handfast_wal::disk::RealDisk;
use handfast_wal::{Log, LogOptions, LogWriter};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinSet;

use super::builder::{FirstUser, ServerBuilder};
use super::definitions::DefinitionsFile;
use super::middleware::MiddlewareState;
use super::public_endpoint::PublicEndpoint;
use super::routes::pages;
use super::serve::{ServeError, ServeOptions};
use super::tasks::{effects, may_end, spawn_effects, spawn_watches};

/// What a server keeps from one runtime to the next.
pub(super) struct Site {
    pub options: ServeOptions,
    pub settings: ServerBuilder,
    pub profile: Arc<Profile>,
    pub definitions: Option<Arc<DefinitionsFile>>,
    pub listeners: Listeners,
    pub directory: DataDirectory,
}

/// Why a runtime must be replaced.
pub(super) enum Restart {
    FirstJoin,
    Replica(StopReason),
}

pub(super) struct Runtime {
    pub sessions: Arc<Sessions>,
    core: Core,
    thread: JoinHandle<()>,
    core_ended: oneshot::Receiver<Result<(), Fatal>>,
    tasks: JoinSet<ServeError>,
    stopping: watch::Sender<bool>,
    /// `None` for a single server, whose replica runs on the core thread.
    raft_thread: Option<RaftThread>,
}

impl Runtime {
    /// Also returns the future that serves connections, for [`Runtime::listen`].
    pub async fn start(site: &Site) -> Result<(Runtime, BoxFuture<'static, ServeError>), ServeError> {
        let Site { options, settings, profile, directory, .. } = site;
        let address = site.listeners.address;
        let listeners = site.listeners.try_clone().map_err(|cause| ServeError::Listen { address, cause })?;
        let PublicEndpoint { names, url, tls } =
            PublicEndpoint::open(directory.path(), address, listeners.listener_kind, settings)?;
        let (times, (effects, wanted), mut tasks) = (Arc::new(Times::default()), effects(), JoinSet::new());
        let Started { core, thread, core_ended, replica, flusher, applied, checksums, member } =
            start_core(site, &times, effects, &mut tasks).await?;
        core.awaits_definitions.send_replace(site.definitions.is_some());
        let (raft_thread, raft, port) =
            member.map_or((None, None, None), |(thread, raft, port)| (Some(thread), Some(raft), Some(port)));
        let local_member = port.as_ref().map(|port| Arc::clone(port.member()));
        let cluster =
            Arc::new(Cluster::new(Arc::clone(profile), core.clone(), replica.clone(), checksums, local_member));
        let machines = Arc::new(Machines::new(core.clone(), Arc::clone(&cluster), Arc::clone(profile)));

        let authenticator = Authenticator::new(core.users(), core.clock.clone()).expecting_users(profile.expects_users);
        let authenticator = authenticator.with_providers(Providers::new(settings.discovery_token_file.clone()));
        let stats = Arc::new(ServerStats {
            core: core.clone(),
            replica,
            cluster,
            machines: Arc::clone(&machines),
            reports: ReportStatus::default(),
            remote_orphans: 0.into(),
            store: flusher,
            backup_streams: BackupStreams::new(&profile.data, settings.allows_ca_export),
            data: profile.data.clone(),
            directories: [directory.log(), directory.store()],
            reserve: options.reserve,
            sessions: Arc::default(),
            started: SystemTime::now(),
            times,
            authenticator: authenticator.clone(),
            certificates: tls.as_ref().map(|tls| Arc::clone(&tls.certificates)),
            requested: Arc::new(Semaphore::new(REQUESTED_KIB_MAX)),
        });
        let drivers = Arc::new(Drivers::new(Secrets::from_environment()).for_member(profile.number));
        let flush_wanted = spawn_effects(&mut tasks, &stats, (&drivers, profile), (applied, raft), wanted);
        spawn_watches(&mut tasks, &stats, profile, flush_wanted);

        let (stopping, stop) = watch::channel(false);
        let forming = Arc::clone(&stats.cluster);
        tasks.spawn(may_end(async move { forming.explain_forming().await }));
        let members = (Arc::clone(&stats.cluster), port);
        let state = MiddlewareState { names, authenticator, core: core.clone(), cluster: Arc::clone(&stats.cluster) };
        let identity =
            SessionIdentity { manager_id: profile.manager_id, data_directory: profile.data.clone(), address, url };
        let resources = Arc::new(AdminService::new(stats, drivers, identity, options.role, settings.is_for_tests));
        let sessions = Sessions::new(core.clone(), resources, stop.clone());
        let authority = tls.as_ref().and_then(|tls| tls.authority.clone());
        let service = Service { sessions: sessions.clone() };
        let pages = pages(options.role, service, state, authority, options.max_body, settings);
        let listening = Box::pin(listen(listeners, pages, tls.map(|tls| tls.handshakes), members, machines, stop));
        let mut runtime =
            Runtime { sessions: Arc::new(sessions), core, thread, core_ended, tasks, stopping, raft_thread };
        runtime.tasks.spawn(may_end(drain_outboxes(Arc::clone(&runtime.sessions))));
        runtime.tasks.spawn(may_end(report_losses(Arc::clone(&runtime.sessions.resources))));
        if settings.reporting.is_some() {
            runtime.tasks.spawn(may_end(reports::collect(Arc::clone(&runtime.sessions))));
        }
        if runtime.raft_thread.is_none() {
            runtime.await_epoch().await?;
            // A single server has no standby, so it would call no resource yet (P158).
            if profile.wait_for_standby.is_none() {
                runtime.await_resources().await;
            }
        }
        Ok((runtime, listening))
    }

    fn stats(&self) -> &ServerStats {
        &self.sessions.resources.stats
    }

    /// Creates an administrator if there are no users yet. Returns the file of the key if the server generated it.
    pub async fn add_first_user(
        &mut self,
        first: Option<FirstUser>,
        data: &Path,
    ) -> Result<Option<PathBuf>, ServeError> {
        // A member's users are those of its cluster, which it may not have received yet.
        let is_needed = !self.stats().cluster.is_member() && !self.stats().authenticator.has_users();
        if first.is_some() && self.stats().cluster.is_member() {
            self.warn_without_users();
        }
        let Some(FirstUser { name, key: file }) = first.filter(|_| is_needed) else {
            return Ok(None);
        };
        let failed = |reason: String| ServeError::FirstUser { name: name.clone(), reason };
        let generated = data.join("first-user.key");
        let key = match &file {
            Some(file) => keys::in_file(file).map_err(|error| failed(error.to_string()))?,
            None => {
                let key = keys::draw().map_err(ServeError::Random)?;
                keys::write_file(&generated, &key)
                    .map_err(|error| failed(format!("{}: {error}", generated.display())))?;
                key
            }
        };
        let administrators = UserName::new("administrators").map_err(|error| failed(error.to_string()))?;
        let new = Some(keys::stored(&key, "first".to_owned(), None));
        let add = Access::Add { name: name.clone(), kind: Kind::User, groups: vec![administrators], key: new };
        match self.core.send_request(Request::Access(add)).await {
            Ok(Ok(_)) => Ok(file.is_none().then_some(generated)),
            Ok(Err(refusal)) => {
                // The server can run without this user, and the local administrator can still add keys.
                tracing::warn!(%refusal, "there is no key for the first user");
                Ok(None)
            }
            Err(_) => Err(ServeError::Ended("the core")),
        }
    }

    /// A cluster that runs without users would lock its clients out if a member's `--first-user` counted.
    fn warn_without_users(&mut self) {
        let (cluster, users) = (Arc::clone(&self.stats().cluster), self.stats().authenticator.clone());
        self.tasks.spawn(async move {
            // A follower may not have received the users yet.
            while !cluster.is_leader() {
                tokio::time::sleep(GOSSIP_EVERY).await;
            }
            if !users.has_users() {
                tracing::warn!(
                    "--first-user counts only when a cluster is founded, and this one has no users; \
                     add one with: handfast user add NAME --administrator"
                );
            }
            std::future::pending().await
        });
    }

    /// Applies the definitions in the background. A single server waits for the first attempt, so that its first client
    /// finds them.
    pub async fn apply_definitions(&mut self, site: &Site) {
        let Some(definitions) = site.definitions.clone() else { return };
        let (core, cluster) = (self.core.clone(), Arc::clone(&self.stats().cluster));
        let (is_single, sessions) = (!cluster.is_member() && !cluster.is_forming(), Arc::downgrade(&self.sessions));
        let (tried, has_tried) = oneshot::channel();
        self.tasks.spawn(may_end(async move { definitions.ensure(&core, &cluster, sessions, tried).await }));
        if is_single {
            tokio::time::timeout(DEFINITIONS_AWAITED_FOR, has_tried).await.ok();
        }
    }

    /// Starts to accept connections. Clients that connected earlier wait in the socket's backlog, so none is refused
    /// during startup. On a host with few processors, sessions run on the core thread, so that a message wakes only the
    /// log's thread. With more processors, sessions run on other threads. So they do in a cluster, whose clients
    /// would take a stall of the store for a failure, because it would delay their heartbeats.
    pub fn listen(&mut self, listening: impl Future<Output = ServeError> + Send + 'static) {
        if self.raft_thread.is_some() || available_parallelism().map_or(1, NonZero::get) > SHARED_CORE_PROCESSORS_MAX {
            self.tasks.spawn(listening);
        } else {
            let listening = self.core.spawn(listening);
            self.tasks.spawn(async { listening.await.unwrap_or(ServeError::Ended("the listener")) });
        }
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

    /// Runs until the runtime must be replaced, or until one of its components fails.
    pub async fn run(&mut self) -> Result<Restart, ServeError> {
        let cluster = Arc::clone(&self.stats().cluster);
        let ended = tokio::select! {
            () = cluster.first_join() => return Ok(Restart::FirstJoin),
            ended = &mut self.core_ended => {
                return Err(match ended {
                    Ok(Err(fatal)) => fatal.into(),
                    Ok(Ok(())) | Err(_) => ServeError::Ended("the core"),
                });
            }
            Some(ended) = self.tasks.join_next() => failure(ended),
        };
        match ended {
            ServeError::Stopped(reason) | ServeError::Flush(FlushFailed::Replica(FlushError::Stopped(reason)))
                if reason.needs_restart() =>
            {
                Ok(Restart::Replica(reason))
            }
            ended @ ServeError::Cluster(_) => Err(ended),
            ended => Err(reason(&mut self.core_ended, ended).await),
        }
    }

    /// Stops for good. A leader first hands its leadership to another member, or its last entries to the standbys.
    pub async fn shut_down(self) -> Result<(), ServeError> {
        tracing::info!("stopping");
        self.drain_express().await;
        self.stats().cluster.hand_over().await;
        self.close().await
    }

    /// Waits until the acknowledged express messages are durable, and acknowledges no further ones early (Q21).
    async fn drain_express(&self) {
        let drained = async {
            while let Ok(false) = self.core.drain_express().await {
                tokio::time::sleep(EPOCH_LOOK).await;
            }
        };
        if tokio::time::timeout(EXPRESS_DRAINED_WITHIN, drained).await.is_err() {
            tracing::warn!(
                "the last express messages are not durable after {EXPRESS_DRAINED_WITHIN:?}, and may be lost"
            );
        }
    }

    /// Stops and closes the store, whose threads must not run while the process exits.
    pub async fn close(self) -> Result<(), ServeError> {
        let store = self.stop().await?;
        // Wait for closing sessions, so that the next server on this directory can open the store.
        tokio::time::timeout(STOP_GRACE, closed(store)).await.ok();
        Ok(())
    }

    /// Stops, and waits until nothing uses the store any more, such as a running backup.
    pub async fn stop_for(self, restart: Restart) -> Result<(), ServeError> {
        match restart {
            Restart::FirstJoin => {
                tracing::info!("another server joins: restarting as the first member of a cluster");
                self.drain_express().await;
            }
            Restart::Replica(reason) => tracing::info!("restarting: {reason}"),
        }
        closed(self.stop().await?).await;
        Ok(())
    }

    /// Returns a handle to the store, which other tasks may still use.
    async fn stop(mut self) -> Result<Flusher, ServeError> {
        self.stopping.send_replace(true);
        let ServerStats { replica, store, .. } = self.stats();
        let store = store.clone();
        match flush(&self.core, replica, &store).await {
            Err(FlushFailed::Replica(FlushError::Stopped(reason))) if reason.needs_restart() => {}
            flushed => flushed?,
        }
        if let Err(reason) = replica.shutdown().await {
            tracing::warn!(%reason, "the replica had stopped already");
        }
        self.core.send(Input::Stop).await.ok();
        let core_ended = tokio::time::timeout(STOP_GRACE, &mut self.core_ended).await;
        self.stats().cluster.break_relays().await;
        self.tasks.shutdown().await;
        match core_ended {
            Ok(Ok(Err(fatal))) => Err(fatal.into()),
            Ok(Ok(Ok(()))) => self.thread.join().map(|()| store).map_err(|_| ServeError::Ended("the core")),
            Ok(Err(_)) | Err(_) => Err(ServeError::Ended("the core")),
        }
    }
}

async fn closed(store: Flusher) {
    while !store.is_last() {
        tokio::time::sleep(EPOCH_LOOK).await;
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
    checksums: Arc<Checksums>,
    member: Option<(RaftThread, Handle, MemberPort)>,
}

/// Recovers the log and the store, and starts the core thread and the replica. A member's periodic work becomes one of
/// `tasks`.
async fn start_core(
    Site { options, settings, profile, directory, .. }: &Site,
    times: &Arc<Times>,
    effects: Effects,
    tasks: &mut JoinSet<ServeError>,
) -> Result<Started, ServeError> {
    let log = open_log(directory, Arc::clone(times))?;
    reach(CrashPoint::LogRecovered);
    let store = RocksStore::open(&directory.store())?;
    let flusher = store.flusher();
    let node = Node::open(Deferred::new(store))?.with_sizes(sizes(options, settings.max_stored));
    let host_names = settings.host_names.iter().filter_map(|name| RemoteName::of_machine(name.as_str()));
    let node = node.with_own_names(host_names.chain(profile.manager_name.clone()).collect());
    let node = if directory.member().is_some() { node.in_cluster() } else { node };
    let node = profile.wait_for_standby.into_iter().fold(node, Node::waiting_for_standby);
    reach(CrashPoint::StoreOpened);
    let (ended, mut core_ended) = oneshot::channel();
    let (core, thread) =
        core_thread::start(node, clock_file::read(directory.path()), effects, Arc::clone(times), ended)
            .map_err(ServeError::Thread)?;
    let (applied, checksums) = (Applied::default(), Arc::new(Checksums::new(flusher.clone())));
    let machine = CoreStateMachine::new(core.clone(), applied.clone(), Arc::clone(&checksums));
    let started = async {
        let no_thread = |_| ServeError::Ended("the replica's thread");
        if directory.member().is_none() {
            return Ok((
                core.spawn(Replica::start(ReplicaConfig::default(), log, machine)).await.map_err(no_thread)??,
                None,
            ));
        }
        let (raft_thread, raft) = RaftThread::start()?;
        let parts = (core.clone(), flusher.clone(), Arc::clone(&checksums));
        let member = raft.spawn(LocalMember::start::<ServeError>(Arc::clone(profile), parts, log, machine));
        let (port, running) = member.await.map_err(no_thread)??;
        tasks.spawn_on(async { running.await.into() }, &raft);
        Ok((port.replica().clone(), Some((raft_thread, raft, port))))
    };
    match started.await {
        Ok((replica, member)) => Ok(Started { core, thread, core_ended, replica, flusher, applied, checksums, member }),
        Err(error) => Err(reason(&mut core_ended, error).await),
    }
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
    let mut log = Log::open(disk, LogOptions { salt, ..LogOptions::default() })?;
    snapshot::install(directory.path(), &mut log)?;
    Ok(LogWriter::start(log))
}

/// Serves connections. After a clean stop it waits until it is aborted with the other tasks.
async fn listen(
    listeners: Listeners,
    pages: Routers,
    tls: Option<Arc<Handshakes>>,
    members: (Arc<Cluster>, Option<MemberPort>),
    machines: Arc<Machines>,
    mut stop: watch::Receiver<bool>,
) -> ServeError {
    let stopped = async move {
        stop.wait_for(|stopping| *stopping).await.ok();
    };
    let address = listeners.address;
    match listeners.serve(pages, tls, members, machines, stopped).await {
        Ok(()) => std::future::pending().await,
        Err(cause) => ServeError::Listen { address, cause },
    }
}
