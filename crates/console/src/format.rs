//! Formats numbers, durations and timestamps for display.

use std::fmt;
use std::time::Duration;

use handfast_protocol::Timestamp;

use handfast_server::wall_clock;

/// Formats a number with thousands separators.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `1 message`, `2,000 messages`.
pub fn counted(number: u64, one: &str, many: &str) -> String {
    format!("{} {}", grouped(number), if number == 1 { one } else { many })
}

/// Formats a duration rounded to a single unit, such as `12 min`.
pub fn approximate(span: Duration) -> String {
    let seconds = span.as_secs();
    match seconds {
        0..=89 => format!("{seconds} s"),
        90..=5_399 => format!("{} min", (seconds + 30) / 60),
        5_400..=129_599 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

/// Formats a per-second rate.
pub fn rate(a_second: f32) -> String {
    match a_second {
        none if none < 0.05 => "0".to_owned(),
        few if few < 9.95 => format!("{few:.1}"),
        // Rates are far below 2^24, where the last digit would be lost.
        many => grouped(many.round() as u64),
    }
}

/// A timestamp displayed relative to now, with the exact time as a tooltip.
#[derive(Debug, Clone, Copy)]
pub struct RelativeTime(pub Timestamp);

impl RelativeTime {
    pub fn text(self) -> String {
        let (now, at) = (wall_clock(), self.0);
        if at > now {
            format!("in {}", approximate(at.since(now)))
        } else {
            format!("{} ago", approximate(now.since(at)))
        }
    }
}

impl fmt::Display for RelativeTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, text) = (self.0, self.text());
        write!(f, "<time datetime=\"{at}\" title=\"{at}\">{text}</time>")
    }
}

/// The markup contains only fixed text and digits.
impl askama::filters::HtmlSafe for RelativeTime {}

/// Replaces control and bidirectional formatting characters in untrusted text with visible symbols.
pub fn visible(text: &str) -> String {
    let sign = |character: char| match character {
        '\n' | '\t' => character,
        '\r' => '\u{240d}',
        '\0'..='\u{1f}' => char::from_u32(0x2400 + character as u32).unwrap_or(char::REPLACEMENT_CHARACTER),
        '\u{7f}' => '\u{2421}',
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => char::REPLACEMENT_CHARACTER,
        character => character,
    };
    text.chars().map(sign).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_durations_are_formatted_compactly() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!(counted(1, "queue", "queues"), "1 queue");
        let spans = [0, 89, 90, 5_400, 129_600].map(|seconds| approximate(Duration::from_secs(seconds)));
        assert_eq!(spans, ["0 s", "89 s", "2 min", "2 h", "2 days"]);
        assert_eq!([0.0, 0.04, 0.25, 9.96, 1234.5].map(rate), ["0", "0", "0.2", "10", "1,235"]);
    }

    #[test]
    fn control_characters_become_visible() {
        assert_eq!(visible("a\0b\u{202e}c\nd"), "a\u{2400}b\u{fffd}c\nd");
    }
}
