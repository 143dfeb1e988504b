//! The PEM text around a key (RFC 7468).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Returns the label and the text of the first block. `openssl ecparam` puts the curve's name before the key, which is
/// skipped.
pub fn first_block(text: &str) -> Option<(&str, &str)> {
    let mut blocks = text.split("-----BEGIN ").skip(1).filter_map(|rest| {
        let (label, rest) = rest.split_once("-----")?;
        Some((label, rest.split_once("-----END ")?.0))
    });
    blocks.find(|(label, _)| *label != "EC PARAMETERS")
}

pub fn decode(block: &str) -> Option<Vec<u8>> {
    STANDARD.decode(block.split_ascii_whitespace().collect::<String>()).ok()
}

pub fn encode(label: &str, der: &[u8]) -> String {
    // 48 bytes make a line of 64 characters.
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
