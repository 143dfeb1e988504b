//! The Prometheus alert rules that the packages carry.

use crate::harness::{Server, http_get};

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

/// `.ci/run lint` runs these tests with promtool.
#[test]
fn every_rule_fires_in_a_test() {
    let read = |name: &str| std::fs::read_to_string(RULES.replace("alerts", name)).unwrap();
    let tests = ["alerts_test", "backups_test"].map(read).concat();
    for name in read("alerts").lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname=\"{name}\"")), "{name}");
    }
}
