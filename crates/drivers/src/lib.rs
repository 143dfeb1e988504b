//! Executes the coordinator's requests at resources. [`Drivers`] holds one [`Driver`] per registered resource,
//! [`databases`] lists the supported databases, each of which supplies its own driver, and the drivers for gRPC services
//! and for participants over HTTP are implemented here.
//!
//! A driver holds only connections. It makes no decisions, keeps no transaction state and may be dropped at any time,
//! because the coordinator repeats every request until it gets a response.
//!
//! ```text
//! coordinator --request--> Drivers --> Driver (by resource name) --> database or service
//!             <-response--         <--
//! ```

pub mod databases;
pub mod limits;
mod other_coordinators;
pub mod participant;
mod pool;
mod registration;
mod repair;
mod service;
mod votes;

use std::sync::Arc;

use async_trait::async_trait;
use handfast_protocol::{CallFailed, Resource, ResourceKind, ResourceRequest, ResourceResponse};

pub use handfast_db::{
    AnchorSql, BranchStatus, Database, Driver, ErrorClass, Finding, InstallError, Installed, Registration, Repair,
    RepairError, ReportedError, Secrets, Target, WithinCaller, WithinSql, address_to_register, conformance,
    read_secret_file, script, service_key,
};
pub use pool::Drivers;

/// The driver of a registered resource for a single server. It connects when it is first called.
pub fn driver(resource: &Resource, secrets: &Secrets) -> Arc<dyn Driver> {
    driver_of_member(resource, secrets, FIRST_MEMBER, votes::Votes::default())
}

/// The number of a single server (P68).
const FIRST_MEMBER: u64 = 1;

fn driver_of_member(resource: &Resource, secrets: &Secrets, member: u64, votes: votes::Votes) -> Arc<dyn Driver> {
    match crate::databases::find(resource.kind) {
        Err(cause) => {
            Arc::new(Refusing(CallFailed::Refused { resource: resource.name.clone(), cause: cause.to_string() }))
        }
        Ok(Some(database)) => database.driver(resource, secrets, member),
        Ok(None) if resource.kind == ResourceKind::Participant => {
            Arc::new(participant::Participant::new(resource, secrets, votes))
        }
        Ok(None) => Arc::new(service::Service::new(resource, secrets, votes)),
    }
}

/// Takes the place of a driver that was left out of this build.
struct Refusing(CallFailed);

#[async_trait]
impl Driver for Refusing {
    async fn call(&self, _: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        Err(self.0.clone())
    }
}
