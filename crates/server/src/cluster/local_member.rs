//! This server as a member of a cluster: its replica, its connections and its thread.
//!
//! Raft and the connections between members have a thread of their own, so that a stalled store causes no election
//! (P84).

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;
use handfast_queue::leader::Space;
use handfast_replica::{Channel, Link, Member, MemberConfig, Peers, StartError, StateMachine};
use handfast_store_rocksdb::Flusher;
use handfast_wal::LogWriter;
use handfast_wire::v1;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{sleep, timeout};

use super::checksums::Checksums;
use super::error::ClusterError;
use super::key::MemberKey;
use super::messages::{Arrival, Barrier, Hello, Purpose, decode, encode};
use super::plan::View;
use super::profile::Profile;
use super::reach::Reach;
use super::registry::{Registry, Stored};
use super::snapshot::Snapshots;
use super::transport::{MemberStream, Transport};
use crate::auth::authenticator::ListenerKind;
use crate::limits::{
    AUTHENTICATION_TIMEOUT, CATCH_UP_WITHIN, EPOCH_LOOK, MEMBER_HANDSHAKES_MAX, SNAPSHOT_STALLED_AFTER,
};
use crate::mutex::lock;
use crate::net::builtin_ca::BuiltInCa;
use crate::net::descriptors::can_keep;
use crate::net::until::Until;
use crate::runtime::core_thread::Core;

/// The thread of a member. Dropping it ends all of its tasks.
#[derive(Debug)]
pub struct RaftThread(Option<Runtime>);

impl RaftThread {
    pub fn start() -> Result<(RaftThread, Handle), ClusterError> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("raft").enable_all().build();
        let runtime = runtime.map_err(ClusterError::Thread)?;
        let handle = runtime.handle().clone();
        Ok((RaftThread(Some(runtime)), handle))
    }
}

