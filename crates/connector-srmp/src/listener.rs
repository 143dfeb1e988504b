//! Accepts connections, reads their requests within the limits, and answers each with a status. The reason of a refusal
//! goes only to the log, because MSMQ shows it to nobody.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use handfast_connector::{Run, Stream};
use handfast_tls::Reloaded;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::ext::ReasonPhrase;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::limits::{
    ACCEPT_PAUSE, BUFFERED_BYTES_MAX, CLOSED_WITHIN, CONNECTION_AGE_MAX, CONNECTIONS_MAX, CONTENT_BYTES_MAX,
    CONTENT_WITHIN, HEAD_BYTES_MAX, HEAD_WITHIN, STORED_WITHIN, UNKNOWN_CONNECTIONS_MAX,
};
use crate::receiver::{Receiver, Refusal};
use crate::senders::{Sender, Senders};
use crate::status::WithoutBadRequest;
use crate::warnings::Warnings;
use crate::wire::{Request, Unreadable};

pub struct Listener<'a> {
    receiver: Receiver<'a>,
    senders: &'a Senders<'a>,
    tls: Option<Reloaded<Arc<ServerConfig>>>,
    run: &'a Run,
    connections: Semaphore,
    /// Counts bytes.
    memory: Semaphore,
    /// Unknown addresses have connections and warnings of their own, so that they use up none of the senders'.
    unknown_connections: Semaphore,
    unknown_warnings: Warnings,
}

/// The other end of a connection.
struct Peer<'a> {
    address: IpAddr,
    /// The error says why the address belongs to no sender.
    sender: Result<&'a Sender, String>,
    warnings: &'a Warnings,
}

impl Peer<'_> {
    fn warn(&self, what: &str) {
        self.warnings.log(format!("{}: {what}", self.address));
    }
}

