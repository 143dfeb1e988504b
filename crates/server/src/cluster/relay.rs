//! Relays a client's requests from a follower to the leader (P77).
//!
//! Each client connection gets a connection of its own to the leader, which begins with the client's [`Arrival`] and
//! then carries the client's HTTP unchanged. The leader authenticates every request itself. A request is relayed at
//! most once, and never repeated.
//!
//! A follower closes that connection in an orderly way, with TLS's `close_notify`, only if the client has gone. So the
//! leader can tell a consumer that has vanished from a follower that has stopped or failed (P22).

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderName, StatusCode, Version, header};
use axum::response::Response;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncWriteExt, copy, copy_bidirectional, sink};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Cluster;
use super::local_member::LocalMember;
use super::messages::{Arrival, Listener, Purpose};
use crate::auth::authenticator::ListenerKind;
use crate::limits::{HTTP2_WINDOW_BYTES, LEADER_AWAITED_FOR, RELAY_GRACE, RELAY_RETRY_AFTER, RELAYS_BROKEN_WITHIN};
use crate::net::descriptors::can_keep;
use crate::net::refusals::TOO_MANY_CONNECTIONS;
use crate::net::until::{StreamHealth, Until};

/// The leader adds this header to its response if the relayed request was authenticated. The follower removes it.
pub const AUTHENTICATED: HeaderName = HeaderName::from_static("handfast-authenticated");

/// An extension of the requests that a follower has relayed to this member.
#[derive(Debug, Clone)]
pub struct Relayed(pub(crate) StreamHealth);

/// An extension of the requests of one client connection, with its connection to the leader once there is one.
#[derive(Debug)]
pub struct Upstream {
    arrival: Arrival,
    open: Mutex<Option<(u64, Sender)>>,
}

#[derive(Debug)]
enum Sender {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

/// Where a request is served.
pub enum Placed {
    Here(Request),
    Relayed(Response),
    /// No leader was found in time, so the request has had no effect.
    NoLeader(Request),
    /// The leader was lost after the request was relayed, so it may have had an effect.
    Lost,
}

type Responding = Pin<Box<dyn Future<Output = hyper::Result<Response<Incoming>>> + Send>>;

impl Cluster {
    /// Waits for a leader, and relays the request unless that is this server.
    pub async fn place(&self, request: Request) -> Placed {
        let Some(member) = self.member.as_ref().filter(|_| !self.is_leader()) else { return Placed::Here(request) };
        let upstream = request.extensions().get::<Arc<Upstream>>().cloned();
        let (mut epochs, mut leaders) = (self.core.epochs(), member.leader.subscribe());
        let (deadline, version) = (Instant::now() + LEADER_AWAITED_FOR, request.version());
        loop {
            if epochs.borrow_and_update().is_some() {
                return Placed::Here(request);
            }
            let leader = *leaders.borrow_and_update();
            // A request that was relayed here is not passed on.
            if leader.is_some() && upstream.is_none() {
                return Placed::NoLeader(request);
            }
            let connected = async {
                let (Some(leader), Some(upstream)) = (leader, &upstream) else { return std::future::pending().await };
                loop {
                    match upstream.connect(member, leader, version).await {
                        Ok(open) => return open,
                        Err(error) => tracing::debug!(%error, "cannot relay to the leader"),
                    }
                    sleep(RELAY_RETRY_AFTER).await;
                }
            };
            let mut open = tokio::select! {
                connected = connected => connected,
                Ok(()) = epochs.changed() => continue,
                Ok(()) = leaders.changed() => continue,
                () = sleep_until(deadline) => return Placed::NoLeader(request),
            };
            let Some((_, sender)) = open.as_mut() else { continue };
            let (responding, upgrade) = sender.send(request);
            drop(open);
            return respond(responding, upgrade).await;
        }
    }

    /// Breaks the relays to the leader. A member that stops does this before it closes its clients' connections, which
    /// the relays would report as the clients' own disconnects.
    pub async fn break_relays(&self) {
        if let Some(member) = &self.member {
            member.is_stopping.send_replace(true);
            // A relay notices it when it next reads from the leader, which it does not while its client is blocked.
            timeout(RELAYS_BROKEN_WITHIN, member.is_stopping.closed()).await.ok();
        }
    }
}

/// Resolves shortly after another member than `leader`, or none, has become the leader. The delay lets the last
/// responses of an old leader through (P74).
async fn deposed(mut leaders: watch::Receiver<Option<u64>>, leader: u64) {
    leaders.wait_for(|now| *now != Some(leader)).await.ok();
    sleep(RELAY_GRACE).await;
}

impl Upstream {
    pub fn new(arrival: Arrival) -> Upstream {
        Upstream { arrival, open: Mutex::new(None) }
    }

