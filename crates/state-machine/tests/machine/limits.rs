//! The limits that apply reads are part of the feature level (P65).

use std::time::Duration;

use handfast_access::limits as access;
use handfast_coordinator::limits as coordinator;
use handfast_protocol::limits as protocol;
use handfast_queue::limits as queue;
use handfast_state_machine::limits as machine;

/// Members of two versions must make the same store from one log. To change one of these limits, raise the feature
/// level, and keep the old value for entries of the earlier levels.
#[test]
fn p65_the_limits_of_apply_are_unchanged() {
    assert_eq!(queue::QUEUES_MAX, 100_001);
    assert_eq!(queue::INLINE_BODY_BYTES_MAX, 64 << 10);
    assert_eq!(queue::PREPARED_INLINE_BYTES_MAX, 4 << 10);
    assert_eq!(queue::BODY_PART_BYTES, 256 << 10);
    assert_eq!(queue::STAGE_PARTS_MAX, 64);
    assert_eq!(queue::SWEEP_MESSAGES_MAX, 1_000);
    assert_eq!(queue::SWEEP_BYTES_MAX, 4 << 20);
    assert_eq!(queue::SWEEP_CHUNK, 64);
    assert_eq!(queue::GROUPS_MAX, 10_000);
    assert_eq!(queue::GROUP_ERROR_BYTES_MAX, 200);
    assert_eq!(queue::IDEMPOTENCY_KEYS_MAX, 1_000_000);
    assert_eq!(queue::IDEMPOTENCY_KEY_TTL, Duration::from_hours(24));
    assert_eq!(queue::IDEMPOTENCY_EVICTION_BATCH, 4);
    assert_eq!(queue::PRODUCERS_MAX, 10_000);
    assert_eq!(queue::PRODUCER_WINDOW, 1_000);
    assert_eq!(queue::REMOTES_MAX, 10_000);
    assert_eq!(queue::LEADERSHIPS_MAX, 64);
    assert_eq!(queue::REFUSALS_RETAINED, 1_000);
    assert_eq!(queue::CLEARED_AHEAD, 10_000);

    assert_eq!(coordinator::BRANCHES_MAX, 16);
    assert_eq!(coordinator::RESOURCES_MAX, 1_000);
    assert_eq!(coordinator::OUTCOMES_KEPT_FOR, Duration::from_hours(24));
    assert_eq!(coordinator::OUTCOMES_KEPT_MAX, 1_000_000);
    assert_eq!(coordinator::OUTCOMES_FORGOTTEN_AT_ONCE_MAX, 1_000);

    assert_eq!(access::MEMBERS_MAX, 100_000);
    assert_eq!(access::KEYS_OF_USER_MAX, 100);
    assert_eq!(access::KEYS_MAX, 100_000);
    assert_eq!(access::GROUPS_OF_MEMBER_MAX, 100);
    assert_eq!(access::GRANTS_MAX, 100_000);
    assert_eq!(access::COORDINATORS_MAX, 1_000);
    assert_eq!(access::TEXT_BYTES_MAX, 256);

    assert_eq!(machine::ATTACHMENTS_MAX, 10_000);
    assert_eq!(machine::MESSAGES_NAMED_MAX, 10);

    assert_eq!(protocol::BODY_BYTES_MAX, 64 << 20);
    assert_eq!(protocol::ERROR_TEXT_BYTES_MAX, 2 << 10);
}