impl Drop for RaftThread {
    fn drop(&mut self) {
        // A runtime cannot wait for its threads from inside another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// What the listener needs to serve other members.
pub struct MemberPort {
    pub(crate) member: Arc<LocalMember>,
    /// The client connections that followers relay to this member.
    pub(crate) relayed: mpsc::Receiver<(Until<MemberStream>, Arrival)>,
}

/// The state of this member that the server's other tasks report or read.
#[derive(Debug, Default)]
pub(super) struct Local {
    pub problems: Vec<String>,
    pub definitions: Vec<u8>,
    pub definitions_problem: Option<&'static str>,
    pub space: Space,
    pub free_bytes: u64,
    pub has_wrong_clock: bool,
    pub cannot_reach: BTreeSet<u64>,
    pub reach: Reach,
    pub report: v1::Members,
    /// `None` unless this member leads.
    pub view: Option<View>,
}

#[derive(derive_more::Debug)]
#[debug("LocalMember({raft:?})")]
pub struct LocalMember {
    pub(super) profile: Arc<Profile>,
    pub(super) raft: Member,
    pub(super) core: Core,
    pub(super) registry: Arc<Registry>,
    pub(super) transport: Arc<Transport>,
    pub(super) snapshots: Arc<Snapshots>,
    pub(super) checksums: Arc<Checksums>,
    /// Another member that leads and is reachable.
    pub(super) leader: watch::Sender<Option<u64>>,
    /// Each relay to the leader holds a receiver.
    pub(super) is_stopping: watch::Sender<bool>,
    /// Held during a change of the membership.
    pub(super) changing: tokio::sync::Mutex<()>,
    local: Mutex<Local>,
    thread: Handle,
    /// For the addresses of members, and for all others, so that strangers cannot keep members from connecting.
    handshakes: [Arc<Semaphore>; 2],
    relayed: mpsc::Sender<(Until<MemberStream>, Arrival)>,
}

impl LocalMember {
    /// Starts the member on the current runtime, which must be that of a [`RaftThread`]. The future that is returned
    /// beside it runs the member's periodic work, and resolves when the cluster no longer accepts this member.
    pub async fn start<E: From<ClusterError> + From<StartError>>(
        profile: Arc<Profile>,
        (core, store, checksums): (Core, Flusher, Arc<Checksums>),
        log: LogWriter,
        state_machine: impl StateMachine,
    ) -> Result<(MemberPort, BoxFuture<'static, ClusterError>), E> {
        let key = MemberKey::open(&profile.data).map_err(ClusterError::from)?;
        let stored = Stored::read(&profile.data);
        let registry = Arc::new(Registry::new(stored.known.clone(), profile.unreachable_after()));
        let has_received = Arc::new(AtomicBool::new(false));
        let snapshots = Arc::new(Snapshots::new(Arc::clone(&profile), store, Arc::clone(&has_received)));
        let own_log = log.clone();
        let log_end = Box::new(move || (!has_received.load(Ordering::Relaxed)).then(|| own_log.last_index()));
        let (exclude, excluded) = mpsc::channel(1);
        let transport = Arc::new(Transport::new(Arc::clone(&profile), key, Arc::clone(&registry), log_end, exclude));

        let config = MemberConfig { id: profile.number, election_timeout: profile.election_timeout };
        let peers = Arc::new(RaftPeers { transport: Arc::clone(&transport), snapshots: Arc::clone(&snapshots) });
        let raft = Member::start(config, log, state_machine, peers).await?;
        registry.observe(&raft.progress());
        let (relay, relayed) = mpsc::channel(MEMBER_HANDSHAKES_MAX);
        let member = Arc::new(LocalMember {
            profile,
            raft,
            core,
            registry,
            transport,
            snapshots,
            checksums,
            leader: watch::Sender::new(None),
            is_stopping: watch::Sender::new(false),
            changing: tokio::sync::Mutex::new(()),
            local: Mutex::default(),
            thread: Handle::current(),
            handshakes: [(); 2].map(|()| Arc::new(Semaphore::new(MEMBER_HANDSHAKES_MAX))),
            relayed: relay,
        });
        let running = Box::pin(Arc::clone(&member).supervise(stored, excluded));
        Ok((MemberPort { member, relayed }, running))
    }

    pub(super) fn local(&self) -> MutexGuard<'_, Local> {
        lock(&self.local)
    }

    pub(super) fn description(&self) -> v1::MemberDescription {
        v1::MemberDescription {
            fingerprint: self.transport.fingerprint().to_owned(),
            ..self.profile.description.clone()
        }
    }

    /// Takes a connection whose TLS hello is that of a member, and serves it on the member's thread.
    pub(crate) fn accept(self: &Arc<Self>, stream: TcpStream) {
        // Only Raft's own connections may use the reserved file descriptors (S17).
        let has_descriptor = can_keep(&stream, ListenerKind::Network);
        let handshakes = match stream.peer_addr() {
            Ok(from) if self.transport.has_member_at(from.ip()) => &self.handshakes[0],
            Ok(_) if has_descriptor => &self.handshakes[1],
            Ok(_) | Err(_) => return,
        };
        let (Ok(stream), Ok(permit)) = (stream.into_std(), Arc::clone(handshakes).try_acquire_owned()) else { return };
        let member = Arc::clone(self);
        self.thread.spawn(async move {
            let served = async {
                let serves = |purpose| member.serves(purpose) && (has_descriptor || purpose != Purpose::Relay);
                let accepted = member.transport.accept(TcpStream::from_std(stream)?, serves);
                let (stream, hello) = timeout(AUTHENTICATION_TIMEOUT, accepted).await??;
                drop(permit);
                tokio::select! {
                    () = member.registry.removed(hello.number) => Ok(()),
                    served = member.serve(stream, &hello) => served,
                }
            };
            if let Err(error) = served.await {
                tracing::debug!(%error, "a member's connection has ended");
            }
        });
    }

    fn serves(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Unknown => false,
            Purpose::Relay | Purpose::Barrier | Purpose::Backup => self.core.epoch().is_some(),
            Purpose::Control
            | Purpose::Log
            | Purpose::Snapshot
            | Purpose::Gossip
            | Purpose::Authority
            | Purpose::MachineKeys => true,
        }
    }

