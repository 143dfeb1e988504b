//! Checks that `tests/features` reaches all dependencies of the workspace, with all their features.

use std::collections::BTreeSet;
use std::process::Command;

/// The third-party packages that the selection builds, each with its features.
fn dependencies(selection: &str) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    // Without a target, the tree merges build dependencies with ordinary ones.
    tree.args([
        "tree",
        "--locked",
        "--offline",
        "--target=host-tuple",
        "--prefix=none",
        "--format={p} [{f}]",
        selection,
    ]);
    let output = tree.output().expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = String::from_utf8_lossy(&output.stdout);
    let third_party = lines.lines().filter(|line| !line.is_empty() && !line.contains(" (/"));
    third_party.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn one_package_selects_the_features_of_the_workspace() {
    let (workspace, own) = (dependencies("--workspace"), dependencies("--package=handfast-test-features"));
    assert!(!own.is_empty());
    let missing: Vec<_> = workspace.difference(&own).collect();
    assert!(missing.is_empty(), "add what needs these to tests/features/Cargo.toml: {missing:#?}");
}
