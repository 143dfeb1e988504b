//! Checks of the Rust sources.

use super::STATE_MACHINES;
use crate::Repository;

/// These crates are deterministic too, except for modules that opt out, such as the log's writer thread.
const MOSTLY_DETERMINISTIC: [&str; 4] = ["crates/checker", "crates/wal", "tests/model", "tests/simulation"];

/// Turns on the bans of `clippy.toml` for a crate.
const BANS: &str =
    "#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]";

/// Clippy can ban items, but not whole modules.
const IO_MODULES: [&str; 6] = ["std::env", "std::fs", "std::io", "std::net", "std::process", "std::thread"];

pub fn impure(repository: &Repository) -> Vec<String> {
    let roots = STATE_MACHINES.iter().chain(&MOSTLY_DETERMINISTIC).map(|name| format!("{name}/src/lib.rs"));
    let unguarded = roots.filter(|root| repository.text(root).is_some_and(|text| !text.contains(BANS)));
    let mut violations: Vec<String> = unguarded.map(|root| format!("{root}: lacks {BANS}")).collect();
    for (path, code) in shipped_code(repository) {
        if STATE_MACHINES.iter().any(|name| path.starts_with(&format!("{name}/src/"))) {
            let used = IO_MODULES.iter().filter(|module| code.contains(*module));
            violations.extend(used.map(|module| format!("{path}: a state machine must not use {module}")));
        }
    }
    violations
}

/// bincode is no longer maintained. Keeping it inside the codecs keeps it replaceable.
pub fn bincode_outside_codecs(repository: &Repository) -> Vec<String> {
    let outside =
        shipped_code(repository).filter(|(path, code)| code.contains("bincode::") && !path.contains("/codec"));
    outside.map(|(path, _)| format!("{path}: only a crate's codec may use bincode")).collect()
}

/// `.ci/nightly` selects the ignored tests by their names.
pub fn nightly_tests_that_never_run(repository: &Repository) -> Vec<String> {
    let mut violations = Vec::new();
    for (path, text) in repository.entries().filter(|(path, _)| path.ends_with(".rs")) {
        let mut lines = text.lines().map(str::trim_start);
        while lines.any(|line| line.starts_with("#[ignore = \"nightly")) {
            let name = lines.find_map(|line| line.split_once("fn ")?.1.split('(').next()).unwrap_or_default();
            if !name.starts_with("nightly_") {
                violations.push(format!("{path}: `{name}` never runs, because its name does not start with nightly_"));
            }
        }
    }
    violations
}

/// Yields each source file without its unit tests.
fn shipped_code(repository: &Repository) -> impl Iterator<Item = (&str, &str)> {
    let is_shipped = |path: &str| path.ends_with(".rs") && !path.contains("tests/") && !path.contains("_test");
    let sources = repository.entries().filter(move |(path, _)| is_shipped(path));
    sources.map(|(path, text)| (path, text.split_once("#[cfg(test)]\nmod tests").map_or(text, |(code, _)| code)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn io_in_a_state_machine_and_stray_bincode_are_found() {
        let repository = Repository::of(&[
            ("crates/queue/src/codec.rs", "use bincode::config;\n#[cfg(test)]\nmod tests { use std::fs; }"),
            ("crates/queue/src/lib.rs", "use std::net::TcpStream;\nuse bincode::config;"),
        ]);
        let expected = [
            format!("crates/queue/src/lib.rs: lacks {BANS}"),
            "crates/queue/src/lib.rs: a state machine must not use std::net".to_owned(),
        ];
        assert_eq!(impure(&repository), expected);
        assert_eq!(
            bincode_outside_codecs(&repository),
            ["crates/queue/src/lib.rs: only a crate's codec may use bincode"]
        );
    }

    #[test]
    fn a_nightly_test_without_the_prefix_is_found() {
        let tests = "#[ignore = \"nightly: slow\"]\nfn nightly_a() {}\n#[ignore = \"nightly: slow\"]\nasync fn b() {}";
        assert_eq!(
            nightly_tests_that_never_run(&Repository::of(&[("tests/slow.rs", tests)])),
            ["tests/slow.rs: `b` never runs, because its name does not start with nightly_"]
        );
    }
}
