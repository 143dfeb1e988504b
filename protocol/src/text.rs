//! Parsers for the components of ids. They accept only the canonical form, so each id has exactly one text
//! representation.

use uuid::Uuid;

/// Parses 32 hexadecimal digits.
pub fn uuid(text: &str) -> Option<Uuid> {
    if text.len() == 32 && is_hexadecimal(text) { Uuid::try_parse(text).ok() } else { None }
}

/// Parses 16 hexadecimal digits.
pub fn hexadecimal(text: &str) -> Option<u64> {
    if text.len() == 16 && is_hexadecimal(text) { u64::from_str_radix(text, 16).ok() } else { None }
}

/// Parses a decimal number without a sign or leading zeros.
pub fn decimal(text: &str) -> Option<u64> {
    if text == "0" || text.starts_with(|first| matches!(first, '1'..='9')) { text.parse().ok() } else { None }
}

fn is_hexadecimal(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Parses exactly `N` bytes from hexadecimal digits in lower case.
pub fn hexadecimal_bytes<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digit =
        |digit: u8| b"0123456789abcdef".iter().zip(0..).find_map(|(known, value)| (*known == digit).then_some(value));
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let bytes: Option<Vec<u8>> = pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect();
    bytes?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use crate::{GlobalId, MessageId};

    const MESSAGE: &str = "0198c5f2a6b77c10b3f1a2b3c4d5e6f7-1099511627777";
    const TRANSACTION: &str = "0198c5f2a6b77c10b3f1a2b3c4d5e6f7-00000000000000a5-0-18446744073709551615";

    /// Mutates valid ids by inserting or substituting fragments at every position. Any result that still parses must
    /// format back to the same text.
    #[test]
    fn an_id_has_one_text() {
        for text in [MESSAGE, TRANSACTION] {
            for piece in ["", "0", "1", "f", "F", "+", "-", " ", "é"] {
                for (from, length) in (0..=text.len()).flat_map(|from| [(from, 0), (from, 1), (from, 2)]) {
                    let mut other = text.to_owned();
                    other.replace_range(from..(from + length).min(text.len()), piece);
                    assert!(other.parse::<MessageId>().map_or(true, |id| id.to_string() == other), "{other}");
                    assert!(other.parse::<GlobalId>().map_or(true, |id| id.to_string() == other), "{other}");
                }
            }
        }
        assert_eq!(MESSAGE.parse::<MessageId>().unwrap().to_string(), MESSAGE);
        assert_eq!(TRANSACTION.parse::<GlobalId>().unwrap().to_string(), TRANSACTION);
    }
}
