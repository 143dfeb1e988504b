//! Finds the bounds of encoded AMQP values without decoding them.
//!
//! A body that stays encoded needs no more than that. `serde_amqp` decodes the rest, but it recurses without a limit
//! and trusts the sizes in its input, so [`decode`] checks both first.

use serde::de::DeserializeOwned;

use crate::limits::DEPTH_MAX;

const DESCRIBED: u8 = 0x00;
pub const NULL: u8 = 0x40;
pub const BINARY_32: u8 = 0xb0;
pub const LIST_32: u8 = 0xd0;
const MAP_8: u8 = 0xc1;
const MAP_32: u8 = 0xd1;

/// Why bytes are not valid AMQP.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub String);

impl Malformed {
    pub(crate) fn new(what: &str) -> Malformed {
        Malformed(what.to_owned())
    }
}

impl From<serde_amqp::Error> for Malformed {
    fn from(error: serde_amqp::Error) -> Malformed {
        Malformed(error.to_string())
    }
}

/// An encoded key and its encoded value.
pub type Entry<'b> = (&'b [u8], &'b [u8]);

/// Removes the first value from `bytes`, and returns it still encoded. The elements of a compound value are not read.
pub fn next_value<'b>(bytes: &mut &'b [u8]) -> Result<&'b [u8], Malformed> {
    let whole = *bytes;
    // A described value is a marker and two more values.
    let mut missing = 1_usize;
    while missing > 0 {
        match take(bytes, 1)?[0] {
            DESCRIBED => missing += 1,
            code => {
                take_content(code, bytes)?;
                missing -= 1;
            }
        }
    }
    Ok(&whole[..whole.len() - bytes.len()])
}

/// Returns the descriptor and the value of a described value.
pub fn described(value: &[u8]) -> Result<Entry<'_>, Malformed> {
    let mut rest = value.strip_prefix(&[DESCRIBED]).ok_or_else(|| Malformed::new("a section has no descriptor"))?;
    Ok((next_value(&mut rest)?, rest))
}

/// Whether a value is neither described nor compound.
pub fn is_scalar(value: &[u8]) -> bool {
    matches!(value.first(), Some(NULL..0xc0))
}

/// Returns the bytes of a binary value.
pub fn binary(value: &[u8]) -> Option<&[u8]> {
    content_of(value, [0xa0, BINARY_32])
}

/// Returns the bytes of a string value.
pub fn string(value: &[u8]) -> Option<&[u8]> {
    content_of(value, [0xa1, 0xb1])
}

/// Returns the bytes of a symbol.
pub fn symbol(value: &[u8]) -> Option<&[u8]> {
    content_of(value, [0xa3, 0xb3])
}

/// Returns the encoded elements of a list that is not empty.
pub fn elements(list: &[u8]) -> Option<&[u8]> {
    let mut content = content_of(list, [0xc0, LIST_32])?;
    take_size(list[0], &mut content).ok().map(|_| content)
}

fn content_of(value: &[u8], codes: [u8; 2]) -> Option<&[u8]> {
    let (code, mut rest) = value.split_first().filter(|(code, _)| codes.contains(code))?;
    take_content(*code, &mut rest).ok()
}

/// Splits a map into its entries. Null counts as an empty map.
pub fn entries(map: &[u8]) -> Result<Vec<Entry<'_>>, Malformed> {
    let (code, mut rest) = match map.split_first() {
        Some((&NULL, _)) => return Ok(Vec::new()),
        Some((&code @ (MAP_8 | MAP_32), rest)) => (code, rest),
        _ => return Err(Malformed::new("the application properties are not a map")),
    };
    let mut content = take_content(code, &mut rest)?;
    take_size(code, &mut content)?;
    let mut entries = Vec::new();
    while !content.is_empty() {
        entries.push((next_value(&mut content)?, next_value(&mut content)?));
    }
    Ok(entries)
}

/// Appends a map of encoded entries.
pub fn put_map(output: &mut Vec<u8>, entries: &[(impl AsRef<[u8]>, impl AsRef<[u8]>)]) {
    let parts = || entries.iter().flat_map(|(key, value)| [key.as_ref(), value.as_ref()]);
    output.push(MAP_32);
    put_size(output, 4 + parts().map(<[u8]>::len).sum::<usize>());
    put_size(output, 2 * entries.len());
    parts().for_each(|part| output.extend_from_slice(part));
}

