//! Networking below the request level: listeners, TLS, certificates and connection limits. Start at [`connections`].

pub mod builtin_ca;
pub mod certificates;
pub mod connections;
pub(crate) mod descriptors;
pub mod handshakes;
pub mod host_names;
pub mod joining;
pub mod local_accounts;
mod local_listener;
pub(crate) mod log_throttle;
pub(crate) mod peer_tls;
mod pem_files;
pub mod refusals;
mod socket_owner;
pub mod tls_error;
pub mod unauthenticated;
mod unread_body;
pub(crate) mod until;
