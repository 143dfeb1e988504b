//! A stranger speaks for a client, before each step of a run. He asks for the commit of its transaction and reports it committed,
//! or reports a doubt (P11). This must have no effect: all transactions end as they do without him.

use handfast_simulation::plan::{Back, Ending, Messages, Moment, Mutant, Plan, Scene, Strike, Victim, Way, Worded};
use handfast_simulation::probes::Probe;
use handfast_simulation::trial::try_plan;

/// Counts of transactions' ends. If they differ, the stranger has changed an outcome.
const ENDS: [Probe; 4] = [Probe::ToldCommitted, Probe::ToldRolledBack, Probe::FencedCommitted, Probe::FencedRolledBack];

/// The runs with a stranger that fail, or end differently from the run without him. He speaks before one step of each.
fn disturbed(scene: &Scene, victim: Victim) -> Vec<String> {
    let plan = Plan::new(scene.clone());
    let calm = try_plan(&plan).unwrap_or_else(|failed| panic!("{failed}"));
    let ends = ENDS.map(|probe| calm.probes[probe]);
    let (ending, messages, back) = (Ending::Kill, Messages::Arrive, Back::AtOnce);
    let at = |step| plan.struck(Strike { moment: Moment::Step(step), victim, ending, messages, back });
    let mut heard = 0;
    let differs = |step| match try_plan(&at(step)) {
        Err(failed) => Some(failed.to_string()),
        Ok(ran) => {
            heard += ran.probes[Probe::Meddled];
            let now = ENDS.map(|probe| ran.probes[probe]);
            (now != ends).then(|| format!("{}: {ENDS:?} are {now:?}, and without him {ends:?}", at(step)))
        }
    };
    let found = (0..calm.steps).filter_map(differs).collect();
    assert!(heard > 0, "he has never spoken");
    found
}

/// Each way with a database, with every level of combined requests.
fn scenes(mutant: Mutant) -> impl Iterator<Item = Scene> {
    let ways = Way::all().filter(|way| way.database().is_some());
    let scenes = ways.flat_map(|way| (0..5).map(move |combined| (way, combined)));
    scenes.map(move |(way, combined)| Scene { way, combined, mutant, ..Scene::default() })
}

#[test]
fn nothing_comes_of_what_a_stranger_says() {
    for scene in scenes(Mutant::None) {
        for victim in [Victim::Claim, Victim::Doubt] {
            assert_eq!(disturbed(&scene, victim), Vec::<String>::new(), "{scene}, {victim:?}");
        }
    }
}

#[test]
fn a_foreign_transaction_manager_ends_none_of_our_branches() {
    // In these ways the queues' work is prepared.
    let prepares = |way: &Way| way.is_standalone() || way.database().is_some_and(|kind| kind.is_last_resource());
    for way in Way::all().filter(prepares) {
        let scene = Scene { way, ..Scene::default() };
        assert_eq!(disturbed(&scene, Victim::Manager), Vec::<String>::new(), "{scene}");
    }
}

/// The test notices a coordinator that believes the stranger. There his claim passes for the database's answer, and his doubt
/// ends a commit that is still running.
#[test]
#[cfg_attr(not(feature = "mutants"), ignore = "the mistakes are made in a build with --features mutants alone")]
fn who_believes_a_stranger_is_seen() {
    use handfast_mutants::Mutant as Core;
    let sees = |mutant, victim| scenes(Mutant::Core(mutant)).any(|scene| !disturbed(&scene, victim).is_empty());
    assert!(sees(Core::CommitsForAnybody, Victim::Claim));
    assert!(sees(Core::BelievesAnybody, Victim::Doubt));
    assert!(sees(Core::EndsForAnybody, Victim::Manager));
}
