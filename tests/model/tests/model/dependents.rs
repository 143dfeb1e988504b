//! Explores every state of a transaction in three processes, with and without its mutants.

use handfast_model::dependents::{Dependents, DependentsMutant, WHOLE};

use crate::exploration::{assert_violates, explore};

#[test]
fn p106_a_transaction_that_is_passed_on_commits_all_or_nothing() {
    let states = explore(Dependents { mutant: None }, "dependents", Dependents::has_ended);
    assert_eq!(states, 148, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for mutant in DependentsMutant::ALL {
        assert_violates(Dependents { mutant: Some(mutant) }, WHOLE, mutant);
    }
}
