//! The faults of a cluster: its leader is deposed or crashes, and a member crashes, is cut off or loses its disk.

use std::time::Duration;

use handfast_wal::disk::Crash;

use super::{ClusterStep, Refusal};
use crate::limits::{AWAY, DEPOSED_MAX};
use crate::plan::{FailureMode, InjectedFault, Messages, Moment, Recovery, Victim};
use crate::probes::Probe;
use crate::replicated_log::MEMBERS;
use crate::server::ServerId;
use crate::world::World;
use crate::world::event::SimEvent;
use crate::world::faults::writes_kept;
use crate::world::nemesis::Nemesis;

/// The approximate number of steps between two faults of one cluster. Each run has one of these.
pub(super) const INTERVALS: [u64; 3] = [40, 100, 250];

/// A deposed leader that learns of its successor `Soon` does so after this time.
const SOON: Duration = Duration::from_millis(600);

impl World {
    /// Carries out a fault that a single server would suffer too. Without a disk of its own, a member just crashes
    /// where a single server's disk would fail.
    pub(in crate::world) fn fail_leader(&mut self, id: ServerId, fault: InjectedFault) {
        match (fault.mode, fault.back) {
            (FailureMode::Pause, _) => {
                if !self.depose_leader(id, DEPOSED_MAX, true) {
                    self.stall(id);
                }
            }
            (FailureMode::Deposed, Recovery::AtOnce) => self.interrupt_epoch(id, fault.messages),
            (FailureMode::Deposed, Recovery::Soon) => _ = self.depose_leader(id, SOON, false),
            (FailureMode::Deposed, Recovery::Late) => _ = self.depose_leader(id, AWAY, false),
            _ => self.crash_member(id, self.clusters[&id].elected, fault),
        }
    }

    /// The followers share the leader's host, as they must if the database is SQLite (P81).
    pub(in crate::world) fn fail_followers(&mut self, id: ServerId, fault: InjectedFault) {
        let Some(cluster) = self.clusters.get(&id).filter(|_| fault.mode.takes_power()) else { return };
        for member in cluster.followers.keys().copied().collect::<Vec<_>>() {
            self.crash_member(id, member, fault);
        }
    }

    /// Ends the epoch while the term goes on: now, or when the next proposal is lost.
    fn interrupt_epoch(&mut self, id: ServerId, messages: Messages) {
        let is_stalled = self.stalled.contains(&id);
        let cluster = self.cluster(id);
        match messages {
            _ if is_stalled || cluster.log.leader().is_none() || cluster.refusal != Refusal::None => {}
            Messages::Lost => cluster.refusal = Refusal::Next,
            Messages::Arrive => self.begin_another_epoch(id).expect("nothing fails when an epoch ends"),
        }
    }

    fn crash_member(&mut self, id: ServerId, member: usize, fault: InjectedFault) {
        let server = self.member(id, member);
        let Some(process) = server.crash(Crash::ProcessKill, writes_kept(server, fault.mode)) else { return };
        let unsynced_kept = match fault.mode {
            FailureMode::Nothing => 0,
            FailureMode::Half | FailureMode::Torn | FailureMode::Sectors => 1,
            _ => usize::MAX,
        };
        let cluster = self.cluster(id);
        cluster.log.crash(member, unsynced_kept);
        cluster.barriers[member].clear();
        if cluster.elected == member {
            cluster.refusal = Refusal::None;
            self.after_crash(id, fault, process.waiters().cloned().collect());
        }
        self.note(|| format!("      member {member} of {id:?} crashes"));
        self.schedule(fault, SimEvent::Cluster { server: id, step: ClusterStep::Restart(member) });
    }

    /// Draws the faults that only clusters have. They are not the nemesis's, so that other plans go as before.
    pub(in crate::world) fn disturb_clusters(&mut self) {
        for id in self.clusters.keys().copied().collect::<Vec<_>>() {
            let cluster = self.cluster(id);
            if cluster.generator.below(cluster.fault_interval) == 0 {
                self.disturb(id);
            }
        }
    }

    fn disturb(&mut self, id: ServerId) {
        let generator = &mut self.cluster(id).generator;
        let (kind, member) = (generator.below(10), generator.below(MEMBERS as u64) as usize);
        // The shift makes short absences as likely as long ones.
        let absence = Duration::from_millis(generator.below(DEPOSED_MAX.as_millis() as u64) >> generator.below(6));
        let mode = [FailureMode::Kill, FailureMode::Nothing, FailureMode::Half][generator.below(3) as usize];
        let messages = if generator.coin() { Messages::Arrive } else { Messages::Lost };
        let back = if generator.below(4) == 0 { Recovery::Late } else { Recovery::AtOnce };
        let crash = InjectedFault { moment: Moment::Step(self.steps), victim: Victim::Server, mode, messages, back };
        if !self.nemesis.as_mut().is_some_and(Nemesis::admit_fault) {
            return;
        }
        let cluster = self.cluster(id);
        match kind {
            0..=3 => _ = self.depose_leader(id, absence, false),
            4 | 5 => self.interrupt_epoch(id, messages),
            _ if !cluster.log.is_reachable(member) => {}
            6 | 7 => self.crash_member(id, member, crash),
            8 if cluster.elected != member => {
                cluster.log.cut_off(member, false);
                self.reconnect_at(id, member, self.now.after(absence));
            }
            9 if !cluster.log.has_learner() => self.replace_member(id, member, crash),
            _ => {}
        }
    }

    /// A member's disk is lost or damaged, and an empty member takes its place (A26, P72).
    fn replace_member(&mut self, id: ServerId, member: usize, crash: InjectedFault) {
        self.crash_member(id, member, crash);
        *self.member(id, member) = self.empty_member(id);
        self.cluster(id).log.replace(member);
        self.note(|| format!("      member {member} of {id:?} is replaced"));
        self.probes[Probe::MembersReplaced] += 1;
    }
}
