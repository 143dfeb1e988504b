//! Executes the coordinator's requests to its resources through the database drivers.

use std::sync::Arc;

use handfast_coordinator::{Ask, CallId, Resource};
use handfast_crash_points::{CrashPoint, reach_about};
use handfast_drivers::Drivers;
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
    pub ask: Ask,
}

/// Runs each call in its own task and reports the result as an event, until the core thread ends.
pub async fn carry_calls(core: Core, drivers: Arc<Drivers>, mut calls: mpsc::Receiver<Call>) {
    let mut open = JoinSet::new();
    loop {
        tokio::select! {
            call = calls.recv(), if open.len() < CALLS_IN_FLIGHT_MAX => {
                let Some(Call { call, resource, ask }) = call else { return };
                let drivers = Arc::clone(&drivers);
                open.spawn(async move {
                    let question = name_of(&ask);
                    reach_about(CrashPoint::Asking, || [question]);
                    let result = drivers.call(&resource, ask).await;
                    reach_about(CrashPoint::Asked, || [question]);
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

fn name_of(ask: &Ask) -> &'static str {
    match ask {
        Ask::Attach { .. } => "attach",
        Ask::Scan { .. } => "scan",
        Ask::Prepare { .. } => "prepare",
        Ask::Commit { .. } => "commit",
        Ask::Rollback { .. } => "rollback",
        Ask::Fence { .. } => "fence",
        Ask::ClearMarkers { .. } => "clear-markers",
        Ask::Forget { .. } => "forget",
    }
}
