//! The default transport: an HTTP/1.1 connection upgraded to length-delimited protobuf messages. Avoiding HTTP/2 saves
//! a seventh of the latency of a single send (see `docs/internals/design.md`). The client falls back to gRPC if the
//! server does not support the upgrade.

use std::error::Error;
use std::io;

use bytes::Bytes;
use futures_util::stream;
use handfast_db::{is_local, open_first};
use handfast_wire::{Delimited, HEARTBEAT, SESSION_PATH, SESSION_PROTOCOL, v1};
use hyper::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior};
use tonic::Status;

use crate::limits::{ANSWER_BYTES_MAX, HEARTBEATS_MISSED_MAX, UPGRADED_WITHIN};
use crate::session::entry_key::EntryKey;
#[cfg(target_os = "linux")]
use crate::session::local;
use crate::session::server_address::{Remote, ServerFrames, denied};
use crate::session::tls_channel::HTTPS_PORT;

/// A connection that has left HTTP behind.
#[derive(Debug)]
pub struct Upgraded(TokioIo<hyper::upgrade::Upgraded>);

/// Connects and asks for a session, at each address of the server's name until one grants it.
///
/// # Errors
///
/// Nobody listens, or the listener does not know such sessions. A [`Refused`](crate::Refused) in it is the server's last word.
pub async fn upgrade(remote: &Remote) -> Result<Upgraded, Box<dyn Error + Send + Sync>> {
    let server = remote.endpoint.uri();
    let host = server.host().unwrap_or_default();
    let usual = if remote.tls.is_some() { HTTPS_PORT } else { 80 };
    let address = format!("{host}:{}", server.port_u16().unwrap_or(usual));
    let key = remote.key.as_ref();
    open_first(&address, UPGRADED_WITHIN, async |place, _| {
        if let Some(tls) = &remote.tls {
            let stream = TcpStream::connect(place).await?;
            stream.set_nodelay(true)?;
            let stream = tls.connect(host, stream).await.map_err(classify_error)?;
            return ask(stream, &address, key).await;
        }
        #[cfg(target_os = "linux")]
        if let Ok(Some(stream)) = local::connect(place).await {
            return ask(stream, &address, key).await;
        }
        let stream = TcpStream::connect(place).await?;
        stream.set_nodelay(true)?;
        // A key never travels in clear (S4).
        ask(stream, &address, key.filter(|_| is_local(&place))).await
    })
    .await
}

/// Turns a certificate error into a final refusal. Other errors are transient: the server may be starting.
fn classify_error(error: io::Error) -> Box<dyn Error + Send + Sync> {
    if error.kind() == io::ErrorKind::InvalidData { denied(&error.to_string()).into() } else { error.into() }
}

async fn ask(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    host: &str,
    key: Option<&EntryKey>,
) -> Result<Upgraded, Box<dyn Error + Send + Sync>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    let request =
        Request::get(SESSION_PATH).header(HOST, host).header(CONNECTION, "upgrade").header(UPGRADE, SESSION_PROTOCOL);
    let request = match key {
        Some(key) => request.header(AUTHORIZATION, key.header()),
        None => request,
    };
    let response = sender.send_request(request.body(String::new())?).await?;
    if matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        // Our servers say the reason in gRPC's headers as well.
        let status = Status::from_header_map(response.headers());
        let text = status.map_or_else(|| response.status().to_string(), |status| status.message().to_owned());
        return Err(denied(&text).into());
    }
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(response.status().to_string().into());
    }
    Ok(Upgraded(TokioIo::new(hyper::upgrade::on(response).await?)))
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
    heartbeat: Interval,
    /// The number of heartbeats that were due since the server was last heard.
    missed: u32,
}

impl<S: AsyncRead + AsyncWrite + Send + 'static> UpgradedSession<S> {
    fn open(stream: S, frames: mpsc::Receiver<v1::ClientFrames>) -> ServerFrames {
        let (reading, writing) = tokio::io::split(stream);
        let mut heartbeat = tokio::time::interval(HEARTBEAT);
        // After the client itself stood still, the ticks in between do not count: the server may have sent its heartbeats.
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let session = UpgradedSession {
            frames,
            speaks: true,
            outgoing: Bytes::new(),
            is_writing: false,
            writing,
            incoming: Delimited::new(ANSWER_BYTES_MAX),
            reading,
            heartbeat,
            missed: 0,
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
                Some(message) => return Ok(Some(message)),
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
                    self.missed = 0;
                }
                _ = self.heartbeat.tick() => {
                    self.missed += 1;
                    if self.missed > HEARTBEATS_MISSED_MAX {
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
