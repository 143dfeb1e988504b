//! The settings that [`ServeOptions`] lack. Programs write `ServeOptions` as literals, so a new field there would break
//! them.

use std::path::PathBuf;

use handfast_protocol::{RemoteName, UserName};

use super::serve::{ServeError, ServeOptions, Server};
use handfast_server::net::host_names::{HostName, PublicAddress};

#[derive(Debug, Clone, Default)]
pub struct ServerBuilder {
    pub(super) host_names: Vec<HostName>,
    pub(super) max_stored: Option<u64>,
    pub(super) advertised: Option<PublicAddress>,
    pub(super) certificate: Option<(PathBuf, PathBuf)>,
    pub(super) client_authority: Option<PathBuf>,
    pub(super) socket: Option<PathBuf>,
    pub(super) first_user: Option<FirstUser>,
    pub(super) name: Option<RemoteName>,
}

/// The administrator whom a server makes by itself if it has no user (S3). In a container no client comes from loopback.
#[derive(Debug, Clone)]
pub(super) struct FirstUser {
    pub name: UserName,
    /// A file with the key. Without one, the server draws a key.
    pub key: Option<PathBuf>,
}

impl ServerBuilder {
    /// More names by which clients may address the server (S2).
    #[must_use]
    pub fn host_names(mut self, names: impl IntoIterator<Item = HostName>) -> ServerBuilder {
        self.host_names.extend(names);
        self
    }

    /// The most bytes of messages in all queues together. Beyond it, senders are refused or wait.
    #[must_use]
    pub fn max_stored(mut self, bytes: u64) -> ServerBuilder {
        self.max_stored = Some(bytes);
        self
    }

    /// The address by which clients on other machines reach the server.
    #[must_use]
    pub fn advertise(mut self, address: PublicAddress) -> ServerBuilder {
        self.advertised = Some(address);
        self
    }

    /// A certificate and its key, as PEM files, in place of those that the server makes for itself.
    #[must_use]
    pub fn certificate(mut self, certificate: PathBuf, key: PathBuf) -> ServerBuilder {
        self.certificate = Some((certificate, key));
        self
    }

    /// A PEM file with the authorities that sign the certificates of clients.
    #[must_use]
    pub fn client_authority(mut self, file: PathBuf) -> ServerBuilder {
        self.client_authority = Some(file);
        self
    }

    /// One more local socket, at this path. Everybody who may open it is an administrator.
    #[must_use]
    pub fn socket(mut self, path: PathBuf) -> ServerBuilder {
        self.socket = Some(path);
        self
    }

    /// The administrator to add if the server has no user yet, with the key in this file.
    #[must_use]
    pub fn first_user(mut self, name: UserName, key: Option<PathBuf>) -> ServerBuilder {
        self.first_user = Some(FirstUser { name, key });
        self
    }

    /// The name of this queue manager for people and for others that it delivers to.
    #[must_use]
    pub fn name(mut self, name: RemoteName) -> ServerBuilder {
        self.name = Some(name);
        self
    }

    /// Starts the server. When this returns, the server has recovered, leads, and listens.
    pub async fn start(self, options: ServeOptions) -> Result<Server, ServeError> {
        Server::start_as(options, self).await
    }
}
