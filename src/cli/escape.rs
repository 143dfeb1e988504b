//! Escapes untrusted text for terminals and logs, so that it cannot move the cursor, forge a line, or reorder
//! surrounding text.

use std::fmt::Write as _;
use std::io::{self, Write};

/// C0 and C1 controls, line and paragraph separators, and the controls of bidirectional text.
fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The text on one line, with escapes such as `\n` and `\u{1b}`.
pub fn one_line(text: &str) -> String {
    escaped(text, &[])
}

/// As [`one_line`], but line ends and tabs stay.
pub fn lines(text: &str) -> String {
    escaped(&text.replace("\r\n", "\n"), &['\n', '\t'])
}

fn escaped(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unsafe(c) && !kept.contains(&c) {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Passes the UTF-8 in `bytes` through `escape`, and shows all other bytes as `\xNN`.
pub fn bytes(bytes: &[u8], escape: fn(&str) -> String) -> String {
    let mut escaped = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        escaped.push_str(&escape(chunk.valid()));
        write!(escaped, "{}", chunk.invalid().escape_ascii()).ok();
    }
    escaped
}

/// Writes JSON with `\uNNNN` for the unsafe characters that serde leaves as they are. The value stays the same. Each write
/// has to consist of whole characters, as those of serde and of the log do.
#[derive(Debug)]
pub struct SafeJson<W> {
    out: W,
    escapes: bool,
}

impl<W: Write> SafeJson<W> {
    /// Without `escapes` all bytes pass unchanged.
    pub fn new(out: W, escapes: bool) -> SafeJson<W> {
        SafeJson { out, escapes }
    }
}

impl<W: Write> Write for SafeJson<W> {
    fn write(&mut self, json: &[u8]) -> io::Result<usize> {
        if !self.escapes {
            return self.out.write(json);
        }
        let mut escaped = String::with_capacity(json.len());
        for c in String::from_utf8_lossy(json).chars() {
            // A line feed in JSON is layout: serde has escaped those in strings.
            if is_unsafe(c) && c != '\n' {
                write!(escaped, "\\u{:04x}", u32::from(c)).ok();
            } else {
                escaped.push(c);
            }
        }
        self.out.write_all(escaped.as_bytes())?;
        Ok(json.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Müller\r\n\t\u{1b}[2J\r\u{9b}\u{7f}\u{202e}\u{2028}";

    #[test]
    fn controls_become_visible() {
        assert_eq!(one_line(TEXT), r"Müller\r\n\t\u{1b}[2J\r\u{9b}\u{7f}\u{202e}\u{2028}");
        assert_eq!(lines(TEXT), "Müller\n\t\\u{1b}[2J\\r\\u{9b}\\u{7f}\\u{202e}\\u{2028}");
        assert_eq!(bytes(b"\xc3\xbc\x9b\n\xff", one_line), r"ü\x9b\n\xff");
    }

    #[test]
    fn escaped_json_keeps_its_value() {
        let mut json = Vec::new();
        serde_json::to_writer(SafeJson::new(&mut json, true), TEXT).unwrap();
        assert_eq!(serde_json::from_slice::<String>(&json).unwrap(), TEXT);
        assert!(!String::from_utf8(json).unwrap().contains(is_unsafe));
    }
}
