//! Server addresses (a URL or an in-process server), and the choice of transport for each.

use std::fmt;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::Stream;
use handfast_db::is_local_host;
use handfast_protocol::ServerList;
use handfast_tls::{Connector, Fingerprint, Trust};
use handfast_wire::v1::handfast_client::HandfastClient;
use handfast_wire::{RENEWS_HEADER, from_no_page, v1};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Request, Status};

use crate::error::{Cause, ConnectError, RefusalCode, Refused};
use crate::limits::{ANSWER_BYTES_MAX, MESSAGES_IN_TRANSPORT, UPGRADE_PREFERRED_FOR, UPGRADED_WITHIN};
use crate::session::link::endpoint;
use crate::session::tls_channel::TlsChannel;
use crate::session::upgrade::{NotUpgraded, Upgraded, upgrade};
use crate::session::{EntryKey, Route};

/// The stream of messages from the server in one session.
pub type ServerFrames = Pin<Box<dyn Stream<Item = Result<v1::ServerFrames, Status>> + Send>>;

/// Both directions of a session.
type Transport = (mpsc::Sender<v1::ClientFrames>, ServerFrames);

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
    /// Whether `tls` trusts only the CA with the fingerprint in the URL.
    is_pinned: bool,
    pub key: Option<EntryKey>,
    pub route: Route,
}

/// Why a session could not be opened. After a refusal, no other transport is tried.
#[derive(Debug)]
pub enum NotOpened {
    Unreachable(Cause),
    Refused(Refused),
}

impl ServerAddress {
    /// Opens a session whose first message is `hello`.
    pub async fn open(&self, hello: &v1::ClientFrames) -> Result<Transport, NotOpened> {
        match self {
            ServerAddress::Url(remote) => remote.open_with_current_key(hello).await,
            ServerAddress::InProcess(server) => {
                let (outbound, frames) = channel_with(hello);
                Ok((outbound, server.open(frames)))
            }
        }
    }
}

fn channel_with(hello: &v1::ClientFrames) -> (mpsc::Sender<v1::ClientFrames>, mpsc::Receiver<v1::ClientFrames>) {
    let (outbound, frames) = mpsc::channel(MESSAGES_IN_TRANSPORT);
    // This cannot fail: the channel is empty and its receiver exists.
    drop(outbound.try_send(hello.clone()));
    (outbound, frames)
}

/// The result of an upgrade. `None` if gRPC may still work: either nobody listens, and gRPC will report that as well, or
/// the server speaks only gRPC.
fn conclude(upgraded: Result<Upgraded, NotUpgraded>, hello: &v1::ClientFrames) -> Option<Result<Transport, NotOpened>> {
    match upgraded {
        Ok(upgraded) => {
            let (outbound, frames) = channel_with(hello);
            Some(Ok((outbound, upgraded.open(frames))))
        }
        Err(NotUpgraded::Denied(text)) => Some(Err(NotOpened::Refused(denied(&text)))),
        Err(NotUpgraded::Unavailable(text)) => Some(Err(NotOpened::Unreachable(Cause::Unavailable(text.into())))),
        Err(error) => {
            tracing::debug!(%error, "HTTP upgrade failed");
            None
        }
    }
}

impl Remote {
    /// Parses the URLs of a list. Their fragment, if any, is the fingerprint of the servers' CA.
    pub fn of_list(list: &ServerList, key: Option<&EntryKey>, route: Route) -> Result<Vec<Remote>, ConnectError> {
        let mut remotes: Vec<Remote> = Vec::new();
        for url in list.urls() {
            let (address, pin) = url.split_once('#').map_or((&**url, None), |(address, pin)| (address, Some(pin)));
            let endpoint = endpoint(address).map_err(|cause| ConnectError::Url { url: url.clone(), cause })?;
            let tls = match remotes.first() {
                Some(first) => first.tls.clone(),
                None => connector(endpoint.uri(), pin)
                    .map_err(|reason| ConnectError::Protection { url: url.clone(), reason })?,
            };
            remotes.push(Remote { endpoint, tls, is_pinned: pin.is_some(), key: key.cloned(), route });
        }
        Ok(remotes)
    }

    /// The member at a URL that this server has named. `None` if the client must not connect there: with another
    /// scheme, to its own host on the word of another one, or with a key that might reach a stranger (S13).
    pub fn learned(&self, url: &str) -> Option<Remote> {
        let member = Remote { endpoint: endpoint(url).ok()?, ..self.clone() };
        let is_allowed = match member.is_local() {
            true => self.is_local(),
            false => self.is_pinned || self.key.is_none(),
        };
        (is_allowed && member.endpoint.uri().scheme() == self.endpoint.uri().scheme()).then_some(member)
    }

    pub fn is_at(&self, url: &str) -> bool {
        let own = self.endpoint.uri();
        url.parse::<Uri>().is_ok_and(|url| url.scheme() == own.scheme() && url.authority() == own.authority())
    }

    /// A new key may reach the client's file before the server knows it. The previous one is then used (S41).
    async fn open_with_current_key(&self, hello: &v1::ClientFrames) -> Result<Transport, NotOpened> {
        let Some(previous) = self.key.as_ref().map(EntryKey::last_accepted) else { return self.open(hello).await };
        let with = |key: &EntryKey| Remote { key: Some(key.clone()), ..self.clone() };
        let mut first_refusal = None;
        if let Some(current) = previous.read_again().await.filter(|current| current.header() != previous.header()) {
            match with(&current).open(hello).await {
                Err(NotOpened::Refused(refused)) => {
                    tracing::warn!(%refused, "the new key is refused; trying the previous one");
                    first_refusal = Some(refused);
                }
                opened => return opened.inspect(|_| current.note_accepted()),
            }
        }
        match (with(&previous).open(hello).await, first_refusal) {
            (Err(NotOpened::Refused(_)), Some(refused)) => Err(NotOpened::Refused(refused)),
            // The previous token may have expired. The error stays retryable, so that workers wait for a valid one.
            (Err(NotOpened::Unreachable(cause)), Some(refused)) => {
                let text = format!("{}; with the previous key: {cause}", refused.text);
                Err(NotOpened::Unreachable(Cause::Unavailable(text.into())))
            }
            (opened, _) => opened,
        }
    }

