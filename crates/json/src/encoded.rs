//! Encodes arbitrary bytes as JSON strings.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Bytes represented as a string: unchanged if they are valid UTF-8, and base64-encoded otherwise.
#[derive(Debug, PartialEq, Eq)]
pub struct Encoded {
    pub text: String,
    pub encoding: Option<&'static str>,
}

impl Encoded {
    pub fn new(bytes: &[u8]) -> Encoded {
        match std::str::from_utf8(bytes) {
            Ok(text) => Encoded { text: text.to_owned(), encoding: None },
            Err(_) => Encoded { text: STANDARD.encode(bytes), encoding: Some("base64") },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text() {
        let table: [(&[u8], &str, Option<&str>); 4] = [
            (b"", "", None),
            ("gr\u{fc}n\0".as_bytes(), "gr\u{fc}n\0", None),
            (&[0xff], "/w==", Some("base64")),
            (b"a\xfc", "Yfw=", Some("base64")),
        ];
        for (bytes, text, encoding) in table {
            assert_eq!(Encoded::new(bytes), Encoded { text: text.to_owned(), encoding });
        }
    }
}
