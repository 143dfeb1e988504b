//! Tests the drain of an outbox.
//!
//! `cargo test -p handfast-simulation --features mutants --test simulation outboxes::`

use handfast_simulation::outboxes::{Reader, play};

const SEEDS: u64 = 200;

#[test]
fn each_row_is_sent_once_and_in_order() {
    let runs =
        (0..SEEDS).map(|seed| play(Reader::Drain, seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault:?}")));
    let (repeated, operators) = runs.fold((0, 0), |sums, run| (sums.0 + run.repeated_rows, sums.1 + run.operators));
    assert!(repeated > SEEDS && operators > SEEDS / 4, "{repeated} rows came back, and {operators} operators");
}

#[test]
fn each_row_of_a_trigger_is_sent_once_and_in_order() {
    let run = |seed| play(Reader::Trigger, seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault:?}"));
    assert!((0..SEEDS / 4).map(|seed| run(seed).repeated_rows).sum::<u64>() > SEEDS / 4);
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_is_detected() {
    use handfast_mutants::{Mutant, choose};

    let expected = [
        (Mutant::OvertakesBatch, "rows out of order"),
        (Mutant::DrainsAsAnyone, "a drain as the wrong user"),
        (Mutant::RedirectsOutbox, "a redirected outbox"),
        (Mutant::TrustsRowHeader, "a forged row id"),
        (Mutant::ForgetsSentRows, "a repeated row"),
        (Mutant::RemembersUnsentRows, "a lost row"),
        (Mutant::HoldsReturnedRows, "rows out of order"),
        (Mutant::DrainsUnverified, "a repeated row"),
        (Mutant::DrainsBeyondRows, "a repeated row"),
    ];
    let of_triggers =
        [Mutant::ForgetsTableRows, Mutant::SendsRowsUnverified].map(|it| (Reader::Trigger, (it, "a repeated row")));
    for (reader, (mutant, fault)) in expected.map(|it| (Reader::Drain, it)).into_iter().chain(of_triggers) {
        choose(Some(mutant));
        let seen =
            (0..SEEDS).find(|seed| play(reader, *seed).is_err_and(|violation| violation.fact.starts_with(fault)));
        choose(None);
        assert!(seen.is_some(), "{mutant:?}");
    }
}
