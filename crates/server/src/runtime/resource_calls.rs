//! Executes the coordinator's requests to its resources through the database drivers.

use std::sync::Arc;

use handfast_coordinator::{CallId, Resource, ResourceRequest, ResourceResponse};
use handfast_crash_points::{CrashPoint, reach_about};
use handfast_drivers::Drivers;
use handfast_protocol::MarkerState;
use handfast_state_machine::Event;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::core_thread::Core;
use crate::limits::CALLS_IN_FLIGHT_MAX;

/// One request to a resource. The coordinator limits the number in flight.
#[derive(Debug)]
pub struct Call {
    pub call: CallId,
    pub resource: Resource,
    pub request: ResourceRequest,
}

/// Runs each call in its own task and reports the result as an event, until the core thread ends.
pub async fn carry_calls(core: Core, drivers: Arc<Drivers>, mut calls: mpsc::Receiver<Call>) {
    let mut open = JoinSet::new();
    loop {
        tokio::select! {
            call = calls.recv(), if open.len() < CALLS_IN_FLIGHT_MAX => {
                let Some(Call { call, resource, request }) = call else { return };
                let (core, drivers) = (core.clone(), Arc::clone(&drivers));
                open.spawn(async move {
                    let question = name_of(&request);
                    let is_prompt = matches!(request, ResourceRequest::Inspect { is_prompt: true, .. });
                    reach_about(CrashPoint::Asking, || [question]);
                    let result = drivers.call(&resource, request).await;
                    reach_about(CrashPoint::Asked, || [question]);
                    if let Ok(ResourceResponse::Attached { .. }) = result {
                        report_replication(&core, &drivers, &resource).await;
                    }
                    if is_prompt && let Ok(ResourceResponse::Inspected(found)) = &result {
                        report_uptime(&core, &drivers, &resource, found).await;
                    }
                    (call, result)
                });
            }
            Some(answered) = open.join_next() => match answered {
                Ok((call, result)) => {
                    if core.event(Event::Called { call, result }).await.is_err() {
                        return;
                    }
                }
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            },
        }
    }
}

/// A restart explains an absent marker, and can be so quick that no call fails (P125).
async fn report_uptime(core: &Core, drivers: &Drivers, resource: &Resource, found: &[MarkerState]) {
    if found == [MarkerState::Absent]
        && let Some(uptime) = drivers.uptime(resource).await
    {
        core.event(Event::Uptime { resource: Box::new(resource.clone()), uptime }).await.ok();
    }
}

/// Tells the coordinator whether it must verify the commits of this database's clients (P124).
pub async fn report_replication(core: &Core, drivers: &Drivers, resource: &Resource) {
    let has_standbys = drivers.has_standbys(resource);
    core.event(Event::Replication { resource: Box::new(resource.clone()), has_standbys }).await.ok();
}

fn name_of(request: &ResourceRequest) -> &'static str {
    match request {
        ResourceRequest::Attach { .. } => "attach",
        ResourceRequest::Scan { .. } => "scan",
        ResourceRequest::Prepare { .. } => "prepare",
        ResourceRequest::Commit { .. } => "commit",
        ResourceRequest::Rollback { .. } | ResourceRequest::Abort { .. } => "rollback",
        ResourceRequest::Fence { .. } | ResourceRequest::FenceAll { .. } => "fence",
        ResourceRequest::Inspect { .. } => "inspect",
        ResourceRequest::ClearMarkers { .. } => "clear-markers",
        ResourceRequest::CheckMarkers(_) => "check-markers",
        ResourceRequest::Forget { .. } => "forget",
    }
}
