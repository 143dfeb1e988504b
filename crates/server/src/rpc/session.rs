//! Client sessions. A session is a bidirectional stream of frames with a flow-control window (D11). One task reads the
//! requests, and the connection polls for the responses. Requests to the state machine need no task of their own.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use handfast_client::{InProcess, ServerFrames};
use handfast_protocol::ConnectionId;
use handfast_state_machine::policy::{self, ResponseSize};
use handfast_state_machine::{Event, Request};
use handfast_wire::{VERSION, v1};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

use super::backups::SessionArchive;
use super::blame;
use super::convert::script::ScriptRequest;
use super::convert::{self, ConnectionRequest, Decoded, OidcRequest};
use super::registry::{Registration, SessionId, SessionInfo, Transport};
use super::responses::{Addition, ResponseBody, ResponseStream, SessionResponse};
use super::unary::AdminService;
use crate::auth::authenticator::Principal;
use crate::auth::oidc::EXPIRED_SESSION_GRACE;
use crate::auth::signatures::{has_signatures, verify_signatures};
use crate::cluster::relay::Relayed;
use crate::limits::{
    BATCHES_OPEN_MAX, BODY_PARTS_OPEN_MAX, CLUSTER_HEARTBEAT, KEEP_ALIVE, LISTS_OPEN_MAX, RECEIVES_OPEN_MAX,
    SESSION_UNITS_MAX, STAGING_WINDOW, WIRE_VERSION_MIN,
};
use crate::runtime::core_thread::{Core, Input, Waiter, put};
use crate::runtime::wall_clock::wall_clock;

/// The messages that a client sends in one session.
pub trait ClientFrames: Stream<Item = Result<v1::ClientFrames, Status>> + Send + Unpin + 'static {}

impl<S: Stream<Item = Result<v1::ClientFrames, Status>> + Send + Unpin + 'static> ClientFrames for S {}

/// The parts of a server that all its sessions share.
#[derive(Debug, Clone)]
pub struct Sessions {
    pub core: Core,
    pub resources: Arc<AdminService>,
    /// Becomes `true` when the server stops. Then the sessions end.
    pub stopping: watch::Receiver<bool>,
}

/// How a session reaches this server.
#[derive(Debug, Clone)]
pub enum SessionKind {
    Direct,
    /// A follower relays it.
    Relayed(Relayed),
    /// It addresses this member itself, and outlasts epochs (P76).
    Member,
}

impl Sessions {
    pub fn new(core: Core, resources: Arc<AdminService>, stopping: watch::Receiver<bool>) -> Sessions {
        Sessions { core, resources, stopping }
    }

    /// Starts a session over the frames that a client sends. Returns the messages for the client.
    pub fn open(&self, transport: Transport, frames: impl ClientFrames, principal: Principal) -> ResponseStream {
        self.open_as(SessionKind::Direct, transport, frames, principal)
    }

    /// A session ends with the epoch in which it began, and so do its transactions, locks and exclusive readers (P2,
    /// P23).
    pub fn open_as(
        &self,
        kind: SessionKind,
        transport: Transport,
        frames: impl ClientFrames,
        principal: Principal,
    ) -> ResponseStream {
        // In this order, a session whose id is too old for the next epoch is also ended by it.
        let (epochs, connection) = (self.core.epochs(), self.core.new_connection());
        let kind = if self.resources.stats.cluster.is_member() { kind } else { SessionKind::Direct };
        // Each response holds at least one unit of the window, so this channel never fills up.
        let (replies, answered) = mpsc::channel(SESSION_UNITS_MAX);
        let window = Arc::new(Semaphore::new(SESSION_UNITS_MAX));
        let (registration, closing) = self.resources.stats.sessions.register(SessionInfo {
            id: SessionId { epoch: epochs.borrow().unwrap_or(0), connection },
            user: principal.user,
            origin: principal.origin.clone(),
            transport,
            client: Arc::default(),
            connected_at: wall_clock(),
        });
        let reader = Reader {
            core: self.core.clone(),
            resources: Arc::clone(&self.resources),
            registration,
            connection,
            kind,
            principal,
            token_has_ended: AtomicBool::new(false),
            has_named_client: AtomicBool::new(false),
            has_strict_selectors: AtomicBool::new(false),
            responses: replies,
            window: Arc::clone(&window),
            archive: Arc::default(),
        };
        let mut stopping = self.stopping.clone();
        tokio::spawn(async move {
            let closed = tokio::select! {
                biased;
                // The client is not at fault for a shutdown, so its messages must not count as abandoned (P22).
                _ = stopping.wait_for(|stopping| *stopping) => return,
                Ok(closed) = closing => closed,
                () = reader.run(frames, epochs) => return,
            };
            // Nor are its messages at fault if an administrator closes the session.
            reader.core.event(Event::Interrupted { connection }).await.ok();
            drop(reader);
            drop(closed);
        });
        ResponseStream::new(answered, window)
    }
}

