//! The default transport: an HTTP/1.1 connection upgraded to length-delimited protobuf messages. Avoiding HTTP/2 saves
//! a seventh of the latency of a single send (see `docs/internals/design.md`). The client falls back to gRPC if the
//! server does not support the upgrade.

use std::io;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use handfast_db::{is_local, open_first};
use handfast_wire::{Delimited, HEARTBEAT, RENEWS_HEADER, SESSION_PATH, SESSION_PROTOCOL, v1};
use hyper::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior, timeout};
use tonic::Status;

use crate::limits::{ANSWER_BYTES_MAX, CHECKS_PER_HEARTBEAT, CONNECT_WITHIN, HEARTBEATS_MISSED_MAX, UPGRADED_WITHIN};
use crate::session::entry_key::EntryKey;
#[cfg(target_os = "linux")]
use crate::session::local;
use crate::session::server_address::{Remote, ServerFrames};
use crate::session::tls_channel::HTTPS_PORT;
use crate::session::{Answer, Route};

/// A connection that has left HTTP behind.
#[derive(Debug)]
pub struct Upgraded(TokioIo<hyper::upgrade::Upgraded>);

#[derive(Debug, thiserror::Error)]
pub enum NotUpgraded {
    /// The server has refused the client's key, or the client the server's certificate.
    #[error("{0}")]
    Denied(String),
    /// The server has too many connections, or its cluster has no leader.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Status(StatusCode),
    #[error(transparent)]
    Network(#[from] io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
}

/// Connects and asks for a session, at each address of the server's name until one grants it. Sets
/// `uses_local_socket` as soon as it has connected to the server's Unix socket.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has the local socket"))]
pub async fn upgrade(remote: &Remote, uses_local_socket: &AtomicBool) -> Result<Upgraded, NotUpgraded> {
    let server = remote.endpoint.uri();
    let host = server.host().unwrap_or_default();
    let usual = if remote.tls.is_some() { HTTPS_PORT } else { 80 };
    let address = format!("{host}:{}", server.port_u16().unwrap_or(usual));
    let key = remote.key.as_ref();
    open_first(&address, CONNECT_WITHIN, async |place, is_only| {
        #[cfg(target_os = "linux")]
        if remote.tls.is_none()
            && let Ok(Some(stream)) = local::connect(place).await
        {
            uses_local_socket.store(true, std::sync::atomic::Ordering::Relaxed);
            return ask(stream, &address, remote.route, key).await;
        }
        // An address that drops packets leaves time for the next one before the client turns to gRPC.
        let within = if is_only { CONNECT_WITHIN } else { UPGRADED_WITHIN / 2 };
        let stream = timeout(within, TcpStream::connect(place)).await.map_err(io::Error::from)??;
        stream.set_nodelay(true)?;
        match &remote.tls {
            Some(tls) => {
                let stream = tls.connect(host, stream).await.map_err(classify_error)?;
                ask(stream, &address, remote.route, key).await
            }
            // A key never travels in clear (S4).
            None => ask(stream, &address, remote.route, key.filter(|_| is_local(&place))).await,
        }
    })
    .await
}

/// Turns a certificate error into a final refusal. Other errors are transient: the server may be starting.
fn classify_error(error: io::Error) -> NotUpgraded {
    if error.kind() == io::ErrorKind::InvalidData { NotUpgraded::Denied(error.to_string()) } else { error.into() }
}

async fn ask(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    host: &str,
    route: Route,
    key: Option<&EntryKey>,
) -> Result<Upgraded, NotUpgraded> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    let query = if route == Route::Member { "?member" } else { "" };
    let request = Request::get(format!("{SESSION_PATH}{query}"));
    let request = request.header(HOST, host).header(CONNECTION, "upgrade").header(UPGRADE, SESSION_PROTOCOL);
    let request = match key {
        Some(key) if key.can_rotate() => request.header(AUTHORIZATION, key.header()).header(RENEWS_HEADER, "1"),
        Some(key) => request.header(AUTHORIZATION, key.header()),
        None => request,
    };
    let response = sender.send_request(request.body(String::new())?).await?;
    // Our servers say the reason in gRPC's headers as well.
    let reason = || {
        let status = Status::from_header_map(response.headers());
        status.map_or_else(|| response.status().to_string(), |status| status.message().to_owned())
    };
    match response.status() {
        StatusCode::SWITCHING_PROTOCOLS => Ok(Upgraded(TokioIo::new(hyper::upgrade::on(response).await?))),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(NotUpgraded::Denied(reason())),
        StatusCode::SERVICE_UNAVAILABLE if response.headers().contains_key("grpc-status") => {
            Err(NotUpgraded::Unavailable(reason()))
        }
        status => Err(NotUpgraded::Status(status)),
    }
}

impl Upgraded {
    /// Returns the server's messages. Polling them also writes the client's messages, so the connection needs no task of its own.
    pub fn open(self, frames: mpsc::Receiver<v1::ClientFrames>) -> ServerFrames {
        UpgradedSession::open(self.0, frames)
    }
}