/// Appends a size of four bytes. The limits of messages and frames keep every size far below 4 GiB.
pub fn put_size(output: &mut Vec<u8>, size: usize) {
    output.extend(u32::try_from(size).unwrap_or(u32::MAX).to_be_bytes());
}

/// Decodes one value.
pub fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, Malformed> {
    check(&mut { value }, 0)?;
    Ok(serde_amqp::from_slice(value)?)
}

/// Removes the first value from `bytes`, and checks its depth and the sizes of all its elements.
fn check(bytes: &mut &[u8], depth: usize) -> Result<(), Malformed> {
    let code = take(bytes, 1)?[0];
    check_content(code, bytes, depth)
}

fn check_content(code: u8, bytes: &mut &[u8], depth: usize) -> Result<(), Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed(format!("values are nested more than {DEPTH_MAX} levels deep")));
    }
    if code == DESCRIBED {
        return check(bytes, depth + 1).and_then(|()| check(bytes, depth + 1));
    }
    let mut content = take_content(code, bytes)?;
    if code < 0xc0 {
        return Ok(());
    }
    let count = take_size(code, &mut content)?;
    if count > content.len() {
        return Err(Malformed::new("a value has more elements than bytes"));
    }
    if matches!(code, MAP_8 | MAP_32) && count % 2 == 1 {
        return Err(Malformed::new("a map has a key without a value"));
    }
    // The elements of an array share one format code.
    let shared = if code >= 0xe0 && !content.is_empty() { Some(take(&mut content, 1)?[0]) } else { None };
    for _ in 0..count {
        match shared {
            Some(DESCRIBED) => return Err(Malformed::new("arrays of described values are not supported")),
            Some(code) => check_content(code, &mut content, depth + 1)?,
            None => check(&mut content, depth + 1)?,
        }
    }
    if content.is_empty() { Ok(()) } else { Err(Malformed::new("a value has more bytes than its elements")) }
}

/// Removes what follows a format code, whose upper half tells the size (AMQP 1.0, section 1.2).
fn take_content<'b>(code: u8, bytes: &mut &'b [u8]) -> Result<&'b [u8], Malformed> {
    let size = match code >> 4 {
        0..4 => return Err(Malformed(format!("{code:#04x} is not a format code"))),
        4 => 0,
        fixed @ 5..10 => 1 << (fixed - 5),
        _ => take_size(code, bytes)?,
    };
    take(bytes, size)
}

/// Removes a size or a count, which has one byte or four.
fn take_size(code: u8, bytes: &mut &[u8]) -> Result<usize, Malformed> {
    let width = if code & 0x10 == 0 { 1 } else { 4 };
    Ok(take(bytes, width)?.iter().fold(0, |size, byte| (size << 8) | usize::from(*byte)))
}

pub fn take<'b>(bytes: &mut &'b [u8], count: usize) -> Result<&'b [u8], Malformed> {
    bytes.split_off(..count).ok_or_else(|| Malformed::new("a value is cut off"))
}

#[cfg(test)]
mod tests {
    use serde_amqp::Value;

    use super::*;

    fn nested(depth: usize) -> Vec<u8> {
        (0..depth).fold(vec![NULL], |inner, _| {
            let mut list = vec![0xd0];
            put_size(&mut list, 4 + inner.len());
            put_size(&mut list, 1);
            [list, inner].concat()
        })
    }

    #[test]
    fn deep_nesting_is_skipped_but_not_decoded() {
        assert!(decode::<Value>(&nested(DEPTH_MAX)).is_ok());
        for deep in [nested(1_800), [vec![DESCRIBED; 100_000], vec![NULL; 100_001]].concat()] {
            assert_eq!(next_value(&mut &deep[..]), Ok(&deep[..]));
            assert!(decode::<Value>(&deep).unwrap_err().0.contains("levels deep"));
        }
    }

    #[test]
    fn wrong_sizes_and_counts_are_refused() {
        let wrong: [&[u8]; 6] = [
            &[],
            &[0x01],
            &[0xb1, 0xff, 0xff, 0xff, 0xff],
            &[0xc0, 0],
            &[0xc0, 3, 1, NULL, NULL],
            &[0xf0, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, NULL],
        ];
        for bytes in wrong {
            assert!(decode::<Value>(bytes).is_err(), "{bytes:x?}");
        }
        assert!(decode::<Value>(&[MAP_8, 2, 1, NULL]).unwrap_err().0.contains("without a value"));
    }
}
