//! Checks of the Cargo manifests.

use toml::{Table, Value};

use super::STATE_MACHINES;
use crate::Repository;

const PAGE: &str = "docs/internals/dependencies.md";

/// The third-party crates that a state machine may use. `jiff` is used for parsing and calendar arithmetic only.
const DETERMINISTIC: [&str; 13] = [
    "base64",
    "bincode",
    "bytes",
    "bytesize",
    "crc32c",
    "hex",
    "jiff",
    "memchr",
    "serde",
    "serde_json",
    "sha2",
    "thiserror",
    "uuid",
];

/// Dependencies, each with the only crates that may use it. The root package has the empty path.
const CONFINED: [(&str, &[&str]); 7] = [
    ("rocksdb", &["crates/store-rocksdb", "tests/fault-env"]),
    ("openraft", &["crates/replica"]),
    ("handfast-server", &["", "crates/console", "crates/http", "fuzz"]),
    ("handfast-http", &["", "crates/console"]),
    ("handfast-console", &[""]),
    ("handfast-crash-test", &["", "fuzz"]),
    ("handfast-store-rocksdb", &["", "crates/server"]),
];

/// These crates check the implementation, so they must not share its code.
const INDEPENDENT: [&str; 2] = ["crates/checker", "tests/model"];

pub fn forbidden(repository: &Repository) -> Vec<String> {
    let workspace = table(repository.text("Cargo.toml").unwrap_or_default(), &["workspace", "dependencies"]);
    let mut violations = Vec::new();
    for (path, text) in repository.entries() {
        let Some(user) = path.strip_suffix("Cargo.toml").map(|path| path.trim_end_matches('/')) else { continue };
        let mut tables = vec![table(text, &["dependencies"])];
        tables.extend(table(text, &["target"]).keys().map(|target| table(text, &["target", target, "dependencies"])));
        for name in tables.iter().flat_map(Table::keys) {
            let location = workspace.get(name).and_then(|dependency| dependency.get("path")).and_then(Value::as_str);
            if let Some(reason) = objection(user, name, location) {
                violations.push(format!("{path}: must not depend on {name}: {reason}"));
            }
        }
    }
    violations
}

/// `location` is the directory of the dependency if it is one of our crates.
fn objection(user: &str, name: &str, location: Option<&str>) -> Option<&'static str> {
    let is_shipped = !user.starts_with("tests/") && user != "fuzz";
    let is_deterministic = location.map_or_else(
        || DETERMINISTIC.contains(&name),
        |location| STATE_MACHINES.contains(&location) || location == "crates/mutants",
    );
    if STATE_MACHINES.contains(&user) && !is_deterministic {
        Some("a state machine is deterministic")
    } else if is_shipped && location.is_some_and(|location| location.starts_with("tests/")) {
        Some("nothing under tests/ is shipped")
    } else if CONFINED.iter().any(|(confined, users)| *confined == name && !users.contains(&user)) {
        Some("it is confined to other crates")
    } else if INDEPENDENT.contains(&user) && location.is_some_and(|location| location != "protocol") {
        Some("a checker shares no code with what it checks")
    } else {
        None
    }
}

/// Every third-party crate has a row in [`PAGE`] that says why it is used.
pub fn undocumented(repository: &Repository) -> Vec<String> {
    let workspace = table(repository.text("Cargo.toml").unwrap_or_default(), &["workspace", "dependencies"]);
    let page = repository.text(PAGE).unwrap_or_default().replace('`', "");
    let missing =
        workspace.keys().filter(|name| !name.starts_with("handfast") && !page.contains(&format!("| {name} |")));
    missing.map(|name| format!("{PAGE}: {name} has no row")).collect()
}

/// Returns the nested table at `keys`, or an empty one.
fn table(manifest: &str, keys: &[&str]) -> Table {
    let nested = |mut outer: Table, key: &&str| outer.remove(*key)?.try_into().ok();
    manifest.parse().ok().and_then(|root| keys.iter().try_fold(root, nested)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forbidden_and_undocumented_dependencies_are_found() {
        let root = "[workspace.dependencies]\ntokio = '1'\nbytes = '1'\nhandfast-disks = { path = 'tests/disks' }";
        let repository = Repository::of(&[
            ("Cargo.toml", root),
            (PAGE, "| bytes | buffers |"),
            ("client/Cargo.toml", "[dependencies]\nhandfast-disks = '1'\n[target.unix.dependencies]\nrocksdb = '1'"),
            ("crates/queue/Cargo.toml", "[dependencies]\nbytes = '1'\ntokio = '1'\n[dev-dependencies]\nproptest = '1'"),
        ]);
        let expected = [
            "client/Cargo.toml: must not depend on handfast-disks: nothing under tests/ is shipped",
            "client/Cargo.toml: must not depend on rocksdb: it is confined to other crates",
            "crates/queue/Cargo.toml: must not depend on tokio: a state machine is deterministic",
        ];
        assert_eq!(forbidden(&repository), expected);
        assert_eq!(undocumented(&repository), [format!("{PAGE}: tokio has no row")]);
    }
}
