//! Tries two crashes in one run, the second soon after the first, so that recovery is struck while it runs (crash points 35, 39
//! and 51).
//!
//! Each way to commit has these scenes: one transaction, two clients that want the same order, an order that becomes a dead
//! letter, a checkpoint after every entry, and orders that fill the log's segments. The tests try:
//!
//! - in each scene, every crash at each step and each change of a disk, followed by every crash soon after it;
//! - with one transaction, only plain crashes, but with more steps between them. So power is lost after a killed server has read
//!   back entries that only its page cache had, and has acted on them (crash point 51). A standalone coordinator takes three
//!   times as long as all other ways together, so this part runs there only if `HANDFAST_PAIRS_WITHIN` is set;
//! - in each scene, a part of the pairs of all strikes, including pauses, late returns and failing disks.
//!
//! `.ci/run` tries only the first item, with one transaction. `HANDFAST_NIGHTLY` tries everything.
//!
//! Tests begin in the order of their names. So those with a standalone coordinator, which take longest, begin first.
//!
//! `HANDFAST_PAIRS_WITHIN` sets the largest number of steps between the two crashes. With `all` there is no limit.
//! `HANDFAST_PAIRS_ONE_IN` sets the part of the third item: one in so many first strikes, and one in so many second ones. `1`
//! stands for all of them. The nightly tier runs more of both.

use std::time::Instant;

use handfast_simulation::exhaustive::{Exhausted, Pairs, pairs};
use handfast_simulation::plan::{Plan, Scene, Sizes, Way};
use handfast_simulation::probes::Probe;

const WITHIN: &str = "HANDFAST_PAIRS_WITHIN";

/// The steps until a struck server has recovered: every client hears that the server is gone, then the server starts and reads
/// its log.
fn until_recovered(scene: &Scene) -> u64 {
    u64::from(scene.clients) + 1
}

/// This window also includes the first steps after recovery.
const PLAIN_WITHIN: u64 = 8;

/// A prime, so that the part has strikes of every kind.
const ONE_IN: usize = 59;

/// The least number of pairs for each step. `CRASHES_MIN` is for pairs of crashes. `PRODUCT_MIN` is for pairs of all strikes, and
/// for each step of the window.
const CRASHES_MIN: u64 = 100;
const PRODUCT_MIN: u64 = 800;

/// First strikes between two reports of progress.
const FIRSTS_A_WORD: u64 = 100;

fn within(stated: u64) -> u64 {
    match std::env::var(WITHIN).as_deref() {
        Ok("all") => u64::MAX,
        Ok(steps) => steps.parse().expect("HANDFAST_PAIRS_WITHIN is a number, or all"),
        Err(_) => stated,
    }
}

fn one_in() -> usize {
    let chosen = std::env::var("HANDFAST_PAIRS_ONE_IN");
    chosen.map_or(ONE_IN, |part| part.parse().expect("HANDFAST_PAIRS_ONE_IN is a number"))
}

fn all(way: Way) {
    let one = Scene { way, orders: 1, ..Scene::default() };
    let others = [
        Scene { clients: 2, ..one.clone() },
        Scene { orders: 2, poisons: 1, attempts: 1, ..one.clone() },
        Scene { sizes: Sizes { flush_every: 1, ..Sizes::default() }, ..one.clone() },
        Scene { ballast: 1_500, ..one.clone() },
    ];
    // A standalone coordinator and its queue manager get separate requests, so nothing is combined there.
    let combined = if way.is_standalone() { None } else { Some(Scene { clients: 2, combined: 3, ..one.clone() }) };
    let is_nightly = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    if !is_nightly {
        let crashes = tried(&one, "crashes", Pairs::Crashes, within(until_recovered(&one)));
        assert!(crashes.probes[Probe::RecoveriesAgain] > crashes.steps, "recoveries are struck: {}", crashes.probes);
        return;
    }
    if !way.is_standalone() || std::env::var_os(WITHIN).is_some() {
        let plain = tried(&one, "plain crashes", Pairs::PlainCrashes, within(PLAIN_WITHIN));
        assert!(plain.probes[Probe::Runs] > CRASHES_MIN * plain.steps, "every step has many pairs: {}", plain.probes);
    }
    for scene in std::iter::once(one).chain(others).chain(combined) {
        let (soon, part) = (until_recovered(&scene), one_in());
        let crashes = tried(&scene, "crashes", Pairs::Crashes, within(soon));
        assert!(crashes.probes[Probe::Runs] > CRASHES_MIN * crashes.steps, "steps have many: {}", crashes.probes);
        assert!(crashes.probes[Probe::RecoveriesAgain] > crashes.steps, "recoveries are struck: {}", crashes.probes);
        assert!(scene.ballast == 0 || crashes.probes[Probe::Rolled] > 0, "the log fills no segment");
        let any = tried(&scene, "anything", Pairs::Every { one_in: part }, within(soon));
        let product = any.probes[Probe::Runs] * (part * part) as u64;
        assert!(product > PRODUCT_MIN * soon * any.steps, "this is no part of the product: {}", any.probes);
    }
}

/// Tries these pairs. None of them may fail.
fn tried(scene: &Scene, what: &str, kind: Pairs, within: u64) -> Exhausted {
    let exhausted = pairs(scene, kind, within, progress(what));
    if let Some(failed) = &exhausted.failed {
        panic!("{failed}");
    }
    let Exhausted { probes, pace, steps, alike, .. } = &exhausted;
    let runs = probes[Probe::Runs];
    let within = if within == u64::MAX { "any number of".to_owned() } else { within.to_string() };
    println!(
        "{scene}: {what} within {within} steps: {steps} steps, {runs} runs, {alike} like another, {pace}; {probes}"
    );
    exhausted
}

/// Reports the progress.
fn progress(what: &str) -> impl FnMut(&Plan, &Exhausted) {
    let (began, mut firsts) = (Instant::now(), 0);
    move |plan, exhausted| {
        firsts += 1;
        if firsts % FIRSTS_A_WORD == 0 {
            let runs = exhausted.probes[Probe::Runs];
            println!("{what} after {firsts} first strikes: {runs} runs in {:.0?}, now {plan}", began.elapsed());
        }
    }
}

#[test]
fn together_local() {
    all(Way::Local);
}

#[test]
fn together_marker_postgres() {
    all(Way::MarkerPostgres);
}

#[test]
fn together_marker_sqlite() {
    all(Way::MarkerSqlite);
}

#[test]
fn together_marker_mysql() {
    all(Way::MarkerMysql);
}

#[test]
fn together_two_phase() {
    all(Way::TwoPhase);
}

#[test]
fn standalone_marker() {
    all(Way::StandaloneMarker);
}

#[test]
fn standalone_two_phase() {
    all(Way::StandaloneTwoPhase);
}