    async fn open(&self, hello: &v1::ClientFrames) -> Result<Transport, NotOpened> {
        let uses_local_socket = AtomicBool::new(false);
        let mut upgrading = pin!(upgrade(self, &uses_local_socket));
        let mut over_grpc = pin!(self.open_over_grpc(hello));
        // A slow upgrade goes on beside gRPC, because a follower may be waiting for a leader.
        let upgraded = match timeout(UPGRADED_WITHIN, &mut upgrading).await {
            Ok(upgraded) => upgraded,
            // The local socket has no proxy, and over TCP the server may require TLS or a key.
            Err(_) if uses_local_socket.load(Ordering::Relaxed) => {
                return conclude(upgrading.await, hello).unwrap_or(Err(NotOpened::Unreachable(Cause::TimedOut)));
            }
            Err(_) => tokio::select! {
                biased;
                upgraded = &mut upgrading => upgraded,
                opened = &mut over_grpc => {
                    let upgraded = timeout(UPGRADE_PREFERRED_FOR, upgrading).await.ok();
                    return upgraded.and_then(|upgraded| conclude(upgraded, hello)).unwrap_or(opened);
                }
            },
        };
        if let Some(opened) = conclude(upgraded, hello) {
            return opened;
        }
        over_grpc.await
    }

    async fn open_over_grpc(&self, hello: &v1::ClientFrames) -> Result<Transport, NotOpened> {
        let failed = |status: Status| match status.code() {
            tonic::Code::Unauthenticated | tonic::Code::PermissionDenied => {
                NotOpened::Refused(denied(status.message()))
            }
            _ => NotOpened::Unreachable(Cause::Status(Arc::new(status))),
        };
        let channel = self.channel().await;
        let channel = channel.map_err(|error| NotOpened::Unreachable(Cause::Transport(Arc::new(error))))?;
        let mut client = HandfastClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        let (outbound, frames) = channel_with(hello);
        let mut request = from_no_page(Request::new(ReceiverStream::new(frames)));
        if let Some(key) = self.key.as_ref().filter(|_| self.is_private())
            && let Ok(value) = MetadataValue::try_from(key.header().as_bytes())
        {
            request.metadata_mut().insert("authorization", value);
            if key.can_rotate() {
                request.metadata_mut().insert(RENEWS_HEADER, MetadataValue::from_static("1"));
            }
        }
        Ok((outbound, Box::pin(client.session(request).await.map_err(failed)?.into_inner())))
    }

    async fn channel(&self) -> Result<Channel, tonic::transport::Error> {
        match &self.tls {
            Some(tls) => self.endpoint.connect_with_connector(TlsChannel(tls.clone())).await,
            None => self.endpoint.connect().await,
        }
    }

    /// Returns whether a key can be sent safely: over TLS or to a loopback host. Only the host name is known here.
    fn is_private(&self) -> bool {
        self.tls.is_some() || self.is_local()
    }

    fn is_local(&self) -> bool {
        is_local_host(self.endpoint.uri().host().unwrap_or_default())
    }
}

fn connector(server: &Uri, pin: Option<&str>) -> Result<Option<Connector>, String> {
    let trust = match (server.scheme_str(), pin) {
        (Some("https"), Some(pin)) => Trust::Pinned(pin.parse::<Fingerprint>().map_err(|error| error.to_string())?),
        (Some("https"), None) => Trust::Authorities,
        (_, Some(_)) => return Err("a fingerprint requires an https:// URL".to_owned()),
        (_, None) => return Ok(None),
    };
    Connector::new(&trust).map(Some).map_err(|error| error.to_string())
}

/// Builds an `AccessDenied` refusal.
fn denied(text: &str) -> Refused {
    Refused { code: RefusalCode::AccessDenied, text: text.to_owned(), expected: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s13_a_key_goes_to_a_learned_address_only_under_a_pinned_authority_or_on_loopback() {
        let key = EntryKey::new(&format!("hfk_{}", "0a".repeat(32)));
        for (source, is_pinned, learned, with_key, without_key) in [
            ("https://alpha:1", true, "https://beta:1", true, true),
            ("https://alpha:1", true, "http://beta:1", false, false),
            ("https://alpha:1", false, "https://beta:1", false, true),
            ("https://alpha:1", false, "https://127.0.0.1:1", false, false),
            ("http://127.0.0.1:1", false, "http://127.0.0.2:1", true, true),
            ("http://127.0.0.1:1", false, "http://beta:1", false, true),
            ("http://alpha:1", false, "http://localhost:1", false, false),
            ("http://127.0.0.1:1", false, "no url", false, false),
        ] {
            let is_used = |key| {
                let endpoint = endpoint(source).unwrap();
                Remote { endpoint, tls: None, is_pinned, key, route: Route::Leader }.learned(learned).is_some()
            };
            assert_eq!((is_used(key.clone()), is_used(None)), (with_key, without_key), "{source} names {learned}");
        }
    }
}