/// Opens sessions for clients in the server's own process. The reference is weak, so that a client does not keep the
/// server's store open. It is replaced when the server's runtime restarts.
#[derive(Debug)]
pub struct OwnProcess(pub watch::Receiver<Weak<Sessions>>);

impl InProcess for OwnProcess {
    fn open(&self, frames: mpsc::Receiver<v1::ClientFrames>) -> ServerFrames {
        open_in_process(&self.0.borrow(), frames, Principal::own())
    }
}

pub(crate) fn open_in_process(
    sessions: &Weak<Sessions>,
    frames: mpsc::Receiver<v1::ClientFrames>,
    principal: Principal,
) -> ServerFrames {
    // A founder must acknowledge nothing yet (P140).
    match sessions.upgrade().filter(|sessions| !sessions.resources.stats.cluster.is_forming()) {
        Some(sessions) => Box::pin(sessions.open(Transport::InProcess, ReceiverStream::new(frames).map(Ok), principal)),
        None => Box::pin(tokio_stream::empty()),
    }
}

struct Reader {
    core: Core,
    resources: Arc<AdminService>,
    registration: Registration,
    connection: ConnectionId,
    kind: SessionKind,
    principal: Principal,
    /// A timer sets this, so that requests need not check the token.
    token_has_ended: AtomicBool,
    has_named_client: AtomicBool,
    has_strict_selectors: AtomicBool,
    responses: mpsc::Sender<SessionResponse>,
    window: Arc<Semaphore>,
    archive: Arc<SessionArchive>,
}

impl Reader {
    /// Reads requests until the client disconnects or violates the protocol, the epoch ends, or the credential becomes
    /// invalid (S6). Then reports the disconnect to the core thread.
    async fn run(&self, mut frames: impl ClientFrames, mut epochs: watch::Receiver<Option<u64>>) {
        let revoked = self.revoked();
        tokio::pin!(revoked);
        loop {
            let message = tokio::select! {
                message = frames.next() => message,
                _ = epochs.changed(), if !matches!(self.kind, SessionKind::Member) => break,
                () = &mut revoked => break,
            };
            let Some(Ok(message)) = message else { break };
            for frame in message.frames {
                if !self.take(frame).await {
                    self.lost().await;
                    return;
                }
            }
        }
        self.lost().await;
    }

    /// Waits until the credential ends the session. After its token has expired, a session has a moment in which to end
    /// its transactions, or to renew the token after all (S36).
    async fn revoked(&self) {
        let (authenticator, principal) = (&self.resources.stats.authenticator, &self.principal);
        loop {
            authenticator.clone().revoked(principal.clone()).await;
            if principal.token().is_none() {
                return;
            }
            self.token_has_ended.store(true, Ordering::Relaxed);
            let removed = authenticator.clone().revoked(principal.without_token_expiry());
            if tokio::time::timeout(EXPIRED_SESSION_GRACE, removed).await.is_ok() {
                return;
            }
            if !authenticator.is_valid(principal) {
                let user = authenticator.name_of(principal.user);
                let cause = format!("a session of {user} was closed, because its token has expired");
                return authenticator.log_refusal(&principal.origin, &cause);
            }
            self.token_has_ended.store(false, Ordering::Relaxed);
        }
    }

    fn lacks_token(&self) -> bool {
        self.token_has_ended.load(Ordering::Relaxed) && !self.resources.stats.authenticator.is_valid(&self.principal)
    }