    /// Returns a connection to the leader that is ready for a request.
    async fn connect(
        &self,
        member: &LocalMember,
        leader: u64,
        version: Version,
    ) -> io::Result<tokio::sync::MutexGuard<'_, Option<(u64, Sender)>>> {
        let mut open = self.open.lock().await;
        if let Some((_, sender)) = open.as_mut().filter(|(to, _)| *to == leader)
            && sender.ready().await.is_ok()
        {
            return Ok(open);
        }
        let mut arrival = Arrival { via: member.profile.description.name.clone(), ..self.arrival.clone() };
        // The leader may lack this member's definitions, and be open.
        if arrival.listener() == Listener::Loopback && member.profile.awaits_users(&member.core) {
            arrival.set_listener(Listener::Network);
        }
        let stream = member.transport.open(leader, Purpose::Relay, Some(arrival)).await?;
        if !can_keep(stream.get_ref().0, ListenerKind::Network) {
            return Err(io::Error::other(TOO_MANY_CONNECTIONS));
        }
        let (leaders, mut is_stopping) = (member.leader.subscribe(), member.is_stopping.subscribe());
        let stream = TokioIo::new(Until::new(stream, async move {
            tokio::select! {
                () = deposed(leaders, leader) => {}
                _ = is_stopping.wait_for(|is_stopping| *is_stopping) => {}
            }
        }));
        let mut sender = if version == Version::HTTP_2 {
            let mut builder = http2::Builder::new(TokioExecutor::new());
            builder.initial_stream_window_size(HTTP2_WINDOW_BYTES).initial_connection_window_size(HTTP2_WINDOW_BYTES);
            let (sender, connection) = builder.handshake(stream).await.map_err(io::Error::other)?;
            tokio::spawn(connection);
            Sender::Http2(sender)
        } else {
            let (sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
            tokio::spawn(connection.with_upgrades());
            Sender::Http1(sender)
        };
        sender.ready().await.map_err(io::Error::other)?;
        *open = Some((leader, sender));
        Ok(open)
    }
}

impl Sender {
    async fn ready(&mut self) -> hyper::Result<()> {
        match self {
            Sender::Http1(sender) => sender.ready().await,
            Sender::Http2(sender) => sender.ready().await,
        }
    }

    /// Also returns the client's side of an upgrade, if it has asked for one.
    fn send(&mut self, mut request: Request) -> (Responding, Option<OnUpgrade>) {
        let upgrade = request.extensions_mut().remove::<OnUpgrade>();
        // The extensions hold this connection, which must close with the client's.
        request.extensions_mut().clear();
        // This server sends `100 Continue` when it reads the body.
        request.headers_mut().remove(header::EXPECT);
        match self {
            Sender::Http1(sender) => (Box::pin(sender.send_request(request)), upgrade),
            Sender::Http2(sender) => (Box::pin(sender.send_request(request)), None),
        }
    }
}

async fn respond(responding: Responding, upgrade: Option<OnUpgrade>) -> Placed {
    let Ok(mut response) = responding.await else { return Placed::Lost };
    if let Some(client) = upgrade.filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS) {
        let leader = hyper::upgrade::on(&mut response);
        tokio::spawn(async move {
            if let Ok((client, leader)) = tokio::try_join!(client, leader) {
                relay_session(TokioIo::new(client), TokioIo::new(leader)).await.ok();
            }
        });
    }
    Placed::Relayed(response.map(Body::new))
}

async fn relay_session(mut client: TokioIo<Upgraded>, mut leader: TokioIo<Upgraded>) -> io::Result<()> {
    if copy_bidirectional(&mut client, &mut leader).await.is_err() {
        drop(client);
        leader.shutdown().await?;
        // Closing a socket with unread data would reset the connection.
        copy(&mut leader, &mut sink()).await?;
    }
    Ok(())
}
