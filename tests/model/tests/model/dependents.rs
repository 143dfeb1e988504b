//! Explores every state of a transaction in three processes, with and without its mutants.

use handfast_model::dependents::{Dependents, DependentsMutant, WHOLE};
use stateright::{Checker, Model};

use crate::exploration::explore;

#[test]
fn p106_a_transaction_that_is_passed_on_commits_all_or_nothing() {
    let states = explore(Dependents { mutant: None }, "dependents", Dependents::has_ended);
    assert_eq!(states, 148, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for mutant in DependentsMutant::ALL {
        let checker = Dependents { mutant: Some(mutant) }.checker().spawn_bfs().join();
        assert!(checker.discovery(WHOLE).is_some(), "{mutant:?} is not found");
    }
}
