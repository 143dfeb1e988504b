//! The address of a session's server: a URL, or this process.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::Stream;
use handfast_db::is_host_here;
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

/// The server's messages in one session. The stream ends with the session.
pub type ServerFrames = Pin<Box<dyn Stream<Item = Result<v1::ServerFrames, Status>> + Send>>;

/// A server in this process: sessions with it need neither a network nor an encoding.
pub trait InProcess: fmt::Debug + Send + Sync {
    /// Opens a session. `frames` are the client's messages; the session ends when their sender is dropped.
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

/// There is no session, and no other way to the server is worth a try after a refusal.
#[derive(Debug)]
pub enum NotOpened {
    Unreachable(Cause),
    Refused(Refused),
}

impl ServerAddress {
    /// Behind a `#` stands the fingerprint of the server's authority.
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
            (_, Some(_)) => return Err(failed("only https:// has a fingerprint".to_owned())),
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
                        None => tracing::debug!(server = %remote.endpoint.uri(), %error, "no session without HTTP/2"),
                    },
                }
                remote.open_over_grpc(frames).await
            }
            ServerAddress::InProcess(server) => Ok(server.open(frames)),
        }
    }
}

/// The refusal in an error of [`upgrade`]: the server wants another key, or is not the one that was meant.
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

    /// Whether nobody on the way can read a key. The upgrade sees the address itself; here only the name is known.
    fn is_private(&self) -> bool {
        self.tls.is_some() || is_host_here(self.endpoint.uri().host().unwrap_or_default())
    }
}

/// The server's sentence.
pub fn denied(text: &str) -> Refused {
    Refused { code: RefusalCode::AccessDenied, text: text.to_owned(), expected: 0 }
}
