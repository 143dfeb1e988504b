//! What each member of a cluster does with the log: it receives, syncs and applies entries, or installs a snapshot.

use handfast_checker::history::{Fact, Finding};
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_state_machine::{Command, Entry, decode_batch};

use crate::probes::Probe;
use crate::replicated_log::MEMBERS;
use crate::server::{Server, ServerId};
use crate::watcher;
use crate::world::{RunError, World};

/// One in this many appends is cut short.
const PARTIAL_ONE_IN: u64 = 4;

impl World {
    pub(super) fn empty_member(&mut self, id: ServerId) -> Server {
        Server::member(id, self.number(), self.plan.scenario.mutant, self.plan.scenario.sizes)
    }

    pub(super) fn member(&mut self, id: ServerId, member: usize) -> &mut Server {
        match self.clusters[&id].place(id, member) {
            Some(place) => self.server(place),
            None => self.cluster(id).followers.get_mut(&member).expect("each member is in one place"),
        }
    }

    pub(super) fn replicate(&mut self, id: ServerId, member: usize) -> Result<(), RunError> {
        let cluster = self.cluster(id);
        if cluster.log.needs_snapshot(member) {
            return self.install_snapshot(id, member);
        }
        let count = cluster.log.lacking(member) as u64;
        let count =
            if cluster.generator.below(PARTIAL_ONE_IN) == 0 { 1 + cluster.generator.below(count) } else { count };
        cluster.log.replicate(member, count as usize);
        self.record_commits(id);
        Ok(())
    }

    fn install_snapshot(&mut self, id: ServerId, member: usize) -> Result<(), RunError> {
        let (now, snapshot) = (self.now, self.servers[&id].snapshot());
        self.member(id, member).install(now, snapshot).or_else(|failure| self.failed(id, failure))?;
        self.cluster(id).log.installed(member);
        self.note(|| format!("      member {member} of {id:?} installs a snapshot"));
        self.probes[Probe::Snapshots] += 1;
        self.record_commits(id);
        Ok(())
    }

    pub(super) fn sync_member(&mut self, id: ServerId, member: usize) -> Result<(), RunError> {
        self.cluster(id).log.sync(member);
        self.record_commits(id);
        if self.clusters[&id].place(id, member).is_none() { self.apply_at(id, member) } else { Ok(()) }
    }

    pub(super) fn apply_at(&mut self, id: ServerId, member: usize) -> Result<(), RunError> {
        let now = self.now;
        let cluster = self.cluster(id);
        let (entries, level, place) = (cluster.log.apply(member), cluster.levels[member], cluster.place(id, member));
        if level < FEATURE_LEVEL && entries.iter().any(|entry| begins_above(entry, level)) {
            return Err(RunError::Broken(
                id,
                format!("member {member} stops, because the data is from a newer version"),
            ));
        }
        let process = self.member(id, member).process.as_mut().expect("only a member that is up applies");
        if process.apply_replicated(now, entries).or_else(|failure| self.failed(id, failure).map(|()| false))? {
            self.cluster(id).log.flushed(member);
        }
        self.record_epoch(id);
        place.map_or(Ok(()), |place| self.settle(place, Ok(())))
    }

    /// Starts a member as a follower. An older program is upgraded by that.
    pub(super) fn restart_member(&mut self, id: ServerId, member: usize) -> Result<(), RunError> {
        let now = self.now;
        self.member(id, member).start(now).or_else(|failure| self.failed(id, failure))?;
        let node = self.member(id, member).process.as_ref().expect("it was started above").node();
        node.check_invariants().map_err(|broken| RunError::Invariant(id, broken.to_string()))?;
        let position = node.state().position().cloned();
        let cluster = self.cluster(id);
        cluster.log.start(member, position.as_ref());
        let level = std::mem::replace(&mut cluster.levels[member], FEATURE_LEVEL);
        self.probes[Probe::MembersUpgraded] += u64::from(level < FEATURE_LEVEL);
        self.probes[Probe::ServerRecoveries] += 1;
        Ok(())
    }

    /// Records the state of a member, and the state that the committed log gives. The checker compares them (A18).
    pub(super) fn compare_member(&mut self, id: ServerId, member: usize) {
        let index = self.clusters[&id].log.applied(member) as u64;
        let node = self.member(id, member).process.as_ref().expect("only a member that is up is compared").node();
        let digest = watcher::digest(node.store());
        let watcher = &self.watchers[&id];
        let expected = Fact::Applied { index: watcher.last(), digest: watcher.digest() };
        self.record_fact(id.name(), expected);
        self.record_fact(id.name(), Fact::Applied { index, digest });
    }

    /// Tells all followers the commit index, as a heartbeat does, and compares their states.
    pub(in crate::world) fn audit_members(&mut self) {
        for id in self.clusters.keys().copied().collect::<Vec<_>>() {
            for member in 0..MEMBERS {
                self.cluster(id).log.replicate(member, 0);
                let applied = self.apply_at(id, member).err().map(|error| error.to_string());
                self.compare_member(id, member);
                let node = self.member(id, member).process.as_ref().expect("all are up at the end").node();
                let broken = node.check_invariants().err().map(|broken| broken.to_string());
                for what in applied.into_iter().chain(broken) {
                    self.found(id.name(), Finding::Broken { what });
                }
            }
        }
    }
}

/// Whether the entry begins an epoch above this feature level.
fn begins_above(entry: &Entry, supported: u16) -> bool {
    let commands = entry.payload.as_ref().and_then(|payload| decode_batch(payload).ok()).map(|batch| batch.commands);
    matches!(commands.as_deref(), Some([Command::BeginEpoch { level, .. }]) if *level > supported)
}