struct UpgradedSession<S> {
    frames: mpsc::Receiver<v1::ClientFrames>,
    /// True until the client ends the session.
    speaks: bool,
    /// The rest of the message that is being written.
    outgoing: Bytes,
    /// True from the start of a message until the stream has flushed its last byte.
    is_writing: bool,
    writing: WriteHalf<S>,
    incoming: Delimited,
    reading: ReadHalf<S>,
    silence: Silence,
}

/// Measures for how long the server has not been heard.
struct Silence {
    check: Interval,
    /// The number of checks since the server was last heard, and the most that the connection survives.
    checks: u32,
    checks_max: u32,
}

impl Silence {
    fn new(heartbeat: Duration, checks_per_heartbeat: u32) -> Silence {
        let mut check = tokio::time::interval(heartbeat / checks_per_heartbeat);
        // After the client itself stood still, the ticks in between do not count: the server may have sent its heartbeats.
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Silence { check, checks: 0, checks_max: (HEARTBEATS_MISSED_MAX + 1) * checks_per_heartbeat - 1 }
    }
}

/// The interval of heartbeats, if `message` is the `Welcome` of a server that names one.
fn announced_heartbeat(message: &v1::ServerFrames) -> Option<Duration> {
    match message.frames.first()?.reply.as_ref()?.answer.as_ref()? {
        Answer::Welcome(welcome) if welcome.heartbeat_ms > 0 => {
            Some(Duration::from_millis(welcome.heartbeat_ms.into()))
        }
        _ => None,
    }
}

impl<S: AsyncRead + AsyncWrite + Send + 'static> UpgradedSession<S> {
    fn open(stream: S, frames: mpsc::Receiver<v1::ClientFrames>) -> ServerFrames {
        let (reading, writing) = tokio::io::split(stream);
        let session = UpgradedSession {
            frames,
            speaks: true,
            outgoing: Bytes::new(),
            is_writing: false,
            writing,
            incoming: Delimited::new(ANSWER_BYTES_MAX),
            reading,
            silence: Silence::new(HEARTBEAT, 1),
        };
        Box::pin(stream::try_unfold(session, async |mut session| {
            Ok(session.next().await?.map(|message| (message, session)))
        }))
    }

    /// The next message with frames; `None` if the server has ended the session. Nothing is lost when the call is cancelled.
    async fn next(&mut self) -> Result<Option<v1::ServerFrames>, Status> {
        loop {
            match self.incoming.take::<v1::ServerFrames>()? {
                Some(message) if message.frames.is_empty() => continue,
                Some(message) => {
                    if let Some(heartbeat) = announced_heartbeat(&message) {
                        self.silence = Silence::new(heartbeat, CHECKS_PER_HEARTBEAT);
                    }
                    return Ok(Some(message));
                }
                None => {}
            }
            // Writing comes first, because it is soon done: there are few messages to write. Every future that is polled in vain
            // costs time.
            tokio::select! {
                biased;
                written = write(&mut self.writing, &mut self.outgoing), if self.is_writing => {
                    // If the server has gone, its last messages and the reason for the end are still to be read.
                    self.speaks &= written.is_ok();
                    // This also frees the buffer, so that an idle client holds none.
                    (self.is_writing, self.outgoing) = (false, Bytes::new());
                }
                message = self.frames.recv(), if self.speaks && !self.is_writing => match message {
                    Some(message) => {
                        (self.is_writing, self.outgoing) = (true, message.encode_length_delimited_to_vec().into());
                    }
                    None => {
                        self.speaks = false;
                        self.writing.shutdown().await?;
                    }
                },
                goes_on = self.incoming.read(&mut self.reading) => {
                    if !goes_on? {
                        return Ok(None);
                    }
                    self.silence.checks = 0;
                }
                _ = self.silence.check.tick() => {
                    self.silence.checks += 1;
                    if self.silence.checks > self.silence.checks_max {
                        return Err(io::Error::from(io::ErrorKind::TimedOut).into());
                    }
                }
            }
        }
    }
}

/// Cancel safe. A TLS stream buffers what a full socket does not take, and sends it only on a flush or the next write.
async fn write(stream: &mut (impl AsyncWrite + Unpin), outgoing: &mut Bytes) -> io::Result<()> {
    stream.write_all_buf(outgoing).await?;
    stream.flush().await
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt};
    use tokio::io::{AsyncReadExt, BufWriter};

    use super::*;

    #[tokio::test]
    async fn a_request_does_not_stay_in_the_buffer_of_the_stream() {
        let (client, mut server) = tokio::io::duplex(64);
        let (requests, frames) = mpsc::channel(1);
        let mut session = UpgradedSession::open(BufWriter::new(client), frames);
        requests.send(v1::ClientFrames::default()).await.unwrap();
        assert!(session.next().now_or_never().is_none());
        assert_eq!(server.read_u8().now_or_never().map(Result::unwrap), Some(0), "the length of the empty message");
    }
}
