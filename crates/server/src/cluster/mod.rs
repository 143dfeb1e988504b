//! Clusters: several servers that form one queue manager or one coordinator. `handfast-replica` runs Raft. This module
//! connects the members, changes the membership, and relays clients to the leader.
//!
//! | topic | start at |
//! |---|---|
//! | the first start of a new member | [`join`] |
//! | a cluster from one configuration | [`discovery`] |
//! | connections between members, and who may open one | `transport`, `key` |
//! | what members tell each other | `messages`, `gossip`, `registry` |
//! | promotion, replacement and removal | `plan` decides, `supervisor` acts |
//! | a leader that cannot use a resource | `reach` |
//! | `handfast member` | `requests`, `report`, `checksums`, [`recover`] |
//! | clients at a follower | [`relay`], `backups` |
//! | copying the store to a member | [`snapshot`] |

mod backups;
mod checksums;
mod clocks;
pub mod discovery;
mod error;
mod gossip;
pub mod join;
mod key;
mod local_member;
mod machine_keys;
pub mod messages;
mod plan;
mod profile;
mod reach;
pub mod recover;
mod registry;
pub mod relay;
mod report;
mod requests;
pub mod snapshot;
mod standbys;
mod supervisor;
mod transport;

use std::sync::Arc;
use std::time::Instant;

use handfast_protocol::{CoordinatorId, Incarnation, Resource};
use handfast_queue::leader::Space;
use handfast_replica::Replica;
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_wire::v1;
use tokio::sync::{Mutex, Notify, watch};

pub use checksums::Checksums;
pub use error::ClusterError;
pub(crate) use key::is_member_hello;
pub use local_member::{LocalMember, MemberPort, RaftThread};
pub use profile::{ClusterSettings, MemberAddress, NotAMemberAddress, Profile};

use crate::limits::HEALTHY_BEHIND_MAX;
use crate::net::local_accounts::LocalAccounts;
use crate::runtime::clock_watch;
use crate::runtime::core_thread::Core;

/// This server's view of its cluster. A single server is a cluster of one without connections to other members.
#[derive(Debug)]
pub struct Cluster {
    profile: Arc<Profile>,
    core: Core,
    replica: Replica,
    checksums: Arc<Checksums>,
    /// `None` for a single server.
    member: Option<Arc<LocalMember>>,
    /// That of a single server. A member keeps its own with its status.
    definitions_problem: watch::Sender<Option<&'static str>>,
    first_join: Notify,
    /// Held during a comparison of the stores.
    comparing: Mutex<()>,
}

impl Cluster {
    pub fn new(
        profile: Arc<Profile>,
        core: Core,
        replica: Replica,
        checksums: Arc<Checksums>,
        member: Option<Arc<LocalMember>>,
    ) -> Cluster {
        let (definitions_problem, first_join) = (watch::Sender::new(None), Notify::new());
        Cluster {
            profile,
            core,
            replica,
            checksums,
            member,
            definitions_problem,
            first_join,
            comparing: Mutex::new(()),
        }
    }

    pub(crate) fn local_accounts(&self) -> LocalAccounts {
        LocalAccounts { groups: Arc::clone(&self.profile.trusted_groups), users: self.core.users() }
    }

    /// Whether this server belongs to a cluster. It stays a member when all others have been removed.
    pub fn is_member(&self) -> bool {
        self.member.is_some()
    }

    /// Whether this server serves requests itself.
    pub fn is_leader(&self) -> bool {
        self.core.epoch().is_some()
    }

    pub(crate) fn has_discovery(&self) -> bool {
        self.profile.discovery.is_some()
    }

    /// Whether the cluster serves no client yet, because not all servers of `--cluster` have joined (P140).
    pub fn is_forming(&self) -> bool {
        let Some(discovery) = &self.profile.discovery else { return false };
        let has_sole_voter = |member: &Arc<LocalMember>| member.registry.roster().voters.len() < 2;
        discovery.is_forming() || !self.is_leader() && self.member.as_ref().is_some_and(has_sole_voter)
    }

    /// Whether this server leads, or hears a leader and is not far behind it.
    pub fn is_healthy(&self) -> bool {
        let is_current = |member: &Arc<LocalMember>| member.behind().is_some_and(|behind| behind <= HEALTHY_BEHIND_MAX);
        !self.is_forming() && (self.is_leader() || self.member.as_ref().is_some_and(is_current))
    }

    /// The name of the queue manager or, if it has none, of this server.
    pub fn name(&self) -> String {
        self.manager_name().map_or_else(|| self.profile.description.name.clone(), ToString::to_string)
    }

    pub fn manager_name(&self) -> Option<&handfast_protocol::RemoteName> {
        self.profile.manager_name.as_ref()
    }

