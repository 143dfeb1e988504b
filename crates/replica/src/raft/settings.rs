//! The configuration of openraft, with the reason for each departure from its defaults.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::limits::{
    APPEND_ENTRIES_MAX, APPLIES_QUEUED_MAX, ELECTION_TIMEOUT_MAX_MS, ELECTION_TIMEOUT_MIN_MS, HEARTBEAT_INTERVAL_MS,
    HEARTBEATS_PER_TIMEOUT, MEMBER_QUEUED_MAX, NOTIFICATIONS_QUEUED_MAX, PROPOSALS_QUEUED_MAX,
};

/// The settings of a single server.
pub(crate) fn settings() -> Arc<Config> {
    validated(single())
}

/// The settings of a cluster's member. A follower that has heard the leader waits for `election_timeout`, and then for
/// a random time between half of it and all of it.
pub(crate) fn member_settings(election_timeout: Duration) -> Arc<Config> {
    let timeout_ms = u64::try_from(election_timeout.as_millis()).unwrap_or(u64::MAX);
    validated(Config {
        heartbeat_interval: timeout_ms / HEARTBEATS_PER_TIMEOUT,
        election_timeout_min: timeout_ms / 2,
        election_timeout_max: timeout_ms,
        // A restarted member has forgotten the leader that it heard, so it does not campaign at once (`tenure.rs`).
        enable_elect: false,
        // Without it, a member that returns from a partition would depose the leader.
        enable_pre_vote: Some(true),
        backoff: Some("20ms 40ms ...200ms".to_owned()),
        // The log is purged only on request, when no member needs it any more (P66).
        max_in_snapshot_log_to_keep: u64::MAX,
        // The Raft core must not wait for a slow state machine, or it would miss heartbeats (P84).
        notification_channel_size: Some(MEMBER_QUEUED_MAX),
        state_machine_channel_size: Some(MEMBER_QUEUED_MAX),
        ..single()
    })
}

fn validated(config: Config) -> Arc<Config> {
    Arc::new(config.validate().expect("the timeouts are in the order that limits.rs asserts"))
}

fn single() -> Config {
    Config {
        cluster_name: "handfast".to_owned(),
        heartbeat_interval: HEARTBEAT_INTERVAL_MS,
        election_timeout_min: ELECTION_TIMEOUT_MIN_MS,
        election_timeout_max: ELECTION_TIMEOUT_MAX_MS,
        // A snapshot is a flush mark. It is taken only when the store reports a flush, and the whole log below it is
        // then purged (P30).
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        purge_batch_size: 1,
        // A restarted leader would campaign at once, even if its clock is wrong (P78).
        enable_leader_restore: Some(false),
        max_append_entries: Some(APPEND_ENTRIES_MAX),
        api_channel_size: Some(PROPOSALS_QUEUED_MAX),
        api_batch_capacity: Some(APPEND_ENTRIES_MAX),
        notification_channel_size: Some(NOTIFICATIONS_QUEUED_MAX),
        state_machine_channel_size: Some(APPLIES_QUEUED_MAX),
        ..Config::default()
    }
}
