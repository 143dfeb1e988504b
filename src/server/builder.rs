//! A builder for the server settings that are not in [`ServeOptions`]. Applications construct `ServeOptions` as a
//! literal, so adding a field there would break them.

use std::path::PathBuf;
use std::time::Duration;

use handfast_outbound::Proxy;
use handfast_protocol::{RemoteName, UserName};

use super::serve::{ServeError, ServeOptions, Server};
use handfast_server::cluster::discovery::MemberList;
use handfast_server::cluster::{ClusterSettings, MemberAddress};
use handfast_server::net::host_names::{HostName, PublicAddress};
use handfast_server::net::local_accounts::TrustedGroup;
use handfast_server::reports::{ReportQueue, Reporting};

#[derive(Debug, Clone, Default)]
#[must_use]
pub struct ServerBuilder {
    pub(super) host_names: Vec<HostName>,
    pub(super) max_stored: Option<u64>,
    pub(super) advertised: Option<PublicAddress>,
    pub(super) certificate: Option<(PathBuf, PathBuf)>,
    pub(super) client_authority: Option<PathBuf>,
    pub(super) allows_ca_export: bool,
    pub(super) discovery_token_file: Option<PathBuf>,
    pub(super) socket: Option<PathBuf>,
    pub(super) trusted_groups: Vec<TrustedGroup>,
    pub(super) first_user: Option<FirstUser>,
    pub(super) name: Option<RemoteName>,
    pub(super) cluster: ClusterSettings,
    pub(super) definitions: Option<PathBuf>,
    pub(super) reporting: Option<Reporting>,
    pub(super) outbound_proxy: Option<Proxy>,
    pub(super) is_for_tests: bool,
}

/// The administrator that the server creates if it has no users (S3). This is needed in a container, where no client
/// connects from loopback.
#[derive(Debug, Clone)]
pub(super) struct FirstUser {
    pub name: UserName,
    /// A file that contains the key. If absent, the server generates a key.
    pub key: Option<PathBuf>,
}

impl ServerBuilder {
    /// Adds host names that clients may use to address the server.
    pub fn host_names(mut self, names: impl IntoIterator<Item = HostName>) -> ServerBuilder {
        self.host_names.extend(names);
        self
    }

    /// Limits the total size of the messages in all queues. At the limit, senders wait or are refused.
    pub fn max_stored(mut self, bytes: u64) -> ServerBuilder {
        self.max_stored = Some(bytes);
        self
    }

    /// Lets the clients' test fixtures empty the server and skip its delays.
    pub fn for_tests(mut self, is_for_tests: bool) -> ServerBuilder {
        self.is_for_tests = is_for_tests;
        self
    }

    /// Sets the address at which clients on other hosts reach the server.
    pub fn advertise(mut self, address: PublicAddress) -> ServerBuilder {
        self.advertised = Some(address);
        self
    }

    /// Uses this certificate and private key, as PEM files, instead of a certificate from the built-in CA.
    pub fn certificate(mut self, certificate: PathBuf, key: PathBuf) -> ServerBuilder {
        self.certificate = Some((certificate, key));
        self
    }

    /// Accepts client certificates that are signed by a CA in this PEM file.
    pub fn client_authority(mut self, file: PathBuf) -> ServerBuilder {
        self.client_authority = Some(file);
        self
    }

    /// Lets administrators include the private key of the built-in CA in a backup.
    pub fn allow_ca_export(mut self, is_allowed: bool) -> ServerBuilder {
        self.allows_ca_export = is_allowed;
        self
    }

    /// Shows the token in this file to its own issuer and that issuer's `jwks_uri`, if they refuse anonymous requests.
    pub fn discovery_token_file(mut self, file: PathBuf) -> ServerBuilder {
        self.discovery_token_file = Some(file);
        self
    }

