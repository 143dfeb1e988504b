//! The periodic work that the server does for each member: it purges the log, and at the leader it takes the next step
//! of a membership change. Hosts join until the cluster has its planned size.

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_wal::disk::{Crash, Survival};
use tokio::time::timeout;

use super::super::checker::Violation;
use super::super::host::Host;
use super::super::{Mutant, TIMEOUT, time_of};
use super::World;
use crate::{Change, Member, Progress};

const SUPERVISE_EVERY: u64 = 10;

/// A host joins once in this many ticks, on average, if the cluster lacks one.
const JOIN_EVERY: u64 = 60;

/// A member that lacks at most this many committed entries may get a vote or the leadership.
const CURRENT_BEHIND_MAX: u64 = 20;

enum Step {
    Change(Change),
    Transfer(u64),
}

impl World {
    pub(super) fn add_host(&mut self) {
        self.last_member += 1;
        let mut host = Host::default();
        host.starts_at = Some(self.now);
        self.hosts.insert(self.last_member, host);
    }

    /// Asks for the removal of a member. A lost one never starts again.
    pub(super) fn remove(&mut self, id: u64, is_lost: bool) {
        self.log(|| format!("member {id} is to be removed"));
        self.host(id).is_leaving = true;
        if is_lost {
            self.counts.add("disks lost", 1);
            self.crash_for(id, Crash::PowerLoss(Survival::Nothing), 0);
            self.host(id).starts_at = None;
        }
    }

    fn staying(&self) -> BTreeSet<u64> {
        self.hosts.iter().filter(|(_, host)| !host.is_leaving).map(|(&id, _)| id).collect()
    }

    /// Whether the cluster has its planned size, every member votes, and none is to be removed.
    pub(super) fn is_complete(&self) -> bool {
        self.hosts.len() == self.plan.members
            && self.membership.voters == [self.staying()]
            && self.staying().len() == self.hosts.len()
    }

    /// Whether the member's log ends between the two entries of a change.
    pub(super) fn is_joint_at(&self, id: u64) -> bool {
        self.hosts[&id].member().is_some_and(|member| member.progress().membership.voters.len() > 1)
    }

    pub(super) fn supervise(&mut self) -> Result<(), Violation> {
        if self.happens(Some(JOIN_EVERY)) && self.staying().len() < self.plan.members {
            self.join();
        }
        if !self.now.is_multiple_of(SUPERVISE_EVERY) {
            return Ok(());
        }
        for id in self.ids() {
            let now = self.now;
            let is_running = self.process(id).is_some_and(|process| process.is_paused_until <= now);
            if let Some(member) = self.host(id).member().filter(|_| is_running) {
                self.supervise_member(id, member)?;
            }
        }
        for id in self.ids() {
            if self.host(id).is_leaving && !self.membership.members.contains_key(&id) {
                self.counts.add("members removed", 1);
                self.crash_for(id, Crash::ProcessKill, 0);
                self.hosts.remove(&id);
            }
        }
        Ok(())
    }

    /// The first join restarts the single server as a member.
    fn join(&mut self) {
        if !self.is_single {
            self.add_host();
        } else if let Some(single) = self.leader() {
            self.is_single = false;
            self.crash_for(single, Crash::ProcessKill, 1);
        }
    }

    fn supervise_member(&mut self, id: u64, member: Member) -> Result<(), Violation> {
        let progress = member.progress();
        for (other, &has) in &progress.matched {
            if let Some(host) = self.hosts.get_mut(other) {
                host.acknowledged = host.acknowledged.max(has.min(progress.committed));
            }
        }
        if progress.committed_membership.index > self.membership.index {
            self.membership.clone_from(&progress.committed_membership);
        }
        member.set_refuses_entries(self.now < self.host(id).is_full_until);
        let shell = self.process(id).expect("it runs").shell.clone();
        // A process needs a few ticks after a pause to notice how much time has passed.
        let has_just_resumed = self.process(id).expect("it runs").is_paused_until + SUPERVISE_EVERY > self.now;
        let (has_tenure, is_changing) = {
            let state = shell.state();
            (state.tenure.is_some(), state.is_changing_membership)
        };
        let is_heard = |other| other == id || self.network.last_heard(other, id) + TIMEOUT + SUPERVISE_EVERY > self.now;
        let has_quorum = progress.membership.is_quorum(is_heard) || progress.committed_membership.is_quorum(is_heard);
        if has_tenure && !has_quorum && !has_just_resumed {
            return Err(Violation(format!("member {id} serves without a quorum (P60)")));
        }
        match (has_tenure && !is_changing).then(|| self.next_step(id, &progress)).flatten() {
            Some(Step::Transfer(to)) => self.transfer(id, to),
            Some(Step::Change(change)) => {
                self.log(|| format!("member {id} proposes {change:?}"));
                shell.state().is_changing_membership = true;
                let member = member.clone();
                self.process(id).expect("it runs").spawn(async move {
                    // The next step repeats a change that has failed.
                    timeout(time_of(2 * TIMEOUT), member.change_membership(&progress.membership, change)).await.ok();
                    shell.state().is_changing_membership = false;
                });
            }
            None => {}
        }
        let all_have = self.hosts.values().map(|host| host.acknowledged).min().unwrap_or(0);
        let retained = self.plan.retained_bytes;
        self.process(id).expect("it runs").spawn(async move { member.purge_log(all_have, retained).await });
        Ok(())
    }

    /// The rules of P69, without the server's knowledge of which members are reachable.
    fn next_step(&self, leader: u64, Progress { committed, membership, matched, .. }: &Progress) -> Option<Step> {
        let voters = match membership.voters.as_slice() {
            [voters] => voters,
            _ if Mutant::LeavesJointConfiguration.is_on() => return None,
            joint => return Some(Step::Change(Change::SetVoters(joint.last()?.clone()))),
        };
        let staying = self.staying();
        if let Some(&id) = staying.iter().find(|id| membership.members.get(id).is_none_or(Bytes::is_empty)) {
            return Some(Step::Change(Change::Describe { id, description: format!("member {id}").into() }));
        }
        let is_current = |id: &u64| matched.get(id).is_some_and(|has| has + CURRENT_BEHIND_MAX >= *committed);
        if !staying.contains(&leader) {
            return voters.iter().copied().find(|id| staying.contains(id) && is_current(id)).map(Step::Transfer);
        }
        let mut wanted = Vec::from_iter(staying.iter().copied().filter(|id| voters.contains(id) || is_current(id)));
        // A replacement takes over the vote in one change.
        if wanted.len() < staying.len() || wanted.is_empty() {
            return None;
        }
        wanted.sort_by_key(|id| (*id != leader, !voters.contains(id)));
        let wanted = BTreeSet::from_iter(wanted.iter().copied().take(wanted.len() - (wanted.len() + 1) % 2));
        if wanted != *voters {
            return Some(Step::Change(Change::SetVoters(wanted)));
        }
        let leaving = membership.members.keys().copied().find(|id| !staying.contains(id));
        leaving.map(|id| Step::Change(Change::RemoveLearner(id)))
    }
}
