//! Decides when a member that leads Raft may serve (P60). A *tenure* begins when a quorum has answered the leader. It
//! ends when no quorum has answered for an election timeout, when Raft refuses a proposal (P61), when its disk or
//! store holds up the cluster, or when the leadership is transferred.
//!
//! openraft's leader goes on without a quorum. If only the replies to it are lost, its heartbeats would keep the
//! followers from electing another. So a leader without a quorum stays silent until a quorum answers a new connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::{RaftMetrics, ServerState};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::member::Member;
use super::type_config::{LogId, TypeConfig};
use crate::error::StopReason;
use crate::leadership::Leadership;
use crate::limits::{STALLED_AFTER, TENURE_CHECK_EVERY, TRANSFER_TIMEOUTS};
use crate::peers::Channel;

#[derive(Debug)]
pub(crate) struct Tenures {
    leadership: watch::Sender<Leadership>,
    election_timeout: Duration,
    started: Instant,
    is_silent: AtomicBool,
    may_campaign: AtomicBool,
    /// The last term whose leadership this member has given away. It has no further tenure in that term.
    resigned: AtomicU64,
}

impl Tenures {
    pub(super) fn new(election_timeout: Duration) -> Tenures {
        Tenures {
            leadership: watch::Sender::new(Leadership::Follower { leader: None }),
            election_timeout,
            started: Instant::now(),
            is_silent: AtomicBool::new(false),
            may_campaign: AtomicBool::new(true),
            resigned: AtomicU64::new(0),
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Ends this tenure, unless it is over already.
    pub(crate) fn end(&self, ended: u64) {
        self.leadership.send_if_modified(|leadership| {
            let is_current = matches!(leadership, Leadership::Leader { tenure, .. } if *tenure == ended);
            if is_current {
                *leadership = Leadership::Follower { leader: None };
            }
            is_current
        });
    }

    /// Ends the current tenure and rules out another one in its term. Returns `false` if there is none.
    pub(super) fn resign(&self) -> bool {
        self.leadership.send_if_modified(|leadership| {
            let Leadership::Leader { term, .. } = *leadership else { return false };
            self.resigned.store(term, Ordering::Relaxed);
            *leadership = Leadership::Follower { leader: None };
            true
        })
    }

    pub(super) fn is_silent(&self) -> bool {
        #[cfg(test)]
        if super::members_test::Mutant::NeverSilent.is_on() {
            return false;
        }
        self.is_silent.load(Ordering::Relaxed)
    }

    /// Whether this member started less than an election timeout ago. It does not campaign yet, because neither a
    /// leader nor the check of its clock may have reached it.
    fn is_new(&self) -> bool {
        self.started.elapsed() < self.election_timeout
    }

    pub(super) fn may_campaign(&self) -> bool {
        self.may_campaign.load(Ordering::Relaxed)
    }

    pub(super) fn set_may_campaign(&self, may_campaign: bool) {
        self.may_campaign.store(may_campaign, Ordering::Relaxed);
    }

    fn follow(&self, leader: Option<u64>) {
        let now = Leadership::Follower { leader };
        self.leadership.send_if_modified(|before| !std::mem::replace(before, now).is_same_as(before));
    }

    /// Begins a tenure with this number, unless one is running in this term or the member has resigned.
    fn lead(&self, term: u64, tenure: u64) {
        self.leadership.send_if_modified(|before| {
            let is_running = matches!(before, Leadership::Leader { term: running, .. } if *running == term);
            let begins = !is_running && self.resigned.load(Ordering::Relaxed) != term;
            if begins {
                *before = Leadership::Leader { term, tenure };
            }
            begins
        });
    }

    fn is_leading(&self) -> bool {
        matches!(*self.leadership.borrow(), Leadership::Leader { .. })
    }
}

/// The part of openraft's metrics that decides about a tenure.
struct Observed {
    /// The term, if this member is Raft's leader.
    leads: Option<u64>,
    /// Another member that leads.
    leader: Option<u64>,
    since_quorum: Option<Duration>,
    /// The last applied entry, if the log has later ones.
    waits_behind: Option<Option<LogId>>,
    /// The last entry that the leader's own log has synced.
    synced: Option<LogId>,
    committed: Option<LogId>,
}

impl From<&RaftMetrics<TypeConfig>> for Observed {
    fn from(metrics: &RaftMetrics<TypeConfig>) -> Observed {
        let is_alone = metrics.membership_config.voter_ids().eq([metrics.id]);
        #[cfg(test)]
        let is_alone = is_alone || super::members_test::Mutant::LeadsUnheard.is_on();
        let since_quorum = metrics.last_quorum_acked.map(|acked| openraft::Instant::elapsed(&*acked));
        let is_waiting = metrics.last_log_index > metrics.last_applied.map(|applied| applied.index);
        Observed {
            leads: (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term),
            leader: metrics.current_leader.filter(|&leader| leader != metrics.id),
            since_quorum: if is_alone { Some(Duration::ZERO) } else { since_quorum },
            waits_behind: is_waiting.then_some(metrics.last_applied),
            synced: metrics.replication.as_ref().and_then(|matched| *matched.get(&metrics.id)?),
            committed: metrics.local_committed,
        }
    }
}

/// A value, and the time since which it has been the same.
struct Unchanged<T>(T, Instant);

impl<T: PartialEq> Unchanged<T> {
    fn update(&mut self, value: T) -> Duration {
        if self.0 != value {
            *self = Unchanged(value, Instant::now());
        }
        self.1.elapsed()
    }
}

/// The time that a leader has waited for its own log to sync entries that the followers had committed already.
#[derive(Default)]
struct LateSyncs {
    synced: Option<LogId>,
    waits_since: Option<Instant>,
    /// The sum of the waits since the last sync that was in time.
    waited: Duration,
}

impl LateSyncs {
    /// A sync is late if it takes `late_after` longer than the followers'. Returns zero unless the leader waits now.
    fn update(&mut self, seen: &Observed, late_after: Duration) -> Duration {
        if std::mem::replace(&mut self.synced, seen.synced) != seen.synced {
            let late = self.waits_since.take().map(|since| since.elapsed()).filter(|&waited| waited > late_after);
            self.waited = late.map_or(Duration::ZERO, |late| self.waited + late);
        }
        if seen.committed <= seen.synced {
            return Duration::ZERO;
        }
        self.waited + self.waits_since.get_or_insert_with(Instant::now).elapsed()
    }
}

impl Member {
    /// Publishes this member's leadership until the node stops.
    pub(super) async fn supervise(self) {
        let (tenures, raft) = (Arc::clone(&self.tenures), &self.replica.node().raft);
        let (mut metrics, mut server) = (raft.metrics(), raft.server_metrics());
        let timeout = tenures.election_timeout;
        let (mut term, mut waiting) = (Unchanged(None, Instant::now()), Unchanged(None, Instant::now()));
        let (mut transferring, mut late_syncs) = (Unchanged(false, Instant::now()), LateSyncs::default());
        for next_tenure in 1.. {
            let seen = Observed::from(&*metrics.borrow_watched());
            let since_election = term.update(seen.leads);
            let stalled_for = waiting.update(seen.waits_behind.filter(|_| tenures.is_leading()));
            let stalled_for = waiting.0.map_or(Duration::ZERO, |_| stalled_for);
            match seen.leads {
                None => tenures.follow(seen.leader),
                Some(led) if seen.since_quorum.is_some_and(|since| since < timeout) => tenures.lead(led, next_tenure),
                // A new leader, or one that has been silent, has an election timeout to get its first replies.
                Some(_) if since_election < timeout => tenures.follow(None),
                Some(led) => {
                    self.stay_silent(led).await;
                    term.1 = Instant::now();
                }
            }
            if !tenures.is_leading() {
                late_syncs = LateSyncs::default();
            } else if stalled_for.max(late_syncs.update(&seen, timeout / 2)) > STALLED_AFTER.max(2 * timeout) {
                self.give_up_stalled_leadership().await;
                (waiting.1, late_syncs) = (Instant::now(), LateSyncs::default());
            }
            let has_resigned = seen.leads == Some(tenures.resigned.load(Ordering::Relaxed));
            // openraft would let a resigned leader campaign as soon as its transfer expires, ahead of the others.
            let campaigns = !tenures.is_new() && tenures.may_campaign() && !has_resigned;
            // Each call wakes the Raft core, whose metrics wake this loop.
            if raft.runtime_config().is_elect_enabled() != campaigns {
                raft.runtime_config().elect(campaigns);
            }
            if transferring.update(has_resigned) > TRANSFER_TIMEOUTS * timeout && has_resigned {
                self.replica.node().stop_for(StopReason::TransferFailed).await;
            }
            let awaits_quorum = seen.leads.is_some() && !tenures.is_leading();
            let is_running = tokio::select! {
                biased;
                changed = server.changed() => changed.is_ok(),
                changed = metrics.changed(), if awaits_quorum => changed.is_ok(),
                () = sleep(TENURE_CHECK_EVERY) => true,
            };
            if !is_running {
                break;
            }
        }
        tenures.leadership.send_replace(Leadership::Stopped { reason: self.replica.node().stop_reason() });
    }

    /// Sends nothing until a quorum has answered a new connection, or this member no longer leads `term`.
    async fn stay_silent(&self, term: u64) {
        if self.tenures.is_leading() {
            tracing::warn!("no quorum has answered for an election timeout: this member stops serving");
        }
        self.tenures.follow(None);
        self.tenures.is_silent.store(true, Ordering::Relaxed);
        let wait = self.replica.node().raft.wait(None);
        let deposed = wait.metrics(|metrics| Observed::from(metrics).leads != Some(term), "deposed");
        let answered = async {
            while !self.does_quorum_answer().await {
                sleep(self.tenures.election_timeout / 4).await;
            }
        };
        tokio::select! {
            biased;
            _ = deposed => {}
            () = answered => {}
        }
        self.tenures.is_silent.store(false, Ordering::Relaxed);
    }

    async fn does_quorum_answer(&self) -> bool {
        let membership = self.progress().membership;
        let others = membership.members.keys().copied().filter(|&id| id != self.id && membership.is_voter(id));
        let open = |id| async move { self.peers.open(id, Channel::Control).await.ok().map(|_| id) };
        let mut opened: FuturesUnordered<_> = others.map(open).collect();
        let mut answered = vec![self.id];
        while !membership.is_quorum(|id| answered.contains(&id)) {
            match opened.next().await {
                Some(id) => answered.extend(id),
                None => return false,
            }
        }
        true
    }

    /// Transfers the leadership to a voter that has every committed entry. Without one, the others are the cause.
    async fn give_up_stalled_leadership(&self) {
        let progress = self.progress();
        let others = progress.matched.iter().filter(|&(&id, _)| id != self.id && progress.membership.is_voter(id));
        if let Some((&to, _)) = others.filter(|&(_, &has)| has > progress.applied).max_by_key(|&(_, has)| has) {
            tracing::warn!("this member's disk or store is too slow: it transfers the leadership");
            self.transfer_leadership(to).await;
        }
    }
}
