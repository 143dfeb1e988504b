//! Reads and limits a summary, which is untrusted input at the central server.

use handfast_json::MachineSummary;
use url::Url;

use crate::limits::{
    REPORT_INTERVAL_SECONDS, SUMMARY_BYTES_MAX, SUMMARY_ITEMS_MAX, SUMMARY_NAME_BYTES_MAX, SUMMARY_TEXT_BYTES_MAX,
};

/// Returns `None` for a body that is too large, or is no summary.
pub fn parse(body: &[u8]) -> Option<MachineSummary> {
    if body.len() > SUMMARY_BYTES_MAX {
        return None;
    }
    serde_json::from_slice(body).ok().map(limited)
}

/// Shortens the lists and texts so that the summary fits into [`SUMMARY_BYTES_MAX`], and drops an unsafe link.
pub fn limited(mut summary: MachineSummary) -> MachineSummary {
    let (shortest, longest) = REPORT_INTERVAL_SECONDS.into_inner();
    summary.interval_seconds = summary.interval_seconds.clamp(shortest, longest);
    summary.console_url = summary.console_url.as_deref().and_then(web_origin);
    shorten(&mut summary.version, SUMMARY_NAME_BYTES_MAX);
    summary.alerts.truncate(SUMMARY_ITEMS_MAX);
    for alert in &mut summary.alerts {
        shorten(&mut alert.title, SUMMARY_NAME_BYTES_MAX);
        shorten(&mut alert.text, SUMMARY_TEXT_BYTES_MAX);
    }
    summary.queues.truncate(SUMMARY_ITEMS_MAX);
    for queue in &mut summary.queues {
        shorten(&mut queue.name, SUMMARY_NAME_BYTES_MAX);
    }
    summary
}

/// Also replaces control characters, each of which would take six bytes in JSON.
fn shorten(text: &mut String, bytes_max: usize) {
    *text = text[..text.floor_char_boundary(bytes_max)].replace(char::is_control, " ");
}

/// The scheme, host and port of an http or https URL.
fn web_origin(text: &str) -> Option<String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    Some(url.origin().ascii_serialization()).filter(|origin| origin.len() <= SUMMARY_TEXT_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use handfast_json::{SummaryAlert, SummaryQueue};

    use super::*;

    #[test]
    fn the_largest_summary_of_a_sender_is_accepted() {
        for text in ["\"", "\0", "€"].map(|character| character.repeat(1_000)) {
            let summary = limited(MachineSummary {
                console_url: Some(format!("https://{}", "a".repeat(1_000))),
                interval_seconds: u64::MAX,
                dead_letters: u64::MAX,
                in_doubt: u64::MAX,
                alerts: vec![SummaryAlert { urgent: false, title: text.clone(), text: text.clone() }; 50],
                queues: vec![SummaryQueue { name: text.clone(), messages: u64::MAX }; 50],
                version: text,
            });
            assert_eq!((summary.interval_seconds, summary.backlog()), (3_600, u64::MAX));
            assert_eq!(parse(&serde_json::to_vec(&summary).unwrap()), Some(summary));
        }
    }

    #[test]
    fn a_link_is_the_origin_of_a_web_address() {
        assert_eq!(web_origin("https://ann:secret@shop:1801/a#sha256:00").as_deref(), Some("https://shop:1801"));
        for text in ["javascript:alert(1)", "data:text/html,a", "blob:https://shop/a", "//shop", "sign-out", ""] {
            assert_eq!(web_origin(text), None, "{text}");
        }
    }
}