    /// Tells the core thread whose session this is (P211).
    async fn name_client(&self) {
        self.has_named_client.store(true, Ordering::Relaxed);
        if let Some(client) = self.registration.client_id(self.principal.address) {
            self.core.event(Event::Connected { connection: self.connection, client }).await.ok();
        }
    }

    async fn lost(&self) {
        let connection = self.connection;
        let event = match &self.kind {
            SessionKind::Relayed(Relayed(relay)) if relay.has_failed() => Event::Interrupted { connection },
            _ if self.lacks_token() => Event::Interrupted { connection },
            _ => Event::Disconnected { connection },
        };
        // If the core thread has ended, there is nothing to clean up.
        self.core.event(event).await.ok();
    }

    /// Handles one frame. Returns `false` if the core thread has ended, or the client has disconnected or is too old.
    async fn take(&self, frame: v1::ClientFrame) -> bool {
        let (id, mut request) = (frame.id, frame.request.unwrap_or_default());
        if self.has_strict_selectors.load(Ordering::Relaxed)
            && let Err(malformed) = convert::check_selectors(&request)
        {
            Box::pin(self.reply(id, convert::malformed(&malformed))).await;
            return true;
        }
        let addition = if let Some(v1::request::Ask::Enlist(enlist)) = &request.ask {
            ScriptRequest::of(enlist, &self.resources.drivers).map(Addition::Script)
        } else if blame::has_causes(&mut request) {
            Box::pin(self.resources.decide(&mut request, self.connection)).await.map(Addition::Verdict)
        } else {
            None
        };
        let addition = addition.map(Box::new);
        match self.resources.decode(request) {
            Ok(asked) if matches!(self.kind, SessionKind::Member) && !asked.is_for_member() => {
                let text = "a session with one member serves only the list of members and backups";
                self.reply(id, convert::refused(v1::refusal::Code::NotHere, text)).await;
                true
            }
            Ok(Decoded::Hello(hello)) if hello.version < WIRE_VERSION_MIN => {
                let text = format!(
                    "this client has protocol version {}, and the server needs at least {WIRE_VERSION_MIN}; upgrade \
                     the client",
                    hello.version
                );
                self.reply(id, convert::refused(v1::refusal::Code::Invalid, text)).await;
                false
            }
            Ok(Decoded::KeepAlive) => self.core.event(Event::KeepAlive { connection: self.connection }).await.is_ok(),
            Ok(Decoded::StateMachine(ref req)) if self.lacks_token() && policy::begins_transaction(req) => {
                let text = "the session's token has expired; put a new one into the file of HANDFAST_KEY_FILE";
                self.reply(id, convert::refused(v1::refusal::Code::Stopping, text)).await;
                true
            }
            Ok(Decoded::StateMachine(mut req)) => {
                // Waiting batches must not fill the window, or the commits behind them would not be read.
                if self.window.available_permits() < SESSION_UNITS_MAX / 2 {
                    policy::shrink_batch(&mut req);
                }
                // The event waits with the requests, which those that need no standby must not do (P158).
                if !self.has_named_client.load(Ordering::Relaxed) && !policy::needs_no_standby(&req) {
                    Box::pin(self.name_client()).await;
                }
                let units = units(&req);
                let Ok(permit) = self.window.acquire_many(units).await else { return false };
                permit.forget();
                let Ok(messages) = self.resources.stats.hold_messages(&mut req).await else { return false };
                // The session's later requests wait meanwhile, so they stay in order.
                if has_signatures(&mut req) {
                    Box::pin(verify_signatures(&self.core, (self.connection, self.principal.user), &mut req)).await;
                }
                let waiter =
                    Waiter::Session { frame: id, units, responses: self.responses.clone(), messages, addition };
                let caller = self.core.caller(self.connection, self.principal.user);
                let (address, claim) = (self.principal.address, self.principal.claim());
                self.core.send(Input::Request { caller, address, claim, request: req, waiter }).await.is_ok()
            }
            Ok(Decoded::StopWaiting { frame }) => {
                let Ok(permit) = self.window.acquire().await else { return false };
                permit.forget();
                let waiter = Waiter::Session {
                    frame: id,
                    units: 1,
                    responses: self.responses.clone(),
                    messages: None,
                    addition: None,
                };
                let caller = self.core.caller(self.connection, self.principal.user);
                self.core.send(Input::StopWaiting { caller, frame, waiter }).await.is_ok()
            }
            Ok(asked) => {
                self.take_shell(id, asked).await;
                true
            }
            Err(refused) => {
                self.reply(id, *refused).await;
                true
            }
        }
    }

