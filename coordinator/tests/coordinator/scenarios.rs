//! Runs the scenario files in `scenarios/`, each a list of commands with the coordinator's expected actions.
//!
//! ```text
//! # what the scenario shows, with the rule it shows (P11)
//! begin
//! ----
//! <begin> begun T1.1
//!
//! after 61s
//! ----
//! ...
//! ```
//!
//! `UPDATE=1 cargo test -p handfast-coordinator --test coordinator scenarios` rewrites the expected actions. Review the
//! diff before committing it.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::Harness;

#[test]
fn every_scenario_matches_its_expected_output() {
    let mut played = 0;
    let mut differing = Vec::new();
    for path in scenarios() {
        let written = fs::read_to_string(&path).unwrap();
        println!("{}", path.display());
        let now = play(&written);
        if now != written && std::env::var_os("UPDATE").is_some() {
            fs::write(&path, &now).unwrap();
        } else if now != written {
            differing.push(difference(&path, &written, &now));
        }
        played += 1;
    }
    assert!(played > 0, "no scenario was found");
    assert!(differing.is_empty(), "{}", differing.join("\n"));
}

fn scenarios() -> Vec<PathBuf> {
    let folder = Path::new("tests/scenarios");
    let mut paths: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Runs a scenario and returns its text with the actual actions. Each block has commands, `----`, actions and a blank
/// line.
fn play(written: &str) -> String {
    let mut harness = Harness::default();
    let mut played = String::new();
    let mut in_actions = false;
    for line in written.lines() {
        if in_actions {
            if line.is_empty() {
                in_actions = false;
                played.push('\n');
            }
        } else if line == "----" {
            in_actions = true;
            writeln!(played, "----").unwrap();
            for action in harness.actions() {
                writeln!(played, "{action}").unwrap();
            }
        } else {
            writeln!(played, "{line}").unwrap();
            if !line.is_empty() && !line.starts_with('#') {
                println!("  {line}");
                harness.perform(line);
            }
        }
    }
    played
}

fn difference(path: &Path, written: &str, now: &str) -> String {
    let lines = written.lines().zip(now.lines());
    let (number, (old, new)) =
        lines.enumerate().find(|(_, (old, new))| old != new).unwrap_or((0, ("(a part is missing)", "(see the whole)")));
    format!("{}:{}\n  written: {old}\n  now:     {new}\n", path.display(), number + 1)
}
