//! Services that gRPC tools expect of any server: its health, and which services it has.

use handfast_wire::DESCRIPTORS;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::{HealthReporter, health_reporter};
use tonic_reflection::server::Builder;

use crate::limits::HOUSEKEEPING;
use crate::runtime::core_thread::Core;

/// The name under which tools ask for the health of the whole server.
const WHOLE: &str = "";

/// Adds both services. To be called inside a tokio runtime.
pub fn add_to(routes: Routes, core: Core) -> Routes {
    let (reporter, health) = health_reporter();
    tokio::spawn(follow(core, reporter));
    let descriptors = Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
    let reflection = descriptors.build_v1().expect("descriptors that were built with the program can be read");
    routes.add_service(health).add_service(reflection)
}

/// Reports the same as the page `/health`, until the server has ended. Nobody can ask before the server leads for the
/// first time, so it counts as serving until then.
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
