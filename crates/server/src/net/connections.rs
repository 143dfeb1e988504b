//! Accepts connections on the TCP port and the Unix sockets. hyper serves each connection as HTTP/1 or HTTP/2, until an
//! upgrade hands it to a session.

mod greeting;

use std::io;
use std::net::{self, SocketAddr};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use bytes::Bytes;
use handfast_replica::Duplex;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::{TcpListener, TcpSocket, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tonic::codegen::Service;

use self::greeting::{Greeted, Peers, greet};
use super::descriptors;
use super::handshakes::Handshakes;
use super::joining::LIVE_PATH;
use super::local_accounts::LocalAccounts;
use super::local_listener::{Listening, LocalListener};
use super::log_throttle::LogThrottle;
use super::refusals::too_many_connections;
use super::unauthenticated::{UnauthenticatedConnection, UnauthenticatedConnections};
use super::unread_body::drained;
use super::until::Until;
use crate::auth::authenticator::{ConnectionInfo, ListenerKind, Origin};
use crate::cluster::discovery::Discovery;
use crate::cluster::messages::{Arrival, Listener};
use crate::cluster::relay::{Relayed, Upstream};
use crate::cluster::{Cluster, MemberPort};
use crate::limits::{
    ACCEPT_PAUSE, HEAD_BYTES_MAX, HTTP2_FRAME_BYTES, HTTP2_STREAMS_MAX, HTTP2_WINDOW_BYTES, LISTEN_BACKLOG,
    REFUSALS_MAX, REFUSED_WITHIN, UNAUTHENTICATED_OF_ADDRESS_MAX,
};
use crate::machines::Machines;
use crate::rpc::session::Peer;

/// The sockets of a server, not yet registered with a runtime.
pub struct Listeners {
    pub address: SocketAddr,
    pub listener_kind: ListenerKind,
    port: net::TcpListener,
    local: Option<LocalListener>,
    file: Option<LocalListener>,
}

/// The routers that handle requests.
pub struct Routers {
    /// For connections over a Unix socket, over TLS, or to a loopback address.
    pub served: Router,
    /// For plain HTTP on a non-loopback address (S4).
    pub plain: Router,
}

impl Listeners {
    /// Binds the sockets. Must be called inside a tokio runtime.
    pub fn bind(address: SocketAddr) -> io::Result<Listeners> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let port = socket.listen(LISTEN_BACKLOG)?.into_std()?;
        let address = port.local_addr()?;
        let listener_kind = if address.ip().is_loopback() { ListenerKind::Loopback } else { ListenerKind::Network };
        let local = LocalListener::bind(address, listener_kind)?;
        Ok(Listeners { address, listener_kind, port, local, file: None })
    }

    /// Also listens on a Unix socket at this path.
    pub fn bind_file(&mut self, path: &Path) -> io::Result<()> {
        self.file = Some(LocalListener::bind_file(path)?);
        Ok(())
    }

    /// Returns a second handle to the same sockets. While one exists, clients wait in the backlog and are not refused.
    pub fn try_clone(&self) -> io::Result<Listeners> {
        let [local, file] =
            [&self.local, &self.file].map(|listener| listener.as_ref().map(LocalListener::try_clone).transpose());
        Ok(Listeners { port: self.port.try_clone()?, local: local?, file: file?, ..*self })
    }

    /// Answers probes and the other listed servers while `joining` runs.
    pub async fn while_joining<T>(
        &self,
        discovery: Option<Arc<Discovery>>,
        joining: impl Future<Output = T>,
    ) -> io::Result<T> {
        let port = TcpListener::from_std(self.port.try_clone()?)?;
        tokio::select! {
            joined = joining => Ok(joined),
            never = super::joining::serve(port, discovery) => match never {},
        }
    }

    /// Accepts connections until `stopped` resolves, and returns when the last one has closed. Without `tls`, the port
    /// accepts only plain HTTP. Dropping the future closes all connections that have not been upgraded.
    pub async fn serve(
        self,
        pages: Routers,
        tls: Option<Arc<Handshakes>>,
        (cluster, members): (Arc<Cluster>, Option<MemberPort>),
        machines: Arc<Machines>,
        stopped: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let port = TcpListener::from_std(self.port)?;
        let local = self.local.map(LocalListener::listen).transpose()?;
        let file = self.file.map(LocalListener::listen).transpose()?;
        let (member, mut relayed) = match members {
            Some(MemberPort { member, relayed }) => (Some(member), relayed),
            None => (None, mpsc::channel(1).1),
        };
        let connections = Connections::new(self.listener_kind, pages, cluster.local_accounts(), member.is_some());
        let refusals = [(); 3].map(|()| Arc::new(Semaphore::new(REFUSALS_MAX)));
        // Dropping this set closes the connections that have not sent their first byte or finished their handshake.
        let mut greeted = JoinSet::new();
        tokio::pin!(stopped);
        loop {
            let accepted = tokio::select! {
                accepted = with_permit(&refusals[0], port.accept()) => accepted.map(|((stream, from), permit)| {
                    // A response of several segments must not wait for the client to acknowledge the first ones.
                    stream.set_nodelay(true).ok();
                    if let Some(mut admission) = connections.admit(&stream, self.listener_kind, Some(from), permit) {
                        let warnings = Arc::clone(&connections.warnings);
                        let machines = machines.is_in_directory().then(|| Arc::clone(&machines));
                        let listed = cluster.has_discovery().then(|| Arc::clone(&cluster));
                        let peers = Peers { member: member.clone(), machines, listed };
                        let (tls, accounts) = (tls.clone(), connections.accounts.clone());
                        greeted.spawn(async move {
                            let info = &mut admission.connection_info;
                            info.is_stranger = info.listener_kind == ListenerKind::Loopback
                                && accounts.is_stranger_at(Ok(from), stream.local_addr()).await;
                            greet(stream, admission, tls, peers, warnings).await
                        });
                    }
                }),
                accepted = with_permit(&refusals[1], accept(local.as_ref())) => {
                    accepted.map(|((stream, listener_kind), permit)| connections.serve_local(stream, listener_kind, permit))
                }
                accepted = with_permit(&refusals[2], accept(file.as_ref())) => {
                    accepted.map(|((stream, listener_kind), permit)| connections.serve_local(stream, listener_kind, permit))
                }
                Some(greeted) = greeted.join_next() => {
                    if let Ok(Some((stream, admission))) = greeted {
                        connections.welcome(stream, admission);
                    }
                    Ok(())
                }
                Some((stream, arrival)) = relayed.recv() => {
                    connections.serve_relayed(stream, &arrival, self.listener_kind, tls.as_deref());
                    Ok(())
                }
                () = &mut stopped => break,
            };
            if let Err(error) = accepted {
                if let Some(suppressed) = connections.warnings.pass("accept") {
                    tracing::warn!(%error, suppressed, "could not accept a connection");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
        drop((port, local, file, greeted, cluster, member, machines, relayed));
        connections.graceful.shutdown().await;
        Ok(())
    }
}

/// Accepts a connection only when the listener could also refuse it, because a refusal uses a reserved descriptor.
async fn with_permit<T>(
    refusals: &Arc<Semaphore>,
    accept: impl Future<Output = io::Result<T>>,
) -> io::Result<(T, OwnedSemaphorePermit)> {
    let permit = Arc::clone(refusals).acquire_owned().await.map_err(io::Error::other)?;
    Ok((accept.await?, permit))
}

async fn accept(local: Option<&Listening>) -> io::Result<(UnixStream, ListenerKind)> {
    match local {
        Some(local) => local.accept().await,
        None => std::future::pending().await,
    }
}

/// The decision about an accepted connection.
struct Admission {
    connection_info: ConnectionInfo,
    unauthenticated: Arc<UnauthenticatedConnection>,
    /// Present if the connection only gets a "too many connections" response.
    refusal: Option<OwnedSemaphorePermit>,
    route: Route,
}

enum Route {
    /// With the certificate chain that the client has presented.
    Direct(Vec<Bytes>),
    Relayed(Relayed),
}

impl Admission {
    /// Runs one step of the connection; `None` if it has to be closed before the step ends.
    async fn in_time<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = step => Some(done),
            () = tokio::time::sleep(REFUSED_WITHIN), if self.refusal.is_some() => None,
            () = self.unauthenticated.outstays() => None,
        }
    }
}

struct Connections {
    http: auto::Builder<TokioExecutor>,
    pages: Routers,
    accounts: LocalAccounts,
    /// The router that is used while the server has too many connections.
    full: Router,
    connections: UnauthenticatedConnections,
    warnings: Arc<LogThrottle>,
    graceful: GracefulShutdown,
    /// Dropping it closes the connections.
    open: watch::Sender<()>,
    /// Whether requests may have to be relayed to a leader.
    is_member: bool,
}

impl Connections {
    fn new(listener_kind: ListenerKind, pages: Routers, accounts: LocalAccounts, is_member: bool) -> Connections {
        Connections {
            http: http(listener_kind),
            pages,
            accounts,
            full: Router::new().route(LIVE_PATH, get(async || "running\n")).fallback(too_many_connections),
            connections: UnauthenticatedConnections::default(),
            warnings: Arc::default(),
            graceful: GracefulShutdown::new(),
            open: watch::Sender::new(()),
            is_member,
        }
    }

    /// Applies the connection limits. Returns `None` if the connection must be closed without a response. `from` is
    /// `None` for a Unix socket.
    fn admit(
        &self,
        stream: &impl AsRawFd,
        listener_kind: ListenerKind,
        from: Option<SocketAddr>,
        permit: OwnedSemaphorePermit,
    ) -> Option<Admission> {
        let unauthenticated = Arc::new(match from {
            Some(from) if listener_kind == ListenerKind::Network => self.count_remote(from)?,
            _ => self.connections.local(),
        });
        let refusal = (!descriptors::can_keep(stream, listener_kind)).then_some(permit);
        if refusal.is_some() {
            self.connections.report_shortage();
            if let Some(suppressed) = self.warnings.pass("descriptors") {
                tracing::warn!(
                    open_files_limit = descriptors::limit(),
                    suppressed,
                    "too many connections: new ones are refused; close idle ones, or raise the limit of open files \
                     (ulimit -n, LimitNOFILE)"
                );
            }
        }
        let peer = if from.is_some() { Peer::at(from) } else { Peer::Local };
        let address = from.map(|from| SocketAddr::new(from.ip().to_canonical(), from.port()).to_string());
        let connection_info = ConnectionInfo {
            listener_kind,
            is_stranger: false,
            peer,
            from: from.map(|from| from.ip()),
            origin: Origin::direct(address.as_deref().unwrap_or(Origin::LOCAL_SOCKET)),
            certificate: None,
            unauthenticated: Some(Arc::clone(&unauthenticated)),
        };
        Some(Admission { connection_info, unauthenticated, refusal, route: Route::Direct(Vec::new()) })
    }

    /// Counts a connection from another host. One address can never take all descriptors without authenticating.
    fn count_remote(&self, from: SocketAddr) -> Option<UnauthenticatedConnection> {
        let most = UNAUTHENTICATED_OF_ADDRESS_MAX.min(descriptors::ceiling(descriptors::limit()) / 4 * 3);
        let unauthenticated = self.connections.remote(from.ip(), most);
        if unauthenticated.is_none()
            && let Some(suppressed) = self.warnings.pass("address")
        {
            let from = from.ip();
            tracing::warn!(%from, suppressed, "a connection is closed: {most} of this address have not authenticated yet");
        }
        unauthenticated
    }

    fn welcome(&self, stream: Greeted, admission: Admission) {
        match (stream, admission.connection_info.listener_kind) {
            (Greeted::Protected(stream), _) => self.answer(*stream, admission, &self.pages.served),
            (Greeted::Plain(stream), ListenerKind::Network) => self.answer(stream, admission, &self.pages.plain),
            (Greeted::Plain(stream), ListenerKind::Own | ListenerKind::Loopback) => {
                self.answer(stream, admission, &self.pages.served)
            }
        }
    }

    fn serve_local(&self, stream: UnixStream, listener_kind: ListenerKind, permit: OwnedSemaphorePermit) {
        if let Some(mut admission) = self.admit(&stream, listener_kind, None, permit) {
            admission.connection_info.is_stranger = listener_kind == ListenerKind::Loopback
                && stream.peer_cred().ok().is_none_or(|client| self.accounts.is_stranger(client.uid()));
            self.answer(stream, admission, &self.pages.served);
        }
    }

    /// Serves a client that a follower relays. It gets no right that it would not have at this server's own port,
    /// except that the follower's local administrator stays one (P77).
    fn serve_relayed(
        &self,
        stream: Until<impl Duplex>,
        arrival: &Arrival,
        port: ListenerKind,
        tls: Option<&Handshakes>,
    ) {
        let listener_kind = match arrival.listener() {
            Listener::Own => ListenerKind::Own,
            Listener::Loopback => port,
            Listener::Network => ListenerKind::Network,
        };
        let unauthenticated = Arc::new(self.connections.local());
        let connection_info = ConnectionInfo {
            listener_kind,
            is_stranger: false,
            peer: Peer::Remote,
            from: arrival.from.parse().ok(),
            origin: arrival.origin(),
            certificate: tls.and_then(|tls| tls.verify(&arrival.certificates)),
            unauthenticated: Some(Arc::clone(&unauthenticated)),
        };
        let route = Route::Relayed(Relayed(stream.health()));
        self.answer(stream, Admission { connection_info, unauthenticated, refusal: None, route }, &self.pages.served);
    }

    fn answer(&self, stream: impl Duplex, admission: Admission, routes: &Router) {
        let routes = if admission.refusal.is_some() { &self.full } else { routes }.clone();
        let connection_info = admission.connection_info.clone();
        let (upstream, relayed) = match &admission.route {
            Route::Direct(chain) => {
                (self.is_member.then(|| Arc::new(Upstream::new(arrival(&connection_info, chain)))), None)
            }
            Route::Relayed(relayed) => (None, Some(relayed.clone())),
        };
        let service = service_fn(move |mut request| {
            request.extensions_mut().insert(connection_info.clone());
            if let Some(upstream) = &upstream {
                request.extensions_mut().insert(Arc::clone(upstream));
            } else if let Some(relayed) = &relayed {
                request.extensions_mut().insert(relayed.clone());
            }
            routes.clone().call(drained(request))
        });
        let connection = self.http.serve_connection_with_upgrades(TokioIo::new(stream), service).into_owned();
        let (connection, mut open) = (self.graceful.watch(connection), self.open.subscribe());
        tokio::spawn(async move {
            let ended = tokio::select! {
                biased;
                ended = admission.in_time(connection) => ended,
                _ = open.changed() => return,
            };
            match ended {
                Some(Ok(())) => {}
                Some(Err(error)) => tracing::debug!(error, "connection lost"),
                None => tracing::debug!("a connection has not authenticated in time"),
            }
        });
    }
}

fn arrival(connection: &ConnectionInfo, chain: &[Bytes]) -> Arrival {
    let listener = match connection.listener_kind {
        ListenerKind::Own => Listener::Own,
        ListenerKind::Loopback if !connection.is_stranger => Listener::Loopback,
        ListenerKind::Loopback | ListenerKind::Network => Listener::Network,
    };
    let from = connection.from.map(|from| from.to_string()).unwrap_or_default();
    let address = connection.origin.address.to_string();
    Arrival { listener: listener.into(), from, certificates: chain.to_vec(), address, via: String::new() }
}

fn http(listener_kind: ListenerKind) -> auto::Builder<TokioExecutor> {
    let mut http = auto::Builder::new(TokioExecutor::new());
    // Without a timer, hyper would wait for a request forever.
    http.http1().timer(TokioTimer::new());
    http.http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(HTTP2_WINDOW_BYTES)
        .initial_connection_window_size(HTTP2_WINDOW_BYTES)
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .max_frame_size(HTTP2_FRAME_BYTES);
    if listener_kind == ListenerKind::Network {
        http.http1().max_buf_size(HEAD_BYTES_MAX as usize);
        http.http2().max_header_list_size(HEAD_BYTES_MAX);
    }
    http
}
