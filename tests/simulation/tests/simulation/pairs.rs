//! Injects two crashes in quick succession, so that the second interrupts recovery (crash points 35, 39 and 51).
//!
//! Each commit mode has five scenarios: one transaction, two clients competing for an order, a dead-lettered order, a
//! checkpoint after every entry, and log segment rollover. There are three groups of tests:
//!
//! - In each scenario, every crash at each step and disk operation, followed by every crash soon after it.
//! - With one transaction, plain crashes only, but further apart. This covers a power loss after a killed server has
//!   read back entries that were only in the page cache, and has acted on them (crash point 51). A standalone
//!   coordinator takes three times as long as all other commit modes together, so it is included only if
//!   `HANDFAST_PAIRS_WITHIN` is set.
//! - In each scenario, a sample of the pairs of all faults, including pauses, delayed restarts and disk failures.
//!
//! `.ci/run` runs only the first group, with one transaction, one server and at most PostgreSQL. `HANDFAST_NIGHTLY`
//! and `--include-ignored` enable everything.
//!
//! `HANDFAST_PAIRS_WITHIN` sets the maximum number of steps between the two crashes; `all` removes the limit.
//! `HANDFAST_PAIRS_ONE_IN=N` makes the third group sample one in N first faults and one in N second faults; `1` selects
//! all. The nightly tier widens both settings.

use std::time::Instant;

use handfast_simulation::exhaustive::{Pairs, SearchResult, pairs};
use handfast_simulation::plan::{CommitMode, Plan, Scenario, Sizes};
use handfast_simulation::probes::Probe;

const WITHIN: &str = "HANDFAST_PAIRS_WITHIN";

/// The steps until a crashed server has recovered: every client hears that the server is gone, then the server starts
/// and reads its log.
fn until_recovered(scenario: &Scenario) -> u64 {
    u64::from(scenario.clients) + 1
}

/// This window also includes the first steps after recovery.
const PLAIN_WITHIN: u64 = 8;

/// A prime, so that the part has faults of every kind.
const ONE_IN: usize = 59;

/// The least number of pairs for each step. `CRASHES_MIN` is for pairs of crashes. `PRODUCT_MIN` is for pairs of all
/// faults, and for each step of the window; the smallest scenario has 558.
const CRASHES_MIN: u64 = 100;
const PRODUCT_MIN: u64 = 500;

/// First faults between two reports of progress.
const PROGRESS_EVERY: u64 = 100;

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

fn all(commit_mode: CommitMode) {
    let one = Scenario { commit_mode, orders: 1, ..Scenario::default() };
    let others = [
        Scenario { clients: 2, ..one.clone() },
        Scenario { orders: 2, poisons: 1, attempts: 1, ..one.clone() },
        Scenario { sizes: Sizes { flush_every: 1, ..Sizes::default() }, ..one.clone() },
        Scenario { padding: 1_500, ..one.clone() },
    ];
    // A standalone coordinator and its queue manager get separate requests, so nothing is combined there.
    let combined =
        if commit_mode.is_standalone() { None } else { Some(Scenario { clients: 2, combined: 3, ..one.clone() }) };
    let is_nightly = std::env::var_os("HANDFAST_NIGHTLY").is_some();
    if !is_nightly {
        let crashes = tried(&one, "crashes", Pairs::Crashes, within(until_recovered(&one)));
        assert!(crashes.probes[Probe::RecoveriesAgain] > crashes.steps, "recoveries are struck: {}", crashes.probes);
        return;
    }
    if !commit_mode.is_standalone() || std::env::var_os(WITHIN).is_some() {
        let plain = tried(&one, "plain crashes", Pairs::PlainCrashes, within(PLAIN_WITHIN));
        assert!(plain.probes[Probe::Runs] > CRASHES_MIN * plain.steps, "every step has many pairs: {}", plain.probes);
    }
    for scenario in std::iter::once(one).chain(others).chain(combined) {
        let (soon, part) = (until_recovered(&scenario), one_in());
        let crashes = tried(&scenario, "crashes", Pairs::Crashes, within(soon));
        assert!(crashes.probes[Probe::Runs] > CRASHES_MIN * crashes.steps, "steps have many: {}", crashes.probes);
        assert!(crashes.probes[Probe::RecoveriesAgain] > crashes.steps, "recoveries are struck: {}", crashes.probes);
        assert!(scenario.padding == 0 || crashes.probes[Probe::Rolled] > 0, "the log fills no segment");
        let any = tried(&scenario, "anything", Pairs::Every { one_in: part }, within(soon));
        let product = any.probes[Probe::Runs] * (part * part) as u64;
        assert!(product > PRODUCT_MIN * soon * any.steps, "this is no part of the product: {}", any.probes);
    }
}

/// Tries these pairs. None of them may fail.
fn tried(scenario: &Scenario, what: &str, kind: Pairs, within: u64) -> SearchResult {
    let search = pairs(scenario, kind, within, progress(what));
    if let Some(failed) = &search.failed {
        panic!("{failed}");
    }
    let SearchResult { probes, throughput, steps, alike, .. } = &search;
    let runs = probes[Probe::Runs];
    let within = if within == u64::MAX { "any number of".to_owned() } else { within.to_string() };
    println!(
        "{scenario}: {what} within {within} steps: {steps} steps, {runs} runs, {alike} like another, {throughput}; {probes}"
    );
    search
}

/// Reports the progress.
fn progress(what: &str) -> impl FnMut(&Plan, &SearchResult) {
    let (began, mut firsts) = (Instant::now(), 0);
    move |plan, search| {
        firsts += 1;
        if firsts % PROGRESS_EVERY == 0 {
            let runs = search.probes[Probe::Runs];
            println!("{what} after {firsts} first strikes: {runs} runs in {:.0?}, now {plan}", began.elapsed());
        }
    }
}

#[test]
fn together_local() {
    all(CommitMode::Local);
}

#[test]
fn together_marker_postgres() {
    all(CommitMode::MarkerPostgres);
}

#[test]
#[ignore = "nightly: the same steps at PostgreSQL run every time"]
fn nightly_together_marker_sqlite() {
    all(CommitMode::MarkerSqlite);
}

#[test]
#[ignore = "nightly: the same steps at PostgreSQL run every time"]
fn nightly_together_marker_mysql() {
    all(CommitMode::MarkerMysql);
}

#[test]
fn together_two_phase() {
    all(CommitMode::TwoPhase);
}

#[test]
#[ignore = "nightly: two servers make many more pairs"]
fn nightly_standalone_marker() {
    all(CommitMode::StandaloneMarker);
}

#[test]
#[ignore = "nightly: two servers make many more pairs"]
fn nightly_standalone_two_phase() {
    all(CommitMode::StandaloneTwoPhase);
}
