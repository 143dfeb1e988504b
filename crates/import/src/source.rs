//! A text reader with pushback, which tracks the line number and offset of the next byte.

use std::io::{BufRead, Read};

use super::ImportError;
use super::limits::RECORD_BYTES_MAX;
use super::text::Text;

#[derive(Debug)]
pub struct Source<R> {
    text: Text<R>,
    /// Text that was put back, and how much of it was read again.
    back: Vec<u8>,
    taken: usize,
    pub line: u64,
    pub offset: u64,
}

impl<R: BufRead> Source<R> {
    pub fn new(input: R) -> Result<Source<R>, ImportError> {
        let text = Text::of_characters(input)?;
        let offset = text.mark;
        Ok(Source { text, back: Vec::new(), taken: 0, line: 1, offset })
    }

    /// The next bytes; none at the end.
    pub fn fill(&mut self) -> Result<&[u8], ImportError> {
        if self.taken < self.back.len() {
            Ok(&self.back[self.taken..])
        } else {
            self.text.fill_buf().map_err(ImportError::Read)
        }
    }

    /// Takes so many of the bytes that [`Source::fill`] has returned.
    pub fn consume(&mut self, count: usize) {
        self.offset += count as u64;
        if self.taken < self.back.len() {
            self.line += lines(&self.back[self.taken..self.taken + count]);
            self.taken += count;
        } else {
            // This returns the same bytes again and reads nothing.
            self.line += self.text.fill_buf().map_or(0, |bytes| lines(&bytes[..count]));
            self.text.consume(count);
        }
    }

    pub fn unread(&mut self, bytes: &[u8]) {
        self.offset -= bytes.len() as u64;
        self.line -= lines(bytes);
        self.back.drain(..self.taken);
        self.back.splice(..0, bytes.iter().copied());
        self.taken = 0;
    }

    /// The next line with its end. A line that is too long for a message is cut. Empty at the end of the input.
    fn read_line(&mut self) -> Result<Vec<u8>, ImportError> {
        let mut line = Vec::new();
        // Allows for a CRLF after a line of maximum length.
        let longest = RECORD_BYTES_MAX + 2;
        if self.taken < self.back.len() {
            let rest = &self.back[self.taken..];
            let end = rest.iter().position(|byte| *byte == b'\n').map_or(rest.len(), |end| end + 1).min(longest);
            line.extend_from_slice(&rest[..end]);
            self.taken += end;
        }
        if !line.ends_with(b"\n") && line.len() < longest {
            let remaining = (longest - line.len()) as u64;
            (&mut self.text).take(remaining).read_until(b'\n', &mut line).map_err(ImportError::Read)?;
        }
        self.offset += line.len() as u64;
        self.line += u64::from(line.ends_with(b"\n"));
        Ok(line)
    }

    pub fn pass_over_spaces(&mut self) -> Result<(), ImportError> {
        loop {
            let bytes = self.fill()?;
            let spaces = bytes.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
            let is_end = spaces < bytes.len() || bytes.is_empty();
            self.consume(spaces);
            if is_end {
                return Ok(());
            }
        }
    }

    /// The next line that is not empty, with its number and its end; an empty one at the end.
    pub fn read_text_line(&mut self) -> Result<(u64, Vec<u8>), ImportError> {
        loop {
            let (number, line) = (self.line, self.read_line()?);
            if line.is_empty() || !line.trim_ascii().is_empty() {
                return Ok((number, line));
            }
        }
    }

    /// Whether only empty lines are left.
    pub fn is_at_end(&mut self) -> Result<bool, ImportError> {
        let (_, line) = self.read_text_line()?;
        self.unread(&line);
        Ok(line.is_empty())
    }

    /// Skips all bytes up to and with the first `end`.
    pub fn pass_over(&mut self, end: u8) -> Result<(), ImportError> {
        loop {
            let bytes = self.fill()?;
            let place = bytes.iter().position(|byte| *byte == end);
            let count = place.map_or(bytes.len(), |place| place + 1);
            self.consume(count);
            if place.is_some() || count == 0 {
                return Ok(());
            }
        }
    }
}

fn lines(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|byte| **byte == b'\n').count() as u64
}
