//! Finds the header of a CSV file, after any skipped lines and after the `sep=;` line that many applications write for
//! spreadsheets.

use std::io::BufRead;

use super::ImportError;
use super::delimiter::{Delimiter, Sample};

#[derive(Debug, Default)]
pub struct HeaderPlace {
    /// As `sep=` names it.
    pub delimiter: Option<Delimiter>,
    /// Bytes above the header.
    pub offset: u64,
    /// The header's first line, which was read already.
    pub sample: Sample,
}

impl HeaderPlace {
    pub fn find(input: &mut impl BufRead, skip: u64) -> Result<HeaderPlace, ImportError> {
        let mut place = HeaderPlace::default();
        loop {
            let line = place.sample.read_line(input)?;
            let named = named_delimiter(&place.sample.bytes);
            let is_above = place.sample.line <= skip || named.is_some();
            if line == 0 || !is_above {
                return Ok(place);
            }
            place.delimiter = named.or(place.delimiter);
            place.offset += line as u64;
            place.sample.bytes.clear();
            place.sample.line += 1;
        }
    }
}

/// `sep=;`, with or without quotation marks.
fn named_delimiter(line: &[u8]) -> Option<Delimiter> {
    let is_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
    let line = &line[..line.iter().position(is_end).unwrap_or(line.len())];
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    match line.strip_prefix(b"sep=") {
        Some([delimiter]) => Delimiter::new(*delimiter),
        Some(_) | None => None,
    }
}
