//! Runs a Handfast server in this process. [`Server`] assembles the runtime of `handfast-server`, the REST API and the
//! web console behind one port.

mod builder;
mod definitions;
mod middleware;
mod public_endpoint;
mod routes;
mod runtime;
mod serve;
mod tasks;

pub use builder::ServerBuilder;
pub use handfast_outbound::{Proxy, ProxyError};
pub use handfast_server::cluster::discovery::{ListInvalid, MemberList};
pub use handfast_server::cluster::{ClusterError, MemberAddress, NotAMemberAddress};
pub use handfast_server::limits::RESERVE_BYTES_MIN;
pub use handfast_server::net::host_names::{HostName, NotAHostName, PublicAddress};
pub use handfast_server::net::local_accounts::TrustedGroup;
pub use handfast_server::net::tls_error::TlsError;
pub use handfast_server::reports::ReportQueue;
pub use handfast_server::storage::data_directory::{DataDirectory, DirectoryError};
pub use handfast_server::storage::identity::Identity;
pub use handfast_server::{Role, wall_clock};
pub use serve::{ServeError, ServeOptions, Server};
