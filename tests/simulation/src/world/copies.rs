//! A copy of the coordinator's data directory, started on another machine while the original goes on. An example is a staging
//! machine that can reach production's resources (P3). The copy must leave them alone, whatever its log says about them.

use handfast_coordinator::{CallFailed, Told};

use super::World;
use crate::plan::Way;
use crate::probes::Probe;
use crate::server::ServerId;

impl World {
    /// Starts a copy of the coordinator, as a loss of power would leave it now. There is at most one copy at a time.
    pub(super) fn copy_coordinator(&mut self) {
        if self.servers.contains_key(&ServerId::Copy) || self.plan.scene.way == Way::Local {
            return;
        }
        let (now, original) = (self.now, self.coordinator());
        let mut copy = self.servers[&original].copied();
        if let Err(failure) = copy.start(now) {
            assert!(self.rotten.contains_key(&original), "a copy of what is sound starts: {failure}");
            return;
        }
        self.note(|| "      a copy of the coordinator starts".to_owned());
        self.servers.insert(ServerId::Copy, copy);
        self.settle(ServerId::Copy, Ok(())).expect("nothing fails when a copy has started");
    }

    /// Counts the answers with which resources turn the copy away.
    pub(super) fn copy_is_told(&mut self, result: &Result<Told, CallFailed>) {
        if let Ok(Told::Ahead { .. } | Told::UnknownCoordinator) = result {
            self.probes[Probe::CopiesBarred] += 1;
        }
    }

    /// The staging machine is switched off.
    pub(super) fn drop_copy(&mut self) {
        if self.servers.remove(&ServerId::Copy).is_some() {
            self.pending.retain(|happening| !happening.is_inside(ServerId::Copy));
        }
    }
}
