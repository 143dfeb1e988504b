//! Drivers: the shell's side of [`Ask`](handfast_protocol::Ask) and [`Told`](handfast_protocol::Told). Each database brings its
//! own ([`handfast_drivers::databases`]); the one for gRPC services is here.
//!
//! A driver keeps connections and nothing else. It decides nothing, remembers no transaction and may be dropped at any
//! moment: every question may be asked again, and is until it is answered.
//!
//! ```text
//! core --Call{resource, ask}--> Drivers --> Driver (by name) --> database or service
//!      <--Called{told}---------         <--
//! ```

pub mod databases;
pub mod limits;
mod pool;
mod registration;
mod service;

use std::sync::Arc;

use handfast_protocol::Resource;

pub use handfast_db::{Driver, Finding, InstallError, Installed, Secrets, Sighting, Target, conformance, service_key};
pub use pool::Drivers;
pub use registration::setting;

/// The driver of a registered resource. It connects when it is first called.
pub fn driver(resource: &Resource, secrets: &Secrets) -> Arc<dyn Driver> {
    match crate::databases::of(resource.kind) {
        Some(database) => database.driver(resource, secrets),
        None => Arc::new(service::Service::new(resource, secrets)),
    }
}
