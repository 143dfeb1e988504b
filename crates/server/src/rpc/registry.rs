//! The open sessions of this server, with what an operator needs to recognize and close each one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use handfast_protocol::{ConnectionId, Timestamp, UserId};
use handfast_queue::ClientId;
use handfast_wire::Malformed;
use tokio::sync::oneshot;

use crate::auth::authenticator::Origin;
use crate::limits::CLIENT_NAME_BYTES_MAX;

/// How a session's frames reach the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transport {
    /// A dedicated connection.
    Upgraded,
    Grpc,
    /// The session serves an HTTP request, or a transaction that was begun by one.
    Http {
        user_agent: Arc<str>,
    },
    InProcess,
}

impl Transport {
    pub(super) fn as_str(&self) -> &'static str {
        match self {
            Transport::Upgraded => "handfast",
            Transport::Grpc => "grpc",
            Transport::Http { .. } => "http",
            Transport::InProcess => "in-process",
        }
    }
}

/// The id of a session for operators, such as `4-1027`. Connection ids start again in each process, so without the
/// epoch an operator could close a stranger's session after a restart or a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("{epoch}-{}", connection.0)]
pub struct SessionId {
    pub epoch: u64,
    pub connection: ConnectionId,
}

impl FromStr for SessionId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<SessionId, Malformed> {
        let read = || {
            let (epoch, connection) = text.split_once('-')?;
            Some(SessionId { epoch: epoch.parse().ok()?, connection: ConnectionId(connection.parse().ok()?) })
        };
        read().ok_or_else(|| Malformed::ConnectionId(text.to_owned()))
    }
}

#[derive(Debug, Clone)]
pub(super) struct SessionInfo {
    pub id: SessionId,
    pub user: UserId,
    pub origin: Origin,
    pub transport: Transport,
    pub client: Arc<str>,
    pub connected_at: Timestamp,
}

/// Asks a session to end. The session drops the inner sender once the core thread has been told.
pub(super) type Closing = oneshot::Receiver<oneshot::Sender<()>>;

#[derive(Debug)]
struct Entry {
    info: SessionInfo,
    close: Option<oneshot::Sender<oneshot::Sender<()>>>,
}

#[derive(Debug, Default)]
pub struct SessionRegistry(Mutex<BTreeMap<ConnectionId, Entry>>);

/// Dropping it removes the session from the registry.
#[derive(Debug)]
pub(super) struct Registration {
    registry: Arc<SessionRegistry>,
    connection: ConnectionId,
}

/// The sessions to list. All conditions must hold.
#[derive(Debug)]
pub(super) struct Selection {
    pub id: Option<SessionId>,
    pub user: Option<UserId>,
    pub among: Option<BTreeSet<ConnectionId>>,
}

impl SessionRegistry {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<ConnectionId, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn count(&self) -> usize {
        self.entries().len()
    }

    pub(super) fn register(self: &Arc<Self>, mut info: SessionInfo) -> (Registration, Closing) {
        if let Transport::Http { user_agent } = &info.transport {
            info.client = printable(user_agent);
        }
        let (connection, (close, closing)) = (info.id.connection, oneshot::channel());
        self.entries().insert(connection, Entry { info, close: Some(close) });
        (Registration { registry: Arc::clone(self), connection }, closing)
    }

    pub(super) fn get(&self, connection: ConnectionId) -> Option<SessionInfo> {
        self.entries().get(&connection).map(|entry| entry.info.clone())
    }

    /// Returns up to `limit` selected sessions that follow `after`, and the number of all selected ones.
    pub(super) fn page(
        &self,
        selection: &Selection,
        after: Option<ConnectionId>,
        limit: usize,
    ) -> (Vec<SessionInfo>, usize) {
        let entries = self.entries();
        let selected = entries.values().map(|entry| &entry.info).filter(|info| {
            selection.id.is_none_or(|id| id == info.id)
                && selection.user.is_none_or(|user| user == info.user)
                && selection.among.as_ref().is_none_or(|among| among.contains(&info.id.connection))
        });
        let page = selected.clone().filter(|info| Some(info.id.connection) > after).take(limit);
        (page.cloned().collect(), selected.count())
    }

    /// Ends a session, and waits until its rollbacks precede any later request. Returns `false` if it is not open.
    pub(super) async fn close(&self, id: SessionId) -> bool {
        let close = {
            let mut entries = self.entries();
            entries.get_mut(&id.connection).filter(|entry| entry.info.id == id).and_then(|entry| entry.close.take())
        };
        let (done, closed) = oneshot::channel();
        let is_open = close.is_some_and(|close| close.send(done).is_ok());
        if is_open {
            closed.await.ok();
        }
        is_open
    }
}

impl Registration {
    /// Records the name in a client's hello. An HTTP session keeps the name of the client behind it.
    pub fn name_client(&self, client: &str) {
        let mut entries = self.registry.entries();
        let entry = entries.get_mut(&self.connection);
        if let Some(entry) = entry.filter(|entry| !matches!(entry.info.transport, Transport::Http { .. })) {
            entry.info.client = printable(client);
        }
    }

    /// Identifies the session's client by its user, its host and its name, which has the process id (P211). Over HTTP
    /// the name is the user agent. Any other session without a name is a client of its own. A name can end
    /// with a sender, which then takes the place of the host and the process.
    pub fn client_id(&self, address: Option<IpAddr>) -> Option<ClientId> {
        let SessionInfo { user, transport, client, .. } = self.registry.get(self.connection)?;
        if let Some((_, sender)) = client.split_once(handfast_client::SENDING_AS) {
            return Some(ClientId::of(&format!("{} as {sender}", user.0)));
        }
        let host = address.map(|address| address.to_canonical().to_string()).unwrap_or_default();
        let is_named = !client.is_empty() || matches!(transport, Transport::Http { .. });
        is_named.then(|| ClientId::of(&format!("{} {host} {client}", user.0)))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.entries().remove(&self.connection);
    }
}

/// Clients choose their names, which are printed in terminals.
fn printable(name: &str) -> Arc<str> {
    name[..name.floor_char_boundary(CLIENT_NAME_BYTES_MAX)].replace(char::is_control, "?").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_name_is_short_and_has_no_control_characters() {
        assert_eq!(&*printable("a\u{1b}[2J\nb"), "a?[2J?b");
        assert_eq!(printable(&format!("a{}", "é".repeat(1000))).len(), CLIENT_NAME_BYTES_MAX - 1);
    }
}
