//! Starts a copy of the coordinator's data directory while the original keeps running, like a staging host that can
//! reach production (P3). The copy must not touch the original's resources.

use handfast_coordinator::{CallFailed, ResourceResponse};

use super::World;
use crate::plan::CommitMode;
use crate::probes::Probe;
use crate::server::ServerId;

impl World {
    /// Starts a copy of the coordinator, as a power loss would leave it now. There is at most one copy at a time.
    pub(super) fn copy_coordinator(&mut self) {
        if self.servers.contains_key(&ServerId::Copy) || self.plan.scenario.commit_mode == CommitMode::Local {
            return;
        }
        // The copy of a member does not start (P71).
        if !self.clusters.is_empty() {
            return;
        }
        let (now, original) = (self.now, self.coordinator());
        let mut copy = self.servers[&original].copied();
        if let Err(failure) = copy.start(now) {
            assert!(self.corrupted.contains_key(&original), "a copy of what is sound starts: {failure}");
            return;
        }
        self.note(|| "      a copy of the coordinator starts".to_owned());
        self.servers.insert(ServerId::Copy, copy);
        self.settle(ServerId::Copy, Ok(())).expect("nothing fails when a copy has started");
    }

    /// Counts the answers with which resources turn the copy away.
    pub(super) fn copy_receives_response(&mut self, result: &Result<ResourceResponse, CallFailed>) {
        if let Ok(ResourceResponse::Ahead { .. } | ResourceResponse::UnknownCoordinator) = result {
            self.probes[Probe::CopiesBarred] += 1;
        }
    }

    /// Shuts down the staging host.
    pub(super) fn drop_copy(&mut self) {
        if self.servers.remove(&ServerId::Copy).is_some() {
            self.pending.retain(|event| !event.is_inside(ServerId::Copy));
        }
    }
}
