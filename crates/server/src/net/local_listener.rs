//! Unix sockets in addition to the TCP port. They save local clients the cost of TCP, and authenticate the local
//! administrator without a key (S20).

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net;
use std::path::Path;

use handfast_wire::local_name;
use rustix::process::geteuid;
use tokio::io::Interest;
use tokio::net::{UnixListener, UnixStream};

use crate::auth::authenticator::ListenerKind;

/// The bound socket, not yet registered with a runtime.
pub struct LocalListener {
    socket: net::UnixListener,
    guests: Guests,
}

/// The OS users that a socket treats as administrators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guests {
    /// The server's own user and root. If the server runs as root, other users may connect too, and authenticate as on
    /// the TCP port.
    Own { port: ListenerKind },
    /// Every user who can open the socket file.
    All,
}

impl LocalListener {
    /// Binds the abstract socket that Handfast's clients on this host look for. A server on a non-loopback address uses
    /// the name for its port on 127.0.0.1. Returns `None` on systems other than Linux, where the socket would need a
    /// file that outlives a killed server. Must be called inside a tokio runtime.
    ///
    /// # Errors
    ///
    /// Fails if another process has bound the name, because local clients would connect to that process.
    pub fn bind(address: SocketAddr, port: ListenerKind) -> io::Result<Option<LocalListener>> {
        if !cfg!(target_os = "linux") {
            return Ok(None);
        }
        let near = if address.ip().is_loopback() { address } else { ([127, 0, 0, 1], address.port()).into() };
        let name = local_name(near);
        match UnixListener::bind(&name).and_then(UnixListener::into_std) {
            Ok(socket) => Ok(Some(LocalListener { socket, guests: Guests::Own { port } })),
            Err(cause) if cause.kind() == io::ErrorKind::AddrInUse => {
                Err(io::Error::new(cause.kind(), format!("its local socket @{}: {cause}", &name[1..])))
            }
            Err(error) => {
                tracing::warn!(%error, "no local socket: clients on this host use the port");
                Ok(None)
            }
        }
    }

    /// Binds a socket file that its owner and group can open. Must be called inside a tokio runtime.
    pub fn bind_file(path: &Path) -> io::Result<LocalListener> {
        // A killed server leaves the file behind.
        match net::UnixStream::connect(path) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && is_socket(path)? => {
                fs::remove_file(path)?
            }
            Ok(_) | Err(_) => {}
        }
        let socket = UnixListener::bind(path).and_then(UnixListener::into_std)?;
        fs::set_permissions(path, Permissions::from_mode(0o660))?;
        Ok(LocalListener { socket, guests: Guests::All })
    }

    pub fn try_clone(&self) -> io::Result<LocalListener> {
        Ok(LocalListener { socket: self.socket.try_clone()?, guests: self.guests })
    }

    /// Registers the socket with the current tokio runtime, which must be the one that serves it.
    pub fn listen(self) -> io::Result<Listening> {
        let same = OwnedFd::from(self.socket.try_clone()?);
        Ok(Listening { listener: self.socket, ready: UnixStream::from_std(same.into())?, guests: self.guests })
    }
}

/// An ordinary file refuses connections as well.
fn is_socket(path: &Path) -> io::Result<bool> {
    Ok(fs::symlink_metadata(path)?.file_type().is_socket())
}

/// Accepts clients with the standard library's listener. tokio's listener reads the client's address and panics if the
/// path has the maximum length, so tokio is used only for readiness, treating the socket as a stream.
pub struct Listening {
    listener: net::UnixListener,
    ready: UnixStream,
    guests: Guests,
}

impl Listening {
    /// Accepts the next client and determines how it authenticates. Firewall rules for the port do not apply to this
    /// socket, so a server that does not run as root accepts only its own user and root.
    pub async fn accept(&self) -> io::Result<(UnixStream, ListenerKind)> {
        loop {
            let (stream, _) = self.ready.async_io(Interest::READABLE, || self.listener.accept()).await?;
            stream.set_nonblocking(true)?;
            let stream = UnixStream::from_std(stream)?;
            let client = stream.peer_cred()?.uid();
            if let Some(listener_kind) = self.guests.listener_kind(geteuid().as_raw(), client) {
                return Ok((stream, listener_kind));
            }
        }
    }
}

const ROOT: u32 = 0;

impl Guests {
    fn listener_kind(self, server: u32, client: u32) -> Option<ListenerKind> {
        match self {
            Guests::All => Some(ListenerKind::Own),
            Guests::Own { .. } if client == server || client == ROOT => Some(ListenerKind::Own),
            Guests::Own { port } => (server == ROOT).then_some(port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s3_s20_only_its_own_user_and_root_are_administrators_without_a_key() {
        let own = Guests::Own { port: ListenerKind::Network };
        let seen = [(1000, 1000), (1000, ROOT), (1000, 1001), (ROOT, ROOT), (ROOT, 1001)];
        let listeners = seen.map(|(server, client)| own.listener_kind(server, client));
        assert_eq!(
            listeners,
            [
                Some(ListenerKind::Own),
                Some(ListenerKind::Own),
                None,
                Some(ListenerKind::Own),
                Some(ListenerKind::Network)
            ]
        );
        assert_eq!(Guests::All.listener_kind(1000, 1001), Some(ListenerKind::Own));
    }

    #[tokio::test]
    async fn a_socket_with_a_file_is_for_its_group_and_survives_a_killed_server() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        drop(LocalListener::bind_file(&path).unwrap());
        let listener = LocalListener::bind_file(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o660);
        assert_eq!(LocalListener::bind_file(&path).err().map(|error| error.kind()), Some(io::ErrorKind::AddrInUse));
        drop(listener);
    }
}
