//! Server statistics and the Prometheus endpoint.

pub mod endpoint;
pub mod exposition;
pub mod histogram;
pub mod stats;
