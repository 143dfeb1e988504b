//! Explores every state of the clusters with two leaders, with and without their mutants.

use handfast_model::leaders::marker::{Marker, MarkerMutant};
use handfast_model::leaders::participant::{ATOMIC, Participant, ParticipantMutant};
use stateright::{Checker, Model};

use crate::exploration::assert_violates;

#[test]
fn p73_a_participant_with_two_leaders_keeps_every_property() {
    let checker = Participant { mutant: None }.checker().spawn_bfs().join();
    checker.assert_properties();
    assert_eq!(checker.unique_state_count(), 38_695, "if the model has changed, update this number");
}

#[test]
fn p80_a_deposed_coordinator_may_fence_and_clear_late() {
    let checker = Marker { mutant: None }.checker().spawn_bfs().join();
    checker.assert_properties();
    assert_eq!(checker.unique_state_count(), 89, "if the model has changed, update this number");
}

#[test]
fn every_mutant_is_found_by_its_property() {
    for mutant in ParticipantMutant::ALL {
        assert_violates(Participant { mutant: Some(mutant) }, ATOMIC, mutant);
    }
    for (mutant, expected) in MarkerMutant::ALL {
        assert_violates(Marker { mutant: Some(mutant) }, expected, mutant);
    }
}
