//! Clusters of three members over a [`ReplicatedLog`]. The member that was elected last stands in `World::servers` like
//! a single server, and so does a deposed leader that does not know of its successor. The followers are kept here.

mod deposed;
mod faults;
mod members;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use handfast_checker::history::Fact;
use handfast_protocol::ConnectionId;
use handfast_queue::leader::Space;
use handfast_state_machine::Event;
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_wal::disk::SplitMix64;

use super::event::SimEvent;
use super::{RunError, World};
use crate::plan::{Messages, Mutant};
use crate::probes::Probe;
use crate::replicated_log::{MEMBERS, ReplicatedLog};
use crate::server::{Server, ServerId};

#[derive(Clone)]
pub(super) struct Cluster {
    log: ReplicatedLog,
    /// The member that stands under the cluster's id in `World::servers`. It leads, unless an election is due.
    elected: usize,
    /// The member that stands under [`ServerId::Deposed`].
    deposed: Option<usize>,
    followers: BTreeMap<usize, Server>,
    /// The feature level of each member's program.
    levels: [u16; MEMBERS],
    /// Each member's read barriers, with the commit index at which they began.
    barriers: [Vec<(u64, usize)>; MEMBERS],
    refusal: Refusal,
    /// The steps that are among the pending events.
    scheduled: BTreeSet<ClusterStep>,
    /// The last epoch whose beginning is in the history, and whether the history says that the cluster is away.
    epoch: u64,
    is_away: bool,
    generator: SplitMix64,
    /// One of the cluster's own faults comes in one of this many steps.
    fault_interval: u64,
}

/// Whether the log refuses the leader's proposals (P61).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    None,
    Next,
    /// A proposal was refused, so the rest of the epoch's are not made.
    Happened,
}

/// A step of a cluster. The numbers name members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterStep {
    Elect,
    /// The leader hears that a proposal was refused.
    Refused,
    /// Entries or a snapshot reach a follower.
    Replicate(usize),
    /// A log is synced. A follower then applies what it knows to be committed.
    Sync(usize),
    /// A member that leads, or believes so, hears of committed entries and applies them.
    Apply(usize),
    PassBarrier(usize),
    /// A member can reach the others again. If it was deposed, it now learns of that.
    Reconnect(usize),
    Restart(usize),
}

impl Cluster {
    /// The id under which a member stands in `World::servers`, if it does.
    fn place(&self, id: ServerId, member: usize) -> Option<ServerId> {
        if self.deposed == Some(member) { Some(ServerId::Deposed) } else { (self.elected == member).then_some(id) }
    }
}

impl World {
    /// Replaces the single server with this id by three members.
    pub(super) fn form_cluster(&mut self, id: ServerId) {
        let scenario = &self.plan.scenario;
        let seed = scenario.random_faults.as_ref().map_or(0, |random_faults| random_faults.seed);
        let mut generator = SplitMix64::new(seed.rotate_left(32) ^ id as u64);
        let mut levels = [FEATURE_LEVEL; MEMBERS];
        levels[generator.below(MEMBERS as u64) as usize] -= u16::from(scenario.cluster > 1);
        let mut followers: BTreeMap<_, _> = (0..MEMBERS).map(|member| (member, self.empty_member(id))).collect();
        followers.values_mut().for_each(|server| server.start(self.now).expect("an empty store opens"));
        self.servers.insert(id, followers.remove(&0).expect("there is a first member"));
        self.watchers.entry(id).or_default();
        let cluster = Cluster {
            log: ReplicatedLog::default(),
            elected: 0,
            deposed: None,
            followers,
            levels,
            barriers: Default::default(),
            refusal: Refusal::None,
            scheduled: BTreeSet::new(),
            epoch: 0,
            is_away: true,
            fault_interval: faults::INTERVALS[generator.below(faults::INTERVALS.len() as u64) as usize],
            generator,
        };
        self.clusters.insert(id, cluster);
    }

    fn cluster(&mut self, id: ServerId) -> &mut Cluster {
        self.clusters.get_mut(&id).expect("only clusters of the scene are named")
    }

