//! Reports the git commit under test, because a failing seed reproduces only at the same commit.

use std::process::{Command, Stdio};
use std::sync::LazyLock;

/// The answer if git or its records are missing.
const NONE: &str = "unknown: no git checkout";

static COMMIT: LazyLock<String> = LazyLock::new(find);

/// Returns the checkout's commit, with the suffix `-dirty` if there are uncommitted changes. The result is cached, so a
/// long run should call this at its start, before the checkout can change.
pub fn commit() -> &'static str {
    &COMMIT
}

fn find() -> String {
    let mut git = Command::new("git");
    git.args(["describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"]);
    let text = git.stderr(Stdio::null()).output().ok().filter(|output| output.status.success());
    let text = text.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    text.unwrap_or_else(|| NONE.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_is_named_whole() {
        let commit = commit();
        let name = commit.trim_end_matches("-dirty");
        let is_whole = name.len() == 40 && name.chars().all(|digit| digit.is_ascii_hexdigit());
        assert!(is_whole || commit == NONE, "{commit}");
    }
}