    /// Handles a request that does not go to the state machine. Administrative requests run in their own task, so that
    /// a slow database does not block the session.
    async fn take_shell(&self, id: u64, asked: Decoded) {
        match asked {
            Decoded::Hello(hello) => {
                tracing::debug!(client = hello.client, version = hello.version, "session");
                self.registration.name_client(&hello.client);
                self.has_named_client.store(false, Ordering::Relaxed);
                self.has_strict_selectors.store(hello.strict_selectors, Ordering::Relaxed);
                let mut welcome = self.resources.identity.welcome(hello.version.min(VERSION));
                welcome.name = self.resources.stats.cluster.manager_name().map(ToString::to_string).unwrap_or_default();
                if self.resources.stats.cluster.is_member() {
                    let (members, own) = self.resources.stats.cluster.urls();
                    welcome.members = members;
                    let cluster = &self.resources.stats.cluster;
                    welcome.leader = match self.kind {
                        SessionKind::Direct => String::new(),
                        SessionKind::Member if !cluster.is_leader() => cluster.other_leader().unwrap_or_default().url,
                        SessionKind::Member | SessionKind::Relayed(_) => own,
                    };
                    welcome.heartbeat_ms = u32::try_from(CLUSTER_HEARTBEAT.as_millis()).unwrap_or(u32::MAX);
                }
                self.reply(id, v1::Reply { answer: Some(v1::reply::Answer::Welcome(welcome)) }).await;
            }
            Decoded::ShowServer => {
                let user = self.resources.stats.authenticator.name_of(self.principal.user).to_string();
                self.reply(id, self.resources.identity.server(self.principal.peer, user)).await;
            }
            Decoded::Oidc(request @ OidcRequest::Renew(_)) if id == 0 => {
                let Ok(permit) = Arc::clone(&self.window).acquire_owned().await else { return };
                let (resources, principal) = (Arc::clone(&self.resources), self.principal.clone());
                tokio::spawn(async move {
                    resources.answer_oidc(request, &principal).await;
                    drop(permit);
                });
            }
            mut asked => {
                if let Decoded::Connections(ConnectionRequest::List(query)) = &mut asked {
                    query.current = Some(self.connection);
                }
                let (resources, replies) = (Arc::clone(&self.resources), self.responses.clone());
                let (principal, archive) = (self.principal.clone(), Arc::clone(&self.archive));
                let units = match &asked {
                    Decoded::Changes(request) => units(request),
                    Decoded::Archive(_) => units_of(ResponseSize::List),
                    Decoded::Oidc(OidcRequest::List | OidcRequest::Set { .. }) => units_of(ResponseSize::List),
                    _ => 1,
                };
                let Ok(permit) = self.window.acquire_many(units).await else { return };
                permit.forget();
                tokio::spawn(async move {
                    let response = Box::new(ResponseBody::Shell(match asked {
                        Decoded::Archive(request) => resources.answer_archive(request, &archive, &principal).await,
                        asked => resources.answer(asked, &principal).await,
                    }));
                    put(&replies, SessionResponse { frame: id, units, response });
                });
            }
        }
    }

    async fn reply(&self, id: u64, reply: v1::Reply) {
        if let Ok(permit) = self.window.acquire().await {
            permit.forget();
            put(
                &self.responses,
                SessionResponse { frame: id, units: 1, response: Box::new(ResponseBody::Shell(reply)) },
            );
        }
    }
}

/// Returns the window units that a request holds. The result is at least one, because the response channel has one slot
/// per unit.
fn units(req: &Request) -> u32 {
    units_of(policy::response_size(req))
}

