//! Tries every single crash of the main job, in each way to commit. The scenes have two orders, two clients that want the same
//! order, an order that becomes a dead letter, a checkpoint after every entry, orders that fill the log's segments, and a next
//! stage, which needs no database and must not wait for one (A24). `HANDFAST_NIGHTLY` runs all scenes, `.ci/run` the most
//! productive ones.

use handfast_simulation::exhaustive::single;
use handfast_simulation::plan::{Scene, Sizes, Way};
use handfast_simulation::probes::Probe::{self, *};
use handfast_simulation::probes::Probes;

/// Tries all single crashes of the way's scenes. Some of them must reach the states in `rare`.
fn all(way: Way, rare: &[Probe]) {
    let scene = Scene { way, ..Scene::default() };
    // A standalone coordinator and its queue manager get separate requests, so nothing is combined there. A last resource adds
    // the level at which it gets the decision before it has done its work.
    let levels = match way.database() {
        _ if way.is_standalone() => 0..0,
        Some(kind) if kind.is_last_resource() => 3..5,
        _ => 3..4,
    };
    let combined: Vec<Scene> =
        levels.map(|combined| Scene { orders: 1, clients: 2, combined, ..scene.clone() }).collect();
    let mut scenes = vec![
        Scene { orders: 1, clients: 2, ..scene.clone() },
        Scene { poisons: 1, ..scene.clone() },
        Scene { imported: 1, ..scene.clone() },
    ];
    if std::env::var_os("HANDFAST_NIGHTLY").is_some() {
        scenes.extend([
            scene.clone(),
            Scene { orders: 1, sizes: Sizes { flush_every: 1, ..Sizes::default() }, ..scene.clone() },
            Scene { ballast: 1_500, ..scene.clone() },
            Scene { orders: 1, onward: 1, ..scene },
        ]);
    }
    let mut probes = Probes::default();
    for scene in scenes.into_iter().chain(combined.clone()) {
        let exhausted = single(&scene);
        if let Some(failed) = &exhausted.failed {
            panic!("{failed}");
        }
        let runs = exhausted.probes[Probe::Runs];
        println!(
            "{scene}: {} steps, {runs} runs, {} like another, {}",
            exhausted.steps, exhausted.alike, exhausted.pace
        );
        assert!(runs > 10 * exhausted.steps, "every step has many ways to be struck in");
        assert!(scene.ballast == 0 || exhausted.probes[Probe::Rolled] > 0, "the log fills no segment");
        probes.add(&exhausted.probes);
    }
    println!("{way:?}: {probes}");
    for probe in rare.iter().chain(&[Repeated]).chain(combined.first().map(|_| &BegunWithMessage)) {
        assert!(probes[*probe] > 0, "no crash reached {probe:?}: {probes}");
    }
}

/// Steps `local 1` to `6`.
#[test]
fn together_local() {
    all(Way::Local, &[EntriesReplayed, OutcomesAsked]);
}

/// Steps `marker 1` to `8`.
#[test]
fn together_marker_postgres() {
    all(Way::MarkerPostgres, &[InDoubtRecovered, FencedCommitted, FencedRolledBack, LateDecisions]);
}

/// The same steps, with the file, its client and the server on one machine (P15).
#[test]
fn together_marker_sqlite() {
    all(Way::MarkerSqlite, &[InDoubtRecovered, FencedCommitted, FencedRolledBack, VisibleEarly]);
}

/// The same steps at MariaDB.
#[test]
fn together_marker_mysql() {
    all(Way::MarkerMysql, &[InDoubtRecovered, FencedCommitted, FencedRolledBack, LateDecisions]);
}

/// Steps `one-log 1` to `7`.
#[test]
fn together_two_phase() {
    all(Way::TwoPhase, &[InDoubtRecovered, CommittedBefore, PreparedRolledBack]);
}

/// Steps `standalone 1` to `7`, with a last resource in `standalone 5`, and the steps of `branch` at the queue manager.
#[test]
fn standalone_marker() {
    all(Way::StandaloneMarker, &[InDoubtRecovered, FencedCommitted, FencedRolledBack, BranchesRecovered]);
}

/// The same steps, but the coordinator decides.
#[test]
fn standalone_two_phase() {
    all(Way::StandaloneTwoPhase, &[InDoubtRecovered, CommittedBefore, PreparedRolledBack, BranchesRecovered]);
}
