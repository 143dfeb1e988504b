//! [`Member`], the public handle of a replica in a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use handfast_wal::LogWriter;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;

use super::member_network::MemberNetwork;
use super::node::reason;
use super::record::{log_index, public_membership};
use super::retention::CatchingUp;
use super::settings::member_settings;
use super::tenure::Tenures;
use super::type_config::{CommittedLeaderId, LogId};
use crate::error::{ChangeError, StartError};
use crate::leadership::Leadership;
use crate::limits::{ELECTION_TIMEOUTS, REPLY_WITHIN};
use crate::membership::{Change, Membership, Progress};
use crate::peers::Peers;
use crate::replica::{Mode, Replica};
use crate::state_machine::StateMachine;

#[derive(Debug, Clone)]
pub struct MemberConfig {
    /// The member's number, which is never reused (P68).
    pub id: u64,
    /// It is clamped to [`ELECTION_TIMEOUTS`].
    pub election_timeout: Duration,
}

/// A running member. Clones are handles of the same one. It stops with its [`Replica`].
#[derive(Clone, derive_more::Debug)]
#[debug("Member({id:?}, {replica:?})")]
pub struct Member {
    pub(super) id: u64,
    pub(super) replica: Replica,
    pub(super) peers: Arc<dyn Peers>,
    pub(super) tenures: Arc<Tenures>,
    pub(super) catching_up: CatchingUp,
    pub(super) refuses_entries: Arc<AtomicBool>,
    pub(super) received_snapshot: Arc<AtomicBool>,
}

impl Member {
    /// Starts the member, with Raft's tasks on the current runtime. It returns when the entries that are known to be
    /// committed are applied, and does not wait for a leader. A cluster begins with the log of a single server; a
    /// member with an empty log waits until a leader adds it.
    pub async fn start(
        MemberConfig { id, election_timeout }: MemberConfig,
        log: LogWriter,
        state_machine: impl StateMachine,
        peers: Arc<dyn Peers>,
    ) -> Result<Member, StartError> {
        let election_timeout = election_timeout.clamp(*ELECTION_TIMEOUTS.start(), *ELECTION_TIMEOUTS.end());
        let tenures = Arc::new(Tenures::new(election_timeout));
        let (catching_up, reply_within) = (CatchingUp::default(), REPLY_WITHIN.max(election_timeout));
        let network = MemberNetwork::new(Arc::clone(&peers), Arc::clone(&tenures), catching_up.clone(), reply_within);
        let (settings, mode) = (member_settings(election_timeout), Mode::Member(Arc::clone(&tenures)));
        let replica = Replica::open(id, settings, network, log, state_machine, mode).await?;
        let node = replica.node();
        let stopped = |fatal| StartError::Stopped(reason(&node.failure, &fatal));
        // The core has published its metrics by the time it answers.
        if node.voters().await.map_err(stopped)? == [id] {
            node.raft.trigger().elect(false).await.map_err(stopped)?;
        }
        let (refuses_entries, received_snapshot) = (Arc::default(), Arc::default());
        let member = Member { id, replica, peers, tenures, catching_up, refuses_entries, received_snapshot };
        tokio::spawn(member.clone().supervise());
        Ok(member)
    }

    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    pub fn progress(&self) -> Progress {
        let index = |log_id: Option<LogId>| log_id.map_or(0, |log_id| log_index(log_id.index));
        let receiver = self.replica.node().raft.metrics();
        let metrics = receiver.borrow_watched();
        let matched = metrics.replication.iter().flatten().filter(|(_, matched)| matched.is_some());
        Progress {
            committed: index(metrics.local_committed),
            applied: index(metrics.last_applied),
            membership: public_membership(&metrics.membership_config),
            committed_membership: public_membership(&metrics.committed_membership_config),
            matched: matched.map(|(&id, &matched)| (id, index(matched))).collect(),
        }
    }

    /// Waits until this member leads, and a member whose description `counts` has synced a committed entry above
    /// `index`. Returns the last such entry, or `None` if the replica has stopped.
    pub async fn await_synced(&self, index: u64, counts: impl Fn(&Bytes) -> bool) -> Option<u64> {
        let mut receiver = self.replica.node().raft.metrics();
        loop {
            let synced = {
                let metrics = receiver.borrow_watched();
                let matched = |id| *metrics.replication.as_ref()?.get(id)?;
                let members = metrics.membership_config.membership().nodes();
                // An entry that is not committed could still be replaced by another with the same index.
                let synced = members.filter_map(|(id, description)| {
                    let synced = log_index(matched(id)?.index.min(metrics.local_committed?.index));
                    (synced > index && counts(description)).then_some(synced)
                });
                synced.max()
            };
            if synced.is_some() {
                return synced;
            }
            receiver.changed().await.ok()?;
        }
    }

    /// The index of the last entry in this member's log.
    pub fn last_index(&self) -> u64 {
        self.replica.log().last_index()
    }

    /// Whether a snapshot waits to be installed. The replica takes no part in Raft any more, and is about to stop.
    pub fn has_received_snapshot(&self) -> bool {
        self.received_snapshot.load(Ordering::Relaxed)
    }

    /// Changes the membership if it is still `from`, and returns when the change is applied here (P69).
    pub async fn change_membership(&self, from: &Membership, change: Change) -> Result<(), ChangeError> {
        let change = match change {
            Change::Describe { id, description } => ChangeMembers::SetNodes(BTreeMap::from([(id, description)])),
            Change::SetVoters(voters) => ChangeMembers::ReplaceAllVoters(voters),
            Change::RemoveLearner(id) => ChangeMembers::RemoveNodes(BTreeSet::from([id])),
        };
        let last_membership_log_id =
            from.index.checked_sub(1).map(|index| LogId::new(CommittedLeaderId::new(from.term), index));
        let node = self.replica.node();
        let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id }];
        match node.raft.change_membership_if(change, true, unchanged).await {
            Ok(_) => Ok(()),
            Err(RaftError::Fatal(fatal)) => Err(ChangeError::Stopped(reason(&node.failure, &fatal))),
            Err(RaftError::APIError(
                refused @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)),
            )) => Err(ChangeError::Refused(refused.to_string())),
            Err(RaftError::APIError(_)) => Err(ChangeError::NotLeader),
        }
    }

    /// Ends this member's tenure, if it has one, and asks the voter `to` to campaign at once. If that member does not
    /// answer, an ordinary election follows.
    pub async fn transfer_leadership(&self, to: u64) {
        if to != self.id && self.tenures.resign() {
            // An error means that the replica has stopped, which its leadership reports.
            self.replica.node().raft.trigger().transfer_leader(to).await.ok();
        }
    }

    /// Ends this member's tenure. It begins another one at once if it is still the leader.
    pub fn end_tenure(&self) {
        let leadership = self.replica.leadership().borrow().clone();
        if let Leadership::Leader { tenure, .. } = leadership {
            self.tenures.end(tenure);
        }
    }

    /// A member whose clock is wrong must not become the leader (P78). It still votes.
    pub fn set_may_campaign(&self, may_campaign: bool) {
        self.tenures.set_may_campaign(may_campaign);
    }

    /// A member whose disk is nearly full takes no entries from the leader, because a full log would stop it (P82).
    pub fn set_refuses_entries(&self, refuses: bool) {
        self.refuses_entries.store(refuses, Ordering::Relaxed);
    }
}
