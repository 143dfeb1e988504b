//! Fuzzes the reader of the summaries that other machines send with `--report-to`.

use handfast_server::reports::summary::parse;

/// An accepted summary has a safe link, and is accepted again after it has been stored.
pub fn check(bytes: &[u8]) {
    let Some(summary) = parse(bytes) else { return };
    let is_web = |url: &str| url.starts_with("http://") || url.starts_with("https://");
    assert!(summary.console_url.as_deref().is_none_or(is_web), "{summary:?}");
    let stored = serde_json::to_vec(&summary).expect("a summary has only texts and numbers");
    assert_eq!(parse(&stored), Some(summary));
}
