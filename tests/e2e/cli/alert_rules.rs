//! The Prometheus alert rules that the packages carry.

use std::process::Command;

use crate::harness::{Run, Server, http_get};

const RULES: &str = "packaging/prometheus/alerts.yml";

#[test]
fn the_server_exports_every_metric_that_a_rule_names() {
    let (server, rules) = (Server::start(), std::fs::read_to_string(RULES).unwrap());
    let scrape = http_get(server.address(), "/metrics");
    let words = rules.split(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    let named: Vec<&str> = words.filter(|word| word.starts_with("handfast_")).collect();
    assert!(named.len() > 20, "{named:?}");
    let missing = Vec::from_iter(named.into_iter().filter(|name| !scrape.contains(&format!("# TYPE {name} "))));
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
#[ignore = "nightly: it needs Prometheus"]
fn nightly_promtool_accepts_the_rules() {
    let checked = Run::of(Command::new("promtool").args(["check", "rules", RULES]));
    assert!(checked.done().contains("SUCCESS"), "{checked:?}");
}
