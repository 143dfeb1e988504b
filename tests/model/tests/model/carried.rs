//! Explores every state of two transactions whose database carries their sends, with and without its mutants.

use handfast_model::carried::{Carried, CarriedMutant, IN_ORDER, NOT_RETURNED, ONCE};

use crate::exploration::{assert_violates, explore};

#[test]
fn p261_a_lost_delegation_loses_repeats_and_reorders_no_send() {
    let states = explore(Carried { mutant: None }, "carried", Carried::has_ended);
    assert_eq!(states, 66_294, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for (mutant, property) in [
        (CarriedMutant::CarriesUnlogged, NOT_RETURNED),
        (CarriedMutant::CarriesBesideKey, IN_ORDER),
        (CarriedMutant::ForgetsDeliveries, NOT_RETURNED),
        (CarriedMutant::PassesCarriedSends, IN_ORDER),
        (CarriedMutant::DropsCarriedSends, ONCE),
        (CarriedMutant::AddsCarriedAgain, ONCE),
    ] {
        assert_violates(Carried { mutant: Some(mutant) }, property, mutant);
    }
}
