//! Reads a JSON value and strips the whitespace between its tokens.

use std::io::BufRead;

use super::ImportError;
use super::limits::RECORD_BYTES_MAX;
use super::source::Source;

/// Does not check that the text is JSON, and never turns other text into JSON.
#[derive(Debug, Default)]
pub struct Compact {
    text: Vec<u8>,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// Whitespace was skipped since the last byte.
    has_gap: bool,
}

impl Compact {
    /// Reads a value that ends with its last bracket or quotation mark, or an element, which ends before a comma or the
    /// bracket of its array. That last byte is read too, and returned.
    pub fn read(source: &mut Source<impl BufRead>, is_element: bool) -> Result<(Vec<u8>, Option<u8>), ImportError> {
        let line = source.line;
        let mut value = Compact::default();
        loop {
            let bytes = source.fill()?;
            let mut end = None;
            let mut used = 0;
            for byte in bytes {
                used += 1;
                let is_outside = value.depth == 0 && !value.is_in_string;
                if is_element && is_outside && matches!(byte, b',' | b']') {
                    end = Some(*byte);
                    break;
                }
                value.take(*byte);
                if !is_element && value.is_closed() {
                    end = Some(*byte);
                    break;
                }
            }
            source.consume(used);
            if value.text.len() > RECORD_BYTES_MAX {
                return Err(ImportError::LineTooLong { line });
            }
            if end.is_some() || used == 0 {
                return Ok((value.text, end));
            }
        }
    }

    fn is_closed(&self) -> bool {
        self.depth == 0 && !self.is_in_string && self.text.last().is_some_and(|last| matches!(last, b'}' | b']' | b'"'))
    }

    fn take(&mut self, byte: u8) {
        if self.is_in_string {
            self.is_in_string = byte != b'"' || self.is_escaped;
            self.is_escaped = byte == b'\\' && !self.is_escaped;
            self.text.push(byte);
            return;
        }
        if matches!(byte, b' ' | b'\t' | b'\r' | b'\n') {
            self.has_gap = true;
            return;
        }
        // `1 2` must not become `12`.
        let is_within_word = |byte: &u8| !matches!(byte, b'{' | b'}' | b'[' | b']' | b',' | b':');
        if self.has_gap && is_within_word(&byte) && self.text.last().is_some_and(is_within_word) {
            self.text.push(b' ');
        }
        self.has_gap = false;
        match byte {
            b'"' => self.is_in_string = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        self.text.push(byte);
    }
}
