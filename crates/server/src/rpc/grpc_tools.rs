//! The standard gRPC health and reflection services, which generic gRPC tools expect.

use std::sync::{Arc, Weak};

use handfast_wire::DESCRIPTORS;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::{HealthReporter, health_reporter};
use tonic_reflection::server::Builder;

use crate::cluster::Cluster;
use crate::limits::HOUSEKEEPING;

/// The service name that stands for the whole server in health checks.
const WHOLE: &str = "";

/// Adds both services. Must be called inside a tokio runtime.
pub fn add_to(routes: Routes, cluster: &Arc<Cluster>) -> Routes {
    let (reporter, health) = health_reporter();
    tokio::spawn(follow(Arc::downgrade(cluster), reporter));
    let descriptors = Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
    let reflection = descriptors.build_v1().expect("descriptors that were built with the program can be read");
    routes.add_service(health).add_service(reflection)
}

/// Reports the same status as `/health` until the server stops. No client can connect before a single server first
/// becomes the leader, so its initial status is serving.
async fn follow(cluster: Weak<Cluster>, reporter: HealthReporter) {
    let mut was_healthy = false;
    while let Some((is_healthy, is_member)) =
        cluster.upgrade().map(|cluster| (cluster.is_healthy(), cluster.is_member()))
    {
        was_healthy |= is_healthy;
        let serves = is_healthy || !was_healthy && !is_member;
        let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
        reporter.set_service_status(WHOLE, status).await;
        tokio::time::sleep(HOUSEKEEPING).await;
    }
    reporter.set_service_status(WHOLE, ServingStatus::NotServing).await;
}
