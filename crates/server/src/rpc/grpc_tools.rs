//! The standard gRPC health and reflection services, which generic gRPC tools expect.

use handfast_wire::DESCRIPTORS;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::{HealthReporter, health_reporter};
use tonic_reflection::server::Builder;

use crate::limits::HOUSEKEEPING;
use crate::runtime::core_thread::Core;

/// The service name that stands for the whole server in health checks.
const WHOLE: &str = "";

/// Adds both services. Must be called inside a tokio runtime.
pub fn add_to(routes: Routes, core: Core) -> Routes {
    let (reporter, health) = health_reporter();
    tokio::spawn(follow(core, reporter));
    let descriptors = Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
    let reflection = descriptors.build_v1().expect("descriptors that were built with the program can be read");
    routes.add_service(health).add_service(reflection)
}

/// Reports the same status as `/health` until the server stops. No client can connect before the server first becomes
/// the leader, so the initial status is serving.
async fn follow(core: Core, reporter: HealthReporter) {
    let mut has_led = false;
    while let Ok(is_leading) = core.is_leading().await {
        has_led |= is_leading;
        let serves = is_leading || !has_led;
        let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
        reporter.set_service_status(WHOLE, status).await;
        tokio::time::sleep(HOUSEKEEPING).await;
    }
    reporter.set_service_status(WHOLE, ServingStatus::NotServing).await;
}
