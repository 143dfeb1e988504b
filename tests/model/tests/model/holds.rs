//! Explores every state of two commits at another queue manager, with and without its mutants.

use handfast_model::holds::{Holds, HoldsMutant, IN_ORDER, ROWS_FIRST};

use crate::exploration::{assert_violates, explore, walk};

#[test]
fn p200_messages_follow_their_rows_and_keep_the_order_of_the_decisions() {
    let states = explore(Holds { mutant: None }, "holds", Holds::has_ended);
    assert_eq!(states, 5120, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for (mutant, property) in [(HoldsMutant::IgnoresHold, ROWS_FIRST), (HoldsMutant::SkipsWaiting, IN_ORDER)] {
        assert_violates(Holds { mutant: Some(mutant) }, property, mutant);
    }
}

#[test]
fn p201_a_held_branch_that_is_not_listed_stays_after_a_restore() {
    assert!(walk(&Holds { mutant: Some(HoldsMutant::HidesHeld) }, Holds::has_ended).stuck > 0);
}
