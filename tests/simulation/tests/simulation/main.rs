//! Runs the deterministic simulation.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod catches;
mod chains;
mod clocks;
mod cluster;
mod combined;
mod consumer_limits;
mod default_order;
mod delivery;
#[cfg(feature = "mutants")]
mod detection;
mod determinism;
mod exhaustive;
mod features;
mod frameworks;
mod groups;
mod impostors;
mod incidents;
mod instructions;
mod lost_commits;
mod mutants;
mod outages;
mod outboxes;
mod pairs;
mod passing_on;
mod regressions;
mod removals;
mod replays;
mod restores;
mod routing;
mod rules;
mod savepoints;
mod selectors;
mod swarm;
mod upgrade;

use std::ops::Range;

use handfast_simulation::delivery::Violation;

/// The seeds of a test: those that `variable` names as `FIRST..END`, or else the first ones.
fn seeds(variable: &str, sample: u64, nightly: u64) -> Range<u64> {
    if let Ok(text) = std::env::var(variable) {
        let (first, end) = text.split_once("..").expect("the seeds are FIRST..END");
        return first.parse().unwrap()..end.parse().unwrap();
    }
    0..if std::env::var_os("HANDFAST_NIGHTLY").is_some() { nightly } else { sample }
}

/// Plays each seed, and panics at the first violation.
fn play_each<T>(seeds: Range<u64>, play: impl Fn(u64) -> Result<T, Violation>) -> Vec<T> {
    seeds.map(|seed| play(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))).collect()
}
