//! Decodes trigger files and detects UTF-16, which Windows editors and libraries often write.

/// The byte order mark of UTF-8.
pub const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// Whether the bytes start as text does in UTF-16 or UTF-32: with a byte order mark, or with ASCII and a zero byte.
pub fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 0, 0xfe, 0xff, ..] | [0, 1..0x80, ..] | [1..0x80, 0, ..])
}

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark. The error is the first line that is neither.
pub fn decode(bytes: &[u8]) -> Result<String, usize> {
    let line = |before: &[u8]| before.split(|byte| *byte == b'\n').count();
    let (unit, rest): (fn([u8; 2]) -> u16, _) = match bytes {
        [0xff, 0xfe, 0, 0, ..] => return Err(1),
        [0xff, 0xfe, rest @ ..] => (u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => (u16::from_be_bytes, rest),
        _ if is_utf16(bytes) => return Err(1),
        _ => {
            let bytes = bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes);
            return str::from_utf8(bytes).map(str::to_owned).map_err(|error| line(&bytes[..error.valid_up_to()]));
        }
    };
    let (pairs, odd) = rest.as_chunks();
    let mut text = String::new();
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(character.map_err(|_| line(text.as_bytes()))?);
    }
    if odd.is_empty() { Ok(text) } else { Err(line(text.as_bytes())) }
}