    /// Also listens on a Unix socket at this path. Every user who can open the socket is an administrator.
    pub fn socket(mut self, path: PathBuf) -> ServerBuilder {
        self.socket = Some(path);
        self
    }

    /// Admits the members of these Unix groups on loopback without a key, while the server has no users.
    pub fn trusted_groups(mut self, groups: impl IntoIterator<Item = TrustedGroup>) -> ServerBuilder {
        self.trusted_groups.extend(groups);
        self
    }

    /// Creates this administrator if the server has no users yet. The key is read from the file `key`, or generated.
    pub fn first_user(mut self, name: UserName, key: Option<PathBuf>) -> ServerBuilder {
        self.first_user = Some(FirstUser { name, key });
        self
    }

    /// Sets the name by which operators and remotes know this queue manager.
    pub fn name(mut self, name: RemoteName) -> ServerBuilder {
        self.name = Some(name);
        self
    }

    /// Makes an empty data directory join the cluster at this URL or list of addresses, in place of the member
    /// `replace` if one is given. The administrator's key is read from `HANDFAST_KEY`. It has no effect on later
    /// starts.
    pub fn join(mut self, address: impl Into<String>, replace: Option<RemoteName>) -> ServerBuilder {
        (self.cluster.join, self.cluster.replace) = (Some(address.into()), replace);
        self
    }

    /// Like [`Self::join`], for a member that receives all data but never votes.
    pub fn join_as_standby(mut self, address: impl Into<String>, replace: Option<RemoteName>) -> ServerBuilder {
        self.cluster.is_standby = true;
        self.join(address, replace)
    }

    /// Makes the servers with these addresses form a cluster by themselves. All need the same list, and the same secret
    /// of at least 32 bytes in `secret_file`.
    pub fn cluster(mut self, members: MemberList, secret_file: PathBuf) -> ServerBuilder {
        self.cluster.listed = Some((members, secret_file));
        self
    }

    /// Applies this file of definitions, unless the server or its cluster has applied the same content before.
    pub fn definitions(mut self, file: PathBuf) -> ServerBuilder {
        self.definitions = Some(file);
        self
    }

    /// Sends a summary for a central server's page "Machines" in each interval, which is limited to 1 to 3,600 seconds.
    pub fn report_to(mut self, queue: ReportQueue, interval: Duration) -> ServerBuilder {
        self.reporting = Some(Reporting::new(queue, interval));
        self
    }

    /// Reaches identity providers and participants through this proxy. It applies to the whole process, so also to its
    /// triggers and other servers, and a start with a different one fails.
    pub fn outbound_proxy(mut self, proxy: Proxy) -> ServerBuilder {
        self.outbound_proxy = Some(proxy);
        self
    }

    /// Sets this server's name as a member of a cluster. The default is the host's name.
    pub fn member_name(mut self, name: RemoteName) -> ServerBuilder {
        self.cluster.member_name = Some(name);
        self
    }

    /// Sets the address at which the other members reach this one. The default is that of the server's URL.
    pub fn member_address(mut self, address: MemberAddress) -> ServerBuilder {
        self.cluster.member_address = Some(address);
        self
    }

    /// Sets how long a follower that has heard the leader votes for no other member, from 100 ms to 60 s.
    pub fn election_timeout(mut self, timeout: Duration) -> ServerBuilder {
        self.cluster.election_timeout = Some(timeout);
        self
    }

    /// Makes each commit wait until a standby has synced it. After `limit`, commits go on until one has caught up.
    /// With [`Duration::MAX`] they wait for ever, also while there is no standby.
    pub fn wait_for_standby(mut self, limit: Duration) -> ServerBuilder {
        self.cluster.wait_for_standby = Some(limit);
        self
    }

    /// Starts the server. When this returns, the server has recovered and is listening. A single server is also the
    /// leader by then.
    pub async fn start(self, options: ServeOptions) -> Result<Server, ServeError> {
        Server::start_as(options, self).await
    }
}
