//! Injects each fault of a cluster's leader before each step of a short run.

use handfast_simulation::plan::{CommitMode, Keyword, Plan};
use handfast_simulation::trial::{Failed, try_plan};

/// The leader crashes, is paused, is deposed without knowing, ends its epoch, or has a proposal refused.
const FAULTS: [&str; 7] = [
    "kill:arrive:at-once",
    "nothing:lost:late",
    "pause:arrive:at-once",
    "deposed:arrive:soon",
    "deposed:arrive:late",
    "deposed:arrive:at-once",
    "deposed:lost:at-once",
];

/// The failures of the runs that have this fault before one of the scenario's steps.
fn failures(scenario: &str, fault: &str) -> impl Iterator<Item = Failed> {
    let steps = try_plan(&Plan::of_text(scenario).unwrap()).unwrap_or_else(|failed| panic!("{failed}")).steps;
    (0..steps).filter_map(move |step| try_plan(&Plan::of_text(&format!("{scenario} {step}:{fault}")).unwrap()).err())
}

#[test]
fn a_cluster_survives_each_fault_of_its_leader() {
    let is_nightly = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    let always = [CommitMode::Local, CommitMode::MarkerPostgres, CommitMode::TwoPhase];
    for commit_mode in CommitMode::all().filter(|mode| is_nightly || always.contains(mode)) {
        let scenario = format!("{} cluster=1", commit_mode.keyword());
        for victim in ["server"].into_iter().chain(commit_mode.is_standalone().then_some("coordinator")) {
            for fault in FAULTS {
                if let Some(failed) = failures(&scenario, &format!("{victim}:{fault}")).next() {
                    panic!("{failed}");
                }
            }
        }
    }
}

/// Here a message is a dead letter as soon as one consumer has vanished with it.
#[test]
fn p74_the_end_of_an_epoch_abandons_no_message() {
    let (scenario, fault) = ("local cluster=1 abandoned=1", "server:deposed:arrive:at-once");
    assert_eq!(failures(scenario, fault).next(), None);
    let with_mutant = format!("{scenario} mutant=sessions-end-first");
    assert!(failures(&with_mutant, fault).any(|failed| failed.kinds.contains("A9")));
}

#[cfg(feature = "mutants")]
mod mutants {
    use super::failures;

    /// The leader is paused before it commits a branch, and resumes when its successor has cleared the marker row.
    #[test]
    fn p80_a_report_that_is_not_applied_is_detected() {
        let mut failed = failures("two-phase cluster=1 mutant=reports-unapplied", "server:pause:arrive:at-once");
        assert!(failed.any(|failed| failed.kinds.contains("A12")));
    }
}