    /// Schedules the steps that have become possible, and records whether each cluster serves.
    pub(super) fn drive_clusters(&mut self) {
        if self.clusters.is_empty() {
            return;
        }
        let of_member = [ClusterStep::Replicate, ClusterStep::Sync, ClusterStep::Apply, ClusterStep::PassBarrier];
        for id in self.clusters.keys().copied().collect::<Vec<_>>() {
            let of_members = of_member.iter().flat_map(|step| (0..MEMBERS).map(step));
            for step in [ClusterStep::Elect, ClusterStep::Refused].into_iter().chain(of_members) {
                if self.is_possible(id, step) && self.cluster(id).scheduled.insert(step) {
                    self.push(SimEvent::Cluster { server: id, step });
                }
            }
            let is_away = !self.is_serving(id);
            match (std::mem::replace(&mut self.cluster(id).is_away, is_away), is_away) {
                (false, true) => self.record_unavailable(id.name()),
                (true, false) => self.record_available(id.name()),
                (false, false) | (true, true) => {}
            }
        }
    }

    fn is_possible(&self, id: ServerId, step: ClusterStep) -> bool {
        let cluster = &self.clusters[&id];
        let log = &cluster.log;
        let is_leading = |member| match cluster.deposed {
            Some(deposed) if deposed == member => !self.stalled.contains(&ServerId::Deposed),
            _ => log.leader() == Some(member),
        };
        match step {
            ClusterStep::Elect => log.leader().is_none() && log.has_quorum(),
            ClusterStep::Refused => cluster.refusal == Refusal::Happened,
            ClusterStep::Replicate(member) => log.lacking(member) > 0,
            ClusterStep::Sync(member) => log.has_unsynced(member) && (log.is_reachable(member) || is_leading(member)),
            ClusterStep::Apply(member) => is_leading(member) && log.can_apply(member),
            // A deposed leader has only the barriers that a quorum had confirmed in time.
            ClusterStep::PassBarrier(member) => cluster.barriers[member].first().is_some_and(|(_, index)| {
                let is_confirmed = log.has_quorum() || cluster.deposed == Some(member);
                is_confirmed && is_leading(member) && log.applied(member) >= *index
            }),
            ClusterStep::Reconnect(_) | ClusterStep::Restart(_) => true,
        }
    }

    pub(super) fn cluster_step(&mut self, id: ServerId, step: ClusterStep) -> Result<(), RunError> {
        self.cluster(id).scheduled.remove(&step);
        if !self.is_possible(id, step) {
            return Ok(());
        }
        match step {
            ClusterStep::Elect => self.elect(id),
            ClusterStep::Refused => self.begin_another_epoch(id),
            ClusterStep::Replicate(member) => self.replicate(id, member),
            ClusterStep::Sync(member) => self.sync_member(id, member),
            ClusterStep::Apply(member) => self.apply_at(id, member),
            ClusterStep::PassBarrier(member) => {
                let cluster = self.cluster(id);
                let (barrier, _) = cluster.barriers[member].remove(0);
                let place = cluster.place(id, member).expect("only a leader has barriers");
                self.step_server(place, Event::BarrierPassed { barrier })
            }
            ClusterStep::Reconnect(member) => self.reconnect(id, member),
            ClusterStep::Restart(member) => self.restart_member(id, member),
        }
    }

    /// Whether the cluster has a leader in its epoch and a quorum, and no client can end up at a deposed leader.
    pub(super) fn is_serving(&self, id: ServerId) -> bool {
        let cluster = &self.clusters[&id];
        let has_epoch = self.servers[&id].process.as_ref().is_some_and(|process| process.node().identity().is_some());
        has_epoch && cluster.log.has_quorum() && cluster.deposed.is_none()
    }

    pub(super) fn clusters_are_calm(&self) -> bool {
        self.clusters.iter().all(|(id, cluster)| self.is_serving(*id) && cluster.log.is_whole())
    }

    fn elect(&mut self, id: ServerId) -> Result<(), RunError> {
        let earlier = self.servers.remove(&id);
        let cluster = self.cluster(id);
        cluster.followers.extend(earlier.map(|earlier| (cluster.elected, earlier)));
        cluster.elected = cluster.log.elect(cluster.generator.next_u64());
        let (elected, is_first) = (cluster.elected, cluster.epoch == 0);
        let leader = cluster.followers.remove(&elected).expect("a deposed leader is not elected");
        self.servers.insert(id, leader);
        self.note(|| format!("      member {elected} of {id:?} is elected"));
        self.probes[Probe::Elections] += u64::from(!is_first);
        self.has_space(id, if self.low_on_space.contains(&id) { Space::Exhausted } else { Space::Ample });
        self.lead(id)
    }

