//! Writes the Prometheus text exposition format, version 0.0.4.

use std::fmt::{Display, Write};

use super::histogram::Histogram;

/// The body of a scrape response.
#[derive(Debug, Default)]
pub struct Page(String);

#[derive(Debug, Clone, Copy)]
pub enum MetricKind {
    /// The metric's name ends with `_total`.
    Counter,
    Gauge,
}

impl Page {
    pub fn into_text(self) -> String {
        self.0
    }

    /// Writes the `HELP` and `TYPE` lines that precede a metric's samples.
    pub fn head(&mut self, kind: MetricKind, name: &str, help: &str) {
        self.head_of(name, help, if matches!(kind, MetricKind::Counter) { "counter" } else { "gauge" });
    }

    /// Writes a metric with a single sample.
    pub fn single(&mut self, kind: MetricKind, name: &str, help: &str, value: u64) {
        self.head(kind, name, help);
        self.line(name, &[], value);
    }

    pub fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.head_of(name, help, "histogram");
        let (counted, bucket) = (histogram.counted(), format!("{name}_bucket"));
        for (bound, count) in counted.up_to {
            self.line(&bucket, &[("le", &bound.to_string())], count);
        }
        self.line(&bucket, &[("le", "+Inf")], counted.count);
        self.line(&format!("{name}_sum"), &[], counted.seconds);
        self.line(&format!("{name}_count"), &[], counted.count);
    }

    pub fn line(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.write(format_args!("{name}"));
        for (place, (label, of)) in labels.iter().enumerate() {
            let before = if place == 0 { '{' } else { ',' };
            self.write(format_args!("{before}{label}=\"{}\"", escaped(of).replace('"', "\\\"")));
        }
        self.write(format_args!("{} {value}\n", if labels.is_empty() { "" } else { "}" }));
    }

    fn head_of(&mut self, name: &str, help: &str, kind: &str) {
        self.write(format_args!("# HELP {name} {}.\n# TYPE {name} {kind}\n", escaped(help)));
    }

    fn write(&mut self, text: std::fmt::Arguments<'_>) {
        self.0.write_fmt(text).expect("writing to a string does not fail");
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn names_values_and_times_have_their_form() {
        let mut page = Page::default();
        page.single(MetricKind::Gauge, "queues", "Queues", 2);
        page.head(MetricKind::Counter, "sent_total", "A \\ and\na line");
        page.line("sent_total", &[("queue", "a\"b\\c\nd"), ("reason", "Purged")], 3);
        let text = "# HELP queues Queues.\n# TYPE queues gauge\nqueues 2\n\
                    # HELP sent_total A \\\\ and\\na line.\n# TYPE sent_total counter\n\
                    sent_total{queue=\"a\\\"b\\\\c\\nd\",reason=\"Purged\"} 3\n";
        assert_eq!(page.into_text(), text);

        let (mut page, histogram) = (Page::default(), Histogram::default());
        histogram.record(Duration::from_micros(300));
        page.histogram("took_seconds", "Time", &histogram);
        let text = page.into_text();
        assert!(text.starts_with("# HELP took_seconds Time.\n# TYPE took_seconds histogram\n"), "{text}");
        assert!(
            text.contains("\ntook_seconds_bucket{le=\"0.00025\"} 0\ntook_seconds_bucket{le=\"0.0005\"} 1\n"),
            "{text}"
        );
        let end = "took_seconds_bucket{le=\"+Inf\"} 1\ntook_seconds_sum 0.0003\ntook_seconds_count 1\n";
        assert!(text.ends_with(end), "{text}");
    }
}
