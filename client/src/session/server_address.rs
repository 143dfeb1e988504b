//! Server addresses (a URL or an in-process server), and the choice of transport for each.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::Stream;
use handfast_db::is_local_host;
use handfast_tls::{Connector, Fingerprint, Trust};
use handfast_wire::v1::handfast_client::HandfastClient;
use handfast_wire::{from_no_page, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::error::{Cause, ConnectError, RefusalCode, Refused};
use crate::limits::ANSWER_BYTES_MAX;
use crate::session::EntryKey;
use crate::session::link::endpoint;
use crate::session::tls_channel::TlsChannel;
use crate::session::upgrade::upgrade;

/// The stream of messages from the server in one session.
pub type ServerFrames = Pin<Box<dyn Stream<Item = Result<v1::ServerFrames, Status>> + Send>>;

/// A server in the same process. Sessions with it need no network or serialization.
pub trait InProcess: fmt::Debug + Send + Sync {
    /// Opens a session that reads the client's messages from `frames`. The session ends when the channel is closed.
    fn open(&self, frames: mpsc::Receiver<v1::ClientFrames>) -> ServerFrames;
}

#[derive(Debug, Clone)]
pub enum ServerAddress {
    Url(Box<Remote>),
    InProcess(Arc<dyn InProcess>),
}

/// A server behind a URL.
#[derive(Debug, Clone)]
pub struct Remote {
    pub endpoint: Endpoint,
    /// Present with `https`.
    pub tls: Option<Connector>,
    pub key: Option<EntryKey>,
}

/// Why a session could not be opened. After a refusal, no other transport is tried.
#[derive(Debug)]
pub enum NotOpened {
    Unreachable(Cause),
    Refused(Refused),
}

impl ServerAddress {
    /// Parses a server URL. Its fragment, if any, is the fingerprint of the server's CA.
    pub fn of_url(url: &str, key: Option<EntryKey>) -> Result<ServerAddress, ConnectError> {
        let (address, pin) = url.split_once('#').map_or((url, None), |(address, pin)| (address, Some(pin)));
        let endpoint = endpoint(address).map_err(|cause| ConnectError::Url { url: url.to_owned(), cause })?;
        let failed = |reason: String| ConnectError::Protection { url: url.to_owned(), reason };
        let tls = match (endpoint.uri().scheme_str(), pin) {
            (Some("https"), pin) => {
                let trust =
                    match pin.map(str::parse::<Fingerprint>).transpose().map_err(|error| failed(format!("{error}")))? {
                        Some(fingerprint) => Trust::Pinned(fingerprint),
                        None => Trust::Authorities,
                    };
                Some(Connector::new(&trust).map_err(|error| failed(error.to_string()))?)
            }
            (_, Some(_)) => return Err(failed("a fingerprint requires an https:// URL".to_owned())),
            (_, None) => None,
        };
        Ok(ServerAddress::Url(Box::new(Remote { endpoint, tls, key })))
    }

    pub async fn open(&self, frames: mpsc::Receiver<v1::ClientFrames>) -> Result<ServerFrames, NotOpened> {
        match self {
            ServerAddress::Url(remote) => {
                match upgrade(remote).await {
                    Ok(upgraded) => return Ok(upgraded.open(frames)),
                    Err(error) => match refused(&*error) {
                        Some(refused) => return Err(NotOpened::Refused(refused)),
                        // Either nobody listens, and gRPC will report that as well, or the server speaks only gRPC.
                        None => tracing::debug!(server = %remote.endpoint.uri(), %error, "HTTP upgrade failed"),
                    },
                }
                remote.open_over_grpc(frames).await
            }
            ServerAddress::InProcess(server) => Ok(server.open(frames)),
        }
    }
}

/// Extracts an authentication or certificate failure from an error of [`upgrade`].
fn refused(error: &(dyn std::error::Error + Send + Sync + 'static)) -> Option<Refused> {
    error.downcast_ref::<Refused>().cloned()
}

impl Remote {
    async fn open_over_grpc(&self, frames: mpsc::Receiver<v1::ClientFrames>) -> Result<ServerFrames, NotOpened> {
        let failed = |status: Status| match status.code() {
            tonic::Code::Unauthenticated | tonic::Code::PermissionDenied => {
                NotOpened::Refused(denied(status.message()))
            }
            _ => NotOpened::Unreachable(Cause::Status(Arc::new(status))),
        };
        let channel = self.channel().await;
        let channel = channel.map_err(|error| NotOpened::Unreachable(Cause::Transport(Arc::new(error))))?;
        let mut client = HandfastClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        let mut request = from_no_page(Request::new(ReceiverStream::new(frames)));
        if let Some(key) = self.key.as_ref().filter(|_| self.is_private())
            && let Ok(value) = MetadataValue::try_from(key.header().as_bytes())
        {
            request.metadata_mut().insert("authorization", value);
        }
        Ok(Box::pin(client.session(request).await.map_err(failed)?.into_inner()))
    }

    async fn channel(&self) -> Result<Channel, tonic::transport::Error> {
        match &self.tls {
            Some(tls) => self.endpoint.connect_with_connector(TlsChannel(tls.clone())).await,
            None => self.endpoint.connect().await,
        }
    }

    /// Returns whether a key can be sent safely: over TLS or to a loopback host. Only the host name is known here.
    fn is_private(&self) -> bool {
        self.tls.is_some() || is_local_host(self.endpoint.uri().host().unwrap_or_default())
    }
}

/// Builds an `AccessDenied` refusal.
pub fn denied(text: &str) -> Refused {
    Refused { code: RefusalCode::AccessDenied, text: text.to_owned(), expected: 0 }
}