    /// The leader proposes an epoch, at the level of the oldest program (P64).
    fn lead(&mut self, id: ServerId) -> Result<(), RunError> {
        let (now, mutant) = (self.now, self.plan.scenario.mutant);
        let cluster = self.cluster(id);
        let own = cluster.levels[cluster.elected];
        let level = if mutant == Mutant::OwnLevel { own } else { cluster.levels.into_iter().fold(own, u16::min) };
        let result = self.server(id).process.as_mut().expect("a leader is up").lead(now, level);
        self.settle(id, result)
    }

    /// The leader ends its epoch, and begins the next one in the same term.
    fn begin_another_epoch(&mut self, id: ServerId) -> Result<(), RunError> {
        self.end_epoch(id)?;
        self.cluster(id).refusal = Refusal::None;
        self.probes[Probe::Deposed] += 1;
        self.lead(id)
    }

    /// Ends an epoch in order: first in the node, and then its sessions (P74).
    fn end_epoch(&mut self, place: ServerId) -> Result<(), RunError> {
        if self.plan.scenario.mutant == Mutant::SessionsEndFirst {
            let open = self.sessions.iter().filter(|(_, session)| session.at == place && session.is_open);
            for connection in open.map(|(session, _)| ConnectionId(session.0)).collect::<Vec<_>>() {
                self.step_server(place, Event::Disconnected { connection })?;
            }
        }
        self.step_server(place, Event::Follow)?;
        self.close_sessions(place, Messages::Arrive);
        let (cluster, member) = self.member_at(place);
        cluster.barriers[member].clear();
        Ok(())
    }

    /// The cluster and the number of the member that stands under this id.
    fn member_at(&mut self, place: ServerId) -> (&mut Cluster, usize) {
        let cluster = self.cluster(self.role_of(place));
        let member = cluster.deposed.filter(|_| place == ServerId::Deposed).unwrap_or(cluster.elected);
        (cluster, member)
    }

    pub(super) fn propose(&mut self, place: ServerId, entry: Bytes) {
        let goes_on = self.plan.scenario.mutant == Mutant::IgnoresRefusals;
        let (cluster, member) = self.member_at(place);
        match if place == ServerId::Deposed { Refusal::None } else { cluster.refusal } {
            Refusal::None => cluster.log.append(member, Some(entry)),
            Refusal::Next => {
                cluster.refusal = if goes_on { Refusal::None } else { Refusal::Happened };
                self.probes[Probe::RefusedProposals] += 1;
            }
            Refusal::Happened => {}
        }
    }

    /// Keeps a refusal that was planned, and has not happened, away from the audit.
    pub(super) fn cancel_refusals(&mut self) {
        self.clusters.values_mut().for_each(|cluster| cluster.refusal = Refusal::None);
    }

    /// No quorum confirms the barrier of a deposed leader.
    pub(super) fn begin_barrier(&mut self, place: ServerId, barrier: u64) {
        if let Some(cluster) = self.clusters.get_mut(&place) {
            cluster.barriers[cluster.elected].push((barrier, cluster.log.committed().len()));
        }
    }

    /// Records the steps of transactions in the entries that have been committed since the last call.
    fn record_commits(&mut self, id: ServerId) {
        let entries = self.clusters[&id].log.committed()[self.watchers[&id].count() as usize..].to_vec();
        self.record_steps(id, &entries);
    }

    /// Records the beginning of the leader's epoch, and its state at that time (A18).
    fn record_epoch(&mut self, id: ServerId) {
        let identity = self.servers[&id].process.as_ref().and_then(|process| process.node().identity());
        let cluster = self.cluster(id);
        if let Some(identity) = identity.filter(|identity| identity.epoch > cluster.epoch) {
            cluster.epoch = identity.epoch;
            let member = cluster.elected;
            self.record_fact(id.name(), Fact::Leads { epoch: identity.epoch });
            self.compare_member(id, member);
        }
    }
}
