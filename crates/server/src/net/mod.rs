//! Networking below the request level: listeners, TLS, certificates and connection limits. Start at [`connections`].

pub mod builtin_ca;
pub mod certificates;
pub mod connections;
pub mod descriptors;
pub mod handshakes;
pub mod host_names;
pub mod local_listener;
pub mod log_throttle;
pub mod pem_files;
pub mod refusals;
pub mod tls_error;
pub mod unauthenticated;
pub mod unread_body;