impl<'a> Listener<'a> {
    pub fn new(
        receiver: Receiver<'a>,
        senders: &'a Senders<'a>,
        tls: Option<Reloaded<Arc<ServerConfig>>>,
        run: &'a Run,
    ) -> Listener<'a> {
        Listener {
            receiver,
            senders,
            tls,
            run,
            connections: Semaphore::new(CONNECTIONS_MAX),
            memory: Semaphore::new(BUFFERED_BYTES_MAX),
            unknown_connections: Semaphore::new(UNKNOWN_CONNECTIONS_MAX),
            unknown_warnings: Warnings::default(),
        }
    }

    /// Returns when the trigger stops, after a short wait for the open requests.
    pub async fn serve(&self, port: TcpListener) {
        let mut open = FuturesUnordered::new();
        let mut accepting = Box::pin(self.accept(&port));
        loop {
            tokio::select! {
                // Connections come first, so that those beyond the limits are closed before more are accepted.
                biased;
                () = self.run.stopped() => break,
                Some(()) = open.next() => {}
                (stream, address) = &mut accepting => {
                    open.push(self.admit(stream, address));
                    accepting = Box::pin(self.accept(&port));
                }
            }
        }
        timeout(CLOSED_WITHIN, open.count()).await.ok();
    }

    async fn accept(&self, port: &TcpListener) -> (TcpStream, IpAddr) {
        loop {
            match port.accept().await {
                Ok((stream, from)) => return (stream, from.ip().to_canonical()),
                Err(error) => self.receiver.warnings.log(format!("cannot accept a connection: {error}")),
            }
            sleep(ACCEPT_PAUSE).await;
        }
    }

    async fn admit(&self, stream: TcpStream, address: IpAddr) {
        let sender = self.senders.at(address);
        let (permits, warnings, within) = match sender {
            Ok(sender) => {
                let permits = vec![sender.connections.try_acquire(), self.connections.try_acquire()];
                (permits, self.receiver.warnings, CONNECTION_AGE_MAX + CONTENT_WITHIN + STORED_WITHIN)
            }
            Err(_) => (vec![self.unknown_connections.try_acquire()], &self.unknown_warnings, CLOSED_WITHIN),
        };
        let peer = Peer { address, sender, warnings };
        if permits.iter().any(Result::is_err) {
            return peer.warn("a connection is closed, because too many others are open");
        }
        let serving = async {
            match self.handshake(stream).await {
                Ok(stream) => self.serve_connection(stream, &peer).await,
                Err(error) => peer.warn(&format!("the TLS handshake failed: {error}")),
            }
        };
        timeout(within, serving).await.ok();
    }

    async fn handshake(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        match &self.tls {
            Some(tls) => Ok(Box::new(timeout(HEAD_WITHIN, TlsAcceptor::from(tls.current()).accept(stream)).await??)),
            None => Ok(Box::new(stream)),
        }
    }

    async fn serve_connection(&self, stream: Box<dyn Stream>, peer: &Peer<'_>) {
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HEAD_WITHIN).max_buf_size(HEAD_BYTES_MAX);
        // With `half_close`, a message is still stored if its sender closes the connection early.
        http.half_close(true).title_case_headers(true);
        let service = service_fn(|request| self.answer(request, peer));
        let mut connection = pin!(http.serve_connection(TokioIo::new(WithoutBadRequest(stream)), service));
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            _ = timeout(CONNECTION_AGE_MAX, self.run.stopped()) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Some(error) = ended.err().filter(hyper::Error::is_parse) {
            peer.warn(&format!("a request is refused, because it cannot be read as HTTP: {error}"));
        }
    }

    async fn answer(&self, request: hyper::Request<Incoming>, peer: &Peer<'_>) -> Result<Response<String>, Infallible> {
        let taken = match &peer.sender {
            Ok(sender) => self.take(request, sender).await,
            Err(reason) => Err(Refusal::Unavailable(reason.clone())),
        };
        let mut response = Response::new(String::new());
        if let Err(refusal) = taken {
            *response.status_mut() = match refusal {
                Refusal::NotMsmq => {
                    response.extensions_mut().insert(ReasonPhrase::from_static(b"Not An MSMQ Message"));
                    StatusCode::BAD_REQUEST
                }
                Refusal::Unreadable(_) => StatusCode::INTERNAL_SERVER_ERROR,
                Refusal::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            };
            peer.warn(&format!("a request is refused with {}: {refusal}", response.status().as_u16()));
        }
        Ok(response)
    }

    async fn take(&self, request: hyper::Request<Incoming>, sender: &Sender) -> Result<(), Refusal> {
        let (head, incoming) = request.into_parts();
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if !header("soapaction").trim_matches('"').eq_ignore_ascii_case("MSMQMessage") {
            return Err(Refusal::NotMsmq);
        }
        // Chunked content has no length, and counts as the largest.
        let length = incoming.size_hint().exact().unwrap_or(CONTENT_BYTES_MAX as u64);
        let length = u32::try_from(length).ok().filter(|length| *length as usize <= CONTENT_BYTES_MAX);
        let length = length.ok_or(TOO_LARGE)?;
        let reading = async {
            let permits = (sender.memory.acquire_many(length).await, self.memory.acquire_many(length).await);
            read(incoming, length as usize).await.map(|content| (content, permits))
        };
        let late = |what: &str| Refusal::Unavailable(format!("it was not {what} in time"));
        let (content, _permits) = timeout(CONTENT_WITHIN, reading).await.map_err(|_| late("read"))??;
        let request = Request::parse(header("content-type"), &content)?;
        timeout(STORED_WITHIN, self.receiver.store(&request, sender)).await.map_err(|_| late("stored"))?
    }
}

const TOO_LARGE: Unreadable = Unreadable::TooLarge { what: "content", most: CONTENT_BYTES_MAX };

async fn read(mut incoming: Incoming, most: usize) -> Result<Bytes, Refusal> {
    let mut content = Vec::with_capacity(most);
    while let Some(frame) = incoming.frame().await {
        let frame = frame.map_err(|error| Refusal::Unavailable(format!("its content is incomplete: {error}")))?;
        let data = frame.into_data().unwrap_or_default();
        if content.len() + data.len() > most {
            return Err(TOO_LARGE.into());
        }
        content.extend_from_slice(&data);
    }
    Ok(content.into())
}
