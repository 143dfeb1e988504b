//! Injects an impostor's commit request or outcome report before each step of a run (P11). Every transaction must end
//! exactly as it does without the impostor.

use handfast_simulation::plan::{
    CommitMode, FailureMode, InjectedFault, Keyword, Messages, Moment, Mutant, Plan, Recovery, Scenario, Victim,
};
use handfast_simulation::probes::Probe;
use handfast_simulation::trial::try_plan;

/// Counts of transactions' ends. If they differ, the impostor has changed an outcome.
const ENDS: [Probe; 4] =
    [Probe::ReportedCommitted, Probe::ReportedRolledBack, Probe::FencedCommitted, Probe::FencedRolledBack];

/// Returns the runs that fail or end differently when an impostor acts before one of the steps.
fn disturbed(scenario: &Scenario, victim: Victim) -> Vec<String> {
    let plan = Plan::new(scenario.clone());
    let fault_free = try_plan(&plan).unwrap_or_else(|failed| panic!("{failed}"));
    let ends = ENDS.map(|probe| fault_free.probes[probe]);
    let (mode, messages, back) = (FailureMode::Kill, Messages::Arrive, Recovery::AtOnce);
    let at = |step| plan.with_fault(InjectedFault { moment: Moment::Step(step), victim, mode, messages, back });
    let mut heard = 0;
    let differs = |step| match try_plan(&at(step)) {
        Err(failed) => Some(failed.to_string()),
        Ok(ran) => {
            heard += ran.probes[Probe::ImpostorRequests];
            let now = ENDS.map(|probe| ran.probes[probe]);
            (now != ends).then(|| format!("{}: {ENDS:?} are {now:?}, and without him {ends:?}", at(step)))
        }
    };
    let found = (0..fault_free.steps).filter_map(differs).collect();
    assert!(heard > 0, "he has never spoken");
    found
}

/// Each way with a database, with every level of combined requests.
fn scenarios(mutant: Mutant) -> impl Iterator<Item = Scenario> {
    let commit_modes = CommitMode::all().filter(|commit_mode| commit_mode.database().is_some());
    let scenarios = commit_modes.flat_map(|commit_mode| (0..5).map(move |combined| (commit_mode, combined)));
    scenarios.map(move |(commit_mode, combined)| Scenario { commit_mode, combined, mutant, ..Scenario::default() })
}

#[test]
fn an_impostor_changes_no_outcome() {
    for scenario in scenarios(Mutant::None) {
        for victim in [Victim::Claim, Victim::Doubt] {
            assert_eq!(disturbed(&scenario, victim), Vec::<String>::new(), "{scenario}, {victim:?}");
        }
    }
}

#[test]
fn a_foreign_transaction_manager_ends_none_of_our_branches() {
    // In these ways the queues' work is prepared.
    let prepares = |commit_mode: &CommitMode| {
        commit_mode.is_standalone() || commit_mode.database().is_some_and(|kind| kind.is_last_resource())
    };
    for commit_mode in CommitMode::all().filter(prepares) {
        let scenario = Scenario { commit_mode, ..Scenario::default() };
        assert_eq!(disturbed(&scenario, Victim::Manager), Vec::<String>::new(), "{scenario}");
    }
}

/// The test must detect a coordinator that trusts the impostor, whose report would replace the database's result or end
/// a running commit.
#[test]
#[cfg_attr(not(feature = "mutants"), ignore = "needs --features mutants")]
fn mutants_that_trust_an_impostor_are_detected() {
    use handfast_mutants::Mutant as Core;
    let sees =
        |mutant, victim| scenarios(Mutant::Core(mutant)).any(|scenario| !disturbed(&scenario, victim).is_empty());
    assert!(sees(Core::CommitsForAnybody, Victim::Claim));
    assert!(sees(Core::BelievesAnybody, Victim::Doubt));
    assert!(sees(Core::EndsForAnybody, Victim::Manager));
}
