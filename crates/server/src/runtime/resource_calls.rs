//! Executes the coordinator's requests to its resources through the database drivers.

use std::collections::BTreeMap;
use std::sync::Arc;

use handfast_coordinator::{CallId, Resource, ResourceRequest, ResourceResponse};
use handfast_crash_points::{CrashPoint, reach_about};
use handfast_drivers::Drivers;
use handfast_protocol::{MarkerState, ResourceName};
use handfast_state_machine::Event;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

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
    let (mut open, mut watches) = (JoinSet::new(), JoinSet::new());
    let mut watching = BTreeMap::<ResourceName, AbortHandle>::new();
    loop {
        tokio::select! {
            call = calls.recv(), if open.len() < CALLS_IN_FLIGHT_MAX => {
                let Some(Call { call, resource, request }) = call else { return };
                let (core, drivers) = (core.clone(), Arc::clone(&drivers));
                open.spawn(async move {
                    let question = name_of(&request);
                    let is_prompt = is_prompt(&request);
                    reach_about(CrashPoint::Asking, || [question]);
                    let result = drivers.call(&resource, request).await;
                    reach_about(CrashPoint::Asked, || [question]);
                    let refusal = if let Ok(ResourceResponse::Attached { .. }) = result {
                        report_replication(&core, &drivers, &resource).await;
                        drivers.refusal(&resource).await
                    } else {
                        None
                    };
                    if is_prompt && let Ok(ResourceResponse::Inspected(found)) = &result {
                        report_uptime(&core, &drivers, &resource, found).await;
                    }
                    (call, result, resource, refusal)
                });
            }
            Some(_) = watches.join_next() => watching.retain(|_, watch| !watch.is_finished()),
            Some(answered) = open.join_next() => match answered {
                Ok((call, result, resource, refusal)) => {
                    let refused =
                        refusal.map(|it| Event::Probed { resource: Box::new(resource.clone()), failure: Some(it) });
                    if let Ok(ResourceResponse::Attached { .. }) = result {
                        let name = resource.name.clone();
                        let watch = watches.spawn(report_drops(core.clone(), Arc::clone(&drivers), resource));
                        watching.insert(name, watch).iter().for_each(AbortHandle::abort);
                    }
                    if core.event(Event::Called { call, result }).await.is_err() {
                        return;
                    }
                    // The first health check comes only seconds after the attach.
                    if let Some(refused) = refused {
                        core.event(refused).await.ok();
                    }
                }
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            },
        }
    }
}

/// Reports at once that a database was dropped. By the next health check, a restore may have loaded its id (P162).
async fn report_drops(core: Core, drivers: Arc<Drivers>, resource: Resource) {
    let Some(mut drops) = drivers.drops(&resource) else { return };
    while drops.changed().await.is_ok() {
        let failure = drops.borrow_and_update().clone();
        core.event(Event::Probed { resource: Box::new(resource.clone()), failure }).await.ok();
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

/// Tells the coordinator whether it must verify the commits of this database's clients (P124, P160).
pub async fn report_replication(core: &Core, drivers: &Drivers, resource: &Resource) {
    let has_standbys = drivers.has_standbys(resource);
    let is_multi_primary = drivers.instance(&resource.name).is_multi_primary;
    let resource = Box::new(resource.clone());
    core.event(Event::Replication { resource, has_standbys, is_multi_primary }).await.ok();
}

fn is_prompt(request: &ResourceRequest) -> bool {
    matches!(request, ResourceRequest::Inspect { is_prompt: true, .. } | ResourceRequest::Probe { .. })
}

fn name_of(request: &ResourceRequest) -> &'static str {
    match request {
        ResourceRequest::Attach { .. } => "attach",
        ResourceRequest::Scan { .. } => "scan",
        ResourceRequest::Prepare { .. } => "prepare",
        ResourceRequest::Commit { .. } | ResourceRequest::CommitMany { .. } => "commit",
        ResourceRequest::Rollback { .. } | ResourceRequest::Abort { .. } => "rollback",
        ResourceRequest::Fence { .. } | ResourceRequest::FenceAll { .. } => "fence",
        ResourceRequest::Inspect { .. } | ResourceRequest::Probe { .. } => "inspect",
        ResourceRequest::ListMarkers { .. } => "list-markers",
        ResourceRequest::ClearMarkers { .. } => "clear-markers",
        ResourceRequest::CheckMarkers(_) => "check-markers",
        ResourceRequest::ReadSendRows { .. } => "read-send-rows",
        ResourceRequest::UndoSends { .. } => "undo-sends",
        ResourceRequest::Forget { .. } => "forget",
    }
}
