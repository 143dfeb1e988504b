//! Tests that outcomes expire after their retention period, and that the horizon records their expiry (P20).

use super::*;
use crate::limits::OUTCOMES_FORGOTTEN_AT_ONCE_MAX;

/// Outcomes expire by age in bounded steps, and the horizon rises to the highest expired id (P20).
#[test]
fn p20_outcomes_are_forgotten_by_age_in_bounded_steps() {
    let mut fixture = Fixture::new();
    let many = OUTCOMES_FORGOTTEN_AT_ONCE_MAX as u64 + 10;
    // Odd transactions are decided, and even ones leave no record.
    for sequence in 0..many {
        assert!(fixture.apply(1_000 + sequence, decide(identity(1).id(2 * sequence + 1), &[])).is_ok());
    }
    let day = u64::try_from(OUTCOMES_KEPT_FOR.as_millis()).unwrap();
    let due = |fixture: &Fixture, now| fixture.state.forgetting_due(&fixture.store, Timestamp(now)).unwrap();
    assert_eq!(due(&fixture, day + 1_000), None);
    let last = day + 1_000 + many;
    assert_eq!(due(&fixture, last), Some(Timestamp(1_000 + many)));

    let forget = Command::ForgetOutcomes { before: Timestamp(1_000 + many) };
    assert_eq!(fixture.apply(last, forget.clone()), Ok(Done::Recorded));
    fixture.check();
    let first_kept = identity(1).id(2 * OUTCOMES_FORGOTTEN_AT_ONCE_MAX as u64 + 1);
    let highest_forgotten = identity(1).id(first_kept.sequence - 2);
    assert_eq!(fixture.outcome(highest_forgotten), Recorded::Forgotten);
    assert_eq!(fixture.outcome(identity(1).id(2)), Recorded::Forgotten, "below the horizon nobody can tell");
    assert_eq!(fixture.outcome(identity(1).id(first_kept.sequence - 1)), Recorded::Unknown, "above it: presumed abort");
    assert_eq!(fixture.outcome(first_kept), decided(Outcome::Committed));

    assert_eq!(fixture.apply(last, forget), Ok(Done::Recorded));
    assert_eq!(fixture.outcome(first_kept), Recorded::Forgotten);
    assert_eq!(due(&fixture, last), None);
    fixture.check();
}

/// The outcomes of another incarnation or coordinator are unknown (P20, P3).
#[test]
fn p20_ids_of_others_are_forgotten_not_rolled_back() {
    let fixture = Fixture::new();
    let ours = identity(1).id(1);
    assert_eq!(fixture.outcome(ours), Recorded::Unknown);
    assert_eq!(fixture.outcome(GlobalId { incarnation: Incarnation(2), ..ours }), Recorded::Forgotten);
    assert_eq!(fixture.outcome(GlobalId { coordinator: CoordinatorId(Uuid::nil()), ..ours }), Recorded::Forgotten);
}