    async fn serve(&self, stream: MemberStream, hello: &Hello) -> io::Result<()> {
        match hello.purpose() {
            Purpose::Control => self.raft.serve(Channel::Control, link(stream)).await,
            Purpose::Log => self.raft.serve(Channel::Log, link(stream).reporting_progress()).await,
            Purpose::Snapshot => self.raft.serve(Channel::Snapshot, link(stream)).await,
            Purpose::Gossip => self.listen_to(hello, link(stream)).await,
            Purpose::Relay => {
                let (registry, follower) = (Arc::clone(&self.registry), hello.number);
                let stream = Until::new(stream, async move { registry.removed(follower).await });
                let relayed = (stream, hello.arrival.clone().unwrap_or_default());
                self.relayed.send(relayed).await.map_err(|_| io::Error::other("the server is stopping"))
            }
            Purpose::Barrier => {
                self.raft.replica().read_barrier().await.map_err(io::Error::other)?;
                link(stream).send(encode(&Barrier { index: self.raft.progress().committed })).await
            }
            Purpose::Authority => {
                link(stream).send(tokio::fs::read(BuiltInCa::file(&self.profile.data)).await?.into()).await
            }
            Purpose::Backup => self.serve_backup(link(stream)).await,
            Purpose::MachineKeys => self.serve_machine_keys(link(stream)).await,
            Purpose::Unknown => Ok(()),
        }
    }

    /// Waits until this member has applied everything that was committed before the call.
    pub(super) async fn catch_up(&self) -> io::Result<()> {
        let caught_up = async {
            let Some(leader) = *self.leader.borrow() else {
                return self.raft.replica().read_barrier().await.map_err(|_| io::Error::other("there is no leader"));
            };
            let mut link = link(self.transport.open(leader, Purpose::Barrier, None).await?);
            let Barrier { index } = decode(link.receive().await?)?;
            while self.raft.progress().applied < index {
                sleep(EPOCH_LOOK).await;
            }
            Ok(())
        };
        timeout(CATCH_UP_WITHIN, caught_up).await.map_err(|_| io::Error::other("it is too far behind the leader"))?
    }

    pub(super) fn members(&self) -> v1::Members {
        self.local().report.clone()
    }

    /// How far this member is behind the leader; `None` if it hears none.
    pub(super) fn behind(&self) -> Option<Duration> {
        let (report, own) = (self.members(), &self.profile.description);
        let mut members = report.members.iter().rev().filter(|_| report.has_leader);
        let member = members.find(|member| member.name == own.name && member.state == "ok")?;
        Some(Duration::from_millis(member.behind_ms))
    }

    pub(super) async fn hand_over(&self) {
        // From now on this member must not be elected again.
        self.raft.set_may_campaign(false);
        let Some((successor, view)) = self.view().and_then(|(_, view)| Some((view.successor()?, view))) else { return };
        tracing::info!("transferring the leadership to {}", view.members[&successor].name);
        let mut leader = self.leader.subscribe();
        let transferred = async {
            self.raft.transfer_leadership(successor).await;
            leader.wait_for(Option::is_some).await.ok();
        };
        timeout(self.profile.unreachable_after(), transferred).await.ok();
    }
}

impl MemberPort {
    pub fn member(&self) -> &Arc<LocalMember> {
        &self.member
    }

    pub fn replica(&self) -> &handfast_replica::Replica {
        self.member.raft.replica()
    }
}

/// Raft's requests have timeouts of their own, so the limit here only ends connections that nothing reads.
pub(super) fn link(stream: MemberStream) -> Link {
    Link::new(stream, SNAPSHOT_STALLED_AFTER)
}

struct RaftPeers {
    transport: Arc<Transport>,
    snapshots: Arc<Snapshots>,
}

impl Peers for RaftPeers {
    fn open(&self, to: u64, channel: Channel) -> BoxFuture<'_, io::Result<Link>> {
        let purpose = match channel {
            Channel::Control => Purpose::Control,
            Channel::Log => Purpose::Log,
            Channel::Snapshot => Purpose::Snapshot,
        };
        Box::pin(async move { Ok(link(self.transport.open(to, purpose, None).await?)) })
    }

    fn timeout(&self, to: u64, usual: Duration) -> Duration {
        self.transport.timeout(to, usual)
    }

    fn send_store<'a>(&'a self, to: u64, link: &'a mut Link) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.snapshots.send(to, link))
    }

    fn receive_store<'a>(&'a self, link: &'a mut Link) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.snapshots.receive(link))
    }
}