fn units_of(size: ResponseSize) -> u32 {
    let open_at_a_time = match size {
        ResponseSize::Small => SESSION_UNITS_MAX,
        ResponseSize::Message => RECEIVES_OPEN_MAX,
        ResponseSize::Batch => BATCHES_OPEN_MAX,
        ResponseSize::BodyPart => BODY_PARTS_OPEN_MAX,
        ResponseSize::List => LISTS_OPEN_MAX,
    };
    u32::try_from(SESSION_UNITS_MAX / open_at_a_time).expect("constants, checked by a test")
}

/// Whether a client is on the server's host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    Local,
    Remote,
}

impl Peer {
    /// Classifies a client by its address. An unknown address counts as remote.
    pub fn at(address: Option<SocketAddr>) -> Peer {
        if address.is_some_and(|address| address.ip().is_loopback()) { Peer::Local } else { Peer::Remote }
    }
}

/// What the server tells clients about itself.
#[derive(Debug, Clone)]
pub struct SessionIdentity {
    pub manager_id: uuid::Uuid,
    pub data_directory: PathBuf,
    pub address: SocketAddr,
    /// The URL for clients on other hosts, including the fingerprint of the built-in CA.
    pub url: String,
}

impl SessionIdentity {
    /// The response to a session's first request.
    fn welcome(&self, version: u32) -> v1::Welcome {
        v1::Welcome {
            version,
            manager_id: self.manager_id.into_bytes().to_vec().into(),
            staging_window: STAGING_WINDOW,
            keep_alive_ms: u32::try_from(KEEP_ALIVE.as_millis()).unwrap_or(u32::MAX),
            ..v1::Welcome::default()
        }
    }

    /// Describes the server. Only a client on the same host gets the data directory and the process id.
    pub fn server(&self, peer: Peer, user: String) -> v1::Reply {
        let mut server =
            v1::Server { manager_id: self.manager_id.into_bytes().to_vec().into(), user, ..Default::default() };
        if peer == Peer::Local {
            // A path that is not UTF-8 is omitted, and the client then asks its user for it.
            server.data_directory = self.data_directory.to_str().unwrap_or_default().to_owned();
            server.process_id = std::process::id();
        }
        v1::Reply { answer: Some(v1::reply::Answer::Server(server)) }
    }
}

#[cfg(test)]
mod tests {
    use handfast_protocol::QueueName;
    use handfast_queue::leader as queues;

    use super::*;

    #[test]
    fn a_larger_response_takes_more_of_the_window() {
        let queue = QueueName::new("orders").unwrap();
        let peek = queues::Request::Peek {
            queue: queue.clone(),
            after: None,
            selector: None,
            limit: 1,
            body_bytes: 1,
            held: false,
        };
        let receive =
            queues::Request::Receive { xid: None, queue, wait: std::time::Duration::ZERO, passes_failed: false };
        let asked = [peek, receive, queues::Request::ReadBody { body: handfast_queue::BodyId(1), part: 0 }];
        assert_eq!(asked.map(|req| units(&Request::Queue(req))), [2048, 4, 128]);
    }

    #[test]
    fn only_a_local_client_gets_the_data_directory() {
        let manager_id = uuid::Uuid::from_u128(7);
        let identity = SessionIdentity {
            manager_id,
            data_directory: "/var/lib/handfast".into(),
            address: ([127, 0, 0, 1], 1801).into(),
            url: String::new(),
        };
        let id = bytes::Bytes::copy_from_slice(manager_id.as_bytes());
        let far = v1::Server { manager_id: id.clone(), ..v1::Server::default() };
        let near = v1::Server {
            manager_id: id,
            data_directory: "/var/lib/handfast".into(),
            process_id: std::process::id(),
            user: String::new(),
        };
        let peers = [
            (Some("127.0.0.1:7"), near.clone()),
            (Some("[::1]:7"), near),
            (Some("192.0.2.1:7"), far.clone()),
            (None, far),
        ];
        for (address, told) in peers {
            let peer = Peer::at(address.map(|address| address.parse().unwrap()));
            let reply = v1::Reply { answer: Some(v1::reply::Answer::Server(told)) };
            assert_eq!(identity.server(peer, String::new()), reply, "{address:?}");
        }
    }
}