    /// This member's number. A single server has the number 1.
    pub fn number(&self) -> u64 {
        self.profile.number
    }

    /// The cluster's id and incarnation (P63).
    pub fn identity(&self) -> (CoordinatorId, Incarnation) {
        (CoordinatorId(self.profile.manager_id), self.profile.incarnation)
    }

    /// The members as the leader last reported them, or as this member sees them if there is no leader.
    pub fn members(&self) -> v1::Members {
        match &self.member {
            Some(member) => member.members(),
            None => {
                let others = self.definitions_problem.borrow().into_iter().chain(self.profile.forming_problem());
                let clock = clock_watch::problem(self.core.clock.status());
                let problems = clock.into_iter().chain(others.map(str::to_owned));
                report::of_single_server(&self.profile, problems.collect())
            }
        }
    }

    /// Replaces the list of resources and remotes that this member cannot use (P81).
    pub fn report_problems(&self, problems: Vec<String>) {
        if let Some(member) = &self.member {
            member.local().problems = problems;
        }
    }

    /// Names the registered resources, about which the members compare their checks (P81).
    pub(crate) fn set_resources(&self, resources: &[Resource]) {
        if let Some(member) = &self.member {
            member.local().reach.set_resources(resources.iter().map(|resource| resource.name.to_string()));
        }
    }

    pub(crate) fn record_check(&self, resource: &Resource, has_succeeded: bool) {
        if let Some(member) = &self.member {
            member.local().reach.record_check(resource.name.as_str(), has_succeeded, Instant::now());
        }
    }

    /// Whether the leader is another member, and cannot use a resource.
    pub(crate) fn leader_lacks_resource(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.local().reach.leader_lacks_resource())
    }

    /// Tells the others the digest of this server's `--definitions`, and returns whether most voters have the same.
    pub fn share_definitions(&self, digest: &[u8]) -> bool {
        let Some(member) = &self.member else { return true };
        digest.clone_into(&mut member.local().definitions);
        let (voters, heard) = (member.registry.roster().voters, member.registry.heard());
        let agrees = |id: &&u64| {
            **id == self.profile.number
                || heard.get(id).is_some_and(|heard| heard.is_reachable && heard.status.definitions == digest)
        };
        2 * voters.iter().filter(agrees).count() > voters.len()
    }

    /// Says in the list of members why this server's `--definitions` are not applied, or that they are.
    pub fn report_definitions(&self, problem: Option<&'static str>) {
        match &self.member {
            Some(member) => member.local().definitions_problem = problem,
            None => _ = self.definitions_problem.send_replace(problem),
        }
    }

    /// Records this server's disk space, and returns the space by which a leader accepts messages (P82).
    pub fn report_space(&self, space: Space, free_bytes: u64) -> Space {
        self.member.as_ref().map_or(space, |member| member.report_space(space, free_bytes))
    }

    /// The highest feature level that every member is known to support (P64).
    pub fn level(&self) -> u16 {
        self.member.as_ref().map_or(FEATURE_LEVEL, |member| member.common_level())
    }

    /// The URLs of all members but standbys, and the leader's URL. Both are empty for a single server.
    pub fn urls(&self) -> (Vec<String>, String) {
        let Some(member) = &self.member else { return Default::default() };
        let members = member.registry.members().into_values().filter(|member| !member.leaving && !member.standby);
        let mut urls: Vec<String> = Vec::new();
        for url in members.map(|member| member.url).filter(|url| !url.is_empty()) {
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        (urls, self.profile.description.url.clone())
    }

    /// The leader, if that is another member and reachable.
    pub(crate) fn other_leader(&self) -> Option<v1::MemberDescription> {
        let member = self.member.as_ref()?;
        let leader = (*member.leader.borrow())?;
        member.registry.description(leader)
    }

    /// Whether a standby does not answer, so that it may have been promoted (P154).
    pub(crate) fn has_absent_standby(&self) -> bool {
        let Some(member) = &self.member else { return false };
        let heard = member.registry.heard();
        let answers = |id: &u64| heard.get(id).is_some_and(|heard| heard.is_reachable);
        member.registry.members().iter().any(|(id, other)| other.standby && !answers(id))
    }

    /// Makes a leading member begin a new epoch, in which it attaches all resources again.
    pub(crate) fn end_epoch(&self) {
        if let Some(member) = &self.member {
            member.raft.end_tenure();
        }
    }

    /// Resolves when a single server has accepted a join, and must restart as the first member.
    pub async fn first_join(&self) {
        self.first_join.notified().await;
    }

    /// Transfers the leadership, if this member has it, and waits briefly for the successor. Without one, it waits
    /// briefly for the standbys.
    pub async fn hand_over(&self) {
        if let Some(member) = &self.member {
            member.hand_over().await;
            member.await_standbys().await;
        }
    }
}
